/**
 * `npm run bench mapreduce`: jobs on this machine, compared with the usual programs in the same run. See `README.md`.
 * Results go to stdout and `bench/results/`; progress goes to stderr.
 *
 * Each result is compared with that of the other programs: a wrong one ends the benchmark.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { QUOTED_WHAT } from "./lib/format-bench.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import { JobBench, jobBenchParts } from "./lib/job-bench.ts";
import type { Measurement } from "./lib/job-runner.ts";
import { SPARK_WHAT } from "./lib/job-spark.ts";
import { SMALL_WHAT } from "./lib/small-job.ts";

interface Aim {
  readonly text: string;
  readonly found: string;
  readonly holds: boolean;
}

export async function benchMapreduce(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      megabytes: { type: "string", default: "1000" },
      "large-gb": { type: "string", default: "20" },
      "parquet-gb": { type: "string", default: "5" },
      part: { type: "string", multiple: true, default: [...jobBenchParts] },
      dir: { type: "string", default: tmpdir() },
      seed: { type: "string", default: "1" },
      runs: { type: "string", default: "1" },
    },
  });
  const parts = jobBenchParts.filter((part) => values.part.includes(part));
  if (parts.length < values.part.length)
    throw new Error(`Cannot measure: --part is one of ${jobBenchParts.join(", ")}`);
  const [megabytes = 0, largeGb = 0, seed = 0] = [values.megabytes, values["large-gb"], values.seed].map(Number);
  const [parquetGb, runs] = [Number(values["parquet-gb"]), Number(values.runs)];
  if (!(megabytes >= 1 && largeGb >= 0 && parquetGb >= 0 && runs >= 1))
    throw new Error("Cannot measure: --megabytes, --runs, --large-gb and --parquet-gb are numbers");
  const parent = resolve(values.dir);
  if (isInMemory(parent)) throw new Error(`Cannot measure in ${parent}: it is in memory`);
  const folder = mkdtempSync(join(parent, "althing-bench-mapreduce-"));
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  const forget = atExit(remove);
  try {
    const bench = new JobBench({ folder, megabytes, largeGb, parquetGb, seed, runs, say });
    for (const part of parts) await bench.measure(part);
    const page = pageOf(bench.measurements, folder, `npm run bench mapreduce -- ${args.join(" ")}`);
    process.stdout.write(page);
    const isWhole = parts.length === jobBenchParts.length && megabytes >= 1_000;
    if (!isWhole) return say("Not written to bench/results: it is no complete run");
    const name = "mapreduce.md";
    writeFileSync(join(fileURLToPath(new URL("results", import.meta.url)), name), page);
    say(`Written to bench/results/${name}`);
  } finally {
    forget();
    remove();
  }
}

function pageOf(measured: readonly Measurement[], folder: string, command: string): string {
  const { cpu, cores, memoryGiB, kernel, disk, node } = hardware(folder);
  const rows = measured.map(({ what, who, megabytes, seconds, cpuSeconds }) => {
    const rate = megabytes === 0 ? "" : String(Math.round(megabytes / cpuSeconds));
    return `| ${what} | ${who} | ${seconds.toFixed(2)} | ${cpuSeconds === 0 ? "" : cpuSeconds.toFixed(2)} | ${rate} |`;
  });
  const aims = aimsOf(measured).map(({ text, found, holds }) => `| ${text} | ${found} | ${holds ? "yes" : "no"} |`);
  return `# MapReduce

Measured on ${new Date().toISOString().slice(0, 10)}.
\`${command.trim()}\` on ${cpu}, ${cores} cores shared by all, ${memoryGiB} GiB, Linux ${kernel}, ${disk}, Node.js ${node}.

| | | Seconds | CPU time, s | MB/s per core |
|---|---|--:|--:|--:|
${rows.join("\n")}

"Per core" divides by the CPU time of all processes. It is less sensitive to other load than the elapsed time, so the ratios of time compare it too. Speeds compare the elapsed time.

| Target | Measured | Met |
|---|---|---|
${aims.join("\n")}
`;
}

/** The aims of which both sides were measured. */
function aimsOf(measured: readonly Measurement[]): readonly Aim[] {
  const find = (what: string, who: string): Measurement | undefined =>
    measured.find((one) => one.what === what && one.who.startsWith(who));
  const aims: Aim[] = [];
  const add = (text: string, found: string, holds: boolean): void => void aims.push({ text, found, holds });
  const rate = (name: string, who: string, least: number): void => {
    const own = find("word count", who);
    if (own === undefined) return;
    const found = own.megabytes / own.cpuSeconds;
    add(`word count, ${name}: at least ${least} MB/s per core`, `${Math.round(found)}`, found >= least);
  };
  /** Our CPU time is at most so many times theirs. */
  const ratio = (what: string, who: string, peer: string, most: number, text: string): void => {
    const own = find(what, who);
    const other = find(what, peer);
    if (own === undefined || other === undefined) return;
    const found = own.cpuSeconds / other.cpuSeconds;
    const seconds = own.seconds / other.seconds;
    add(text, `${found.toFixed(2)} × (seconds: ${seconds.toFixed(2)} ×)`, found <= most);
  };
  rate("bytes", "Althing, bytes", 150);
  ratio("word count", "Althing, bytes", "DuckDB", 0.5, "word count, bytes: at most 0.5 × the time of DuckDB");
  rate("strings", "Althing, strings", 50);
  ratio("word count", "Althing, strings", "mawk", 0.5, "word count, strings: at most 0.5 × the time of mawk");
  ratio("group by", "Althing", "DuckDB", 1.5, "group by over CSV: at most 1.5 × the time of DuckDB");
  ratio(SPARK_WHAT, "Althing", "Spark SQL", 1 / 3, "word count: at most 1/3 of the time of Spark SQL");
  /** Our speed is at least so many times theirs. */
  const speed = (what: string, peer: string, least: number): void => {
    const [own, other] = [find(what, "Althing"), find(what, peer)];
    if (own === undefined || other === undefined) return;
    const times = ({ seconds }: Measurement): string => `${(other.seconds / seconds).toFixed(2)} ×`;
    const floors = measured.filter((one) => one.what === what && one.who.startsWith("floor"));
    const found = [times(own), ...floors.map((floor) => `${floor.who}, ${times(floor)}`)].join("; ");
    add(`${what}: at least ${least} × the speed of ${peer}`, found, other.seconds / own.seconds >= least);
  };
  for (const what of ["sort", "sort, lines()"]) speed(what, "GNU sort", 1.5);
  for (const what of ["count, lines()", "count, csv()", "count, jsonl()"]) speed(what, "DuckDB", 1);
  for (const what of ["join, lines()", "skewed key, lines()", "sum, parquetBatches()", QUOTED_WHAT])
    speed(what, "DuckDB", 0.7);
  ratio("sum, parquet()", "Althing", "DuckDB", 4, "sum of a Parquet column: at most 4 × the time of DuckDB");
  for (const { who, seconds } of measured.filter(({ what }) => what === SMALL_WHAT))
    add(`${SMALL_WHAT}, ${who.replace("Althing, ", "")}: at most 0.5 s`, `${seconds.toFixed(2)} s`, seconds <= 0.5);
  const start = find("ten tasks", "Althing");
  if (start !== undefined) {
    add("ten tasks from the command line: at most 1.5 s", `${start.seconds.toFixed(2)} s`, start.seconds <= 1.5);
  }
  const killed = find("one of four executors killed", "Althing");
  const whole = find("four executors", "Althing");
  if (killed !== undefined && whole !== undefined) {
    const more = 100 * (killed.cpuSeconds / whole.cpuSeconds - 1);
    add("one of four executors killed: at most 15 % more", `${more.toFixed(0)} %`, more <= 15);
  }
  for (const large of measured) {
    if (large.peaksMb === undefined) continue;
    const [early, late] = large.peaksMb;
    const found = `${early} MB at most in the first half of the tasks, ${late} MB in the second`;
    add(`${large.what}, ${large.megabytes / 1_000} GB: at most 512 MB a task`, found, Math.max(early, late) <= 512);
  }
  return aims;
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
