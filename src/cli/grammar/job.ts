/** The grammar of `job`: MapReduce over files. */
import { type Command, Option } from "commander";
import { collect, duration, integerIn } from "../parse.ts";
import { clientCommand, common, credentialFlags, group, oneShot } from "./command.ts";

export function defineJob(program: Command): void {
  const job = group(program, "job", "run and manage MapReduce jobs");
  credentialFlags(common(job.command("run")))
    .description("run the job that a TypeScript or JavaScript file exports")
    .argument("[file]", "the job file; its default export is `job({ … })`, or an array of jobs to run in sequence")
    .option(
      "--input <path>",
      "a file, a directory, a pattern like logs/*.gz, s3://… or table:NAME; repeatable",
      collect,
    )
    .option("--output <path>", "a new directory, s3://BUCKET/FOLDER, or table:NAME")
    .addOption(
      new Option("--mode <mode>", "for table output: add to its rows, or replace them").choices(["append", "replace"]),
    )
    .option("--pointer <key>", "for large keyspace output: the key that points to the rows once all are written")
    .option("--mapper <command>", "instead of a job file: a program that reads lines and prints key, TAB, value")
    .option("--reducer <command>", "with --mapper: a program that reads the sorted map output")
    .option("--combiner <command>", "with --reducer: a program that aggregates the sorted output of one map task")
    .option("--file <path>", "with --mapper: a file or directory that the programs need; repeatable", collect)
    .option(
      "--partitions <count>",
      "number of reduce tasks and output files, unless the job sets it",
      integerIn(1, 10_000),
    )
    .option("--split <mib>", "input size per map task, in MiB (default: 8 to 128)", integerIn(1, 65_536))
    .option("--param <name=value>", "a parameter for the job's functions; repeatable", collect)
    .option(
      "--endpoints <list>",
      "nodes to connect to; paths that start with a bucket's name then refer to the cluster",
    )
    .option("--executors <count>", "number of concurrent local tasks (default: one per CPU)", integerIn(1, 64))
    .option("--memory <mib>", "heap limit per task, in MiB", integerIn(64, 65_536), 512)
    .option("--task-timeout <duration>", "stop a task that completes no record in this time (default: 2m)", duration)
    .option("--priority <number>", "relative share of the nodes' task slots (default: 1)", integerIn(1, 100))
    .option("--queue <name>", "the queue on which you may submit jobs (default: default)")
    .option("--network", "let tasks on the nodes use the network; needs that permission on the queue")
    .option("--compress", "compress map output; useful on networks of 1 Gbit/s or less")
    .option("--detach", "submit the job to the nodes, print its id, and exit")
    .option("--send-key", "store the key for s3:// in the cluster until the job ends, so that the nodes can run it")
    .option("--fresh", "do not resume an interrupted run")
    .option("--here", "run the tasks on this machine, even if the nodes could run them")
    .addOption(new Option("--engine <name>", "what runs the tasks (default: althing)").choices(["althing", "spark"]))
    .option("--master <url>", "with --engine spark: local[N], spark://HOST:PORT, yarn or k8s://…")
    .option("--spark-conf <name=value>", "with --engine spark: a Spark property; repeatable", collect)
    .action(oneShot(async () => (await import("../commands/job.ts")).run));
  clientCommand(job.command("list"))
    .description("list running jobs, then the most recent finished ones")
    .option("--limit <count>", "print at most this many jobs", integerIn(1, 1_000), 20)
    .action(oneShot(async () => (await import("../commands/jobs.ts")).list));
  const byId = (name: string): Command =>
    clientCommand(job.command(name)).argument("<job>", "the id of the job, as `job list` prints it");
  byId("show")
    .description("show a job's progress or result")
    .action(oneShot(async () => (await import("../commands/jobs.ts")).show));
  byId("logs")
    .description("print a job's log output and the reasons for task retries")
    .action(oneShot(async () => (await import("../commands/jobs.ts")).logs));
  byId("cancel")
    .description("cancel a job; it produces no output unless it is already being published")
    .action(oneShot(async () => (await import("../commands/jobs.ts")).cancel));
  common(job.command("export"))
    .description("bundle a job into one file for Hadoop Streaming or a shell pipeline")
    .argument("<file>", "the job's file")
    .option("--output <path>", "the file to write", "job.mjs")
    .action(oneShot(async () => (await import("../commands/job.ts")).exportTo));
}
