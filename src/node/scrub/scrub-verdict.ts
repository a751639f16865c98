/**
 * Compares what the replicas of a tablet have computed at one position of its log.
 *
 * scrub/majority-decides. A replica is rebuilt only if more than half of the tablet's voters have equal digests, and
 *     it has another one or cannot be read. Without such a majority nothing is changed: every copy may have rows that
 *     the others have lost.
 */
import type { NodeId } from "../../base/ids.ts";
import type { CheckResult } from "../tablets/scrub-call.ts";

export interface Verdict {
  /** Every voter has a result. */
  readonly isComplete: boolean;
  /** The replicas to rebuild. */
  readonly outvoted: readonly NodeId[];
  /** Some replicas differ or are corrupt, and no majority agrees. */
  readonly isInconsistent: boolean;
}

export function verdictOf(voters: readonly NodeId[], results: ReadonlyMap<NodeId, CheckResult>): Verdict {
  const digests = new Map<NodeId, string | undefined>();
  for (const [node, result] of results) {
    if (result.type === "digest") digests.set(node, result.digest);
    if (result.type === "corrupt") digests.set(node, undefined);
  }
  const isComplete = voters.every((node) => digests.has(node));
  const distinct = new Set(digests.values());
  const votesFor = (digest: string): number => voters.filter((node) => digests.get(node) === digest).length;
  const agreed = [...distinct].find((digest) => digest !== undefined && 2 * votesFor(digest) > voters.length);
  // scrub/majority-decides
  if (agreed === undefined)
    return { isComplete, outvoted: [], isInconsistent: distinct.size > 1 || distinct.has(undefined) };
  const outvoted = [...digests].flatMap(([node, digest]) => (digest === agreed ? [] : [node]));
  return { isComplete, outvoted, isInconsistent: false };
}
