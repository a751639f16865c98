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
 * keepalive/one-frame-at-rest. A resting node (`pace.ts`) sends each peer that it hears one frame per round: the meta
 *     group's, or else a pong. These frames also vouch for the receiver's idle connections to that peer, so it needs no
 *     pings. A ping vouches for nothing, because a node that no longer hears the peer sends only pings. A connection
 *     that was pinged needs its own response. It is pinged if it carries requests, or after `VOUCHED_TIMEOUTS`.
 */
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Lag } from "../lag-monitor.ts";
import type { Pace } from "../pace.ts";
import { PeerChecks, type PeerTraffic } from "./peer-checks.ts";

const BYTES_PER_MS = 1_000;
/** keepalive/one-frame-at-rest: the limits of an idle connection, in multiples of `failAfterMs` and in sent bytes. */
const VOUCHED_TIMEOUTS = 4;
const VOUCHED_BYTES_MAX = 1_024;

export interface HeartbeatTiming {
  /** The heartbeat interval. */
  readonly everyMs: number;
  /** The idle time after which a connection is closed; several times `everyMs`. */
  readonly failAfterMs: number;
  /** Extends `failAfterMs` while this node is short of CPU. Default: it is never extended. */
  readonly lag?: Pick<Lag, "extensionMs">;
  /** Default: the node never rests. */
  readonly pace?: Pick<Pace, "delayMs" | "restMs">;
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
  /** Set by the code that sends a frame of a group. */
  hasSent = false;
  /** The same for the round before. A single frame replaces no pong, because the gap after it could last two rounds. */
  hadSent = false;
  /** When the latest frame other than a ping was received. Set by the code that delivers it. */
  spokeMs: number = Number.NEGATIVE_INFINITY;
  /** Until then another connection may vouch for this one (keepalive/one-frame-at-rest). Undefined: none may. */
  vouchableUntilMs: number | undefined;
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
  /** Only on the connection that carries the frames of groups. */
  pong?(): void;
  close(idleMs: number): void;
}

export interface HeartbeatPort {
  readonly self: NodeId;
  /** The open connections. */
  connections(): Iterable<MonitoredConnection>;
  /** Notifies all other peers that this one does not respond (checks/suspicion-spreads). */
  announce(suspect: NodeId): void;
}

interface Round {
  readonly nowMs: number;
  readonly wasPaused: boolean;
  /** The previous round is longer ago than `everyMs`, by design. */
  readonly hasRested: boolean;
  /** keepalive/one-frame-at-rest */
  readonly vouchedMs: number | undefined;
}

export class ConnectionHeartbeats {
  readonly checks: PeerChecks;
  readonly #clock: Clock;
  readonly #timing: HeartbeatTiming;
  readonly #port: HeartbeatPort;
  #timer: Timer | undefined;
  /** False if the latest round found a connection in doubt, so that the next one may not wait for the node's pace. */
  #mayRest = false;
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
    const armedMs = this.#clock.monotonicMs();
    const restMs = this.#mayRest ? this.#timing.pace?.delayMs(armedMs) : undefined;
    const delayMs = restMs ?? everyMs;
    const round = (): void => {
      this.#timer = undefined;
      if (this.#closed) return;
      const nowMs = this.#clock.monotonicMs();
      const count = this.#sendHeartbeats(nowMs, nowMs - armedMs - delayMs > everyMs, delayMs > everyMs);
      if (count > 0) this.begin();
    };
    // At rest the meta group's heartbeat is due at the same time, and must be sent first to replace the pong.
    this.#timer = this.#clock.timer(delayMs, restMs === undefined ? round : () => this.#clock.afterIteration(round));
  }

  /** Returns how many connections are still open. */
  #sendHeartbeats(nowMs: number, wasPaused: boolean, hasRested: boolean): number {
    const byPeer = Map.groupBy(this.#port.connections(), ({ peer }) => peer);
    const begun = this.checks.begin([...byPeer].map(([peer, links]) => trafficOf(peer, links)));
    const isResting = this.checks.checksAll && this.#timing.pace?.delayMs(nowMs) !== undefined;
    this.#mayRest = isResting;
    let count = 0;
    for (const [peer, links] of byPeer) {
      const isMonitored = this.checks.isChecked(peer) && !begun.has(peer);
      const vouchedMs = isResting || hasRested ? this.#restWith(links, nowMs) : undefined;
      for (const link of links) {
        if (!isMonitored) restart(link, nowMs, begun.has(peer));
        if (!isMonitored || this.#monitor(link, { nowMs, wasPaused, hasRested, vouchedMs })) count++;
        link.activity.hasCalled = false;
        link.activity.hadSent = link.activity.hasSent;
        link.activity.hasSent = false;
      }
      if (!isMonitored || wasPaused) continue;
      const hasResponded = !links.some(({ activity }) => activity.isUnconfirmed);
      if (this.checks.record(peer, hasResponded)) this.#port.announce(peer);
    }
    return count;
  }

  /** keepalive/one-frame-at-rest. Returns when the peer last sent such a frame, unless the next one is overdue. */
  #restWith(links: readonly MonitoredConnection[], nowMs: number): number | undefined {
    const sinceMs = nowMs - (this.#timing.pace?.restMs ?? 0) - this.#timing.everyMs / 2;
    const heard = links.find(({ isSending }) => !isSending)?.activity;
    if (heard !== undefined && (heard.hasReceived || heard.idleSinceMs >= sinceMs))
      for (const link of links) if (!link.activity.hasSent || !link.activity.hadSent) link.pong?.();
    if (heard !== undefined && heard.spokeMs >= sinceMs) return heard.spokeMs;
    this.#mayRest = false;
    return undefined;
  }

  /** keepalive/close-when-silent. Returns false if the connection was closed. */
  #monitor(link: MonitoredConnection, { nowMs, wasPaused, hasRested, vouchedMs }: Round): boolean {
    const failAfterMs = this.#timing.failAfterMs + (this.#timing.lag?.extensionMs ?? 0);
    const { activity } = link;
    if (activity.hasReceived) activity.isUnconfirmed = false;
    const isAlive = activity.hasReceived || wasPaused;
    if (isAlive) {
      activity.hasReceived = false;
      activity.sentBytes = 0;
      // Otherwise the longer round would delay the timeout.
      const isDated = hasRested && !wasPaused && activity.spokeMs > activity.idleSinceMs;
      activity.idleSinceMs = isDated ? activity.spokeMs : nowMs;
      activity.vouchableUntilMs = nowMs + VOUCHED_TIMEOUTS * this.#timing.failAfterMs;
    } else if (vouchedMs !== undefined && activity.vouchableUntilMs !== undefined) {
      activity.idleSinceMs = Math.max(activity.idleSinceMs, vouchedMs);
      const isIdle = !activity.hasCalled && activity.sentBytes <= VOUCHED_BYTES_MAX;
      if (isIdle && nowMs < activity.vouchableUntilMs) return true;
    }
    if (!isAlive) activity.vouchableUntilMs = undefined;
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
