/** The problems of a cluster, each with a command that the user can run next. */

import type { NodeJson } from "../../api/node.ts";
import { type Advice, diagnoseCluster } from "../../client/health/diagnose-cluster.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { clusterHint, hint } from "../invocation.ts";

/** The most important problem first. */
export function diagnose(reports: readonly MemberReport[], replication?: ReplicationReport): readonly Advice[] {
  return diagnoseCluster(reports, { local: hint, remote: clusterHint }, replication);
}

/** One warning for each reason why nodes cannot confine jobs. `details` is in the order of `reports`. */
export function confinementAdvice(
  reports: readonly MemberReport[],
  details: readonly (NodeJson | undefined)[],
): readonly Advice[] {
  const byReason = Map.groupBy(reports, (_, i) => details[i]?.jobConfinement?.reason ?? "");
  byReason.delete("");
  return [...byReason].map(([reason, members]) => ({
    problem: `${members.map(({ member }) => member.name).join(", ")} cannot confine jobs, so only administrators may submit them: ${reason}`,
    next: hint("doctor"),
  }));
}
