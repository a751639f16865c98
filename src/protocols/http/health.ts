/** Liveness and readiness of a node, as a status code with reasons. `/health` and `/version` have etcd's format. */
import type { ServerResponse } from "node:http";
import type { ClusterVersion } from "../../node/version/cluster-version.ts";
import { respondJson, respondText } from "./respond.ts";

export interface HealthCheck {
  readonly name: string;
  readonly isOk: boolean;
  readonly detail?: string;
}

export interface HealthSource {
  /** Reasons to restart this process. None: it is live. */
  livez(): readonly string[];
  /** Reasons to send clients to another node, for example "no leader is known". None: it is ready. */
  readyz(): readonly string[];
  /** What SQL and files need in addition. etcd's health checks ignore these. Default: none. */
  dataChecks?(): readonly HealthCheck[];
}

export interface VersionInfo {
  /** The etcd version whose behaviour this server follows, for example `3.4.31`. */
  readonly etcdServer: string;
  readonly etcdCluster: string;
  readonly althing: Pick<ClusterVersion, "build" | "known">;
}

export function respondEtcdHealth(health: HealthSource, response: ServerResponse): void {
  const reasons = [...health.livez(), ...health.readyz()];
  if (reasons.length === 0) respondJson(response, 200, '{"health":"true"}');
  else respondJson(response, 503, JSON.stringify({ health: "false", reason: reasons.join("; ") }));
}

export function respondVersion(version: VersionInfo, response: ServerResponse): void {
  const { etcdServer, etcdCluster, althing } = version;
  const { version: release, commit, clusterVersions } = althing.build;
  const own = { althing: release, commit, clusterVersions, clusterVersion: althing.known ?? null };
  respondJson(response, 200, JSON.stringify({ etcdserver: etcdServer, etcdcluster: etcdCluster, ...own }));
}

/** With the query parameter `verbose`, the response has one line for each check, in the format of Kubernetes. */
export function respondReadiness(health: HealthSource, response: ServerResponse): void {
  const reasons = health.readyz();
  const node = { name: "node", isOk: reasons.length === 0, ...(reasons.length > 0 && { detail: reasons.join("; ") }) };
  const others = health.dataChecks?.() ?? [];
  const all = [...reasons, ...others.flatMap(({ name, isOk, detail = name }) => (isOk ? [] : [detail]))];
  if (!/[?&]verbose(?:[=&]|$)/.test(response.req.url ?? "")) return respondReasons(all, "ready", response);
  const lines = [node, ...others].map(
    ({ name, isOk, detail }) =>
      `${isOk ? `[+]${name} ok` : `[-]${name} failed`}${detail === undefined ? "" : `: ${detail}`}\n`,
  );
  respondText(response, all.length === 0 ? 200 : 503, `${lines.join("")}${all.length === 0 ? "ready" : "not ready"}\n`);
}

export function respondReasons(reasons: readonly string[], state: "live" | "ready", response: ServerResponse): void {
  if (reasons.length === 0) respondText(response, 200, `${state}\n`);
  else respondText(response, 503, `not ${state}:\n${reasons.map((reason) => `- ${reason}\n`).join("")}`);
}
