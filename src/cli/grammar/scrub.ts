/** The grammar of `scrub`. */
import type { Command } from "commander";
import { clientCommand, group, oneShot } from "./command.ts";

export function defineScrub(program: Command): void {
  const scrub = group(program, "scrub", "verify all rows, and compare the replicas of each tablet");
  clientCommand(scrub.command("status"))
    .description("show the running scrub and the last complete one")
    .action(oneShot(async () => (await import("../commands/scrub.ts")).status));
  clientCommand(scrub.command("run"))
    .description("start a scrub now, unless one is running")
    .option("--wait", "wait until it has finished, and show its result")
    .action(oneShot(async () => (await import("../commands/scrub.ts")).run));
}
