/**
 * How a point program reaches stored rows (design/sql.md#point-programs). Every call is synchronous. One that cannot
 * be served at once throws, and the session then runs the program again or leaves the statement to the general
 * executor.
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { LockWait, StoredRow, StoredValues } from "./statement-reads.ts";

/** The rows and index entries that one program may read, and the rows that it may insert. */
export const POINT_ROWS_MAX = 256;

export interface PointReads {
  /** If the next `get` has one key, it locks that row and returns its newest value. */
  lockOnRead: LockStrength | undefined;
  /** One value per key, undefined for a missing one. */
  get(keys: readonly Uint8Array[]): StoredValues;
  /** At most `limit` rows. `isComplete`: the range has no more. */
  scan(range: KeyRange, isReversed: boolean, limit: number): PointPage;
  /** Locks a row, and returns its newest value. undefined: it does not exist, or SKIP LOCKED skips it. */
  lock(key: Uint8Array, strength: LockStrength, wait: LockWait): Uint8Array | undefined;
  /** Locks a key for an insert. If it has a value, returns that and takes no lock. */
  reserve(key: Uint8Array, mayWait: boolean): Uint8Array | undefined;
  /** Call it before adding to the counters of a relation. They are restored if the run stops. */
  willCount(counters: RelationCounters): void;
}

export interface RelationCounters {
  /** Of a table: sequential scans. Of an index: the keys and ranges that were searched. */
  scans: number;
  /** The rows that those have read, before any filter. */
  rows: number;
  inserted: number;
  updated: number;
  deleted: number;
}

export interface PointPage {
  readonly rows: readonly StoredRow[];
  readonly isComplete: boolean;
}

/** Ends a run of a point program. */
export class ProgramStopped extends Error {
  override readonly name = "ProgramStopped";
  /** Work that the program has started. It has to end before the session does anything else. */
  readonly pending: Promise<unknown> | undefined;

  constructor(pending?: Promise<unknown>) {
    super("a point program cannot continue");
    this.pending = pending;
  }
}

/** Shared, because each lock wait throws it, and a stack trace costs more than the program. */
const stopped = new ProgramStopped();

export function stopProgram(): never {
  throw stopped;
}

/** The result of a step that the general executor would await. */
export function atOnce<T>(value: MaybePromise<T>): T {
  if (value instanceof Promise) throw new ProgramStopped(value);
  return value;
}

/**
 * For a step that restores state when it ends, such as the current user: it must not end before the work that its
 * inner steps have left pending. The result stops the program after that work. Other errors are thrown.
 */
export function afterPending(error: unknown): Promise<never> {
  if (error instanceof ProgramStopped && error.pending !== undefined)
    return error.pending.then(stopProgram, stopProgram);
  throw error;
}
