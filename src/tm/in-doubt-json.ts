/** The list of transactions in doubt, as the HTTP API returns it. */
import type { Survey } from "./log/operator-reports.ts";

/** A row of `pg_prepared_xacts`. */
export interface PreparedJson {
  readonly gid: string;
  readonly database: string;
  readonly owner: string;
  readonly ageMs: number;
  /** The transaction of the keyspace that holds its locks. */
  readonly transaction: string;
}

/** `transactions` and `prepared` are the same page of their lists. */
export interface InDoubtJson extends Survey {
  readonly total: number;
  readonly prepared: readonly PreparedJson[];
  readonly preparedTotal: number;
}
