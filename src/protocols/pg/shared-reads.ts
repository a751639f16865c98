/**
 * Reads sockets into one shared buffer. By default Node.js allocates 64 KiB for each read, creates a buffer of the
 * right length from it, and passes that through a stream: for a fifty-byte message this costs more than a row lookup.
 * The `onread` option avoids all that, but is not available for accepted sockets. So this module sets the same internal
 * fields. If a version of Node.js has different fields, the socket is left unchanged.
 */
import type { Duplex } from "node:stream";

interface Internals {
  readonly _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null;
  [field: symbol]: unknown;
}

const READ_BYTES = 64 * 1024;
let shared: Buffer | undefined;

/**
 * After this call `take` replaces the socket's `data` events. It must copy the first `length` bytes synchronously.
 * False: nothing has changed.
 */
export function readIntoShared(socket: Duplex, take: (bytes: Buffer, length: number) => void): boolean {
  const internals = socket as unknown as Internals; // each part is checked
  const fields = Object.getOwnPropertySymbols(socket);
  const buffer = fields.find(({ description }) => description === "kBuffer");
  const callback = fields.find(({ description }) => description === "kBufferCb");
  const handle = internals._handle;
  if (buffer === undefined || callback === undefined || handle?.useUserBuffer === undefined) return false;
  if (socket.destroyed || socket.readableLength > 0) return false; // new bytes would overtake those in the stream
  const bytes = (shared ??= Buffer.allocUnsafeSlow(READ_BYTES));
  internals[buffer] = bytes;
  internals[callback] = (length: number): void => take(bytes, length);
  handle.useUserBuffer(bytes);
  return true;
}
