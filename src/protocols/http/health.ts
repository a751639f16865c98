/** Liveness and readiness of a node, as a status code with reasons. `/health` and `/version` have etcd's format. */
import type { ServerResponse } from "node:http";
import { respondJson, respondText } from "./respond.ts";

export interface HealthSource {
  /** Reasons to restart this process. None: it is live. */
  livez(): readonly string[];
  /** Reasons to send clients to another node, for example "no leader is known". None: it is ready. */
  readyz(): readonly string[];
}

export interface VersionInfo {
  /** The etcd version whose behaviour this server follows, for example `3.4.31`. */
  readonly etcdServer: string;
  readonly etcdCluster: string;
  readonly althing: string;
}

export function respondEtcdHealth(health: HealthSource, response: ServerResponse): void {
  const reasons = [...health.livez(), ...health.readyz()];
  if (reasons.length === 0) respondJson(response, 200, '{"health":"true"}');
  else respondJson(response, 503, JSON.stringify({ health: "false", reason: reasons.join("; ") }));
}

export function respondVersion(version: VersionInfo, response: ServerResponse): void {
  const { etcdServer, etcdCluster, althing } = version;
  respondJson(response, 200, JSON.stringify({ etcdserver: etcdServer, etcdcluster: etcdCluster, althing }));
}

export function respondReasons(reasons: readonly string[], state: "live" | "ready", response: ServerResponse): void {
  if (reasons.length === 0) respondText(response, 200, `${state}\n`);
  else respondText(response, 503, `not ${state}:\n${reasons.map((reason) => `- ${reason}\n`).join("")}`);
}
