/**
 * `npm run seeds -- [options] [simulation…]` sweeps the seeded tests (`lib/seeds.ts`) of the named files, such as
 * `keyspace` or `txn/locks`, or of all. The simulation with the least CPU time so far gets the next batch. A seed passes
 * if all seeded tests of its file pass. Failures go to stderr with the command that repeats them, and a Markdown table
 * to stdout. The exit code is 1 if a seed failed.
 *
 *   --from N       the first seed; default 1
 *   --count N      the number of seeds of each simulation; default 10,000
 *   --minutes N    start no batch after this time
 *   --jobs N       processes; default: all cores
 *   --ledger FILE  record each batch there, and skip the seeds that have passed; failed ones run again
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";
import type { JsonTestResults } from "vitest/node";
import { root } from "../../scripts/lib/repository.ts";
import { allTestFiles } from "../tiers.ts";

/** The CPU time that a batch aims at. Its process spends about three more seconds on starting. */
const BATCH_MS = { min: 10_000, max: 120_000 } as const;
const BATCH_SEEDS_MAX = 1_000;
/** Ends a batch that loops forever. The load of the machine does not affect CPU time. */
const CPU_SECONDS_MAX = 1_200;

/** One line of the ledger. */
interface Batch {
  readonly file: string;
  readonly passed: readonly number[];
  readonly failed: readonly number[];
  readonly cpuMs: number;
}

class Simulation {
  readonly file: string;
  readonly name: string;
  /** The latest result of each seed. */
  readonly hasPassed = new Map<number, boolean>();
  waiting: number[] = [];
  running = 0;
  cpuMs = 0;
  #runs = 0;

  constructor(file: string) {
    this.file = file;
    this.name = file.replace(/^test\/(?:sim\/)?|\.test\.ts$/g, "");
  }

  get seedMs(): number {
    return this.cpuMs / Math.max(1, this.#runs);
  }

  record({ passed, failed, cpuMs }: Batch): void {
    for (const seed of passed) this.hasPassed.set(seed, true);
    for (const seed of failed) this.hasPassed.set(seed, false);
    this.#runs += passed.length + failed.length;
    this.cpuMs += cpuMs;
  }

  /** Takes consecutive seeds for about `batchMs` of CPU time, or one if their cost is unknown. */
  take(batchMs: number): readonly number[] {
    const wanted = this.seedMs === 0 ? 1 : Math.min(BATCH_SEEDS_MAX, Math.round(batchMs / this.seedMs));
    const first = this.waiting[0] ?? 0;
    let count = 1;
    while (count < wanted && this.waiting[count] === first + count) count++;
    return this.waiting.splice(0, count);
  }
}

/** Runs consecutive seeds in one process. If the process fails outside of a test, bisection finds the seed. */
async function* runSeeds(file: string, seeds: readonly number[]): AsyncGenerator<Batch> {
  const { code, output, tests } = await vitest(file, `${seeds[0]}:${seeds.length}`);
  const failed = new Set<number>();
  const fail = (seed: number, why: string): void => {
    failed.add(seed);
    say(`FAILED ${file}, seed ${seed}: ${why}\n  again: ALTHING_SEEDS=${seed}:1 npx vitest run ${file}`);
  };
  const finished = tests.filter(({ status }) => status === "passed" || status === "failed");
  const failures = finished.filter(({ status }) => status === "failed");
  if (tests.length === 0 || finished.length < tests.length || (code !== 0 && failures.length === 0)) {
    if (seeds.length > 1) {
      yield* runSeeds(file, seeds.slice(0, seeds.length >> 1));
      yield* runSeeds(file, seeds.slice(seeds.length >> 1));
      return;
    }
    fail(seeds[0] ?? 0, `the process failed\n${output.slice(-2_000)}`);
  }
  for (const { fullName, failureMessages } of failures)
    fail(Number(/(\d+)\]$/.exec(fullName)?.[1]), `${fullName}\n${failureMessages?.[0]?.slice(0, 800)}`);
  const cpuMs = finished.reduce((sum, { meta }) => sum + ("cpuMs" in meta ? Number(meta.cpuMs) : 0), 0);
  yield { file, passed: seeds.filter((seed) => !failed.has(seed)), failed: [...failed], cpuMs: Math.round(cpuMs) };
}

async function vitest(file: string, seeds: string) {
  const directory = mkdtempSync(join(tmpdir(), "althing-seeds-"));
  const path = join(directory, "report.json");
  const command = [process.execPath, "node_modules/vitest/vitest.mjs", "run", file];
  const options = ["--reporter=dot", "--reporter=json", `--outputFile.json=${path}`];
  const child = spawn("sh", ["-c", `ulimit -t ${CPU_SECONDS_MAX}; exec "$@" 2>&1`, "sh", ...command, ...options], {
    cwd: root,
    env: { ...process.env, ALTHING_SEEDS: seeds, NO_COLOR: "1" },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [output] = await Promise.all([text(child.stdout), once(child, "exit")]);
  const report = existsSync(path) ? (JSON.parse(readFileSync(path, "utf8")) as JsonTestResults) : undefined; // vitest's
  rmSync(directory, { recursive: true });
  const all = report?.testResults.flatMap(({ assertionResults }) => assertionResults) ?? [];
  return { code: child.exitCode, output, tests: all.filter(({ title }) => /\[seed \d+\]$/.test(title)) };
}

function simulationsOf(names: readonly string[]): readonly Simulation[] {
  const all = allTestFiles()
    .filter((file) => file.startsWith("test/") && /\btestSeeds\(/.test(readFileSync(join(root, file), "utf8")))
    .map((file) => new Simulation(file));
  const unknown = names.find((name) => !all.some((one) => one.name === name));
  if (unknown !== undefined)
    throw new Error(`Cannot sweep ${unknown}: the simulations are ${all.map(({ name }) => name).join(", ")}`);
  return all.filter(({ name }) => names.length === 0 || names.includes(name));
}

function table(simulations: readonly Simulation[]): string {
  const rows = simulations.map(({ name, hasPassed, seedMs }) => {
    const failed = [...hasPassed].flatMap(([seed, isPassed]) => (isPassed ? [] : [seed]));
    const which = failed.length === 0 ? "" : ` (${failed.slice(0, 10).join(", ")}${failed.length > 10 ? ", …" : ""})`;
    const passed = (hasPassed.size - failed.length).toLocaleString("en");
    return `| ${name} | ${passed} | ${failed.length}${which} | ${(seedMs / 1_000).toFixed(2)} |\n`;
  });
  return `| Simulation | Seeds passed | Failed | CPU seconds per seed |\n|---|--:|--:|--:|\n${rows.join("")}`;
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      from: { type: "string", default: "1" },
      count: { type: "string", default: "10000" },
      minutes: { type: "string" },
      jobs: { type: "string", default: String(availableParallelism()) },
      ledger: { type: "string" },
    },
  });
  const [from, count, jobs] = [whole("from", values.from), whole("count", values.count), whole("jobs", values.jobs)];
  const { ledger, minutes } = values;
  const endMs = minutes === undefined ? Infinity : performance.now() + whole("minutes", minutes) * 60_000;
  const simulations = simulationsOf(positionals);
  const lines = ledger !== undefined && existsSync(ledger) ? (readFileSync(ledger, "utf8").match(/.+/g) ?? []) : [];
  const batches = lines.map((line) => JSON.parse(line) as Batch); // written below
  for (const one of simulations) {
    for (const batch of batches) if (batch.file === one.file) one.record(batch);
    one.waiting = Array.from({ length: count }, (_, i) => from + i).filter((seed) => one.hasPassed.get(seed) !== true);
  }

  const work = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const open = simulations.filter(({ waiting }) => waiting.length > 0);
      const [next] = open.sort((a, b) => (a.running === b.running ? a.cpuMs - b.cpuMs : a.running - b.running));
      if (next === undefined) return;
      // Batches shrink toward the end, so that the shares stay equal.
      const shareMs = ((endMs - performance.now()) * jobs) / open.length;
      const seeds = next.take(Math.min(BATCH_MS.max, Math.max(BATCH_MS.min, shareMs / 2)));
      next.running++;
      for await (const batch of runSeeds(next.file, seeds)) {
        next.record(batch);
        if (ledger !== undefined) appendFileSync(ledger, `${JSON.stringify(batch)}\n`);
      }
      next.running--;
      say(`${next.name}: ran seeds ${seeds[0]} to ${seeds.at(-1)}`);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  process.stdout.write(table(simulations));
  if (simulations.some(({ hasPassed }) => [...hasPassed.values()].includes(false))) process.exitCode = 1;
}

function whole(name: string, given: string): number {
  const value = Number(given);
  if (!Number.isSafeInteger(value) || value < 1)
    throw new Error(`Cannot read --${name}: ${given} is not an integer of at least 1`);
  return value;
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

try {
  await main();
} catch (error) {
  say(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
}
