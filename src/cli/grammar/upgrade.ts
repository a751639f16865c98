/** The grammar of `upgrade`. */
import type { Command } from "commander";
import { clientCommand, group, oneShot } from "./command.ts";

export function defineUpgrade(program: Command): void {
  const upgrade = group(program, "upgrade", "show and finalize a rolling upgrade");
  clientCommand(upgrade.command("status"))
    .description("show the cluster version, and the build of each member")
    .action(oneShot(async () => (await import("../commands/upgrade.ts")).status));
  clientCommand(upgrade.command("finalize"))
    .description("enable the formats of the new release; afterwards no node can be rolled back")
    .action(oneShot(async () => (await import("../commands/upgrade.ts")).finalize));
}
