/** The grammar of `encryption`. */
import type { Command } from "commander";
import { clientCommand, common, group, oneShot } from "./command.ts";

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
