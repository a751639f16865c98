/**
 * Tells the servers of clients that have hung up, a few in each turn of the event loop.
 *
 * When a host with 10,000 connections goes away, all their ends arrive in one turn. Handled in that turn, they would hold up the
 * calls of the others, and the heartbeats. `npm run bench connections` measures it.
 */
import type { Socket } from "node:net";
import { Readable } from "node:stream";

export const ENDS_PER_TURN = 32;

/** One line for all servers of a thread, because they share its event loop. */
const waiting: Socket[] = [];
let endedInTurn = 0;

/**
 * From now on the socket's `end` event may come some turns late. It is held back where it enters the stream, so that this holds for
 * every server that gets the socket, also for `node:http`.
 */
export function paceEnd(socket: Socket): void {
  socket.push = pushInTurn;
}

function pushInTurn(this: Socket, chunk: unknown, encoding?: BufferEncoding): boolean {
  if (chunk !== null) return push(this, chunk, encoding);
  if (endedInTurn < ENDS_PER_TURN) end(this);
  else waiting.push(this);
  return false;
}

function push(socket: Socket, chunk: unknown, encoding?: BufferEncoding): boolean {
  return Readable.prototype.push.call(socket, chunk, encoding);
}

function end(socket: Socket): void {
  if (endedInTurn++ === 0) setImmediate(nextTurn);
  if (socket.destroyed) return;
  push(socket, null);
  socket.read(0); // a stream that nobody reads would not notice its end
}

function nextTurn(): void {
  endedInTurn = 0;
  for (const socket of waiting.splice(0, ENDS_PER_TURN)) end(socket);
}
