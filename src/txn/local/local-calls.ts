/**
 * The contract of a transaction that lives at its tablets' leader, in the process of its client. Types only.
 *
 * A statement calls `begin`, then reads, locks and puts, all synchronously, and ends with `finish`, `commit` or
 * `leave`. A call that cannot be served returns a `Stop`. The transaction has then not failed.
 *
 * Source  stored procedures that run to completion beside their data: Stonebraker et al. 2007, "The end of an
 *         architectural era", section 4.
 */
import type { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { DrawRequest, LockStrength, Tickets, Write } from "../tablet-protocol.ts";
import type { LeaseUse, Row, TransactionOutcome } from "../transaction-service.ts";

/**
 * `locked`: another transaction has a conflicting lock. The caller may `wait`, `leave`, or skip the row and continue.
 * `written`: another transaction is committing a row that is read. The caller may `wait` or `leave`.
 * `general`: the caller must `leave`.
 */
export type Stop = "locked" | "written" | "general";

/** undefined: the key has no value. The bytes are shared and must not be modified. */
export type LocalValue = Uint8Array | undefined | Stop;

/**
 * `ready`: the caller continues. `general`: the statement was undone, as by `leave`. An outcome: the transaction has
 * ended, or failed as after a step. An error: as from `PlainTransaction.run` and `commit`.
 */
export type Resumption = "ready" | "general" | TransactionOutcome | AlthingError;

/** Never called synchronously by the method that it is passed to. */
export type Resume = (resumption: Resumption) => void;

export interface LocalCalls {
  /** Begins a statement. False: the caller runs it through the steps of `PlainTransaction`. */
  begin(): boolean;
  /** As the step `lease`. False: the caller locks the key itself, or leaves. */
  useLease(use: LeaseUse): boolean;
  /** The statement's snapshot, which is taken if there is none. `finish` proves it. */
  snapshot(): Timestamp | "general";
  /** The value at the snapshot. All calls see every earlier `put`, also those of the running statement. */
  read(key: Uint8Array): LocalValue;
  /** The first `limit` rows at the snapshot. Fewer: the range has no more. */
  scan(range: KeyRange, reverse: boolean, limit: number): readonly Row[] | Stop;
  /**
   * Locks a row and returns its newest value, which is also that of the snapshot if there is one, unless the strength
   * is `key-share`. A missing row is read and not locked.
   */
  lockRow(key: Uint8Array, strength: LockStrength): LocalValue;
  /** Locks a key whether it has a value or not, and returns its newest value. */
  lockKey(key: Uint8Array, strength: LockStrength): LocalValue;
  /** Locks a key for an insert. If it has a value, returns that and takes no lock. */
  reserve(key: Uint8Array): LocalValue;
  /** As `TransactionService.drawTickets`. `finish` or `commit` proves them. undefined: the caller leaves. */
  draw(request: DrawRequest): Tickets | undefined;
  /** Buffers a write; undefined deletes. `isNew`: as in `PlainWrite`. The caller has checked the sizes. */
  put(key: Uint8Array, value: Uint8Array | undefined, strength: Write["strength"], isNew?: boolean): void;
  /**
   * After `locked` or `written`: undoes the statement's writes and waits, for a lock at most `waitMs`. After `ready`
   * the caller runs the statement again, without `begin`, and gets a new snapshot at READ COMMITTED. Its locks are
   * kept, unless that run ends or waits without having requested them.
   */
  wait(waitMs: number, resume: Resume): void;
  /** Undoes the statement's writes and locks. The caller may run it through the steps of `PlainTransaction`. */
  leave(): void;
  /**
   * Ends a statement. True: its client may get the response now. Otherwise `resume` is called.
   * `showsValues` is false only if the response says no more than that rows were found, locked and written. An error
   * that a value may have caused shows values.
   */
  finish(showsValues: boolean, resume: Resume): boolean;
  /**
   * Commits, between statements or in place of `finish`. `general` is possible only in place of `finish`, and then the
   * transaction is still open. `done` is never called synchronously, and never with `ready`.
   */
  commit(done: Resume): void;
}
