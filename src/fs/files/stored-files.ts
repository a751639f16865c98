/**
 * Serves the requests of the file API (`file-service.ts`) on a node, from its `ObjectStore`.
 * Leaves  names, transactions and versions to `objects/`, blobs and their replicas to `contents/`.
 *
 * files/visible-when-complete. A file becomes visible when all its bytes have arrived, are durable, and match the
 *     digest that the writer declared. A write that fails before that leaves nothing behind.
 */
import { allFinished } from "../../base/all-finished.ts";
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Content } from "../contents/content-store.ts";
import type { EncryptionKey } from "../encryption/encrypted-contents.ts";
import { copyFile, keyForPath, keyForUpload, withKey } from "../encryption/encrypted-writes.ts";
import {
  type AppendOptions,
  type NewObject,
  type ObjectAttributes,
  type ObjectInfo,
  type ObjectName,
  type ObjectStore,
  ObjectStoreError,
  type QuotaLimits,
  type ReadConditions,
  type Replacement,
  type Retried,
} from "../objects/object-store.ts";
import { type PinnedBucket, pinBucket } from "../objects/pinned-bucket.ts";
import { checkAttributes } from "./attribute-checks.ts";
import { erasureOf } from "./bucket-erasure.ts";
import { bucketAndPrefix, fileName } from "./file-path.ts";
import type {
  FileAttributes,
  FileCallName,
  FileCallOptions,
  FileCalls,
  FileInfo,
  FileService,
  OpenedFile,
  Quota,
  ReadRequest,
  Traced,
  UploadedPart,
  WriteChecks,
  WriteTarget,
  Written,
} from "./file-service.ts";

/** Pages of a listing have at most this many files. */
const PAGE_FILES = 1_000;
/** The number of files that are removed concurrently. */
const REMOVALS = 16;
/** Bytes are passed on in chunks of this size, so that no chunk blocks the event loop for long. */
const CHUNK_BYTES = 256 * 1024;

type Handlers = {
  readonly [Name in FileCallName]: (
    request: FileCalls[Name]["request"],
    options: FileCallOptions & Retried,
  ) => Promise<FileCalls[Name]["response"]>;
};

/** The calls that need the caller's identity or S3's documents (`protocols/s3/browser-calls.ts`). */
export type BrowserCalls = {
  readonly [Name in "cors" | "presign"]: (
    store: ObjectStore,
    request: FileCalls[Name]["request"],
  ) => ReturnType<Handlers[Name]>;
};

type LoadBrowserCalls = () => BrowserCalls | Promise<BrowserCalls>;

function withoutBrowserCalls(): never {
  throw new AlthingError("REQUEST_INVALID", "Cannot presign URLs or use CORS rules here: use the files of a client");
}

export interface VersionRequest extends ReadRequest {
  /** An older version, in a versioned bucket. Null: the one from before versioning. Default: the newest. */
  readonly version?: string | null;
  /** The preconditions of an HTTP request. */
  readonly conditions?: ReadConditions;
}

/** A digest that another thread may compute. */
export interface ChunkDigest {
  update(chunk: Uint8Array): Promise<void> | void;
  digest(): Promise<Uint8Array> | Uint8Array;
}

interface NewContent {
  readonly content: Content;
  readonly encryption: EncryptionKey | undefined;
}

export class StoredFiles implements FileService {
  readonly #store: ObjectStore;
  readonly #kernels: Kernels;
  readonly #pageFiles: number;
  readonly #handlers: Handlers;

  /** `pageFiles`: for tests. */
  constructor(
    store: ObjectStore,
    kernels: Kernels,
    pageFiles: number = PAGE_FILES,
    browserCalls: LoadBrowserCalls = withoutBrowserCalls,
  ) {
    this.#store = store;
    this.#kernels = kernels;
    this.#pageFiles = pageFiles;
    this.#handlers = handlersOf(store, kernels, pageFiles, browserCalls);
  }

  /** The service with these calls, which act for one caller. */
  withBrowserCalls(load: LoadBrowserCalls): StoredFiles {
    return new StoredFiles(this.#store, this.#kernels, this.#pageFiles, load);
  }

  /** The service for one request (`pinned-bucket.ts`). */
  pinnedTo(buckets: readonly PinnedBucket[]): StoredFiles {
    if (buckets.length === 0) return this;
    return new StoredFiles(buckets.reduce(pinBucket, this.#store), this.#kernels, this.#pageFiles);
  }

  call<Name extends FileCallName>(
    name: Name,
    request: FileCalls[Name]["request"],
    options: FileCallOptions & Retried = {},
  ): Promise<FileCalls[Name]["response"]> {
    const { signal } = options;
    if (signal?.aborted !== true) return this.#handlers[name](request, options);
    const message = `Cannot call the file operation ${name}: its signal was aborted; nothing was changed`;
    return Promise.reject(new AlthingError("ABORTED", message, { cause: signal.reason }));
  }

  /** For writers in this process. The digest is not verified, because the bytes cannot have changed in transit. */
  async write(
    target: WriteTarget,
    bytes: Uint8Array,
    md5: Uint8Array,
    { signal }: FileCallOptions = {},
  ): Promise<Written> {
    const content = await this.#storeContent(target, chunksOf(bytes), signal);
    return await this.#publish(target, content, md5.toHex());
  }

  /** For remote writers. `md5` is the digest that the writer declared. `digest` computes that of the data. */
  async receive(
    target: WriteTarget,
    chunks: AsyncIterable<Uint8Array>,
    options: FileCallOptions &
      Retried &
      Pick<AppendOptions, "authorizeLink"> & {
        readonly md5?: Uint8Array | undefined;
        readonly digest?: ChunkDigest;
      } = {},
  ): Promise<Written> {
    const { md5, signal, digest = this.#kernels.md5() } = options;
    let found = EMPTY_BYTES;
    const content = await this.#storeContent(target, digested(chunks, digest), signal, async () => {
      found = await digest.digest();
      if (md5 === undefined || equalBytes(found, md5)) return;
      const why = `what arrived has the MD5 ${(found).toHex()}, and ${(md5).toHex()} was declared; nothing was written`;
      throw new ObjectStoreError("wrong-checksum", `Cannot write ${target.path}: ${why}`);
    });
    return await this.#publish(target, content, found.toHex(), options);
  }

  async open({ path, from = 0, to, ifMatch, version, conditions: given = {} }: VersionRequest): Promise<OpenedFile> {
    const conditions = ifMatch === undefined ? given : { ...given, ifMatch: [ifMatch] };
    const which = version === undefined ? { conditions } : { conditions, versionId: version };
    const { info, content } = await this.#store.get(fileName("read", path), which);
    await this.#store.encryption.unlock({ info, content });
    const end = Math.min(to ?? info.byteCount, info.byteCount);
    return {
      file: infoOf(path.slice(0, path.indexOf("/")), info),
      bytes: this.#store.contents.read(content, Math.min(from, end), end),
    };
  }

  /** Releases the memory of a part of an opened file. The caller must not use the part afterwards. */
  recycle(part: Uint8Array): void {
    this.#store.contents.recycle?.(part);
  }

  /** Makes the bytes durable. `check` runs before that completes, and may reject them. */
  async #storeContent(
    target: WriteTarget,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    signal: AbortSignal | undefined,
    check?: () => Promise<void>,
  ): Promise<NewContent> {
    const name = fileName("write", target.path); // before anything is stored
    if (target.type === "file") checkAttributes(target);
    const encryption = await (target.type === "part"
      ? keyForUpload(this.#store, { ...name, uploadId: target.upload })
      : keyForPath(this.#store, name, target.type === "file" ? "replace" : "change"));
    const writer = this.#store.contents.write({ inline: target.type !== "part", encryption });
    try {
      for await (const chunk of chunks) {
        if (signal?.aborted === true) throw aborted(target.path, signal);
        await writer.write(chunk);
      }
      await check?.();
      if (signal?.aborted === true) throw aborted(target.path, signal);
      return { content: await writer.finish(), encryption };
    } catch (error) {
      writer.abandon();
      throw error;
    }
  }

  /** files/visible-when-complete */
  async #publish(
    target: WriteTarget,
    { content, encryption }: NewContent,
    etag: string,
    { authorizeLink, request }: Pick<AppendOptions, "authorizeLink"> & Retried = {},
  ): Promise<Written> {
    const name = fileName("write", target.path);
    switch (target.type) {
      case "file": {
        const object: NewObject = { ...name, ...attributesOf(target), content, etag, ...conditionsOf(target) };
        return { etag: (await this.#store.put({ ...object, ...withKey(this.#store, encryption), request })).etag };
      }
      case "part":
        await this.#store.putPart(
          { ...name, uploadId: target.upload },
          { partNumber: target.part, content, etag, encryption },
        );
        return { etag };
      case "append":
        return await this.#store.append(name, content, { token: target.token, origin: target.origin, authorizeLink });
    }
  }
}

function handlersOf(store: ObjectStore, kernels: Kernels, pageFiles: number, browserCalls: LoadBrowserCalls): Handlers {
  return {
    cors: async (request) => await (await browserCalls()).cors(store, request),
    presign: async (request) => await (await browserCalls()).presign(store, request),
    buckets: async () => {
      const buckets = await store.listBuckets();
      return {
        buckets: buckets.map(({ name, createdMs, erasure }) => ({ name, createdMs, ...(erasure && { erasure }) })),
      };
    },
    "create-bucket": ({ bucket }) => store.createBucket(bucket, { owner: "" }).then(() => ({})),
    "remove-bucket": ({ bucket }) => store.deleteBucket(bucket).then(() => ({})),
    stat: async ({ path }) => {
      const name = fileName("look up", path);
      return infoOf(name.bucket, (await store.get(name)).info);
    },
    list: async ({ path, delimiter, next, limit = pageFiles }) => {
      const { bucket, key: prefix } = bucketAndPrefix("list", path);
      const page = await store.list({
        bucket,
        prefix,
        ...(delimiter === undefined ? {} : { delimiter }),
        ...(next === undefined ? {} : { continuation: next }),
        limit: Math.min(limit, pageFiles),
      });
      return {
        files: page.objects.map((info) => infoOf(bucket, info)),
        folders: page.prefixes.map((folder) => `${bucket}/${folder}`),
        ...(page.next === undefined ? {} : { next: page.next }),
      };
    },
    copy: async ({ from, to, ...checks }) => {
      const { etag } = await copyFile(
        { store, kernels },
        fileName("copy", from),
        fileName("copy to", to),
        conditionsOf(checks),
      );
      return { etag };
    },
    rename: async ({ from, to, replace = false, origin }) => {
      const [source, target] = [fileName("rename", from), fileName("rename to", to)];
      if (source.bucket !== target.bucket) {
        const why = "a rename stays within a bucket; copy it, and remove the old one";
        throw new AlthingError("REQUEST_INVALID", `Cannot rename ${from} to ${to}: ${why}`);
      }
      await store.rename(source.bucket, source.key, target.key, { replace, origin });
      return {};
    },
    remove: async ({ paths, ifMatch, origin }, { request }) => {
      const names = paths.map((path) => fileName("remove", path));
      const options = { origin, ...(ifMatch !== undefined && { conditions: { ifMatch } }) };
      let missing = 0;
      const remove = async (name: ObjectName, index: number): Promise<void> => {
        let exists = true;
        const checks = [{ verify: (info: ObjectInfo | undefined) => void (exists = info !== undefined) }];
        await store.delete({ ...name, checks }, { ...options, request: request && { ...request, index } });
        missing += Number(!exists);
      };
      for (let i = 0; i < names.length; i += REMOVALS) {
        // After a failure the client retries, and a delete that is still running could remove a newer file.
        await allFinished(names.slice(i, i + REMOVALS).map((name, at) => remove(name, i + at)));
      }
      return missing === 0 ? {} : { missing };
    },
    usage: async ({ path }, options) => {
      const { bucket, key: prefix } = bucketAndPrefix("measure", path);
      const { bytes, objects, ...pending } = await store.usage(bucket, prefix, options);
      return { bytes, files: objects, ...pending };
    },
    health: () => store.contents.health(),
    quota: ({ path, ...change }) => quotaOf(store, path, change),
    quotas: async ({ path }) => {
      const { bucket, key: prefix } = bucketAndPrefix("list the quotas of", path);
      const quotas = await store.folderQuotas(bucket, prefix, pageFiles);
      return {
        quotas: quotas.map(({ folder, ...limits }) => ({ path: `${bucket}/${folder}`, ...publicQuota(limits) })),
      };
    },
    snapshots: async ({ path }) => {
      const { bucket, key } = bucketAndPrefix("list the snapshots of", path);
      const snapshots = await store.snapshots.list(bucket);
      return {
        snapshots: snapshots
          .filter(({ folder }) => folder.startsWith(key))
          .map(({ name, folder, createdMs }) => {
            const of = `${bucket}/${folder}`;
            return { name, path: of, files: `${of}.snapshot/${name}/`, createdMs };
          }),
      };
    },
    "make-snapshot": async ({ path, name }) => {
      const { bucket, key } = bucketAndPrefix("create a snapshot of", path);
      await store.snapshots.create(bucket, key, name);
      return {};
    },
    "remove-snapshot": async ({ path, name }) => {
      const { bucket, key } = bucketAndPrefix("remove a snapshot of", path);
      await store.snapshots.remove(bucket, key, name);
      return {};
    },
    erasure: ({ bucket, layout }) => erasureOf(store, bucket, layout),
    "trash-days": ({ bucket, days }) => trashDaysOf(store, bucket, days),
    "object-lock": async ({ bucket, defaultRetention }) => {
      if (defaultRetention !== undefined) {
        const objectLock = defaultRetention === null ? {} : { defaultRetention };
        await store.changeBucket(bucket, (settings) => ({ ...settings, versioning: "enabled", objectLock }));
      }
      const { objectLock } = (await store.bucket(bucket)).settings;
      return { enabled: objectLock !== undefined, defaultRetention: objectLock?.defaultRetention ?? null };
    },
    trash: async ({ path, next }) => {
      const { bucket, key: prefix } = bucketAndPrefix("list the trash of", path);
      const page = await store.trash.list(bucket, { prefix, limit: pageFiles, ...(next !== undefined && { next }) });
      const files = page.objects.map(({ key, byteCount: size, modifiedMs, untilMs }) => ({
        path: `${bucket}/${key}`,
        size,
        modifiedMs,
        untilMs,
      }));
      return { files, ...(page.next !== undefined && { next: page.next }) };
    },
    restore: async ({ path, replace = false }) => {
      await store.trash.restore(fileName("restore", path), { replace });
      return {};
    },
    "empty-trash": async ({ path, next }) => {
      const { bucket, key: prefix } = bucketAndPrefix("empty the trash of", path);
      const isWholeName = prefix !== "" && !prefix.endsWith("/");
      const step = await store.trash.removeSome(bucket, { prefix, isWholeName, ...(next !== undefined && { next }) });
      return { removed: step.removed, ...(step.next !== undefined && { next: step.next }) };
    },
    locate: async ({ path }) => {
      const name = fileName("locate", path);
      const { info, content } = await store.get(name);
      return { file: infoOf(name.bucket, info), blocks: store.contents.locate(content) };
    },
    uploads: async ({ path }) => {
      const { bucket, key: prefix } = bucketAndPrefix("list the uploads of", path);
      const { uploads } = await store.listUploads({ bucket, prefix, limit: pageFiles });
      return {
        uploads: uploads.map(({ key, uploadId: upload, startedMs }) => ({
          path: `${bucket}/${key}`,
          upload,
          startedMs,
        })),
      };
    },
    "start-upload": async ({ path, ...attributes }) => {
      const name = fileName("upload", path);
      checkAttributes({ path, ...attributes });
      const mark = withKey(store, await keyForPath(store, name, "replace"));
      const upload = await store.startUpload(name, { ...attributesOf(attributes), ...mark, owner: "" });
      return { upload };
    },
    parts: async ({ path, upload }) => {
      const name = { ...fileName("look up the upload of", path), uploadId: upload };
      const parts: UploadedPart[] = [];
      const needsKey = (await keyForPath(store, name, "replace")) !== undefined;
      let isResumable = false;
      for (let hasMore = true; hasMore;) {
        const after = parts.at(-1)?.part;
        const page = await store.listParts(name, { ...(after === undefined ? {} : { after }), limit: pageFiles });
        for (const { partNumber: part, byteCount: size, etag } of page.parts) parts.push({ part, size, etag });
        hasMore = page.isTruncated && page.parts.length > 0;
        const { owner, encryption } = page.upload;
        isResumable =
          owner === "" && page.acl === undefined && !page.hasTagsOrLock && (encryption !== undefined || !needsKey);
      }
      return { parts, isResumable };
    },
    "complete-upload": async ({ path, upload, parts, ...checks }) => {
      const { etag } = await store.completeUpload(
        { ...fileName("upload", path), uploadId: upload },
        parts.map(({ part, etag: of }) => ({ partNumber: part, etag: of })),
        conditionsOf(checks),
      );
      return { etag };
    },
    "abort-upload": async ({ path, upload }) => {
      await store.abortUpload({ ...fileName("abort the upload of", path), uploadId: upload });
      return {};
    },
  };
}

async function quotaOf(store: ObjectStore, path: string, change: Partial<Quota>): Promise<Quota> {
  const { bucket, key: folder } = bucketAndPrefix("use the quota of", path);
  if (folder !== "" && !folder.endsWith("/")) {
    const why = "buckets and folders have quotas, and the path of a folder ends in /";
    throw new AlthingError("REQUEST_INVALID", `Cannot use the quota of ${path}: ${why}`);
  }
  const changed = (quota: QuotaLimits): QuotaLimits => {
    const bytes = change.bytes === undefined ? quota.bytes : (change.bytes ?? undefined);
    const objects = change.files === undefined ? quota.objects : (change.files ?? undefined);
    return { ...(bytes === undefined ? {} : { bytes }), ...(objects === undefined ? {} : { objects }) };
  };
  const isChange = change.bytes !== undefined || change.files !== undefined;
  if (folder !== "") {
    if (isChange) await store.changeFolderQuota(bucket, folder, changed);
    const [first] = await store.folderQuotas(bucket, folder, 1);
    return publicQuota(first?.folder === folder ? first : {});
  }
  if (isChange) {
    await store.changeBucket(bucket, ({ quota = {}, ...settings }) => {
      const limits = changed(quota);
      return { ...settings, ...(Object.keys(limits).length === 0 ? {} : { quota: limits }) };
    });
  }
  return publicQuota((await store.bucket(bucket)).settings.quota ?? {});
}

/** 100 years, as for a default retention. */
const TRASH_DAYS_MAX = 36_500;

async function trashDaysOf(
  store: ObjectStore,
  bucket: string,
  days: number | null | undefined,
): Promise<{ readonly days: number | null }> {
  if ((days ?? 0) > TRASH_DAYS_MAX) {
    const why = `it can keep files for at most ${TRASH_DAYS_MAX} days`;
    throw new AlthingError("REQUEST_INVALID", `Cannot enable the trash of ${bucket}: ${why}`);
  }
  if (days !== undefined) {
    await store.changeBucket(bucket, ({ trashDays: _, ...settings }) => {
      if (settings.versioning === "never")
        return { ...settings, ...(days !== null && days > 0 && { trashDays: days }) };
      const why = "it keeps versions, so deleted files are there already";
      throw new AlthingError("REQUEST_INVALID", `Cannot enable the trash of ${bucket}: ${why}`);
    });
  }
  return { days: (await store.bucket(bucket)).settings.trashDays ?? null };
}

const publicQuota = ({ bytes, objects }: QuotaLimits): Quota => ({ bytes: bytes ?? null, files: objects ?? null });

function infoOf(bucket: string, info: ObjectInfo): FileInfo {
  const contentType = info.headers["content-type"];
  return {
    path: `${bucket}/${info.key}`,
    size: info.byteCount,
    modifiedMs: info.modifiedMs,
    etag: info.etag,
    ...(contentType === undefined ? {} : { contentType }),
    metadata: info.metadata,
    ...(info.partSizes === undefined ? {} : { partSizes: info.partSizes }),
    ...(info.isSymbolicLink && { isSymbolicLink: true }),
  };
}

export function attributesOf(attributes: FileAttributes): ObjectAttributes {
  const { contentType, metadata = {} } = attributes;
  return { headers: contentType === undefined ? {} : { "content-type": contentType }, metadata, tags: {} };
}

export function conditionsOf(request: WriteChecks & Traced): Pick<NewObject, "conditions" | keyof Replacement> {
  const { ifMatch, createNew, origin } = request;
  if (ifMatch === undefined && createNew !== true) return { origin, keepsEncryption: true };
  return {
    origin,
    keepsEncryption: true,
    conditions: {
      ...(ifMatch === undefined ? {} : { ifMatch }),
      ...(createNew === true ? { ifNoneMatch: "*" as const } : {}),
    },
  };
}

export function* chunksOf(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES);
}

async function* digested(
  chunks: AsyncIterable<Uint8Array>,
  digest: ChunkDigest,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const chunk of chunks) {
    await digest.update(chunk);
    yield chunk;
  }
}

const aborted = (path: string, { reason: cause }: AbortSignal): AlthingError =>
  new AlthingError("ABORTED", `Cannot write ${path}: its signal was aborted; nothing was written`, { cause });
