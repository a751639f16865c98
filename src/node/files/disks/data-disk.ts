/** The data directory as one of several disks with blobs. Its failure stops the node, because it also has the log. */
import type { AlthingError } from "../../../base/errors.ts";
import { ignoreOperatingError } from "../../../group/ignore-operating-error.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { BlobStore } from "../../../storage/blobs/blob-store.ts";
import { type BlobDirectories, type BlobDisk, DRAIN_FILE } from "./blob-disk.ts";

export interface DataDiskOptions {
  readonly disk: Disk;
  readonly directory: BlobDirectories["data"];
  readonly store: BlobStore;
  readonly startsDraining: () => void;
  readonly fail: (error: unknown) => void;
}

export class DataDisk implements BlobDisk {
  readonly path: string;
  readonly fileSystem: string;
  readonly store: BlobStore;
  readonly failure = undefined;
  readonly isSlow = false;
  freeBytes = 0;
  isDraining = false;
  readonly #options: DataDiskOptions;
  #isProbing = false;

  constructor(options: DataDiskOptions) {
    this.#options = options;
    this.path = options.directory.path;
    this.fileSystem = options.directory.fileSystem;
    this.store = options.store;
  }

  async probe(): Promise<void> {
    const { disk, startsDraining } = this.#options;
    this.freeBytes = await disk.freeBytes();
    const wasDraining = this.isDraining;
    this.isDraining = (await disk.list("")).includes(DRAIN_FILE);
    if (this.isDraining && !wasDraining) startsDraining();
  }

  fail(_: BlobStore, error: AlthingError): void {
    this.#options.fail(error);
  }

  tick(): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    void this.probe()
      .catch(ignoreOperatingError) // the log finds a failure of this disk
      .finally(() => {
        this.#isProbing = false;
      });
  }

  async close(): Promise<void> {
    await this.store.close();
  }
}
