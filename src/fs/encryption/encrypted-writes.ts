/**
 * Which key a write uses when its client names none, and copies between objects with different keys.
 *
 * encryption/key-before-bytes. A write to an encrypted file learns that before it stores a byte. So a node without the
 *     master key fails without leaving plaintext on the disks.
 */
import { hasCode } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { isHole } from "../contents/content-blobs.ts";
import type { Content } from "../contents/content-store.ts";
import type { BucketRow } from "../objects/bucket-table.ts";
import type { ObjectRow } from "../objects/object-row.ts";
import {
  type ChecksumAlgorithm,
  type CopyOptions,
  type CopySource,
  type NewObject,
  type ObjectInfo,
  type ObjectName,
  type ObjectStore,
  ObjectStoreError,
  type StoredObject,
  type UploadName,
  type WriteResult,
} from "../objects/object-store.ts";
import { startSum } from "../objects/part-checksums.ts";
import { ofCopy } from "../objects/posix-fields.ts";
import { type EncryptedContents, type EncryptionKey, MANAGED } from "./encrypted-contents.ts";
import { needsCustomerKey } from "./encryption-error.ts";
import { type DigestSeal, isCustomerMark } from "./object-encryption.ts";

/**
 * The key for bytes that the file API writes to a path: they are encrypted if the bucket has default encryption, or if
 * the file is encrypted. Fails with REQUEST_INVALID for a change of a file that has a customer's key.
 */
export async function keyForPath(
  store: Pick<ObjectStore, "bucket" | "get" | "encryption">,
  name: ObjectName,
  write: "replace" | "change",
): Promise<EncryptionKey | undefined> {
  const byDefault = (await store.bucket(name.bucket)).settings.isEncrypted === true ? MANAGED : undefined;
  // encryption/key-before-bytes. Most clusters have no data key, and skip the lookup.
  if (byDefault !== undefined || !(await store.encryption.keyring.mayBeInUse())) return byDefault;
  const found = await store.get(name).catch((error: unknown) => {
    if (hasCode(error, "NOT_FOUND")) return undefined;
    throw error;
  });
  const mark = found?.info.encryption;
  return write === "replace" && isCustomerMark(mark) ? undefined : store.encryption.keyOf(mark, undefined, name.key);
}

/** The key for the parts of an upload. Fails as `ObjectEncryption.keyOf` and `listParts` do. */
export async function keyForUpload(store: ObjectStore, upload: UploadName): Promise<EncryptionKey | undefined> {
  const { encryption } = (await store.listParts(upload, { limit: 0 })).upload;
  return store.encryption.keyOf(encryption, upload.customerKey, `the upload of ${upload.key}`);
}

/** As `keyForPath` with `change`, for rows that were read already. */
export function keyForRow(
  { settings }: BucketRow,
  row: ObjectRow | undefined,
  path: string,
): EncryptionKey | undefined {
  const mark = row?.attributes.encryption;
  if (isCustomerMark(mark)) throw needsCustomerKey(path);
  return mark !== undefined || settings.isEncrypted === true ? MANAGED : undefined;
}

export interface CopyKeys {
  /** The customer's key of the source. The caller has verified it. */
  readonly source: Uint8Array | undefined;
  readonly target: EncryptionKey | undefined;
}

/** S3's limit for a copy. */
const HOLE_BYTES_MAX = 5 * 2 ** 30;

/** Before a copy reads its source: holes are free, so one request could otherwise write or digest terabytes. */
function checkHoles(content: Content, { from, to }: { readonly from: number; readonly to: number }): void {
  let [at, holeBytes] = [0, 0];
  for (const extent of content.type === "blobs" ? content.extents : []) {
    if (isHole(extent)) holeBytes += Math.max(0, Math.min(to, at + extent.byteCount) - Math.max(from, at));
    at += extent.byteCount;
  }
  if (holeBytes <= HOLE_BYTES_MAX) return;
  const why = "this copy must read its source, which has more than 5 GiB of holes; nothing was changed";
  throw new ObjectStoreError("object-too-large", `Cannot copy the file: ${why}; copy it in smaller parts`);
}

/** Writes a range of a content again, with another key. Returns it with its plain digests. */
export async function reencrypt(
  { contents, kernels }: { readonly contents: EncryptedContents; readonly kernels: Kernels },
  source: { readonly content: Content; readonly from: number; readonly to: number },
  keys: CopyKeys,
  algorithm: ChecksumAlgorithm | undefined,
): Promise<Pick<NewObject, "content" | "etag" | "checksum">> {
  checkHoles(source.content, source);
  const writer = contents.write({ encryption: keys.target });
  const md5 = kernels.md5();
  const sum = algorithm === undefined ? undefined : startSum(kernels, algorithm);
  try {
    for await (const bytes of contents.read(source.content, source.from, source.to, keys.source)) {
      md5.update(bytes);
      sum?.update(bytes);
      await writer.write(bytes);
    }
    const written = { content: await writer.finish(), etag: md5.digest().toHex() };
    if (algorithm === undefined || sum === undefined) return written;
    return { ...written, checksum: { algorithm, type: "full-object", value: sum.digest().toBase64() } };
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

/**
 * The target of a copy whose source was read as `read`. A copy onto its source fails with `precondition-failed` if that
 * has changed since, because it would undo the change. `seal` is that of the source.
 */
export function copyTarget(source: CopySource, target: ObjectName, read: ObjectInfo, seal?: DigestSeal): ObjectName {
  if (!isSameName(source, target)) return target;
  const attributesIn = ({ encryption, headers, metadata, tags }: ObjectInfo): string =>
    JSON.stringify([encryption, headers, metadata, tags]);
  const verify = (now: ObjectInfo | undefined): void => {
    const isSame = now !== undefined && attributesIn(now) === attributesIn(read);
    if (isSame && (seal?.openText(now.etag) ?? now.etag) === read.etag) return;
    const why = "it has changed during the copy; nothing was changed; retry";
    throw new ObjectStoreError("precondition-failed", `Cannot copy ${source.key} onto itself: ${why}`);
  };
  return { ...target, checks: [...(target.checks ?? []), { versionId: source.versionId, verify }] };
}

const isSameName = (a: ObjectName, b: ObjectName): boolean => a.bucket === b.bucket && a.key === b.key;

/** Copies an object whose bytes cannot be shared, because the copy has another key. */
export async function copyReencrypted(
  { store, kernels }: { readonly store: ObjectStore; readonly kernels: Kernels },
  { info, content, posix }: StoredObject,
  target: Omit<NewObject, "content" | "etag">,
  keys: CopyKeys,
  algorithm: ChecksumAlgorithm | undefined = info.checksum?.algorithm,
): Promise<WriteResult & Pick<NewObject, "checksum">> {
  const range = { content, from: 0, to: info.byteCount };
  const written = await reencrypt({ contents: store.contents, kernels }, range, keys, algorithm);
  const result = await store.put({ ...target, ...written, ...withKey(store, keys.target), posix: ofCopy(posix) });
  return { ...result, ...(written.checksum && { checksum: written.checksum }) };
}

const COPY_ATTEMPTS_MAX = 5;

/** Reads a source and copies it. Repeats both, a few times, if `copy` fails with CHECK_FAILED and it has changed. */
export async function copyCurrent<Result>(
  read: () => Promise<StoredObject>,
  copy: (found: StoredObject) => Promise<Result>,
): Promise<Result> {
  let found = await read();
  for (let attempt = 1; ; attempt++) {
    try {
      return await copy(found);
    } catch (error) {
      if (!hasCode(error, "CHECK_FAILED") || attempt === COPY_ATTEMPTS_MAX) throw error;
      const before = JSON.stringify(found.info);
      found = await read();
      if (JSON.stringify(found.info) === before) throw error; // it was a condition on the target
    }
  }
}

/** A copy for the file API. It keeps the encryption of its source, and gains it if its path requires that. */
export async function copyFile(
  parts: { readonly store: ObjectStore; readonly kernels: Kernels },
  source: ObjectName,
  target: ObjectName,
  options: Pick<CopyOptions, "conditions" | "origin" | "keepsEncryption">,
): Promise<WriteResult> {
  const { store } = parts;
  if ((await keyForPath(store, target, "replace")) === undefined) return await store.copy(source, target, options);
  return await copyCurrent(
    () => store.get(source),
    async (found) => {
      const { headers, metadata, tags, encryption } = found.info;
      if (encryption !== undefined)
        return await store.copy({ ...source, checks: [{ verify: requireEncrypted }] }, target, options);
      const copy = { ...copyTarget(source, target, found.info), headers, metadata, tags, ...options };
      return await copyReencrypted(parts, found, copy, { source: undefined, target: MANAGED });
    },
  );
}

/** A copy may share the bytes of any encrypted version, so an append to its source does not disturb it. */
function requireEncrypted(source: ObjectInfo | undefined): void {
  if (source === undefined || source.encryption !== undefined) return;
  const why = "it was replaced during the copy; nothing was changed; retry";
  throw new ObjectStoreError("precondition-failed", `Cannot copy ${source.key}: ${why}`);
}

/** The fields of a `NewObject` whose content was written with this key. */
export function withKey(
  { encryption }: Pick<ObjectStore, "encryption">,
  key: EncryptionKey | undefined,
): { readonly encryption?: string; readonly customerKey?: Uint8Array } {
  if (key === undefined) return {};
  return { encryption: encryption.markOf(key), ...(key.type === "customer" && { customerKey: key.key }) };
}
