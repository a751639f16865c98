/**
 * The liveness session of a worker (`database/liveness.ts`), stored in the journal.
 * Owns    the idle mode, and when the standby thread may send heartbeats (design/sagas.md#workers).
 * Leaves  the expiry of other workers to `worker.ts`.
 *
 * saga-worker/idle-heartbeat. A worker without runs is idle: it sends one heartbeat a minute, with a negative number,
 *     and observers apply a longer TTL. Before it writes or claims anything, it stores a normal heartbeat.
 *
 *     heartbeats 7, 8, 9     it has runs: the TTL is three seconds
 *     heartbeat -10          it has had no runs for ten seconds
 *     … a run is started here
 *     heartbeat 11           durable before the run is. If the process dies now, the short TTL applies
 */
import { assert } from "../../base/assert.ts";
import { LivenessSession } from "../../database/liveness.ts";
import { sleep } from "../../ports/clock.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type WorkerTimings } from "./engine-options.ts";

/** A worker becomes idle after this time without runs. */
export const IDLE_AFTER_MS = 10_000;
const IDLE_HEARTBEAT_MS = 60_000;
/** It can be long, because an idle worker owns only its own row. */
const IDLE_TTL_MS = 5 * IDLE_HEARTBEAT_MS;

/** An event loop that is blocked longer than this, and than the `timeoutMs` of every step so far, counts as hung. */
const BLOCK_MS_MAX = 600_000;

export interface PresenceHost {
  /** True if the worker owns no run, and no request is in flight that would give it one. */
  isIdle(): boolean;
  /** A heartbeat has failed, and will be retried. */
  failed(error: unknown): void;
  /** The session is lost. */
  lost(): void;
}

export class Presence {
  readonly #ports: EnginePorts;
  readonly #timings: WorkerTimings;
  readonly #worker: string;
  readonly #host: PresenceHost;
  readonly #stop = new AbortController();
  #session: LivenessSession | undefined;
  #busyAtMs = 0;
  /** saga-worker/idle-heartbeat. Set before the negative heartbeat is sent, so that writes wait for `awake`. */
  #isIdle = false;
  #waking: Promise<void> | undefined;
  #blockMsMax = BLOCK_MS_MAX;

  constructor(ports: EnginePorts, timings: WorkerTimings, worker: string, host: PresenceHost) {
    this.#ports = ports;
    this.#timings = timings;
    this.#worker = worker;
    this.#host = host;
  }

  /** Starts the heartbeats. `createdMs`: the monotonic time before the worker joined. */
  begin(createdMs: number): void {
    const { clock, journal } = this.#ports;
    const { leaseMs: ttlMs, beatMs: heartbeatMs } = this.#timings;
    this.#busyAtMs = createdMs;
    this.#session = new LivenessSession({
      id: this.#worker,
      store: { heartbeat: (_, beat) => this.#heartbeat(beat), end: (id) => journal.end(id) },
      clock,
      createdMs,
      ttlMs,
      heartbeatMs,
      signal: this.#stop.signal,
      intervalMs: () => (this.#isIdle && this.#waking === undefined ? IDLE_HEARTBEAT_MS : heartbeatMs),
      onError: (error) => this.#host.failed(error),
    });
    this.#session.lost.addEventListener("abort", () => this.#host.lost());
    this.#cover(true);
  }

  stop(): void {
    this.#cover(false);
    this.#stop.abort();
  }

  /** Lets the standby thread cover an attempt that may block the event loop for this long. */
  allow(timeoutMs: number): void {
    if (timeoutMs <= this.#blockMsMax) return;
    this.#blockMsMax = timeoutMs;
    this.#cover(true);
  }

  #cover(isNeeded: boolean): void {
    if (!this.#stop.signal.aborted) this.#ports.standby?.cover(isNeeded ? this.#worker : undefined, this.#blockMsMax);
  }

  /** saga-worker/live-session. Whether attempts may begin. */
  get isValid(): boolean {
    return this.#session?.isValid === true;
  }

  async mayBegin(): Promise<void> {
    assert(this.#session !== undefined, "a worker has runs only after it has joined");
    await this.#session.whenValid();
  }

  /** saga-worker/idle-heartbeat. Leaves the idle mode. Undefined: the worker is not idle. */
  awake(): Promise<void> | undefined {
    if (!this.#isIdle) return undefined;
    this.#waking ??= this.#wake();
    return this.#waking;
  }

  async #wake(): Promise<void> {
    const { clock } = this.#ports;
    while ((await this.#session?.renew()) === false && !this.#stop.signal.aborted) await sleep(clock, FAILURE_PAUSE_MS);
    this.#isIdle = false;
    this.#waking = undefined;
    this.#busyAtMs = clock.monotonicMs();
  }

  async #heartbeat(beat: number): Promise<void> {
    const { clock, journal } = this.#ports;
    const isWaking = this.#waking !== undefined;
    if (!isWaking) {
      const nowMs = clock.monotonicMs();
      if (!this.#host.isIdle()) this.#busyAtMs = nowMs;
      this.#isIdle = nowMs - this.#busyAtMs >= IDLE_AFTER_MS;
    }
    const isIdle = this.#isIdle && !isWaking;
    if (isIdle) this.#cover(false); // a heartbeat of the standby thread would end the idle mode
    try {
      await journal.beat(this.#worker, isIdle ? -beat : beat, isWaking);
    } finally {
      if (!isIdle) this.#cover(true);
    }
  }
}

export const isIdleHeartbeat = (beat: number): boolean => beat < 0;

/** saga-worker/live-session, saga-worker/idle-heartbeat. The TTL of a worker whose last heartbeat has this number. */
export const ttlMsOf = (beat: number, { leaseMs }: WorkerTimings): number =>
  isIdleHeartbeat(beat) ? IDLE_TTL_MS : leaseMs;
