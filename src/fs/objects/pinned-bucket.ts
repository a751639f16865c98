/**
 * The store for a request that a bucket's policy or ACL has admitted.
 *
 * pinned-bucket/same-bucket. The request uses the objects and changes the settings of that bucket only. If the bucket
 *     is deleted and created again meanwhile, it fails with `no-such-bucket`. The transaction that commits checks this.
 *     Changes of snapshots, quotas and the trash, and the deletion of the bucket, check it just before they start.
 * pinned-bucket/object-checked. If the ACL or the tags of an object have decided, the transaction that reads or changes
 *     the object repeats the decision on what it finds.
 *
 * Without pinned-bucket/same-bucket: an anonymous client begins an upload into a public bucket and sends its body
 * slowly. The bucket is replaced by a private one, and the upload overwrites one of its objects.
 * Without pinned-bucket/object-checked: a client is admitted to copy a public object. The owner replaces it with a
 * private one, and that one is copied.
 */
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { infoOf } from "./object-row.ts";
import {
  type BucketIdentity,
  isMissing,
  type ListRequest,
  type ObjectCheck,
  type ObjectName,
  type ObjectStore,
} from "./object-store.ts";
import type { ObjectVersions } from "./object-versions.ts";
import { sourceIn } from "./snapshots.ts";

export interface PinnedBucket extends BucketIdentity {
  /** pinned-bucket/object-checked, by key. */
  readonly checks?: ReadonlyMap<string, readonly ObjectCheck[]> | undefined;
}

/** Runs `ObjectName.checks` on the rows of a transaction. */
export async function runChecks(
  versions: ObjectVersions,
  rows: TransactionRows,
  objects: readonly ObjectName[],
): Promise<void> {
  for (const name of objects) {
    for (const { versionId, verify } of name.checks ?? []) {
      const row = await sourceIn(rows, name)
        .then((source) => versions.get(rows, source, versionId))
        .catch((error: unknown) => {
          if (isMissing(error)) return undefined;
          throw error;
        });
      verify(row && infoOf(name.key, row));
    }
  }
}

/** Other buckets are not affected. A multipart upload is already bound to the bucket in which it has started. */
export function pinBucket(store: ObjectStore, { name: bucket, id, checks }: PinnedBucket): ObjectStore {
  const pin = <Name extends ObjectName>(name: Name): Name => {
    if (name.bucket !== bucket) return name;
    const added = checks?.get(name.key);
    return { ...name, bucketId: id, ...(added && { checks: [...added, ...(name.checks ?? [])] }) };
  };
  const pinList = <Request extends Pick<ListRequest, "bucket">>(request: Request): Request =>
    request.bucket === bucket ? { ...request, bucketId: id } : request;
  const check = (name: string): Promise<void> =>
    name === bucket ? store.requireBucket({ name, id }) : Promise.resolve();
  /** An id is never used again. So if the bucket still has it after a read, it had it during the read. */
  const checkedRead = async <Result>(name: string, read: Promise<Result>): Promise<Result> => {
    const result = await read;
    await check(name);
    return result;
  };
  return {
    contents: store.contents,
    encryption: store.encryption,
    snapshots: {
      create: (name, ...request) => check(name).then(() => store.snapshots.create(name, ...request)),
      list: (name) => checkedRead(name, store.snapshots.list(name)),
      remove: (name, ...request) => check(name).then(() => store.snapshots.remove(name, ...request)),
    },
    trash: {
      list: (name, request) => checkedRead(name, store.trash.list(name, request)),
      restore: (name, options) => store.trash.restore(pin(name), options),
      removeSome: (name, request) => check(name).then(() => store.trash.removeSome(name, request)),
    },

    changeBucket: (name, change, other) => store.changeBucket(name, change, name === bucket ? id : other),
    put: (object) => store.put(pin(object)),
    get: (name, options) => store.get(pin(name), options),
    delete: (name, options) => store.delete(pin(name), options),
    copy: (source, target, options) => store.copy(pin(source), pin(target), options),
    setAttributes: (name, change, options) => store.setAttributes(pin(name), change, options),
    setLock: (name, change, options) => store.setLock(pin(name), change, options),
    append: (name, content, options) => store.append(pin(name), content, options),
    startUpload: (name, options) => store.startUpload(pin(name), options),
    putPart: (upload, part) => store.putPart(pin(upload), part),
    copyPart: (source, upload) => store.copyPart(pin(source), pin(upload)),
    completeUpload: (upload, parts, options) => store.completeUpload(pin(upload), parts, options),
    abortUpload: (upload) => store.abortUpload(pin(upload)),
    listParts: (upload, options) => store.listParts(pin(upload), options),
    rename: (name, from, to, options) =>
      store.rename(name, from, to, name === bucket ? { ...options, bucketId: id, checks } : options),
    list: (request) => store.list(pinList(request)),
    listVersions: (request) => store.listVersions(pinList(request)),
    listUploads: (request) => checkedRead(request.bucket, store.listUploads(request)),
    folderQuotas: (name, ...request) => checkedRead(name, store.folderQuotas(name, ...request)),
    usage: (name, ...request) => checkedRead(name, store.usage(name, ...request)),
    deleteBucket: (name) => check(name).then(() => store.deleteBucket(name)),
    changeFolderQuota: (name, ...request) => check(name).then(() => store.changeFolderQuota(name, ...request)),

    createBucket: (name, options) => store.createBucket(name, options),
    listBuckets: () => store.listBuckets(),
    bucket: (name) => store.bucket(name),
    requireBucket: (identity) => store.requireBucket(identity),
  };
}
