/** Runs jobs and the programs that they are compared with, and records their cost. */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import type { JobResult, RunJobOptions } from "../../src/jobs/job-options.ts";
import { type Cost, childrenOf, costOf, peakBytesOf } from "./process-cost.ts";
import { median } from "./stats.ts";

export interface Measurement extends Cost {
  readonly what: string;
  readonly who: string;
  /** Of input. 0: it does not matter. */
  readonly megabytes: number;
  /** The most memory of a task, in the first and in the second half of the time. */
  readonly peaksMb?: readonly [number, number];
}

export interface JobBenchOptions {
  readonly folder: string;
  readonly megabytes: number;
  readonly largeGb: number;
  readonly parquetGb: number;
  readonly seed: number;
  readonly runs: number;
  readonly say: (line: string) => void;
}

export const cli = fileURLToPath(new URL("../../dist/bundle/main.js", import.meta.url));
const WATCH_MS = 100;
const duckVersion = (createRequire(import.meta.url)("@duckdb/node-api/package.json") as { readonly version: string })
  .version;

const built = new URL("../../dist/jobs/run-job.js", import.meta.url);
if (!existsSync(built)) throw new Error("Cannot measure jobs without the built package: run npm run build");
// From the sources, each executor would first spend about a second on stripping types.
const { runJobFile } = (await import(built.href)) as typeof import("../../src/jobs/run-job.ts");

export class JobRunner {
  readonly #options: JobBenchOptions;
  readonly #measurements: Measurement[] = [];

  constructor(options: JobBenchOptions) {
    this.#options = options;
  }

  /** Of repeated measurements, the medians. */
  get measurements(): readonly Measurement[] {
    return [...Map.groupBy(this.#measurements, ({ what, who }) => `${what}\n${who}`).values()].map((all) => ({
      ...(all[0] as Measurement), // no group is empty
      seconds: median(all.map(({ seconds }) => seconds)),
      cpuSeconds: median(all.map(({ cpuSeconds }) => cpuSeconds)),
    }));
  }

  /** `round` runs a job and its peers once, and returns the job's output, which is removed. */
  async repeat(round: () => Promise<string>): Promise<void> {
    for (let i = 0; i < this.#options.runs; i++) rmSync(await round(), { recursive: true });
  }

  input(name: string, write: (file: { path: string; megabytes: number; seed: number }) => void): string {
    const { megabytes, seed } = this.#options;
    const path = this.path(name);
    write({ path, megabytes, seed });
    return path;
  }

  async ours(
    what: string,
    who: string,
    file: string,
    input: string | readonly string[],
    options: RunJobOptions = { partitions: 2 },
  ): Promise<string> {
    const output = this.path(`${what}-${who}`.replaceAll(/\W+/g, "-"));
    const cost = await costOf(() => this.submit(file, { input, output, executors: 2, ...options }));
    this.note({ what, who, megabytes: this.#options.megabytes, ...cost });
    return output;
  }

  /** As `ours`, with the start of the command. */
  command(what: string, file: string, input: string, output: string, megabytes: number): Promise<void> {
    const flags = `--input ${input} --output ${output} --executors 2 --here --quiet`;
    const command = `"${process.execPath}" "${cli}" job run "${this.asUserJob(file)}" ${flags}`;
    return this.theirs(what, "Althing", command, megabytes);
  }

  /** Runs a job of this repository as a user's job, which imports the package. */
  submit(file: string, options: RunJobOptions): Promise<JobResult> {
    return runJobFile(this.asUserJob(file), options);
  }

  asUserJob(file: string): string {
    const copy = this.path(basename(file).replace(/\.ts$/, ".mts"));
    writeFileSync(copy, readFileSync(file, "utf8").replace(/"[./]+src\/mapreduce\.ts"/, '"althing/mapreduce"'));
    return copy;
  }

  async theirs(what: string, who: string, command: string, megabytes: number = this.#options.megabytes): Promise<void> {
    const cost = await costOf(() => {
      this.shell(command);
      return undefined;
    });
    this.note({ what, who, megabytes, ...cost });
  }

  /** The floor of an external sort: it writes the input as runs, and these as durable output. */
  async copyTwice(what: string, file: string): Promise<void> {
    const command = `dd bs=1M if=${file} of=runs && dd bs=1M if=runs of=copy conv=fsync`;
    await this.theirs(what, "floor: two copies and a sync", command);
    this.shell(`cmp ${file} copy && rm runs copy`);
  }

  duck(what: string, sql: string, megabytes?: number): Promise<void> {
    return this.theirs(what, `DuckDB ${duckVersion}`, this.duckCommand(sql), megabytes);
  }

  duckCommand(sql: string): string {
    const query = fileURLToPath(new URL("./duckdb-query.ts", import.meta.url));
    return `"${process.execPath}" "${query}" "${sql.replaceAll('"', '\\"')}"`;
  }

  /** Adds the size of the input and the peak memory of the tasks to the measurement that `action` takes. */
  async withPeaks(megabytes: number, action: () => Promise<string>): Promise<string> {
    const peaks: { readonly atMs: number; readonly bytes: number }[] = [];
    const watch = setInterval(() => {
      for (const child of childrenOf(process.pid)) peaks.push({ atMs: performance.now(), bytes: peakBytesOf(child) });
    }, WATCH_MS);
    const output = await action();
    clearInterval(watch);
    const middle = ((peaks[0]?.atMs ?? 0) + (peaks.at(-1)?.atMs ?? 0)) / 2;
    const most = (isLate: boolean): number =>
      Math.round(Math.max(0, ...peaks.filter(({ atMs }) => atMs > middle === isLate).map(({ bytes }) => bytes)) / 1e6);
    const last = this.#measurements.pop();
    if (last !== undefined) this.note({ ...last, megabytes, peaksMb: [most(false), most(true)] });
    return output;
  }

  note(measurement: Measurement): void {
    this.#measurements.push(measurement);
    const { what, who, seconds, cpuSeconds } = measurement;
    this.#options.say(`${what}, ${who}: ${seconds.toFixed(2)} s, ${cpuSeconds.toFixed(2)} s of CPU`);
  }

  path(name: string): string {
    return join(this.#options.folder, name);
  }

  shell(command: string): void {
    const run = spawnSync("sh", ["-c", command], {
      cwd: this.#options.folder,
      encoding: "utf8",
      env: { ...process.env, LC_ALL: "C" },
    });
    if (run.status !== 0) throw new Error(`Cannot run ${command}: ${run.stderr}${run.stdout}`);
  }

  sorted(files: string): string {
    this.shell(`cat ${files} | sort > lines.txt`);
    return readFileSync(this.path("lines.txt"), "utf8");
  }

  mustBe(expected: string, found: string, what: string): void {
    if (found !== expected) throw new Error(`Cannot use the run: ${what} differ from those of the others`);
  }
}
