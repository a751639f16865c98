/** The encoders that skip values, against those that do not. */
// @slow
import { isUtf8 } from "node:buffer";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ByteWriter, utf8 } from "../../base/bytes.ts";
import { encodeKey, putStoredKey } from "./key-codec.ts";
import { encodeRow, RowBuilder } from "./row-codec.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import { DECLINED, textConverter } from "./stored-text.ts";
import { writeStored } from "./stored-value.ts";
import { arbitraryValues } from "./testing/arbitrary-values.ts";
import { testEnvironment } from "./testing/test-environment.ts";
import { builtinTypes } from "./type-registry.ts";

const runs = { numRuns: process.env["ALTHING_LONG"] === "1" ? 20_000 : 150 };

function typeOf(name: string): SqlType {
  const type = builtinTypes.byName(name);
  if (type === undefined) throw new Error(`no type ${name}`);
  return type;
}

function stored(value: SqlValue, type: SqlType): Uint8Array {
  const out = new ByteWriter();
  writeStored(out, value, type, builtinTypes);
  return out.finish();
}

const TIME = "2024-02-29 23:59:59";
const integers = ["0", "-0", "127", "-129", "32767", "32768", "-32769", "2147483647", "2147483648", "-2147483649"];
const numbers = [
  ...integers,
  "0.00",
  "-1.5",
  "999.99",
  "1000.1",
  "1.",
  "0.125",
  "999999999999999",
  "12345678901234.56",
];
const stamps = [TIME, `${TIME}.5`, `${TIME}.123456`, "1750-01-01 00:00:00", "2250-12-31 23:59:59.999999"];

/** Texts that are valid or nearly so. Each is also tried with one character replaced, inserted or removed. */
test.each([
  ["bool", [], ["t", "f"]],
  ["int2", [], integers],
  ["int4", [], integers],
  ["int8", [], [...integers, "-999999999999999", "9007199254740993"]],
  ["float8", [], [...numbers, "0.1", "-0.0", "0.00000000000003"]],
  ["numeric", [], numbers],
  ["numeric", ["5", "2"], numbers],
  ["numeric", ["30", "3"], numbers],
  ["text", [], ["", "a".repeat(50)]],
  ["varchar", ["3"], ["", "abc", "abc ", "äöü"]],
  ["bpchar", ["3"], ["", "a", "abc", "abc ", "ä", "äöü"]],
  ["bpchar", [], ["a "]],
  ["uuid", [], ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]],
  ["date", [], ["2000-01-01", "2023-02-28", "2024-02-29", "1999-12-31"]],
  ["timestamp", [], [...stamps, "2000-01-01 00:00:01"]],
  ["timestamp", ["1"], stamps],
  ["timestamptz", [], stamps.flatMap((stamp) => [`${stamp}+00`, `${stamp}-15`])],
])("stored-text/same-bytes: %s%j", async (name, modifiers, samples) => {
  const [type, environment] = [typeOf(name), testEnvironment()];
  const typmod = modifiers.length === 0 ? -1 : (type.typmodOf?.(modifiers) ?? -1);
  const converts = (text: string): boolean => {
    const [line, out] = [utf8(`-${text}-5`), new Uint8Array(100)];
    const end = textConverter(type, typmod)?.(line, 1, line.length - 2, out, 3) ?? DECLINED;
    if (end !== DECLINED)
      expect(out.subarray(3, end), text).toEqual(stored(type.parse(text, typmod, environment), type));
    return end !== DECLINED;
  };
  expect(samples.filter(converts)).not.toEqual([]);
  const edit = fc.tuple(fc.nat(40), fc.nat(1), fc.constantFrom("", ..."01369.-+: eAé€".split(""), "😀"));
  await fc.assert(
    fc.property(fc.constantFrom(...samples), edit, (text, [position, removed, added]) => {
      const at = position % (text.length + 1);
      converts(text.slice(0, at) + added + text.slice(at + removed));
    }),
    runs,
  );
});

test("stored-text/same-bytes: text is accepted exactly if it is valid UTF-8", () => {
  const convert = textConverter(typeOf("text"), -1);
  const edges = [0x41, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc2, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];
  const [out, wrong] = [new Uint8Array(32), [] as string[]];
  const check = (bytes: readonly number[]): void => {
    const text = Uint8Array.from([...bytes, 0x80]); // the last byte is outside of the field
    const isAccepted = convert?.(text, 0, bytes.length, out, 0) !== DECLINED;
    if (isAccepted !== isUtf8(text.subarray(0, -1))) wrong.push(bytes.join());
    for (const byte of bytes.length < 4 ? edges : []) check([...bytes, byte]);
  };
  check([]);
  expect(wrong).toEqual([]);
});

test("stored-text/same-bytes: a uuid with a byte above ASCII is declined", () => {
  const text = utf8("é000000-0000-0000-0000-000000000000");
  expect(textConverter(typeOf("uuid"), -1)?.(text, 0, 36, new Uint8Array(64), 0)).toBe(DECLINED);
});

test.each(["int4", "oid", "time", "int8", "text", "bpchar", "uuid"])(
  "putStoredKey equals encodeKey for %s",
  async (name) => {
    const type = typeOf(name);
    let count = 0;
    await fc.assert(
      fc.property(arbitraryValues[name] ?? fc.constant(null), fc.boolean(), (value, isDescending) => {
        const [column, row, out] = [
          { type, isDescending, areNullsFirst: false },
          stored(value, type),
          new Uint8Array(99),
        ];
        const end = putStoredKey(column, Uint8Array.from([9, ...row, 9]), 1, 1 + row.length, out, 2);
        if (end >= 0) expect(out.subarray(2, end)).toEqual(encodeKey([value], [column], builtinTypes));
        count += Number(end >= 0);
      }),
      runs,
    );
    expect(count).toBeGreaterThan(0);
  },
);

test.each([1, 254])("RowBuilder equals encodeRow, with ids from %i", async (first) => {
  const columns = [0, 1, 2].map((i) => ({ id: first + i, type: typeOf("text"), missing: null }));
  const builder = new RowBuilder(columns, 1_000);
  const lengths = fc.array(fc.option(fc.constantFrom(0, 1, 127, 128)), { minLength: 3, maxLength: 3 });
  await fc.assert(
    fc.property(lengths, (row) => {
      const values = row.map((length, i) => (length === null ? null : String(i).repeat(length)));
      let at = builder.begin(values.filter((value) => value !== null).length);
      for (const [i, value] of values.entries()) {
        builder.bytes.set(utf8(value ?? ""), at);
        builder.ends[i] = value === null ? -1 : (at += value.length);
      }
      expect(builder.bytes.subarray(0, builder.finish(at))).toEqual(encodeRow(values, columns, builtinTypes));
    }),
    runs,
  );
});
