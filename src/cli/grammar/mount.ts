/** The grammar of `althing mount`. */
import { type Command, InvalidArgumentError } from "commander";
import { duration, integerIn } from "../parse.ts";
import { clientCommand, server } from "./command.ts";

const ID_MAX = 2 ** 32 - 2;

function octalMode(text: string): number {
  if (!/^0?[0-7]{3}$/.test(text)) throw new InvalidArgumentError("It must be an octal mode like 644.");
  return Number.parseInt(text, 8);
}

export function defineMount(program: Command): void {
  clientCommand(program.command("mount"))
    .description("mount a bucket or folder as a POSIX file system (Linux); runs until it is unmounted")
    .argument("<path>", "a bucket, or bucket/folder")
    .argument("<directory>", "the mount point")
    .option("--read-only", "reject all changes")
    .option("--snapshot <name>", "mount this snapshot of the bucket or folder, read-only")
    .option("--allow-other", "let other local users access the mount, subject to the files' modes")
    .option("--uid <id>", "the owner of objects written through S3 (default: the current user)", integerIn(0, ID_MAX))
    .option("--gid <id>", "their group (default: the current group)", integerIn(0, ID_MAX))
    .option("--file-mode <mode>", "the mode of such files (default: 644)", octalMode)
    .option("--dir-mode <mode>", "the mode of such directories (default: 755)", octalMode)
    .option(
      "--cache-timeout <duration>",
      "how long names and attributes are cached; 0 disables (default: 1s)",
      (text) => (text === "0" ? 0 : duration(text)),
    )
    .option("--cache-inodes <count>", "how many inodes are cached (default: 50000)", integerIn(100))
    .option("--metrics-port <port>", "serve Prometheus metrics on this port of 127.0.0.1", integerIn(1, 65_535))
    .action(server(async () => (await import("../commands/mount.ts")).mountCommand));
}
