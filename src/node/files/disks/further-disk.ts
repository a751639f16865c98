/**
 * The life cycle of one of a node's `blobDirs`: it is inspected, opened, probed at every tick, and given up when it
 * fails. While it is not in use, it is inspected again at every tick, so a disk can be mounted or replaced at run time.
 *
 * further-disk/contained-failure. A failure of the disk ends its store, and never the node.
 * further-disk/no-second-chance. A disk that has failed is not opened again by the same process. After a failed sync
 *     the page cache may show data that is not on the disk (`ports/disk.ts`).
 */
import { AlthingError } from "../../../base/errors.ts";
import type { Disk } from "../../../ports/disk.ts";
import { noopObserver } from "../../../ports/observer.ts";
import { type BlobPorts, BlobStore, type BlobStoreOptions } from "../../../storage/blobs/blob-store.ts";
import { FreeSpaceMonitor } from "../../../storage/wal/free-space-monitor.ts";
import { isTransientDiskError } from "../../small-files.ts";
import { type BlobDirectory, type BlobDisk, DRAIN_FILE } from "./blob-disk.ts";
import { DiskGuard, type DiskGuardOptions } from "./disk-guard.ts";
import {
  type Admission,
  admit,
  type DiskOwner,
  type DiskRegistry,
  NEW_DISK_FILE,
  readDiskIdentity,
  writeDiskIdentity,
} from "./disk-identity.ts";

export interface FurtherDiskOptions {
  readonly ports: BlobPorts;
  readonly directory: BlobDirectory;
  readonly registry: DiskRegistry;
  readonly owner: () => DiskOwner;
  readonly reserveBytes: number;
  readonly guard: Omit<DiskGuardOptions, "failed">;
  readonly store: Omit<BlobStoreOptions, "hasSpaceFor" | "failed">;
  /** The node's further disks, including this one. */
  readonly all: () => readonly FurtherDisk[];
  /** Called when the disk's blobs have appeared or disappeared, and when it starts to drain. */
  readonly changed: (change: "opened" | "lost" | "draining") => void;
  /** For bugs. */
  readonly fail: (error: unknown) => void;
}

/** One attempt to use the directory. */
interface Use {
  readonly guard: DiskGuard;
  found?: { readonly disk: Disk; readonly admission: Admission };
  /** Set from the first write on. */
  id?: string;
  space?: FreeSpaceMonitor;
  store?: BlobStore;
}

const ID_BYTES = 16;

export class FurtherDisk implements BlobDisk {
  readonly path: string;
  fileSystem: string | undefined;
  failure: string | undefined;
  isDraining = false;
  readonly #options: FurtherDiskOptions;
  /** further-disk/no-second-chance */
  readonly #failedIds = new Set<string>();
  #use: Use | undefined;
  /** The guard of the latest use, even if that has ended. */
  #guard: DiskGuard | undefined;
  /** The inspection or probe of a tick. */
  #work: Promise<void> | undefined;
  #ending: Promise<unknown> = Promise.resolve();
  #state: "starting" | "running" | "closed" = "starting";

  constructor(options: FurtherDiskOptions) {
    this.#options = options;
    this.path = options.directory.path;
  }

  get store(): BlobStore | undefined {
    return this.#use?.store;
  }

  get freeBytes(): number {
    const bytes = this.#use?.space?.freeBytes ?? 0;
    return Number.isFinite(bytes) ? bytes : 0;
  }

  get isSlow(): boolean {
    return this.#guard?.isSlow === true;
  }

  /** Changes nothing. At the start, fails as `admit` does and with CONFIG_INVALID, but not with DISK_FAILED. */
  async inspect(): Promise<void> {
    const { directory, registry, owner, all, guard: limits } = this.#options;
    const guard = new DiskGuard({ ...limits, failed: (error) => this.#end(use, error) });
    const use: Use = { guard };
    this.#use = use;
    this.#guard = guard;
    await this.#attempt(use, async () => {
      const opened = await guard.run(() => directory.open());
      const disk = guard.wrap(opened.disk);
      const admission = await admit(disk, { path: this.path, owner: owner(), registry });
      const twin = all().find((other) => admission.type !== "new" && other.#id === admission.id);
      if (twin !== undefined) {
        const why = `it is a copy or another name of ${twin.path}; nothing was changed; list only one of them`;
        throw new AlthingError("CONFIG_INVALID", `Cannot store blobs in ${this.path}: ${why}`);
      }
      this.fileSystem = opened.fileSystem;
      use.found = { disk, admission };
    });
  }

  /** Opens what `inspect` has found. At the start, fails with DATA_LOCKED, DATA_NEWER. */
  async open(): Promise<void> {
    const use = this.#use;
    if (use?.found !== undefined) {
      const { disk, admission } = use.found;
      const hasFailed = admission.type !== "new" && this.#failedIds.has(admission.id);
      if (admission.type === "undecided") this.failure = undefined;
      if (hasFailed || admission.type === "undecided") this.#release(use, closedError());
      else await this.#attempt(use, () => this.#openStore(use, disk, admission));
    }
    if (this.#state === "starting") this.#state = "running";
  }

  fail(store: BlobStore, error: AlthingError): void {
    if (this.#use?.store === store) this.#end(this.#use, error);
  }

  tick(): void {
    this.#guard?.tick();
    if (this.#state !== "running") return;
    this.#work ??= this.#check()
      .catch(this.#options.fail)
      .finally(() => {
        this.#work = undefined;
      });
  }

  /** The caller continues to call `tick`, so that a stalled disk cannot block this forever. */
  async close(): Promise<void> {
    this.#state = "closed";
    await this.#work;
    const use = this.#use;
    if (use !== undefined) {
      await this.#attempt(use, async () => await use.store?.close());
      this.#release(use, closedError());
    }
    await this.#ending;
  }

  get #id(): string | undefined {
    const admission = this.#use?.found?.admission;
    return admission?.type === "new" ? this.#use?.id : admission?.id;
  }

  async #check(): Promise<void> {
    const use = this.#use;
    if (use !== undefined) return await this.#attempt(use, () => this.#probe(use).catch(ignoreTransient));
    if (this.#guard?.isBusy === true) return; // disk-guard/bounded-threads
    await this.#ending;
    await this.inspect();
    await this.open();
  }

  async #openStore(use: Use, disk: Disk, admission: Admission): Promise<void> {
    const { ports, registry, owner, reserveBytes, changed } = this.#options;
    await disk.lock("lock");
    const expected = admission.type === "new" ? undefined : admission.id;
    if ((await readDiskIdentity(disk))?.disk !== expected)
      throw new AlthingError("DATA_LOCKED", `Cannot store blobs in ${this.path}: another process has changed it`);
    const id = expected ?? ports.random.bytes(ID_BYTES).toHex();
    use.id = id;
    if (expected === undefined) await writeDiskIdentity(disk, { ...owner(), disk: id });
    await registry.add(id, this.path); // before the first blob (disk-identity/own-blobs-only)
    await disk.remove(NEW_DISK_FILE);
    // Its events would describe the log's disk.
    const space = new FreeSpaceMonitor({ disk, clock: ports.clock, observer: noopObserver }, reserveBytes);
    use.space = space;
    await this.#probe(use);
    const store = await BlobStore.open(
      { ...ports, disk },
      {
        ...this.#options.store,
        hasSpaceFor: (bytes) => space.tryReserve(bytes),
        failed: (error) => this.#end(use, error),
      },
    );
    if (this.#use !== use) return await store.close();
    use.store = store;
    this.failure = undefined;
    ports.observer.observe({ type: "blob-disk-opened", level: "info", path: this.path, blobs: store.stats.blobs });
    changed("opened");
  }

  /** Finds failures of an idle disk too. Files are opened for writing, so it also finds a read-only file system. */
  async #probe({ found, id, space }: Use): Promise<void> {
    if (found === undefined || id === undefined) return;
    const { disk } = found;
    const identity = await readDiskIdentity(disk);
    if (identity?.disk !== id)
      throw new AlthingError("DISK_FAILED", "Cannot use the disk: its identity file has disappeared; is it mounted?");
    const owner = this.#options.owner();
    if (owner.clusterIdentity !== undefined && identity.clusterIdentity !== owner.clusterIdentity)
      await writeDiskIdentity(disk, { ...owner, disk: id }).catch(ignoreTransient);
    const wasDraining = this.isDraining;
    this.isDraining = (await disk.list("")).includes(DRAIN_FILE);
    if (this.isDraining && !wasDraining) this.#options.changed("draining");
    await space?.check();
  }

  /** further-disk/contained-failure. Only a wrong configuration prevents the start. */
  async #attempt(use: Use, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      if (this.#state === "starting" && error.code !== "DISK_FAILED" && error.code !== "DISK_FULL") throw error;
      this.#end(use, error);
    }
  }

  #end(use: Use, error: AlthingError): void {
    if (this.#use !== use) return;
    const { ports, changed } = this.#options;
    if (use.id !== undefined && error.code === "DISK_FAILED") this.#failedIds.add(use.id);
    this.#release(use, error);
    // Later inspections of a broken disk would only replace the cause by its consequences.
    const isConsequence = use.id === undefined && this.#failedIds.size > 0 && error.code === "DISK_FAILED";
    if (isConsequence || this.failure === error.message) return;
    this.failure = error.message;
    const blobs = use.store?.stats.blobs ?? 0;
    ports.observer.observe({ type: "blob-disk-failed", level: "warn", path: this.path, blobs, why: error.message });
    if (use.store !== undefined) changed("lost");
  }

  #release(use: Use, reason: AlthingError): void {
    if (this.#use !== use) return;
    this.#use = undefined;
    use.space?.close();
    this.#ending = Promise.allSettled([use.guard.end(reason), use.store?.close()]);
  }
}

const closedError = (): AlthingError => new AlthingError("CLOSED", "Cannot use the disk: it is closed");

function ignoreTransient(error: unknown): void {
  if (!isTransientDiskError(error)) throw error;
}
