/** The session services for changing rows. Even a read-only statement has an instance, so construction is cheap. */

import { assert } from "../../base/assert.ts";
import type { LockStrength, RowLockStrength } from "../../txn/tablet-protocol.ts";
import type { RowLockState } from "../../txn/transaction-service.ts";
import { tableOfStorage } from "../catalog/catalog-indexes.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { spansTables } from "../catalog/inheritance.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import { isTemporary, type Sequence, type Table, type View } from "../catalog/relation.ts";
import type { ChangeExecution, ChangeSession, SequenceSource } from "../dml/change-execution.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { withMove } from "../state/cursor-rows.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { type BatchSizes, defaultBatchSizes } from "../storage/batch-sizes.ts";
import { storageOfKey, viewLockId } from "../storage/row-keys.ts";
import type { LockWait } from "../storage/statement-reads.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { CapturedChanges } from "./captured-changes.ts";
import type { CheckedStatement, Lockable } from "./checked-statement.ts";
import type { SessionContext, SharedServices } from "./session-context.ts";

/**
 * Yielding costs an event-loop iteration, and the node resumes one waiter per iteration. So a statement yields only
 * after about a millisecond of work.
 */
const PAUSE_ROWS = 128;
/** The fixed overhead of a batch, in rows. */
const BATCH_ROWS = 8;

/** Runs statements nested in another statement. */
export interface InnerStatements {
  runInside(
    sql: string,
    parameters: readonly SqlValue[],
    types: readonly number[],
    outer: OuterStatement,
    isLatest?: boolean,
  ): Promise<readonly SqlRow[]>;
}

export interface OuterStatement {
  readonly block: TransactionBlock;
  readonly catalog: CatalogVersion;
  /** One of its functions or triggers has run DDL, so `catalog` may lack an index that must be maintained. */
  readonly hasRunDdl: boolean;
}

export interface PointSession {
  /** Stops the program if the value is not available at once. */
  draw(sequence: Sequence, caller: { readonly rowsLeft: number }): bigint;
  /** Locks a table that is no target of the program's own statement. Stops the program instead of waiting. */
  lockTable(table: Table): void;
  /** `count` takes effect only if the run succeeds. */
  readonly changes: { count(storage: number, changed: number, grown: number): void };
}

export interface StatementScope {
  readonly session: Pick<SessionContext, "sequenceValues" | "drawnValues" | "roles" | "database" | "cursors">;
  readonly block: TransactionBlock;
  readonly catalog: CatalogVersion;
  readonly checked: CheckedStatement;
  /** Set for a point program. */
  readonly point?: PointSession;
}

export class StatementChanges implements ChangeSession {
  rowsLeft = 0;
  readonly #inner: InnerStatements;
  readonly #services: SharedServices;
  readonly #scope: StatementScope;
  /** The value that `block.changeCount` has unless a nested statement changes rows. */
  #changeCount: number;
  readonly #initialState: TransactionBlock["state"];

  constructor(inner: InnerStatements, services: SharedServices, scope: StatementScope) {
    this.#inner = inner;
    this.#services = services;
    this.#scope = scope;
    this.#changeCount = scope.block.changeCount;
    this.#initialState = scope.block.state;
  }

  get isReplica(): boolean {
    return this.#scope.block.state.settings.isReplica;
  }

  get countsUpdates(): boolean {
    return this.#services.store.hasNewerBuiltins;
  }

  get hasNestedChanges(): boolean {
    return this.#scope.block.changeCount !== this.#changeCount;
  }

  get batchSizes(): BatchSizes {
    return this.#services.batchSizes ?? defaultBatchSizes;
  }

  rowMoved(key: Uint8Array, newKey: Uint8Array): void {
    const { session, block } = this.#scope;
    if (session.cursors.size === 0) return;
    const fetched = [...session.cursors.values()].flatMap((cursor) => cursor.fetchedKeys);
    const movedRows = withMove(block.state.movedRows, fetched, { from: key, key: newKey, statement: this });
    if (movedRows !== undefined) block.state = { ...block.state, movedRows };
  }

  rowNumber(): bigint {
    return this.#services.rowNumbers.next();
  }

  rowNumbers(count: number): ReturnType<ChangeSession["rowNumbers"]> {
    return this.#services.rowNumbers.reserve(count);
  }

  logKey(log: number): Uint8Array {
    return this.#services.logLanes.nextKey(log, this.#scope.block.transaction);
  }

  capturedChanges({ statement: { writes }, environment }: ChangeExecution): CapturedChanges {
    if (writes.pending instanceof CapturedChanges) return writes.pending;
    return (writes.pending = new CapturedChanges(writes, this.#scope.catalog, environment, {
      id: this.#services.changeLogs.newId(),
      origin: this.#scope.block.origin,
    }));
  }

  nextValue(oid: number): bigint | Promise<bigint> {
    const sequence = this.#scope.catalog.relationOf(oid);
    assert(sequence?.kind === "sequence", "the sequence of a column exists", { oid });
    return this.drawValue(sequence);
  }

  drawValue(sequence: Sequence, source: SequenceSource = this.#services.sequences): MaybePromise<bigint> {
    const { session, point } = this.#scope;
    const next =
      point?.draw(sequence, this) ??
      // point/values-once
      andThen(
        this.lockSequence(sequence),
        () => session.drawnValues.take(sequence.storage) ?? source.next(sequence, this),
      );
    return andThen(next, (value) => {
      session.sequenceValues.setNext(sequence.oid, value);
      return value;
    });
  }

  /** sequence/current-storage */
  lockSequence(sequence: Sequence): MaybePromise<void> {
    const { block, checked } = this.#scope;
    if (block.level === "read-committed" || isTemporary(sequence)) return;
    const lockable = { rows: sequence };
    if (this.#needsLock(lockable)) return andThen(checked.lockForWrites(lockable), () => this.#locked(lockable));
  }

  lockTargets(targets: readonly (Table | View)[], from = 0): MaybePromise<void> {
    const target = targets[from];
    if (target === undefined || this.#scope.block.level !== "read-committed") return;
    const lockable = target.kind === "view" ? this.#lockableOf(target) : target;
    const isLocked = !isTemporary(target) && this.#needsLock(lockable) && this.#scope.checked.lockBeforeRead(lockable);
    return andThen(isLocked, (isNew) => {
      if (isNew) this.#locked(lockable);
      return this.lockTargets(targets, from + 1);
    });
  }

  #lockableOf({ oid }: View): Lockable {
    return { rows: { storage: viewLockId(this.#scope.session.database.oid, oid) } };
  }

  /** catalog/view-lock */
  lockView(view: View): MaybePromise<void> {
    const lockable = this.#lockableOf(view);
    if (!isTemporary(view) && this.#needsLock(lockable))
      return andThen(this.#scope.checked.lockForWrites(lockable), () => this.#locked(lockable));
  }

  lockForWrites(table: Table, keys?: readonly Uint8Array[]): MaybePromise<void> {
    if (keys !== undefined && spansTables(table)) return this.#lockPartitions(table, keys);
    const { checked, point } = this.#scope;
    if (point !== undefined) return point.lockTable(table);
    if (this.#needsLock(table)) return andThen(checked.lockForWrites(table), () => this.#locked(table));
    return andThen(checked.guard(table), () => undefined); // avoids taking a snapshot for the catalog check
  }

  /** DDL on a partition or an heir does not lock its parent, so writers lock the tables of their rows too. */
  #lockPartitions(table: Table, keys: readonly Uint8Array[]): MaybePromise<void> {
    const storages = [...new Set(keys.map(storageOfKey))];
    const tables = [table, ...storages.flatMap((storage) => tableOfStorage(this.#scope.catalog, storage) ?? [])];
    return andThen(
      mapInOrder(tables, (each) => this.lockForWrites(each)),
      () => undefined,
    );
  }

  /** Counts work per transaction, because many small statements may run back to back without ever waiting. */
  spend(rows: number): Promise<void> | undefined {
    const { block } = this.#scope;
    block.rowsSincePause += BATCH_ROWS + rows;
    if (block.rowsSincePause < PAUSE_ROWS) return undefined;
    block.rowsSincePause = 0;
    return this.#services.pause?.();
  }

  willLockByKey(table: Table, strength: RowLockStrength, wait: LockWait, keysMax: number): void {
    this.#scope.checked.willLockByKey(table, strength, wait, keysMax);
  }

  lockRows(table: Table, keys: readonly Uint8Array[], strength: LockStrength): MaybePromise<readonly RowLockState[]> {
    if (keys.length === 0) return [];
    const { checked } = this.#scope;
    if (spansTables(table))
      return andThen(this.#lockPartitions(table, keys), () => checked.lock(keys, strength, "wait"));
    if (!this.#needsLock(table)) return checked.lock(keys, strength, "wait");
    return andThen(checked.lockFirstRows(table, keys, strength), (states) => {
      this.#locked(table);
      return states;
    });
  }

  changeCountOf({ rows }: Table): number {
    return this.#scope.block.changedRows?.get(rows.storage)?.changed ?? 0;
  }

  countChanges({ rows }: Table, changed: number, grown: number): void {
    if (this.#scope.point !== undefined) return this.#scope.point.changes.count(rows.storage, changed, grown);
    this.#scope.block.changeCount += changed;
    this.#changeCount += changed;
    this.#scope.block.countChanges(rows.storage, changed, grown);
  }

  #needsLock({ rows: { storage } }: Lockable): boolean {
    const { block } = this.#scope;
    return block.state.draft?.storageIds.has(storage) !== true && !block.state.lockedTables.has(storage);
  }

  #locked({ rows }: Lockable): void {
    this.#scope.block.addLockedTable(rows.storage);
  }

  async run(sql: string, parameters: readonly SqlValue[], types: readonly number[]): Promise<readonly SqlRow[]> {
    return await this.#inner.runInside(sql, parameters, types, this.#outer());
  }

  #outer(): OuterStatement {
    const { block, catalog } = this.#scope;
    const { draft, temporary } = this.#initialState;
    return { block, catalog, hasRunDdl: block.state.draft !== draft || block.state.temporary !== temporary };
  }

  async runAsOwner<T>(table: Table, work: () => Promise<T>): Promise<T> {
    return await this.#scope.session.roles.runAsOwner(table, work);
  }

  runRestricted<T>(table: Table, work: () => Promise<T>): Promise<T> {
    return this.#scope.session.roles.runRestricted(table, work);
  }

  newStatement(isLatest: boolean): ReturnType<ChangeSession["newStatement"]> {
    const { block } = this.#scope;
    return block.transaction.statement(isLatest && block.level !== "read-committed");
  }

  get runLatest(): ChangeSession["runLatest"] {
    if (this.#scope.block.level !== "repeatable-read") return undefined;
    return async (table, sql, parameters, types) => {
      // The locks ensure that the table and its partitions are unchanged since the snapshot, so the catalog is valid
      // for both reads.
      for (const each of [table, ...descendantsOf(this.#scope.catalog, table)]) {
        await this.lockForWrites(each);
        await this.spend(0);
      }
      return await this.#inner.runInside(sql, parameters, types, this.#outer(), true);
    };
  }
}
