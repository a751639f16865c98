/** Whole restores are tested in `backup/`. */
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import type { RestoreSource } from "../../database/restore-source.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { encodeFolder } from "../namespace/tree-rows.ts";
import { folderPaths } from "./bucket-restore.ts";
import { NAMES } from "./object-keys.ts";

/** Two buckets with 100 folders each, whose ids are in random order. */
function twoTrees(seed: number) {
  const random = new Prng(seed);
  const rows: (readonly [Uint8Array, Uint8Array])[] = [];
  const treeOf = (root: string): ReadonlyMap<string, string> => {
    const paths = new Map([[root, ""]]);
    for (let i = 0; i < 100; i++) {
      const [parent, path] = random.pick([...paths]);
      const [id, name] = [`${random.pick(["a", "b", "c", "d", "e", "f", "g", "h"])}${root}${i}`, `é${i}/`];
      rows.push([encodeTuple([...NAMES, parent, name]), encodeFolder({ id, mayHide: false, since: 0 })]);
      paths.set(id, path + name);
    }
    return paths;
  };
  const [paths] = [treeOf("mine"), treeOf("other")];
  rows.sort(([a], [b]) => compareBytes(a, b));
  const read = { passes: 0 };
  const pages = async function* () {
    read.passes++;
    for (const row of rows) yield [row];
  };
  return { paths, read, source: { pages } as unknown as RestoreSource }; // nothing else is used
}

test.each([0, 1, 50, 150, 200])(
  "bucket-restore/bounded-memory: all paths are found with room for %i",
  async (otherMax) => {
    for (let seed = 1; seed <= 10; seed++) {
      const { paths, read, source } = twoTrees(seed);
      expect(await folderPaths(source, "mine", { ownMax: 100, otherMax })).toEqual(paths);
      expect(read.passes === 1).toBe(otherMax === 200);
    }
  },
);

test("a bucket with too many folders is rejected", async () => {
  await expect(folderPaths(twoTrees(1).source, "mine", { ownMax: 99, otherMax: 200 })).rejects.toMatchObject({
    code: "REQUEST_TOO_LARGE",
  });
});

test("a bucket with a folder whose path is too long is rejected", async () => {
  const rows = Array.from({ length: 60 }, (_, i) => [
    encodeTuple([...NAMES, `id${i}`, `${"x".repeat(199)}/`]),
    encodeFolder({ id: `id${i + 1}`, mayHide: false, since: 0 }),
  ]);
  const pages = async function* () {
    yield rows;
  };
  const source = { pages } as unknown as RestoreSource; // nothing else is used
  await expect(folderPaths(source, "id0")).rejects.toThrow("more than 10000 characters");
});
