/** A member's report as a row of the table, and as JSON. */

import type { NodeJson } from "../../api/node.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { isRemoved, type MemberReport } from "../../client/health/member-report.ts";
import { showBytes, showTerm } from "../show.ts";
import type { Style } from "../style.ts";
import { type Cell, type Column, right, shrink } from "../table.ts";

export const statusColumns: readonly Column[] = [
  "ID",
  "NAME",
  "ROLE",
  shrink("ADDRESS"),
  "VERSION",
  "ENGINE",
  right("DATA SIZE"),
  right("ON DISK"),
  right("REVISION"),
  right("TERM"),
  right("APPLIED"),
  right("LAG"),
  shrink("HEALTH"),
];

/** The highest commit index; the lag of each member is counted from it. */
export function appliedBy(reports: readonly MemberReport[]): number {
  return Math.max(0, ...reports.filter(isMember).map(({ status }) => status?.raftIndex ?? 0));
}

function isMember({ status, isNonMember }: MemberReport): boolean {
  return isNonMember !== true && !isRemoved(status);
}

function roleOf({ member, status, isNonMember }: MemberReport): string {
  if (isRemoved(status)) return "removed";
  if (isNonMember === true) return "non-member";
  if (member.isDataOnly) return "data-only";
  if (member.isLearner) return member.isAcceptor ? "acceptor, no vote" : "learner";
  if (member.isAcceptor) return "acceptor";
  if (status === undefined) return "-";
  return status.leader === member.id ? "leader" : "follower";
}

/** etcd does not report an engine, and runs Raft. */
function engineOf({ status }: MemberReport): string {
  if (status === undefined) return "-";
  return status.consensus === "" ? "raft" : status.consensus;
}

/** The engine, with its quorums unless they are majorities. */
function engineCell(report: MemberReport): string {
  const quorums = report.status?.quorums ?? "";
  return quorums === "" ? engineOf(report) : `${engineOf(report)} ${quorums}`;
}

/** Only Althing reports its consensus engine. */
const isEtcd = ({ status }: MemberReport): boolean => status?.consensus === "";

function versionOf(report: MemberReport, details: NodeJson | undefined): string | undefined {
  return isEtcd(report) ? `etcd ${report.status?.version}` : details?.version;
}

/** The data on one member. Undefined if a part is unknown, because a partial sum would be misleading. */
function sizeOf(
  report: MemberReport,
  details: NodeJson | undefined,
): Readonly<Record<"totalBytes" | "kvBytes" | "keyspaceBytes" | "fileBytes", number>> | undefined {
  if (report.status === undefined || (details === undefined && !isEtcd(report))) return undefined;
  const { rowBytes: keyspaceBytes = 0, fileBytes = 0 } = details ?? {};
  const kvBytes = report.status.dbSizeInUse;
  return { totalBytes: kvBytes + keyspaceBytes + fileBytes, kvBytes, keyspaceBytes, fileBytes };
}

function healthOf({ status, unreachableReason, isNonMember }: MemberReport): string {
  if (status === undefined) return unreachableReason ?? "unreachable";
  if (isRemoved(status)) return `removed at index ${status.removedAsOf}`;
  if (isNonMember === true) return "not a member";
  if (status.leader === 0n) return "no leader";
  return status.errors.length > 0 ? status.errors.join("; ") : "ok";
}

export function reportRow(
  report: MemberReport,
  applied: number,
  style: Pick<Style, "ok" | "bad" | "accent">,
  details?: NodeJson,
): readonly Cell[] {
  const { member, status } = report;
  const role = roleOf(report);
  const health = healthOf(report);
  const size = sizeOf(report, details);
  return [
    formatMemberId(member.id),
    member.name === "" ? "-" : member.name,
    role === "leader" ? { text: role, paint: style.accent } : role,
    member.clientUrls[0]?.replace(/^https?:\/\//, "") ?? "-",
    versionOf(report, details) ?? "-",
    engineCell(report),
    size === undefined ? "-" : showBytes(size.totalBytes),
    details?.diskBytes === undefined ? "-" : showBytes(details.diskBytes),
    status === undefined ? "-" : String(status.header?.revision ?? 0),
    status === undefined ? "-" : showTerm(status.raftTerm, engineOf(report)),
    status === undefined ? "-" : String(status.raftAppliedIndex),
    status === undefined || !isMember(report) ? "-" : String(Math.max(0, applied - status.raftAppliedIndex)),
    { text: health, paint: health === "ok" ? style.ok : style.bad },
  ];
}

export function reportJson(
  report: MemberReport,
  applied: number,
  details?: NodeJson,
): Readonly<Record<string, unknown>> {
  const { member, status } = report;
  return {
    id: formatMemberId(member.id),
    name: member.name,
    role: roleOf(report),
    clientUrls: member.clientUrls,
    health: healthOf(report),
    ...(status === undefined
      ? {}
      : {
          version: versionOf(report, details),
          ...details?.build,
          clusterVersion: details?.clusterVersion,
          consensus: engineOf(report),
          ...(status.quorums === "" ? {} : { quorums: status.quorums }),
          size: sizeOf(report, details),
          diskBytes: details?.diskBytes,
          tls: details?.tls,
          ...(details?.jobConfinement === undefined ? {} : { jobConfinement: details.jobConfinement.type }),
          revision: status.header?.revision ?? 0,
          term: status.raftTerm,
          appliedIndex: status.raftAppliedIndex,
          ...(isMember(report) ? { lag: Math.max(0, applied - status.raftAppliedIndex) } : {}),
          ...(isRemoved(status) ? { removedAsOf: status.removedAsOf } : {}),
        }),
  };
}
