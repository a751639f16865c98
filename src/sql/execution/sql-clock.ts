/**
 * The clock of `now()`, `statement_timestamp()` and `clock_timestamp()`. The wall clock has only milliseconds, so the
 * microseconds count the readings. Each node has one, and so has each query in a thread.
 *
 * sql-clock/increasing. A reading is later than the previous one, because applications use these times as keys and to
 *     order rows.
 * sql-clock/bounded-lead. The exception: no reading is more than 10 ms ahead of the wall clock. So values repeat under
 *     a sustained rate of more than one reading per microsecond, as in PostgreSQL, and the clock follows a wall clock
 *     that steps further back.
 */
import type { Clock } from "../../ports/clock.ts";
import { microsOfTimestamp } from "./wall-micros.ts";

/** 10 ms, less the microsecond that `now` adds to the wall clock. */
const LEAD_MAX_US = 9_999;
const UNIX_EPOCH_US = Number(microsOfTimestamp(0));

export class SqlClock {
  readonly #clock: Pick<Clock, "wallMs">;
  /** Not a bigint, whose arithmetic costs more than reading the clock. */
  #lastUs: number;

  /** `after`: a reading of another clock, which this one continues. */
  constructor(clock: Pick<Clock, "wallMs">, after?: bigint) {
    this.#clock = clock;
    this.#lastUs = after === undefined ? Number.NEGATIVE_INFINITY : Number(after);
  }

  /** Microseconds since 2000. */
  now(): bigint {
    // With whole milliseconds, a `Date` that a client has read would equal the stored time, but only on an idle node.
    const wallUs = Math.round(this.#clock.wallMs() * 1_000) + UNIX_EPOCH_US + 1;
    const leadUs = this.#lastUs - wallUs;
    if (leadUs < 0 || leadUs > LEAD_MAX_US) this.#lastUs = wallUs;
    else if (leadUs < LEAD_MAX_US) this.#lastUs++;
    return BigInt(this.#lastUs);
  }
}
