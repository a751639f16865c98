/**
 * Files for TypeScript programs: buckets, and in them files of any size, named by paths such as `photos/2024/cat.jpg`.
 * Leaves  the requests to a `FileService`: this node, the one in another thread, or a cluster over HTTP.
 * Source  `docs/guide/files.md`, which explains it to users. The names follow the Fetch Standard (`text`, `json`, `bytes`) and the file
 *         functions of Node.js and Deno.
 */
import { hexOf } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Random } from "../../ports/random.ts";
import { comparePaths } from "../namespace/name-order.ts";
import { type FileData, partsOf } from "./file-data.ts";
import type {
  BlockLocation,
  BucketEntry,
  FileCallOptions,
  FileInfo,
  FileService,
  Quota,
  SnapshotEntry,
  TrashedFile,
  Usage,
  WriteChecks,
} from "./file-service.ts";
import { type FileSplit, splitsOf } from "./splits.ts";
import { digestOf, upload, type UploadOptions } from "./upload.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";

export interface ReadOptions extends FileCallOptions {
  /** The first byte. Default 0. */
  readonly from?: number;
  /** The end of the range, which is not included. Default: the end of the file. */
  readonly to?: number;
  /** Fails with CHECK_FAILED if the file has another etag. */
  readonly ifMatch?: string;
}

export interface ListOptions extends FileCallOptions {
  /** Paths that have it behind the given beginning are told as one folder. Usually `/`. Default: there are no folders. */
  readonly delimiter?: string;
}

export type FileEntry = ({ readonly type: "file" } & FileInfo) | { readonly type: "folder"; readonly path: string };

export interface AppendOptions extends FileCallOptions {
  /** A repeated call with the same token changes nothing. Default: a random one, so that a call counts once whatever happens. */
  readonly token?: string;
}

export interface FilesPorts {
  readonly kernels: Pick<Kernels, "md5">;
  readonly random: Random;
}

/** Bytes that one call can append. */
export const APPEND_BYTES_MAX: number = 64 * 1024 * 1024;
const TOKEN_BYTES = 16;
/** Files that one request removes. */
const REMOVE_FILES = 1_000;

/**
 * Methods fail with AlthingError: NOT_FOUND, ALREADY_EXISTS, CHECK_FAILED, QUOTA_EXCEEDED, DISK_FULL, REQUEST_INVALID, and the errors of a cluster
 * that cannot answer. The guide says what to do for each.
 */
export class Files {
  readonly #service: FileService;
  readonly #ports: FilesPorts;

  constructor(service: FileService, ports: FilesPorts) {
    this.#service = service;
    this.#ports = ports;
  }

  // buckets

  async buckets(options?: FileCallOptions): Promise<readonly BucketEntry[]> {
    return (await this.#call("buckets", {}, options)).buckets;
  }

  /** Fails with ALREADY_EXISTS. */
  async createBucket(bucket: string, options?: FileCallOptions): Promise<void> {
    await this.#call("create-bucket", { bucket }, options);
  }

  /** Fails with CONFLICT while there is something in it. */
  async removeBucket(bucket: string, options?: FileCallOptions): Promise<void> {
    await this.#call("remove-bucket", { bucket }, options);
  }

  /** Of a bucket, or of a folder, whose path ends in `/`. Null: no limit. */
  async quota(path: string, options?: FileCallOptions): Promise<Quota> {
    return await this.#call("quota", { path }, options);
  }

  /**
   * Hard limits for a bucket or a folder. A field that is not given stays as it is; null removes the limit. The first quota of a folder reads the names of
   * all its files, to count them.
   */
  async setQuota(path: string, quota: Partial<Quota>, options?: FileCallOptions): Promise<void> {
    checkKnownOptions("set the quota", quota, ["bytes", "files"]);
    await this.#call("quota", { path, ...quota }, options);
  }

  /** The folders with a quota whose paths begin with `path`, at most 1,000. */
  async folderQuotas(path: string, options?: FileCallOptions): Promise<readonly (Quota & { readonly path: string })[]> {
    return (await this.#call("quotas", { path }, options)).quotas;
  }

  // what was

  /**
   * Keeps a bucket or a folder as it is now, at once and whatever is in it. Its files are then read below `<path>.snapshot/<name>/`, and can be copied from
   * there. Fails with ALREADY_EXISTS.
   */
  async snapshot(path: string, name: string, options?: FileCallOptions): Promise<void> {
    await this.#call("make-snapshot", { path, name }, options);
  }

  /** Those of a bucket or folder, and of the folders in it. */
  async snapshots(path: string, options?: FileCallOptions): Promise<readonly SnapshotEntry[]> {
    return (await this.#call("snapshots", { path }, options)).snapshots;
  }

  async removeSnapshot(path: string, name: string, options?: FileCallOptions): Promise<void> {
    await this.#call("remove-snapshot", { path, name }, options);
  }

  /** For how many days deleted files of a bucket can be brought back. Null: not at all. */
  async trashDays(bucket: string, options?: FileCallOptions): Promise<number | null> {
    return (await this.#call("trash-days", { bucket }, options)).days;
  }

  /** From now on. What is in the trash already stays as long as it was to. */
  async setTrashDays(bucket: string, days: number | null, options?: FileCallOptions): Promise<void> {
    await this.#call("trash-days", { bucket, days }, options);
  }

  /** Deleted files whose path begins with `path`. If one was deleted several times, the last one comes first. */
  async *trash(path: string, options?: FileCallOptions): AsyncGenerator<TrashedFile, void, undefined> {
    for (let next: string | undefined; ; ) {
      const page = await this.#call("trash", { path, ...(next !== undefined && { next }) }, options);
      yield* page.files;
      if (page.next === undefined) return;
      ({ next } = page);
    }
  }

  /** Brings back the file that was deleted last under this path. Fails with CHECK_FAILED if there is a new one, unless `replace` is set. */
  async restore(path: string, options: { readonly replace?: boolean } & FileCallOptions = {}): Promise<void> {
    checkKnownOptions(`restore ${path}`, options, ["signal", "replace"]);
    await this.#service.call("restore", { path, replace: options.replace ?? false }, signalOf(options));
  }

  /** Removes deleted files for good, and returns how many. */
  async emptyTrash(path: string, options?: FileCallOptions): Promise<number> {
    let removed = 0;
    for (let next: string | undefined; ; ) {
      const step = await this.#call("empty-trash", { path, ...(next !== undefined && { next }) }, options);
      removed += step.removed;
      if (step.next === undefined) return removed;
      ({ next } = step);
    }
  }

  // reading

  stream(path: string, options: ReadOptions = {}): ReadableStream<Uint8Array> {
    return ReadableStream.from(this.#pieces(path, options));
  }

  async bytes(path: string, options: ReadOptions = {}): Promise<Uint8Array> {
    checkRead(path, options);
    const { signal, ...range } = options;
    const { file, bytes } = await this.#service.open({ path, ...range }, signalOf(options));
    const end = Math.min(range.to ?? file.size, file.size);
    const whole = new Uint8Array(Math.max(0, end - (range.from ?? 0)));
    let at = 0;
    for await (const piece of bytes) {
      whole.set(piece, at);
      at += piece.length;
    }
    return whole;
  }

  async text(path: string, options?: ReadOptions): Promise<string> {
    return new TextDecoder().decode(await this.bytes(path, options));
  }

  /** The caller says what type it is. */
  async json<T = unknown>(path: string, options?: ReadOptions): Promise<T> {
    return JSON.parse(await this.text(path, options)) as T;
  }

  // writing

  /**
   * Creates or replaces a file. It appears when all of it is durable on enough nodes; until then, readers see the old one. Bytes must not
   * change before the call has ended.
   */
  async write(path: string, data: FileData, options: UploadOptions = {}): Promise<{ readonly etag: string }> {
    checkKnownOptions(`write ${path}`, options, ["signal", "contentType", "metadata", "ifMatch", "createNew"]);
    const { etag } = await upload(this.#service, this.#ports.kernels, path, data, options);
    return { etag };
  }

  /**
   * Adds data at the end of a file, which is created if it is missing. Any number of writers may do so at once: each call's data are there
   * once and in one piece, at the offset that the call returns. At most 64 MiB in a call.
   */
  async append(path: string, data: FileData, options: AppendOptions = {}): Promise<{ readonly offset: number }> {
    checkKnownOptions(`append to ${path}`, options, ["signal", "token"]);
    const { token = hexOf(this.#ports.random.bytes(TOKEN_BYTES)) } = options;
    for await (const { bytes, isLast } of partsOf(data, () => APPEND_BYTES_MAX)) {
      if (!isLast) break;
      const target = { type: "append", path, token } as const;
      const { offset = 0 } = await this.#service.write(
        target,
        bytes,
        digestOf(this.#ports.kernels, bytes),
        signalOf(options),
      );
      return { offset };
    }
    const why = `one call can add ${APPEND_BYTES_MAX} bytes; nothing was written`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot append to ${path}: ${why}`);
  }

  // names

  async stat(path: string, options?: FileCallOptions): Promise<FileInfo> {
    return await this.#call("stat", { path }, options);
  }

  async exists(path: string, options?: FileCallOptions): Promise<boolean> {
    try {
      await this.stat(path, options);
      return true;
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return false;
      throw error;
    }
  }

  /**
   * All files whose path begins with `path`, in the order of their bytes: `photos` is a whole bucket, `photos/2024/` a folder. What changes
   * during a long listing may be in it or not.
   */
  async *list(path: string, options: ListOptions = {}): AsyncGenerator<FileEntry, void, undefined> {
    checkKnownOptions(`list ${path}`, options, ["signal", "delimiter"]);
    const { delimiter } = options;
    const request = { path, ...(delimiter === undefined ? {} : { delimiter }) };
    let next: string | undefined;
    do {
      const page = await this.#service.call(
        "list",
        next === undefined ? request : { ...request, next },
        signalOf(options),
      );
      yield* inOrder(page.files, page.folders);
      ({ next } = page);
    } while (next !== undefined);
  }

  /** Copies a file within the cluster. The copy shares the bytes on the disks, so it costs the same for any size. */
  async copy(from: string, to: string, options: WriteChecks & FileCallOptions = {}): Promise<void> {
    const { signal, ...checks } = options;
    checkKnownOptions(`copy ${from}`, checks, ["ifMatch", "createNew"]);
    await this.#service.call("copy", { from, to, ...checks }, signalOf(options));
  }

  /**
   * Renames a file, or a folder with everything in it, at once: nobody sees half of it. The paths of folders end in `/`. Fails with
   * ALREADY_EXISTS if there is a file or folder `to`, unless `replace` is set.
   */
  async rename(
    from: string,
    to: string,
    options: { readonly replace?: boolean } & FileCallOptions = {},
  ): Promise<void> {
    checkKnownOptions(`rename ${from}`, options, ["signal", "replace"]);
    const { replace = false } = options;
    await this.#service.call("rename", { from, to, replace }, signalOf(options));
  }

  /**
   * Removes a file. With `recursive`, everything whose path begins with `path`, which then ends in `/` or is a bucket; the bucket stays.
   * What is not there is no error. Returns the number of files, for a single one always 1.
   */
  async remove(path: string, options: { readonly recursive?: boolean } & FileCallOptions = {}): Promise<number> {
    checkKnownOptions(`remove ${path}`, options, ["signal", "recursive"]);
    const calls = signalOf(options);
    if (options.recursive !== true) {
      await this.#service.call("remove", { paths: [path] }, calls);
      return 1;
    }
    if (path.includes("/") && !path.endsWith("/")) {
      const why = `a folder ends in /; ${path} would also be the beginning of other names`;
      throw new AlthingError("REQUEST_INVALID", `Cannot remove ${path} with all that is in it: ${why}`);
    }
    let removed = 0;
    let next: string | undefined;
    do {
      const request = { path: folderPath(path), limit: REMOVE_FILES, ...(next === undefined ? {} : { next }) };
      const page = await this.#service.call("list", request, calls);
      if (page.files.length > 0)
        await this.#service.call("remove", { paths: page.files.map((file) => file.path) }, calls);
      removed += page.files.length;
      ({ next } = page);
    } while (next !== undefined);
    return removed;
  }

  /** The bytes and files whose path begins with `path`. */
  async usage(path: string, options?: FileCallOptions): Promise<Usage> {
    return await this.#call("usage", { path }, options);
  }

  /** Whether every file has all its copies, and what is wrong if not. For operators. */
  async health(options?: FileCallOptions): Promise<FilesReport> {
    return await this.#call("health", {}, options);
  }

  // for jobs that run beside their data

  /** Which nodes have which bytes of a file. The ranges are in order and cover the file. */
  async blockLocations(path: string, options?: FileCallOptions): Promise<readonly BlockLocation[]> {
    return (await this.#call("locate", { path }, options)).blocks;
  }

  /**
   * Cuts a file into `count` ranges of about the same size, fewer if it is small. Each range says which nodes have most of it. The etag
   * makes sure that all readers see the same contents.
   */
  async splits(path: string, count: number, options?: FileCallOptions): Promise<readonly FileSplit[]> {
    if (!Number.isSafeInteger(count) || count < 1) {
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot split ${path}: the number of parts must be a whole number from 1`,
      );
    }
    const { file, blocks } = await this.#call("locate", { path }, options);
    return splitsOf(file, blocks, count);
  }

  /** Closes idle connections to the cluster. An embedded node has none. */
  close(): void {
    this.#service.close?.();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  /** A call whose only option is `signal`. */
  readonly #call: FileService["call"] = (name, request, options) => {
    checkKnownOptions(`call the file operation ${name}`, options, ["signal"]);
    return this.#service.call(name, request, options);
  };

  async *#pieces(path: string, options: ReadOptions): AsyncGenerator<Uint8Array, void, undefined> {
    checkRead(path, options);
    const { signal, ...range } = options;
    const { bytes } = await this.#service.open({ path, ...range }, signalOf(options));
    yield* bytes;
  }
}

function checkRead(path: string, options: ReadOptions): void {
  checkKnownOptions(`read ${path}`, options, ["signal", "from", "to", "ifMatch"]);
  for (const at of [options.from, options.to]) {
    if (at === undefined || (Number.isSafeInteger(at) && at >= 0)) continue;
    throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: a range has whole numbers from 0, not ${at}`);
  }
}

const signalOf = ({ signal }: FileCallOptions): FileCallOptions => (signal === undefined ? {} : { signal });

/** A bucket's name without a slash could be the beginning of another one; with it, everything in the bucket begins with it. */
const folderPath = (path: string): string => (path.endsWith("/") ? path : `${path}/`);

/** Files and folders of a page as one list in the order of their bytes. Both are in this order. */
function* inOrder(files: readonly FileInfo[], folders: readonly string[]): Generator<FileEntry, void, undefined> {
  let at = 0;
  for (const file of files) {
    for (let path = folders[at]; path !== undefined && comparePaths(path, file.path) < 0; path = folders[++at]) {
      yield { type: "folder", path };
    }
    yield { type: "file", ...file };
  }
  for (const path of folders.slice(at)) yield { type: "folder", path };
}
