/**
 * A part of a tablet's keys that is stored under one storage id, together with its changes since the last checkpoint. A
 * tablet begins as one piece. Each merge with its right neighbour adds one.
 * Source  a tablet as a list of files, some of them shared with other tablets: Chang et al. 2006 (Bigtable), section
 *         5.3.
 *
 * tablet-piece/exclusive-range. No other tablet ever uses this key range under this storage id. So keys that come with
 *     a merge get a new storage id.
 *
 * Example: tablets 1 and 2 were split from each other and share storage id 7. Then 2 is merged back into 1. On this
 * node the old replica of 2 may still exist under id 7, and is deleted later. If tablet 1 stored the merged keys under
 * id 7, that deletion would remove them.
 */

import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "./key-range.ts";
import { Memtable } from "./memtable.ts";
import type { TabletKeys } from "./stored-keys.ts";
import { olderVersionOf } from "./stored-version.ts";
import type { MergedRow } from "./tablet-state.ts";
import type { TabletContent } from "./tablet-stream.ts";

export class TabletPiece {
  readonly keys: TabletKeys;
  #range: KeyRange;
  #live: Memtable;
  #frozen: Memtable | undefined;

  /** `newestBelow`: no version of the piece in the engine is later. */
  constructor(keys: TabletKeys, range: KeyRange, newestBelow: Timestamp) {
    this.keys = keys;
    this.#range = range;
    this.#live = new Memtable(newestBelow);
  }

  get range(): KeyRange {
    return this.#range;
  }

  get live(): Memtable {
    return this.#live;
  }

  /** The memtable that a checkpoint is currently writing. */
  get frozen(): Memtable | undefined {
    return this.#frozen;
  }

  /** Newest first. */
  get layers(): readonly Memtable[] {
    return this.#frozen === undefined ? [this.#live] : [this.#live, this.#frozen];
  }

  /** No version of the piece is later. */
  get newest(): Timestamp {
    const { newest, newestBelow } = this.#live;
    return newest > newestBelow ? newest : newestBelow;
  }

  get bytes(): number {
    return this.#live.bytes + (this.#frozen === undefined ? 0 : this.#frozen.bytes);
  }

  /** Adds the versions and intents of a merged neighbour, and returns its other rows. */
  fill(rows: TabletContent["rows"], latin1: (bytes: Uint8Array) => string): MergedRow[] {
    const others: MergedRow[] = [];
    for (const row of rows) {
      const { key } = row;
      if (row.type === "version") this.#live.putVersion(latin1(key), key, olderVersionOf(row.stored, row.timestamp));
      else if (row.type === "intent") this.#live.setRow("intent", latin1(key), key, row.bytes);
      else others.push({ space: row.type, key, bytes: row.bytes });
    }
    return others;
  }

  /** Transfers the keys from `at` on to a child. The next checkpoint writes their changes, to the shared storage id. */
  cutAt(at: Uint8Array): void {
    this.#range = { from: this.#range.from, to: at };
  }

  /** Begins a checkpoint. Later changes belong to the next one. */
  freeze(): Memtable {
    const frozen = this.#live;
    this.#frozen = frozen;
    this.#live = new Memtable(this.newest);
    return frozen;
  }

  /** Ends a checkpoint. If it failed, its changes are still to be written. */
  unfreeze({ isSaved }: { readonly isSaved: boolean }): void {
    if (!isSaved && this.#frozen !== undefined) this.#live = this.#frozen.withLater(this.#live);
    this.#frozen = undefined;
  }
}
