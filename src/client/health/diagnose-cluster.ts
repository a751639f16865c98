/**
 * Derives a cluster's problems, each with a remedy, from its members' reports. Both `althing status` and the console
 * use it, so it must not depend on Node.js.
 */
import { nodeId } from "../../base/ids.ts";
import { namedVoters } from "../../consensus/quorum/quorum-spec.ts";
import { quorumSystem } from "../../consensus/quorum/quorum-system.ts";
import { parseQuorums } from "../../consensus/quorum/spec-text.ts";
import type { MemberErrorCode } from "../../coordination/maintenance-service.ts";
import type { StatusResponse } from "../../coordination/messages.ts";
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { formatMemberId } from "../etcd/format-id.ts";
import { isAboutTls } from "../socket-error.ts";
import { isRemoved, type MemberReport } from "./member-report.ts";
import { ADD, unreachableRemedy } from "./unreachable-remedy.ts";

/** How many entries a healthy follower may lag behind during writes. */
const LAG_MAX = 5_000;

const TLS_REMEDY = "it is running: check its certificate files and ca.crt, and those of this client";
const CREDENTIALS_REMEDY =
  "it is running: use credentials that every node accepts; an admin.token is valid on one node";

const BOOTSTRAP_REMEDY =
  "for a new cluster, start every node of --initial-cluster, and check that they can reach each other's peer ports; if the cluster exists, restart the waiting node with --join";

export interface Advice {
  readonly problem: string;
  readonly next: string;
}

export interface Commands {
  /** Formats a local command. */
  readonly local: (args: string) => string;
  /** Formats a command that connects to the cluster being checked. */
  readonly remote: (args: string) => string;
}

function reachabilityOf(reports: readonly MemberReport[]) {
  const members = reports.filter((report) => report.isNonMember !== true && !isRemoved(report.status));
  const reachable = members.flatMap((report) =>
    report.status === undefined ? [] : [{ ...report, status: report.status }],
  );
  const voters = members.filter((report) => !report.member.isLearner);
  const shortfall = quorumShortfall(
    voters,
    reachable.find(({ status }) => status.leader !== 0n)?.status ?? reachable[0]?.status,
  );
  return { members, reachable, voters, shortfall };
}

/** For a member that has responded, but rejects this client. It must not be started or removed. */
function rejectionRemedy(reason: string): string | undefined {
  if (isAboutTls(reason)) return TLS_REMEDY;
  return reason.startsWith("Cannot authenticate") ? CREDENTIALS_REMEDY : undefined;
}

/** Without a quorum no member can be added, drained or removed. */
export const lacksQuorum = (reports: readonly MemberReport[]): boolean =>
  reachabilityOf(reports).shortfall !== undefined;

/** Returns the problems, most severe first. */
export function diagnoseCluster(
  reports: readonly MemberReport[],
  commands: Commands,
  replication?: ReplicationReport,
): readonly Advice[] {
  const { local: hint, remote: command } = commands;
  const advice: Advice[] = [];
  const { members, reachable, voters, shortfall } = reachabilityOf(reports);
  const votersUp = voters.filter((report) => report.status !== undefined).length;
  const leaderless = !reachable.some(({ status }) => status.leader !== 0n);
  if (shortfall !== undefined) {
    const counted = `${votersUp} of ${voters.length} voters are reachable, ${shortfall}`;
    // A recovery of a cluster that only this client cannot reach would leave two clusters that accept writes.
    const led = reachable.find(({ status }) => status.leader !== 0n && !status.errorCodes.includes("no-majority"));
    if (led !== undefined) {
      advice.push({
        problem: `${counted}; but ${nameOf(led.member)} has a leader, so the cluster may be working`,
        next: "check that this client can reach the public addresses of the others, and trusts their certificates",
      });
    } else if (
      reachable.length > 0 &&
      reachable.every(({ status }) => status.errorCodes.includes("bootstrap-pending"))
    ) {
      // Such a node lists its initial members, which a working cluster may have replaced.
      advice.push({ problem: `${counted}; but no reachable node has joined a cluster`, next: BOOTSTRAP_REMEDY });
    } else {
      advice.push({
        problem: `${counted}: writes are unavailable`,
        next: `start the unreachable nodes; if their disks are permanently lost, run ${hint("recover DIR")} on a surviving node`,
      });
    }
  } else if (leaderless) {
    advice.push({
      problem: "the cluster has no leader",
      next: `run ${command("status")} again in a second; then check the nodes' logs`,
    });
  }
  const canRemove = shortfall === undefined && !leaderless;
  for (const { member, status, unreachableReason } of members) {
    const name = nameOf(member);
    if (status === undefined) {
      const remedy = canRemove ? unreachableRemedy(member.id, replication, command) : "start it";
      const reason = unreachableReason ?? "";
      advice.push({ problem: `${name} is unreachable: ${reason}`, next: rejectionRemedy(reason) ?? remedy });
    }
    for (const [i, error] of (status?.errors ?? []).entries()) {
      const text = error.trim(); // etcd's alarm text ends in a space
      const code = status?.errorCodes[i] ?? etcdErrorCode(text);
      if (code === "no-leader" && leaderless) continue; // reported once for all members
      if (code === "no-majority" && shortfall !== undefined) continue; // also reported once
      advice.push({
        problem: `${name} reports ${text}`,
        next: remedyFor(
          code,
          status?.consensus === "" ? command(`member remove ${formatMemberId(member.id)}`) : undefined,
        ),
      });
    }
  }
  const applied = Math.max(0, ...reachable.map(({ status }) => status.raftIndex));
  for (const { member, status } of reachable) {
    const lag = applied - status.raftAppliedIndex;
    if (lag > LAG_MAX)
      advice.push({
        problem: `${nameOf(member)} is ${lag} entries behind`,
        next: `${hint("doctor")} on its machine`,
      });
  }
  const [own] = members.flatMap(({ status }) => status?.header?.clusterId ?? []);
  for (const { member, status, isNonMember } of reports) {
    if (isRemoved(status)) {
      advice.push({
        problem: `${nameOf(member)} was removed from the cluster (at index ${status?.removedAsOf}) and still runs`,
        // Not `command`: its endpoints may name this node.
        next: `stop it and delete its data directory; to replace it, send ${hint(ADD)} to a current member`,
      });
    } else if (isNonMember === true) {
      const address = member.clientUrls[0] ?? formatMemberId(member.id);
      const isForeign = own !== undefined && status?.header?.clusterId !== own;
      advice.push({
        problem: `${address} responds, but is not a member of this cluster`,
        next: isForeign
          ? "check --endpoints: that node belongs to another cluster"
          : "stop that node if it was removed",
      });
    }
  }
  return advice;
}

/** A removed node often does not know its own name. */
function nameOf({ id, name, clientUrls }: MemberReport["member"]): string {
  if (name !== "") return name;
  const [url] = clientUrls;
  return url === undefined
    ? `member ${formatMemberId(id)}`
    : `member ${formatMemberId(id)} at ${url.replace(/^https?:\/\//, "")}`;
}

/** Explains why the reachable voters are not a quorum. Returns undefined if they are one. */
function quorumShortfall(voters: readonly MemberReport[], known: StatusResponse | undefined): string | undefined {
  const up = voters.filter((report) => report.status !== undefined).map((report) => Number(report.member.id));
  const quorums = known?.quorums ?? "";
  if (quorums === "") {
    const majority = Math.floor(voters.length / 2) + 1;
    return up.length < majority ? `${majority} are required` : undefined;
  }
  const spec = parseQuorums(quorums);
  const ids = voters.map((report) => nodeId(Number(report.member.id)));
  const verdict = quorumSystem(spec, ids, namedVoters(spec));
  if (verdict.type === "rejected") return undefined; // the members changed between two responses
  const { system } = verdict;
  const mask = system.voters.reduce((all, id, i) => (up.includes(id) ? all | (1 << i) : all), 0);
  return system.isPhase2(mask) ? undefined : `which is not a phase-2 quorum of ${quorums}`;
}

/** etcd sends no codes, but its error strings are part of its protocol. */
function etcdErrorCode(text: string): MemberErrorCode {
  if (text === "etcdserver: no leader") return "no-leader";
  if (text.endsWith("alarm:NOSPACE")) return "no-space";
  return text.endsWith("alarm:CORRUPT") ? "corrupt" : "other";
}

/** `remove`: the command that removes the member, if it is an etcd server, which does not repair itself. */
function remedyFor(code: string, remove: string | undefined): string {
  switch (code) {
    case "no-leader":
      return "check that this node and the leader can reach each other's peer ports";
    case "no-majority":
      return "check that this node can reach the peer ports of those nodes";
    case "no-space":
      if (remove !== undefined) return "delete keys and compact, or free disk space on that node";
      return "enlarge its disk, or delete rows, files or branches; for etcd's keys, delete and compact them";
    case "corrupt":
      if (remove !== undefined) return `${remove}, then add it again with an empty data directory`;
      return "restart the corrupt node, which then fetches the state from its peers; without peers, restore a backup";
    case "engine-mismatch":
      return "restart the mismatched node with the cluster's consensus engine and an empty data directory";
    case "foreign-cluster":
      return "stop the node whose data directory belongs to another cluster";
    case "certificate":
      return "give each node its own certificate from the cluster's CA (--certs-dir), or stop the node that does not belong here";
    case "bootstrap-pending":
      return BOOTSTRAP_REMEDY;
    default:
      return "check that node's log";
  }
}
