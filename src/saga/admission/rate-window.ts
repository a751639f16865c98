/**
 * A rate limit: a sliding window, counted in buckets that one shared row stores.
 *
 * saga-rate/future-bucket. A bucket that is more than `SKEW_MAX_MS` in the future counts for one period from the time
 *     at which a worker first saw it. An empty bucket stores that time, until the next start. The future bucket keeps
 *     its own time, because the worker that wrote it would otherwise find it expired at every read.
 */
import type { Rate } from "../engine/engine-options.ts";
import type { SharedRows } from "../shared-rows.ts";
import { arrayOf, isCount, isNumber, parseStored } from "../stored-data.ts";

const BUCKETS = 100;
const SKEW_MAX_MS = 60_000;

type Bucket = readonly [sinceMs: number, count: number];
const isBuckets = arrayOf((bucket) => Array.isArray(bucket) && isNumber(bucket[0]) && isCount(bucket[1]));

/** saga-queue/rate. A bucket counts until its end is one period in the past. */
export class RateWindow {
  readonly #rate: Rate;
  readonly #widthMs: number;
  readonly #nowMs: number;
  /** saga-rate/future-bucket. Undefined: the row has no such time. */
  readonly #seenMs: number | undefined;
  #buckets: readonly Bucket[];

  /** A corrupt row is deleted, so its period starts again. */
  static async read(
    rows: SharedRows,
    row: string,
    rate: Rate,
    nowMs: number,
    onCorrupt: () => void,
  ): Promise<RateWindow> {
    const buckets = parseStored<readonly Bucket[]>((await rows.get(row)) ?? "[]", isBuckets);
    if (buckets === undefined) {
      onCorrupt();
      rows.delete(row);
    }
    const window = new RateWindow(buckets ?? [], rate, nowMs);
    if (window.#seenMs === undefined && window.#buckets.some(([sinceMs]) => window.#isFuture(sinceMs)))
      rows.put(row, JSON.stringify([...window.#buckets, [nowMs, 0]]));
    return window;
  }

  private constructor(buckets: readonly Bucket[], rate: Rate, nowMs: number) {
    this.#rate = rate;
    this.#widthMs = rate.perMs / BUCKETS;
    this.#nowMs = nowMs;
    this.#seenMs = buckets.find(([sinceMs, count]) => count === 0 && !this.#isFuture(sinceMs))?.[0];
    this.#buckets = buckets.filter((bucket) => bucket[1] > 0 && this.#expiryOf(bucket) > nowMs);
  }

  /** The number of runs that may start now. */
  get left(): number {
    return Math.max(0, Math.floor(this.#rate.count) - this.#buckets.reduce((sum, [, begun]) => sum + begun, 0));
  }

  /** When the oldest counted start, and the newest one, leave the window. Undefined: it is empty. */
  get expiry(): { readonly firstMs: number; readonly lastMs: number } | undefined {
    const [first, last] = [this.#buckets[0], this.#buckets.at(-1)];
    return first && last && { firstMs: this.#expiryOf(first), lastMs: this.#expiryOf(last) };
  }

  add(rows: SharedRows, row: string, begun: number): void {
    if (begun === 0) return;
    const sinceMs = Math.floor(this.#nowMs / this.#widthMs) * this.#widthMs;
    const last = this.#buckets.at(-1);
    this.#buckets =
      last !== undefined && last[0] >= sinceMs
        ? [...this.#buckets.slice(0, -1), [last[0], last[1] + begun]]
        : [...this.#buckets, [sinceMs, begun]];
    rows.put(row, JSON.stringify(this.#buckets));
  }

  #isFuture(ms: number): boolean {
    return ms > this.#nowMs + SKEW_MAX_MS;
  }

  #expiryOf([storedMs]: Bucket): number {
    const sinceMs = this.#isFuture(storedMs) ? (this.#seenMs ?? this.#nowMs) : storedMs;
    return sinceMs + this.#widthMs + this.#rate.perMs;
  }
}
