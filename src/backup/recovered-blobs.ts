/**
 * Copies the contents of files during a recovery, because the recovered metadata references them. The files are copied
 * and not linked, because a running node appends to the last segment. File systems with reflinks share the blocks.
 */
import { constants } from "node:fs";
import { copyFile, mkdir, open, readdir, stat } from "node:fs/promises";
import path from "node:path";
import { syncDirectory } from "../host/sync-directory.ts";
import { hasErrno } from "../host/system-error.ts";
import { BLOBS_DIRECTORY } from "../node/files/local-blobs.ts";

export async function blobBytesIn(node: string): Promise<number> {
  let bytes = 0;
  for (const name of await namesIn(node)) bytes += (await stat(path.join(node, BLOBS_DIRECTORY, name))).size;
  return bytes;
}

/** Resolves when the copy is durable. `onProgress` receives the completed fraction, from 0 to 1. */
export async function copyBlobs(
  from: string,
  to: string,
  { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: (share: number) => void },
): Promise<void> {
  const names = await namesIn(from);
  if (names.length === 0) return;
  await mkdir(path.join(to, BLOBS_DIRECTORY), { mode: 0o700 });
  for (const [i, name] of names.entries()) {
    signal.throwIfAborted();
    onProgress(i / names.length);
    const copy = path.join(to, BLOBS_DIRECTORY, name);
    await copyFile(path.join(from, BLOBS_DIRECTORY, name), copy, constants.COPYFILE_FICLONE);
    await using file = await open(copy, "r+");
    await file.sync();
  }
  await syncDirectory(path.join(to, BLOBS_DIRECTORY));
  await syncDirectory(to);
}

async function namesIn(node: string): Promise<readonly string[]> {
  try {
    return await readdir(path.join(node, BLOBS_DIRECTORY));
  } catch (error) {
    if (hasErrno(error) && error.code === "ENOENT") return []; // a node without files
    throw error;
  }
}
