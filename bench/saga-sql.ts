/**
 * `npm run bench saga-sql`: what it costs to combine sagas and SQL, compared with the transaction steps of DBOS
 * Transact in the same run. See `README.md`. Results go to stdout; progress goes to stderr.
 */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { isInMemory } from "./lib/hardware.ts";
import { type AlthingSystem, openAlthing, openDbos, STEPS, type StepSystem } from "./lib/saga-sql-systems.ts";
import { cpuMsOf } from "./lib/saga-systems.ts";
import { median } from "./lib/stats.ts";

const systems = ["embedded", "nodes", "dbos"] as const;
const parts = ["steps", "starts"] as const;
const concurrencies = [1, 64] as const;
const STEP_ROWS = ["SQL steps", "floor: their transactions without a saga", "floor: also with records and entries"];
const START = "select althing.start('order', jsonb_build_object('order', $1::int), namespace => 'idle'";
/** The statement between INSERT and COMMIT. */
const starts: Readonly<Record<string, string | undefined>> = {
  "without a start": undefined,
  "with a start": `${START})`,
  "with a start under a given id": `${START}, id => 'o-' || $1)`,
};

interface Options {
  readonly rounds: number;
  readonly loadMs: number;
  readonly part: readonly string[];
}

interface Rate {
  readonly perSecond: number;
  /** Of the servers and of this process, for one operation. */
  readonly cpuMs: number;
}

/** The cells of one system, by row. */
type Column = Map<string, string>;

export async function benchSagaSql(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      only: { type: "string", multiple: true, default: [...systems] },
      part: { type: "string", multiple: true, default: [...parts] },
      quick: { type: "boolean", default: false },
      profile: { type: "string" },
      dir: { type: "string", default: tmpdir() },
    },
  });
  const options = { rounds: Number(values.rounds), loadMs: values.quick ? 100 : 1_000, part: values.part };
  if (!options.part.every((name) => parts.some((part) => part === name)))
    throw new Error(`Cannot measure: --part is one of ${parts.join(", ")}`);
  if (!Number.isSafeInteger(options.rounds) || options.rounds < 1)
    throw new Error("Cannot measure: --rounds is a number of at least 1");
  const only = systems.filter((name) => values.only.includes(name));
  if (only.length < values.only.length) throw new Error(`Cannot measure: --only is one of ${systems.join(", ")}`);
  if (isInMemory(values.dir)) throw new Error(`Cannot measure in ${values.dir}: fsync costs nothing in memory`);
  const profiles = values.profile === undefined ? undefined : resolve(values.profile);
  const columns = new Map<string, Column>();
  for (const name of only) {
    const folder = mkdtempSync(join(resolve(values.dir), "althing-bench-"));
    chmodSync(folder, 0o755); // PostgreSQL runs as another user
    const remove = (): void => rmSync(folder, { recursive: true, force: true });
    const forget = atExit(remove);
    const system = name === "dbos" ? await openDbos(folder) : await openAlthing(folder, name, profiles);
    try {
      process.stderr.write(`${system.name}\n`);
      columns.set(system.name, await measure(system, options));
    } finally {
      await system.close();
      forget();
      remove();
    }
  }
  const names = new Set([...columns.values()].flatMap((column) => [...column.keys()]));
  const lines = [
    ["", ...columns.keys()],
    ["---", ...only.map(() => "--:")],
    ...[...names].map((name) => [name, ...[...columns.values()].map((column) => column.get(name) ?? "–")]),
  ];
  process.stdout.write(lines.map((cells) => `| ${cells.join(" | ")} |\n`).join(""));
}

async function measure(system: StepSystem | AlthingSystem, options: Options): Promise<Column> {
  const column: Column = new Map();
  if (options.part.includes("steps")) await measureSteps(system, options, column);
  if (options.part.includes("starts") && "order" in system) await measureStarts(system, options, column);
  return column;
}

const cell = ({ perSecond, cpuMs }: Rate, size = 1): string =>
  `${Math.round(perSecond * size).toLocaleString("en-US")}/s, ${(cpuMs / size).toFixed(2)} ms CPU`;

async function measureSteps(system: StepSystem | AlthingSystem, options: Options, column: Column): Promise<void> {
  const floors = "floor" in system ? [() => system.floor(false), () => system.floor(true)] : [];
  const loads = [() => system.run(), ...floors];
  await warmUp(system, loads.slice(0, 1), options);
  for (const atOnce of concurrencies) {
    for (const [i, rate] of (await ratesOf(system, loads, atOnce, options)).entries())
      column.set(`${STEP_ROWS[i]}, ${atOnce} concurrent`, cell(rate, STEPS));
  }
}

async function measureStarts(system: AlthingSystem, options: Options, column: Column): Promise<void> {
  const loads = Object.values(starts).map((start) => () => system.order(start));
  await warmUp(system, loads, options);
  const delaysMs: number[] = [];
  for (const endMs = performance.now() + 2 * options.loadMs; performance.now() < endMs;)
    delaysMs.push(await system.firstStepMs());
  column.set("commit to first step (p50)", `${median(delaysMs).toFixed(1)} ms`);
  for (const atOnce of concurrencies) {
    const rates = await ratesOf(system, loads, atOnce, options);
    for (const [i, rate] of rates.entries()) {
      const ratio = i === 0 ? "" : `, ${((rates[0]?.perSecond ?? 0) / rate.perSecond).toFixed(2)} × the time`;
      column.set(`transactions ${Object.keys(starts)[i]}, ${atOnce} concurrent`, cell(rate) + ratio);
    }
  }
}

/** The JIT compiler needs thousands of calls, which one round at a concurrency of 1 does not make. */
async function warmUp(system: StepSystem, loads: readonly (() => Promise<unknown>)[], { loadMs }: Options) {
  await ratesOf(system, loads, 64, { rounds: Math.ceil(12 / loads.length), loadMs });
}

/** The loads alternate, so that they see the same machine. The first round is a warm-up. */
async function ratesOf(
  system: StepSystem,
  loads: readonly (() => Promise<unknown>)[],
  atOnce: number,
  { rounds, loadMs }: Pick<Options, "rounds" | "loadMs">,
): Promise<readonly Rate[]> {
  const cpuMs = (): number => {
    const { user, system: kernel } = process.cpuUsage();
    return cpuMsOf(system.servers()) + (user + kernel) / 1_000;
  };
  const measured = loads.map((): Rate[] => []);
  for (let round = 0; round <= rounds; round++) {
    for (const [i, load] of loads.entries()) {
      const [cpuBeforeMs, beganMs] = [cpuMs(), performance.now()];
      let count = 0;
      const repeat = async (): Promise<void> => {
        for (; performance.now() < beganMs + loadMs; count++) await load();
      };
      await Promise.all(Array.from({ length: atOnce }, repeat));
      const perSecond = (1_000 * count) / (performance.now() - beganMs);
      if (round > 0) measured[i]?.push({ perSecond, cpuMs: (cpuMs() - cpuBeforeMs) / count });
    }
  }
  return measured.map((rates) => ({
    perSecond: median(rates.map((rate) => rate.perSecond)),
    cpuMs: median(rates.map((rate) => rate.cpuMs)),
  }));
}
