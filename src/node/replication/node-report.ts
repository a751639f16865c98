/** What one node reports about its own copies of tablets and blobs in a survey, and the wire format of that report. */
import * as c from "../../base/codec.ts";
import type { GroupId, Incarnation, NodeId } from "../../base/ids.ts";
import type { SlotCopies } from "../../fs/upkeep/upkeep-nodes.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { defineCall, type TypedCall } from "../../group/peers/typed-call.ts";
import { type DiskStatus, diskStates } from "../files/disks/disk-status.ts";
import type { TabletService } from "../tablets/tablet-service.ts";

export interface NodeReport {
  readonly condition: (typeof conditions)[number];
  /** Free space on the data directory's disk, including the free pages of the tablets' file. */
  readonly freeBytes: number;
  /** The size of the tablets and blobs on that disk. */
  readonly dataBytes: number;
  /** The size of the node's blobs, and of deleted ones that compaction has not freed yet. */
  readonly blobBytes: number;
  readonly garbageBytes: number;
  /** The node's `diskReserveBytes`. */
  readonly reserveBytes: number;
  /** The tablets of which this node has an undamaged, voting replica. */
  readonly intact: readonly GroupId[];
  readonly led: readonly LeaderReport[];
  readonly blobs: SlotCopies;
  /** The data directory first. Empty if the node has no further disks. */
  readonly disks: readonly DiskStatus[];
  /** The peers that it reaches only through a third node. Absent if there are none. */
  readonly relayed?: readonly NodeId[];
}

/** A tablet as its leader sees it. */
export interface LeaderReport {
  readonly tablet: GroupId;
  readonly term: number;
  readonly bytes: number;
  /** Sustained, per second, in the units of `workOf`. */
  readonly work: number;
  readonly members: readonly { readonly id: NodeId; readonly state: (typeof memberStates)[number] }[];
}

/** `stalled`: its disk completes no writes. `no-vote`: its replica of the meta group is being repaired. */
const conditions = ["ok", "stalled", "stopping", "no-vote"] as const;
/** `behind`: a voter that needs a snapshot or a long part of the log. `current`: any other voter. */
const memberStates = ["learner", "behind", "current"] as const;
/** A follower under load lags by far fewer log entries. */
const LAG_MAX = 1_000;
const VERSION = 1;

/** Reads the replicas without waking them. */
export function reportReplicas(
  services: readonly TabletService[],
  incarnation: Incarnation,
): Pick<NodeReport, "intact" | "led"> {
  const intact: GroupId[] = [];
  const led: LeaderReport[] = [];
  for (const { replica, load } of services) {
    const { tablet, group, store } = replica;
    if (!store.isReady) continue;
    const { configuration, damaged, commit, term, peers, nodeId: self } = group.status();
    const bytes = Math.max(0, Math.round(store.sizeBytes));
    const own = configuration.members.find(({ id }) => id === self);
    if (!damaged && own?.role === "voter" && own.incarnation === incarnation) intact.push(tablet);
    if (!group.isReadyLeader) continue;
    const members = configuration.members.map(({ id, role }): LeaderReport["members"][number] => {
      const peer = peers.find((one) => one.peer === id);
      const isCurrent =
        id === self || (peer !== undefined && peer.state !== "snapshot" && commit - peer.match <= LAG_MAX);
      return { id, state: role === "learner" ? "learner" : isCurrent ? "current" : "behind" };
    });
    led.push({ tablet, term, bytes, work: Math.round(load.work.sustained), members });
  }
  return { intact, led };
}

const leaderReport = c.struct<LeaderReport>({
  tablet: c.groupId,
  term: c.varint,
  bytes: c.varint,
  work: c.varint,
  members: c.list(c.struct({ id: c.nodeId, state: c.oneOf(memberStates) })),
});

const diskStatus = c.struct<DiskStatus>({
  state: c.oneOf(diskStates),
  path: c.text,
  reason: c.text,
  sharesWith: c.text,
  blobs: c.varint,
  blobBytes: c.varint,
  garbageBytes: c.varint,
  freeBytes: c.varint.map((bytes) => Math.min(Math.floor(bytes), Number.MAX_SAFE_INTEGER), Number),
});

export const nodeReport: c.Codec<NodeReport> = c.versioned(
  VERSION,
  c.struct<NodeReport>({
    condition: c.oneOf(conditions),
    blobBytes: c.varint,
    garbageBytes: c.varint,
    freeBytes: c.varint,
    dataBytes: c.varint,
    reserveBytes: c.varint,
    intact: c.list(c.groupId),
    led: c.list(leaderReport),
    blobs: c.struct({
      auditedVersion: c.varint,
      damaged: c.varint,
      lost: c.varint,
      slots: c.mapOf(
        c.list(c.pair(c.varint, c.struct<{ held: number; missing: number }>({ held: c.varint, missing: c.varint }))),
      ),
    }),
    disks: c.list(diskStatus),
    relayed: c.trailing<readonly NodeId[]>(c.repeated(c.nodeId)),
  }),
);

export const surveyCall: TypedCall<void, NodeReport> = defineCall(CallService.survey, c.nothing, nodeReport);
