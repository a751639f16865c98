/**
 * A client chooses the size of a body's chunks, and each one costs time: one read from a socket can have 10,000.
 * Node.js reads 32 times from each socket before it polls again. It joins the chunks of a read, so they are counted by
 * the bytes of their framing.
 *
 * http/paced-chunks. After many small chunks, a request's socket is not read until its turn. One such request continues
 *     in each event-loop iteration, so together they delay others no more than a single read does.
 */
import type { IncomingMessage, ServerResponse } from "node:http";

/** That of 1,000 small chunks. */
const FRAMING_BYTES_PER_TURN = 5_000;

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
  let [framingBytes, bytesRead] = [0, socket.bytesRead];
  // node:http resumes the socket whenever the handler reads the body, and for the next request.
  const keepPaused = (): void => void socket.pause();
  const resume = (): void => {
    framingBytes = 0;
    socket.off("resume", keepPaused);
    if (request.complete || request.readableLength < request.readableHighWaterMark) socket.resume();
  };
  request.push = (chunk: Uint8Array | null): boolean => {
    const isWaiting = framingBytes >= FRAMING_BYTES_PER_TURN;
    framingBytes += Math.max(0, socket.bytesRead - bytesRead - (chunk?.length ?? 0));
    bytesRead = socket.bytesRead;
    if (!isWaiting && framingBytes >= FRAMING_BYTES_PER_TURN) {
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
