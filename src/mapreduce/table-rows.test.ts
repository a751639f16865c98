import { expect, test } from "vitest";
import { fromUtf8 } from "../base/bytes.ts";
import { Arena } from "./engine/arena.ts";
import { tableRows } from "./table-rows.ts";

function lineOf(key: unknown, value?: unknown): string {
  const out = new Arena();
  tableRows(["a", "Größe", "c"]).write(out, key, value);
  return fromUtf8(out.bytes.subarray(0, out.length)).trimEnd();
}

test("tableRows() assigns fields by position, and the members of objects by name", () => {
  expect(lineOf("x", 1)).toBe('{"a":"x","Größe":1}');
  expect(lineOf(["x", null], [[2n ** 53n + 1n, Number.NaN]])).toBe(
    '{"a":"x","Größe":null,"c":[9007199254740993,"NaN"]}',
  );
  expect(lineOf(null, { größe: Uint8Array.of(255), c: undefined })).toBe('{"Größe":"\\\\xff"}');
  expect(lineOf({ c: { k: 1 } }, null)).toBe('{"c":{"k":1}}');
  expect(lineOf("x", null)).toBe('{"a":"x","Größe":null}');
  expect(lineOf([1, 2, 3], null)).toBe('{"a":1,"Größe":2,"c":3}');
});

test("tableRows() keeps bytes and all floats at any depth", () => {
  expect(lineOf(-0, [[-0, 0]])).toBe('{"a":-0,"Größe":[-0,0]}');
  const nested = { b: Uint8Array.of(0, 255), l: [{ f: Number.NaN }], ["__proto__"]: 1, at: new Date(0) };
  expect(lineOf(null, { c: nested })).toBe(
    '{"c":{"b":"\\\\x00ff","l":[{"f":"NaN"}],"__proto__":1,"at":"1970-01-01T00:00:00.000Z"}}',
  );
  const cycle: Record<string, unknown> = {};
  cycle["self"] = cycle;
  expect(() => lineOf(null, { c: cycle })).toThrow("circular");
});

test("tableRows() rejects a record of which a part would be lost", () => {
  expect(() => lineOf([1, 2], [3, 4])).toThrow("more than 3 fields. The columns of the table are a, Größe, c");
  for (const value of [3, [3, 4], null]) expect(() => lineOf(null, value)).toThrow("its key is null");
  expect([lineOf([null], 3), lineOf(null, [1, 2, 3])]).toEqual(['{"a":null,"Größe":3}', '{"a":1,"Größe":2,"c":3}']);
  expect(() => lineOf("x", { d: 1 })).toThrow("there is no column d");
  expect(() => lineOf("x", { a: 1 })).toThrow("two values for the column a");
});
