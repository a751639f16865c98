/** The routes that only call a service of the cluster, and the check before a stop as a probe. */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { auditRoutes } from "../../api/audit.ts";
import type { clusterRoutes } from "../../api/cluster.ts";
import type { sessionRoutes } from "../../api/sessions.ts";
import type { ReplicatedSettings } from "../../coordination/replicated-settings.ts";
import type { ClusterAudit } from "../../node/cluster-audit.ts";
import type { MasterKeyRotation } from "../../node/master-key-rotation.ts";
import type { Replication } from "../../node/replication/replication.ts";
import type { TabletScrub } from "../../node/scrub/tablet-scrub.ts";
import type { ClusterVersion } from "../../node/version/cluster-version.ts";
import type { ClusterSessions } from "../../services/cluster-sessions.ts";
import { respondText } from "../http/respond.ts";
import type { Handlers } from "./route.ts";

export interface ClusterServices {
  readonly replication: Replication;
  readonly scrub: TabletScrub;
  readonly masterKeys: MasterKeyRotation;
  readonly settings: ReplicatedSettings;
  readonly clusterVersion: ClusterVersion;
}

export function clusterHandlers(services: ClusterServices): Handlers<typeof clusterRoutes> {
  const { replication, scrub, masterKeys, settings, clusterVersion } = services;
  return {
    replication: () => replication.report(),
    okToStop: async ({ input: { nodes } }) => {
      const reasons = await replication.reasonsNotToStop(nodes);
      return { nodes, ok: reasons.length === 0, reasons };
    },
    scrub: () => scrub.status(),
    startScrub: () => scrub.start(),
    encryption: () => masterKeys.status(),
    rotateMasterKey: ({ input }) => masterKeys.rotate(input),
    settings: async () => ({ settings: await settings.list() }),
    setting: ({ names }) => settings.show(names.setting),
    setSetting: ({ names, input }) => settings.set(names.setting, input.value),
    resetSetting: ({ names }) => settings.reset(names.setting),
    upgrade: async () => {
      const { active, pending = null, target, members, blockers } = await clusterVersion.status();
      const builds = members.map(({ id, name, build = null }) => ({ node: id, name, build }));
      return { active, pending, target, members: builds, blockers };
    },
    finalize: () => clusterVersion.finalize(),
  };
}

export function auditHandlers(logs: ClusterAudit): Handlers<typeof auditRoutes> {
  return {
    list: async ({ input }) => {
      const { items, unavailable } = await logs.list({ limit: 100, ...input });
      return { records: items, unavailable };
    },
    verify: async ({ input }) => {
      const { items, unavailable } = await logs.verify(input.expect);
      return { chains: items, unavailable };
    },
  };
}

export function sessionHandlers(sessions: ClusterSessions): Handlers<typeof sessionRoutes> {
  return {
    list: ({ input: { limit = 1_000 }, signal }) => sessions.list(limit, signal),
    cancel: ({ names, signal }) => sessions.signal(names.pid, "cancel", signal),
    terminate: ({ names, signal }) => sessions.signal(names.pid, "terminate", signal),
    statements: ({ input: { limit = 50 }, signal }) => sessions.statements(limit, signal),
  };
}

export const STOP_PROBE_PATH = "/_althing/ok-to-stop";

/** Needs no credentials, like the other probes: 200 if this node may be stopped now, otherwise 503 with the reasons. */
export function serveStopProbe(replication: Replication, request: IncomingMessage, response: ServerResponse): true {
  request.resume();
  if (request.method !== "GET" && request.method !== "HEAD") {
    respondText(response, 405, "Method Not Allowed\n", { allow: "GET" });
    return true;
  }
  void replication.probe().then((reasons) => {
    if (reasons.length === 0) respondText(response, 200, "ok to stop\n");
    else respondText(response, 503, `not ok to stop:\n${reasons.map((reason) => `- ${reason}\n`).join("")}`);
  });
  return true;
}
