/** The grammar of `althing fs`: the files of a cluster. */
import type { Command } from "commander";
import type { MoveOptions, QuotaOptions, RecursiveOptions } from "../commands/fs.ts";
import type { SnapshotOptions } from "../commands/fs-past.ts";
import type { ClientOptions } from "../context.ts";
import { byteLimit, wholeNumber } from "../parse.ts";
import { calling, oneShot } from "./command.ts";

const PATH_HELP = "bucket/name, for example photos/2024/cat.jpg";

export function defineFs(program: Command): void {
  const fs = program.command("fs").helpCommand(false).description("store and fetch files; paths are bucket/name");
  const command = (name: string, description: string): Command => calling(fs.command(name)).description(description);

  command("put", "store files or folders; run it again to go on after an interruption")
    .argument("<path...>", "local files (- is stdin), and then where they go: a bucket, a folder/ or a new name")
    .option("-r, --recursive", "also folders; what is there already with the same contents is not sent again")
    .action((paths: readonly string[], options: RecursiveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs-copy.ts")).put(context, paths, options)),
    );
  command("get", "fetch files or folders, and compare their digests; run it again to go on after an interruption")
    .argument("<path...>", `${PATH_HELP}; and then a local folder or name (default: the current folder)`)
    .option("-r, --recursive", "a folder, with all that is in it")
    .action((paths: readonly string[], options: RecursiveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs-copy.ts")).get(context, paths, options)),
    );
  command("cat", "print files")
    .argument("<path...>", PATH_HELP)
    .action((paths: readonly string[], options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).cat(context, paths, options)),
    );
  command("ls", "list buckets, or what is in a bucket or folder")
    .argument("[path]", "a bucket, a folder/, or the beginning of names")
    .option("-r, --recursive", "all files, also those in folders")
    .action((path: string | undefined, options: RecursiveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).ls(context, path, options)),
    );
  command("mkdir", "make a bucket, or an empty folder in one")
    .argument("<path>", "a bucket, or bucket/folder")
    .action((path: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).mkdir(context, path, options)),
    );
  command("mv", "rename a file or a folder/ at once, whatever is in it")
    .argument("<from>", "folders end in /")
    .argument("<to>", "a folder/ to put it into, or the new name")
    .option("-f, --force", "replace what has the new name")
    .action((from: string, to: string, options: MoveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).mv(context, from, to, options)),
    );
  command("cp", "copy within the cluster, without moving any bytes")
    .argument("<from>", PATH_HELP)
    .argument("<to>", "a bucket, a folder/ or a new name")
    .option("-r, --recursive", "a folder, with all that is in it")
    .action((from: string, to: string, options: RecursiveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).cp(context, from, to, options)),
    );
  command("rm", "remove files, folders or buckets")
    .argument("<path...>", PATH_HELP)
    .option("-r, --recursive", "a folder or bucket, with all that is in it")
    .action((paths: readonly string[], options: RecursiveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).rm(context, paths, options)),
    );
  command("du", "print the size of buckets or folders, and the number of their files")
    .argument("[path...]", "default: all buckets")
    .action((paths: readonly string[], options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).du(context, paths, options)),
    );
  command("stat", "describe a file, and name the nodes that have it")
    .argument("<path>", PATH_HELP)
    .action((path: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).stat(context, path, options)),
    );
  command("doctor", "check whether every file has all its copies").action((options: ClientOptions) =>
    oneShot(options, async (context) => (await import("../commands/fs.ts")).doctor(context, options)),
  );
  command("append", "add text or stdin at the end of a file; many may do so at once")
    .argument("<path>", PATH_HELP)
    .argument("[text]", "read from stdin if missing or -")
    .action((path: string, text: string | undefined, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).append(context, path, text, options)),
    );
  command(
    "snapshot",
    "keep a bucket or a folder/ as it is now, at once; its files are then below .snapshot/NAME/ in it",
  )
    .argument("<path>", "a bucket, or bucket/folder/")
    .argument("[name]", "without it, the snapshots are listed")
    .option("--delete", "remove the snapshot; what only it has is deleted")
    .action((path: string, name: string | undefined, options: SnapshotOptions) =>
      oneShot(options, async (context) =>
        (await import("../commands/fs-past.ts")).snapshot(context, path, name, options),
      ),
    );
  const trash = fs
    .command("trash")
    .helpCommand(false)
    .description("bring back deleted files of buckets without versions");
  const ofTrash = (name: string, description: string): Command => calling(trash.command(name)).description(description);
  ofTrash("keep", "set for how many days deleted files can be brought back")
    .argument("<bucket>")
    .argument("[days]", "from now on; none: they are deleted at once", (text) =>
      text === "none" ? null : wholeNumber(1)(text),
    )
    .action((bucket: string, days: number | null | undefined, options: ClientOptions) =>
      oneShot(options, async (context) =>
        (await import("../commands/fs-past.ts")).keepTrash(context, bucket, days, options),
      ),
    );
  ofTrash("ls", "list deleted files, and until when they are kept")
    .argument("<path>", "a bucket, a folder/, or the beginning of names")
    .action((path: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs-past.ts")).listTrash(context, path, options)),
    );
  ofTrash("restore", "bring back files as they were when they were last deleted")
    .argument("<path...>", `${PATH_HELP}, or with -r a bucket or folder/`)
    .option("-r, --recursive", "all files of a folder that have no newer one in their place")
    .option("-f, --force", "replace newer files")
    .action((paths: readonly string[], options: RecursiveOptions & MoveOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs-past.ts")).restore(context, paths, options)),
    );
  ofTrash("empty", "delete files in the trash for good")
    .argument("<path>", "a bucket, a folder/, or the beginning of names")
    .action((path: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs-past.ts")).emptyTrash(context, path, options)),
    );
  command("quota", "show or set how much a bucket or a folder may hold")
    .argument("<path>", "a bucket, or bucket/folder/")
    .option("--bytes <size>", "for example 500MB or 10GB; none removes the limit", byteLimit)
    .option("--files <count>", "the number of files; none removes the limit", (text) =>
      text === "none" ? null : wholeNumber(0)(text),
    )
    .action((path: string, options: QuotaOptions) =>
      oneShot(options, async (context) => (await import("../commands/fs.ts")).quota(context, path, options)),
    );
}
