/**
 * Appends bytes to an object. Any number of writers may append concurrently.
 * Source  "record append" of Ghemawat, Gobioff & Leung 2003, section 3.3. GFS may duplicate a record; here it is
 *         appended exactly once.
 *
 * append/offset-at-commit. The bytes are stored first, and get their offset in the transaction that makes them visible.
 *     So writers never wait for each other's bytes, and appends that arrive together share a transaction.
 * append/idempotent. A retry with the same token returns the result of the first call. An object retains its last
 *     `TOKENS_MAX` tokens.
 * append/new-version. A version id never gets other bytes. Where versions have ids, an append adds one that shares the
 *     blobs of the previous one.
 *
 * Small objects are stored inline in their row. When one outgrows the row, its bytes become a blob:
 *     "ab" in the row, append 5,000 bytes    the transaction returns: write "ab" as a blob first
 *     meanwhile another writer appends "c"   the next attempt returns: "abc", not "ab"
 *     then the row references two blobs      "abc", and the 5,000 bytes
 */

import { concatBytes, EMPTY_BYTES, equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type Content, type Extent, INLINE_BYTES_MAX } from "../contents/content-store.ts";
import { MANAGED } from "../encryption/encrypted-contents.ts";
import { isEncrypted } from "../encryption/extent-cipher.ts";
import { markedFor } from "../encryption/object-encryption.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { decodeFile, encodeFile } from "../namespace/tree-rows.ts";
import { checkObjectKey } from "./bucket-names.ts";
import type { QueuedChange } from "./change-queue.ts";
import { withoutContentMetadata } from "./content-metadata.ts";
import { addSharingVersion } from "./copies.ts";
import { type Link, withInodeOf } from "./hard-links.ts";
import { numberedTokenKey, tokenKey } from "./object-keys.ts";
import type { ObjectRow } from "./object-row.ts";
import { type AppendOptions, OBJECT_BYTES_MAX, type ObjectName, ObjectStoreError } from "./object-store.ts";
import { type FoundObject, NO_ATTRIBUTES, type Target, targetIn } from "./object-versions.ts";
import { asBlobs, discardOrAudit, isInBlobs } from "./owned-content.ts";
import { etagOfParts } from "./part-checksums.ts";
import { numbered, withoutTimes } from "./posix-fields.ts";
import type { StoreParts } from "./store-parts.ts";
import { byteCountOf, type StoredContent } from "./stored-content.ts";
import type { TailMerger } from "./tail-merger.ts";

/** append/idempotent */
export const TOKENS_MAX = 4_096;
/** The token is part of a key, after a name of up to 800 bytes. */
const TOKEN_BYTES_MAX = 64;

interface Appended {
  readonly offset: number;
  readonly etag: string;
}

/** The bytes of a small object, written as a blob. */
interface Head {
  readonly bytes: Uint8Array;
  readonly content: Content;
}

type Attempt =
  | { readonly type: "done"; readonly result: Appended; readonly extents: readonly Extent[] }
  /** The object's bytes, which have to become a blob first. */
  | { readonly type: "head"; readonly bytes: Uint8Array };

export async function append(
  parts: StoreParts,
  name: ObjectName,
  added: Content,
  { merger, ...options }: AppendOptions & { readonly merger: TailMerger },
): Promise<Appended> {
  let content = added;
  let head: Head | undefined;
  const unreferenced = (): readonly Content[] => (head === undefined ? [content] : [content, head.content]);
  try {
    checkObjectKey(name.key);
    if (options.token !== undefined) checkToken(options.token);
    for (;;) {
      const tried = { ...options, content, head };
      const attempt: Attempt = await parts.changes.submit({
        objects: [name],
        contents: unreferenced(),
        cause: "append",
        origin: options.origin,
        run: (work) => attemptIn(parts, work, name, tried),
      });
      if (attempt.type === "done") {
        parts.contents.settle(unreferenced(), "committed");
        merger.consider(name, attempt.extents);
        return attempt.result;
      }
      if (head !== undefined) parts.contents.discard([head.content]);
      head = undefined;
      content = await asBlobs(parts.contents, content);
      const { bytes } = attempt;
      const key = content.extents.some(isEncrypted) ? MANAGED : undefined;
      if (bytes.length > 0) head = { bytes, content: await asBlobs(parts.contents, { type: "inline", bytes }, key) };
    }
  } catch (error) {
    discardOrAudit(parts.contents, unreferenced(), error);
    throw error;
  }
}

async function attemptIn(
  { versions, clock, kernels, newId, tokensMax }: StoreParts,
  work: QueuedChange,
  name: ObjectName,
  { content, head, token, authorizeLink }: AppendOptions & { content: Content; head: Head | undefined },
): Promise<Attempt> {
  const { rows } = work;
  const target = await targetIn(rows, name);
  const found = await versions.find(rows, target);
  const earlier =
    found === undefined || token === undefined ? undefined : await rows.get(tokenKey(found.location.key, token));
  if (earlier !== undefined) {
    // append/idempotent
    for (const unused of [content, ...(head === undefined ? [] : [head.content])].filter(isInBlobs))
      work.release(unused);
    const result = JSON.parse(fromUtf8(decodeFile(earlier).value)) as Appended; // written by `recordToken`
    return { type: "done", result, extents: [] };
  }
  const old = found === undefined || found.newest.isDeleteMarker ? undefined : found.newest;
  if (old?.posix?.type !== undefined) {
    const why = `it is a ${old.posix.type}, not a regular file; nothing was appended`;
    throw new ObjectStoreError("precondition-failed", `Cannot append to ${name.key}: ${why}`);
  }
  if (found !== undefined && authorizeLink !== undefined) {
    for (const other of await versions.links.others(work, { target, found })) await authorizeLink(other.target.key);
  }
  const before: StoredContent = old?.content ?? { type: "inline", bytes: EMPTY_BYTES };
  if (byteCountOf(before) + byteCountOf(content) > OBJECT_BYTES_MAX) {
    const why = "it would be larger than 5 TiB; nothing was appended";
    throw new ObjectStoreError("object-too-large", `Cannot append to ${name.key}: ${why}`);
  }
  const joined = join(before, content, head);
  if (joined === undefined) return { type: "head", bytes: before.type === "inline" ? before.bytes : EMPTY_BYTES };
  const excess = versions.layouts.excessOf(before, joined);
  if (excess !== undefined) throw new ObjectStoreError("object-too-large", `Cannot append to ${name.key}: ${excess}`);
  const isHeadUsed = before.type === "inline" && before.bytes.length > 0;
  if (head !== undefined && !isHeadUsed) work.release(head.content);
  // Unique, and with a `-` because it is not the MD5 of the content
  const etag = etagOfParts(kernels, [{ byteCount: 0, etag: newId() }]);
  const result = { offset: byteCountOf(before), etag };
  const modifiedMs = clock.wallMs();
  const attributes = markedFor(withoutContentMetadata(old?.attributes ?? NO_ATTRIBUTES), byteCountOf(before), content);
  if (found === undefined || old === undefined) {
    const version = { etag, attributes, content: joined, isShared: false, modifiedMs };
    await versions.add(work, target, version);
  } else {
    const { checksum: _, partSizes: __, partChecksums: ___, uploadId: ____, ...rest } = old;
    // inode/stable-number, file-write/version-id: the version may now have the bytes of another user
    const posix = { ...withoutTimes(numbered(found.location, old)), draft: undefined };
    await extend(versions, work, { target, found }, { ...rest, etag, attributes, content: joined, modifiedMs, posix });
  }
  if (token !== undefined) await recordToken(work, { versions, tokensMax }, target, token, result);
  return { type: "done", result, extents: joined.type === "blobs" ? joined.extents : [] };
}

/** append/new-version, hard-link/same-inode. `row` has the old content, followed by the new bytes. */
async function extend(versions: StoreParts["versions"], work: QueuedChange, file: Link, row: ObjectRow): Promise<void> {
  const others = await versions.links.others(work, file);
  const hasIds = [file, ...others].some(({ found }) => found.newest.versionId !== null);
  if (file.target.bucket.settings.versioning !== "enabled" && !hasIds) {
    await versions.grow(work, file.target, file.found, row);
    return;
  }
  const added = await addSharingVersion(versions, work, file, ({ isShared }) =>
    Promise.resolve({ ...row, isShared: isShared || others.length > 0 }),
  );
  for (const other of others) {
    await versions.layouts.share(work.rows, added.content);
    await versions.add(work, other.target, {
      ...withInodeOf(other.found.newest, added),
      lineage: undefined,
      lock: undefined,
    });
  }
}

/** Undefined: the old or the new bytes must become a blob first. */
function join(before: StoredContent, added: Content, head: Head | undefined): StoredContent | undefined {
  if (before.type === "inline") {
    if (before.bytes.length === 0) return added;
    if (byteCountOf(added) === 0) return before;
    if (added.type === "inline") {
      const isSmall = before.bytes.length + added.bytes.length <= INLINE_BYTES_MAX;
      return isSmall ? { type: "inline", bytes: concatBytes([before.bytes, added.bytes]) } : undefined;
    }
    if (head?.content.type !== "blobs" || !equalBytes(head.bytes, before.bytes)) return undefined;
    return {
      type: "blobs",
      byteCount: before.bytes.length + added.byteCount,
      extents: [...head.content.extents, ...added.extents],
    };
  }
  if (byteCountOf(added) === 0) return before;
  if (added.type === "inline") return undefined;
  return { ...before, byteCount: before.byteCount + added.byteCount, extents: [...before.extents, ...added.extents] };
}

/** append/idempotent. Evicts the oldest token. */
async function recordToken(
  work: QueuedChange,
  { versions, tokensMax }: Pick<StoreParts, "versions" | "tokensMax">,
  target: Target,
  token: string,
  result: Appended,
): Promise<void> {
  const { rows } = work;
  let count = 0;
  await versions.change(work, target, undefined, (row) => {
    count = row.tokenCount ?? 0;
    return { ...row, tokenCount: count + 1 };
  });
  const { location } = (await versions.find(rows, target)) as FoundObject; // it was just written
  const numberedKey = numberedTokenKey(location.key, count % tokensMax);
  const oldest = await rows.get(numberedKey);
  if (oldest !== undefined) await remove(rows, tokenKey(location.key, fromUtf8(decodeFile(oldest).value)));
  rows.put(numberedKey, encodeFile({ isHidden: false, value: utf8(token) }));
  await rows.get(tokenKey(location.key, token));
  rows.put(tokenKey(location.key, token), encodeFile({ isHidden: false, value: utf8(JSON.stringify(result)) }));
}

async function remove(rows: TransactionRows, key: Parameters<TransactionRows["delete"]>[0]): Promise<void> {
  await rows.get(key);
  rows.delete(key);
}

function checkToken(token: string): void {
  if (token.isWellFormed() && utf8(token).length <= TOKEN_BYTES_MAX) return;
  const why = `its token must be Unicode of at most ${TOKEN_BYTES_MAX} bytes; nothing was appended`;
  throw new AlthingError("REQUEST_INVALID", `Cannot append: ${why}`);
}
