/**
 * The roles of a replica. Each holds the data that only this role has, so nothing of a leadership remains after it.
 * Source  Ongaro & Ousterhout 2014, figure 2 (volatile state) and figure 4 (roles); pre-candidates, Ongaro 2014,
 *         section 9.6.
 *
 * A learner is a follower without a vote; the configuration says whether a node has one.
 */
import type { LogIndex, NodeId } from "../../base/ids.ts";
import type { Progress } from "./progress.ts";
import type { ReadQueue } from "./read-queue.ts";

export interface Follower {
  readonly type: "follower";
  readonly leader: NodeId | undefined;
  deadlineMs: number;
}

/** Runs a pre-vote: asks the voters whether they would vote for it, which changes no state. */
export interface PreCandidate {
  readonly type: "pre-candidate";
  readonly votes: Map<NodeId, boolean>;
  readonly deadlineMs: number;
}

export interface Candidate {
  readonly type: "candidate";
  readonly votes: Map<NodeId, boolean>;
  readonly deadlineMs: number;
}

/** The state of `rest.ts`. */
interface LeaderRest {
  /** The time of the latest entry, or broken connection. */
  workedMs: number;
  /** The round of the latest periodic heartbeat. */
  round: number;
  /** The time until which the latest rest lasts or has lasted, and by how much its interval exceeds the usual one. */
  untilMs: number;
  addedMs: number;
}

export interface Leader {
  readonly type: "leader";
  readonly progress: Map<NodeId, Progress>;
  readonly reads: ReadQueue;
  /** The index of the empty entry with which the leader began its term. */
  readonly readyIndex: LogIndex;
  heartbeatDueMs: number;
  readonly rest: LeaderRest;
  /** When to send the newest commit index to followers without waiting clients, unless an append carries it first. */
  commitDueMs: number;
  /** When to send the round to all followers, because the selected ones have not confirmed a read. */
  requestAllMs: number;
  /** `lazy-followers.ts`: the last entry that all may get; the batch after it; when a pending commit releases it. */
  releasedIndex: number;
  batchDueMs: number;
  batchBytes: number;
  hedgeDueMs: number;
  transfer: { readonly to: NodeId; readonly deadlineMs: number } | undefined;
  /** The leader asked another node to campaign. The request may arrive late, so this term has no more leases. */
  campaignRequested: boolean;
  uncommittedBytes: number;
}

export type RoleState = Follower | PreCandidate | Candidate | Leader;
