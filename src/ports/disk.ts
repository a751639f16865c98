/**
 * The file system operations that a node uses. Paths are relative to the node's data directory and use `/` as the
 * separator. Both implementations follow these rules, because real disks do:
 * - `write` reaches the page cache only; `sync` makes the file's data and length durable;
 * - a created, renamed or removed name is durable only after `syncDirectory` of its directory;
 * - a failed `sync` is fatal (DISK_FAILED): the caller stops the process, because a later success would prove nothing;
 * - if there is no free space, a write fails with DISK_FULL, and earlier data remains readable.
 */
export interface DiskFile {
  readonly path: string;
  /**
   * Writes the buffers consecutively at `offset`, extending the file if needed. The data is then in the page cache.
   * `isCold`: the data will not be read soon, so the write may bypass the page cache. It still needs a `sync`.
   * `isBackground`: the write never blocks the node's thread, as a small write may.
   */
  write(buffers: readonly Uint8Array[], offset: number, options?: WriteOptions): Promise<void>;
  /** Reads into `target` from `offset` on. Returns the byte count, which is short only at the end of the file. */
  read(target: Uint8Array, offset: number): Promise<number>;
  /** Like `read`, but synchronous: for small, recently used ranges, which are in the page cache. */
  readNow(target: Uint8Array, offset: number): number;
  /** fdatasync: makes the data durable, with the metadata needed to read it. */
  sync(): Promise<void>;
  /**
   * `write` and then `sync`, without promises. `done` is never called synchronously; its argument is undefined on
   * success. `mayBlock`: no other node waits for this thread, so a short sync may run on it.
   */
  writeAndSync?(
    buffers: readonly Uint8Array[],
    offset: number,
    mayBlock: boolean,
    done: (error: unknown) => void,
  ): void;
  truncate(length: number): Promise<void>;
  /** Reserves space up to `length` and does not change the content. An implementation may do nothing. */
  allocate(length: number): Promise<void>;
  /** Releases any space preallocated past the end of the file. No write may run concurrently. */
  trim?(): Promise<void>;
  length(): Promise<number>;
  close(): Promise<void>;
}

export interface DiskLock {
  /** Resolves with the reason if the lock no longer protects its directory. Absent: that is not detected. */
  readonly lost?: Promise<unknown>;
  close(): Promise<void>;
}

export interface Disk {
  /** The limit on concurrent operations. Further ones queue, even a sync behind reads. Absent: no limit. */
  readonly operationsMax?: number;
  /** Creates a pool of buffers of this size, from which cold writes need no copy. Absent: that would gain nothing. */
  writeBuffers?(bufferBytes: number): WriteBuffers;
  /** The files end with the process, so the log need not be written to them (`storage/wal/volatile-log.ts`). */
  readonly isVolatile?: boolean;
  /** Opens a file for reading and writing. Returns undefined if it is missing, unless `create` is set. */
  open(path: string, options: { readonly create: boolean }): Promise<DiskFile | undefined>;
  /** The names in a directory, sorted. Empty if the directory is missing. */
  list(directory: string): Promise<readonly string[]>;
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
  /** Locks the directory for this process, until the lock is closed or the process exits. Fails with DATA_LOCKED. */
  lock(path: string): Promise<DiskLock>;
  freeBytes(): Promise<number>;
  /** Identifies the data directory itself. Absent: copies cannot be detected. */
  origin?(): Promise<DirectoryOrigin>;
}

/** What a rename of a directory keeps, and a copy does not. Neither field contains a space. */
export interface DirectoryOrigin {
  readonly inode: string;
  /** Undefined if the file system does not record it. */
  readonly birthTime: string | undefined;
}

/** See `DiskFile.write`. */
export interface WriteOptions {
  readonly isCold?: boolean;
  readonly isBackground?: boolean;
}

export interface WriteBuffers {
  /** Returns a buffer that is not zeroed, and that begins at a sector. */
  take(): Uint8Array;
  /** Takes any view of a result of `take`, once. */
  release(bytes: Uint8Array): void;
}
