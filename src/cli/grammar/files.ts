/** The grammar of `althing fs`: the files of a cluster. */
import type { Command } from "commander";
import { byteLimit, integerIn } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const PATH_HELP = "bucket/name, for example photos/2024/cat.jpg";

export function defineFs(program: Command): void {
  const fs = group(program, "fs", "upload, download and manage files; paths are bucket/name");
  const command = (name: string, description: string): Command =>
    clientCommand(fs.command(name)).description(description);

  command("put", "upload files or directories; run it again to resume after an interruption")
    .argument("<path...>", "local files (- is stdin), then the destination: a bucket, a folder/ or a new name")
    .option("-r, --recursive", "include directories; unchanged files are skipped")
    .action(oneShot(async () => (await import("../commands/fs-copy.ts")).put));
  command("get", "download files or folders and verify their checksums; run it again to resume")
    .argument("<path...>", `${PATH_HELP}; then a local directory or name (default: the current directory)`)
    .option("-r, --recursive", "include the contents of folders")
    .action(oneShot(async () => (await import("../commands/fs-copy.ts")).get));
  command("cat", "print files")
    .argument("<path...>", PATH_HELP)
    .action(oneShot(async () => (await import("../commands/fs.ts")).cat));
  command("ls", "list the buckets, or the contents of a bucket or folder")
    .argument("[path]", "a bucket, a folder/, or a name prefix")
    .option("-r, --recursive", "include the files in subfolders")
    .action(oneShot(async () => (await import("../commands/fs.ts")).ls));
  command("mkdir", "create a bucket or an empty folder")
    .argument("<path>", "a bucket, or bucket/folder")
    .action(oneShot(async () => (await import("../commands/fs.ts")).mkdir));
  command("mv", "rename a file or a folder/ atomically")
    .argument("<from>", "folders end in /")
    .argument("<to>", "the destination folder/, or the new name")
    .option("-f, --force", "replace an existing destination")
    .action(oneShot(async () => (await import("../commands/fs.ts")).mv));
  command("cp", "copy within the cluster, without transferring data")
    .argument("<from>", PATH_HELP)
    .argument("<to>", "a bucket, a folder/ or a new name")
    .option("-r, --recursive", "include the contents of folders")
    .action(oneShot(async () => (await import("../commands/fs.ts")).cp));
  command("rm", "remove files, folders or buckets")
    .argument("<path...>", PATH_HELP)
    .option("-r, --recursive", "remove a folder or bucket with its contents")
    .action(oneShot(async () => (await import("../commands/fs.ts")).rm));
  command("du", "print the size and file count of buckets or folders")
    .argument("[path...]", "default: all buckets")
    .action(oneShot(async () => (await import("../commands/fs.ts")).du));
  command("stat", "show a file's metadata and the nodes that store it")
    .argument("<path>", PATH_HELP)
    .action(oneShot(async () => (await import("../commands/fs.ts")).stat));
  command("doctor", "check that every file is fully replicated").action(
    oneShot(async () => (await import("../commands/fs.ts")).doctor),
  );
  command("append", "append a string or stdin to a file; concurrent appends are safe")
    .argument("<path>", PATH_HELP)
    .argument("[text]", "read from stdin if missing or -")
    .action(oneShot(async () => (await import("../commands/fs.ts")).append));
  command("snapshot", "create, list or delete snapshots of a bucket or folder/; they appear under .snapshot/NAME/")
    .argument("<path>", "a bucket, or bucket/folder/")
    .argument("[name]", "the snapshot's name (default: list the snapshots)")
    .option("--delete", "delete the snapshot, and free the data that only it references")
    .action(oneShot(async () => (await import("../commands/fs-history.ts")).snapshot));
  const trash = group(fs, "trash", "restore deleted files of unversioned buckets");
  const trashCommand = (name: string, description: string): Command =>
    clientCommand(trash.command(name)).description(description);
  trashCommand("keep", "set how many days deleted files are retained")
    .argument("<bucket>")
    .argument("[days]", "applies to future deletions; none disables the trash", (text) =>
      text === "none" ? null : integerIn(1)(text),
    )
    .action(oneShot(async () => (await import("../commands/fs-history.ts")).keepTrash));
  trashCommand("list", "list deleted files and when they expire")
    .argument("<path>", "a bucket, a folder/, or a name prefix")
    .action(oneShot(async () => (await import("../commands/fs-history.ts")).listTrash));
  trashCommand("restore", "restore the most recently deleted version of files")
    .argument("<path...>", `${PATH_HELP}, or with -r a bucket or folder/`)
    .option("-r, --recursive", "restore all files of a folder that have no newer version")
    .option("-f, --force", "replace newer files")
    .action(oneShot(async () => (await import("../commands/fs-history.ts")).restore));
  trashCommand("empty", "permanently delete files in the trash")
    .argument("<path>", "a bucket, a folder/, or a file")
    .action(oneShot(async () => (await import("../commands/fs-history.ts")).emptyTrash));
  command("erasure", "show or set the erasure coding of a bucket; existing files are converted in the background")
    .argument("<bucket>")
    .argument("[layout]", "data and parity shards, for example 4+2; none returns to copies")
    .action(oneShot(async () => (await import("../commands/fs-erasure.ts")).erasure));
  const session = group(fs, "session", "show and end the sessions of mounts and file handles");
  const sessionCommand = (name: string, description: string): Command =>
    clientCommand(session.command(name)).description(description);
  sessionCommand("list", "list the sessions").action(
    oneShot(async () => (await import("../commands/fs-sessions.ts")).list),
  );
  sessionCommand("locks", "list the file locks of a session")
    .argument("<id>", "as `fs session list` prints it")
    .action(oneShot(async () => (await import("../commands/fs-sessions.ts")).locks));
  sessionCommand("terminate", "end a session and release its locks; it cannot write any more")
    .argument("<id>", "as `fs session list` prints it")
    .action(oneShot(async () => (await import("../commands/fs-sessions.ts")).terminate));
  command("object-lock", "show or enable the object lock of a bucket, which protects versions from deletion")
    .argument("<bucket>")
    .option("--enable", "enable versioning and object lock permanently, and replace the default retention")
    .option("--governance <days>", "default retention that users with the permission manage can bypass", integerIn(1))
    .option("--compliance <days>", "default retention that no user can bypass", integerIn(1))
    .action(oneShot(async () => (await import("../commands/fs-object-lock.ts")).objectLock));
  command("quota", "show or set the quota of a bucket or folder")
    .argument("<path>", "a bucket, or bucket/folder/")
    .option("--bytes <size>", "for example 500MB or 10GB; none removes the limit", byteLimit)
    .option("--files <count>", "maximum number of files; none removes the limit", (text) =>
      text === "none" ? text : integerIn(0)(text),
    )
    .action(oneShot(async () => (await import("../commands/fs.ts")).quota));
}
