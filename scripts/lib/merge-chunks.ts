/**
 * Merges the chunks of a module graph. The bundler makes one chunk for each set of entry points that share code, so a
 * node would load 260 files. Here chunks are merged wherever fewer files save more time than the unused code costs.
 *
 * A start is an entry point or the target of an `import()`. A chunk's users are the starts that have it loaded.
 *
 * merge-chunks/acyclic. All users of a chunk use its imports, and chunks with the same users are one. So no chunks
 *     import each other, and modules are evaluated after their imports.
 * merge-chunks/no-new-imports. No start gains an external module or an `import()`, which an application's bundler would
 *     follow.
 */
import type { Rolldown } from "vite";

export type Chunk = Pick<Rolldown.OutputChunk, "fileName" | "code" | "isEntry" | "imports" | "dynamicImports">;

/** Loading one more file takes about as long as this much more code from the compile cache. */
const FILE_BYTES = 25_000;

/** A set of starts, with one bit for each. */
type Users = bigint;

interface Merged<TChunk> {
  readonly chunks: readonly TChunk[];
  readonly bytes: number;
  readonly needs: ReadonlySet<string>;
}

/** Returns the groups to merge, each after those that it imports. `weightOf` says how much a start's time matters. */
export function mergeChunks<TChunk extends Chunk>(
  chunks: readonly TChunk[],
  weightOf: (start: TChunk) => number,
): readonly (readonly TChunk[])[] {
  const starts = [...loadedByStarts(chunks)];
  const users = new Map<string, Users>();
  for (const [i, [, loaded]] of starts.entries()) {
    for (const name of loaded) users.set(name, (users.get(name) ?? 0n) | (1n << BigInt(i)));
  }
  // A start's weight is relative to its size: 10 KB matter more to `--version` than to a node.
  const weights = starts.map(
    ([start, loaded]) => weightOf(start) / bytesOf(chunks.filter((it) => loaded.has(it.fileName))),
  );
  const known = new Map<Users, number>();
  const weigh = (set: Users): number =>
    known.getOrInsertComputed(set, () => weights.reduce((sum, it, i) => sum + Number((set >> BigInt(i)) & 1n) * it, 0));

  const groups = new Map<Users, Merged<TChunk>>();
  const add = (set: Users, added: readonly TChunk[]): void => {
    const all = [...(groups.get(set)?.chunks ?? []), ...added];
    const needs = new Set(all.flatMap(needsOf)).difference(new Set(all.map(({ fileName }) => fileName)));
    groups.set(set, { chunks: all, bytes: bytesOf(all), needs });
    for (const name of added.map(({ fileName }) => fileName)) users.set(name, set);
  };
  const imported = new Set(chunks.flatMap(({ imports }) => imports));
  for (const chunk of chunks) {
    if (!chunk.isEntry && imported.has(chunk.fileName)) add(users.get(chunk.fileName) ?? 0n, [chunk]);
  }

  /** Whether the users of `other` have all that `one` needs, or get it with the merge. */
  const fits = (one: Merged<TChunk>, other: Users): boolean =>
    one.needs.values().every((name) => ((users.get(name) ?? 0n) & other) === other);
  for (let before = 0; before !== groups.size;) {
    before = groups.size;
    for (const [a] of [...groups].sort(([, x], [, y]) => x.bytes - y.bytes)) {
      const one = groups.get(a);
      if (one === undefined) continue;
      let best: { readonly gain: number; readonly b: Users; readonly other: Merged<TChunk> } | undefined;
      for (const [b, other] of groups) {
        if (a === b || (a & b) === 0n || !fits(one, b) || !fits(other, a)) continue;
        const gain = FILE_BYTES * weigh(a & b) - one.bytes * weigh(b & ~a) - other.bytes * weigh(a & ~b);
        if (gain > (best?.gain ?? 0)) best = { gain, b, other };
      }
      if (best === undefined) continue;
      groups.delete(a);
      groups.delete(best.b);
      add(a | best.b, [...one.chunks, ...best.other.chunks]);
    }
  }
  return [...groups].sort(([a], [b]) => (a > b ? -1 : 1)).map(([, group]) => group.chunks);
}

const bytesOf = (chunks: readonly Chunk[]): number => chunks.reduce((sum, { code }) => sum + code.length, 0);

const needsOf = ({ imports, dynamicImports }: Chunk): readonly string[] => [
  ...imports,
  ...dynamicImports.map((name) => `import(${name})`),
];

/** Returns what each start needs. For the target of an `import()`, that includes what all its importers have loaded. */
function loadedByStarts<TChunk extends Chunk>(chunks: readonly TChunk[]): ReadonlyMap<TChunk, ReadonlySet<string>> {
  const byName = new Map(chunks.map((chunk) => [chunk.fileName, chunk]));
  const lazy = new Set(chunks.flatMap(({ dynamicImports }) => dynamicImports));
  const own = new Map<TChunk, ReadonlySet<string>>();
  for (const start of chunks.filter(({ isEntry, fileName }) => isEntry || lazy.has(fileName))) {
    const found = new Set([start.fileName]);
    for (const name of found) {
      const chunk = byName.get(name);
      for (const need of chunk === undefined ? [] : needsOf(chunk)) found.add(need);
    }
    own.set(start, found);
  }
  const loaded = new Map([...own].filter(([{ isEntry }]) => isEntry));
  for (let isChanged = true; isChanged;) {
    isChanged = false;
    for (const [start, names] of own) {
      const importers = [...loaded.values()].filter((other) => other.has(`import(${start.fileName})`));
      if (start.isEntry || importers.length === 0) continue;
      const all = names.union(importers.reduce((common, other) => common.intersection(other)));
      isChanged ||= all.size !== loaded.get(start)?.size;
      loaded.set(start, all);
    }
  }
  return loaded;
}
