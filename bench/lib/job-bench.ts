/** What `npm run bench mapreduce` runs, and how it checks the results. */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync, unlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { checkSorted, sumOfRecords, writeRecords } from "../../examples/sort-data.ts";
import type { RunJobOptions } from "../../src/jobs/job-options.ts";
import { runJobFile } from "../../src/jobs/run-job.ts";
import { writeSales, writeText } from "./job-data.ts";
import { measureShuffle } from "./job-shuffle.ts";
import { measureSpark, SPARK_WHAT } from "./job-spark.ts";
import { installPackages } from "./npm-packages.ts";
import { type Cost, childrenOf, costOf, peakBytesOf } from "./process-cost.ts";
import { median } from "./stats.ts";

export const jobBenchParts = ["words", "sort", "group", "start", "kill", "shuffle", "spark", "large"] as const;
export type JobBenchPart = (typeof jobBenchParts)[number];

export interface Measurement extends Cost {
  readonly what: string;
  readonly who: string;
  /** Of input. 0: it does not matter. */
  readonly megabytes: number;
  /** The most memory of a task, in the first and in the second half of the time. */
  readonly peaksMb?: readonly [number, number];
}

interface JobBenchOptions {
  readonly folder: string;
  readonly megabytes: number;
  readonly largeGb: number;
  readonly seed: number;
  readonly say: (line: string) => void;
}

const jobs = {
  strings: fileURLToPath(new URL("../../examples/word-count.ts", import.meta.url)),
  bytes: fileURLToPath(new URL("./count-bytes-job.ts", import.meta.url)),
  sort: fileURLToPath(new URL("../../examples/sort-records.ts", import.meta.url)),
  sales: fileURLToPath(new URL("./sales-job.ts", import.meta.url)),
};
const built = fileURLToPath(new URL("../../dist/bundle/main.js", import.meta.url));
const cli = existsSync(built) ? built : fileURLToPath(new URL("../../src/cli/main.ts", import.meta.url));

const DUCKDB = "@duckdb/node-api";
const START_ROUNDS = 5;
const WATCH_MS = 100;

export class JobBench {
  readonly #options: JobBenchOptions;
  readonly measurements: Measurement[] = [];
  /** Its version. Null: it could not be installed. */
  #duckdb: string | null | undefined;

  constructor(options: JobBenchOptions) {
    this.#options = options;
  }

  async measure(part: JobBenchPart): Promise<void> {
    switch (part) {
      case "words":
        return await this.#words();
      case "sort":
        return await this.#sort();
      case "group":
        return await this.#group();
      case "start":
        return await this.#start();
      case "kill":
        return await this.#kill();
      case "shuffle":
        return await this.#shuffle();
      case "spark":
        return measureSpark({ ...this.#options, cli, job: jobs.strings }, (who, cost) =>
          this.#note({ what: SPARK_WHAT, who, megabytes: this.#options.megabytes, ...cost }),
        );
      case "large":
        return await this.#large();
    }
  }

  async #words(): Promise<void> {
    const text = this.#input("text.txt", writeText);
    const what = "word count";
    const mawk = "mawk '{for(i=1;i<=NF;i++)n[$i]++} END{for(w in n)print w\"\\t\"n[w]}' text.txt > mawk.tsv";
    await this.#theirs(what, "mawk", mawk);
    await this.#duck(
      what,
      `COPY (SELECT word, count(*) FROM (SELECT unnest(string_split(line, ' ')) AS word
       FROM read_csv('${text}', columns = {'line': 'VARCHAR'}, delim = '\\t', quote = '', escape = '', header = false, auto_detect = false))
       GROUP BY word) TO 'duck.tsv' (DELIMITER '\\t', HEADER false)`,
    );
    const expected = this.#sorted("mawk.tsv");
    for (const name of ["strings", "bytes"] as const) {
      const output = await this.#ours(what, `Althing, ${name}`, jobs[name], text);
      this.#mustBe(expected, this.#sorted(`${output}/*`), `the words of Althing, ${name}`);
    }
    if (existsSync(this.#path("duck.tsv"))) this.#mustBe(expected, this.#sorted("duck.tsv"), "the words of DuckDB");
    unlinkSync(text);
  }

  async #sort(): Promise<void> {
    const records = this.#input("records.txt", writeRecords);
    await this.#theirs("sort", "GNU sort", "sort -S 2G --parallel=2 records.txt > sorted.txt");
    const output = await this.#ours("sort", "Althing", jobs.sort, records);
    this.#shell(`cat ${output}/* | cmp - sorted.txt`);
    for (const path of [records, this.#path("sorted.txt"), output]) rmSync(path, { recursive: true });
  }

  async #group(): Promise<void> {
    const sales = this.#input("sales.csv", writeSales);
    await this.#duck(
      "group by",
      `COPY (SELECT city, sum(cents)::BIGINT FROM read_csv('${sales}') GROUP BY city) TO 'sales.tsv' (DELIMITER '\\t', HEADER false)`,
    );
    const output = await this.#ours("group by", "Althing", jobs.sales, sales);
    this.#shell("mawk -F, 'NR>1{n[$3]+=$5} END{for(c in n)printf \"%s\\t%.0f\\n\",c,n[c]}' sales.csv > sums.tsv");
    const expected = this.#sorted("sums.tsv");
    this.#mustBe(expected, this.#sorted(`${output}/*`), "the sums of Althing");
    if (existsSync(this.#path("sales.tsv"))) this.#mustBe(expected, this.#sorted("sales.tsv"), "the sums of DuckDB");
    unlinkSync(sales);
  }

  /** Five maps and five reduces, as a user starts them. */
  async #start(): Promise<void> {
    const path = this.#path("small.txt");
    writeText({ path, megabytes: 10, seed: this.#options.seed });
    const costs: Cost[] = [];
    for (let round = 0; round <= START_ROUNDS; round++) {
      const output = this.#path(`small-${round}`);
      const args = [
        "job",
        "run",
        jobs.strings,
        "--input",
        path,
        "--output",
        output,
        "--partitions",
        "5",
        "--split",
        "2",
        "--here",
      ];
      const cost = await costOf(() => {
        execFileSync(process.execPath, [cli, ...args, "--executors", "2", "--quiet"], { stdio: "ignore" });
        return undefined;
      });
      if (readdirSync(output).length !== 5) throw new Error("Cannot use the run: there are not five reduces");
      if (round > 0) costs.push(cost); // the first one fills the compile cache
    }
    const seconds = median(costs.map((cost) => cost.seconds));
    const cpuSeconds = median(costs.map((cost) => cost.cpuSeconds));
    this.#note({ what: "ten tasks", who: "Althing, command line", megabytes: 0, seconds, cpuSeconds });
  }

  async #kill(): Promise<void> {
    const text = this.#input("text.txt", writeText);
    const options = { executors: 4, partitions: 4 };
    const whole = await this.#ours("four executors", "Althing", jobs.strings, text, options);
    let isDone = false;
    const output = await this.#ours("one of four executors killed", "Althing", jobs.strings, text, {
      ...options,
      onEvent: (event) => {
        if (isDone || event.type !== "progress" || event.map.fraction < 0.5) return;
        isDone = true;
        process.kill(childrenOf(process.pid).at(-1) ?? 0, "SIGKILL");
      },
    });
    if (!isDone) throw new Error("Cannot use the run: no executor was killed");
    this.#mustBe(this.#sorted(`${whole}/*`), this.#sorted(`${output}/*`), "the words after a kill");
    unlinkSync(text);
  }

  /** As much as a reduce gets if the job does not say it. */
  async #shuffle(): Promise<void> {
    const megabytes = Math.min(256, this.#options.megabytes);
    await measureShuffle({ ...this.#options, megabytes }, (what, who, cost) =>
      this.#note({ what, who, megabytes, ...cost }),
    );
  }

  async #large(): Promise<void> {
    const { largeGb, seed } = this.#options;
    if (largeGb === 0) return;
    const path = this.#path("large.txt");
    writeRecords({ path, megabytes: largeGb * 1_000, seed });
    const before = await sumOfRecords([path]);
    const peaks: { readonly atMs: number; readonly bytes: number }[] = [];
    const watch = setInterval(() => {
      for (const child of childrenOf(process.pid)) peaks.push({ atMs: performance.now(), bytes: peakBytesOf(child) });
    }, WATCH_MS);
    const output = await this.#ours("large sort", "Althing", jobs.sort, path, {});
    clearInterval(watch);
    const middle = ((peaks[0]?.atMs ?? 0) + (peaks.at(-1)?.atMs ?? 0)) / 2;
    const most = (isLate: boolean): number =>
      Math.round(Math.max(0, ...peaks.filter(({ atMs }) => atMs > middle === isLate).map(({ bytes }) => bytes)) / 1e6);
    const last = this.measurements.pop();
    if (last !== undefined) this.#note({ ...last, megabytes: largeGb * 1_000, peaksMb: [most(false), most(true)] });
    await checkSorted(before, output);
    for (const old of [path, output]) rmSync(old, { recursive: true });
  }

  // ---------------------------------------------------------------- running

  #input(name: string, write: (file: { path: string; megabytes: number; seed: number }) => void): string {
    const { megabytes, seed } = this.#options;
    const path = this.#path(name);
    write({ path, megabytes, seed });
    return path;
  }

  async #ours(
    what: string,
    who: string,
    file: string,
    input: string,
    options: RunJobOptions = { partitions: 2 },
  ): Promise<string> {
    const output = this.#path(`${what}-${who}`.replaceAll(/\W+/g, "-"));
    const cost = await costOf(() => runJobFile(file, { input, output, executors: 2, ...options }));
    this.#note({ what, who, megabytes: this.#options.megabytes, ...cost });
    return output;
  }

  async #theirs(what: string, who: string, command: string): Promise<void> {
    const cost = await costOf(() => {
      this.#shell(command);
      return undefined;
    });
    this.#note({ what, who, megabytes: this.#options.megabytes, ...cost });
  }

  async #duck(what: string, sql: string): Promise<void> {
    const packages = this.#path("packages");
    if (this.#duckdb === undefined) {
      try {
        this.#duckdb = installPackages(packages, [DUCKDB]);
      } catch (error) {
        this.#duckdb = null;
        this.#options.say(`DuckDB is left out: ${error instanceof Error ? error.message : String(error)}`);
      }
    }
    if (this.#duckdb === null) return;
    const query = fileURLToPath(new URL("./duckdb-query.ts", import.meta.url));
    await this.#theirs(
      what,
      `DuckDB ${this.#duckdb}`,
      `"${process.execPath}" "${query}" "${packages}" "${sql.replaceAll('"', '\\"')}"`,
    );
  }

  #note(measurement: Measurement): void {
    this.measurements.push(measurement);
    const { what, who, seconds, cpuSeconds } = measurement;
    this.#options.say(`${what}, ${who}: ${seconds.toFixed(1)} s, ${cpuSeconds.toFixed(1)} s of processors`);
  }

  // ---------------------------------------------------------------- results

  #path(name: string): string {
    return join(this.#options.folder, name);
  }

  #shell(command: string): void {
    const run = spawnSync("sh", ["-c", command], {
      cwd: this.#options.folder,
      encoding: "utf8",
      env: { ...process.env, LC_ALL: "C" },
    });
    if (run.status !== 0) throw new Error(`Cannot run ${command}: ${run.stderr}${run.stdout}`);
  }

  #sorted(files: string): string {
    this.#shell(`cat ${files} | sort > lines.txt`);
    return readFileSync(this.#path("lines.txt"), "utf8");
  }

  #mustBe(expected: string, found: string, what: string): void {
    if (found !== expected) throw new Error(`Cannot use the run: ${what} differ from those of the others`);
  }
}
