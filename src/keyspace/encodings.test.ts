/**
 * Keys, ranges, timestamps and tuples: the bytes sort as the values do, decoding returns what was encoded, and
 * anything else is rejected.
 */
// @slow
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../base/assert.ts";
import { ByteReader, BytesError, ByteWriter, compareBytes, concatBytes, utf8 } from "../base/bytes.ts";
import {
  getTimestamp,
  getTimestampDescending,
  putTimestamp,
  putTimestampDescending,
  TIMESTAMP_MAX,
  TIMESTAMP_ZERO,
  timestamp,
} from "../base/timestamp.ts";
import {
  compareEnds,
  containsKey,
  containsRange,
  decodeRange,
  EVERY_KEY,
  encodeRange,
  equalRanges,
  intersectRanges,
  isEmptyRange,
  type KeyRange,
  prefixRange,
  rangesOverlap,
  singleKeyRange,
  successor,
} from "./key-range.ts";
import { getMemcomparable, memcomparableSize, putMemcomparable } from "./memcomparable.ts";
import {
  decodeTuple,
  encodeTuple,
  float64,
  type Tuple,
  type TupleElement,
  TupleSequence,
  tupleRange,
} from "./tuple.ts";

const sign = (order: number): number => Math.sign(order);
/** Few different bytes, so that prefixes and runs of zeros are frequent. */
const shortKey = fc
  .array(fc.constantFrom(0, 1, 0x61, 0xfe, 0xff), { maxLength: 20 })
  .map((bytes) => Uint8Array.from(bytes));
const keyRange: fc.Arbitrary<KeyRange> = fc.record({ from: shortKey, to: fc.option(shortKey, { nil: undefined }) });

describe("timestamp", () => {
  const anyTimestamp = fc.maxSafeNat().map(timestamp);
  test("both encodings return the timestamp, and sort ascending and descending", async () => {
    await fc.assert(
      fc.property(anyTimestamp, anyTimestamp, (a, b) => {
        const form = (put: typeof putTimestamp, value: typeof a): Uint8Array => {
          const bytes = new Uint8Array(10);
          put(bytes, 1, value);
          return bytes;
        };
        expect(getTimestamp(form(putTimestamp, a), 1)).toBe(a);
        expect(getTimestampDescending(form(putTimestampDescending, a), 1)).toBe(a);
        expect(sign(compareBytes(form(putTimestamp, a), form(putTimestamp, b)))).toBe(sign(a - b));
        expect(sign(compareBytes(form(putTimestampDescending, a), form(putTimestampDescending, b)))).toBe(sign(b - a));
      }),
      {
        seed: 1,
        examples: [
          [TIMESTAMP_ZERO, TIMESTAMP_MAX],
          [timestamp(2 ** 32), timestamp(2 ** 32 - 1)],
        ],
      },
    );
  });
  test.each([-1, 0.5, 2 ** 53, Number.NaN])("timestamp(%d) is rejected", (value) => {
    expect(() => timestamp(value)).toThrow(AssertionError);
  });
});

describe("memcomparable", () => {
  const form = (key: Uint8Array): Uint8Array => {
    const bytes = new Uint8Array(memcomparableSize(key.length));
    expect(putMemcomparable(bytes, 0, key)).toBe(bytes.length);
    return bytes;
  };
  test("keeps the order whatever bytes follow, and returns the key", async () => {
    await fc.assert(
      fc.property(shortKey, shortKey, shortKey, shortKey, (a, b, behindA, behindB) => {
        const [x, y] = [concatBytes([form(a), behindA]), concatBytes([form(b), behindB])];
        const first = compareBytes(a, b);
        const order = first === 0 ? compareBytes(behindA, behindB) : first;
        expect(sign(compareBytes(x, y))).toBe(sign(order));
        const read = getMemcomparable(x, 0);
        expect([...read.key]).toEqual([...a]);
        expect(read.end).toBe(form(a).length);
      }),
      { seed: 2, numRuns: 500 },
    );
  });
  test("encodes known keys as the header says", () => {
    expect([...form(utf8(""))]).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 0xf7]);
    expect([...form(utf8("abc"))]).toEqual([0x61, 0x62, 0x63, 0, 0, 0, 0, 0, 0xfa]);
    expect(form(utf8("12345678"))).toHaveLength(18);
  });
  test("getMemcomparable() rejects what putMemcomparable() does not write", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 30 }), (bytes) => {
        try {
          const { key, end } = getMemcomparable(bytes, 0);
          expect([...form(key)]).toEqual([...bytes.subarray(0, end)]);
        } catch (error) {
          expect(error).toBeInstanceOf(BytesError);
        }
      }),
      { seed: 3, numRuns: 300 },
    );
    expect(() => getMemcomparable(Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1, 0xf7), 0)).toThrow(BytesError);
    expect(() => getMemcomparable(Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0xf6), 0)).toThrow(BytesError);
    expect(() => getMemcomparable(new Uint8Array(8), 0)).toThrow(BytesError);
  });
});

describe("key ranges", () => {
  test("no key is between a key and its successor()", async () => {
    await fc.assert(
      fc.property(shortKey, shortKey, (key, other) => {
        expect(compareBytes(key, successor(key))).toBeLessThan(0);
        expect(compareBytes(key, other) < 0 && compareBytes(other, successor(key)) < 0).toBe(false);
        expect(containsKey(singleKeyRange(key), other)).toBe(compareBytes(key, other) === 0);
      }),
      { seed: 4 },
    );
  });
  test("prefixRange() contains the keys with the prefix and no others", async () => {
    await fc.assert(
      fc.property(shortKey, shortKey, fc.boolean(), (prefix, rest, joined) => {
        const key = joined ? concatBytes([prefix, rest]) : rest;
        const begins = compareBytes(key.subarray(0, prefix.length), prefix) === 0;
        expect(containsKey(prefixRange(prefix), key)).toBe(begins);
      }),
      { seed: 5, examples: [[Uint8Array.of(0xff, 0xff), Uint8Array.of(0xff, 0xff, 0xff), false]] },
    );
    expect(prefixRange(Uint8Array.of(0xff)).to).toBeUndefined();
  });
  test("intersectRanges(), rangesOverlap() and containsRange() agree with containsKey()", async () => {
    await fc.assert(
      fc.property(keyRange, keyRange, shortKey, (a, b, key) => {
        const both = intersectRanges(a, b);
        const isInBoth = containsKey(a, key) && containsKey(b, key);
        expect(both !== undefined && containsKey(both, key)).toBe(isInBoth);
        expect(rangesOverlap(a, b)).toBe(both !== undefined);
        if (both !== undefined) {
          expect(isEmptyRange(both)).toBe(false);
          expect(containsKey(a, both.from) && containsKey(b, both.from)).toBe(true);
        }
        if (containsRange(a, b) && containsKey(b, key)) expect(containsKey(a, key)).toBe(true);
        expect(containsRange(a, b)).toBe(isEmptyRange(b) || (both !== undefined && equalRanges(both, b)));
        expect(containsRange(EVERY_KEY, a)).toBe(true);
      }),
      { seed: 6, numRuns: 500 },
    );
  });
  test("compareEnds() treats a missing end as the greatest", () => {
    expect(sign(compareEnds(undefined, utf8("z")))).toBe(1);
    expect(sign(compareEnds(utf8("z"), undefined))).toBe(-1);
    expect(compareEnds(undefined, undefined)).toBe(0);
    expect(sign(compareEnds(utf8("a"), utf8("b")))).toBe(-1);
  });
  test("decodeRange() returns what encodeRange() wrote", async () => {
    await fc.assert(
      fc.property(keyRange, (range) => {
        const out = new ByteWriter();
        encodeRange(out, range);
        expect(equalRanges(decodeRange(new ByteReader(out.finish())), range)).toBe(true);
      }),
      { seed: 7 },
    );
  });
});

describe("tuples", () => {
  const leaf: fc.Arbitrary<TupleElement> = fc.oneof(
    fc.constant(null),
    fc.boolean(),
    fc.integer({ min: -3, max: 3 }),
    fc.maxSafeInteger(),
    fc.bigInt({ min: -(2n ** 64n) + 1n, max: 2n ** 64n - 1n }),
    fc.double().map((value) => float64(value)),
    fc.constantFrom("", "\0", "\0\0", "a", "a\0", "a\0b", "ab", "\u{ffff}", "\u{10000}", "é"),
    fc.string({ unit: "binary", maxLength: 6 }).filter((text) => text.isWellFormed()),
    shortKey,
  );
  const { tuple } = fc.letrec<{ tuple: Tuple; element: TupleElement }>((tie) => ({
    tuple: fc.array(tie("element"), { maxLength: 4 }),
    element: fc.oneof({ depthSize: "small", withCrossShrink: true }, leaf, tie("tuple")),
  }));

  /** The order that the header of `tuple.ts` states, written as simply as possible. */
  function compareTuples(a: Tuple, b: Tuple): number {
    for (let i = 0; i < Math.min(a.length, b.length); i++) {
      const order = compareElements(a[i] ?? null, b[i] ?? null);
      if (order !== 0) return order;
    }
    return a.length - b.length;
  }
  const rank = (element: TupleElement): number => {
    if (element === null) return 0;
    if (typeof element === "boolean") return 1;
    if (typeof element === "number" || typeof element === "bigint") return 2;
    if (typeof element === "string") return 4;
    if (element instanceof Uint8Array) return 5;
    return "type" in element ? 3 : 6;
  };
  const places = (value: number): readonly number[] => [
    Number.isNaN(value) ? 1 : 0,
    Number.isNaN(value) ? 0 : value,
    Object.is(value, -0) ? 0 : 1,
  ];
  function compareElements(a: TupleElement, b: TupleElement): number {
    if (rank(a) !== rank(b)) return rank(a) - rank(b);
    if (typeof a === "boolean") return Number(a) - Number(b);
    if ((typeof a === "number" || typeof a === "bigint") && (typeof b === "number" || typeof b === "bigint")) {
      return BigInt(a) < BigInt(b) ? -1 : BigInt(a) > BigInt(b) ? 1 : 0;
    }
    if (typeof a === "string" && typeof b === "string") {
      const [x, y] = [a, b].map((text) => Array.from(text, (char) => char.codePointAt(0) ?? 0));
      return compareTuples(x ?? [], y ?? []);
    }
    if (a instanceof Uint8Array && b instanceof Uint8Array) return compareBytes(a, b);
    if (Array.isArray(a) && Array.isArray(b)) return compareTuples(a, b);
    if (isFloat(a) && isFloat(b)) {
      const [x, y] = [places(a.value), places(b.value)];
      for (let i = 0; i < 3; i++) if (x[i] !== y[i]) return (x[i] ?? 0) < (y[i] ?? 0) ? -1 : 1;
    }
    return 0;
  }
  const isFloat = (element: TupleElement): element is ReturnType<typeof float64> =>
    typeof element === "object" && element !== null && "type" in element;

  test("encodeTuple() keeps the order", async () => {
    await fc.assert(
      fc.property(tuple, tuple, (a, b) => {
        expect(sign(compareBytes(encodeTuple(a), encodeTuple(b)))).toBe(sign(compareTuples(a, b)));
      }),
      { seed: 8, numRuns: 1_500 },
    );
  });
  test("encodeTuple() keeps the order of tuples that differ in one element", async () => {
    await fc.assert(
      fc.property(tuple, leaf, leaf, tuple, tuple, (before, a, b, behindA, behindB) => {
        const [x, y] = [
          [...before, a, ...behindA],
          [...before, b, ...behindB],
        ];
        expect(sign(compareBytes(encodeTuple(x), encodeTuple(y)))).toBe(sign(compareTuples(x, y)));
      }),
      { seed: 9, numRuns: 1_000 },
    );
  });
  test("decodeTuple() returns the tuple; an integer becomes a number where that is exact", async () => {
    const normal = (element: TupleElement): TupleElement =>
      typeof element === "bigint" && element >= Number.MIN_SAFE_INTEGER && element <= Number.MAX_SAFE_INTEGER
        ? Number(element)
        : Array.isArray(element)
          ? element.map(normal)
          : element;
    await fc.assert(
      fc.property(tuple, (value) => {
        expect(decodeTuple(encodeTuple(value))).toEqual(value.map(normal));
      }),
      { seed: 10, numRuns: 800 },
    );
  });
  test("TupleSequence.next() gives the same as decodeTuple(), whatever came before", async () => {
    // Few letters, so that neighbours often have a common prefix, which may end at a zero byte in a string.
    const text = fc.string({ unit: fc.constantFrom("a", "\0", "ü"), maxLength: 3 });
    const short = fc.array(fc.oneof({ weight: 4, arbitrary: text }, leaf), { maxLength: 5 });
    await fc.assert(
      fc.property(fc.array(short, { maxLength: 12 }), (tuples) => {
        const sequence = new TupleSequence();
        for (const bytes of tuples.map(encodeTuple)) {
          const tuple = sequence.next(bytes);
          expect(tuple).toEqual(decodeTuple(bytes));
          (tuple as TupleElement[]).reverse(); // a program may do so with its keys
        }
      }),
      { seed: 11, numRuns: 400 },
    );
  });
  test("decodeTuple() rejects what encodeTuple() does not write", async () => {
    const codes = fc.constantFrom(
      0,
      1,
      2,
      4,
      5,
      0x10,
      0x17,
      0x18,
      0x19,
      0x1a,
      0x20,
      0x21,
      0x28,
      0x30,
      0x38,
      0x40,
      0x61,
      0x80,
      0xff,
    );
    let read = 0;
    await fc.assert(
      fc.property(fc.array(codes, { maxLength: 12 }), (list) => {
        const bytes = Uint8Array.from(list);
        let value: Tuple;
        try {
          value = decodeTuple(bytes);
        } catch (error) {
          expect(error).toBeInstanceOf(BytesError);
          return;
        }
        read++;
        expect([...encodeTuple(value)]).toEqual(list);
      }),
      { seed: 11, numRuns: 3_000 },
    );
    expect(read).toBeGreaterThan(100);
  });
  test("decodeTuple() rejects tuples that were cut off, and bytes that are almost a tuple", () => {
    const whole = encodeTuple([[1, "a\0b"], float64(1.5), -70_000, Uint8Array.of(7, 0, 7)]);
    const ends = new Set<number>();
    for (let length = 0; length < whole.length; length++) {
      try {
        expect([...encodeTuple(decodeTuple(whole.subarray(0, length)))]).toEqual([...whole.subarray(0, length)]);
        ends.add(length);
      } catch (error) {
        expect(error).toBeInstanceOf(BytesError);
      }
    }
    // the empty tuple, after each of the first three elements, and at the zero byte in the last one
    expect(ends.size).toBe(5);
    expect(() => decodeTuple(Uint8Array.of(0x1a, 0, 1))).toThrow("leading zero");
    expect(() => decodeTuple(Uint8Array.of(0x16, 0xff, 1))).toThrow("leading zero");
    expect(() => decodeTuple(Uint8Array.of(0x30, 0xc0, 0x80, 0))).toThrow("UTF-8");
    expect(() => decodeTuple(Uint8Array.of(0x28, 0xff, 0xf8, 0, 0, 0, 0, 0, 1))).toThrow("another encoding");
    expect(() => decodeTuple(new Uint8Array(65).fill(0x40))).toThrow("too deep");
  });
  test("tupleRange() contains the tuples that begin with the prefix and no others", async () => {
    await fc.assert(
      fc.property(tuple, tuple, fc.boolean(), (prefix, rest, joined) => {
        const whole = joined ? [...prefix, ...rest] : rest;
        const begins = whole.length >= prefix.length && compareTuples(whole.slice(0, prefix.length), prefix) === 0;
        expect(containsKey(tupleRange(prefix), encodeTuple(whole))).toBe(begins);
      }),
      { seed: 12, numRuns: 800, examples: [[["a"], ["a\0b"], false]] },
    );
  });
  test.each([
    ["a fraction", [1.5], "use float64()"],
    ["a number beyond 2^53", [2 ** 53], "use float64()"],
    ["not a number", [Number.NaN], "use float64()"],
    ["an integer beyond 64 bits", [2n ** 64n], "64 bits"],
    ["half a surrogate pair", ["\ud800"], "surrogate"],
  ])("encodeTuple() rejects %s", (_, value, message) => {
    expect(() => encodeTuple(value)).toThrow(message);
  });
  test("encodeTuple() and decodeTuple() allow the same depth of nesting", () => {
    const nested = (depth: number): Tuple => (depth === 0 ? [] : [nested(depth - 1)]);
    expect(decodeTuple(encodeTuple(nested(64)))).toEqual(nested(64));
    expect(() => encodeTuple(nested(65))).toThrow("deep");
  });
});
