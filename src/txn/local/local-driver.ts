/**
 * What local transactions need of a tablet's server. Types only.
 * Source  Bernstein & Goodman 1981, section 4.
 */
import type { LeaderEvent, ProposalOutcome } from "../tablet/leader-events.ts";
import type { LocalProofs } from "../tablet/local-proofs.ts";
import type { TabletProposals } from "../tablet/tablet-proposals.ts";
import type { TransactionId } from "../tablet-protocol.ts";

/** The duties of the leader's driver (`leader-events.ts`) for local transactions. */
export interface LocalDriver {
  readonly proofs: LocalProofs;
  /** False: the replica has stopped leading, or has another leader object. */
  isCurrent(): boolean;
  /** False: requests have to queue. */
  isFree(): boolean;
  /** Counts a call, which keeps the leader alive. */
  noteUse(key: Uint8Array): void;
  /** Whether the transaction may take a lock now. */
  admits(transaction: TransactionId): boolean;
  /** Passes the event to the leader, and executes its effects. */
  step(event: LeaderEvent): void;
  /** Proposes immediately. `done` is called once, never synchronously. */
  submit(command: Uint8Array, isUrgent: boolean, done: (outcome: ProposalOutcome) => void): void;
  readonly deferred: Pick<TabletProposals, "defer" | "flush">;
  /** Rethrows the error, unless the replica is damaged and will be rebuilt. */
  contain(error: unknown): void;
}
