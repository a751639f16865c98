/**
 * Object versioning: the effect of a put, a delete and an attribute change on an object's rows.
 * Source  "How S3 Versioning works" and "Working with delete markers" of the Amazon S3 User Guide.
 *
 * The newest version is the object's own row, so a read or a listing needs no other. Older versions follow it, each in
 * its own row:
 *
 *     versioning enabled:    put 1       photo = 1
 *                            put 2       photo = 2                older: 1
 *                            delete      photo = marker 3         older: 2, 1
 *     remove the marker:                 photo = 2                older: 1
 *
 * versions/one-null. An object has at most one version whose id is `null`. A new one replaces it, wherever it is.
 * versions/drop-references. A removed version drops its references to its blobs, unless a successor or a snapshot takes
 *     them over.
 * versions/retain-for-snapshots. Before the newest version is replaced or removed, a copy of its row is retained for
 *     the snapshots that contain it (`snapshots.ts`).
 *
 * Every removal and change of a version passes through here, so this is where `object-lock.ts` is enforced.
 */
import { assert } from "../../base/assert.ts";
import type { Clock } from "../../ports/clock.ts";
import { checkEncrypted, checkStaysEncrypted } from "../encryption/object-encryption.ts";
import type { NameTree, TreeLocation } from "../namespace/name-tree.ts";
import { allRows, type RowReader } from "../namespace/transaction-rows.ts";
import { retainRow, SnapshotRows, snapshotsWith } from "../namespace/tree-snapshots.ts";
import { type Amount, type Counted, countChange, difference } from "./bucket-counts.ts";
import { type BucketRow, bucketIn } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import { checkDelete, checkWrite } from "./conditions.ts";
import type { FolderQuotas } from "./folder-quotas.ts";
import { HardLinks, indexedInode, withInodeOf } from "./hard-links.ts";
import { joinLineage, leaveToSnapshots } from "./lineages.ts";
import type { ObjectEvents } from "./object-events.ts";
import { NAMES, RETAINED, tokensOf, versionKey, versionsOf } from "./object-keys.ts";
import type { LockTarget, ObjectLocks } from "./object-lock.ts";
import { decodeObject, encodeObject, type Mutable, type ObjectRow } from "./object-row.ts";
import {
  type DeleteResult,
  type ObjectAttributes,
  type ObjectName,
  ObjectStoreError,
  type Replacement,
  type WriteConditions,
  type WriteResult,
} from "./object-store.ts";
import { accessOf, detached } from "./posix-fields.ts";
import { type Source, snapshotAt, snapshotsOf } from "./snapshots.ts";
import { byteCountOf, type Layouts, type StoredContent, storedBytesOf } from "./stored-content.ts";

export const NO_ATTRIBUTES: ObjectAttributes = { headers: {}, metadata: {}, tags: {} };
const NO_CONTENT: StoredContent = { type: "inline", bytes: new Uint8Array(0) };

export interface NewVersion
  extends Pick<
    ObjectRow,
    | "etag"
    | "checksum"
    | "attributes"
    | "content"
    | "partSizes"
    | "partChecksums"
    | "isShared"
    | "modifiedMs"
    | "uploadId"
    | "lock"
    | "untilMs"
    | "lineage"
    | "posix"
  > {
  /** The version has the same blobs as the newest one, and takes them over if it replaces it. */
  readonly inheritsBlobs?: boolean;
}

/** The row that takes over the content of a removed object. The trash still counts in the bucket. */
export type Successor = "none" | "object" | "trash";

/** The fields in which a successor records that other rows have the same content. */
export type Sharing = Pick<ObjectRow, "isShared" | "lineage">;

export interface Target extends LockTarget {
  readonly bucket: BucketRow;
  readonly key: string;
}

/** An object that exists, perhaps as a delete marker. */
export interface FoundObject {
  readonly location: TreeLocation;
  readonly newest: ObjectRow;
}

export class ObjectVersions {
  readonly layouts: Layouts;
  readonly links: HardLinks;
  readonly locks: ObjectLocks;
  readonly events: ObjectEvents;
  readonly quotas: FolderQuotas;
  readonly #names: NameTree;
  readonly #node: string;
  readonly #newId: () => string;

  constructor(options: {
    clock: Pick<Clock, "wallMs">;
    names: NameTree;
    layouts: Layouts;
    locks: ObjectLocks;
    events: ObjectEvents;
    quotas: FolderQuotas;
    node: string;
    newId: () => string;
  }) {
    this.layouts = options.layouts;
    this.locks = options.locks;
    this.events = options.events;
    this.links = new HardLinks(this, options.clock);
    this.#names = options.names;
    this.quotas = options.quotas;
    this.#node = options.node;
    this.#newId = options.newId;
  }

  /** Adds a version, or replaces the one without an id. */
  async add(
    work: QueuedChange,
    { bucket, key }: Target,
    version: NewVersion,
    conditions: WriteConditions = {},
    { keepsEncryption }: Replacement = {},
  ): Promise<ObjectRow> {
    const location = await this.#names.findOrCreate(work.rows, bucket.id, key, bucket.snapshotNumber);
    const stored = await work.rows.get(location.key);
    const newest = stored === undefined ? undefined : decodeObject(stored);
    checkWrite(conditions, newest, key);
    if (keepsEncryption === true) checkStaysEncrypted(newest?.attributes, version.attributes, key);
    const access = version.posix === undefined && newest?.posix !== undefined ? accessOf(newest.posix, key) : undefined;
    const added = access === undefined ? version : { ...version, posix: access };
    return await this.#add(work, { bucket, key }, { location, newest }, added, false);
  }

  /** Deletes the object, or adds a delete marker in a versioned bucket. */
  async delete(
    work: QueuedChange,
    { bucket, key }: Target,
    modifiedMs: number,
    conditions: WriteConditions = {},
  ): Promise<DeleteResult> {
    const found = await this.find(work.rows, { bucket, key });
    checkDelete(conditions, found?.newest, key);
    if (bucket.settings.versioning === "never") {
      if (found !== undefined) await this.removeNewest(work, { bucket, key }, found);
      return { versionId: undefined, isDeleteMarker: false };
    }
    const location =
      found?.location ?? (await this.#names.findOrCreate(work.rows, bucket.id, key, bucket.snapshotNumber));
    if (found === undefined) await work.rows.get(location.key);
    const marker = { modifiedMs, etag: "", attributes: NO_ATTRIBUTES, content: NO_CONTENT, isShared: false };
    const at = { location, newest: found?.newest };
    const row = await this.#add(work, { bucket, key }, at, marker, true);
    return { versionId: row.versionId, isDeleteMarker: true };
  }

  /** Permanently removes one version. If it was the newest, the previous one takes its place. */
  async deleteVersion(
    work: QueuedChange,
    target: Target,
    versionId: string | null,
    conditions: WriteConditions = {},
  ): Promise<DeleteResult> {
    const { bucket, key } = target;
    const reported = reportedId(bucket, versionId);
    const found = await this.find(work.rows, { bucket, key });
    if (found === undefined) return { versionId: reported, isDeleteMarker: false };
    const { location, newest } = found;
    if (newest.versionId === versionId) {
      if (!newest.isDeleteMarker) checkWrite(conditions, newest, key);
      await this.removeNewest(work, target, found);
      return { versionId: reported, isDeleteMarker: newest.isDeleteMarker };
    }
    const number = numberOf(versionId, newest);
    const older = number === undefined ? undefined : await olderVersion(work.rows, location, number);
    if (older === undefined || older.versionId !== versionId) return { versionId: reported, isDeleteMarker: false };
    if (!older.isDeleteMarker) checkWrite(conditions, older, key);
    await this.#removeOlder(work, target, location, older);
    this.events.report(work, target, "version-deleted", older);
    if (versionId === null) {
      const { nullNumber: _, ...rest } = newest;
      await this.#names.put(work.rows, location, encodeObject(rest));
    }
    return { versionId: reported, isDeleteMarker: older.isDeleteMarker };
  }

  /** Updates a version in place. `isSilent`: invisible to clients, so snapshots change too. Fails like `get`. */
  async change(
    work: QueuedChange,
    target: Source,
    versionId: string | null | undefined,
    change: (row: ObjectRow) => ObjectRow,
    { isSilent = true }: { readonly isSilent?: boolean } = {},
  ): Promise<ObjectRow> {
    const found = await this.find(work.rows, target);
    const row = await versionIn(work.rows, target.key, found, versionId);
    assert(found !== undefined, "a version that was found has a location");
    const { key } = found.location;
    if (row.number !== found.newest.number) {
      const changed = await this.#checkedChange(target, row, change(row));
      work.rows.put(versionKey(key, row.number), encodeObject(changed));
      return changed;
    }
    if (target.snapshot !== undefined) {
      assert(isSilent, "a snapshot does not change");
      const changed = change(row);
      await rowsOf(work.rows, target).replace(work.rows, key, encodeObject(changed));
      return changed;
    }
    const changed = await this.#checkedChange(
      target,
      row,
      change(isSilent ? row : await this.#renewed(work, target, found)),
    );
    work.rows.put(key, encodeObject(changed));
    return changed;
  }

  /** Whether a snapshot contains the newest version. */
  isInSnapshot(target: Target, { location, newest }: FoundObject): boolean {
    return this.#snapshotsWith(target, location, newest).length > 0;
  }

  /** Gives other bytes to a newest version that no snapshot contains. The caller has moved the references. */
  async overwrite(work: QueuedChange, target: Target, found: FoundObject, row: ObjectRow): Promise<void> {
    checkEncrypted(row.attributes.encryption, row.content, target.key);
    const checked = await this.#checkedChange(target, found.newest, row);
    const left = await leaveToSnapshots(work.rows, found.newest); // a lineage only grows
    await countChange(work.rows, countedBucket(target.bucket), this.#node, left);
    await this.#names.put(work.rows, found.location, encodeObject({ ...checked, lineage: undefined }));
    const bytes = storedBytesOf(row.content) - storedBytesOf(found.newest.content);
    await this.#count(work, target, found.newest, { bytes, objects: 0 });
    this.events.report(work, target, "modified", row);
  }

  /** Extends the content of the newest version. Returns whether other rows may reference the old content. */
  async grow(work: QueuedChange, target: Target, found: FoundObject, row: ObjectRow): Promise<boolean> {
    checkEncrypted(row.attributes.encryption, row.content, target.key);
    const others = await this.links.others(work, { target, found });
    // shared-blob/flagged. The names of a file without extents in its row have had nothing to share so far.
    const grown = await this.#grow(work, target, found, others.length > 0 ? { ...row, isShared: true } : row);
    for (const other of others) {
      const { newest } = other.found;
      await this.layouts.share(work.rows, grown.content); // hard-link/same-inode
      await this.#grow(work, other.target, other.found, withInodeOf(newest, grown));
      await this.layouts.drop(work, newest.content, true);
    }
    return grown.isShared;
  }

  async #grow(work: QueuedChange, target: Target, found: FoundObject, row: ObjectRow): Promise<ObjectRow> {
    const { isShared, since, lineage } = await this.#renewed(work, target, found);
    const checked = await this.#checkedChange(target, found.newest, row);
    const grown = { ...checked, isShared: isShared || row.isShared, lineage, ...(since !== undefined && { since }) };
    const stored = await this.layouts.store(work.rows, grown);
    await this.#names.put(work.rows, found.location, encodeObject({ ...grown, ...stored }));
    const bytes = storedBytesOf(row.content) - storedBytesOf(found.newest.content);
    await this.#count(work, target, found.newest, { bytes, objects: 0 });
    if (row.etag !== found.newest.etag) this.events.report(work, target, "modified", row); // else blobs were merged
    return { ...grown, ...stored };
  }

  /** Fails with `no-such-object`, `no-such-version`, `is-delete-marker`. */
  async get(reader: RowReader, target: Source, versionId?: string | null): Promise<ObjectRow> {
    return await versionIn(reader, target.key, await this.find(reader, target), versionId);
  }

  /** Returns a version, even if it is a delete marker. */
  async peek(reader: RowReader, target: Target, versionId: string | null): Promise<ObjectRow | undefined> {
    const found = await this.find(reader, target);
    const number = found === undefined ? undefined : numberOf(versionId, found.newest);
    if (found === undefined || number === undefined) return undefined;
    const row = number === found.newest.number ? found.newest : await olderVersion(reader, found.location, number);
    return row?.versionId === versionId ? row : undefined;
  }

  async hasOlder(reader: RowReader, { location }: FoundObject): Promise<boolean> {
    for await (const _ of reader.scan({ ...versionsOf(location.key), limit: 1 })) return true;
    return false;
  }

  /** Whether at least `count` noncurrent versions are newer than `row`. */
  async hasNewerNoncurrent(
    reader: RowReader,
    { location }: FoundObject,
    row: ObjectRow,
    count: number,
  ): Promise<boolean> {
    const span = { ...versionsOf(location.key), to: versionKey(location.key, row.number), limit: count };
    return count === 0 || (await allRows(reader, span)).length === count;
  }

  async find(reader: RowReader, source: Source): Promise<FoundObject | undefined> {
    const { bucket, key, snapshot } = source;
    const rows = snapshot === undefined ? reader : rowsOf(reader, source);
    const location = await this.#names.find(rows, snapshot?.roots[0] ?? bucket.id, key);
    const stored = location === undefined ? undefined : await rows.get(location.key);
    return location === undefined || stored === undefined ? undefined : { location, newest: decodeObject(stored) };
  }

  async removeNewest(
    work: QueuedChange,
    target: Target,
    { location, newest }: FoundObject,
    successor: Successor = "none",
  ): Promise<Sharing> {
    const { rows } = work;
    const { snapshotNumber: since } = target.bucket;
    const sharing = await this.#replaced(work, target, { location, newest }, successor);
    const inode = indexedInode(newest);
    if (inode !== undefined) await this.links.detach(work, target, location, inode);
    if (newest.number > 1) {
      for await (const [key, stored] of rows.scan({ ...versionsOf(location.key), limit: 1 })) {
        const next = decodeObject(stored);
        const nullNumber = next.versionId === null ? undefined : newest.nullNumber;
        await this.#names.put(rows, location, encodeObject(asNewest(next, { ...newest, nullNumber, since })));
        rows.delete(key);
        const isGone = next.isDeleteMarker && !newest.isDeleteMarker;
        this.events.report(work, target, isGone ? "deleted" : "version-deleted", newest);
        if (!next.isDeleteMarker) this.events.report(work, target, "created", next, "restore");
        return sharing;
      }
    }
    this.events.report(work, target, newest.isDeleteMarker ? "version-deleted" : "deleted", newest);
    rows.delete(location.key);
    if (newest.tokenCount !== undefined) {
      for await (const [key] of rows.scan(tokensOf(location.key))) rows.delete(key);
    }
    work.emptied.push({ ...location, snapshots: snapshotsOf(target.bucket) });
    return sharing;
  }

  async #add(
    work: QueuedChange,
    target: Target,
    { location, newest }: { readonly location: TreeLocation; readonly newest: ObjectRow | undefined },
    version: NewVersion,
    isDeleteMarker: boolean,
  ): Promise<ObjectRow> {
    const { rows } = work;
    checkEncrypted(version.attributes.encryption, version.content, target.key);
    const { inheritsBlobs = false } = version;
    const { settings, snapshotNumber: since } = target.bucket;
    const number = (newest?.number ?? 0) + 1;
    const isVersioned = settings.versioning === "enabled";
    const versionId = isVersioned ? `${number.toString(36)}-${this.#newId()}` : null;
    let { isShared, lineage } = version;
    let nullNumber = newest?.versionId === null ? newest.number : newest?.nullNumber;
    if (newest !== undefined && (isVersioned || newest.versionId !== null)) {
      const key = versionKey(location.key, newest.number);
      rows.noteAbsent(key);
      const older = asOlder(await this.#renewed(work, target, { location, newest }));
      rows.put(key, encodeObject({ ...older, posix: detached(older.posix) })); // inode/number-stays-live
    } else if (newest !== undefined) {
      const sharing = await this.#replaced(work, target, { location, newest }, inheritsBlobs ? "object" : "none");
      if (inheritsBlobs) ({ isShared, lineage } = sharing);
      nullNumber = undefined;
    }
    if (!isVersioned && nullNumber !== undefined) {
      const replaced = await olderVersion(rows, location, nullNumber); // versions/one-null
      assert(replaced?.versionId === null, "versions/one-null: `nullNumber` finds the version", { nullNumber });
      await this.#removeOlder(work, target, location, replaced);
      nullNumber = undefined;
    }
    const { content, partSizes, partChecksums } =
      version.content.type === "inline" ? version : await this.layouts.store(rows, version);
    const { etag, attributes, modifiedMs, checksum, uploadId, untilMs } = version;
    // Assigned for the same reason as in `decodeObjectValue`.
    const own: Mutable<ObjectRow> = {
      number,
      versionId,
      isDeleteMarker,
      modifiedMs,
      etag,
      attributes,
      content,
      isShared,
      lineage,
    };
    if (checksum !== undefined) own.checksum = checksum;
    if (partSizes !== undefined && partSizes.length > 0) own.partSizes = partSizes;
    if (partChecksums !== undefined) own.partChecksums = partChecksums;
    if (uploadId !== undefined) own.uploadId = uploadId;
    if (untilMs !== undefined) own.untilMs = untilMs;
    const [left, entered] = [indexedInode(newest), indexedInode(version)];
    const links = left === entered ? newest?.posix?.links : undefined;
    if (version.posix !== undefined) own.posix = { ...version.posix, links };
    const rule =
      isDeleteMarker || version.lock?.retention !== undefined ? undefined : settings.objectLock?.defaultRetention;
    own.lock = rule === undefined ? version.lock : await this.locks.withDefault(rule, version.lock);
    const row = asNewest(own, { nullNumber, tokenCount: newest?.tokenCount, since });
    await this.#names.put(rows, location, encodeObject(row));
    await this.#countVersion(work, target, row, 1);
    if (left !== entered && left !== undefined) await this.links.detach(work, target, location, left);
    if (left !== entered && entered !== undefined) await this.links.attach(work, target, location, entered);
    this.events.reportWrite(work, target, row, newest);
    return row;
  }

  /** object-lock/write-once, object-lock/only-longer. New bytes get the default retention, like a new version. */
  async #checkedChange(target: Target, old: ObjectRow, row: ObjectRow): Promise<ObjectRow> {
    const { objectLock } = target.bucket.settings;
    if (objectLock === undefined) return row;
    await this.locks.checkReplacement(target, old.lock?.retention, row.lock?.retention);
    if (protectedPart(target.key, old) === protectedPart(target.key, row)) return row;
    if (old.lock !== undefined) await this.locks.checkUnlocked(target, old.lock, "change");
    if (objectLock.defaultRetention === undefined || old.etag === row.etag) return row;
    return { ...row, lock: await this.locks.withDefault(objectLock.defaultRetention, row.lock) };
  }

  async #removeOlder(work: QueuedChange, target: Target, location: TreeLocation, row: ObjectRow): Promise<void> {
    if (row.lock !== undefined) await this.locks.checkUnlocked(target, row.lock, "remove");
    work.rows.delete(versionKey(location.key, row.number));
    await this.layouts.drop(work, row.content, row.isShared);
    await this.#countRemoved(work, target, row);
  }

  /** versions/drop-references, versions/retain-for-snapshots: removes the newest version. */
  async #replaced(
    work: QueuedChange,
    target: Target,
    { location, newest }: FoundObject,
    successor: Successor,
  ): Promise<Sharing> {
    if (newest.lock !== undefined) await this.locks.checkUnlocked(target, newest.lock, "remove");
    const snapshots = this.#snapshotsWith(target, location, newest);
    const isRetained = snapshots.length > 0;
    const isShared = isRetained && successor !== "none" ? await this.#share(work, newest) : newest.isShared;
    const isCounted = successor === "none";
    const isAlone = isCounted && newest.lineage === undefined;
    const lineage =
      isRetained && !isAlone ? await joinLineage(work.rows, newest, { newId: this.#newId, isCounted }) : newest.lineage;
    if (isRetained)
      this.#retain(work, target, location, { ...newest, isShared, lineage, isCounted: isAlone }, snapshots);
    else if (successor === "none") await this.layouts.drop(work, newest.content, isShared);
    if (successor === "object") await this.#countVersion(work, target, newest, -1);
    else if (successor === "none" && !isRetained) await this.#countRemoved(work, target, newest);
    else await this.quotas.count(work.rows, target, { bytes: -storedBytesOf(newest.content), objects: -1 });
    return { isShared, lineage };
  }

  /** versions/retain-for-snapshots. Returns the row in which the newest version continues. */
  async #renewed(work: QueuedChange, target: Target, { location, newest }: FoundObject): Promise<ObjectRow> {
    const snapshots = this.#snapshotsWith(target, location, newest);
    if (snapshots.length === 0) return newest;
    const lineage = await joinLineage(work.rows, newest, { newId: this.#newId, isCounted: false });
    const row = { ...newest, lineage, isShared: await this.#share(work, newest) };
    this.#retain(work, target, location, row, snapshots);
    const { snapshotNumber: since } = target.bucket;
    return { ...row, ...(since !== undefined && { since }) };
  }

  /** A delete marker need not be retained: a missing row is equally invisible. */
  #snapshotsWith(
    { bucket }: Target,
    location: TreeLocation,
    { isDeleteMarker, since = 0 }: ObjectRow,
  ): readonly number[] {
    const snapshots = snapshotsOf(bucket);
    if (snapshots === undefined || isDeleteMarker || since === snapshots.last) return [];
    return snapshotsWith(snapshots, this.#names.ancestorIds(location), since);
  }

  #retain(
    { rows }: QueuedChange,
    { bucket }: Target,
    { key }: TreeLocation,
    row: ObjectRow,
    snapshots: readonly number[],
  ): void {
    const retained = { snapshots, value: encodeObject(row) };
    const all = snapshotsOf(bucket);
    if (all !== undefined) retainRow(rows, all, { key, own: NAMES.length }, retained);
  }

  /** Shares the content with another row. Returns whether both rows must be marked as shared. */
  async #share({ rows }: QueuedChange, { content, isShared }: ObjectRow): Promise<boolean> {
    return (await this.layouts.share(rows, content)) || isShared;
  }

  #countVersion(work: QueuedChange, target: Target, row: ObjectRow, sign: 1 | -1): Promise<void> {
    if (row.isDeleteMarker) return Promise.resolve();
    return this.#count(work, target, row, { bytes: sign * storedBytesOf(row.content), objects: sign });
  }

  /** Counts a permanent removal. The bucket still counts the bytes that snapshots retain; the folders do not. */
  async #countRemoved(work: QueuedChange, target: Target, row: ObjectRow): Promise<void> {
    if (row.lineage === undefined) return await this.#countVersion(work, target, row, -1);
    const own = { bytes: storedBytesOf(row.content), objects: 1 };
    const left = await leaveToSnapshots(work.rows, row);
    await countChange(work.rows, countedBucket(target.bucket), this.#node, difference(left, own));
    await this.quotas.count(work.rows, target, { bytes: -own.bytes, objects: -1 });
  }

  async #count({ rows }: QueuedChange, target: Target, { posix }: ObjectRow, change: Amount): Promise<void> {
    await countChange(rows, countedBucket(target.bucket), this.#node, change);
    if (target.bucket.hasFolderQuotas === true) await this.quotas.count(rows, target, change);
    if (target.bucket.partOf !== undefined)
      await this.quotas.countKept(rows, target.bucket.partOf, posix?.keptIn, change);
  }
}

/**
 * What a lock protects. Tags and the ACL may change, as in S3, and so may the blobs that store the same bytes. The
 * POSIX attributes of a directory change with its entries.
 */
function protectedPart(key: string, { etag, modifiedMs, content, attributes, posix }: ObjectRow): string {
  const own = key.endsWith("/") ? [] : [posix?.mode, posix?.uid, posix?.gid, posix?.modified, posix?.xattrs];
  return JSON.stringify([etag, modifiedMs, byteCountOf(content), attributes.headers, attributes.metadata, own]);
}

export const countedBucket = ({ id, partOf, settings: { quota }, quotaNumber }: BucketRow): Counted => ({
  id: partOf ?? id,
  what: "the bucket",
  quota,
  quotaNumber,
});

/** The rows of the snapshot that an object is read from. */
export function rowsOf(reader: RowReader, { bucket, snapshot }: Source): SnapshotRows {
  assert(snapshot !== undefined, "the source is a snapshot");
  return new SnapshotRows(reader, NAMES, { space: [...RETAINED, bucket.id], number: snapshot.number });
}

/** The fields that only the newest version has. */
interface OfNewest {
  readonly nullNumber?: number | undefined;
  readonly tokenCount?: number | undefined;
  readonly since?: number | undefined;
}

const hasNoNewestFields = ({ nullNumber, tokenCount, since }: OfNewest): boolean =>
  nullNumber === undefined && tokenCount === undefined && since === undefined;

function asOlder({ nullNumber: _, tokenCount: __, since: ___, ...row }: ObjectRow): ObjectRow {
  return row;
}

function asNewest(row: ObjectRow, of: OfNewest): ObjectRow {
  if (hasNoNewestFields(row) && hasNoNewestFields(of)) return row; // the common case
  const { nullNumber, tokenCount, since } = of;
  return {
    ...asOlder(row),
    ...(nullNumber !== undefined && { nullNumber }),
    ...(tokenCount !== undefined && { tokenCount }),
    ...(since !== undefined && { since }),
  };
}

async function versionIn(
  reader: RowReader,
  key: string,
  found: FoundObject | undefined,
  versionId: string | null | undefined,
): Promise<ObjectRow> {
  const newest = found?.newest;
  if (versionId === undefined) {
    if (newest === undefined)
      throw new ObjectStoreError("no-such-object", `Cannot find the object ${key}: it does not exist`);
    if (newest.isDeleteMarker) throw isDeleteMarker(key, newest);
    return newest;
  }
  const number = newest === undefined ? undefined : numberOf(versionId, newest);
  const row =
    found === undefined || number === undefined || newest === undefined || number === newest.number
      ? newest
      : await olderVersion(reader, found.location, number);
  if (row === undefined || row.versionId !== versionId) {
    const why = "it does not exist, or was deleted";
    throw new ObjectStoreError("no-such-version", `Cannot find the version ${versionId ?? "null"} of ${key}: ${why}`);
  }
  if (row.isDeleteMarker) throw isDeleteMarker(key, row);
  return row;
}

const isDeleteMarker = (key: string, { versionId, modifiedMs }: ObjectRow): ObjectStoreError =>
  new ObjectStoreError("is-delete-marker", `Cannot find the object ${key}: it was deleted`, {
    versionId,
    modifiedMs,
    isDeleteMarker: true,
  });

async function olderVersion(reader: RowReader, location: TreeLocation, number: number): Promise<ObjectRow | undefined> {
  const stored = await reader.get(versionKey(location.key, number));
  return stored === undefined ? undefined : decodeObject(stored);
}

/** The number of a version, which its id begins with. */
export function numberOf(versionId: string | null, newest: ObjectRow): number | undefined {
  if (versionId === null) return newest.versionId === null ? newest.number : newest.nullNumber;
  const number = Number.parseInt(versionId.split("-", 1)[0] ?? "", 36);
  return Number.isSafeInteger(number) && number > 0 && number <= newest.number ? number : undefined;
}

/** Resolves an object for a change. Fails with `no-such-bucket` and `read-only`. */
export async function targetIn(reader: RowReader, { bucket, bucketId, key }: ObjectName): Promise<Target> {
  const row = await bucketIn(reader, bucket, bucketId);
  if (snapshotAt(row, key) === undefined) return { bucket: row, key };
  throw new ObjectStoreError(
    "read-only",
    `Cannot change ${key}: snapshots are read-only; copy the file to another path`,
  );
}

/** S3 reports no version id for buckets that never had versioning. */
export const reportedId = (bucket: BucketRow, versionId: string | null): string | null | undefined =>
  bucket.settings.versioning === "never" ? undefined : versionId;

export const resultOf = (bucket: BucketRow, { etag, modifiedMs, versionId }: ObjectRow): WriteResult => ({
  etag,
  modifiedMs,
  versionId: reportedId(bucket, versionId),
});
