/** Inference and decoding, with files in memory. Statements are in `server/sql-file-columns.test.ts`. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { fileOf } from "../../formats/testing/parquet-files.ts";
import { typesOfText } from "../../formats/text/column-types.ts";
import { nodeCompression } from "../../host/node-compression.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { fileRows, type ReadOptions } from "./file-rows.ts";
import { inferColumns } from "./infer-columns.ts";
import { type FileContext, type FileFormat, fileContext, type SqlBuckets } from "./sql-buckets.ts";

const URL = "s3://lake/a";

const typeNamed = (name: string): SqlType => builtinTypes.byName(name) ?? expect.unreachable(name);

function contextOf(bytes: Uint8Array): FileContext {
  const buckets: SqlBuckets = {
    compression: nodeCompression,
    find: () => expect.unreachable(),
    write: () => expect.unreachable(),
    stat: (path) => Promise.resolve({ path, size: bytes.length, etag: "1" }),
    read: (_, from, to) => Promise.resolve(bytes.subarray(from, to)),
    async *contents() {
      yield await Promise.resolve(bytes);
    },
  };
  return fileContext(buckets, testEnvironment(), () => undefined);
}

async function rowsOf(context: FileContext, options: ReadOptions, type: SqlType): Promise<readonly SqlRow[]> {
  const all: SqlRow[] = [];
  for await (const { rows } of fileRows(context, URL, options, [{ name: "v", type, typmod: -1 }], [true]))
    all.push(...rows);
  return all;
}

/** Infers the type of a column with these CSV fields or JSON values, and reads them with it. */
async function inferredType(format: FileFormat, texts: readonly string[]): Promise<string> {
  const lines = format === "csv" ? ["v", ...texts] : texts.map((text) => `{"v":${text}}`);
  const context = contextOf(utf8(lines.join("\n")));
  const options = { format, header: true, delimiter: ",", isExact: true };
  const name = (await inferColumns(context, URL, options)).columns.get("v") ?? "";
  // text-file/no-silent-text: a few values that have no type do not change that of a CSV column.
  const hasMisfit = format === "csv" && name !== "text" && texts.some((text) => typesOfText(text).length === 0);
  const rows = rowsOf(context, options, typeNamed(name));
  if (hasMisfit) await rows.catch((error: unknown) => expect((error as SqlError).code).toMatch(/^22/));
  else expect(await rows).toHaveLength(texts.length);
  return name;
}

test.each([
  ["csv", "float8", ["9007199254740992", "1.5"]],
  ["csv", "int8", ["9007199254740993", "1"]],
  ["csv", "numeric", ["9007199254740993", "1", "1.5"]],
  ["json", "numeric", ["1.5", "9007199254740993"]],
  ["csv", "numeric", ["9007199254740993.0"]],
  ["csv", "numeric", ["99999999999999.99", "1.5"]],
  ["json", "numeric", ["9.007199254740993e15"]],
  ["csv", "numeric", ["1.2345678e-320"]],
  ["csv", "float8", ["0.10000000000000001", "4.9e-324", "1e23", "0.000000000000000000", "1.50000000000000000"]],
  ["csv", "float8", ["8.0000152587890625", "10.000015258789062", "10.000015258789063"]], // a tie, rounded both ways
  ["csv", "numeric", ["1e400"]],
  ["json", "numeric", ["1e-400", "1.5"]],
  ["csv", "date", ["2024-02-29"]],
  ["csv", "text", ["2024-02-30", "2024-01-01"]],
  ["csv", "text", ["2024-01-01 25:00"]],
  ["json", "text", ['"2024-01-01"', '"2024-01-01T10:00+99"']],
  ["json", "timestamp", ['"2024\\u002d01-01"', '"2024-01-01T10:00"']],
] as const)("inferColumns() of %s chooses %s for %j", async (format, type, texts) => {
  expect(await inferredType(format, texts)).toBe(type);
});

const numbers = fc.oneof(
  fc.stringMatching(/^-?(0|[1-9]\d{0,21})(\.0|\.\d{1,20})?(e[+-]?\d{1,3})?$/, { size: "max" }),
  fc.bigInt(-(2n ** 64n), 2n ** 64n).map(String),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(String),
);
const times = fc.stringMatching(
  /^(1900|2023|2024|9999)-(02|04|12)-(01|29|30|31)([T ](00|23|24|25):(00|59|60)(:(00|59|60|61)(\.9{1,9}|\.\d{110})?)?(Z|[+-](02|15|16)(:?(30|60))?)?)?$/,
);
const words = fc.constantFrom("t", "FALSE", "true", "007", ".5", "1.", "x");
const quoted = (texts: fc.Arbitrary<string>): fc.Arbitrary<string> => texts.map((text) => `"${text}"`);

test.each([
  ["csv", [numbers, times, words]],
  ["json", [numbers, quoted(times), quoted(words), fc.constantFrom("true", "null", "[1]", "{}")]],
] as const)(
  "the type that inferColumns() chooses for %s accepts every sampled value of a type",
  async (format, kinds) => {
    const columns = [...kinds, fc.oneof(...kinds)].map((kind) => fc.array(kind, { minLength: 1, maxLength: 3 }));
    const property = fc.property(fc.oneof(...columns), async (texts) => {
      await inferredType(format, texts);
    });
    await fc.assert(property, { numRuns: 2_000 });
  },
);

test.each(["csv", "json"] as const)("an inferred float8 of %s keeps every digit of an amount", async (format) => {
  const amounts = fc.stringMatching(/^-?[1-9]\d{11,14}\.\d[1-9]$/, { size: "max" });
  const property = fc.property(amounts, async (text) => {
    if ((await inferredType(format, [text])) !== "float8") return;
    expect([Number(text).toFixed(2), String(Number(text))].includes(text) || isTie(text)).toBe(true);
  });
  await fc.assert(property, { numRuns: 500 });
});

/** Whether the nearest float is exactly half a cent from the amount. */
const isTie = (amount: string): boolean => Number(amount).toFixed(10) === `${amount}50000000`;

test("inferColumns() chooses float8 for the usual texts of any float8", async () => {
  const property = fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), async (value) => {
    expect(await inferredType("csv", [value.toExponential(), value.toExponential(16)])).toBe("float8");
  });
  await fc.assert(property, { numRuns: 500 });
});

const inZone = (zone: string): string => `2026-01-01 10:00${zone}`;

test.each([
  ["bool", ["T", "false"], ["N", "1", "on", "tr"]],
  ["time", ["10:00", "10:00:00.5", "3:04 PM"], ["2026-01-01 10:00", "10:00+02", "now"]],
  ["time", ["10:30:15.", "9:5"], ["10:30.5"]], // read as 00:10:30.5
  ["timetz", ["10:00+02", "10:00"], ["2026-01-01 10:00+02", "now"]],
  ["timetz", ["10:00Z", "3:04 PM UTC"], ["10:00 GMT+2", "10:00 IST", "10:30.5+02"]],
  ["timestamp", ["2026-01-01T103015.5", "2026-01-01 10:30:15.5"], ["2026-01-01 10:30.5"]],
  [
    "timestamptz",
    ["Z", " UTC", " gmt", " -0500", "+00:17:30 BC", " PM +02", " Asia/Kolkata", " Etc/GMT+2"].map(inZone),
    [" GMT+2", " UTC+05:30", " xyz+3", " IST", " CST", ".5Z"].map(inZone),
  ],
  [
    "timestamptz",
    [" America/Port-au-Prince", " America/Argentina/Buenos_Aires", " Etc/GMT-14", " Etc/GMT0"].map(inZone),
    [" Europe/Berlin+02", " Etc/UTC-2", " no/where3", " Etc/GMT2", " Etc/GMT+13"].map(inZone), // POSIX zones
  ],
  ["timestamp", ["2026-01-01T1030"], ["2026-01-01T1030.5"]], // 10:30:30 in ISO 8601, but read as 10:30:00.5
])("the option exact for %s accepts %j, and rejects %j", async (name, accepted, rejected) => {
  const read = (text: string, isExact: boolean): Promise<unknown> =>
    rowsOf(contextOf(utf8(`v\n${text}\n`)), { format: "csv", isExact }, typeNamed(name));
  for (const text of accepted) expect(await read(text, true)).toEqual(await read(text, false));
  for (const text of rejected) await expect(read(text, true)).rejects.toMatchObject({ code: "22018" });
});

test.each([
  ["csv", utf8("v\nx\n")],
  ["parquet", fileOf([{ name: "v", type: { type: "string" } }], [["x"]])],
] as const)("fileRows() of %s suggests another type only if a value does not fit", async (format, bytes) => {
  const failure = (state: string): Promise<unknown> => {
    const parse = (): never => {
      throw new SqlError(state, "failed");
    };
    return rowsOf(contextOf(bytes), { format }, { ...typeNamed("int4"), parse }).catch((error: unknown) => error);
  };
  expect(await failure("22P02")).toMatchObject({ code: "22P02", hint: expect.stringContaining("type") as unknown });
  for (const code of ["57014", "53200"]) expect(await failure(code)).toMatchObject({ code, hint: undefined });
});
