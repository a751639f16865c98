/** The grammar of the administrative commands `status`, `doctor` and `member`. */
import type { Command } from "commander";
import { commaList, duration, integerIn, memberId, period } from "../parse.ts";
import { clientCommand, common, group, oneShot } from "./command.ts";

export function defineStatus(program: Command): void {
  clientCommand(program.command("status"))
    .description("show each member's role, version, data size and health")
    .option("--tasks", "show the background tasks of each member instead")
    .action(oneShot(async () => (await import("../commands/status.ts")).status));
}

export function defineDoctor(program: Command): void {
  common(program.command("doctor"))
    .description("check this machine and a data directory")
    .option("--dir <directory>", "the data directory to check", ".althing")
    .option(
      "--port <port>",
      "the port to check (default: the port of the local cluster in --dir, otherwise 7400)",
      integerIn(1, 65_535),
    )
    .action(oneShot(async () => (await import("../commands/doctor.ts")).doctor));
}

const memberIds = (text: string, before: readonly bigint[] = []): readonly bigint[] => [...before, memberId(text)];

function withToken(command: Command): Command {
  return command
    .option("--alt-names <list>", "further host names or addresses for the node's certificate", commaList)
    .option("--expires-in <duration>", "how long the join token is valid (default: 1h, at most 7d)", period);
}

export function defineMember(program: Command): void {
  const member = group(program, "member", "list and change the members of a cluster");
  clientCommand(member.command("list"))
    .description("list the members")
    .action(oneShot(async () => (await import("../commands/member.ts")).list));
  withToken(clientCommand(member.command("add")))
    .description("add a member, and print the command that starts it")
    .argument("<name>", "the new node's name")
    .requiredOption("--peer <address>", "host:port of the new node's peer port")
    .option("--learner", "add it as a non-voting member; `member promote` makes it a voter")
    .option("--acceptor", "with Paxos: add a voter that stores the log but no data")
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .option("--cluster <name>", "the cluster's name, for the start command that is printed (default: althing)")
    .action(oneShot(async () => (await import("../commands/member.ts")).add));
  withToken(clientCommand(member.command("token")))
    .description("create a new one-time join token for a member that has no certificate")
    .argument("<id>", "the member's id, as `member list` prints it", memberId)
    .action(oneShot(async () => (await import("../commands/member.ts")).token));
  clientCommand(member.command("promote"))
    .description("promote a learner to a voter")
    .argument("<id>", "the member's id, as `member list` prints it", memberId)
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .action(oneShot(async () => (await import("../commands/member.ts")).promote));
  clientCommand(member.command("remove"))
    .description("remove a member; its data directory cannot be reused")
    .argument("<id>", "the member's id, as `member list` prints it", memberId)
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .option("--force", "remove it even if it holds tablet replicas; data that exists only there is lost")
    .action(oneShot(async () => (await import("../commands/member.ts")).remove));
  clientCommand(member.command("quorums"))
    .description("with Paxos: change which sets of voters form a quorum")
    .argument("<spec>", "majority, sizes:P1,P2, weighted:P1,P2/ID=W,…, grid:ID,…/ID,… or zones:LOST/ID,…/ID,…")
    .action(oneShot(async () => (await import("../commands/member.ts")).quorums));
  clientCommand(member.command("update"))
    .description("change the address of a member's peer port")
    .argument("<id>", "the member's id, as `member list` prints it", memberId)
    .requiredOption("--peer <address>", "host:port of the peer port")
    .action(oneShot(async () => (await import("../commands/member.ts")).update));
  clientCommand(member.command("drain"))
    .description("move all tablets and files off a node before you remove it")
    .argument("<id>", "the member's id, as `member list` prints it", memberId)
    .option("--undo", "allow tablets on the node again")
    .option("--force", "drain it even if the data then has fewer copies, or is in fewer zones")
    .action(oneShot(async () => (await import("../commands/ring.ts")).drain));
  clientCommand(member.command("ok-to-stop"))
    .description("check that all data stays available if these members stop; otherwise exit with 3")
    .argument("<id...>", "the members' ids, as `member list` prints them", memberIds)
    .option("--retry-for <duration>", "repeat the check until it passes, for at most this long", duration)
    .action(oneShot(async () => (await import("../commands/ok-to-stop.ts")).okToStop));
}
