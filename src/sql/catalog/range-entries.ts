/**
 * How a GiST index on ranges is stored. The bounds of a range are rounded to floats, and its length gives its *level*.
 * The ranges of one level that reach a point begin shortly before it, so a search reads one key range of each level.
 *
 *     prefix | position of the part | 00        | level | lower bound | the columns of the row's key
 *     prefix | position of the part | 01 | hash | level | lower bound | the columns of the row's key
 *
 * The value is the upper bound. If the index also has scalar parts (btree_gist), a row has both entries, and the hash
 * is that of these parts. A multirange counts as the range that contains it.
 *
 * range-index/superset. Rounding keeps the order of bounds, so a search finds every matching row. It rechecks them.
 */
import { compareBytes, concatBytes } from "../../base/bytes.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import { columnsOf, storagePrefix } from "../storage/row-keys.ts";
import type { StoredRow } from "../storage/statement-reads.ts";
import { fixedBytes } from "../values/define-type.ts";
import { encodeKey } from "../values/key-codec.ts";
import { Numeric } from "../values/numeric.ts";
import { floatOfNumeric } from "../values/numeric-arithmetic.ts";
import { type Bound, hullOf, type Multirange, type Range } from "../values/range.ts";
import { isRangeType } from "../values/range-types.ts";
import { baseTypeOf, requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { classOfPart } from "./operator-classes.ts";
import type { Index } from "./relation.ts";
import type { EncodedEntry } from "./table-entries.ts";

/** Level L has the lengths up to 16 ** L. These two have the longer ranges, and the empty ones. */
const [LONG, EMPTY] = [100, 101];
const LEVEL_OFFSET = 100;

type Levels = readonly [lowest: number, highest: number];

function levelsOf(type: SqlType): Levels | undefined {
  if (!isRangeType(type)) return undefined;
  const { representation, category } = baseTypeOf(type.algebra.subtype);
  if (representation === "integer") return [1, 8];
  if (representation === "bigint") return category === "D" ? [6, 13] : [1, 13];
  return ["numeric", "float4", "float8"].includes(representation) ? [-4, 8] : undefined;
}

/** NaN is the greatest number. */
function positionOf({ value, side }: Bound): number {
  if (value === null) return side * Number.POSITIVE_INFINITY;
  const number = value instanceof Numeric ? floatOfNumeric(value) : Number(value);
  return Number.isNaN(number) ? Number.POSITIVE_INFINITY : number + 0;
}

const sortable = (number: number): Uint8Array =>
  fixedBytes(8, (view) => {
    view.setFloat64(0, number + 0);
    view.setInt32(0, view.getInt32(0) ^ (number < 0 ? -1 : 1 << 31));
    if (number < 0) view.setInt32(4, ~view.getInt32(4));
  });

/** Of the key of an entry: the lower bound, and before it the level. */
const BOUND_BYTES = 8;

/** What a row's range must satisfy. `contains` and `equals` need a range that is not empty. */
export interface RangeQuery {
  readonly relation: "overlaps" | "contains" | "within" | "equals" | "touches";
  readonly range: Range;
}

/** The keys of equal values of the scalar parts, from the values and their types. */
export const scalarKey = (values: readonly SqlValue[], of: readonly SqlType[], types: SqlTypes): Uint8Array =>
  encodeKey(
    values,
    of.map((type) => ({ type: baseTypeOf(type), isDescending: false, areNullsFirst: false })),
    types,
  );

export class RangeLayout {
  /** The positions of the parts that it serves, and of the scalar ones. */
  readonly ranges: readonly number[];
  readonly scalars: readonly number[];
  readonly #prefix: Uint8Array;
  readonly #partTypes: readonly SqlType[];
  readonly #types: SqlTypes;

  constructor({ key, storage }: Index, types: SqlTypes) {
    this.#prefix = storagePrefix(storage);
    this.#types = types;
    this.#partTypes = key.map(({ type }) => baseTypeOf(requireType(types, type)));
    this.ranges = this.#partTypes.flatMap((type, i) => (levelsOf(type) === undefined ? [] : i));
    this.scalars = this.#partTypes.flatMap((type, i) =>
      classOfPart("gist", key[i] ?? {}, type)?.extension === "btree_gist" ? i : [],
    );
  }

  entriesOf(values: readonly SqlValue[], row: Uint8Array): readonly EncodedEntry[] {
    const scalars = this.scalars.map((at) => values[at] ?? null);
    const scalarTypes = this.scalars.flatMap((at) => this.#partTypes[at] ?? []);
    const isGrouped = scalars.length > 0 && !scalars.includes(null);
    const groups = isGrouped ? [undefined, scalarKey(scalars, scalarTypes, this.#types)] : [undefined];
    return this.ranges.flatMap((position) => {
      const value = (values[position] ?? null) as Range | Multirange | null; // by its type
      if (value === null) return [];
      const range = hullOf(value);
      const [lower, upper] = [positionOf(range.lower), positionOf(range.upper)];
      const level = range.isEmpty ? EMPTY : (this.#levels(position).find((it) => upper - lower <= 16 ** it) ?? LONG);
      return groups.map((group) => ({
        key: concatBytes([this.#levelPrefix(position, group, level), sortable(lower), columnsOf(row)]),
        value: sortable(upper),
        isUnique: false,
      }));
    });
  }

  /** `group`: the `scalarKey` of the wanted rows. `rowOf`: the key columns of an entry's row, if it may match. */
  search(
    position: number,
    group: Uint8Array | undefined,
    { relation, range }: RangeQuery,
  ): { readonly ranges: readonly KeyRange[]; readonly rowOf: (entry: StoredRow) => Uint8Array | undefined } {
    const [from, to] = [positionOf(range.lower), positionOf(range.upper)];
    const isInside = relation === "within" || relation === "equals";
    const [lowerMax, upperMin] = relation === "contains" || relation === "equals" ? [from, to] : [to, from];
    const rangeOf = (level: number): readonly KeyRange[] => {
      // Twice the length and a margin, because the subtractions round.
      const reach = level === LONG ? Number.NaN : upperMin - 2 * 16 ** level - Math.abs(upperMin) * 2 ** -50;
      const lowerMin = isInside ? from : Number.isNaN(reach) ? Number.NEGATIVE_INFINITY : reach;
      const key = (bound: number): Uint8Array =>
        concatBytes([this.#levelPrefix(position, group, level), sortable(bound)]);
      return lowerMin > lowerMax ? [] : [{ from: key(lowerMin), to: prefixRange(key(lowerMax)).to }];
    };
    const ranges = range.isEmpty ? [] : [...this.#levels(position), LONG].flatMap(rangeOf);
    if (relation === "within") ranges.push(prefixRange(this.#levelPrefix(position, group, EMPTY)));
    const levelAt = this.#levelPrefix(position, group, 0).length - 1;
    const [least, most] = [sortable(upperMin), sortable(isInside ? to : Number.POSITIVE_INFINITY)];
    const rowOf = ([key, upper]: StoredRow): Uint8Array | undefined =>
      key[levelAt] === EMPTY + LEVEL_OFFSET || (compareBytes(upper, least) >= 0 && compareBytes(upper, most) <= 0)
        ? key.subarray(levelAt + 1 + BOUND_BYTES)
        : undefined;
    return { ranges, rowOf };
  }

  #levels(position: number): readonly number[] {
    const [lowest, highest] = levelsOf(this.#partTypes[position] as SqlType) as Levels; // one of `ranges`
    return Array.from({ length: highest - lowest + 1 }, (_, i) => lowest + i);
  }

  #levelPrefix(position: number, group: Uint8Array | undefined, level: number): Uint8Array {
    const hash = group?.reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5); // FNV-1a
    const middle = hash === undefined ? [0] : [1, hash >>> 24, hash >>> 16, hash >>> 8, hash];
    return Uint8Array.of(...this.#prefix, position >>> 8, position, ...middle, level + LEVEL_OFFSET);
  }
}
