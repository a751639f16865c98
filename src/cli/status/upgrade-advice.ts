/** The warning of `althing status` about an upgrade that is under way. */

import type { NodeJson } from "../../api/node.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import { clusterHint } from "../invocation.ts";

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
