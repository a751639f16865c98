/**
 * Restricts transactions to reads and deletions in the tablets that have no quorum with space for new rows. The other
 * tablets continue without their full replicas (space-guard/full-counts-as-down).
 * Source  etcd's alarm NOSPACE; design/storage.md#full-disks.
 * Owns    this node's conditions for the row alarms, and the error, which is raised before anything is sent. A tablet's
 *         leader with a full disk rejects writes too, but the gateway retries briefly, and cannot name the node.
 * Leaves  measuring to `storage/wal/free-space-monitor.ts`; which writes count as deletions to
 *         `keyspace/full-disk-writes.ts`.
 *
 * A deleted row stays as an old MVCC version, and a checkpoint writes it once more. So a deletion needs space before it
 * frees any:
 *   1. A disk is full (`isFull`). New rows are rejected if it is needed. Deletions use up to half of the reserve.
 *   2. Its node has rows that garbage collection has not passed (`hasGarbage`). The cluster now retains only seconds of
 *      history.
 *   3. If that half is used up (`isExhausted`), deletions are rejected too, until the horizon has passed the earlier
 *      ones.
 *   4. The old versions are removed. Their pages count as free space, and the alarms clear.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import { RowAlarm } from "../../coordination/member-alarms.ts";
import { listed } from "../../group/members/majority.ts";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { openSegment } from "../../keyspace/runs/segment.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import type { WriteAheadLog } from "../../storage/wal/write-ahead-log.ts";
import type { PlainTransaction, PlainWrite, TransactionStep } from "../../txn/transaction-service.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

/** Space is low below this many times the reserve, in addition to the reserve itself. */
const LOW_SPACE_RESERVES = 7;
/** How long the result of a visit to all tablets is reused. */
const SURVEY_MS = 200;

export interface RowDiskSpaceOptions {
  readonly wal: Pick<WriteAheadLog, "hasSpace" | "hasSpaceFor" | "isSpaceNeeded">;
  readonly reserveBytes: number;
  /** Free space inside the tablets' file. */
  readonly reusableBytes: () => number;
  readonly replicas: () => Iterable<TabletReplica>;
}

/** The free space for rows on this node. */
export class RowDiskSpace {
  readonly #options: RowDiskSpaceOptions;

  constructor(options: RowDiskSpaceOptions) {
    this.#options = options;
  }

  get isLow(): boolean {
    const { wal, reserveBytes } = this.#options;
    return !wal.hasSpaceFor(LOW_SPACE_RESERVES * reserveBytes, 0);
  }

  /** Neither the disk nor the tablets' file has space for new rows, or a checkpoint found no space. */
  get isFull(): boolean {
    const { wal, reusableBytes } = this.#options;
    if (!wal.hasSpace && !wal.hasSpaceFor(0, reusableBytes())) return true;
    if (this.#some(({ store }) => store.isDiskFull)) return true;
    if (!this.isLow) return false; // checking all groups takes time
    return this.#some(({ group }) => group.status().diskFull);
  }

  /** There is no space for deletions either. The last quarter of the reserve is for the log and for GC. */
  get isExhausted(): boolean {
    const { wal, reserveBytes, reusableBytes } = this.#options;
    if (this.#some(({ store }) => store.isDiskFull)) return true;
    return !wal.hasSpace && !wal.hasSpaceFor(-0.75 * reserveBytes, reusableBytes());
  }

  /**
   * The disk is full or too full for a recent write (store-space/reclaim-on-reject), and GC may free space. A shorter
   * history fails transactions on all nodes, so a disk that no tablet needs does not count.
   */
  get hasGarbage(): boolean {
    const isNeeded = this.#options.wal.isSpaceNeeded || (this.isFull && this.#some(({ group }) => !group.isSpared));
    return isNeeded && this.#some(({ store }) => store.newest > store.horizon);
  }

  /**
   * Whether checkpoints may write this many bytes for deleted rows. `freesMore`: they replace a larger segment. Such a
   * write must still fit when deletions have stopped (`isExhausted`), or nothing would free space any more.
   */
  hasSpaceForDeleted(bytes: number, freesMore = false): boolean {
    const { wal, reserveBytes, reusableBytes } = this.#options;
    const allowedBytes = (freesMore ? 7 / 8 : 1 / 2) * reserveBytes;
    return bytes <= reusableBytes() || wal.hasSpaceFor(bytes - allowedBytes, reusableBytes());
  }

  #some(predicate: (replica: TabletReplica) => boolean): boolean {
    for (const replica of this.#options.replicas()) if (predicate(replica)) return true;
    return false;
  }
}

export interface FullNodesOptions {
  readonly runtime: Pick<NodeRuntime, "nodeId" | "wal" | "peers" | "ports">;
  readonly space: RowDiskSpace;
  readonly map: () => TabletMap;
  /** The members that have raised one of `RowAlarm`, as far as this node knows. */
  readonly alarmed: (alarm: number) => readonly number[];
}

/** The nodes whose disks block a write: their tablet has no quorum of reachable replicas with space. */
export class FullNodes {
  readonly #options: FullNodesOptions;
  /** By the list of alarmed nodes: those that block any tablet. */
  readonly #surveys = new Map<string, readonly number[]>();
  #surveyedMs = Number.NEGATIVE_INFINITY;

  constructor(options: FullNodesOptions) {
    this.#options = options;
  }

  /** Whether any node is full, even if it blocks nothing. */
  get hasAny(): boolean {
    return this.#alarmed(RowAlarm.full, "isFull").length > 0;
  }

  /** For a new row with this key. Without a key: for a row in any tablet. */
  full(key?: Uint8Array): readonly number[] {
    return this.#blocking(this.#alarmed(RowAlarm.full, "isFull"), key);
  }

  /** The same for a deletion. */
  exhausted(key?: Uint8Array): readonly number[] {
    return this.#blocking(this.#alarmed(RowAlarm.exhausted, "isExhausted"), key);
  }

  /** One key of each tablet that may get rows of this segment. */
  keysOf(segment: Uint8Array): readonly Uint8Array[] {
    const { map, runtime } = this.#options;
    if (!map().isBootstrapped) return [];
    return openSegment(segment, runtime.ports.kernels).summary.spans.flatMap((span) => {
      const keys: Uint8Array[] = [];
      for (let key: Uint8Array | undefined = span.from; key !== undefined && containsKey(span, key);) {
        keys.push(key);
        key = map().at(key).range.to;
      }
      return keys;
    });
  }

  isReachable(node: number): boolean {
    const { nodeId, peers } = this.#options.runtime;
    return node === nodeId || peers.isConnected(node as NodeId); // only a key
  }

  /** This node knows of its own disk before its alarm is in the log. */
  #alarmed(alarm: number, condition: "isFull" | "isExhausted"): readonly number[] {
    const { alarmed, runtime, space } = this.#options;
    const members = alarmed(alarm);
    if (runtime.wal.hasSpace || members.includes(runtime.nodeId) || !space[condition]) return members;
    return [...members, runtime.nodeId].sort((a, b) => a - b);
  }

  #blocking(alarmed: readonly number[], key: Uint8Array | undefined): readonly number[] {
    if (alarmed.length === 0) return alarmed;
    const map = this.#options.map();
    if (!map.isBootstrapped) return []; // the first tablet's leader decides
    if (key !== undefined) return this.#blockingAmong(map.at(key).descriptor.replicas, alarmed);
    const nowMs = this.#options.runtime.ports.clock.monotonicMs();
    if (nowMs - this.#surveyedMs >= SURVEY_MS) {
      this.#surveys.clear();
      this.#surveyedMs = nowMs;
    }
    let nodes = this.#surveys.get(alarmed.join());
    if (nodes === undefined) {
      const blocking = new Set(map.descriptors.flatMap(({ replicas }) => this.#blockingAmong(replicas, alarmed)));
      nodes = alarmed.filter((id) => blocking.has(id));
      this.#surveys.set(alarmed.join(), nodes);
    }
    return nodes;
  }

  #blockingAmong(replicas: readonly number[], alarmed: readonly number[]): readonly number[] {
    const usable = replicas.filter((id) => !alarmed.includes(id) && this.isReachable(id));
    return usable.length >= majority(replicas.length) ? [] : alarmed.filter((id) => replicas.includes(id));
  }
}

/** `nodes` are checked before each call, so a transaction can continue when there is free space again. */
export function rejectingWrites(
  inner: PlainTransaction,
  nodes: Pick<FullNodes, "full" | "exhausted" | "keysOf">,
): PlainTransaction {
  const rejectionOf = (earlier: readonly PlainWrite[], step?: TransactionStep): AlthingError | undefined => {
    const writes = step?.type === "write" ? [...earlier, ...step.writes] : earlier;
    const batch = step?.type === "ingest" ? step.batch : undefined;
    if (writes.length === 0 && batch === undefined) return undefined;
    const keys = [...writes.map(({ key }) => key), ...(batch === undefined ? [] : nodes.keysOf(batch.segment))];
    const added = keys.filter((_, i) => (writes[i] === undefined ? batch?.addsData : !freesSpace(writes[i])));
    const next = "earlier deletions free space within half a minute; if there were none, free space on that disk";
    return (
      fullError("write", added, (key) => nodes.full(key), "reads and deletions still work") ??
      fullError("write or delete", keys, (key) => nodes.exhausted(key), next)
    );
  };
  const prepare = inner.prepare?.bind(inner);
  return {
    run: async (writes, step) => {
      const error = rejectionOf(writes, step);
      if (error !== undefined) throw error;
      return await inner.run(writes, step);
    },
    commit: async (writes) => {
      const error = rejectionOf(writes);
      if (error !== undefined) throw error;
      return await inner.commit(writes);
    },
    ...(prepare && {
      prepare: async (writes, preparation) => {
        const error = rejectionOf(writes);
        if (error !== undefined) throw error;
        return await prepare(writes, preparation);
      },
    }),
    readRanges: () => inner.readRanges?.() ?? [],
    abort: () => inner.abort(),
    ...(inner.cancel && { cancel: () => inner.cancel?.() }),
    lockPosition: () => inner.lockPosition?.() ?? 0,
    abandonLocks: (position) => inner.abandonLocks?.(position),
    releaseSpareLocks: () => inner.releaseSpareLocks?.(),
  };
}

function fullError(
  action: string,
  keys: readonly Uint8Array[],
  blocking: (key?: Uint8Array) => readonly number[],
  next: string,
): AlthingError | undefined {
  if (blocking().length === 0) return undefined;
  const nodes = [...new Set(keys.flatMap((key) => blocking(key)))].sort((a, b) => a - b);
  if (nodes.length === 0) return undefined;
  const disks = nodes.length === 1 ? `the disk of node ${nodes[0]} is` : `the disks of nodes ${listed(nodes)} are`;
  const text = `Cannot ${action}: ${disks} full; nothing was changed, and ${next}`;
  return new AlthingError("DISK_FULL", text, { details: { nodes } });
}
