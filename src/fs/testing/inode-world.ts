/** A bucket of an `ObjectWorld`, used through its inodes by path. */
import { sleep } from "../../ports/clock.ts";
import { IDLE_MS } from "../inodes/compactor.ts";
import { openInodeStore } from "../inodes/database-inode-store.ts";
import type { InodeStore } from "../inodes/inode-store.ts";
import type { ObjectStoreOptions, OpenObjectStore } from "../objects/database-object-store.ts";
import { InodePaths } from "./inode-paths.ts";
import { ObjectWorld } from "./object-world.ts";

export const CAPACITY = { bytes: 1e9, freeBytes: 1e8 };

export class InodeWorld extends ObjectWorld {
  readonly inodes: InodeStore;
  readonly paths: InodePaths;

  constructor(
    tuning: NonNullable<ObjectStoreOptions["tuning"]> = { blobBytes: 8, extentsMax: 3, joinMin: 3 },
    masterKeys?: ObjectStoreOptions["masterKeys"],
  ) {
    super({ tuning, masterKeys });
    this.inodes = this.inodesOf(this.store, tuning);
    this.paths = new InodePaths(this.inodes, "photos");
  }

  inodesOf({ parts }: OpenObjectStore, tuning: NonNullable<ObjectStoreOptions["tuning"]>): InodeStore {
    const capacity = (): Promise<typeof CAPACITY> => Promise.resolve(CAPACITY);
    return openInodeStore({ parts, clock: parts.clock, observer: this.observer, capacity, tuning });
  }

  /** Waits for compaction and garbage collection. */
  async quiet(): Promise<void> {
    await sleep(this.store.parts.clock, 3 * IDLE_MS);
  }

  async objectText(key: string): Promise<string> {
    return this.textOf(await this.store.get(this.nameOf(key)));
  }
}

/** Runs a test in a new world with the bucket `photos`. */
export async function inWorld(
  test: (world: InodeWorld, paths: InodePaths) => Promise<void>,
  tuning?: ObjectStoreOptions["tuning"],
): Promise<void> {
  const world = new InodeWorld(tuning);
  await world.bucket();
  await world.until(test(world, world.paths), 3_600_000);
}
