/** Reads the replication report for `althing status`. */

import { clusterRoutes } from "../../api/cluster.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { requestError } from "../api-client.ts";
import { showBytes } from "../show.ts";
import { type Column, right, shrink } from "../table.ts";
import type { QueryOptions } from "./query-members.ts";

/** The node waits up to two seconds for the others. */
const TIMEOUT_MS = 5_000;

/**
 * Asks the leader, which sees what the repair sees. Without a leader there is no report, and that is a problem already.
 * An etcd server has none either. `failure`: the leader should have sent one, so the cluster cannot be called healthy.
 */
export async function queryReplication(
  reports: readonly MemberReport[],
  options: QueryOptions,
): Promise<{ readonly report?: ReplicationReport; readonly failure?: Advice }> {
  const leader = reports.find(({ member, status }) => status?.leader === member.id && status.consensus !== "");
  if (leader === undefined) return {};
  try {
    const client = new ApiClient(leader.member.clientUrls, { ...options, timeoutMs: TIMEOUT_MS });
    return { report: await client.call(clusterRoutes.replication) };
  } catch (error) {
    const { code, message } = requestError(error, options.signal);
    if (code === "NOT_FOUND") return {};
    return { failure: { problem: `the state of replication is unknown: ${message}`, next: "try again" } };
  }
}

export const diskColumns: readonly Column[] = [
  "NODE",
  shrink("DISK"),
  "STATE",
  right("BLOBS"),
  right("SIZE"),
  right("FREE"),
];

/** The disks of the nodes that have several. */
export function diskRows({ nodes }: ReplicationReport): readonly (readonly string[])[] {
  return nodes.flatMap(({ name, disks }) =>
    disks.map(({ path, state, blobs, blobBytes, freeBytes }) => {
      const isOpen = state !== "failed" && state !== "waiting";
      const sizes = [String(blobs), showBytes(blobBytes), showBytes(freeBytes)];
      return [name, path, state, ...sizes.map((size) => (isOpen ? size : "-"))];
    }),
  );
}

/** One line for a cluster that has data. */
export function replicationSummary({ factor, tablets, blobs }: ReplicationReport): string {
  const part = (name: string, { total, underReplicated, unavailable }: ReplicationReport["blobs"]): string =>
    `${name} ${total} (${underReplicated} under-replicated, ${unavailable} unavailable)`;
  const moving = tablets.moving === 0 ? "" : `; moving tablets ${tablets.moving}`;
  return `Replication factor ${factor}: ${part("tablets", tablets)}, ${part("blobs", blobs)}${moving}`;
}
