/**
 * When a node may campaign, and when it withholds its vote to protect a live leader. Raft and Paxos share these rules.
 * Source  Ongaro 2014, sections 4.2.3 (a live leader is not disrupted), 6.4 (a leader without a quorum steps down) and
 *         9.6 (pre-vote); Ng et al. 2023, Omni-Paxos, section 4 (only a quorum-connected node leads).
 * Owns    election timeouts, and the conclusions drawn from them: a leader is unresponsive, a node is connected to a
 *         quorum, a process was paused.
 * Leaves  terms, ballots, votes and logs to the engine. The caller defines a quorum, because in Paxos the quorums of
 *         phase 1 and phase 2 may differ.
 *
 * election/fit-to-campaign. A node campaigns only if it has a vote, has lost nothing that it acknowledged, and its disk
 *     responds.
 * election/pre-vote-check-quorum. Only a node that is connected to a quorum leads: it campaigns after a quorum granted
 *     it a pre-vote, and it steps down when no quorum has responded for an election timeout (check-quorum).
 * election/sticky-vote. A node that received a message from a leader within the last election timeout rejects vote and
 *     pre-vote requests ("sticky vote"). The exception is an election that the leader itself requested (a transfer).
 * election/lease-promise. With leases on, a node neither votes nor campaigns for `leasePromiseMs` after a leader's
 *     message, even if the connection to that leader breaks. After a restart it does not vote for an election timeout,
 *     because it does not know what it has promised.
 * election/pause-is-not-silence. A process that was paused does not conclude that others have failed: their messages
 *     may be in its socket buffers.
 * election/extended-timeouts. The host may lengthen the time for which silence is tolerated: by followers, by the
 *     sticky vote and by check-quorum. No lease grows with it, so it affects only liveness.
 *
 * Example of election/sticky-vote. Node 1 is the leader, with a lease of 300 ms. Nodes 2 and 3 are followers; node 3
 * has been partitioned from node 1 for a while.
 *   1,000 ms  Node 2 acknowledges a heartbeat from node 1. Two of three confirm the lease: it holds until 1,300 ms.
 *   1,010 ms  Node 3's election timeout expires. It requests node 2's vote. Node 2 rejects it: node 1 was just active.
 * If node 2 voted, nodes 2 and 3 could commit a write at 1,020 ms, and node 1 would still serve reads without it.
 */
import type { NodeId } from "../../base/ids.ts";
import { type Configuration, isVoter } from "./configuration.ts";

export interface ElectionTiming {
  /** The minimum election timeout. */
  readonly electionMs: number;
  /** election/extended-timeouts. Default 0. */
  readonly extensionMs?: () => number;
  readonly heartbeatMs: number;
  /** How long a leader may serve reads after a quorum received its heartbeat; 0: leases are off. */
  readonly leaseMs: number;
  /** A higher priority campaigns earlier; 0 is normal. */
  readonly priority: number;
  /** Uniform in [0, 1), from the seeded port. */
  readonly random: () => number;
}

/**
 * A new election timeout, drawn from [1, 2) times the minimum. With a higher priority the range is narrower. So it is
 * if the next heartbeat is due later than usual, in `nextInMs` (rest/same-patience). The upper end then falls by half
 * of what the lower end rises, so that the earlier of two timeouts ends, on average, as soon after a failure as ever.
 */
export function electionTimeoutMs(timing: ElectionTiming, nextInMs = 0): number {
  const { electionMs, heartbeatMs, priority } = timing;
  const addedMs = Math.min(Math.max(0, nextInMs - heartbeatMs), electionMs / 2);
  const share = timing.random() / (1 + priority);
  return electionMs * (1 + share) + addedMs * (1 - 1.5 * share) + (timing.extensionMs?.() ?? 0);
}

/**
 * How long to wait after the connection to the leader broke, which suggests that the leader is dead. Voters campaign
 * one after the other, by rank: two that campaign simultaneously would split the vote, and both would have to wait for
 * a full timeout.
 */
export function earlyElectionTimeoutMs(timing: ElectionTiming, rank: number): number {
  return 2 + rank * timing.heartbeatMs + timing.random() * 3;
}

/** A follower's clock may run this much faster than its leader's. */
const DRIFT_MARGIN = 0.25;

/** election/lease-promise: the lease, plus a margin for clock drift. 0 without leases. */
export function leasePromiseMs({ leaseMs, electionMs }: ElectionTiming): number {
  return Math.min(electionMs, leaseMs * (1 + DRIFT_MARGIN));
}

/**
 * When to campaign after the connection to the leader broke: soon after all promises to that leader have ended, and no
 * later than the election timeout that is already running. A deadline in the past is ignored. Quiescent replicas have
 * one, and would otherwise all campaign simultaneously.
 */
export function earlyElectionDeadlineMs(
  timing: ElectionTiming,
  view: { readonly nowMs: number; readonly deadlineMs: number; readonly rank: number },
): number {
  const { nowMs, deadlineMs, rank } = view;
  const earlyMs = nowMs + leasePromiseMs(timing) + earlyElectionTimeoutMs(timing, rank);
  return deadlineMs > nowMs ? Math.min(deadlineMs, earlyMs) : earlyMs;
}

/** The start index of the log of a group that was created with an initial state (`encodeBootstrapMeta` of `group/`). */
export const BOOTSTRAP_INDEX = 1;

/**
 * The first timeout after startup. A sole voter campaigns immediately. A bootstrapped group with no entries yet never
 * had a leader, so there is none to wait for: its voters campaign soon, at random times, so that the leaders of many
 * new groups spread over the nodes. They still wait briefly, so that the others can open the group too. With leases on,
 * voters reject such early vote requests (election/sticky-vote), so the normal timeout applies.
 */
export function firstTimeoutMs(
  timing: ElectionTiming,
  view: { readonly self: NodeId; readonly voters: readonly NodeId[]; readonly isBootstrapped: boolean },
): number {
  const { self, voters, isBootstrapped } = view;
  const normalMs = electionTimeoutMs(timing);
  if (timing.leaseMs > 0 || !voters.includes(self)) return normalMs;
  if (voters.length === 1) return 0;
  return isBootstrapped ? Math.min(normalMs, timing.heartbeatMs * (1 + timing.random() * voters.length)) : normalMs;
}

/**
 * How many voters campaign before `self` when the connection to the leader `lost` broke: those with lower ids. All
 * voters compute the same order without a message. `voters` may name a voter twice, once for each half of a joint
 * configuration.
 */
export function rankAfter(lost: NodeId, self: NodeId, voters: readonly NodeId[]): number {
  let rank = 0;
  for (let i = 0; i < voters.length; i++) {
    const id = voters[i];
    if (id !== undefined && id < self && id !== lost && voters.indexOf(id) === i) rank++;
  }
  return rank;
}

/** What election/fit-to-campaign checks. An engine's state implements it, so that a check allocates nothing. */
export interface Eligibility {
  /** `hasVote` of this module, for the active configuration. */
  readonly hasVote: boolean;
  /** The node may have lost a vote or an entry that it acknowledged. */
  readonly isDamaged: boolean;
  /** See `isForeignDirectory`. */
  readonly isForeign: boolean;
  /** The oldest pending disk write has exceeded the host's limit. */
  readonly isStalled: boolean;
  /** As in `Recovered`. */
  readonly abstains?: boolean;
}

/** election/fit-to-campaign. */
export function mayCampaign(node: Eligibility): boolean {
  if (node.abstains === true) return false;
  return node.hasVote && !node.isDamaged && !node.isForeign && !node.isStalled;
}

/**
 * True for a voter, and for a node that an uncommitted change removes (`before` is the configuration that the change
 * replaces). Such a node may have to campaign, because it may be the only one that holds the change (Ongaro 2014,
 * section 4.2.2).
 */
export function hasVote(self: NodeId, now: Configuration, before: Configuration | undefined): boolean {
  return isVoter(now, self) || (before !== undefined && isVoter(before, self));
}

/** election/pause-is-not-silence: true if a tick comes so late that this process must have been paused. */
export function wasPaused(timing: ElectionTiming, times: { readonly nowMs: number; readonly dueMs: number }): boolean {
  return times.nowMs - times.dueMs > timing.electionMs / 2;
}

/**
 * election/pause-is-not-silence: a leader that was paused treats its peers as last active at this time or later. That
 * gives them two heartbeats to respond, or a fifth of the election timeout, which covers a round trip on a slow link.
 * Otherwise a quiescent leader would step down there whenever it wakes.
 */
export function contactAfterPauseMs(timing: ElectionTiming, nowMs: number): number {
  const graceMs = Math.max(timing.heartbeatMs * 2, timing.electionMs / 5);
  return nowMs - timing.electionMs - (timing.extensionMs?.() ?? 0) + graceMs;
}

/** True if `contactMs` is less than an election timeout ago. Use negative infinity for "never". */
export function isRecent(
  timing: ElectionTiming,
  times: { readonly contactMs: number; readonly nowMs: number },
): boolean {
  return times.nowMs - times.contactMs < timing.electionMs + (timing.extensionMs?.() ?? 0);
}

/**
 * election/pre-vote-check-quorum: true if a quorum has responded to the leader `self` within the last election timeout.
 * The leader counts itself.
 * `lastContactMs` returns undefined for a node that never responded. `isQuorum` decides whether the nodes for which its
 * argument returns true form a quorum.
 */
export function isQuorumConnected(
  timing: ElectionTiming,
  view: {
    readonly self: NodeId;
    readonly nowMs: number;
    readonly lastContactMs: (id: NodeId) => number | undefined;
    readonly isQuorum: (has: (id: NodeId) => boolean) => boolean;
  },
): boolean {
  const { self, nowMs, lastContactMs, isQuorum } = view;
  return isQuorum(
    (id) => id === self || isRecent(timing, { contactMs: lastContactMs(id) ?? Number.NEGATIVE_INFINITY, nowMs }),
  );
}

/** A node's view of the leader when another node requests its vote. */
export interface LeaderView {
  readonly isLeader: boolean;
  /** A leader is known, and the connection to it has not broken since its last message. */
  readonly knowsLeader: boolean;
}

/** Tracks the last contact with a leader, and withholds votes while it may be alive (election/sticky-vote). */
export class LeaderMonitor {
  readonly #timing: ElectionTiming;
  #contactMs = Number.NEGATIVE_INFINITY;
  /** election/lease-promise */
  #promisedUntilMs: number;

  constructor(timing: ElectionTiming, nowMs: number) {
    this.#timing = timing;
    this.#promisedUntilMs = timing.leaseMs > 0 ? nowMs + timing.electionMs : Number.NEGATIVE_INFINITY;
  }

  /** Records contact with a leader of the current or a newer term. */
  recordContact(nowMs: number): void {
    this.#contactMs = nowMs;
    this.#promisedUntilMs = Math.max(this.#promisedUntilMs, nowMs + leasePromiseMs(this.#timing));
  }

  /** election/sticky-vote: true if a vote or pre-vote request must be rejected, regardless of the candidate's log. */
  forbidsVote(nowMs: number, view: LeaderView): boolean {
    return view.isLeader || nowMs < this.#promisedUntilMs || (view.knowsLeader && this.#hasRecentContact(nowMs));
  }

  #hasRecentContact(nowMs: number): boolean {
    return isRecent(this.#timing, { contactMs: this.#contactMs, nowMs });
  }
}
