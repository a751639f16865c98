/** The grammar of `setting`, `upgrade`, `scrub` and `encryption`, which operate a whole cluster. */
import type { Command } from "commander";
import { clientCommand, common, group, oneShot } from "./command.ts";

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

export function defineUpgrade(program: Command): void {
  const upgrade = group(program, "upgrade", "show and finalize a rolling upgrade");
  clientCommand(upgrade.command("status"))
    .description("show the cluster version, and the build of each member")
    .action(oneShot(async () => (await import("../commands/upgrade.ts")).status));
  clientCommand(upgrade.command("finalize"))
    .description("enable the formats of the new release; afterwards no node can be rolled back")
    .action(oneShot(async () => (await import("../commands/upgrade.ts")).finalize));
}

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

export function defineEncryption(program: Command): void {
  const encryption = group(program, "encryption", "manage the master key of server-side encryption");
  const commands = () => import("../commands/encryption.ts");
  common(encryption.command("add-key"))
    .description("add a new master key to a key file, which is created if it is missing")
    .argument("<file>", "the file that nodes get with --master-key-file")
    .action(oneShot(async () => (await commands()).addKey));
  clientCommand(encryption.command("status"))
    .description("show the cluster's master key, and the keys that each node has")
    .action(oneShot(async () => (await commands()).status));
  clientCommand(encryption.command("rotate"))
    .description("make the newest key in the nodes' files the master key; no object is rewritten")
    .option("--force", "also if a node is down or lacks the key")
    .action(oneShot(async () => (await commands()).rotate));
  clientCommand(encryption.command("retire-keys"))
    .description("remove the keys that are older than the cluster's master key from a key file")
    .argument("<file>", "the key file")
    .action(oneShot(async () => (await commands()).retireKeys));
}
