/**
 * The contract between SQL and what carries it: PostgreSQL's protocol, `althing sql`, and programs with a node of their own.
 * Types only. `sql-server.ts` implements it.
 * Source  the extended query protocol of PostgreSQL's documentation, section 55.2.3: statements are prepared, bound to parameters as portals, and
 *         portals are executed in portions.
 *
 * Names of statements and portals belong to the session, because SQL sees them too: `EXECUTE s1` runs what the protocol prepared as s1, and
 * `FETCH 10 FROM c` reads a portal. The empty name is the unnamed one, which the next call replaces.
 *
 * Calls run one after the other, in the order in which they were made. All of them fail with `SqlError`. Where the result may be no promise, it is one only if
 * there is something to wait for: a client sends four messages for a statement, and most of them need nothing but what is here.
 */
import type { SqlError } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlNotice, SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { RelationOutline } from "./outline.ts";

export interface SqlServer {
  databases(): Promise<readonly string[]>;
  /** Tables and views of a database. Fails with 3D000. */
  outline(database: string): Promise<readonly RelationOutline[]>;
  /** Fails with 3D000 if there is no such database. Whoever calls has checked who the user is. */
  open(options: SqlSessionOptions): Promise<SqlSession>;
  /**
   * Cancels what a session does now, on whichever node it is. Does nothing if the key is wrong, and never says so: the caller may be anybody.
   */
  cancel(processId: number, key: number): void;
  /** Ends all sessions, and what runs in the background. */
  close(): Promise<void>;
}

export interface SqlSessionOptions {
  readonly user: string;
  readonly database: string;
  /** Those of the start-up message: `application_name`, `search_path`, … Unknown ones fail with 42704. */
  readonly settings: ReadonlyMap<string, string>;
  readonly listener: SqlListener;
}

/** What a session tells its client beside results. */
export interface SqlListener {
  notice(notice: SqlNotice): void;
  /** NOTIFY. Comes between transactions only. */
  notification(notification: SqlNotification): void;
  /** A setting that clients are told about has another value: `TimeZone`, `client_encoding`, … Called for each of them when the session begins. */
  setting(name: string, value: string): void;
  /** The session has ended itself, because it has lost an advisory lock. Later calls fail with this error too. */
  terminated?(error: SqlError): void;
}

export interface SqlNotification {
  readonly processId: number;
  readonly channel: string;
  readonly payload: string;
}

export interface SqlSession {
  /** Both are 32 bits, as in BackendKeyData. The id names the node, so that a cancel request finds its way. */
  readonly processId: number;
  readonly cancelKey: number;
  /** `failed`: everything but the end of the transaction is refused with 25P02. */
  readonly transaction: "none" | "open" | "failed";
  /** For the text and the bytes of values, with the settings as they are now. */
  readonly environment: SqlEnvironment;

  /**
   * A simple query: statements behind one another, in one transaction unless they begin one. The caller reads each result to its end before it asks
   * for the next one. After an error the rest is not run. Leaving early closes what is open.
   */
  query(text: string): AsyncIterable<SqlResult>;

  /**
   * What `bind`, `execute` and `sync` give for a prepared query, if there is nothing to wait for: it reads rows by their keys, this node leads their tablets,
   * and no transaction is open. undefined: nothing has happened, and the usual calls say what is wrong, if anything is. `parametersOf` may throw.
   */
  answerNow(statement: string, parametersOf: ParameterReader): DirectAnswer | undefined;

  /**
   * One statement, or none (`""`). Types that are 0 or missing follow from the statement. 42P05 if the name is taken. `isGuess`: by the catalog that this
   * node knows. If a newer one gives other types, `execute` fails before it has done anything, with the routine `RevalidateCachedQuery`.
   */
  prepare(
    name: string,
    text: string,
    parameterTypes: readonly number[],
    isGuess?: boolean,
  ): Promise<StatementDescription>;
  /** 26000 if there is none. */
  describeStatement(name: string): StatementDescription;
  /** Gives the description the labels and fields that the types of its parameters have now. For a value that the old ones cannot read. */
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
  /** 34000 if there is none. undefined: it returns no rows. */
  describePortal(name: string): readonly ResultColumn[] | undefined;
  /**
   * Runs the portal, or goes on with it. At most `rowsMax` rows; 0: all. A result that ended because of `rowsMax` is `suspended`, and the next call
   * continues. `endsHere`: the client's next message is Sync, which it has sent already. Then the statement may commit at once, and runs again by itself
   * after a conflict.
   */
  execute(portal: string, rowsMax: number, endsHere?: boolean): Promise<SqlResult>;
  /** Both do nothing if there is none. */
  closeStatement(name: string): Promise<void>;
  closePortal(name: string): Promise<void>;
  /** The end of a sequence of extended calls: commits what no BEGIN holds open; after an error rolls it back. */
  sync(): Promise<void> | undefined;

  /** Something that the client has sent made no sense, before a call came of it: the transaction fails, as after any other error. */
  fail(): void;
  /** How long the client may say nothing now, in milliseconds; 0: for ever. Whoever listens to it ends the session then. */
  readonly idleLimitMs: number;

  /** The running call fails with 57014. Nothing happens if there is none. */
  cancel(): void;
  /** The client has gone: rolls back, and frees locks, portals and temporary things. Never fails. */
  close(): Promise<void>;
}

export type ParameterReader = (description: StatementDescription, environment: SqlEnvironment) => readonly SqlValue[];

export interface DirectAnswer {
  readonly columns: readonly ResultColumn[];
  readonly rows: readonly SqlRow[];
  readonly environment: SqlEnvironment;
}

export interface StatementDescription {
  readonly parameterTypes: readonly SqlType[];
  /** undefined: the statement returns no rows. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** As in `SqlSession.prepare`. */
  readonly isGuess?: true;
}

export type SqlResult =
  | RowsResult
  /** `tag` is that of CommandComplete: `INSERT 0 5`, `CREATE TABLE`. */
  | { readonly type: "done"; readonly tag: string }
  /** A text without a statement. */
  | { readonly type: "empty" }
  | CopyOutResult
  | CopyInResult;

export interface RowsResult {
  readonly type: "rows";
  readonly columns: readonly ResultColumn[];
  /** The next rows, not empty; undefined at the end. Not called again after that, nor after a failure. */
  next(): Promise<readonly SqlRow[] | undefined>;
  /** After the end: `SELECT 5`, or `suspended` if `rowsMax` ended it. */
  readonly end: { readonly type: "done"; readonly tag: string } | { readonly type: "suspended" } | undefined;
}

export interface CopyOutResult {
  readonly type: "copy-out";
  readonly isBinary: boolean;
  readonly columnCount: number;
  /** The next rows, each with its line ending; undefined at the end. */
  next(): Promise<readonly string[] | undefined>;
  /** After the end: `COPY 5`. */
  readonly tag: string;
}

/** The client sends data. One of `finish` and `fail` ends it. */
export interface CopyInResult {
  readonly type: "copy-in";
  readonly isBinary: boolean;
  readonly columnCount: number;
  /** Any piece, lines may be cut. Resolves when there is room for the next one. The bytes must not change afterwards. */
  write(bytes: Uint8Array): Promise<void>;
  /** The tag: `COPY 5`. */
  finish(): Promise<string>;
  /** The client gave up, for this reason: 57014. */
  fail(message: string): Promise<never>;
}
