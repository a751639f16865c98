/**
 * Heartbeats on connections between nodes, which detect whether the peer is still alive. There is one heartbeat per
 * pair of nodes and interval, however many groups they share. Quiescent groups (`quiescence.ts`) have no other.
 * Sources  coalesced heartbeats of CockroachDB (one per pair of nodes, for ranges that are quiescent) and TiKV
 *          (hibernating regions); a timeout is no proof of failure: Chandra & Toueg 1996. So a closed connection is
 *          only a hint that the node has failed.
 *
 * keepalive/close-when-silent. A connection is closed if data was sent on it and nothing comes back. TCP alone would
 *     detect a cut cable only after many retransmissions. No ping is sent if data has arrived since the last round: the
 *     idle time starts after that, and the timeout spans many rounds.
 * keepalive/time-for-bytes. Sent bytes need time to arrive, so each megabyte sent extends the timeout by a second. At
 *     the receiver, a partial frame counts as a sign of life, because a large frame may take longer than the timeout.
 * keepalive/pause-is-not-silence. A process that was itself paused closes no connection as timed out. The missing
 *     responses may be waiting in its socket buffers.
 */
import type { Clock, Timer } from "../../ports/clock.ts";

const BYTES_PER_MS = 1_000;

export interface HeartbeatTiming {
  /** The heartbeat interval. */
  readonly everyMs: number;
  /** The idle time after which a connection is closed; several times `everyMs`. */
  readonly failAfterMs: number;
}

/** The activity of one connection. */
export class ConnectionActivity {
  /** Set by the code that reads from the connection. */
  hasReceived = true;
  /** Bytes received up to the last heartbeat. */
  receivedBytes = 0;
  /** Bytes sent since the last heartbeat at which something had been received. */
  sentBytes = 0;
  idleSinceMs: number;

  constructor(nowMs: number) {
    this.idleSinceMs = nowMs;
  }
}

export interface HeartbeatPort {
  /** The open connections. */
  connections(): Iterable<{ readonly activity: ConnectionActivity; ping(): void; close(idleMs: number): void }>;
}

export class ConnectionHeartbeats {
  readonly #clock: Clock;
  readonly #timing: HeartbeatTiming;
  readonly #port: HeartbeatPort;
  #timer: Timer | undefined;
  #closed = false;

  constructor(clock: Clock, timing: HeartbeatTiming, port: HeartbeatPort) {
    this.#clock = clock;
    this.#timing = timing;
    this.#port = port;
  }

  /** Called when a connection opens. Heartbeats continue until none is left. */
  begin(): void {
    if (this.#timer === undefined && !this.#closed) this.#arm();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  #arm(): void {
    const { everyMs } = this.#timing;
    const dueMs = this.#clock.monotonicMs() + everyMs;
    this.#timer = this.#clock.timer(everyMs, () => {
      this.#timer = undefined;
      const nowMs = this.#clock.monotonicMs();
      const count = this.#sendHeartbeats(nowMs, nowMs - dueMs > everyMs);
      if (count > 0) this.begin();
    });
  }

  /** Returns how many connections are still open. */
  #sendHeartbeats(nowMs: number, wasPaused: boolean): number {
    let count = 0;
    for (const link of [...this.#port.connections()]) {
      const { activity } = link;
      const isAlive = activity.hasReceived || wasPaused;
      if (isAlive) {
        activity.hasReceived = false;
        activity.sentBytes = 0;
        activity.idleSinceMs = nowMs;
      }
      const idleMs = nowMs - activity.idleSinceMs;
      if (idleMs > this.#timing.failAfterMs + activity.sentBytes / BYTES_PER_MS) {
        link.close(idleMs);
        continue;
      }
      count++;
      if (!isAlive) link.ping();
    }
    return count;
  }
}
