/** What `SqlResource` needs from a driver (`Connection`) and from a database (`Dialect`), and their options. */

import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { isError } from "../../base/realm.ts";
import { type IsolationOption, isolationLevelOf } from "../../database/isolation-level.ts";
import type { Decision } from "../../tm/log/records.ts";
import type { PreparedBranch, XidRange } from "../../tm/resource.ts";
import type { Xid } from "../../tm/xid.ts";
import type { BranchGuard } from "./branch-guard.ts";
import type { OnSent } from "./late-begin.ts";

/** The options of `postgresResource`, `mysqlResource` and `althingResource`. */
export interface SqlResourceOptions {
  /** The isolation level of each branch. Default: that of the connection. */
  readonly isolation?: IsolationOption | undefined;
  /**
   * The longest wait for one lock. No database can see a deadlock that spans databases, so this timeout ends it.
   * Default 5 s. MariaDB and MySQL round it up to seconds.
   */
  readonly lockTimeoutMs?: number | undefined;
  /** A lowercase table name, optionally with its schema. It is created if it is missing. Default `althing_witness`. */
  readonly witnessTable?: string | undefined;
}

export interface Settings {
  /** As in SQL: `READ COMMITTED`. */
  readonly isolation: string | undefined;
  readonly lockTimeoutMs: number;
  readonly witnessTable: string;
}

export function settingsOf(options: SqlResourceOptions = {}): Settings {
  checkKnownOptions("create the resource", options, ["isolation", "lockTimeoutMs", "witnessTable"]);
  const { isolation, lockTimeoutMs = 5_000, witnessTable = "althing_witness" } = options;
  if (typeof lockTimeoutMs !== "number" || !(lockTimeoutMs >= 1))
    throw invalidArgument("lockTimeoutMs must be a number of at least 1");
  if (typeof witnessTable !== "string" || !/^(?:[a-z_][a-z\d_]{0,62}\.)?[a-z_][a-z\d_]{0,57}$/.test(witnessTable))
    throw invalidArgument("witnessTable must be a lowercase name, such as althing_witness or app.witness");
  const level = isolation === undefined ? undefined : isolationLevelOf(isolation).replace("-", " ").toUpperCase();
  return { isolation: level, lockTimeoutMs, witnessTable };
}

export const invalidArgument = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot create the resource: ${reason}`);

export const unusable = (reason: string, cause?: unknown): AlthingError =>
  new AlthingError("CONFIG_INVALID", `Cannot use the database for two-phase commit: ${reason}`, { cause });

export const forbiddenBranch = (cause: unknown): AlthingError =>
  new AlthingError("CONFLICT", "Cannot commit the branch: another manager has already rolled it back", { cause });

/** Quotes an xid. Statements such as `PREPARE TRANSACTION` take no parameters. */
export function literal(xid: string): string {
  if (/^[ -&(-[\]-~]{0,64}$/.test(xid)) return `'${xid}'`;
  throw new AlthingError("REQUEST_INVALID", `Cannot use ${JSON.stringify(xid)} as an xid: it has invalid characters`);
}

/** The result of a statement, with every value as text. */
export interface Result {
  /** The first word of PostgreSQL's command tag. */
  readonly command: string;
  readonly rows: readonly (readonly (string | null)[])[];
}

/** One connection, checked out of the application's pool. */
export interface Connection<Client = unknown> {
  /** The server's id of the session, if a statement outlives `destroy`. Undefined once the connection is lost. */
  readonly serverId: number | undefined;
  /** Statements that undo changes to the session before it returns to the pool. */
  cleanup: readonly string[];
  /** Runs the statements up to the first error, in one round trip if possible. Returns the last result. */
  run(...statements: readonly string[]): Promise<Result>;
  /** Runs the statements before the next one, and in its round trip. False: it cannot, and has done nothing. */
  runWithNext?(statements: readonly string[], onSent: OnSent): boolean;
  /** The client for the application. */
  guarded(guard: BranchGuard): Client;
  release(): void;
  /** Closes the connection. Statements in flight fail. */
  destroy(): void;
}

/** `done` is inserted before a prepare, `one-phase` before a plain commit, and `forbidden` by a rollback. */
export type Witness = "done" | "one-phase" | "forbidden";

/** The key of the witness table's row that holds the random id of the database. */
export const IDENTITY = "'identity'";

export interface Timeouts {
  readonly lockMs: number;
  /** After this time without a statement the server closes the connection. */
  readonly idleMs: number;
}

/** The session of a branch, which may have ended long ago. */
export interface BranchSession {
  readonly serverId: number;
  readonly xid: Xid;
  /** The time since the branch began on the server is between these. */
  readonly ageMs: { readonly min: number; readonly max: number };
}

/** The SQL of one kind of database. `identify` is called first. */
export interface Dialect {
  /** Checks the server, creates the witness table, and returns the identity of the database. */
  identify(connection: Connection): Promise<string>;
  /** Whether an error of connecting or of `identify` needs an operator. */
  isMisconfigured(error: unknown): boolean;
  /** It calls `onSent` if it has left its statements to `Connection.runWithNext`. */
  begin(connection: Connection, xid: Xid, timeouts: Timeouts, onSent: OnSent): Promise<void>;
  isReadOnly(connection: Connection): Promise<boolean>;
  /** Inserts the witness, and prepares (`done`) or commits (`one-phase`). Without a witness it only commits. */
  end(connection: Connection, xid: Xid, witness: "done" | "one-phase" | undefined): Promise<void>;
  /** Rolls back the connection's branch, which is not known to be prepared. */
  abandon(connection: Connection, xid: Xid): Promise<void>;
  /** Finishes a prepared branch. False: it is not prepared, or another session holds it. */
  finish(connection: Connection, xid: Xid, decision: Decision): Promise<boolean>;
  /** Inserts `forbidden` unless there is a witness, and returns the witness. Undefined: a branch has locked it. */
  forbid(connection: Connection, xid: Xid): Promise<string | undefined>;
  /** Ends the session that has locked the witness. */
  evict(connection: Connection, xid: Xid): Promise<void>;
  /** Ends the session if it is still in the branch. After a restart or a failover, another one may have its id. */
  terminate(connection: Connection, session: BranchSession): Promise<void>;
  /** Whether the rollback that was the connection's last statement has left changes behind. Absent: it never does. */
  hasKeptChanges?(connection: Connection): Promise<boolean>;
  list(connection: Connection): Promise<readonly PreparedBranch[]>;
  /** Deletes some witnesses of the range. True: more may remain. */
  prune(connection: Connection, range: XidRange): Promise<boolean>;
}

/** The condition that selects the witnesses of a range. */
export const inRange = ({ from, to }: XidRange): string =>
  `xid >= ${literal(from)} AND xid < ${literal(to)} AND xid <> ${IDENTITY}`;

/** The number of witnesses that one transaction deletes. */
export const PRUNE_ROWS = 1_000;

/** A property of a driver's error. */
export const fieldOf = (error: unknown, name: "code" | "errno"): unknown =>
  isError(error) ? Reflect.get(error, name) : undefined;

/** Unlike the driver's error, this one tells the caller that a retry cannot succeed. */
export const closedPool = (): AlthingError =>
  new AlthingError("REQUEST_INVALID", "Cannot use the pool: it has ended; close the transaction manager first");
