/**
 * Copies the contents of files during a recovery, because the recovered metadata references them. The files are copied
 * and not linked, because a running node appends to the last segment. File systems with reflinks share the blocks.
 * Further disks are not copied: the new data directory gets their list, and takes them over when it is started with
 * them.
 */
import { constants } from "node:fs";
import { copyFile, mkdir, readdir, stat } from "node:fs/promises";
import path from "node:path";
import { openNodeDisk } from "../host/node-disk.ts";
import { open } from "../host/open-file.ts";
import { syncDirectory } from "../host/sync-directory.ts";
import { hasErrno } from "../host/system-error.ts";
import { DiskRegistry, REGISTRY_FILE } from "../node/files/disks/disk-identity.ts";
import { BLOBS_DIRECTORY } from "../storage/blobs/blob-files.ts";

export async function blobBytesIn(node: string): Promise<number> {
  let bytes = 0;
  for (const name of await namesIn(node)) bytes += (await stat(path.join(node, BLOBS_DIRECTORY, name))).size;
  return bytes;
}

/** The `blobDirs` with which the node last ran. */
export async function blobDirsOf(node: string): Promise<readonly string[]> {
  return (await DiskRegistry.open(await openNodeDisk(node))).paths;
}

/** Resolves when the copy is durable. `onProgress` receives the completed fraction, from 0 to 1. */
export async function copyBlobs(
  from: string,
  to: string,
  { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: (share: number) => void },
): Promise<void> {
  if ((await readdir(from)).includes(REGISTRY_FILE)) {
    await copySynced(path.join(from, REGISTRY_FILE), path.join(to, REGISTRY_FILE));
    await syncDirectory(to);
  }
  const names = await namesIn(from);
  if (names.length === 0) return;
  await mkdir(path.join(to, BLOBS_DIRECTORY), { mode: 0o700 });
  for (const [i, name] of names.entries()) {
    signal.throwIfAborted();
    onProgress(i / names.length);
    await copySynced(path.join(from, BLOBS_DIRECTORY, name), path.join(to, BLOBS_DIRECTORY, name));
  }
  await syncDirectory(path.join(to, BLOBS_DIRECTORY));
  await syncDirectory(to);
}

export async function copySynced(from: string, to: string): Promise<void> {
  await copyFile(from, to, constants.COPYFILE_FICLONE);
  await using file = await open(to, "r+");
  await file.sync();
}

async function namesIn(node: string): Promise<readonly string[]> {
  try {
    return await readdir(path.join(node, BLOBS_DIRECTORY));
  } catch (error) {
    if (hasErrno(error) && error.code === "ENOENT") return []; // a node without files
    throw error;
  }
}
