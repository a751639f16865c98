/**
 * Key watches at a tablet's leader. They are lost with the leader, and the watchers retry at the next one.
 * Source  one-time watches: Hunt et al. 2010 (ZooKeeper), section 2.1.
 *
 * tablet-watch/no-missed-commit. A commit of a key after `after` is reported to its watchers, or the wait fails. It is
 *     never skipped.
 * tablet-watch/one-wait. A watcher has one wait at a tablet: a new wait ends the previous one. So obsolete calls do not
 *     accumulate.
 *
 * Without watchers, a commit costs one comparison with zero.
 *
 * tablet-watch/no-missed-commit: a prepared write counts as a change. It may be aborted, so the notification is only a
 * hint to read, and the reader waits for the end of the transaction. For example a run ends with writes in two tablets:
 *     tablet   state = completed, prepared at 90     → notifies the watchers of `state`
 *     reader   takes the snapshot 95, finds the write at 90 without a decision, waits, and reads "completed"
 * If only decisions were reported, the tablet would have to find the keys of each decided transaction.
 */
import { assert } from "../../base/assert.ts";

/** A wait times out after this long without a change, and the watcher renews it. */
export const WATCH_MS = 5_000;

interface Watch {
  readonly watcher: number;
  readonly names: readonly string[];
  readonly untilMs: number;
}

/** The keys whose names are from `from` to before `to`. */
export interface NameRange {
  readonly from: string;
  readonly to: string;
}

export class KeyWatches {
  /** By request id, oldest first, which is also the order of expiry. */
  readonly #watches = new Map<number, Watch>();
  readonly #byWatcher = new Map<number, number>();
  readonly #byName = new Map<string, Set<number>>();
  /** By request id, for the few watches that have ranges. */
  readonly #ranges = new Map<number, readonly NameRange[]>();
  #keys = 0;

  /** Number of watched keys, counted per watcher. */
  get size(): number {
    return this.#keys;
  }

  names(): Iterable<string> {
    return this.#byName.keys();
  }

  ranges(): readonly NameRange[] {
    return [...this.#ranges.values()].flat();
  }

  /**
   * tablet-watch/one-wait: returns the id of the watcher's previous request, which this one replaces. `names` includes
   * the start of each range.
   */
  add(
    id: number,
    watcher: number,
    names: readonly string[],
    nowMs: number,
    ranges: readonly NameRange[] = [],
  ): number | undefined {
    assert(!this.#watches.has(id), "a request waits once", { id });
    const last = this.#byWatcher.get(watcher);
    if (last !== undefined) this.remove(last);
    this.#watches.set(id, { watcher, names, untilMs: nowMs + WATCH_MS });
    this.#byWatcher.set(watcher, id);
    this.#keys += names.length;
    if (ranges.length > 0) this.#ranges.set(id, ranges);
    for (const name of names) {
      const ids = this.#byName.get(name);
      if (ids === undefined) this.#byName.set(name, new Set([id]));
      else ids.add(id);
    }
    return last;
  }

  /** False: a write of the key ends no wait. */
  isWatched(name: string): boolean {
    return this.#ranges.size > 0 || this.#byName.has(name);
  }

  /** tablet-watch/no-missed-commit: ends the waits for these keys, and returns the changed keys for each request. */
  changed(names: readonly string[]): ReadonlyMap<number, readonly string[]> {
    const changes = new Map<number, string[]>();
    for (const name of names) {
      for (const id of this.#byName.get(name) ?? []) {
        const changed = changes.get(id);
        if (changed === undefined) changes.set(id, [name]);
        else changed.push(name);
      }
    }
    for (const [id, ranges] of this.#ranges) {
      const hit = ranges.find(({ from, to }) => names.some((name) => name >= from && name < to));
      if (hit !== undefined && !changes.has(id)) changes.set(id, [hit.from]);
    }
    for (const id of changes.keys()) this.remove(id);
    return changes;
  }

  /** Ends the expired waits, and returns their request ids. */
  expired(nowMs: number): readonly number[] {
    const ids: number[] = [];
    for (const [id, { untilMs }] of this.#watches) {
      if (untilMs > nowMs) break;
      ids.push(id);
    }
    for (const id of ids) this.remove(id);
    return ids;
  }

  takeAll(): readonly number[] {
    const ids = [...this.#watches.keys()];
    for (const id of ids) this.remove(id);
    return ids;
  }

  remove(id: number): void {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    this.#watches.delete(id);
    this.#ranges.delete(id);
    this.#byWatcher.delete(watch.watcher);
    this.#keys -= watch.names.length;
    for (const name of watch.names) {
      const ids = this.#byName.get(name);
      ids?.delete(id);
      if (ids?.size === 0) this.#byName.delete(name);
    }
  }
}
