/**
 * Spill files. They are removed when the query ends; those of a crashed process are removed at the next start. They are
 * never synced, because they are not needed after a crash.
 */
import type { Disk, DiskFile } from "../../../ports/disk.ts";
import { SqlError } from "../../sql-error.ts";

/** What operators need of the files. A query thread implements it with calls to the main thread. */
export interface RowsFiles {
  create(): Promise<RowsFile>;
}

export type RowsFile = Pick<TemporaryFile, "length" | "append" | "read" | "remove">;

export class TemporaryFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  #next = 0;

  private constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /** The directory must be reserved for these files. */
  static async open(disk: Disk, directory: string): Promise<TemporaryFiles> {
    await disk.makeDirectory(directory);
    for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
    return new TemporaryFiles(disk, directory);
  }

  async create(): Promise<TemporaryFile> {
    const path = `${this.#directory}/${++this.#next}.rows`;
    const file = await this.#disk.open(path, { create: true });
    if (file === undefined) throw new SqlError("58030", "could not create temporary file");
    return new TemporaryFile(this.#disk, file);
  }
}

export class TemporaryFile {
  readonly #disk: Disk;
  readonly #file: DiskFile;
  #length = 0;

  constructor(disk: Disk, file: DiskFile) {
    this.#disk = disk;
    this.#file = file;
  }

  get length(): number {
    return this.#length;
  }

  async append(bytes: Uint8Array): Promise<void> {
    const at = this.#length;
    this.#length += bytes.length;
    // The OS may delay a write while other files are synced
    await this.#file.write([bytes], at, { isBackground: true });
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
