/**
 * Heartbeats on connections between nodes, which detect whether the peer is still alive. There is at most one
 * heartbeat per pair of nodes and interval, however many groups they share. Quiescent groups (`quiescence.ts`) have no
 * other. In a large cluster only the peers that `peer-checks.ts` selects get heartbeats.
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
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Lag } from "../lag-monitor.ts";
import { PeerChecks, type PeerTraffic } from "./peer-checks.ts";

const BYTES_PER_MS = 1_000;

export interface HeartbeatTiming {
  /** The heartbeat interval. */
  readonly everyMs: number;
  /** The idle time after which a connection is closed; several times `everyMs`. */
  readonly failAfterMs: number;
  /** Extends `failAfterMs` while this node is short of CPU. Default: it is never extended. */
  readonly lag?: Pick<Lag, "extensionMs">;
}

/** The activity of one connection. */
export class ConnectionActivity {
  /** Set by the code that reads from the connection. */
  hasReceived = true;
  /** Bytes received up to the last heartbeat. */
  receivedBytes = 0;
  /** Bytes sent since the last heartbeat at which something had been received. */
  sentBytes = 0;
  /** Set by the code that sends a call. */
  hasCalled = false;
  /** True from the start of a check of the peer until something is received. */
  isUnconfirmed = false;
  idleSinceMs: number;

  constructor(nowMs: number) {
    this.idleSinceMs = nowMs;
  }
}

export interface MonitoredConnection {
  readonly peer: NodeId;
  readonly activity: ConnectionActivity;
  /** True if it carries this node's frames. On the others the peer sends the heartbeats. */
  readonly isSending: boolean;
  ping(): void;
  close(idleMs: number): void;
}

export interface HeartbeatPort {
  readonly self: NodeId;
  /** The open connections. */
  connections(): Iterable<MonitoredConnection>;
  /** Notifies all other peers that this one does not respond (checks/suspicion-spreads). */
  announce(suspect: NodeId): void;
}

export class ConnectionHeartbeats {
  readonly checks: PeerChecks;
  readonly #clock: Clock;
  readonly #timing: HeartbeatTiming;
  readonly #port: HeartbeatPort;
  #timer: Timer | undefined;
  #closed = false;

  constructor(clock: Clock, timing: HeartbeatTiming, port: HeartbeatPort) {
    this.#clock = clock;
    this.#timing = timing;
    this.#port = port;
    this.checks = new PeerChecks(port.self);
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
    const byPeer = Map.groupBy(this.#port.connections(), ({ peer }) => peer);
    const begun = this.checks.begin([...byPeer].map(([peer, links]) => trafficOf(peer, links)));
    let count = 0;
    for (const [peer, links] of byPeer) {
      const isMonitored = this.checks.isChecked(peer) && !begun.has(peer);
      for (const link of links) {
        link.activity.hasCalled = false;
        if (!isMonitored) restart(link, nowMs, begun.has(peer));
        if (!isMonitored || this.#monitor(link, nowMs, wasPaused)) count++;
      }
      if (!isMonitored || wasPaused) continue;
      const hasResponded = !links.some(({ activity }) => activity.isUnconfirmed);
      if (this.checks.record(peer, hasResponded)) this.#port.announce(peer);
    }
    return count;
  }

  /** keepalive/close-when-silent. Returns false if the connection was closed. */
  #monitor(link: MonitoredConnection, nowMs: number, wasPaused: boolean): boolean {
    const failAfterMs = this.#timing.failAfterMs + (this.#timing.lag?.extensionMs ?? 0);
    const { activity } = link;
    if (activity.hasReceived) activity.isUnconfirmed = false;
    const isAlive = activity.hasReceived || wasPaused;
    if (isAlive) {
      activity.hasReceived = false;
      activity.sentBytes = 0;
      activity.idleSinceMs = nowMs;
    }
    const idleMs = nowMs - activity.idleSinceMs;
    if (idleMs > failAfterMs + activity.sentBytes / BYTES_PER_MS) {
      link.close(idleMs);
      return false;
    }
    // A peer with more connections than this node sends its heartbeats seldom (checks/bounded).
    if (!isAlive && (link.isSending || idleMs > this.#timing.failAfterMs / 2)) link.ping();
    return true;
  }
}

/** The idle time of a connection starts with the check of its peer. */
function restart(link: MonitoredConnection, nowMs: number, beginsCheck: boolean): void {
  const { activity } = link;
  activity.hasReceived = false;
  activity.idleSinceMs = nowMs;
  activity.isUnconfirmed = beginsCheck && link.isSending;
  if (activity.isUnconfirmed) link.ping();
}

function trafficOf(peer: NodeId, links: readonly MonitoredConnection[]): PeerTraffic {
  return {
    peer,
    hasReceived: links.some(({ activity }) => activity.hasReceived),
    hasCalled: links.some(({ activity }) => activity.hasCalled),
    sentBytes: links.reduce((sum, { activity, isSending }) => sum + (isSending ? activity.sentBytes : 0), 0),
  };
}
