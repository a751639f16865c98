/**
 * `sql.pg()`: an open transaction in the form of a client and a pool of the `pg` package.
 * Source  the documentation of node-postgres: "pg.Client", "pg.Result" and "Data Types".
 *
 * pg-adapter/stays-open. BEGIN, COMMIT and ROLLBACK act on a savepoint, so a library cannot end the transaction.
 * pg-adapter/one-at-a-time. A second BEGIN is rejected: its COMMIT or ROLLBACK could act on the other's savepoint.
 * pg-adapter/own-statements. A library's transaction has the statements of the client that ran its BEGIN. If its
 *     ROLLBACK also undoes another statement, the outer transaction fails (sql-block/no-silent-undo).
 * pg-adapter/undone-stays-undone. A client rejects statements during its ROLLBACK, and if it is then released. They
 *     come from the other branches of a failed `Promise.all`, and would commit with the outer transaction. It also
 *     rejects them during a ROLLBACK TO. After that, they cannot be told from those of the enclosing transaction.
 * pg-adapter/throws-early. A call with a callback or a cursor throws synchronously. Its caller ignores the returned
 *     promise, so it would wait forever, and a rejection would end the process.
 */

import { AlthingError } from "../../base/errors.ts";
import { isDate } from "../../base/realm.ts";
import type { PgAdapter, PgQuery, PgResult, SqlParameter } from "../../database/sql-api.ts";
import { TRANSACTION } from "../../fs/files/sql-writes.ts";
import { foreignStatementUndone, type SqlBlock, transactionEnded } from "./sql-block.ts";
import type { SqlResponse } from "./sql-service.ts";
import { dateText, parameterText } from "./sql-values.ts";

type Run = (text: string, parameters: readonly (string | null)[] | undefined) => Promise<SqlResponse>;

const CONTROL = /^\s*(begin|start\s+transaction|commit|rollback(?!(?:\s+\w+)?\s+to\b))\b(.*?)[\s;]*$/is;
const ROLLBACK_TO = /^\s*rollback(?:\s+\w+)?\s+to\b/i;
const PREPARE = /^\s*prepare\s+transaction\b/i;
const SAVEPOINT = "SAVEPOINT pg_adapter";
const scripts: Readonly<Record<string, string>> = {
  COMMIT: `RELEASE ${SAVEPOINT}`,
  ROLLBACK: `ROLLBACK TO ${SAVEPOINT}; RELEASE ${SAVEPOINT}`,
};

type Types = NonNullable<PgQuery["types"]>;
let defaultTypes: Promise<Types> | undefined;

/** Its name must contain "Pool": Drizzle then calls `connect` for a transaction (pg-adapter/own-statements). */
export class TransactionAsPgPool implements PgAdapter {
  readonly #block: SqlBlock;
  readonly #run: Run;
  #ownStatements = 0;
  /** `#foreignStatements` at this client's BEGIN. Undefined: it has no open transaction. */
  #foreignAtBegin: number | undefined;
  /** The progress of a ROLLBACK that is this client's last statement. */
  #rollback: "running" | "done" | "released" | undefined;
  /** The ROLLBACK TO statements that are running. */
  #partialRollbacks = 0;

  constructor(block: SqlBlock, run: Run) {
    this.#block = block;
    this.#run = run;
    block.hasLibrary = true;
    Object.assign(this, { [TRANSACTION]: block.transaction });
  }

  query(query: string | PgQuery, given?: readonly unknown[], callback?: unknown): Promise<PgResult> {
    const config = typeof query === "string" ? {} : query;
    if ("submit" in config) throw invalid("it has no cursors and streams; use DECLARE");
    if ("query_timeout" in config && config.query_timeout !== undefined)
      throw invalid("it has no query_timeout; use SET LOCAL statement_timeout, or the timeoutMs of the transaction");
    rejectCallbacks(given, callback, "callback" in config ? config.callback : undefined);
    return this.#query(query, given);
  }

  async #query(query: string | PgQuery, given?: readonly unknown[]): Promise<PgResult> {
    const { text, values, rowMode, types }: PgQuery = typeof query === "string" ? { text: query } : query;
    if (PREPARE.test(text)) throw invalid("its transaction stays open, so it cannot be prepared");
    const [, verb, modes] = CONTROL.exec(text) ?? [];
    if (verb !== undefined) return await this.#control(verb.toUpperCase(), modes);
    const parameters = (given ?? values ?? []).map((value) => parameterText(asPgWrites(value)));
    const { columns, rows, tag } = await this.#statement(text, parameters);
    const known: Types = types ?? (await (defaultTypes ??= import("pg").then(({ default: pg }) => pg.types)));
    const parsers = columns.map(({ oid }) => known.getTypeParser(oid, "text"));
    const arrays = rows.map((row) => row.map((value, i) => (value === null ? null : parsers[i]?.(value))));
    const objectOf = (row: readonly unknown[]): object => Object.fromEntries(columns.map((it, i) => [it.name, row[i]]));
    const count = / (\d+)$/.exec(tag)?.[1];
    return {
      command: tag.split(" ", 1)[0] ?? "",
      rowCount: count === undefined ? null : Number(count),
      rows: rowMode === "array" ? arrays : arrays.map(objectOf),
      fields: columns.map(({ name, oid }) => ({ name, dataTypeID: oid })),
    };
  }

  /** pg-adapter/undone-stays-undone. A rollback is always admitted, or the writes that it undoes would commit. */
  #statement(text: string, parameters: Parameters<Run>[1]): Promise<SqlResponse> {
    const isRollback = ROLLBACK_TO.test(text);
    if (!isRollback && this.#partialRollbacks > 0) throw transactionEnded();
    const response = this.#runOwn(text, parameters);
    if (!isRollback) return response;
    this.#partialRollbacks++;
    return response.finally(() => this.#partialRollbacks--);
  }

  /** pg-adapter/stays-open */
  async #control(verb: string, modes = ""): Promise<PgResult> {
    if (modes !== "") throw invalid(`a transaction in it is a savepoint, and cannot have "${modes.trim()}"`);
    const isBegin = !(verb in scripts);
    if (isBegin && !this.#block.setLibraryTransaction(true))
      throw invalid("its transactions cannot overlap; await the open one, or call transaction() on that one");
    const foreign = this.#foreignStatements;
    if (verb === "ROLLBACK" && foreign > (this.#foreignAtBegin ?? foreign)) this.#block.fail(foreignStatementUndone());
    try {
      const response = this.#runOwn(scripts[verb] ?? SAVEPOINT, undefined);
      await (verb === "ROLLBACK" ? this.#rollingBack(response) : response);
    } catch (error) {
      // After a failed COMMIT the savepoint remains, for the library's ROLLBACK.
      if (isBegin) this.#block.setLibraryTransaction(false);
      throw error;
    }
    this.#foreignAtBegin = isBegin ? foreign : undefined;
    if (!isBegin) this.#block.setLibraryTransaction(false);
    return { command: isBegin ? "BEGIN" : verb, rowCount: null, rows: [], fields: [] };
  }

  #rollingBack(response: Promise<unknown>): Promise<unknown> {
    this.#rollback = "running";
    return response.finally(() => (this.#rollback = "done"));
  }

  get #foreignStatements(): number {
    return this.#block.statements - this.#ownStatements;
  }

  #runOwn(...statement: Parameters<Run>): Promise<SqlResponse> {
    if (this.#rollback === "running" || this.#rollback === "released") throw transactionEnded();
    const response = this.#run(...statement); // throws unless the block has admitted it
    this.#rollback = undefined;
    this.#ownStatements++;
    return response;
  }

  connect(callback?: unknown): Promise<PgAdapter> {
    rejectCallbacks(callback);
    return Promise.resolve(new TransactionAsPgPool(this.#block, this.#run));
  }

  /** The connection belongs to the transaction. */
  release(): void {
    if (this.#rollback === "done") this.#rollback = "released"; // pg-adapter/undone-stays-undone
  }

  end(callback?: unknown): Promise<void> {
    rejectCallbacks(callback);
    return Promise.resolve();
  }
}

const invalid = (reason: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot use sql.pg(): ${reason}`);

/** pg-adapter/throws-early */
function rejectCallbacks(...candidates: readonly unknown[]): void {
  if (candidates.some((it) => typeof it === "function")) throw invalid("it takes no callbacks; await its promises");
}

/** `pg` reads a timestamp without a time zone as local time, so it writes dates in local time too. */
function asPgWrites(value: unknown): SqlParameter {
  if (Array.isArray(value)) return value.map(asPgWrites);
  const custom = value as { readonly toPostgres?: (prepare: (inner: unknown) => unknown) => unknown } | null;
  if (typeof custom?.toPostgres === "function")
    return asPgWrites(custom.toPostgres((inner) => parameterText(asPgWrites(inner))));
  if (!isDate(value) || Number.isNaN(value.getTime())) return value as SqlParameter; // as `pg`, unchecked
  // `getTimezoneOffset()` lacks the seconds of a historical offset.
  const local = new Date(0);
  local.setUTCFullYear(value.getFullYear(), value.getMonth(), value.getDate());
  local.setUTCHours(value.getHours(), value.getMinutes(), value.getSeconds(), value.getMilliseconds());
  const offsetMs = local.getTime() - value.getTime();
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, offsetMs % 60_000 === 0 ? 16 : 19);
  return dateText(local, `${offsetMs < 0 ? "-" : "+"}${offset}`);
}
