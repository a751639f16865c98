/**
 * The outcome of a transaction that this process does not coordinate.
 *
 * tm/ask-witnesses. (I6) A sealed epoch without a decision does not prove an abort: a one-phase commit logs nothing
 *     before it is applied. Every resource in which that could have happened is asked to roll the branch back. It
 *     reports the witness of the commit, or makes a late commit impossible. If one cannot be asked, the outcome is
 *     unknown.
 */
import { retryIdempotent } from "../database/retry-idempotent.ts";
import { recordEnds } from "./log/branch-ends.ts";
import type { LogTransaction } from "./log/log-rows.ts";
import type { ResourceRecord } from "./log/records.ts";
import { type ManagedResource, ownerAmong } from "./managed-resource.ts";
import type { ManagerContext } from "./manager-settings.ts";
import type { BranchState } from "./resource.ts";
import { judge, type Outcome, outcomeOf } from "./verdict.ts";
import { formatXid } from "./xid.ts";

export async function inquire(
  context: ManagerContext,
  resources: readonly ManagedResource[],
  txId: string,
): Promise<Outcome> {
  const { rows } = context;
  const facts = await rows.facts(rows.db, txId);
  if (outcomeOf(facts) !== "unknown" || judge(facts).basis !== "presumed") return outcomeOf(facts);
  const ask = async ({ id, name, onePhase }: ResourceRecord, branch: number): Promise<BranchState | undefined> => {
    if (!onePhase) return "rolled-back";
    const managed = ownerAmong(resources, id, name);
    if (managed === undefined) return undefined;
    const state = await managed.finish("rollback", formatXid(txId, branch)).catch((error: unknown) => {
      managed.failed("rollback", error);
      return undefined;
    });
    if (state === undefined || state === "rolled-back" || state === "committed-one-phase") return state;
    const branches = [{ branch, resource: managed.name, state }];
    await recordEnds(context, { txId, decision: "abort", branches, complete: false });
    return state;
  };
  const states = await Promise.all(facts.epoch?.resources.map(ask) ?? []);
  const isAborted = states.every((state) => state === "rolled-back");
  const decision = states.includes("committed-one-phase") ? "commit" : isAborted ? "abort" : undefined;
  // tm/horizon-first: the witnesses count only if they cannot have been pruned meanwhile
  const conclude = async (tx: LogTransaction): Promise<Outcome> => {
    const current = await rows.facts(tx, txId);
    if (decision === undefined || judge(current).basis !== "presumed") return outcomeOf(current);
    rows.put(tx, ["ended", txId], decision);
    return outcomeOf({ ...current, ended: decision });
  };
  return await retryIdempotent(() => rows.db.transaction(conclude));
}
