import { expect, test } from "vitest";
import { compareBytes, EMPTY_BYTES, fromUtf8, utf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import { timestamp } from "../base/timestamp.ts";
import { KeyIndex } from "./key-index.ts";
import { EVERY_KEY } from "./key-range.ts";
import { Memtable, MemtableCursor, type MemtableView } from "./memtable.ts";

/** Each key with its version at `at`. */
function rowsOf(view: MemtableView, range = EVERY_KEY, at = Infinity, isReverse = false): string[] {
  const rows: string[] = [];
  for (const cursor = new MemtableCursor(view, range, isReverse); cursor.key !== undefined; cursor.next()) {
    const version = view.table.versionAt(cursor.newest, at);
    if (version !== 0) rows.push(`${fromUtf8(cursor.key)}=${fromUtf8(view.table.version(version).value ?? utf8("-"))}`);
  }
  return rows;
}

test("a view returns what a sorted list does, whatever is put later (memtable/append-only)", () => {
  const [prng, table] = [new Prng(1), new Memtable()];
  const puts: { name: string; at: number; value: string }[] = [];
  const views: (readonly [MemtableView, number])[] = [];
  const nameOf = (): string => String(prng.below(prng.chance(0.3) ? 3 : 2_000));
  for (let i = 1; i <= 4_000; i++) {
    const value = prng.chance(0.2) ? "-" : `${i}`.repeat(prng.chance(0.01) ? 3_000 : prng.below(20));
    const put = { name: nameOf(), at: Math.max(1, i - prng.below(20)), value };
    table.put(utf8(put.name), timestamp(put.at), value === "-" ? undefined : utf8(value));
    puts.push(put);
    if (i % 200 === 0) views.push([table.view(), i]);
  }
  for (const [view, count] of views) {
    const [from = "", to = ""] = [nameOf(), `${nameOf()}0`].sort();
    const at = prng.between(1, count + 200);
    const visible = puts.slice(0, count).filter((put) => put.at <= at && from <= put.name && put.name < to);
    const values = new Map(visible.sort((a, b) => a.at - b.at).map(({ name, value }) => [name, value]));
    const expected = [...values.keys()].sort().map((name) => `${name}=${values.get(name)}`);
    const range = { from: utf8(from), to: utf8(to) };
    expect([rowsOf(view, range, at), rowsOf(view, range, at, true).reverse()]).toEqual([expected, expected]);
  }
  const copy = new Memtable();
  copy.putAll(table, EVERY_KEY);
  for (const at of [2_000, Infinity])
    expect(rowsOf(copy.live, EVERY_KEY, at)).toEqual(rowsOf(table.live, EVERY_KEY, at));
});

test("keys with one hash are all found (key-index/bounded-probes)", () => {
  const keys = Array.from({ length: 500 }, (_, i) => utf8(`key ${(i * 7) % 500}`));
  const index = new KeyIndex(keys);
  const added = keys.map((key, chunk) => index.add(key, 42, chunk, 0));
  expect([keys.map((key) => index.find(key, 42)), index.find(utf8("key 7x"), 42)]).toEqual([added, 0]);
  const sorted: Uint8Array[] = [];
  for (let key = index.lowerBound(EMPTY_BYTES); key !== 0; key = index.next(key)) sorted.push(index.bytes(key));
  expect(sorted).toEqual(keys.toSorted(compareBytes));
});

test("keys that are put in order in batches are in order, also in ascending runs and between scans", () => {
  const table = new Memtable();
  const numbers = Array.from({ length: 10_000 }, (_, i) => (Math.floor(i / 200) * 7_919 + (i % 200) * 13) % 100_003);
  const keys = [...new Set(numbers)].map((number) => utf8(String(number).padStart(6, "0")));
  const scanned = (): Uint8Array[] => {
    const found: Uint8Array[] = [];
    for (const cursor = new MemtableCursor(table.live, EVERY_KEY, false); cursor.key !== undefined; cursor.next())
      found.push(cursor.key);
    return found;
  };
  for (const [i, key] of keys.entries()) {
    table.put(key, timestamp(1), undefined);
    if ([0, 1, 777, keys.length - 1].includes(i))
      expect(scanned().join()).toBe(
        keys
          .slice(0, i + 1)
          .sort(compareBytes)
          .join(),
      );
  }
});
