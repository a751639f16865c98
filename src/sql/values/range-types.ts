/** Range types and their multirange types: the six built-in pairs, and those of CREATE TYPE … AS RANGE. */
import { ByteReader, ByteWriter, concatBytes } from "../../base/bytes.ts";
import { checkItemCount } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { isFiniteDate } from "./date-time.ts";
import { dateType, timestampType, timestamptzType } from "./date-types.ts";
import { binaryView, defineType, fixedBytes, invalidBinary } from "./define-type.ts";
import { writeKey } from "./key-codec.ts";
import { int4Type, int8Type, numericType } from "./number-types.ts";
import {
  type Bound,
  EMPTY_RANGE,
  includesLower,
  includesUpper,
  lowerBound,
  Multirange,
  Range,
  RangeAlgebra,
  upperBound,
} from "./range.ts";
import { parseRange, parseRanges, rangeText } from "./range-text.ts";
import type { SqlType, SqlTypes } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import { storedReader, writePart } from "./stored-value.ts";
import type { ValueEnvironment } from "./value-environment.ts";

export interface TypeIdentity {
  readonly oid: number;
  readonly arrayOid: number;
  readonly name: string;
  readonly schema: string;
}

/** A range type or a multirange type. */
export interface RangeType extends SqlType {
  readonly algebra: RangeAlgebra;
  readonly rangeOid: number;
  readonly multirangeOid: number;
}

export const isRangeType = (type: SqlType): type is RangeType => type.kind === "range" || type.kind === "multirange";

/** The flags of the protocol's binary format. */
const [EMPTY, LOWER_INCLUSIVE, UPPER_INCLUSIVE, LOWER_INFINITE, UPPER_INFINITE] = [1, 2, 4, 8, 16];

function flagsOf(range: Range): number {
  if (range.isEmpty) return EMPTY;
  const lower = range.lower.value === null ? LOWER_INFINITE : includesLower(range) ? LOWER_INCLUSIVE : 0;
  return lower | (range.upper.value === null ? UPPER_INFINITE : includesUpper(range) ? UPPER_INCLUSIVE : 0);
}

const int32 = (value: number): Uint8Array => fixedBytes(4, (view) => view.setInt32(0, value));
const withLength = (bytes: Uint8Array): readonly Uint8Array[] => [int32(bytes.length), bytes];

function take(reader: ByteReader, length: number): Uint8Array {
  if (length > reader.remaining) throw new SqlError("08P01", "insufficient data left in message");
  return reader.raw(length);
}

const takeCount = (reader: ByteReader): number => binaryView(take(reader, 4), 4).getUint32(0);

/** The binary, stored and key formats of one range. */
class RangeFormats {
  readonly #algebra: RangeAlgebra;
  readonly #types: SqlTypes;

  constructor(algebra: RangeAlgebra, types: SqlTypes) {
    this.#algebra = algebra;
    this.#types = types;
  }

  binaryOf(range: Range, environment: ValueEnvironment): Uint8Array {
    const bounds = [range.lower, range.upper].flatMap(({ value }) =>
      value === null ? [] : withLength(this.#algebra.subtype.binaryOf(value, environment)),
    );
    return concatBytes([Uint8Array.of(flagsOf(range)), ...bounds]);
  }

  readBinary(bytes: Uint8Array, environment: ValueEnvironment): Range {
    const reader = new ByteReader(bytes);
    const [flags = 0] = take(reader, 1);
    const [lower = null, upper = null] = [LOWER_INFINITE, UPPER_INFINITE].map((infinite) =>
      (flags & (EMPTY | infinite)) === 0
        ? this.#algebra.subtype.readBinary(take(reader, takeCount(reader)), -1, environment)
        : null,
    );
    if (reader.remaining > 0) throw invalidBinary();
    return (flags & EMPTY) === 0 ? this.#algebra.make(...boundsOf(flags, lower, upper)) : EMPTY_RANGE;
  }

  write(out: ByteWriter, range: Range): void {
    out.u8(flagsOf(range));
    for (const { value } of [range.lower, range.upper]) writePart(out, value, this.#algebra.subtype, this.#types);
  }

  /** Reads ranges up to the end of the bytes. */
  readAll(bytes: Uint8Array): readonly Range[] {
    const reader = new ByteReader(this.#algebra.subtype.length < 0 ? new Uint8Array(bytes) : bytes);
    const read = storedReader(this.#algebra.subtype, this.#types);
    const value = (): SqlValue => {
      const length = reader.varint() - 1;
      return length < 0 ? null : read(reader.raw(length), 0, length);
    };
    const ranges: Range[] = [];
    while (reader.remaining > 0) {
      const flags = reader.u8();
      const bounds = boundsOf(flags, value(), value());
      ranges.push(flags === EMPTY ? EMPTY_RANGE : new Range(...bounds));
    }
    return ranges;
  }

  /** Each bound is 2 for unbounded below, 4 for unbounded above, or 3 with its value and side. Empty has no bounds. */
  sortKey(ranges: readonly Range[]): Uint8Array {
    const out = new ByteWriter(32);
    const column = { type: this.#algebra.subtype, isDescending: false, areNullsFirst: false };
    for (const { lower, upper, isEmpty } of ranges) {
      for (const { value, side } of isEmpty ? [] : [lower, upper]) {
        if (value !== null) writeKey(out.u8(3), value, column, this.#types);
        out.u8(3 + side);
      }
    }
    return out.finish();
  }
}

const boundsOf = (flags: number, lower: SqlValue, upper: SqlValue): [Bound, Bound] => [
  lowerBound(lower, (flags & LOWER_INCLUSIVE) !== 0),
  upperBound(upper, (flags & UPPER_INCLUSIVE) !== 0),
];

function compareMultiranges(a: Multirange, b: Multirange, algebra: RangeAlgebra): number {
  for (const [i, range] of a.ranges.entries()) {
    const order = algebra.compare(range, b.ranges[i] ?? EMPTY_RANGE);
    if (order !== 0) return order;
  }
  return a.ranges.length - b.ranges.length;
}

/** `types`: those of the fields of a composite subtype. */
export function rangeTypesOf(
  range: TypeIdentity,
  multirange: TypeIdentity,
  algebra: RangeAlgebra,
  types: SqlTypes,
): readonly [RangeType, RangeType] {
  const formats = new RangeFormats(algebra, types);
  const common = { representation: "custom", category: "R", hasStableText: true } as const;
  const single = defineType({
    ...range,
    ...common,
    kind: "range",
    codec: {
      write: (out, value: Range) => formats.write(out, value),
      read: (bytes) => formats.readAll(bytes)[0] ?? EMPTY_RANGE,
      sortKey: (value: Range) => formats.sortKey([value]),
    },
    casts: [
      { from: range.oid, to: multirange.oid, context: "explicit", convert: (_, it: Range) => algebra.multirange([it]) },
    ],
    textOf: (value: Range, environment) => rangeText(value, algebra, environment),
    parse: (text, _typmod, environment) => parseRange(text, algebra, environment),
    binaryOf: (value: Range, environment) => formats.binaryOf(value, environment),
    readBinary: (bytes, _typmod, environment) => formats.readBinary(bytes, environment),
    compare: (a: Range, b: Range) => algebra.compare(a, b),
  });
  const multiple = defineType({
    ...multirange,
    ...common,
    kind: "multirange",
    codec: {
      write(out, { ranges }: Multirange) {
        for (const each of ranges) formats.write(out, each);
      },
      read: (bytes) => new Multirange(formats.readAll(bytes)),
      sortKey: ({ ranges }: Multirange) => formats.sortKey(ranges),
    },
    textOf: ({ ranges }: Multirange, environment) =>
      `{${ranges.map((it) => rangeText(it, algebra, environment)).join()}}`,
    parse: (text, _typmod, environment) => algebra.multirange(parseRanges(text, algebra, environment)),
    binaryOf: ({ ranges }: Multirange, environment) =>
      concatBytes([int32(ranges.length), ...ranges.flatMap((it) => withLength(formats.binaryOf(it, environment)))]),
    readBinary(bytes, _typmod, environment) {
      const reader = new ByteReader(bytes);
      const ranges: Range[] = [];
      for (let rest = takeCount(reader); rest > 0; rest--)
        checkItemCount(ranges.push(formats.readBinary(take(reader, takeCount(reader)), environment)));
      if (reader.remaining > 0) throw invalidBinary();
      return algebra.multirange(ranges);
    },
    compare: (a: Multirange, b: Multirange) => compareMultiranges(a, b, algebra),
  });
  const links = { algebra, rangeOid: range.oid, multirangeOid: multirange.oid };
  return [
    { ...single, ...links },
    { ...multiple, ...links },
  ];
}

/** 5874897-12-31. */
const LAST_DATE = 2_145_031_948;

function successor<T extends number | bigint>(value: T, last: T, error: readonly [string, string]): SqlValue {
  if (value === last) throw new SqlError(error[0], `${error[1]} out of range`);
  return typeof value === "bigint" ? value + 1n : Number(value) + 1;
}

const noTypes: SqlTypes = { byOid: () => undefined, byName: () => undefined };

export function rangeTypes(): readonly SqlType[] {
  const pair = (prefix: string, oids: readonly [number, number, number], algebra: RangeAlgebra): readonly SqlType[] =>
    rangeTypesOf(
      { oid: oids[0], arrayOid: oids[0] + 1, name: `${prefix}range`, schema: "pg_catalog" },
      { oid: oids[1], arrayOid: oids[2], name: `${prefix}multirange`, schema: "pg_catalog" },
      algebra,
      noTypes,
    );
  // Each algebra receives only values of its subtype.
  const int4 = new RangeAlgebra(int4Type, (value) => successor(value as number, 2 ** 31 - 1, ["22003", "integer"]));
  const int8 = new RangeAlgebra(int8Type, (value) => successor(value as bigint, 2n ** 63n - 1n, ["22003", "bigint"]));
  const date = new RangeAlgebra(dateType, (value) =>
    isFiniteDate(value as number) ? successor(value as number, LAST_DATE, ["22008", "date"]) : undefined,
  );
  return [
    ...pair("int4", [3904, 4451, 6150], int4),
    ...pair("num", [3906, 4532, 6151], new RangeAlgebra(numericType)),
    ...pair("ts", [3908, 4533, 6152], new RangeAlgebra(timestampType)),
    ...pair("tstz", [3910, 4534, 6153], new RangeAlgebra(timestamptzType)),
    ...pair("date", [3912, 4535, 6155], date),
    ...pair("int8", [3926, 4536, 6157], int8),
  ];
}
