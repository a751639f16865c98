/** The status and role of a node, as labels. */
import type { Tone } from "../components/basics.tsx";
import { type ClusterView, type NodeView, nodeNames } from "./cluster.ts";

export function statusOf({ id, report, isUp }: NodeView, { latest }: ClusterView): readonly [Tone, string] {
  const process = latest?.dev?.[id];
  if (process === "cut off") return ["bad", "isolated"]; // clients can still reach it
  if (!isUp && process !== undefined && process !== "running") return ["bad", process];
  if (!isUp)
    return latest?.connected.includes(id) === true ? ["warn", "unreachable from browser"] : ["bad", "unreachable"];
  if (report === undefined || report.status.leader === "0") return ["bad", "no leader"];
  return report.status.errors.length > 0 ? ["warn", "degraded"] : ["good", "healthy"];
}

/** A voter that is down, or that does not follow the leader, has no role. */
export function roleOf({ id, member }: NodeView, { leadership, nodes }: ClusterView): string {
  if (id === leadership?.leader)
    return leadership.isFact ? "leader" : `leader according to ${nodeNames(nodes, leadership.observers)}`;
  if (member.isDataOnly) return "data-only";
  if (member.isLearner) return "learner";
  if (member.isAcceptor) return "acceptor";
  return leadership !== undefined && leadership.leader > 0 && leadership.observers.includes(id) ? "follower" : "none";
}
