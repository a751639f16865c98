/**
 * The row locks of a transaction, as its gateway knows them, in acquisition order.
 * Source  locks that are kept until the end, or released back to a savepoint: Gray & Reuter 1993, chapters 4 and 7.
 *
 * held-locks/first-grant. Each lock remembers the newest version of its key when it was first granted, and the number
 *     of that first grant. The commit checks both. A lock can be lost with its tablet's leader and taken again, and
 *     another transaction may have written the key in between. A later grant with the same number proves that the lock
 *     was not lost, and its version replaces the first: `key-share` allowed the intervening writes.
 * held-locks/guard-key. A key that has no value, and is locked and deleted, guards other keys, as a table's key does.
 *     Its other holders need not write it, so at every isolation level the lock must have been held continuously.
 *
 * Example: T1 locks a, whose newest version is 10. The leader of a's tablet dies, and the lock with it. T2 writes a at
 * 15. T1 locks a again, and the grant says 15. T1 keeps 10: its commit finds the version 15 and fails. Had it
 * remembered 15, T2's update would be lost.
 *
 * Example of an upgrade: T1 locks a with `key-share` at version 10, and T2 updates a at 15. T1 upgrades to
 * `no-key-update` under the same number, and reads version 15. Had it kept 10, its commit would fail spuriously.
 *
 * Without held-locks/guard-key: a SERIALIZABLE T1 locks table p, and validates a new foreign key against p's newest
 * rows, which are not in its read set. The lock is lost, and T2 deletes a parent. T1 commits, and leaves an orphan.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { keyName } from "../key-name.ts";
import { combineStrengths, isTableStrength, strengthCovers } from "../lock-strength.ts";
import { byKey, sortFew } from "../sorted-keys.ts";
import type { GrantedLock, LockedKey, LockStrength, Write } from "../tablet-protocol.ts";
import type { CommitWork } from "./commit-work.ts";

interface HeldLock {
  readonly key: Uint8Array;
  readonly name: string;
  strength: LockStrength;
  /** held-locks/first-grant */
  seen: Timestamp;
  /** The number of the first grant. If the lock was lost and taken again, the tablet knows it by another number. */
  grant: number;
  /** The version reported by the first grant that excludes all writers. */
  reported: ReportedVersion | undefined;
}

export type SpareLock = Readonly<HeldLock>;

/** A new lock, or an upgrade `from` a weaker one. */
interface LockChange {
  readonly lock: HeldLock;
  readonly from: LockStrength | undefined;
  readonly to: LockStrength;
  /** Never reused, so it also numbers the lock's row in a provisional run. */
  readonly position: number;
}

/** A new lock or an upgrade, for a flush. */
export interface LockRecord {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
  readonly position: number;
}

/** The version of a key that a grant reported. */
export interface ReportedVersion {
  readonly key: Uint8Array;
  readonly seen: Timestamp;
  readonly exists: boolean;
}

type Grant = Pick<HeldLock, "seen" | "grant"> & { readonly value?: Uint8Array | undefined };

/** The grant number of a lock that no tablet knows, because the transaction has it under a lease. */
const LEASED = 0;
const NO_LOCKS: readonly SpareLock[] = [];

const deletedNames = (writes: readonly Write[]): ReadonlySet<string> =>
  new Set(writes.flatMap(({ key, value }) => (value === undefined ? [keyName(key)] : [])));

export class HeldLocks {
  #changes: LockChange[] = [];
  #position = 0;
  #keyBytes = 0;
  readonly #byName = new Map<string, HeldLock>();

  get count(): number {
    return this.#byName.size;
  }

  /** Marks a savepoint: see `rollBackTo`. */
  get position(): number {
    return this.#position;
  }

  get keyBytes(): number {
    return this.#keyBytes;
  }

  /** The keys that tablets have granted. */
  get keys(): readonly Uint8Array[] {
    return [...this.#byName.values()].flatMap(({ key, grant }) => (grant === LEASED ? [] : [key]));
  }

  get leasedKeys(): readonly Uint8Array[] {
    return [...this.#byName.values()].flatMap(({ key, grant }) => (grant === LEASED ? [key] : []));
  }

  isLeased(key: Uint8Array): boolean {
    return this.#byName.get(keyName(key))?.grant === LEASED;
  }

  /** Adds a `key-share` lock under a lease, for a key without a lock. The next grant of the key counts as its first. */
  addLeased(key: Uint8Array): void {
    this.add(key, "key-share", { seen: TIMESTAMP_ZERO, grant: LEASED });
  }

  strengthOf(key: Uint8Array): LockStrength | undefined {
    return this.#byName.get(keyName(key))?.strength;
  }

  /** True if the key is locked and a grant has reported a version above `at`. */
  hasSeenAfter(key: Uint8Array, at: Timestamp): boolean {
    const lock = this.#byName.get(keyName(key));
    return lock !== undefined && lock.seen > at;
  }

  has(key: Uint8Array): boolean {
    return this.#byName.has(keyName(key));
  }

  /** The first grant of a lock that the transaction has, as the weakest lock. */
  granted(key: Uint8Array): GrantedLock | undefined {
    const lock = this.#byName.get(keyName(key));
    return lock && { key, strength: "access-share", seen: lock.seen, grant: lock.grant };
  }

  /** True if the transaction holds a lock of the key that is at least this strong. */
  covers(key: Uint8Array, strength: LockStrength): boolean {
    const lock = this.#byName.get(keyName(key));
    return lock !== undefined && strengthCovers(lock.strength, strength);
  }

  /**
   * held-locks/first-grant: returns true if the lock was lost since it was first granted, and the key has changed in
   * between.
   */
  add(key: Uint8Array, strength: LockStrength, { seen, grant, value }: Grant): boolean {
    const reported = strength === "key-share" ? undefined : { key, seen, exists: value !== undefined };
    const name = keyName(key);
    const before = this.#byName.get(name);
    if (before === undefined) {
      const lock: HeldLock = { key, name, strength, seen, grant, reported };
      this.#changes.push({ lock, from: undefined, to: strength, position: this.#position++ });
      this.#keyBytes += key.length;
      this.#byName.set(name, lock);
      return false;
    }
    if (before.grant === LEASED) before.grant = grant;
    if (grant === before.grant && seen > before.seen) before.seen = seen;
    if (!strengthCovers(before.strength, strength)) {
      this.#changes.push({ lock: before, from: before.strength, to: strength, position: this.#position++ });
      before.strength = combineStrengths(before.strength, strength);
    }
    before.reported ??= reported;
    return seen > before.seen;
  }

  /** The versions reported for locks taken or upgraded since `position`. None changes unless its lock is lost. */
  reportedAfter(position: number): ReportedVersion[] {
    return [...new Set(this.#changes.slice(this.#indexOf(position)).flatMap(({ lock }) => lock.reported ?? []))];
  }

  /** Forgets the locks and the upgrades since `position`, and returns their keys. */
  rollBackTo(position: number): readonly Uint8Array[] {
    return this.#undo(this.#changes.splice(this.#indexOf(position)));
  }

  /**
   * Like `rollBackTo`, except for `key-share` locks and the table locks that they have upgraded: SQL takes the lock of
   * a table only once. Returns the locks as they were.
   */
  abandon(position: number): readonly SpareLock[] {
    if (position >= this.#position) return NO_LOCKS;
    const changes = this.#changes.splice(this.#indexOf(position));
    // A lock may have been upgraded to a row strength afterwards. Only that upgrade is undone.
    const keptUpTo = new Map(changes.flatMap(({ lock, to }, i) => (to === "key-share" ? [[lock, i] as const] : [])));
    const undone: LockChange[] = [];
    for (const [i, change] of changes.entries()) {
      const isKept = i <= (keptUpTo.get(change.lock) ?? -1) || isTableStrength(change.lock.strength);
      (isKept ? this.#changes : undone).push(change);
    }
    const held = undone.map(({ lock }) => ({ ...lock }));
    this.#undo(undone);
    return held;
  }

  /** Undoes `abandon` for one key, up to `strength`. The commit checks the original grant. */
  reclaim(spare: SpareLock, strength: LockStrength): void {
    this.add(spare.key, strength, spare);
    const lock = this.#byName.get(spare.name);
    if (lock !== undefined && strength !== "key-share") lock.reported = spare.reported;
  }

  /** The locks and upgrades that tablets have granted, and optionally the leased ones, in acquisition order. */
  records(withLeased = false): readonly LockRecord[] {
    return this.#changes.flatMap(({ lock: { key, grant }, to, position }) =>
      grant === LEASED && !withLeased ? [] : [{ key, strength: to, position }],
    );
  }

  /** Forgets the locks of `records`, which provisional runs hold now, and returns their keys. */
  forget(records: readonly LockRecord[]): readonly Uint8Array[] {
    const positions = new Set(records.map(({ position }) => position));
    const flushed = this.#changes.filter(({ position }) => positions.has(position));
    this.#changes = this.#changes.filter(({ position }) => !positions.has(position));
    return this.#undo(flushed);
  }

  /** The index of the first change at or after `position`. */
  #indexOf(position: number): number {
    return this.#changes.findLastIndex((change) => change.position < position) + 1;
  }

  #undo(undone: readonly LockChange[]): readonly Uint8Array[] {
    for (const { lock, from } of undone.toReversed()) {
      if (from === undefined) {
        this.#byName.delete(lock.name);
        this.#keyBytes -= lock.key.length;
      } else lock.strength = from;
      if (from === "key-share") lock.reported = undefined;
    }
    return [...new Set(undone.map(({ lock }) => lock.key))];
  }

  /**
   * Returns the lock checks for the commit, in key order: no version came after the one that was seen. With
   * `mustHold`, the lock was also held continuously. With `snapshot`, keys that were written without a lock are
   * checked too: no version came after the snapshot (isolation/no-lost-update).
   */
  toCheck(writes: readonly Write[], snapshot: Timestamp | undefined, mustHold: boolean): CommitWork["locks"] {
    if (this.count === 0 && snapshot === undefined) return [];
    const checks: LockedKey[] = [];
    const deleted = mustHold ? undefined : deletedNames(writes);
    for (const { name, key, strength, seen, grant, reported } of this.#byName.values()) {
      if (grant === LEASED) continue;
      const isGuard = reported?.exists === false && deleted?.has(name) === true; // held-locks/guard-key
      // `table-share` excludes holders that never write the key, so its version would not show that it was lost.
      const isContinuous = mustHold || isGuard || (strength === "table-share" && writes.length > 0);
      checks.push(isContinuous ? { key, strength, seen, grant } : { key, strength, seen });
    }
    return sortFew(snapshot === undefined ? checks : withUnlockedWrites(checks, writes, snapshot), byKey);
  }
}

function withUnlockedWrites(locks: readonly LockedKey[], writes: readonly Write[], snapshot: Timestamp): LockedKey[] {
  const checks = new Map(locks.map((lock) => [keyName(lock.key), lock]));
  for (const { key, strength } of writes) {
    const name = keyName(key);
    const lock = checks.get(name);
    if (lock === undefined) checks.set(name, { key, strength, seen: snapshot });
    // The weaker lock allows other writes, but this write must not overwrite them.
    else if (!strengthCovers(lock.strength, strength)) checks.set(name, { ...lock, strength, seen: snapshot });
  }
  return [...checks.values()];
}
