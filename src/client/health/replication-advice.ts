/**
 * Derives problems and remedies from the replication report. Both `althing status` and the console use it, so it must
 * not depend on Node.js.
 */
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { formatMemberId } from "../etcd/format-id.ts";
import type { Advice } from "./diagnose-cluster.ts";
import { ADD, type Command, canRepair } from "./unreachable-remedy.ts";

const LISTED_MAX = 5;
const STALLED = "check that disk and its free space; if it does not recover, stop its node";
const FAILED = "replace the disk, or repair it and restart the node, or remove it from blobDirs";

/** The problems, most severe first. */
export function replicationAdvice(report: ReplicationReport, command: Command): readonly Advice[] {
  const { tablets, blobs, problems, copiesWanted, nodes, inconsistent } = report;
  const advice: Advice[] = [];
  const named = (state: string, count: number): string => {
    const ids = problems.flatMap((one) => (one.state === state ? [one.tablet] : [])).slice(0, LISTED_MAX);
    if (count === 1) return `tablet ${ids.join()} is`;
    return `${count} of ${tablets.total} tablets (${ids.join(", ")}${count > ids.length ? ", …" : ""}) are`;
  };
  if (inconsistent.length > 0) {
    const ids = `${inconsistent.slice(0, LISTED_MAX).join(", ")}${inconsistent.length > LISTED_MAX ? ", …" : ""}`;
    advice.push({
      problem: `the replicas of tablet${inconsistent.length === 1 ? "" : "s"} ${ids} differ, and no majority agrees`,
      next: `${command("scrub run --wait")} with all nodes running; if they still differ, restore from a backup`,
    });
  }
  for (const { name } of nodes.filter(({ isStalled }) => isStalled))
    advice.push({ problem: `the disk of ${name} has stalled or is full`, next: STALLED });
  for (const { name, disks } of nodes) {
    for (const { path, reason } of disks.filter(({ state }) => state === "failed"))
      advice.push({ problem: `the disk ${path} of ${name} has failed (${reason})`, next: FAILED });
  }
  const isAnyDown = nodes.some(({ state }) => state !== "live");
  if (tablets.unavailable > 0) {
    const first = isAnyDown ? "start the unreachable nodes" : "check again in a few seconds";
    advice.push({
      problem: `${named("unavailable", tablets.unavailable)} unavailable, without a leader or a quorum`,
      next: `${first}; ${command("tablet list")} shows the nodes of each tablet`,
    });
  }
  if (blobs.unavailable > 0) {
    advice.push({
      problem: `${blobs.unavailable} of ${blobs.total} blobs of files are on no reachable node`,
      next: isAnyDown ? "start the unreachable nodes" : command("fs doctor"),
    });
  }
  const fewer = `under-replicated, with fewer than ${copiesWanted} copies`;
  if (tablets.underReplicated > 0) {
    const pinned = problems.find((one) => one.pinned && one.replicas.length < copiesWanted);
    advice.push({
      problem: `${named("under-replicated", tablets.underReplicated)} ${fewer}`,
      next: pinned === undefined ? repairAdvice(report, command) : command(`tablet unpin ${pinned.tablet}`),
    });
  }
  if (blobs.underReplicated > 0) {
    const problem = `${blobs.underReplicated} of ${blobs.total} blobs of files are ${fewer}`;
    advice.push({ problem, next: repairAdvice(report, command) });
  }
  return advice;
}

/** Conditions that need attention, but that are not a lack of copies. */
export function replicationWarnings(
  { nodes, factor, tablets }: ReplicationReport,
  command: Command,
): readonly Advice[] {
  const warnings = nodes
    .filter(({ isNearlyFull }) => isNearlyFull)
    .map(({ name }) => ({
      problem: `the disk of ${name} is nearly full, so it receives no tablets`,
      next: `free disk space on it, or ${command(ADD)}`,
    }));
  for (const { name, disks } of nodes) {
    for (const { path, sharesWith } of disks.filter((disk) => disk.sharesWith !== ""))
      warnings.push({
        problem: `${path} of ${name} is on the same file system as ${sharesWith}`,
        next: "check that its disk is mounted",
      });
  }
  const storing = nodes.filter(({ drained, name }) => !drained && name !== ""); // a node gets its name when it starts
  const unzoned = storing.filter(({ zone }) => zone === "").map(({ name }) => name);
  if (unzoned.length > 0 && unzoned.length < storing.length)
    warnings.push({
      problem: `${unzoned.join(", ")} ${unzoned.length === 1 ? "has" : "have"} no zone, so several copies may be in one zone`,
      next: `set zone in the node's configuration, or ${command("ring place ID --zone ZONE")}`,
    });
  if (tablets.total === 0 || nodes.length === 1 || nodes.length >= factor) return warnings;
  const problem = `the replication factor is ${factor}, but only ${nodes.length} nodes store data`;
  return [...warnings, { problem, next: command(ADD) }];
}

function repairAdvice(report: ReplicationReport, command: Command): string {
  const { nodes, copiesWanted, deadNodeTimeoutMs } = report;
  if (nodes.some(({ isStalled }) => isStalled)) return STALLED;
  const drained = nodes.find((node) => node.drained && node.state === "live");
  if (!canRepair(report)) {
    if (drained === undefined) return `start the unreachable nodes, or ${command(ADD)}`;
    return `${command(`member drain ${formatMemberId(drained.node)} --undo`)}, or ${command(ADD)}`;
  }
  const withFreeSpace = nodes.filter((node) => node.state === "live" && !node.drained && !node.isNearlyFull);
  if (withFreeSpace.length < copiesWanted) return `free space on the nearly full disks, or ${command(ADD)}`;
  const down = nodes.filter((node) => node.state === "down" && !node.drained);
  if (down.length === 0) return "wait for the repair, and stop no other node meanwhile";
  const leftMs = Math.max(1_000, deadNodeTimeoutMs - Math.max(...down.map(({ downMs }) => downMs)));
  const left = leftMs < 120_000 ? `${Math.ceil(leftMs / 1_000)} s` : `${Math.ceil(leftMs / 60_000)} min`;
  return `start the unreachable nodes; otherwise the repair begins in about ${left}`;
}
