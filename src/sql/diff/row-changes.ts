/**
 * Counts the rows in which two versions of a table differ, in bounded memory.
 *
 * row-diff/by-key. Rows are paired by their primary key. Without one, or if it has other columns, they are paired by
 *     their values, so that a change counts as a deletion and an insertion.
 * row-diff/by-value. A row is updated if a column of both tables has another text, or if a new column has a value other
 *     than the one that it got when it was added. So a rewrite or a dropped column updates nothing.
 *
 * If both tables have the same stored keys, their scans are merged. Other rows are hashed, and sorted on disk.
 */
import { compareBytes, equalBytes, utf8 } from "../../base/bytes.ts";
import { mergeSorted } from "../../base/merge-sorted.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Row } from "../../txn/transaction-service.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Column, Table } from "../catalog/relation.ts";
import { allowEscapesOf, storedColumnOf, storedRowSource, type TablePorts } from "../catalog/table-lines.ts";
import { definerOf } from "../catalog/user-types.ts";
import type { RowCounts } from "../contract/sql-diff.ts";
import { ExternalSort, type SortContext } from "../storage/external-sort.ts";
import { RowLoader } from "../storage/large-values.ts";
import { PREFIX_BYTES, tableRange } from "../storage/row-keys.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { SqlValue } from "../values/sql-value.ts";

export interface TableSide extends TablePorts {
  readonly catalog: Catalog;
  readonly table: Table;
}

export interface TablePair {
  /** Undefined: only the other side has the table. */
  readonly from: TableSide | undefined;
  readonly to: TableSide | undefined;
  /** The columns that both have. */
  readonly columns: readonly (readonly [from: Column, to: Column])[];
  readonly sort: SortContext;
  /** Called for each page. */
  readonly onRows: (count: number) => void;
}

type Texts = readonly (string | null)[];

const HASH_BYTES = 16;

export async function rowChanges(pair: TablePair): Promise<RowCounts> {
  const { from, to } = pair;
  if (from !== undefined && to !== undefined) return await compare(pair, from, to);
  const side = from ?? to;
  let count = 0;
  for await (const page of side === undefined ? [] : pagesOf(pair, side)) count += page.length;
  return { inserted: to === undefined ? 0 : count, updated: 0, deleted: to === undefined ? count : 0 };
}

async function* pagesOf({ onRows, sort }: TablePair, { scan, table }: TableSide): AsyncGenerator<readonly Row[]> {
  for await (const page of scan(tableRange(table.rows.storage))) {
    yield page;
    onRows(page.length);
    await sort.pause();
  }
}

async function compare(pair: TablePair, from: TableSide, to: TableSide): Promise<RowCounts> {
  const { columns } = pair;
  const added = to.table.columns.filter((column) => !columns.some(([, it]) => it === column));
  const [before, after] = [
    readerOf(
      from,
      columns.map(([it]) => it),
    ),
    readerOf(to, [...columns.map(([, it]) => it), ...added]),
  ];
  /** row-diff/by-value */
  const textsBefore = async (row: Uint8Array): Promise<Texts> => [
    ...(await before.texts(row)),
    ...after.missing.slice(columns.length),
  ];
  const isSameType = (a: number, b: number): boolean =>
    a === b && JSON.stringify(definerOf(from.catalog, a)) === JSON.stringify(definerOf(to.catalog, b));
  const isSameFormat =
    columns.every(([a, b]) => a.number === b.number && a.missing === b.missing && isSameType(a.type, b.type)) &&
    added.every(({ number }) => number >= from.table.columnNumberNext);
  const [keyBefore, keyAfter] = [from, to].map(({ table }, side) =>
    (table.indexes.find(({ isPrimary }) => isPrimary)?.key ?? []).map(({ column }) =>
      columns.findIndex((it) => it[side]?.number === column),
    ),
  );
  // row-diff/by-key
  const key = keyBefore?.join() === keyAfter?.join() && keyAfter?.includes(-1) === false ? keyAfter : [];
  const [storedBefore, storedAfter] = [from.table.rows.key, to.table.rows.key];
  const hasSameKeys =
    key.length > 0 &&
    storedBefore.length === key.length &&
    storedAfter.length === key.length &&
    storedBefore.every(({ type }, i) => isSameType(type, storedAfter[i]?.type ?? 0));
  const counts = { inserted: 0, updated: 0, deleted: 0 };
  const sort = new ExternalSort(pair.sort);
  const add = async (side: 0 | 1, texts: Texts): Promise<void> => {
    const value = hashOf(to.kernels, texts);
    const name =
      key.length === 0
        ? value
        : hashOf(
            to.kernels,
            key.map((at) => texts[at] ?? null),
          );
    sort.buffer.add(side, name, 0, HASH_BYTES, value, 0, HASH_BYTES);
    await sort.spillIfFull();
  };
  try {
    const order = ([a]: Row, [b]: Row): number => compareBytes(a.subarray(PREFIX_BYTES), b.subarray(PREFIX_BYTES));
    for await (const rows of mergeSorted(pagesOf(pair, from), pagesOf(pair, to), order)) {
      for (const [[, old] = [], [, now] = []] of rows) {
        // Two branches may store different values under one pointer.
        if (old !== undefined && now !== undefined && isSameFormat && equalBytes(old, now) && !isLargeRow(old))
          continue;
        if (!hasSameKeys) {
          if (old !== undefined) await add(0, await textsBefore(old));
          if (now !== undefined) await add(1, await after.texts(now));
        } else if (old === undefined) counts.inserted++;
        else if (now === undefined) counts.deleted++;
        else {
          const texts = await after.texts(now);
          if ((await textsBefore(old)).some((text, i) => text !== texts[i])) counts.updated++;
        }
      }
    }
    return hasSameKeys ? counts : await countSorted(sort, pair.sort);
  } finally {
    sort.close();
  }
}

/** The records with one key are at most two rows with a primary key, or any number of equal rows. */
async function countSorted(sort: ExternalSort, context: SortContext): Promise<RowCounts> {
  const counts = { inserted: 0, updated: 0, deleted: 0 };
  const records = await sort.sorted();
  let group: { readonly key: Uint8Array; readonly value: Uint8Array; surplus: number } | undefined;
  for (let read = 1; ; read++) {
    const hasNext = await records.next();
    if (group !== undefined && !(hasNext && equalBytes(group.key, records.key))) {
      counts[group.surplus > 0 ? "inserted" : "deleted"] += Math.abs(group.surplus);
      group = undefined;
    }
    if (!hasNext) return counts;
    group ??= { key: records.key.slice(), value: records.value.slice(), surplus: 0 };
    group.surplus += records.tag === 0 ? -1 : 1;
    if (!equalBytes(group.value, records.value)) counts.updated++;
    if (read % 1_000 === 0) await context.pause();
  }
}

function hashOf(kernels: Kernels, texts: Texts): Uint8Array {
  const hash = kernels.sha256();
  hash.update(utf8(JSON.stringify(texts)));
  return hash.digest();
}

function readerOf(side: TableSide, columns: readonly Column[]) {
  const { types } = side.catalog;
  const source = storedRowSource(side, types);
  const stored = columns.map((column) => storedColumnOf(column, types));
  const loader = new RowLoader(stored, types);
  const textsOf = (values: readonly SqlValue[]): Texts => {
    allowEscapesOf(values, source.environment);
    return values.map((value, i) =>
      value === null ? null : (stored[i]?.type.textOf(value, source.environment) ?? null),
    );
  };
  return {
    missing: textsOf(stored.map(({ missing }) => missing ?? null)),
    texts: async (row: Uint8Array): Promise<Texts> => textsOf(await loader.values(row, source)),
  };
}
