/** The order and the round trip of keys, against plain comparisons of the values. */
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { compareBytes } from "../base/bytes.ts";
import { bytes, type Codec, desc, f64, json, jsonText, type KeyCodec, prefixEnd, str, tuple, u32 } from "./codecs.ts";
import { Arena, ArenaCursor } from "./engine/arena.ts";

function encode<T>(codec: Codec<T>, value: T, isLast = true): Uint8Array {
  const out = new Arena(1); // grows at each step
  codec.write(out, value, isLast);
  return out.bytes.slice(0, out.length);
}

function decode<T>(codec: Codec<T>, encoded: Uint8Array, isLast = true): T {
  const cursor = new ArenaCursor(encoded);
  const value = codec.read(cursor, isLast);
  expect(cursor.at).toBe(encoded.length);
  return value;
}

const byCodePoint = (a: string, b: string): number =>
  compareBytes(new TextEncoder().encode(a), new TextEncoder().encode(b));
const number = (a: number, b: number): number =>
  a === b ? 0 : Number.isNaN(a) ? (Number.isNaN(b) ? 0 : 1) : a < b || Number.isNaN(b) ? -1 : 1;
const text = fc.string({ unit: fc.constantFrom("\0", "\u0001", "a", "b", "ÿ", "\u{1f600}"), maxLength: 40 });

test.each([
  ["str", str, text, byCodePoint],
  ["u32", u32, fc.nat({ max: 2 ** 32 - 1 }), number],
  ["f64", f64, fc.double(), number],
  ["bytes", bytes, fc.uint8Array({ max: 2, maxLength: 5 }), compareBytes],
] as readonly [string, KeyCodec<unknown>, fc.Arbitrary<unknown>, (a: unknown, b: unknown) => number][])(
  "job-codec/key-order %s keeps the order, alone and within a tuple, and can be read again",
  async (_, codec, values, compare) => {
    const pair = tuple(codec, u32);
    const down = tuple(desc(codec), codec);
    await fc.assert(
      fc.property(values, values, (a, b) => {
        const expected = Math.sign(compare(a, b));
        expect(Math.sign(compareBytes(encode(codec, a), encode(codec, b)))).toBe(expected);
        expect(Math.sign(compareBytes(encode(pair, [a, 7]), encode(pair, [b, 7])))).toBe(expected);
        expect(Math.sign(compareBytes(encode(down, [a, a]), encode(down, [b, b])))).toBe(-expected + 0);
        expect(compare(decode(codec, encode(codec, a)), a)).toBe(0);
        expect(compare(decode(down, encode(down, [a, b]))[0], a)).toBe(0);
        expect(compare(decode(down, encode(down, [a, b]))[1], b)).toBe(0);
      }),
    );
  },
);

test("job-codec/canonical-keys −0 and 0 are one key", () => {
  expect(encode(f64, -0)).toEqual(encode(f64, 0));
});

test("json() preserves bigints if the application has given them a toJSON", () => {
  Reflect.set(BigInt.prototype, "toJSON", function (this: bigint) {
    return String(this);
  });
  onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, "toJSON"));
  for (const value of [1n, { sum: [2n, "3"] }, { sum: "4" }])
    expect(decode(json(), encode(json(), value))).toEqual(value);
  expect(jsonText({ sum: 2n })).toBe('{"sum":2}');
});

test("a tuple is cut behind its first elements", () => {
  const key = tuple(str, desc(u32), str);
  const encoded = encode(key, ["a\0b", 7, "rest"]);
  const end = prefixEnd(key, 2, new ArenaCursor(encoded));
  expect(encoded.subarray(0, end)).toEqual(encode(tuple(str, desc(u32), str), ["a\0b", 7, ""]));
});

test("what has no encoding is rejected", () => {
  expect(() => encode(u32, -1)).toThrow(RangeError);
  expect(() => encode(u32, 1.5)).toThrow(RangeError);
  expect(() => encode(str, "\ud800")).toThrow(/surrogate/);
  expect(() => encode(json(), undefined)).toThrow(/undefined as JSON/);
  expect(() => encode(tuple(str, str), ["a"] as never)).toThrow(/tuple of 1/);
  expect(() => decode(u32, new Uint8Array(3))).toThrow(/another codec/);
});
