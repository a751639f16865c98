/**
 * The disks of a node that has `blobDirs`. Start here.
 * Source  design/files.md#several-disks.
 * Owns    opening and closing them, their ticks, and their status.
 * Leaves  the choice of a disk to `spread-blobs.ts`, and the repair of lost blobs to `fs/upkeep/upkeep.ts`.
 */
import { allFinished } from "../../../base/all-finished.ts";
import { hasCode } from "../../../base/errors.ts";
import { Semaphore } from "../../../base/semaphore.ts";
import { BackgroundTask, type StepResult } from "../../../ports/background-task.ts";
import { type BlobPorts, BlobStore, type BlobStoreOptions, OPEN_FILES_MAX } from "../../../storage/blobs/blob-store.ts";
import type { BlobDirectories, BlobDisk } from "./blob-disk.ts";
import { DataDisk } from "./data-disk.ts";
import { type DiskOwner, DiskRegistry } from "./disk-identity.ts";
import { DiskMover } from "./disk-mover.ts";
import type { DiskStatus } from "./disk-status.ts";
import { FurtherDisk } from "./further-disk.ts";
import { SpreadBlobs } from "./spread-blobs.ts";

export interface DisksOptions {
  readonly directories: BlobDirectories;
  readonly owner: () => DiskOwner;
  /** Stays free on each disk. */
  readonly reserveBytes: number;
  /** Default 1 s. */
  readonly tickMs?: number | undefined;
}

export interface BlobDisksOptions extends DisksOptions {
  readonly ports: BlobPorts;
  /** Of the data directory's store. */
  readonly store: BlobStoreOptions;
  readonly operationsMax: number;
  /** Called when the blobs of a disk have appeared or disappeared. */
  readonly changed: () => void;
  readonly fail: (error: unknown) => void;
}

const TICK_MS = 1_000;
/** Linux gives a disk 30 seconds for a command. */
const STALL_TICKS = 30;
const RETRY_TICKS = 10;

export class BlobDisks {
  readonly blobs: SpreadBlobs;
  readonly #options: BlobDisksOptions;
  /** The data directory first. */
  readonly #disks: BlobDisk[] = [];
  readonly #mover: DiskMover;
  readonly #ticks: BackgroundTask;

  /**
   * Returns undefined if the node has no further directories. A disk that is missing or broken is no error. Fails with
   * CONFIG_INVALID, DATA_FOREIGN, DATA_LOCKED, DATA_NEWER, DATA_OLDER, and for the data directory with DATA_CORRUPT and
   * DISK_FAILED.
   */
  static async open(options: BlobDisksOptions): Promise<BlobDisks | undefined> {
    const { ports, directories } = options;
    const registry = await DiskRegistry.open(ports.disk);
    const removed = registry.paths.filter((path) => !directories.further.some((one) => one.path === path));
    const disks = directories.further.length === 0 ? undefined : new BlobDisks(options);
    try {
      if (disks !== undefined) await disks.#open(registry);
      for (const path of removed) ports.observer.observe({ type: "blob-disk-removed", level: "warn", path });
      await registry.forgetPaths(removed).catch((error: unknown) => {
        if (!hasCode(error, "DISK_FULL")) throw error;
      });
      return disks;
    } catch (error) {
      await disks?.blobs.close().catch(() => undefined); // the first error is more informative
      throw error;
    }
  }

  private constructor(options: BlobDisksOptions) {
    this.#options = options;
    const { ports, reserveBytes, tickMs = TICK_MS } = options;
    this.blobs = new SpreadBlobs({
      random: ports.random,
      disks: this.#disks,
      reserveBytes,
      close: () => this.#close(),
    });
    this.#mover = new DiskMover(ports, this.blobs, RETRY_TICKS * tickMs);
    const step = (): StepResult => {
      for (const disk of this.#disks) disk.tick();
      return "idle";
    };
    this.#ticks = new BackgroundTask(ports, { name: "blob-disk-checks", step, intervalMs: tickMs });
  }

  /** The data directory first. */
  get status(): readonly DiskStatus[] {
    return this.#disks.map((disk): DiskStatus => {
      const { path, store, failure: reason = "", freeBytes, fileSystem } = disk;
      const { blobs = 0, bytes = 0, liveBytes = 0 } = store?.stats ?? {};
      const first = this.#disks.find((other) => other.store !== undefined && other.fileSystem === fileSystem);
      const sharesWith = store === undefined || first === undefined || first === disk ? "" : first.path;
      const sizes = { blobs, blobBytes: liveBytes, garbageBytes: bytes - liveBytes, freeBytes };
      return { path, state: this.#stateOf(disk), reason, ...sizes, sharesWith };
    });
  }

  #stateOf({ store, failure, isDraining, freeBytes }: BlobDisk): DiskStatus["state"] {
    if (store === undefined) return failure === undefined ? "waiting" : "failed";
    if (isDraining) return store.stats.blobs === 0 ? "drained" : "draining";
    return freeBytes < 2 * this.#options.reserveBytes ? "full" : "ok";
  }

  async #open(registry: DiskRegistry): Promise<void> {
    const { ports, directories, owner, reserveBytes, operationsMax, fail } = this.#options;
    // open-files/reserved-for-data: the scrub opens every segment, so each store would keep its maximum open.
    const openFilesMax = Math.ceil(OPEN_FILES_MAX / (1 + directories.further.length));
    const storeOptions = { ...this.#options.store, openFilesMax };
    const store = await BlobStore.open(ports, storeOptions);
    const startsDraining = (): void => this.#mover.wake();
    const data = new DataDisk({ disk: ports.disk, directory: directories.data, store, startsDraining, fail });
    const threads = new Semaphore(Math.max(1, Math.floor(operationsMax / 2)));
    const systemCalls = new Semaphore(Math.max(1, Math.floor((operationsMax * 7) / 8)));
    const further: readonly FurtherDisk[] = directories.further.map(
      (directory, at) =>
        new FurtherDisk({
          ...{ ports, directory, registry, owner, reserveBytes, fail },
          guard: { operationsMax, threads, systemCalls, stallTicks: STALL_TICKS },
          store: { ...storeOptions, taskName: `blob-compaction-${at + 1}` },
          all: () => further,
          changed: (change) => {
            if (change !== "lost") this.#mover.wake();
            if (change !== "draining") this.#options.changed();
          },
        }),
    );
    this.#disks.push(data, ...further);
    // All are inspected before any is written to, so that a rejected configuration changes nothing.
    await allFinished(further.map((disk) => disk.inspect()));
    await allFinished([data.probe(), ...further.map((disk) => disk.open())]);
  }

  async #close(): Promise<void> {
    try {
      // Concurrently, because a move may wait for a deletion on a full disk, which only closing its store ends.
      await allFinished([this.#mover.close(), ...this.#disks.map((disk) => disk.close())]);
    } finally {
      this.#ticks.stop();
    }
  }
}
