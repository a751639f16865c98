/** What `DecisionLog` returns and accepts. All of it is plain JSON data. */
import type { HeuristicKind, Outcome } from "../verdict.ts";
import type { Basis, EndState, HeuristicRecord, Resolution, ResourceRecord, ResourceScan, Verdict } from "./records.ts";

/** A branch that the log knows about. */
export interface BranchView {
  readonly xid: string;
  readonly resource: string;
  /** `prepared`: it is not known to have ended. */
  readonly state: EndState | "prepared";
  readonly error?: string | undefined;
}

/** A transaction that is not finished, or that needs an operator. */
export interface InDoubtTransaction {
  readonly txId: string;
  /**
   * - `committing`, `aborting`: it is decided, and a branch has not confirmed it. Managers retry.
   * - `undecided`: a branch is prepared, and its manager may still decide.
   * - `orphaned`: a branch is prepared, and the log lacks the decision. It needs `resolve`.
   * - `heuristic`: it needs a repair, and `forget`.
   */
  readonly state: "committing" | "aborting" | "undecided" | "orphaned" | "heuristic";
  /** Milliseconds since 1970, on the clock of a manager or resource. */
  readonly sinceMs: number;
  readonly branches: readonly BranchView[];
}

/** Everything that the log knows about a transaction. */
export interface Explanation {
  readonly txId: string;
  readonly outcome: Outcome;
  /** What a prepared branch must do: the response to a participant's inquiry. */
  readonly verdict: Verdict;
  readonly basis: Basis;
  /** The basis as a sentence, without a period. */
  readonly why: string;
  /** The name of the manager that ran it. */
  readonly manager: string | undefined;
  /** Undefined: nothing remains to be done. */
  readonly inDoubt: InDoubtTransaction | undefined;
  readonly heuristic: (HeuristicRecord & { readonly kind: HeuristicKind }) | undefined;
  readonly resolution: Resolution | undefined;
}

/** A manager whose epoch is open. */
export interface ManagerView {
  readonly epoch: string;
  readonly name: string;
  readonly openedAtMs: number;
  /** Its wall-clock time at its last heartbeat. */
  readonly lastSeenAtMs: number;
  readonly resources: readonly ResourceRecord[];
  /** False: its heartbeats have stopped, and no other manager has taken over. It may have left branches prepared. */
  readonly isLive: boolean;
}

/** The responses to a request for a scan. Empty: no manager is live. */
export type ScanReport = readonly {
  readonly epoch: string;
  readonly manager: string;
  readonly resources: readonly ResourceScan[];
}[];

/** Who resolves a transaction, and why. Both are stored with the decision. */
export interface ResolveOptions {
  readonly operator: string;
  readonly reason: string;
}

/** The options of `forget`. */
export interface ForgetOptions {
  /** Also gives up the unconfirmed branches of a transaction, because their resource is gone permanently. */
  readonly force?: boolean | undefined;
}
