/** Rows as values: `(1,"a b",)`. */
import { concatBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { skipSpaces } from "./ascii.ts";
import { binaryView, defineType, fixedBytes, invalidBinary, isOtherType } from "./define-type.ts";
import { delimiterAt, quoted, unquoted } from "./quoted-part.ts";
import { requireType, type SqlType, type SqlTypes } from "./sql-type.ts";
import { SqlRecord, type SqlValue } from "./sql-value.ts";
import type { ValueEnvironment } from "./value-environment.ts";

export interface CompositeField {
  readonly name: string;
  readonly type: SqlType;
  readonly typmod: number;
}

export interface CompositeDefinition {
  readonly oid: number;
  readonly arrayOid: number;
  readonly name: string;
  readonly schema: string;
  readonly fields: readonly CompositeField[];
}

export interface CompositeType extends SqlType {
  readonly fields: readonly CompositeField[];
}

const needsQuotes = /^$|[(),"\\ \t-\r]/;

function recordText({ fields, typeOids }: SqlRecord, environment: ValueEnvironment, types: SqlTypes): string {
  const strings = fields.map((field, i) => {
    if (field === null) return "";
    const text = typeAt(typeOids, i, types).textOf(field, environment);
    return needsQuotes.test(text) ? quoted(text, environment.budget) : text;
  });
  return `(${strings.join(",")})`;
}

const typeAt = (typeOids: readonly number[], i: number, types: SqlTypes): SqlType =>
  requireType(types, typeOids[i] ?? 0);

function recordBytes({ fields, typeOids }: SqlRecord, environment: ValueEnvironment, types: SqlTypes): Uint8Array {
  const parts = fields.flatMap((field, i) => {
    const type = typeAt(typeOids, i, types);
    const bytes = field === null ? undefined : type.binaryOf(field, environment);
    const header = fixedBytes(8, (view) => {
      view.setUint32(0, type.oid);
      view.setInt32(4, bytes?.length ?? -1);
    });
    return bytes === undefined ? [header] : [header, bytes];
  });
  return concatBytes([fixedBytes(4, (view) => view.setInt32(0, fields.length)), ...parts]);
}

/**
 * Compares field by field. A record has only the OIDs of its field types, so this needs its catalog's types.
 * `ordered` returns the variant by which a field is compared.
 */
export function compareRecords(
  a: SqlRecord,
  b: SqlRecord,
  types: SqlTypes,
  ordered?: (type: SqlType, position: number) => SqlType,
): number {
  const count = Math.min(a.fields.length, b.fields.length);
  for (let i = 0; i < count; i++) {
    const type = typeAt(a.typeOids, i, types);
    if (type.oid !== b.typeOids[i]) {
      const other = typeAt(b.typeOids, i, types);
      const message = `cannot compare dissimilar column types ${type.sqlName} and ${other.sqlName} at record column ${i + 1}`;
      throw new SqlError("42804", message);
    }
    const [left, right] = [a.fields[i] as SqlValue, b.fields[i] as SqlValue]; // both have it
    if (left === null || right === null) {
      if (left !== right) return left === null ? 1 : -1;
      continue;
    }
    const difference = (ordered?.(type, i) ?? type).compare(left, right);
    if (difference !== 0) return difference;
  }
  if (a.fields.length !== b.fields.length) {
    throw new SqlError("42804", "cannot compare record types with different numbers of columns");
  }
  return 0;
}

function keyOfRecord({ fields, typeOids }: SqlRecord, types: SqlTypes): string {
  const keys = fields.map((field, i) => {
    if (field === null) return "-";
    const key = String(typeAt(typeOids, i, types).keyOf(field));
    return `${key.length}:${key}`;
  });
  return keys.join("");
}

/** The type of `row(1, 'a')`. */
export function recordTypeOf(types: SqlTypes): SqlType {
  const reject = (): never => {
    throw new SqlError("0A000", "input of anonymous composite types is not implemented");
  };
  return defineType({
    oid: 2249,
    name: "record",
    kind: "pseudo",
    representation: "record",
    category: "P",
    arrayOid: 2287,
    textOf: (value: SqlRecord, environment) => recordText(value, environment, types),
    parse: reject,
    binaryOf: (value: SqlRecord, environment) => recordBytes(value, environment, types),
    readBinary: reject,
    compare: (a: SqlRecord, b: SqlRecord) => compareRecords(a, b, types),
    keyOf: (value: SqlRecord) => keyOfRecord(value, types),
  });
}

export const isComposite = (type: SqlType): type is CompositeType => type.kind === "composite";

/** The row type of a table, or a type created by CREATE TYPE … AS (…). */
export function compositeType({ fields, ...definition }: CompositeDefinition, types: SqlTypes): CompositeType {
  const oids = fields.map(({ type }) => type.oid);
  const type = defineType({
    ...definition,
    kind: "composite",
    representation: "record",
    category: "C",
    textOf: (value: SqlRecord, environment) => recordText(value, environment, types),
    parse: (text, _typmod, environment) => {
      const parts = splitFields(text, fields.length + 2);
      const isEmpty = fields.length === 0 && parts.length === 1 && parts[0] === undefined; // `()`
      if (parts.length !== fields.length && !isEmpty) {
        throw malformed(text, parts.length < fields.length ? "Too few columns." : "Too many columns.");
      }
      const values = fields.map((field, i) => {
        const part = parts[i];
        return part === undefined ? null : field.type.parse(part, field.typmod, environment);
      });
      return new SqlRecord(
        values,
        oids,
        fields.map(({ name }) => name),
      );
    },
    binaryOf: (value: SqlRecord, environment) => recordBytes(value, environment, types),
    readBinary: (bytes, _typmod, environment) =>
      new SqlRecord(
        readFields(bytes, fields, environment),
        oids,
        fields.map(({ name }) => name),
      ),
    compare: (a: SqlRecord, b: SqlRecord) => compareRecords(a, b, types),
    keyOf: (value: SqlRecord) => keyOfRecord(value, types),
  });
  return { ...type, fields };
}

/** The number of fields, and then each one with its type and its length. */
function readFields(
  bytes: Uint8Array,
  fields: CompositeDefinition["fields"],
  environment: ValueEnvironment,
): SqlValue[] {
  let at = 0;
  const take = (length: number): Uint8Array => {
    if (length < 0 || at + length > bytes.length) throw new SqlError("22P03", "insufficient data left in message");
    return bytes.subarray(at, (at += length));
  };
  const integer = (): number => binaryView(take(4), 4).getInt32(0);
  const count = integer();
  if (count !== fields.length)
    throw new SqlError("42804", `wrong number of columns: ${count}, expected ${fields.length}`);
  const values = fields.map(({ type, typmod }, i) => {
    const oid = integer();
    if (isOtherType(oid, type.oid))
      throw new SqlError(
        "42804",
        `binary data has type ${oid} instead of expected ${type.oid} in record column ${i + 1}`,
      );
    const length = integer();
    return length === -1 ? null : type.readBinary(take(length), typmod, environment);
  });
  if (at < bytes.length) throw invalidBinary();
  return values;
}

const malformed = (text: string, detail: string): SqlError =>
  new SqlError("22P02", `malformed record literal: "${text}"`, { detail });

/** Undefined for an empty field, which is NULL. It stops after `countMax` fields. */
function splitFields(text: string, countMax: number): readonly (string | undefined)[] {
  let end = skipSpaces(text);
  if (text[end] !== "(") throw malformed(text, "Missing left parenthesis.");
  const fields: (string | undefined)[] = [];
  while (text[end] !== ")") {
    if (fields.length === countMax) return fields;
    const start = end + 1;
    end = delimiterAt(text, start, ",)");
    if (end < 0) throw malformed(text, "Unexpected end of input.");
    fields.push(end === start ? undefined : unquoted(text.slice(start, end)));
  }
  if (skipSpaces(text, end + 1) < text.length) throw malformed(text, "Junk after right parenthesis.");
  return fields;
}
