/**
 * Records how branches have ended, wherever one blind write by the coordinator does not suffice: a failed or heuristic
 * second phase, and recovery, in which each manager finishes only the branches of its own resources.
 *
 * tm/heuristic-kept. (I1) A branch that ends against the decision is recorded no later than the decision is deleted,
 *     and only `forget` deletes that record.
 */
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { ManagerContext } from "../manager-settings.ts";
import { type Facts, judge } from "../verdict.ts";
import type { LogTransaction } from "./log-rows.ts";
import type { BranchRecord, Decision, EndState, HeuristicRecord } from "./records.ts";

export interface BranchReport {
  readonly txId: string;
  readonly decision: Decision;
  /** Each with its state, or with the error of the last attempt. */
  readonly branches: readonly Omit<BranchRecord, "resourceId">[];
  /** Whether these are all branches of the transaction. */
  readonly complete: boolean;
}

export const contradicts = (decision: Decision, state: EndState | undefined): boolean =>
  state !== undefined && state !== (decision === "commit" ? "committed" : "rolled-back");

/** Ends the decision if no branch remains. Resolves with the heuristic outcome, if there is one. */
export async function recordEnds(context: ManagerContext, report: BranchReport): Promise<HeuristicRecord | undefined> {
  const { rows, clock, emit } = context;
  const { txId, decision } = report;
  let isNew = false;
  const record = async (tx: LogTransaction): Promise<HeuristicRecord | undefined> => {
    const facts = await rows.facts(tx, txId);
    if (judge(facts).basis === "forgotten") return facts.heuristic; // its witnesses may have been pruned
    const branches = merged(facts, report);
    if (facts.decision !== undefined) {
      if (branches.every(({ state }) => state !== undefined)) {
        tx.delete(rows.key("decision", txId));
        rows.put(tx, ["ended", txId], "commit");
      } else rows.put(tx, ["decision", txId], { ...facts.decision, branches });
    }
    if (!branches.some(({ state }) => contradicts(decision, state))) return facts.heuristic;
    const ended = branches.flatMap(({ branch, resource, state }) =>
      state === undefined ? [] : [{ branch, resource, state }],
    );
    const isWhole = facts.decision !== undefined || report.complete || facts.heuristic?.complete === true;
    const foundAtMs = facts.heuristic?.foundAtMs ?? clock.wallMs();
    const heuristic = { decision, foundAtMs, branches: ended, complete: isWhole && ended.length === branches.length };
    rows.put(tx, ["heuristic", txId], heuristic);
    isNew ||= facts.heuristic === undefined;
    return heuristic;
  };
  const heuristic = await retryIdempotent(() => rows.db.transaction(record));
  if (isNew && heuristic !== undefined) emit({ type: "heuristic", txId, heuristic });
  return heuristic;
}

/** Call after a prepared branch was rolled back by presumption. Its transaction cannot have committed in one phase. */
export async function recordAbort({ rows }: ManagerContext, txId: string): Promise<void> {
  const record = async (tx: LogTransaction): Promise<void> => {
    if (judge(await rows.facts(tx, txId)).basis === "presumed") rows.put(tx, ["ended", txId], "abort");
  };
  await retryIdempotent(() => rows.db.transaction(record));
}

/** The first state that is recorded for a branch stays. */
function merged(facts: Facts, report: BranchReport): BranchReport["branches"] {
  const known: BranchReport["branches"] = facts.decision?.branches ?? facts.heuristic?.branches ?? [];
  const branches = new Map(known.map((one) => [one.branch, one]));
  // After a restore, a missing witness may have been pruned by the old cluster
  const isRestored = !facts.hasSession && !facts.isSealed;
  for (const one of report.branches) {
    const before = branches.get(one.branch);
    if (before?.state !== undefined) continue;
    const isDoubtful = isRestored && report.decision === "commit" && one.state === "rolled-back";
    branches.set(one.branch, { ...one, ...before, state: isDoubtful ? "unknown" : one.state, error: one.error });
  }
  return [...branches.values()];
}
