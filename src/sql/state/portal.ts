/**
 * A portal: a statement with its parameters and its remaining rows. It also backs a SQL cursor.
 * A run produces batches of any size, and the portal returns as many rows as the client requests.
 */

import type {
  CopyInResult,
  CopyOutResult,
  RowsResult,
  SqlResult,
  StatementDescription,
} from "../contract/sql-session.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";

export interface Prepared {
  readonly name: string;
  readonly text: string;
  readonly statement: ParsedStatement | undefined;
  readonly parameterTypes: readonly number[];
  readonly description: StatementDescription;
  /** For `pg_prepared_statements`: the time, and the text of PREPARE. */
  readonly preparedAtMs?: number;
  readonly sqlText?: string;
}

/** What `pg_cursors` shows, and the relations that the query reads (trigger/table-unchanged). */
interface CursorDeclaration {
  readonly text: string;
  /** On the clock of `now()`, with which clients compare it to find the cursors of their transaction. */
  readonly at: bigint;
  readonly isScrollable: boolean;
  readonly isBinary?: boolean;
  readonly reads: readonly number[];
}

/** A running or completed statement. */
export type StatementRun =
  | {
      readonly type: "rows";
      readonly columns: readonly ResultColumn[];
      readonly rows: QueryRows;
      /** A tag such as `SELECT`, to which the row count is appended unless `isCompleteTag` is set. */
      readonly tag: string;
      readonly isCompleteTag?: boolean;
      /** The statement has ended, and reading its rows no longer needs a transaction. */
      readonly isComplete?: boolean;
      /** All rows that `rows` will return, if they are known. */
      readonly all?: readonly SqlRow[];
      /** Reads all rows of a complete run that has no `all`, without consuming `rows`. */
      readonly preview?: () => AsyncGenerator<readonly SqlRow[], void>;
      /** For the query of a cursor: the relations that it reads. */
      readonly reads?: readonly number[];
    }
  | { readonly type: "done"; readonly tag: string }
  | CopyInResult
  | (CopyOutResult & { close(): Promise<void> });

/** The session's wrapper around each fetch of rows, which can fail after the session's own call has returned. */
export type RowGuard = (
  next: () => MaybePromise<readonly SqlRow[] | undefined>,
) => Promise<readonly SqlRow[] | undefined>;

/** The approximate memory of a portal, without its statement, parameters and rows. */
export const PORTAL_BYTES = 1_000;
const TEXT_FORMATS: readonly number[] = [];

let created = 0;
/** The number of portals that this process has created. Later portals have higher numbers. */
export const portalsCreated = (): number => created;

export class Portal {
  readonly number: number = ++created;
  readonly name: string;
  readonly prepared: Prepared | undefined;
  readonly parameters: readonly SqlValue[];
  /** The result formats of Bind, kept for the protocol. */
  formats: readonly number[] = TEXT_FORMATS;
  /** WITH HOLD: outlives its transaction. */
  readonly isHeld: boolean;
  /** Set for a cursor. */
  declared: CursorDeclaration | undefined;
  /** Its statement has failed, so it cannot be run again, even after ROLLBACK TO. */
  isFailed = false;
  /** Its statement is being evaluated, so the functions that it calls must not close it. */
  isActive = false;
  /** Releases what was charged to the budget for it: its parameters, or the rows of its cursor. */
  onClose: (() => void) | undefined;
  #run: StatementRun | undefined;
  /** Buffered rows of the last batch that the client has not requested yet. */
  #buffered: readonly SqlRow[] = [];
  #isAtEnd = false;
  #hasTaken = false;

  constructor(
    name: string,
    run: StatementRun | undefined,
    options: { readonly isHeld: boolean; readonly prepared?: Prepared; readonly parameters?: readonly SqlValue[] },
  ) {
    this.name = name;
    this.#run = run;
    this.isHeld = options.isHeld;
    this.prepared = options.prepared;
    this.parameters = options.parameters ?? [];
  }

  static bound(name: string, prepared: Prepared, parameters: readonly SqlValue[]): Portal {
    return new Portal(name, undefined, { isHeld: false, prepared, parameters });
  }

  get isStarted(): boolean {
    return this.#run !== undefined || this.isFailed;
  }

  /** Reopens the portal if its transaction ended with the statement and closed it. */
  start(run: StatementRun): void {
    this.#run = run;
    this.#isAtEnd = false;
    this.isFailed = false;
  }

  /** Only a portal that returns rows can be executed more than once. */
  checkResumable(): void {
    if (this.isFailed || this.#run?.type !== "rows") throw new SqlError("55000", `portal "${this.name}" cannot be run`);
  }

  /** For CLOSE. Fails with 24000. */
  checkInactive(): void {
    if (this.isActive) throw new SqlError("24000", `cannot drop active portal "${this.name}"`);
  }

  /** True if the portal holds nothing that needs closing. */
  get isDone(): boolean {
    if (this.onClose !== undefined) return false;
    return this.#run === undefined || this.#run.type === "done" || (this.#run.type === "rows" && this.#isAtEnd);
  }

  get columns(): readonly ResultColumn[] | undefined {
    return this.#run?.type === "rows" ? this.#run.columns : this.prepared?.description.columns;
  }

  /** Returns at most `rowsMax` rows (0: all remaining). Each fetch runs inside `guard`. */
  result(rowsMax: number, guard: RowGuard): SqlResult {
    const run = this.#run;
    if (run === undefined) return { type: "empty" };
    const complete = rowsMax === 0 && !this.#hasTaken ? completeResult(run) : undefined;
    this.#hasTaken = true;
    if (complete !== undefined) {
      this.#isAtEnd = true;
      return complete;
    }
    return run.type === "rows" ? new PortalRows(this, run, { rowsMax, guard }) : run;
  }

  /** Returns the next rows, or undefined if none remain. */
  take(limit: number): MaybePromise<readonly SqlRow[] | undefined> {
    this.#hasTaken = true;
    if (this.#buffered.length > 0) return this.#takeBuffered(limit);
    if (this.#isAtEnd || this.#run?.type !== "rows") return undefined;
    return andThen(this.#nextOf(this.#run.rows, limit), (batch) => {
      if (batch === undefined) {
        this.#isAtEnd = true;
        return undefined;
      }
      this.#buffered = batch;
      return this.#takeBuffered(limit);
    });
  }

  #nextOf(rows: QueryRows, limit: number): MaybePromise<readonly SqlRow[] | undefined> {
    let batch: MaybePromise<readonly SqlRow[] | undefined>;
    this.isActive = true;
    try {
      batch = rows.next(limit);
      return batch instanceof Promise ? batch.finally(() => (this.isActive = false)) : batch;
    } finally {
      this.isActive = batch instanceof Promise;
    }
  }

  #takeBuffered(limit: number): readonly SqlRow[] {
    const rows = limit >= this.#buffered.length ? this.#buffered : this.#buffered.slice(0, limit);
    this.#buffered = limit >= this.#buffered.length ? [] : this.#buffered.slice(limit);
    return rows;
  }

  async close(): Promise<void> {
    this.onClose?.();
    this.onClose = undefined;
    if (this.#run?.type === "rows" && !this.#isAtEnd) await this.#run.rows.close();
    if (this.#run?.type === "copy-out") await this.#run.close();
    this.#isAtEnd = true;
    this.#buffered = [];
  }
}

class PortalRows implements RowsResult {
  readonly type = "rows";
  readonly columns: readonly ResultColumn[];
  end: RowsResult["end"];
  readonly #portal: Portal;
  readonly #run: Extract<StatementRun, { readonly type: "rows" }>;
  readonly #rowsMax: number;
  readonly #guard: RowGuard;
  #sent = 0;

  constructor(
    portal: Portal,
    run: Extract<StatementRun, { readonly type: "rows" }>,
    { rowsMax, guard }: { readonly rowsMax: number; readonly guard: RowGuard },
  ) {
    this.columns = run.columns;
    this.#portal = portal;
    this.#run = run;
    this.#rowsMax = rowsMax;
    this.#guard = guard;
  }

  next(): Promise<readonly SqlRow[] | undefined> {
    return this.#guard(this.#next);
  }

  readonly #next: Parameters<RowGuard>[0] = () => {
    if (this.end !== undefined) return undefined;
    const remaining = this.#rowsMax === 0 ? Number.POSITIVE_INFINITY : this.#rowsMax - this.#sent;
    if (remaining <= 0) {
      this.end = { type: "suspended" };
      return undefined;
    }
    this.#portal.isFailed = true; // until the rows have arrived
    return andThen(this.#portal.take(remaining), (rows) => this.#onRows(rows));
  };

  #onRows(rows: readonly SqlRow[] | undefined): readonly SqlRow[] | undefined {
    this.#portal.isFailed = false;
    if (rows === undefined) {
      const { tag, isCompleteTag } = this.#run;
      this.end = { type: "done", tag: isCompleteTag === true ? tag : `${tag} ${this.#sent}` };
      return undefined;
    }
    this.#sent += rows.length;
    return rows;
  }
}

/** Returns the result of a run that has ended and holds no resources. undefined: the result has to be streamed. */
export function completeResult(run: StatementRun): SqlResult | undefined {
  if (run.type === "done") return run;
  if (run.type !== "rows" || run.all === undefined || run.isCompleteTag === true) return undefined;
  return new CompleteRows(run.columns, run.all, run.tag);
}

export class CompleteRows implements RowsResult {
  readonly type = "rows";
  readonly columns: readonly ResultColumn[];
  readonly all: readonly SqlRow[];
  readonly end: RowsResult["end"];
  #isTaken = false;

  constructor(columns: readonly ResultColumn[], all: readonly SqlRow[], tag: string) {
    this.columns = columns;
    this.all = all;
    this.end = { type: "done", tag: `${tag} ${all.length}` };
  }

  next(): Promise<readonly SqlRow[] | undefined> {
    const rows = this.#isTaken || this.all.length === 0 ? undefined : this.all;
    this.#isTaken = true;
    return Promise.resolve(rows);
  }
}

/** The run of a statement whose rows are all in memory. `isComplete`: as in `StatementRun`. */
export function runOfRows(
  columns: readonly ResultColumn[],
  all: readonly SqlRow[],
  tag: string,
  isComplete: boolean,
): StatementRun {
  return { type: "rows", columns, rows: inMemoryRows(all), tag, isComplete, all };
}

/** Runs `last` after the data of a result and before its command tag, so that an error of `last` replaces the tag. */
export async function endingWith(result: SqlResult, last: () => MaybePromise<void>): Promise<SqlResult> {
  const thenLast = async <T>(next: Promise<T | undefined>): Promise<T | undefined> => {
    const data = await next;
    if (data === undefined) await last();
    return data;
  };
  switch (result.type) {
    case "done":
    case "empty":
      await last();
      return result;
    case "rows":
      return {
        type: "rows",
        columns: result.columns,
        next: () => thenLast(result.next()),
        get end() {
          return result.end;
        },
      };
    case "copy-out":
      return {
        ...result,
        next: () => thenLast(result.next()),
        get tag() {
          return result.tag;
        },
      };
    case "copy-in":
      return {
        ...result,
        finish: async () => {
          const tag = await result.finish();
          await last();
          return tag;
        },
      };
  }
}

/** Wraps rows that are already in memory. */
export function inMemoryRows(rows: readonly SqlRow[]): QueryRows {
  let left: readonly SqlRow[] | undefined = rows.length === 0 ? undefined : rows;
  return {
    next: () => {
      const now = left;
      left = undefined;
      return now;
    },
    close: () => undefined,
  };
}
