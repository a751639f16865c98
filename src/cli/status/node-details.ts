/** Reads a node's Althing version and data sizes from its JSON API. The etcd API reports only etcd's share of both. */

import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import type { TlsReport } from "../../client/health/tls-advice.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { VersionRange } from "../../config/cluster-version.ts";
import type { QueryOptions } from "./query-members.ts";

export interface NodeDetails {
  readonly version: string;
  readonly build?: { readonly commit: string; readonly clusterVersions: VersionRange } | undefined;
  /** Absent on an acceptor. */
  readonly clusterVersion?: number | undefined;
  /** The node's replicas of the transactional keyspace, which also holds SQL tables, sagas and file metadata. */
  readonly rowBytes: number;
  /** The node's replicas of file contents. */
  readonly fileBytes: number;
  /** The disk space of its data directory. */
  readonly diskBytes?: number | undefined;
  readonly tls?: TlsReport | undefined;
  /** Absent if the node runs no jobs. `reason`: why its type is `none`. */
  readonly jobConfinement?: { readonly type: string; readonly reason: string | null } | undefined;
}

const schema = v.object({
  version: v.string(),
  build: v.optional(v.object({ commit: v.string(), clusterVersions: v.object({ min: v.number(), max: v.number() }) })),
  clusterVersion: v.optional(v.number()),
  rowBytes: v.number(),
  fileBytes: v.number(),
  diskBytes: v.optional(v.number()),
  tls: v.optional(
    v.object({
      insecure: v.boolean(),
      certificates: v.array(v.object({ use: v.string(), file: v.string(), expiresAtMs: v.number() })),
      reloadError: v.optional(v.string()),
    }),
  ),
  jobConfinement: v.optional(v.object({ type: v.string(), reason: v.nullable(v.string()) })),
});

/** Undefined if the member is unreachable, or is an etcd server. */
export async function nodeDetails(report: MemberReport, options: QueryOptions): Promise<NodeDetails | undefined> {
  if (report.status === undefined) return undefined;
  try {
    return await new ApiClient(report.member.clientUrls, options).get("node", schema);
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return undefined;
  }
}
