/** The status and role of a node, as labels. */
import type { Tone } from "../components/basics.tsx";
import type { ClusterView, NodeView } from "./cluster.ts";

export function statusOf({ id, report, isUp }: NodeView, { latest }: ClusterView): readonly [Tone, string] {
  const process = latest?.dev?.[id];
  if (process === "cut off") return ["bad", "isolated"]; // clients can still reach it
  if (!isUp && process !== undefined && process !== "running") return ["bad", process];
  if (!isUp)
    return latest?.connected.includes(id) === true ? ["warn", "unreachable from browser"] : ["bad", "unreachable"];
  if (report === undefined || report.status.leader === "0") return ["bad", "no leader"];
  return report.status.errors.length > 0 ? ["warn", "degraded"] : ["good", "healthy"];
}

export function roleOf({ id, member }: NodeView, { latest }: ClusterView): string {
  if (String(id) === latest?.status.leader) return "leader";
  if (member.isDataOnly) return "data-only";
  if (member.isLearner) return "learner";
  return member.isAcceptor ? "acceptor" : "follower";
}
