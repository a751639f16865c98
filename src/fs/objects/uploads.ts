/**
 * Multipart uploads.
 * Source  "Uploading and copying objects using multipart upload" of the Amazon S3 User Guide.
 *
 * Parts are rows under the upload's id, so any number of them can arrive concurrently without contending for one row. A
 * second name tree (`object-keys.ts`) indexes the uploads by key. In it a file has no row of its own, only one per
 * upload.
 *
 * multipart/atomic-completion. The object appears with all chosen parts in one transaction, or not at all. Retrying the
 *     completion with the same parts gives the same result, until the object is changed.
 * multipart/late-part. A part that is put while its upload ends is either included or rejected: both transactions read
 *     the upload's row.
 * multipart/copied-part. A part that is copied from an object references the blobs that the object has when the part is
 *     stored. Before that they may have been merged with others, or the object may have been deleted and put again with
 *     the same bytes.
 * multipart/bounded-extents. A part of a fragmented file gets new blobs. Otherwise its extents might not fit into its
 *     row. The completion keeps only the extents of the chosen parts, and no more than a file may have.
 * multipart/stepwise-removal. The rows of parts are removed in steps after the upload's own row, because there may be
 *     10,000. By then they no longer count as references.
 * multipart/parts-counted. Parts count in the bytes of their bucket, and so in its quota, until they become an object
 *     or are removed.
 */

import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { bytesIn } from "../contents/content-blobs.ts";
import { extentsAround } from "../contents/extent-steps.ts";
import { reencrypt } from "../encryption/encrypted-writes.ts";
import { type DigestSeal, isCustomerMark } from "../encryption/object-encryption.ts";
import { NameTree } from "../namespace/name-tree.ts";
import type { RowReader } from "../namespace/transaction-rows.ts";
import { listTree } from "../namespace/tree-list.ts";
import { encodeFile } from "../namespace/tree-rows.ts";
import { countChange } from "./bucket-counts.ts";
import { checkObjectKey } from "./bucket-names.ts";
import { type BucketRow, bucketIn } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import { checkRead } from "./conditions.ts";
import { addGarbage, type EndedUpload } from "./garbage-rows.ts";
import { bucketKey, PENDING, partKey, partsOf, pendingKey, uploadKey } from "./object-keys.ts";
import { behind } from "./object-lists.ts";
import { requireObjectLock } from "./object-lock.ts";
import type { ObjectRow } from "./object-row.ts";
import {
  type Checksum,
  type ChosenPart,
  OBJECT_BYTES_MAX,
  type ObjectAttributes,
  type ObjectInfo,
  type ObjectName,
  type ObjectStore,
  ObjectStoreError,
  PARTS_MAX,
  type PartInfo,
  PUT_BYTES_MAX,
  type UploadInfo,
  type UploadName,
} from "./object-store.ts";
import { countedBucket, type NewVersion, resultOf, targetIn } from "./object-versions.ts";
import { asBlobs, owning } from "./owned-content.ts";
import { checksumOfParts, etagOfParts, startSum } from "./part-checksums.ts";
import { decodePart, encodePart, type StoredPart } from "./part-rows.ts";
import type { VersionLock } from "./retention.ts";
import { sourceIn } from "./snapshots.ts";
import type { StoreParts } from "./store-parts.ts";
import { cutExtents } from "./stored-content.ts";

/** multipart/bounded-extents. A part shares this many, and one more for each minimum size of a part. */
const SHARED_EXTENTS_MAX = 64;

interface UploadRow extends Omit<UploadInfo, "uploadId" | "key"> {
  /** The bucket's id. */
  readonly bucket: string;
  readonly key: string;
  readonly attributes: ObjectAttributes;
  readonly lock?: VersionLock | undefined;
}

const encode = (row: UploadRow | PendingRow): Uint8Array => utf8(JSON.stringify(row));
const decodeUpload = (bytes: Uint8Array): UploadRow => JSON.parse(fromUtf8(bytes)) as UploadRow; // written above

type PendingRow = Pick<UploadInfo, "owner" | "checksum">;

/** The bucket id and the path of the file that an upload will become. */
export const keyOfUpload = (bytes: Uint8Array): Pick<UploadRow, "bucket" | "key"> => decodeUpload(bytes);

const infoOf = (uploadId: string, { key, startedMs, owner, checksum, attributes }: UploadRow): UploadInfo => ({
  key,
  uploadId,
  startedMs,
  owner,
  ...(checksum !== undefined && { checksum }),
  ...(attributes.encryption !== undefined && { encryption: attributes.encryption }),
});

/** Ids start with the time, so that the uploads of a key are listed in the order in which they started. */
const MS_DIGITS = 9;
const idAt = (ms: number, id: string): string => `${ms.toString(36).padStart(MS_DIGITS, "0")}-${id}`;
const startOf = (uploadId: string): number => Number.parseInt(uploadId.slice(0, MS_DIGITS), 36);

type Named = Parameters<ObjectStore["putPart"]>[1];

export class Uploads {
  readonly #parts: StoreParts;
  readonly #node: string;
  readonly #pending: NameTree;

  constructor(parts: StoreParts, node: string) {
    this.#parts = parts;
    this.#node = node;
    this.#pending = new NameTree(PENDING, parts.newId);
  }

  async start(name: ObjectName, options: Parameters<ObjectStore["startUpload"]>[1]): Promise<string> {
    checkObjectKey(name.key);
    const { clock, newId, changes } = this.#parts;
    const { owner, checksum, lock, ...attributes } = options;
    const startedMs = clock.wallMs();
    const uploadId = idAt(startedMs, newId());
    const about = { owner, ...(checksum !== undefined && { checksum }) };
    return await changes.submit({
      objects: [],
      keys: [bucketKey(name.bucket)],
      run: async ({ rows }) => {
        const { id: bucket, settings } = (await targetIn(rows, name)).bucket;
        if (lock !== undefined) requireObjectLock(settings, name.key);
        rows.noteAbsent(uploadKey(uploadId));
        rows.put(uploadKey(uploadId), encode({ ...about, bucket, key: name.key, startedMs, attributes, lock }));
        const location = await this.#pending.findOrCreate(rows, bucket, name.key);
        const key = pendingKey(location.key, uploadId);
        rows.noteAbsent(key);
        rows.put(key, encodeFile({ isHidden: false, value: encode(about) }));
        return uploadId;
      },
    });
  }

  async putPart(upload: UploadName, { content, ...part }: Named): Promise<PartInfo> {
    const blobs = await asBlobs(this.#parts.contents, content);
    return await owning(this.#parts.contents, [blobs], async () => {
      checkPartNumber(part.partNumber);
      return await this.#put(upload, { ...part, content: blobs, isShared: false });
    });
  }

  async #put(
    upload: UploadName,
    part: Named & { readonly content: { readonly type: "blobs" }; readonly isShared: boolean },
    before: (work: QueuedChange) => Promise<void> = () => Promise.resolve(),
  ): Promise<PartInfo> {
    const { partNumber, content, isShared } = part;
    const seal = await this.#parts.encryption.sealOf(part.encryption);
    const { etag, checksum } = seal.seal(part, upload.uploadId);
    const key = partKey(upload.uploadId, partNumber);
    return await this.#parts.changes.submit({
      objects: [],
      bucket: upload.bucket,
      keys: [bucketKey(upload.bucket), uploadKey(upload.uploadId), key],
      ...(!isShared && { contents: [content] }),
      run: async (work) => {
        await before(work);
        const { attributes } = await this.#find(work.rows, upload); // multipart/late-part
        if (!this.#parts.encryption.matches(attributes.encryption, part.encryption)) {
          throw new ObjectStoreError("invalid-part", "Cannot store the part: it is not encrypted as its upload is");
        }
        const stored = await work.rows.get(key);
        const old = stored === undefined ? undefined : decodePart(partNumber, stored);
        if (old !== undefined) await this.#parts.versions.layouts.blobs.drop(work, old.extents, old.isShared);
        await this.#count(work, upload, content.byteCount - (old?.byteCount ?? 0));
        const info = {
          partNumber,
          byteCount: content.byteCount,
          modifiedMs: this.#parts.clock.wallMs(),
          etag,
          ...(checksum !== undefined && { checksum }),
        };
        work.rows.put(key, encodePart({ ...info, extents: content.extents, isShared }));
        return {
          ...seal.open(info),
          ...(attributes.encryption !== undefined && { encryption: attributes.encryption }),
        };
      },
    });
  }

  /** multipart/parts-counted */
  async #count({ rows }: QueuedChange, { bucket }: UploadName, bytes: number): Promise<void> {
    await countChange(rows, countedBucket(await bucketIn(rows, bucket)), this.#node, { bytes, objects: 0 });
  }

  async copyPart(
    source: Parameters<ObjectStore["copyPart"]>[0],
    upload: Parameters<ObjectStore["copyPart"]>[1],
  ): Promise<PartInfo> {
    const decoded = await this.#parts.encryption.decoded(source);
    for (;;) {
      const part = await this.#tryCopyPart(decoded, upload);
      if (part !== "blobs-replaced") return part;
    }
  }

  async #tryCopyPart(
    { range, ...source }: Parameters<ObjectStore["copyPart"]>[0],
    upload: Parameters<ObjectStore["copyPart"]>[1],
  ): Promise<PartInfo | "blobs-replaced"> {
    const { reads, versions, contents, blobBytes, partBytesMin, kernels, encryption } = this.#parts;
    const { partNumber } = upload;
    checkPartNumber(partNumber);
    const { row, content, header } = await reads.submit({
      objects: [source],
      keys: [bucketKey(upload.bucket), uploadKey(upload.uploadId)],
      run: async (rows) => {
        const found = await versions.get(rows, await sourceIn(rows, source), source.versionId);
        checkRead(source.conditions ?? {}, found, source.key);
        return {
          row: found,
          content: (await versions.layouts.load(rows, found)).content,
          header: await this.#find(rows, upload),
        };
      },
    });
    const size = content.type === "inline" ? content.bytes.length : content.byteCount;
    const { from, to } = range ?? { from: 0, to: size };
    if (range !== undefined && (from >= to || to > size)) {
      const why = `bytes ${from} to ${to} are not in the source, which has ${size}`;
      throw new ObjectStoreError("invalid-part", `Cannot copy a part: ${why}`);
    }
    if (to - from > PUT_BYTES_MAX) {
      const why = `it would have ${to - from} bytes, and at most ${PUT_BYTES_MAX} are allowed; copy a smaller range`;
      throw new ObjectStoreError("object-too-large", `Cannot copy a part: ${why}`);
    }
    const { customerKey } = source;
    encryption.keyOf(row.attributes.encryption, customerKey, source.key);
    const key = encryption.keyOf(header.attributes.encryption, upload.customerKey, `the upload of ${upload.key}`);
    const around = extentsAround(content.type === "inline" ? [] : content.extents, { from, to });
    const isFragmented = around.extents.length > SHARED_EXTENTS_MAX + (to - from) / partBytesMin;
    if (content.type === "inline" || isFragmented || !encryption.matches(row.attributes.encryption, key)) {
      const keys = { source: customerKey, target: key };
      const copy = await reencrypt({ contents, kernels }, { content, from, to }, keys, header.checksum?.algorithm);
      return await this.putPart(upload, { ...copy, partNumber, encryption: key });
    }
    const extents = cutExtents(around.extents, around, blobBytes);
    // The bytes are not read. A request that is repeated, and that its first attempt may overtake, has the same ETag.
    const etag = etagOfParts(kernels, [{ byteCount: 0, etag: `${upload.uploadId} ${row.etag} ${from} ${to}` }]);
    const checksum =
      header.checksum && (await this.#sum(contents.read(content, from, to, customerKey), header.checksum));
    const part = { partNumber, etag, encryption: key, ...(checksum !== undefined && { checksum }) };
    const shared = { type: "blobs" as const, byteCount: to - from, extents };
    let areReplaced = false;
    const copied = this.#put(upload, { ...part, content: shared, isShared: true }, async (work) => {
      const target = await sourceIn(work.rows, source);
      const now = await versions.change(work, target, source.versionId, (found) => ({ ...found, isShared: true }));
      const isSame = now.number === row.number && now.versionId === row.versionId && now.etag === row.etag;
      areReplaced = isSame && JSON.stringify(now.content) !== JSON.stringify(row.content); // multipart/copied-part
      if (!isSame || areReplaced) {
        throw new ObjectStoreError("precondition-failed", `Cannot copy a part of ${source.key}: it has changed`);
      }
      await versions.layouts.blobs.share(work.rows, extents);
    });
    return await copied.catch((error: unknown) => {
      if (areReplaced && error instanceof ObjectStoreError) return "blobs-replaced";
      throw error;
    });
  }

  /** The checksum of the whole object needs the checksums of all parts. */
  async #sum(parts: AsyncIterable<Uint8Array>, { algorithm }: Pick<Checksum, "algorithm">): Promise<Checksum> {
    const sum = startSum(this.#parts.kernels, algorithm);
    for await (const bytes of parts) sum.update(bytes);
    return { algorithm, type: "full-object", value: sum.digest().toBase64() };
  }

  async complete(
    upload: UploadName,
    chosen: readonly ChosenPart[],
    options: NonNullable<Parameters<ObjectStore["completeUpload"]>[2]> = {},
  ): ReturnType<ObjectStore["completeUpload"]> {
    const { conditions: given, checksum: declared, origin } = options;
    const { changes, versions, clock, kernels, encryption } = this.#parts;
    const conditions = await encryption.decoding(given);
    return await changes.alone({
      objects: [upload],
      cause: "multipart",
      origin,
      keys: [uploadKey(upload.uploadId)],
      run: async (work) => {
        const target = await targetIn(work.rows, upload);
        const stored = await work.rows.get(uploadKey(upload.uploadId));
        if (stored === undefined) {
          const found = await versions.find(work.rows, target); // multipart/atomic-completion
          if (found?.newest.uploadId !== upload.uploadId) throw noSuchUpload(upload);
          const known = await this.#sealOf(found.newest.attributes.encryption, upload, false);
          const result = known.open({ ...resultOf(target.bucket, found.newest), ...checksumIn(found.newest) });
          if (result.etag !== etagOfParts(kernels, chosen)) throw noSuchUpload(upload); // it has other parts
          return result;
        }
        const header = await this.#find(work.rows, upload);
        const { encryption: mark } = header.attributes;
        const hasSums =
          (header.checksum ?? declared ?? chosen.find((part) => part.checksum !== undefined)) !== undefined;
        const seal = await this.#sealOf(mark, upload, hasSums);
        const { named, unused } = await this.#readParts(work, upload, chosen, seal);
        const parts = this.#chosenParts(chosen, named);
        const checksum = this.#checkedSum(header, parts, declared);
        const extents = parts.flatMap((part) => part.extents);
        await this.#count(work, upload, -bytesIn(extents));
        const version: NewVersion = {
          ...seal.seal({ etag: etagOfParts(kernels, parts), ...(checksum !== undefined && { checksum }) }),
          attributes: header.attributes,
          lock: header.lock,
          content: { type: "blobs", byteCount: bytesIn(extents), extents },
          partSizes: parts.map(({ byteCount }) => byteCount),
          ...(checksum !== undefined && {
            partChecksums: parts.map((part) => `${checksum.algorithm}:${seal.sealText(part.checksum?.value ?? "")}`),
          }),
          isShared: parts.some(({ isShared }) => isShared),
          modifiedMs: clock.wallMs(),
          uploadId: upload.uploadId,
        };
        const row = await versions.add(work, target, version, conditions, options);
        await this.#end(work, upload.uploadId, header, { bucket: upload.bucket, unused });
        return seal.open({ ...resultOf(target.bucket, row), ...checksumIn(row) });
      },
    });
  }

  /** multipart/bounded-extents. `unused`: the numbers of the parts that are not chosen. */
  async #readParts(
    { rows }: QueuedChange,
    { uploadId }: UploadName,
    chosen: readonly ChosenPart[],
    seal: DigestSeal,
  ): Promise<{ readonly named: ReadonlyMap<number, StoredPart>; readonly unused: readonly number[] }> {
    const { fileExtentsMax } = this.#parts.versions.layouts;
    const numbers = new Set(chosen.map(({ partNumber }) => partNumber));
    const named = new Map<number, StoredPart>();
    const unused: number[] = [];
    let extentCount = 0;
    for await (const [key, value] of rows.scan(partsOf(uploadId))) {
      const number = key.at(-1) as number; // `partKey` ends in it
      if (!numbers.has(number)) {
        unused.push(number);
        continue;
      }
      const part = seal.open(decodePart(number, value));
      named.set(number, part);
      extentCount += part.extents.length;
      if (extentCount <= fileExtentsMax) continue;
      const why = `the object would have more than ${fileExtentsMax} extents; upload some parts instead of copying them`;
      throw new ObjectStoreError("object-too-large", `Cannot complete the upload: ${why}`);
    }
    return { named, unused };
  }

  /** As in S3, an upload with SSE-C can be listed and completed without its key, unless checksums are needed. */
  async #sealOf(mark: string | undefined, { key, customerKey }: UploadName, hasSums: boolean): Promise<DigestSeal> {
    const { encryption } = this.#parts;
    const isKeyless = isCustomerMark(mark) && customerKey === undefined && !hasSums;
    return await encryption.sealOf(isKeyless ? undefined : encryption.keyOf(mark, customerKey, `the upload of ${key}`));
  }

  #chosenParts(chosen: readonly ChosenPart[], all: ReadonlyMap<number, StoredPart>): readonly StoredPart[] {
    const rejection = (
      reason: "invalid-part" | "invalid-part-order" | "part-too-small",
      why: string,
    ): ObjectStoreError => new ObjectStoreError(reason, `Cannot complete the upload: ${why}`);
    if (chosen.length === 0) throw rejection("invalid-part", "no parts are named");
    const parts = chosen.map(({ partNumber, etag, checksum }, i) => {
      if (i > 0 && partNumber <= (chosen[i - 1]?.partNumber ?? 0)) {
        throw rejection("invalid-part-order", "the parts are not named in their order");
      }
      const part = all.get(partNumber);
      if (part?.etag !== etag || (checksum !== undefined && checksum !== part.checksum?.value)) {
        throw rejection("invalid-part", `part ${partNumber} was not uploaded, or is another one`);
      }
      return part;
    });
    const { partBytesMin } = this.#parts;
    const small = parts.slice(0, -1).find(({ byteCount }) => byteCount < partBytesMin);
    if (small !== undefined) {
      const why = `part ${small.partNumber} has ${small.byteCount} bytes, and all but the last need ${partBytesMin}`;
      throw rejection("part-too-small", why);
    }
    const size = parts.reduce((sum, { byteCount }) => sum + byteCount, 0);
    if (size <= OBJECT_BYTES_MAX) return parts;
    throw new ObjectStoreError("object-too-large", `Cannot complete the upload: the object would have ${size} bytes`);
  }

  #checkedSum(
    { checksum: required }: UploadRow,
    parts: readonly StoredPart[],
    declared: Checksum | undefined,
  ): Checksum | undefined {
    const about = required ?? declared;
    if (about === undefined) return undefined;
    const sum = checksumOfParts(this.#parts.kernels, about, parts);
    if (sum === undefined && required !== undefined) {
      throw new ObjectStoreError(
        "invalid-part",
        `Cannot complete the upload: a part has no checksum ${required.algorithm}`,
      );
    }
    if (declared === undefined || (sum?.value === declared.value && sum.algorithm === declared.algorithm)) return sum;
    const why = `its checksum is ${sum?.value ?? "not known"}, and ${declared.value} was declared`;
    throw new ObjectStoreError("wrong-checksum", `Cannot complete the upload: ${why}`);
  }

  /** Does nothing if the bucket fails `onlyIf` in the same transaction. */
  async abort(upload: UploadName, onlyIf?: (bucket: BucketRow) => boolean): Promise<void> {
    await this.#parts.changes.submit({
      objects: [],
      keys: [bucketKey(upload.bucket), uploadKey(upload.uploadId)],
      run: async (work) => {
        if (onlyIf?.(await bucketIn(work.rows, upload.bucket)) === false) return;
        await this.#end(work, upload.uploadId, await this.#find(work.rows, upload), { bucket: upload.bucket });
      },
    });
  }

  /** multipart/stepwise-removal. Also for uploads of a deleted bucket. */
  async #end(
    work: QueuedChange,
    uploadId: string,
    { bucket, key }: UploadRow,
    ended: Omit<EndedUpload, "bucketId">,
  ): Promise<void> {
    const { rows } = work;
    rows.delete(uploadKey(uploadId));
    addGarbage(rows, uploadId, { type: "parts", ...ended, bucketId: bucket });
    work.hasGarbage = true;
    const location = await this.#pending.find(rows, bucket, key);
    if (location === undefined) return;
    await rows.get(pendingKey(location.key, uploadId));
    rows.delete(pendingKey(location.key, uploadId));
    await this.#pending.prune(rows, [location]);
  }

  /** Aborts some uploads of a bucket. Returns whether there may be more. */
  async abortSome(work: QueuedChange, bucket: string, limit: number): Promise<boolean> {
    const { rows } = work;
    const { files, next } = await listTree(this.#pending, rows, bucket, { limit, everything: {} });
    for (const { suffix } of files) {
      const uploadId = suffix[1] as string; // `pendingKey` ends in it
      const stored = await rows.get(uploadKey(uploadId));
      // No bucket counts it
      if (stored !== undefined) await this.#end(work, uploadId, decodeUpload(stored), { bucket: "" });
    }
    return next !== undefined;
  }

  async list(request: Parameters<ObjectStore["listUploads"]>[0]): ReturnType<ObjectStore["listUploads"]> {
    const { bucket, prefix = "", delimiter = "", after, limit } = request;
    return await this.#parts.database.snapshot(async (reader) => {
      const { id } = await bucketIn(reader, bucket);
      const start =
        after?.uploadId === undefined
          ? { from: after === undefined ? "" : behind(after.key, prefix, delimiter), everything: {} }
          : { from: after.key, everything: { behind: [1, after.uploadId, null] } };
      if (start.from === undefined || limit === 0) return { uploads: [], prefixes: [], isTruncated: false };
      const options = { prefix, delimiter, limit, from: start.from, everything: start.everything };
      const { files, groups, next } = await listTree(this.#pending, reader, id, options);
      const uploads = files.map(({ path, suffix, value }) => {
        const uploadId = suffix[1] as string; // `pendingKey` ends in it
        const about = JSON.parse(fromUtf8(value)) as PendingRow; // written by `start`
        return { key: path, uploadId, startedMs: startOf(uploadId), ...about };
      });
      return { uploads, prefixes: groups, isTruncated: next !== undefined };
    });
  }

  async listParts(
    upload: UploadName,
    { after = 0, limit }: Parameters<ObjectStore["listParts"]>[1],
  ): ReturnType<ObjectStore["listParts"]> {
    return await this.#parts.database.snapshot(async (reader) => {
      const header = await this.#find(reader, upload);
      const seal = await this.#sealOf(header.attributes.encryption, upload, false);
      const parts: PartInfo[] = [];
      let isTruncated = false;
      for await (const [key, value] of reader.scan({ ...partsOf(upload.uploadId, after), limit: limit + 1 })) {
        if (parts.length >= limit) isTruncated = true;
        else {
          const { extents: _, isShared: __, ...info } = decodePart(key.at(-1) as number, value); // `partKey` ends in it
          parts.push(seal.open(info));
        }
      }
      const { acl, tags } = header.attributes;
      const hasTagsOrLock = Object.keys(tags).length > 0 || header.lock !== undefined;
      return { upload: infoOf(upload.uploadId, header), acl, hasTagsOrLock, parts, isTruncated };
    });
  }

  async #find(reader: RowReader, upload: UploadName): Promise<UploadRow> {
    const { id } = await bucketIn(reader, upload.bucket, upload.bucketId);
    const stored = await reader.get(uploadKey(upload.uploadId));
    const row = stored === undefined ? undefined : decodeUpload(stored);
    if (row?.bucket === id && row.key === upload.key) return row;
    throw noSuchUpload(upload);
  }
}

const noSuchUpload = ({ key, uploadId }: UploadName): ObjectStoreError =>
  new ObjectStoreError(
    "no-such-upload",
    `Cannot find the upload ${uploadId} of ${key}: it was completed, aborted or never begun`,
  );

const checksumIn = ({
  checksum,
  attributes: { encryption },
}: ObjectRow): Pick<ObjectInfo, "checksum" | "encryption"> => ({
  ...(checksum !== undefined && { checksum }),
  ...(encryption !== undefined && { encryption }),
});

function checkPartNumber(number: number): void {
  if (Number.isInteger(number) && number >= 1 && number <= PARTS_MAX) return;
  throw new ObjectStoreError(
    "invalid-part",
    `Cannot store the part ${number}: parts have numbers from 1 to ${PARTS_MAX}`,
  );
}
