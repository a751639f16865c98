/** Small files of a data directory that are read as a whole and replaced atomically. */
import { AlthingError, hasCode } from "../base/errors.ts";
import type { Disk } from "../ports/disk.ts";

/** Returns at most the first `bytesMax` bytes, or undefined if the file does not exist. */
export async function readSmallFile(disk: Disk, path: string, bytesMax: number): Promise<Uint8Array | undefined> {
  const file = await disk.open(path, { create: false });
  if (file === undefined) return undefined;
  try {
    const bytes = new Uint8Array(Math.min(await file.length(), bytesMax));
    return bytes.subarray(0, await file.read(bytes, 0));
  } finally {
    await file.close();
  }
}

/** Writes under another name, syncs, and renames. After a crash the file has its old content or the new one. */
export async function replaceFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const temporary = `${path}.new`;
  const file = await disk.open(temporary, { create: true });
  if (file === undefined) throw new AlthingError("DISK_FAILED", `Cannot create ${temporary}`);
  try {
    await file.truncate(0);
    await file.write([bytes], 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(temporary, path);
  await disk.syncDirectory(path.split("/").slice(0, -1).join("/"));
}

/** A full disk, or a lack of file descriptors, is no failure of the disk. */
export function isTransientDiskError(error: unknown): boolean {
  if (hasCode(error, "DISK_FULL")) return true;
  return hasCode(error, "DISK_FAILED") && ["EMFILE", "ENFILE"].includes(String(error.details["errno"]));
}
