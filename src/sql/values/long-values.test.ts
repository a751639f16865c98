/** long-value/same-result, with pieces of a few bytes. */
import { describe, expect, test } from "vitest";
import { ByteWriter, concatBytes, utf8 } from "../../base/bytes.ts";
import { runToEnd } from "../../base/slices.ts";
import { Budget } from "../budget/budget.ts";
import { SqlError } from "../sql-error.ts";
import { domainType } from "./domain-type.ts";
import { jsonSteps, parseJson } from "./json-parser.ts";
import { readSteps } from "./long-input.ts";
import { binaryPieces, textPieces } from "./long-output.ts";
import type { SqlType } from "./sql-type.ts";
import { decodeSteps, encodeSteps } from "./stored-steps.ts";
import { writeStored } from "./stored-value.ts";
import { testEnvironment } from "./testing/test-environment.ts";
import { builtinTypes } from "./type-registry.ts";

const environment = testEnvironment();
const typeOf = (oid: number): SqlType => builtinTypes.byOid(oid) as SqlType; // they are built in
const [TEXT, BYTEA, JSON_TEXT, JSONB, TEXTS, INTEGERS, BYTEAS, JSONBS] = [25, 17, 114, 3802, 1009, 1007, 1001, 3807];
const DOCUMENT = String.raw` {"b": [1, 2.50, [], {}, null, [true, "é😀\n\"x"]], "": {"a": "\u00e9 long string"}, "b2": ""} `;

describe.each([1, 2, 5])("in pieces of %i", (size) => {
  test.each([
    [TEXT, "aé€😀 \\ b"],
    [BYTEA, "\\x00ff 10\nAb5c"],
    [BYTEA, "a\\\\\\001é"],
    [JSON_TEXT, DOCUMENT],
    [JSONB, DOCUMENT],
    [JSONB, "null"],
    [TEXTS, String.raw`{"NULL",NULL,"",null and more,"a\"😀\\",plain😀text}`],
    [TEXTS, "{}"],
    [INTEGERS, "[0:1][1:2][-1:-1]={{{1},{NULL}},{{3},{400000}}}"],
    [BYTEAS, String.raw`{"\\x0102030405060708",NULL}`],
    [JSONBS, String.raw`{"[1, \"abcdefg\"]",2}`],
  ])("%i %s", (oid, text) => {
    const type = typeOf(oid);
    const value = type.parse(text, -1, environment);
    const [output, binary] = [type.textOf(value, environment), type.binaryOf(value, environment)];
    const stored = new ByteWriter();
    writeStored(stored, value, type, builtinTypes);
    const pieces = [...binaryPieces(value, type, environment, size)];
    expect([...textPieces(value, type, environment, size)].join("")).toBe(output);
    expect(concatBytes(pieces.map((piece) => (typeof piece === "string" ? utf8(piece) : piece)))).toEqual(binary);
    expect(runToEnd(encodeSteps(value, type, environment, size))).toEqual(stored.finish());
    for (const steps of [
      readSteps(utf8(text), { type, isBinary: false }, environment, size),
      readSteps(binary, { type, isBinary: true }, environment, size),
      decodeSteps(stored.finish(), type, environment, size),
    ])
      expect(type.textOf(runToEnd(steps), environment)).toBe(output);
  });

  test.each([
    [BYTEA, "\\x001"],
    [BYTEA, "\\x0 0"],
    [BYTEA, "\\x00zz"],
    [JSON_TEXT, '{"a": [1, 2}'],
    [JSONB, '["\\u0000"] '],
    [JSONB, "[1] 2"],
    [INTEGERS, "{1,2,x}"],
    [TEXTS, "{a,{b}}"],
  ])("the error for %i %s", (oid, text) => {
    const errorOf = (read: () => unknown): string => {
      try {
        return `no error: ${String(read())}`;
      } catch (error) {
        return error instanceof SqlError ? error.sqlState : String(error);
      }
    };
    const type = typeOf(oid);
    const found = errorOf(() => runToEnd(readSteps(utf8(text), { type, isBinary: false }, environment, size)));
    expect(found).toMatch(/^22/);
    expect(found).toBe(errorOf(() => type.parse(text, -1, environment)));
  });

  test("a domain has the modifier and the syntax of its base type", () => {
    const identity = { oid: 20_000, arrayOid: 20_001, name: "json", schema: "public" };
    const read = (bytes: Uint8Array, type: SqlType, isBinary = false): unknown =>
      runToEnd(readSteps(bytes, { type, isBinary }, environment, size));
    const varchars = typeOf(1015);
    const codes = domainType(identity, varchars, 4 + 3);
    const binary = varchars.binaryOf(varchars.parse("{abcdef}", -1, environment), environment);
    expect(() => read(utf8("{abcdef}"), codes)).toThrow("value too long");
    expect(() => read(binary, codes, true)).toThrow("value too long");
    expect(read(utf8("no JSON"), domainType(identity, typeOf(TEXT), -1))).toBe("no JSON");
    const document = domainType({ ...identity, name: "document" }, typeOf(JSON_TEXT), -1);
    expect(() => read(utf8("no JSON"), document)).toThrow("invalid input syntax");
  });

  test("JSON is parsed correctly if the watchdog restarts each piece", () => {
    class Restarting extends Budget {
      override watched<T>(_: number, compute: () => T): T {
        compute();
        return compute();
      }
    }
    expect(runToEnd(jsonSteps(DOCUMENT, "jsonb", new Restarting(), size))).toEqual(parseJson(DOCUMENT));
  });
});
