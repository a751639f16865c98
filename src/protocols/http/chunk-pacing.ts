/**
 * A client chooses the size of a body's chunks, and each one is a call into JavaScript: one read from a socket can have
 * 10,000. Node.js reads 32 times from each socket before it polls again.
 *
 * http/paced-chunks. After many small chunks, a request's socket is not read until its turn. One such request continues
 *     in each event-loop iteration, so together they delay others no more than a single read does.
 */
import type { IncomingMessage, ServerResponse } from "node:http";

/** A larger chunk costs less than copying its bytes. */
const SMALL_CHUNK_BYTES = 512;
const CHUNKS_PER_TURN = 1_000;

/** One queue for all servers of a thread, because they share its event loop. */
const waiting: (() => void)[] = [];

function continueNext(): void {
  const resume = waiting.shift();
  if (waiting.length > 0) setImmediate(continueNext);
  resume?.();
}

/** http/paced-chunks. Call it before the body is read. */
export function paceChunks(request: IncomingMessage, response: ServerResponse): void {
  const { socket } = request;
  const push = request.push.bind(request);
  let chunks = 0;
  // node:http resumes the socket whenever the handler reads the body, and for the next request.
  const keepPaused = (): void => void socket.pause();
  const resume = (): void => {
    chunks = 0;
    socket.off("resume", keepPaused);
    if (request.complete || request.readableLength < request.readableHighWaterMark) socket.resume();
  };
  request.push = (chunk: Uint8Array | null): boolean => {
    if (chunk !== null && chunk.length < SMALL_CHUNK_BYTES && ++chunks === CHUNKS_PER_TURN) {
      socket.on("resume", keepPaused).pause();
      if (waiting.push(resume) === 1) setImmediate(continueNext);
    }
    return push(chunk);
  };
  // Otherwise node:http discards an unread body without `push`.
  response.prependOnceListener("finish", () => {
    if (request.readableFlowing === null) request.resume().read(0);
  });
}
