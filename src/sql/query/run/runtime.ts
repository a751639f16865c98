/**
 * The state of one execution of a plan: values of outer queries, cached results, and work and memory accounting.
 *
 * executor/stateless-plans. Plans hold no execution state, so sessions can run one plan concurrently.
 * executor/memory-limit. The memory of an execution stays below `memoryBytesMax`, or the statement fails with 53200.
 *     Operators that can spill use all of it first, so the others may exceed it by a quarter.
 * executor/yield-regularly. After `workUnitsMax` rows the execution yields to the event loop. Rows written to or read
 *     from a spill file count too. So does the work of functions: a loop over rows calls `spend(0)` when
 *     `budget.isDue`.
 * executor/session-budget. All memory of an execution is also charged to the session's budget (`budget/budget.ts`).
 */
import { assert } from "../../../base/assert.ts";
import { BATCH_BYTES, type Budget, BYTE_WORK } from "../../budget/budget.ts";
import { SqlError } from "../../sql-error.ts";
import { FORMAT_WORK } from "../../values/metered-types.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import { type LoopOptions, loopOptions } from "../loops/loop-options.ts";
import type { Execution, Measure } from "../query-plan.ts";
import type { RowsFiles } from "./temporary-files.ts";

/** Rows between two yields (executor/yield-regularly). A row costs about a microsecond in most operators. */
export const workUnitsMax = 2000;

/** Operators that hold less than this do not spill, unless the memory limit itself is that small. */
const spilledBytesMin = 256 * 1024;

/** The row of a batch for which an operator is evaluating subqueries (`batched-reads.ts`). */
export interface BatchPosition {
  readonly rows: readonly SqlRow[];
  at: number;
}

export interface Closer {
  close(): Promise<void> | undefined;
}

export class Runtime {
  readonly execution: Execution;
  readonly environment: SqlEnvironment;
  readonly budget: Budget;
  readonly parameters: readonly SqlValue[];
  /** Values of outer rows, indexed by the slot numbers assigned at compile time. */
  readonly slots: SqlValue[] = [];
  /** Of the operators that are evaluating expressions with subqueries, outermost first. */
  readonly positions: BatchPosition[] = [];
  /** After a side effect, operators pass on each row before they compute the next (operator/effects-row-by-row). */
  isRowByRow = false;
  /** Whether operator/rows-before-error applies. False if the caller takes only one batch. */
  defersErrors = true;
  /** For EXPLAIN ANALYZE. */
  readonly measures: Map<object, Measure> | undefined;
  /** The line of EXPLAIN ANALYZE whose operator is being opened. */
  measured: object | undefined;
  #states: Map<object, unknown> | undefined;
  #epochs: Map<object, number> | undefined;
  #reservedBytes = 0;
  /** The memory granted to spilling operators above the limit. */
  #extraBytes = 0;
  /** The bytes retained until the execution ends, and those of the caller's batch (executor/session-budget). */
  #retainedBytes = 0;
  #batchBytes = 0;
  #createdBefore: number;
  #work = 0;
  /** All work so far, in rows. */
  spent = 0;

  /** The owner will call `end`, so files may stay open until then. */
  readonly hasEnd: boolean;
  #closers: Set<Closer> | undefined;

  constructor(execution: Execution, hasEnd = false) {
    this.hasEnd = hasEnd;
    this.execution = execution;
    this.environment = execution.environment;
    this.budget = execution.environment.budget;
    this.#createdBefore = this.budget.createdBytes;
    this.parameters = execution.parameters;
    this.measures = execution.measures;
  }

  get loops(): LoopOptions {
    return this.execution.loops ?? loopOptions.auto;
  }

  /** Returns the per-execution state of a plan node, creating it on first use. */
  stateOf<T>(owner: object, create: () => T): T {
    this.#states ??= new Map();
    let value = this.#states.get(owner) as T | undefined;
    if (value === undefined) this.#states.set(owner, (value = create()));
    return value;
  }

  forget(owner: object): void {
    this.#states?.delete(owner);
  }

  /** Called when the rows of a CTE or a work table are recomputed, which invalidates results derived from them. */
  invalidate(shared: object): void {
    this.#epochs ??= new Map();
    this.#epochs.set(shared, (this.#epochs.get(shared) ?? 0) + 1);
  }

  /** A number that grows whenever one of these is invalidated. */
  epochOf(all: Iterable<object>): number {
    let epoch = 0;
    for (const shared of all) epoch += this.#epochs?.get(shared) ?? 0;
    return epoch;
  }

  /** For operators that must spill because `tryReserve` returned false. */
  get files(): RowsFiles {
    const { temporaryFiles } = this.execution;
    assert(temporaryFiles !== undefined, "without temporary files, exceeding the memory limit is an error");
    return temporaryFiles;
  }

  /** Registers a resource that no operator owns, such as a subquery result. `end` or `close` closes it. */
  register<T extends Closer>(closer: T): T {
    (this.#closers ??= new Set()).add(closer);
    return closer;
  }

  close(closer: Closer): Promise<void> | undefined {
    this.#closers?.delete(closer);
    return closer.close();
  }

  /** Idempotent. */
  end(): Promise<void> | undefined {
    this.budget.release(this.#retainedBytes + this.#batchBytes);
    this.#retainedBytes = 0;
    this.#batchBytes = 0;
    const closers = this.#closers;
    if (closers === undefined) return undefined;
    this.#closers = undefined;
    return (async () => {
      for (const closer of closers) await closer.close();
    })();
  }

  /** Counts work, and yields when due (executor/yield-regularly). The caller must await the promise, if any. */
  spend(rows: number): Promise<void> | undefined {
    this.#work += rows;
    this.spent += rows;
    if (this.#work < workUnitsMax && !this.budget.isDue) return undefined;
    this.#work = 0;
    this.execution.check?.();
    return this.execution.pause?.();
  }

  /** Charges the work of building a key, or fails with 54000 if it is too much (executor/yield-regularly). */
  chargeKey(values: readonly SqlValue[]): void {
    let work = 0;
    for (const value of values) work += workOf(value);
    this.budget.spendOnKey(work);
  }

  /** Charges a subquery result, which cannot spill and is exempt from `work_mem` (executor/session-budget). */
  retain(bytes: number): void {
    if (!this.hasEnd) return this.budget.checkCapacity(bytes);
    this.budget.hold(bytes);
    this.#retainedBytes += bytes;
  }

  /** Charges a batch that a cursor or a slow client may hold for long (executor/session-budget). */
  chargeBatch(batch: readonly SqlRow[]): void {
    const { budget } = this;
    this.releaseBatch();
    const created = budget.createdBytes - this.#createdBefore;
    this.#createdBefore = budget.createdBytes;
    if (created < BATCH_BYTES / 16) return; // not worth measuring the rows
    // Rows may share a value, and most new values may have been intermediate results.
    const bytes = Math.min(
      created,
      batch.reduce((sum, row) => sum + bytesOf(row), 0),
    );
    budget.stepBytes = 0;
    budget.hold(bytes);
    this.#batchBytes = bytes;
  }

  /** The consumer has asked for the next batch, which may need the memory of the last one. */
  releaseBatch(): void {
    if (this.#batchBytes > 0) this.budget.release(this.#batchBytes);
    this.#batchBytes = 0;
  }

  /** Charges memory, or fails with 53200 (executor/memory-limit). */
  reserve(bytes: number): void {
    const { memoryBytesMax, temporaryFiles } = this.execution;
    if (this.#reservedBytes + bytes <= memoryBytesMax * (temporaryFiles === undefined ? 1 : 1.25) + this.#extraBytes) {
      this.budget.hold(bytes);
      this.#reservedBytes += bytes;
      return;
    }
    throw new SqlError("53200", "out of memory", {
      detail: `The query needs more than ${memoryBytesMax} bytes for sorting, joining or grouping.`,
      hint: "Read fewer rows or columns, or raise work_mem.",
    });
  }

  /**
   * Returns false if the memory is not available, and the caller must spill. A caller with few rows is granted it
   * anyway, because many small files would cost more than a little memory. `fraction`: the caller's maximum fraction of
   * the limit.
   */
  tryReserve(bytes: number, ownBytes: number, fraction = 1): boolean {
    const { memoryBytesMax, temporaryFiles } = this.execution;
    const isFull =
      this.#reservedBytes + bytes > memoryBytesMax ||
      ownBytes + bytes > fraction * memoryBytesMax ||
      !this.budget.hasCapacity(bytes);
    if (temporaryFiles !== undefined && isFull && ownBytes + bytes > Math.min(spilledBytesMin, memoryBytesMax / 2))
      return false;
    if (temporaryFiles === undefined) this.reserve(bytes);
    else this.forceReserve(bytes);
    return true;
  }

  /** Charges a small amount even if it exceeds the limit. */
  forceReserve(bytes: number): void {
    this.budget.hold(bytes);
    this.#reservedBytes += bytes;
    const above = this.#reservedBytes - this.execution.memoryBytesMax;
    if (above > this.#extraBytes) this.#extraBytes = above;
  }

  release(bytes: number): void {
    // An operator may release what it failed to get, which must not free the memory of another statement.
    const released = Math.min(bytes, this.#reservedBytes);
    this.#reservedBytes -= released;
    this.budget.release(released);
  }
}

/** The approximate memory of a row. */
export function bytesOf(row: SqlRow): number {
  let bytes = 32 + 8 * row.length;
  for (const value of row) {
    if (typeof value === "string") bytes += 24 + value.length;
    else if (typeof value === "object" && value !== null) {
      if (value instanceof Uint8Array) bytes += 96 + value.length;
      else if (value instanceof SqlArray) bytes += 64 + 24 * value.items.length + sizeOf(value);
      else bytes += 64 + 2 * sizeOf(value);
    }
  }
  return bytes;
}

/** The work of hashing or comparing a value once (executor/yield-regularly). */
export function workOf(value: SqlValue): number {
  if (typeof value === "string") return value.length * BYTE_WORK;
  return sizeOf(value) * (value instanceof Uint8Array ? BYTE_WORK : FORMAT_WORK);
}

const RUNTIME: unique symbol = Symbol("runtime");

/** The runtime for expressions outside plans. There is one per execution of a statement. */
export function runtimeOf(execution: Execution): Runtime {
  // A property is much cheaper than an entry of a WeakMap. A copy of the execution gets its own runtime.
  const holder: Execution & { [RUNTIME]?: Runtime } = execution;
  const known = holder[RUNTIME];
  return known?.execution === execution ? known : (holder[RUNTIME] = new Runtime(execution));
}
