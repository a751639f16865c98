/** The grammar of `job`: MapReduce over files. */
import type { Command } from "commander";
import type { JobExportOptions, JobRunOptions } from "../commands/job.ts";
import type { JobLsOptions } from "../commands/jobs.ts";
import type { ClientOptions } from "../context.ts";
import { duration, wholeNumber } from "../parse.ts";
import { calling, common, oneShot } from "./command.ts";

const collect = (value: string, before: readonly string[] | undefined): readonly string[] => [...(before ?? []), value];

export function defineJob(program: Command): void {
  const job = program.command("job").helpCommand(false).description("run MapReduce jobs over files");
  common(job.command("run"))
    .description("run the job that a TypeScript or JavaScript file exports")
    .argument("[file]", "the file; its default export is `job({ … })`, or a list of jobs that follow each other")
    .option(
      "--input <path>",
      "a file, a folder, a pattern like logs/*.gz, s3://… or table:NAME; may be repeated",
      collect,
    )
    .option("--output <path>", "the folder for the result; it must not exist")
    .option("--pointer <key>", "for rows of any number: the row that names them when all are there")
    .option("--mapper <command>", "instead of a file: a program that gets lines and prints key, TAB, value")
    .option("--reducer <command>", "with --mapper: a program that gets those lines, sorted")
    .option("--combiner <command>", "with --reducer: a program that gets the sorted lines of one map, and prints fewer")
    .option("--file <path>", "with --mapper: a file or folder that the programs need; may be repeated", collect)
    .option(
      "--partitions <count>",
      "reduce tasks, and so output files, if the job does not say it",
      wholeNumber(1, 10_000),
    )
    .option("--split <mib>", "input for each map, in MiB (default: 8 to 128)", wholeNumber(1, 65_536))
    .option("--param <name=value>", "a parameter for the job's functions; may be repeated", collect)
    .option("--endpoints <list>", "a cluster: paths that begin with one of its buckets are there")
    .option("--executors <count>", "tasks at a time (default: one for each processor)", wholeNumber(1, 64))
    .option("--memory <mib>", "memory for the objects of a task, in MiB", wholeNumber(64, 65_536), 512)
    .option("--task-timeout <duration>", "stop a task that finishes no record for so long (default: 2m)", duration)
    .option("--priority <number>", "on nodes: with 3 it gets three times as many slots as with 1", wholeNumber(1, 100))
    .option("--compress", "pack what maps emit: for networks of 1 Gbit/s and less")
    .option("--detach", "with all input and output in the cluster: print the job's id, and do not wait")
    .option("--send-key", "let the nodes have the key for s3:// until the job ends, so that they can run it")
    .option("--fresh", "do not go on with the tasks of a run that was killed")
    .option("--here", "run the tasks on this machine, also if the nodes could")
    .action((file: string | undefined, options: JobRunOptions) =>
      oneShot(options, async (context) => (await import("../commands/job.ts")).run(context, file, options)),
    );
  calling(job.command("ls"))
    .description("list the jobs of the cluster: those that run, and then the last ones")
    .option("--limit <count>", "jobs at most", wholeNumber(1, 10_000), 20)
    .action((options: JobLsOptions) =>
      oneShot(options, async (context) => (await import("../commands/jobs.ts")).ls(context, options)),
    );
  const one = (name: string): Command =>
    calling(job.command(name)).argument("<job>", "the id of the job, as `job ls` prints it");
  one("show")
    .description("show how far a job is, or how it has ended")
    .action((id: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/jobs.ts")).show(context, id, options)),
    );
  one("logs")
    .description("print what the functions of a job have printed, and why tasks were tried again")
    .action((id: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/jobs.ts")).logs(context, id, options)),
    );
  one("cancel")
    .description("end a job; there will be no output, unless it is being published already")
    .action((id: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/jobs.ts")).cancel(context, id, options)),
    );
  common(job.command("export"))
    .description("write a job as one file that runs under Hadoop Streaming, Spark's pipe, or in a shell")
    .argument("<file>", "the job's file")
    .option("--output <path>", "the new file", "job.mjs")
    .action((file: string, options: JobExportOptions) =>
      oneShot(options, async (context) => (await import("../commands/job.ts")).exportTo(context, file, options)),
    );
}
