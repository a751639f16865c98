/**
 * The replicated data of the store: keys with their history, leases, alarms, the directory and a few counters. Commands
 * change it; a checkpoint and a snapshot must contain all of it.
 */
import type { AlthingError } from "../../base/errors.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { DirectoryState } from "./directory-state.ts";
import { History } from "./history.ts";
import { KeyIndex } from "./key-index.ts";
import { LeaseTable } from "./lease-table.ts";
import { FIRST_REVISION, Mvcc } from "./mvcc.ts";
import { RecordCache } from "./record-cache.ts";
import type { SnapshotLease } from "./store-snapshot.ts";
import { AlarmTable, type StoreState } from "./store-state.ts";

/** Estimated bytes that one changed lease adds to a checkpoint. */
const LEASE_DIRTY_BYTES = 64;

export interface StoreDataOptions {
  readonly engine: Engine;
  readonly latin1: (bytes: Uint8Array) => string;
  /** Memory for values that were read from disk. */
  readonly cacheBytesMax: number;
  readonly compactionKeys: number;
  /** Called when a read finds corruption in the engine's file. */
  readonly onDamage: (error: AlthingError) => void;
}

export class StoreData {
  readonly leases: LeaseTable = new LeaseTable();
  readonly alarms: AlarmTable = new AlarmTable();
  readonly history: History;
  readonly mvcc: Mvcc;
  /** The highest member id that was ever used. */
  lastMemberId = 0;
  /** No timestamp above this was ever issued. */
  timestampBound = 0;
  directory: DirectoryState = new DirectoryState();
  /** The data came from a snapshot, and no checkpoint contains it yet. */
  isOnlyInstalled = false;
  /** The engine has only the rows of an interrupted installation. Nothing reads them; the next write deletes them. */
  hasLeftovers = false;

  constructor({ engine, latin1, cacheBytesMax, compactionKeys, onDamage }: StoreDataOptions) {
    this.history = new History(engine, latin1, onDamage);
    this.history.reset(FIRST_REVISION);
    this.mvcc = new Mvcc({
      index: new KeyIndex(),
      history: this.history,
      cache: new RecordCache(cacheBytesMax),
      leases: this.leases,
      latin1,
      compactionKeys,
    });
  }

  /** Bytes that were changed since the last checkpoint. */
  get dirtyBytes(): number {
    return this.history.dirtyBytes + this.leases.changedCount * LEASE_DIRTY_BYTES + this.directory.dirtyBytes;
  }

  /** All data except keys, leases and the directory's entries. */
  get state(): StoreState {
    return {
      revision: this.mvcc.revision,
      compactRevision: this.mvcc.compactRevision,
      lastMemberId: this.lastMemberId,
      lastLeaseSerial: this.leases.lastSerial,
      timestampBound: this.timestampBound,
      directoryVersion: this.directory.version,
      directoryCount: this.directory.count,
      alarms: this.alarms.all,
    };
  }

  /**
   * Replaces everything except the directory. The records of the history must be loaded into `mvcc` next. `compacted`:
   * up to which revision compaction has removed old records.
   */
  reset(state: StoreState, leases: readonly SnapshotLease[], compacted: number): void {
    const { revision, compactRevision } = state;
    this.mvcc.reset({ revision, compactRevision, compacted });
    this.lastMemberId = state.lastMemberId;
    this.timestampBound = state.timestampBound;
    this.alarms.reset(state.alarms);
    this.leases.clear();
    this.leases.lastSerial = state.lastLeaseSerial;
    for (const lease of leases) this.leases.load(lease);
  }

  /** A frozen copy of the history. `count`: how many records it must have, if that is known. */
  freezeHistory(count?: number): ReturnType<History["snapshot"]> {
    return this.history.snapshot(Math.max(this.mvcc.compactRevision, FIRST_REVISION), count);
  }
}
