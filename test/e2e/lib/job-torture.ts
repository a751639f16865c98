/**
 * Rounds of faults against jobs on a real cluster. In each round one of the jobs in `examples/` runs while something
 * happens to it. Then this must hold:
 * - its output is, byte for byte, that of a run of the same job with one process and without faults;
 * - nothing else is left in the bucket.
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Prng } from "../../../src/base/prng.ts";
import { openHttpFiles } from "../../../src/client/http-files.ts";
import { openRemoteTransactions } from "../../../src/client/remote-database.ts";
import { type Database, openDatabase } from "../../../src/database/database.ts";
import { textValues } from "../../../src/database/value-codec.ts";
import type { Files } from "../../../src/fs/files/files.ts";
import { NodeClock } from "../../../src/host/node-clock.ts";
import { NodeRandom } from "../../../src/host/node-random.ts";
import type { RunJobOptions } from "../../../src/jobs/job-options.ts";
import { runJobFile } from "../../../src/jobs/run-job.ts";
import { rowsBelow } from "../../../src/mapreduce/cluster/job-rows.ts";
import { WorkStore } from "../../../src/mapreduce/cluster/work-store.ts";
import { tortureSpec } from "./althing-spec.ts";
import type { ClusterNode } from "./cluster.ts";
import { type ExampleJob, exampleJobs } from "./job-examples.ts";
import { executorsOf, JOB_DISK_BYTES, type JobFault, MASTER_STRIDE, makeJobFault, needsDisk } from "./job-faults.ts";
import { TortureSite } from "./torture-site.ts";
import { sleep, until } from "./until.ts";

export interface JobTortureOptions {
  readonly seed: number;
  readonly rounds: number;
  /** Of `performance.now()`. */
  readonly endMs?: number;
  readonly faults: readonly JobFault[];
  /** Of the longest input. */
  readonly lines?: number;
  readonly say?: (line: string) => void;
}

const BUCKET = "torture";
const REDUCES = 2;
/** So that a job has several maps. */
const SPLIT_MB = 0.25;
const LEFT_LIMIT_MS = 60_000;
const LOOK_MS = 20;

/**
 * Runs the rounds, and returns how many jobs have ended as they should. Fails at the first wrong result, and keeps the
 * nodes' directories.
 */
export async function tortureJobs(options: JobTortureOptions): Promise<number> {
  const disks = options.faults.some(needsDisk);
  const site = await TortureSite.open({ spec: tortureSpec(), hosts: false, disks, diskBytes: JOB_DISK_BYTES });
  const run = new JobTorture(options, site);
  try {
    const done = await run.all();
    await site.close({ keep: false });
    return done;
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    await site.close({ keep: true });
    const { seed, faults } = options;
    const repeat = `npm run torture -- --jobs --rounds ${run.round} --seed ${seed} --faults ${faults.join(",")}`;
    throw new Error(`${why}\nKept: ${site.folder}\nRepeat: ${repeat}`, { cause: error });
  }
}

class JobTorture {
  readonly #options: JobTortureOptions;
  readonly #site: TortureSite;
  readonly #prng: Prng;
  readonly #urls: readonly string[];
  readonly #files: Files;
  /** What each job must write. */
  readonly #expected = new Map<string, Buffer>();
  /** Rounds in which masters were killed. */
  #masterRounds = 0;
  round = 0;

  constructor(options: JobTortureOptions, site: TortureSite) {
    this.#options = options;
    this.#site = site;
    this.#prng = new Prng(options.seed);
    this.#urls = site.cluster.endpoints.map((endpoint) => `http://${endpoint}`);
    this.#files = openHttpFiles(this.#urls);
  }

  async all(): Promise<number> {
    const { seed, rounds, endMs = Number.POSITIVE_INFINITY, faults, lines = 30_000 } = this.#options;
    const jobs = exampleJobs(seed, lines);
    let period = jobs.length;
    while (period % Math.max(1, faults.length) !== 0) period += jobs.length;
    const transactions = await openRemoteTransactions(this.#urls);
    const db = openDatabase(transactions, { clock: new NodeClock(), random: new NodeRandom() });
    try {
      await this.#files.createBucket(BUCKET);
      while (this.round < rounds && performance.now() < endMs) {
        const job = jobs[this.round % jobs.length];
        // Each fault meets each job: both lists go round, and the faults shift when the pairs would repeat.
        const fault = faults[(this.round + Math.floor(this.round / period)) % faults.length];
        if (job === undefined || fault === undefined) throw new Error("Cannot run a round: there is no fault to make");
        this.round++;
        try {
          await this.#one(job, fault, db);
        } catch (error) {
          const why = error instanceof Error ? error.message : String(error);
          throw new Error(`Cannot continue (round ${this.round}, ${job.file}, ${fault}): ${why}`, { cause: error });
        }
      }
      return this.round;
    } finally {
      transactions.close();
      this.#files.close();
    }
  }

  async #one(example: ExampleJob, fault: JobFault, db: Database): Promise<void> {
    const { cluster } = this.#site;
    const name = example.file.replace(".ts", "");
    const file = await this.#prepare(name, example);
    const expected = this.#expected.get(name) ?? (await this.#sequential(name, file, example));
    this.#expected.set(name, expected);
    const output = `${BUCKET}/out/${this.round}-${name}`;
    const startedMs = performance.now();
    let id = "";
    let isOver = false;
    const retries: string[] = [];
    const running = this.#run(file, example, {
      output,
      where: "nodes",
      onEvent: (event) => {
        if (event.type === "submitted") id = event.job;
        if (event.type === "line") retries.push(event.text);
      },
    }).finally(() => {
      isOver = true;
    });
    running.catch(() => undefined); // it is awaited below
    const prng = this.#prng.fork();
    // Idle executors exist before the submission, which fails at once if no node is reachable.
    const isRunning = (): boolean => id !== "" && executorsOf(cluster).length > 0;
    await until("an executor", LEFT_LIMIT_MS, () => isOver || isRunning() || undefined);
    await sleep(fault === "kill-master" || needsDisk(fault) ? 0 : prng.below(2_500));
    const text = db.withValues(textValues, "reserved");
    await makeJobFault(fault, {
      cluster,
      prng,
      diskOf: (node) => this.#site.diskOf(node),
      records: fault === "kill-master" ? 1 + (this.#masterRounds++ % MASTER_STRIDE) : 0,
      master: () => this.#masterOf(db, id),
      logged: async (records) => {
        while (!isOver) {
          const rows = await text.snapshot((snapshot) => rowsBelow(snapshot, ["log", id])).catch(() => []);
          if (rows.length >= records) return rows.length;
          await sleep(LOOK_MS);
        }
        return 0;
      },
    });
    await running;
    const found = await this.#outputIn(output);
    if (!found.equals(expected)) {
      const folder = join(this.#site.folder, "wrong");
      mkdirSync(folder);
      writeFileSync(join(folder, "expected"), expected);
      writeFileSync(join(folder, "found"), found);
      throw new Error(`the output is not that of a sequential run: see ${folder}; ${retries.join("; ")}`);
    }
    const left = `${BUCKET}/out`;
    await until("an empty staging folder", LEFT_LIMIT_MS, async () => {
      const names = await this.#namesBelow(left);
      return names.every((path) => path.startsWith(`${output}/`)) ? true : undefined;
    });
    await this.#files.remove(`${output}/`, { recursive: true });
    const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1);
    const again = retries.filter((line) => line.includes(" is retried: ")).length;
    this.#options.say?.(
      `round ${this.round} ${name}, ${fault}: ${expected.length} bytes as they should be, in ${seconds} s, ${again} tasks retried`,
    );
  }

  /** Uploads its input, and returns a file that reads it there. */
  async #prepare(name: string, { file, inputs }: ExampleJob): Promise<string> {
    const folder = join(this.#site.folder, "jobs");
    const own = join(folder, file);
    if (this.#expected.has(name)) return own;
    mkdirSync(folder, { recursive: true });
    for (const [part, text] of Object.entries(inputs)) await this.#files.write(`${BUCKET}/in/${name}/${part}`, text);
    const module = fileURLToPath(new URL(`../../../examples/${file}`, import.meta.url));
    // Paths that a job names itself, as the join does, are in the folder of its input.
    const code = `import original from ${JSON.stringify(module)};
      const place = (input) => ({ ...input, paths: input.paths.map((path) => ${JSON.stringify(`${BUCKET}/in/${name}/`)} + path) });
      const placed = [original].flat().map((job) => ({ ...job, input: job.input.map(place) }));
      export default placed;`;
    writeFileSync(own, code);
    return own;
  }

  /** One process, one task after the other, without faults. */
  async #sequential(name: string, file: string, example: ExampleJob): Promise<Buffer> {
    const output = join(this.#site.folder, "sequential", name);
    await this.#run(file, example, { output, where: "here", executors: 1 });
    return Buffer.concat(
      readdirSync(output)
        .sort()
        .map((part) => readFileSync(join(output, part))),
    );
  }

  async #run(file: string, { inputs, params = {}, isMapOnly }: ExampleJob, options: RunJobOptions): Promise<void> {
    const name = file.replace(/^.*\/|\.ts$/g, "");
    const namesInputs = Object.keys(inputs).some((part) => part.includes("."));
    const input = namesInputs ? {} : { input: `${BUCKET}/in/${name}` };
    await runJobFile(file, {
      ...input,
      params,
      ...(isMapOnly !== true && { partitions: REDUCES }),
      splitMb: SPLIT_MB,
      endpoints: this.#urls,
      maxAttempts: 20,
      ...options,
    });
  }

  async #masterOf(db: Database, id: string): Promise<ClusterNode | undefined> {
    const { workers, open } = await new WorkStore(db).poll();
    const owner = open.find(({ header }) => header.id === id)?.state.owner;
    const node = workers.find((worker) => worker.id === owner)?.node;
    return node === undefined ? undefined : this.#site.cluster.node(Number(node));
  }

  async #outputIn(output: string): Promise<Buffer> {
    const parts = [];
    for (const path of await this.#namesBelow(output)) parts.push(Buffer.from(await this.#files.bytes(path)));
    return Buffer.concat(parts);
  }

  async #namesBelow(folder: string): Promise<readonly string[]> {
    const names: string[] = [];
    for await (const { path } of this.#files.list(folder)) names.push(path);
    return names.sort();
  }
}
