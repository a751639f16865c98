/**
 * Reads sockets into one buffer. By default Node.js takes 64 KiB from the system for each read, makes a buffer of the right length from it, and passes that
 * through a stream: for a message of fifty bytes this costs more than finding a row. Its option `onread` avoids all that, but cannot be given for a socket
 * that a server accepts. So this module sets what that option sets. If a version of Node.js has other fields, the socket stays as it is.
 */
import type { Duplex } from "node:stream";

interface Internals {
  readonly _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null;
  [field: symbol]: unknown;
}

const READ_BYTES = 64 * 1024;
let shared: Buffer | undefined;

/** From now on `take` gets what would be the socket's `data` events. It has to copy the first `length` bytes at once. False: nothing has changed. */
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
