/**
 * Measures the disk space that a data directory occupies, as `du` does, and the size of its file system.
 *
 * directory-usage/bounded-cost. At most 200 files are examined each second on average, however often a measurement is
 *     requested, and no caller waits for one longer than `WAIT_MS`.
 */
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { diskSpace } from "./disk-space.ts";

export interface DiskUsage {
  /** Allocated bytes by subdirectory. Files outside of subdirectories count as `other`. */
  readonly parts: Readonly<Record<string, number>>;
  readonly totalBytes: number;
  readonly capacityBytes: number;
}

const WAIT_MS = 500;
const FILE_MS = 5;
const BLOCK_BYTES = 512;

export class DirectoryUsage {
  readonly #directory: string;
  #last: DiskUsage | undefined;
  #measuring: Promise<void> | undefined;
  #nextMs = 0;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** The latest measurement. Undefined: none has succeeded yet. */
  async get(): Promise<DiskUsage | undefined> {
    if (performance.now() >= this.#nextMs) this.#measuring ??= this.#measure();
    if (this.#measuring !== undefined) await Promise.race([this.#measuring, setTimeout(WAIT_MS, 0, { ref: false })]);
    return this.#last;
  }

  async #measure(): Promise<void> {
    this.#nextMs = performance.now() + FILE_MS;
    try {
      const parts: Record<string, number> = {};
      for (const entry of await readdir(this.#directory, { withFileTypes: true })) {
        const part = entry.isDirectory() ? entry.name : "other";
        parts[part] = (parts[part] ?? 0) + (await this.#allocated(join(this.#directory, entry.name)));
      }
      const { capacityBytes } = await diskSpace(this.#directory);
      const totalBytes = Object.values(parts).reduce((sum, bytes) => sum + bytes, 0);
      this.#last = { parts, totalBytes, capacityBytes };
    } catch {
      this.#last = undefined; // the node reports a failing disk itself
    }
    this.#measuring = undefined;
  }

  /** One operation at a time, so that the node's own I/O does not queue behind it. A file may be deleted meanwhile. */
  async #allocated(path: string): Promise<number> {
    this.#nextMs += FILE_MS;
    const stats = await lstat(path).catch(() => undefined);
    let bytes = (stats?.blocks ?? 0) * BLOCK_BYTES;
    if (stats?.isDirectory() === true)
      for (const name of await readdir(path).catch(() => [])) bytes += await this.#allocated(join(path, name));
    return bytes;
  }
}
