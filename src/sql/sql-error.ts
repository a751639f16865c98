/**
 * The error of a SQL statement: the fields of PostgreSQL's ErrorResponse, with PostgreSQL's messages and codes.
 * Source  PostgreSQL's documentation, section 55.8 (error fields) and appendix A (error codes).
 */
import { isCoreError, ProtocolError, type RetrySafety } from "../base/errors.ts";

export interface SqlErrorFields {
  /** A second sentence with the facts: `Key (id)=(1) already exists.` */
  readonly detail?: string | undefined;
  /** What the user can do about it. */
  readonly hint?: string | undefined;
  /** The position in the statement, in characters from 1. */
  readonly position?: number | undefined;
  /** The SQL in a routine that has failed, and the position in it. */
  readonly internalQuery?: string | undefined;
  readonly internalPosition?: number | undefined;
  /** The functions and commands that were running, innermost first. */
  readonly where?: string | undefined;
  readonly schema?: string | undefined;
  readonly table?: string | undefined;
  readonly column?: string | undefined;
  readonly dataType?: string | undefined;
  readonly constraint?: string | undefined;
  /** The PostgreSQL function that reports this error. Set only where it is checked, as by postgres.js 3. */
  readonly routine?: string | undefined;
  readonly cause?: unknown;
}

/** The `routine` of an error from RAISE, which can have any SQLSTATE. */
export const RAISE_ROUTINE = "exec_stmt_raise";

/** Whether a routine has chosen the SQLSTATE and the message, which then say nothing about the server. */
export const isRaised = (error: unknown): boolean =>
  error instanceof SqlError && error.fields.routine === RAISE_ROUTINE;

/** Conflicts, lock and statement timeouts, and a lack of nodes, connections or space: the statement had no effect. */
const SAFE = /^(?:40001|40P01|55P03|57014|57P03|53100|53300|53400)$/;
/** An unknown commit, a terminated session, and connection and system errors. */
const UNSAFE = /^(?:40003|57P01|080|58)/;
/** See `afterCommit`. The hint also marks the error, because the wire protocol has no field for `retry`. */
const COMMITTED_HINT =
  "Earlier transactions of this request have committed. Read what they have changed before you retry it.";

/** `code` is the SQLSTATE. It and the getters have the names that `pg` gives them. */
export class SqlError extends ProtocolError {
  override readonly name = "SqlError";
  /** The same as `code`: five characters, as in PostgreSQL's appendix A. */
  readonly sqlState: string;
  readonly fields: SqlErrorFields;

  constructor(sqlState: string, message: string, fields: SqlErrorFields = {}) {
    super(sqlState, message, fields.cause);
    this.sqlState = sqlState;
    this.fields = fields;
  }

  /** In a transaction, `safe` applies to the whole transaction, not to the statement. */
  override get retry(): RetrySafety {
    if (isCoreError(this.cause) && this.cause.retry === "unsafe") return "unsafe";
    if (this.hint?.endsWith(COMMITTED_HINT) === true) return "unsafe";
    return SAFE.test(this.sqlState) ? "safe" : UNSAFE.test(this.sqlState) ? "unsafe" : "never";
  }

  get detail(): string | undefined {
    return this.fields.detail;
  }

  get hint(): string | undefined {
    return this.fields.hint;
  }

  get position(): number | undefined {
    return this.fields.position;
  }

  get schema(): string | undefined {
    return this.fields.schema;
  }

  get table(): string | undefined {
    return this.fields.table;
  }

  get column(): string | undefined {
    return this.fields.column;
  }

  get constraint(): string | undefined {
    return this.fields.constraint;
  }

  /** The same error with more fields. Fields that it has already win, because they were set closer to the cause. */
  with(fields: SqlErrorFields): SqlError {
    return new SqlError(this.sqlState, this.message, { ...fields, ...this.fields });
  }
}

/** The error of a routine or a script that has already committed changes, which a retry would repeat. */
export function afterCommit(error: SqlError): SqlError {
  if (!SAFE.test(error.sqlState) || error.hint?.endsWith(COMMITTED_HINT) === true) return error;
  const hint = isRaised(error) && error.hint !== undefined ? `${error.hint} ${COMMITTED_HINT}` : COMMITTED_HINT;
  return new SqlError(error.sqlState, error.message, { ...error.fields, hint });
}

/** A feature of PostgreSQL that Althing does not have: 0A000. */
export function notSupported(feature: string, fields?: SqlErrorFields): SqlError {
  return new SqlError("0A000", `${feature} is not supported`, fields);
}

export const transactionFailed = (): SqlError =>
  new SqlError("25P02", "current transaction is aborted, commands ignored until end of transaction block");

export const cancelledByUser = (): SqlError => new SqlError("57014", "canceling statement due to user request");

export const concurrentUpdate = (fields?: SqlErrorFields): SqlError =>
  new SqlError("40001", "could not serialize access due to concurrent update", fields);

export const readOnly = (what: string): SqlError =>
  new SqlError("25006", `cannot execute ${what} in a read-only transaction`);

export const hasState = (error: unknown, ...sqlStates: readonly string[]): error is SqlError =>
  error instanceof SqlError && sqlStates.includes(error.sqlState);

/** The error of a value that its type or domain rejects, as opposed to a limit or a cancellation. */
export const isInputError = (error: unknown): error is SqlError =>
  error instanceof SqlError && /^(22|23|3F|42(?!501))/.test(error.sqlState);

export function idleTimeout(isInTransaction: boolean): SqlError {
  const [sqlState, what] = isInTransaction ? ["25P03", "idle-in-transaction"] : ["57P05", "idle-session"];
  return new SqlError(sqlState, `terminating connection due to ${what} timeout`);
}
