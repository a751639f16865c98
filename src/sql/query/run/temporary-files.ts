/**
 * Spill files. They are removed when the query ends; those of a crashed process are removed at the next start. They are
 * never synced, because they are not needed after a crash.
 *
 * temporary-files/leave-reserve. Appending fails once the disk has less than `reserveBytes` free. The log needs that
 *     space, and a node that cannot write its log cannot roll back the statement either.
 */
import { AlthingError } from "../../../base/errors.ts";
import type { Disk, DiskFile } from "../../../ports/disk.ts";
import { SqlError } from "../../sql-error.ts";

/** What operators need of the files. A query thread implements it with calls to the main thread. */
export interface RowsFiles {
  create(): Promise<RowsFile>;
}

export type RowsFile = Pick<TemporaryFile, "length" | "append" | "read" | "remove">;

/** The free space is measured after this fraction of the reserve was written. */
const MEASURED_FRACTION = 1 / 32;

export class TemporaryFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #reserveBytes: number;
  #next = 0;
  #unmeasuredBytes = 0;

  private constructor(disk: Disk, directory: string, reserveBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#reserveBytes = reserveBytes;
  }

  /** The directory must be reserved for these files. */
  static async open(disk: Disk, directory: string, reserveBytes = 0): Promise<TemporaryFiles> {
    await disk.makeDirectory(directory);
    for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
    return new TemporaryFiles(disk, directory, reserveBytes);
  }

  async create(): Promise<TemporaryFile> {
    const path = `${this.#directory}/${++this.#next}.rows`;
    const file = await this.#disk.open(path, { create: true });
    if (file === undefined) throw new SqlError("58030", "could not create temporary file");
    return new TemporaryFile(this.#disk, file, (bytes) => this.#checkSpace(bytes));
  }

  /** temporary-files/leave-reserve. Fails with DISK_FULL. */
  async #checkSpace(writtenBytes: number): Promise<void> {
    this.#unmeasuredBytes += writtenBytes;
    if (this.#reserveBytes === 0 || this.#unmeasuredBytes < MEASURED_FRACTION * this.#reserveBytes) return;
    this.#unmeasuredBytes = 0;
    if ((await this.#disk.freeBytes()) < this.#reserveBytes)
      throw new AlthingError("DISK_FULL", "Cannot write a temporary file: this node's disk is full; free space on it");
  }
}

export class TemporaryFile {
  readonly #disk: Disk;
  readonly #file: DiskFile;
  readonly #checkSpace: (writtenBytes: number) => Promise<void>;
  #length = 0;

  constructor(disk: Disk, file: DiskFile, checkSpace: (writtenBytes: number) => Promise<void>) {
    this.#disk = disk;
    this.#file = file;
    this.#checkSpace = checkSpace;
  }

  get length(): number {
    return this.#length;
  }

  async append(bytes: Uint8Array): Promise<void> {
    const at = this.#length;
    this.#length += bytes.length;
    // The OS may delay a write while other files are synced
    await this.#file.write([bytes], at, { isBackground: true });
    await this.#checkSpace(bytes.length);
  }

  /** Returns fewer bytes at the end of the file. */
  async read(at: number, length: number): Promise<Uint8Array> {
    const target = new Uint8Array(Math.min(length, this.#length - at));
    await this.#file.read(target, at);
    return target;
  }

  async remove(): Promise<void> {
    await this.#file.close();
    await this.#disk.remove(this.#file.path);
  }
}
