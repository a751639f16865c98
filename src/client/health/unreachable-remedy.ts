/** Chooses the commands that replace an unreachable member, from what it holds and where that can go. */
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { formatMemberId } from "../etcd/format-id.ts";

/** Formats a command that connects to the cluster being checked. */
export type Command = (args: string) => string;

export const ADD = "member add NAME --peer HOST:PORT";

/** What to do about an unreachable member. The commands are accepted in this order, without `--force`. */
export function unreachableRemedy(id: bigint, report: ReplicationReport | undefined, command: Command): string {
  const [drain, remove] = [
    command(`member drain ${formatMemberId(id)}`),
    command(`member remove ${formatMemberId(id)}`),
  ];
  const node = report?.nodes.find((one) => BigInt(one.node) === id);
  if (report === undefined || node === undefined) return `start it, or ${remove}`;
  const hasTarget = canRepair(report);
  // With one copy, even an empty node must be drained (blob-upkeep/safe-removal).
  const ownsBlobs =
    !node.drained && (report.factor === 1 || (report.blobs.total > 0 && !(node.state === "dead" && hasTarget)));
  if (node.replicas === 0 && !ownsBlobs) return `start it, or ${remove}`;
  if (report.tablets.unavailable + report.blobs.unavailable > 0) return "start it";
  if (node.drained) return `start it, or ${remove} when its data has been re-replicated`;
  if (hasTarget) return `start it; if it is lost, ${drain}, and then ${remove}`;
  return `start it; if it is lost, ${command(ADD)}, then ${drain}, and then ${remove}`;
}

/** Whether enough nodes can hold the copies. */
export function canRepair({ nodes, copiesWanted }: ReplicationReport): boolean {
  return nodes.filter(({ state, drained }) => state === "live" && !drained).length >= copiesWanted;
}
