/** The grammar of the administrative commands `status`, `doctor` and `member`. */
import type { Command } from "commander";
import type { DoctorOptions } from "../commands/doctor.ts";
import type {
  MemberAddOptions,
  MemberChangeOptions,
  MemberRemoveOptions,
  MemberUpdateOptions,
} from "../commands/member.ts";
import type { DrainOptions } from "../commands/ring.ts";
import type { ClientOptions } from "../context.ts";
import { hexId, wholeNumber } from "../parse.ts";
import { calling, common, oneShot } from "./command.ts";

export function defineStatus(program: Command): void {
  calling(program.command("status"))
    .description("show each member's role, version, data size and health")
    .option("--tasks", "show the background tasks of each member instead")
    .action((options: ClientOptions & { readonly tasks?: boolean }) =>
      oneShot(options, async (context) =>
        options.tasks === true
          ? (await import("../commands/status-tasks.ts")).statusTasks(context, options)
          : (await import("../commands/status.ts")).status(context, options),
      ),
    );
}

export function defineDoctor(program: Command): void {
  common(program.command("doctor"))
    .description("check this machine and a data directory")
    .option("--dir <directory>", "the data directory to check", ".althing")
    .option(
      "--port <port>",
      "the port to check (default: the port of the local cluster in --dir, otherwise 7400)",
      wholeNumber(1, 65_535),
    )
    .action((options: DoctorOptions) =>
      oneShot(options, async (context) => (await import("../commands/doctor.ts")).doctor(context, options)),
    );
}

export function defineMember(program: Command): void {
  const member = program.command("member").helpCommand(false).description("list and change the members of a cluster");
  calling(member.command("list"))
    .description("list the members")
    .action((options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).list(context, options)),
    );
  calling(member.command("add"))
    .description("add a member; then start its node with --join")
    .argument("<name>", "the new node's name")
    .requiredOption("--peer <address>", "host:port of the new node's peer port")
    .option("--learner", "add it as a non-voting member; `member promote` makes it a voter")
    .option("--acceptor", "with Paxos: add a voter that stores the log but no data")
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .option("--cluster <name>", "the cluster's name, for the start command that is printed (default: althing)")
    .action((name: string, options: MemberAddOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).add(context, name, options)),
    );
  calling(member.command("promote"))
    .description("promote a learner to a voter")
    .argument("<id>", "the member's id, as `member list` prints it", hexId)
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .action((id: bigint, options: MemberChangeOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).promote(context, id, options)),
    );
  calling(member.command("remove"))
    .description("remove a member; its data directory cannot be reused")
    .argument("<id>", "the member's id, as `member list` prints it", hexId)
    .option("--quorums <spec>", "with Paxos: the quorums after this change, for example sizes:3,2")
    .option("--force", "remove it even if it holds tablet replicas; data that exists only there is lost")
    .action((id: bigint, options: MemberRemoveOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).remove(context, id, options)),
    );
  calling(member.command("quorums"))
    .description("with Paxos: change which sets of voters form a quorum")
    .argument("<spec>", "majority, sizes:P1,P2, weighted:P1,P2/ID=W,…, grid:ID,…/ID,… or zones:LOST/ID,…/ID,…")
    .action((spec: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).quorums(context, spec, options)),
    );
  calling(member.command("update"))
    .description("change the address of a member's peer port")
    .argument("<id>", "the member's id, as `member list` prints it", hexId)
    .requiredOption("--peer <address>", "host:port of the peer port")
    .action((id: bigint, options: MemberUpdateOptions) =>
      oneShot(options, async (context) => (await import("../commands/member.ts")).update(context, id, options)),
    );
  calling(member.command("drain"))
    .description("move all tablets off a node before you stop or remove it")
    .argument("<id>", "the member's id, as `member list` prints it", hexId)
    .option("--undo", "allow tablets on the node again")
    .action((id: bigint, options: DrainOptions) =>
      oneShot(options, async (context) => (await import("../commands/ring.ts")).drain(context, id, options)),
    );
}
