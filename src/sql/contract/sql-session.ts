/**
 * The contract between the SQL layer and its callers: the PostgreSQL wire protocol, `althing sql`, and applications
 * with an embedded node.
 * Types only. `sql-server.ts` implements it.
 * Source  the extended query protocol of PostgreSQL's documentation, section 55.2.3: statements are prepared, bound to
 *         parameters as portals, and portals are executed in batches.
 *
 * Statement and portal names belong to the session, because SQL sees them too: `EXECUTE s1` runs what the protocol
 * prepared as s1, and `FETCH 10 FROM c` reads a portal. The empty name denotes the unnamed statement or portal, which
 * the next call replaces.
 *
 * Calls run sequentially, in call order. All of them fail with `SqlError`. A method whose promise is optional returns
 * one only if it has to wait: a client sends four messages per statement, and most of them need only local state.
 */

import type { Principal } from "../../access/principal.ts";
import type { RoleChange } from "../../access/sql-roles.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { SqlError } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlNotice, SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ClientConnection } from "./activity.ts";
import type { RelationOutline } from "./outline.ts";
import type { SqlReplication } from "./replication.ts";
import type { TableSubscriptions } from "./table-changes.ts";

export interface SqlServer {
  databases(): Promise<readonly string[]>;
  /** Tables and views of a database. Fails with 3D000. */
  outline(database: string): Promise<readonly RelationOutline[]>;
  /** Fails with 3D000 if the database does not exist. The caller must have authenticated the user. */
  open(options: SqlSessionOptions): Promise<SqlSession>;
  /** Cancels a session's running call, on any node. Ignores a wrong key: the caller is not authenticated. */
  cancel(processId: number, key: number): void;
  /** Closes all sessions and stops the background tasks. */
  close(): Promise<void>;
}

export interface SqlSessionOptions {
  readonly user: string;
  readonly database: string;
  /** The settings of the startup message: `application_name`, `search_path`, … Unknown ones fail with 42704. */
  readonly settings: ReadonlyMap<string, string>;
  readonly listener: SqlListener;
  /** Default: the client is in this process. */
  readonly connection?: ClientConnection;
  /** Results may have rows that are already in the wire format (`ENCODED_ROW`). Default false. */
  readonly acceptsDataRows?: boolean;
  /** The node only checks the user's privileges. CONNECTION LIMIT neither limits nor counts it. Default false. */
  readonly isAccessCheck?: boolean;
  /** A `user` that is no role fails with 28000, instead of being a superuser. Default false. */
  readonly requiresRole?: boolean;
  /** The session runs the statements of a MapReduce job. Default false. */
  readonly isJob?: boolean;
  /** In a transaction block, a new foreign key does not check existing rows (import/trusted-keys). Default false. */
  readonly trustsForeignKeys?: boolean;
  /** Default: the session may do everything, as an application in the node's own process may. */
  readonly permissions?: SqlPermissions | undefined;
}

export type SqlAction = "connect" | "read" | "write" | "ddl";

/** The current permissions of a session's client. `execution/statement-permissions.ts` maps statements to them. */
export interface SqlPermissions {
  /** For permissions on resources other than databases. */
  readonly principal: Principal;
  /** `user`: the client has proven that it is the session's user. The others may choose any name. */
  readonly client: "user" | "guest" | "node";
  /** Has the permission `users` of the cluster. */
  readonly managesUsers: boolean;
  /** Has a token that does not include all permissions of its user. */
  readonly isNarrowed: boolean;
  /** It is narrowed only because it belongs to a job, whose submitter had all permissions of the user. */
  readonly isWholeUsersJob: boolean;
  /** Has proven its password in this session. */
  readonly hasPassword: boolean;
  /** Has a token that the cluster has signed, such as that of a login. */
  readonly hasSignedToken: boolean;
  /** Calls `commit`. If it changes the session's own user, a revocation ends the session only afterwards. */
  deferRevocation(changes: readonly RoleChange[], commit: () => Promise<void>): Promise<void>;
  /** Calls `apply`, and records the changes in the audit log. The session survives a change of its own password. */
  changeUsers(changes: readonly RoleChange[], apply: () => Promise<boolean>): Promise<boolean>;
  /** False if the client has a narrowed token that excludes the action. No GRANT overrides that. */
  isWithinToken(action: SqlAction, database: string): boolean;
  allows(action: SqlAction, database: string): boolean;
  /** Fails with 42501. */
  require(action: SqlAction, database: string): void;
}

/** Receives the messages that a session sends to its client in addition to results. */
export interface SqlListener {
  notice(notice: SqlNotice): void;
  /** Sends the notices so far. Returns a promise if the client has to read them first. */
  flush?(): Promise<void> | undefined;
  /** A NOTIFY message. Delivered only between transactions. */
  notification(notification: SqlNotification): void;
  /** A reported setting has changed: `TimeZone`, `client_encoding`, … Also called for each of them at session start. */
  setting(name: string, value: string): void;
  /** The session has terminated, for example after losing an advisory lock. Later calls fail with the same error. */
  terminated?(error: SqlError): void;
}

export interface SqlNotification {
  readonly processId: number;
  readonly channel: string;
  readonly payload: string;
}

export interface SqlSession {
  /** Both are 32 bits, as in BackendKeyData. The id encodes the node, so that a cancel request can be routed. */
  readonly processId: number;
  readonly cancelKey: number;
  /** The number of cancel requests so far, including those that found no running statement. */
  readonly cancelRequests: number;
  /** `failed`: every statement that does not end the transaction is rejected with 25P02. */
  readonly transaction: "none" | "open" | "failed";
  /** For the text and binary formats of values, under the current settings. */
  readonly environment: SqlEnvironment;
  readonly replication: SqlReplication;
  /** Used outside a transaction. */
  readonly subscriptions: TableSubscriptions;

  /**
   * Runs a simple query: a sequence of statements, in one transaction unless they begin their own. The caller must
   * consume each result before it requests the next. After an error the remaining statements are skipped. Ending the
   * iteration early closes whatever is open.
   */
  query(text: string): AsyncIterable<SqlResult>;
  /**
   * Like `query`, for a single statement that this node has parsed before. It is synchronous unless it has to wait.
   * Returns the result if it is complete, and otherwise an iterable that the caller must consume immediately.
   * undefined: nothing has happened, and the caller uses `query`.
   */
  queryCached(text: string): MaybePromise<SqlResult | AsyncIterable<SqlResult>> | undefined;

  /**
   * In place of `prepare`, `bind` and `execute`, for a statement that this node has planned before. The previous call
   * was `sync` or a simple query, and the next one is `sync`. undefined: nothing has happened, and the separate calls
   * report any error. With `parse`, the columns are known only from the result.
   */
  call(call: StatementCall): MaybePromise<SqlResult> | undefined;

  /**
   * Prepares one statement, or none (`""`). Parameter types that are 0 or missing are inferred. Fails with 42P05 if the
   * name is taken.
   */
  prepare(name: string, text: string, parameterTypes: readonly number[]): Promise<StatementDescription>;
  /** Fails with 26000 if the statement does not exist. */
  describeStatement(name: string): StatementDescription;
  /** Updates the labels and fields of the parameter types, when a value cannot be decoded with the old ones. */
  refreshParameters(name: string): Promise<void>;
  /** Plans the statement with these parameters; 34000 or 42P03 for the name of a portal. */
  bind(
    portal: string,
    statement: string,
    parameters: readonly SqlValue[],
    formats?: readonly number[],
  ): Promise<void> | undefined;
  /** The result formats that the portal was bound with. */
  formatsOf(portal: string): readonly number[];
  /** Fails with 34000 if the portal does not exist. Returns undefined if it produces no rows. */
  describePortal(name: string): readonly ResultColumn[] | undefined;
  /**
   * Starts or resumes the portal. Returns at most `rowsMax` rows (0: all). A result cut off by `rowsMax` is
   * `suspended`, and the next call continues it. `isSyncNext`: the client's next message is Sync and has already been
   * sent, so the statement may commit immediately and is retried automatically after a conflict.
   */
  execute(portal: string, rowsMax: number, isSyncNext?: boolean, options?: ExecuteOptions): MaybePromise<SqlResult>;
  /** Both are no-ops if the name does not exist. */
  closeStatement(name: string): Promise<void>;
  closePortal(name: string): Promise<void>;
  /** Ends a sequence of extended-protocol calls: commits the implicit transaction, or rolls it back after an error. */
  sync(): MaybePromise<void>;

  /** Reports a client message that was invalid before it led to a call. Fails the transaction, like any error. */
  fail(): void;
  /** The current idle timeout in milliseconds (0: none). The protocol layer closes the session when it expires. */
  readonly idleLimitMs: number;
  /** Also true after a timeout or `pg_terminate_backend`. Every call then fails. */
  readonly isClosed: boolean;
  /**
   * For a pool, between transactions. Forgets the values of `currval`, and returns true if a later caller would see
   * other state of the session, which DISCARD ALL removes.
   */
  endPooledUse(): boolean;

  /** Fails the running call with 57014. No-op if no call is running. */
  cancel(): void;
  /** Call after a disconnect. Rolls back, and releases locks, portals and temporary resources. Never fails. */
  close(): Promise<void>;
}

export type ParameterReader = (description: StatementDescription, environment: SqlEnvironment) => readonly SqlValue[];

export interface ExecuteOptions {
  /**
   * The caller describes the result afterwards, so DDL since `prepare` may change its columns. It may also change the
   * types of the parameters, which this function then decodes again.
   */
  readonly reread?: ParameterReader | undefined;
  readonly limits?: ResultLimits | undefined;
}

/** What a client can receive. A statement that changes data checks it first (sql-session/deliverable-result). */
export interface ResultLimits {
  /** The client converts `bigint` to a JavaScript number. */
  readonly needsSafeIntegers?: boolean | undefined;
  /**
   * The caller keeps the text of all rows in memory. A statement that commits reserves that memory until `execute`
   * returns, and sets `bytes`. The caller then charges them at once, so that other sessions cannot take them.
   */
  readonly reserved?: { bytes: number };
}

/** One execution of a statement, with all its rows. It must not change until the call has ended. */
export interface StatementCall {
  /** The prepared statement. */
  readonly name: string;
  /** Prepares the unnamed statement first. */
  readonly parse: { readonly text: string; readonly parameterTypes: readonly number[] } | undefined;
  /** May throw, and may be called again with another description. */
  readonly read: ParameterReader;
  /** The result formats, as in Bind. */
  readonly formats: readonly number[];
  readonly limits: ResultLimits | undefined;
}

export interface StatementDescription {
  readonly parameterTypes: readonly SqlType[];
  /** undefined: the statement returns no rows. */
  readonly columns: readonly ResultColumn[] | undefined;
}

export type SqlResult =
  | RowsResult
  /** `tag` is the CommandComplete tag: `INSERT 0 5`, `CREATE TABLE`. */
  | { readonly type: "done"; readonly tag: string }
  /** An empty query string. */
  | { readonly type: "empty" }
  | CopyOutResult
  | CopyInResult;

export interface RowsResult {
  readonly type: "rows";
  readonly columns: readonly ResultColumn[];
  /** Returns the next non-empty batch, or undefined at the end. Must not be called after the end or after a failure. */
  next(): Promise<readonly SqlRow[] | undefined>;
  /** Set if the rows are already in memory. The caller may then use them and `end` without calling `next`. */
  readonly all?: readonly SqlRow[];
  /** Set after the last batch: `SELECT 5`, or `suspended` if `rowsMax` was reached. */
  readonly end: { readonly type: "done"; readonly tag: string } | { readonly type: "suspended" } | undefined;
}

/** A line that may be too long for one string. Each call returns all its pieces, of which some may be empty. */
export type LongLine = (environment: SqlEnvironment) => Iterable<string>;

export interface CopyOutResult {
  readonly type: "copy-out";
  readonly isBinary: boolean;
  readonly columnCount: number;
  /** The next rows, each with its line ending or in binary format; undefined at the end. */
  next(): Promise<readonly (string | Uint8Array | LongLine)[] | undefined>;
  /** The command tag, set after the last row: `COPY 5`. */
  readonly tag: string;
}

/** Receives data from the client. Ends with either `finish` or `fail`. */
export interface CopyInResult {
  readonly type: "copy-in";
  readonly isBinary: boolean;
  readonly columnCount: number;
  /**
   * Accepts a chunk, which may end mid-line. Resolves when the next chunk may be written (backpressure). The caller
   * must not modify the bytes afterwards.
   */
  write(bytes: Uint8Array): Promise<void>;
  /** Returns the command tag: `COPY 5`. */
  finish(): Promise<string>;
  /** The client aborted the COPY with this message. Fails with 57014. */
  fail(message: string): Promise<never>;
}
