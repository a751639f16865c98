/** What `LogInspector` returns, and the JSON API sends. Ages compare the node's clock with that of a manager. */
import type { HeuristicKind, Outcome } from "../verdict.ts";
import type { BranchView, InDoubtTransaction } from "./log-views.ts";
import type { Basis, Resolution, Verdict } from "./records.ts";

export type InDoubtState = InDoubtTransaction["state"];

export interface BranchReport {
  readonly xid: string;
  readonly resource: string;
  readonly state: BranchView["state"];
  readonly error: string | null;
}

export interface InDoubtReport {
  readonly namespace: string;
  readonly transaction: string;
  readonly state: InDoubtState;
  readonly ageMs: number;
  /** The first few of `branchCount`. */
  readonly branches: readonly BranchReport[];
  readonly branchCount: number;
}

export interface ManagerReport {
  readonly epoch: string;
  readonly name: string;
  readonly isLive: boolean;
  /** The time since its last heartbeat. */
  readonly silentMs: number;
  readonly resources: readonly string[];
}

/** The log of one namespace. */
export interface LogReport {
  readonly namespace: string;
  readonly counts: Readonly<Record<InDoubtState, number>>;
  /** The age of the oldest transaction in doubt. Heuristic outcomes hold no locks, and do not count. */
  readonly oldestMs: number;
  /** The log has more transactions in doubt than `counts` says. */
  readonly isTruncated: boolean;
  readonly liveManagers: number;
  /** They have stopped without closing, and no other manager has taken over. */
  readonly deadManagers: number;
  /** The first few, dead ones first. */
  readonly managers: readonly ManagerReport[];
  /** The first few resources whose last scan has failed. */
  readonly unreachable: readonly { readonly resource: string; readonly error: string; readonly ageMs: number }[];
  /** Why the log cannot be read. The other fields are then empty. */
  readonly error: string | null;
}

export interface Survey {
  readonly logs: readonly LogReport[];
  /** Oldest first. */
  readonly transactions: readonly InDoubtReport[];
  /** There are more logs or transactions. */
  readonly isTruncated: boolean;
}

export interface TransactionReport {
  readonly namespace: string;
  readonly transaction: string;
  readonly outcome: Outcome;
  readonly verdict: Verdict;
  readonly basis: Basis;
  readonly why: string;
  /** Null: the log knows of no unfinished branch. */
  readonly state: InDoubtState | null;
  readonly ageMs: number | null;
  /** The manager that ran it. */
  readonly manager: { readonly name: string; readonly isLive: boolean } | null;
  readonly branches: readonly BranchReport[];
  /** The resources of prepared branches that no live manager has. */
  readonly unserved: readonly string[];
  readonly heuristic: HeuristicKind | null;
  readonly resolution: Resolution | null;
}

export interface ScanResult {
  /** The number of managers that have responded. */
  readonly managers: number;
  readonly resources: readonly {
    readonly resource: string;
    readonly kind: string;
    readonly branchCount: number;
    readonly foreignCount: number;
    readonly error: string | null;
  }[];
  readonly branches: readonly {
    readonly xid: string;
    readonly resource: string;
    readonly verdict: Verdict;
    readonly basis: Basis;
    readonly ageMs: number;
    readonly finished: boolean;
    readonly error: string | null;
  }[];
}

export const IN_DOUBT_MAX = 1_000;
