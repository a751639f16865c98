/** The interface to a user's PostgreSQL server that the saga journal needs. */

/**
 * Makes commits wait for the server's disk, also if `synchronous_commit` is off. Otherwise a crash of the server could
 * undo a commit that has already been recorded elsewhere. Another setting is pinned, so that reloading the server's
 * configuration cannot turn it off.
 */
export const durableCommits = (scope: "session" | "transaction"): string =>
  "select set_config('synchronous_commit', coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on'), " +
  `${scope === "transaction"})`;

export interface SqlStatement {
  /** The server plans a statement once for each connection and name. */
  readonly name: string;
  readonly text: string;
  /** It is not repeated if it may have run, and then fails with OUTCOME_UNKNOWN. */
  readonly runsOnce?: boolean;
}

/** Values are null, booleans, numbers for `smallint`, `integer` and `double precision`, and otherwise text. */
export type SqlRow = Readonly<Record<string, unknown>>;

export interface PostgresLink {
  /**
   * Runs one statement in its own transaction. **It may execute twice**, because it is retried when the connection
   * breaks, so it must be idempotent or have `runsOnce`. Fails with AlthingError UNREACHABLE or OUTCOME_UNKNOWN when
   * the server remains unavailable, ACCESS_DENIED, NOT_FOUND (there is no such database), DISK_FULL.
   */
  query(statement: SqlStatement, values: readonly unknown[]): Promise<readonly SqlRow[]>;
  /** Runs several statements without parameters, separated by semicolons. They may also execute twice. */
  script(text: string): Promise<void>;
  /** Listens on the channel. A payload of undefined means that the connection broke and may have lost some. */
  listen(channel: string, listener: (payload: string | undefined) => void): void;
  close(): Promise<void>;
}
