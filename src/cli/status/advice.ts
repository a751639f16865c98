/** The problems and warnings of `althing status`, each with a command that the user can run next. */

import { clusterRoutes } from "../../api/cluster.ts";
import { type NodeJson, nodeReport } from "../../api/node.ts";
import { twoPhaseCommitRoutes } from "../../api/two-phase-commit.ts";
import { type Advice, diagnoseCluster } from "../../client/health/diagnose-cluster.ts";
import { inDoubtAdvice } from "../../client/health/in-doubt-advice.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { requestError } from "../api-client.ts";
import { clusterHint, hint } from "../invocation.ts";
import { printable } from "../text-width.ts";
import type { QueryOptions } from "./query-members.ts";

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

export function upgradeAdvice(details: readonly (NodeJson | undefined)[]): readonly Advice[] {
  const known = details.filter((one) => one !== undefined);
  const builds = new Set(known.map(({ version, build }) => `${version} (${build?.commit ?? "unknown"})`));
  const next = clusterHint("upgrade status");
  if (builds.size > 1) return [{ problem: `The members run different builds: ${[...builds].join(", ")}`, next }];
  const active = Math.max(0, ...known.map(({ clusterVersion = 0 }) => clusterVersion));
  const newest = Math.max(0, ...known.map(({ build }) => build?.clusterVersions.max ?? 0));
  if (active === 0 || active >= newest) return [];
  return [{ problem: `The upgrade from cluster version ${active} to ${newest} is not finalized`, next }];
}

/** Undefined if the request fails, because the rest of the status is still of use. */
async function ask<T>(
  urls: readonly string[],
  options: QueryOptions,
  request: (api: ApiClient) => Promise<T>,
): Promise<T | undefined> {
  return await request(new ApiClient(urls, options)).catch(
    (error: unknown) => void requestError(error, options.signal),
  );
}

/** A node's Althing version and data sizes, which etcd's API lacks. Undefined if it is unreachable, or etcd. */
export async function nodeDetails(report: MemberReport, options: QueryOptions): Promise<NodeJson | undefined> {
  return report.status && (await ask(report.member.clientUrls, options, (api) => api.call(nodeReport)));
}

/** The node takes 1.5 s to confirm that a manager is dead. */
const IN_DOUBT_MS = 5_000;

/** These do not concern the cluster's health. Empty if the logs cannot be read now. */
export async function inDoubtWarnings(
  reports: readonly MemberReport[],
  options: QueryOptions,
): Promise<readonly Advice[]> {
  const urls = reports.find(({ member, status }) => status?.leader === member.id)?.member.clientUrls ?? [];
  const inDoubt = await ask(urls, { ...options, timeoutMs: IN_DOUBT_MS }, (api) => api.call(twoPhaseCommitRoutes.list));
  const advice = inDoubt === undefined ? [] : inDoubtAdvice(inDoubt, clusterHint);
  return advice.map(({ problem, next }) => ({ problem: printable(problem), next }));
}

/** Names the nodes that lack the cluster's master key, as a new member may. Empty if that is unknown now. */
export async function masterKeyAdvice(endpoint: string, options: QueryOptions): Promise<readonly Advice[]> {
  const { masterKey = null, nodes = [] } =
    (await ask([endpoint], options, (api) => api.call(clusterRoutes.encryption))) ?? {};
  const lacking = nodes.filter(({ keys, error }) => masterKey !== null && error === null && !keys.includes(masterKey));
  return lacking.map(({ node }) => ({
    problem: `node ${node} lacks the master key ${masterKey}, so it cannot read or write encrypted objects`,
    next:
      lacking.length < nodes.length
        ? "give it the same --master-key-file as the other nodes"
        : "give it a --master-key-file that contains this key; after a restore, it may be in an archived file",
  }));
}

/** restore-hold/until-released. Empty if the setting cannot be read now. */
export async function restoreHoldWarnings(endpoint: string, options: QueryOptions): Promise<readonly Advice[]> {
  const hold = await ask([endpoint], options, (api) => api.call(clusterRoutes.setting, { setting: "restore.hold" }));
  if (hold?.value !== "on") return [];
  const problem = "lifecycle rules, the trash, and the deadlines and retention of sagas are on hold after a restore";
  return [{ problem, next: clusterHint("setting reset restore.hold") }];
}
