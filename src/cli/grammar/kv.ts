/** The grammar of `kv`: etcd's data model, with leases, watches, locks and elections. */
import { type Command, Option } from "commander";
import { hexId, integerIn, seconds } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

export function defineKv(program: Command): void {
  const kv = group(program, "kv", "use the etcd-compatible key-value store; also works with any etcd v3 cluster");
  const get = clientCommand(kv.command("get"))
    .description("print a key's value, or a table of a range of keys")
    .argument("<key>")
    .argument("[end]", "end of the range (exclusive)");
  withRangeFlags(get)
    .option("--limit <count>", "print at most this many keys", integerIn(1))
    .option("--rev <revision>", "read the state at this revision", integerIn(1))
    .addOption(
      new Option("--sort-by <what>", "sort a range by this field").choices([
        "key",
        "version",
        "create",
        "mod",
        "value",
      ]),
    )
    .option("--descend", "in descending order")
    .option("--keys-only", "print no values")
    .option("--count-only", "print only the number of keys")
    .option("--stale", "read the node's local state without contacting the leader; the result may be stale")
    .action(oneShot(async () => (await import("../commands/kv.ts")).get));
  clientCommand(kv.command("put"))
    .description("set a key")
    .argument("<key>")
    .argument("[value]", "read from stdin if missing or -")
    .option("--lease <id>", "attach the key to this lease: it is deleted when the lease ends", hexId)
    .option("--prev", "print the previous value")
    .option("--ignore-value", "keep the value, change the lease")
    .option("--ignore-lease", "keep the lease, change the value")
    .option("--create", "only if the key does not exist (otherwise exit code 5)")
    .option(
      "--if-rev <revision>",
      "only if the key was last modified at this revision (otherwise exit code 5)",
      integerIn(1),
    )
    .action(oneShot(async () => (await import("../commands/kv.ts")).put));
  const del = clientCommand(kv.command("delete"))
    .description("delete a key or a range of keys")
    .argument("<key>")
    .argument("[end]", "end of the range (exclusive)");
  withRangeFlags(del)
    .option("--prev", "print the deleted keys and values")
    .action(oneShot(async () => (await import("../commands/kv.ts")).del));
  clientCommand(kv.command("txn"))
    .description(
      "run a transaction from stdin: compares, a blank line, operations on success, a blank line, operations on failure",
    )
    .action(oneShot(async () => (await import("../commands/kv-txn.ts")).txn));
  const watch = clientCommand(kv.command("watch"))
    .description("print changes as they happen, with failover to another node")
    .argument("<key>")
    .argument("[end]", "end of the range (exclusive)");
  withRangeFlags(watch)
    .option("--rev <revision>", "start with the changes of this revision", integerIn(1))
    .option("--prev", "also print the value before each change")
    .option("--limit <count>", "exit after this many events", integerIn(1))
    .action(oneShot(async () => (await import("../commands/watch.ts")).watch));
  clientCommand(kv.command("compact"))
    .description("delete the history before a revision")
    .argument("<revision>", "lower revisions can no longer be read", integerIn(1))
    .action(oneShot(async () => (await import("../commands/kv.ts")).compact));
  clientCommand(kv.command("lock"))
    .description("acquire a lock and hold it while a command runs, or until Ctrl-C")
    .argument("<name>")
    .argument("[command...]", "the command to run, after --")
    .option("--ttl <duration>", "if this process dies, the lock is released after this time", seconds, 10)
    .action(oneShot(async () => (await import("../commands/lock.ts")).lock));
  clientCommand(kv.command("elect"))
    .description("campaign for leadership and hold it until Ctrl-C, or observe the leader")
    .argument("<election>")
    .argument("[value]", "the value that the leader publishes, for example its address")
    .option("--observe", "do not campaign; print the leader when it changes")
    .option("--limit <count>", "with --observe: exit after this many leaders", integerIn(1))
    .option("--ttl <duration>", "if this process dies, another candidate can lead after this time", seconds, 10)
    .action(oneShot(async () => (await import("../commands/elect.ts")).elect));
  defineLease(kv);
}

/** Adds the flags that name a range of keys. */
function withRangeFlags(command: Command): Command {
  return command.option("--prefix", "every key that begins with <key>").option("--from-key", "every key from <key> on");
}

function defineLease(kv: Command): void {
  const lease = group(kv, "lease", "grant, renew and inspect leases");
  clientCommand(lease.command("grant"))
    .description("grant a lease and print its id")
    .argument("<seconds>", "the lease's time to live", integerIn(1))
    .option("--id <id>", "choose the id, in hexadecimal", hexId)
    .action(oneShot(async () => (await import("../commands/lease.ts")).grant));
  clientCommand(lease.command("revoke"))
    .description("revoke a lease and delete its keys")
    .argument("<id>", "the lease's id", hexId)
    .action(oneShot(async () => (await import("../commands/lease.ts")).revoke));
  clientCommand(lease.command("keep-alive"))
    .description("renew a lease until Ctrl-C")
    .argument("<id>", "the lease's id", hexId)
    .option("--once", "renew it only once")
    .action(oneShot(async () => (await import("../commands/lease.ts")).keepAlive));
  clientCommand(lease.command("ttl"))
    .description("print a lease's remaining time to live")
    .argument("<id>", "the lease's id", hexId)
    .option("--keys", "also print its keys")
    .action(oneShot(async () => (await import("../commands/lease.ts")).ttl));
  clientCommand(lease.command("list"))
    .description("print the ids of all leases")
    .action(oneShot(async () => (await import("../commands/lease.ts")).list));
}
