/**
 * Hard quotas of folders, in addition to the bucket quota.
 * Source  directory quotas in HDFS ("HDFS Quotas Guide"): they count everything below a directory, and move with it.
 *
 * A quota is a row keyed by the path of its folder, so it persists when the folder is empty, and deleting the folder
 * does not bypass it. Each change is counted in all quotas above its object, in the same transaction.
 * `bucket-counts.ts` explains how nodes count without contention.
 *
 * folder-quota/exact-count. The count is exactly the usage below the folder, including older versions. This holds from
 *     the folder's first quota on, even with concurrent writes while the existing objects are being counted.
 * folder-quota/follows-rename. When a folder is renamed, its quota and those of its subfolders move with it, and the
 *     quotas above the old and the new path are updated in the same transaction.
 * folder-quota/counts-kept. A deleted file that is still open counts in the quotas that were above it when it was
 *     deleted. It has its own counter in each, because it does not move with a renamed folder.
 *
 * Example for folder-quota/exact-count: `2024/` has 70 bytes when it gets a quota.
 *     1. The row is created without limits, and every change now counts. A client stores 5 bytes: 5 are counted.
 *     2. At one snapshot 75 bytes exist and 5 are counted, so 70 existed before.
 *     3. The 70 get their own counter, and the limits take effect. 10 more arrived during step 2: 15 + 70 are counted,
 *        and that many exist.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import { walkTree } from "../namespace/tree-list.ts";
import { type Amount, type Counted, countChange, countedIn, difference, NOTHING } from "./bucket-counts.ts";
import { type BucketRow, bucketIn, encodeBucket } from "./bucket-table.ts";
import { bucketKey, countKey, countsOf, quotaKey, quotasOf } from "./object-keys.ts";
import { decodeObjectValue } from "./object-row.ts";
import { type FolderQuota, ObjectStoreError, type QuotaLimits } from "./object-store.ts";
import type { PosixFields } from "./posix-fields.ts";
import { storedBytesOf } from "./stored-content.ts";

interface QuotaRow {
  /** The id of its usage counters. */
  readonly id: string;
  readonly limits: QuotaLimits;
  readonly number: number;
  /** folder-quota/exact-count: the objects that existed before the quota are counted. */
  readonly isCounted: boolean;
}

const encode = (row: QuotaRow): Uint8Array => utf8(JSON.stringify(row));
const decode = (bytes: Uint8Array): QuotaRow => JSON.parse(fromUtf8(bytes)) as QuotaRow; // written above

/** The path is part of a key, whose size is limited. */
const PATH_BYTES_MAX = 900;
/** Default limit on the versions that a rename counts. More would block other writers during its transaction. */
const MOVED_MAX = 10_000;
/** The node name in the counter of the usage that predates the quota. No real node has this name. */
const BEFORE = "";
/** Likewise, for folder-quota/counts-kept. */
const KEPT = "~kept";
/** A sum yields to the event loop after this many objects. */
const SUM_ROWS = 256;

export interface FolderQuotasOptions {
  readonly database: Database<Uint8Array>;
  readonly clock: Pick<Clock, "laterIteration">;
  readonly names: NameTree;
  readonly node: string;
  readonly newId: () => string;
  /** Maximum number of versions that a rename counts. */
  readonly movedMax?: number;
  /** A transaction that changes the row of a bucket. */
  readonly changeBucket: <R>(name: string, change: (rows: TransactionRows) => Promise<R>) => Promise<R>;
}

interface ObjectIn {
  readonly bucket: BucketRow;
  readonly key: string;
}

export class FolderQuotas {
  readonly #options: FolderQuotasOptions;

  constructor(options: FolderQuotasOptions) {
    this.#options = options;
  }

  /**
   * Prefetches the rows that `count` needs for many objects, in two calls, and returns the keys of the counters. Reads
   * nothing if no folder has a quota.
   */
  async load(rows: TransactionRows, objects: readonly ObjectIn[]): Promise<readonly Tuple[]> {
    const keys = objects.flatMap(({ bucket, key }) =>
      bucket.hasFolderQuotas === true ? foldersOf(key).map((folder) => quotaKey(bucket.id, folder)) : [],
    );
    if (keys.length === 0) return [];
    await rows.load(keys);
    const found = await Promise.all(keys.map((key) => rows.get(key)));
    const quotas = found.filter((row) => row !== undefined).map(decode);
    const counters = quotas.map(({ id }) => countKey(id, this.#options.node));
    await rows.load(counters);
    return counters;
  }

  /** Counts a change of an object in all ancestor folders. Fails with QUOTA_EXCEEDED. */
  async count(rows: TransactionRows, { bucket, key }: ObjectIn, change: Amount): Promise<void> {
    if (bucket.hasFolderQuotas === true) await this.#count(rows, bucket, foldersOf(key), change);
  }

  /** folder-quota/counts-kept: the quotas that will count an object after its deletion. */
  async keptIn(rows: TransactionRows, { bucket, key }: ObjectIn): Promise<PosixFields["keptIn"]> {
    const found: [folder: string, id: string][] = [];
    for (const folder of bucket.hasFolderQuotas === true ? foldersOf(key) : []) {
      const quota = await quotaAt(rows, quotaKey(bucket.id, folder));
      if (quota?.isCounted === true) found.push([folder, quota.id]);
    }
    return found.length === 0 ? undefined : found;
  }

  /** folder-quota/counts-kept. Fails with QUOTA_EXCEEDED if the file grows, but never for its deletion. */
  async countKept(rows: TransactionRows, root: string, keptIn: PosixFields["keptIn"], change: Amount): Promise<void> {
    for (const [folder, id] of keptIn ?? []) {
      const found = await quotaWithId(rows, root, folder, id);
      if (found === undefined) continue;
      const counted = { id, what: `the folder ${found.folder}`, quotaNumber: found.row.number };
      // Also for a deletion the limit is tried first, because that revokes the shares that nodes could still use.
      await countChange(rows, { ...counted, quota: found.row.limits }, KEPT, change).catch((error: unknown) => {
        if (change.objects <= 0 || !hasCode(error, "QUOTA_EXCEEDED")) throw error;
        return countChange(rows, counted, KEPT, change);
      });
    }
  }

  /** folder-quota/exact-count. Empty limits remove it. Fails with CONFLICT on a concurrent rename or removal. */
  async change(bucket: string, folder: string, change: (limits: QuotaLimits) => QuotaLimits): Promise<void> {
    checkFolder(folder);
    const { changeBucket, database } = this.#options;
    const uncounted = await changeBucket(bucket, (rows) => this.#begin(rows, bucket, folder, change));
    if (uncounted === undefined) return;
    const { root, id } = uncounted;
    const before = await database.snapshot(async (snapshot) =>
      difference(await this.usage(snapshot, root, folder), await countedIn(snapshot, id)),
    );
    await changeBucket(bucket, async (rows) => {
      const key = quotaKey(root, folder);
      const row = await quotaAt(rows, key);
      if (row?.id !== id) {
        const why = "it was renamed, or its quota removed, at the same time; try again";
        throw new AlthingError("CONFLICT", `Cannot set the quota of the folder ${folder}: ${why}`);
      }
      if (!row.isCounted) {
        await rows.get(countKey(id, BEFORE));
        rows.put(countKey(id, BEFORE), utf8(JSON.stringify(before)));
      }
      rows.put(key, encode({ id, limits: change(row.limits), number: row.number + 1, isCounted: true }));
    });
  }

  /** Completes the change if the folder is already counted. Otherwise starts counting. */
  async #begin(
    rows: TransactionRows,
    name: string,
    folder: string,
    change: (limits: QuotaLimits) => QuotaLimits,
  ): Promise<{ readonly root: string; readonly id: string } | undefined> {
    const bucket = await bucketIn(rows, name);
    const key = quotaKey(bucket.id, folder);
    const quota = await quotaAt(rows, key);
    const limits = change(quota?.limits ?? {});
    if (limits.bytes === undefined && limits.objects === undefined) {
      if (quota === undefined) return undefined;
      await removeQuota(rows, key);
      for await (const _ of rows.scan({ ...quotasOf(bucket.id), limit: 1 })) return undefined;
      rows.put(bucketKey(name), encodeBucket({ ...bucket, hasFolderQuotas: false }));
      return undefined;
    }
    if (quota?.isCounted === true) {
      rows.put(key, encode({ ...quota, limits, number: quota.number + 1 }));
      return undefined;
    }
    if (bucket.hasFolderQuotas !== true) rows.put(bucketKey(name), encodeBucket({ ...bucket, hasFolderQuotas: true }));
    const id = quota?.id ?? this.#options.newId();
    if (quota === undefined) rows.put(key, encode({ id, limits: {}, number: 0, isCounted: false }));
    return { root: bucket.id, id };
  }

  async list(reader: RowReader, bucket: BucketRow, prefix: string, limit: number): Promise<readonly FolderQuota[]> {
    const found: FolderQuota[] = [];
    for await (const { folder, row } of quotasBelow(reader, bucket, prefix)) {
      if (found.length >= limit) break;
      if (row.isCounted) found.push({ folder, ...row.limits });
    }
    return found;
  }

  /** Returns the usage of a folder from its counters, if it has a quota. `except`: as in `countedIn`. */
  async counted(reader: RowReader, bucket: BucketRow, folder: string, except?: string): Promise<Amount | undefined> {
    if (bucket.hasFolderQuotas !== true || !canHaveQuota(folder)) return undefined;
    const quota = await quotaAt(reader, quotaKey(bucket.id, folder));
    return quota?.isCounted === true ? await countedIn(reader, quota.id, except) : undefined;
  }

  /** The quotas of a folder and of its ancestors. */
  async above(
    reader: RowReader,
    bucket: BucketRow,
    folder: string,
  ): Promise<readonly { readonly limits: QuotaLimits; readonly used: Amount }[]> {
    const folders = bucket.hasFolderQuotas === true ? foldersOf(folder) : [];
    const found = await Promise.all(folders.map((one) => quotaAt(reader, quotaKey(bucket.id, one))));
    const quotas = found.filter((quota) => quota !== undefined).filter(({ isCounted }) => isCounted);
    return await Promise.all(quotas.map(async ({ id, limits }) => ({ limits, used: await countedIn(reader, id) })));
  }

  /** The sum over all versions below a prefix. Fails with REQUEST_TOO_LARGE if there are more than `limit`. */
  async usage(
    reader: RowReader,
    root: string,
    prefix: string,
    limit: number = Number.POSITIVE_INFINITY,
  ): Promise<Amount> {
    const { names, clock } = this.#options;
    let [bytes, objects] = [0, 0];
    for await (const { isHidden, value } of walkTree(names, reader, root, prefix)) {
      if (isHidden) continue;
      bytes += storedBytesOf(decodeObjectValue(value).content);
      if (++objects > limit) {
        throw new AlthingError("REQUEST_TOO_LARGE", `Cannot count ${prefix}: it has more than ${limit} objects`);
      }
      if (objects % SUM_ROWS === 0) await new Promise<void>((resolve) => clock.laterIteration(resolve));
    }
    return { bytes, objects };
  }

  /** folder-quota/follows-rename. Moves the quotas of a folder that this transaction has just renamed to `to`. */
  async move(rows: TransactionRows, bucket: BucketRow, from: string, to: string): Promise<void> {
    if (bucket.hasFolderQuotas !== true || from === to) return;
    for await (const { folder } of quotasBelow(rows, bucket, to)) {
      const why = `${folder} has a quota, which would then be that of other files; remove it first`;
      throw new ObjectStoreError("precondition-failed", `Cannot rename ${from} to ${to}: ${why}`);
    }
    const [before, after] = [foldersOf(from).slice(0, -1), foldersOf(to).slice(0, -1)];
    const lost = await this.#withQuota(rows, bucket, without(before, after));
    const gained = await this.#withQuota(rows, bucket, without(after, before));
    if (lost.length + gained.length > 0) {
      const size = (await this.counted(rows, bucket, from, KEPT)) ?? (await this.#sizeOfMoved(rows, bucket, from, to));
      await this.#count(rows, bucket, lost, difference(NOTHING, size));
      await this.#count(rows, bucket, gained, size);
    }
    const moved: (readonly [folder: string, row: QuotaRow])[] = [];
    for await (const { folder, row } of quotasBelow(rows, bucket, from)) moved.push([folder, row]);
    for (const [folder, row] of moved) {
      if (!row.isCounted) {
        // `change` must be retried: it may have summed the empty path
        await removeQuota(rows, quotaKey(bucket.id, folder));
        continue;
      }
      const target = to + folder.slice(from.length);
      checkFolder(target);
      rows.delete(quotaKey(bucket.id, folder));
      await rows.get(quotaKey(bucket.id, target));
      rows.put(quotaKey(bucket.id, target), encode(row));
    }
  }

  async #sizeOfMoved(rows: TransactionRows, bucket: BucketRow, from: string, to: string): Promise<Amount> {
    const { movedMax = MOVED_MAX } = this.#options;
    try {
      return await this.usage(rows, bucket.id, to, movedMax);
    } catch (error) {
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      const why = `other quotas would count it, and it has more than ${movedMax} objects. Give ${from} a quota first: then its size is known`;
      throw new ObjectStoreError("precondition-failed", `Cannot rename ${from} to ${to}: ${why}`);
    }
  }

  async #withQuota(rows: TransactionRows, { id }: BucketRow, folders: readonly string[]): Promise<readonly string[]> {
    const stored = await Promise.all(folders.map((folder) => rows.get(quotaKey(id, folder))));
    return folders.filter((_, i) => stored[i] !== undefined);
  }

  async #count(rows: TransactionRows, { id }: BucketRow, folders: readonly string[], change: Amount): Promise<void> {
    for (const folder of folders) {
      const stored = await rows.get(quotaKey(id, folder));
      if (stored === undefined) continue;
      const { id: of, limits, number: quotaNumber, isCounted } = decode(stored);
      const quota: Counted = { id: of, what: `the folder ${folder}`, quotaNumber, ...(isCounted && { quota: limits }) };
      await countChange(rows, quota, this.#options.node, change);
    }
  }
}

/** Removes quotas of a deleted bucket. Returns whether there may be more. */
export async function removeSomeQuotas(rows: TransactionRows, bucket: string, limit: number): Promise<boolean> {
  let removed = 0;
  for await (const [key] of rows.scan({ ...quotasOf(bucket), limit })) {
    await removeQuota(rows, key);
    removed++;
  }
  return removed === limit;
}

async function quotaAt(reader: RowReader, key: Parameters<RowReader["get"]>[0]): Promise<QuotaRow | undefined> {
  const stored = await reader.get(key);
  return stored === undefined ? undefined : decode(stored);
}

/** The quota may have moved since it was that of `folder`. Undefined: it was removed. */
async function quotaWithId(
  reader: RowReader,
  root: string,
  folder: string,
  id: string,
): Promise<{ readonly folder: string; readonly row: QuotaRow } | undefined> {
  const row = await quotaAt(reader, quotaKey(root, folder));
  if (row?.id === id) return { folder, row };
  for await (const found of quotasBelow(reader, { id: root }, "")) if (found.row.id === id) return found;
  return undefined;
}

async function removeQuota(rows: TransactionRows, key: Parameters<TransactionRows["get"]>[0]): Promise<void> {
  const stored = await rows.get(key);
  if (stored === undefined) return;
  rows.delete(key);
  for await (const [count] of rows.scan(countsOf(decode(stored).id))) rows.delete(count);
}

async function* quotasBelow(
  reader: RowReader,
  bucket: Pick<BucketRow, "id">,
  prefix: string,
): AsyncGenerator<{ readonly folder: string; readonly row: QuotaRow }, void, undefined> {
  if (!canHaveQuota(prefix)) return; // its subfolders have longer paths
  for await (const [key, value] of reader.scan(quotasOf(bucket.id, prefix))) {
    const folder = key.at(-1) as string; // `quotaKey` ends in it
    if (!folder.startsWith(prefix)) return;
    yield { folder, row: decode(value) };
  }
}

/** The ancestor folders of an object, outermost first. For the path of a folder, includes the folder itself. */
function foldersOf(path: string): readonly string[] {
  const folders: string[] = [];
  for (let slash = path.indexOf("/"); slash >= 0; slash = path.indexOf("/", slash + 1)) {
    folders.push(path.slice(0, slash + 1));
  }
  return folders.filter(canHaveQuota);
}

const without = (all: readonly string[], some: readonly string[]): string[] => all.filter((one) => !some.includes(one));

const canHaveQuota = (path: string): boolean =>
  path.length * 3 <= PATH_BYTES_MAX || (path.length <= PATH_BYTES_MAX && utf8(path).length <= PATH_BYTES_MAX);

function checkFolder(folder: string): void {
  const isShort = canHaveQuota(folder);
  if (folder.endsWith("/") && isShort) return;
  const why = isShort ? "the path of a folder ends in /" : `its path has more than ${PATH_BYTES_MAX} bytes`;
  throw new AlthingError("REQUEST_INVALID", `Cannot set a quota on ${folder}: ${why}`);
}
