/**
 * What a task writes on the disk of its machine, with a limit.
 *
 * D2. On a node, tasks leave some of the disk free: without it the node's log could not be written, and the node would take no writes. A task that
 *     would need more fails, and is tried on another node.
 * D3. A failed write fails the attempt, also if a function of the user has caught the error: a part of what it has emitted is not there.
 */
import { statfsSync, writeSync } from "node:fs";
import { AlthingError } from "../base/errors.ts";
import { diskError } from "../host/disk-error.ts";

/** So much is written between two looks at the disk. */
const STEP_BYTES: number = 16 * 1024 * 1024;
const MIB = 1024 * 1024;

export class TaskDisk {
  readonly #folder: string;
  readonly #reserveBytes: number;
  /** Can be written before the next look. */
  #left = 0;
  /** D3 */
  failure: AlthingError | undefined;

  /** `reserveBytes`: D2. Zero: the disk may be filled. */
  constructor(folder: string, reserveBytes: number) {
    this.#folder = folder;
    this.#reserveBytes = reserveBytes;
  }

  /** Fails with DISK_FULL or DISK_FAILED. */
  write(fd: number, bytes: Uint8Array): void {
    try {
      if (this.#reserveBytes > 0) this.#take(bytes.length);
      for (let at = 0; at < bytes.length; ) at += writeSync(fd, bytes, at);
    } catch (error) {
      this.failure ??= diskError("keep what a task has written", error);
      throw this.failure;
    }
  }

  #take(bytes: number): void {
    this.#left -= bytes;
    if (this.#left >= 0) return;
    const { bavail, bsize } = statfsSync(this.#folder);
    const freeBytes = bavail * bsize - this.#reserveBytes;
    if (freeBytes < bytes) {
      const [left, reserve] = [bavail * bsize, this.#reserveBytes].map((size) => `${Math.round(size / MIB)} MiB`);
      const why = `${this.#folder} has ${left} left, and tasks leave ${reserve} to the node`;
      throw new AlthingError("DISK_FULL", `Cannot keep what a task has written: ${why}`);
    }
    this.#left = Math.min(STEP_BYTES, freeBytes - bytes);
  }
}
