/**
 * Computes the ETag that a local file would have in the cluster, to compare the two.
 * Source  the Amazon S3 guide, "Checking object integrity": the MD5 of the content, or for a multipart upload the MD5
 *         of the parts' MD5s and their count.
 */
import { createHash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import type { FileInfo } from "../../fs/files/file-service.ts";

const READ_BYTES = 1024 * 1024;

/** Returns undefined if the ETag is not derived from the contents, as after `append`. */
export async function hasSameContents(
  handle: FileHandle,
  { etag, size, partSizes }: Pick<FileInfo, "etag" | "size" | "partSizes">,
): Promise<boolean | undefined> {
  if (/^[0-9a-f]{32}$/.test(etag)) return (await md5Of(handle, 0, size)).toString("hex") === etag;
  if (partSizes === undefined || !etag.endsWith(`-${partSizes.length}`)) return undefined;
  const all = createHash("md5");
  let from = 0;
  for (const bytes of partSizes) {
    all.update(await md5Of(handle, from, from + bytes));
    from += bytes;
  }
  return from === size && `${all.digest("hex")}-${partSizes.length}` === etag;
}

/** Returns the MD5 of the bytes from `from` to `to`, or to the end of the file if it is shorter. */
export async function md5Of(handle: FileHandle, from: number, to: number): Promise<Buffer> {
  const hash = createHash("md5");
  const buffer = Buffer.allocUnsafe(Math.max(1, Math.min(READ_BYTES, to - from)));
  for (let at = from; at < to;) {
    const { bytesRead } = await handle.read(buffer, 0, Math.min(buffer.length, to - at), at);
    if (bytesRead === 0) break;
    hash.update(buffer.subarray(0, bytesRead));
    at += bytesRead;
  }
  return hash.digest();
}
