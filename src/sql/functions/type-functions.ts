/** Functions that inspect types and values: pg_typeof, enum_range, num_nulls. */

import { ByteWriter } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { asciiLower } from "../values/ascii.ts";
import { isCollatable } from "../values/collation.ts";
import type { EnumType } from "../values/enum-type.ts";
import type { Numeric } from "../values/numeric.ts";
import { truncateNumeric } from "../values/numeric-arithmetic.ts";
import { numericText } from "../values/numeric-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType, SqlTypes } from "../values/sql-type.ts";
import { type EnumValue, SqlArray, type SqlValue } from "../values/sql-value.ts";
import { writeStored } from "../values/stored-value.ts";
import { type FunctionDefinition, fn, generic, lax, laxStable, stable } from "./define-function.ts";
import { quoteIdentifier } from "./quote.ts";

/** PostgreSQL's size for a type of fixed length. Otherwise the stored bytes, and its header of four bytes. */
function columnSize(value: SqlValue, type: SqlType, types: SqlTypes): number {
  if (type.length > 0) return type.length;
  const out = new ByteWriter(64);
  writeStored(out, value, type, types);
  return out.length + 4;
}

/** The enum values between two bounds. A NULL bound is open. */
function rangeOf(type: SqlType, from: SqlValue, to: SqlValue): SqlArray {
  const { values } = type as EnumType; // declared as anyenum
  const [min, max] = [from as EnumValue | null, to as EnumValue | null]; // as above
  return new SqlArray(
    values.filter(({ order }) => (min === null || order >= min.order) && (max === null || order <= max.order)),
  );
}

// Declared as anyenum
const enumValueAt = (type: SqlType, index: number): SqlValue => (type as EnumType).values.at(index) ?? null;

const sizes = ["bytes", "kB", "MB", "GB", "TB", "PB"];

/** The next unit begins at ten times 1024, and halves are rounded up. */
function prettySize(bytes: bigint): string {
  const isNegative = bytes < 0n;
  let size = isNegative ? -bytes : bytes;
  let unit = 0;
  if (size >= 10_240n) {
    size /= 512n; // one bit more than shown, for rounding
    unit = 1;
    while (size >= 20_479n && unit < sizes.length - 1) {
      size /= 1_024n;
      unit++;
    }
    size = (size + 1n) / 2n;
  }
  return `${isNegative ? "-" : ""}${size} ${sizes[unit] ?? ""}`;
}

/** `isStrict`: nothing may follow the last identifier. */
function identifiersOf(text: string, isStrict: boolean): SqlArray {
  const names: string[] = [];
  const pattern = /[ \t-\r]*(?:"((?:[^"]|"")+)"(?!")|([a-zA-Z_\x80-\uffff][\w$\x80-\uffff]*))[ \t-\r]*(\.|$|)/y;
  for (let isLast = false; !isLast;) {
    const match = pattern.exec(text);
    const isJunk = match !== null && match[3] === "" && pattern.lastIndex < text.length;
    if (match === null || (isJunk && isStrict))
      throw new SqlError("22023", `string is not a valid identifier: "${text}"`);
    names.push(match[1]?.replaceAll('""', '"') ?? asciiLower(match[2] ?? ""));
    isLast = match[3] === "";
  }
  return new SqlArray(names);
}

/** With a typmod of −1 these names keep their meaning, whereas `character` and `bit` would imply a length of 1. */
const UNLIMITED: Readonly<Record<string, string>> = { bpchar: "bpchar", bit: '"bit"' };

/** Qualifies a type that is not visible in the search path. */
function formatType(environment: SqlEnvironment, oid: number, typmod: number | null): string {
  if (oid === 0) return "-";
  const type = environment.types.byOid(oid);
  if (type === undefined) return environment.names.textOf("regtype", oid) ?? "???";
  if (type.kind === "array" && type.element !== undefined)
    return `${formatType(environment, type.element.oid, typmod)}[]`;
  const text = type.nameWith(typmod ?? -1);
  if (type.schema === "pg_catalog") return (typmod === -1 ? UNLIMITED[type.name] : undefined) ?? text;
  return (environment.names.textOf("regtype", oid) ?? type.sqlName) + text.slice(type.sqlName.length);
}

/** `to_regclass` and related functions. Unlike the casts, they return null for a missing or ambiguous object. */
const lookups = (
  [
    "regclass",
    "regtype",
    "regproc",
    "regprocedure",
    "regoper",
    "regoperator",
    "regnamespace",
    "regrole",
    "regcollation",
  ] as const
).map((kind) =>
  fn(
    `to_${kind}(text) ${kind}`,
    ({ names }, text: string) => {
      try {
        return names.oidOf(kind, text) ?? null;
      } catch (error) {
        if (error instanceof SqlError && (error.sqlState === "3F000" || error.sqlState === "42725")) return null;
        throw error;
      }
    },
    stable,
  ),
);

export const typeFunctions: readonly FunctionDefinition[] = [
  ...lookups,
  generic(
    "pg_typeof(any) regtype",
    ({ typeOf }) =>
      () =>
        typeOf(0).oid,
    laxStable,
  ),
  generic(
    "pg_collation_for(any) text",
    ({ typeOf }) =>
      () => {
        const type = typeOf(0);
        if (!isCollatable(type)) throw new SqlError("42804", `collations are not supported by type ${type.sqlName}`);
        const { collation, other } = type.collationUse ?? {};
        return other === undefined
          ? quoteIdentifier(collation?.name ?? (type.name === "name" ? "C" : "default"))
          : null;
      },
    laxStable,
  ),
  fn(
    "format_type(oid, int4) text",
    (environment, oid, typmod) =>
      oid === null ? null : formatType(environment, oid as number, typmod as number | null), // as declared
    laxStable,
  ),
  fn("num_nulls(variadic any) int4", (_, ...values) => values.filter((value) => value === null).length, lax),
  fn("num_nonnulls(variadic any) int4", (_, ...values) => values.filter((value) => value !== null).length, lax),
  generic(
    "enum_first(anyenum) anyenum",
    ({ typeOf }) =>
      () =>
        enumValueAt(typeOf(0), 0),
    laxStable,
  ),
  generic(
    "enum_last(anyenum) anyenum",
    ({ typeOf }) =>
      () =>
        enumValueAt(typeOf(0), -1),
    laxStable,
  ),
  generic(
    "enum_range(anyenum) anyarray",
    ({ typeOf }) =>
      () =>
        rangeOf(typeOf(0), null, null),
    laxStable,
  ),
  generic(
    "enum_range(anyenum, anyenum) anyarray",
    ({ typeOf }) =>
      (_, from, to) =>
        rangeOf(typeOf(0), from, to),
    laxStable,
  ),
  generic(
    "pg_column_size(any) int4",
    ({ typeOf }) =>
      ({ types }, value) =>
        columnSize(value, typeOf(0), types),
    stable,
  ),
  fn("pg_size_pretty(int8) text", (_, bytes: bigint) => prettySize(bytes)),
  fn("pg_size_pretty(numeric) text", (_, size: Numeric) => {
    if (size.kind !== "finite") return `${numericText(size)} PB`;
    const integer = truncateNumeric(size, 0).coefficient;
    const isSmall = integer < 10_240n && integer > -10_240n;
    return isSmall ? `${numericText(size)} bytes` : prettySize(integer);
  }),
  fn("parse_ident(str text, strict bool=) text[]", (_, text: string, isStrict) =>
    identifiersOf(text, isStrict !== false),
  ),
  fn("bit_count(bytea) int8", (_, bytes: Uint8Array) => {
    let count = 0;
    for (let byte of bytes) for (; byte > 0; byte >>= 1) count += byte & 1;
    return BigInt(count);
  }),
];
