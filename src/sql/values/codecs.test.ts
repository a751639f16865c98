/** Keys sort as values do, and rows return what they got. Over values of all types. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { encodeKey, type KeyColumn } from "./key-codec.ts";
import { encodeRow, RowReader, type StoredColumn } from "./row-codec.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import { arbitraryValues } from "./testing/arbitrary-values.ts";
import { testEnvironment } from "./testing/test-environment.ts";
import { builtinTypes } from "./type-registry.ts";

const types = Object.keys(arbitraryValues).map((name): readonly [string, SqlType] => {
  const type = builtinTypes.byName(name);
  if (type === undefined) throw new Error(`no type ${name}`);
  return [name, type];
});
const valuesOf = (name: string): fc.Arbitrary<SqlValue> => arbitraryValues[name] ?? fc.constant(null);

describe("encodeKey()", () => {
  const order = (a: SqlValue, b: SqlValue, { type, isDescending, areNullsFirst }: KeyColumn): number => {
    if (a === null || b === null) return a === b ? 0 : (a === null) === areNullsFirst ? -1 : 1;
    return Math.sign(type.compare(a, b)) * (isDescending ? -1 : 1);
  };
  const next = { type: builtinTypes.byOid(25) as SqlType, isDescending: false, areNullsFirst: false };

  it.each(types)(
    "sql-key/byte-order, sql-key/canonical: sorts %s as compare() does, with another column behind it",
    async (name, type) => {
      const value = fc.option(valuesOf(name), { freq: 20 });
      await fc.assert(
        fc.property(
          value,
          value,
          fc.boolean(),
          fc.boolean(),
          fc.constantFrom("", "a", null),
          (a, b, isDescending, areNullsFirst, tail) => {
            const columns = [{ type, isDescending, areNullsFirst }, next];
            const keys = [a, b].map((first, i) => encodeKey([first, i === 0 ? tail : "b"], columns, builtinTypes));
            const [left = new Uint8Array(), right = new Uint8Array()] = keys;
            const first = order(a, b, { type, isDescending, areNullsFirst });
            const wanted = first === 0 ? (tail === null ? 1 : -1) : first;
            expect(Math.sign(compareBytes(left, right))).toBe(wanted);
          },
        ),
        { numRuns: 300 },
      );
    },
  );
});

describe("compare(), keyOf()", () => {
  it.each(types)("agree on which values of %s are equal", async (name, type) => {
    await fc.assert(
      fc.property(valuesOf(name), valuesOf(name), (a, b) => {
        const keys = new Set([type.keyOf(a), type.keyOf(b)]);
        expect(keys.size === 1).toBe(type.compare(a, b) === 0);
      }),
      { numRuns: 200 },
    );
  });
});

describe("binaryOf(), readBinary(), textOf(), parse()", () => {
  const environment = testEnvironment();
  it.each(types)("give each value of %s back", async (name, type) => {
    await fc.assert(
      fc.property(valuesOf(name), (value) => {
        const isReadable =
          !(typeof value === "string" && value.includes("\0")) &&
          !String(type.textOf(value, environment)).includes("\\u0000");
        if (!isReadable) return;
        const back = type.readBinary(type.binaryOf(value, environment).slice(), -1, environment);
        expect(type.textOf(back, environment)).toBe(type.textOf(value, environment));
        expect(type.compare(type.parse(type.textOf(value, environment), -1, environment), value)).toBe(0);
      }),
      { numRuns: 100 },
    );
  });

  const byte = fc.oneof(fc.constantFrom(0, 1, 0x40, 0x7f, 0x80, 0xff), fc.nat(255));
  const changes = fc.array(fc.tuple(fc.nat(200), byte), { minLength: 1, maxLength: 3 });
  it.each(types)("accept changed bytes of %s only if the value can be dumped and restored", async (name, type) => {
    await fc.assert(
      fc.property(valuesOf(name), changes, (value, changed) => {
        const bytes = type.binaryOf(value, environment).slice();
        for (const [at, to] of changed) bytes[at % bytes.length] = to;
        let read: SqlValue;
        try {
          read = type.readBinary(bytes, -1, environment);
        } catch (error) {
          expect(error).toBeInstanceOf(SqlError);
          return;
        }
        expect(type.compare(type.parse(type.textOf(read, environment), -1, environment), read)).toBe(0);
      }),
      { numRuns: 500 },
    );
  });

  const read = (name: string, hex: string): string => {
    const type = builtinTypes.byName(name) as SqlType;
    return type.textOf(type.readBinary(Buffer.from(hex.replaceAll(" ", ""), "hex"), -1, environment), environment);
  };
  it.each([
    ["name", "61".repeat(64), "identifier too long"],
    ["int2vector", "00000001 00000001 00000015 00000001 00000000 ffffffff", "invalid int2vector data"],
    ["int2vector", "00000001 00000000 00000015 00000001 00000001 00000002 0007", "invalid int2vector data"],
    ["tsvector", "00000001 6100 0001 0000", "invalid tsvector"],
    ["tsquery", "00000003 02044001 0100006200 0100006100", "distance in phrase operator"],
    ["_int2", "00000001 00000000 00000017 00000001 00000001 00000002 0007", "wrong element type"],
  ])("reject %s %s", (name, hex, message) => expect(() => read(name, hex)).toThrow(message));

  it.each([
    ["int2vector", "00000001 00000000 00000015 00000001 00000000 00000002 0007", "7"],
    ["tsvector", "00000002 6100 0001 0002 6100 0001 0001", "'a':1,2"],
    ["_int2", "00000001 00000000 00010000 00000001 00000001 00000002 0007", "{7}"], // a domain of another database
  ])("accept %s %s", (name, hex, text) => expect(read(name, hex)).toBe(text));
});

describe("RowReader", () => {
  it("returns each column alone, in any order", async () => {
    const row = fc.tuple(...types.map(([name]) => fc.option(valuesOf(name), { freq: 4 })));
    await fc.assert(
      fc.property(fc.array(row, { minLength: 1, maxLength: 3 }), fc.constantFrom(1, 7, 300), (rows, step) => {
        const columns = types.map(([, type], i): StoredColumn => ({ id: 1 + i * step, type, missing: null }));
        const reader = new RowReader(columns, builtinTypes);
        for (const values of rows) {
          reader.open(encodeRow(values, columns, builtinTypes));
          for (const [i, value] of [...values.entries()].reverse()) expect(reader.value(i)).toEqual(value);
        }
      }),
      { numRuns: 100 },
    );
  });

  it("reads rows from before a column was added, and skips one that was dropped", () => {
    const [int4, text] = [builtinTypes.byOid(23) as SqlType, builtinTypes.byOid(25) as SqlType];
    const old = [1, 2, 3].map((id): StoredColumn => ({ id, type: id === 2 ? text : int4, missing: null }));
    const bytes = encodeRow([7, "gone", null], old, builtinTypes);
    const now = [1, 3, 4].map(
      (id): StoredColumn => ({ id, type: id === 4 ? text : int4, missing: id === 4 ? "new" : null }),
    );
    expect(new RowReader(now, builtinTypes).open(bytes).values()).toEqual([7, null, "new"]);
    expect(new RowReader(now, builtinTypes).open(encodeRow([1, 2, null], now, builtinTypes)).values()).toEqual([
      1,
      2,
      null,
    ]);
  });
});
