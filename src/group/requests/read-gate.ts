/**
 * Local reads that are waiting for the leader's confirmation.
 * Owns    batching the reads of one event-loop iteration into one request; waiting until the local replica has applied
 *         the granted index; retrying after a leader change.
 *
 * read-gate/fresh-context. A read never joins a request that was sent before the read arrived, because a write may have
 *     been acknowledged in between, and the read must see it. So each batch of reads gets a new context
 *     (raft/fresh-read-round).
 */
import { AlthingError } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";

export interface Reader {
  readonly ready: (error: AlthingError | undefined) => void;
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
  /** It is enough that the granted index is queued for applying. */
  readonly readsQueue?: boolean | undefined;
}

interface Round {
  readonly context: number;
  readonly readers: readonly Reader[];
  readonly sentMs: number;
}

const ROUNDS_IN_FLIGHT_MAX = 4;

export class ReadGate {
  #nextContext: number;
  /** Reads that are not part of a request yet. */
  #waiting: Reader[] = [];
  /** Requested from the leader; by context, oldest first. */
  #rounds = new Map<number, Round>();
  /** Granted, and waiting until the local replica has applied the index. */
  #granted: { readonly index: LogIndex; readonly readers: readonly Reader[] }[] = [];

  /** `firstContext` is random, so that no late response to the previous process matches a new context. */
  constructor(firstContext: number) {
    this.#nextContext = firstContext;
  }

  get mayBegin(): boolean {
    return this.#waiting.length > 0 && this.#rounds.size < ROUNDS_IN_FLIGHT_MAX;
  }

  get pending(): boolean {
    return this.#waiting.length > 0 || this.#rounds.size > 0 || this.#granted.length > 0;
  }

  add(reader: Reader): void {
    this.#waiting.push(reader);
  }

  /** Starts a round with all waiting reads. The caller sends the returned context to the leader. */
  begin(nowMs: number): number {
    const context = this.#nextContext++;
    this.#rounds.set(context, { context, readers: this.#waiting, sentMs: nowMs });
    this.#waiting = [];
    return context;
  }

  /**
   * Handles the leader's response. Without an index it is a rejection, and the reads wait for another round. `queued`:
   * the last entry that is applied or queued for applying.
   */
  granted(context: number, index: LogIndex | undefined, applied: LogIndex, queued: LogIndex = applied): void {
    const round = this.#rounds.get(context);
    if (round === undefined) return;
    this.#rounds.delete(context);
    if (index === undefined) {
      this.#waiting = [...round.readers, ...this.#waiting];
    } else if (index <= applied) {
      release(round.readers);
    } else {
      const isDue = (reader: Reader): boolean => reader.readsQueue === true && index <= queued;
      const later = round.readers.filter((reader) => !isDue(reader));
      if (later.length > 0) this.#granted.push({ index, readers: later });
      if (later.length < round.readers.length) release(round.readers.filter(isDue));
    }
  }

  applied(index: LogIndex): void {
    if (this.#granted.length === 0) return;
    const due = this.#granted.filter((g) => g.index <= index);
    if (due.length === 0) return;
    this.#granted = this.#granted.filter((g) => g.index > index);
    for (const g of due) release(g.readers);
  }

  /** The leader changed or a response is overdue, so the reads need another round. Granted reads stay granted. */
  retry(olderThanMs: number = Number.POSITIVE_INFINITY): void {
    for (const [context, round] of [...this.#rounds]) {
      if (round.sentMs > olderThanMs) continue;
      this.#rounds.delete(context);
      this.#waiting = [...round.readers, ...this.#waiting];
    }
  }

  expire(nowMs: number): void {
    const expired = (reader: Reader): boolean => hasExpired(reader, nowMs);
    this.#waiting = reject(this.#waiting, expired);
    for (const [context, round] of this.#rounds) {
      if (!round.readers.some(expired)) continue;
      this.#rounds.set(context, { ...round, readers: reject(round.readers, expired) });
    }
    if (this.#granted.some((g) => g.readers.some(expired))) {
      this.#granted = this.#granted.map((g) => ({ ...g, readers: reject(g.readers, expired) }));
    }
  }

  /** Rejects all waiting reads. */
  close(error: AlthingError): void {
    const all = [...this.#waiting];
    for (const { readers } of [...this.#rounds.values(), ...this.#granted]) for (const r of readers) all.push(r);
    this.#waiting = [];
    this.#rounds.clear();
    this.#granted = [];
    for (const reader of all) reader.ready(error);
  }
}

export function hasExpired({ deadlineMs, signal }: Reader, nowMs: number): boolean {
  return nowMs >= deadlineMs || signal?.aborted === true;
}

function release(readers: readonly Reader[]): void {
  for (const reader of readers) reader.ready(undefined);
}

function reject(readers: readonly Reader[], expired: (r: Reader) => boolean): Reader[] {
  const remaining: Reader[] = [];
  for (const reader of readers) {
    if (!expired(reader)) remaining.push(reader);
    else if (reader.signal?.aborted === true)
      reader.ready(new AlthingError("ABORTED", "Cannot read: the operation was aborted"));
    else
      reader.ready(
        new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader confirmed the read in time; nothing was changed"),
      );
  }
  return remaining;
}
