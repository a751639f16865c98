/** What one node reports about its own copies of tablets and blobs in a survey, and the wire format of that report. */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import type { GroupId, Incarnation, NodeId } from "../../base/ids.ts";
import { readGroupId, readNodeId } from "../../base/wire-ids.ts";
import type { SlotCopies } from "../../fs/upkeep/upkeep-nodes.ts";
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
): Pick<NodeReport, "intact" | "led" | "dataBytes"> {
  const intact: GroupId[] = [];
  const led: LeaderReport[] = [];
  let dataBytes = 0;
  for (const { replica, load } of services) {
    const { tablet, group, store } = replica;
    if (!store.isReady) continue;
    const { configuration, damaged, commit, term, peers, nodeId: self } = group.status();
    const bytes = Math.max(0, Math.round(store.sizeBytes));
    dataBytes += bytes;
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
  return { intact, led, dataBytes };
}

export function encodeNodeReport(report: NodeReport): Uint8Array {
  const { intact, led, blobs } = report;
  const out = new ByteWriter(256).u8(VERSION).u8(conditions.indexOf(report.condition));
  out.varint(report.blobBytes).varint(report.garbageBytes);
  out.varint(report.freeBytes).varint(report.dataBytes).varint(report.reserveBytes).varint(intact.length);
  for (const tablet of intact) out.varint(tablet);
  out.varint(led.length);
  for (const { tablet, term, bytes, work, members } of led) {
    out.varint(tablet).varint(term).varint(bytes).varint(work).varint(members.length);
    for (const { id, state } of members) out.varint(id).u8(memberStates.indexOf(state));
  }
  out.varint(blobs.auditedVersion).varint(blobs.damaged).varint(blobs.lost).varint(blobs.slots.size);
  for (const [slot, { held, missing }] of blobs.slots) out.varint(slot).varint(held).varint(missing);
  out.varint(report.disks.length);
  for (const disk of report.disks) {
    out.u8(diskStates.indexOf(disk.state)).text(disk.path).text(disk.reason).text(disk.sharesWith);
    out.varint(disk.blobs).varint(disk.blobBytes).varint(disk.garbageBytes);
    out.varint(Math.min(Math.floor(disk.freeBytes), Number.MAX_SAFE_INTEGER));
  }
  for (const peer of report.relayed ?? []) out.varint(peer);
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeNodeReport(bytes: Uint8Array): NodeReport {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("a node's report of another version");
  const list = <T>(read: () => T): T[] => {
    const items: T[] = [];
    for (let left = input.varint(); left > 0; left--) items.push(read());
    return items;
  };
  const member = (): LeaderReport["members"][number] => {
    const id = readNodeId(input);
    const state = memberStates[input.u8()];
    if (state === undefined) throw new BytesError("an unknown state of a member");
    return { id, state };
  };
  const disk = (): DiskStatus => {
    const state = diskStates[input.u8()];
    if (state === undefined) throw new BytesError("an unknown state of a disk");
    return {
      ...{ state, path: input.text(), reason: input.text(), sharesWith: input.text() },
      ...{ blobs: input.varint(), blobBytes: input.varint(), garbageBytes: input.varint(), freeBytes: input.varint() },
    };
  };
  const condition = conditions[input.u8()];
  if (condition === undefined) throw new BytesError("an unknown condition of a node");
  const report: NodeReport = {
    condition,
    blobBytes: input.varint(),
    garbageBytes: input.varint(),
    freeBytes: input.varint(),
    dataBytes: input.varint(),
    reserveBytes: input.varint(),
    intact: list(() => readGroupId(input)),
    led: list(() => ({
      tablet: readGroupId(input),
      term: input.varint(),
      bytes: input.varint(),
      work: input.varint(),
      members: list(member),
    })),
    blobs: {
      auditedVersion: input.varint(),
      damaged: input.varint(),
      lost: input.varint(),
      slots: new Map(list(() => [input.varint(), { held: input.varint(), missing: input.varint() }] as const)),
    },
    disks: list(disk),
  };
  const relayed: NodeId[] = [];
  while (input.remaining > 0) relayed.push(readNodeId(input));
  return relayed.length === 0 ? report : { ...report, relayed };
}
