/**
 * Closes the sockets of clients that have hung up, a few in each turn of the event loop.
 *
 * A close costs the system about 20 µs. When a host with 10,000 connections goes away, all their ends arrive in one turn.
 * Closed in that turn, they would hold up the calls of the others, and the heartbeats.
 */
import type { Socket } from "node:net";

export const CLOSES_PER_TURN = 64;

/** One line for all servers of a thread, because they share its event loop. */
const waiting: Socket[] = [];

/** For a socket that has nothing left to send. */
export function destroyInTurn(socket: Socket): void {
  if (waiting.push(socket) === 1) setImmediate(destroySome);
}

function destroySome(): void {
  const some = waiting.splice(0, CLOSES_PER_TURN);
  if (waiting.length > 0) setImmediate(destroySome);
  for (const socket of some) socket.destroy();
}
