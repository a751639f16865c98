/**
 * An in-memory disk for application tests and CPU benchmarks. Nothing is durable.
 * Source  the rules of `ports/disk.ts`; `lock` always succeeds, because no other process can see these files.
 */
import { totalmem } from "node:os";
import { AlthingError } from "../base/errors.ts";
import type { Disk, DiskFile, DiskLock } from "../ports/disk.ts";

/** A file has only the pages that were written: logs reserve far more than they use. */
const PAGE_BYTES: number = 64 * 1024;

/** The bytes of a file. Those between its extents are zeros. */
export interface FileContents {
  readonly path: string;
  readonly length: number;
  readonly extents: readonly (readonly [offset: number, bytes: Uint8Array])[];
}

class MemoryFile implements DiskFile {
  readonly path: string;
  /** By position in the file; a missing one is zeros. */
  readonly #pages = new Map<number, Uint8Array>();
  readonly #pageBytes: number;
  #length = 0;

  constructor(path: string, pageBytes: number) {
    this.path = path;
    this.#pageBytes = pageBytes;
  }

  get heldBytes(): number {
    return this.#pages.size * this.#pageBytes;
  }

  /** Views of the pages, which later writes change. */
  get contents(): Omit<FileContents, "path"> {
    const extents = [...this.#pages].map(([number, page]): readonly [number, Uint8Array] => {
      const offset = number * this.#pageBytes;
      return [offset, page.subarray(0, this.#length - offset)];
    });
    return { length: this.#length, extents };
  }

  /** Copies the contents into this file, which is empty. */
  fill({ length, extents }: FileContents): this {
    for (const [offset, bytes] of extents) this.#writeNow([bytes], offset);
    this.#length = length;
    return this;
  }

  async write(buffers: readonly Uint8Array[], offset: number): Promise<void> {
    this.#writeNow(buffers, offset);
  }

  #writeNow(buffers: readonly Uint8Array[], offset: number): void {
    let at = offset;
    for (const buffer of buffers) {
      for (let done = 0; done < buffer.length;) {
        const inPage = at % this.#pageBytes;
        const part = buffer.subarray(done, done + this.#pageBytes - inPage);
        this.#page(Math.floor(at / this.#pageBytes)).set(part, inPage);
        done += part.length;
        at += part.length;
      }
    }
    if (at > offset) this.#length = Math.max(this.#length, at); // an empty write does not lengthen a file
  }

  async read(target: Uint8Array, offset: number): Promise<number> {
    return this.readNow(target, offset);
  }

  readNow(target: Uint8Array, offset: number): number {
    const count = Math.max(0, Math.min(target.length, this.#length - offset));
    for (let done = 0; done < count;) {
      const inPage = (offset + done) % this.#pageBytes;
      const size = Math.min(count - done, this.#pageBytes - inPage);
      const page = this.#pages.get(Math.floor((offset + done) / this.#pageBytes));
      if (page === undefined) target.fill(0, done, done + size);
      else target.set(page.subarray(inPage, inPage + size), done);
      done += size;
    }
    return count;
  }

  async truncate(length: number): Promise<void> {
    const last = Math.floor(length / this.#pageBytes);
    for (const number of this.#pages.keys()) if (number > last) this.#pages.delete(number);
    this.#pages.get(last)?.fill(0, length % this.#pageBytes); // the file may grow again
    this.#length = length;
  }

  async length(): Promise<number> {
    return this.#length;
  }

  async allocate(): Promise<void> {}
  async sync(): Promise<void> {}
  async close(): Promise<void> {}

  #page(number: number): Uint8Array {
    return this.#pages.getOrInsertComputed(number, () => new Uint8Array(this.#pageBytes));
  }
}

export interface MemoryDiskOptions extends Pick<Disk, "isVolatile"> {
  readonly pageBytes?: number;
  /** The disk begins with a copy of these. */
  readonly files?: readonly FileContents[];
}

export class MemoryDisk implements Disk {
  readonly isVolatile: boolean;
  readonly #pageBytes: number;
  readonly #files = new Map<string, MemoryFile>();

  constructor({ pageBytes = PAGE_BYTES, isVolatile = false, files = [] }: MemoryDiskOptions = {}) {
    this.isVolatile = isVolatile;
    this.#pageBytes = pageBytes;
    for (const file of files) this.#files.set(file.path, new MemoryFile(file.path, pageBytes).fill(file));
  }

  /** All files. The bytes are not copied, so they are valid only until the next write. */
  contents(): readonly FileContents[] {
    return [...this.#files].map(([path, file]) => ({ path, ...file.contents }));
  }

  async open(path: string, { create }: { readonly create: boolean }): Promise<DiskFile | undefined> {
    const known = this.#files.get(path);
    if (known !== undefined || !create) return known;
    const file = new MemoryFile(path, this.#pageBytes);
    this.#files.set(path, file);
    return file;
  }

  async list(directory: string): Promise<readonly string[]> {
    const prefix = directory === "" ? "" : `${directory}/`;
    const below = [...this.#files.keys()].filter((path) => path.startsWith(prefix));
    return [...new Set(below.map((path) => path.slice(prefix.length).replace(/\/.*/, "")))].sort();
  }

  async rename(from: string, to: string): Promise<void> {
    const file = this.#files.get(from);
    if (file === undefined) throw new AlthingError("DISK_FAILED", `Cannot rename ${from}: there is no such file`);
    this.#files.delete(from);
    this.#files.set(to, file);
  }

  async remove(path: string): Promise<void> {
    this.#files.delete(path);
  }

  async makeDirectory(): Promise<void> {}
  async syncDirectory(): Promise<void> {}

  async lock(): Promise<DiskLock> {
    return { close: async () => undefined };
  }

  /** The machine's memory minus these files. */
  async freeBytes(): Promise<number> {
    let heldBytes = 0;
    for (const file of this.#files.values()) heldBytes += file.heldBytes;
    return Math.max(0, totalmem() - heldBytes);
  }
}
