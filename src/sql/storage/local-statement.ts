/**
 * The reads, locks and writes of a point program, in a transaction that lives at the leader (`txn/local/`). A session
 * reuses one instance.
 *
 * point/bounded. A program reads at most `POINT_ROWS_MAX` rows and `BYTES_MAX` bytes, so it needs no pause.
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { LocalCalls, LocalValue, Stop } from "../../txn/transaction-service.ts";
import { type PointPage, type PointReads, type RelationCounters, stopProgram } from "./point-reads.ts";
import type { LockWait, StoredValues } from "./statement-reads.ts";
import { type Change, INSERT_STRENGTH } from "./write-set.ts";

const BYTES_MAX = 1024 * 1024;

export class LocalStatement implements PointReads {
  lockOnRead: LockStrength | undefined;
  /** Why the transaction has not served the last call. */
  stop: Stop | undefined;
  /** The result depends on a row that was not found, or on one that is not locked. */
  showsValues = false;
  readonly #keyBytesMax: number;
  readonly #rowsMax: number;
  #local: LocalCalls | undefined;
  #rowsLeft = 0;
  #bytesLeft = 0;
  /** The row that `get` has locked. */
  #lockedKey: Uint8Array | undefined;
  #lockedValue: Uint8Array | undefined;
  /** Counters with their earlier state. The first `#countedLength` belong to this run, and the others are spare. */
  readonly #counted: (RelationCounters & { of: RelationCounters })[] = [];
  #countedLength = 0;

  constructor(keyBytesMax: number, rowsMax: number) {
    this.#keyBytesMax = keyBytesMax;
    this.#rowsMax = rowsMax;
  }

  /** Begins a run. undefined ends it, and every call then stops the program. */
  reset(local: LocalCalls | undefined): void {
    this.#local = local;
    this.lockOnRead = this.stop = this.#lockedKey = this.#lockedValue = undefined;
    this.#countedLength = 0;
    this.showsValues = false;
    this.#rowsLeft = this.#rowsMax;
    this.#bytesLeft = BYTES_MAX;
  }

  get(keys: readonly Uint8Array[]): StoredValues {
    const local = this.#local ?? stopProgram();
    const strength = keys.length === 1 ? this.lockOnRead : undefined;
    this.lockOnRead = undefined;
    if (keys.length > this.#rowsMax) stopProgram();
    const values = new Array<Uint8Array | undefined>(keys.length);
    for (let i = 0; i < keys.length; i++) {
      const key = keys[i] as Uint8Array; // in bounds
      if (key.length > this.#keyBytesMax) stopProgram();
      const value = this.#served(strength === undefined ? local.read(key) : local.lockRow(key, strength));
      if (value === undefined) this.showsValues = true;
      else if (strength !== undefined) {
        this.#lockedKey = key;
        this.#lockedValue = value;
      }
      values[i] = value;
    }
    return values;
  }

  scan(range: KeyRange, isReversed: boolean, wanted: number): PointPage {
    const local = this.#local ?? stopProgram();
    const limit = Math.min(wanted, this.#rowsLeft);
    if (limit <= 0 || Math.max(range.from.length, range.to?.length ?? 0) > this.#keyBytesMax) stopProgram();
    const rows = local.scan(range, isReversed, limit);
    if (typeof rows === "string") return this.stopWith(rows);
    this.#rowsLeft -= Math.max(1, rows.length);
    for (const row of rows) this.#bytesLeft -= row[1].length;
    if (this.#bytesLeft < 0) stopProgram();
    return { rows, isComplete: rows.length < limit };
  }

  lock(key: Uint8Array, strength: LockStrength, wait: LockWait): Uint8Array | undefined {
    if (key === this.#lockedKey) return this.#lockedValue;
    const value = (this.#local ?? stopProgram()).lockRow(key, strength);
    if (value !== "locked" || wait === "wait") return this.#served(value);
    if (wait === "nowait") this.stopWith("general"); // the general executor reports it
    this.showsValues = true;
    return undefined;
  }

  reserve(key: Uint8Array, mayWait: boolean): Uint8Array | undefined {
    if (key.length > this.#keyBytesMax) stopProgram();
    const found = (this.#local ?? stopProgram()).reserve(key);
    const value = this.#served(found === "locked" && !mayWait ? "general" : found);
    if (value !== undefined) this.showsValues = true;
    return value;
  }

  willCount(counters: RelationCounters): void {
    const counted = this.#counted;
    for (let i = 0; i < this.#countedLength; i++) if (counted[i]?.of === counters) return;
    const saved = (counted[this.#countedLength++] ??= { ...counters, of: counters });
    saved.of = counters;
    copyCounters(counters, saved);
  }

  /** Called right after a run has stopped, because the next one counts the same rows. */
  uncount(): void {
    for (const saved of this.#counted.slice(0, this.#countedLength)) copyCounters(saved, saved.of);
  }

  /** Locks a key that may have no value. */
  lockKey(key: Uint8Array, strength: LockStrength): void {
    this.#served((this.#local ?? stopProgram()).lockKey(key, strength));
  }

  /** Takes the locks of the statement's writes, and adds them to the transaction. A duplicate stops the program. */
  write(changes: Iterable<Change>): void {
    const local = this.#local ?? stopProgram();
    for (const { key, value, isReplaced, locks, strength, isNew } of changes) {
      if (isReplaced) {
        if (locks) this.lockKey(key, strength);
        local.put(key, value, strength);
      } else if (!locks) local.put(key, value, strength, isNew);
      else if (this.reserve(key, true) === undefined) local.put(key, value, INSERT_STRENGTH);
      else stopProgram();
    }
  }

  #served(value: LocalValue): Uint8Array | undefined {
    if (typeof value === "string") return this.stopWith(value);
    // point/bounded. Keys count less than scanned rows, which are often read, locked and checked again.
    if ((this.#bytesLeft -= (value?.length ?? 0) + BYTES_MAX / (8 * this.#rowsMax)) < 0) stopProgram();
    return value;
  }

  /** Stops the program because of the state of its transaction. */
  stopWith(stop: Stop): never {
    this.stop = stop;
    return stopProgram();
  }
}

function copyCounters(from: RelationCounters, to: RelationCounters): void {
  to.scans = from.scans;
  to.rows = from.rows;
  to.inserted = from.inserted;
  to.updated = from.updated;
  to.deleted = from.deleted;
}
