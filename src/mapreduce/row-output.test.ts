// @slow
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { MemoryCluster } from "../database/testing/memory-database.ts";
import { textValues } from "../database/value-codec.ts";
import type { JobStorage, Transact } from "./job-storage.ts";
import { checkPointer, type RowTarget, storeRows, withdrawRows } from "./row-output.ts";

/** A storage with these files, whose bytes come in three pages. */
function filesOf(texts: readonly string[]): JobStorage {
  const files = {
    list: () => Promise.resolve(texts.map((_, i) => ({ path: String(i), size: 0, version: "" }))),
    read: async function* ({ path }: { readonly path: string }) {
      const bytes = utf8(texts[Number(path)] ?? "");
      const size = Math.ceil(bytes.length / 3);
      for (let at = 0; at < bytes.length; at += size) yield await Promise.resolve(bytes.subarray(at, at + size));
    },
  };
  return files as unknown as JobStorage; // nothing else is called
}

const plain: RowTarget = { job: "a", prefix: '["n"]', pointer: undefined };
const pointed: RowTarget = { ...plain, pointer: '["current"]' };
const linesOf = (count: number, value = ""): string =>
  Array.from({ length: count }, (_, key) => `${JSON.stringify({ key, value })}\n`).join("");
/** More bytes than one transaction takes. */
const large = [linesOf(26, "x".repeat(500_000))];
const lost = new AlthingError("OUTCOME_UNKNOWN", "Cannot tell");

class Rows {
  readonly cluster = new MemoryCluster();
  /** What a reader has seen after each transaction: so many rows, and the pointer. */
  readonly seen: string[] = [];
  /** The response to the transaction with this number is lost. */
  failsAt = 0;

  readonly transact: Transact = async (work) => {
    const { db } = this.cluster;
    const result = await db.withValues(textValues).transaction(work);
    let count = 0;
    for await (const _ of db.scan({ prefix: ["n"] })) count++;
    this.seen.push(`${count} ${JSON.stringify((await db.get(["current"])) ?? null)}`);
    if (this.seen.length === this.failsAt) throw lost;
    return result;
  };

  store(texts: readonly string[], target: RowTarget = plain): Promise<void> {
    return this.cluster.until(storeRows(filesOf(texts), "", target, this.transact));
  }

  withdraw(target: RowTarget = plain): Promise<string | undefined> {
    return this.cluster.until(withdrawRows(lost, target, this.transact));
  }
}

test("each line becomes a row below the prefix", async () => {
  const rows = new Rows();
  await rows.store(['{"key":"ü","value":1}\n{"key":["a",2],"value":{"x":null}}\n', "", '{"key":3}\n']);
  const keys = [
    ["n", "ü"],
    ["n", "a", 2],
    ["n", 3],
  ];
  expect(await rows.cluster.until(rows.cluster.db.getMany(keys))).toEqual([1, { x: null }, null]);
});

test("a folder that was removed is not published as an empty result", async () => {
  const rows = new Rows();
  await expect(rows.store([], pointed)).rejects.toThrow("was removed");
  await rows.store([""], pointed);
  expect(rows.seen).toEqual(['0 ["n"]']);
});

test("row-output/validate-first a record that fits into no row keeps all the others out", async () => {
  for (const [bad, why] of [
    ["7\n", /the record has no key/],
    ["word\t7\n", /Cannot create a row from word\t7: it is not JSON/],
    ['{"key":"a","value":9007199254740993}\n', /9007199254740993 would be rounded/],
    ['{"key":{"a":1},"value":1}\n', /Cannot store a row/],
    [`{"key":"${"x".repeat(4_000)}","value":1}\n`, /Cannot store a row/],
  ] as const) {
    const rows = new Rows();
    await expect(rows.store([...large, bad], pointed)).rejects.toThrow(why);
    expect(rows.seen).toEqual([]);
  }
});

test("a line that cannot fit into a row is rejected before its end is read", async () => {
  await expect(new Rows().store(["x".repeat(3 * 2 ** 20)])).rejects.toThrow("a line has more than 1048576 bytes");
});

test("row-output/validate-first a record does not take the row of another one", async () => {
  const rows = new Rows();
  await expect(rows.store([linesOf(3), '{"key":[1]}\n'])).rejects.toThrow('two records have the key ["n",1]');
  const acrossBatches = [linesOf(49_000), '{"key":48999}\n'];
  await expect(rows.store(acrossBatches, pointed)).rejects.toThrow("two records");
  expect(rows.seen).toEqual([]);
});

test("row-output/unique-keys a duplicate in a much later transaction fails the job", async () => {
  const stored = new Rows().store([...large, '{"key":7,"value":"other"}\n'], pointed);
  await expect(stored).rejects.toThrow('two records have the key ["n",7]');
});

test("row-output/atomic rows appear in one transaction, or are rejected", async () => {
  const rows = new Rows();
  for (const texts of [large, [linesOf(49_001)]]) await expect(rows.store(texts)).rejects.toThrow("--pointer");
  await rows.store([linesOf(1_200)]);
  expect(rows.seen).toEqual(["1200 null"]);
});

test("row-output/receipt row-output/atomic the pointer comes with the last rows, also if another master has written the first ones", async () => {
  const rows = new Rows();
  rows.failsAt = 2;
  await expect(rows.store(large, pointed)).rejects.toThrow(lost);
  await rows.store(large, pointed);
  expect(rows.seen.filter((seen) => seen.startsWith("26") || !seen.endsWith("null"))).toEqual(['26 ["n"]']);
});

test("row-output/receipt rows that have appeared are neither written again nor removed", async () => {
  const rows = new Rows();
  rows.failsAt = 1;
  await expect(rows.store([linesOf(2)])).rejects.toThrow(lost);
  await rows.cluster.until(rows.cluster.db.delete(["n", 0]));
  await rows.store([linesOf(2)]);
  expect(await rows.withdraw()).toBeUndefined();
  expect(rows.seen).toEqual(["2 null", "1 null", "1 null"]);
});

test("row-output/receipt a job leaves the rows of another one alone", async () => {
  const rows = new Rows();
  await rows.store([linesOf(1)], { ...plain, job: "other" });
  await expect(rows.store([linesOf(2)])).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  await rows.withdraw();
  expect(rows.seen).toEqual(["1 null", "1 null"]);
});

test("row-output/cleanup a job that could not clean up does not suggest deleting the rows of another one", async () => {
  const unreachable: Transact = () => Promise.reject(lost);
  const exists = new AlthingError("ALREADY_EXISTS", "Cannot write");
  expect(await withdrawRows(exists, plain, unreachable)).toBe("Cannot write. None of its rows is there");
  const quoted = await withdrawRows(lost, { ...plain, prefix: `["it's"]` }, unreachable);
  expect(quoted).toContain(`--prefix '["it'\\''s"]'`);
});

test("row-output/cleanup a job that fails removes its rows, or says that it could not", async () => {
  const rows = new Rows();
  rows.failsAt = 3;
  await expect(rows.store([linesOf(49_001)], pointed)).rejects.toThrow(lost);
  rows.failsAt = 4;
  expect(await rows.withdraw()).toMatch(/^Cannot tell whether keyspace:\["n"\] was written.*db delete/);
  expect(await rows.withdraw()).toBe("Cannot tell. None of its rows is there");
  expect(rows.seen.map((seen) => Number.parseInt(seen, 10))).toEqual([500, 1_000, 1_500, 1_000, 500, 0]);
});

test("a pointer is a row outside of the output", () => {
  for (const pointer of ['["n"]', '["n",1]', "[]", "current", "[{}]"])
    expect(() => checkPointer(pointer, '["n"]'), pointer).toThrow(/^Cannot use/);
  expect(() => checkPointer('["n"]', '["n",1]')).not.toThrow();
});
