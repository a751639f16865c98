/** The grammar of `backup`, `restore` and `recover`. */
import { type Command, Option } from "commander";
import { consensusEngines } from "../../config/consensus-engine.ts";
import type { BackupOptions } from "../commands/backup.ts";
import type { RecoverOptions } from "../commands/recover.ts";
import type { RestoreOptions } from "../commands/restore.ts";
import { wholeNumber } from "../parse.ts";
import { calling, common, oneShot } from "./command.ts";

export function defineBackup(program: Command): void {
  calling(program.command("backup"))
    .description("save all data of a cluster to a file")
    .argument("<file>", "the backup file to write")
    .option("--force", "replace the file if it exists")
    .action((file: string, options: BackupOptions) =>
      oneShot(options, async (context) => (await import("../commands/backup.ts")).backup(context, file, options)),
    );
}

export function defineRestore(program: Command): void {
  common(program.command("restore"))
    .description("make the data folders of a new cluster from a backup")
    .argument("<file>", "a file from `althing backup`, or from `etcdctl snapshot save`, also of an etcd cluster")
    .option("--dir <folder>", "the folder for node-1, node-2 …; it must be missing or empty", ".althing")
    .option("--initial-cluster <list>", "the members, as 1=HOST:PEERPORT,2=HOST:PEERPORT (default: a local cluster)")
    .option("--cluster <name>", "the new cluster's name (default: restored- with a random suffix)")
    .option("--nodes <count>", "without --initial-cluster: how many nodes (default: 3)", wholeNumber(1, 9))
    .option("--port <port>", "without --initial-cluster: as for `dev` (default: 7400)", wholeNumber(1, 65_535))
    .addOption(
      new Option("--consensus <engine>", "consensus engine of the new cluster (default: raft)").choices(
        consensusEngines,
      ),
    )
    .option(
      "--old-secret-file <file>",
      "the old cluster's secret, or the file `identity` of one of its nodes: then its access keys go on working",
    )
    .option(
      "--keep-history",
      "keep old revisions readable, and go on with the next one: then watches of the old cluster do not hear of the restore",
    )
    .option("--check", "only check the file and describe its content; make no folder")
    .action((file: string, options: RestoreOptions) =>
      oneShot(options, async (context) => (await import("../commands/restore.ts")).restore(context, file, options)),
    );
}

export function defineRecover(program: Command): void {
  common(program.command("recover"))
    .description("after the loss of a majority: make a new cluster from the data folder of one node")
    .argument("<folder>", "the data folder of a stopped node; it is not changed")
    .option("--dir <folder>", "the data folder to make (default: only say what there is, and what may be missing)")
    .option("--cluster <name>", "the new cluster's name (default: the old one)")
    .option("--cluster-secret-file <file>", "the new cluster's secret (default: a random one)")
    .option("--force", "even if some keys were only on lost nodes")
    .action((folder: string, options: RecoverOptions) =>
      oneShot(options, async (context) => (await import("../commands/recover.ts")).recover(context, folder, options)),
    );
}
