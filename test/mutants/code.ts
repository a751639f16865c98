/**
 * The code that a result of the gate speaks of: what a hunt of one engine runs, and the bug itself. A change anywhere
 * else leaves what was found true.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import type { Edit, Engine } from "./mutant.ts";

const HUNT = "test/mutants/hunt.ts";
/** What `killers.ts` loads only for the runs of one engine. */
const engineModules: Readonly<Partial<Record<Engine, readonly string[]>>> = {
  oracle: ["test/sim/lib/timestamp-oracle-scenario.ts"],
  txn: ["test/sim/txn/seeded-runs.ts"],
  node: [
    "test/sim/lib/tablet-stories.ts",
    "test/sim/lib/files-scenario.ts",
    "test/sim/lib/deposed-leader.ts",
    "test/sim/lib/catalog-load.ts",
  ],
  saga: ["test/sim/lib/saga-stories.ts"],
};

/**
 * A digest of all that decides how the hunt of an engine, or a test, ends with these edits made in the directory's
 * copy.
 */
export function codeOf(folder: string, engine: Engine, edits: readonly Edit[] = [], test?: string): string {
  const hash = createHash("sha256");
  const own = test === undefined ? (engineModules[engine] ?? []) : [test];
  for (const [path, text] of loadedBy(folder, [HUNT, ...own])) {
    hash.update(path).update("\0").update(text).update("\0");
  }
  return hash.update(JSON.stringify(edits)).digest("hex").slice(0, 16);
}

/**
 * Modules of the directory that a process loads when it begins with `starts`, sorted, with their text. Neither imports
 * of types count nor those that a module makes later, if it makes them at all.
 */
export function loadedBy(folder: string, starts: readonly string[]): ReadonlyMap<string, string> {
  const loaded = new Map<string, string>();
  const waiting = [...starts];
  for (let path = waiting.pop(); path !== undefined; path = waiting.pop()) {
    if (loaded.has(path)) continue;
    const text = readFileSync(join(folder, path), "utf8");
    loaded.set(path, text);
    for (const [, name = ""] of text.matchAll(/^(?:import|export)\s+(?!type\b)[^;]*?"(\.\.?\/[^"]+\.ts)"/gm)) {
      waiting.push(posix.join(posix.dirname(path), name));
    }
  }
  return new Map([...loaded].sort(([a], [b]) => (a < b ? -1 : 1)));
}
