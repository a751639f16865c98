/**
 * Writes between their evaluation by the leader and the moment when their log entry is applied. No replica has them
 * yet, but for all other requests they count as intents (trap 7 in docs/internals/two-phase-commit.md).
 * Source  the prewrites of two-phase commit in Bernstein & Goodman 1981, section 4: there they wait at a scheduler,
 *         here in a log.
 *
 * in-flight/one-writer. At most one entry in flight writes a key, unless all of them are local commits, which are then
 *     in the order of their timestamps, or a local prepare follows a voted commit (voted/locks-pass-on). A transaction
 *     has at most one entry in flight.
 * in-flight/until-applied. An entry stays in flight while it may still be applied. If its outcome is unknown, that ends
 *     when an entry that was proposed later is applied, because the entries of one leader are applied in the order of
 *     their proposals.
 */

import { assert } from "../../base/assert.ts";
import { RenewedMap } from "../../base/renewed-map.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { LocalCommit } from "../local/local-commit.ts";
import { lowerBound } from "../sorted-keys.ts";
import type { TransactionId, Write } from "../tablet-protocol.ts";

export interface InFlightWrite {
  readonly key: Uint8Array;
  readonly name: string;
  readonly strength: Write["strength"];
  readonly value: Uint8Array | undefined;
}

export interface InFlightEntry {
  /** Sequence number among all proposals of this leader. */
  readonly sequence: number;
  readonly transaction: TransactionId;
  readonly type: "one-phase-commit" | "prepare";
  readonly at: Timestamp;
  /** In key order. */
  readonly writes: readonly InFlightWrite[];
  readonly local?: LocalCommit | undefined;
}

/** A write in flight, and the one of the same key before it. */
export interface InFlightSlot {
  readonly entry: InFlightEntry;
  readonly write: InFlightWrite;
  earlier: InFlightSlot | undefined;
}

interface Entry extends InFlightEntry {
  /** Its outcome is unknown. */
  isAbandoned: boolean;
}

export class InFlightWrites {
  readonly #byName = new RenewedMap<string, InFlightSlot>();
  /** In the order of proposals. */
  readonly #byTransaction = new RenewedMap<TransactionId, Entry>();
  #abandoned = 0;

  /** Entries of unknown outcome. */
  get abandoned(): number {
    return this.#abandoned;
  }

  get size(): number {
    return this.#byTransaction.size;
  }

  ofTransaction(transaction: TransactionId): InFlightEntry | undefined {
    return this.#byTransaction.get(transaction);
  }

  /** The last entry that writes the key. */
  on(name: string): InFlightEntry | undefined {
    return this.#byName.get(name)?.entry;
  }

  newest(name: string): InFlightSlot | undefined {
    return this.#byName.get(name);
  }

  /** The strength of the strongest write in flight of this key; undefined: there is none. */
  strengthOn(name: string): Write["strength"] | undefined {
    let slot = this.#byName.get(name);
    while (slot?.earlier !== undefined && slot.write.strength !== "update") slot = slot.earlier;
    return slot?.write.strength;
  }

  /** Entries that write in `range`, in the order of proposals, each with the first such key. */
  *within(range: KeyRange): Iterable<readonly [flight: InFlightEntry, key: Uint8Array]> {
    for (const entry of this.#byTransaction.values()) {
      const first = entry.writes[lowerBound(entry.writes, range.from)];
      if (first !== undefined && containsKey(range, first.key)) yield [entry, first.key];
    }
  }

  add(flight: InFlightEntry): void {
    assert(!this.#byTransaction.has(flight.transaction), "in-flight/one-writer: a transaction has one entry in flight");
    const { sequence, transaction, type, at, writes, local } = flight;
    const entry: Entry = { sequence, transaction, type, at, writes, local, isAbandoned: false };
    this.#byTransaction.set(flight.transaction, entry);
    for (const write of writes) {
      const earlier = this.#byName.get(write.name);
      const before = earlier?.entry.local;
      const follows = before !== undefined && before.at < at && (local ?? before.voted) !== undefined;
      assert(earlier === undefined || follows, "in-flight/one-writer: one entry in flight writes each key");
      this.#byName.set(write.name, { entry, write, earlier });
    }
  }

  abandon(transaction: TransactionId, sequence: number): void {
    const entry = this.#byTransaction.get(transaction);
    if (entry === undefined || entry.sequence !== sequence || entry.isAbandoned) return;
    entry.isAbandoned = true;
    this.#abandoned++;
  }

  /** Removes an entry that is applied, or will certainly never be. */
  remove(transaction: TransactionId): InFlightEntry | undefined {
    const entry = this.#byTransaction.get(transaction);
    if (entry === undefined) return undefined;
    this.#byTransaction.delete(transaction);
    for (const { name } of entry.writes) this.#unlink(name, entry);
    if (entry.isAbandoned) this.#abandoned--;
    return entry;
  }

  #unlink(name: string, entry: Entry): void {
    let later: InFlightSlot | undefined;
    let slot = this.#byName.get(name);
    for (; slot !== undefined && slot.entry !== entry; slot = slot.earlier) later = slot;
    if (later !== undefined) later.earlier = slot?.earlier;
    else if (slot?.earlier === undefined) this.#byName.delete(name);
    else this.#byName.set(name, slot.earlier);
  }

  /** in-flight/until-applied: entries of unknown outcome that can never be applied, now that `sequence` is. */
  overtaken(sequence: number): readonly InFlightEntry[] {
    if (this.#abandoned === 0) return NONE;
    return [...this.#byTransaction.values()].filter((entry) => entry.isAbandoned && entry.sequence < sequence);
  }
}

const NONE: readonly InFlightEntry[] = [];
