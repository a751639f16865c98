/**
 * A directory as a backup target. In a cluster, every node must mount the same file system at this path.
 *
 * directory-target/bounded-threads. All directory targets together use at most `OPERATIONS_MAX` of libuv's threads. A
 *     call to an NFS server that is gone blocks its thread and cannot be canceled, and the WAL needs the same threads.
 * directory-target/no-second-sync. After a failed sync of a directory, the next one may succeed without the change
 *     (Rebello et al. 2020). So the new file or folder is removed, and a retry makes the change again.
 */

import { randomBytes } from "node:crypto";
import { link, mkdir, readdir, realpath, rename, rm, rmdir, stat, unlink, writeFile } from "node:fs/promises";
import path from "node:path";
import { isError } from "../../base/realm.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { errnoOf } from "../../host/disk-error.ts";
import { tryMakeDirectory } from "../../host/make-directory.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { open } from "../../host/open-file.ts";
import { syncDirectory } from "../../host/sync-directory.ts";
import { hasErrno, systemErrorText } from "../../host/system-error.ts";
import { type WaitOptions, withDeadline } from "../../ports/deadline.ts";
import { damaged } from "./frames.ts";
import { type BackupTarget, backupError, READ_BYTES_MAX, type TargetFile } from "./target.ts";

const FULL = new Set(["ENOSPC", "EDQUOT", "EFBIG"]);
const REJECTED = new Set(["EACCES", "EPERM", "EROFS", "ENOTDIR", "EISDIR", "ENAMETOOLONG", "ELOOP"]);
const OPERATIONS_MAX = 2;
/** Enough for a data file over a link of 2 Mbit/s. */
const OPERATION_MS = 150_000;
/** The entries that identify the data directory of a node, and one of its `blobDirs`. */
const NODE_ENTRIES = [
  ["identity", "wal"],
  ["disk", "lock", "blobs"],
];
const operations = new Semaphore(OPERATIONS_MAX);
const clock = new NodeClock();

export class DirectoryTarget implements BackupTarget {
  readonly url: string;
  readonly #wait: WaitOptions;

  constructor(directory: string, signal?: AbortSignal, timeoutMs: number = OPERATION_MS) {
    this.url = directory;
    this.#wait = { timeoutMs, signal };
  }

  put(name: string, ...parts: readonly Uint8Array[]): Promise<void> {
    return this.#limited("write to", () => this.#put(name, parts, replace));
  }

  putIfAbsent(name: string, bytes: Uint8Array): Promise<void> {
    return this.#limited("write to", () => this.#put(name, [bytes], renameIfAbsent));
  }

  /** `put` has synced the bytes and the parent directories before the rename. */
  sync(name: string): Promise<void> {
    return this.#limited("write to", () =>
      syncDirectory(path.dirname(path.join(this.url, name))).catch((error: unknown) => {
        throw this.#failure("write to", error);
      }),
    );
  }

  get(name: string, part?: { offset: number; length: number }): Promise<Uint8Array | undefined> {
    return this.#limited("read", () => this.#get(name, part));
  }

  delete(name: string): Promise<void> {
    return this.#limited("delete from", () => this.#delete(name));
  }

  /** Recognizes the directories of all nodes on this machine, not only those of this process. */
  async checkLocation(): Promise<void> {
    const directory = await this.#limited("read", () => enclosingNodeDirectory(this.url));
    if (directory === undefined) return;
    const message = `Cannot write backups to ${this.url}: it is in the data directory ${directory}; nothing was changed`;
    throw backupError("REQUEST_INVALID", message, "choose a directory that is not deleted or lost with a node");
  }

  /** The same for all paths of a directory on this machine. Undefined: it is missing, or has not responded in time. */
  async identity(): Promise<string | undefined> {
    const found = await this.#limited("read", () => stat(this.url, { bigint: true })).catch(() => undefined);
    return found && `${found.dev}:${found.ino}`;
  }

  /** directory-target/bounded-threads. Work that times out in the queue is dropped, with the bytes that it holds. */
  #limited<T>(verb: string, work: () => Promise<T>): Promise<T> {
    const queued = [work];
    return withDeadline(clock, `${verb} the backup target ${this.url}`, this.#wait, () =>
      operations.run(() => queued.pop()?.() ?? Promise.reject(new Error("the caller has stopped waiting"))),
    ).finally(() => void queued.pop());
  }

  /** Only a file at the top level creates the directory itself, so no data is written below a lost mount point. */
  async #put(
    name: string,
    parts: readonly Uint8Array[],
    move: (from: string, to: string) => Promise<boolean>,
  ): Promise<void> {
    const file = path.join(this.url, name);
    const partial = `${file}.${randomBytes(4).toString("hex")}.part`;
    try {
      await this.#makeParents(name.split("/").slice(0, -1));
      {
        await using handle = await open(partial, "wx", 0o600); // a backup holds every value
        await writeFile(handle, parts);
        await handle.sync();
      }
      const isNew = await move(partial, file); // backup-target/atomic-put
      await syncOrUndo(file, isNew ? unlink : undefined);
    } catch (error) {
      await rm(partial, { force: true }).catch(() => undefined);
      throw this.#failure("write to", error);
    }
  }

  async #get(name: string, part?: { offset: number; length: number }): Promise<Uint8Array | undefined> {
    try {
      await using handle = await open(path.join(this.url, name), "r");
      const { size } = await handle.stat();
      const offset = part?.offset ?? 0;
      const length = Math.max(0, Math.min(part?.length ?? size, size - offset));
      // backup-target/bounded-reads
      if (length > READ_BYTES_MAX)
        throw damaged(`the backup file ${name}`, `${length} bytes are too many for one read`);
      const bytes = new Uint8Array(length);
      for (let at = 0; at < length;) {
        const { bytesRead } = await handle.read(bytes, at, length - at, offset + at);
        if (bytesRead === 0) return bytes.subarray(0, at);
        at += bytesRead;
      }
      return bytes;
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw this.#failure("read", error);
    }
  }

  async *list(folder: string): AsyncGenerator<TargetFile, void, undefined> {
    const unlessMissing = (error: unknown): undefined => {
      if (!isMissing(error)) throw this.#failure("list", error);
    };
    const entries = await this.#limited("list", () =>
      readdir(path.join(this.url, folder), { withFileTypes: true }).catch(unlessMissing),
    );
    for (const entry of entries ?? []) {
      const name = `${folder}${entry.name}`;
      if (name === "lost+found") continue; // the target is the root of a volume
      if (entry.isDirectory()) yield* this.list(`${name}/`);
      else {
        const found = await this.#limited("list", () => stat(path.join(this.url, name)).catch(unlessMissing));
        if (found !== undefined) yield { name, bytes: found.size };
      }
    }
  }

  async #delete(name: string): Promise<void> {
    const file = path.join(this.url, name);
    try {
      await rm(file, { force: true });
      await syncDirectory(path.dirname(file)); // a manifest must be gone before its data
    } catch (error) {
      if (!isMissing(error)) throw this.#failure("delete from", error);
    }
    if (name.split("/").length > 2) await rmdir(path.dirname(file)).catch(() => undefined); // fails unless it is empty
  }

  close(): void {}

  async #makeParents(folders: readonly string[]): Promise<void> {
    if (folders.length === 0) {
      const failure = await tryMakeDirectory(this.url, 0o700);
      if (isError(failure?.cause)) throw failure.cause; // otherwise it is a file, and the write fails
      await syncDirectory(path.dirname(this.url));
    }
    let parent = this.url;
    for (const folder of folders) {
      parent = path.join(parent, folder);
      await mkdir(parent, { mode: 0o700 }).catch((error: unknown) => {
        if (!hasErrno(error) || error.code !== "EEXIST") throw error;
      });
      await syncOrUndo(parent, rmdir); // which fails unless it is empty
    }
  }

  #failure(verb: string, error: unknown): unknown {
    if (!hasErrno(error)) return error;
    const message = `Cannot ${verb} the backup target ${this.url}: ${systemErrorText(error)}`;
    if (FULL.has(errnoOf(error))) return backupError("QUOTA_EXCEEDED", message, "free space on the target", error);
    const next = "check that the directory is mounted on every node, and that the node's user may write to it";
    return backupError(REJECTED.has(error.code) ? "REQUEST_INVALID" : "UNREACHABLE", message, next, error);
  }
}

/** `directory` need not exist. Errors are left to the first read or write, which reports them. */
async function enclosingNodeDirectory(directory: string): Promise<string | undefined> {
  const real = await realpath(directory).catch(() => directory);
  for (const names of NODE_ENTRIES) if (await hasAll(real, names)) return real;
  return path.dirname(real) === real ? undefined : await enclosingNodeDirectory(path.dirname(real));
}

async function hasAll(directory: string, names: readonly string[]): Promise<boolean> {
  for (const name of names) if ((await stat(path.join(directory, name)).catch(() => null)) === null) return false;
  return true;
}

/** directory-target/no-second-sync */
async function syncOrUndo(entry: string, undo: ((entry: string) => Promise<void>) | undefined): Promise<void> {
  try {
    await syncDirectory(path.dirname(entry));
  } catch (error) {
    await undo?.(entry).catch(() => undefined);
    throw error;
  }
}

const exists = (file: string): Promise<boolean> =>
  stat(file).then(
    () => true,
    (error: unknown) => {
      if (isMissing(error)) return false;
      throw error;
    },
  );

/** Resolves with whether `to` is new. So does `renameIfAbsent`. */
async function replace(from: string, to: string): Promise<boolean> {
  const isNew = !(await exists(to));
  await rename(from, to);
  return isNew;
}

async function renameIfAbsent(from: string, to: string): Promise<boolean> {
  const isLinked = await link(from, to).then(
    () => true,
    () => false,
  );
  // File systems without hard links differ in their error, so it does not tell whether the file exists.
  if (!isLinked && !(await exists(to))) return await replace(from, to);
  await rm(from);
  return isLinked;
}

const isMissing = (error: unknown): boolean => hasErrno(error) && error.code === "ENOENT";
