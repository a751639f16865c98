/**
 * Per-second metrics of what this node's clients observe: request count, latency, and requests that the node could not
 * serve. The console draws its charts from them, without Prometheus.
 *
 * request-metrics/fixed-memory. Memory use is constant, and nothing runs without requests. The first request of a
 *     second clears the row that it reuses.
 * request-metrics/additive. Latencies are counted in histogram buckets that grow by a factor of √2. So the
 *     counts of several nodes and seconds can be added, and a percentile of the sum is off by at most a fifth.
 *     (Percentiles cannot be added.)
 *
 * Example for request-metrics/additive: node 1 took 1 ms for each of 99 requests, and node 2 took 1 s for one. The mean
 * of the nodes' p99 would be 500 ms. The sum of their counts correctly has 99 of 100 requests at 1 ms.
 */

export const services = ["etcd", "database", "files", "sql", "sagas"] as const;
/** Which part of the port a request was for. */
export type Service = (typeof services)[number];

/** The retention, in seconds. */
export const TRAFFIC_SECONDS = 900;
export const LATENCY_BUCKETS = 32;
/** The upper bound of the first bucket. The last one has no bound. */
export const FIRST_BUCKET_MS = 0.1;

const STARTED_MS: number = performance.timeOrigin;
const ERRORS = services.length;
const BUCKETS: number = ERRORS + 1;
const COLUMNS: number = BUCKETS + LATENCY_BUCKETS;
const TOTALS: number = LATENCY_BUCKETS + 2;

/**
 * `second`, the requests of each of `services`, errors, and then the latency buckets up to the last one that is not 0.
 */
export type TrafficRow = readonly number[];

export class Traffic {
  readonly #nowMs: () => number;
  readonly #counts = new Uint32Array(TRAFFIC_SECONDS * COLUMNS);
  /** The second that each row holds; 0: none. */
  readonly #seconds = new Float64Array(TRAFFIC_SECONDS);
  /** Since the start, by service: the latency buckets, errors, and milliseconds. */
  readonly #totals = new Float64Array(services.length * TOTALS);

  /** `nowMs` is wall time that never goes backwards. Tests inject it. */
  constructor(nowMs: () => number = () => STARTED_MS + performance.now()) {
    this.#nowMs = nowMs;
  }

  /** Call when a request begins, and pass the result to `end`. */
  begin(): number {
    return this.#nowMs();
  }

  /** `isError`: the node could not serve the request. Client errors do not count. */
  end(service: Service, beganMs: number, isError: boolean): void {
    const nowMs = this.#nowMs();
    const second = Math.floor(nowMs / 1_000);
    const row = second % TRAFFIC_SECONDS;
    const at = row * COLUMNS;
    const counts = this.#counts;
    if (this.#seconds[row] !== second) {
      counts.fill(0, at, at + COLUMNS); // request-metrics/fixed-memory
      this.#seconds[row] = second;
    }
    const number = services.indexOf(service);
    const latency = bucketOf(nowMs - beganMs);
    add(counts, at + number);
    if (isError) add(counts, at + ERRORS);
    add(counts, at + BUCKETS + latency);
    const total = number * TOTALS;
    add(this.#totals, total + latency);
    if (isError) add(this.#totals, total + LATENCY_BUCKETS);
    add(this.#totals, total + LATENCY_BUCKETS + 1, nowMs - beganMs);
  }

  /** Totals since startup. `counts` is indexed by latency bucket. */
  total(service: Service): { readonly counts: Float64Array; readonly errors: number; readonly seconds: number } {
    const at = services.indexOf(service) * TOTALS;
    const totals = this.#totals.subarray(at, at + TOTALS);
    return {
      counts: totals.subarray(0, LATENCY_BUCKETS),
      errors: totals[LATENCY_BUCKETS] ?? 0,
      seconds: (totals[LATENCY_BUCKETS + 1] ?? 0) / 1_000,
    };
  }

  /** The last completed second. */
  get lastSecond(): number {
    return Math.floor(this.#nowMs() / 1_000) - 1;
  }

  /** The completed seconds after `second`. Those without requests are omitted. */
  after(second: number): readonly TrafficRow[] {
    const last = this.lastSecond;
    const rows: TrafficRow[] = [];
    for (let at = Math.max(second + 1, last - TRAFFIC_SECONDS + 2); at <= last; at++) {
      const row = at % TRAFFIC_SECONDS;
      if (this.#seconds[row] !== at) continue;
      const counts = this.#counts.subarray(row * COLUMNS, (row + 1) * COLUMNS);
      const end = counts.findLastIndex((count) => count > 0) + 1;
      rows.push([at, ...counts.subarray(0, end)]);
    }
    return rows;
  }
}

/** request-metrics/additive */
export function bucketOf(ms: number): number {
  if (!(ms > FIRST_BUCKET_MS)) return 0;
  return Math.min(Math.ceil(2 * Math.log2(ms / FIRST_BUCKET_MS)), LATENCY_BUCKETS - 1);
}

function add(counts: Uint32Array | Float64Array, at: number, by = 1): void {
  counts[at] = (counts[at] ?? 0) + by;
}
