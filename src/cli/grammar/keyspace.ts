/** The grammar of the transactional keyspace: `db` (its data), `tablet` (its ranges) and `tx` (its transactions). */
import { Argument, type Command, Option } from "commander";
import { valueForms } from "../choices.ts";
import { integerIn, memberId } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const KEY_HELP = 'a string, a tuple like ["user",7], or bytes like 0x00ff';

export function defineTablet(program: Command): void {
  const tablet = group(program, "tablet", "show, split, merge and move the tablets of the transactional keyspace");
  const byId = (name: string): Command =>
    clientCommand(tablet.command(name)).argument(
      "<tablet>",
      "the tablet's number, as `tablet list` prints it",
      integerIn(1),
    );
  clientCommand(tablet.command("list"))
    .description("list the tablets: range, nodes, leader, size and load")
    .action(oneShot(async () => (await import("../commands/tablet.ts")).list));
  byId("split")
    .description("split a tablet in two")
    .argument("[key]", "the first key of the second tablet (default: the middle)")
    .action(oneShot(async () => (await import("../commands/tablet.ts")).split));
  byId("merge")
    .description("merge a tablet with its right neighbor")
    .action(oneShot(async () => (await import("../commands/tablet.ts")).merge));
  byId("move")
    .description("move a tablet to these nodes and pin it there")
    .argument(
      "<node...>",
      "ids of the nodes, as `member list` prints them; the first one becomes the leader",
      (id, ids: readonly bigint[] | undefined) => [...(ids ?? []), memberId(id)],
    )
    .option("--force", "even if the tablet gets fewer replicas than it has now")
    .action(oneShot(async () => (await import("../commands/tablet.ts")).move));
  byId("unpin")
    .description("undo the pin of `tablet move`, and resume automatic placement")
    .action(oneShot(async () => (await import("../commands/tablet.ts")).unpin));
}

export function defineTx(program: Command): void {
  const tx = group(program, "tx", "show and resolve transactions that block others or are in doubt");
  const command = (name: string, namespaces = "default: default"): Command =>
    clientCommand(tx.command(name)).option("--namespace <name>", `the transaction managers' namespace (${namespaces})`);
  const byId = (name: string): Command =>
    command(name).argument("<id>", "the transaction, as `tx list` prints it, or the xid of one of its branches");
  command("list", "default: all")
    .description("list the transactions that wait for a lock, are undecided or are in doubt, oldest first")
    .option("--in-doubt", "only those of transaction managers, with the managers, and those prepared in SQL")
    .option("--limit <count>", "print at most this many transactions in doubt (default: 100)", integerIn(1, 1_000))
    .action(oneShot(async () => (await import("../commands/tx.ts")).list));
  byId("why")
    .description("show what blocks a transaction or has happened to its branches, and the next safe action")
    .action(oneShot(async () => (await import("../commands/tx.ts")).why));
  byId("resolve")
    .description("resolve a transaction whose node has failed, or whose decision the log has lost")
    .addArgument(new Argument("[decision]", "for a transaction in doubt").choices(["commit", "abort"]))
    .option("--reason <text>", "the reason for the decision, which is stored with it")
    .option("--by <person>", "the person who decided, stored in addition to the user")
    .action(oneShot(async () => (await import("../commands/tx.ts")).resolve));
  byId("forget")
    .description("delete the record of a heuristic outcome, after its data was repaired")
    .option("--force", "also give up its unfinished branches, because their resource is gone permanently")
    .action(oneShot(async () => (await import("../commands/tx-in-doubt.ts")).forget));
  command("scan")
    .description("have the live transaction managers find prepared branches in their resources, and finish them")
    .option("--dry-run", "only report what they would do")
    .action(oneShot(async () => (await import("../commands/tx-in-doubt.ts")).scan));
}

export function defineDb(program: Command): void {
  const db = group(program, "db", "read and write the transactional keyspace");
  const withFormatFlag = (command: Command): Command =>
    command.addOption(
      new Option("--as <form>", "the value format: text, JSON, or raw bytes").choices(valueForms).default("text"),
    );
  withFormatFlag(clientCommand(db.command("get")))
    .description("print a key's value")
    .argument("<key>", KEY_HELP)
    .action(oneShot(async () => (await import("../commands/db.ts")).get));
  withFormatFlag(clientCommand(db.command("put")))
    .description("set a key")
    .argument("<key>", KEY_HELP)
    .argument("[value]", "read from stdin if missing or -")
    .option("--create", "only if the key does not exist (otherwise exit code 5)")
    .option("--if <value>", "only if the key has this value (otherwise exit code 5)")
    .action(oneShot(async () => (await import("../commands/db.ts")).put));
  clientCommand(db.command("delete"))
    .description("delete a key, or a range of keys, in one transaction")
    .argument("<key>", KEY_HELP)
    .argument("[end]", "end of the range (exclusive)")
    .option("--prefix", "every key that begins with <key>")
    .action(oneShot(async () => (await import("../commands/db.ts")).remove));
  withFormatFlag(clientCommand(db.command("scan")))
    .description("print keys and values in key order, from one snapshot")
    .argument("[from]", "the first key (default: the first key of all)")
    .argument("[end]", "end of the range (exclusive)")
    .option("--prefix", "every key that begins with [from]")
    .option("--limit <count>", "print at most this many keys", integerIn(1))
    .option("--descend", "in descending order")
    .option("--keys-only", "print no values")
    .action(oneShot(async () => (await import("../commands/db.ts")).scan));
  withFormatFlag(clientCommand(db.command("txn")))
    .description("run one transaction from stdin, one statement per line: check, put, get, …")
    .addOption(
      new Option("--isolation <level>", "isolation level (default: serializable)").choices([
        "serializable",
        "repeatable-read",
        "read-committed",
      ]),
    )
    .action(oneShot(async () => (await import("../commands/db-txn.ts")).dbTxn));
}
