/**
 * An open file of the file API. It refers to an inode, so it follows the file through renames.
 * Source  the names and results follow `FileHandle` of `node:fs/promises`, and pread() and pwrite() of POSIX.
 *
 * file-handle/unbuffered. A write is durable when it resolves, and a read sees every write that resolved before it.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { type WaitOptions, waitOptionNames } from "../../ports/deadline.ts";
import { type Found, type InodeRef, type InodeService, WRITE_BYTES_MAX } from "../inodes/inode-service.ts";
import type { ClientSession } from "../sessions/client-session.ts";
import type { FileCallOptions } from "./file-service.ts";

export interface FileStats {
  /** The current path, which changes when the file is renamed. */
  readonly path: string;
  /** In bytes. */
  readonly size: number;
  /** The bytes outside holes. */
  readonly storedBytes: number;
  /** In milliseconds since 1970. */
  readonly modifiedMs: number;
  /** Changes with the contents. */
  readonly etag: string;
  /** The inode number, in decimal. */
  readonly inode: string;
  /** The number of hard links. */
  readonly links: number;
  /** The permission bits that a mount shows. Absent if they were never set. */
  readonly mode?: number;
}

/**
 * Methods fail as those of `Files` do; with NOT_FOUND once the file has been removed or replaced; and with CLOSED after
 * `close`.
 */
export interface FileHandle extends AsyncDisposable {
  /** Fills `buffer` from one version of the file. `bytesRead` is less than its length only at the end of the file. */
  pread<Target extends Uint8Array>(
    buffer: Target,
    position: number,
    options?: WaitOptions,
  ): Promise<{ readonly bytesRead: number; readonly buffer: Target }>;
  /**
   * Writes all of `data`, a string as UTF-8. A gap before `position` reads as zeros and uses no space. Each 16 MiB are
   * atomic, and durable when the call resolves. `data` must not change during the call.
   */
  pwrite(
    data: Uint8Array | string,
    position: number,
    options?: WaitOptions,
  ): Promise<{ readonly bytesWritten: number }>;
  /** Like `pwrite`, at the end of the file. Concurrent appends do not overwrite each other. */
  appendFile(data: Uint8Array | string, options?: WaitOptions): Promise<void>;
  /** Shortens the file, or extends it with zeros that use no space. */
  truncate(size?: number, options?: WaitOptions): Promise<void>;
  stat(options?: WaitOptions): Promise<FileStats>;
  /** Waits for the running calls. A changed file gets its final version id, and is reported to subscribers. */
  close(): Promise<void>;
}

/** Runs a call of the file API within its deadline. */
export type Within = <T>(
  action: string,
  options: WaitOptions,
  work: (call: FileCallOptions) => Promise<T>,
) => Promise<T>;

export interface HandleAccess {
  readonly reads: boolean;
  readonly writes: "nowhere" | "anywhere" | "at-end";
}

export interface HandleParts {
  readonly service: InodeService;
  readonly bucket: string;
  readonly within: Within;
  readonly inSession: <T>(work: (session: ClientSession) => Promise<T>) => Promise<T>;
}

/** A read starts again if a failover finds another version of the file. */
const READ_ATTEMPTS = 3;

export class InodeHandle implements FileHandle {
  readonly #parts: HandleParts;
  readonly #access: HandleAccess;
  readonly #running = new Set<Promise<unknown>>();
  #file: InodeRef;
  #isClosed = false;
  /** It has changed a file whose bucket has subscribers or versions. */
  #mustReport = false;

  constructor(parts: HandleParts, file: InodeRef, access: HandleAccess) {
    this.#parts = parts;
    this.#file = file;
    this.#access = access;
  }

  pread<Target extends Uint8Array>(
    buffer: Target,
    position: number,
    options?: WaitOptions,
  ): Promise<{ readonly bytesRead: number; readonly buffer: Target }> {
    return this.#run("read", options, async (action, call) => {
      if (!this.#access.reads) throw invalid(action, "it is not open for reading; add + to the flags");
      if (!(buffer instanceof Uint8Array)) throw invalid(action, "the buffer must be a Uint8Array");
      checkOffset(action, "position", position, buffer.length);
      for (let attempt = 1; ; attempt++) {
        try {
          return { bytesRead: await this.#read(buffer, position, call), buffer };
        } catch (error) {
          if (!hasCode(error, "CHECK_FAILED") || attempt === READ_ATTEMPTS) throw error;
        }
      }
    });
  }

  pwrite(
    data: Uint8Array | string,
    position: number,
    options?: WaitOptions,
  ): Promise<{ readonly bytesWritten: number }> {
    return this.#run("write", options, async (action, call) => {
      const bytes = this.#writable(action, data);
      if (this.#access.writes === "at-end") throw invalid(action, "it is open for appending; use appendFile, or r+");
      checkOffset(action, "position", position, bytes.length);
      await this.#write(bytes, position, call);
      return { bytesWritten: bytes.length };
    });
  }

  appendFile(data: Uint8Array | string, options?: WaitOptions): Promise<void> {
    return this.#run("append to", options, (action, call) => this.#write(this.#writable(action, data), "end", call));
  }

  truncate(size = 0, options?: WaitOptions): Promise<void> {
    return this.#run("truncate", options, async (action, call) => {
      this.#requireWritable(action);
      checkOffset(action, "size", size);
      this.noteChange(
        await this.#parts.inSession((session) => session.change("setattr", { file: this.#file, size }, call)),
      );
    });
  }

  stat(options?: WaitOptions): Promise<FileStats> {
    return this.#run("stat", options, async (_, call) => {
      const { service, bucket } = this.#parts;
      const found = this.#follow(await service.call("getattr", { bucket, file: this.#file }, call));
      const { size, storedBytes, modified, etag, inode, links, mode } = found.attributes;
      const modifiedMs = modified[0] * 1_000 + Math.floor(modified[1] / 1e6);
      const path = `${bucket}/${found.path}`;
      return { path, size, storedBytes, modifiedMs, etag, inode, links, ...(mode !== undefined && { mode }) };
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled(this.#running);
    if (!this.#mustReport) return;
    this.#mustReport = false;
    const closing = this.#parts.inSession((session) =>
      session.change("setattr", { file: this.#file, isClosing: true }),
    );
    await closing.catch((error: unknown) => {
      if (!hasCode(error, "NOT_FOUND")) throw error; // its deletion was reported
    });
  }

  /** Call with the response to a request that has created or changed the file. */
  noteChange(found: Found): void {
    this.#mustReport = this.#follow(found).attributes.isWatched === true;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #read(buffer: Uint8Array, from: number, call: FileCallOptions): Promise<number> {
    const { service, bucket } = this.#parts;
    const read = await service.read({ bucket, file: this.#file, from, to: from + buffer.length }, call);
    let count = 0;
    for await (const chunk of this.#follow(read).bytes) {
      if (call.signal?.aborted === true) break; // the call has failed, and the buffer is the caller's again
      buffer.set(chunk, count);
      count += chunk.length;
    }
    return count;
  }

  async #write(bytes: Uint8Array, position: number | "end", call: FileCallOptions): Promise<void> {
    for (let at = 0; at < bytes.length && call.signal?.aborted !== true; at += WRITE_BYTES_MAX) {
      const view = bytes.subarray(at, at + WRITE_BYTES_MAX);
      // A write can still take effect after its call was aborted, when the buffer is the caller's again.
      const part = call.signal === undefined ? view : new Uint8Array(view);
      const ranges = [{ offset: position === "end" ? position : position + at, byteCount: part.length }];
      this.noteChange(
        await this.#parts
          .inSession((session) => session.write({ file: this.#file, ranges }, part, call))
          .catch((error: unknown) => {
            throw position === "end" && at > 0 ? this.#afterAppending(at, error) : error;
          }),
      );
    }
  }

  /** A retry of the whole call would append the first bytes twice. */
  #afterAppending(bytesWritten: number, cause: unknown): unknown {
    if (!(cause instanceof AlthingError) || cause.retry !== "safe") return cause;
    const why = `${cause.code} after at least ${bytesWritten} bytes were appended; check its size before you retry`;
    const message = `Cannot append all data to ${this.#parts.bucket}/${this.#file.path}: ${why}`;
    return new AlthingError("OUTCOME_UNKNOWN", message, { details: { bytesWritten }, cause });
  }

  #writable(action: string, data: Uint8Array | string): Uint8Array {
    this.#requireWritable(action);
    if (typeof data === "string") return utf8(data);
    if (data instanceof Uint8Array) return data;
    throw invalid(action, "the data must be a Uint8Array or a string");
  }

  #requireWritable(action: string): void {
    if (this.#access.writes === "nowhere") throw invalid(action, "it is not open for writing; use the flags r+");
  }

  /** With the current path, the node need not search for the inode. */
  #follow<Result extends Found>(found: Result): Result {
    this.#file = { ...this.#file, path: found.path };
    return found;
  }

  async #run<T>(
    verb: string,
    options: WaitOptions | undefined,
    work: (action: string, call: FileCallOptions) => Promise<T>,
  ): Promise<T> {
    const action = `${verb} ${this.#parts.bucket}/${this.#file.path}`;
    checkKnownOptions(action, options, waitOptionNames);
    if (this.#isClosed) throw new AlthingError("CLOSED", `Cannot ${action}: its handle is closed`);
    const running = this.#parts.within(action, options ?? {}, (call) => work(action, call));
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }
}

export const invalid = (action: string, why: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${why}`);

export function checkOffset(action: string, name: string, offset: number, length = 0): void {
  if (!Number.isSafeInteger(offset) || offset < 0 || !Number.isSafeInteger(offset + length))
    throw invalid(action, `the ${name} must be an integer of at least 0, not ${String(offset)}`);
}
