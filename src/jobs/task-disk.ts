/**
 * A task's writes to the local disk, with a limit.
 *
 * task-disk/reserve. On a node, tasks leave some disk space free: without it the node could not write its log, and
 *     would accept no writes. A task that needs more fails, and is retried on another node.
 * task-disk/write-errors. A failed open, write or close fails the attempt, even if user code catches the error:
 *     output is missing.
 */
import { closeSync, openSync, writeSync } from "node:fs";
import { AlthingError } from "../base/errors.ts";
import { diskError } from "../host/disk-error.ts";
import { diskSpaceSync } from "../host/disk-space.ts";

/** The number of bytes written between two checks of free space. */
const STEP_BYTES: number = 16 * 1024 * 1024;
const MIB = 1024 * 1024;

export class TaskDisk {
  readonly #directory: string;
  readonly #reserveBytes: number;
  /** The bytes that may be written before the next check. */
  #left = 0;
  /** task-disk/write-errors */
  failure: AlthingError | undefined;

  /** `reserveBytes`: task-disk/reserve. Zero: the disk may be filled. */
  constructor(directory: string, reserveBytes: number) {
    this.#directory = directory;
    this.#reserveBytes = reserveBytes;
  }

  /** Creates or truncates a file. Fails like `write`. */
  open(path: string): number {
    try {
      return openSync(path, "w");
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** Fails with DISK_FULL or DISK_FAILED. */
  write(fd: number, bytes: Uint8Array): void {
    try {
      if (this.#reserveBytes > 0) this.#reserve(bytes.length);
      for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** Fails like `write`: some file systems report a failed write only here. */
  close(fd: number): void {
    try {
      closeSync(fd);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  #fail(error: unknown): AlthingError {
    this.failure ??= diskError("store the output of a task", error);
    return this.failure;
  }

  #reserve(bytes: number): void {
    this.#left -= bytes;
    if (this.#left >= 0) return;
    const available = diskSpaceSync(this.#directory).freeBytes;
    const freeBytes = available - this.#reserveBytes;
    if (freeBytes < bytes) {
      const [left, reserve] = [available, this.#reserveBytes].map((size) => `${Math.round(size / MIB)} MiB`);
      const reason = `${this.#directory} has ${left} left, and tasks leave ${reserve} to the node`;
      throw new AlthingError("DISK_FULL", `Cannot store the output of a task: ${reason}`);
    }
    this.#left = Math.min(STEP_BYTES, freeBytes - bytes);
  }
}
