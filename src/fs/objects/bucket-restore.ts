/**
 * Restores the current objects of a bucket from a backup. They are written as new objects of a staging bucket, whose
 * name no client can create or list, and one transaction then gives it its name and settings.
 *
 * bucket-restore/atomic. The bucket appears with all its objects, or not at all. A restore that is abandoned renames
 *     the staging bucket before it deletes the objects, so that a delayed attempt cannot publish the rest of them.
 * bucket-restore/inodes. Files keep their POSIX attributes, hard links and holes.
 * bucket-restore/no-truncation. An object whose layout is incomplete (layout/user-count) is omitted, with a warning.
 *     To fail instead would make the other objects of the bucket impossible to restore.
 * bucket-restore/resumable. An object of the staging bucket is complete, so a new attempt skips it.
 * bucket-restore/bounded-memory. The number of folders in memory is limited. Otherwise a restore could exhaust the heap
 *     of its node, and then of each node that takes over the job.
 * bucket-restore/ciphertext. Encrypted bytes are copied as they are, so no customer's key is needed. The cluster adopts
 *     the data keys of the backup.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { addToList } from "../../base/maps.ts";
import type { RestoreControl, RestoreSource } from "../../database/restore-source.ts";
import { decodeTuple, encodeTuple, type Tuple, tupleRange } from "../../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { type BlobPart, bytesIn, holeOf, isHole, partsOf } from "../contents/content-blobs.ts";
import type { Content, Extent } from "../contents/content-store.ts";
import { alongStream } from "../encryption/encrypted-contents.ts";
import { isEncrypted, streamOf } from "../encryption/extent-cipher.ts";
import { type DigestSeal, MANAGED_MARK } from "../encryption/object-encryption.ts";
import { checkFolderPath } from "../namespace/name-path.ts";
import { decodeFolder, isFolderRow, isHiddenFile } from "../namespace/tree-rows.ts";
import { checkBucketName, stagingName } from "./bucket-names.ts";
import { type BucketRow, decodeBucket } from "./bucket-table.ts";
import { bucketKey, KEYRING, layoutKey, NAMES, rootDirectoryKey } from "./object-keys.ts";
import { decodeObject, type ObjectRow } from "./object-row.ts";
import type { ObjectName, ObjectStore } from "./object-store.ts";
import { byteCountOf, extentsOfLayout, type StoredContent } from "./stored-content.ts";

/** The part of `DatabaseObjectStore` that a restore uses. */
export interface RestoredBuckets
  extends Pick<ObjectStore, "contents" | "encryption" | "put" | "get" | "delete" | "list" | "deleteBucket"> {
  /**
   * Creates the staging bucket unless it exists, and returns its id. Undefined: it has become `name`. Fails with
   * ALREADY_EXISTS.
   */
  stageBucket(staging: string, name: string): Promise<string | undefined>;
  /** `root`: the row of the root directory. Fails with ALREADY_EXISTS, or NOT_FOUND if the bucket was discarded. */
  publishBucket(
    staged: { readonly staging: string; readonly id: string },
    name: string,
    old: Pick<BucketRow, "owner" | "settings">,
    root?: Uint8Array,
  ): Promise<void>;
  /** Renames the staging bucket to `discarded`, if it exists. False: it has become `name`. */
  discardBucket(staging: string, discarded: string, name: string): Promise<boolean>;
}

export interface BucketSource extends RestoreSource {
  readBlob(id: BlobId): Promise<Uint8Array>;
}

const WHOLE_BLOBS = { partBytes: BLOB_BYTES_MAX, blobBytes: BLOB_BYTES_MAX };
const CONCURRENT_OBJECTS = 8;
const PAGE_OBJECTS = 256;
/** bucket-restore/no-truncation. The warnings are stored with the job, so further objects are only counted. */
const NAMED_OMISSIONS_MAX = 20;
/** A file that was written in place alternates between an old blob and newer ones. */
const RECENT_BLOBS = 2;
/** Folders of the bucket, and folders whose bucket is not known yet. Each takes about 200 bytes. */
const FOLDER_LIMITS: { readonly ownMax: number; readonly otherMax: number } = { ownMax: 2_000_000, otherMax: 500_000 };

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
  const id = await store.stageBucket(staging, newName);
  const paths = await folderPaths(source, old.id);
  let [objects, totalBytes, doneBytes] = [0, 0, 0];
  for await (const page of objectsIn(source, paths)) {
    objects += page.length;
    for (const [, { content }] of page) totalBytes += byteCountOf(content);
  }
  let adopted: Promise<DigestSeal> | undefined;
  const adoptKeys = (): Promise<DigestSeal> =>
    (adopted ??= valuesBelow(source, KEYRING).then(([keyring]) => store.encryption.adopt(keyring)));
  if (old.settings.isEncrypted === true) await adoptKeys(); // otherwise the bucket might accept no write
  // A policy names its bucket, and lifecycle rules would expire the objects of a copy.
  const isCopy = newName !== bucket;
  const { policy, ...documents } = old.settings.documents;
  const { objectLock, ...unlocked } = old.settings; // a locked copy could not be deleted
  const settings = isCopy ? { ...unlocked, documents, lifecycle: [] } : old.settings;
  const isLessened = isCopy && (policy !== undefined || old.settings.lifecycle.length > 0);
  const warnings = isLessened ? ["The bucket policy and lifecycle rules are not restored under another name"] : [];
  if (isCopy && policy !== undefined && documents["ownership"] !== "BucketOwnerEnforced")
    warnings.push("ACLs are restored, and can now allow what the policy denied, including public access");
  if (isCopy && objectLock !== undefined) warnings.push("Object lock is not restored under another name");
  if (old.subscribers !== undefined) warnings.push("Notifications and the subscriptions of sagas are not restored");
  let omitted = 0;
  const omit = (key: string): void => {
    objects--;
    if (++omitted > NAMED_OMISSIONS_MAX) return;
    warnings.push(`Object ${JSON.stringify(key)} is not restored: its list of blobs is incomplete in the backup`);
  };
  for await (const page of objectsIn(source, paths)) {
    const queue = page.values();
    const copyAll = async (cached: BucketSource): Promise<void> => {
      for (const [key, row] of queue) {
        control.signal.throwIfAborted();
        const content = await wholeContent(source, row.content);
        if (content === undefined) omit(key);
        else if (id !== undefined) {
          const object = { ...row, content, lock: isCopy ? undefined : row.lock };
          await copyObject(store, { source: cached, adoptKeys }, { bucket: staging, key }, object, control.signal);
        }
        doneBytes += byteCountOf(row.content);
        control.progress(doneBytes, totalBytes);
      }
    };
    const copies = await Promise.allSettled(
      Array.from({ length: CONCURRENT_OBJECTS }, () => copyAll(withRecentBlobs(source))),
    );
    for (const copy of copies) if (copy.status === "rejected") throw copy.reason;
  }
  if (omitted > NAMED_OMISSIONS_MAX)
    warnings.push(`Objects that are not restored for this reason: ${omitted} in total`);
  if (id === undefined) return { name: newName, objects, warnings }; // the same as the attempt that published it
  const [root] = await valuesBelow(source, rootDirectoryKey(bucket));
  await control.commit({ name: newName, count: objects, warnings });
  await store.publishBucket({ staging, id }, newName, { owner: old.owner, settings }, root); // bucket-restore/atomic
  return { name: newName, objects, warnings };
}

/** The same source, which reads the blobs that it has just read only once. */
function withRecentBlobs(source: BucketSource): BucketSource {
  const recent = new Map<string, Uint8Array>();
  const readBlob = async (id: BlobId): Promise<Uint8Array> => {
    const name = blobIdText(id);
    const blob = recent.get(name) ?? (await source.readBlob(id));
    recent.delete(name);
    recent.set(name, blob);
    for (const oldest of [...recent.keys()].slice(0, -RECENT_BLOBS)) recent.delete(oldest);
    return blob;
  };
  return { ...source, pages: (range) => source.pages(range), readBlob };
}

/** Removes the staging bucket of a restore that will not be completed. False: it has become the bucket `name`. */
export async function abandonBucket(store: RestoredBuckets, id: string, name: string): Promise<boolean> {
  const discarded = stagingName(`${id}/discarded`);
  if (!(await store.discardBucket(stagingName(id), discarded, name))) return false; // bucket-restore/atomic
  await removeBucket(store, discarded);
  return true;
}

async function removeBucket(store: RestoredBuckets, bucket: string): Promise<void> {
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

/** bucket-restore/bounded-memory */
const PATHS_CHARACTERS_MAX = 200_000_000;

/**
 * The paths of the bucket's folders, by id. Folder ids are random, so all names are read, usually in one pass.
 * bucket-restore/bounded-memory: if too many folders come before their parents, or belong to other buckets, it takes a
 * pass for each level.
 */
export async function folderPaths(
  source: RestoreSource,
  root: string,
  { ownMax, otherMax }: typeof FOLDER_LIMITS = FOLDER_LIMITS,
): Promise<ReadonlyMap<string, string>> {
  const paths = new Map([[root, ""]]);
  let characters = 0;
  const add = (id: string, path: string): void => {
    checkFolderPath("restore", path, "restore the whole cluster instead");
    if (!paths.has(id)) characters += path.length;
    if (paths.set(id, path).size <= ownMax + 1 && characters <= PATHS_CHARACTERS_MAX) return;
    const limit = `${ownMax} folders, or ${PATHS_CHARACTERS_MAX} characters in their paths`;
    const message = `Cannot restore: the bucket has more than ${limit}; nothing was changed`;
    throw new AlthingError("REQUEST_TOO_LARGE", message, { details: { next: "restore the whole cluster instead" } });
  };
  for (;;) {
    const known = paths.size;
    const children = new Map<string, (readonly [id: string, name: string])[]>();
    let others = 0;
    for await (const page of namesIn(source)) {
      for (const { folder, name, value } of page) {
        if (!isFolderRow(value)) continue;
        const [{ id }, parent] = [decodeFolder([], value), paths.get(folder)];
        if (parent !== undefined) add(id, parent + name);
        else if (++others <= otherMax) addToList(children, folder, [id, name]);
      }
    }
    for (const [folder, path] of paths) for (const [id, name] of children.get(folder) ?? []) add(id, path + name);
    if (others <= otherMax || paths.size === known) return paths;
  }
}

/** The folders, and the newest version of each object. */
async function* namesIn(
  source: RestoreSource,
): AsyncGenerator<readonly { readonly folder: string; readonly name: string; readonly value: Uint8Array }[]> {
  for await (const page of source.pages(tupleRange(NAMES))) {
    yield page.flatMap(([key, value]) => {
      const [folder, name, more] = decodeTuple(key).slice(NAMES.length);
      // A folder that continues a long name has an empty string after it.
      return typeof folder === "string" && typeof name === "string" && (more ?? "") === ""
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

interface Backup {
  readonly source: BucketSource;
  /** bucket-restore/ciphertext. Called only for objects that need it, because it may need the backup's master key. */
  readonly adoptKeys: () => Promise<DigestSeal>;
}

/** The content with all its extents. Undefined: some are missing (bucket-restore/no-truncation). */
async function wholeContent(source: RestoreSource, stored: StoredContent): Promise<Content | undefined> {
  if (stored.type === "inline") return stored;
  const rowsOf = async (id: string): Promise<readonly Uint8Array[]> =>
    (await valuesBelow(source, layoutKey(id))).slice(1);
  const extents: Extent[] = [];
  for await (const some of extentsOfLayout(stored.layout, rowsOf)) extents.push(...some);
  extents.push(...stored.extents);
  return bytesIn(extents) === stored.byteCount ? { type: "blobs", byteCount: stored.byteCount, extents } : undefined;
}

async function copyObject(
  store: RestoredBuckets,
  backup: Backup,
  name: ObjectName,
  { content: stored, etag, checksum, attributes, lock, posix }: ObjectRow & { readonly content: Content },
  signal: AbortSignal,
): Promise<void> {
  try {
    await store.get(name); // bucket-restore/resumable
    return;
  } catch (error) {
    if (!hasCode(error, "NOT_FOUND")) throw error;
  }
  const sealed = { etag, ...(checksum === undefined ? {} : { checksum }) };
  const digests = attributes.encryption === MANAGED_MARK ? (await backup.adoptKeys()).open(sealed) : sealed;
  const content = await copyContent(store, backup, stored, signal);
  await store.put({ ...name, ...attributes, content, lock, posix, ...digests });
}

async function copyContent(
  store: RestoredBuckets,
  { source, adoptKeys }: Backup,
  stored: Content,
  signal: AbortSignal,
): Promise<Content> {
  if (stored.type === "inline") return { type: "inline", bytes: stored.bytes.slice() };
  const { extents } = stored;
  if (!extents.some(isHole) && !extents.some(isEncrypted))
    return await copyExtents(store, source, extents, { signal, inline: true });
  const copies: Content[] = [];
  const copied: Extent[] = [];
  try {
    for (const extent of extents) {
      if (isHole(extent)) {
        copied.push(holeOf(extent.byteCount)); // bucket-restore/inodes
        continue;
      }
      const stream = streamOf(extent, BLOB_BYTES_MAX);
      if (stream !== undefined && stream.keyId !== "") await adoptKeys();
      // Each in blobs of its own, because a blob that two extents cover would be shared.
      if (stream?.isAuthenticated === true) {
        let { position } = stream;
        for (const part of partsOf([extent], { from: 0, to: extent.byteCount }, WHOLE_BLOBS)) {
          signal.throwIfAborted();
          const copy = await store.contents.copySealed(await blobWith(source, part), part, { ...stream, position });
          copies.push({ type: "blobs", byteCount: copy.byteCount, extents: [copy] });
          copied.push(copy);
          position += copy.byteCount;
        }
        continue;
      }
      const copy = await copyExtents(store, source, [extent], { signal, inline: false });
      copies.push(copy);
      if (copy.type === "blobs") copied.push(...(stream ? alongStream(copy.extents, stream) : copy.extents));
    }
  } catch (error) {
    store.contents.discard(copies);
    throw error;
  }
  return { type: "blobs", byteCount: stored.byteCount, extents: copied };
}

async function copyExtents(
  store: RestoredBuckets,
  source: BucketSource,
  extents: readonly Extent[],
  { signal, inline }: { readonly signal: AbortSignal; readonly inline: boolean },
): Promise<Content> {
  const writer = store.contents.write({ inline });
  try {
    for (const part of partsOf(extents, { from: 0, to: bytesIn(extents) }, WHOLE_BLOBS)) {
      signal.throwIfAborted();
      await writer.write((await blobWith(source, part)).subarray(part.from, part.to));
    }
    return await writer.finish();
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

async function blobWith(source: BucketSource, { id, to }: BlobPart): Promise<Uint8Array> {
  const blob = await source.readBlob(id);
  if (blob.length < to) throw new AlthingError("DATA_CORRUPT", "Cannot restore: a blob of the backup is too short");
  return blob;
}
