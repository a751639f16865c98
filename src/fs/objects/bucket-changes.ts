/** Creates, changes, restores and deletes buckets. Unlike the changes of objects, each is a transaction of its own. */
import { AlthingError } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { TransactionRows } from "../namespace/transaction-rows.ts";
import { checkBucketName } from "./bucket-names.ts";
import {
  type BucketRow,
  type BucketTable,
  bucketIn,
  decodeBucket,
  encodeBucket,
  firstSettings,
  isRestored,
  keptOf,
  trashOf,
} from "./bucket-table.ts";
import { addGarbage } from "./garbage-rows.ts";
import { allBuckets, bucketKey, rootDirectoryKey } from "./object-keys.ts";
import { checkLockSettings } from "./object-lock.ts";
import { type BucketSettings, type ObjectStore, ObjectStoreError } from "./object-store.ts";
import type { StoreParts } from "./store-parts.ts";

/** S3's limit for an account. */
const BUCKETS_MAX = 10_000;

interface BucketChangesOptions extends Pick<StoreParts, "database" | "clock" | "names" | "newId"> {
  readonly buckets: BucketTable;
  readonly isDiskFull: (() => boolean) | undefined;
  readonly removeGarbage: () => void;
}

export class BucketChanges {
  readonly #options: BucketChangesOptions;

  constructor(options: BucketChangesOptions) {
    this.#options = options;
  }

  async createBucket(
    name: string,
    { owner, settings: given }: Parameters<ObjectStore["createBucket"]>[1],
  ): Promise<void> {
    checkBucketName(name);
    const settings = { ...firstSettings, ...given };
    checkLockSettings(name, firstSettings, settings);
    await this.transaction(name, async (rows) => {
      const stored = await rows.get(bucketKey(name));
      if (stored !== undefined) {
        const { owner: other } = await bucketIn(rows, name);
        const [reason, why] =
          other === owner
            ? (["bucket-owned-by-you", "you have it already"] as const)
            : (["bucket-exists", "it exists with another owner; choose another name"] as const);
        throw new ObjectStoreError(reason, `Cannot create the bucket ${name}: ${why}`);
      }
      let count = 0;
      for await (const _ of rows.scan(allBuckets)) count++;
      if (count >= BUCKETS_MAX) {
        throw new ObjectStoreError(
          "too-many-buckets",
          `Cannot create the bucket ${name}: there are ${count} buckets already`,
        );
      }
      this.checkSpace(`create the bucket ${name}`);
      const { newId, clock } = this.#options;
      const row = {
        id: newId(),
        createdMs: clock.wallMs(),
        owner,
        settings,
        quotaNumber: 0,
      };
      rows.put(bucketKey(name), encodeBucket(row));
    });
  }

  /** Implements `RestoredBuckets`. */
  stageBucket(staging: string, name: string): Promise<string | undefined> {
    return this.transaction(staging, async (rows) => {
      if (await isRestored(rows, staging, name)) return undefined;
      const staged = await rows.get(bucketKey(staging));
      if (staged !== undefined) return decodeBucket(staged).id;
      const { newId, clock } = this.#options;
      const row = { id: newId(), createdMs: clock.wallMs(), owner: "", settings: firstSettings, quotaNumber: 0 };
      rows.put(bucketKey(staging), encodeBucket(row));
      return row.id;
    });
  }

  /** bucket-restore/atomic */
  async publishBucket(
    { staging, id }: { readonly staging: string; readonly id: string },
    name: string,
    old: Pick<BucketRow, "owner" | "settings">,
    root?: Uint8Array,
  ): Promise<void> {
    await this.transaction(name, async (rows) => {
      if (await isRestored(rows, staging, name)) return;
      const row = await bucketIn(rows, staging, id); // an even older attempt may have created it again, empty
      rows.put(
        bucketKey(name),
        encodeBucket({ ...row, ...old, quotaNumber: row.quotaNumber + 1, restoredAs: staging }),
      );
      rows.delete(bucketKey(staging));
      await rows.get(rootDirectoryKey(name));
      if (root !== undefined) rows.put(rootDirectoryKey(name), root);
    }).finally(() => this.#options.buckets.forget(staging));
  }

  /** bucket-restore/atomic */
  discardBucket(staging: string, discarded: string, name: string): Promise<boolean> {
    return this.transaction(staging, async (rows) => {
      const [staged, published] = [await rows.get(bucketKey(staging)), await rows.get(bucketKey(name))];
      if (published !== undefined && decodeBucket(published).restoredAs === staging) return false;
      if (staged === undefined) return true;
      if ((await rows.get(bucketKey(discarded))) === undefined) {
        rows.put(bucketKey(discarded), staged);
        rows.delete(bucketKey(staging));
      }
      return true;
    });
  }

  async deleteBucket(name: string): Promise<void> {
    await this.transaction(name, async (rows) => {
      const { id, snapshots = [], subscribers = [] } = await bucketIn(rows, name);
      const { names } = this.#options;
      const cannot = `Cannot delete the bucket ${name}`;
      const inUse = (why: string): ObjectStoreError => new ObjectStoreError("bucket-in-use", `${cannot}: ${why}`);
      if (snapshots.length > 0) throw inUse(`it has ${snapshots.length} snapshots; remove them first`);
      const saga = subscribers.find((subscriber) => subscriber.saga !== undefined)?.saga;
      if (saga !== undefined)
        throw inUse(`it has the subscription ${saga}; run \`althing events delete ${shellWord(saga)}\``);
      if (!(await names.isEmpty(rows, id))) {
        const why = "it has objects, old versions or delete markers; delete them first";
        throw new ObjectStoreError("bucket-not-empty", `${cannot}: ${why}`);
      }
      if (!(await names.isEmpty(rows, trashOf(id)))) {
        throw inUse("its trash is not empty; restore or remove what is in it first");
      }
      if (!(await names.isEmpty(rows, keptOf(id)))) throw inUse("deleted files are still open; close them first");
      await rows.get(rootDirectoryKey(name));
      rows.delete(rootDirectoryKey(name));
      rows.delete(bucketKey(name));
      addGarbage(rows, id, { type: "bucket" }); // its uploads and usage counters
    });
    this.#options.removeGarbage();
  }

  async changeBucket(name: string, change: (settings: BucketSettings) => BucketSettings, id?: string): Promise<void> {
    await this.transaction(name, async (rows) => {
      const row = await bucketIn(rows, name, id);
      const settings = change(row.settings);
      if (settings.versioning === "never" && row.settings.versioning !== "never") {
        const why = "the bucket has had versions; suspend them instead";
        throw new AlthingError("REQUEST_INVALID", `Cannot disable versioning for ${name}: ${why}`);
      }
      checkLockSettings(name, row.settings, settings);
      const grows = encodeBucket({ ...row, settings }).length > encodeBucket(row).length;
      if (grows) this.checkSpace(`add to the settings of ${name}`);
      const isNewQuota = JSON.stringify(settings.quota) !== JSON.stringify(row.settings.quota);
      const quotaNumber = row.quotaNumber + (isNewQuota ? 1 : 0);
      rows.put(bucketKey(name), encodeBucket({ ...row, settings, quotaNumber }));
    });
  }

  /** Runs `change` in a transaction of its own, then drops `name` from the cache (bucket-cache/freshness). */
  async transaction<R>(name: string, change: (rows: TransactionRows) => Promise<R>): Promise<R> {
    try {
      return await this.#options.database.transaction(async (tx) => {
        const rows = new TransactionRows(tx, tx);
        const result = await change(rows);
        rows.flush();
        return result;
      });
    } finally {
      this.#options.buckets.forget(name);
    }
  }

  /** A full disk admits the row of a bucket only so that snapshots, subscribers and settings can be removed. */
  checkSpace(action: string): void {
    if (this.#options.isDiskFull?.() !== true) return;
    const why = "the disk of a node is full; nothing was changed, and reads and deletions still work";
    throw new AlthingError("DISK_FULL", `Cannot ${action}: ${why}`);
  }
}
