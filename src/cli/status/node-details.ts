/** Reads a node's Althing version and data sizes from its JSON API. The etcd API reports only etcd's share of both. */

import { type NodeJson, nodeReport } from "../../api/node.ts";
import { AlthingError } from "../../base/errors.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { QueryOptions } from "./query-members.ts";

/** Undefined if the member is unreachable, or is an etcd server. */
export async function nodeDetails(report: MemberReport, options: QueryOptions): Promise<NodeJson | undefined> {
  if (report.status === undefined) return undefined;
  try {
    return await new ApiClient(report.member.clientUrls, options).call(nodeReport);
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return undefined;
  }
}
