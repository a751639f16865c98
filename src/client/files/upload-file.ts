/**
 * Uploads a local file to the cluster: a small one in one request, a large one in concurrent parts.
 * Source  the Amazon S3 guide, "Uploading and copying objects using multipart upload".
 *
 * upload/resumes. An interrupted upload resumes. Its parts are still in the cluster, and parts whose MD5 matches the
 *     local file are not sent again. The client stores no state.
 * upload/source-unchanged. A file that changes while it is read is not stored.
 */
import { createHash } from "node:crypto";
import { type FileHandle, open } from "node:fs/promises";
import { AlthingError } from "../../base/errors.ts";
import type { Semaphore } from "../../base/semaphore.ts";
import type { FileInfo, FileService, UploadedPart } from "../../fs/files/file-service.ts";
import { PART_BYTES, partBytesFor } from "../../fs/files/upload.ts";
import { contentTypeOf } from "./content-type.ts";
import { hasSameContents, md5Of } from "./file-etag.ts";
import { forEachConcurrently } from "./for-each-concurrently.ts";

export interface CopyProgress {
  transferred(bytes: number): void;
  /** Counts bytes that were already at the destination. */
  skipped(bytes: number): void;
  file(): void;
}

export interface CopyJob {
  readonly service: FileService;
  readonly semaphore: Semaphore;
  readonly progress: CopyProgress;
  readonly signal: AbortSignal;
}

export interface StoredFile {
  readonly path: string;
  readonly size: number;
  readonly etag: string;
  /** False if the destination already had the same contents. */
  readonly isNew: boolean;
}

const CONCURRENT_PARTS = 8;

/** `known` is the current file at `path`, if the caller has it. Fails with `AlthingError` and file system errors. */
export async function uploadFile(job: CopyJob, local: string, path: string, known?: FileInfo): Promise<StoredFile> {
  const { service, semaphore, progress, signal } = job;
  const handle = await open(local, "r");
  try {
    const before = await handle.stat();
    if (!before.isFile() || (before.size === 0 && (await hidesSize(handle)))) {
      // A pipe or a device has the size 0
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot store ${local}: it is not a regular file; nothing was changed`,
        {
          details: { localPath: local, next: "give - as the source, and send the data to standard input" },
        },
      );
    }
    const { size } = before;
    if (known?.size === size && (await hasSameContents(handle, known)) === true) {
      progress.skipped(size);
      progress.file();
      return { path, size, etag: known.etag, isNew: false };
    }
    const checkUnchanged = async (): Promise<void> => {
      const after = await handle.stat();
      if (after.size === size && after.mtimeMs === before.mtimeMs) return;
      const message = `Cannot store ${local}: it was modified during the upload; ${path} was not changed`;
      throw new AlthingError("CONFLICT", message, { details: { localPath: local, next: "retry" } });
    };
    const contentType = contentTypeOf(local);
    const attributes = contentType === undefined ? {} : { contentType };
    let etag: string;
    if (size <= PART_BYTES) {
      ({ etag } = await semaphore.run(async () => {
        const bytes = await readRange(handle, 0, size);
        await checkUnchanged();
        return await service.write({ type: "file", path, ...attributes }, bytes, md5(bytes), { signal });
      }));
      progress.transferred(size);
    } else {
      const { upload, parts } = await uploadParts(job, handle, path, size, attributes);
      await checkUnchanged();
      ({ etag } = await service.call("complete-upload", { path, upload, parts }, { signal }));
    }
    progress.file();
    return { path, size, etag, isNew: true };
  } finally {
    await handle.close();
  }
}

/** Whether a file of size 0 has contents, as those in `/proc` do. */
async function hidesSize(handle: FileHandle): Promise<boolean> {
  const { bytesRead } = await handle.read(new Uint8Array(1), 0, 1, 0);
  return bytesRead > 0 && (await handle.stat()).size === 0;
}

type PartRef = Pick<UploadedPart, "part" | "etag">;

async function uploadParts(
  { service, semaphore, progress, signal }: CopyJob,
  handle: FileHandle,
  path: string,
  size: number,
  attributes: { readonly contentType?: string },
): Promise<{ readonly upload: string; readonly parts: readonly PartRef[] }> {
  const partBytes = partBytesFor(size);
  const unfinished = await unfinishedUpload(service, handle, path, size, signal);
  const upload = unfinished?.upload ?? (await service.call("start-upload", { path, ...attributes }, { signal })).upload;
  const parts = new Map(unfinished?.parts.map(({ part, etag }) => [part, etag]));
  const missing: number[] = [];
  for (let part = 1; (part - 1) * partBytes < size; part++) {
    if (parts.has(part)) progress.skipped(Math.min(partBytes, size - (part - 1) * partBytes));
    else missing.push(part);
  }
  try {
    await forEachConcurrently(missing, CONCURRENT_PARTS, async (part) => {
      const from = (part - 1) * partBytes;
      await semaphore.run(async () => {
        const bytes = await readRange(handle, from, Math.min(from + partBytes, size));
        const { etag } = await service.write({ type: "part", path, upload, part }, bytes, md5(bytes), { signal });
        parts.set(part, etag);
        progress.transferred(bytes.length);
      });
    });
  } catch (error) {
    // There is nothing to resume
    if (parts.size === 0) await service.call("abort-upload", { path, upload }).catch(() => undefined);
    throw error;
  }
  return { upload, parts: [...parts].map(([part, etag]) => ({ part, etag })).sort((a, b) => a.part - b.part) };
}

/** upload/resumes. Finds an unfinished upload to the same path whose parts all match this file. */
async function unfinishedUpload(
  service: FileService,
  handle: FileHandle,
  path: string,
  size: number,
  signal: AbortSignal,
): Promise<{ readonly upload: string; readonly parts: readonly UploadedPart[] } | undefined> {
  const partBytes = partBytesFor(size);
  const { uploads } = await service.call("uploads", { path }, { signal });
  for (const { path: of, upload } of uploads) {
    if (of !== path) continue;
    const { parts, isResumable } = await service.call("parts", { path, upload }, { signal });
    if (!isResumable) continue; // the user who started it through S3 could read this file
    const isSame = async ({ part, size: bytes, etag }: UploadedPart): Promise<boolean> => {
      const from = (part - 1) * partBytes;
      const to = Math.min(from + partBytes, size);
      return to - from === bytes && (await md5Of(handle, from, to)).toString("hex") === etag;
    };
    let same = 0;
    for (const part of parts) if (await isSame(part)) same++;
    if (same > 0 && same === parts.length) return { upload, parts };
  }
  return undefined;
}

async function readRange(handle: FileHandle, from: number, to: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(to - from);
  for (let at = 0; at < bytes.length;) {
    const { bytesRead } = await handle.read(bytes, at, bytes.length - at, from + at);
    if (bytesRead === 0) return bytes.subarray(0, at); // the file was truncated, which upload/source-unchanged detects
    at += bytesRead;
  }
  return bytes;
}

const md5 = (bytes: Uint8Array): Uint8Array => createHash("md5").update(bytes).digest();
