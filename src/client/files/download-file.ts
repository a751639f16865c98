/**
 * Downloads a file from the cluster, a large one in concurrent ranges, and verifies the result against the ETag.
 *
 * download/atomic-rename. The file appears under its name only when it is complete and verified. Until then it is
 *     `.althing-….part` in the same directory. It is synced before it replaces a file, so a power failure leaves one
 *     of the two.
 * download/resumes. An interrupted download resumes. After its contents, the partial file has one byte per range, which
 *     is 1 if the range is complete. Its name depends on the ETag, so ranges of different versions are never mixed.
 * download/keeps-mode. A replaced file keeps its permission bits. They also limit others' access to the partial file.
 * download/own-partial-file. That name is predictable, and the directory may be shared, as `/tmp` is. So a download
 *     resumes only in a regular file of its user that has no other name, and otherwise creates a new one.
 */
import { createHash } from "node:crypto";
import type { Stats } from "node:fs";
import { constants, type FileHandle, lstat, mkdir, readlink, rename, rm, stat, unlink } from "node:fs/promises";
import path from "node:path";
import { AlthingError } from "../../base/errors.ts";
import type { FileInfo } from "../../fs/files/file-service.ts";
import { PART_BYTES } from "../../fs/files/upload.ts";
import { open } from "../../host/open-file.ts";
import { hasSameContents } from "./file-etag.ts";
import { forEachConcurrently } from "./for-each-concurrently.ts";
import type { CopyJob } from "./upload-file.ts";

const CONCURRENT_RANGES = 8;

/** Returns false if the local file was already up to date. Fails with `AlthingError` and file system errors. */
export async function downloadFile(job: CopyJob, file: FileInfo, local: string): Promise<boolean> {
  const { progress } = job;
  const { size, etag } = file;
  const replaced = await stat(local).catch(() => undefined); // the write reports the cause
  const isDirectory = replaced?.isDirectory() === true && (await lstat(local)).isDirectory();
  if (replaced !== undefined && (isDirectory || (await isSpecial(local, replaced)))) {
    // download/atomic-rename would replace it
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot write to ${local}: it is not a regular file; nothing was changed`,
      {
        details: { localPath: local, next: "redirect the output of `althing fs cat` to it" },
      },
    );
  }
  if (await isUpToDate(local, file)) {
    progress.skipped(size);
    progress.file();
    return false;
  }
  const directory = path.dirname(local);
  await mkdir(directory, { recursive: true });
  const id = createHash("md5")
    .update(JSON.stringify([file.path, etag, path.basename(local)]))
    .digest("hex")
    .slice(0, 16);
  const partial = path.join(directory, `.althing-${id}.part`);
  const mode = replaced?.isFile() === true ? replaced.mode & 0o777 : undefined; // download/keeps-mode
  const handle = await openPartial(partial, mode === undefined ? 0o666 : mode | 0o600);
  try {
    if (mode !== undefined) await setMode(handle, (await permissionsOf(handle)) & (mode | 0o600)); // if it is resumed
    await fetchRanges(job, file, handle);
    await handle.truncate(size);
    if ((await hasSameContents(handle, file)) === false) {
      await rm(partial, { force: true });
      const reason = `the downloaded data does not match the ETag ${etag}`;
      throw new AlthingError("DATA_CORRUPT", `Cannot fetch ${file.path}: ${reason}; ${local} was not changed`, {
        details: { localPath: local, next: "retry" },
      });
    }
    if (mode !== undefined) await setMode(handle, mode);
    if (replaced !== undefined) await handle.sync(); // download/atomic-rename
  } finally {
    await handle.close();
  }
  await rename(partial, local); // download/atomic-rename
  progress.file();
  return true;
}

const permissionsOf = async (handle: FileHandle): Promise<number> => (await handle.stat()).mode & 0o777;

/** Some file systems have fixed permissions, and reject any change. */
async function setMode(handle: FileHandle, mode: number): Promise<void> {
  if (mode !== (await permissionsOf(handle))) await handle.chmod(mode);
}

/** download/own-partial-file. In a sticky directory, the removal of another user's file fails. */
async function openPartial(partial: string, mode: number): Promise<FileHandle> {
  const found = await lstat(partial).catch(() => undefined); // `open` reports the cause
  if (found?.isFile() === true && found.nlink === 1 && found.uid === (process.getuid?.() ?? found.uid))
    return await open(partial, constants.O_RDWR | constants.O_NOFOLLOW);
  if (found !== undefined) await unlink(partial);
  return await open(partial, "wx+", mode);
}

/** download/resumes */
async function fetchRanges(
  { service, semaphore, progress, signal }: CopyJob,
  file: FileInfo,
  handle: FileHandle,
): Promise<void> {
  const { path: of, size, etag } = file;
  const rangeFlags = Buffer.alloc(Math.ceil(size / PART_BYTES));
  if ((await handle.stat()).size === size + rangeFlags.length)
    await handle.read(rangeFlags, 0, rangeFlags.length, size);
  else {
    await handle.truncate(0);
    await handle.truncate(size + rangeFlags.length);
  }
  const missing: number[] = [];
  for (const [range, flag] of rangeFlags.entries()) {
    if (flag === 1) progress.skipped(Math.min(PART_BYTES, size - range * PART_BYTES));
    else missing.push(range);
  }
  await forEachConcurrently(missing, CONCURRENT_RANGES, async (range) => {
    await semaphore.run(async () => {
      let at = range * PART_BYTES;
      const to = Math.min(at + PART_BYTES, size);
      const { bytes } = await service.open({ path: of, from: at, to, ifMatch: etag }, { signal });
      for await (const chunk of bytes) {
        // A disk that fills up causes a short write, and only the next one fails.
        for (let done = 0; done < chunk.length;)
          done += (await handle.write(chunk, done, chunk.length - done, at + done)).bytesWritten;
        at += chunk.length;
        progress.transferred(chunk.length);
      }
      await handle.write(Buffer.of(1), 0, 1, size + range);
    });
  });
}

async function isUpToDate(local: string, file: FileInfo): Promise<boolean> {
  let handle: FileHandle;
  try {
    handle = await open(local, "r");
  } catch {
    return false; // also if it is unreadable: the write then reports the cause
  }
  try {
    const found = await handle.stat();
    return found.isFile() && found.size === file.size && (await hasSameContents(handle, file)) === true;
  } finally {
    await handle.close();
  }
}

/** A pipe, a device, or a link to a file descriptor: `/dev/stdout` looks like a file if it is redirected to one. */
async function isSpecial(local: string, existing: Stats): Promise<boolean> {
  if (existing.isDirectory()) return false;
  return !existing.isFile() || /^(?:\/proc\/self\/|\/dev\/)?fd\/\d+$/.test(await readlink(local).catch(() => ""));
}
