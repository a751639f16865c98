/** The object that `open()` and `connect()` return. Types only. */
import type { Database } from "../database/database-api.ts";
import type { Sql } from "../database/sql-api.ts";
import type { FileApi } from "../fs/files/files.ts";
import type { KeyValue } from "./etcd/key-value.ts";
import type { PgConfig } from "./sql/failover-socket.ts";

/** Idle connections to a cluster do not keep the process alive. A directory or memory does, until `close`. */
export interface Client extends AsyncDisposable {
  /** Small string values with revisions, watches and expiry. etcd clients see the same keys. */
  readonly kv: KeyValue;
  /** ACID transactions over structured keys and values. */
  readonly db: Database;
  /** PostgreSQL-compatible SQL, over a connection pool that fails over between the endpoints. */
  readonly sql: Sql;
  /** Buckets and files of any size. S3 clients see the same objects. */
  readonly files: FileApi;
  /** The URLs of the nodes' public ports. */
  readonly endpoints: readonly string[];
  /**
   * Options for `new pg.Pool()`, with the login of `sql`. The pool fails over: only the statements and transactions on
   * a lost connection fail.
   */
  pgConfig(options?: never): PgConfig;
  /** Closes idle connections and ends watches. New calls fail with CLOSED, and running ones continue on a cluster. */
  close(): Promise<void>;
}
