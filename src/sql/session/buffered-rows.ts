/** The rows of a statement that writes or locks. The client receives them after the statement has ended. */
import type { SessionExecution } from "../execution/session-context.ts";
import { awaited, type Coroutine } from "../maybe-promise.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { RowFile, RowFormat } from "../query/run/row-file.ts";
import { bytesOf, runtimeOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import { runOfRows, type StatementRun } from "../state/portal.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";

/** Rows beyond `work_mem` go to a temporary file. The owner calls either `toRun` or `close`. */
export class BufferedRows {
  /** The first rows. */
  readonly rows: SqlRow[] = [];
  readonly #execution: SessionExecution;
  readonly #columns: readonly ResultColumn[] | undefined;
  #bytes = 0;
  #file: RowFile | undefined;

  /** Without `columns`, all rows have to fit in memory. */
  constructor(execution: SessionExecution, columns?: readonly ResultColumn[]) {
    this.#execution = execution;
    this.#columns = columns;
  }

  get count(): number {
    return this.rows.length + (this.#file?.count ?? 0);
  }

  /** Fails with 53200. The caller must await the promise, if one is returned. */
  add(batch: readonly SqlRow[]): Promise<void> | undefined {
    const { memoryBytesMax, environment, temporaryFiles } = this.#execution;
    for (const row of batch) this.#bytes += bytesOf(row);
    const isFull = this.#file !== undefined || this.#bytes > memoryBytesMax;
    const columns = temporaryFiles === undefined ? undefined : this.#columns;
    if (columns !== undefined && (isFull || !environment.budget.hasCapacity(this.#bytes)))
      return this.#spill(batch, columns);
    if (isFull) {
      throw new SqlError("53200", "out of memory", {
        detail: `The statement writes, and returns more than ${memoryBytesMax} bytes.`,
        hint: "Return fewer rows or columns, or raise work_mem.",
      });
    }
    for (const row of batch) this.rows.push(row);
    environment.budget.checkCapacity(this.#bytes);
    return undefined;
  }

  async #spill(batch: readonly SqlRow[], columns: readonly ResultColumn[]): Promise<void> {
    this.#file ??= this.#newFile(columns);
    for (const row of batch) {
      const added = this.#file.add(row);
      if (added !== undefined) await added;
    }
  }

  /** After the commit, a timeout or a cancel request no longer applies: its error would suggest a rollback. */
  #newFile(columns: readonly ResultColumn[]): RowFile {
    const execution = this.#execution;
    const check = (): void => {
      if (execution.owner.block === execution.block) execution.check?.();
    };
    const types = columns.map(({ type }) => type);
    return new RowFile(new RowFormat(types, execution.environment.types), runtimeOf({ ...execution, check }));
  }

  /** Adds all rows of a query. */
  *collect(rows: QueryRows): Coroutine<void> {
    try {
      for (let batch = yield* awaited(rows.next()); batch !== undefined; batch = yield* awaited(rows.next()))
        yield* awaited(this.add(batch));
    } finally {
      yield* awaited(rows.close());
    }
  }

  /** Completes the file, so that a full disk fails the statement before its commit. */
  flush(): Promise<void> | undefined {
    return this.#file?.flush();
  }

  toRun(columns: readonly ResultColumn[], tag: string): StatementRun {
    const file = this.#file;
    if (file === undefined) return runOfRows(columns, this.rows, tag, true);
    const rest = file.rows();
    const next = async (): Promise<readonly SqlRow[] | undefined> => {
      if (this.rows.length > 0) return this.rows.splice(0);
      const { value: batch } = await rest.next();
      if (batch !== undefined) return batch;
      await this.close();
      return undefined;
    };
    const close = async (): Promise<void> => {
      await rest.return();
      await this.close();
    };
    const first = this.rows;
    const preview = async function* (): AsyncGenerator<readonly SqlRow[], void> {
      yield first;
      yield* file.rows();
    };
    return { type: "rows", columns, rows: { next, close }, preview, tag, isComplete: true };
  }

  close(): Promise<void> | undefined {
    const file = this.#file;
    this.#file = undefined;
    return file?.remove();
  }
}
