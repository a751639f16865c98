/** The grammar of `setting`: the cluster settings. */
import type { Command } from "commander";
import { clientCommand, group, oneShot } from "./command.ts";

const NAME = "the setting's name, as `setting list` prints it";

export function defineSetting(program: Command): void {
  const setting = group(program, "setting", "show and change the settings of a running cluster");
  clientCommand(setting.command("list"))
    .description("list all settings with their values and defaults")
    .action(oneShot(async () => (await import("../commands/setting.ts")).list));
  clientCommand(setting.command("get"))
    .description("print the value of a setting")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await import("../commands/setting.ts")).get));
  clientCommand(setting.command("set"))
    .description("change a setting on all nodes")
    .argument("<name>", NAME)
    .argument("<value>", "the new value")
    .action(oneShot(async () => (await import("../commands/setting.ts")).set));
  clientCommand(setting.command("reset"))
    .description("return a setting to its default")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await import("../commands/setting.ts")).reset));
}
