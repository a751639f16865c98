/**
 * Restricts transactions to reads and deletions while a node's disk has no space for new rows. This applies on all
 * nodes: a follower with a full disk could not keep up with the others.
 * Source  etcd's alarm NOSPACE; ADR 39.
 * Owns    this node's conditions for the row alarms, and the error, which is raised before anything is sent. A tablet's
 *         leader with a full disk rejects writes too, but the gateway retries briefly, and cannot name the node.
 * Leaves  measuring to `storage/wal/free-space-monitor.ts`; which writes count as deletions to
 *         `keyspace/full-disk-writes.ts`.
 *
 * A deleted row stays as an old MVCC version, and a checkpoint writes it once more. So a deletion needs space before it
 * frees any:
 *   1. A disk is full (`isFull`). New rows are rejected. Deletions use up to half of the reserve.
 *   2. Its node has rows that garbage collection has not passed (`hasGarbage`). The cluster now retains only seconds of
 *      history.
 *   3. If that half is used up (`isExhausted`), deletions are rejected too, until the horizon has passed the earlier
 *      ones.
 *   4. The old versions are removed. Their pages count as free space, and the alarms clear.
 */
import { AlthingError } from "../../base/errors.ts";
import { listed } from "../../group/members/majority.ts";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import type { WriteAheadLog } from "../../storage/wal/write-ahead-log.ts";
import type { PlainTransaction, PlainWrite, TransactionStep } from "../../txn/transaction-service.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

/** Space is low below this many times the reserve, in addition to the reserve itself. */
const LOW_SPACE_RESERVES = 7;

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

  /** The disk is full or too full for a recent write (store-space/reclaim-on-reject), and GC may free space. */
  get hasGarbage(): boolean {
    return (this.#options.wal.isSpaceNeeded || this.isFull) && this.#some(({ store }) => store.newest > store.horizon);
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

/** The members that have raised each alarm. */
export interface FullNodes {
  readonly full: () => readonly number[];
  readonly exhausted: () => readonly number[];
}

/** `nodes` are checked before each call, so a transaction can continue when there is free space again. */
export function rejectingWrites(inner: PlainTransaction, nodes: FullNodes): PlainTransaction {
  const rejectionOf = (earlier: readonly PlainWrite[], step?: TransactionStep): AlthingError | undefined => {
    const writes = step?.type === "write" ? [...earlier, ...step.writes] : earlier;
    const batch = step?.type === "ingest" ? step.batch : undefined;
    if (writes.length === 0 && batch === undefined) return undefined;
    if (batch?.addsData === true || !writes.every(freesSpace))
      return fullError("write", nodes.full(), "reads and deletions still work");
    const next = "earlier deletions free space within half a minute; if there were none, free space on that disk";
    return fullError("write or delete", nodes.exhausted(), next);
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
  };
}

function fullError(action: string, nodes: readonly number[], next: string): AlthingError | undefined {
  if (nodes.length === 0) return undefined;
  const disks = nodes.length === 1 ? `the disk of node ${nodes[0]} is` : `the disks of nodes ${listed(nodes)} are`;
  const text = `Cannot ${action}: ${disks} full; nothing was changed, and ${next}`;
  return new AlthingError("DISK_FULL", text, { details: { nodes } });
}
