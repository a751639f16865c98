/** The `Sql` interface of `node.sql`, `connect().sql` and `ctx.sql`. Types only: `client/sql/sql.ts` implements it. */

import type { WaitOptions } from "../ports/deadline.ts";
import type { ChangeFeed, ChangeFeedOptions } from "./change-feed-api.ts";
import type { IsolationOption } from "./isolation-level.ts";

export type Int8Type = "number" | "bigint" | "string";

/** The value of a parameter. Objects become JSON. */
export type SqlParameter =
  null | undefined | boolean | number | bigint | string | Date | Uint8Array | readonly unknown[] | object;

/** The rows of a statement, with its command tag. */
export type SqlRows<Row> = readonly Row[] & {
  /** The number of rows returned, or changed by INSERT, UPDATE or DELETE. */
  readonly count: number;
  /** The command tag, such as `UPDATE 5`. */
  readonly command: string;
};

type AnyRow = Readonly<Record<string, unknown>>;

export interface SqlOptions extends WaitOptions {
  /**
   * The JavaScript type of `bigint` columns, including `count(*)`. Default `"number"`, which fails with 22003 for a
   * value outside ±(2^53 − 1).
   */
  readonly int8?: Int8Type | undefined;
}

export interface SqlTransactionOptions extends SqlOptions {
  /** Default READ COMMITTED, as in PostgreSQL. */
  readonly isolation?: IsolationOption;
  /** Writes fail with 25006. Default false. */
  readonly readOnly?: boolean;
  /** Makes it a read-only transaction at this past time, as `BEGIN AS OF SYSTEM TIME` does. Default: now. */
  readonly asOf?: Date;
  /** The maximum number of attempts, including the first one. Default 21. */
  readonly maxAttempts?: number;
}

/** The data of COPY FROM STDIN, in the statement's format. Pieces may end anywhere; strings are sent as UTF-8. */
export type CopySource = string | Uint8Array | Iterable<string | Uint8Array> | AsyncIterable<string | Uint8Array>;

/** `timeoutMs` applies to the `listen` call only. `signal` also closes the listener. */
export interface ListenOptions extends WaitOptions {
  /** The listener works again after a lost connection. Notifications in between are lost, so read the state again. */
  readonly onReconnect?: (() => void) | undefined;
  /** The connection was lost, or an attempt to reconnect has failed. The listener keeps trying. */
  readonly onError?: ((error: unknown) => void) | undefined;
}

/** It keeps the process alive until it is closed. */
export interface ChannelListener extends AsyncDisposable {
  close(): Promise<void>;
}

/** Statements fail with `SqlError`, whose `code` is the SQLSTATE, or with AlthingError ABORTED, TIMEOUT or CLOSED. */
export interface Sql {
  /** Runs one statement. */
  <Row extends object = AnyRow>(
    text: TemplateStringsArray,
    ...parameters: readonly SqlParameter[]
  ): Promise<SqlRows<Row>>;
  /** Runs one statement with the placeholders `$1`, `$2`, …. */
  query<Row extends object = AnyRow>(
    text: string,
    parameters?: readonly SqlParameter[],
    options?: SqlOptions,
  ): Promise<SqlRows<Row>>;
  /**
   * Runs a script, such as a migration file, and discards its results. The script is one transaction unless it has its
   * own BEGIN and COMMIT.
   */
  exec(script: string, options?: WaitOptions): Promise<void>;
  /**
   * Runs `work` in a transaction, which commits when `work` returns and rolls back when it throws. After a conflict
   * (40001, 40P01) `work` is retried with backoff, so it should have no other side effects. `signal` and `timeoutMs`
   * cover all attempts, and fail the call with ABORTED or TXN_TIMEOUT, or with OUTCOME_UNKNOWN during the commit.
   * Inside a transaction this creates a savepoint, and takes no options.
   */
  transaction<T>(work: (sql: Sql) => Promise<T>, options?: SqlTransactionOptions): Promise<T>;
  /** Iterates over the committed changes that a replication slot has recorded, in commit order. */
  changes<Row extends object = AnyRow>(options: ChangeFeedOptions): ChangeFeed<Row>;
  /**
   * Calls `onNotification` with the payload of each NOTIFY on `channel` that commits after this call has resolved. The
   * name is case-sensitive, as in `pg_notify`. All listeners share one connection, which is replaced after a failure.
   */
  listen(channel: string, onNotification: (payload: string) => void, options?: ListenOptions): Promise<ChannelListener>;
  /** Runs `COPY … FROM STDIN`, and returns the number of rows. If `data` throws, no row is loaded. */
  copyFrom(text: string, data: CopySource, options?: WaitOptions): Promise<number>;
  /** Runs `COPY … TO STDOUT`, and yields its data in chunks. The statement begins with the iteration. */
  copyTo(text: string, options?: WaitOptions): AsyncGenerator<Uint8Array, void, undefined>;
  /** Returns a `Sql` whose calls have these default options: ``await sql.with({ timeoutMs: 500 })`select 1` ``. */
  with(options: SqlOptions): Sql;
  /**
   * Returns this transaction in the form of a client and a pool of the `pg` package, for Drizzle and Kysely. Their own
   * transactions become savepoints. `T` is the type that they expect. Throws REQUEST_INVALID outside a transaction.
   */
  pg<T = PgAdapter>(): T;
}

/** The part of `pg.Client` and `pg.Pool` that query builders use. Values are converted as `pg` converts them. */
export interface PgAdapter {
  query(query: string | PgQuery, values?: readonly unknown[]): Promise<PgResult>;
  connect(): Promise<PgAdapter>;
  release(): void;
  end(): Promise<void>;
}

export interface PgQuery {
  readonly text: string;
  readonly values?: readonly unknown[] | undefined;
  readonly rowMode?: "array" | undefined;
  readonly types?: { getTypeParser(oid: number, format: "text"): (text: string) => unknown } | undefined;
}

export interface PgResult {
  readonly command: string;
  readonly rowCount: number | null;
  readonly rows: unknown[];
  readonly fields: readonly { readonly name: string; readonly dataTypeID: number }[];
}
