/** Creates, lists and removes snapshots (`snapshots.ts`). `garbage.ts` removes the rows retained for them. */
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { bucketIn } from "./bucket-table.ts";
import { addGarbage } from "./garbage-rows.ts";
import type { SnapshotInfo, SnapshotStore } from "./object-store.ts";
import { createSnapshot, dropSnapshot } from "./snapshots.ts";

export interface SnapshotStoreOptions {
  readonly database: Database<Uint8Array>;
  readonly clock: Pick<Clock, "wallMs">;
  readonly names: NameTree;
  readonly newId: () => string;
  /** A transaction that changes the row of a bucket. */
  readonly changeBucket: <R>(name: string, change: (rows: TransactionRows) => Promise<R>) => Promise<R>;
  readonly removeGarbage: () => void;
  /** Fails with DISK_FULL while a disk is full. */
  readonly checkSpace: (action: string) => void;
}

export class DatabaseSnapshots implements SnapshotStore {
  readonly #options: SnapshotStoreOptions;

  constructor(options: SnapshotStoreOptions) {
    this.#options = options;
  }

  async create(bucket: string, folder: string, name: string): Promise<void> {
    const { names, clock, changeBucket, checkSpace } = this.#options;
    checkSpace(`create the snapshot ${name} of ${bucket}/${folder}`);
    await changeBucket(bucket, (rows) => createSnapshot(rows, names, { bucket, folder, name }, clock));
  }

  async list(bucket: string): Promise<readonly SnapshotInfo[]> {
    const { snapshots = [] } = await bucketIn(this.#options.database, bucket);
    return snapshots.map(({ name, folder, createdMs }) => ({ name, folder, createdMs }));
  }

  async remove(bucket: string, folder: string, name: string): Promise<void> {
    const { changeBucket, newId, removeGarbage } = this.#options;
    await changeBucket(bucket, async (rows) => {
      const bucketId = await dropSnapshot(rows, { bucket, folder, name });
      addGarbage(rows, newId(), { type: "snapshot", bucket, bucketId });
    });
    removeGarbage();
  }
}
