/**
 * The store for a request that a bucket's policy or ACL has admitted.
 *
 * pinned-bucket/same-bucket. The request uses the objects and changes the settings of that bucket only. If the bucket
 *     is deleted and created again meanwhile, it fails with `no-such-bucket`. The transaction that commits checks this.
 *
 * Without pinned-bucket/same-bucket: an anonymous client begins an upload into a public bucket and sends its body
 * slowly. The bucket is replaced by a private one, and the upload overwrites one of its objects.
 */
import type { BucketIdentity, ObjectName, ObjectStore } from "./object-store.ts";

/** Other buckets are not affected. A multipart upload is already bound to the bucket in which it has started. */
export function pinBucket(store: ObjectStore, { name: bucket, id }: BucketIdentity): ObjectStore {
  const pin = <Name extends ObjectName>(name: Name): Name =>
    name.bucket === bucket ? { ...name, bucketId: id } : name;
  return {
    contents: store.contents,
    encryption: store.encryption,
    snapshots: store.snapshots,
    trash: store.trash,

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

    // These start as soon as they are authorized, so a client cannot delay them.
    createBucket: (name, options) => store.createBucket(name, options),
    deleteBucket: (name) => store.deleteBucket(name),
    listBuckets: () => store.listBuckets(),
    bucket: (name) => store.bucket(name),
    list: (request) => store.list(request),
    listVersions: (request) => store.listVersions(request),
    listUploads: (request) => store.listUploads(request),
    rename: (...request) => store.rename(...request),
    changeFolderQuota: (...request) => store.changeFolderQuota(...request),
    folderQuotas: (...request) => store.folderQuotas(...request),
    usage: (...request) => store.usage(...request),
  };
}
