/**
 * Reads a segment at startup despite unreadable sectors, which appear as zeroes.
 *
 * The data may become readable again, because the cause can be a cable or a controller. So a segment with such gaps
 * must stay unchanged until the next startup.
 */
import type { DiskFile } from "../../ports/disk.ts";
import { isUnreadable } from "./blob-files.ts";

/** The OS reads whole pages, so an unreadable sector hides its neighbours. */
const PAGE_BYTES = 4_096;

export class SalvagedFile implements Pick<DiskFile, "read" | "length"> {
  readonly #file: Pick<DiskFile, "read" | "length">;
  hasGaps = false;

  constructor(file: Pick<DiskFile, "read" | "length">) {
    this.#file = file;
  }

  length(): Promise<number> {
    return this.#file.length();
  }

  async read(target: Uint8Array, offset: number): Promise<number> {
    try {
      return await this.#file.read(target, offset);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
    }
    const length = Math.min(target.length, Math.max(0, (await this.length()) - offset));
    for (let at = 0; at < length;) {
      const end = Math.min(length, at + PAGE_BYTES - ((offset + at) % PAGE_BYTES));
      await this.#readPage(target.subarray(at, end), offset + at);
      at = end;
    }
    return length;
  }

  async #readPage(target: Uint8Array, offset: number): Promise<void> {
    try {
      await this.#file.read(target, offset);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.hasGaps = true;
      target.fill(0);
    }
  }
}
