/**
 * The events and effects of a tablet's leader (`tablet-leader.ts`). Types only.
 * Source  Bernstein & Goodman 1981, section 4 (the scheduler of a data manager: requests in, responses and log entries
 *         out).
 *
 * The leader is a passive state machine. Its driver (`tablet-server.ts` around a real group, `testing/` around
 * simulated logs) has these duties:
 *
 * - One leader for each term in which this replica leads. It is created once the replica has applied an entry of that
 *   term, with a timestamp that is taken from the oracle after that (tablet-leader/no-write-below-read). The old leader
 *   gets `stop`.
 * - Before a `read`, `scan`, `compute`, `validate` or `draw`: prove that this replica still leads. The proof begins
 *   after the request arrived, and the request is evaluated in the event-loop iteration in which the proof succeeds. A
 *   `watch` is only a hint, and needs no proof.
 * - `propose` commands immediately and in order, through one handle of the group. Their outcomes go to the leader that
 *   proposed them, stopped or not.
 * - Report applied entries as `applied`, before the `proposed` of the same entry. Entries that were evaluated in
 *   another term are omitted: the leader would mistake one for the outcome of its own entry of the same transaction.
 * - While `status().abandoned` is not 0, send a `resolve` without keys periodically. Once it is applied, every earlier
 *   entry of unknown outcome is settled.
 * - While the tablet has provisional runs, keep the leader and send it ticks.
 * - Pass transactions that block a request and have an `anchor` to recovery, and the edges of `lockWaits` to deadlock
 *   detection.
 */
import type { Suspicion } from "../recovery/recovery.ts";
import type { TabletRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import type { TabletCommand, TabletResult } from "./tablet-command.ts";
import type { VoteEvent } from "./voted-commits.ts";
import type { Blocker } from "./write-conflicts.ts";

export type LeaderEvent =
  /** `id`: chosen by the driver, increasing. */
  | { readonly type: "request"; readonly id: number; readonly request: TabletRequest; readonly nowMs: number }
  /** This replica has applied an entry. */
  | { readonly type: "applied"; readonly command: TabletCommand; readonly result: TabletResult }
  /** How a proposal of this leader ended. `committed` comes after `applied`. */
  | { readonly type: "proposed"; readonly id: number; readonly outcome: ProposalOutcome; readonly nowMs: number }
  | LocalOutcome
  | VoteEvent
  /** local-commit/early-release */
  | { readonly type: "release"; readonly transaction: TransactionId }
  /** Drives lock timeouts and watch expiry. */
  | { readonly type: "tick"; readonly nowMs: number }
  /** The response to this request is no longer needed. */
  | { readonly type: "cancel"; readonly id: number }
  /** `isSuspended` has become true. */
  | { readonly type: "suspend" }
  /** This replica no longer leads. */
  | { readonly type: "stop" };

/** How the proposal of a local transaction ended. There is an `applied` for a prepare, and none for a commit. */
export interface LocalOutcome {
  readonly type: "committed-locally" | "prepared-locally";
  readonly transaction: TransactionId;
  readonly sequence: number;
  readonly outcome: ProposalOutcome;
}

export type ProposalOutcome =
  | { readonly type: "committed"; readonly result: TabletResult }
  | { readonly type: "rejected"; readonly why: string }
  | { readonly type: "unknown" };

export type LeaderEffect =
  | { readonly type: "response"; readonly id: number; readonly response: TabletResponse }
  /** Propose the command to the group, immediately and in this order. */
  | {
      readonly type: "propose";
      readonly id: number;
      readonly command: Uint8Array;
      /** It adds no data, so it is also proposed when the disk is full. */
      readonly isUrgent: boolean;
    }
  /** A provisional run seems abandoned. Pass it to recovery. */
  | { readonly type: "suspect"; readonly suspicion: Suspicion }
  /** The request waits for these transactions. */
  | {
      readonly type: "blocked";
      readonly id: number;
      readonly transaction: TransactionId | undefined;
      readonly by: readonly Blocker[];
    };
