/** The operations of DDL on existing rows: backfilling an index, validating constraints, rewriting a table. */

import { PACKING_PROGRAM, PackedPage } from "../../txn/tablet/packing-program.ts";
import { encodeCatalogValue, garbageKey } from "../catalog/catalog-store.ts";
import {
  type Constraint,
  hasEntries,
  type Index,
  type StoredExpression,
  type Table,
  vectorMetricOf,
} from "../catalog/relation.ts";
import type { RowChanges, RowChecks } from "../ddl/ddl-context.ts";
import type { ChangeExecution } from "../dml/change-execution.ts";
import { columnValues, couldNotCreate, isReferring, tableFields } from "../dml/change-work.ts";
import type { Reference } from "../dml/constraint-check.ts";
import { isPackable, type PackedRows } from "../dml/packed-rows.ts";
import { planPartitionCheck } from "../dml/partition-keys.ts";
import { checkChildren } from "../dml/references.ts";
import { planChecks } from "../dml/row-rules.ts";
import type { TableEntry } from "../dml/table-indexes.ts";
import { TableWriter } from "../dml/table-writer.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { CatchUpTarget, RoundReads } from "./catch-up.ts";
import { NewEntries } from "./new-entries.ts";
import { orphanRows } from "./orphan-rows.ts";
import { hasDerivedKeys, TableCopy } from "./table-copy.ts";
import { buildVectorIndex } from "./vector-build.ts";

export interface StoredRowsOptions {
  /** Returns a planning context with the current catalog. */
  readonly context: () => PlanContext;
  readonly execution: ChangeExecution;
  /** Returns a statement whose snapshot is newer than the table lock, so it sees all earlier writers. */
  readonly newStatement: () => SqlStatement;
  /** As in `CatalogStore`. Until then a vector index stays empty, because some writers would not maintain it. */
  readonly hasVectorsAndRanges: boolean;
  /** The rows are known to satisfy new foreign keys. */
  readonly trustsForeignKeys?: boolean;
  /** Called for each index that is built on existing rows. */
  readonly onFill?: (table: Table, index: Index) => void;
  /** Called after a rewrite has copied the rows, with the numbers of the columns that have new values. */
  readonly onCopy: (from: Table, to: Table, changedColumns: ReadonlySet<number>) => Promise<void>;
  /** Set for an online change. Rows are then read at one snapshot, and catch-up targets apply concurrent changes. */
  readonly hooks?: CatchUpHooks;
}

export interface CatchUpHooks {
  follow(target: CatchUpTarget): void;
  /** The snapshot that the targets reflect. */
  reads(): StatementReads;
  /** Checks the deferrable keys recorded so far. */
  checkDeferrable(): Promise<void>;
  /** Allocates a storage id that no table will reference. */
  scratchStorage(): Promise<number>;
}

/** Returns the entries to remove and to add for changed rows. It adds chunks to `sink` itself. */
type EntryChanges = (
  keys: readonly Uint8Array[],
  rows: readonly StoredRow[],
  reads: RoundReads,
  sink: NewEntries,
) => Promise<{ readonly removed: readonly Uint8Array[]; readonly added: readonly TableEntry[] }>;

/** Adds the current row of `page` without decoding it. False: it needs the general path, and nothing was added. */
type AddPacked = (packed: PackedRows, page: PackedPage) => boolean;

interface PageOptions {
  readonly reads?: StatementReads;
  readonly limit?: number;
  /** Decides the size of the pages. */
  readonly sink?: NewEntries;
  /** Once `sink` is large, the rows that this adds to it are not yielded. */
  readonly addPacked?: AddPacked | undefined;
}

const isReference = (constraint: Constraint): constraint is Reference => constraint.type === "foreign-key";

const isOnlyReferences = ({ constraints, notNull, outOfBounds, detached }: RowChecks): boolean =>
  constraints.every(isReference) && notNull.length === 0 && outOfBounds === undefined && detached === undefined;

export class StoredRows implements RowChanges {
  readonly #options: StoredRowsOptions;

  constructor(options: StoredRowsOptions) {
    this.#options = options;
  }

  get #sizes(): BatchSizes {
    return this.#options.execution.session.batchSizes;
  }

  #reads(): StatementReads {
    return this.#options.hooks?.reads() ?? this.#options.newStatement();
  }

  async hasMoreRows(table: Table, count: number): Promise<boolean> {
    let remaining = count;
    for await (const page of this.#pages(table, { limit: count + 1 })) remaining -= page.length;
    return remaining < 0;
  }

  /** Yields to the event loop between pages. A large row is alone in its page. */
  async *#pages(
    table: Table,
    { reads = this.#reads(), sink, addPacked, ...options }: PageOptions,
  ): AsyncGenerator<readonly StoredRow[]> {
    const { execution } = this.#options;
    const program = options.limit === undefined ? () => PACKING_PROGRAM : undefined;
    for await (const rows of reads.scan(tableRange(table.rows.storage), {
      ...options,
      program,
      isLarge: addPacked !== undefined,
    })) {
      const page = new PackedPage(rows);
      if (addPacked !== undefined) await sink?.expect(page.count);
      while (page.isValid) {
        const packed = addPacked && sink?.packed();
        const count = sink?.pageRows ?? this.#sizes.storedRows;
        if (packed === undefined || addPacked === undefined) yield* withLargeRowsAlone(page.take(count));
        else if (addPackedRows(packed, page, count, addPacked) > 0) await sink?.add([]);
        else yield page.take(1);
        await execution.pause?.();
        execution.check?.();
      }
      page.close();
    }
  }

  #newEntries(writer: TableWriter, mode: "early" | "sorted"): NewEntries {
    return new NewEntries(writer, this.#options.execution, this.#options.newStatement(), mode);
  }

  async fillIndex(table: Table, index: Index): Promise<void> {
    if (!hasEntries(index)) return;
    this.#options.onFill?.(table, index);
    // Most indexes are created with their table, and planning the writer costs more than this scan.
    if (this.#options.hooks === undefined && !(await this.hasMoreRows(table, 0))) return;
    const { execution } = this.#options;
    const writer = new TableWriter(this.#options.context(), { ...table, indexes: [index] });
    const loader = writer.loader("entries");
    const evaluate = async (rows: readonly StoredRow[], reads: StatementReads): Promise<readonly TableEntry[]> => {
      const source = { ...execution, reads };
      const entries: TableEntry[] = [];
      for (const [key, stored] of rows) {
        const values = loader.values(stored, source);
        const found = writer.entriesOf(values instanceof Promise ? await values : values, key, execution);
        entries.push(...(found instanceof Promise ? await found : found));
        if (execution.environment.budget.isDue) await execution.pause?.();
      }
      return entries;
    };
    const entriesOf: typeof evaluate = (...args) => execution.session.runRestricted(table, () => evaluate(...args));
    const sink = this.#newEntries(writer, "early");
    const reads = this.#reads();
    const addPacked = isPackable(index) ? addEntriesOf : undefined;
    if (vectorMetricOf(index) === undefined) {
      for await (const page of this.#pages(table, { reads, sink, addPacked }))
        await sink.add(await entriesOf(page, reads));
    } else if (this.#options.hasVectorsAndRanges)
      await buildVectorIndex(
        index,
        { pages: () => this.#pages(table, { reads, limit: Number.POSITIVE_INFINITY }), writer, reads },
        sink,
        execution,
      );
    await sink.finish();
    execution.work.recordDeferrable(table, index, { values: undefined, isNew: true });
    // An entry depends only on its row, so the row at the previous snapshot determines which entry to remove.
    this.#follow(writer, async (keys, rows, { before, now }) => {
      const values = await before.get(keys);
      const old = await entriesOf(
        keys.flatMap((key, i): StoredRow[] => (values[i] === undefined ? [] : [[key, values[i]]])),
        before,
      );
      return { removed: old.map(({ key }) => key), added: await entriesOf(rows, now) };
    });
  }

  /** In an online change, replaces the entries of concurrently changed rows. */
  #follow(writer: TableWriter, changesOf: EntryChanges): void {
    const { hooks } = this.#options;
    hooks?.follow((reads) => {
      const sink = this.#newEntries(writer, "sorted");
      return {
        replace: async (keys, rows) => {
          const { removed, added } = await changesOf(keys, rows, reads, sink);
          await sink.replace(removed, added);
        },
        finish: async () => {
          await sink.finish();
          await hooks.checkDeferrable();
        },
      };
    });
  }

  async checkRows(table: Table, checks: RowChecks): Promise<void> {
    if (this.#options.trustsForeignKeys === true && isOnlyReferences(checks)) return;
    const reads = this.#reads();
    const parents = checks.usesOneSnapshot === true ? reads : undefined;
    const references = checks.constraints.filter(isReference);
    // For a few children, lookups are cheaper than reading all parents.
    const { detached } = checks;
    const joins =
      detached !== undefined ||
      (parents !== undefined && references.length > 0 && (await this.hasMoreRows(table, this.#sizes.largeKeys)));
    const constraints = joins ? checks.constraints.filter((it) => !isReference(it)) : checks.constraints;
    if (constraints.length + checks.notNull.length > 0 || checks.outOfBounds !== undefined)
      await this.#checkEachRow(table, { ...checks, constraints }, reads, parents);
    for (const reference of joins ? references : []) await this.#checkByJoin(table, reference, reads, detached);
  }

  async #checkByJoin(table: Table, reference: Reference, reads: StatementReads, detached?: Table): Promise<void> {
    const { execution } = this.#options;
    const context = this.#options.context();
    const { writes, session } = execution;
    const orphans = orphanRows(table, reference, context, { ...execution, reads }, detached);
    try {
      for (let rows = await orphans.next(); rows !== undefined; rows = await orphans.next()) {
        const checks = rows.map((values) => ({ type: "child" as const, table, reference, values }));
        await checkChildren(checks, { ...context, session, writes }, { parents: reads });
      }
    } finally {
      await orphans.close();
    }
  }

  async #checkEachRow(table: Table, checks: RowChecks, reads: StatementReads, parents?: StatementReads): Promise<void> {
    const check = this.#checksOf(table, checks, parents);
    let loader: ReturnType<TableWriter["loader"]> | undefined;
    const add = async (page: readonly StoredRow[], from: StatementReads): Promise<void> => {
      loader ??= new TableWriter(this.#options.context(), table).loader("all"); // not for an empty table
      const source = { ...this.#options.execution, reads: from };
      const rows: SqlRow[] = [];
      for (const [, stored] of page) {
        const values = loader.values(stored, source);
        rows.push(values instanceof Promise ? await values : values);
      }
      await check(rows);
    };
    for await (const page of this.#pages(table, { reads })) await add(page, reads);
    this.#options.hooks?.follow(({ now }) => ({
      replace: async (_, rows) => {
        for (const page of withLargeRowsAlone(rows)) await add(page, now);
      },
      finish: () => Promise.resolve(),
    }));
  }

  /** Returns a validator that throws 23502, 23514 or 23503 for the first violating row. */
  #checksOf(
    table: Table,
    { notNull, constraints, outOfBounds }: RowChecks,
    parents?: StatementReads,
  ): (rows: readonly SqlRow[]) => Promise<void> {
    const { execution } = this.#options;
    const context = this.#options.context();
    const positions = notNull.map((number) => table.columns.findIndex((column) => column.number === number));
    const expressions = planChecks(context, table, constraints);
    const references = constraints.filter(isReference);
    const isInBounds = outOfBounds && planPartitionCheck(context, table);
    return async (rows) => {
      for (const row of rows) {
        if (outOfBounds !== undefined && (await isInBounds?.(row, execution)) === false) throw outOfBounds;
        for (const position of positions) {
          if ((row[position] ?? null) !== null) continue;
          const column = table.columns[position]?.name ?? "";
          const message = `column "${column}" of relation "${table.name}" contains null values`;
          throw new SqlError("23502", message, { ...tableFields(table, execution.environment.types), column });
        }
        for (const { name, expression } of expressions) {
          if ((await expression.evaluate(row, execution)) !== false) continue;
          const message = `check constraint "${name}" of relation "${table.name}" is violated by some row`;
          throw new SqlError("23514", message, {
            ...tableFields(table, execution.environment.types),
            constraint: name,
          });
        }
      }
      const checks = references.flatMap((reference) =>
        rows.flatMap((row) => {
          const values = columnValues(table, reference.columns, row);
          return isReferring(table, reference, values, execution.environment.types)
            ? { type: "child" as const, table, reference, values }
            : [];
        }),
      );
      if (checks.length === 0) return;
      const { writes, session } = execution;
      await checkChildren(checks, { ...context, session, writes }, { parents });
    };
  }

  async copyRows(
    from: Table,
    to: Table,
    values: ReadonlyMap<number, StoredExpression>,
    checks: RowChecks,
  ): Promise<void> {
    const { execution, hooks } = this.#options;
    const shape = { from, to, values };
    const map = hasDerivedKeys(shape) ? undefined : await hooks?.scratchStorage();
    const copy = new TableCopy(this.#options.context(), shape, execution, map);
    const check = this.#checksOf(to, checks);
    const entriesOf = async (
      target: NewEntries,
      ...[page, source, earlier]: Parameters<TableCopy["convert"]>
    ): Promise<readonly TableEntry[]> => {
      const rows = await copy.convert(page, source, earlier);
      await check(rows);
      return await execution.session.runRestricted(to, () =>
        copy.entries(page, rows, (key, chunk) => target.addChunk(key, chunk)),
      );
    };
    // Garbage even if the statement commits
    if (map !== undefined) execution.writes.update(garbageKey(map), encodeCatalogValue({}));
    const sink = this.#newEntries(copy.writer, "early");
    const isVerbatim =
      copy.isSame && map === undefined && checks.constraints.length === 0 && to.indexes.every(isPackable);
    const notNull = checks.notNull.map((number) => to.columns.findIndex((column) => column.number === number));
    const first = this.#reads();
    const addRow: AddPacked = (packed, page) => {
      if (!packed.hasValues(page, notNull)) return false;
      packed.addRow(page.bytes, page.start, page.end);
      return true;
    };
    for await (const page of this.#pages(from, { reads: first, sink, addPacked: isVerbatim ? addRow : undefined }))
      await sink.add(await entriesOf(sink, page, first));
    await sink.finish();
    await this.#options.onCopy(from, to, new Set(values.keys()));
    for (const index of to.indexes) execution.work.recordDeferrable(to, index, { values: undefined, isNew: true });
    this.#follow(copy.writer, async (keys, rows, reads, target) => {
      const copies = await copy.copiesOf(keys, reads);
      const earlier = new Map(keys.map((key, i) => [key, copies[i]]));
      const added: TableEntry[] = [];
      for (const page of withLargeRowsAlone(rows)) {
        const earlierCopies = page.map(([key]) => earlier.get(key));
        // With a GIN index, there can be more entries than a call can have arguments.
        for (const entry of await entriesOf(target, page, reads.now, earlierCopies)) added.push(entry);
      }
      const removed = await execution.session.runRestricted(to, () => copy.writtenFor(keys, copies, reads.now));
      return { removed, added };
    });
  }
}

/** Splits a page, so that only one large row is in memory at a time. */
function* withLargeRowsAlone(rows: readonly StoredRow[]): Generator<readonly StoredRow[]> {
  let from = 0;
  for (let at = 0; at < rows.length; at++) {
    const row = rows[at] as StoredRow; // in bounds
    if (!isLargeRow(row[1])) continue;
    if (from < at) yield rows.slice(from, at);
    yield [row];
    from = at + 1;
  }
  if (from < rows.length) yield from === 0 ? rows : rows.slice(from);
}

/** Returns the number of rows that were added: at most `count`, and none from the first one that is declined on. */
function addPackedRows(packed: PackedRows, page: PackedPage, count: number, add: AddPacked): number {
  let added = 0;
  for (; added < count && page.isValid && !isLargeRow(page.bytes, page.start) && add(packed, page); page.next())
    added++;
  return added;
}

const addEntriesOf: AddPacked = (packed, page) => {
  packed.addEntries(page);
  return true;
};

/** 23505 for an index that cannot be created. */
export function duplicateInIndex(entry: TableEntry, table: Table, { work }: ChangeExecution): SqlError {
  return couldNotCreate(entry.index, work.duplicate({ ...entry, table }));
}
