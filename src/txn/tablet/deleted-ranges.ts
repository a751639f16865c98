/**
 * Scans at a tablet's leader, and the ranges in which it has found only deleted rows. A queue is read where its rows have just been deleted, and these
 * stay until garbage collection: without this, taking a job would pass all jobs of the last minutes.
 * Owns    those ranges. They are lost with the leader, and the next scans find them again.
 * Source  PostgreSQL marks dead entries of an index for the same reason: its documentation, section 67.4.2 (bottom-up index deletion, and simple deletion).
 *
 * G8. A read at or after `since` finds no value in such a range. When it was found it had no later version, no intent and no write in flight; and every
 *     write that the leader proposes afterwards cuts its key out first.
 *
 * Example: a and c are deleted, and a scan at 20 notes [a, c]. A commit at 19 has written b, but its entry is not applied yet. If the range were kept,
 * no later scan would see b. So a write in flight prevents the note.
 */
import { compareBytes } from "../../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { compareEnds, isEmptyRange, type KeyRange, successor } from "../../keyspace/key-range.ts";
import type { TabletState, Version } from "../../keyspace/tablet-state.ts";
import { firstNotBelow } from "../sorted-keys.ts";
import type { TxnLimits } from "../txn-limits.ts";
import type { WriteConflicts } from "./write-conflicts.ts";

/** From `key` to before `to`. `since`: its newest deletion. */
interface Deleted {
  readonly key: Uint8Array;
  readonly to: Uint8Array;
  readonly since: Timestamp;
}

type Entry = readonly [key: Uint8Array, version: Version];

export class DeletedRanges {
  readonly #state: TabletState;
  readonly #conflicts: WriteConflicts;
  readonly #limits: TxnLimits;
  /** In the order of keys. They do not touch each other. */
  #ranges: readonly Deleted[] = [];

  constructor(state: TabletState, conflicts: WriteConflicts, limits: TxnLimits) {
    this.#state = state;
    this.#conflicts = conflicts;
    this.#limits = limits;
  }

  /** As the state's scan `withDeleted`, without deleted keys that are known. It has to end in the step in which it begins. */
  *scan(range: KeyRange, at: Timestamp, reverse: boolean): Iterable<Entry> {
    if (reverse) {
      yield* this.#state.scan(range, { at, reverse, withDeleted: true });
      return;
    }
    let { from } = range;
    let isBehindKnown = false;
    for (const { key, to, since } of this.#ranges) {
      if (compareEnds(key, range.to) >= 0) break;
      if (since > at || compareBytes(to, from) <= 0) continue;
      yield* this.#scanPart({ from, to: key }, at, isBehindKnown, true);
      [from, isBehindKnown] = [to, true];
    }
    yield* this.#scanPart({ from, to: range.to }, at, isBehindKnown, false);
  }

  /** G8 */
  willWrite(key: Uint8Array): void {
    if (this.#ranges.length === 0) return;
    const after = successor(key);
    const at = firstNotBelow(this.#ranges, after) - 1;
    const hit = this.#ranges[at];
    if (hit === undefined || compareBytes(key, hit.to) >= 0) return;
    const parts = [
      { ...hit, to: key.slice() },
      { ...hit, key: after },
    ].filter((part) => compareBytes(part.key, part.to) < 0);
    this.#keep(this.#ranges.toSpliced(at, 1, ...parts));
  }

  /** Other leaders may write keys of this tablet from now on, or have done so. */
  forget(): void {
    this.#ranges = [];
  }

  /** `isBehindKnown`, `isBeforeKnown`: a known range ends where the part begins, or begins where it ends. What is found there joins it. */
  *#scanPart(part: KeyRange, at: Timestamp, isBehindKnown: boolean, isBeforeKnown: boolean): Iterable<Entry> {
    if (isEmptyRange(part)) return;
    const { deletedKeysMin, deletedAgeMicros } = this.#limits;
    let from = isBehindKnown ? part.from : undefined;
    let last: Uint8Array | undefined;
    let since = TIMESTAMP_ZERO;
    let count = 0;
    const endRun = (): void => {
      if (from !== undefined && last !== undefined && count >= deletedKeysMin)
        this.#note({ key: from, to: successor(last), since }, at);
      [from, last, since, count] = [undefined, undefined, TIMESTAMP_ZERO, 0];
    };
    try {
      for (const entry of this.#state.scan(part, { at, withDeleted: true })) {
        const [key, { timestamp, value }] = entry;
        // With a young deletion the whole range would be of no use to scans whose snapshots are a moment older.
        if (value === undefined && timestamp !== TIMESTAMP_ZERO && timestamp + deletedAgeMicros <= at) {
          from ??= key;
          last = key;
          count++;
          if (timestamp > since) since = timestamp;
        } else if (from !== undefined) endRun();
        yield entry;
      }
      if (!isBeforeKnown || from === undefined || part.to === undefined) return;
      this.#note({ key: from, to: part.to, since }, at);
      count = 0;
    } finally {
      endRun();
    }
  }

  /** G8. The scan at `at` has found no value there. */
  #note(found: Deleted, at: Timestamp): void {
    const range = { from: found.key, to: found.to };
    if (this.#conflicts.within(range, TIMESTAMP_MAX, undefined).length > 0) return;
    if (this.#state.changed(range, at, TIMESTAMP_MAX) !== undefined) return;
    let { key, to, since }: Deleted = { ...found, key: found.key.slice() };
    const others = this.#ranges.filter((other) => {
      if (compareBytes(other.to, found.key) < 0 || compareBytes(found.to, other.key) < 0) return true;
      if (compareBytes(other.key, key) < 0) key = other.key;
      if (compareBytes(other.to, to) > 0) to = other.to;
      if (other.since > since) since = other.since;
      return false;
    });
    this.#keep(others.toSpliced(firstNotBelow(others, key), 0, { key, to, since }));
  }

  /** If they are too many, the one goes that has not grown for the longest time. */
  #keep(ranges: readonly Deleted[]): void {
    const isOver = ranges.length > this.#limits.deletedRangesMax;
    const oldest = isOver ? ranges.reduce((a, b) => (b.since < a.since ? b : a)) : undefined;
    this.#ranges = oldest === undefined ? ranges : ranges.filter((range) => range !== oldest);
  }
}
