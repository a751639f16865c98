/** Counts under-replicated and unavailable tablets and blobs for operators. Pure functions of a survey. */
import type { NodeId } from "../../base/ids.ts";
import type { DiskStatus } from "../files/disks/disk-status.ts";
import { isNearlyFull } from "./placement-model.ts";
import { shardGaps } from "./stripe-survey.ts";
import { copiesWanted, isAvailable, type Survey, type SurveyedNode, type SurveyedTablet } from "./survey.ts";

/** Something that is unavailable is not counted as under-replicated too. */
export interface ReplicationCounts {
  readonly total: number;
  readonly underReplicated: number;
  readonly unavailable: number;
}

export interface NodeReplication extends Pick<SurveyedNode, "name" | "zone" | "drained" | "state" | "downMs"> {
  readonly node: number;
  /** The tablets that are assigned to it, or that it is still a member of. */
  readonly replicas: number;
  readonly leaders: number;
  /** The load of the tablets that it leads, per second, in point reads. */
  readonly load: number;
  /** On the disk of its data directory. Null unless it is live. */
  readonly dataBytes: number | null;
  readonly freeBytes: number | null;
  readonly isNearlyFull: boolean;
  /** It responds, but counts as down because its disk completes no writes. */
  readonly isStalled: boolean;
  /** The data directory first. Empty unless it is live and has `blobDirs`. */
  readonly disks: readonly DiskStatus[];
}

export interface TabletProblem {
  readonly tablet: number;
  readonly state: "unavailable" | "under-replicated";
  /** The nodes that it is assigned to, and those that have a usable copy. */
  readonly replicas: readonly number[];
  readonly copies: readonly number[];
  readonly pinned: boolean;
}

/** Plain data: the response of `GET replication`. */
export interface ReplicationReport {
  readonly factor: number;
  /** `factor`, or the number of data nodes if that is lower. */
  readonly copiesWanted: number;
  readonly deadNodeTimeoutMs: number;
  /** `moving`: tablets whose members differ from their assignment. */
  readonly tablets: ReplicationCounts & { readonly moving: number };
  readonly blobs: ReplicationCounts;
  readonly nodes: readonly NodeReplication[];
  /** At most 100, those with the fewest copies first. */
  readonly problems: readonly TabletProblem[];
  /** As in `Survey`. */
  readonly inconsistent: readonly number[];
}

const PROBLEMS_MAX = 100;

export function replicationReport(survey: Survey, deadNodeTimeoutMs: number): ReplicationReport {
  const wanted = copiesWanted(survey);
  const problems = survey.tablets.flatMap((one): TabletProblem[] => {
    const { tablet, replicas, pinned } = one.descriptor;
    const { copies } = one;
    if (!isAvailable(one)) return [{ tablet, state: "unavailable", replicas, copies, pinned }];
    return copies.length < wanted ? [{ tablet, state: "under-replicated", replicas, copies, pinned }] : [];
  });
  const unavailable = problems.filter(({ state }) => state === "unavailable").length;
  const rank = ({ state, copies }: TabletProblem): number => (state === "unavailable" ? -1 : copies.length);
  return {
    factor: survey.factor,
    copiesWanted: wanted,
    deadNodeTimeoutMs,
    tablets: {
      total: survey.tablets.length,
      underReplicated: problems.length - unavailable,
      unavailable,
      moving: survey.tablets.filter(isMoving).length,
    },
    blobs: blobCounts(survey),
    nodes: nodeRows(survey),
    problems: problems.sort((a, b) => rank(a) - rank(b)).slice(0, PROBLEMS_MAX),
    inconsistent: survey.inconsistent,
  };
}

function isMoving({ descriptor: { replicas }, leader }: SurveyedTablet): boolean {
  if (leader === undefined) return false;
  const { members } = leader;
  return (
    members.length !== replicas.length || members.some(({ id, state }) => state === "learner" || !replicas.includes(id))
  );
}

function blobCounts(survey: Survey): ReplicationCounts {
  const wanted = copiesWanted(survey);
  let [total, lacking, unavailable] = [0, 0, 0];
  for (const { blobs, held } of survey.slots) {
    const counts = [...held.values()].sort((a, b) => b - a);
    const absent = Math.max(0, blobs - counts.reduce((sum, count) => sum + count, 0));
    total += blobs;
    unavailable += absent;
    lacking += blobs - absent - Math.min(blobs - absent, counts[wanted - 1] ?? 0);
  }
  for (const stripes of survey.stripes) {
    total += stripes.blobs;
    if (stripes.absent > stripes.layout.parityShards) unavailable += stripes.blobs;
    else lacking += Math.max(...shardGaps(stripes, () => true));
  }
  const degraded = Math.round(lacking);
  // A lost blob of which a shard or a damaged copy remains has been counted above, as unavailable or as degraded.
  const otherLost = Math.max(0, survey.lostBlobs - Math.ceil(unavailable));
  const degradedLost = Math.min(otherLost, degraded);
  return {
    total: Math.ceil(total) + otherLost - degradedLost,
    underReplicated: Math.max(0, Math.min(Math.ceil(total), degraded) - degradedLost),
    unavailable: Math.ceil(unavailable) + otherLost,
  };
}

function nodeRows({ nodes, tablets }: Survey): readonly NodeReplication[] {
  const sums = new Map(nodes.map(({ id }) => [id, { replicas: 0, leaders: 0, load: 0 }]));
  const sumOf = (id: NodeId) => sums.get(id) ?? { replicas: 0, leaders: 0, load: 0 };
  for (const { descriptor, leader } of tablets) {
    for (const id of descriptor.replicas) sumOf(id).replicas++;
    if (leader === undefined) continue;
    for (const { id } of leader.members) if (!descriptor.replicas.includes(id)) sumOf(id).replicas++;
    sumOf(leader.node).leaders++;
    sumOf(leader.node).load += leader.work;
  }
  return nodes.map(({ id, name, zone, drained, state, downMs, disk, condition }) => ({
    ...{ node: id, name, zone, drained, state, downMs },
    ...sumOf(id),
    dataBytes: disk?.dataBytes ?? null,
    freeBytes: disk?.freeBytes ?? null,
    isNearlyFull: disk !== undefined && isNearlyFull(disk),
    isStalled: condition === "stalled",
    disks: disk?.disks ?? [],
  }));
}
