/**
 * The file system's buckets and objects, as database rows (`object-keys.ts`).
 * Owns    how requests become transactions.
 * Leaves  the effect of a change on an object's rows to `object-versions.ts`, group commit to `change-queue.ts`,
 *         changes of buckets to `bucket-changes.ts`, and the bytes of objects to the `ContentStore`.
 */
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { forLongReads } from "../../database/long-reads.ts";
import { pointSnapshots } from "../../database/point-snapshots.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import type { Random } from "../../ports/random.ts";
import type { TaskRegistry } from "../../ports/task-registry.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { Content, EncodingStore } from "../contents/content-store.ts";
import { EncryptedContents, MANAGED } from "../encryption/encrypted-contents.ts";
import { Keyring, type MasterKeys } from "../encryption/keyring.ts";
import { MANAGED_MARK, ObjectEncryption } from "../encryption/object-encryption.ts";
import { NameTree } from "../namespace/name-tree.ts";
import { storedRows, TransactionRows } from "../namespace/transaction-rows.ts";
import { append, TOKENS_MAX } from "./appends.ts";
import { BucketChanges } from "./bucket-changes.ts";
import { countedIn } from "./bucket-counts.ts";
import { checkKeyOf, checkObjectKey } from "./bucket-names.ts";
import type { RestoredBuckets } from "./bucket-restore.ts";
import { type BucketRow, BucketTable, bucketIn, decodeBucket, trashOf } from "./bucket-table.ts";
import { ChangeQueue, type Needs, type Verify } from "./change-queue.ts";
import { checkRead, checkWrite } from "./conditions.ts";
import { copy, rename } from "./copies.ts";
import { FolderQuotas } from "./folder-quotas.ts";
import { Garbage } from "./garbage.ts";
import { InodeIndex } from "./inode-index.ts";
import { JoinedWrites } from "./joined-writes.ts";
import { Lifecycle } from "./lifecycle.ts";
import { deleteChange, putChange } from "./object-changes.ts";
import { ObjectEvents } from "./object-events.ts";
import { bucketKey, countKey, NAMES } from "./object-keys.ts";
import { listObjects, listVersions } from "./object-lists.ts";
import { ObjectLocks, requireObjectLock, type TimeBounds } from "./object-lock.ts";
import { decodeObject, infoOf, type ObjectRow } from "./object-row.ts";
import {
  type AppendOptions,
  type BucketIdentity,
  type BucketInfo,
  type CopyOptions,
  type CopySource,
  type DeleteResult,
  type FolderQuota,
  type ListRequest,
  type NewObject,
  type ObjectName,
  type ObjectPage,
  type ObjectStore,
  type QuotaLimits,
  type ReadConditions,
  type StoredObject,
  type VersionPage,
  type WriteResult,
} from "./object-store.ts";
import { ObjectVersions, reportedId, rowsOf, type Target, targetIn } from "./object-versions.ts";
import { owning } from "./owned-content.ts";
import { PendingSpace } from "./pending-space.ts";
import { runChecks } from "./pinned-bucket.ts";
import { type LoadedObjects, ReadQueue } from "./read-queue.ts";
import { withReceipt } from "./receipts.ts";
import { SharedBlobs } from "./shared-blobs.ts";
import { DatabaseSnapshots } from "./snapshot-store.ts";
import { pathsOutsideSnapshots, snapshotAt, sourceIn } from "./snapshots.ts";
import type { StoreParts } from "./store-parts.ts";
import { Layouts } from "./stored-content.ts";
import { TailMerger } from "./tail-merger.ts";
import { DatabaseTrash, hasTrash } from "./trash.ts";
import { Uploads } from "./uploads.ts";

export interface ObjectStoreOptions {
  readonly database: Database;
  readonly contents: EncodingStore;
  readonly features: FeatureGates;
  readonly clock: Clock;
  readonly random: Random;
  readonly kernels: Kernels;
  readonly observer: Observer;
  readonly tasks?: TaskRegistry | undefined;
  /** For SSE-S3. Default: the node has none. */
  readonly masterKeys?: MasterKeys | undefined;
  /** A branch uses that of `main`. Default: the keyring of `database`. */
  readonly keyring?: Keyring;
  /** This node's name in the usage counters (`bucket-counts.ts`). A duplicate name only causes contention. */
  readonly node: string;
  /** Fails if one of these writer sessions has ended, and prevents them from ending before the commit. */
  readonly requireSessions: (tx: DatabaseTransaction<Uint8Array>, sessions: readonly number[]) => Promise<void>;
  /** The time according to a majority of the voters. Never rejects. Undefined: no majority has responded. */
  readonly timeBounds: () => Promise<TimeBounds | undefined>;
  /** Whether the disk of any node is full. Default: never. */
  readonly isDiskFull?: (() => boolean) | undefined;
  /** Whether lifecycle rules and the expiry of the trash must wait. Default: never. */
  readonly isHeld?: (() => boolean) | undefined;
  readonly tuning?: ObjectStoreTuning;
}

/** Limits that tests lower. */
export interface ObjectStoreTuning {
  readonly batchMax?: number;
  /** Default 8 MiB. */
  readonly blobBytes?: number;
  /** Minimum size of each part of an upload except the last. Default 5 MiB. */
  readonly partBytesMin?: number;
  /** Extents in the row of an object. */
  readonly extentsMax?: number;
  /** Extents of a file that is written or appended to. */
  readonly fileExtentsMax?: number;
  /** Append tokens retained per object. */
  readonly tokensMax?: number;
  /** Extents in a row of a layout. */
  readonly rowExtents?: number;
  /** Rows that one transaction removes from the trash or as garbage. */
  readonly stepRows?: number;
  /** Minimum number of blobs at the end of an object that are merged together. */
  readonly joinMin?: number;
  /** Extents that the compaction of a file examines at a time. */
  readonly windowExtents?: number;
  /** Objects that the rename of a folder counts for quotas, or reports to subscribers. */
  readonly movedMax?: number;
  /** How often a node checks whether it should apply lifecycle rules. Default: an hour. */
  readonly everyMs?: number;
  /** Versions that lifecycle rules evaluate in one step. */
  readonly pageRows?: number;
}

const PART_BYTES_MIN = 5 * 1024 * 1024;

/** The object store of a node, with its background tasks. */
export interface OpenObjectStore
  extends ObjectStore,
    Pick<RestoredBuckets, "stageBucket" | "publishBucket" | "discardBucket"> {
  /** For the inodes, which work on the same rows. */
  readonly parts: StoreParts;
  /** For files that commit with a SQL transaction. */
  readonly joined: JoinedWrites;
  /** Starts taking part in applying lifecycle rules. */
  beginLifecycle(): void;
  /** Starts removing the rows that this or another node has left, for example when it stopped (`garbage.ts`). */
  removeGarbage(): void;
  /** Ends the background work. Requests are still served. */
  close(): Promise<void>;
}

export function openObjectStore(options: ObjectStoreOptions): OpenObjectStore {
  return new DatabaseObjectStore(options);
}

class DatabaseObjectStore implements OpenObjectStore {
  readonly contents: EncryptedContents;
  readonly encryption: ObjectEncryption;
  readonly snapshots: DatabaseSnapshots;
  readonly trash: DatabaseTrash;
  readonly joined: JoinedWrites;
  readonly #parts: StoreParts;
  readonly #node: string;
  /** For adding up the usage of a folder. */
  readonly #longReads: Database<Uint8Array>;
  readonly #buckets: BucketTable;
  readonly #bucketChanges: BucketChanges;
  readonly #uploads: Uploads;
  readonly #garbage: Garbage;
  readonly #pending: PendingSpace;
  readonly #merger: TailMerger;
  readonly #lifecycle: Lifecycle;

  constructor(options: ObjectStoreOptions) {
    const { masterKeys, clock, random, kernels, observer, tasks, node, requireSessions, tuning = {} } = options;
    const database = options.database.withValues(storedRows);
    this.#longReads = forLongReads(database, { clock, random });
    const newId = idsOf(random);
    const names = new NameTree(NAMES, newId, {
      onMovedRemoved: (rows, root, id) => new InodeIndex(rows, root).placeFolder(id, undefined),
      features: options.features,
    });
    const { blobBytes = BLOB_BYTES_MAX } = tuning;
    const keyring = options.keyring ?? new Keyring({ database, clock, random, kernels, masterKeys });
    const contents = new EncryptedContents({ ...options, keyring, blobBytes });
    this.contents = contents;
    this.encryption = new ObjectEncryption({ keyring, contents, kernels, random });
    const layouts = new Layouts({ newId, clock }, new SharedBlobs(blobBytes), tuning);
    const removeGarbage = (): void => this.removeGarbage();
    const buckets = new BucketTable(database, clock);
    this.#buckets = buckets;
    const { isDiskFull } = options;
    this.#bucketChanges = new BucketChanges({ database, buckets, clock, names, newId, isDiskFull, removeGarbage });
    const own = {
      ...tuning,
      database,
      clock,
      names,
      node,
      newId,
      changeBucket: <R>(name: string, change: (rows: TransactionRows) => Promise<R>) =>
        this.#bucketChanges.transaction(name, change),
    };
    const locks = new ObjectLocks(clock, options.timeBounds);
    const events = new ObjectEvents({ clock, random }, tuning.movedMax);
    const countingAs = (counter: string): Pick<StoreParts, "versions" | "quotas"> => {
      const quotas = new FolderQuotas({ ...own, database: this.#longReads, node: counter });
      return {
        quotas,
        versions: new ObjectVersions({ clock, names, layouts, locks, events, quotas, node: counter, newId }),
      };
    };
    const { quotas, versions } = countingAs(node);
    this.snapshots = new DatabaseSnapshots({
      ...own,
      removeGarbage,
      checkSpace: (action) => this.#bucketChanges.checkSpace(action),
    });
    this.#node = node;
    this.#pending = new PendingSpace({ database, contents, clock, observer, tasks, node });
    const verify: Verify = (rows, objects) => runChecks(versions, rows, objects);
    this.#parts = {
      database,
      contents,
      encryption: this.encryption,
      buckets: this.#buckets,
      clock,
      kernels,
      names,
      versions,
      quotas,
      changes: new ChangeQueue({
        ...tuning,
        database,
        clock,
        names,
        requireSessions,
        contents,
        pending: this.#pending,
        removeGarbage,
        verify,
        load: async (rows, needs) => {
          await this.#load(rows, needs, { counts: true });
          await prefetchRelated(rows, needs, { quotas, names });
        },
      }),
      reads: new ReadQueue({
        database,
        points: database.through(pointSnapshots),
        clock,
        verify,
        load: (rows, needs) => this.#load(rows, needs),
      }),
      newId,
      blobBytes,
      partBytesMin: tuning.partBytesMin ?? PART_BYTES_MIN,
      tokensMax: tuning.tokensMax ?? TOKENS_MAX,
    };
    this.trash = new DatabaseTrash({ ...tuning, ...this.#parts, node });
    this.#merger = new TailMerger(this.#parts, tuning);
    this.#garbage = new Garbage({
      ...tuning,
      changes: this.#parts.changes,
      clock,
      observer,
      tasks,
      layouts,
      names,
      node,
      abortSome: (work, bucket, limit) => this.#uploads.abortSome(work, bucket, limit),
    });
    this.joined = new JoinedWrites({
      node,
      requireSessions,
      pending: this.#pending,
      partsOf: (counter) => ({ ...this.#parts, ...countingAs(counter) }),
      load: async (rows, needs) => {
        await this.#load(rows, needs);
      },
      removeGarbage: (prefix) => this.#garbage.removeNow(prefix),
    });
    this.#uploads = new Uploads(this.#parts, node);
    this.#lifecycle = new Lifecycle({
      ...tuning,
      parts: this.#parts,
      buckets: this.#buckets,
      uploads: this.#uploads,
      garbage: this.#garbage,
      trash: this.trash,
      isHeld: options.isHeld,
      timeBounds: options.timeBounds,
      random,
      observer,
      tasks,
      node,
    });
  }

  get parts(): StoreParts {
    return this.#parts;
  }

  beginLifecycle(): void {
    this.#lifecycle.begin();
  }

  removeGarbage(): void {
    this.#garbage.wake();
  }

  close(): Promise<void> {
    this.#pending.close();
    this.#garbage.close();
    return this.#lifecycle.close();
  }

  readonly createBucket: ObjectStore["createBucket"] = (name, options) =>
    this.#bucketChanges.createBucket(name, options);
  readonly changeBucket: ObjectStore["changeBucket"] = (...request) => this.#bucketChanges.changeBucket(...request);
  readonly deleteBucket: ObjectStore["deleteBucket"] = (name) => this.#bucketChanges.deleteBucket(name);
  readonly stageBucket: RestoredBuckets["stageBucket"] = (staging, name) =>
    this.#bucketChanges.stageBucket(staging, name);
  readonly publishBucket: RestoredBuckets["publishBucket"] = (...request) =>
    this.#bucketChanges.publishBucket(...request);
  readonly discardBucket: RestoredBuckets["discardBucket"] = (...request) =>
    this.#bucketChanges.discardBucket(...request);

  listBuckets(): Promise<readonly BucketInfo[]> {
    return this.#buckets.list();
  }

  async bucket(name: string): ReturnType<ObjectStore["bucket"]> {
    const { id, createdMs, owner, settings } = await this.#buckets.get(name);
    return { name, id, createdMs, owner, settings };
  }

  async requireBucket({ name, id }: BucketIdentity): Promise<void> {
    await bucketIn(this.#parts.database, name, id);
  }

  put(object: NewObject): Promise<WriteResult> {
    const comparesSealed = object.conditions !== undefined && this.encryption.keyring.hasKeyFile;
    const isPlain = object.encryption === undefined && !comparesSealed;
    return isPlain ? this.#put(object) : this.#putSealed(object);
  }

  /** encryption/sealed-digests. A restore has no customer's key, and passes the digests as they were stored. */
  async #putSealed(object: NewObject): Promise<WriteResult> {
    const { encryption: mark, customerKey } = object;
    const customer = customerKey && ({ type: "customer", key: customerKey } as const);
    let sealed: NewObject;
    try {
      const seal = await this.encryption.sealOf(mark === MANAGED_MARK ? MANAGED : customer);
      const conditions = await this.encryption.decoding(object.conditions);
      sealed = { ...seal.seal(object), ...(conditions && { conditions }) };
    } catch (error) {
      this.contents.discard([object.content]);
      throw error;
    }
    const result = await this.#put(sealed);
    return mark === MANAGED_MARK ? { ...result, etag: object.etag } : result;
  }

  async #put(object: NewObject): Promise<WriteResult> {
    return await owning(this.contents, [object.content], async () => {
      checkKeyOf(object);
      const { changes, clock } = this.#parts;
      const change = putChange(this.#parts, object);
      if (object.request === undefined) return await changes.submit(change);
      const repeated = { etag: object.etag, modifiedMs: clock.wallMs(), versionId: undefined };
      return await changes.submit(withReceipt(change, object.request, clock, repeated));
    });
  }

  async get(name: ObjectName, options: Parameters<ObjectStore["get"]>[1] = {}): Promise<StoredObject> {
    const outside = pathsOutsideSnapshots(name.key)[0];
    // The path in a snapshot is longer.
    checkKeyOf(outside === undefined || outside === "" ? name : { ...name, key: outside });
    const { reads, versions } = this.#parts;
    const { versionId } = options;
    const decoding = this.encryption.decoding(options.conditions);
    const conditions = decoding instanceof Promise ? await decoding : decoding;
    const object = await reads.submit({
      objects: [name],
      isPoint: versionId === undefined && outside === undefined,
      run: (rows, loaded) => {
        // Most reads are of the newest version, which is already loaded.
        const isLoaded = outside === undefined && versionId === undefined && name.bucketId === undefined;
        const stored = isLoaded ? loaded?.get(name) : undefined;
        const newest = stored === undefined ? undefined : decodeObject(stored);
        if (newest?.isDeleteMarker === false) return this.#objectOf(rows, name, newest, conditions);
        return sourceIn(rows, name)
          .then((source) => versions.get(rows, source, versionId))
          .then((row) => this.#objectOf(rows, name, row, conditions));
      },
    });
    if (object.info.encryption === undefined) return object;
    return { ...object, info: await this.encryption.withEtag(object.info) };
  }

  #objectOf(
    rows: TransactionRows,
    { key }: ObjectName,
    row: ObjectRow,
    conditions: ReadConditions | undefined,
  ): StoredObject | Promise<StoredObject> {
    if (conditions !== undefined) checkRead(conditions, row, key);
    const info = infoOf(key, row);
    if (row.content.type === "inline") return { info, content: row.content, posix: row.posix };
    return this.#parts.versions.layouts.load(rows, row).then(({ content, ...parts }) => ({
      info: parts.partSizes === undefined ? info : { ...info, ...parts },
      content,
      posix: row.posix,
    }));
  }

  async delete(name: ObjectName, options: Parameters<ObjectStore["delete"]>[1] = {}): Promise<DeleteResult> {
    checkKeyOf(name);
    const decoding = this.encryption.decoding(options.conditions);
    const conditions = decoding instanceof Promise ? await decoding : decoding;
    const { changes, clock } = this.#parts;
    const change = deleteChange(this.#parts, name, options, conditions);
    if (options.request === undefined) return await changes.submit(change);
    const repeated = { versionId: undefined, isDeleteMarker: false };
    return await changes.submit(withReceipt(change, options.request, clock, repeated));
  }

  async copy(source: CopySource, target: ObjectName, options: CopyOptions): Promise<WriteResult> {
    const { encryption } = this;
    // fs-write/arrival-order: a needless `await` would let later changes overtake this one.
    const decodedSource = encryption.decoded(source);
    const from = decodedSource instanceof Promise ? await decodedSource : decodedSource;
    const decodedOptions = encryption.decoded(options);
    const to = decodedOptions instanceof Promise ? await decodedOptions : decodedOptions;
    return await encryption.withEtag(await copy(this.#parts, from, target, to));
  }

  async setAttributes(
    name: ObjectName,
    { tags, acl }: Parameters<ObjectStore["setAttributes"]>[1],
    { versionId, conditions: given }: Parameters<ObjectStore["setAttributes"]>[2] = {},
  ): Promise<{ readonly versionId: string | null | undefined }> {
    checkObjectKey(name.key);
    const decoding = this.encryption.decoding(given);
    const conditions = (decoding instanceof Promise ? await decoding : decoding) ?? {};
    const change = { ...(tags !== undefined && { tags }), ...(acl !== undefined && { acl }) };
    return await this.#parts.changes.submit({
      objects: [name],
      run: async (work) => {
        const target = await targetIn(work.rows, name);
        const changed = (old: ObjectRow): ObjectRow => {
          checkWrite(conditions, old, name.key);
          return { ...old, attributes: { ...old.attributes, ...change } };
        };
        const row = await this.#parts.versions.change(work, target, versionId, changed, { isSilent: false });
        return { versionId: reportedId(target.bucket, row.versionId) };
      },
    });
  }

  async setLock(
    ...[name, change, { versionId, bypassGovernance } = {}]: Parameters<ObjectStore["setLock"]>
  ): ReturnType<ObjectStore["setLock"]> {
    checkObjectKey(name.key);
    const given = "retention" in change ? { retention: change.retention ?? undefined } : change;
    return await this.#parts.changes.submit({
      objects: [name],
      run: async (work) => {
        const target = { ...(await targetIn(work.rows, name)), bypassGovernance };
        requireObjectLock(target.bucket.settings, name.key);
        const changed = (old: ObjectRow): ObjectRow => ({ ...old, lock: { ...old.lock, ...given } });
        const row = await this.#parts.versions.change(work, target, versionId, changed, { isSilent: false });
        return { versionId: row.versionId };
      },
    });
  }

  async list(request: ListRequest): Promise<ObjectPage> {
    const page = await this.#listing(request, (rows, bucket) => listObjects(this.#parts.names, rows, bucket, request));
    return { ...page, objects: await this.encryption.withEtags(page.objects) };
  }

  async listVersions(request: Parameters<ObjectStore["listVersions"]>[0]): Promise<VersionPage> {
    const page = await this.#listing(request, (rows, bucket) => listVersions(this.#parts.names, rows, bucket, request));
    return { ...page, versions: await this.encryption.withEtags(page.versions) };
  }

  /** Reads the bucket and the folders of the prefix and of the continuation point in one call. */
  async #listing<Page>(
    {
      bucket,
      bucketId,
      prefix = "",
      continuation,
    }: Pick<ListRequest, "bucket" | "bucketId" | "prefix" | "continuation">,
    list: (rows: TransactionRows, bucket: BucketRow) => Promise<Page>,
  ): Promise<Page> {
    return await this.#parts.database.snapshot(async (snapshot) => {
      const rows = new TransactionRows(snapshot);
      const keys = continuation?.startsWith(prefix) === true ? [prefix, continuation] : [prefix];
      await this.#load(rows, [{ objects: keys.map((key) => ({ bucket, key })) }]);
      return await list(rows, await bucketIn(rows, bucket, bucketId));
    });
  }

  readonly startUpload: ObjectStore["startUpload"] = (name, options) => this.#uploads.start(name, options);
  readonly putPart: ObjectStore["putPart"] = (upload, part) => this.#uploads.putPart(upload, part);
  readonly copyPart: ObjectStore["copyPart"] = (source, upload) => this.#uploads.copyPart(source, upload);
  readonly completeUpload: ObjectStore["completeUpload"] = (...request) => this.#uploads.complete(...request);
  readonly abortUpload: ObjectStore["abortUpload"] = (upload) => this.#uploads.abort(upload);
  readonly listUploads: ObjectStore["listUploads"] = (request) => this.#uploads.list(request);
  readonly listParts: ObjectStore["listParts"] = (upload, options) => this.#uploads.listParts(upload, options);

  rename(bucket: string, from: string, to: string, options: Parameters<ObjectStore["rename"]>[3] = {}): Promise<void> {
    return rename(this.#parts, bucket, { from, to, ...options });
  }

  append(name: ObjectName, content: Content, options: AppendOptions = {}): ReturnType<ObjectStore["append"]> {
    return append(this.#parts, name, content, { ...options, merger: this.#merger });
  }

  changeFolderQuota(bucket: string, folder: string, change: (limits: QuotaLimits) => QuotaLimits): Promise<void> {
    return this.#parts.quotas.change(bucket, folder, change);
  }

  async folderQuotas(bucket: string, prefix: string, limit: number): Promise<readonly FolderQuota[]> {
    return await this.#parts.database.snapshot(async (snapshot) =>
      this.#parts.quotas.list(snapshot, await bucketIn(snapshot, bucket), prefix, limit),
    );
  }

  /** Includes all versions. A bucket or a folder with a quota takes a few row reads; other folders are scanned. */
  async usage(
    bucket: string,
    prefix = "",
    options: { readonly signal?: AbortSignal } = {},
  ): ReturnType<ObjectStore["usage"]> {
    const { quotas } = this.#parts;
    return await this.#longReads.snapshot(async (snapshot) => {
      const row = await bucketIn(snapshot, bucket);
      if (prefix === "") {
        const pendingBytes = await this.#pending.bytesOf(snapshot, bucket);
        return { ...(await countedIn(snapshot, row.id)), ...(pendingBytes > 0 && { pendingBytes }) };
      }
      const of = snapshotAt(row, prefix);
      if (of !== undefined) {
        const source = await sourceIn(snapshot, { bucket, key: prefix });
        return await quotas.usage(rowsOf(snapshot, source), of.roots[0] ?? row.id, source.key);
      }
      return (await quotas.counted(snapshot, row, prefix)) ?? (await quotas.usage(snapshot, row.id, prefix));
    }, options);
  }

  /**
   * Prefetches the rows that requests need, in one call if their folders are cached. `counts`: also this node's usage
   * counters of the buckets. Only changes need them: if each GET read this row, every PUT would be unable to commit at
   * its timestamp. Returns the rows of the objects if all their bucket ids were cached.
   */
  async #load(
    rows: TransactionRows,
    needs: readonly Needs[],
    { counts = false }: { readonly counts?: boolean } = {},
  ): Promise<LoadedObjects | undefined> {
    const { names } = this.#parts;
    const objects: ObjectName[] = [];
    const keys: Tuple[] = [];
    for (const need of needs) {
      for (const object of need.objects) objects.push(object);
      for (const key of need.keys ?? []) keys.push(key);
    }
    const guessed = new Map<string, string | undefined>();
    for (const { bucket } of objects) if (!guessed.has(bucket)) guessed.set(bucket, this.#buckets.guess(bucket));
    for (const [name, id] of guessed) {
      keys.push(bucketKey(name));
      if (counts && id !== undefined) keys.push(countKey(id, this.#node));
    }
    const files = await names.load(rows, pathsIn(objects, guessed), keys);
    const wrong = new Map<string, string>();
    let areRight = true;
    for (const [name, guess] of guessed) {
      const stored = await rows.get(bucketKey(name));
      const id = stored === undefined ? undefined : decodeBucket(stored).id;
      areRight &&= id !== undefined && id === guess;
      if (id === undefined || id === guess) continue;
      this.#buckets.noteId(name, id);
      wrong.set(name, id);
    }
    if (wrong.size > 0) await names.load(rows, pathsIn(objects, wrong));
    if (!areRight || counts) return undefined;
    const loaded = new Map<ObjectName, Uint8Array | undefined>();
    objects.forEach((object, i) => void loaded.set(object, files[i])); // each has a path
    return loaded;
  }
}

const pathsIn = (
  objects: readonly ObjectName[],
  roots: ReadonlyMap<string, string | undefined>,
): readonly { readonly root: string; readonly path: string }[] =>
  objects.map(({ bucket, key }) => ({ root: roots.get(bucket) ?? "", path: key })).filter(({ root }) => root !== "");

const ALPHABET = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz-_";

/**
 * Generates unique ids: a random 72-bit prefix and a counter. So the folders that one node creates are adjacent, and a
 * batch of its changes touches few tablets.
 */
function idsOf(random: Random): () => string {
  const prefix = Array.from({ length: 12 }, () => ALPHABET.charAt(random.below(ALPHABET.length))).join("");
  let count = 0;
  return () => {
    const number = (count++).toString(36);
    return prefix + ALPHABET.charAt(number.length) + number;
  };
}

/** Prefetches the folder quotas and trash entries of changes in few calls. Buckets that have neither cost nothing. */
async function prefetchRelated(
  rows: TransactionRows,
  needs: readonly Needs[],
  { quotas, names }: { readonly quotas: FolderQuotas; readonly names: NameTree },
): Promise<void> {
  const buckets = new Map<string, BucketRow | undefined>();
  for (const { objects } of needs) {
    for (const { bucket } of objects) {
      if (buckets.has(bucket)) continue;
      const stored = await rows.get(bucketKey(bucket)); // it was loaded with the objects
      const row = stored === undefined ? undefined : decodeBucket(stored);
      buckets.set(bucket, row?.hasFolderQuotas === true || (row !== undefined && hasTrash(row)) ? row : undefined);
    }
  }
  if ([...buckets.values()].every((bucket) => bucket === undefined)) return;
  const targets = needs.flatMap(({ objects }) =>
    objects.flatMap(({ bucket: name, key }): readonly Target[] => {
      const bucket = buckets.get(name);
      return bucket === undefined ? [] : [{ bucket, key }];
    }),
  );
  await quotas.load(rows, targets);
  const trashed = targets.filter(({ bucket }) => hasTrash(bucket));
  const locations = trashed.map(({ bucket, key }) => ({ root: trashOf(bucket.id), path: key }));
  if (locations.length > 0) await names.load(rows, locations);
}
