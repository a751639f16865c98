/** What `npm run bench mapreduce` runs. */
import { execFileSync } from "node:child_process";
import { readdirSync, rmSync, unlinkSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { checkSorted, sumOfRecords, writeRecords } from "../../examples/sort-data.ts";
import { measureJoin, measureLines, measureParquet, measureQuoted, measureRows, measureSort } from "./format-bench.ts";
import { writeSales, writeText } from "./job-data.ts";
import { cli, type JobBenchOptions, JobRunner, type Measurement } from "./job-runner.ts";
import { measureShuffle } from "./job-shuffle.ts";
import { measureSpark, SPARK_WHAT } from "./job-spark.ts";
import { type Cost, childrenOf, costOf } from "./process-cost.ts";
import { measureSmallJob } from "./small-job.ts";
import { median } from "./stats.ts";

export const jobBenchParts = [
  "words",
  "sort",
  "group",
  "lines",
  "join",
  "sort-lines",
  "rows",
  "quoted",
  "parquet",
  "small",
  "start",
  "kill",
  "shuffle",
  "spark",
  "large",
] as const;
export type JobBenchPart = (typeof jobBenchParts)[number];

const jobs = {
  strings: fileURLToPath(new URL("../../examples/word-count.ts", import.meta.url)),
  bytes: fileURLToPath(new URL("./count-bytes-job.ts", import.meta.url)),
  sort: fileURLToPath(new URL("../../examples/sort-records.ts", import.meta.url)),
  sales: fileURLToPath(new URL("./sales-job.ts", import.meta.url)),
};

const START_ROUNDS = 5;

export class JobBench {
  readonly #options: JobBenchOptions;
  readonly #run: JobRunner;

  constructor(options: JobBenchOptions) {
    this.#options = options;
    this.#run = new JobRunner(options);
  }

  get measurements(): readonly Measurement[] {
    return this.#run.measurements;
  }

  async measure(part: JobBenchPart): Promise<void> {
    switch (part) {
      case "words":
        return await this.#words();
      case "sort":
        return await this.#sort();
      case "group":
        return await this.#group();
      case "lines":
        return await measureLines(this.#run);
      case "join":
        return await measureJoin(this.#run);
      case "sort-lines":
        return await measureSort(this.#run);
      case "quoted":
        return await measureQuoted(this.#run, this.#options.megabytes);
      case "rows":
        return await measureRows(this.#run);
      case "parquet":
        return await measureParquet(this.#run, this.#options.megabytes, this.#options.parquetGb);
      case "small":
        return await measureSmallJob(this.#run);
      case "start":
        return await this.#start();
      case "kill":
        return await this.#kill();
      case "shuffle":
        return await this.#shuffle();
      case "spark":
        return measureSpark({ ...this.#options, cli, job: this.#run.asUserJob(jobs.strings) }, (who, cost) =>
          this.#run.note({ what: SPARK_WHAT, who, megabytes: this.#options.megabytes, ...cost }),
        );
      case "large":
        return await this.#large();
    }
  }

  async #words(): Promise<void> {
    const text = this.#run.input("text.txt", writeText);
    const what = "word count";
    const mawk = "mawk '{for(i=1;i<=NF;i++)n[$i]++} END{for(w in n)print w\"\\t\"n[w]}' text.txt > mawk.tsv";
    await this.#run.theirs(what, "mawk", mawk);
    await this.#run.duck(
      what,
      `COPY (SELECT word, count(*) FROM (SELECT unnest(string_split(line, ' ')) AS word
       FROM read_csv('${text}', columns = {'line': 'VARCHAR'}, delim = '\\t', quote = '', escape = '', header = false, auto_detect = false))
       GROUP BY word) TO 'duck.tsv' (DELIMITER '\\t', HEADER false)`,
    );
    const expected = this.#run.sorted("mawk.tsv");
    for (const name of ["strings", "bytes"] as const) {
      const output = await this.#run.ours(what, `Althing, ${name}`, jobs[name], text);
      this.#run.mustBe(expected, this.#run.sorted(`${output}/*`), `the words of Althing, ${name}`);
    }
    this.#run.mustBe(expected, this.#run.sorted("duck.tsv"), "the words of DuckDB");
    unlinkSync(text);
  }

  async #sort(): Promise<void> {
    const records = this.#run.input("records.txt", writeRecords);
    await this.#run.repeat(async () => {
      await this.#run.theirs("sort", "GNU sort", "sort -S 2G --parallel=2 records.txt > sorted.txt");
      const output = await this.#run.ours("sort", "Althing", jobs.sort, records);
      this.#run.shell(`cat ${output}/* | cmp - sorted.txt && rm sorted.txt`);
      await this.#run.copyTwice("sort", records);
      return output;
    });
    unlinkSync(records);
  }

  async #group(): Promise<void> {
    const sales = this.#run.input("sales.csv", writeSales);
    await this.#run.duck(
      "group by",
      `COPY (SELECT city, sum(cents)::BIGINT FROM read_csv('${sales}') GROUP BY city) TO 'sales.tsv' (DELIMITER '\\t', HEADER false)`,
    );
    const output = await this.#run.ours("group by", "Althing", jobs.sales, sales);
    this.#run.shell("mawk -F, 'NR>1{n[$3]+=$5} END{for(c in n)printf \"%s\\t%.0f\\n\",c,n[c]}' sales.csv > sums.tsv");
    const expected = this.#run.sorted("sums.tsv");
    this.#run.mustBe(expected, this.#run.sorted(`${output}/*`), "the sums of Althing");
    this.#run.mustBe(expected, this.#run.sorted("sales.tsv"), "the sums of DuckDB");
    unlinkSync(sales);
  }

  /** Five maps and five reduces, as a user starts them. */
  async #start(): Promise<void> {
    const path = this.#run.path("small.txt");
    writeText({ path, megabytes: 10, seed: this.#options.seed });
    const costs: Cost[] = [];
    for (let round = 0; round <= START_ROUNDS; round++) {
      const output = this.#run.path(`small-${round}`);
      const args = [
        "job",
        "run",
        this.#run.asUserJob(jobs.strings),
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
    this.#run.note({ what: "ten tasks", who: "Althing, command line", megabytes: 0, seconds, cpuSeconds });
  }

  async #kill(): Promise<void> {
    const text = this.#run.input("text.txt", writeText);
    const options = { executors: 4, partitions: 4 };
    const whole = await this.#run.ours("four executors", "Althing", jobs.strings, text, options);
    let isDone = false;
    const output = await this.#run.ours("one of four executors killed", "Althing", jobs.strings, text, {
      ...options,
      onEvent: (event) => {
        if (isDone || event.type !== "progress" || event.map.fraction < 0.5) return;
        isDone = true;
        process.kill(childrenOf(process.pid).at(-1) ?? 0, "SIGKILL");
      },
    });
    if (!isDone) throw new Error("Cannot use the run: no executor was killed");
    this.#run.mustBe(this.#run.sorted(`${whole}/*`), this.#run.sorted(`${output}/*`), "the words after a kill");
    unlinkSync(text);
  }

  /** As much as a reduce gets if the job does not say it. */
  async #shuffle(): Promise<void> {
    const megabytes = Math.min(256, this.#options.megabytes);
    await measureShuffle({ ...this.#options, megabytes }, (what, who, cost) =>
      this.#run.note({ what, who, megabytes, ...cost }),
    );
  }

  async #large(): Promise<void> {
    const { largeGb, seed } = this.#options;
    if (largeGb === 0) return;
    const path = this.#run.path("large.txt");
    writeRecords({ path, megabytes: largeGb * 1_000, seed });
    const before = await sumOfRecords([path]);
    const output = await this.#run.withPeaks(largeGb * 1_000, () =>
      this.#run.ours("large sort", "Althing", jobs.sort, path, {}),
    );
    await checkSorted(before, output);
    for (const old of [path, output]) rmSync(old, { recursive: true });
  }
}
