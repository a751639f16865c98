/**
 * The files of one SQL transaction. Their bytes are stored while it runs, and their names with its commit
 * (design/files.md#files-in-sql-transactions).
 *
 * staged-file/settled. When the host ends, every staged content is referenced by a committed row, deleted, or left to
 *     an audit. If the node stops first, its writer session ends, and an audit finds the blobs.
 * staged-file/immutable. A `StagedFile` never changes, so a savepoint restores a file by keeping the earlier one.
 */
import { AlthingError } from "../../base/errors.ts";
import type { HostTransaction } from "../../database/joined-transaction.ts";
import type { Content } from "../contents/content-store.ts";
import type { EncryptionKey } from "../encryption/encrypted-contents.ts";
import { keyForPath, withKey } from "../encryption/encrypted-writes.ts";
import { checkObjectKey } from "../objects/bucket-names.ts";
import type { Change } from "../objects/change-queue.ts";
import type { OpenObjectStore } from "../objects/database-object-store.ts";
import type { HostOutcome } from "../objects/joined-writes.ts";
import { deleteChange, putChange } from "../objects/object-changes.ts";
import { type NewObject, ObjectStoreError, PARTS_MAX } from "../objects/object-store.ts";
import { asBlobs, isInBlobs } from "../objects/owned-content.ts";
import { etagOfParts } from "../objects/part-checksums.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { fileName } from "./file-path.ts";
import type { FileAttributes, WriteChecks } from "./file-service.ts";
import { attributesOf, chunksOf, conditionsOf } from "./stored-files.ts";

interface StagedPart {
  readonly content: Content;
  readonly byteCount: number;
  readonly etag: string;
  readonly previous: StagedPart | undefined;
}

export interface StagedFile {
  readonly path: string;
  readonly etag: string;
  readonly options: FileAttributes & WriteChecks;
  readonly encryption: EncryptionKey | undefined;
  readonly last: StagedPart;
}

/** A file of undefined is deleted. */
export type StagedChanges = ReadonlyMap<string, StagedFile | undefined>;

export type JoiningStore = Pick<
  OpenObjectStore,
  "parts" | "joined" | "bucket" | "requireBucket" | "get" | "encryption" | "contents"
>;

/** Methods fail with AlthingError, as those of `FileService` do. */
export class StagedFiles {
  readonly #store: JoiningStore;
  /** Those in blobs, even if a later call or a rollback to a savepoint has replaced their file. */
  readonly #contents = new Set<Content>();
  readonly #bytesByBucket = new Map<string, number>();
  #published: { readonly used: Set<Content>; readonly ended: (outcome: HostOutcome) => Promise<void> } | undefined;
  #hasEnded = false;

  constructor(store: JoiningStore) {
    this.#store = store;
  }

  /** Fails if no file can have this path. */
  async check(action: string, path: string): Promise<void> {
    const { bucket, key } = fileName(action, path);
    checkObjectKey(key);
    await this.#store.bucket(bucket);
  }

  async put(path: string, bytes: Uint8Array, options: StagedFile["options"]): Promise<StagedFile> {
    await this.check("write", path);
    const encryption = await keyForPath(this.#store, fileName("write", path), "replace");
    const last = await this.#write({ path, encryption }, bytes, undefined);
    return { path, etag: last.etag, options, encryption, last };
  }

  /** Returns a file with further bytes. Like a multipart upload, it has an ETag that is not its MD5. */
  async extend(file: StagedFile, bytes: Uint8Array): Promise<StagedFile> {
    if (bytes.length === 0) return file;
    let previous = file.last.byteCount === 0 ? undefined : file.last;
    if (partsOf(previous).length >= PARTS_MAX)
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot write ${file.path}: it has more than ${PARTS_MAX} parts`);
    if (previous?.content.type === "inline")
      previous = { ...previous, content: this.#own(await asBlobs(this.#store.contents, previous.content)) };
    const last = await this.#write(file, bytes, previous);
    const etag = previous === undefined ? last.etag : etagOfParts(this.#store.parts.kernels, partsOf(last));
    return { ...file, etag, last };
  }

  /** The host's last step before its commit. `origin`: the run of a saga that has opened it, for events. */
  async publish(host: HostTransaction, files: StagedChanges, origin?: string): Promise<void> {
    const deletions: ((parts: StoreParts) => Change<unknown>)[] = [];
    const puts: typeof deletions = [];
    const used = new Set<Content>();
    for (const [path, file] of files) {
      if (file === undefined) deletions.push((parts) => deleteChange(parts, fileName("remove", path)));
      else {
        const all = partsOf(file.last);
        for (const { content } of all) used.add(content);
        const object = await this.#objectOf(file, all);
        const sizes = all.length === 1 ? undefined : all.map(({ byteCount }) => byteCount);
        puts.push((parts) => putChange(parts, object, sizes));
      }
    }
    // Deletions come first, because they free space in a quota.
    const ended = await this.#store.joined.join(
      host,
      (parts) => [...deletions, ...puts].map((of) => of(parts)),
      origin,
    );
    this.#published = { used, ended };
  }

  /** staged-file/settled. Never fails. */
  async end(outcome: HostOutcome): Promise<void> {
    this.#hasEnded = true;
    const { contents } = this.#store;
    const isUsed = (content: Content): boolean =>
      outcome !== "rolled-back" && this.#published?.used.has(content) === true;
    const all = [...this.#contents];
    this.#contents.clear();
    contents.discard(all.filter((content) => !isUsed(content)));
    if (outcome !== "rolled-back") contents.settle(all.filter(isUsed), outcome);
    await this.#published?.ended(outcome);
  }

  async #objectOf({ path, etag, options, encryption, last }: StagedFile, all: readonly StagedPart[]) {
    const extents = all.flatMap(({ content }) => (content.type === "blobs" ? content.extents : []));
    const byteCount = all.reduce((sum, part) => sum + part.byteCount, 0);
    const content: Content = all.length === 1 ? last.content : { type: "blobs", byteCount, extents };
    const { conditions: given, keepsEncryption } = conditionsOf(options);
    const conditions = await this.#store.encryption.decoding(given);
    const object: NewObject = {
      ...{ ...fileName("write", path), ...attributesOf(options), content, etag, keepsEncryption },
      ...{ ...withKey(this.#store, encryption), ...(conditions && { conditions }) },
    };
    return (await this.#store.encryption.sealOf(encryption)).seal(object); // encryption/sealed-digests
  }

  async #write(
    { path, encryption }: Pick<StagedFile, "path" | "encryption">,
    bytes: Uint8Array,
    previous: StagedPart | undefined,
  ): Promise<StagedPart> {
    await this.#count(path, bytes.length);
    const { clock, kernels } = this.#store.parts;
    const md5 = kernels.md5();
    const writer = this.#store.contents.write({ inline: previous === undefined, encryption });
    try {
      for (const chunk of chunksOf(bytes)) {
        md5.update(chunk);
        await writer.write(chunk);
        if (chunk.length < bytes.length) await new Promise<void>((resolve) => clock.laterIteration(resolve));
      }
      return {
        content: this.#own(await writer.finish()),
        byteCount: bytes.length,
        etag: md5.digest().toHex(),
        previous,
      };
    } catch (error) {
      writer.abandon();
      throw error;
    }
  }

  /** The commit checks the quotas exactly. This keeps an open transaction from filling the disks before that. */
  async #count(path: string, byteCount: number): Promise<void> {
    const { bucket } = fileName("write", path);
    const limit = (await this.#store.bucket(bucket)).settings.quota?.bytes;
    const total = (this.#bytesByBucket.get(bucket) ?? 0) + byteCount;
    if (limit !== undefined && total > limit) {
      const why = `the quota of the bucket is ${limit} bytes, and the transaction would write ${total}`;
      throw new ObjectStoreError("quota-exceeded", `Cannot write ${path}: ${why}`);
    }
    this.#bytesByBucket.set(bucket, total);
  }

  /** staged-file/settled. The connection may have closed during the write. */
  #own(content: Content): Content {
    if (!isInBlobs(content)) return content;
    if (this.#hasEnded) this.#store.contents.discard([content]);
    else this.#contents.add(content);
    return content;
  }
}

function partsOf(last: StagedPart | undefined): readonly StagedPart[] {
  const parts: StagedPart[] = [];
  for (let part = last; part !== undefined; part = part.previous) parts.push(part);
  return parts.reverse();
}
