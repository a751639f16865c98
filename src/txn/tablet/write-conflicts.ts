/**
 * Finds other transactions' writes that conflict with a request: intents, sealed runs, and entries that the leader
 * has proposed.
 * Source  conflicts of basic timestamp ordering with prewrites: Bernstein & Goodman 1981, section 4.
 */

import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { strengthsConflict } from "../lock-strength.ts";
import { sealedWriter } from "../runs/run-records.ts";
import type { CommitRequest, LockStrength, ReadWait, TransactionId } from "../tablet-protocol.ts";
import type { InFlightWrite, InFlightWrites } from "./in-flight-writes.ts";
import { decodeIntent, intentOn } from "./transaction-records.ts";

/**
 * A blocking transaction. One with an `anchor` has prepared: if its gateway is unresponsive, recovery has to end it.
 */
export interface Blocker {
  readonly transaction: TransactionId;
  readonly key: Uint8Array;
  readonly anchor: Uint8Array | undefined;
  /** The timestamp of a write that blocks a read, unless it is in a sealed run. */
  readonly at?: Timestamp;
}

export interface InFlightConflict {
  /** The conflicting entry is a one-phase commit, which finishes soon without outside help. */
  readonly isOnePhase: boolean;
  readonly blocker: Blocker;
}

const BLOCKERS_MAX = 16;

export class WriteConflicts {
  readonly #state: TabletState;
  readonly #inFlight: InFlightWrites;
  readonly #latin1: (bytes: Uint8Array) => string;

  constructor(state: TabletState, inFlight: InFlightWrites, latin1: (bytes: Uint8Array) => string) {
    this.#state = state;
    this.#inFlight = inFlight;
    this.#latin1 = latin1;
  }

  /** Adds the transactions that write `key` at or below `at`, prepared or in flight. */
  addWriters(blockers: Blocker[], key: Uint8Array, at: Timestamp, transaction: TransactionId | undefined): void {
    const intent = intentOn(this.#state, key);
    if (intent !== undefined && intent.at <= at && intent.transaction !== transaction) {
      blockers.push({ transaction: intent.transaction, key, anchor: intent.anchor, at: intent.at });
    }
    if (this.#state.runs.length > 0) this.#addSealed(blockers, singleKeyRange(key), at, transaction);
    if (this.#inFlight.size === 0) return;
    for (let slot = this.#inFlight.newest(this.#latin1(key)); slot !== undefined; slot = slot.earlier) {
      const flight = slot.entry;
      if (flight.at <= at && flight.transaction !== transaction)
        blockers.push({ transaction: flight.transaction, key, anchor: undefined, at: flight.at });
    }
  }

  /** Transactions that write in `range` at or below `at`. At most `BLOCKERS_MAX` of them. */
  within(range: KeyRange, at: Timestamp, transaction: TransactionId | undefined, wait?: ReadWait): readonly Blocker[] {
    const blockers: Blocker[] = [];
    for (const [key, bytes] of this.#state.rows("intent", range)) {
      const intent = decodeIntent(bytes);
      if (intent.at > at || intent.transaction === transaction || wait?.ignored.includes(intent.at)) continue;
      blockers.push({ transaction: intent.transaction, key, anchor: intent.anchor, at: intent.at });
      if (blockers.length === BLOCKERS_MAX) return blockers;
    }
    if (this.#state.runs.length > 0) this.#addSealed(blockers, range, at, transaction);
    if (this.#inFlight.size === 0) return blockers;
    for (const [flight, key] of this.#inFlight.within(range)) {
      if (flight.at > at || flight.transaction === transaction) continue;
      if (wait?.ignored.includes(flight.at) === true) continue;
      blockers.push({ transaction: flight.transaction, key, anchor: undefined, at: flight.at });
      if (blockers.length === BLOCKERS_MAX) break;
    }
    return blockers;
  }

  /** run/sealed-blocks-reads. Recovery finds such a transaction by its missing heartbeats (leader-runs/abandoned). */
  #addSealed(blockers: Blocker[], range: KeyRange, at: Timestamp, transaction: TransactionId | undefined): void {
    const writer = sealedWriter(this.#state, range, at, transaction);
    if (writer !== undefined) blockers.push({ ...writer, anchor: undefined });
  }

  /** Adds the transaction whose entry in flight changes a key that this work needs unchanged. */
  addInFlightWriter(blockers: Blocker[], key: Uint8Array, transaction: TransactionId, strength: LockStrength): void {
    if (this.#inFlight.size === 0) return;
    const name = this.#latin1(key);
    const flight = this.#inFlight.on(name);
    if (flight === undefined || flight.transaction === transaction) return;
    const writes = this.#inFlight.strengthOn(name);
    if (writes === undefined || !strengthsConflict(strength, writes)) return;
    blockers.push({ transaction: flight.transaction, key, anchor: undefined });
  }

  /** Finds an entry in flight that conflicts with a commit. Among several, it prefers a prepare. */
  findInFlight(
    { transaction, at, work }: Pick<CommitRequest, "transaction" | "at" | "work">,
    writes: readonly InFlightWrite[],
  ): InFlightConflict | undefined {
    if (this.#inFlight.size === 0) return undefined;
    const blockers: Blocker[] = [];
    for (const { key, name } of writes) {
      const other = this.#inFlight.on(name);
      if (other !== undefined) blockers.push({ transaction: other.transaction, key, anchor: undefined });
    }
    for (const { key, strength } of work.locks) this.addInFlightWriter(blockers, key, transaction, strength);
    for (const key of work.absent) this.addInFlightWriter(blockers, key, transaction, "update");
    for (const range of work.reads) {
      for (const [other, key] of this.#inFlight.within(range)) {
        if (other.transaction !== transaction && other.at <= at)
          blockers.push({ transaction: other.transaction, key, anchor: undefined });
      }
    }
    // A prepare in flight will become an intent, so this work cannot pass.
    for (const blocker of blockers) {
      const other = this.#inFlight.ofTransaction(blocker.transaction);
      if (other?.type === "prepare") return { isOnePhase: false, blocker };
    }
    const [blocker] = blockers;
    return blocker === undefined ? undefined : { isOnePhase: true, blocker };
  }
}
