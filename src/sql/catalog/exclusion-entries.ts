/**
 * How the index of an EXCLUDE constraint is stored. It has one entry for each row that could conflict with another.
 *
 *     prefix | the parts compared with = | a range compared with && | the columns of the row's key
 *
 * The value has all parts. Only rows of one group, whose `=` parts are equal, can conflict. The range is in the key if
 * it is the only other part. A network counts as the range of its addresses.
 */

import { concatBytes } from "../../base/bytes.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { resolveOperator } from "../functions/function-resolution.ts";
import type { Evaluate } from "../functions/resolved-call.ts";
import { columnsOf, storagePrefix } from "../storage/row-keys.ts";
import type { StoredRow } from "../storage/statement-reads.ts";
import type { TextOrder } from "../values/collation/locale-order.ts";
import { orderNamed } from "../values/collation/locales.ts";
import { comparedText } from "../values/collation.ts";
import { afterColumns, encodeKey } from "../values/key-codec.ts";
import { Range, upperBound } from "../values/range.ts";
import type { RangeType } from "../values/range-types.ts";
import { encodeRow, RowReader, type StoredColumn } from "../values/row-codec.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, requireType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { Index } from "./relation.ts";
import type { EncodedEntry } from "./table-entries.ts";

export interface ExclusionEntry {
  readonly key: Uint8Array;
  readonly values: readonly SqlValue[];
}

export class ExclusionLayout {
  /** The entries of a group are sorted by their ranges. */
  readonly isSorted: boolean;
  readonly storage: number;
  readonly #types: SqlTypes;
  readonly #columns: readonly StoredColumn[];
  /** The positions of the `=` parts, and the others with their operators. */
  readonly #equal: readonly number[];
  readonly #others: readonly { readonly position: number; readonly holds: Evaluate }[];
  readonly #reader: RowReader;
  readonly #orders: readonly (TextOrder | undefined)[];

  constructor({ key, storage, exclusionOperators: operators = [] }: Index, types: SqlTypes) {
    this.storage = storage;
    this.#types = types;
    this.#orders = key.map(({ order }) => orderNamed(order));
    this.#columns = key.map(({ type }, i) => ({
      id: i + 1,
      type: baseTypeOf(requireType(types, type)),
      missing: null,
    }));
    this.#equal = operators.flatMap((name, position) => (name === "=" ? position : []));
    this.#others = this.#columns.flatMap(({ type }, position) => {
      const name = operators[position] ?? "=";
      const order = this.#orders[position];
      // Only `<>` reaches this with a nondeterministic collation.
      if (name !== "=" && order !== undefined)
        return {
          position,
          holds: (_: unknown, a: SqlValue, b: SqlValue) =>
            order.compare(comparedText(type, a), comparedText(type, b)) !== 0,
        };
      return name === "=" ? [] : { position, holds: resolveOperator(name, type, type, types).evaluate };
    });
    const only = this.#others.length === 1 ? (this.#others[0]?.position ?? -1) : -1;
    const { kind, name = "" } = this.#columns[only]?.type ?? {};
    this.isSorted = operators[only] === "&&" && (kind === "range" || (kind === "base" && /^(inet|cidr)$/.test(name)));
    this.#reader = new RowReader(this.#columns, types);
  }

  #keyOf(positions: readonly number[], values: readonly SqlValue[]): Uint8Array {
    const columns = positions.map((at) => ({
      type: (this.#columns[at] as StoredColumn).type, // in bounds
      isDescending: false,
      areNullsFirst: false,
      order: this.#orders[at],
    }));
    return encodeKey(
      positions.map((at) => values[at] ?? null),
      columns,
      this.#types,
      storagePrefix(this.storage),
    );
  }

  /** The key prefix of the entries in the group of these values. No entry has exactly this key. */
  groupOf(values: readonly SqlValue[]): Uint8Array {
    return this.#keyOf(this.#equal, values);
  }

  /** undefined: the row conflicts with no other. */
  entryOf(values: readonly SqlValue[], row: Uint8Array): EncodedEntry | undefined {
    const sorted = this.isSorted ? this.#others.map(({ position }) => position) : [];
    const isEmpty = (value: SqlValue | undefined): boolean => value instanceof Range && value.isEmpty;
    if (values.includes(null) || sorted.some((at) => isEmpty(values[at]))) return undefined;
    const key = concatBytes([this.#keyOf([...this.#equal, ...sorted], values), columnsOf(row)]);
    return { key, value: encodeRow(values, this.#columns, this.#types), isUnique: false };
  }

  decode(key: Uint8Array, value: Uint8Array): ExclusionEntry {
    return { key, values: this.#reader.open(value).values() };
  }

  /** For queries: the position of the range that sorts a group, if any, and those of the `=` parts. */
  get ranges(): readonly number[] {
    return this.#others.flatMap(({ position: at }) =>
      this.isSorted && this.#columns[at]?.type.kind === "range" ? at : [],
    );
  }

  get scalars(): readonly number[] {
    return this.#equal;
  }

  /**
   * The entries of a group that begin before `wanted` ends, or there. `scalars`: the key columns of the group. `rowOf`
   * returns the key columns of an entry's row, or undefined if it ends before `wanted` begins.
   */
  search(
    scalars: Uint8Array,
    wanted: Range,
  ): { readonly range: KeyRange; readonly rowOf: (entry: StoredRow) => Uint8Array | undefined } {
    const [position = 0] = this.ranges;
    const { algebra } = (this.#columns[position] as StoredColumn).type as RangeType; // by `ranges`
    const group = concatBytes([storagePrefix(this.storage), scalars]);
    const last = new Range({ value: wanted.upper.value, side: 1 }, upperBound(null, false));
    const values = this.#columns.map((_, at) => (at === position ? last : null));
    const end = wanted.upper.value === null ? group : concatBytes([group, columnsOf(this.#keyOf([position], values))]);
    const rowOf = ([key, value]: StoredRow): Uint8Array | undefined => {
      const { values: parts } = this.decode(key, value);
      if (algebra.compareBounds((parts[position] as Range).upper, wanted.lower) < 0) return undefined;
      return key.subarray(this.#keyOf([...this.#equal, position], parts).length);
    };
    return { range: { from: successor(group), to: afterColumns(end) }, rowOf };
  }

  /** For two entries of one group. */
  conflict(a: ExclusionEntry, b: ExclusionEntry, environment: SqlEnvironment): boolean {
    return this.#others.every(
      ({ position: at, holds }) => holds(environment, a.values[at] ?? null, b.values[at] ?? null) === true,
    );
  }
}
