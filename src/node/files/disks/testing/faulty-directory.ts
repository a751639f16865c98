/** A further disk for tests: a subdirectory of another disk, which fails as a test says. It outlives processes. */
import { Deferred } from "../../../../base/deferred.ts";
import { AlthingError } from "../../../../base/errors.ts";
import type { Disk, DiskFile } from "../../../../ports/disk.ts";
import type { BlobDirectory } from "../blob-disk.ts";
import { NEW_DISK_FILE } from "../disk-identity.ts";

/** `unmounted`: open files still work, and names lead to the empty mount point. */
export const diskFaults = ["error", "read-only", "stall", "unmounted"] as const;
export type DiskFault = (typeof diskFaults)[number];

export class FaultyDirectory {
  fault: DiskFault | undefined;
  /** The disk returns errors from that change on. `after`: this change still takes effect. */
  failAt: { changesLeft: number; readonly when: "before" | "after" } | undefined;
  /** Default: that of the underlying disk. */
  freeBytes: number | undefined;
  /** Open files and locks. */
  handles = 0;
  /** Operations that `stall` has stopped. */
  stalled = 0;
  /** The subdirectory. */
  root: string;
  #isNew = false;

  constructor(root: string) {
    this.root = root;
  }

  /** Mounts an empty disk that has the file `new-disk`. */
  replace(): void {
    this.root += "+";
    this.#isNew = true;
    this.fault = undefined;
    this.failAt = undefined;
  }

  at(path: string, base: Disk): BlobDirectory {
    const open: BlobDirectory["open"] = async () => {
      const { root } = this;
      for (const name of [root, `${root}-mount-point`]) await base.makeDirectory(name);
      if (this.#isNew) {
        await (await base.open(`${root}/${NEW_DISK_FILE}`, { create: true }))?.close();
        await base.syncDirectory(root);
      }
      await base.syncDirectory("");
      if (root === this.root) this.#isNew = false;
      return { disk: this.#disk(base, root), fileSystem: root };
    };
    return { path, open };
  }

  #disk(base: Disk, root: string): Disk {
    const full = (path: string): string => {
      const top = this.fault === "unmounted" ? `${root}-mount-point` : root;
      return path === "" ? top : `${top}/${path}`;
    };
    const run = <T>(work: () => Promise<T>): Promise<T> => this.#run(root, false, work);
    const change = <T>(work: () => Promise<T>): Promise<T> => this.#run(root, true, work);
    const changeName = <T>(path: string, work: () => Promise<T>): Promise<T> =>
      this.fault === "unmounted" && path.startsWith("blobs") ? Promise.reject(errorOf("ENOENT")) : change(work);
    const counted = (handle: { close(): Promise<void> }): (() => Promise<void>) => {
      this.handles++;
      return () => {
        this.handles--;
        return handle.close();
      };
    };
    const fileOf = (file: DiskFile): DiskFile => ({
      path: file.path,
      write: (...args) => change(() => file.write(...args)),
      read: (...args) => run(() => file.read(...args)),
      readNow: (...args) => file.readNow(...args),
      sync: () => change(() => file.sync()),
      truncate: (length) => change(() => file.truncate(length)),
      allocate: (length) => change(() => file.allocate(length)),
      length: () => run(() => file.length()),
      close: counted(file),
    });
    return {
      open: async (path, options) => {
        if (this.fault === "read-only") throw errorOf("EROFS");
        const open = (): Promise<DiskFile | undefined> => base.open(full(path), options);
        const file = await (options.create ? changeName(path, open) : run(open));
        return file && fileOf(file);
      },
      list: (directory) => run(() => base.list(full(directory))),
      makeDirectory: (directory) => change(() => base.makeDirectory(full(directory))),
      rename: (from, to) => changeName(from, () => base.rename(full(from), full(to))),
      remove: (path) => changeName(path, () => base.remove(full(path))),
      syncDirectory: (directory) => changeName(directory, () => base.syncDirectory(full(directory))),
      lock: async (path) => ({ close: counted(await run(() => base.lock(full(path)))) }),
      freeBytes: () => run(async () => this.freeBytes ?? (await base.freeBytes())),
    };
  }

  async #run<T>(root: string, isChange: boolean, work: () => Promise<T>): Promise<T> {
    if (root !== this.root || this.fault === "error") throw errorOf("EIO");
    if (this.fault === "stall") {
      this.stalled++;
      return await new Deferred<T>().promise;
    }
    if (isChange && this.fault === "read-only") throw errorOf("EROFS");
    const { failAt } = this;
    if (!isChange || failAt === undefined || --failAt.changesLeft > 0) return await work();
    this.fault = "error";
    this.failAt = undefined;
    if (failAt.when === "after") await work();
    throw errorOf("EIO");
  }
}

const errorOf = (errno: string): AlthingError =>
  new AlthingError("DISK_FAILED", `Cannot use the disk: it returned ${errno}`, { details: { errno } });
