/** The grammar of `backup`, `restore` and `recover`. */
import type { Command } from "commander";
import { integerIn, period, pointInTime } from "../parse.ts";
import { clientCommand, common, consensusOption, group, oneShot } from "./command.ts";

const TARGET =
  "a directory that all nodes have mounted, or s3://BUCKET/PREFIX (env AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID …)";

/** Adds the flags of the commands that name a backup target. */
const targetFlags = (command: Command): Command =>
  command.option("--encryption-key-file <file>", "a file with the key of the backups: 64 hexadecimal digits");

const NODE_CREDENTIALS = [
  "--node-credentials",
  "for S3: the nodes use their own AWS role, endpoint and region instead of yours",
] as const;

export function defineBackup(program: Command): void {
  const load = () => import("../commands/backup-jobs.ts");
  const backup = group(program, "backup", "back up a cluster to a directory or to S3, once or on a schedule");
  targetFlags(clientCommand(backup.command("create")))
    .description("start a backup job in the cluster, and wait for it")
    .argument("<target>", TARGET)
    .option(...NODE_CREDENTIALS)
    .option("--incremental", "save only the changes since the previous backup in the target")
    .option(
      "--keep-history <duration>",
      "hold the history for an incremental backup this long (default: 24h with --incremental, otherwise none)",
      period,
    )
    .option("--detach", "print the id of the job, and do not wait")
    .action(oneShot(async () => (await load()).create));
  targetFlags(clientCommand(backup.command("list")))
    .description("list the recent jobs of the cluster, or the backups in a target")
    .argument("[target]", "a directory or s3://BUCKET/PREFIX; it is read without a cluster")
    .action(oneShot(async () => (await load()).list));
  clientCommand(backup.command("show"))
    .description("show the progress or the result of a job")
    .argument("<id>", "the id of the job")
    .option("--wait", "wait until the job ends, and fail unless it succeeds")
    .action(oneShot(async () => (await load()).show));
  targetFlags(common(backup.command("verify")))
    .description("read a backup and those it depends on, and check that they are complete and intact")
    .argument("<target>", "a directory or s3://BUCKET/PREFIX; it is read without a cluster")
    .argument("[id]", "the backup (default: the newest)")
    .action(oneShot(async () => (await load()).verify));
  clientCommand(backup.command("cancel"))
    .description("stop a job, and remove what it has written")
    .argument("<id>", "the id of the job")
    .action(oneShot(async () => (await load()).cancel));
  const schedule = group(backup, "schedule", "create backups regularly, and remove old ones");
  targetFlags(clientCommand(schedule.command("create")))
    .description("create a schedule; its first backup starts now")
    .argument("<name>", "the name of the schedule")
    .argument("<target>", TARGET)
    .requiredOption("--cron <pattern>", 'when to back up, in UTC, for example "*/15 * * * *" or @hourly')
    .option(...NODE_CREDENTIALS)
    .option("--full-every <duration>", "the time between full backups; others are incremental (default: 24h)", period)
    .option("--retain <duration>", "how far back a restore must be possible (default: 7d)", period)
    .option(
      "--keep-history <duration>",
      "hold the history for the next increment at most this long (default: two runs, at least 24h)",
      period,
    )
    .option(
      "--replace",
      "change the schedule if it exists, for example to rotate S3 credentials; omitted durations are kept",
    )
    .action(oneShot(async () => (await load()).createSchedule));
  clientCommand(schedule.command("list"))
    .description("list the schedules, with their last success and error")
    .action(oneShot(async () => (await load()).listSchedules));
  clientCommand(schedule.command("delete"))
    .description("delete a schedule; its backups remain")
    .argument("<name>", "the name of the schedule")
    .action(oneShot(async () => (await load()).deleteSchedule));
}

export function defineRestore(program: Command): void {
  const restore = group(program, "restore", "restore a table, a database, a bucket or a whole cluster from backups");
  const pointFlags = (command: Command): Command =>
    targetFlags(command)
      .option("--at <time>", 'the point in time, such as "2026-03-01 09:30:00" (UTC), or with an offset', pointInTime)
      .option("--backup <id>", "the backup (default: the one that covers --at, or the newest)");
  const online = (kind: "table" | "database" | "bucket", name: string): Command =>
    pointFlags(clientCommand(restore.command(kind)))
      .description(`restore one ${kind} into the running cluster, as a job`)
      .argument("<target>", TARGET)
      .argument("<name>", name)
      .option(...NODE_CREDENTIALS)
      .option("--new-name <name>", `the name of the new ${kind} (default: the old one, which must not be in use)`)
      .option("--detach", "print the id of the job, and do not wait")
      .action(oneShot(async () => (await import("../commands/restore-job.ts"))[kind]));
  online("table", "the table in the backup, as TABLE or SCHEMA.TABLE")
    .option("--database <name>", "its database in the backup", "althing")
    .option("--into-database <name>", "the database that receives it (default: the same)");
  online("database", "the database in the backup");
  online("bucket", "the bucket in the backup");
  pointFlags(common(restore.command("cluster")))
    .description("create the data directories of a new cluster from a backup")
    .argument("<source>", "a directory or s3://BUCKET/PREFIX with backups, or a file from `etcdctl snapshot save`")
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
      "--keep-revisions",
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
    .option("--force", "continue even if some keys are lost or outdated")
    .action(oneShot(async () => (await import("../commands/recover.ts")).recover));
}
