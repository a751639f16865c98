/**
 * How values of SQL are represented in memory. SQL NULL is `null`. The type is not part of the value: an expression
 * knows its type when it is planned, so rows carry nothing but their values.
 *
 * | Type | In memory |
 * |---|---|
 * | bool | boolean |
 * | int2, int4, oid, xid, reg…, float4, float8 | number |
 * | int8 | bigint |
 * | numeric | `Numeric` |
 * | text, varchar, bpchar, name, "char", json, xml, unknown | string; json keeps its text |
 * | bytea | Uint8Array |
 * | date | number: days since 2000-01-01 |
 * | time | number: microseconds since midnight |
 * | timetz | `TimeWithZone` |
 * | timestamp, timestamptz | bigint: microseconds since 2000-01-01 (00:00 UTC for timestamptz) |
 * | interval | `Interval` |
 * | uuid | string: canonical, lower case |
 * | jsonb | `Jsonb` |
 * | arrays | `SqlArray` |
 * | enums | `EnumValue`, one object per label and catalog version |
 * | records and rows | `SqlRecord` |
 * | types of `type-families.ts` | a `CustomValue` or a string |
 *
 * The numbers of dates and timestamps are those of PostgreSQL's binary format, also for ±infinity (`date-time.ts`).
 */
import type { Numeric } from "./numeric.ts";

export type SqlValue =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Numeric
  | Interval
  | TimeWithZone
  | Jsonb
  | SqlArray
  | EnumValue
  | SqlRecord
  | CustomValue;

/** A value of a type with its own `ValueCodec`: an immutable tree of plain fields. */
export interface CustomValue {
  /** About the length of its binary format. The budget charges calls by it. */
  readonly byteSize: number;
}

/** Three independent fields: a month has 28 to 31 days, and a day may have 23 hours. */
export class Interval {
  readonly months: number;
  readonly days: number;
  readonly micros: bigint;

  constructor(months: number, days: number, micros: bigint) {
    this.months = months;
    this.days = days;
    this.micros = micros;
  }
}

export class TimeWithZone {
  readonly micros: number;
  /** Seconds west of Greenwich, as PostgreSQL sends them: +01:00 is −3600. */
  readonly zoneWest: number;

  constructor(micros: number, zoneWest: number) {
    this.micros = micros;
    this.zoneWest = zoneWest;
  }
}

/** The tree of a jsonb value. JSON null is `null` here, so the root has a wrapper to distinguish it from SQL NULL. */
export type JsonNode = null | boolean | string | Numeric | readonly JsonNode[] | JsonObject;

/** Keys in PostgreSQL's order: by length, then bytewise. */
export type JsonObject = ReadonlyMap<string, JsonNode>;

export class Jsonb {
  readonly root: JsonNode;
  #size: number | undefined;

  /** `size`: an estimate for `sizeOf`, which avoids a tree traversal. */
  constructor(root: JsonNode, size?: number) {
    this.root = root;
    this.#size = size;
  }

  /** Computed once. */
  size(measure: (root: JsonNode) => number): number {
    return (this.#size ??= measure(this.root));
  }
}

/** Items in row-major order. An empty array has no dimensions. */
export class SqlArray {
  readonly items: readonly SqlValue[];
  /** The length of each dimension. */
  readonly lengths: readonly number[];
  /** The first subscript of each dimension; 1 by default. */
  readonly lowerBounds: readonly number[];
  #size: number | undefined;

  constructor(items: readonly SqlValue[], lengths?: readonly number[], lowerBounds?: readonly number[]) {
    this.items = items;
    this.lengths = lengths ?? (items.length === 0 ? [] : [items.length]);
    this.lowerBounds = lowerBounds ?? this.lengths.map(() => 1);
  }

  /** Computed once. */
  size(measure: (items: readonly SqlValue[]) => number): number {
    return (this.#size ??= measure(this.items));
  }
}

/** A label of an enum type. The type has one object for each, see `enum-type.ts`. */
export class EnumValue {
  readonly typeOid: number;
  readonly label: string;
  /** The sort order. A label added between two others gets a number between theirs, so stored keys stay valid. */
  readonly order: number;

  constructor(typeOid: number, label: string, order: number) {
    this.typeOid = typeOid;
    this.label = label;
    this.order = order;
  }
}

/** A row as a value: `row(1, 'a')`, a whole table row, or a multi-column function result. */
export class SqlRecord {
  readonly fields: readonly SqlValue[];
  /** One for each field. */
  readonly typeOids: readonly number[];
  /** The column names, which become the keys of a JSON object. undefined for `row(1, 'a')`: f1 and f2. */
  readonly names: readonly string[] | undefined;
  #size: number | undefined;

  constructor(fields: readonly SqlValue[], typeOids: readonly number[], names?: readonly string[]) {
    this.fields = fields;
    this.typeOids = typeOids;
    this.names = names;
  }

  /** Computed once. Records can share their fields, so 23 of them can form a tree with millions of nodes. */
  size(measure: (fields: readonly SqlValue[]) => number): number {
    return (this.#size ??= measure(this.fields));
  }
}
