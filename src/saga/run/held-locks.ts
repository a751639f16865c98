/**
 * The locks that a run holds according to its journal, which a fork must acquire too (saga-fork/locks).
 *
 * saga-lock/recorded. The result of a child and a checkpoint name the locks that were acquired before them, because
 *     the entries that show these locks can be deleted while the run holds them.
 */
import type { Entry } from "../entry.ts";
import { lockNameOf } from "./announcement.ts";

/** An entry with more names than this is incomplete. */
export const RECORDED_LOCKS_MAX = 1_000;

export class HeldLocks {
  /** In the order in which they were acquired. */
  readonly names: Set<string> = new Set();
  /** The paths of the lock steps that have not succeeded. */
  readonly #requested = new Set<string>();
  /** The locks of children whose results are not written yet, by path. */
  readonly ofChildren: Map<string, readonly string[]> = new Map();

  /** `entries` include the last checkpoint, if there is one. */
  constructor(entries: readonly Entry[]) {
    for (const entry of entries) this.#apply(entry);
  }

  /** Call it for each entry that is written. Returns it with its locks (saga-lock/recorded). */
  completed(entry: Entry): Entry {
    let names: readonly string[] = [];
    if (entry.type === "checkpoint") names = [...this.names];
    else if (entry.type === "done" && this.ofChildren.size > 0) {
      names = this.ofChildren.get(entry.path) ?? [];
      this.ofChildren.delete(entry.path);
    }
    const written = names.length === 0 ? entry : { ...entry, locks: names.slice(0, RECORDED_LOCKS_MAX + 1) };
    this.#apply(written);
    return written;
  }

  #apply(entry: Entry): void {
    if (entry.type === "step" && entry.lock === true) this.#requested.add(entry.path);
    if (entry.type === "done" && this.#requested.delete(entry.path)) this.names.add(lockNameOf(entry.path));
    if ("locks" in entry) for (const name of entry.locks ?? []) this.names.add(name);
  }
}
