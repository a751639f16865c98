/**
 * Reads the body of an HTTP request with backpressure: the socket is read only while the caller requests more.
 *
 * s3-body/idle-timeout. An upload has no overall timeout, but it is aborted if the client sends nothing for `idleMs`
 *     while we wait.
 * s3-body/free-eagerly. A part is freed when the next one is requested. Left to the garbage collector, the parts of one
 *     upload caused several full-heap marks.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { freeChunk } from "../../base/exclusive-memory.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { ByteSource } from "./s3-request.ts";

/** The bytes that may be buffered when the reader is slower than the client. */
const QUEUE_BYTES_MAX = 256 * 1024;
/** A client chooses the size of its chunks, and each is an object. */
const QUEUE_PARTS_MAX = 256;

/** The rest of a rejected body is read for this long, or the client would lose the response with the connection. */
const LINGER_MS = 10_000;

export class HttpBody implements ByteSource {
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #idleMs: number;
  readonly #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** s3-body/free-eagerly */
  #lent: Uint8Array | undefined;
  #isOpen = false;
  #wake: (() => void) | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, idleMs: number) {
    this.#request = request;
    this.#response = response;
    this.#idleMs = idleMs;
  }

  /** Whether the client still waits for `100 Continue`, and has sent nothing yet. */
  get expectsContinue(): boolean {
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
      await this.#waitForData();
    }
    const part = this.#queue.shift();
    this.#queuedBytes -= part?.length ?? 0;
    this.#lent = part;
    return part;
  }

  #open(): void {
    if (this.expectsContinue) this.#response.writeContinue();
    this.#isOpen = true;
    const wake = (): void => this.#wake?.();
    this.#request
      .on("data", (part: Buffer) => {
        this.#queue.push(part);
        this.#queuedBytes += part.length;
        if (this.#queuedBytes >= QUEUE_BYTES_MAX || this.#queue.length >= QUEUE_PARTS_MAX) this.#request.pause();
        wake();
      })
      .on("end", wake)
      .on("error", wake)
      .on("close", wake);
  }

  /** Resolves on the next event of the request. s3-body/idle-timeout. */
  async #waitForData(): Promise<void> {
    const isTimedOut = await new Promise<boolean>((resolve) => {
      const timer = setTimeout(() => resolve(true), this.#idleMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve(false);
      };
    });
    this.#wake = undefined;
    if (isTimedOut) throw new S3Error("RequestTimeout");
  }
}

/**
 * Handles a response that is sent before the whole request body has arrived. `shouldClose`: nothing more will arrive,
 * or the next bytes could be either the body or the next request, because the client waits for `100 Continue`.
 */
export function discardBody(request: IncomingMessage, response: ServerResponse, shouldClose: boolean): void {
  if (shouldClose) {
    response.setHeader("connection", "close");
    return;
  }
  const timer = setTimeout(() => request.destroy(), LINGER_MS);
  request.once("close", () => clearTimeout(timer)).once("end", () => clearTimeout(timer));
  request.removeAllListeners("data").on("data", () => undefined);
  request.resume();
}
