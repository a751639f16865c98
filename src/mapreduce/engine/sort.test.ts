/**
 * The sort of record numbers against a naive one, with so many keys that begin alike that each way through it is taken.
 */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { Arena } from "./arena.ts";
import { RecordRows } from "./record-rows.ts";
import { sortRecords } from "./sort.ts";

const compare = (...differences: readonly number[]): number => differences.find((one) => one !== 0) ?? 0;

test("shuffle/stable-sort records are sorted by partition, by all bytes of the key, and then by age", async () => {
  const byte = fc.constantFrom(0, 1, 2, 8, 97, 98, 255);
  const key = fc.array(byte, { maxLength: 9 }).map((bytes) => Uint8Array.from(bytes));
  const record = fc.record({ key, partition: fc.integer({ min: 0, max: 2 }) });
  await fc.assert(
    fc.property(fc.array(record, { maxLength: 400, size: "max" }), fc.boolean(), (records, isOne) => {
      const arena = new Arena(16);
      const rows = new RecordRows();
      const partitionOf = (i: number): number => (isOne ? 0 : (records[i]?.partition ?? 0));
      for (const [i, one] of records.entries()) {
        const at = arena.length;
        arena.append(one.key, 0, one.key.length);
        rows.add(arena.bytes, at, arena.length, arena.length, partitionOf(i));
      }
      const keyOf = (i: number): Uint8Array => records[i]?.key ?? new Uint8Array(0);
      const expected = [...records.keys()].sort((a, b) =>
        compare(partitionOf(a) - partitionOf(b), compareBytes(keyOf(a), keyOf(b)), a - b),
      );
      expect([...sortRecords(arena.bytes, rows, isOne ? 1 : 3)]).toEqual(expected);
    }),
    { numRuns: 150 },
  );
});

test("keys that each begin with the one before need no more stack than others", () => {
  const count = 5_000;
  const arena = new Arena(count * count * 2);
  const rows = new RecordRows();
  const text = new Uint8Array(count * 4).fill(97);
  for (let i = 1; i <= count; i++) {
    const at = arena.length;
    arena.append(text, 0, i * 4);
    rows.add(arena.bytes, at, arena.length, arena.length, 0);
  }
  const order = sortRecords(arena.bytes, rows, 1);
  expect(order.every((row, i) => row === i)).toBe(true);
});

test("shuffle/stable-sort keys that begin alike are sorted by the rest after a radix pass", () => {
  // Too many for the native sort. The prefixes differ in one digit, so the only pass ends in the scratch arrays.
  const keys = Array.from({ length: 2_000 }, (_, i) => Uint8Array.of(97, 97, 97, i % 2, 255 - (i % 251)));
  const arena = new Arena(16);
  const rows = new RecordRows();
  for (const key of keys) {
    const at = arena.length;
    arena.append(key, 0, key.length);
    rows.add(arena.bytes, at, arena.length, arena.length, 0);
  }
  const expected = [...keys.entries()].sort(([, a], [, b]) => compareBytes(a, b)).map(([i]) => i);
  expect([...sortRecords(arena.bytes, rows, 1)]).toEqual(expected);
});

test("shuffle/stable-sort keys with long common parts, duplicates and trailing zeros", async () => {
  const part = fc.constantFrom("", "\0", "\0\0\0\0\0", "é", "usr/share/", "usr/share/doc/", "usr/shard/");
  const key = fc.tuple(part, part, part).map((parts) => Buffer.from(parts.join("")));
  await fc.assert(
    fc.property(
      fc.array(key, { minLength: 1, maxLength: 12 }),
      fc.iterator(fc.nat(99), { minLength: 300 }),
      (distinct, picks) => {
        const keys = [...picks.take(300)].map((pick) => distinct[pick % distinct.length] ?? Buffer.alloc(0));
        const arena = new Arena(16);
        const rows = new RecordRows();
        for (const one of keys) {
          const at = arena.length;
          arena.append(one, 0, one.length);
          rows.add(arena.bytes, at, arena.length, arena.length, 0);
        }
        const expected = [...keys.entries()].sort(([, a], [, b]) => compareBytes(a, b)).map(([i]) => i);
        expect([...sortRecords(arena.bytes, rows, 1)]).toEqual(expected);
      },
    ),
    { numRuns: 300 },
  );
});
