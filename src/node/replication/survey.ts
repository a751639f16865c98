/**
 * Combines the reports of all nodes into the state of every node, tablet and slot of blobs. Pure functions. The
 * replication report, the check before a stop and the placement planner all start from this state.
 * Source  the replication reports of CockroachDB, and Ceph's placement group states;
 *         design/consensus.md#placement-and-repair.
 *
 * survey/real-copies. A replica counts as a copy only if its node has responded, holds it undamaged and votes in it,
 *     and the tablet's leader agrees that it is a voter and not far behind. A node whose disk has stalled counts as
 *     down: it still responds, but acknowledges nothing.
 * survey/known-gaps. An owner's audit says what it lacks only until it misses a write. While it has blobs to fetch, it
 *     reports no audit, and is compared with the other owners.
 *
 * Example for survey/real-copies: node 3 restarts with an empty disk. The leader of an idle tablet still lists it as a
 * voter, but node 3 reports no such replica. Later node 3 has the replica as a learner. The tablet has two copies until
 * the learner is promoted.
 */
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import type { Directory } from "../../coordination/directory.ts";
import { BLOB_SLOTS } from "../../fs/contents/blob-nodes.ts";
import type { ShardPlacement } from "../../fs/erasure/shard-nodes.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { downRecord } from "../placement/node-liveness.ts";
import { type NodeRecord, nodeRecord } from "../placement/node-records.ts";
import type { LeaderReport, NodeReport } from "./node-report.ts";
import { type SurveyedStripes, surveyStripes } from "./stripe-survey.ts";

export interface SurveyedNode extends NodeRecord {
  readonly id: NodeId;
  readonly name: string;
  /** `down`: it has not responded. `dead`: it has been down for `replication.dead_node_timeout`. */
  readonly state: "live" | "down" | "dead";
  /** As in `DownRecord`; 0 if there is none. */
  readonly downMs: number;
  /** Undefined: it has not responded. */
  readonly condition: NodeReport["condition"] | undefined;
  /** Undefined unless it is live. Here `blobBytes` includes the garbage that compaction is about to free. */
  readonly disk: Pick<NodeReport, "freeBytes" | "dataBytes" | "reserveBytes" | "blobBytes" | "disks"> | undefined;
  /** As in its report. */
  readonly relayed?: readonly NodeId[];
}

export interface SurveyedTablet {
  readonly descriptor: TabletDescriptor;
  /** Undefined: no node has reported that it leads the tablet. */
  readonly leader: (LeaderReport & { readonly node: NodeId }) | undefined;
  /** survey/real-copies */
  readonly copies: readonly NodeId[];
}

/** Nodes report counts and not ids, so these figures are estimates while blobs are written, deleted or moved. */
export interface SurveyedSlot {
  readonly blobs: number;
  /** How many of them each responding node has. Nodes without any are omitted. */
  readonly held: ReadonlyMap<NodeId, number>;
}

export interface Survey {
  /** The value of `replication.factor`. */
  readonly factor: number;
  /** The members that store data and have been started at least once. */
  readonly nodes: readonly SurveyedNode[];
  readonly tablets: readonly SurveyedTablet[];
  /** The tablets in which the scrub has found differences that it could not repair. */
  readonly inconsistent: readonly GroupId[];
  /** The slots that have blobs. */
  readonly slots: readonly SurveyedSlot[];
  readonly stripes: readonly SurveyedStripes[];
  /** The size of one copy of all blobs. Shards count with their size divided by `factor`. */
  readonly blobBytes: number;
  /** Every live node has audited its disk under the current slot table. */
  readonly areBlobsAudited: boolean;
  /** Referenced blobs that no node has intact. */
  readonly lostBlobs: number;
}

export interface SurveyInput extends Pick<Survey, "factor" | "inconsistent"> {
  readonly directory: Pick<Directory, "get">;
  readonly members: readonly Member[];
  readonly descriptors: readonly TabletDescriptor[];
  readonly placement: Pick<ShardPlacement, "version" | "owners" | "shardOwners">;
  /** Of the nodes that have responded. */
  readonly reports: ReadonlyMap<NodeId, NodeReport>;
}

export const holdsData = ({ acceptor, incarnation }: Member): boolean => acceptor !== true && incarnation !== 0;

/** The number of copies that everything should have. Drained and dead nodes count, because they are to be replaced. */
export const copiesWanted = ({ factor, nodes }: Survey): number => Math.min(factor, nodes.length);

export const votersOf = ({ descriptor, leader }: SurveyedTablet): readonly NodeId[] =>
  leader?.members.flatMap(({ id, state }) => (state === "learner" ? [] : [id])) ?? descriptor.replicas;

export const isAvailable = (tablet: SurveyedTablet): boolean =>
  tablet.leader !== undefined && tablet.copies.length >= majority(votersOf(tablet).length);

/** The blob store compacts a segment immediately only if at most this share of it is live. */
const LIVE_SHARE = 0.7;

/** The size of the blobs, with the garbage that compaction is about to free. */
export const occupiedBytes = ({ blobBytes, garbageBytes }: Pick<NodeReport, "blobBytes" | "garbageBytes">): number =>
  Math.max(blobBytes, LIVE_SHARE * (blobBytes + garbageBytes));

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

export function combineReports(input: SurveyInput): Survey {
  const { factor, directory, members, placement } = input;
  // survey/real-copies
  const reports = new Map([...input.reports].filter(([, { condition }]) => condition !== "stalled"));
  const nodes = members.filter(holdsData).map(({ id, name }): SurveyedNode => {
    const report = reports.get(id);
    const disk = report && { ...report, blobBytes: occupiedBytes(report) };
    const condition = input.reports.get(id)?.condition;
    const down = disk === undefined ? downRecord(directory, id) : undefined;
    const state = disk !== undefined ? "live" : down?.isDead === true ? "dead" : "down";
    const links = report?.relayed && { relayed: report.relayed };
    return { ...nodeRecord(directory, id), id, name, state, downMs: down?.downMs ?? 0, condition, disk, ...links };
  });
  const blobs = [...reports.values()].map((report) => report.blobs);
  const slots = surveySlots({ ...input, reports });
  const stripes = surveyStripes(placement, new Map([...reports].map(([node, report]) => [node, report.blobs])));
  const shards = sum(stripes.map((one) => one.blobs * one.held.length));
  const held = sum(blobs.map((one) => sum([...one.slots.values()].map((count) => count.held))));
  const meanBytes = sum([...reports.values()].map(({ blobBytes }) => blobBytes)) / Math.max(1, held);
  return {
    factor,
    nodes,
    tablets: surveyTablets({ ...input, reports }),
    inconsistent: input.inconsistent,
    slots,
    stripes,
    blobBytes: meanBytes * (sum(slots.map((slot) => slot.blobs)) + shards / factor),
    areBlobsAudited: blobs.every(({ auditedVersion }) => auditedVersion === placement.version),
    lostBlobs: Math.max(0, ...blobs.map(({ lost }) => lost)), // every owner reports the same blob
  };
}

function surveyTablets({ descriptors, reports }: SurveyInput): readonly SurveyedTablet[] {
  const leaders = new Map<GroupId, NonNullable<SurveyedTablet["leader"]>>();
  const holders = new Map<GroupId, NodeId[]>(descriptors.map(({ tablet }) => [tablet, []]));
  for (const [node, { led, intact }] of reports) {
    for (const tablet of intact) holders.get(tablet)?.push(node);
    for (const report of led) {
      // A deposed leader may not know it yet.
      if (report.term > (leaders.get(report.tablet)?.term ?? -1)) leaders.set(report.tablet, { ...report, node });
    }
  }
  return descriptors.map((descriptor) => {
    const leader = leaders.get(descriptor.tablet);
    const isCurrent = (node: NodeId): boolean =>
      leader?.members.some(({ id, state }) => id === node && state === "current") ?? true;
    const copies = holders.get(descriptor.tablet)?.filter(isCurrent) ?? []; // survey/real-copies
    return { descriptor, leader, copies };
  });
}

/**
 * An owner that has audited its disk under the current slot table knows what it lacks. Any other node is compared with
 * such an owner by its count. A slot whose owners are all down is assumed to have as many blobs as the others.
 */
function surveySlots({ placement, reports }: SurveyInput): readonly SurveyedSlot[] {
  const counts = Array.from({ length: BLOB_SLOTS }, () => new Map<NodeId, { held: number; missing: number }>());
  for (const [node, { blobs }] of reports) for (const [slot, count] of blobs.slots) counts[slot]?.set(node, count);
  if (counts.every(({ size }) => size === 0)) return [];
  const slots = counts.map((byNode, slot) => {
    const owners = placement.owners(slot).filter((node) => reports.has(node));
    const audited = owners.filter((node) => reports.get(node)?.blobs.auditedVersion === placement.version);
    const known = audited.length > 0 ? audited.flatMap((node) => byNode.get(node) ?? []) : [...byNode.values()];
    const blobs = Math.max(0, ...known.map(({ held, missing }) => held + missing));
    const held = new Map([...byNode].map(([node, count]) => [node, Math.min(count.held, blobs)]));
    for (const node of audited) held.set(node, blobs - (byNode.get(node)?.missing ?? 0));
    return { blobs, held, hasOwner: owners.length > 0 };
  });
  const visible = slots.filter(({ hasOwner }) => hasOwner);
  const mean = sum(visible.map(({ blobs }) => blobs)) / Math.max(1, visible.length);
  return slots
    .map(({ blobs, held, hasOwner }) => ({ blobs: hasOwner ? blobs : Math.max(blobs, mean), held }))
    .filter(({ blobs }) => blobs > 0);
}
