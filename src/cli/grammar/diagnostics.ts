/** The grammar of `session` and `debug`. */
import type { Command } from "commander";
import { integerIn } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

export function defineSession(program: Command): void {
  const session = group(program, "session", "show and end the SQL sessions of all nodes");
  const byPid = (name: string): Command =>
    clientCommand(session.command(name)).argument("<pid>", "as `session list` prints it", integerIn(1));
  clientCommand(session.command("list"))
    .description("list the sessions, first those that block others")
    .option("--limit <count>", "print at most this many sessions", integerIn(1), 100)
    .action(oneShot(async () => (await import("../commands/session.ts")).list));
  byPid("cancel")
    .description("cancel the running statement of a session")
    .action(oneShot(async () => (await import("../commands/session.ts")).cancel));
  byPid("terminate")
    .description("end a session, and roll back its transaction")
    .action(oneShot(async () => (await import("../commands/session.ts")).terminate));
  clientCommand(session.command("top"))
    .description("list the statements with the highest total time (needs the extension pg_stat_statements)")
    .option("--limit <count>", "print at most this many statements", integerIn(1), 20)
    .action(oneShot(async () => (await import("../commands/session.ts")).top));
}

export function defineDebug(program: Command): void {
  clientCommand(group(program, "debug", "collect information for a bug report").command("bundle"))
    .description("write the logs, metrics and state of all nodes to an archive, without credentials or stored data")
    .argument("[file]", "a new file (default: althing-debug-TIME.tar.gz)")
    .action(oneShot(async () => (await import("../commands/debug.ts")).bundle));
}
