/** The event loop's side of the writer threads, one per open environment. They are reused, because starts are slow. */
import { Worker } from "node:worker_threads";
import { assert } from "../../base/assert.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { type RetryCallOptions, retry } from "../../ports/retry.ts";
import { NodeClock } from "../node-clock.ts";
import { siblingModule } from "../sibling-module.ts";
import { threadEnvironment } from "./thread-environment.ts";
import { dataFileOf } from "./same-file.ts";
import { writeGate } from "./write-gate.ts";

/** Requests arrive one at a time: open, any number of others, close. Another open may follow. */
export type WriterRequest =
  | { readonly type: "open"; readonly directory: string; readonly file: string | undefined }
  | { readonly type: "verify" }
  | { readonly type: "write"; readonly batch: Uint8Array<ArrayBuffer> }
  | { readonly type: "close" };

export type WriterReply =
  | { readonly type: "done" }
  /** No environment was opened, damage was found, or nothing was written. */
  | {
      readonly type: "failed";
      readonly code: ErrorCode;
      readonly message: string;
      readonly details: Readonly<Record<string, unknown>>;
    };

type StartPolicy = Omit<RetryCallOptions, "retryIf">;

/** For starting the thread before a write. The delays add up to about 30 seconds. */
const START_POLICY: StartPolicy = { maxAttempts: 7, initialDelayMs: 100, maxDelayMs: 10_000, factor: 4 };
const ports = { clock: new NodeClock({ keepsAlive: true }) };

/**
 * Writes one environment. Its thread starts lazily: for a store that is at the first checkpoint, half a minute after
 * the node's startup. The thread would take a third of the startup's CPU time.
 *
 * At that time the machine may lack memory, or the process file descriptors, because all clients have just reconnected.
 * A failed write would stop the node (lmdb/stop-after-failure). So the first one waits until the thread can start. It
 * can wait, because the log has everything.
 */
export class LmdbWriter {
  readonly #directory: string;
  /** lmdb/same-file */
  readonly #file: string | undefined;
  readonly #startPolicy: StartPolicy;
  #thread: Promise<WriterThread> | undefined;

  constructor(directory: string, startPolicy: StartPolicy = START_POLICY) {
    this.#directory = directory;
    this.#file = dataFileOf(directory);
    this.#startPolicy = startPolicy;
    // V8 compiles typed-array code on the assumption that no buffer was ever transferred. The first write breaks it,
    // and hundreds of functions would be recompiled under load. At this point there are hardly any.
    const memory = new ArrayBuffer(1);
    structuredClone(memory, { transfer: [memory] });
  }

  /** Runs `verifyLmdb` on the thread. Rejects with DATA_CORRUPT. */
  async verify(): Promise<void> {
    await (await this.#started()).request({ type: "verify" }, []);
  }

  /** Takes over the batch's memory. After DISK_FULL, DISK_FAILED or DATA_CORRUPT, nothing was written. */
  async write(batch: Uint8Array<ArrayBuffer>): Promise<void> {
    await (await this.#startWithRetries()).request({ type: "write", batch }, [batch.buffer]);
  }

  /** Waits for a write in progress. */
  async close(): Promise<void> {
    const thread = await this.#thread?.catch(() => undefined); // the caller that started it gets the error
    if (thread === undefined) return;
    await thread.idle();
    if (thread.ended === undefined) await thread.request({ type: "close" }, []);
    releaseThread(thread);
  }

  #startWithRetries(): Promise<WriterThread> {
    const retryIf = (error: unknown): boolean =>
      error instanceof AlthingError && error.code !== "DATA_CORRUPT" && error.code !== "DISK_FULL";
    return retry(ports, { ...this.#startPolicy, retryIf }, () => this.#started());
  }

  /** If the thread cannot be started now, the next call retries. */
  #started(): Promise<WriterThread> {
    this.#thread ??= this.#start().catch((error: unknown) => {
      this.#thread = undefined;
      throw error;
    });
    return this.#thread;
  }

  async #start(): Promise<WriterThread> {
    const thread = acquireThread();
    try {
      await thread.request({ type: "open", directory: this.#directory, file: this.#file }, []);
    } catch (error) {
      releaseThread(thread);
      throw error;
    }
    return thread;
  }
}

const IDLE_THREADS_MAX = 2;
const idleThreads: WriterThread[] = [];

/** Prestarts a thread (about 60 ms) for the next engine that writes. After a failure, that engine retries. */
export function prepareWriterThread(): void {
  try {
    releaseThread(acquireThread());
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
  }
}

function acquireThread(): WriterThread {
  for (let thread = idleThreads.pop(); thread !== undefined; thread = idleThreads.pop()) {
    if (thread.ended === undefined) return thread;
  }
  try {
    return new WriterThread();
  } catch (error) {
    throw new AlthingError("DISK_FAILED", "Cannot write: the writer thread does not start", { cause: error });
  }
}

function releaseThread(thread: WriterThread): void {
  if (thread.ended !== undefined) return;
  if (idleThreads.length < IDLE_THREADS_MAX) idleThreads.push(thread);
  else thread.end();
}

class WriterThread {
  readonly #worker: Worker;
  #waiting: Deferred<void> | undefined;
  /** Why the thread has ended. */
  ended: AlthingError | undefined;

  constructor() {
    // it creates little garbage, so a larger nursery would only cost memory
    const resourceLimits = { maxYoungGenerationSizeMb: 2 };
    const options = { execArgv: [], env: threadEnvironment(), resourceLimits, workerData: writeGate() };
    this.#worker = new Worker(siblingModule(import.meta.url, "lmdb-writer-thread"), options);
    this.#worker.on("message", (reply: WriterReply) => this.#onReply(reply));
    this.#worker.on("error", (error) => this.#onExit(error));
    this.#worker.on("exit", () => this.#onExit(undefined));
    this.#worker.unref();
  }

  /** Keeps the process alive only until the response arrives. */
  async request(request: WriterRequest, memory: readonly ArrayBuffer[]): Promise<void> {
    if (this.ended !== undefined) throw this.ended;
    assert(this.#waiting === undefined, "a writer thread has one request at a time");
    const waiting = new Deferred<void>();
    this.#waiting = waiting;
    this.#worker.ref();
    this.#worker.postMessage(request, memory);
    try {
      await waiting.promise;
    } finally {
      this.#waiting = undefined;
      this.#worker.unref();
    }
  }

  /** Resolves when no request is in progress. */
  async idle(): Promise<void> {
    while (this.#waiting !== undefined) {
      await this.#waiting.promise.catch(() => undefined);
      await Promise.resolve(); // so that `request` has reset `#waiting`
    }
  }

  end(): void {
    void this.#worker.terminate();
  }

  #onReply(reply: WriterReply): void {
    const waiting = this.#waiting;
    assert(waiting !== undefined, "a response without a request", reply);
    if (reply.type === "done") waiting.resolve();
    else waiting.reject(new AlthingError(reply.code, reply.message, { details: reply.details }));
  }

  #onExit(cause: unknown): void {
    this.ended ??= new AlthingError("DISK_FAILED", "Cannot write: the writer thread has ended", { cause });
    this.#waiting?.reject(this.ended);
  }
}
