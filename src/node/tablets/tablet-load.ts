/**
 * Measures how many requests a tablet gets, and for which keys: enough to find a key that halves them.
 * Source  a sample of recent keys as in CockroachDB's load-based splitting (design notes, 2018), without its weights.
 */
import { compareBytes } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { Clock } from "../../ports/clock.ts";
import { RateMeter } from "./rate-meter.ts";

const SAMPLES = 64;
/** Every 17th request is sampled: a prime, so that a repeated cycle of keys is not always sampled at the same key. */
const STRIDE = 17;
/** The first byte of all keys of `sql/storage/row-keys.ts`. */
const SQL_PREFIX = 0x60;
/** A tablet with this many prepares a second follows the oracle, where its commits need no requests. */
const PREPARES_MIN = 50;
/** A tablet follows the oracle for this long after a request for a key of SQL, or a second with that many prepares. */
const FOLLOWS_MS = 600_000;

export class TabletLoad {
  /** In the units of `workOf` (`leader-placement.ts`). */
  readonly work: RateMeter;
  /** Its parts of commits over several tablets. */
  readonly prepares: RateMeter;
  /** All requests since this replica was opened. */
  requestCount = 0;
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #keys: Uint8Array[] = [];
  readonly #requests: RateMeter;
  #untilSample = 1;
  #samples = 0;
  #followsSinceMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
    this.#requests = new RateMeter(clock);
    this.work = new RateMeter(clock);
    this.prepares = new RateMeter(clock);
  }

  /** Counts a request. Returns true if `sample` should get its key: a few keys are enough. */
  count(): boolean {
    this.requestCount++;
    this.#requests.add(1);
    if (--this.#untilSample > 0) return false;
    this.#untilSample = STRIDE;
    return true;
  }

  sample(key: Uint8Array): void {
    this.#keys[this.#samples++ % SAMPLES] = key;
    this.#requests.closeWindow();
    this.work.closeWindow();
    if (this.prepares.last >= PREPARES_MIN || key[0] === SQL_PREFIX) this.followOracle();
  }

  followOracle(): void {
    this.#followsSinceMs = this.#clock.monotonicMs();
  }

  get followsOracle(): boolean {
    return this.#clock.monotonicMs() - this.#followsSinceMs < FOLLOWS_MS;
  }

  /** The sustained load over some seconds: the minimum of the last windows. */
  get requestsPerSecond(): number {
    return this.#requests.sustained;
  }

  /** The load of the last complete second, for operators. */
  get requestsLastSecond(): number {
    return this.#requests.last;
  }

  /** The median key of recent requests. Undefined: they are all for one key, or there are too few. */
  middle(range: KeyRange): Uint8Array | undefined {
    const sorted = this.#keys.filter((key) => containsKey(range, key)).sort(compareBytes);
    const middle = sorted[Math.floor(sorted.length / 2)];
    const [first] = sorted;
    if (sorted.length < SAMPLES / 2 || middle === undefined || first === undefined) return undefined;
    if (compareBytes(middle, first) === 0 || compareBytes(middle, range.from) === 0) return undefined;
    return middle.slice();
  }
}
