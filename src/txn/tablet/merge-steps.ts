/**
 * Chooses the next step of a merge of two neighbouring tablets, from what both have stored. It is stateless: the
 * leader of the left tablet reads both states, takes the step, and reads them again. So a crash between two steps loses
 * nothing.
 * Leaves  why each step is safe to `tablet-merge.ts`; whether the merge should proceed, and for how long, to the
 *         caller.
 * Source  the coordinator of two-phase commit, whose whole state is one record: Mohan, Lindsay & Obermarck 1986,
 *         section 2.
 *
 * - The reports may be stale. Steps are idempotent, and an obsolete step is rejected.
 * - `at` is taken from the oracle after both reports. So when the left tablet has all parts, `at` is above every
 *   timestamp at which the right one was read.
 * - A declaration in the directory is decided once. While the left tablet's epoch is the declared one, nothing is
 *   decided.
 * - The declaration may be stale too. If the left tablet is in a merge with another neighbour, `right` says nothing
 *   about that merge, and a step based on it could end the merge while that neighbour is still sealed.
 *
 * What the caller does (`node/tablets/merge-driver.ts`), until the step is `ended`:
 *
 * - It queries both tablets with `{ type: "merge" }`, and takes `at` after that. Any replica may respond, but a leader
 *   is more current: a partitioned replica would delay the merge indefinitely.
 * - `to-left`, `to-right`: it proposes the command, and starts over whatever the outcome is. The results `too-large`
 *   and `horizon` mean that the next steps will abort the merge.
 * - `transfer`: it reads the right tablet's `content` from `offset` on and proposes it to the left one as a
 *   `merge-part`. If a replica returns no bytes, it has not applied the seal yet, and another one is queried.
 * - The right tablet serves nothing while the merge is undecided. So after a second or two without a step, the caller
 *   sets `shouldProceed` to false.
 * - Only after `ended` does it remove the declaration and raise the left tablet's epoch in the directory, merged or
 *   not.
 *   Only then may replicas of a merged right tablet be deleted, because no node will send them log entries any more.
 */
import type { GroupId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { TxnLimits } from "../txn-limits.ts";
import type { LeftMerge } from "./merge-records.ts";
import type { LeftMergeCommand, MergeId, RightMergeCommand } from "./tablet-command.ts";
import type { MergeReport } from "./tablet-machine.ts";

export interface MergeContext {
  /** From the directory: the left tablet's epoch when the merge was declared, and its neighbour. */
  readonly declared: { readonly epoch: number; readonly right: GroupId };
  readonly left: MergeReport;
  readonly right: MergeReport;
  /** False: abort the merge if it is still undecided. */
  readonly shouldProceed: boolean;
  readonly at: Timestamp;
  readonly limits: Pick<TxnLimits, "mergeBytesMax">;
}

export type MergeStep =
  | { readonly type: "to-left"; readonly command: LeftMergeCommand }
  | { readonly type: "to-right"; readonly command: RightMergeCommand }
  /** Read the right tablet's `content` from `offset` on, and propose it to the left one as a `merge-part`. */
  | { readonly type: "transfer"; readonly merge: MergeId; readonly offset: number }
  /** The report of the left tablet is older than the declaration, or is about a later merge: read both again. */
  | { readonly type: "wait" }
  /** Both tablets have the outcome. Remove the declaration and raise the left tablet's epoch in the directory. */
  | { readonly type: "ended"; readonly isMerged: boolean };

export function nextMergeStep(context: MergeContext): MergeStep {
  const { declared, left, right, shouldProceed, at } = context;
  const own = left.left;
  if (left.epoch < declared.epoch) return { type: "wait" };
  if (own !== undefined && (own.type === "open" || !own.isNotified)) {
    if (own.right !== declared.right) return { type: "wait" };
    return own.type === "open" ? undecided(own, context) : decided(own, right);
  }
  if (left.epoch > declared.epoch) return { type: "ended", isMerged: own?.type === "committed" };
  if (!shouldProceed) return abortMerge(at, context);
  const epoch = declared.epoch + 1;
  const { horizon } = right;
  return { type: "to-left", command: { type: "open-merge", merge: at, right: declared.right, epoch, horizon } };
}

function undecided(
  { merge, received }: Extract<LeftMerge, { readonly type: "open" }>,
  report: MergeContext,
): MergeStep {
  const { left, right, shouldProceed, at, limits } = report;
  const { type, merge: sealedFor, endedUpTo } = right.right;
  const isSealed = type === "sealed" && sealedFor === merge;
  const canBeSealed = type === "open" && endedUpTo < merge;
  const from = left.range.to;
  if (!shouldProceed || from === undefined || !(isSealed || canBeSealed)) return abortMerge(merge, report);
  if (canBeSealed) {
    const { horizon } = left;
    const { mergeBytesMax: bytesMax } = limits;
    return { type: "to-right", command: { type: "seal", merge, from, horizon, bytesMax } };
  }
  if (received < right.contentBytes) return { type: "transfer", merge, offset: received };
  return { type: "to-left", command: { type: "commit-merge", merge, read: at } };
}

function abortMerge(merge: MergeId, { declared: { right, epoch } }: MergeContext): MergeStep {
  return { type: "to-left", command: { type: "abort-merge", merge, right, epoch: epoch + 1 } };
}

/** The right tablet is notified first. Only then may the left one forget the merge. */
function decided({ type, merge }: LeftMerge, { right }: MergeReport): MergeStep {
  const isSealed = right.type === "sealed" && right.merge === merge;
  const isNotified = type === "committed" ? right.type === "retired" : !isSealed && right.endedUpTo >= merge;
  if (isNotified) return { type: "to-left", command: { type: "end-merge", merge } };
  return { type: "to-right", command: { type: type === "committed" ? "retire" : "unseal", merge } };
}
