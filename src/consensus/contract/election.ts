/**
 * When a node may campaign, and when it refuses its vote to protect a live leader. Raft and Paxos share these rules.
 * Source  Ongaro 2014, sections 4.2.3 (a live leader is not disturbed), 6.4 (a leader that hears no quorum steps down)
 *         and 9.6 (pre-vote); Ng et al. 2023, Omni-Paxos, section 4 (only a quorum-connected node leads).
 * Owns    election timeouts, and what follows from them: a leader is silent, a node is connected to a quorum, a process
 *         was paused.
 * Leaves  terms, ballots, votes and logs to the engine. The caller says what a quorum is, because in Paxos the quorums
 *         of phase 1 and phase 2 may differ.
 *
 * E1. A node campaigns only if it has a vote, has lost nothing that it acknowledged, and its disk responds.
 * E2. Only a node that is connected to a quorum leads: it campaigns after a quorum granted it a pre-vote, and it steps
 *     down when it has not heard a quorum for an election timeout (check-quorum).
 * E3. A node that heard a leader within the last election timeout refuses votes and pre-votes ("sticky vote"). The
 *     exception is an election that the leader itself asked for (a transfer).
 * E4. A process that was paused does not conclude that others are silent: their messages may still wait in its sockets.
 *
 * Example of E3. Node 1 leads with a lease of 300 ms. Nodes 2 and 3 follow; node 3 has been cut off from node 1 for a
 * while.
 *   1,000 ms  Node 2 answers a heartbeat of node 1. Two of three confirm the lease: it holds until 1,300 ms.
 *   1,010 ms  The election timeout of node 3 ends. It asks node 2 for its vote. Node 2 refuses: it just heard node 1.
 * If node 2 voted, nodes 2 and 3 could commit a write at 1,020 ms, and node 1 would still answer reads without it.
 */
import type { NodeId } from "../../base/ids.ts";
import { type Configuration, isVoter } from "./configuration.ts";

export interface ElectionTiming {
  /** The least election timeout. */
  readonly electionMs: number;
  readonly heartbeatMs: number;
  /** How long a leader may answer reads after a quorum heard it; 0: leases are off. */
  readonly leaseMs: number;
  /** A higher priority campaigns earlier; 0 is usual. */
  readonly priority: number;
  /** Uniform in [0, 1), from the seeded port. */
  readonly random: () => number;
}

/** A new election timeout, drawn from [1, 2) times the least one. With a higher priority the range is narrower. */
export function electionTimeoutMs(timing: ElectionTiming): number {
  return timing.electionMs * (1 + timing.random() / (1 + timing.priority));
}

/**
 * How long to wait when the connection to the leader broke, because then the leader is probably dead. Voters campaign
 * one after the other, by rank: two that campaign at the same moment would split the vote, and both would have to wait
 * for a full timeout.
 */
export function earlyElectionTimeoutMs(timing: ElectionTiming, rank: number): number {
  return 2 + rank * timing.heartbeatMs + timing.random() * 3;
}

/**
 * When to campaign after the connection to the leader broke: soon, and not later than the election timeout that is
 * already running. A deadline in the past is ignored. Quiescent replicas have one, and would otherwise all campaign at
 * the same moment.
 */
export function earlyElectionDeadlineMs(
  timing: ElectionTiming,
  view: { readonly nowMs: number; readonly deadlineMs: number; readonly rank: number },
): number {
  const { nowMs, deadlineMs, rank } = view;
  const hurriedMs = nowMs + earlyElectionTimeoutMs(timing, rank);
  return deadlineMs > nowMs ? Math.min(deadlineMs, hurriedMs) : hurriedMs;
}

/**
 * The index at which the log of a group begins that was created with an initial state (`encodeBootstrapMeta` of
 * `group/`).
 */
export const BOOTSTRAP_INDEX = 1;

/**
 * The first timeout of a node that starts. A lone voter campaigns at once. A group that was bootstrapped and has no
 * entries yet never had a leader, so there is nobody to wait for: its voters campaign soon, at random times, so that
 * the leaders of many new groups spread over the nodes. They still wait a moment, so that the others can open the group
 * too. With leases on, voters refuse such early votes (E3), so the usual timeout applies.
 */
export function firstTimeoutMs(
  timing: ElectionTiming,
  view: { readonly self: NodeId; readonly voters: readonly NodeId[]; readonly isBootstrapped: boolean },
): number {
  const { self, voters, isBootstrapped } = view;
  const usualMs = electionTimeoutMs(timing);
  if (timing.leaseMs > 0 || !voters.includes(self)) return usualMs;
  if (voters.length === 1) return 0;
  return isBootstrapped ? Math.min(usualMs, timing.heartbeatMs * (1 + timing.random() * voters.length)) : usualMs;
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

/** What E1 asks about a node. The state of an engine implements this interface, so that a check needs no new object. */
export interface Eligibility {
  /** `hasVote` of this module, for the configuration in force. */
  readonly hasVote: boolean;
  /** The node may have lost a vote or an entry that it acknowledged. */
  readonly isDamaged: boolean;
  /** See `isStrangerFolder`. */
  readonly isStranger: boolean;
  /** The oldest unfinished disk write takes longer than the host's limit. */
  readonly isStalled: boolean;
}

/** E1. */
export function mayCampaign(node: Eligibility): boolean {
  return node.hasVote && !node.isDamaged && !node.isStranger && !node.isStalled;
}

/**
 * True for a voter, and for a node that an uncommitted change removes (`before` is the configuration that the change
 * replaces). Such a node may have to campaign, because it may be the only one that holds the change (Ongaro 2014,
 * section 4.2.2).
 */
export function hasVote(self: NodeId, now: Configuration, before: Configuration | undefined): boolean {
  return isVoter(now, self) || (before !== undefined && isVoter(before, self));
}

/** E4: true if a tick comes so late that this process must have been paused. */
export function wasPaused(timing: ElectionTiming, times: { readonly nowMs: number; readonly dueMs: number }): boolean {
  return times.nowMs - times.dueMs > timing.electionMs / 2;
}

/**
 * E4: a leader that was paused counts its peers as heard at this time or later. That leaves them two heartbeats to
 * answer.
 */
export function heardAfterPauseMs(timing: ElectionTiming, nowMs: number): number {
  return nowMs - timing.electionMs + timing.heartbeatMs * 2;
}

/** True if `heardMs` is less than an election timeout ago. Use negative infinity for "never heard". */
export function isRecent(timing: ElectionTiming, times: { readonly heardMs: number; readonly nowMs: number }): boolean {
  return times.nowMs - times.heardMs < timing.electionMs;
}

/**
 * E2: true if the leader `self` has heard a quorum within the last election timeout. It counts itself. `lastHeardMs`
 * returns undefined for a node that was never heard. `isQuorum` decides whether the nodes for which its argument
 * returns true are a quorum.
 */
export function isQuorumConnected(
  timing: ElectionTiming,
  view: {
    readonly self: NodeId;
    readonly nowMs: number;
    readonly lastHeardMs: (id: NodeId) => number | undefined;
    readonly isQuorum: (has: (id: NodeId) => boolean) => boolean;
  },
): boolean {
  const { self, nowMs, lastHeardMs, isQuorum } = view;
  return isQuorum(
    (id) => id === self || isRecent(timing, { heardMs: lastHeardMs(id) ?? Number.NEGATIVE_INFINITY, nowMs }),
  );
}

/** What a node knows about the leader when another node asks for its vote. */
export interface LeaderView {
  readonly isLeader: boolean;
  /** A leader is known, and the connection to it has not broken since it was heard. */
  readonly knowsLeader: boolean;
}

/** Remembers when a leader was last heard, and refuses votes while that leader may still be alive (E3). */
export class LeaderMonitor {
  readonly #timing: ElectionTiming;
  #heardMs: number;

  /**
   * With leases on, a node that has just started behaves as if it had heard a leader now: before the restart it may
   * have confirmed a lease that has not ended yet.
   */
  constructor(timing: ElectionTiming, nowMs: number) {
    this.#timing = timing;
    this.#heardMs = timing.leaseMs > 0 ? nowMs : Number.NEGATIVE_INFINITY;
  }

  /** A leader of the current or received a newer term. */
  hear(nowMs: number): void {
    this.#heardMs = nowMs;
  }

  /** E3: must a request for a vote or a pre-vote be refused, whatever log the candidate has? */
  forbidsVote(nowMs: number, view: LeaderView): boolean {
    return view.isLeader || ((view.knowsLeader || this.#leasesOn) && this.#heardRecently(nowMs));
  }

  /**
   * True if a broken connection to the leader may start an election early. A lease outlives the connection, so with
   * leases on it may not.
   */
  get mayCampaignEarly(): boolean {
    return !this.#leasesOn;
  }

  get #leasesOn(): boolean {
    return this.#timing.leaseMs > 0;
  }

  #heardRecently(nowMs: number): boolean {
    return isRecent(this.#timing, { heardMs: this.#heardMs, nowMs });
  }
}
