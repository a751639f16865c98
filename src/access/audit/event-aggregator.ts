/**
 * Limits the rate of audit records for events that a client can cause at will: logins, failures and denials.
 *
 * audit/aggregated. In one window, the first occurrence of an event is emitted immediately, and its repetitions as one
 *     count at the end. Distinct events beyond the limit of their source, or of the window, are only counted. So each
 *     event is counted once, and a window yields at most `2 * eventsMax + 1` records.
 */
import { assert } from "../../base/assert.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { AuditEvent } from "./audit-log.ts";

export interface AggregatorLimits {
  readonly windowMs: number;
  /** Distinct events in one window, in total and from one source. */
  readonly eventsMax: number;
  readonly sourceEventsMax: number;
}

interface Repeated {
  readonly event: AuditEvent;
  count: number;
}

export class EventAggregator {
  readonly #clock: Pick<Clock, "timer">;
  readonly #limits: AggregatorLimits;
  readonly #emit: (event: AuditEvent, count: number) => void;
  readonly #events = new Map<string, Repeated>();
  /** The number of distinct events of each source. */
  readonly #sources = new Map<string, number>();
  #overflow: Repeated | undefined;
  #timer: Timer | undefined;

  constructor(clock: Pick<Clock, "timer">, limits: AggregatorLimits, emit: (event: AuditEvent, count: number) => void) {
    this.#clock = clock;
    this.#limits = limits;
    this.#emit = emit;
  }

  /** Counts a repetition. False: the window has no event with this key, and the caller must `add` it. */
  repeat(key: string): boolean {
    const known = this.#events.get(key);
    if (known !== undefined) known.count++;
    return known !== undefined;
  }

  /** `key` identifies equal events, and `source` the user or network that has caused this one. */
  add(key: string, source: string, event: AuditEvent): void {
    if (this.repeat(key)) return;
    const { windowMs, eventsMax, sourceEventsMax } = this.#limits;
    this.#timer ??= this.#clock.timer(windowMs, () => this.flush());
    const distinct = this.#sources.get(source) ?? 0;
    if (distinct >= sourceEventsMax && this.repeat(`\0${source}`)) return;
    if (this.#events.size >= eventsMax) {
      this.#overflow ??= { event: { ...suppressed(event), user: undefined, address: undefined }, count: 0 };
      this.#overflow.count++;
    } else if (distinct >= sourceEventsMax) {
      this.#events.set(`\0${source}`, { event: suppressed(event), count: 1 });
    } else {
      this.#sources.set(source, distinct + 1);
      this.#events.set(key, { event, count: 0 });
      this.#emit(event, 1);
    }
    assert(this.#events.size <= eventsMax, "audit/aggregated: the window has too many events");
  }

  /** Ends the window. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const { event, count } of this.#events.values()) if (count > 0) this.#emit(event, count);
    if (this.#overflow !== undefined) this.#emit(this.#overflow.event, this.#overflow.count);
    this.#events.clear();
    this.#sources.clear();
    this.#overflow = undefined;
  }
}

const suppressed = ({ category, outcome, user, address }: AuditEvent): AuditEvent => ({
  ...{ category, outcome, user, address },
  action: "audit.suppressed",
});
