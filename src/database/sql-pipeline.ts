/**
 * Lets Althing's own code send statements of `sql.transaction` without round trips of their own. The symbols are
 * registered, because a client and an engine may come from two copies of the package.
 */
import type { Sql, SqlParameter, SqlTransactionOptions } from "./sql-api.ts";

/** An option of `sql.transaction`: BEGIN travels with the first statement. */
export const LATE_BEGIN: unique symbol = Symbol.for("althing.sql.lateBegin");
export const SEND_WITH_NEXT: unique symbol = Symbol.for("althing.sql.sendWithNext");

export interface PipelineOptions extends SqlTransactionOptions {
  readonly [LATE_BEGIN]?: boolean;
}

export interface PipelinedSql extends Sql {
  /** Runs before the next statement or the commit, which then fails with its error. Its result is discarded. */
  readonly [SEND_WITH_NEXT]?: (text: string, parameters: readonly SqlParameter[]) => void;
}
