/**
 * Counters in the memory of a tablet's leader, one for each key that is asked for. A *ticket* is a number of such a
 * counter. Each version of the key counts from 0, so a version can reserve values durably, and its tickets hand them
 * out in order without a log entry (`sql/services/shared-blocks.ts`).
 * Leaves  the proof of leadership to `tablet-server.ts`, which keeps the counters for one term.
 * Source  Reed & Kanodia 1979 (sequencers); reserving ahead as in the timestamp oracle of Peng & Dabek 2010.
 *
 * tickets/one-leader. A version has tickets only if this leader has seen the key before that version was written. So no
 *     other leader has drawn any, and a counter that was lost never starts again. A planned change hands the
 *     counters to the next leader (`lock-handover.ts`).
 * tickets/last-draw. Only the last draw of a version can return its unused tickets, and only once. So the tickets in
 *     use increase in the order of the draws.
 *
 * Example: n1 sees the version 10, and then the version 20, of which it draws the tickets 0 to 4. It crashes. The first
 * version that n2 sees is 20, so it has no tickets. The caller writes the version 30, whose tickets n2 draws from 0.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { Version } from "../../keyspace/tablet-state.ts";
import type { DrawRequest, Tickets } from "../tablet-protocol.ts";
import { valueOf } from "./stored-value.ts";

interface Counter {
  readonly version: Timestamp;
  /** The next ticket. undefined: the version has none (tickets/one-leader). */
  next: number | undefined;
  /** Counts the draws and returns of this version. */
  draws: number;
}

/** A counter whose version has tickets. */
export type TicketCounter = Readonly<Counter & { next: number }>;

/** Nothing reports a key that is no longer used, so the counter with the oldest version is forgotten. */
const COUNTERS_MAX = 50_000;

export class TicketCounters {
  readonly #counters = new Map<string, Counter>();

  /** `newest`: the newest version of the key whose name is `name`. */
  draw(name: string, newest: Version | undefined, { count, unused }: DrawRequest): Tickets {
    const version = newest?.timestamp ?? TIMESTAMP_ZERO;
    const value = newest?.value && valueOf(newest.value);
    const counter = this.#counterOf(name, version);
    if (counter.next === undefined) return { type: "tickets", value, first: undefined, receipt: { version, draw: 0 } };
    // tickets/last-draw
    if (unused?.version === version && unused.draw === counter.draws) {
      counter.next = Math.min(counter.next, unused.from);
      counter.draws++;
    }
    const first = counter.next;
    counter.next += count;
    if (count > 0) counter.draws++;
    return { type: "tickets", value, first, receipt: { version, draw: counter.draws } };
  }

  /** For the next leader, which continues them (lock-handover/suspended). */
  *all(): Iterable<readonly [name: string, counter: TicketCounter]> {
    for (const [name, { next, ...counter }] of this.#counters)
      if (next !== undefined) yield [name, { ...counter, next }];
  }

  adopt(name: string, counter: TicketCounter): void {
    this.#counters.set(name, { ...counter });
  }

  /** tickets/one-leader: the keys from `from` on belong to another tablet now. */
  forgetFrom(from: string): void {
    for (const name of this.#counters.keys()) if (name >= from) this.#counters.delete(name);
  }

  #counterOf(name: string, version: Timestamp): Counter {
    const known = this.#counters.get(name);
    if (known?.version === version) return known;
    const isNew = known !== undefined && version > known.version; // tickets/one-leader
    const counter = { version, next: isNew ? 0 : undefined, draws: 0 };
    this.#counters.delete(name);
    this.#counters.set(name, counter);
    const [oldest] = this.#counters.keys();
    if (oldest !== undefined && this.#counters.size > COUNTERS_MAX) this.#counters.delete(oldest);
    return counter;
  }
}
