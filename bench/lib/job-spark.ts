/** The part `spark` of `npm run bench mapreduce`: word count on Althing, with `--engine spark`, and in Spark SQL. */
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { hasSpark } from "../../test/e2e/lib/spark-cluster.ts";
import { writeText } from "./job-data.ts";
import type { Cost } from "./process-cost.ts";

interface SparkBenchOptions {
  readonly folder: string;
  readonly megabytes: number;
  readonly seed: number;
  readonly say: (line: string) => void;
  /** The command line's module, and the job file. */
  readonly cli: string;
  readonly job: string;
}

export const SPARK_WHAT = "word count beside Spark";

/** It runs entirely in the JVM, which is Spark's fastest way to do this job. */
const sparkSql = `from pyspark.sql import SparkSession, functions as f
spark = SparkSession.builder.config("spark.sql.shuffle.partitions", 2).getOrCreate()
words = spark.read.text("spark.txt").select(f.explode(f.split("value", " ")).alias("word"))
words.groupBy("word").count().write.csv("spark-sql", sep="\\t")
`;

export function measureSpark(options: SparkBenchOptions, note: (who: string, cost: Cost) => void): void {
  const { folder, megabytes, seed, say, cli, job } = options;
  if (!hasSpark()) return say("Spark is left out: spark-submit is not in PATH");
  writeText({ path: join(folder, "spark.txt"), megabytes, seed });
  writeFileSync(join(folder, "count.py"), sparkSql);
  const env = { ...process.env, LC_ALL: "C.UTF-8", SPARK_LOCAL_IP: "127.0.0.1" };
  const run = (command: string, ...args: readonly string[]): string =>
    execFileSync(command, args, { cwd: folder, env, encoding: "utf8", stdio: "pipe" });
  const ours = [cli, "job", "run", job, "--input", "./spark.txt", "--partitions", "2", "--output"];
  const master = ["--master", "local[2]"];
  const runs = [
    ["Althing", "spark-own", process.execPath, ...ours, "./spark-own", "--executors", "2"],
    ["--engine spark", "spark-engine", process.execPath, ...ours, "./spark-engine", "--engine", "spark", ...master],
    ["Spark SQL", "spark-sql", "spark-submit", ...master, "count.py"],
  ] as const;
  const digests = runs.map(([who, output, command, ...args]) => {
    const [startedMs, before] = [performance.now(), busySeconds()];
    run(command, ...args);
    note(who, { seconds: (performance.now() - startedMs) / 1_000, cpuSeconds: busySeconds() - before });
    return run("sh", "-c", `cat ${output}/part-* | sort | sha256sum`);
  });
  if (new Set(digests).size > 1) throw new Error("Cannot use the run: the words of Spark and Althing differ");
  rmSync(join(folder, "spark.txt"));
}

/** The CPU time of the whole machine: PySpark does not wait for its workers, so no parent accounts for theirs. */
function busySeconds(): number {
  const [user = 0, nice = 0, system = 0] = readFileSync("/proc/stat", "utf8").split(/\s+/, 4).slice(1).map(Number);
  return (user + nice + system) / 100;
}
