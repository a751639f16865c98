/**
 * Writes, truncations and holes: what happens to the rows of a file when its bytes change (design/files.md#extents).
 *
 * file-write/bytes-first. The new bytes are durable before the transaction that references them. A small file is
 *     changed in its row instead. If the transaction finds that the file does not fit there, it is rolled back and
 *     repeated with blobs, as in `objects/appends.ts`.
 * file-write/version-id. A version id never gets other bytes. In a versioned bucket a write adds a version, or replaces
 *     a *draft* and its id: an unlocked version that the same user began with POSIX requests less than `DRAFT_MS` ago,
 *     and has not closed since. Replacing another user's version would need the permission to delete versions.
 *
 * Example for file-write/version-id:
 *     put a                     version 1
 *     write to a                version 2, a draft; version 1 stays
 *     write to a, 5 s later     version 2 has a new id, and its old id does not exist
 *     close a; write to a       version 3, a draft; version 2 stays
 *     truncate a to 0           version 4, a draft: a file that is saved again keeps what it had
 */
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type Blobs, type Extent, INLINE_BYTES_MAX } from "../contents/content-store.ts";
import { writerSessionKey } from "../contents/sessions.ts";
import { type EncryptionKey, MANAGED } from "../encryption/encrypted-contents.ts";
import { keyForRow } from "../encryption/encrypted-writes.ts";
import { markedFor } from "../encryption/object-encryption.ts";
import { withoutContentMetadata } from "../objects/content-metadata.ts";
import { addSharingVersion } from "../objects/copies.ts";
import { type Link, withInodeOf } from "../objects/hard-links.ts";
import type { ObjectRow } from "../objects/object-row.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import { discardOrAudit } from "../objects/owned-content.ts";
import { etagOfParts } from "../objects/part-checksums.ts";
import { numbered, timeOf } from "../objects/posix-fields.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { byteCountOf } from "../objects/stored-content.ts";
import { changeAttributes } from "./attribute-changes.ts";
import type { Compactor } from "./compactor.ts";
import { foundOf } from "./inode-attributes.ts";
import type { FileInode } from "./inode-finder.ts";
import { regularFile } from "./inode-reads.ts";
import { attributesIn, checkSize } from "./inode-requests.ts";
import {
  type AttributeChange,
  errnoError,
  type Found,
  type InodeRef,
  type InodeWrite,
  type Sequenced,
} from "./inode-service.ts";
import type { InodeOptions } from "./inode-store.ts";
import { checkWritable, type InodeWork, inSnapshot, inTransaction, type Named, type Prediction } from "./inode-work.ts";
import type { StoredBlobs } from "./layout-pages.ts";
import { disjoint, type Edit, endOf, type Slices } from "./slices.ts";

/** file-write/version-id */
export const DRAFT_MS = 60_000;

export interface ContentChange {
  readonly ranges?: InodeWrite["ranges"];
  readonly bytes?: Uint8Array;
  readonly size?: number;
  readonly sizeMin?: number;
  readonly hole?: { readonly from: number; readonly to: number };
}

type Request = Sequenced & AttributeChange & { readonly file: InodeRef };
type Written = Found & { readonly previousEtag: string };
/** A content, and the references that its row holds. */
type Owned = Pick<ObjectRow, "content" | "isShared">;

/** The blobs that were written for a change. */
interface Prepared {
  /** The key that they were written with. */
  key?: EncryptionKey | undefined;
  data?: Blobs | undefined;
  /** The bytes of a small file. */
  head?: { readonly bytes: Uint8Array; readonly content: Blobs } | undefined;
}

/** file-write/bytes-first. Never reaches a client. */
class NeedsBlobs extends ObjectStoreError {
  readonly head: Uint8Array;
  readonly key: EncryptionKey | undefined;

  constructor(head: Uint8Array, key: EncryptionKey | undefined) {
    super("precondition-failed", "Cannot write the file: its bytes are not stored yet");
    this.head = head;
    this.key = key;
  }
}

const NO_BLOBS: StoredBlobs = { type: "blobs", byteCount: 0, extents: [] };
const contentsOf = ({ data, head }: Prepared): readonly Blobs[] =>
  [data, head?.content].filter((content) => content !== undefined);

export class FileContents {
  readonly #parts: StoreParts;
  readonly #slices: Slices;
  readonly #compactor: Compactor;
  readonly #inlineBytes: number;
  #prediction: Prediction = { isPredictable: true };

  constructor(parts: StoreParts, slices: Slices, compactor: Compactor) {
    this.#parts = parts;
    this.#slices = slices;
    this.#compactor = compactor;
    this.#inlineBytes = Math.min(INLINE_BYTES_MAX, parts.blobBytes);
  }

  /** For the creation of a file. It reads the session of the last blobs, which the first write may need. */
  get prediction(): Prediction {
    return this.#prediction;
  }

  async change(request: Request, change: ContentChange, options: InodeOptions): Promise<Written> {
    const { contents } = this.#parts;
    const { ranges = [], bytes = EMPTY_BYTES } = change;
    const prepared: Prepared = {};
    const isLarge = ranges.some(
      ({ offset, byteCount }) => (offset === "end" ? 0 : offset) + byteCount > this.#inlineBytes,
    );
    try {
      if (isLarge && bytes.length > 0 && options.isDoubtful !== true) {
        prepared.key = await this.#expectedKey(request);
        prepared.data = await this.#store(bytes, prepared);
      }
      for (;;) {
        let removed: readonly Extent[] | undefined;
        const named = { refs: [request.file], contents: contentsOf(prepared), ...this.#afterCreation(request, change) };
        const outcome = await inTransaction(this.#parts, request, named, options, (work) =>
          this.#attempt(work, request, change, prepared, (extents) => void (removed = extents)),
        ).catch((error: unknown) => {
          if (error instanceof NeedsBlobs) return error;
          throw error;
        });
        if (!(outcome instanceof NeedsBlobs)) {
          contents.settle(contentsOf(prepared), "committed");
          const file = { ...request.file, path: outcome.path };
          if (removed !== undefined) this.#compactor.note(request.bucket, file, removed);
          return outcome;
        }
        if (prepared.head !== undefined) contents.discard([prepared.head.content]);
        prepared.head = undefined;
        if (outcome.key !== prepared.key) {
          contents.discard(contentsOf(prepared));
          [prepared.data, prepared.key] = [undefined, outcome.key];
        }
        if (bytes.length > 0) prepared.data ??= await this.#store(bytes, prepared);
        if (outcome.head.length > 0)
          prepared.head = { bytes: outcome.head, content: await this.#store(outcome.head, prepared) };
      }
    } catch (error) {
      discardOrAudit(contents, contentsOf(prepared), error);
      throw error;
    }
  }

  /**
   * A write at offset 0 usually follows the file's creation, and precedes that of a neighbor. It reads the directory
   * too, because a transaction can guess only the rows that the previous one has read (fs-write/guessed-reads).
   */
  #afterCreation({ file: { path } }: Request, { ranges }: ContentChange): Prediction & Pick<Named, "path"> {
    if (ranges?.[0]?.offset !== 0 || path.startsWith("/")) return {};
    return { ...this.#prediction, path: path.slice(0, Math.max(0, path.lastIndexOf("/"))) };
  }

  /** The key that the transaction will ask for, so that no plaintext reaches a disk before it. As `keyForPath`. */
  async #expectedKey({ bucket, file }: Request): Promise<EncryptionKey | undefined> {
    const { buckets, encryption } = this.#parts;
    try {
      if ((await buckets.get(bucket)).settings.isEncrypted === true) return MANAGED;
      if (!(await encryption.keyring.mayBeInUse())) return undefined;
      const inode = await inSnapshot(this.#parts, { bucket, refs: [file] }, {}, (view) => view.find(file));
      return inode.isDirectory || inode.found.newest.attributes.encryption === undefined ? undefined : MANAGED;
    } catch (error) {
      // The transaction reports it after the authorization, unless the request is a replay.
      if (error instanceof AlthingError && (error.code === "NOT_FOUND" || "errno" in error.details)) return undefined;
      throw error;
    }
  }

  async #store(bytes: Uint8Array, { key }: Prepared): Promise<Blobs> {
    const writer = this.#parts.contents.write({ inline: false, encryption: key });
    await writer.write(bytes);
    const blobs = (await writer.finish()) as Blobs; // not inline
    this.#prediction = {
      isPredictable: true,
      keys: blobs.extents.slice(-1).map(({ session }) => writerSessionKey(session)),
    };
    return blobs;
  }

  async #attempt(
    work: InodeWork,
    request: Request,
    change: ContentChange,
    prepared: Prepared,
    onSpliced: (removed: readonly Extent[]) => void,
  ): Promise<Written> {
    const file = regularFile(await work.open(request.file, "write"));
    checkWritable(file);
    const { content: old, etag: previousEtag, lock } = file.found.newest;
    const { edits, size } = planOf(change, byteCountOf(old));
    const attributes = attributesIn(request);
    const key = keyForRow(file.target.bucket, file.found.newest, file.path);
    const unused = new Set(contentsOf(prepared));
    const isLockedTruncation = change.size === 0 && lock !== undefined; // the times of that version cannot change
    if (edits.length === 0 && size === byteCountOf(old) && !isLockedTruncation) {
      await changeAttributes(work, file, { ...(change.size !== undefined && { modified: work.now }), ...attributes });
    } else if (size === 0 || (old.type === "inline" && size <= this.#inlineBytes && key === undefined)) {
      const bytes = patched(old.type === "inline" ? old.bytes : EMPTY_BYTES, { edits, size }, change.bytes);
      await this.#rewrite(work, file, { attributes, size }, async ({ content, isShared }) => {
        await this.#parts.versions.layouts.drop(work.change, content, isShared);
        return { content: { type: "inline", bytes }, isShared: false };
      });
    } else {
      const head = headFor(old, edits, prepared, change, key);
      for (const used of [head, prepared.data]) if (used !== undefined) unused.delete(used);
      const splice = { edits, size, added: prepared.data?.extents ?? [] };
      await this.#rewrite(work, file, { attributes, size, added: prepared.data }, async ({ content, isShared }) => {
        const own = content.type === "blobs" ? { content, isShared } : { content: head ?? NO_BLOBS, isShared: false };
        const { removed, ...spliced } = await this.#slices.splice(work.change, own, splice);
        const excess = this.#parts.versions.layouts.excessOf(content, spliced.content);
        if (excess !== undefined) throw errnoError("EFBIG", `Cannot change ${file.path}: ${excess}`);
        onSpliced(removed);
        return spliced;
      });
    }
    for (const content of unused) work.change.release(content);
    return { ...foundOf(await work.find({ path: file.path, inode: file.inode })), previousEtag };
  }

  /** hard-link/same-inode. `produce` takes over the references of the old content, and returns the new one. */
  async #rewrite(
    work: InodeWork,
    file: FileInode,
    { attributes, size, added }: { attributes: AttributeChange; size: number; added?: Blobs | undefined },
    produce: (old: Owned) => Promise<Owned>,
  ): Promise<void> {
    const { versions, kernels, clock, newId } = this.#parts;
    const { location, newest } = file.found;
    const others = await versions.links.others(work.change, file);
    const modifiedMs = clock.wallMs();
    const { draft, accessed = timeOf(newest.modifiedMs) } = newest.posix ?? {};
    const isDraft = size > 0 && draft?.[1] === work.user && Math.abs(modifiedMs - draft[0]) < DRAFT_MS;
    const next = isDraft ? draft : ([modifiedMs, work.user] as const);
    const isVersioned = file.target.bucket.settings.versioning === "enabled";
    const times = { accessed, modified: work.now, changed: work.now, draft: isVersioned ? next : undefined };
    const posix = { ...numbered(location, newest), ...times, ...attributes };
    // Unique, and with a `-` because it is not the MD5 of the content
    const etag = etagOfParts(kernels, [{ byteCount: 0, etag: newId() }]);
    const { checksum: _, partSizes: __, partChecksums: ___, uploadId: ____, ...rest } = newest;
    rest.attributes = markedFor(withoutContentMetadata(newest.attributes), byteCountOf(newest.content), added);
    const row = await this.#replace(work, file, isDraft, async (old) => {
      const { content, isShared } = await produce(old);
      return { ...rest, etag, modifiedMs, posix, content, isShared: isShared || others.length > 0 };
    });
    for (const other of others) {
      await this.#replace(work, other, isDraft, async ({ content, isShared }) => {
        await versions.layouts.share(work.rows, row.content);
        await versions.layouts.drop(work.change, content, isShared);
        return withInodeOf(other.found.newest, row);
      });
    }
  }

  /** file-write/version-id. If a snapshot or an older version retains the row, the new one gets its own references. */
  async #replace(
    { change }: InodeWork,
    { target, found }: Link,
    isDraft: boolean,
    produce: (old: Owned) => Promise<ObjectRow>,
  ): Promise<ObjectRow> {
    const { versions, newId } = this.#parts;
    const { newest } = found;
    const isVersioned = target.bucket.settings.versioning === "enabled";
    const isReplaceable = isVersioned ? isDraft && newest.versionId !== null : newest.versionId === null;
    if (isReplaceable && newest.lock === undefined && !versions.isInSnapshot(target, found)) {
      const row = await produce(newest);
      const versionId = isVersioned ? `${newest.number.toString(36)}-${newId()}` : null;
      await versions.overwrite(change, target, found, { ...row, versionId });
      return row;
    }
    return await addSharingVersion(versions, change, { target, found }, produce);
  }
}

function planOf(change: ContentChange, oldSize: number): { readonly edits: readonly Edit[]; readonly size: number } {
  const { ranges = [], hole } = change;
  const edits: Edit[] = [];
  let [size, source] = [change.size ?? Math.max(oldSize, change.sizeMin ?? 0), 0];
  for (const { offset, byteCount } of ranges.filter((range) => range.byteCount > 0)) {
    const edit = { offset: offset === "end" ? size : offset, byteCount, source };
    edits.push(edit);
    source += byteCount;
    size = Math.max(size, endOf(edit));
  }
  if (hole !== undefined)
    edits.push({ offset: hole.from, byteCount: Math.min(hole.to, size) - hole.from, source: undefined });
  checkSize(size);
  return { edits: disjoint(edits), size };
}

function patched(old: Uint8Array, { edits, size }: ReturnType<typeof planOf>, added = EMPTY_BYTES): Uint8Array {
  const bytes = new Uint8Array(size);
  bytes.set(old.subarray(0, size));
  for (const { offset, byteCount, source } of edits) {
    if (source === undefined) bytes.fill(0, offset, offset + byteCount);
    else bytes.set(added.subarray(source, source + byteCount), offset);
  }
  return bytes;
}

/** file-write/bytes-first. The blob with the bytes of a small file, unless they are all overwritten. */
function headFor(
  old: ObjectRow["content"],
  [first]: readonly Edit[],
  { data, head, key: used }: Prepared,
  { bytes = EMPTY_BYTES }: ContentChange,
  key: EncryptionKey | undefined,
): Blobs | undefined {
  const covered = first?.offset === 0 ? first.byteCount : 0;
  const needed = old.type === "inline" && old.bytes.length > covered ? old.bytes : EMPTY_BYTES;
  const hasHead = needed.length === 0 || (head !== undefined && equalBytes(head.bytes, needed));
  const hasOtherKey = used !== key && (data ?? head) !== undefined;
  if (!hasHead || (bytes.length > 0 && data === undefined) || hasOtherKey) throw new NeedsBlobs(needed.slice(), key);
  return needed.length === 0 ? undefined : head?.content;
}
