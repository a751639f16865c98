/** The write-ahead log (WAL) as its users see it: one per node, shared by all groups. `wal.ts` implements it. */
import type { AlthingError } from "../../base/errors.ts";
import type { GroupId, LogIndex } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";

/** `error` is undefined on success. */
export type FlushCallback = (error: AlthingError | undefined) => void;

export interface WriteAheadLog {
  /** Adds records to the open batch, in order. Nothing is written before `flush`. */
  append(group: GroupId, records: readonly LogRecord[]): void;
  /**
   * Makes everything appended so far durable, with one write and one fdatasync. While one flush is in progress, the
   * next batch accumulates, and is written right after it. While the disk is full, the promise stays pending and the
   * batch is retried. Rejects if the log is closed, or with DISK_FAILED: then every later call rejects too, and the
   * process must stop.
   */
  flush(): Promise<void>;
  /** Like `flush`, with a callback, which is never called synchronously. `mayBlock`: as in `DiskFile.writeAndSync`. */
  whenDurable(done: FlushCallback, mayBlock: boolean): void;
  /**
   * The group no longer needs entries up to `upTo`. Segments that hold nothing else are recycled. `end`: the group's
   * log now ends there, and all of it is durable, so older entries above it are not needed either. If the last entry
   * goes too, a start record in the log must say where the log begins.
   */
  trim(group: GroupId, upTo: LogIndex, end?: LogIndex): void;
  /** Age of the oldest write that is not durable yet, 0 if there is none: for the disk watchdog. */
  oldestOpenMs(): number;
  /** False while free space is under the reserve. Sticky records, such as votes, are still accepted then. */
  readonly hasSpace: boolean;
  /**
   * Whether a store can write `newBytes` and leave the reserve intact. `reusableBytes` of them fit into its own file,
   * so they need no free disk space. False while the log itself cannot grow.
   */
  hasSpaceFor(newBytes: number, reusableBytes: number): boolean;
  /** Reports that a store rejected a write that would have used the reserve. The disk need not be full for that. */
  noteRejection(): void;
  /** True for 30 s after `noteRejection`. All stores on this disk then reclaim space urgently. */
  readonly isSpaceNeeded: boolean;
  /** True while a segment with damaged records exists, so that the next startup would find them again. */
  readonly isDamaged: boolean;
  readonly stats: WalStats;
  close(): Promise<void>;
}

/** The additional interface for a Paxos acceptor, whose records are slots. */
export interface SlotLog extends WriteAheadLog {
  /**
   * Reports that the group has recovered everything that it may have lost to damage of unknown content. Segments with
   * such damage are retained until every group with slots has reported this, because the lost record may have been in
   * any slot, so no trim proves that it is not needed. The log does not wait for a group that has no slot in it. Such a
   * group must not trim before it is repaired.
   */
  repaired(group: GroupId): void;
}

/** The additional interface for a node that creates and deletes groups. */
export interface NodeLog extends SlotLog {
  /**
   * The group is deleted, durably, and its number is never used again. Without this call its newest sticky records
   * would be copied into each new segment forever. The log does not remember it after a restart.
   */
  deleteGroup(group: GroupId): void;
}

export interface WalStats {
  readonly segments: number;
  readonly bytes: number;
  readonly flushes: number;
  readonly recycled: number;
}

/** A part of the log that had acknowledged data and cannot be read. */
export interface WalDamage {
  readonly segment: string;
  readonly offset: number;
  readonly why: string;
  /** How many records are missing here. */
  readonly records: number;
  /** A file was truncated or removed, so the number is unknown and `records` is an upper bound. */
  readonly isAtMost?: true;
  /** Not a disk failure: this node abandoned the group earlier, along with its records. */
  readonly isAborted?: true;
  /** The record, if its header is intact. */
  readonly record:
    | { readonly group: GroupId; readonly kind: number; readonly index: LogIndex; readonly term: number }
    | undefined;
}

export interface WalRecovery {
  /**
   * Intact records per group, in the order in which they were appended. Of each slot there is only the newest record;
   * none if that one is damaged, because an older value must not be mistaken for the last accepted one. Bodies are read
   * from the log's files when they are first used. That is possible until the group trims its log for the first time.
   */
  readonly groups: ReadonlyMap<GroupId, readonly LogRecord[]>;
  /** The bytes of a last write that never became durable. They were discarded. */
  readonly tornBytes: number;
  /** If not empty, acknowledged records are missing (Alagappan et al. 2018). The log is never truncated silently. */
  readonly damage: readonly WalDamage[];
}
