/** etcd's Maintenance service: status, checksums, alarms, snapshots and leadership transfer. */

import { nodeId } from "../base/ids.ts";
import type { Steps } from "../base/slices.ts";
import type { CallOptions, GroupHandle } from "../group/handle.ts";
import { noMajorityText } from "../group/members/majority.ts";
import type { RejectionCode } from "../group/peers/hello.ts";
import type { Timer } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import { EtcdError } from "./etcd-error.ts";
import { isInternalAlarm } from "./member-alarms.ts";
import {
  AlarmAction,
  type AlarmMember,
  AlarmRequest,
  type AlarmResponse,
  AlarmType,
  type DefragmentResponse,
  type HashKVRequest,
  type HashKVResponse,
  type HashResponse,
  type MoveLeaderRequest,
  type MoveLeaderResponse,
  type ResponseHeader,
  type SnapshotResponse,
  type StatusResponse,
} from "./messages.ts";
import { quorumsText } from "./quorums-text.ts";
import { readLong } from "./reader/long-read.ts";
import type { Planning } from "./reader/reader-plan.ts";
import { etcdErrorOf, type ReplicatedStore, resultOf } from "./replicated-store.ts";
import { snapshotFile } from "./snapshot-file.ts";
import { type HashResult, hashOf } from "./store/checksum.ts";
import { CommandTag, command } from "./store/command.ts";

/** Classifies an entry of `StatusResponse.errors`. Clients use the code, because the wording may change. */
export type MemberErrorCode = RejectionCode | "removed" | "no-leader" | "no-majority" | "no-space" | "corrupt";

type ExportedSnapshot = Pick<ReturnType<GroupHandle<never, never, never>["exportSnapshot"]>, "chunks" | "close">;

/** The limit on concurrent downloads. Each pins a view of the engine, whose pages cannot be reused meanwhile. */
const SNAPSHOTS_MAX = 16;
/** A snapshot is aborted if its client reads nothing for this long. */
const SNAPSHOT_IDLE_MS = 600_000;

export class MaintenanceService {
  readonly #store: ReplicatedStore;
  readonly #version: string;
  readonly #kernels: Kernels;
  #snapshots = 0;

  /** `version` is the etcd version whose protocol is implemented. */
  constructor(store: ReplicatedStore, options: { readonly version: string; readonly kernels: Kernels }) {
    this.#store = store;
    this.#version = options.version;
    this.#kernels = options.kernels;
  }

  async status(): Promise<StatusResponse> {
    const { handle, local } = this.#store;
    const status = handle.status();
    const { fileBytes, usedBytes } = this.#size();
    const member = status.configuration.members.find((one) => one.id === handle.nodeId);
    const alarms = local.alarms.filter(({ alarm }) => !isInternalAlarm(alarm));
    const own = { memberId: BigInt(handle.nodeId), alarm: AlarmType.CORRUPT };
    if (local.damage !== undefined && !alarms.some((one) => one.alarm === own.alarm && one.memberId === own.memberId)) {
      alarms.push(own); // a corrupt store applies nothing, so it does not contain its own alarm
    }
    const errors: { readonly code: MemberErrorCode; readonly why: string }[] = [];
    if (status.removedAsOf !== undefined)
      errors.push({ code: "removed", why: "the member has been removed from the cluster" });
    else if (status.leader === undefined) errors.push({ code: "no-leader", why: "etcdserver: no leader" });
    if (status.missing.length > 0 && status.removedAsOf === undefined)
      errors.push({ code: "no-majority", why: noMajorityText(status.missing) });
    for (const { memberId, alarm } of alarms) {
      const code = alarm === AlarmType.NOSPACE ? "no-space" : alarm === AlarmType.CORRUPT ? "corrupt" : "other";
      errors.push({ code, why: `memberID:${memberId} alarm:${alarmName(alarm)} ` });
    }
    if (status.diskFull && !errors.some(({ code }) => code === "no-space"))
      errors.push({ code: "no-space", why: "the disk is full" });
    errors.push(...status.rejections);
    return {
      header: this.#store.headerNow(),
      version: this.#version,
      dbSize: fileBytes,
      leader: BigInt(status.leader ?? 0),
      raftIndex: status.commit,
      raftTerm: status.term,
      raftAppliedIndex: status.applied,
      errors: errors.map(({ why }) => why),
      errorCodes: errors.map(({ code }) => code),
      dbSizeInUse: usedBytes,
      isLearner: member?.role === "learner",
      consensus: status.consensus,
      removedAsOf: status.removedAsOf ?? 0,
      quorums: quorumsText(status.configuration),
    };
  }

  /** Includes what is only in memory and will be in the engine's file after the next checkpoint. */
  #size(): { readonly fileBytes: number; readonly usedBytes: number } {
    const { local } = this.#store;
    const size = local.size();
    const usedBytes = size.usedBytes + local.durable.dirtyBytes();
    return { fileBytes: Math.max(size.fileBytes, usedBytes), usedBytes };
  }

  /** A checksum of the whole replicated state. It differs from etcd's, which covers the database file. */
  async hash(options?: CallOptions): Promise<HashResponse> {
    const result = await this.#checksum("hash", 0, true, options);
    return { header: this.#store.headerNow(), hash: hashOf(result) };
  }

  /** A checksum of the history up to a revision. Nodes with the same compacted revision return the same one. */
  async hashKv(request: HashKVRequest, options?: CallOptions): Promise<HashKVResponse> {
    const result = await this.#checksum("hashkv", request.revision, false, options);
    if (result.type === "error") throw new EtcdError(result.error);
    return {
      header: this.#store.header(result.revision),
      hash: result.hash,
      compactRevision: result.compactRevision,
    };
  }

  #checksum(cause: string, revision: number, everything: boolean, options?: CallOptions): Promise<HashResult> {
    const { local } = this.#store;
    const runLocally = (): Steps<HashResult> => local.hashInSlices(revision, everything);
    const plan = (): Planning<HashResult> => local.planHash(revision, everything);
    return readLong(this.#store, { cause, runLocally, plan }, options);
  }

  /** Only the leader can do this, as in etcd. */
  async moveLeader(request: MoveLeaderRequest, options?: CallOptions): Promise<MoveLeaderResponse> {
    const { handle } = this.#store;
    if (!handle.isLeader) throw new EtcdError("NOT_LEADER");
    const target = handle.members.find((member) => BigInt(member.id) === request.targetId);
    if (target === undefined || target.role !== "voter") throw new EtcdError("BAD_LEADER_TRANSFEREE");
    if (target.id !== handle.nodeId) {
      try {
        await handle.transferLeader(nodeId(target.id), options);
      } catch (error) {
        throw etcdErrorOf(error);
      }
    }
    return { header: this.#store.headerNow() };
  }

  /** The response has no header, as in etcd. */
  async alarm(request: AlarmRequest, options?: CallOptions): Promise<AlarmResponse> {
    if (request.action === AlarmAction.GET) {
      const { alarm } = request;
      const matches = (one: AlarmMember): boolean =>
        (alarm === AlarmType.NONE || one.alarm === alarm) && !isInternalAlarm(one.alarm);
      const read = (): AlarmResponse => ({ header: undefined, alarms: this.#store.local.alarms.filter(matches) });
      return await this.#store.read(false, read, options);
    }
    const bytes = command(CommandTag.alarm, AlarmRequest, request);
    const { alarms } = resultOf(await this.#store.propose(bytes, { ...options, urgent: true }), "alarm");
    return { header: undefined, alarms };
  }

  /** Does nothing, because the engine reuses its free pages. */
  async defragment(): Promise<DefragmentResponse> {
    return { header: this.#store.headerNow() };
  }

  /** Yields the keys and leases as an etcd snapshot file (`bolt/etcd-snapshot.ts`), until `signal` aborts. */
  etcdSnapshot(options?: CallOptions): AsyncGenerator<SnapshotResponse, void, undefined> {
    return this.#snapshot(() => {
      const frozen = this.#store.local.snapshot("etcd-snapshot");
      return { chunks: frozen.chunks(), close: () => frozen.close() };
    }, options);
  }

  /**
   * Yields this node's state as the chunks of a file (`snapshot-file.ts`). Stops when `signal` aborts. `timeoutMs`
   * limits only the wait for the first chunk.
   */
  snapshot(options?: CallOptions): AsyncGenerator<SnapshotResponse, void, undefined> {
    return this.#snapshot(() => this.#store.handle.exportSnapshot(), options);
  }

  async *#snapshot(
    freeze: () => ExportedSnapshot,
    options: CallOptions = {},
  ): AsyncGenerator<SnapshotResponse, void, undefined> {
    const store = this.#store;
    const { local } = store;
    const open = (): ExportedSnapshot => this.#counted(freeze);
    const begin = function* (): Steps<{ exported: ExportedSnapshot; header: ResponseHeader }> {
      // Waits for a sliced command, and compacts in slices: `exportSnapshot` would do that without yielding.
      while (local.mvcc.isSuspended || local.compactStep()) yield;
      return { exported: open(), header: store.headerNow() };
    };
    const { exported, header } = await store.readInSlices("snapshot", true, begin, options);
    const { usedBytes } = this.#size(); // once, because the engine counts its free pages for it
    let sent = 0;
    let isAborted = false;
    let idleTimer: Timer | undefined;
    const abort = (): void => {
      isAborted = true;
      exported.close();
    };
    try {
      let held: Uint8Array | undefined;
      for await (const chunk of snapshotFile(exported.chunks, this.#kernels)) {
        await local.lane.pause("snapshot"); // building the next chunk takes a slice
        if (options.signal?.aborted === true) throw new EtcdError("ABORTED");
        if (held !== undefined) {
          sent += held.length;
          // The exact size is not known before the end. Until then this is an estimate, and never 0, which means the
          // end.
          const remainingBytes = Math.max(chunk.length, usedBytes - sent);
          idleTimer = store.clock.timer(SNAPSHOT_IDLE_MS, abort);
          yield { header, remainingBytes, blob: held };
          idleTimer.cancel();
          if (isAborted) throw new EtcdError("SNAPSHOT_NOT_TAKEN");
        }
        held = chunk;
      }
      if (held !== undefined) yield { header, remainingBytes: 0, blob: held };
    } finally {
      idleTimer?.cancel();
      exported.close();
    }
  }

  /** Opens a snapshot, unless there are too many. It may be closed more than once. */
  #counted(freeze: () => ExportedSnapshot): ExportedSnapshot {
    if (this.#snapshots >= SNAPSHOTS_MAX) throw new EtcdError("TOO_MANY_REQUESTS");
    const exported = freeze();
    this.#snapshots++;
    let isOpen = true;
    const close = (): void => {
      if (!isOpen) return;
      isOpen = false;
      this.#snapshots--;
      exported.close();
    };
    return { chunks: exported.chunks, close };
  }
}

function alarmName(alarm: AlarmMember["alarm"]): string {
  for (const [name, value] of Object.entries(AlarmType)) if (value === alarm) return name;
  return String(alarm);
}
