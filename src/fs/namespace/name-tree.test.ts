/** The tree compared with a flat map of paths, and renames that meet. */
// @slow
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { comparePaths, pathAfter } from "./name-order.ts";
import { NameTree } from "./name-tree.ts";
import { nameOf, storedRows, TransactionRows } from "./transaction-rows.ts";
import { listTree, type TreeListOptions } from "./tree-list.ts";
import { encodeFile } from "./tree-rows.ts";

const ROOT = "root";
let cluster: MemoryCluster;
let db: Database<Uint8Array>;
let tree: NameTree;
let ids = 0;

function begin(): void {
  cluster = new MemoryCluster();
  db = cluster.db.withValues(storedRows);
  tree = new NameTree(["fs", 7], () => `id${++ids}`);
}
beforeEach(begin);

const change = <R>(work: (rows: TransactionRows) => Promise<R>): Promise<R> =>
  db.transaction(async (tx) => {
    const rows = new TransactionRows(tx, tx);
    const result = await work(rows);
    rows.flush();
    return result;
  });

/** `suffix`: so many rows follow the file's own. */
const put = (path: string, { suffix = 0, isHidden = false } = {}): Promise<void> =>
  cluster.until(
    change(async (rows) => {
      await tree.load(rows, [{ root: ROOT, path }]);
      const location = await tree.findOrCreate(rows, ROOT, path);
      await tree.put(rows, location, encodeFile({ isHidden, value: utf8(path) }));
      for (let i = 0; i < suffix; i++) {
        const key = [...location.key, 1, i];
        rows.noteAbsent(key);
        rows.put(key, encodeFile({ isHidden: false, value: utf8(path) }));
      }
    }),
  );

const remove = (path: string): Promise<boolean> =>
  cluster.until(
    change(async (rows) => {
      const location = await tree.find(rows, ROOT, path);
      if (location === undefined || (await rows.get(location.key)) === undefined) return false;
      const found = [location.key];
      for await (const [key] of rows.scan({ from: [...location.key, 1], to: [...location.key, 2] })) found.push(key);
      for (const key of found) rows.delete(key);
      await tree.prune(rows, [location]);
      return true;
    }),
  );

const renamed = (from: string, to: string): Promise<void> =>
  change(async (rows) =>
    tree.prune(rows, [(await tree.renameFolder(rows, ROOT, { from, to, pathBytesMax: Number.POSITIVE_INFINITY })).old]),
  );
const rename = (from: string, to: string): Promise<void> => cluster.until(renamed(from, to));

interface Plain {
  readonly files: readonly (readonly [string, string])[];
  readonly groups: readonly string[];
  readonly next: string | undefined;
}

async function list(options: TreeListOptions): Promise<Plain> {
  const { files, groups, next } = await cluster.until(db.snapshot((reader) => listTree(tree, reader, ROOT, options)));
  return { files: files.map(({ path, value }) => [path, fromUtf8(value)]), groups, next };
}

/** All pages, and nothing more than `limit` in one. */
async function listAll(options: TreeListOptions): Promise<Omit<Plain, "next">> {
  const files: (readonly [string, string])[] = [];
  const groups: string[] = [];
  for (let from = options.from; ;) {
    const page = await list({ ...options, ...(from === undefined ? {} : { from }) });
    expect(page.files.length + page.groups.length).toBeLessThanOrEqual(options.limit);
    files.push(...page.files);
    groups.push(...page.groups);
    if (page.next === undefined) return { files, groups };
    expect(page.next).not.toBe(from);
    from = page.next;
  }
}

interface ModelFile {
  /** The path at which it was put. */
  readonly value: string;
  readonly isHidden: boolean;
}
type Model = Map<string, ModelFile>;

/** What a flat list of paths gives. */
function expected(model: Model, options: TreeListOptions): Omit<Plain, "next"> {
  const { prefix = "", from = "", delimiter = "" } = options;
  const paths = [...model]
    .filter(([path, { isHidden }]) => !isHidden && path.startsWith(prefix) && comparePaths(path, from) >= 0)
    .map(([path]) => path);
  const cutOf = (path: string): number => (delimiter === "" ? -1 : path.indexOf(delimiter, prefix.length));
  const groups = paths.filter((path) => cutOf(path) >= 0).map((path) => path.slice(0, cutOf(path) + delimiter.length));
  return {
    files: paths
      .filter((path) => cutOf(path) < 0)
      .sort(comparePaths)
      .map((path) => [path, model.get(path)?.value ?? ""]),
    groups: [...new Set(groups)].sort(comparePaths),
  };
}

const path = fc
  .array(
    fc.constantFrom(
      ...["a", "b", "/", "/", "/", "+", "0", "\0", "é", "\u{ffee}", "\u{1f600}"],
      ...["a".repeat(199), "a".repeat(200), "\u{1f600}".repeat(100)], // names that need more than one row
    ),
    { minLength: 1, maxLength: 7 },
  )
  .map((parts) => parts.join(""));
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      type: fc.constant("put"),
      path,
      suffix: fc.constantFrom(0, 0, 0, 1, 12),
      isHidden: fc.constantFrom(false, false, false, true),
    }),
  },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("remove"), nth: fc.nat() }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("rename"), nth: fc.nat(), to: path }) },
  {
    weight: 4,
    arbitrary: fc.record({
      type: fc.constant("list"),
      prefix: fc.oneof(fc.constant(""), path),
      from: fc.oneof(fc.constant(""), path),
      delimiter: fc.constantFrom("", "/", "/", "a", "+", "/a"),
      limit: fc.integer({ min: 1, max: 4 }),
      pageRows: fc.constantFrom(1, 2, 32),
    }),
  },
);

test("name-tree/flat-order, name-tree/folder-has-entry, name-tree/trailing-slash: lists, after any puts, removals and renames, what a flat list of paths would (SeaweedFS 8346)", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), async (steps) => {
      begin();
      const model: Model = new Map();
      const pick = (nth: number): string => [...model.keys()][nth % Math.max(1, model.size)] ?? "missing";
      for (const one of steps) {
        if (one.type === "put") {
          await remove(one.path);
          await put(one.path, one);
          model.set(one.path, { value: one.path, isHidden: one.isHidden });
        } else if (one.type === "remove") {
          const chosen = pick(one.nth);
          expect(await remove(chosen)).toBe(model.delete(chosen));
        } else if (one.type === "rename") {
          await renameBoth(model, pick(one.nth), one.to);
        } else {
          expect(await listAll(one), JSON.stringify([one, [...model.keys()]])).toEqual(expected(model, one));
        }
      }
      expect(await listAll({ limit: 1_000 })).toEqual(expected(model, { limit: 0 }));
      if (model.size === 0) expect(await cluster.collect(db.scan())).toEqual([]); // no folder stays behind
    }),
    { numRuns: 30, seed: 11, endOnFailure: true },
  );
});

test("name-tree/flat-order: pages that are as large as their limit end anywhere, under every prefix that a path has", async () => {
  const long = "a".repeat(200);
  const odd = [
    "a",
    "a\0",
    "a0",
    "b",
    long,
    `${long}/`,
    `${long}b`,
    "\u{d7ff}",
    "\u{e000}",
    "\u{10ffff}",
    "\u{10ffff}/a",
  ];
  const many = ["a/", "a/5/", "é"].flatMap((start) => Array.from({ length: 40 }, (_, i) => `${start}${i}`));
  const model: Model = new Map();
  for (const [i, one] of [...odd, ...many].entries()) {
    const isHidden = i % 13 === 12;
    await put(one, { isHidden, suffix: i % 50 === 0 ? 12 : 0 });
    model.set(one, { value: one, isHidden });
  }
  for (const prefix of ["", "a/", "a/5", "a/5/", "é", long.slice(1), ...odd]) {
    for (const from of ["", "a/5/2", `${prefix}\0`]) {
      for (const limit of [31, 32, 36, 37, 1_000]) {
        const options = { prefix, from, limit };
        expect(await listAll(options), JSON.stringify(options)).toEqual(expected(model, options));
      }
    }
  }
});

/** Renames the first folder of the path. */
async function renameBoth(model: Model, chosen: string, to: string): Promise<void> {
  const from = chosen.slice(0, chosen.indexOf("/") + 1);
  if (from === "") return;
  const target = `${to.replace(/\/+$/, "")}/`;
  const moved = [...model].filter(([one]) => one.startsWith(from));
  const isTaken = from !== target && [...model.keys()].some((one) => one.startsWith(target));
  const isRefused = isTaken || (from !== target && target.startsWith(from));
  const failure = await rename(from, target).then(
    () => undefined,
    (error: unknown) => error,
  );
  expect(
    failure !== undefined,
    `${from} to ${target} of ${JSON.stringify([...model.keys()])}: ${String(failure)}`,
  ).toBe(isRefused);
  if (isRefused) return;
  for (const [one] of moved) model.delete(one);
  for (const [one, file] of moved) model.set(target + one.slice(from.length), file);
}

describe("name-tree/rename: a folder", () => {
  test("moves with all that is in it, by one key (SeaweedFS 7225)", async () => {
    for (let i = 0; i < 50; i++) await put(`photos/2026/${i}`);
    const before = await cluster.collect(db.scan());
    await rename("photos/", "old/pictures/");
    const after = await cluster.collect(db.scan());
    const known = new Set(before.map(([key]) => JSON.stringify(key)));
    expect(after.filter(([key]) => !known.has(JSON.stringify(key)))).toHaveLength(2); // `old/` and `pictures/` in it
    expect((await list({ prefix: "old/pictures/2026/4", limit: 99 })).files).toHaveLength(11);
    expect((await list({ prefix: "photos/", limit: 99 })).files).toEqual([]);
  });

  test("whose path has grown too long is not entered until it is shortened", async () => {
    const name = `${"x".repeat(999)}/`;
    await put("0/file");
    for (let i = 1; i <= 10; i++) await rename(`${i - 1}/`, `${i}/${name}`);
    await expect(list({ limit: 10 })).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
    expect((await list({ limit: 10, delimiter: "/" })).groups).toEqual(["10/"]);
    await rename(`10/${name}`, "short/");
    expect((await list({ limit: 10 })).files).toEqual([[`short/${name.repeat(9)}file`, "0/file"]]);
  });

  test("never gets into itself, also if two renames meet", async () => {
    for (let round = 0; round < 10; round++) {
      begin();
      await put("a/x");
      await put("b/y");
      const both = Promise.allSettled([renamed("a/", "b/a/"), renamed("b/", "a/b/")]);
      const results = await cluster.until(both);
      expect(results.filter(({ status }) => status === "fulfilled").length).toBeGreaterThan(0);
      expect((await list({ limit: 9 })).files.map(([, value]) => value).sort()).toEqual(["a/x", "b/y"]);
    }
  });

  test.each([
    ["a/", "a/b/", "REQUEST_INVALID"],
    ["a/", "a", "REQUEST_INVALID"],
    ["a/", "b/", "ALREADY_EXISTS"],
    ["c/", "d/", "NOT_FOUND"],
  ])("is not renamed from %s to %s: %s", async (from, to, code) => {
    await put("a/x");
    await put("b/y");
    await expect(rename(from, to)).rejects.toMatchObject({ code });
    expect((await list({ limit: 9 })).files.map(([name]) => name)).toEqual(["a/x", "b/y"]);
  });
});

test("a listing reads few rows besides those that it returns", async () => {
  for (let i = 100; i < 300; i++) await put(`a/${i}`, { suffix: i >= 280 ? 20 : 0 });
  /** The rows of each scan. */
  const scansOf = async (options: TreeListOptions): Promise<readonly number[]> => {
    const scans: number[] = [];
    const listing = db.snapshot(async (snapshot) => {
      const rows = new TransactionRows(snapshot);
      const scanAll: typeof rows.scanAll = async (span) => {
        const found = await rows.scanAll(span);
        scans.push(found.length);
        return found;
      };
      await listTree(tree, { get: (key) => rows.get(key), scan: (span) => rows.scan(span), scanAll }, ROOT, options);
    });
    await cluster.until(listing);
    return scans;
  };
  expect(await scansOf({ limit: 150 }), "the root, and the page with one more").toEqual([1, 151]);
  expect(await scansOf({ prefix: "a/11", limit: 150 })).toEqual([10]);
  const [, ...later] = await scansOf({ prefix: "a/28", limit: 150 });
  expect(Math.max(...later), "behind a file with many versions").toBe(32);
  for (let i = 100; i < 500; i++) await put(`b/${i}`, { suffix: i % 40 === 20 ? 12 : 0 });
  const [, ...sparse] = await scansOf({ prefix: "b/", limit: 1_000 });
  expect(Math.max(...sparse), "between such files").toBe(128);
});

test("paths sort as their UTF-8 bytes do, and pathAfter() is the end of a prefix", async () => {
  const text = fc.array(fc.constantFrom("a", "/", "é", "\u{d7ff}", "\u{e000}", "\u{ffee}", "\u{1f600}", "\u{10ffff}"), {
    maxLength: 5,
  });
  await fc.assert(
    fc.property(text, text, (x, y) => {
      const [a, b] = [x.join(""), y.join("")];
      expect(Math.sign(comparePaths(a, b))).toBe(Buffer.compare(Buffer.from(a), Buffer.from(b)));
      const end = pathAfter(a);
      const isBehind = end !== undefined && comparePaths(b, end) >= 0;
      expect(b.startsWith(a)).toBe(comparePaths(b, a) >= 0 && !isBehind);
    }),
    { numRuns: 2_000, seed: 1 },
  );
});

test("load() reads all rows of a path, also behind a folder that another node has created again", async () => {
  const other = new NameTree(["fs", 7], () => `other${++ids}`);
  const own = tree;
  await put("a/b/c/x");
  tree = other;
  await remove("a/b/c/x");
  await put("a/b/c/x");
  tree = own; // it remembers the ids of folders that are gone
  const paths = ["a/b/c/x", "a/b/c/none", "a/none/x", "y"];
  await cluster.until(
    db.snapshot(async (reader) => {
      const rows = new TransactionRows(reader);
      await tree.load(
        rows,
        paths.map((path) => ({ root: ROOT, path })),
      );
      const locations = await Promise.all(paths.map((path) => tree.find(rows, ROOT, path)));
      expect(locations.map((location) => location !== undefined)).toEqual([true, true, false, true]);
      expect(locations.map((location) => location && rows.known(nameOf(location.key))?.value !== undefined)).toEqual([
        true,
        false,
        undefined,
        false,
      ]);
      for (const location of locations)
        if (location !== undefined) expect(rows.known(nameOf(location.key))).toBeDefined();
    }),
  );
});
