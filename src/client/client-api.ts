/** The object that `open()` and `connect()` return, and its branches. Types only. */
import type { BranchDiff, BranchInfo, DiffProgress, NewBranch } from "../api/branch-admin.ts";
import type { Database } from "../database/database-api.ts";
import type { Sql } from "../database/sql-api.ts";
import type { FileApi } from "../fs/files/files.ts";
import type { WaitOptions } from "../ports/deadline.ts";
import type { KeyValue } from "./etcd/key-value.ts";
import type { AccessKey } from "./request-signer.ts";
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
  /** Writable copies of all rows, files and sagas. */
  readonly branches: Branches;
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

export interface BranchOptions extends Omit<NewBranch, "at">, WaitOptions {
  /** A past time: a `Date`, a duration such as `-5m`, an ISO 8601 time, or a timestamp of the cluster. Default: now. */
  readonly at?: Date | string | number;
}

/** The guide is `docs/guide/branches.md`. A cancelled call stops waiting; its change may still happen. */
export interface Branches {
  /**
   * Fails with AlthingError ALREADY_EXISTS, NOT_FOUND (the parent), REQUEST_INVALID, SNAPSHOT_TOO_OLD, QUOTA_EXCEEDED
   * or DISK_FULL, and then changes nothing. On a cluster it needs the permission `operate`.
   */
  create(name: string, options?: BranchOptions): Promise<Branch>;
  /** Fails with NOT_FOUND for an unknown or expired name. */
  open(name: string, options?: WaitOptions): Promise<Branch>;
  /** Sorted by name, without `main`. */
  list(options?: WaitOptions): Promise<readonly BranchInfo[]>;
  /**
   * What turns `from` into `to`, either of which may be `main`. It reads all their rows, and calls `onProgress` about
   * once a second. Fails with NOT_FOUND. On a cluster it needs the permission `backup`.
   */
  diff(
    from: string,
    to: string,
    options?: WaitOptions & { readonly onProgress?: (progress: DiffProgress) => void },
  ): Promise<BranchDiff>;
}

/**
 * A client of one branch. It stays usable after a reset, and never reaches a later branch of the same name. `kv` is not
 * a part of a branch, so its calls fail with ACCESS_DENIED. `close` closes only this object, and closing the client
 * that has opened it closes it too.
 */
export interface Branch extends Client {
  readonly name: string;
  /** For other programs. On a cluster it needs `operate` and `backup`. Fails with CONFIG_INVALID without a port. */
  credentials(options?: WaitOptions): Promise<BranchCredentials>;
  /** Replaces its contents by the parent's, now or at a past time. Its sessions end, and its credentials stay valid. */
  reset(options?: Pick<BranchOptions, "at" | keyof WaitOptions>): Promise<void>;
  /** Also closes this object. The branches of this branch stay whole. */
  delete(options?: WaitOptions): Promise<void>;
}

/** They allow everything in one branch, and nothing elsewhere. */
export interface BranchCredentials {
  /** For PostgreSQL clients. It contains `user` and `password`. */
  readonly connectionString: string;
  readonly user: string;
  readonly password: string;
  /** The URL for S3 clients and the HTTP API. */
  readonly endpoint: string;
  readonly accessKey: AccessKey;
  /** For `open()`. It names the endpoints and the branch, and contains no secret. */
  readonly url: string;
  /** For `open()`, `connect()`, the command line and the HTTP API. */
  readonly token: string;
}
