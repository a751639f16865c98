/**
 * What the rows of the log say about one transaction. Pure.
 * Source  Mohan, Lindsay & Obermarck 1986, section 3 (presumed abort).
 *
 * tm/no-guess. (I6) Abort is presumed only where a commit decision would be in the log: the epoch is sealed, so no
 *     decision can be added; it was sealed in this log, not cut off by a restore; and the sequence number is not below
 *     the horizon, up to which rows were collected.
 */
import type {
  Basis,
  Decision,
  DecisionRecord,
  EpochRecord,
  HeuristicRecord,
  Resolution,
  Verdict,
} from "./log/records.ts";

/**
 * - `committed`: its changes are applied, or will be.
 * - `aborted`: it has changed nothing, and never will. That includes a read-only transaction whose manager has died.
 * - `pending`: its manager has not recorded an outcome, and may still decide. Ask again.
 * - `heuristic`: a resource has ended its branch against the decision.
 * - `forgotten`: it is older than the retention. `unknown`: the log cannot tell, for example after a restore.
 */
export type Outcome = "committed" | "aborted" | "pending" | "heuristic" | "forgotten" | "unknown";

/** The rows about one transaction, from one snapshot. */
export interface Facts {
  readonly sequence: number;
  /** The id belongs to another log. */
  readonly isForeign: boolean;
  /** A row exists, but is invalid. */
  readonly isCorrupt: boolean;
  /** This epoch or a later one was deleted by the retention. */
  readonly isCollected: boolean;
  readonly hasSession: boolean;
  readonly isSealed: boolean;
  readonly epoch: EpochRecord | undefined;
  readonly decision: DecisionRecord | undefined;
  readonly ended: Decision | undefined;
  readonly resolution: Resolution | undefined;
  readonly heuristic: HeuristicRecord | undefined;
}

export interface Judgment {
  readonly verdict: Verdict;
  readonly basis: Basis;
}

export function judge(facts: Facts): Judgment {
  const { epoch } = facts;
  if (facts.isForeign) return { verdict: "unknown", basis: "foreign" };
  if (facts.decision !== undefined) return { verdict: "commit", basis: "decided" };
  if (facts.ended !== undefined) return { verdict: facts.ended, basis: "ended" };
  if (facts.resolution !== undefined) return { verdict: facts.resolution.decision, basis: "resolved" };
  if (facts.isCorrupt) return { verdict: "unknown", basis: "corrupt" };
  if (epoch === undefined) return { verdict: "unknown", basis: facts.isCollected ? "forgotten" : "restored" };
  if (facts.sequence < epoch.horizon) return { verdict: "unknown", basis: "forgotten" };
  if (facts.hasSession) return { verdict: "wait", basis: "undecided" };
  if (!facts.isSealed) return { verdict: "unknown", basis: "restored" };
  return { verdict: "abort", basis: "presumed" };
}

/** A presumed abort holds for prepared branches. The transaction may instead have committed in one phase. */
export function outcomeOf(facts: Facts): Outcome {
  const { verdict, basis } = judge(facts);
  if (facts.heuristic !== undefined) return "heuristic";
  if (basis === "presumed" && facts.epoch?.resources.some(({ onePhase }) => onePhase) === true) return "unknown";
  if (verdict === "unknown") return basis === "forgotten" ? "forgotten" : "unknown";
  return ({ commit: "committed", abort: "aborted", wait: "pending" } as const)[verdict];
}

/** One sentence for an operator. */
export const basisTexts: Readonly<Record<Basis, string>> = {
  decided: "The decision is commit, and not every branch has confirmed it",
  ended: "Its outcome is recorded",
  resolved: "An operator has decided it",
  presumed: "Its manager has ended without a decision, so its prepared branches are rolled back",
  undecided: "Its manager has recorded no outcome, and its epoch is still open",
  forgotten: "It is older than the retention of the log, so its decision may have been deleted",
  restored: "The log was restored from a backup that may lack its decision",
  corrupt: "One of its rows in the log is corrupt",
  foreign: "It belongs to another cluster or namespace",
};

/** The four heuristic outcomes of XA. */
export type HeuristicKind = "commit" | "rollback" | "mixed" | "hazard";

export function heuristicKind({ branches, complete }: HeuristicRecord): HeuristicKind {
  const states = new Set(branches.map(({ state }) => state));
  if (states.has("mixed") || (states.has("committed") && states.has("rolled-back"))) return "mixed";
  if (states.has("unknown") || !complete) return "hazard";
  return states.has("committed") ? "commit" : "rollback";
}
