/** What DDL has done with rows that exist: filling a new index, checking, copying into another shape. */
import { type KeyRange, prefixRange, successor } from "../../keyspace/key-range.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { storagesOf } from "../catalog/catalog-store.ts";
import { claimStorages } from "../catalog/dropped-storages.ts";
import type { Index, Table } from "../catalog/relation.ts";
import type { RowChanges, RowChecks } from "../ddl/ddl-context.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import type { SqlRow } from "../session/sql-session.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { BulkWriter } from "./bulk-writer.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { columnValues, couldNotCreate, isReferring, type Reference, tableFields } from "./change-work.ts";
import { checkChildren } from "./references.ts";
import { type Entry, TableWriter } from "./table-writer.ts";

/** All rows of a table. The prefix alone is the key that protects its shape (L5 of `catalog/catalog-change.ts`). */
export function tableRange(storage: number): KeyRange {
  const prefix = storagePrefix(storage);
  return { from: successor(prefix), to: prefixRange(prefix).to };
}

interface EntrySink {
  /** An entry whose key exists already. A promise only now and then. */
  add(entry: Entry): Promise<Entry | undefined> | Entry | undefined;
  finish(): Promise<Entry | undefined>;
}

export interface StoredRowsOptions {
  /** With the catalog as it is now. */
  readonly context: () => PlanContext;
  readonly execution: ChangeExecution;
  /** A snapshot that is newer than the lock of the table, so that it has the rows of all who held it before. */
  readonly newReads: (table: Table) => StatementReads;
  readonly service: TransactionService;
  /** Entries that others commit at once are visible to the transaction's next statements: READ COMMITTED. */
  readonly isBulk: boolean;
}

export class StoredRows implements RowChanges {
  readonly #options: StoredRowsOptions;

  constructor(options: StoredRowsOptions) {
    this.#options = options;
  }

  get seesCopies(): boolean {
    return this.#options.isBulk;
  }

  async hasMoreRows(table: Table, count: number): Promise<boolean> {
    let left = count;
    for await (const page of this.#pages(table, undefined, count + 1)) left -= page.length;
    return left < 0;
  }

  async *#pages(
    table: Table,
    reads: StatementReads = this.#options.newReads(table),
    limit?: number,
  ): AsyncGenerator<readonly (readonly [Uint8Array, Uint8Array])[]> {
    const { execution } = this.#options;
    for await (const page of reads.scan(tableRange(table.rows.storage), limit === undefined ? {} : { limit })) {
      yield page;
      await execution.pause?.();
      execution.check?.();
    }
  }

  async fillIndex(table: Table, index: Index): Promise<void> {
    const { execution } = this.#options;
    const writer = new TableWriter(this.#options.context(), {
      ...table,
      indexes: [...table.indexes.filter(({ oid }) => oid !== index.oid), index],
    });
    const reader = writer.reader();
    const sink = await this.#sink([index.storage], writer);
    const refuse = this.#refuser(writer);
    for await (const page of this.#pages(table)) {
      for (const [key, stored] of page) {
        const values = reader.open(stored).values();
        const entry = await writer.entryFor(index, values, key, execution);
        if (entry === undefined) continue; // the condition of the index leaves it out
        const added = sink.add(entry);
        refuse(added instanceof Promise ? await added : added);
      }
    }
    refuse(await sink.finish());
    execution.work.noteDeferrable(table, index, { values: undefined, isNew: true });
  }

  async checkRows(table: Table, checks: RowChecks): Promise<void> {
    const reads = this.#options.newReads(table);
    const check = this.#checksOf(table, checks, checks.isAtOneMoment === true ? reads : undefined);
    const reader = new TableWriter(this.#options.context(), table).reader();
    for await (const page of this.#pages(table, reads)) {
      const rows = page.map(([, stored]) => reader.open(stored).values());
      await check(rows);
    }
  }

  /** For the first row that does not fit: 23502, 23514 or 23503. */
  #checksOf(
    table: Table,
    { notNull, constraints }: RowChecks,
    parents?: StatementReads,
  ): (rows: readonly SqlRow[]) => Promise<void> {
    const { execution } = this.#options;
    const context = this.#options.context();
    const places = notNull.map((number) => table.columns.findIndex((column) => column.number === number));
    const expressions = constraints.flatMap(
      (constraint): { readonly name: string; readonly expression: TableExpression }[] =>
        constraint.type !== "check"
          ? []
          : [
              {
                name: constraint.name,
                expression: planStoredExpression(context, table, constraint.expression, {
                  clause: "check constraints",
                }),
              },
            ],
    );
    const references = constraints.filter((constraint): constraint is Reference => constraint.type === "foreign-key");
    return async (rows) => {
      for (const row of rows) {
        for (const place of places) {
          if ((row[place] ?? null) !== null) continue;
          const column = table.columns[place]?.name ?? "";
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

  async copyRows(from: Table, to: Table, values: ReadonlyMap<number, string>, checks: RowChecks): Promise<void> {
    const { execution } = this.#options;
    const context = this.#options.context();
    const reader = new TableWriter(context, from).reader();
    const writer = new TableWriter({ ...context }, to);
    const check = this.#checksOf(to, checks);
    const sources = to.columns.map((column, i) => {
      const sql = values.get(column.number);
      const place = from.columns.findIndex(({ number }) => number === column.number);
      const isGenerated = column.generated !== undefined;
      if (sql === undefined) return { place, isGenerated, expression: undefined };
      const target = { name: column.name, type: writer.columnTypes[i] as SqlType, typmod: column.typmod };
      const stored = { sql, searchPath: context.searchPath };
      const use = { clause: "UPDATE", column: target } as const;
      return { place, isGenerated, expression: planStoredExpression(context, isGenerated ? to : from, stored, use) };
    });
    const sink = await this.#sink([...storagesOf(to)], writer);
    const refuse = this.#refuser(writer);
    // Rows with the same columns are copied as they are: only their keys are new.
    const isSame = values.size === 0 && to.columns.every((column, i) => column.number === from.columns[i]?.number);
    for await (const page of this.#pages(from)) {
      const rows: SqlRow[] = [];
      for (const [, stored] of page) {
        const before = reader.open(stored).values();
        if (isSame) {
          rows.push(before);
          continue;
        }
        const row: SqlValue[] = [];
        for (const { place, expression, isGenerated } of sources) {
          const isOld = expression === undefined || isGenerated;
          const value = isOld ? (before[place] ?? null) : expression.evaluate(before, execution);
          row.push(value instanceof Promise ? await value : value);
        }
        // They read the new values of the others.
        for (const [i, { expression, isGenerated }] of sources.entries()) {
          if (isGenerated && expression !== undefined) row[i] = await expression.evaluate(row, execution);
        }
        rows.push(row);
      }
      await check(rows);
      for (let i = 0; i < rows.length; i++) {
        const made = writer.everything(rows[i] as SqlRow, execution, isSame ? page[i]?.[1] : undefined); // by the bound
        for (const entry of made instanceof Promise ? await made : made) {
          const added = sink.add(entry);
          refuse(added instanceof Promise ? await added : added);
        }
      }
    }
    refuse(await sink.finish());
    for (const index of to.indexes) execution.work.noteDeferrable(to, index, { values: undefined, isNew: true });
  }

  /** New storages are written at once and in parts; a transaction with a fixed snapshot would not see that, so it writes them itself. */
  async #sink(storages: readonly number[], writer: TableWriter): Promise<EntrySink> {
    const { execution, service, isBulk } = this.#options;
    if (isBulk) {
      await claimStorages(service, execution.writes, storages);
      return new BulkWriter<Entry>(service);
    }
    return {
      add: (entry) => {
        const { key, value, isUnique, index, values } = entry;
        if (isUnique) execution.work.noteUnique(key, writer.table, index, values, writer);
        return execution.writes.insert(key, value) ? undefined : entry;
      },
      finish: () => Promise.resolve(undefined),
    };
  }

  /** Fails for an entry whose key exists already. */
  #refuser(writer: TableWriter): (duplicate: Entry | undefined) => void {
    return (duplicate) => {
      if (duplicate === undefined) return;
      throw duplicateInIndex(duplicate, writer, this.#options.execution);
    };
  }
}

/** 23505 for an index that cannot be made. */
export function duplicateInIndex(entry: Entry, writer: TableWriter, { work }: ChangeExecution): SqlError {
  return couldNotCreate(entry.index, work.duplicate({ ...entry, table: writer.table, writer }));
}
