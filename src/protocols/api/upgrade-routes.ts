/** `GET upgrade` and `POST upgrade/finalize` of the JSON API: the builds of the members, and the cluster version. */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { ClusterVersion } from "../../node/version/cluster-version.ts";
import { none, parseRequest } from "./fields.ts";
import type { ApiRoute } from "./route.ts";

export function upgradeRoutes(version: ClusterVersion): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "upgrade",
      rule: MONITOR,
      handle: async ({ input }) => {
        parseRequest(none, input, "show the upgrade status");
        const { active, pending = null, target, members, blockers } = await version.status();
        const builds = members.map(({ id, name, build }) => ({
          node: id,
          name,
          build: build === undefined ? null : { ...build, clusterVersions: { ...build.clusterVersions } },
        }));
        return { active, pending, target, members: builds, blockers };
      },
    },
    {
      method: "POST",
      path: "upgrade/finalize",
      rule: OPERATE,
      handle: async ({ input }) => {
        parseRequest(none, input, "finalize the upgrade");
        return await version.finalize();
      },
    },
  ];
}
