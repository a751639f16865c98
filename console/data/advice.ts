/** Cluster problems and their remedies, computed by the same rules as `althing status`. */

import type { Advice } from "../../src/client/health/diagnose-cluster.ts";
import { diagnoseCluster, lacksQuorum } from "../../src/client/health/diagnose-cluster.ts";
import type { MemberReport } from "../../src/client/health/member-report.ts";
import { replicationAdvice } from "../../src/client/health/replication-advice.ts";
import { tlsAdvice } from "../../src/client/health/tls-advice.ts";
import type { ReplicationReport } from "../../src/node/replication/replication-report.ts";
import type { ClusterView, NodeView } from "./cluster.ts";

export function adviceFor({ nodes, latest }: ClusterView, replication?: ReplicationReport): readonly Advice[] {
  if (latest === undefined) return [];
  const run = (words: string): string => `${latest.invocation} ${words}`;
  const ofTls = nodes.flatMap(({ member, report }) =>
    report?.tls === undefined ? [] : tlsAdvice(member.name, report.tls, { nowMs: Date.now(), command: run }),
  );
  const reports = nodes.map(reportOf);
  const ofData = replication === undefined || lacksQuorum(reports) ? [] : replicationAdvice(replication, run);
  return [...diagnoseCluster(reports, { local: run, remote: run }, replication), ...ofData, ...ofTls];
}

function reportOf({ member, report, isUp }: NodeView): MemberReport {
  const { header, leader, ...status } = report?.status ?? { header: undefined, leader: "0" };
  return {
    member: { ...member, id: BigInt(member.id) },
    status:
      !isUp || report === undefined
        ? undefined
        : {
            ...report.status,
            ...status,
            leader: BigInt(leader),
            header:
              header === undefined
                ? undefined
                : { ...header, clusterId: BigInt(header.clusterId), memberId: BigInt(header.memberId) },
          },
    unreachableReason: isUp ? undefined : "no response to this browser",
  };
}
