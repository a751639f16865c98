/**
 * The large values of an LMDB environment, each in a file of its own next to it. LMDB never shrinks, so only a file
 * returns its space. The tree has an empty value under the key, and the file's name is the key in hexadecimal.
 *
 * value-files/file-first. A file is durable before the transaction that records it commits, and is removed only after
 *     the transaction that deletes it. A crash in between leaves a file without a key, which the next start removes.
 * value-files/one-place. On a nearly full disk a large value is stored in the tree, and a file with its key would hide
 *     it. A failed write may have left a truncated one. So the tree is not used while that file cannot be removed, and
 *     the next start removes it again if a crash has undone its removal.
 * value-files/verified-absence. A corrupt key looks like a missing one, and a large tree is not verified at the start.
 *     So a file is removed only if the keys before and after its own are intact.
 */

import { closeSync, openSync, readdirSync, readSync, rmSync, statSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { AlthingError } from "../../base/errors.ts";
import { isError } from "../../base/realm.ts";
import { awaitDescriptor } from "../await-descriptor.ts";
import { diskError } from "../disk-error.ts";
import { diskSpace } from "../disk-space.ts";
import { open } from "../open-file.ts";
import { openFileLimit } from "../open-file-limit.ts";
import { syncDirectory } from "../sync-directory.ts";

const DIRECTORY = "segments";
/** Files that one reader keeps open. Point reads of a large table touch many, so the engine's own may have more. */
const OPEN_FILES = 128;
const ENGINE_OPEN_FILES_MAX = 8_192;
const ENGINE_SHARE_OF_FILES = 1 / 16;

export interface LargeValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

const hasErrno = (error: unknown, code: string): boolean => isError(error) && "code" in error && error.code === code;

export class ValueFileReader {
  readonly #directory: string;
  /** File descriptors by name, the least recently opened first. */
  readonly #open = new Map<string, number>();
  readonly #openMax: number;

  constructor(environment: string, openMax: number = OPEN_FILES) {
    this.#directory = join(environment, DIRECTORY);
    this.#openMax = Math.max(OPEN_FILES, openMax);
  }

  /** Undefined: there is no such file. Throws DATA_CORRUPT if it is too short or unreadable. */
  read(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array | undefined {
    const name = key.toHex();
    try {
      const file = this.#open.get(name) ?? (this.mayHave(name) ? this.#openFile(name) : undefined);
      if (file === undefined) return undefined;
      const bytes = buffer ?? new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
      for (let done = 0; done < length;) {
        const read = readSync(file, bytes, done, length - done, offset + done);
        if (read === 0) throw this.#corrupt(name, "the file is truncated", undefined);
        done += read;
      }
      return bytes;
    } catch (error) {
      if (hasErrno(error, "ENOENT")) return undefined;
      if (hasErrno(error, "EIO")) throw this.#corrupt(name, "the disk reports an I/O error", error);
      throw error instanceof AlthingError ? error : diskError(`read ${join(this.#directory, name)}`, error);
    }
  }

  protected mayHave(_name: string): boolean {
    return true;
  }

  closeFile(key: Uint8Array): void {
    this.#close(key.toHex());
  }

  /** Later reads open their files again. */
  close(): void {
    for (const name of this.#open.keys()) this.#close(name);
  }

  #openFile(name: string): number {
    // Closing first frees a descriptor for this file, even if the process has no others left.
    const [oldest] = this.#open.size >= this.#openMax ? this.#open.keys() : [];
    if (oldest !== undefined) this.#close(oldest);
    let file: number;
    try {
      file = openSync(join(this.#directory, name), "r");
    } catch (error) {
      if (!hasErrno(error, "EMFILE") || this.#open.size === 0) throw error;
      this.close();
      return this.#openFile(name);
    }
    this.#open.set(name, file);
    return file;
  }

  #close(name: string): void {
    const file = this.#open.get(name);
    if (file !== undefined) closeSync(file);
    this.#open.delete(name);
  }

  #corrupt(name: string, reason: string, cause: unknown): AlthingError {
    return new AlthingError("DATA_CORRUPT", `Cannot read ${join(this.#directory, name)}: ${reason}`, { cause });
  }
}

export class ValueFiles extends ValueFileReader {
  readonly #environment: string;
  readonly #directory: string;
  /** The size of each file, by name. */
  readonly #sizes = new Map<string, number>();
  #bytes = 0;
  #hasDirectory = false;

  /** Removes the files that the tree does not refer to (value-files/file-first, value-files/one-place). */
  constructor(environment: string, needsFile: (key: Uint8Array) => boolean) {
    super(environment, Math.min(ENGINE_OPEN_FILES_MAX, (openFileLimit() ?? 0) * ENGINE_SHARE_OF_FILES));
    this.#environment = environment;
    this.#directory = join(environment, DIRECTORY);
    try {
      for (const name of readdirSync(this.#directory)) {
        const path = join(this.#directory, name);
        if (!/^(?:[0-9a-f]{2})+$/.test(name)) continue;
        if (needsFile(Buffer.from(name, "hex"))) this.#setSize(name, statSync(path).size);
        else rmSync(path, { force: true });
      }
    } catch (error) {
      if (error instanceof AlthingError) throw error;
      if (!hasErrno(error, "ENOENT")) throw diskError(`list ${this.#directory}`, error);
    }
  }

  get bytes(): number {
    return this.#bytes;
  }

  has(key: Uint8Array): boolean {
    return this.mayHave(key.toHex());
  }

  protected override mayHave(name: string): boolean {
    return this.#sizes.has(name);
  }

  async freeBytes(): Promise<number> {
    try {
      return (await diskSpace(this.#environment)).freeBytes;
    } catch (error) {
      throw diskError(`measure the free space of ${this.#environment}`, error);
    }
  }

  /** Resolves when all files are durable. After an error the caller removes them. */
  async write(values: readonly LargeValue[]): Promise<void> {
    try {
      if (!this.#hasDirectory) {
        await mkdir(this.#directory, { recursive: true, mode: 0o700 });
        await syncDirectory(this.#environment);
        this.#hasDirectory = true;
      }
      // Two at a time, so that the log's writes find a free thread in libuv's pool.
      for (let i = 0; i < values.length; i += 2) {
        for (const result of await Promise.allSettled(values.slice(i, i + 2).map((value) => this.#writeFile(value))))
          if (result.status === "rejected") throw result.reason;
      }
      await syncDirectory(this.#directory);
    } catch (error) {
      throw diskError(`write to ${this.#directory}`, error);
    }
  }

  async #writeFile({ key, value }: LargeValue): Promise<void> {
    const name = key.toHex();
    const file = await awaitDescriptor(() => open(join(this.#directory, name), "w", 0o600));
    try {
      this.#setSize(name, value.length);
      await file.writeFile(value);
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async remove(keys: readonly Uint8Array[]): Promise<void> {
    for (const key of keys) {
      const name = key.toHex();
      const size = this.#sizes.get(name);
      if (size === undefined) continue;
      this.closeFile(key);
      this.#bytes -= size;
      this.#sizes.delete(name);
      // A file that cannot be removed now is removed at the next start.
      await rm(join(this.#directory, name), { force: true }).catch(() => this.#setSize(name, size));
    }
  }

  #setSize(name: string, size: number): void {
    this.#bytes += size - (this.#sizes.get(name) ?? 0);
    this.#sizes.set(name, size);
  }
}
