/** Stores runs as files in the directory of an attempt. */

import { closeSync, mkdirSync, openSync, readSync, rmSync } from "node:fs";
import { join } from "node:path";
import { errnoOf } from "../host/disk-error.ts";
import type { RunSink, RunStore } from "../mapreduce/engine/run-store.ts";
import type { TaskDisk } from "./task-disk.ts";

/** A reduce reads thousands of runs, but merges only a few at a time. A closed file is reopened on demand. */
const OPEN_MAX = 256;

export class DiskRunStore implements RunStore {
  readonly #directory: string;
  readonly #disk: TaskDisk;
  readonly #onRead: () => void;
  readonly #open = new Map<string, number>();
  readonly #written = new Set<number>();
  #count = 0;
  /** Measures the progress of a reduce. */
  readBytes = 0;

  /** `onRead` is called for each block, so that a merge or group that takes minutes still shows progress. */
  constructor(directory: string, disk: TaskDisk, onRead: () => void = () => undefined) {
    mkdirSync(directory, { recursive: true });
    this.#directory = directory;
    this.#disk = disk;
    this.#onRead = onRead;
  }

  create(): RunSink {
    const file = join(this.#directory, `run-${this.#count++}`);
    const fd = this.#disk.open(file);
    this.#written.add(fd);
    const close = (): void => {
      if (this.#written.delete(fd)) this.#disk.close(fd);
    };
    return { file, append: (bytes) => this.#disk.write(fd, bytes), close };
  }

  /** A missing file reads as empty: the checksums detect that, and identify its attempt. */
  read(file: string, offset: number, target: Uint8Array): number {
    this.#onRead();
    let fd = this.#open.get(file);
    if (fd === undefined) {
      try {
        fd = openSync(file, "r");
      } catch (error) {
        if (errnoOf(error) === "ENOENT") return 0;
        throw error;
      }
      this.#open.set(file, fd);
      const [oldest] = this.#open;
      if (this.#open.size > OPEN_MAX && oldest !== undefined) {
        closeSync(oldest[1]);
        this.#open.delete(oldest[0]);
      }
    }
    let done = 0;
    while (done < target.length) {
      const length = readSync(fd, target, done, target.length - done, offset + done);
      if (length === 0) break;
      done += length;
    }
    this.readBytes += done;
    return done;
  }

  remove(file: string): void {
    const fd = this.#open.get(file);
    if (fd !== undefined) closeSync(fd);
    this.#open.delete(file);
    rmSync(file, { force: true });
  }

  /** Also closes what a failed task was writing: an open file occupies disk space even after it is removed. */
  close(): void {
    for (const fd of [...this.#open.values(), ...this.#written]) closeSync(fd);
    this.#open.clear();
    this.#written.clear();
  }
}

export class OutputFile {
  readonly path: string;
  readonly #fd: number;
  readonly #disk: TaskDisk;
  length = 0;

  constructor(path: string, disk: TaskDisk) {
    this.path = path;
    this.#fd = disk.open(path);
    this.#disk = disk;
  }

  append(bytes: Uint8Array): void {
    this.#disk.write(this.#fd, bytes);
    this.length += bytes.length;
  }

  close(): void {
    this.#disk.close(this.#fd);
  }
}
