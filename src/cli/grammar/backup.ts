/** The grammar of `backup`, `restore` and `recover`. */
import type { Command } from "commander";
import { integerIn } from "../parse.ts";
import { clientCommand, common, consensusOption, oneShot } from "./command.ts";

export function defineBackup(program: Command): void {
  clientCommand(program.command("backup"))
    .description("save all data of a cluster to a backup file")
    .argument("<file>", "the backup file to write")
    .option("--force", "replace the file if it exists")
    .action(oneShot(async () => (await import("../commands/backup.ts")).backup));
}

export function defineRestore(program: Command): void {
  common(program.command("restore"))
    .description("create the data directories of a new cluster from a backup")
    .argument("<file>", "a file from `althing backup` or `etcdctl snapshot save`; etcd's own snapshots work too")
    .option("--dir <directory>", "the directory for node-1, node-2 …; it must be missing or empty", ".althing")
    .option("--initial-cluster <list>", "the members, as 1=HOST:PEERPORT,2=HOST:PEERPORT (default: a local cluster)")
    .option("--cluster <name>", "the new cluster's name (default: restored- with a random suffix)")
    .option("--nodes <count>", "without --initial-cluster: number of nodes (default: 3)", integerIn(1, 9))
    .option(
      "--port <port>",
      "without --initial-cluster: public port of the first node (default: 7400)",
      integerIn(1, 65_535),
    )
    .addOption(consensusOption("consensus engine of the new cluster (default: raft)"))
    .option(
      "--old-secret-file <file>",
      "the old cluster's secret, or the `identity` file of one of its nodes; needed to restore access keys",
    )
    .option(
      "--keep-history",
      "keep old revisions readable and continue with the next one; watchers then do not notice the restore",
    )
    .option("--check", "only verify the backup and describe its contents")
    .action(oneShot(async () => (await import("../commands/restore.ts")).restore));
}

export function defineRecover(program: Command): void {
  common(program.command("recover"))
    .description("create a new cluster from one node's data directory, after a permanent loss of quorum")
    .argument("<source>", "the data directory of a stopped node; it is not changed")
    .option("--dir <directory>", "the data directory to create (default: only report what can be recovered)")
    .option("--cluster <name>", "the new cluster's name (default: the old one)")
    .option("--force", "continue even if some keys were only on lost nodes")
    .action(oneShot(async () => (await import("../commands/recover.ts")).recover));
}
