/**
 * Restores the current objects of a bucket from a backup. They are written as new objects of a staging bucket, whose
 * name no client can create or list, and one transaction then gives it its name and settings.
 *
 * bucket-restore/atomic. The bucket appears with all its objects, or not at all.
 * bucket-restore/resumable. An object of the staging bucket is complete, so a new attempt skips it.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { RestoreControl, RestoreSource } from "../../database/restore-source.ts";
import { decodeTuple, encodeTuple, type Tuple, tupleRange } from "../../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { partsOf } from "../contents/content-blobs.ts";
import type { Content, Extent } from "../contents/content-store.ts";
import { decodeFolder, isFolderRow, isHiddenFile } from "../namespace/tree-rows.ts";
import { checkBucketName, stagingName } from "./bucket-names.ts";
import { type BucketRow, decodeBucket } from "./bucket-table.ts";
import { bucketKey, layoutKey, NAMES } from "./object-keys.ts";
import { decodeObject, type ObjectRow } from "./object-row.ts";
import type { ObjectName, ObjectStore } from "./object-store.ts";
import { byteCountOf, extentsOfLayout, type StoredContent } from "./stored-content.ts";

/** The part of `DatabaseObjectStore` that a restore uses. */
export interface RestoredBuckets
  extends Pick<ObjectStore, "contents" | "put" | "get" | "delete" | "list" | "deleteBucket"> {
  /** Creates the staging bucket unless it exists. False: it has become `name`. Fails with ALREADY_EXISTS. */
  stageBucket(staging: string, name: string): Promise<boolean>;
  /** Fails with ALREADY_EXISTS. */
  publishBucket(staging: string, name: string, old: Pick<BucketRow, "owner" | "settings">): Promise<void>;
}

export interface BucketSource extends RestoreSource {
  readBlob(id: BlobId): Promise<Uint8Array>;
}

const CONCURRENT_OBJECTS = 8;
const PAGE_OBJECTS = 256;

/** Fails with NOT_FOUND, ALREADY_EXISTS, REQUEST_INVALID, and as the source and the store do. It may be retried. */
export async function restoreBucket(
  store: RestoredBuckets,
  { bucket, newName = bucket }: { readonly bucket: string; readonly newName?: string | undefined },
  source: BucketSource,
  control: RestoreControl,
): Promise<{ readonly name: string; readonly objects: number; readonly warnings: readonly string[] }> {
  checkBucketName(newName);
  const [stored] = await valuesBelow(source, bucketKey(bucket));
  if (stored === undefined) {
    const message = `Cannot restore: bucket "${bucket}" does not exist in the backup at that time; nothing was changed`;
    throw new AlthingError("NOT_FOUND", message, {
      details: { next: "check the name, or choose another time with --at" },
    });
  }
  const old = decodeBucket(stored);
  const staging = stagingName(control.id);
  const isStaged = await store.stageBucket(staging, newName);
  const paths = await folderPaths(source, old.id);
  let [objects, totalBytes, doneBytes] = [0, 0, 0];
  for await (const page of objectsIn(source, paths)) {
    objects += page.length;
    for (const [, { content }] of page) totalBytes += byteCountOf(content);
  }
  // A policy names its bucket, and lifecycle rules would expire the objects of a copy.
  const isCopy = newName !== bucket;
  const { policy, ...documents } = old.settings.documents;
  const { objectLock, ...unlocked } = old.settings; // a locked copy could not be deleted
  const settings = isCopy ? { ...unlocked, documents, lifecycle: [] } : old.settings;
  const isLessened = isCopy && (policy !== undefined || old.settings.lifecycle.length > 0);
  const warnings = isLessened ? ["The bucket policy and lifecycle rules are not restored under another name"] : [];
  if (isCopy && objectLock !== undefined) warnings.push("Object lock is not restored under another name");
  if (!isStaged) return { name: newName, objects, warnings };
  for await (const page of objectsIn(source, paths)) {
    const queue = page.values();
    const copyAll = async (): Promise<void> => {
      for (const [key, row] of queue) {
        control.signal.throwIfAborted();
        await copyObject(
          store,
          source,
          { bucket: staging, key },
          isCopy ? { ...row, lock: undefined } : row,
          control.signal,
        );
        doneBytes += byteCountOf(row.content);
        control.progress(doneBytes, totalBytes);
      }
    };
    const copies = await Promise.allSettled(Array.from({ length: CONCURRENT_OBJECTS }, copyAll));
    for (const copy of copies) if (copy.status === "rejected") throw copy.reason;
  }
  await control.commit();
  await store.publishBucket(staging, newName, { owner: old.owner, settings }); // bucket-restore/atomic
  return { name: newName, objects, warnings };
}

/** Removes the staging bucket of a restore that will not be completed. */
export async function abandonBucket(store: RestoredBuckets, id: string): Promise<void> {
  const bucket = stagingName(id);
  try {
    for (;;) {
      const { objects } = await store.list({ bucket, limit: PAGE_OBJECTS });
      if (objects.length === 0) return await store.deleteBucket(bucket);
      await Promise.all(objects.map(({ key }) => store.delete({ bucket, key })));
    }
  } catch (error) {
    if (!hasCode(error, "NOT_FOUND")) throw error;
  }
}

async function valuesBelow(source: RestoreSource, prefix: Tuple): Promise<readonly Uint8Array[]> {
  const values: Uint8Array[] = [];
  const range = { from: encodeTuple(prefix), to: tupleRange(prefix).to };
  for await (const page of source.pages(range)) for (const [, value] of page) values.push(value);
  return values;
}

/** The paths of the bucket's folders, by id. Folder ids are random, so all names are read in one pass. */
async function folderPaths(source: RestoreSource, root: string): Promise<ReadonlyMap<string, string>> {
  const children = new Map<string, (readonly [id: string, name: string])[]>();
  for await (const page of namesIn(source)) {
    for (const { folder, name, value } of page) {
      if (!isFolderRow(value)) continue;
      const siblings = children.get(folder) ?? [];
      siblings.push([decodeFolder([], value).id, name]);
      children.set(folder, siblings);
    }
  }
  const paths = new Map([[root, ""]]);
  for (const [folder, path] of paths) for (const [id, name] of children.get(folder) ?? []) paths.set(id, path + name);
  return paths;
}

/** The folders, and the newest version of each object. */
async function* namesIn(
  source: RestoreSource,
): AsyncGenerator<readonly { readonly folder: string; readonly name: string; readonly value: Uint8Array }[]> {
  for await (const page of source.pages(tupleRange(NAMES))) {
    yield page.flatMap(([key, value]) => {
      const [folder, name, more] = decodeTuple(key).slice(NAMES.length);
      return typeof folder === "string" && typeof name === "string" && more === undefined
        ? [{ folder, name, value }]
        : [];
    });
  }
}

async function* objectsIn(
  source: RestoreSource,
  paths: ReadonlyMap<string, string>,
): AsyncGenerator<readonly (readonly [key: string, row: ObjectRow])[]> {
  for await (const page of namesIn(source)) {
    yield page.flatMap(({ folder, name, value }) => {
      const path = paths.get(folder);
      return path === undefined || isFolderRow(value) || isHiddenFile(value)
        ? []
        : [[path + name, decodeObject(value)] as const];
    });
  }
}

async function copyObject(
  store: RestoredBuckets,
  source: BucketSource,
  name: ObjectName,
  { content: stored, etag, checksum, attributes, lock }: ObjectRow,
  signal: AbortSignal,
): Promise<void> {
  try {
    await store.get(name); // bucket-restore/resumable
    return;
  } catch (error) {
    if (!hasCode(error, "NOT_FOUND")) throw error;
  }
  const content = await copyContent(store, source, stored, signal);
  await store.put({ ...name, ...attributes, content, etag, lock, ...(checksum === undefined ? {} : { checksum }) });
}

async function copyContent(
  store: RestoredBuckets,
  source: BucketSource,
  stored: StoredContent,
  signal: AbortSignal,
): Promise<Content> {
  if (stored.type === "inline") return { type: "inline", bytes: stored.bytes.slice() };
  const rowsOf = async (id: string): Promise<readonly Uint8Array[]> =>
    (await valuesBelow(source, layoutKey(id))).slice(1);
  const extents: readonly Extent[] = [...(await extentsOfLayout(stored.layout, rowsOf)), ...stored.extents];
  const writer = store.contents.write();
  try {
    const sizes = { partBytes: BLOB_BYTES_MAX, blobBytes: BLOB_BYTES_MAX };
    for (const { id, from, to } of partsOf(extents, { from: 0, to: stored.byteCount }, sizes)) {
      signal.throwIfAborted();
      const blob = await source.readBlob(id);
      if (blob.length < to) throw new AlthingError("DATA_CORRUPT", "Cannot restore: a blob of the backup is too short");
      await writer.write(blob.subarray(from, to));
    }
    return await writer.finish();
  } catch (error) {
    writer.abandon();
    throw error;
  }
}
