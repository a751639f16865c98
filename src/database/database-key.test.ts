import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { compareBytes } from "../base/bytes.ts";
import { containsKey } from "../keyspace/key-range.ts";
import { float64, type TupleElement } from "../keyspace/tuple.ts";
import { decodeKey, encodeKey, encodeSpan, formatKey, type Key } from "./database-key.ts";

const MAX = 1_024;
const bytesOf = (key: Key): Uint8Array => encodeKey("test", key, MAX);

const text = fc.string({ unit: "binary", maxLength: 8 }).filter((value) => value.isWellFormed());
const bytes = fc.uint8Array({ maxLength: 8 });
const element: fc.Arbitrary<TupleElement> = fc.oneof(
  text,
  bytes,
  fc.integer(),
  fc.boolean(),
  fc.constant(null),
  fc.double().map(float64),
  fc.bigInt({ min: 2n ** 60n, max: 2n ** 64n - 1n }),
  fc.array(fc.integer(), { maxLength: 2 }),
);
const tuple = fc.array(element, { minLength: 1, maxLength: 3 });
const key: fc.Arbitrary<Key> = fc.oneof(text, bytes, tuple);

describe("keys", () => {
  it("are read back as they were written, and each form has a key range of its own", async () => {
    await fc.assert(
      fc.property(key, (given) => {
        expect(decodeKey(bytesOf(given))).toEqual(given);
      }),
    );
    const forms: readonly Key[] = [[float64(1)], ["\uffff"], [[1]], "", "a", new Uint8Array(0), Uint8Array.of(1)];
    const encoded = forms.map(bytesOf);
    expect(encoded.toSorted(compareBytes)).toEqual(encoded);
  });

  it("sort by their parts", () => {
    const rising: readonly Key[] = [["a"], ["a", -5], ["a", 3], ["a", 20], ["a", "x"], ["a", "x", 1], ["b"]];
    const encoded = rising.map(bytesOf);
    expect(encoded.toSorted(compareBytes)).toEqual(encoded);
  });

  it("are in the span of each of their prefixes, and of no other prefix", async () => {
    const starts = (whole: Key, start: Key): boolean => {
      if (typeof whole === "string") return typeof start === "string" && whole.startsWith(start);
      if (typeof start === "string") return false;
      const isSame = whole instanceof Uint8Array === start instanceof Uint8Array;
      const same = (a: unknown, i: number): boolean => JSON.stringify(a) === JSON.stringify(whole[i]);
      return isSame && start.length <= whole.length && [...start].every(same);
    };
    const small = fc.oneof(
      fc.string({ unit: fc.constantFrom("a", "b", "\0"), maxLength: 3 }),
      fc.uint8Array({ max: 1, maxLength: 3 }),
      fc.array(fc.oneof(fc.nat(1), fc.constantFrom("a", "ab", "a\0")), { minLength: 1, maxLength: 3 }),
    );
    await fc.assert(
      fc.property(small, fc.oneof(small, fc.constant([])), (whole, prefix) => {
        const range = encodeSpan("scan", { prefix }, MAX);
        expect(containsKey(range, bytesOf(whole))).toBe(starts(whole, prefix));
      }),
    );
  });

  it("are in a span from `from` to `to` by their order, if they have the same form", async () => {
    await fc.assert(
      fc.property(text, text, key, (a, b, whole) => {
        const [from, to] = compareBytes(bytesOf(a), bytesOf(b)) <= 0 ? [a, b] : [b, a];
        const at = bytesOf(whole);
        const isText = typeof whole === "string";
        const isFrom = isText && compareBytes(bytesOf(from), at) <= 0;
        const isTo = isText && compareBytes(at, bytesOf(to)) < 0;
        expect(containsKey(encodeSpan("scan", { from, to }, MAX), at)).toBe(isFrom && isTo);
        expect(containsKey(encodeSpan("scan", { from }, MAX), at)).toBe(isFrom);
        expect(containsKey(encodeSpan("scan", { to }, MAX), at)).toBe(isTo);
        expect(containsKey(encodeSpan("scan", {}, MAX), at)).toBe(true);
      }),
    );
  });
});

it.each([
  ["a\nb", '"a\\nb"'],
  [
    ["user", 7, 2n ** 60n, float64(1.5), Uint8Array.of(0, 255), null],
    '["user",7,"1152921504606846976",1.5,"0x00ff",null]',
  ],
  [Uint8Array.of(1), '"0x01"'],
  ["x".repeat(200), `"${"x".repeat(79)}…`],
] satisfies [Key, string][])("is shown on one line in messages", (key, text) => expect(formatKey(key)).toBe(text));
