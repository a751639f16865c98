/**
 * `npm run bench saga`: sagas on Althing's nodes and on PostgreSQL, compared with DBOS Transact and Restate in the same
 * run. See `README.md`. Results go to stdout and `bench/results/`; progress goes to stderr.
 */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import type { SagaJob } from "./lib/saga-peer.ts";
import { althingOnNodes, cpuMsOf, onPostgres, restate, SagaProcess, type SagaSystem } from "./lib/saga-systems.ts";
import { median, percentile } from "./lib/stats.ts";

const here = dirname(fileURLToPath(import.meta.url));

const systems = {
  nodes: althingOnNodes,
  postgres: (folder: string, profiles?: string) => onPostgres(folder, "althing", profiles),
  dbos: (folder: string) => onPostgres(folder, "dbos"),
  restate,
} as const satisfies Readonly<Record<string, (folder: string, profiles?: string) => Promise<SagaSystem>>>;
type SystemName = keyof typeof systems;
const isSystem = (name: string): name is SystemName => name in systems;

const parts = ["rest", "steps", "long", "timers", "recovery"] as const;
type Part = (typeof parts)[number];
const isPart = (name: string): name is Part => parts.some((part) => part === name);

interface Load {
  readonly name: string;
  readonly job: Omit<Extract<SagaJob, { readonly atOnce: number }>, "forMs">;
  /** Durable operations of one run, by which the rate is counted. */
  readonly steps: number;
}

const many = [1, 64] as const;
/** The load that says how fast runs can be begun. */
const FILLING = "1 step, 64 concurrent";
const TIMERS = 10_000;
const RECOVERED = 1_000;
/** Steps of the long run, and how many of them are compared at its two ends. */
const LONG = 10_000;
const COMPARED = 100;
/** Before that the processes have just started: they compile code, and Althing's engine beats as if it had runs. */
const SETTLE_MS = 15_000;
/** Long enough for what happens every ten seconds. */
const REST_MS = 10_000;
/** So long new runs of a load begin, in each round. Fast and slow systems take the same time. */
const LOAD_MS = 1_000;
const sizes = [1, 3, 10] as const;
const loadOf = (size: number, atOnce: number): string => `${size} step${size === 1 ? "" : "s"}, ${atOnce} concurrent`;
const loads: readonly Load[] = [
  ...sizes.flatMap((size) =>
    many.map((atOnce): Load => ({ name: loadOf(size, atOnce), job: { type: "steps", size, atOnce }, steps: size })),
  ),
  { name: "floor: the 4 commits of 3 steps, 1 concurrent", job: { type: "commits", size: 4, atOnce: 1 }, steps: 3 },
  { name: "5 steps compensated, 1 concurrent", job: { type: "undo", size: 5, atOnce: 1 }, steps: 10 },
  { name: "5 steps compensated, 64 concurrent", job: { type: "undo", size: 5, atOnce: 64 }, steps: 10 },
  { name: "100 parallel steps", job: { type: "fan", size: 100, atOnce: 1 }, steps: 100 },
];

interface Rate {
  readonly stepsPerSecond: number;
  /** CPU time of the servers and of the process that runs the sagas. */
  readonly cpuMsPerStep: number;
}

/** What is undefined was not asked for, or has failed. */
interface Result {
  readonly key: SystemName;
  readonly system: Pick<SagaSystem, "name" | "version">;
  readonly rates: ReadonlyMap<string, readonly Rate[]>;
  /** CPU time of one second in which nothing happens. */
  readonly restMs: number | undefined;
  readonly long: Long | undefined;
  readonly lateMs: readonly number[] | undefined;
  readonly recovery: Recovery | undefined;
  readonly failures: readonly string[];
}

interface Recovery {
  readonly ms: number;
  /** Until the engine was open. */
  readonly startMs: number;
  /** CPU time of the servers and of the new process. */
  readonly cpuMs: number;
}

/** Medians of a step at the beginning and at the end. */
interface Long {
  readonly firstMs: number;
  readonly lastMs: number;
  /** CPU time of the process that executes the run. */
  readonly firstCpuMs: number;
  readonly lastCpuMs: number;
}

interface Options {
  readonly rounds: number;
  readonly only: readonly SystemName[];
  readonly part: readonly Part[];
  /** Share of the work: 1, or less to try it. */
  readonly scale: number;
  /** Of one part of one system; of the steps, for each round. */
  readonly limitMs: number;
  readonly folder: string;
  readonly profiles: string | undefined;
}

export async function benchSaga(args: readonly string[]): Promise<void> {
  const options = parse(args);
  const folder = mkdtempSync(join(options.folder, "althing-bench-"));
  chmodSync(folder, 0o755); // PostgreSQL runs as another user
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  const forget = atExit(remove);
  const results: Result[] = [];
  try {
    // One system after the other, because an idle one would still take CPU time.
    for (const name of options.only) results.push(await measure(name, folder, options));
    publish(results, options, folder);
  } finally {
    forget();
    remove();
  }
}

/**
 * The servers of one system and its process. They are recreated after a failed part, whose leftovers would disturb the
 * next one.
 */
class Trial {
  readonly failures: string[] = [];
  readonly #open: () => Promise<SagaSystem>;
  #system: SagaSystem | undefined;
  #process: SagaProcess | undefined;
  /** Kills the processes of the present servers. */
  #stop = new AbortController();

  constructor(system: SagaSystem, open: () => Promise<SagaSystem>) {
    this.#system = system;
    this.#open = open;
  }

  /** Resolves with undefined if it fails or takes too long. */
  async part<T>(name: string, limitMs: number, work: (system: SagaSystem) => Promise<T>): Promise<T | undefined> {
    const system = (this.#system ??= await this.#open());
    const stop = this.#stop;
    const timer = setTimeout(() => stop.abort(), limitMs);
    try {
      return await work(system);
    } catch (error) {
      const [line] = (error instanceof Error ? error.message : String(error)).split("\n");
      const why = stop.signal.aborted ? `it was not done within ${limitMs / 1_000} s` : line;
      this.failures.push(`${system.name}, ${name}: ${why}`);
      say(`${system.name}: ${name}: ${why}`);
      stop.abort();
      await this.close();
      return undefined;
    } finally {
      clearTimeout(timer);
    }
  }

  async process(system: SagaSystem, isHanging = false): Promise<SagaProcess> {
    return (this.#process ??= await SagaProcess.start(system, isHanging, this.#stop.signal));
  }

  /** `isKilled`: also if it has a profile to write. */
  async endProcess(isKilled = false): Promise<void> {
    const isWriting = this.#system?.profiles !== undefined && !isKilled && !this.#stop.signal.aborted;
    await (isWriting ? this.#process?.end() : this.#process?.kill());
    this.#process = undefined;
  }

  async close(): Promise<void> {
    await this.endProcess();
    await this.#system?.close();
    this.#system = undefined;
    this.#stop = new AbortController();
  }
}

async function measure(key: SystemName, folder: string, options: Options): Promise<Result> {
  const { limitMs, rounds } = options;
  const open = (): Promise<SagaSystem> => {
    const own = mkdtempSync(join(folder, `${key}-`));
    chmodSync(own, 0o755);
    return systems[key](own, options.profiles);
  };
  const first = await open();
  const trial = new Trial(first, open);
  const inProcess = async <T>(
    name: Part,
    work: (system: SagaSystem, process: SagaProcess) => Promise<T>,
  ): Promise<T | undefined> => {
    if (!options.part.includes(name)) return undefined;
    const times = name === "steps" ? rounds : 1;
    return await trial.part(name, times * limitMs, async (system) => await work(system, await trial.process(system)));
  };
  try {
    const restMs = await inProcess("rest", (...it) => measureRest(...it, options));
    const rates = (await inProcess("steps", (...it) => measureRates(...it, key, options))) ?? new Map<string, Rate[]>();
    const long = await inProcess("long", (...it) => measureLong(...it, options));
    const lateMs = await inProcess("timers", (...it) => measureTimers(...it, rates, options));
    await trial.endProcess();
    const recovery = options.part.includes("recovery")
      ? await trial.part("recovery", limitMs, (system) => measureRecovery(system, trial, options))
      : undefined;
    return { key, system: first, restMs, rates, long, lateMs, recovery, failures: trial.failures };
  } finally {
    await trial.close();
  }
}

async function measureRates(
  system: SagaSystem,
  process: SagaProcess,
  key: SystemName,
  { rounds, scale }: Options,
): Promise<Result["rates"]> {
  const rates = new Map<string, Rate[]>();
  for (let round = 0; round <= rounds; round++) {
    for (const { name, job, steps } of loads) {
      if (job.type === "commits" && key !== "nodes") continue;
      const before = cpuMsOf(system.servers());
      const { ms, runs, cpuMs } = await process.do({ ...job, forMs: LOAD_MS * scale });
      if (round === 0) continue; // a warm-up, because code is still being compiled
      const all = runs * steps;
      const cpuMsPerStep = (cpuMs + cpuMsOf(system.servers()) - before) / all;
      const rate = { stepsPerSecond: (1_000 * all) / ms, cpuMsPerStep };
      rates.set(name, [...(rates.get(name) ?? []), rate]);
      const { stepsPerSecond } = rate;
      say(`${system.name}: ${name}: ${Math.round(stepsPerSecond)} steps/s, ${cpuMsPerStep.toFixed(2)} ms CPU`);
    }
  }
  return rates;
}

async function measureRest(system: SagaSystem, process: SagaProcess, { scale }: Options): Promise<number> {
  await process.do({ type: "rest", forMs: SETTLE_MS * scale });
  const before = cpuMsOf(system.servers());
  const { ms, cpuMs } = await process.do({ type: "rest", forMs: REST_MS * scale });
  const restMs = (1_000 * (cpuMs + cpuMsOf(system.servers()) - before)) / ms;
  say(`${system.name}: at rest: ${restMs.toFixed(0)} ms CPU a second`);
  return restMs;
}

async function measureLong(system: SagaSystem, process: SagaProcess, { scale }: Options): Promise<Long> {
  const together = Math.ceil((LONG * scale) / 100) * 100;
  const { steppedMs, steppedCpuMs } = await process.do({ type: "long", alone: COMPARED + 1, together });
  const medianOf = (times: readonly number[]): number =>
    median(times.slice(1).map((atMs, index) => atMs - (times[index] ?? atMs)));
  const firstMs = medianOf(steppedMs.slice(0, COMPARED + 1));
  const lastMs = medianOf(steppedMs.slice(-COMPARED - 1));
  const firstCpuMs = medianOf(steppedCpuMs.slice(0, COMPARED + 1));
  const lastCpuMs = medianOf(steppedCpuMs.slice(-COMPARED - 1));
  say(
    `${system.name}: a step takes ${firstMs.toFixed(1)} ms, ${firstCpuMs.toFixed(2)} ms of them CPU here; ` +
      `after ${together} others ${lastMs.toFixed(1)} ms, ${lastCpuMs.toFixed(2)} ms CPU`,
  );
  return { firstMs, lastMs, firstCpuMs, lastCpuMs };
}

async function measureTimers(
  system: SagaSystem,
  process: SagaProcess,
  rates: Result["rates"],
  { scale }: Options,
): Promise<readonly number[]> {
  const runs = Math.ceil(TIMERS * scale);
  const startsPerSecond = rates.get(FILLING)?.at(-1)?.stepsPerSecond ?? 1_000;
  // Long enough for all of them to begin, to be idle for 10 s, and to be evicted 30 s before their timers
  const inMs = 42_000 + (1_000 * runs) / Math.min(startsPerSecond, 1_000);
  const { lateMs } = await process.do({ type: "sleep", runs, inMs, withinMs: 1_000 });
  say(`${system.name}: ${runs} timers in one second: ${Math.round(percentile(lateMs, 0.99))} ms late (p99)`);
  return lateMs;
}

/** From the start of the next process until it has all results. */
async function measureRecovery(system: SagaSystem, trial: Trial, { scale }: Options): Promise<Recovery> {
  const runs = Math.ceil(RECOVERED * scale);
  await (await trial.process(system, true)).do({ type: "hang", runs });
  await trial.endProcess(true);
  const beganMs = performance.now();
  const serversMs = cpuMsOf(system.servers());
  const process = await trial.process(system);
  const readyMs = performance.now();
  await process.do({ type: "end", runs });
  const measured = {
    ms: performance.now() - beganMs,
    startMs: readyMs - beganMs,
    cpuMs: cpuMsOf([process.pid]) + cpuMsOf(system.servers()) - serversMs,
  };
  const [ms, startMs, cpuMs] = [measured.ms, measured.startMs, measured.cpuMs].map(Math.round);
  say(
    `${system.name}: ${runs} runs recovered in ${ms} ms, ${startMs} of them until the process was ready; ${cpuMs} ms CPU`,
  );
  return measured;
}

const MISSING = "–";
const aims = [
  {
    name: "PostgreSQL, 64 concurrent: steps per second",
    system: "postgres",
    atOnce: 64,
    what: "stepsPerSecond",
    aim: "10 ×",
  },
  { name: "the same: CPU time", system: "postgres", atOnce: 64, what: "cpuMsPerStep", aim: "1/10" },
  {
    name: "PostgreSQL, 1 concurrent: steps per second",
    system: "postgres",
    atOnce: 1,
    what: "stepsPerSecond",
    aim: "1.5 ×",
  },
  {
    name: "three nodes, 64 concurrent: steps per second",
    system: "nodes",
    atOnce: 64,
    what: "stepsPerSecond",
    aim: "5 ×",
  },
] as const;

function publish(results: readonly Result[], { rounds, scale, part }: Options, folder: string): void {
  if (part.length < parts.length) return say("Nothing is written: some parts are missing");
  const date = new Date().toISOString().slice(0, 10);
  const { cpu, cores, memoryGiB, kernel, disk, node } = hardware(folder);
  const row = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
  const table = (what: string, cellOf: (result: Result, load: string) => string | undefined): string =>
    [
      row([what, ...results.map(({ system }) => system.name)]),
      `|---|${results.map(() => "--:").join("|")}|`,
      ...loads.map(({ name }) => row([name, ...results.map((result) => cellOf(result, name) ?? MISSING)])),
    ].join("\n");
  const of = (result: Result | undefined, load: string, what: keyof Rate): number | undefined => {
    const rates = result?.rates.get(load);
    return rates && median(rates.map((rate) => rate[what]));
  };
  const whole = (value: number): string => Math.round(value).toLocaleString("en-US");
  const each = (what: string, cellOf: (result: Result) => string | undefined): string =>
    row([what, ...results.map((result) => cellOf(result) ?? MISSING)]);
  const ends = [
    row(["", ...results.map(({ system }) => system.name)]),
    `|---|${results.map(() => "--:").join("|")}|`,
    each(
      `${whole(RECOVERED * scale)} runs resume after \`kill -9\``,
      ({ recovery }) => recovery && `${(recovery.ms / 1_000).toFixed(1)} s`,
    ),
    each("CPU time of that", ({ recovery }) => recovery && `${whole(recovery.cpuMs)} ms`),
    each(
      `${whole(TIMERS * scale)} timers due in one second: late (p50)`,
      ({ lateMs }) => lateMs && `${whole(percentile(lateMs, 0.5))} ms`,
    ),
    each("the same (p99)", ({ lateMs }) => lateMs && `${whole(percentile(lateMs, 0.99))} ms`),
    each("a step at the beginning of a long run", ({ long }) => long && timesOf(long.firstMs, long.firstCpuMs)),
    each(`after ${whole(LONG * scale)} other steps`, ({ long }) => long && timesOf(long.lastMs, long.lastCpuMs)),
  ];
  const named = (name: SystemName): Result | undefined => results.find(({ key }) => key === name);
  const ratios = aims.map(({ name, system, atOnce, what, aim }) => {
    const cells = sizes.map((size) => {
      const [own, dbos] = [system, "dbos" as const].map((key) => of(named(key), loadOf(size, atOnce), what));
      if (own === undefined || dbos === undefined) return MISSING;
      return what === "stepsPerSecond" ? `${(own / dbos).toFixed(1)} ×` : `1/${(dbos / own).toFixed(0)}`;
    });
    return row([name, aim, ...cells]);
  });
  const failures = results.flatMap((result) => result.failures.map((failure) => `\n- ${failure}`)).join("");
  const page = `# Sagas

Measured on ${date}.
\`npm run bench saga -- --rounds ${rounds}\` on ${cpu}, ${cores} cores shared by all, ${memoryGiB} GiB, Linux ${kernel}, ${disk}, Node.js ${node}.
${results.map(({ system }) => `${system.name}: version ${system.version}`).join("; ")}. Medians of ${rounds} rounds. Compare only figures from the same run.
${failures === "" ? "" : `\nNot measured:\n${failures}\n`}
## Compared with DBOS

| Althing | Target | 1 step | 3 steps | 10 steps |
|---|--:|--:|--:|--:|
${ratios.join("\n")}

## Steps per second

Every step is durable before the next one begins. A compensated step counts twice.

${table("", (result, load) => of(result, load, "stepsPerSecond")?.toLocaleString("en-US", { maximumFractionDigits: 0 }))}

## CPU time of a step, in milliseconds

The total of the servers and the application.

${table("", (result, load) => of(result, load, "cpuMsPerStep")?.toFixed(2))}

Idle CPU time per second: ${results.map(({ system, restMs }) => `${system.name} ${restMs?.toFixed(0) ?? MISSING} ms`).join("; ")}. The table includes it, so it
adds more per step at low throughput.

## After a crash, many timers, and a long run

${ends.join("\n")}
`;
  process.stdout.write(page);
  if (scale < 1 || results.length < 3) return say("Not written to bench/results: it is no complete run");
  writeFileSync(join(here, "results", "saga.md"), page);
  say("Written to bench/results/saga.md");
}

const timesOf = (ms: number, cpuMs: number): string =>
  `${ms.toFixed(1)} ms, ${cpuMs.toFixed(2)} ms CPU in the application`;

function parse(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      only: { type: "string", multiple: true, default: Object.keys(systems) },
      part: { type: "string", multiple: true, default: [...parts] },
      quick: { type: "boolean", default: false },
      limit: { type: "string", default: "90" },
      profile: { type: "string" },
      dir: { type: "string", default: tmpdir() },
    },
  });
  const rounds = Number(values.rounds);
  if (!Number.isSafeInteger(rounds) || rounds < 1)
    throw new Error("Cannot measure: --rounds is a number of at least 1");
  const limitMs = 1_000 * Number(values.limit);
  if (!(limitMs > 0)) throw new Error("Cannot measure: --limit is a number of seconds above 0");
  const only = values.only.filter(isSystem);
  if (only.length < values.only.length) {
    throw new Error(`Cannot measure: --only is one of ${Object.keys(systems).join(", ")}`);
  }
  const part = values.part.filter(isPart);
  if (part.length < values.part.length) throw new Error(`Cannot measure: --part is one of ${parts.join(", ")}`);
  const profiles = values.profile === undefined ? undefined : resolve(values.profile);
  const folder = resolve(values.dir);
  if (isInMemory(folder)) throw new Error(`Cannot measure in ${folder}: it is in memory, where fsync costs nothing`);
  return { rounds, only, part, scale: values.quick ? 0.1 : 1, limitMs, folder, profiles };
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
