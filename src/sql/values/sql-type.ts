/**
 * The interface of an SQL type. The types are in `type-registry.ts`; a catalog adds its enums and composite types to a
 * registry.
 *
 * A typmod is a type modifier: the 20 of `varchar(20)`, in PostgreSQL's encoding; −1 if there is none.
 */

import type { ByteWriter } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import type { TextOrder } from "./collation/locale-order.ts";
import type { SqlValue } from "./sql-value.ts";
import type { ValueEnvironment } from "./value-environment.ts";

/** As pg_type.typcategory. Function resolution prefers casts inside a category. */
export type TypeCategory = "A" | "B" | "C" | "D" | "E" | "I" | "N" | "P" | "R" | "S" | "T" | "U" | "V" | "X" | "Z";

/**
 * The in-memory representation of a type, which also determines its row and key encodings. Types that share one differ
 * only in their text format and rules.
 */
export type Representation =
  | "boolean"
  /** A number that is an integer: int2, int4, oid, date, time. */
  | "integer"
  /** int8, timestamp, timestamptz. */
  | "bigint"
  | "float4"
  | "float8"
  | "numeric"
  | "text"
  /** char(n): comparisons ignore trailing spaces. */
  | "padded-text"
  | "bytes"
  | "uuid"
  | "interval"
  | "time-with-zone"
  | "jsonb"
  | "array"
  | "enum"
  | "record"
  /** A `CustomValue` or a string, which the type's `codec` encodes. */
  | "custom";

/** The row and key encodings of a type with the representation "custom". Both are stored, so they must not change. */
export interface ValueCodec {
  write(out: ByteWriter, value: SqlValue): void;
  /** Receives exactly what `write` wrote. The result must not reference the bytes. */
  read(bytes: Uint8Array): SqlValue;
  /** Bytes that sort as the values do, and that are equal exactly if the values are. */
  sortKey(value: SqlValue): Uint8Array;
}

/** A row of pg_cast. Either of the two types declares it. */
export interface TypeCast {
  readonly from: number;
  readonly to: number;
  readonly context: "implicit" | "assignment" | "explicit";
  /** Immutable. Absent if the types are binary-compatible. The target's `coerce` is applied to the result. */
  convert?(environment: ValueEnvironment, value: SqlValue, typmod: number, isExplicit: boolean): SqlValue;
}

export interface Collation {
  /** The name of a built-in collation, or the OID of another. */
  readonly id: string | number;
  readonly name: string;
  /** Absent for a built-in collation. */
  readonly schema?: string | undefined;
  /** Absent: strings are ordered by their bytes. */
  readonly order?: TextOrder | undefined;
  /** Absent: each character is mapped alone. */
  readonly cases?: {
    /** Present if it has mappings of its own. */
    readonly language: string | undefined;
    readonly lower: (text: string) => string;
    readonly upper: (text: string) => string;
  };
}

/** The collation of an expression, and how it was derived. */
export interface CollationUse {
  readonly collation: Collation;
  /** "conflict": two inputs have different implicit collations, `collation` and `other`. */
  readonly strength: "explicit" | "implicit" | "conflict";
  readonly other?: Collation;
}

export type MapKey = boolean | number | bigint | string;

export interface SqlType {
  readonly oid: number;
  /** As pg_type.typname: `int4`. */
  readonly name: string;
  /** As format_type writes it without a typmod: `integer`. */
  readonly sqlName: string;
  /** The schema of the type: `pg_catalog` for built-in ones. */
  readonly schema: string;
  readonly kind: "base" | "array" | "enum" | "composite" | "pseudo" | "range" | "multirange" | "domain";
  readonly representation: Representation;
  readonly category: TypeCategory;
  /** Whether ambiguous calls prefer this type within its category: text, float8, timestamptz. */
  readonly isPreferred: boolean;
  /** As pg_type.typlen: −1 for values of any length, −2 for C strings. The protocol sends it. */
  readonly length: number;
  /** The type of an array's items. */
  readonly element: SqlType | undefined;
  /** The type of arrays of this type, or 0. */
  readonly arrayOid: number;
  /** json, xml and point have no order and no equality: comparing them is 42883. */
  readonly isComparable: boolean;
  /** For a domain: the type at the bottom of its chain of base types, and the typmod that the chain gives it. */
  readonly base?: SqlType | undefined;
  readonly baseTypmod?: number | undefined;
  /** For a variant of a type with a collation (`collation.ts`): that collation, and the type itself. */
  readonly collationUse?: CollationUse | undefined;
  readonly uncollated?: SqlType | undefined;
  /** The order of a locale, if `compare` follows one. */
  readonly order?: TextOrder | undefined;
  /** Present exactly for the representation "custom". */
  readonly codec?: ValueCodec | undefined;
  /** Casts from or to this type, in addition to those in `functions/casts.ts`. */
  readonly casts?: readonly TypeCast[] | undefined;
  /** The text format of a "custom" type depends on settings, so an index cannot use its casts from and to text. */
  readonly hasStableText?: boolean | undefined;

  /** As PostgreSQL's output function. The value is never null here and below. */
  textOf(value: SqlValue, environment: ValueEnvironment): string;
  /**
   * As PostgreSQL's input function, typmod included. Throws `SqlError`, mostly 22P02.
   * A literal in a statement (`'abcd'::varchar(3)`) is read with typmod −1 and then goes through `coerce`, except an
   * interval: `interval '90' minute` needs its typmod here.
   */
  parse(text: string, typmod: number, environment: ValueEnvironment): SqlValue;
  /** The value in the protocol's binary format, like PostgreSQL's send function. */
  binaryOf(value: SqlValue, environment: ValueEnvironment): Uint8Array;
  /** Fails with 22P03 or 22021. The result may reference the bytes, so the caller must not reuse them. */
  readBinary(bytes: Uint8Array, typmod: number, environment: ValueEnvironment): SqlValue;

  /** The total order of ORDER BY and indexes. Text compares by code points ("C"), NaN is the greatest number. */
  compare(a: SqlValue, b: SqlValue): number;
  equals(a: SqlValue, b: SqlValue): boolean;
  /**
   * A key for `Map` and `Set`: values of one type have the same key exactly if they are equal. Values of two types are
   * comparable only after a cast to one. `hashOf` reduces the key to 32 bits.
   */
  keyOf(value: SqlValue): MapKey;

  /**
   * Applies a typmod: rounds numeric(p,s) and timestamp(p), and pads char(n). A string that is too long for varchar(n)
   * is truncated by an explicit cast, and rejected with 22001 by an assignment.
   */
  coerce(value: SqlValue, typmod: number, isExplicit: boolean): SqlValue;
  /** `varchar(20)` has the modifiers `["20"]`. Throws `SqlError` for invalid or unexpected modifiers. */
  typmodOf(modifiers: readonly string[]): number;
  /** As format_type: `numeric(10,2)`, `timestamp(3) without time zone`. */
  nameWith(typmod: number): string;
}

/** Looks up built-in types and the types of a catalog. */
export interface SqlTypes {
  byOid(oid: number): SqlType | undefined;
  /**
   * By the name in pg_type, or by PostgreSQL's other names: `integer`, `timestamp with time zone`, `int[]`. Without a
   * schema: pg_catalog first.
   */
  byName(name: string, schema?: string): SqlType | undefined;
}

export const baseTypeOf = (type: SqlType): SqlType => type.base ?? type;

/** Empty for a user-defined type, which may have the name of a built-in one: the row type of a table `date`. */
export const builtinNameOf = ({ schema, name }: SqlType): string => (schema === "pg_catalog" ? name : "");

/** True for the type of an untyped literal or parameter. */
export const isUnknownType = (type: SqlType): boolean => builtinNameOf(type) === "unknown";

export function requireType(types: SqlTypes, oid: number): SqlType {
  const type = types.byOid(oid);
  if (type === undefined) throw new SqlError("XX000", `cache lookup failed for type ${oid}`);
  return type;
}
