/**
 * An error that the client of a statement sees: the fields of PostgreSQL's ErrorResponse, with PostgreSQL's own texts and codes.
 * Programs react to `sqlState`; people read the rest. The protocol adds severity and sends each field that is there.
 */

export interface SqlErrorFields {
  /** A second sentence with the facts: `Key (id)=(1) already exists.` */
  readonly detail?: string | undefined;
  /** What the user can do about it. */
  readonly hint?: string | undefined;
  /** Where in the statement, in characters from 1. */
  readonly position?: number | undefined;
  /** Which function or command was at work, innermost first. */
  readonly where?: string | undefined;
  readonly schema?: string | undefined;
  readonly table?: string | undefined;
  readonly column?: string | undefined;
  readonly dataType?: string | undefined;
  readonly constraint?: string | undefined;
  /** The function of PostgreSQL that has this error. Only where clients look at it: postgres.js 3 prepares its statement again. */
  readonly routine?: string | undefined;
  readonly cause?: unknown;
}

export class SqlError extends Error {
  override readonly name = "SqlError";
  /** Five characters, as in PostgreSQL's appendix A. */
  readonly sqlState: string;
  readonly fields: SqlErrorFields;

  constructor(sqlState: string, message: string, fields: SqlErrorFields = {}) {
    super(message, fields.cause === undefined ? undefined : { cause: fields.cause });
    this.sqlState = sqlState;
    this.fields = fields;
  }

  /** The SQLSTATE, under the name that `pg` and postgres.js use. */
  get code(): string {
    return this.sqlState;
  }

  /** The same error with more fields. Fields that it has already win, because they were set closer to the cause. */
  with(fields: SqlErrorFields): SqlError {
    return new SqlError(this.sqlState, this.message, { ...fields, ...this.fields });
  }
}

/** A feature of PostgreSQL that Althing does not have: 0A000. */
export function notSupported(feature: string, fields?: SqlErrorFields): SqlError {
  return new SqlError("0A000", `${feature} is not supported`, fields);
}

export const transactionFailed = (): SqlError =>
  new SqlError("25P02", "current transaction is aborted, commands ignored until end of transaction block");
