/** Parquet on its own: round trips, statistics, and corrupt and hostile files. Other programs: `parquet-peers.test.ts`. */
// @slow
import { crc32, zstdCompressSync } from "node:zlib";
import * as fc from "fast-check";
import { ByteWriter } from "hyparquet-writer/src/bytewriter.js";
import { serializeTCompactProtocol } from "hyparquet-writer/src/thrift.js";
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { nodeCompression as compression } from "../../host/node-compression.ts";
import { usedBytes } from "../../protocols/testing/used-bytes.ts";
import type { ColumnType } from "../columns.ts";
import { comparisonWith, holds } from "../conditions.ts";
import { FormatError } from "../format-error.ts";
import { sampleColumns as columns, fileOf, opened, rowsOf, sampleRows, samples } from "../testing/parquet-files.ts";
import { type Condition, parquetCodecs } from "./parquet.ts";
import { openParquet } from "./parquet-reader.ts";

const scale = process.env["ALTHING_LONG"] === "1" ? 50 : 1;
const string = { type: "string" } as const;

test.each(parquetCodecs)("every type survives a round trip with %s, in several row groups", async (codec) => {
  const rows = sampleRows(300);
  const bytes = fileOf(columns, rows, { codec, rowGroupBytes: 30_000 });
  const file = await opened(bytes);
  expect(file.columns).toEqual(columns);
  expect(file.rowGroups.length).toBeGreaterThan(2);
  expect(await rowsOf(bytes)).toEqual(rows);
  expect(await rowsOf(fileOf(columns, [], { codec }))).toEqual([]);
});

test.each<readonly [ColumnType, unknown]>([
  [{ type: "int32" }, 2 ** 31],
  [{ type: "int64" }, 1.5],
  [{ type: "int64" }, 2n ** 63n],
  [{ type: "double" }, "1"],
  [{ type: "decimal", precision: 3, scale: 1 }, "0.15"],
  [{ type: "decimal", precision: 3, scale: 1 }, 100],
  [{ type: "date" }, "2026-02-29"],
  [{ type: "timestamp", isUtc: false }, "2026-01-01T00:00:00.0000001"],
  [{ type: "timestamp", isUtc: false }, "294247-01-10T04:00:54.775807"], // its microseconds stand for infinity
  [{ type: "timestamp", isUtc: true }, "290309-12-21T19:59:05.224193Z BC"],
  [{ type: "struct", fields: [{ name: "a", type: string }] }, { b: "x" }],
])("the writer rejects a value that %j would change", (type, value) => {
  expect(() => fileOf([{ name: "ç", type }], [[value]])).toThrow(/^Cannot write .* to the column "ç" of type/);
});

test("a read fetches only the chunks of its columns", async () => {
  const rows = Array.from({ length: 3_000 }, (_, i) => [i, `${i}`.repeat(50)]);
  const bytes = fileOf(
    [
      { name: "n", type: { type: "int32" } },
      { name: "s", type: string },
    ],
    rows,
    { codec: "none" },
  );
  let fetched = 0;
  const read = (from: number, to: number): Promise<Uint8Array> => {
    fetched += to - from;
    return Promise.resolve(bytes.subarray(from, to));
  };
  const file = await openParquet({ path: "f", size: bytes.length, read }, { compression });
  fetched = 0;
  const counts: number[] = [];
  for await (const { rowCount } of file.read(0, ["n"])) counts.push(rowCount);
  expect(counts).toEqual([3_000]);
  expect(fetched).toBeLessThan(13_000);
});

test("parquet/safe-skipping a row group is skipped only if no row matches, for each ordered type", async () => {
  const rows = sampleRows(40);
  const file = await opened(fileOf(columns, rows, { rowGroupBytes: 900 }));
  for (const [i, [type, ...values]] of samples.slice(0, 12).entries()) {
    let skipped = 0;
    for (const operator of ["=", "<", "<=", ">", ">="] as const) {
      for (const value of values as readonly Condition["value"][]) {
        const compare = comparisonWith(type, value);
        for (const [group, { firstRow, rowCount }] of file.rowGroups.entries()) {
          if (file.mayMatch(group, [{ column: `côl.${i}`, operator, value }])) continue;
          skipped++;
          const inGroup = rows.slice(firstRow, firstRow + rowCount).map((row) => row[i]);
          expect(inGroup.filter((one) => holds(operator, compare?.(one) ?? 0))).toEqual([]);
        }
      }
    }
    expect(skipped, type.type).toBeGreaterThan(0);
  }
});

test("a constant that is not a value of the type has no comparison", () => {
  for (const type of [{ type: "uuid" }, { type: "date" }, { type: "time" }] as const)
    expect(comparisonWith(type, "000000000000400080000000000000ff"), type.type).toBeUndefined();
});

// Files by hand. Fields are named by their ids in parquet.thrift.

const byId = <T>(fields: Readonly<Record<string, T>>): Record<string, T> =>
  Object.fromEntries(
    Object.entries(fields).sort(([a], [b]) => new Intl.Collator("en", { numeric: true }).compare(a, b)),
  );

function thrift(fields: Parameters<typeof serializeTCompactProtocol>[1]): Uint8Array {
  const out = new ByteWriter();
  serializeTCompactProtocol(out, byId(fields));
  return out.getBytes();
}

interface HandMade {
  readonly page: Uint8Array;
  readonly count: number;
  readonly rows?: number;
  readonly header?: object;
  readonly chunk?: object;
  readonly element?: object;
  readonly createdBy?: string;
  readonly declaredRows?: number;
}

/** One required INT32 column in one plain page, unless the arguments change that. */
function handMade({
  page,
  count,
  rows = count,
  header,
  chunk,
  element,
  createdBy,
  declaredRows = rows,
}: HandMade): Uint8Array {
  const dataHeader = { field_1: count, field_2: 0, field_3: 3, field_4: 3 };
  const head = thrift({ field_1: 0, field_2: page.length, field_3: page.length, field_5: dataHeader, ...header });
  const meta = { field_4: 0, field_5: count, field_7: head.length + page.length, field_9: 4, ...chunk };
  const footer = thrift({
    field_2: [{ field_4: "root", field_5: 1 }, byId({ field_1: 1, field_3: 0, field_4: "n", ...element })],
    field_3: declaredRows,
    field_4: [{ field_1: [{ field_3: meta }], field_3: rows }],
    field_6: createdBy,
  });
  const length = new Uint8Array(Uint32Array.of(footer.length).buffer);
  return concatBytes([utf8("PAR1"), head, page, footer, length, utf8("PAR1")]);
}

const ints = (...values: readonly number[]): Uint8Array => new Uint8Array(Int32Array.from(values).buffer);
/** Levels: a run of 2^30 times `level`. */
const hugeRun = (level: number): Uint8Array => Uint8Array.of(6, 0, 0, 0, 0x80, 0x80, 0x80, 0x80, 8, level);

test.each([
  ["in the wrong order", { field_5: ints(1), field_6: ints(9) }, {}],
  ["too short", { field_5: Uint8Array.of(1), field_6: Uint8Array.of(1) }, {}],
  ["deprecated, for an unsigned column", { field_1: ints(2), field_2: ints(1) }, { field_6: 13 }],
  ["NaN", { field_5: ints(-1), field_6: ints(0) }, { field_1: 4 }],
])("parquet/safe-skipping bounds that are %s prove nothing", async (_, statistics, element) => {
  const file = await opened(handMade({ page: ints(5), count: 1, element, chunk: { field_12: statistics } }));
  expect(file.mayMatch(0, [{ column: "n", operator: "=", value: 5 }])).toBe(true);
});

test.each([
  ["parquet-cpp version 1.5.1-SNAPSHOT", true],
  ["parquet-cpp-arrow version 3.0.0", true],
  ["parquet-cpp-arrow version 4.0.0", false],
  ["parquet-cpp-arrow version 21.0.0", false],
])("PARQUET-1655 the bounds of a decimal in bytes from %s are ignored: %s", async (createdBy, isIgnored) => {
  // As signed bytes, 200 is less than 1. So the bounds of 200, 1 and 300 are 200 and 300.
  const page = Uint8Array.of(0, 200, 0, 1, 1, 44);
  const chunk = { field_12: { field_5: page.slice(4), field_6: page.slice(0, 2) } };
  const decimal = { field_6: 5, field_7: 0, field_8: 4 };
  const element = { field_1: 7, field_2: 2, ...decimal };
  const conditions = [{ column: "n", operator: "=", value: 1 }] as const;
  const bytes = handMade({ page, count: 3, chunk, element, createdBy });
  expect(await rowsOf(bytes)).toEqual([["200"], ["1"], ["300"]]);
  expect((await opened(bytes)).mayMatch(0, conditions)).toBe(isIgnored);

  const bounds = { field_12: { field_5: ints(5), field_6: ints(5) } };
  const inInteger = handMade({ page: ints(5), count: 1, chunk: bounds, element: decimal, createdBy });
  expect((await opened(inInteger)).mayMatch(0, conditions)).toBe(false);
});

test("parquet/checked-pages a page that fails its checksum is an error that names file, position and next step", async () => {
  const header = { field_4: crc32(ints(1, 2)) | 0 };
  expect(await rowsOf(handMade({ page: ints(1, 2), count: 2, header }))).toEqual([[1], [2]]);
  await expect(rowsOf(handMade({ page: ints(1, 3), count: 2, header }))).rejects.toThrow(
    /^Cannot read données.parquet at byte 4 \(row group 0, column "n", row 0 or later\): the page fails its checksum; .*write it again/,
  );
});

test("parquet/bounded-memory bombs are rejected, or read in small batches", async () => {
  const options = { memoryBytes: 2 ** 20 };
  const tooLarge = "its pages need more than 1 MiB of memory; read fewer columns";
  const zeros = { page: zstdCompressSync(new Uint8Array(2 ** 22)), count: 1, chunk: { field_4: 6 } };
  await expect(rowsOf(handMade({ ...zeros, header: { field_2: 2 ** 22 } }), options)).rejects.toThrow(tooLarge);
  await expect(rowsOf(handMade({ ...zeros, header: { field_2: 4 } }), options)).rejects.toThrow(FormatError);
  const dictionary = { field_1: 2, field_7: { field_1: 2 ** 30 } };
  await expect(rowsOf(handMade({ page: ints(1), count: 1, header: dictionary }), options)).rejects.toThrow(tooLarge);
  const oneRow = { page: concatBytes([hugeRun(1), hugeRun(0)]), count: 2 ** 30, rows: 1, element: { field_3: 2 } };
  await expect(rowsOf(handMade(oneRow), options)).rejects.toThrow(tooLarge);
  const nulls = await opened(handMade({ page: hugeRun(0), count: 2 ** 30, element: { field_3: 1 } }), options);
  const first = await nulls.read(0, ["n"])[Symbol.asyncIterator]().next();
  expect(first.value).toMatchObject({ rowCount: 4_096 });
});

test("errors of the source and of pause are passed on, and not blamed on the file", async () => {
  const error = new Error("cancelled");
  await expect(rowsOf(fileOf(columns, sampleRows(1)), { pause: () => Promise.reject(error) })).rejects.toBe(error);
  const source = { path: "f", size: 99, read: () => Promise.reject(error) };
  await expect(openParquet(source, { compression })).rejects.toBe(error);
});

test("a truncated file is an error, and a changed byte gives rows or an error with a position", async () => {
  const bytes = fileOf(columns, sampleRows(20));
  const position = /^Cannot read données.parquet at byte \d+/;
  for (const length of [0, 4, 11, 12, 500, bytes.length - 1])
    await expect(rowsOf(bytes.subarray(0, length))).rejects.toThrow(position);
  const change = fc.tuple(fc.nat(bytes.length - 1), fc.constantFrom(0, 1, 0x7f, 0x80, 0xff));
  for (const [at, byte] of await fc.sample(fc.noBias(change), { seed: 1, numRuns: 200 * scale })) {
    const error = await rowsOf(bytes.with(at, byte), { memoryBytes: 2 ** 22 }).then(
      () => undefined,
      (caught: unknown) => caught,
    );
    if (error !== undefined) expect(error instanceof FormatError && error.message, `${at}`).toMatch(position);
  }
});

const snappy = (size: number, ...bytes: readonly number[]): Uint8Array =>
  handMade({ page: Uint8Array.of(size, ...bytes), count: size / 4, header: { field_2: size }, chunk: { field_4: 1 } });

test("Snappy has literals and copies of each form, and they stay within the page", async () => {
  const copies = [0x01, 4, 0x0e, 8, 0, 0x0f, 12, 0, 0, 0];
  expect(await rowsOf(snappy(16, 0xfc, 3, 0, 0, 0, 7, 0, 0, 0, ...copies))).toEqual([[7], [7], [7], [7]]);
  for (const bytes of [
    [0xfc, 0xfa, 0xff, 0xff, 0xff, 0], // a literal of −5 bytes, if its length is taken as signed
    [0x00, 1, 0x0b, 0xff, 0xff, 0xff, 0xff],
    [0x00, 1, 0x01, 1],
    [0x00, 1, 0x0a, 0, 0],
    [0x00, 1],
    [0x0c, 1, 2, 3], // a literal beyond the input
    [0x10, 1, 2, 3, 4, 5], // and beyond the output
    [0x0c, 1, 2, 3, 4, 0x00, 5],
    [0xfc, 0xff, 0xff, 0xff, 0xff, 0x0c, 1, 2, 3, 4], // a length that wraps around to 0
  ])
    await expect(rowsOf(snappy(4, ...bytes)), bytes.join()).rejects.toThrow(FormatError);
});

test("an LZ4 copy may be longer than its distance", async () => {
  const page = Uint8Array.of(0x4f, 7, 0, 0, 0, 4, 0, 255, 122, 0x40, 9, 0, 0, 0);
  const bytes = handMade({ page, count: 101, header: { field_2: 404 }, chunk: { field_4: 7 } });
  expect((await rowsOf(bytes)).flat()).toEqual([...new Array<number>(100).fill(7), 9]);
});

test("the old codec LZ4 has Hadoop's blocks or one raw block", async () => {
  const read = (...page: readonly number[]) =>
    rowsOf(handMade({ page: Uint8Array.from(page), count: 2, header: { field_2: 8 }, chunk: { field_4: 5 } }));
  const block = (value: number, size = 4) => [0, 0, 0, size, 0, 0, 0, 5, 0x40, value, 0, 0, 0];
  expect(await read(...block(7), ...block(9))).toEqual([[7], [9]]);
  expect(await read(0x80, 7, 0, 0, 0, 9, 0, 0, 0)).toEqual([[7], [9]]);
  await expect(read(...block(7, 3), ...block(9, 5))).rejects.toThrow(FormatError);
  await expect(read(...block(7))).rejects.toThrow(FormatError);
});

test("a footer may declare 0 rows, but no other wrong number", async () => {
  const declaring = (declaredRows: number) => handMade({ page: Uint8Array.of(7, 0, 0, 0), count: 1, declaredRows });
  expect(await rowsOf(declaring(0))).toEqual([[7]]);
  await expect(rowsOf(declaring(2))).rejects.toThrow("the rows that the footer declares");
});

test("only a chunk of an early parquet-mr may be longer than it declares", async () => {
  const by = (createdBy: string) =>
    handMade({ page: Uint8Array.of(7, 0, 0, 0), count: 1, chunk: { field_7: 8 }, createdBy });
  for (const writer of ["parquet-mr", "parquet-mr version 1.2.8 (build a)"])
    expect(await rowsOf(by(writer))).toEqual([[7]]);
  for (const writer of ["parquet-mr version 1.2.10", "parquet-mr version 1.13.1"])
    await expect(rowsOf(by(writer))).rejects.toThrow("the data ends too early");
});

test("an INT96 of Spark is read with the overflow with which it was written", async () => {
  const page = new DataView(new ArrayBuffer(12));
  const julian = BigInt.asIntN(64, 9_089_380_393_200_000_000n + 2_440_588n * 86_400_000_000n);
  page.setBigInt64(0, (julian % 86_400_000_000n) * 1_000n, true);
  page.setInt32(8, Number(julian / 86_400_000_000n), true);
  const bytes = handMade({ page: new Uint8Array(page.buffer), count: 1, element: { field_1: 3 } });
  expect(await rowsOf(bytes)).toEqual([["290000-12-30T23:00:00Z"]]);
});

test("a large Snappy page is unpacked in steps", async () => {
  const bytes = fileOf([{ name: "s", type: string }], [["ab".repeat(2 ** 21)]]);
  let pauses = 0;
  const file = await opened(bytes, {
    pause: () => {
      pauses++;
      return Promise.resolve();
    },
  });
  pauses = 0;
  await file.read(0, ["s"])[Symbol.asyncIterator]().next();
  expect(pauses).toBeGreaterThan(3);
});

test("Snappy pages that are unpacked at the same time keep their values", async () => {
  const texts = ["abc".repeat(2 ** 19), "0123456789".repeat(2 ** 17), "x".repeat(2 ** 22)];
  const files = texts.map((text) => fileOf([{ name: "s", type: { type: "bytes" } }], [[utf8(text)]]));
  const found = await Promise.all([...files, ...files].map((bytes) => rowsOf(bytes)));
  const isSame = found.map((rows, i) => new TextDecoder().decode(rows[0]?.[0] as Uint8Array) === texts[i % 3]);
  expect(isSame).toEqual(new Array(6).fill(true));
});

test("parquet/bounded-memory the cost of a schema is linear in its size", async () => {
  const schemaOnly = (elements: readonly object[]): Uint8Array => {
    const footer = thrift({ field_2: [{ field_4: "root", field_5: 1 }, ...elements], field_3: 0 });
    return concatBytes([utf8("PAR1"), footer, ints(footer.length), utf8("PAR1")]);
  };
  const leaf = { field_1: 1, field_3: 0, field_4: "n" };
  const setOf = [
    { field_3: 0, field_4: "set", field_5: 1, field_6: 1 },
    { field_3: 2, field_4: "key_value", field_5: 1 },
  ];
  const sets = schemaOnly([...Array.from({ length: 31 }, () => setOf).flat(), leaf]);
  expect((await opened(sets)).columns[0]?.type.type).toBe("list");
  // The whole paths of these leaves would take 5 GB.
  const groups = Array.from({ length: 63 }, (_, i) => ({ field_4: "g".repeat(4_096), field_5: i < 62 ? 1 : 19_000 }));
  const wide = schemaOnly([...groups, ...new Array<object>(19_000).fill(leaf)]);
  expect((await opened(wide)).columns).toHaveLength(1);
});

test("parquet/bounded-memory a nested value is charged for each of its levels", async () => {
  let [type, value]: [ColumnType, unknown] = [{ type: "boolean" }, true];
  for (let i = 0; i < 50; i++) [type, value] = [{ type: "struct", fields: [{ name: "a", type }] }, { a: value }];
  const bytes = fileOf([{ name: "l", type: { type: "list", element: type } }], [[new Array(1_000).fill(value)]]);
  await expect(rowsOf(bytes, { memoryBytes: 2 ** 20 })).rejects.toThrow("more than 1 MiB of memory");
});

test("the lengths of delta-encoded strings are skipped in a bounded step", async () => {
  // Blocks of 8 values in one miniblock, and 2^28 values. Two zeros are a block.
  const page = concatBytes([Uint8Array.of(8, 1, 0x80, 0x80, 0x80, 0x80, 1, 0), new Uint8Array(100)]);
  const header = { field_5: { field_1: 1, field_2: 6, field_3: 3, field_4: 3 } };
  await expect(rowsOf(handMade({ page, count: 1, header, element: { field_1: 6 } }))).rejects.toThrow("too many");
});

test.each<ColumnType>([
  { type: "map", key: string, value: string },
  { type: "struct", fields: [{ name: "1000", type: string }] },
])("a $type with an integer as a name takes little memory", async (type) => {
  const rows = Array.from({ length: 5_000 }, () => [{ 1000: "a" }]);
  const bytes = fileOf([{ name: "nested", type }], rows);
  const before = await usedBytes();
  const read = await rowsOf(bytes);
  expect((await usedBytes()) - before).toBeLessThan(2_000 * rows.length);
  expect(read).toEqual(rows);
});
