/**
 * The file API: buckets with files of any size, named by paths such as `photos/2024/cat.jpg`.
 * Leaves  the requests to a `FileService`: this node, a node in another thread, or a cluster over HTTP.
 * Source  the method names follow the Fetch Standard (`text`, `json`, `bytes`) and the file APIs of Node.js and Deno.
 */

import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { copyOfArgument } from "../../database/argument-copy.ts";
import type { Clock } from "../../ports/clock.ts";
import { Deadline, type WaitOptions, waitOptionNames, withDeadline } from "../../ports/deadline.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Random } from "../../ports/random.ts";
import type { ErasureLayout } from "../erasure/shard-layout.ts";
import { comparePaths } from "../namespace/name-order.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";
import { checkGivenAttributes } from "./attribute-checks.ts";
import { type CorsRule, type CorsRules, checkGrant, corsRulesOf, URL_MS_DEFAULT } from "./browser-access.ts";
import { type FileData, partsOf } from "./file-data.ts";
import type { FileHandle } from "./file-handle.ts";
import { FileOpener, type HandlePorts, type OpenFlags } from "./file-opener.ts";
import type {
  BlockLocation,
  BucketEntry,
  FileCallName,
  FileCallOptions,
  FileCalls,
  FileInfo,
  FilePage,
  FileService,
  ObjectLock,
  OpenedFile,
  Quota,
  SnapshotEntry,
  TrashedFile,
  Usage,
  WriteChecks,
} from "./file-service.ts";
import { type FileSplit, splitsOf } from "./splits.ts";
import { checkedTransaction, type FileTransaction, removeIn, writeIn } from "./sql-writes.ts";
import { tracedService } from "./traced-service.ts";
import { digestOf, type UploadOptions, upload } from "./upload.ts";

export interface ReadOptions extends WaitOptions {
  /** The first byte. Default 0. */
  readonly from?: number;
  /** The end of the range, which is not included. Default: the end of the file. */
  readonly to?: number;
  /** Fails with CHECK_FAILED if the file has another etag. */
  readonly ifMatch?: string;
}

export interface ListOptions extends WaitOptions {
  /**
   * Groups paths that contain the delimiter after the prefix into one folder entry. Usually `/`. Default: no folders.
   */
  readonly delimiter?: string;
}

export type FileEntry = ({ readonly type: "file" } & FileInfo) | { readonly type: "folder"; readonly path: string };

export interface AppendOptions extends WaitOptions {
  /** An idempotency token: a retry with the same token changes nothing. Default: a random token for each call. */
  readonly token?: string;
}

export interface TransactionOption {
  /**
   * A SQL transaction of the same cluster. The file changes if and only if it commits, with the permissions of its
   * connection. The call then fails with the errors of that connection, and the commit checks conditions and quotas.
   */
  readonly tx?: FileTransaction;
}

export interface WriteOptions extends Omit<UploadOptions, "signal">, WaitOptions, TransactionOption {}

export interface BucketOptions extends WaitOptions {
  readonly ifNotExists?: boolean;
  /** As in `setCors`. With `ifNotExists`, they also replace the rules of an existing bucket. */
  readonly cors?: CorsRules;
}

export interface PresignOptions extends WaitOptions {
  /** Default GET, which includes HEAD. */
  readonly method?: "GET" | "PUT";
  /** Default: one hour. At most seven days. */
  readonly expiresInMs?: number;
  /** For PUT: the header Content-Type that the upload must have. */
  readonly contentType?: string;
  /** For PUT: a larger upload is rejected. */
  readonly maxBytes?: number;
  /** Where browsers reach the cluster, such as `https://files.example.com`. Default: the URL of the signing node. */
  readonly endpoint?: string;
}

/** The part of `Files` that applications see. The node or the client that owns it closes it. */
export type FileApi = Omit<Files, "close" | "rejectNewCalls" | typeof Symbol.asyncDispose>;

export interface FilesPorts {
  readonly clock: Pick<Clock, "timer">;
  readonly kernels: Pick<Kernels, "md5">;
  readonly random: Random;
  /** Absent: `open` and `truncate` fail. */
  readonly handles?: HandlePorts | undefined;
  /** The run of a saga whose step is calling. */
  readonly currentRun?: () => string | undefined;
  /** The name of the branch that has the files. Absent: `main`. */
  readonly branch?: string | undefined;
}

/** Bytes that one call can append. */
const APPEND_BYTES_MAX: number = 64 * 1024 * 1024;
const TOKEN_BYTES = 16;
/** Files that one request removes. */
const REMOVE_FILES = 1_000;

/**
 * Methods fail with AlthingError: NOT_FOUND, ALREADY_EXISTS, CHECK_FAILED, QUOTA_EXCEEDED, DISK_FULL, REQUEST_INVALID,
 * and the errors of an unavailable cluster. `timeoutMs` covers the whole call, except in `list`, `trash` and
 * `emptyTrash`, where it covers each page.
 */
export class Files {
  readonly #service: FileService;
  readonly #ports: FilesPorts;
  readonly #opener: FileOpener;
  #rejectsCalls = false;

  constructor(service: FileService, ports: FilesPorts) {
    this.#service = ports.currentRun === undefined ? service : tracedService(service, ports.currentRun);
    this.#ports = ports;
    this.#opener = new FileOpener(ports.handles, (action, options, work) => this.#within(action, options, work));
  }

  // buckets

  async buckets(options?: WaitOptions): Promise<readonly BucketEntry[]> {
    return copyOfArgument((await this.#call("buckets", {}, options)).buckets); // a local node caches them
  }

  /** Fails with ALREADY_EXISTS, unless `ifNotExists` is set. */
  async createBucket(bucket: string, options: BucketOptions = {}): Promise<void> {
    checkKnownOptions(`create the bucket ${bucket}`, options, [...waitOptionNames, "ifNotExists", "cors"]);
    const { ifNotExists, cors, ...waiting } = options;
    const rules = cors === undefined ? undefined : copyOfArgument(corsRulesOf(bucket, cors));
    try {
      await this.#call("create-bucket", { bucket }, waiting);
    } catch (error) {
      if (ifNotExists !== true || !hasCode(error, "ALREADY_EXISTS")) throw error;
    }
    if (rules !== undefined) await this.#call("cors", { bucket, rules }, waiting);
  }

  async cors(bucket: string, options?: WaitOptions): Promise<readonly CorsRule[]> {
    return (await this.#call("cors", { bucket }, options)).rules;
  }

  /** Replaces the rules by which pages of other origins may send requests to the bucket. They grant no permission. */
  async setCors(bucket: string, rules: CorsRules, options?: WaitOptions): Promise<void> {
    await this.#call("cors", { bucket, rules: corsRulesOf(bucket, rules) }, options);
  }

  /**
   * Returns a URL with which anyone can download or upload this one file until it expires. It works only while the
   * caller's credentials are valid and allow that. A web page also needs a CORS rule.
   */
  async presign(path: string, options: PresignOptions = {}): Promise<string> {
    const limitNames = ["method", "expiresInMs", "contentType", "maxBytes"] as const;
    checkKnownOptions(`presign ${path}`, options, [...waitOptionNames, ...limitNames, "endpoint"]);
    const { method = "GET", expiresInMs = URL_MS_DEFAULT, contentType, maxBytes, endpoint: given } = options;
    const grant = {
      ...{ path, method, expiresInMs },
      ...(contentType !== undefined && { contentType }),
      ...(maxBytes !== undefined && { maxBytes }),
    };
    checkGrant(grant);
    const invalid = (why: string): AlthingError =>
      new AlthingError("REQUEST_INVALID", `Cannot presign ${path}: ${why}`);
    if (given !== undefined && !/^https?:\/\/[^\s?#]+$/.test(given))
      throw invalid("endpoint must be a URL such as https://files.example.com");
    const signed = await this.#send("presign", grant, options);
    const endpoint = given ?? signed.endpoint;
    if (endpoint === undefined)
      throw invalid("this node has no port; start it with one, or pass another node's endpoint");
    return endpoint.replace(/\/$/, "") + signed.target;
  }

  /** Fails with CONFLICT unless the bucket is empty. */
  async removeBucket(bucket: string, options?: WaitOptions): Promise<void> {
    await this.#call("remove-bucket", { bucket }, options);
  }

  /** The quota of a bucket, or of a folder, whose path ends in `/`. Null means no limit. */
  async quota(path: string, options?: WaitOptions): Promise<Quota> {
    return await this.#call("quota", { path }, options);
  }

  /**
   * Sets hard limits for a bucket or a folder. An absent field is unchanged, and null removes the limit. Setting the
   * first quota of a folder scans the names of all its files.
   */
  async setQuota(path: string, quota: Partial<Quota>, options?: WaitOptions): Promise<void> {
    checkKnownOptions("set the quota", quota, ["bytes", "files"]);
    for (const limit of [quota.bytes, quota.files]) checkLimit(`set the quota of ${path}`, limit ?? null);
    await this.#call("quota", { path, ...quota }, options);
  }

  /** The folders with a quota whose paths begin with `path`, at most 1,000. */
  async folderQuotas(path: string, options?: WaitOptions): Promise<readonly (Quota & { readonly path: string })[]> {
    return (await this.#call("quotas", { path }, options)).quotas;
  }

  // snapshots and trash

  /**
   * Takes an atomic snapshot of a bucket or folder, in constant time. Its files can be read and copied under
   * `<path>.snapshot/<name>/`. Fails with ALREADY_EXISTS.
   */
  async snapshot(path: string, name: string, options?: WaitOptions): Promise<void> {
    await this.#call("make-snapshot", { path, name }, options);
  }

  /** The snapshots of a bucket or folder, and of its subfolders. */
  async snapshots(path: string, options?: WaitOptions): Promise<readonly SnapshotEntry[]> {
    return (await this.#call("snapshots", { path }, options)).snapshots;
  }

  async removeSnapshot(path: string, name: string, options?: WaitOptions): Promise<void> {
    await this.#call("remove-snapshot", { path, name }, options);
  }

  /** Null: the files of the bucket are replicated. */
  async erasureCoding(bucket: string, options?: WaitOptions): Promise<ErasureLayout | null> {
    return copyOfArgument((await this.#call("erasure", { bucket }, options)).layout);
  }

  /**
   * Sets how the large files of a bucket are stored; null: as copies. Existing files are converted in the background.
   * Fails with CONFLICT if the cluster has too few nodes or zones for the layout.
   */
  async setErasureCoding(bucket: string, layout: ErasureLayout | null, options?: WaitOptions): Promise<void> {
    checkGiven(`set the erasure coding of ${bucket}`, "a layout", layout);
    await this.#call("erasure", { bucket, layout }, options);
  }

  /** The number of days for which deleted files of a bucket can be restored. Null: the bucket has no trash. */
  async trashDays(bucket: string, options?: WaitOptions): Promise<number | null> {
    return (await this.#call("trash-days", { bucket }, options)).days;
  }

  /** Sets the retention of the trash. Files that are already in it keep their expiry time. */
  async setTrashDays(bucket: string, days: number | null, options?: WaitOptions): Promise<void> {
    checkLimit(`set the trash of ${bucket}`, days);
    await this.#call("trash-days", { bucket, days }, options);
  }

  async objectLock(bucket: string, options?: WaitOptions): Promise<ObjectLock> {
    return copyOfArgument(await this.#call("object-lock", { bucket }, options));
  }

  /** Enables versioning and object lock permanently, and sets the default retention. Existing files are not locked. */
  async enableObjectLock(
    bucket: string,
    defaultRetention: ObjectLock["defaultRetention"],
    options?: WaitOptions,
  ): Promise<void> {
    checkGiven(`enable object lock for ${bucket}`, "a default retention", defaultRetention);
    await this.#call("object-lock", { bucket, defaultRetention }, options);
  }

  /** Deleted files whose path begins with `path`. If one was deleted several times, the last one comes first. */
  async *trash(path: string, options?: WaitOptions): AsyncGenerator<TrashedFile, void, undefined> {
    for await (const page of pages((at) => this.#call("trash", { path, ...at }, options))) yield* page.files;
  }

  /**
   * Restores the file most recently deleted at this path. Fails with CHECK_FAILED if the path exists, unless `replace`
   * is set.
   */
  async restore(path: string, options: { readonly replace?: boolean } & WaitOptions = {}): Promise<void> {
    checkKnownOptions(`restore ${path}`, options, [...waitOptionNames, "replace"]);
    await this.#send("restore", { path, replace: options.replace ?? false }, options);
  }

  /**
   * Permanently removes the deleted files, and returns their number. `path` is a bucket, a folder that ends in `/`, or
   * the whole path of a file.
   */
  async emptyTrash(path: string, options?: WaitOptions): Promise<number> {
    let removed = 0;
    for await (const step of pages((at) => this.#call("empty-trash", { path, ...at }, options)))
      removed += step.removed;
    return removed;
  }

  // reading

  stream(path: string, options: ReadOptions = {}): ReadableStream<Uint8Array> {
    return ReadableStream.from(this.#chunks(path, copyOfArgument(options)));
  }

  async bytes(path: string, options: ReadOptions = {}): Promise<Uint8Array> {
    checkRead(path, options);
    const { signal, timeoutMs, ...range } = options;
    return await this.#within(`read ${path}`, options, async (call) => {
      const { file, bytes } = await this.#service.open({ path, ...range }, call);
      const end = Math.min(range.to ?? file.size, file.size);
      const buffer = new Uint8Array(Math.max(0, end - (range.from ?? 0)));
      let at = 0;
      for await (const chunk of bytes) {
        buffer.set(chunk, at);
        at += chunk.length;
      }
      return buffer;
    });
  }

  /** Decodes UTF-8 like `Blob.text()`: drops a leading byte order mark, and replaces invalid bytes with U+FFFD. */
  async text(path: string, options?: ReadOptions): Promise<string> {
    return new TextDecoder().decode(await this.bytes(path, options));
  }

  /** The type is not validated. */
  async json<T = unknown>(path: string, options?: ReadOptions): Promise<T> {
    return JSON.parse(await this.text(path, options)) as T;
  }

  // writing

  /**
   * Creates or replaces a file atomically: readers see the old file until the new one is durable. `data` must not
   * change during the call.
   */
  async write(path: string, data: FileData, options: WriteOptions = {}): Promise<{ readonly etag: string }> {
    const attributeNames = ["contentType", "metadata", "ifMatch", "createNew", "tx"] as const;
    checkKnownOptions(`write ${path}`, options, [...waitOptionNames, ...attributeNames]);
    checkText(`write ${path}`, "ifMatch", options.ifMatch);
    const { signal, timeoutMs, tx, ...given } = options;
    const attributes = copyOfArgument(given);
    checkGivenAttributes({ path, ...attributes });
    if ("tx" in options) {
      const checked = checkedTransaction(`write ${path}`, tx);
      const write = (call: FileCallOptions): Promise<string> =>
        writeIn(checked, this.#ports.branch ?? "main", path, data, { ...attributes, ...call });
      return { etag: await this.#within(`write ${path}`, options, write) };
    }
    const { etag } = await this.#within(`write ${path}`, options, (call) =>
      upload(this.#service, this.#ports.kernels, path, data, { ...attributes, ...call }),
    );
    return { etag };
  }

  /**
   * Appends up to 64 MiB to a file, and creates the file if it is missing. Writers may append concurrently: the data of
   * each call is stored once and contiguously, at the returned offset.
   */
  async append(path: string, data: FileData, options: AppendOptions = {}): Promise<{ readonly offset: number }> {
    checkKnownOptions(`append to ${path}`, options, [...waitOptionNames, "token"]);
    checkText(`append to ${path}`, "token", options.token);
    const { token = this.#ports.random.bytes(TOKEN_BYTES).toHex() } = options;
    return await this.#within(`append to ${path}`, options, async (call) => {
      for await (const { bytes, isLast } of partsOf(data, () => APPEND_BYTES_MAX)) {
        if (!isLast) break;
        const target = { type: "append", path, token } as const;
        const { offset = 0 } = await this.#service.write(target, bytes, digestOf(this.#ports.kernels, bytes), call);
        return { offset };
      }
      const why = `one call can add ${APPEND_BYTES_MAX} bytes; nothing was written`;
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot append to ${path}: ${why}`);
    });
  }

  /**
   * Opens a file for reads and writes at any position, like `open` of `node:fs/promises`. The flags `w` and `a` create
   * a missing file with `mode`, and its folders. Fails with NOT_FOUND, and with ALREADY_EXISTS for the flag `x`.
   */
  open(path: string, flags: OpenFlags = "r", mode = 0o644, options: WaitOptions = {}): Promise<FileHandle> {
    return this.#opener.open(path, flags, mode, options);
  }

  /** Shortens a file, or extends it with zeros that use no space. */
  truncate(path: string, size = 0, options: WaitOptions = {}): Promise<void> {
    return this.#opener.truncate(path, size, options);
  }

  // names

  async stat(path: string, options?: WaitOptions): Promise<FileInfo> {
    return await this.#call("stat", { path }, options);
  }

  async exists(path: string, options?: WaitOptions): Promise<boolean> {
    try {
      await this.stat(path, options);
      return true;
    } catch (error) {
      if (hasCode(error, "NOT_FOUND") && error.details["reason"] !== "no-such-branch") return false;
      throw error;
    }
  }

  /**
   * Lists the files whose path starts with `path`, in byte order: `photos` is a bucket, `photos/2024/` a folder.
   * Concurrent changes may or may not appear.
   */
  async *list(path: string, options: ListOptions = {}): AsyncGenerator<FileEntry, void, undefined> {
    checkKnownOptions(`list ${path}`, options, [...waitOptionNames, "delimiter"]);
    const { delimiter } = options;
    const request = { path, ...(delimiter === undefined ? {} : { delimiter }) };
    for await (const { files, folders } of pages((at) => this.#send("list", { ...request, ...at }, options))) {
      yield* inOrder(files, folders);
    }
  }

  /** Copies a file within the cluster. The copy shares the bytes on the disks, so it costs the same for any size. */
  async copy(from: string, to: string, options: WriteChecks & WaitOptions = {}): Promise<void> {
    checkKnownOptions(`copy ${from}`, options, [...waitOptionNames, "ifMatch", "createNew"]);
    checkText(`copy ${from}`, "ifMatch", options.ifMatch);
    const { signal, timeoutMs, ...checks } = options;
    await this.#send("copy", { from, to, ...checks }, options);
  }

  /**
   * Atomically renames a file, or a folder with its contents. Folder paths end in `/`. Fails with CHECK_FAILED if
   * `to` exists. With `replace`, a file replaces another file; a folder never replaces a folder with files.
   */
  async rename(from: string, to: string, options: { readonly replace?: boolean } & WaitOptions = {}): Promise<void> {
    checkKnownOptions(`rename ${from}`, options, [...waitOptionNames, "replace"]);
    const { replace = false } = options;
    await this.#send("rename", { from, to, replace }, options);
  }

  /**
   * Removes a file. With `recursive`, removes the contents of a bucket or of a folder, whose path ends in `/`. A
   * missing file is not an error. Returns the number of removed files, which is always 1 without `recursive`. With
   * `ifMatch` it fails with CHECK_FAILED if the file has another etag, and with NOT_FOUND if there is none.
   */
  async remove(
    path: string,
    options: { readonly recursive?: boolean; readonly ifMatch?: string } & WaitOptions & TransactionOption = {},
  ): Promise<number> {
    checkKnownOptions(`remove ${path}`, options, [...waitOptionNames, "recursive", "ifMatch", "tx"]);
    const { ifMatch } = options;
    checkText(`remove ${path}`, "ifMatch", ifMatch);
    if (ifMatch !== undefined && (options.recursive === true || "tx" in options))
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot remove ${path}: ifMatch cannot be combined with recursive or tx`,
      );
    if ("tx" in options) {
      const tx = checkedTransaction(`remove ${path}`, options.tx);
      if (options.recursive === true)
        throw new AlthingError("REQUEST_INVALID", `Cannot remove ${path}: with tx, remove each file separately`);
      await this.#within(`remove ${path}`, options, () => removeIn(tx, this.#ports.branch ?? "main", path));
      return 1;
    }
    if (options.recursive !== true) {
      await this.#send("remove", { paths: [path], ...(ifMatch !== undefined && { ifMatch }) }, options);
      return 1;
    }
    if (path.includes("/") && !path.endsWith("/")) {
      const why = `a folder ends in /; ${path} would also be the beginning of other names`;
      throw new AlthingError("REQUEST_INVALID", `Cannot remove ${path} with all that is in it: ${why}`);
    }
    return await this.#within(`remove ${path}`, options, async (calls) => {
      let removed = 0;
      const request = { path: folderPath(path), limit: REMOVE_FILES };
      for await (const { files } of pages((at) => this.#service.call("list", { ...request, ...at }, calls))) {
        if (files.length === 0) continue;
        const { missing = 0 } = await this.#service.call("remove", { paths: files.map((file) => file.path) }, calls);
        removed += files.length - missing;
      }
      return removed;
    });
  }

  /** The bytes and files whose path begins with `path`. */
  async usage(path: string, options?: WaitOptions): Promise<Usage> {
    return await this.#call("usage", { path }, options);
  }

  /** Reports files with missing replicas, for operators. */
  async health(options?: WaitOptions): Promise<FilesReport> {
    return await this.#call("health", {}, options);
  }

  // data locality for jobs

  /** Which nodes have which bytes of a file. The ranges are in order and cover the file. */
  async blockLocations(path: string, options?: WaitOptions): Promise<readonly BlockLocation[]> {
    return (await this.#call("locate", { path }, options)).blocks;
  }

  /**
   * Splits a file into at most `count` ranges of similar size. Each range names the nodes that store most of it, and
   * has the etag, so that all readers see the same version.
   */
  async splits(path: string, count: number, options?: WaitOptions): Promise<readonly FileSplit[]> {
    if (!Number.isSafeInteger(count) || count < 1) {
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot split ${path}: the number of parts must be an integer of at least 1`,
      );
    }
    const { file, blocks } = await this.#call("locate", { path }, options);
    return splitsOf(file, blocks, count);
  }

  /** Ends the sessions of file handles, and closes idle connections to the cluster. */
  close(): void {
    this.#opener.close();
    this.#service.close?.();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  /** Later calls fail with CLOSED. Running ones continue. */
  rejectNewCalls(): void {
    this.#rejectsCalls = true;
  }

  /** A request whose only options are `signal` and `timeoutMs`. */
  #call<Name extends FileCallName>(name: Name, request: FileCalls[Name]["request"], options: WaitOptions = {}) {
    checkKnownOptions(`call the file operation ${name}`, options, waitOptionNames);
    return this.#send(name, request, options);
  }

  #send<Name extends FileCallName>(name: Name, request: FileCalls[Name]["request"], options: WaitOptions) {
    const own = copyOfArgument(request);
    return this.#within(`call the file operation ${name}`, options, (call) => this.#service.call(name, own, call));
  }

  #within<T>(action: string, options: WaitOptions, work: (call: FileCallOptions) => Promise<T>): Promise<T> {
    this.#requireOpen(action);
    return withDeadline(this.#ports.clock, action, options, (signal) => work(signalOf({ signal })));
  }

  #requireOpen(action: string): void {
    if (this.#rejectsCalls) throw new AlthingError("CLOSED", `Cannot ${action}: close() was called`);
  }

  async *#chunks(path: string, options: ReadOptions): AsyncGenerator<Uint8Array, void, undefined> {
    checkRead(path, options);
    this.#requireOpen(`read ${path}`);
    const { signal, timeoutMs, ...range } = options;
    const deadline = new Deadline(this.#ports.clock, `read ${path}`, options);
    const chunks = chunksOf(this.#service.open({ path, ...range }, { signal: deadline.signal }));
    try {
      for (;;) {
        const next = await deadline.race(chunks.next());
        if (next.done === true) return;
        yield next.value;
      }
    } finally {
      deadline.close();
      const closing = chunks.return().catch(() => undefined);
      if (!deadline.signal.aborted) await closing; // otherwise it waits for a read that may be stuck
    }
  }
}

async function* chunksOf(opening: Promise<OpenedFile>): AsyncGenerator<Uint8Array, void, undefined> {
  yield* (await opening).bytes;
}

/** Fetches pages until one has no continuation token. */
async function* pages<Page extends Pick<FilePage, "next">>(
  fetch: (at: Pick<FilePage, "next">) => Promise<Page>,
): AsyncGenerator<Page, void, undefined> {
  for (let page = await fetch({}); ; page = await fetch({ next: page.next })) {
    yield page;
    if (page.next === undefined) return;
  }
}

function checkRead(path: string, options: ReadOptions): void {
  checkKnownOptions(`read ${path}`, options, [...waitOptionNames, "from", "to", "ifMatch"]);
  for (const at of [options.from, options.to]) {
    if (at === undefined || (Number.isSafeInteger(at) && at >= 0)) continue;
    throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: a range has non-negative integers, not ${at}`);
  }
}

/** JSON would turn NaN and Infinity into null, which removes a quota or the trash. */
function checkLimit(action: string, limit: number | null): void {
  if (limit === null || (Number.isSafeInteger(limit) && limit >= 0)) return;
  const why = `${String(limit)} is neither a non-negative integer nor null; nothing was changed`;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${why}`);
}

/** A request without the setting only reads it. */
function checkGiven(action: string, what: string, setting: unknown): void {
  if (setting !== undefined) return;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: pass ${what} or null; nothing was changed`);
}

/** A missing header or column gives null or `""`. That would be no condition, or the same token for every call. */
function checkText(action: string, name: string, text: unknown): void {
  if (text === undefined || (typeof text === "string" && text !== "")) return;
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot ${action}: ${name} must be a non-empty string; nothing was changed`,
  );
}

const signalOf = ({ signal }: WaitOptions): FileCallOptions => (signal === undefined ? {} : { signal });

/** With the slash, a bucket's name cannot match other buckets of which it is a prefix. */
const folderPath = (path: string): string => (path.endsWith("/") ? path : `${path}/`);

/** Merges the files and folders of a page, which are both in byte order, into one list in that order. */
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
