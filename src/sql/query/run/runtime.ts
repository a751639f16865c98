/**
 * What one run of a plan has beside the rows: values of outer queries, results that are kept, and how much work and memory it has used.
 *
 * R1. Plans keep nothing of a run, so sessions run one plan at the same time.
 * R2. What a run holds in memory stays below `memoryBytesMax`, or the statement fails with 53200. Operators that write files use all of it
 *     first, so the others may go a quarter above it.
 * R3. After `workUnitsMax` rows the run gives way to the rest of the node. Rows that go to a file or come from one count too.
 *     So does the work of functions: a loop over rows calls `spend(0)` when `budget.isDue`.
 * R4. All memory of a run is also charged to the session's budget (`budget/budget.ts`).
 */
import { assert } from "../../../base/assert.ts";
import { BATCH_BYTES, type Budget, BYTE_WORK } from "../../budget/budget.ts";
import { FORMAT_WORK } from "../../values/metered-types.ts";
import { sizeOf } from "../../values/value-size.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Execution, Measure } from "../query-plan.ts";
import type { TemporaryFiles } from "./temporary-files.ts";

/** R3. A row costs about a microsecond in most operators. */
export const workUnitsMax = 2000;

/** Keys are made outside of the watchdog, so the estimate bounds them: 300 MB of strings, or a million integers. */
const TOUCH_WORK_MAX = 1_250_000_000;

/** Operators with less in memory do not write files, unless the limit itself is so small. */
const spilledBytesMin = 256 * 1024;

export interface Closer {
  close(): Promise<void> | undefined;
}

export class Runtime {
  readonly execution: Execution;
  readonly environment: SqlEnvironment;
  readonly budget: Budget;
  readonly parameters: readonly SqlValue[];
  /** Values of outer rows, by the number that compiling gave them. */
  readonly slots: SqlValue[] = [];
  /** Rises when rows that several places share were computed anew, so that results made of them are not used again. */
  epoch = 0;
  /** V2 of `operator.ts`: a side effect has happened, so operators pass on each row before they compute the next. */
  isStepwise = false;
  /** V1 of `operator.ts`. False if the caller takes only one batch. */
  defersErrors = true;
  /** For EXPLAIN ANALYZE. */
  readonly measures: Map<object, Measure> | undefined;
  /** The line of EXPLAIN ANALYZE whose operator is being opened. */
  measured: object | undefined;
  #kept: Map<object, unknown> | undefined;
  #heldBytes = 0;
  /** What operators that write files were allowed above the limit. */
  #extraBytes = 0;
  /** R4. Values that stay until the end of the run, and those of the batch that the caller has now. */
  #retainedBytes = 0;
  #batchBytes = 0;
  #createdBefore: number;
  #work = 0;
  /** All work so far, in rows. */
  spent = 0;

  /** Somebody calls `end`, so files may stay until then. */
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

  /** One thing for each part of a plan that keeps something during a run. */
  kept<T>(owner: object, make: () => T): T {
    this.#kept ??= new Map();
    let value = this.#kept.get(owner) as T | undefined;
    if (value === undefined) this.#kept.set(owner, (value = make()));
    return value;
  }

  forget(owner: object): void {
    this.#kept?.delete(owner);
  }

  /** For those to whom `holdIfRoom` has said no. */
  get files(): TemporaryFiles {
    const { temporaryFiles } = this.execution;
    assert(temporaryFiles !== undefined, "without files a run fails when it has no room");
    return temporaryFiles;
  }

  /** For what no operator owns: results of sub-queries. It is closed at the end of the run, or by `close`. */
  own<T extends Closer>(closer: T): T {
    (this.#closers ??= new Set()).add(closer);
    return closer;
  }

  close(closer: Closer): Promise<void> | undefined {
    this.#closers?.delete(closer);
    return closer.close();
  }

  /** May be called again. */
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

  /** R3. Wait for the result if there is one. */
  spend(rows: number): Promise<void> | undefined {
    this.#work += rows;
    this.spent += rows;
    if (this.#work < workUnitsMax && !this.budget.isDue) return undefined;
    this.#work = 0;
    this.execution.check?.();
    return this.execution.pause?.();
  }

  /** R3. Counts the work of making a key of these values. Fails with 54000 if that would take too long. */
  touch(values: readonly SqlValue[]): void {
    let work = 0;
    for (const value of values) work += workOf(value);
    if (work > TOUCH_WORK_MAX) throw this.budget.stepTooLong();
    this.budget.spend(work);
  }

  /** R4. Memory that cannot go to a file, and to which `work_mem` does not apply: the result of a sub-query. */
  retain(bytes: number): void {
    if (!this.hasEnd) return this.budget.checkRoom(bytes);
    this.budget.hold(bytes);
    this.#retainedBytes += bytes;
  }

  /** R4. The caller has a batch, and may keep it for long: its client does not read, or it is a cursor. */
  handedOver(batch: readonly SqlRow[]): void {
    const { budget } = this;
    budget.release(this.#batchBytes);
    this.#batchBytes = 0;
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

  /** R2. */
  hold(bytes: number): void {
    const { memoryBytesMax, temporaryFiles } = this.execution;
    if (this.#heldBytes + bytes <= memoryBytesMax * (temporaryFiles === undefined ? 1 : 1.25) + this.#extraBytes) {
      this.budget.hold(bytes);
      this.#heldBytes += bytes;
      return;
    }
    throw new SqlError("53200", "out of memory", {
      detail: `The query needs more than ${memoryBytesMax} bytes for sorting, joining or grouping.`,
      hint: "Read fewer rows or columns, or raise work_mem.",
    });
  }

  /**
   * False: there is no room, and the caller moves its rows into a file. One that has few rows gets room anyway, because many small files would cost more
   * than a little memory. `share`: how much of all memory the caller takes at most.
   */
  holdIfRoom(bytes: number, ownBytes: number, share = 1): boolean {
    const { memoryBytesMax, temporaryFiles } = this.execution;
    const isFull =
      this.#heldBytes + bytes > memoryBytesMax ||
      ownBytes + bytes > share * memoryBytesMax ||
      !this.budget.hasRoom(bytes);
    if (temporaryFiles !== undefined && isFull && ownBytes + bytes > Math.min(spilledBytesMin, memoryBytesMax / 2))
      return false;
    if (temporaryFiles === undefined) this.hold(bytes);
    else this.holdAnyway(bytes);
    return true;
  }

  /** For a little more than there is room for. */
  holdAnyway(bytes: number): void {
    this.budget.hold(bytes);
    this.#heldBytes += bytes;
    const above = this.#heldBytes - this.execution.memoryBytesMax;
    if (above > this.#extraBytes) this.#extraBytes = above;
  }

  release(bytes: number): void {
    // An operator may release what it failed to get, which must not free the memory of another statement.
    const released = Math.min(bytes, this.#heldBytes);
    this.#heldBytes -= released;
    this.budget.release(released);
  }
}

/** About what a row takes in memory. */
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

/** R3. The work of hashing or comparing a value once. */
export function workOf(value: SqlValue): number {
  if (typeof value === "string") return value.length * BYTE_WORK;
  return sizeOf(value) * (value instanceof Uint8Array ? BYTE_WORK : FORMAT_WORK);
}

const runtimes = new WeakMap<Execution, Runtime>();

/** For expressions outside of plans: one for each run of a statement. */
export function runtimeOf(execution: Execution): Runtime {
  let runtime = runtimes.get(execution);
  if (runtime === undefined) runtimes.set(execution, (runtime = new Runtime(execution)));
  return runtime;
}
