/** Writes a Parquet file one row group at a time. It checks the values, and hyparquet-writer encodes them. */
import { ByteWriter } from "hyparquet-writer/src/bytewriter.js";
import { ParquetWriter as Encoder } from "hyparquet-writer/src/parquet-writer.js";
import { utf8 } from "../../base/bytes.ts";
import { type Column, type ColumnType, typeName } from "../columns.ts";
import { FormatError } from "../format-error.ts";
import {
  INFINITE_NANOS,
  parseDate,
  parseDecimal,
  parseTime,
  parseTimestamp,
  parseUuid,
  TIMESTAMP_MAX,
} from "../value-text.ts";
import type { ParquetWriter, ParquetWriterOptions } from "./parquet.ts";

type Element = ConstructorParameters<typeof Encoder>[0]["schema"][number];

const ROW_GROUP_BYTES = 16 * 1024 * 1024;
/** The estimated size of a buffered value, apart from its bytes. */
const VALUE_BYTES = 16;
const codecs = { snappy: "SNAPPY", zstd: "ZSTD", gzip: "GZIP", none: "UNCOMPRESSED" } as const;

export function parquetWriter(options: ParquetWriterOptions): ParquetWriter {
  const { columns, compression, codec = "snappy", rowGroupBytes = ROW_GROUP_BYTES, write } = options;
  const out = new ByteWriter();
  const encoder = new Encoder({
    writer: out,
    schema: [{ name: "schema", num_children: columns.length }, ...elementsOfAll(columns)],
    codec: codecs[codec],
    compressors: { GZIP: (bytes) => compression.pack("gzip", bytes), ZSTD: (bytes) => compression.pack("zstd", bytes) },
    createdBy: "althing version 0", // Spark ignores the statistics of strings unless it can parse this
  });
  const size = { bytes: 0 };
  let buffered = columns.map((): unknown[] => []);
  const drain = (): void => {
    write(out.getBytes().slice());
    out.index = 0;
  };
  const flush = (): void => {
    const columnData = columns.map(({ name }, i) => {
      const data = buffered[i] ?? [];
      // The encoder's dictionary has one entry for both zeros.
      const isPlain = data.some(hasNegativeZero);
      return { name, data, offsetIndex: false, ...(isPlain && ({ encoding: "PLAIN" } as const)) };
    });
    void encoder.write({ columnData, rowGroupSize: Number.MAX_SAFE_INTEGER }); // synchronous, as `out` is
    buffered = columns.map((): unknown[] => []);
    size.bytes = 0;
    drain();
  };
  return {
    add(row) {
      if (row.length !== columns.length)
        throw new FormatError(`Cannot write a row of ${row.length} values: the file has ${columns.length} columns`);
      const values = columns.map(({ name, type }, i) => stored(name, type, row[i], size));
      for (let i = 0; i < values.length; i++) buffered[i]?.push(values[i]);
      if (size.bytes >= rowGroupBytes) flush();
    },
    finish() {
      flush();
      // DuckDB recognizes JSON only by the converted type.
      for (const element of encoder.schema) if (element.logical_type?.type === "JSON") element.converted_type = "JSON";
      void encoder.finish();
      drain();
    },
  };
}

const hasNegativeZero = (value: unknown): boolean =>
  typeof value === "object" && value !== null && !(value instanceof Uint8Array)
    ? Object.values(value).some(hasNegativeZero)
    : Object.is(value, -0);

function elementsOfAll(columns: readonly Column[]): readonly Element[] {
  const names = columns.map(({ name }) => name);
  if (names.length === 0) throw new FormatError("Cannot write Parquet without columns, or a struct without fields");
  if (new Set(names).size < names.length) {
    const twice = names.find((name, i) => names.indexOf(name) < i);
    throw new FormatError(`Cannot write Parquet: two columns are named "${twice}"; rename one of them`);
  }
  return columns.flatMap(({ name, type }) => elementsOf(name, type));
}

const simple = {
  boolean: { type: "BOOLEAN" },
  int32: { type: "INT32" },
  int64: { type: "INT64" },
  float: { type: "FLOAT" },
  double: { type: "DOUBLE" },
  string: { type: "BYTE_ARRAY", converted_type: "UTF8", logical_type: { type: "STRING" } },
  // With the converted type, the encoder would serialize the text again. `finish` adds it.
  json: { type: "BYTE_ARRAY", logical_type: { type: "JSON" } },
  bytes: { type: "BYTE_ARRAY" },
  uuid: { type: "FIXED_LEN_BYTE_ARRAY", type_length: 16, logical_type: { type: "UUID" } },
  date: { type: "INT32", converted_type: "DATE", logical_type: { type: "DATE" } },
  time: { type: "INT64", logical_type: { type: "TIME", isAdjustedToUTC: false, unit: "MICROS" } },
} as const;

function elementsOf(name: string, type: ColumnType, isKey = false): readonly Element[] {
  const own = { name, repetition_type: isKey ? "REQUIRED" : "OPTIONAL" } as const;
  if (type.type === "struct") return [{ ...own, num_children: type.fields.length }, ...elementsOfAll(type.fields)];
  if (type.type === "list") {
    return [
      { ...own, num_children: 1, converted_type: "LIST" },
      { name: "list", repetition_type: "REPEATED", num_children: 1 },
      ...elementsOf("element", type.element),
    ];
  }
  if (type.type === "map") {
    return [
      { ...own, num_children: 1, converted_type: "MAP" },
      { name: "key_value", repetition_type: "REPEATED", num_children: 2 },
      ...elementsOf("key", type.key, true),
      ...elementsOf("value", type.value),
    ];
  }
  if (type.type === "timestamp") {
    const logical = { type: "TIMESTAMP", isAdjustedToUTC: type.isUtc, unit: "MICROS" } as const;
    return [
      { ...own, type: "INT64", logical_type: logical, ...(type.isUtc && { converted_type: "TIMESTAMP_MICROS" }) },
    ];
  }
  if (type.type !== "decimal") return [{ ...own, ...simple[type.type] }];
  const { precision, scale } = type;
  if (!(precision >= 1 && precision <= 1_000 && scale >= 0 && scale <= precision))
    throw new FormatError(`Cannot write the column "${name}": Parquet has no type ${typeName(type)}`);
  const length = Math.ceil((precision * Math.log2(10) + 1) / 8);
  const physical =
    precision <= 18 ? ({ type: "INT64" } as const) : ({ type: "FIXED_LEN_BYTE_ARRAY", type_length: length } as const);
  const logical = { type: "DECIMAL", precision, scale } as const;
  return [{ ...own, ...physical, converted_type: "DECIMAL", precision, scale, logical_type: logical }];
}

/** The value as the encoder takes it. It shares no memory with the caller's, and its size is added to `size`. */
function stored(name: string, type: ColumnType, value: unknown, size: { bytes: number }): unknown {
  size.bytes += VALUE_BYTES + (typeof value === "string" || value instanceof Uint8Array ? value.length : 0);
  if (value === null || value === undefined) return null;
  // Not a Map or a Date, which have no properties, and would be written as empty.
  const isObject = typeof value === "object" && Object.prototype.toString.call(value) === "[object Object]";
  if (type.type === "list" && Array.isArray(value))
    return Array.from(value, (one) => stored(name, type.element, one, size));
  if (type.type === "struct" && isObject) {
    const given = new Map(Object.entries(value));
    const fields = type.fields.map((field) => [
      field.name,
      stored(`${name}.${field.name}`, field.type, given.get(field.name), size),
    ]);
    if ([...given.keys()].every((key) => type.fields.some((field) => field.name === key)))
      return Object.fromEntries(fields);
  }
  if (type.type === "map" && isObject) {
    const isNumeric = ["int32", "int64", "float", "double"].includes(type.key.type);
    return Object.entries(value).map(([key, one]) => ({
      key: stored(name, type.key, isNumeric && String(Number(key)) === key ? Number(key) : key, size),
      value: stored(name, type.value, one, size),
    }));
  }
  // oxlint-disable-next-line no-restricted-globals -- tests a type, and reads no clock
  const isDate = value instanceof Date && type.type === "timestamp" && !Number.isNaN(value.getTime());
  const converted = isDate ? int64Of(BigInt(value.getTime()) * 1_000n) : scalar(type, value);
  if (converted !== undefined) return converted;
  // The cast stands for any primitive.
  const shown = typeof value === "object" ? "an object" : `the ${typeof value} ${`${value as string}`.slice(0, 100)}`;
  throw new FormatError(
    `Cannot write ${shown} to the column "${name}" of type ${typeName(type)}; convert the value, or change the type`,
  );
}

const int64Of = (value: bigint): bigint | undefined => (BigInt.asIntN(64, value) === value ? value : undefined);

/** Undefined: the value does not fit, or would lose digits. */
function scalar(type: ColumnType, value: unknown): unknown {
  if (type.type === "decimal" && ["number", "bigint", "string"].includes(typeof value)) {
    const unscaled = parseDecimal(String(value), type.scale);
    return unscaled !== undefined && String(unscaled < 0 ? -unscaled : unscaled).length <= type.precision
      ? unscaled
      : undefined;
  }
  if (typeof value === "number") {
    if (type.type === "int32") return (value | 0) === value ? value | 0 : undefined;
    if (type.type === "int64") return Number.isSafeInteger(value) ? BigInt(value) : undefined;
    return type.type === "float" ? Math.fround(value) : type.type === "double" ? value : undefined;
  }
  if (typeof value === "bigint") return type.type === "int64" ? int64Of(value) : undefined;
  if (typeof value === "boolean") return type.type === "boolean" ? value : undefined;
  if (value instanceof Uint8Array) return type.type === "bytes" ? new Uint8Array(value) : undefined;
  if (typeof value !== "string" || !value.isWellFormed()) return undefined;
  if (type.type === "string") return value;
  if (type.type === "json") return utf8(value);
  if (type.type === "uuid") return parseUuid(value);
  if (type.type === "date") return parseDate(value);
  const nanos = type.type === "time" ? parseTime(value) : type.type === "timestamp" ? parseTimestamp(value) : undefined;
  if (nanos === INFINITE_NANOS || nanos === -INFINITE_NANOS) return nanos < 0 ? -TIMESTAMP_MAX : TIMESTAMP_MAX;
  if (nanos === undefined || BigInt(nanos) % 1_000n !== 0n) return undefined;
  const micros = BigInt(nanos) / 1_000n;
  return micros > -TIMESTAMP_MAX && micros < TIMESTAMP_MAX ? micros : undefined;
}
