/**
 * The partitions of a table, and the search for the partitions of a key (design/sql.md#partitions). Bounds and keys are
 * compared in their index encoding.
 *
 * partition/row-in-bounds. Each row of a partition is one that its parent would route to it.
 */

import { compareBytes, concatBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import { orderNamed } from "../values/collation/locales.ts";
import { afterColumns, encodeKey, type KeyColumn } from "../values/key-codec.ts";
import { partitionHash } from "../values/partition-hash.ts";
import { decodeConstant } from "../values/row-codec.ts";
import { requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { PartitionMember, ValueEnvironment } from "../values/value-environment.ts";
import type { Catalog, CatalogIndex } from "./catalog.ts";
import { tableOfIndex } from "./catalog-indexes.ts";
import type { Oid, PartitionBound, Partitioning, RangeDatum, Table } from "./relation.ts";

interface CatalogPartitions {
  readonly children: Map<Oid, readonly Table[]>;
  readonly maps: Map<Oid, PartitionMap>;
}

const cache = new WeakMap<Catalog, CatalogPartitions>();

function partitionsIn(catalog: Catalog): CatalogPartitions {
  let known = cache.get(catalog);
  if (known === undefined) cache.set(catalog, (known = { children: new Map(), maps: new Map() }));
  return known;
}

const byParent: CatalogIndex = (it) => (it.kind === "table" && it.partitionOf ? [`${it.partitionOf.parent}`] : []);

export function partitionsOf(catalog: Catalog, { oid, partitioning }: Table): readonly Table[] {
  if (partitioning === undefined) return [];
  const { children } = partitionsIn(catalog);
  const found = children.get(oid) ?? catalog.find(byParent, `${oid}`).filter((it) => it.kind === "table");
  children.set(oid, found);
  return found;
}

/** Each partition precedes its own partitions. */
export const descendantsOf = (catalog: Catalog, table: Table): readonly Table[] =>
  partitionsOf(catalog, table).flatMap((child) => [child, ...descendantsOf(catalog, child)]);

/** The tables that store the rows of this one, which may be the table itself. */
export const leavesOf = (catalog: Catalog, table: Table): readonly Table[] =>
  table.members ?? [table, ...descendantsOf(catalog, table)].filter(({ partitioning }) => partitioning === undefined);

export const parentOf = (catalog: Catalog, { partitionOf }: Table): Table | undefined =>
  partitionOf && catalog.tableOf(partitionOf.parent);

/** The parent first, the root last. */
export function ancestorsOf(catalog: Catalog, table: Table): readonly Table[] {
  const parent = parentOf(catalog, table);
  return parent === undefined ? [] : [parent, ...ancestorsOf(catalog, parent)];
}

/** The whole tree of a table or index, level by level. Empty if it is neither partitioned nor a partition. */
export function partitionTreeOf(catalog: Catalog, oid: Oid): readonly PartitionMember[] {
  const own = catalog.tableOf(oid);
  const table = own ?? tableOfIndex(catalog, oid);
  if (table === undefined || (table.partitioning ?? table.partitionOf) === undefined) return [];
  const tables = [ancestorsOf(catalog, table).at(-1) ?? table];
  for (const parent of tables) tables.push(...partitionsOf(catalog, parent)); // the loop visits them too
  return tables.flatMap(({ oid: relation, partitionOf, partitioning, indexes }) => {
    const isLeaf = partitioning === undefined;
    if (own !== undefined) return { oid: relation, parent: partitionOf?.parent, isLeaf };
    return indexes.map((index) => ({ oid: index.oid, parent: index.inheritedFrom, isLeaf }));
  });
}

/** The numbers that columns of `from` have in `to`, a table of the same partition tree. */
export const mapColumns = (from: Table, to: Table, numbers: readonly number[]): readonly number[] =>
  numbers.map((number) => {
    const name = from.columns.find((column) => column.number === number)?.name;
    return to.columns.find((column) => column.name === name)?.number ?? 0;
  });

/** The index of a partition that belongs to the index `oid` of one of its ancestors. */
export function inheritedIndex(catalog: Catalog, table: Table, oid: Oid): Table["indexes"][number] | undefined {
  const own = table.indexes.find((index) => index.oid === oid);
  const parent = own === undefined ? parentOf(catalog, table) : undefined;
  const above = parent && inheritedIndex(catalog, parent, oid);
  return own ?? (above && table.indexes.find(({ inheritedFrom }) => inheritedFrom === above.oid));
}

/** Returns undefined if the table is not partitioned. */
export function partitionMapOf(catalog: Catalog, table: Table): PartitionMap | undefined {
  if (table.partitioning === undefined) return undefined;
  const { maps } = partitionsIn(catalog);
  let map = maps.get(table.oid);
  if (map === undefined)
    maps.set(table.oid, (map = new PartitionMap(table.partitioning, partitionsOf(catalog, table), catalog.types)));
  return map;
}

/** The encoded keys from `from` up to, but not including, `to`. */
export interface KeyInterval {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

interface RangePartition extends KeyInterval {
  readonly table: Table;
}

/** A value with its own type, which has the same key encoding as the type of the partition key. */
export interface TypedValue {
  readonly value: SqlValue;
  readonly type: SqlType;
}

export class PartitionMap {
  readonly strategy: Partitioning["strategy"];
  readonly keyTypes: readonly SqlType[];
  /** In the order of their bounds. The default partition is last. */
  readonly all: readonly Table[];
  readonly fallback: Table | undefined;
  readonly #types: SqlTypes;
  readonly #columns: readonly KeyColumn[];
  /** Sorted. A list has an interval for each value other than NULL. */
  readonly #ranges: RangePartition[] = [];
  readonly #listed = new Map<string, Table>();
  readonly #hashed: { readonly modulus: bigint; readonly remainder: bigint; readonly table: Table }[] = [];

  constructor({ strategy, key }: Partitioning, children: readonly Table[], types: SqlTypes) {
    this.strategy = strategy;
    this.#types = types;
    this.keyTypes = key.map(({ type }) => requireType(types, type));
    this.#columns = this.keyTypes.map((type, i) => ({
      type,
      isDescending: false,
      areNullsFirst: false,
      order: orderNamed(key[i]?.order),
    }));
    for (const table of children) this.#add(table, table.partitionOf?.bound ?? { type: "default" });
    this.#ranges.sort((a, b) => compareBytes(a.from, b.from));
    this.#hashed.sort((a, b) => Number(a.modulus === b.modulus ? a.remainder - b.remainder : a.modulus - b.modulus));
    this.fallback = children.find(({ partitionOf }) => partitionOf?.bound.type === "default");
    const ordered = [...this.#ranges, ...this.#hashed].map(({ table }) => table);
    this.all = [...new Set([...ordered, ...this.#listed.values(), ...children])];
  }

  #add(table: Table, bound: PartitionBound): void {
    if (bound.type === "range") this.#ranges.push({ ...this.intervalOf(bound), table });
    if (bound.type === "hash")
      this.#hashed.push({ modulus: BigInt(bound.modulus), remainder: BigInt(bound.remainder), table });
    for (const text of bound.type === "list" ? bound.values : []) {
      const key = this.#encode([text === null ? null : this.decode(text, 0)]);
      this.#listed.set(keyName(key), table);
      if (text !== null) this.#ranges.push({ from: key, to: concatBytes([key, Uint8Array.of(0)]), table });
    }
  }

  /** A value of a bound, for the key column at this position. */
  decode(text: string, position: number): SqlValue {
    return decodeConstant(text, this.keyTypes[position] as SqlType, this.#types); // a bound is as long as the key
  }

  #encode(values: readonly SqlValue[]): Uint8Array {
    return encodeKey(values, this.#columns, this.#types);
  }

  intervalOf({ from, to }: Readonly<Record<"from" | "to", readonly RangeDatum[]>>): KeyInterval {
    const keyOf = (datums: readonly RangeDatum[]): Uint8Array => {
      const key = this.#encode(datums.flatMap((it, i) => (typeof it === "string" ? [] : [this.decode(it.value, i)])));
      return datums.includes("maxvalue") ? afterColumns(key) : key;
    };
    return { from: keyOf(from), to: keyOf(to) };
  }

  /** partition/row-in-bounds. Returns undefined if no partition accepts the key. */
  find(
    values: readonly SqlValue[],
    environment: ValueEnvironment,
    types: readonly SqlType[] = this.keyTypes,
  ): Table | undefined {
    if (this.strategy === "hash") {
      const hash = partitionHash(values, types, environment);
      return this.#hashed.find(({ modulus, remainder }) => hash % modulus === remainder)?.table;
    }
    const key = encodeKey(values, types === this.keyTypes ? this.#columns : this.#typedAs(types), this.#types);
    if (this.strategy === "list") return this.#listed.get(keyName(key)) ?? this.fallback;
    const range = values.includes(null) ? undefined : this.#ranges[this.#firstEndingAfter(key)];
    return range !== undefined && compareBytes(range.from, key) <= 0 ? range.table : this.fallback;
  }

  #typedAs(types: readonly SqlType[]): readonly KeyColumn[] {
    return types.map((type, i) => ({ ...(this.#columns[i] as KeyColumn), type })); // a prefix of the key
  }

  #firstEndingAfter(key: Uint8Array): number {
    let [low, high] = [0, this.#ranges.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareBytes((this.#ranges[middle] as RangePartition).to, key) > 0)
        high = middle; // it is in bounds
      else low = middle + 1;
    }
    return low;
  }

  /** The range or list partitions that intersect the interval, and whether they leave no gap in it. */
  intersecting({ from, to }: KeyInterval): { readonly tables: readonly Table[]; readonly isCovered: boolean } {
    const tables: Table[] = [];
    let [reached, hasGap] = [from, false];
    for (const range of compareBytes(from, to) < 0 ? this.#ranges.slice(this.#firstEndingAfter(from)) : []) {
      if (compareBytes(range.from, to) >= 0) break;
      hasGap ||= compareBytes(range.from, reached) > 0;
      reached = range.to;
      tables.push(range.table);
    }
    return { tables, isCovered: !hasGap && compareBytes(reached, to) >= 0 };
  }

  /** The first key that begins with the values, or with `isAfter` the first key after all those. */
  boundaryOf(prefix: readonly TypedValue[], isAfter: boolean): Uint8Array {
    const values = prefix.map(({ value }) => value);
    const key = encodeKey(values, this.#typedAs(prefix.map(({ type }) => type)), this.#types);
    return isAfter ? afterColumns(key) : key;
  }
}
