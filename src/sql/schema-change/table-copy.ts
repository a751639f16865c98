/**
 * A table rewrite: the new values of the rows, their entries in the new storages, and the mapping from an old row to
 * its copy.
 * Leaves  reading, validating and writing them to `stored-rows.ts`.
 *
 * The key of a copy usually follows from its row. It does not if the new table has no primary key, or if the key is
 * computed, as with `ADD id serial PRIMARY KEY`. An online rewrite then keeps a map from old keys to new keys in a
 * separate storage.
 */

import type { IndexPart, StoredExpression, Table } from "../catalog/relation.ts";
import type { ChangeExecution } from "../dml/change-execution.ts";
import { type ChunkSink, chunkKeysOf, updatesOf } from "../dml/large-rows.ts";
import type { TableEntry } from "../dml/table-indexes.ts";
import { TableWriter } from "../dml/table-writer.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import type { RowLoader } from "../storage/large-values.ts";
import { columnsOf, entryKey, storagePrefix } from "../storage/row-keys.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { RoundReads } from "./catch-up.ts";

export interface CopyShape {
  readonly from: Table;
  readonly to: Table;
  /** As for `RowChanges.copyRows`. */
  readonly values: ReadonlyMap<number, StoredExpression>;
}

/** The source of a column of the copy. `position`: its index in the old row, or -1 for a new column. */
interface Source {
  readonly position: number;
  readonly isGenerated: boolean;
  readonly expression: TableExpression | undefined;
}

/** Whether the key of each copy consists of values of its old row. */
export function hasDerivedKeys({ to, values }: CopyShape): boolean {
  const isOld = ({ column = 0 }: IndexPart): boolean =>
    !values.has(column) && to.columns.find(({ number }) => number === column)?.generated === undefined;
  return to.rows.key.length > 0 && to.rows.key.every(isOld);
}

export class TableCopy {
  readonly writer: TableWriter;
  readonly #oldRows: RowLoader;
  readonly #sources: readonly Source[];
  /** The positions in the old row of integer columns that become bigint. Only their values in memory differ. */
  readonly #widened: ReadonlySet<number>;
  /** True if the columns are unchanged. Rows are then copied verbatim under new keys. */
  readonly isSame: boolean;
  readonly #execution: ChangeExecution;
  readonly #map: number | undefined;

  /** `map`: the storage for the key map, if one is needed. */
  constructor(context: PlanContext, { from, to, values }: CopyShape, execution: ChangeExecution, map?: number) {
    this.writer = new TableWriter(context, to);
    const old = new TableWriter(context, from);
    this.#oldRows = old.loader("all");
    this.#sources = to.columns.map((column, i) => {
      const stored = values.get(column.number);
      const position = from.columns.findIndex(({ number }) => number === column.number);
      const isGenerated = column.generated !== undefined;
      if (stored === undefined) return { position, isGenerated, expression: undefined };
      const target = { name: column.name, type: this.writer.columnTypes[i] as SqlType, typmod: column.typmod };
      const use = { clause: "UPDATE", column: target } as const;
      return { position, isGenerated, expression: planStoredExpression(context, isGenerated ? to : from, stored, use) };
    });
    const isWidened = ({ position, expression }: Source, i: number): boolean =>
      expression === undefined &&
      old.columnTypes[position]?.representation === "integer" &&
      this.writer.columnTypes[i]?.representation === "bigint";
    this.#widened = new Set(this.#sources.filter(isWidened).map(({ position }) => position));
    this.isSame = values.size === 0 && to.columns.every((column, i) => column.number === from.columns[i]?.number);
    this.#execution = execution;
    this.#map = map;
  }

  /**
   * Computes the new values of rows. `earlier`: their previous copies. A new column keeps its value from there, so a
   * frequently updated row does not exhaust a sequence. `reads` sees both.
   */
  async convert(
    page: readonly StoredRow[],
    reads: StatementReads,
    earlier: readonly (StoredRow | undefined)[] = [],
  ): Promise<SqlRow[]> {
    const [execution, sources, loader] = [this.#execution, this.#sources, this.writer.loader("all")];
    const source = { ...execution, reads };
    const hasNewColumns = sources.some(({ position }) => position < 0);
    const rows: SqlRow[] = [];
    let bytes = 0;
    for (const [, stored] of page) {
      const loaded = this.#oldRows.values(stored, source);
      const before = loaded instanceof Promise ? await loaded : loaded;
      const kept = this.#widen(before);
      if (this.isSame) {
        rows.push(kept);
        continue;
      }
      const copy = earlier[rows.length];
      const previous = copy === undefined || !hasNewColumns ? undefined : await loader.values(copy[1], source);
      const row: SqlValue[] = [];
      for (const { position, expression, isGenerated } of sources) {
        if (expression === undefined || isGenerated) row.push(kept[position] ?? null);
        else if (position < 0 && previous !== undefined) row.push(previous[row.length] ?? null);
        else {
          const value = expression.evaluate(before, execution);
          row.push(value instanceof Promise ? await value : value);
        }
      }
      // Generated columns read the new values of the other columns.
      for (const [i, { expression, isGenerated }] of sources.entries()) {
        if (isGenerated && expression !== undefined) row[i] = await expression.evaluate(row, execution);
      }
      execution.environment.budget.checkCapacity((bytes += bytesOf(row)));
      rows.push(row);
    }
    return rows;
  }

  #widen(row: SqlRow): SqlRow {
    if (this.#widened.size === 0) return row;
    return row.map((value, i) => (this.#widened.has(i) && typeof value === "number" ? BigInt(value) : value));
  }

  /** Returns all entries to write for the rows of `page`, whose new values are `rows`. Chunks go to `sink`. */
  async entries(page: readonly StoredRow[], rows: readonly SqlRow[], sink: ChunkSink): Promise<readonly TableEntry[]> {
    const { encoder } = this.writer;
    const all: TableEntry[] = [];
    for (const [i, [key, stored]] of page.entries()) {
      const values = rows[i] as SqlRow; // `rows` and `page` have the same length
      const updates = updatesOf(stored, this.#execution);
      // large-value/no-orphans: the old chunks are cleared with the old storage, so the copy needs its own.
      const inline = this.isSame && !isLargeRow(stored) ? stored : encoder.encode(values, this.#execution, updates);
      const value = inline ?? (await encoder.store(values, this.#execution, updates, sink));
      const created = this.writer.allEntries(values, this.#execution, value);
      const entries = created instanceof Promise ? await created : created;
      all.push(...entries);
      const [row] = entries;
      if (this.#map === undefined || row === undefined) continue;
      const index = { ...row.index, storage: this.#map, isDeferrable: false };
      all.push({ key: withPrefix(this.#map, key), value: row.key, isUnique: false, index, values: [] });
    }
    return all;
  }

  /** Returns the copy, if any, for each old row key. */
  async copiesOf(
    keys: readonly Uint8Array[],
    { before, now }: RoundReads,
  ): Promise<readonly (StoredRow | undefined)[]> {
    const map = this.#map;
    const newKeys =
      map === undefined
        ? await this.#derivedKeys(keys, before)
        : await now.get(keys.map((key) => withPrefix(map, key)));
    const values = await now.get(newKeys.filter((key) => key !== undefined));
    let next = 0;
    return newKeys.map((key) => {
      const value = key === undefined ? undefined : values[next++];
      return key === undefined || value === undefined ? undefined : [key, value];
    });
  }

  async #derivedKeys(keys: readonly Uint8Array[], reads: StatementReads): Promise<readonly (Uint8Array | undefined)[]> {
    const source = { ...this.#execution, reads };
    const derived: (Uint8Array | undefined)[] = [];
    for (const stored of await reads.get(keys)) {
      const before = stored && (await this.#oldRows.values(stored, source));
      const row = before && this.#sources.map(({ position }) => before[position] ?? null);
      derived.push(row && this.writer.keyOf(row, this.#execution));
    }
    return derived;
  }

  /** Returns the keys of all entries and chunks written for the old rows with these keys and copies. */
  async writtenFor(
    keys: readonly Uint8Array[],
    copies: readonly (StoredRow | undefined)[],
    reads: StatementReads,
  ): Promise<readonly Uint8Array[]> {
    const map = this.#map;
    const written =
      map === undefined ? [] : keys.filter((_, i) => copies[i] !== undefined).map((key) => withPrefix(map, key));
    const [loader, source] = [this.writer.loader("entries"), { ...this.#execution, reads }];
    for (const copy of copies) {
      if (copy === undefined) continue;
      const entries = await this.writer.entriesOf(await loader.values(copy[1], source), copy[0], this.#execution);
      written.push(copy[0], ...entries.map(({ key }) => key));
      for (const key of chunkKeysOf(copy[1])) written.push(key);
    }
    return written;
  }
}

const withPrefix = (storage: number, key: Uint8Array): Uint8Array => entryKey(storagePrefix(storage), columnsOf(key));
