/**
 * The trash of an unversioned bucket: deleted objects can be restored for some days.
 *
 * It is a separate tree in which every deleted object is a version, as in a versioned bucket. So a name can be deleted
 * several times, listings of the bucket never scan deleted objects, and no bytes move.
 *
 *     put cat = 1, delete it, put cat = 2, delete it      the trash has cat = 2, and the older cat = 1
 *     restore cat                                         cat = 2 is an object again, and the trash has cat = 1
 *
 * trash/one-place. Until it expires, a deleted object is in exactly one of the trash and the bucket.
 * trash/counted. The bucket counts its trash, so that its quota bounds disk usage.
 */
import { listTree } from "../namespace/tree-list.ts";
import { type Amount, countChange, difference, NOTHING } from "./bucket-counts.ts";
import { type BucketRow, bucketIn, firstSettings, trashOf } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import { newVersionOf } from "./copies.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import { leaveToSnapshots } from "./lineages.ts";
import { startOf } from "./object-lists.ts";
import { decodeObjectValue, type ObjectRow } from "./object-row.ts";
import { type ObjectName, ObjectStoreError, type TrashedObject, type TrashStore } from "./object-store.ts";
import { countedBucket, type FoundObject, type Target, targetIn } from "./object-versions.ts";
import { timeOf } from "./posix-fields.ts";
import type { StoreParts } from "./store-parts.ts";
import { byteCountOf, storedBytesOf } from "./stored-content.ts";

/** Objects that one transaction removes. */
const STEP = 100;

export interface TrashOptions extends StoreParts {
  readonly node: string;
  /** Default `STEP`. */
  readonly stepRows?: number;
}

/** The trash as a versioned bucket. */
const inTrash = ({ bucket, key }: Target): Target => ({
  key,
  bucket: {
    id: trashOf(bucket.id),
    createdMs: bucket.createdMs,
    owner: bucket.owner,
    settings: { ...firstSettings, versioning: "enabled" },
    quotaNumber: 0,
  },
});

/** Whether deleting an object of the bucket moves it into the trash. */
export const hasTrash = ({ settings }: BucketRow): boolean =>
  settings.versioning === "never" && (settings.trashDays ?? 0) > 0;

/** trash/one-place: moves an object into the trash instead of deleting it permanently. */
export async function moveToTrash(
  { versions, clock }: StoreParts,
  work: QueuedChange,
  target: Target,
  found: FoundObject,
): Promise<void> {
  const untilMs = clock.wallMs() + (target.bucket.settings.trashDays ?? 0) * DAY_MS;
  const sharing = await versions.removeNewest(work, target, found, "trash");
  await versions.add(work, inTrash(target), { ...newVersionOf(found.newest), ...sharing, untilMs });
}

export class DatabaseTrash implements TrashStore {
  readonly #options: TrashOptions;

  constructor(options: TrashOptions) {
    this.#options = options;
  }

  async restore(name: ObjectName, { replace = false }: { readonly replace?: boolean } = {}): Promise<void> {
    const { versions, changes, clock } = this.#options;
    await changes.submit({
      objects: [name],
      cause: "restore",
      run: async (work) => {
        const target = await targetIn(work.rows, name);
        const trashed = inTrash(target);
        const found = await versions.find(work.rows, trashed);
        if (found === undefined) {
          throw new ObjectStoreError("no-such-object", `Cannot restore ${name.key}: it is not in the trash`);
        }
        const existing = await versions.find(work.rows, target);
        if (existing !== undefined && !existing.newest.isDeleteMarker && !replace) {
          const why = "there is a new object with this name";
          throw new ObjectStoreError("precondition-failed", `Cannot restore ${name.key}: ${why}`);
        }
        const sharing = await versions.removeNewest(work, trashed, found, "object");
        await this.#uncount(work, target.bucket, found.newest);
        if (existing !== undefined && hasTrash(target.bucket)) await moveToTrash(this.#options, work, target, existing);
        const restored = newVersionOf(found.newest);
        const posix = { ...restored.posix, changed: timeOf(clock.wallMs()) }; // a replaced version ages from now on
        await versions.add(work, target, { ...restored, ...sharing, posix });
      },
    });
  }

  async list(
    bucket: string,
    { prefix = "", next, limit }: Parameters<TrashStore["list"]>[1],
  ): ReturnType<TrashStore["list"]> {
    const { database, names } = this.#options;
    const [, versionId = "", key = prefix] = /^(\S*) ([^]*)$/.exec(next ?? "") ?? [];
    const page = await database.snapshot(async (snapshot) => {
      const id = trashOf((await bucketIn(snapshot, bucket)).id);
      // The position is a version, not a row: a restore or a deletion changes which one is the newest of its name.
      const start =
        versionId === ""
          ? { from: key }
          : await startOf(names, snapshot, { id }, { key, versionId }, { prefix, delimiter: "" });
      return await listTree(names, snapshot, id, { prefix, limit, everything: {}, ...start });
    });
    const objects = page.files.map(({ path, value }) => infoOf(path, decodeObjectValue(value)));
    const last = objects.at(-1);
    return {
      objects,
      // Older ones of the same name may follow.
      next:
        page.next === undefined ? undefined : `${last?.key === page.next ? (last.versionId ?? "") : ""} ${page.next}`,
    };
  }

  async removeSome(
    bucket: string,
    { prefix, isWholeName, next, dueMs = Number.POSITIVE_INFINITY, onError }: Parameters<TrashStore["removeSome"]>[1],
  ): ReturnType<TrashStore["removeSome"]> {
    const { versions, changes, stepRows = STEP } = this.#options;
    let page = wholeNames(
      await this.list(bucket, {
        limit: stepRows,
        ...(prefix !== undefined && { prefix }),
        ...(next !== undefined && { next }),
      }),
    );
    if (isWholeName === true && page.objects.some(({ key }) => key !== prefix))
      page = { objects: page.objects.filter(({ key }) => key === prefix), next: undefined }; // it sorts first
    // Oldest first: otherwise an older version is rewritten as the newest, which a full disk rejects.
    const due = page.objects.filter(({ untilMs }) => untilMs <= dueMs).reverse();
    if (due.length === 0) return { removed: 0, next: page.next };
    const removal = changes.alone({
      objects: [{ bucket, key: "" }],
      run: async (work) => {
        let count = 0;
        for (const { key, versionId } of due) {
          // Not `targetIn`: the path may belong to a snapshot that was created after the deletion.
          const target = { bucket: await bucketIn(work.rows, bucket), key };
          const row = await versions.peek(work.rows, inTrash(target), versionId);
          if (row === undefined) continue; // removed concurrently
          const left = await leaveToSnapshots(work.rows, row); // first, or the trash would count it and not the bucket
          await versions.deleteVersion(work, inTrash(target), versionId);
          await this.#uncount(work, target.bucket, row, left);
          count++;
        }
        return count;
      },
    });
    const removed = await removal.catch((error: unknown) => {
      if (onError === undefined) throw error;
      onError(error);
      return 0;
    });
    return { removed, next: page.next };
  }

  /** trash/counted. `left`: the bytes that snapshots still retain. */
  async #uncount(
    { rows }: QueuedChange,
    bucket: BucketRow,
    { content }: ObjectRow,
    left: Amount = NOTHING,
  ): Promise<void> {
    const change = difference(left, { bytes: storedBytesOf(content), objects: 1 });
    await countChange(rows, countedBucket(bucket), this.#options.node, change);
  }
}

type TrashPage = Awaited<ReturnType<TrashStore["list"]>>;

/** Leaves the last name to the next page if its versions continue there, unless it is the only name. */
function wholeNames(page: TrashPage): TrashPage {
  const last = page.objects.at(-1);
  if (last === undefined || page.next !== `${last.versionId} ${last.key}`) return page;
  const objects = page.objects.filter(({ key }) => key !== last.key);
  return objects.length === 0 ? page : { objects, next: ` ${last.key}` };
}

const infoOf = (key: string, { content, modifiedMs, untilMs = 0, versionId }: ObjectRow): TrashedObject => ({
  key,
  byteCount: byteCountOf(content),
  modifiedMs,
  untilMs,
  versionId,
});
