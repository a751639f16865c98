/**
 * The body of an HTTP request, read part by part. While nobody asks for more, nothing is read from the socket, so the client has to wait too.
 *
 * T1. There is no limit on the time of a whole upload. But a client that sends nothing for `idleMs` while we wait for it is given up.
 * T2. A part is freed when the next one is asked for. Left to the garbage collector, the parts of one upload made it mark the whole heap several times.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { freeChunk } from "../../base/sole-memory.ts";
import { S3Error } from "../aws/s3-error.ts";
import type { ByteSource } from "./s3-request.ts";

/** What may wait in memory when the reader is slower than the client. */
const QUEUE_BYTES_MAX = 256 * 1024;

/** The rest of a refused body is read for so long, or the client would lose the answer with the connection. */
const LINGER_MS = 10_000;

export class HttpBody implements ByteSource {
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #idleMs: number;
  readonly #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** T2 */
  #lent: Uint8Array | undefined;
  #isOpen = false;
  #wake: (() => void) | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, idleMs: number) {
    this.#request = request;
    this.#response = response;
    this.#idleMs = idleMs;
  }

  /** Whether the client still waits for `100 Continue`, and has sent nothing yet. */
  get isAwaited(): boolean {
    return !this.#isOpen && this.#request.headers.expect !== undefined;
  }

  async next(): Promise<Uint8Array | undefined> {
    if (!this.#isOpen) this.#open();
    if (this.#lent !== undefined) freeChunk(this.#lent);
    this.#lent = undefined;
    const request = this.#request;
    while (this.#queue.length === 0) {
      if (request.complete && request.readableEnded) return undefined;
      if (request.destroyed) throw new S3Error("IncompleteBody");
      if (request.isPaused()) request.resume();
      await this.#arrival();
    }
    const part = this.#queue.shift();
    this.#queuedBytes -= part?.length ?? 0;
    this.#lent = part;
    return part;
  }

  #open(): void {
    if (this.isAwaited) this.#response.writeContinue();
    this.#isOpen = true;
    const wake = (): void => this.#wake?.();
    this.#request
      .on("data", (part: Buffer) => {
        this.#queue.push(part);
        this.#queuedBytes += part.length;
        if (this.#queuedBytes >= QUEUE_BYTES_MAX) this.#request.pause();
        wake();
      })
      .on("end", wake)
      .on("error", wake)
      .on("close", wake);
  }

  /** Resolves when something has happened. T1. */
  async #arrival(): Promise<void> {
    const isLate = await new Promise<boolean>((resolve) => {
      const timer = setTimeout(() => resolve(true), this.#idleMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve(false);
      };
    });
    this.#wake = undefined;
    if (isLate) throw new S3Error("RequestTimeout");
  }
}

/**
 * The request is answered before all of its body has come. `isOver`: nothing more will come, or nobody knows whether it will be the body or the
 * next request, because the client waits for `100 Continue`.
 */
export function leave(request: IncomingMessage, response: ServerResponse, isOver: boolean): void {
  if (isOver) {
    response.setHeader("connection", "close");
    return;
  }
  const timer = setTimeout(() => request.destroy(), LINGER_MS);
  request.once("close", () => clearTimeout(timer)).once("end", () => clearTimeout(timer));
  request.removeAllListeners("data").on("data", () => undefined);
  request.resume();
}
