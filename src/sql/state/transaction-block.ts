/**
 * The transaction of a session: either explicit (BEGIN) or implicit, around a statement without BEGIN.
 * Source  PostgreSQL's documentation: BEGIN, SAVEPOINT, SET TRANSACTION, section 55.2.2.1 (several statements in one
 *         query).
 *
 * txn-block/failed-state. After an error, only ending the transaction or rolling back to a savepoint is accepted.
 * txn-block/savepoint-restores. Rolling back to a savepoint restores the session state of that time: the catalog,
 *     settings, deferred checks, notifications. Cursors opened since then are closed, because they would read
 *     rolled-back rows.
 */

import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import type { CatalogDraft } from "../catalog/catalog-draft.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { RoleDraft } from "../catalog/roles.ts";
import type { TemporaryObjects } from "../catalog/temporary-objects.ts";
import type { FileChange } from "../contract/sql-files.ts";
import type { ConstraintCheck } from "../dml/constraint-check.ts";
import type { DeferredEvents } from "../dml/trigger-events.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { MovedRows } from "./cursor-rows.ts";
import type { DeferredWrites } from "./deferred-writes.ts";
import type { PendingNotifications } from "./pending-notifications.ts";
import { portalsCreated } from "./portal.ts";
import type { SessionSettings } from "./settings.ts";

/** The state that changes during a transaction and that ROLLBACK TO restores (txn-block/savepoint-restores). */
export interface BlockState {
  readonly settings: SessionSettings;
  /** The catalog with the transaction's own changes; undefined: it has made none. */
  readonly draft: CatalogDraft | undefined;
  /** The roles that the transaction has created, changed or dropped. */
  readonly roles?: RoleDraft | undefined;
  /** The transaction has changed the row of a database, which is not part of `draft`. */
  readonly changesDatabases?: boolean;
  readonly temporary: TemporaryObjects;
  /** Sent after the commit, each channel and payload once. */
  readonly notifications: PendingNotifications;
  /** Starts of runs and messages to them, which are written at commit. */
  readonly sagaWrites?: DeferredWrites | undefined;
  /** The files that are put or deleted at commit, by path. */
  readonly files?: ReadonlyMap<string, FileChange> | undefined;
  /** LISTEN and UNLISTEN take effect at commit. undefined: the transaction ran neither. */
  readonly channels: ReadonlySet<string> | undefined;
  /** Keys and foreign keys that are checked at the commit. */
  readonly deferredChecks: readonly ConstraintCheck[];
  /** Constraint triggers that fire at the commit. */
  readonly deferredEvents?: DeferredEvents | undefined;
  /** Storage ids of the tables that are locked against schema changes until the transaction ends. */
  readonly lockedTables: ReadonlySet<number>;
  /** The locks of LOCK TABLE, for `pg_locks`. */
  readonly explicitLocks?: readonly { readonly table: number; readonly strength: LockStrength }[];
  /** The modes from SET CONSTRAINTS, keyed by constraint OID. */
  readonly constraintModes: ReadonlyMap<number, "deferred" | "immediate">;
  /** The number of locks acquired with `pg_advisory_xact_lock` and related functions. */
  readonly advisoryPins?: number;
  readonly movedRows?: MovedRows;
}

/** Rows that were inserted, updated or deleted, and by how many the table has grown. */
export interface ChangedRows {
  changed: number;
  grown: number;
}

/** The snapshot of a transaction with AS OF SYSTEM TIME. */
export interface PastSnapshot {
  readonly at: Timestamp;
  /** From `pastCatalog`. */
  readonly catalog: CatalogVersion;
  /** The clause was part of a query, and applies to no other statement. */
  readonly isOfStatement: boolean;
}

interface NamedSavepoint {
  readonly name: string;
  readonly number: number;
  readonly state: BlockState;
  readonly isReadOnly: boolean;
  /** The process's portal count at the savepoint. */
  readonly portals: number;
  /** The memory charged for the savepoint. */
  readonly bytes: number;
}

/** The approximate memory of a savepoint here and on the tablets, and of one channel in a set. */
const SAVEPOINT_BYTES = 500;
const CHANNEL_BYTES = 50;
const REMEMBERED_TABLES_MAX = 8;

/** txn-block/failed-state. Whether a failed transaction accepts the statement. */
export function endsFailure({ node }: ParsedStatement): boolean {
  const kind = "TransactionStmt" in node ? node.TransactionStmt.kind : undefined;
  return /^TRANS_STMT_(COMMIT|ROLLBACK|ROLLBACK_TO|PREPARE)$/.test(kind ?? "");
}

/** The last result of `withLockedTable` for each state. A session's transactions often lock the same tables in turn. */
const successors = new WeakMap<BlockState, BlockState>();

function withLockedTable(state: BlockState, storage: number): BlockState {
  const known = successors.get(state);
  if (known?.lockedTables.has(storage) === true) return known;
  const next = { ...state, lockedTables: new Set(state.lockedTables).add(storage) };
  if (next.lockedTables.size <= REMEMBERED_TABLES_MAX) successors.set(state, next);
  return next;
}

export class TransactionBlock {
  readonly transaction: SqlTransaction;
  readonly level: IsolationLevel;
  readonly past: PastSnapshot | undefined;
  /** Microseconds since 2000, for `now()`. */
  readonly startedAt: bigint;
  /** For `txid_current()`, whose first call assigns it. */
  number: bigint | undefined;
  /** BEGIN opened it, and COMMIT ends it. Otherwise it ends with the query. */
  isExplicit: boolean;
  isReadOnly: boolean;
  /** Only reported by SHOW. undefined: as `default_transaction_deferrable`. */
  isDeferrable: boolean | undefined;
  /** READ UNCOMMITTED was requested. It behaves as READ COMMITTED, and only SHOW reports the difference. */
  isUncommitted: boolean;
  isFailed = false;
  /** The run whose `ctx.sql` step this transaction is. Its events record that, so that loops are found. */
  origin: string | undefined;
  /** Replaces `idle_in_transaction_session_timeout` for a step. SET LOCAL would discard the caches of the settings. */
  idleLimitMs: number | undefined;
  /** A statement has run, so the level is fixed. */
  isUsed = false;
  /** The materialized view whose query is running (refresh/no-own-rows). */
  filledView: { readonly oid: number; readonly name: string } | undefined;
  /** What a serializable transaction had read before it first checked a deferred key, which also reads. */
  readBeforeChecks: readonly KeyRange[] | undefined;
  /** The rows that its statements have changed since it last yielded to the event loop. */
  rowsSincePause = 0;
  /** The rows that its statements have changed, even if that was rolled back. */
  changeCount = 0;
  /** For automatic ANALYZE, by storage id. Includes changes that were rolled back to a savepoint. */
  changedRows: Map<number, ChangedRows> | undefined;
  state: BlockState;
  readonly #first: BlockState;
  /** The process's portal count when the transaction began. */
  readonly portals: number = portalsCreated();
  /** The catalog version of this transaction's snapshot. Never set at READ COMMITTED, which uses the newest. */
  catalog: CatalogVersion | undefined;
  readonly #savepoints: NamedSavepoint[] = [];
  /** A SAVEPOINT that has failed. A pipelining driver reports its error for the next statement. */
  #failedSavepoint: { readonly name: string; readonly error: unknown } | undefined;

  constructor(options: {
    readonly transaction: SqlTransaction;
    readonly level: IsolationLevel;
    readonly past?: PastSnapshot | undefined;
    readonly startedAt: bigint;
    readonly isExplicit: boolean;
    readonly isReadOnly: boolean;
    readonly state: BlockState;
  }) {
    this.transaction = options.transaction;
    this.level = options.level;
    this.past = options.past;
    this.startedAt = options.startedAt;
    this.isExplicit = options.isExplicit;
    this.isReadOnly = options.isReadOnly;
    this.isUncommitted = options.state.settings.get("default_transaction_isolation") === "read uncommitted";
    this.state = options.state;
    this.#first = options.state;
  }

  /** refresh/no-own-rows. `reads`: the relations of a statement that is about to run. Fails with 0A000. */
  checkNotFilling(reads: readonly number[]): void {
    const view = this.filledView;
    if (view === undefined || !reads.includes(view.oid)) return;
    throw new SqlError("0A000", `the query of materialized view "${view.name}" cannot read the view's own rows`, {
      hint: "Nothing was changed. To accumulate rows, use a table and INSERT … SELECT.",
    });
  }

  /** Checks or triggers have to run before the commit. */
  get hasDeferredWork(): boolean {
    return this.state.deferredChecks.length > 0 || this.state.deferredEvents !== undefined;
  }

  /** The commit of `transaction` is all that the block needs at its end, unless it has changed temporary objects. */
  get hasOnlyRows(): boolean {
    const { draft, roles, changesDatabases, files, sagaWrites, channels, notifications, temporary } = this.state;
    const hasOthers = (draft ?? roles ?? changesDatabases ?? files ?? sagaWrites ?? channels) !== undefined;
    return !hasOthers && notifications.length === 0 && !temporary.hasCommitActions && !this.hasDeferredWork;
  }

  /** True if there is state other than rows that a rollback would undo: settings, notifications, the catalog. */
  get hasChanged(): boolean {
    return this.state !== this.#first;
  }

  /** True if it has created, changed or dropped a temporary object. */
  get hasChangedTemporary(): boolean {
    const [before, now] = [this.#first.temporary.objects, this.state.temporary.objects];
    return before.size !== now.size || [...now].some(([oid, object]) => before.get(oid) !== object);
  }

  /** True if a commit would have an effect outside the session. */
  get hasEffects(): boolean {
    const { notifications, sagaWrites, files, draft, roles } = this.state;
    const hasDeferred = notifications.length > 0 || (sagaWrites ?? files ?? draft ?? roles) !== undefined;
    return this.transaction.hasWritten || hasDeferred;
  }

  countChanges(storage: number, changed: number, grown: number): void {
    if (changed === 0) return;
    const known = (this.changedRows ??= new Map<number, ChangedRows>()).get(storage);
    if (known === undefined) this.changedRows.set(storage, { changed, grown });
    else {
      known.changed += changed;
      known.grown += grown;
    }
  }

  /** catalog/table-lock. Records a lock that the transaction has. */
  addLockedTable(storage: number): void {
    if (!this.state.lockedTables.has(storage)) this.state = withLockedTable(this.state, storage);
  }

  get hasSavepoints(): boolean {
    return this.#savepoints.length > 0;
  }

  /** True if the transaction could be replaced by a new one without losing anything. */
  get isUntouched(): boolean {
    return !this.isExplicit && !this.isUsed && !this.hasChanged && this.past === undefined;
  }

  /**
   * Marks the transaction as failed. Without a savepoint it rolls back immediately, so that other transactions need not
   * wait for its locks. Returns the state that can still be restored.
   */
  fail(): BlockState {
    this.isFailed = true;
    if (this.#savepoints.length === 0) this.transaction.rollBack();
    return this.#savepoints.at(-1)?.state ?? this.#first;
  }

  /** Returns a number that identifies the savepoint, whatever its name. */
  async savepoint(name: string): Promise<number> {
    const { state, isReadOnly } = this;
    // A savepoint keeps its own copy of what has changed since the previous one.
    const previous = this.#savepoints.at(-1)?.state ?? this.#first;
    const bytes =
      SAVEPOINT_BYTES +
      (state.settings === previous.settings ? 0 : state.settings.bytes) +
      (state.channels === previous.channels ? 0 : CHANNEL_BYTES * (state.channels?.size ?? 0));
    try {
      this.transaction.hold(bytes);
      const number = await this.transaction.savepoint();
      this.#savepoints.push({ name, number, state, isReadOnly, portals: portalsCreated(), bytes });
      return number;
    } catch (error) {
      this.#failedSavepoint = { name, error };
      throw error;
    }
  }

  async release(nameOrNumber: string | number): Promise<void> {
    const at = this.#indexOf(nameOrNumber);
    const savepoint = this.#savepoints[at];
    assert(savepoint !== undefined, "the savepoint exists");
    await this.transaction.release(savepoint.number);
    for (const { bytes } of this.#savepoints.splice(at)) this.transaction.hold(-bytes);
    this.isReadOnly = savepoint.isReadOnly; // as in PostgreSQL, the mode ends with its subtransaction
  }

  /** Returns the portal count at the savepoint. The caller closes all portals opened later. */
  async rollBackTo(nameOrNumber: string | number): Promise<number> {
    const at = this.#indexOf(nameOrNumber);
    const savepoint = this.#savepoints[at];
    assert(savepoint !== undefined, "the savepoint exists");
    if (nameOrNumber === this.#failedSavepoint?.name) {
      const { error } = this.#failedSavepoint;
      if (error instanceof SqlError && error.sqlState.startsWith("40")) throw error; // the client should retry
      throw new SqlError("3B001", `savepoint "${nameOrNumber}" could not be established`, {
        detail: "A rollback to the older savepoint of this name would undo statements that have succeeded.",
        hint: "Roll back the transaction, or roll back to a savepoint of another name.",
      });
    }
    await this.transaction.rollBackTo(savepoint.number);
    this.#failedSavepoint = undefined;
    this.#savepoints.length = at + 1;
    this.state = savepoint.state;
    this.isReadOnly = savepoint.isReadOnly;
    this.isFailed = false;
    return savepoint.portals;
  }

  /** If several savepoints have this name, the newest wins. */
  #indexOf(nameOrNumber: string | number): number {
    const at = this.#savepoints.findLastIndex(({ name, number }) => name === nameOrNumber || number === nameOrNumber);
    if (at < 0) throw new SqlError("3B001", `savepoint "${nameOrNumber}" does not exist`);
    return at;
  }
}
