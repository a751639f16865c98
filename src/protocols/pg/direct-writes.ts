/**
 * Writes to a socket's descriptor. `socket.write` makes the same call of the system, but for each answer also a request object in C++, a callback and a
 * turn of `nextTick`. The descriptor is a private field of Node.js. Where there is none, as on Windows, nothing is written in this way.
 */
import { writeSync } from "node:fs";
import { Socket } from "node:net";

interface Internals {
  readonly _handle?: { readonly fd?: number } | null;
}

/** The function that it returns never waits and never fails. It tells how many of the bytes are sent; the rest has to go to `socket.write`. */
export function directWrites(socket: Socket): (bytes: Uint8Array) => number {
  if ("encrypted" in socket) return () => 0; // the descriptor is below TLS
  let sent = 0;
  const get = (): number => sent + Reflect.get(Socket.prototype, "bytesWritten", socket);
  Object.defineProperty(socket, "bytesWritten", { get });
  return (bytes) => {
    // Asked each time: after the end of a socket another one may have its number.
    const fd = (socket as unknown as Internals)._handle?.fd ?? -1;
    if (fd < 0 || !socket.writable || socket.writableLength > 0) return 0;
    try {
      const count = writeSync(fd, bytes, 0, bytes.length);
      sent += count;
      return count;
    } catch {
      return 0; // no room, or a broken connection: the stream knows what to do
    }
  };
}
