/** Closing a socket so that the last bytes reach the peer, with a timeout for a peer that does not read them. */
import type { Socket } from "node:net";

/** For a peer that broke the protocol or has closed its side. */
export const ERROR_LINGER_MS = 1_000;
/** For a normal close: a slow reader may still be receiving responses. */
export const CLOSE_LINGER_MS = 10_000;

/**
 * For a socket whose sending side was ended. Keeps reading, because unread data would make the OS send a reset, and the
 * last bytes could be lost. Destroys the socket after `lingerMs`.
 */
export function lingerThenDestroy(socket: Socket, lingerMs: number): void {
  if (socket.destroyed) return;
  const timer = setTimeout(() => socket.destroy(), lingerMs).unref();
  socket.once("close", () => clearTimeout(timer));
  socket.resume();
}
