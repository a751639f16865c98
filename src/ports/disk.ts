/**
 * The part of a file system that a node uses. Paths are relative to the node's data directory and have `/` between their
 * parts. Both implementations follow these rules, because real disks do:
 * - `write` reaches the page cache only; `sync` makes the file's data and length durable;
 * - a created, renamed or removed name is durable only after `syncDirectory` of its folder;
 * - a failed `sync` is final (DISK_FAILED): the caller stops the process, because a later success would prove nothing;
 * - if there is no space, a write fails with DISK_FULL, and what was written before can still be read.
 */
export interface DiskFile {
  readonly path: string;
  /**
   * Writes the buffers one after the other at `offset`. The file grows if needed. The data is in the page cache
   * afterwards. `isCold`: nobody will read it soon, so it may go past the page cache. It needs its `sync` all the same.
   * `isBackground`: the node's thread never waits for it, as it may for a small write.
   */
  write(buffers: readonly Uint8Array[], offset: number, options?: WriteOptions): Promise<void>;
  /**
   * Reads into `target` from `offset` on. Returns the number of bytes, which is smaller than `target` only at the end
   * of the file.
   */
  read(target: Uint8Array, offset: number): Promise<number>;
  /** Like `read`, but synchronous: for small parts that were used a moment ago and so are in the page cache. */
  readNow(target: Uint8Array, offset: number): number;
  /** fdatasync: makes the data durable, and what is needed to read it again. */
  sync(): Promise<void>;
  truncate(length: number): Promise<void>;
  /** Reserves space up to `length` and does not change the content. An implementation may do nothing. */
  allocate(length: number): Promise<void>;
  /** Gives back space that the file system has set aside behind the end of the file. Nobody may write meanwhile. Absent: it sets nothing aside. */
  trim?(): Promise<void>;
  length(): Promise<number>;
  close(): Promise<void>;
}

export interface DiskLock {
  close(): Promise<void>;
}

export interface Disk {
  /** Operations that the disk works on at the same time. Further ones wait, also a sync behind reads. Absent: enough for everything. */
  readonly operationsMax?: number;
  /** Opens a file for reading and writing. With `create` a missing file is made; otherwise the result is undefined. */
  open(path: string, options: { readonly create: boolean }): Promise<DiskFile | undefined>;
  /** The names in a folder, sorted. Empty if the folder is missing. */
  list(folder: string): Promise<readonly string[]>;
  makeFolder(folder: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  syncDirectory(folder: string): Promise<void>;
  /** Locks the folder for this process, until the lock is closed or the process ends. Fails with DATA_LOCKED. */
  lock(path: string): Promise<DiskLock>;
  freeBytes(): Promise<number>;
}

/** See `DiskFile.write`. */
export interface WriteOptions {
  readonly isCold?: boolean;
  readonly isBackground?: boolean;
}
