/**
 * Computes the digests of a body while it is stored: its MD5, which is the ETag, and those that the client has
 * declared. For a large body they take as much CPU time as everything else, so a worker thread computes them while the
 * node's thread continues with I/O.
 *
 * s3-digest/all-parts-in-order. A digest covers all parts in order, whichever thread computes it.
 * s3-digest/bounded-memory. At most `BUFFERS` buffers of a body are queued for the thread. Beyond that, backpressure
 *     pauses the body and its client. All bodies together use at most `MEMORY_BYTES_MAX`, however many and however slow
 *     they are (see `fs/contents/body-memory.ts`).
 * s3-digest/thread-restart. If the thread exits, the bodies in progress fail, and the next body gets a new thread.
 * s3-digest/signed-chunks. The thread verifies the signatures of a large body in signed chunks, because they cover a
 *     digest of each chunk. Such a body gets digests only if all its signatures are valid.
 */
import { Worker } from "node:worker_threads";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { BodyBuffers, PagedBody } from "../../fs/contents/body-buffers.ts";
import { BodyMemory } from "../../fs/contents/body-memory.ts";
import { siblingModule } from "../../host/sibling-module.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { type BodyAlgorithm, startDigest } from "./checksums.ts";
import type { DigestReply, DigestRequest, SignedChunks } from "./digest-thread.ts";

export interface BodyDigests {
  /** Adds the next part, which may be modified afterwards. Undefined: the next one may follow immediately. */
  update(part: Uint8Array): Promise<void> | undefined;
  /** Call once, at the end. In the order of the algorithms. Fails with CLOSED, and as `ChunkedBody` does. */
  digest(): Promise<readonly Uint8Array[]>;
  /** Cancels the computation. No effect after the digests have arrived. */
  abandon(): void;
}

/** Bodies of at least this size are hashed in the thread. */
const LARGE_BYTES: number = 1024 * 1024;
/** Each buffer costs a message to the thread and a reply. */
const BUFFER_BYTES: number = 512 * 1024;
/** s3-digest/bounded-memory */
const BUFFERS = 3;
const MEMORY_BYTES_MAX: number = 16 * 1024 * 1024;
/** An idle thread exits after this time. */
const IDLE_MS = 30_000;

/** `byteCount`: the length that the client has declared, or else the maximum that it may send. */
export const isForThread = (byteCount: number): boolean => byteCount >= LARGE_BYTES;

/** s3-digest/signed-chunks. `update` takes the raw chunked body, and the digests cover the content in it. */
export function startSignedChunks(algorithms: readonly BodyAlgorithm[], chunks: SignedChunks): BodyDigests {
  return DigestThread.begin(algorithms, chunks);
}

/** `byteCount`: as for `isForThread`. */
export function startDigests(kernels: Kernels, algorithms: readonly BodyAlgorithm[], byteCount: number): BodyDigests {
  if (isForThread(byteCount)) return DigestThread.begin(algorithms);
  const digests = algorithms.map((algorithm) => startDigest(kernels, algorithm));
  return {
    update: (part) => {
      for (const digest of digests) digest.update(part);
      return undefined;
    },
    digest: () => Promise.resolve(digests.map((digest) => digest.digest())),
    abandon: () => undefined,
  };
}

const shared = new BodyBuffers(BUFFER_BYTES, (bytes) => new Uint8Array(new SharedArrayBuffer(bytes)));
const memory = new BodyMemory(shared, MEMORY_BYTES_MAX);
/** Into shared memory, `set` and `copy` write byte by byte unless aligned: four times as slow as `fill`. */
const copy = (bytes: Uint8Array, page: Uint8Array, at: number): void =>
  void Buffer.from(page.buffer, page.byteOffset + at, bytes.length).fill(bytes);

class DigestThread {
  static #current: DigestThread | undefined;

  static begin(algorithms: readonly BodyAlgorithm[], chunks?: SignedChunks): BodyDigests {
    DigestThread.#current ??= new DigestThread();
    return DigestThread.#current.#begin(algorithms, chunks);
  }

  readonly #worker: Worker;
  readonly #bodies = new Map<number, ThreadDigests>();
  #count = 0;
  #idle: NodeJS.Timeout | undefined;

  private constructor() {
    const resourceLimits = { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 };
    this.#worker = new Worker(siblingModule(import.meta.url, "digest-thread"), { execArgv: [], resourceLimits });
    this.#worker.on("message", (reply: DigestReply) => this.#bodies.get(reply.body)?.receive(reply));
    this.#worker.on("error", (error) => this.#onExit(error));
    this.#worker.on("exit", () => this.#onExit(undefined));
  }

  #begin(algorithms: readonly BodyAlgorithm[], chunks: SignedChunks | undefined): BodyDigests {
    clearTimeout(this.#idle);
    this.#worker.ref();
    const body = this.#count++;
    const digests = new ThreadDigests(body, {
      post: (request) => this.#worker.postMessage(request),
      ended: () => this.#ended(body),
    });
    this.#bodies.set(body, digests);
    this.#worker.postMessage({ type: "begin", body, algorithms, chunks } satisfies DigestRequest);
    return digests;
  }

  #ended(body: number): void {
    this.#bodies.delete(body);
    if (this.#bodies.size > 0) return;
    this.#worker.unref(); // the process of an embedded node must be able to exit after close()
    this.#idle = setTimeout(() => {
      if (DigestThread.#current === this) DigestThread.#current = undefined;
      void this.#worker.terminate();
    }, IDLE_MS).unref();
  }

  /** s3-digest/thread-restart */
  #onExit(cause: unknown): void {
    if (DigestThread.#current === this) DigestThread.#current = undefined;
    const reason = "the thread that computes its digests has ended; no file was changed, send it again";
    for (const body of this.#bodies.values())
      body.fail(new AlthingError("CLOSED", `Cannot store the body: ${reason}`, { cause }));
    this.#bodies.clear();
  }
}

interface ThreadPort {
  readonly post: (request: DigestRequest) => void;
  /** No further message about this body will follow. */
  readonly ended: () => void;
}

class ThreadDigests implements BodyDigests {
  readonly #body: number;
  readonly #port: ThreadPort;
  /** Each buffer has one page. The thread holds the sent ones, oldest first. */
  #filling: PagedBody | undefined;
  #sent: PagedBody[] = [];
  /** The pending allocation of the next page, if no memory was available immediately. */
  #pendingPage: Promise<Uint8Array> | undefined;
  /** Resolves when the thread has consumed a buffer. */
  #free: Deferred<void> | undefined;
  readonly #result = new Deferred<readonly Uint8Array[]>();
  #hasDigests = false;
  #failure: AlthingError | S3Error | undefined;

  constructor(body: number, port: ThreadPort) {
    this.#body = body;
    this.#port = port;
  }

  update(part: Uint8Array): Promise<void> | undefined {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    const copied = this.#append(part);
    return copied === part.length ? undefined : this.#appendLater(part.subarray(copied));
  }

  digest(): Promise<readonly Uint8Array[]> {
    this.#send();
    if (this.#failure === undefined) this.#port.post({ type: "digest", body: this.#body });
    return this.#result.promise;
  }

  abandon(): void {
    if (this.#failure !== undefined || this.#hasDigests) return;
    this.#port.post({ type: "abandon", body: this.#body });
    this.fail(new AlthingError("CLOSED", "Cannot compute a digest: the upload was aborted"));
    this.#port.ended();
  }

  receive(reply: DigestReply): void {
    if (reply.type !== "used") {
      this.#hasDigests = reply.type === "digests";
      if (reply.type === "digests") this.#result.resolve(reply.digests);
      else this.fail(new S3Error(reply.code, reply.message));
      this.#port.ended();
      return;
    }
    const used = this.#sent.shift();
    if (used !== undefined) memory.free(used);
    this.#free?.resolve();
    this.#free = undefined;
  }

  /** The thread may still read the buffers, but its digests are discarded. */
  fail(error: AlthingError | S3Error): void {
    this.#failure = error;
    for (const buffer of this.#sent) memory.free(buffer);
    if (this.#filling !== undefined) memory.free(this.#filling);
    this.#sent = [];
    this.#filling = undefined;
    this.#free?.reject(error);
    this.#result.reject(error);
  }

  /** Copies what fits into free buffers. Returns the number of bytes copied. */
  #append(part: Uint8Array): number {
    let at = 0;
    while (at < part.length && this.#hasBuffer()) {
      const buffer = this.#filling;
      if (buffer === undefined) break;
      at += buffer.append(part.subarray(at));
      if (buffer.hasSpace) memory.hasGrown(buffer, () => this.#send());
      else this.#send();
    }
    return at;
  }

  async #appendLater(part: Uint8Array): Promise<void> {
    for (let left = part; left.length > 0; left = left.subarray(this.#append(left))) {
      if (this.#pendingPage === undefined) {
        this.#free = new Deferred();
        await this.#free.promise;
        continue;
      }
      const page = await this.#pendingPage;
      this.#pendingPage = undefined;
      if (this.#failure !== undefined) memory.release(page);
      if (this.#failure !== undefined) throw this.#failure;
      this.#begin(page);
    }
  }

  /** False: the caller has to wait, for memory or for the thread (s3-digest/bounded-memory). */
  #hasBuffer(): boolean {
    if (this.#filling !== undefined) return true;
    if (this.#sent.length >= BUFFERS) return false;
    const page = memory.take();
    if (page instanceof Uint8Array) this.#begin(page);
    else this.#pendingPage = page;
    return page instanceof Uint8Array;
  }

  #begin(page: Uint8Array): void {
    this.#filling = new PagedBody({ copy });
    this.#filling.extend(page);
  }

  /** Also sends a partial buffer, at the end or when other bodies need memory. */
  #send(): void {
    const buffer = this.#filling;
    const [bytes] = buffer?.parts() ?? [];
    if (buffer === undefined || bytes === undefined || this.#failure !== undefined) return;
    this.#filling = undefined;
    this.#sent.push(buffer);
    memory.isStoring(buffer);
    this.#port.post({ type: "bytes", body: this.#body, bytes });
  }
}
