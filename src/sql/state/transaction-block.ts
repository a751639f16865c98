/**
 * The transaction of a session: what BEGIN opened, or the one around a statement without BEGIN.
 * Source  PostgreSQL's documentation: BEGIN, SAVEPOINT, SET TRANSACTION, section 55.2.2.1 (several statements in one query).
 *
 * X1. After an error nothing but its end, or going back to a savepoint, is accepted.
 * X2. Going back to a savepoint restores all that the session knew then: the catalog, settings, deferred checks, notifications. Cursors that were opened
 *     since are closed: they would read rows that never were.
 */
import { assert } from "../../base/assert.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import type { CatalogDraft } from "../catalog/catalog-change.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { ConstraintCheck } from "../dml/change-work.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { PendingNotifications } from "./pending-notifications.ts";
import { portalsMade } from "./portal.ts";
import type { SessionSettings } from "./settings.ts";

/** What changes during a transaction, and comes back with a savepoint (X2). */
export interface BlockState {
  readonly settings: SessionSettings;
  /** The catalog with the transaction's own changes; undefined: it has made none. */
  readonly draft: CatalogDraft | undefined;
  /** Sent after the commit, each channel and payload once. */
  readonly notifications: PendingNotifications;
  /** LISTEN and UNLISTEN count from the commit on. undefined: there was none. */
  readonly channels: ReadonlySet<string> | undefined;
  /** Keys and foreign keys that are checked at the commit. */
  readonly deferredChecks: readonly ConstraintCheck[];
  /** Storages of tables whose shape cannot change until the transaction ends. */
  readonly lockedTables: ReadonlySet<number>;
  /** SET CONSTRAINTS, by number of the constraint. */
  readonly constraintModes: ReadonlyMap<number, "deferred" | "immediate">;
  /** How often it has taken a lock with `pg_advisory_xact_lock` and its like. */
  readonly advisoryPins?: number;
}

interface NamedSavepoint {
  readonly name: string;
  readonly number: number;
  readonly state: BlockState;
  readonly isReadOnly: boolean;
  /** How many portals the process had made. */
  readonly portals: number;
  /** What was charged for it. */
  readonly bytes: number;
}

/** The approximate memory of a savepoint here and on the tablets, and of one channel in a set. */
const SAVEPOINT_BYTES = 500;
const CHANNEL_BYTES = 50;

/** X1. Whether a failed transaction accepts the statement. */
export function endsFailure({ node }: ParsedStatement): boolean {
  const kind = "TransactionStmt" in node ? node.TransactionStmt.kind : undefined;
  return kind === "TRANS_STMT_COMMIT" || kind === "TRANS_STMT_ROLLBACK" || kind === "TRANS_STMT_ROLLBACK_TO";
}

export class TransactionBlock {
  readonly transaction: SqlTransaction;
  readonly level: IsolationLevel;
  /** Microseconds since 2000, for `now()`. */
  readonly startedAt: bigint;
  /** BEGIN opened it, and COMMIT ends it. Otherwise it ends with the query. */
  isExplicit: boolean;
  isReadOnly: boolean;
  /** Only reported by SHOW. undefined: as `default_transaction_deferrable`. */
  isDeferrable: boolean | undefined;
  /** READ UNCOMMITTED was requested. It behaves as READ COMMITTED, and only SHOW reports the difference. */
  isUncommitted: boolean;
  isFailed = false;
  /** A statement has run, so the level is fixed. */
  isUsed = false;
  /** What its statements have changed since the rest of the node has had a turn. */
  rowsSincePause = 0;
  state: BlockState;
  readonly #first: BlockState;
  /** How many portals the process had made when it began. */
  readonly portals: number = portalsMade();
  /** Storages that it has made, and into which ordinary statements have written: their rows are not there yet, so a load could not meet them. */
  readonly written: Set<number> = new Set();
  /** That of the transaction's snapshot, if there is a newer one. READ COMMITTED always has the newest. */
  catalog: CatalogVersion | undefined;
  readonly #savepoints: NamedSavepoint[] = [];

  constructor(options: {
    readonly transaction: SqlTransaction;
    readonly level: IsolationLevel;
    readonly startedAt: bigint;
    readonly isExplicit: boolean;
    readonly isReadOnly: boolean;
    readonly state: BlockState;
  }) {
    this.transaction = options.transaction;
    this.level = options.level;
    this.startedAt = options.startedAt;
    this.isExplicit = options.isExplicit;
    this.isReadOnly = options.isReadOnly;
    this.isUncommitted = options.state.settings.get("default_transaction_isolation") === "read uncommitted";
    this.state = options.state;
    this.#first = options.state;
  }

  /** Settings, notifications, the catalog: whatever a rollback would take back beside rows. */
  get hasChanged(): boolean {
    return this.state !== this.#first;
  }

  get hasSavepoints(): boolean {
    return this.#savepoints.length > 0;
  }

  /** Nothing would be missing if another one took its place. */
  get isUntouched(): boolean {
    return !this.isExplicit && !this.isUsed && !this.hasChanged;
  }

  /** An error ends it at once if there is no savepoint to go back to, so that others need not wait for its locks. Returns what can be saved. */
  fail(): BlockState {
    this.isFailed = true;
    if (this.#savepoints.length === 0) this.transaction.rollBack();
    return this.#savepoints.at(-1)?.state ?? this.#first;
  }

  /** The transaction has made this storage, and no savepoint could take it back: rows may be written there at once. */
  isPrivate(storage: number): boolean {
    if (this.level !== "read-committed" || this.#savepoints.length > 0 || this.written.has(storage)) return false;
    return this.state.draft?.storages.has(storage) === true;
  }

  async savepoint(name: string): Promise<void> {
    const { state, isReadOnly } = this;
    // A savepoint keeps its own copy of what has changed since the previous one.
    const previous = this.#savepoints.at(-1)?.state ?? this.#first;
    const bytes =
      SAVEPOINT_BYTES +
      (state.settings === previous.settings ? 0 : state.settings.bytes) +
      (state.channels === previous.channels ? 0 : CHANNEL_BYTES * (state.channels?.size ?? 0));
    this.transaction.hold(bytes);
    const number = await this.transaction.savepoint();
    this.#savepoints.push({ name, number, state, isReadOnly, portals: portalsMade(), bytes });
  }

  async release(name: string): Promise<void> {
    const at = this.#placeOf(name);
    const savepoint = this.#savepoints[at];
    assert(savepoint !== undefined, "a savepoint has a place");
    await this.transaction.release(savepoint.number);
    for (const { bytes } of this.#savepoints.splice(at)) this.transaction.hold(-bytes);
    this.isReadOnly = savepoint.isReadOnly; // as in PostgreSQL, the mode ends with its subtransaction
  }

  /** Portals that were made after so many have to be closed. */
  async rollBackTo(name: string): Promise<number> {
    const at = this.#placeOf(name);
    const savepoint = this.#savepoints[at];
    assert(savepoint !== undefined, "a savepoint has a place");
    await this.transaction.rollBackTo(savepoint.number);
    this.#savepoints.length = at + 1;
    this.state = savepoint.state;
    this.isReadOnly = savepoint.isReadOnly;
    this.isFailed = false;
    return savepoint.portals;
  }

  /** Of several with one name the newest counts. */
  #placeOf(name: string): number {
    const at = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    if (at < 0) throw new SqlError("3B001", `savepoint "${name}" does not exist`);
    return at;
  }
}
