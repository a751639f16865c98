/**
 * Runs the point programs of a session in its local transaction (design/sql.md#point-programs).
 * Owns    the frame of a run; the catalog check and the table locks; what happens when a run stops.
 * Leaves  the rules of the statement to its program; permissions and the commit to the caller; errors to the general
 *         executor.
 *
 * point/all-or-nothing. A run that stops leaves no write, lock, notice or pending check. After a lock wait the program
 *     runs again. In every other case, including an error, the general executor runs the statement.
 * point/verified-catalog. A response is sent only if the plan's catalog version is that of the statement's snapshot, or
 *     if it shows no values and the commit verifies the version (catalog-lease/covers-timestamp).
 *
 * T1 and T2 run `UPDATE t SET n = n + 1 WHERE id = 1`, and n is 5:
 *     T1 locks and reads the row, and writes 6
 *     T2 finds the row locked, stops, and waits. After T1's commit it runs again, reads 6, and writes 7.
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { LocalCalls, Resumption } from "../../txn/transaction-service.ts";
import { StepTooLong } from "../budget/budget.ts";
import type { CatalogLease } from "../catalog/catalog-lease.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { Sequence, Table } from "../catalog/relation.ts";
import type { Routine } from "../catalog/routine.ts";
import { checkResult } from "../execution/result-check.ts";
import type { RunOptions, SessionContext, SessionExecution } from "../execution/session-context.ts";
import type { PointFrame, StatementSetup } from "../execution/statement-setup.ts";
import { type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { SequenceCaller } from "../services/shared-blocks.ts";
import { SqlError } from "../sql-error.ts";
import { runOfRows, type StatementRun } from "../state/portal.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { LocalStatement } from "../storage/local-statement.ts";
import { atOnce, POINT_ROWS_MAX, type PointReads, ProgramStopped, stopProgram } from "../storage/point-reads.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { outcomeError, storageError } from "../storage/storage-errors.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { PointChanges } from "./point-changes.ts";
import { isPointFunction } from "./point-functions.ts";
import { checkAtOnce } from "./point-references.ts";
import { type PointStatement, recordMiss } from "./point-statement.ts";
import { RemoteRows } from "./remote-rows.ts";

export interface PointCall {
  readonly statement: PointStatement;
  readonly block: TransactionBlock;
  readonly catalog: CatalogVersion;
  readonly environment: SqlEnvironment;
  readonly parameters: readonly SqlValue[];
  /** It is its transaction's only statement, and the client sees the result of a change only after the commit. */
  readonly isSingle: boolean;
  /** The snapshot of a follower read. */
  readonly staleAt: Timestamp | undefined;
  /** Set if the caller does not check the result, and commits a single statement without any wait in between. */
  readonly delivery: Pick<RunOptions, "formats" | "limits"> | undefined;
}

/** undefined: nothing has happened, and the general executor has to run the statement. */
type PointResult = MaybePromise<StatementRun | undefined>;

const NONE: readonly never[] = [];
const ignore = (): undefined => undefined;

export class PointRunner implements PointFrame {
  reads: PointReads;
  /** It collects the writes of a run, and stops the run at any other call. */
  readonly statement: SqlStatement;
  readonly changes: PointChanges;
  readonly #session: SessionContext;
  readonly #setup: StatementSetup;
  readonly #rows: LocalStatement;
  #call: PointCall | undefined;
  #local: LocalCalls | undefined;
  #lease: CatalogLease | undefined;
  /** The run follows a wait, so its snapshot may be older than its locks. */
  #hasWaited = false;
  #noticeMark: number | undefined;
  /** sequence/runs: the same for all runs of a statement. */
  #caller: { rowsLeft: number } | undefined;
  /** The value that the stopped run needs. */
  #draw: { readonly storage: number; readonly value: Promise<bigint> } | undefined;
  /** The transaction from which the statement has taken values on trust. */
  #drawnFrom: LocalCalls | undefined;
  #resume: ((resumption: Resumption) => void) | undefined;
  #interrupt: (() => void) | undefined;

  constructor(session: SessionContext, setup: StatementSetup) {
    this.#session = session;
    this.#setup = setup;
    const { transactions, batchSizes, plainRows = Infinity } = session.services;
    const rowsMax = Math.min(POINT_ROWS_MAX, batchSizes?.keys ?? Infinity, plainRows);
    this.reads = this.#rows = new LocalStatement(transactions.limits.keyBytesMax, rowsMax);
    this.statement = setup.transaction("read-committed").pointStatement();
    this.changes = new PointChanges(session, setup, this, this.#rows);
  }

  /** Fails only if the transaction has ended or the statement was interrupted. */
  run(call: PointCall): PointResult {
    const { statement, block, catalog } = call;
    if (!allowsPoints(block, catalog) || (statement.isWriting && block.isReadOnly)) return undefined;
    if (this.#session.randomState !== undefined) return undefined; // a program that stops has drawn values
    if (statement.skips > 0) {
      statement.skips--;
      return;
    }
    this.#caller = this.#drawnFrom = undefined;
    return this.#begin(call);
  }

  /** Runs the deferred checks of a transaction that is about to commit, and removes them if they all pass. */
  checkDeferred(block: TransactionBlock): MaybePromise<unknown> {
    const { deferredChecks } = block.state;
    const catalog = this.#setup.knownCatalog(block);
    if (catalog === undefined || deferredChecks.length === 0) return undefined;
    // The session creates every execution.
    const program: PointStatement["program"] = (execution) =>
      deferredChecks.length - checkAtOnce(deferredChecks, execution as SessionExecution, false).length;
    const passed = this.run({
      statement: { ...CHECKS, program },
      ...{ block, catalog, environment: this.#setup.environment(block, catalog), parameters: NONE },
      ...{ isSingle: false, staleAt: undefined, delivery: undefined },
    });
    const remove = (run: StatementRun | undefined): void => {
      if (run !== undefined) block.state = { ...block.state, deferredChecks: NONE };
    };
    return passed instanceof Promise ? passed.then(remove) : remove(passed);
  }

  /** Ends a wait that the transaction knows nothing of. */
  interrupt(): void {
    this.#interrupt?.();
  }

  #begin(call: PointCall): PointResult {
    const local = call.staleAt === undefined ? call.block.transaction.beginLocal() : undefined;
    this.#hasWaited = false;
    if (local !== undefined) return this.#runLocal(call, local);
    if (!call.statement.isDirect || !call.isSingle || call.block.level !== "read-committed") return this.#giveUp();
    const { transactions } = this.#session.services;
    return this.#runRemote(call, new RemoteRows(transactions, this.#setup.header, call.catalog.version, call.staleAt));
  }

  #runLocal(call: PointCall, local: LocalCalls): PointResult {
    const { statement, block, isSingle, delivery } = call;
    const { transaction } = block;
    const { changes } = this;
    const reads = this.#rows;
    reads.reset(local);
    const execution = this.#enter(call, reads, local);
    let run: StatementRun;
    let count: number;
    let bytes: number;
    let showsValues: boolean;
    try {
      this.#lockCatalog(call, local);
      const rows: SqlRow[] = [];
      count = statement.program(execution, rows);
      run = runOf(statement, count, rows);
      if (run.type === "rows" && changes.hasNestedWrites) run = { ...run, isComplete: true };
      if (run.type === "rows" && run.isComplete === true && delivery !== undefined)
        atOnce(runCoroutine(checkResult(this.#session, run, delivery)));
      if (statement.isWriting) changes.finish(execution);
      bytes = changes.bytes;
      if (bytes > 0) transaction.holdWrites(bytes);
      showsValues = !(isSingle && bytes > 0) && (run.type === "rows" || count === 0 || reads.showsValues);
      if (showsValues || block.level !== "read-committed") this.#verifySnapshot(local);
    } catch (error) {
      return this.#stopped(call, error, local);
    }
    this.#leave(call);
    // The commit of a single statement proves what `finish` would.
    const commitsNext = isSingle && bytes > 0 && delivery !== undefined && block.level === "read-committed";
    if (commitsNext || local.finish(showsValues, this.#resumed)) return this.#ended(call, run, count);
    return this.#suspended().then((isReady) =>
      isReady ? this.#ended(call, run, count) : (this.#discard() ?? this.#giveUp()),
    );
  }

  #runRemote(call: PointCall, reads: RemoteRows): PointResult {
    const rows: SqlRow[] = [];
    try {
      call.statement.program(this.#enter(call, reads, undefined), rows);
    } catch (error) {
      const { request } = reads;
      if (request === undefined || reads.response !== undefined) return this.#stopped(call, error, undefined);
      this.#leave(call);
      return this.#interruptibly(request, (response) => {
        reads.response = response;
        return response && this.#runRemote(call, reads);
      });
    }
    this.#leave(call);
    return this.#ended(call, runOf(call.statement, rows.length, rows), rows.length);
  }

  #enter(call: PointCall, reads: PointReads, local: LocalCalls | undefined): SessionExecution {
    this.#call = call;
    this.#local = local;
    this.reads = reads;
    call.block.transaction.isInProgram = true;
    this.changes.begin(call, call.statement.kind);
    return this.#setup.pointExecution(call, this);
  }

  #leave({ block }: PointCall): void {
    block.transaction.isInProgram = false;
    this.#call = this.#local = undefined;
    this.reads = this.#rows;
    this.#rows.reset(undefined);
    this.changes.leave();
  }

  /** table-lock/before-read. Without a lease, this also verifies the catalog. */
  #lockCatalog({ statement: { targets }, block, catalog }: PointCall, local: LocalCalls): void {
    const { transaction } = block;
    const { header } = this.#setup;
    if (transaction.hasLeaseBefore(catalog.version)) stopProgram();
    const lease = (this.#lease = header.lease(catalog.version));
    const read = block.level === "serializable" ? header.key : undefined;
    if (lease !== undefined && targets.length === 0 && read === undefined) return;
    const hold = lease && transaction.holdOf(lease);
    let isLeased = hold !== undefined && (read === undefined || local.useLease({ lease: hold, read }));
    for (const { key } of targets) isLeased &&= hold !== undefined && local.useLease({ lease: hold, lock: key });
    if (isLeased) return;
    this.#lease = undefined;
    // Above READ COMMITTED, the privileges of a newer catalog may apply (newest-privileges/each-statement).
    if (block.level !== "read-committed") this.#rows.stopWith("general");
    for (const { key } of targets) this.#rows.lockKey(key, "key-share");
    const [bytes] = this.#rows.get([header.key]);
    if (bytes === undefined || header.versionIn(bytes) !== catalog.version) this.#rows.stopWith("general");
  }

  /** point/verified-catalog */
  #verifySnapshot(local: LocalCalls): void {
    if (this.#lease === undefined) return;
    const at = local.snapshot();
    if (at === "general" || !this.#lease.covers(at)) this.#rows.stopWith("general");
  }

  /** point/verified-catalog. Without a lease, `#lockCatalog` has read the version in the same synchronous step. */
  lockTable({ rows: { storage } }: Table): void {
    const { block } = this.#call ?? stopProgram();
    const local = this.#local ?? stopProgram();
    const key = storagePrefix(storage);
    const lease = this.#lease && block.transaction.holdOf(this.#lease);
    const isLocked =
      lease === undefined
        ? this.#lease === undefined && !this.#hasWaited && typeof local.lockKey(key, "key-share") !== "string"
        : local.useLease({ lease, lock: key });
    if (!isLocked) this.#rows.stopWith("general");
    this.changes.locked(storage);
  }

  /** point/no-effects */
  readonly admit = (callee: string | Routine): void => {
    if (this.#call === undefined) stopProgram();
    if (typeof callee === "string") return isPointFunction(callee) ? undefined : stopProgram();
    this.#noticeMark ??= this.#session.runner.notices.holdFromNow();
  };

  /** point/values-once */
  draw(sequence: Sequence, { rowsLeft }: SequenceCaller): bigint {
    const { block } = this.#call ?? stopProgram();
    const local = this.#local ?? stopProgram();
    const { drawnValues, services } = this.#session;
    const { storage } = sequence;
    if (block.level !== "read-committed") {
      // sequence/current-storage
      const lease = (this.#lease && block.transaction.holdOf(this.#lease)) ?? stopProgram();
      if (!local.useLease({ lease, lock: storagePrefix(storage) })) stopProgram();
    }
    const known = drawnValues.take(storage);
    if (known !== undefined) return known;
    const caller = (this.#caller ??= { rowsLeft });
    caller.rowsLeft = rowsLeft;
    this.#drawnFrom = local;
    const value = services.sequences.next(sequence, caller, local);
    if (!(value instanceof Promise)) return drawnValues.add(storage, value);
    value.catch(ignore); // the statement may be interrupted
    this.#draw = { storage, value };
    return stopProgram();
  }

  /** point/all-or-nothing */
  #stopped(call: PointCall, error: unknown, local: LocalCalls | undefined): PointResult {
    const { stop } = this.#rows;
    this.#rows.uncount();
    const pending = error instanceof ProgramStopped ? error.pending : undefined;
    if (pending !== undefined) {
      // Until it has ended, its calls must stop it, and must not reach the transaction.
      this.#call = this.#local = undefined;
      this.#rows.reset(undefined);
      local?.leave();
      return pending.then(ignore, ignore).then(() => this.#retry(call, undefined, undefined, stop === undefined));
    }
    const isFatal = !isExpected(error);
    const mayWait = !isFatal && (stop === "locked" || stop === "written") && !this.#session.advisoryLocks.holdsAny;
    if (!mayWait) local?.leave();
    return this.#retry(call, mayWait ? local : undefined, isFatal ? { error } : undefined, stop === undefined);
  }

  /** `waiter`: the transaction that has to wait. `isMiss`: the program itself has ended the run. */
  #retry(
    call: PointCall,
    waiter: LocalCalls | undefined,
    fatal: { readonly error: unknown } | undefined,
    isMiss: boolean,
  ): PointResult {
    const draw = this.#draw;
    this.#draw = undefined;
    this.#leave(call);
    this.statement.writes.close();
    this.#discard();
    if (fatal !== undefined) throw fatal.error;
    if (waiter !== undefined) {
      this.#hasWaited = true;
      waiter.wait(call.block.transaction.lockMs, this.#resumed);
      return this.#suspended().then((isReady) => (isReady ? this.#runLocal(call, waiter) : this.#giveUp()));
    }
    if (draw === undefined) {
      if (isMiss) recordMiss(call.statement);
      return this.#giveUp();
    }
    return this.#interruptibly(draw.value, (value) => {
      this.#session.drawnValues.add(draw.storage, value);
      this.#discard();
      return this.#begin(call);
    });
  }

  /** Leaves the statement to the general executor, which may only use values whose leader still led. */
  #giveUp(): MaybePromise<undefined> {
    if (this.#drawnFrom?.proveTickets(this.#resumed) !== false) return undefined;
    return this.#suspended().then((isProved): undefined => {
      if (!isProved) this.#session.drawnValues.clear();
    });
  }

  #discard(): undefined {
    const { runner, drawnValues } = this.#session;
    runner.notices.discard(this.#noticeMark);
    this.#releaseNotices();
    drawnValues.rewind();
  }

  #releaseNotices(): void {
    this.#session.runner.notices.release(this.#noticeMark);
    this.#noticeMark = undefined;
  }

  readonly #resumed = (resumption: Resumption): void => this.#resume?.(resumption);

  /** Waits for the transaction. False: it has undone the statement. */
  #suspended(): Promise<boolean> {
    return new Promise((resolve, reject) => {
      this.#resume = (resumption) => {
        this.#resume = undefined;
        if (typeof resumption === "string") return resolve(resumption === "ready");
        this.#discard();
        if (resumption instanceof Error) return reject(storageError(resumption));
        assert(resumption.type !== "committed", "a statement ends before its transaction commits");
        reject(outcomeError(resumption));
      };
    });
  }

  #interruptibly<T>(work: Promise<T>, then: (result: T) => PointResult): Promise<StatementRun | undefined> {
    return new Promise<{ readonly result: T } | undefined>((resolve, reject) => {
      this.#interrupt = () => resolve(undefined);
      work.then((result) => resolve({ result }), reject);
    }).then((ended) => {
      this.#interrupt = undefined;
      this.#session.check();
      return ended && then(ended.result);
    });
  }

  #ended({ statement, block, isSingle }: PointCall, run: StatementRun, count: number): StatementRun {
    const { table, targets, verb } = statement;
    statement.misses = 0;
    block.isUsed = true;
    if (this.#noticeMark !== undefined) this.#releaseNotices();
    this.#session.drawnValues.clear();
    if (!statement.isWriting && !this.changes.hasNestedWrites) return run;
    block.transaction.hasLockedLocally(this.changes.bytes > 0);
    if (!isSingle) for (const { storage } of targets) block.addLockedTable(storage);
    this.changes.applyTo(block, isSingle);
    if (table === undefined) return run;
    block.changeCount += count;
    block.countChanges(table.rows.storage, count, verb === "UPDATE" ? 0 : verb === "DELETE" ? -count : count);
    return run;
  }
}

const CHECKS: Omit<PointStatement, "program"> = {
  ...{ verb: "CHECK", columns: undefined, table: undefined, targets: NONE },
  ...{ isWriting: true, kind: "changing" as const, isDirect: false, misses: 0, skips: 0 },
};

/** False if the transaction sees a catalog or roles of its own. */
const allowsPoints = ({ state, past, filledView }: TransactionBlock, catalog: CatalogVersion): boolean =>
  (state.draft ?? state.roles ?? past ?? filledView) === undefined && catalog.overlay === 0 && catalog.version >= 0;

const runOf = ({ columns, verb, isWriting }: PointStatement, count: number, rows: readonly SqlRow[]): StatementRun =>
  columns === undefined ? { type: "done", tag: `${verb} ${count}` } : runOfRows(columns, rows, verb, isWriting);

/** The general executor will raise it too, unless it came from an outdated catalog or a deposed leader. */
const isExpected = (error: unknown): boolean =>
  error instanceof ProgramStopped ||
  (error instanceof SqlError && !(error instanceof StepTooLong) && error.sqlState !== "57014") ||
  error instanceof RangeError ||
  error instanceof BytesError ||
  isCoreError(error);
