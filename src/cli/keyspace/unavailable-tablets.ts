/** Finds tablets without a reachable leader: requests for their keys block, and listings are incomplete. */

import { tabletRoutes } from "../../api/tablets.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { clusterHint } from "../invocation.ts";

const LISTED_MAX = 5;

/** Undefined: every tablet has a leader. */
export async function unavailableTablets(client: ApiClient): Promise<Advice | undefined> {
  const { tablets } = await client.call(tabletRoutes.list);
  const unavailable = tablets.filter(({ leader }) => leader === null).map(({ tablet }) => tablet);
  if (unavailable.length === 0) return undefined;
  const named = unavailable.slice(0, LISTED_MAX).join(", ") + (unavailable.length > LISTED_MAX ? ", …" : "");
  const subject =
    unavailable.length === 1
      ? `tablet ${named} has`
      : `${unavailable.length} of ${tablets.length} tablets (${named}) have`;
  return { problem: `${subject} no leader`, next: `${clusterHint("tablet list")} shows their nodes` };
}
