/**
 * The paths and the framing of `InodeService` over HTTP, shared by the node and the client.
 *
 * The body of a write is the length of its JSON request (4 bytes, big-endian), that request, and the bytes. A header
 * could not hold a thousand ranges.
 */
import { AlthingError } from "../base/errors.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import type { InodeWrite } from "../fs/inodes/inode-service.ts";

export const INODES_PATH: string = `${API_PREFIX}inodes/`;
export const READ_PATH: string = `${INODES_PATH}read`;
export const WRITE_PATH: string = `${INODES_PATH}write`;

/** In the response to a read: the file's path and attributes, as JSON in base64. */
export const FOUND_HEADER = "x-althing-inode";

/** The limit for the JSON of a read or a write. */
export const REQUEST_BYTES_MAX: number = 128 * 1024;

const LENGTH_BYTES = 4;

/** What precedes the bytes in the body of a write. */
export function writePrefix(request: InodeWrite): Uint8Array {
  const json = Buffer.from(JSON.stringify(request));
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(json.length);
  return Buffer.concat([length, json]);
}

/** Fails with REQUEST_INVALID. */
export function unframeWrite(body: Uint8Array): { readonly json: Uint8Array; readonly bytes: Uint8Array } {
  const length = body.length < LENGTH_BYTES ? 0 : new DataView(body.buffer, body.byteOffset).getUint32(0);
  const end = LENGTH_BYTES + length;
  if (length > REQUEST_BYTES_MAX || end > body.length) {
    const why = `its body must begin with the length of its JSON, at most ${REQUEST_BYTES_MAX}, in 4 bytes`;
    throw new AlthingError("REQUEST_INVALID", `Cannot read the request: ${why}`);
  }
  // Not a Buffer, whose `slice` does not copy.
  const bytes = new Uint8Array(body.buffer, body.byteOffset + end, body.length - end);
  return { json: body.subarray(LENGTH_BYTES, end), bytes };
}
