/**
 * The types of columns, and the JavaScript values that represent them without loss. Any value may be null.
 *
 * | Type | Value |
 * |---|---|
 * | `boolean`, `int32`, `float`, `double` | a boolean or a number |
 * | `int64` | a number if it is a safe integer, otherwise a bigint. The writer takes either |
 * | `decimal` | a string: `-12.50` |
 * | `string`, `uuid`, `json` | a string; for `json`, the JSON text |
 * | `bytes` | a `Uint8Array` |
 * | `date`, `time` | `2026-01-31`, `0044-03-15 BC`, `infinity`; `12:30:00.25` |
 * | `timestamp` | `2026-01-31T12:30:00.25`, and `Z` if `isUtc`. The writer also takes an offset, or a `Date` |
 * | `list` | an array |
 * | `struct`, `map` | an object. The keys of a map become strings |
 */
import { FormatError } from "./format-error.ts";

export const simpleTypes = [
  "boolean",
  "int32",
  "int64",
  "float",
  "double",
  "string",
  "json",
  "bytes",
  "uuid",
  "date",
  "time",
] as const;

export type ColumnType =
  | { readonly type: (typeof simpleTypes)[number] }
  | { readonly type: "decimal"; readonly precision: number; readonly scale: number }
  | { readonly type: "timestamp"; readonly isUtc: boolean }
  | { readonly type: "list"; readonly element: ColumnType }
  | { readonly type: "map"; readonly key: ColumnType; readonly value: ColumnType }
  | { readonly type: "struct"; readonly fields: readonly Column[] };

export interface Column {
  readonly name: string;
  readonly type: ColumnType;
}

/** Two types are equal if their names are. */
export function typeName(type: ColumnType): string {
  if (type.type === "decimal") return `decimal(${type.precision},${type.scale})`;
  if (type.type === "timestamp") return type.isUtc ? "timestamptz" : "timestamp";
  if (type.type === "list") return `${typeName(type.element)}[]`;
  if (type.type === "map") return `map(${typeName(type.key)}, ${typeName(type.value)})`;
  if (type.type !== "struct") return type.type;
  return `struct(${type.fields.map((field) => `${field.name} ${typeName(field.type)}`).join(", ")})`;
}

export interface FileColumns {
  readonly path: string;
  readonly columns: readonly Column[];
}

/** Throws unless both files have the same columns, in any order. Callers pass only the columns that they read. */
export function checkSameColumns(first: FileColumns, other: FileColumns): void {
  const typesOf = ({ columns }: FileColumns): ReadonlyMap<string, string> =>
    new Map(columns.map(({ name, type }) => [name, typeName(type)]));
  const [expected, found] = [typesOf(first), typesOf(other)];
  const name = [...expected.keys(), ...found.keys()].find((one) => expected.get(one) !== found.get(one));
  if (name === undefined) return;
  throw new FormatError(
    `Cannot read ${other.path}: its column "${name}" is ${found.get(name) ?? "missing"}, and in ${first.path} it is ` +
      `${expected.get(name) ?? "missing"}; read these files separately, or only the columns that they share`,
  );
}
