/**
 * Selects the seeds of every simulation. `ALTHING_SEEDS=from:count npx vitest run FILE` runs only the seeded tests of a
 * file, with those seeds and one result for each. `npm run seeds` sweeps all files that call `testSeeds`.
 */
import { type TestContext, test } from "vitest";
import { isLong } from "../../../src/sim/testing/engines.ts";

export interface Seeds {
  /** The seeds of an ordinary run: a list, or a count from 1. */
  readonly usual: number | readonly number[];
  /** The count under `ALTHING_LONG=1`. */
  readonly long?: number;
  /** Any change of the code reorders the events of a seed. So up to this many more run while `coverage` throws. */
  readonly further?: number;
}

/** Detects only a hang: a seed takes at most a minute of CPU time. */
const SEED_HANGS_AFTER_MS = 3_600_000;

/**
 * Registers a test that calls `run` for each seed. `run` asserts what must hold for every seed. `coverage` asserts that
 * the runs together reached the intended cases. It is not called under `ALTHING_SEEDS`, where a batch may miss them.
 */
export function testSeeds<T>(
  name: string,
  seeds: Seeds,
  run: (seed: number) => T | Promise<T>,
  coverage?: (results: readonly T[]) => void,
): void {
  const chosen = process.env["ALTHING_SEEDS"];
  if (chosen !== undefined) {
    for (const seed of parseSeeds(chosen)) {
      // `vitest.config.ts` selects the tests by this suffix, and `npm run seeds` reads `meta`.
      test(`${name} [seed ${seed}]`, { timeout: SEED_HANGS_AFTER_MS }, async (context) => {
        const before = process.cpuUsage();
        await runSeed(seed, run, context).finally(() => {
          const { user, system } = process.cpuUsage(before);
          Object.assign(context.task.meta, { cpuMs: (user + system) / 1_000 });
        });
      });
    }
    return;
  }
  const { usual, long, further = 0 } = seeds;
  const selected = isLong && long !== undefined ? long : usual;
  const list = typeof selected === "number" ? range(1, selected) : selected;
  if (list.length === 0) return;
  test(name, isLong ? { timeout: 0 } : {}, async (context) => {
    const results: T[] = [];
    for (const seed of list) results.push(await runSeed(seed, run, context));
    for (const seed of range(Math.max(...list) + 1, further)) {
      try {
        return coverage?.(results);
      } catch {
        results.push(await runSeed(seed, run, context));
      }
    }
    coverage?.(results);
  });
}

/** Adds up a number of each result. */
export const sumOf = <T>(results: readonly T[], count: (result: T) => number): number =>
  results.reduce((sum, result) => sum + count(result), 0);

async function runSeed<T>(seed: number, run: (seed: number) => T | Promise<T>, { task }: TestContext): Promise<T> {
  try {
    return await run(seed);
  } catch (cause) {
    const what = cause instanceof Error ? cause.message : String(cause);
    // The simulator names the replay command of its own standard run. As a `cause` it would be printed too.
    const without = what.replace(/\nReplay it with: .*/, "");
    const replay = `ALTHING_SEEDS=${seed}:1 npx vitest run ${task.file.name}`;
    throw new Error(`${without}\nReplay it with: ${replay}`, without === what ? { cause } : {});
  }
}

function parseSeeds(text: string): readonly number[] {
  const [, from, count] = /^(\d+):([1-9]\d*)$/.exec(text) ?? [];
  if (from === undefined) throw new Error(`Cannot read ALTHING_SEEDS=${text}: write from:count, as in 300:20`);
  return range(Number(from), Number(count));
}

const range = (from: number, count: number): readonly number[] => Array.from({ length: count }, (_, i) => from + i);
