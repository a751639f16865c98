/** How `information_schema` describes a data type: its name, length, precision and scale. */
import type { Oid } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import type { SqlRecord, SqlValue } from "../values/sql-value.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { databaseName, numberIn, schemaName } from "./row-values.ts";
import { type CatalogRows, type SystemFunction, type SystemRow, systemFunction } from "./system-part.ts";

/** The typmods of strings and of `numeric` count a header of this many bytes. */
const HEADER = 4;
const UTF8_BYTES_MAX = 4;
const STRING_BYTES_MAX = 2 ** 30;
const FULL_PRECISION = 6;
const BINARY_PRECISIONS: Readonly<Record<string, number>> = { int2: 16, int4: 32, int8: 64, float4: 24, float8: 53 };

type Measure = (name: string, typmod: number) => number | string | undefined;

function maximumLength(name: string, typmod: number): number | undefined {
  if (typmod < 0) return undefined;
  return name === "bpchar" || name === "varchar" ? typmod - HEADER : name.endsWith("bit") ? typmod : undefined;
}

function datetimePrecision(name: string, typmod: number): number | undefined {
  if (name === "date") return 0;
  if (name === "interval") return typmod < 0 || (typmod & 0xffff) === 0xffff ? FULL_PRECISION : typmod & 0xffff;
  return name.startsWith("time") ? (typmod < 0 ? FULL_PRECISION : typmod) : undefined;
}

/** By column. Each has a function in `information_schema`, with the name that comes first. */
const measures: Readonly<Record<string, readonly [name: string, measure: Measure]>> = {
  character_maximum_length: ["char_max_length", maximumLength],
  character_octet_length: [
    "char_octet_length",
    (name, typmod) => {
      if (!/^(text|bpchar|varchar)$/.test(name)) return undefined;
      return typmod < 0 ? STRING_BYTES_MAX : (typmod - HEADER) * UTF8_BYTES_MAX;
    },
  ],
  numeric_precision: [
    "numeric_precision",
    (name, typmod) => (name === "numeric" && typmod >= 0 ? (typmod - HEADER) >>> 16 : BINARY_PRECISIONS[name]),
  ],
  numeric_precision_radix: [
    "numeric_precision_radix",
    (name) => (name === "numeric" ? 10 : name in BINARY_PRECISIONS ? 2 : undefined),
  ],
  numeric_scale: [
    "numeric_scale",
    (name, typmod) =>
      name === "numeric" && typmod >= 0 ? (typmod - HEADER) & 0xffff : /^int[248]$/.test(name) ? 0 : undefined,
  ],
  datetime_precision: ["datetime_precision", datetimePrecision],
  interval_type: [
    "interval_type",
    (name, typmod) => {
      const text = name === "interval" ? builtinTypes.byName(name)?.nameWith(typmod) : undefined;
      return /^interval (.+)$/.exec(text ?? "")?.[1]?.toUpperCase();
    },
  ],
};

const builtinName = (oid: Oid): string => builtinTypes.byOid(oid)?.name ?? "";

/** `data_type`, the measures, and the three columns that name the type, which begin with `prefix`. */
export function dataTypeColumns(rows: CatalogRows, oid: Oid, typmod: number, prefix = "udt"): SystemRow {
  const type = rows.first("pg_type", "oid", oid);
  const isArray = numberIn(type, "typelem") !== 0 && type?.["typlen"] === -1;
  const builtin = type?.["typnamespace"] === PG_CATALOG ? builtinTypes.byOid(oid) : undefined;
  return {
    data_type: isArray ? "ARRAY" : (builtin?.sqlName ?? "USER-DEFINED"),
    ...Object.fromEntries(
      Object.entries(measures).map(([column, [, of]]) => [column, of(builtin?.name ?? "", typmod)]),
    ),
    [`${prefix}_catalog`]: databaseName,
    [`${prefix}_schema`]: schemaName(rows, type?.["typnamespace"]),
    [`${prefix}_name`]: type?.["typname"],
  };
}

const fieldOf = ({ fields, names }: SqlRecord, name: string): SqlValue => fields[names?.indexOf(name) ?? -1] ?? null;

/** Takes rows of `pg_attribute` and `pg_type`, and looks through a domain. */
const trueValue = (signature: string, ofColumn: string, ofDomain: string): SystemFunction =>
  systemFunction(signature, (_, column: SqlRecord, type: SqlRecord) =>
    fieldOf(type, "typtype") === "d" ? fieldOf(type, ofDomain) : fieldOf(column, ofColumn),
  );

export const standardTypeFunctions: readonly SystemFunction[] = [
  ...Object.values(measures).map(([name, measure]) =>
    systemFunction(
      `_pg_${name}(oid, int4) ${name === "interval_type" ? "text" : "int4"}`,
      (_, oid: Oid, typmod: number) => measure(builtinName(oid), typmod),
    ),
  ),
  trueValue("_pg_truetypid(record, record) oid", "atttypid", "typbasetype"),
  trueValue("_pg_truetypmod(record, record) int4", "atttypmod", "typtypmod"),
];
