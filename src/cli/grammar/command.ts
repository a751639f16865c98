/** The parts that all command definitions share: common flags, and how a command is run. */
import type { Command } from "commander";
import type { CommandContext, CommandResult, GlobalOptions } from "../context.ts";
import { duration } from "../parse.ts";

type Run = (context: CommandContext) => Promise<CommandResult>;

/** Adds the flags that every command has. */
export function common(command: Command): Command {
  return command
    .option("--json", "print JSON on stdout, one object per line")
    .option("-q, --quiet", "print only results, no messages");
}

/** Adds the flags of the commands that connect to a cluster. */
export function calling(command: Command): Command {
  return common(command)
    .option(
      "--endpoints <list>",
      "nodes to connect to, as host:port,host:port (env ALTHING_ENDPOINTS, ETCDCTL_ENDPOINTS)",
    )
    .option(
      "--timeout <duration>",
      "request timeout, for example 500ms, 10s or 2m (default: 5s; longer for some commands)",
      duration,
    );
}

/** Runs a command that exits when it is done; Ctrl-C interrupts it. */
export async function oneShot(options: GlobalOptions, run: Run): Promise<void> {
  await (await import("../context.ts")).runCommand("one-shot", options, run);
}

/** Runs a command that serves until it is stopped; Ctrl-C shuts it down gracefully. */
export async function server(options: GlobalOptions, run: Run): Promise<void> {
  await (await import("../context.ts")).runCommand("server", options, run);
}
