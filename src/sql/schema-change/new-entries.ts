/** Writes the entries of a new index or a table copy, as a separate statement of the DDL's transaction. */
import { valuesOfEntry } from "../catalog/table-entries.ts";
import type { ChangeExecution } from "../dml/change-execution.ts";
import { couldNotCreate } from "../dml/change-work.ts";
import { becomeLarge, finishWrites, spillWrites } from "../dml/large-writes.ts";
import { PackedRows } from "../dml/packed-rows.ts";
import type { TableEntry } from "../dml/table-indexes.ts";
import type { TableWriter } from "../dml/table-writer.ts";
import { hasState } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { WriteMode } from "../storage/write-set.ts";

/** All methods fail with 23505, possibly for an entry of an earlier call. */
export class NewEntries {
  readonly #writer: TableWriter;
  readonly #execution: ChangeExecution;
  #packed: PackedRows | undefined;

  constructor(writer: TableWriter, execution: ChangeExecution, statement: SqlStatement, mode: WriteMode) {
    this.#writer = writer;
    this.#execution = { ...execution, statement, writes: statement };
    statement.writes.mode = mode;
  }

  /** How many rows take about a millisecond. */
  get pageRows(): number {
    const { storedRows, pageRows } = this.#execution.session.batchSizes;
    if (this.#writer.table.indexes.some(({ method }) => method === "gin")) return Math.ceil(storedRows / 8);
    return this.#packed === undefined ? storedRows : pageRows;
  }

  /** Returns undefined while there are few entries. All indexes must be packable. Call `add` after using it. */
  packed(): PackedRows | undefined {
    if (this.#execution.statement.writes.stream === undefined) return undefined;
    return (this.#packed ??= new PackedRows(this.#writer, this.#writer.table.indexes, this.#execution));
  }

  /** At least `rows` more rows follow. If those make the statement large, `packed` works from now on. */
  async expect(rows: number): Promise<void> {
    const { statement, session } = this.#execution;
    if (statement.writes.stream === undefined && rows >= session.batchSizes.largeKeys)
      await becomeLarge(this.#writer, this.#execution)?.catch(rethrow);
  }

  async add(entries: readonly TableEntry[]): Promise<void> {
    const [{ table }, { statement, work }] = [this.#writer, this.#execution];
    for (const entry of entries) {
      const { key, value, isUnique, index, values } = entry;
      if (!isUnique) statement.add(key, value);
      else if (!statement.insert(key, value)) throw couldNotCreate(index, work.duplicate({ ...entry, table }));
      else if (statement.writes.stream === undefined) work.recordUnique(key, table, index, values);
    }
    await spillWrites(this.#writer, this.#execution)?.catch(rethrow);
  }

  /** Unlike DML, this sends no chunk before the entries, because catch-up may roll back to a savepoint meanwhile. */
  addChunk(key: Uint8Array, chunk: Uint8Array): Promise<void> {
    this.#execution.statement.add(key, chunk);
    return this.add([]);
  }

  /** Replaces the entries of changed rows, and records the checks of their deferrable keys. */
  async replace(removed: readonly Uint8Array[], added: readonly TableEntry[]): Promise<void> {
    const { statement, work } = this.#execution;
    for (const key of removed) statement.remove(key);
    for (const { index, key, value, values } of added) {
      if (index.exclusionOperators !== undefined)
        work.recordDeferrable(this.#writer.table, index, { values: key, isNew: true });
      else if (index.isDeferrable === true && (index.nullsAreEqual || !values.includes(null)))
        work.recordDeferrable(this.#writer.table, index, { values: valuesOfEntry(key, value), isNew: true });
    }
    await this.add(added);
  }

  async finish(): Promise<void> {
    const { work, statement } = this.#execution;
    await Promise.resolve(finishWrites(this.#execution)).catch(rethrow);
    await work.forgetKeys(statement.large);
  }
}

function rethrow(error: unknown): never {
  throw hasState(error, "23505") ? couldNotCreate({ name: error.fields.constraint ?? "" }, error) : error;
}
