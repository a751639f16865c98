/**
 * A view of the node's disk for background tasks, which log an error and retry (task/errors-contained).
 *
 * node/failed-sync-stops. A failed sync stops the node, even if its caller only logs the error. Other errors do not:
 *     a full disk or an unreadable file delays only the task.
 */
import { type AlthingError, hasCode } from "../base/errors.ts";
import type { Disk, DiskFile } from "../ports/disk.ts";

/** `fail` stops the node. The caller of the sync gets the error too. */
export function stopOnFailedSync(disk: Disk, fail: (error: AlthingError) => void): Disk {
  const report = (error: unknown): never => {
    if (hasCode(error, "DISK_FAILED")) fail(error); // node/failed-sync-stops
    throw error;
  };
  const watched = (file: DiskFile): DiskFile => ({
    path: file.path,
    write: (buffers, offset, options) => file.write(buffers, offset, options),
    read: (target, offset) => file.read(target, offset),
    readNow: (target, offset) => file.readNow(target, offset),
    sync: () => file.sync().catch(report),
    truncate: (length) => file.truncate(length),
    allocate: (length) => file.allocate(length),
    length: () => file.length(),
    close: () => file.close(),
  });
  return {
    open: (path, options) => disk.open(path, options).then((file) => file && watched(file)),
    list: (directory) => disk.list(directory),
    makeDirectory: (directory) => disk.makeDirectory(directory),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (directory) => disk.syncDirectory(directory).catch(report),
    lock: (path) => disk.lock(path),
    freeBytes: () => disk.freeBytes(),
  };
}
