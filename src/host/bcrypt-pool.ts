/** Runs bcrypt in worker threads. One hash takes from milliseconds to days, and only ending its thread stops it. */
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import type { Clock } from "../ports/clock.ts";
import { noopObserver } from "../ports/observer.ts";
import { type PooledThread, ThreadPool } from "../ports/thread-pool.ts";
import { siblingModule } from "./sibling-module.ts";

const THREADS_MAX = 4;

function start(): PooledThread & { readonly worker: Worker } {
  const resourceLimits = { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 };
  const worker = new Worker(siblingModule(import.meta.url, "bcrypt-thread"), { execArgv: [], resourceLimits });
  worker.on("error", () => undefined); // its start may fail after the call was canceled
  worker.unref();
  // A failed start fails the call that waits for the thread's message.
  return { worker, ready: Promise.resolve(), end: () => void worker.terminate() };
}

/** The pool is never closed, so its timers must not keep the process alive. */
const clock: Pick<Clock, "timer"> = {
  timer: (delayMs, callback) => {
    const timeout = setTimeout(callback, delayMs).unref();
    return { cancel: () => clearTimeout(timeout) };
  },
};
const pool = new ThreadPool({ name: "bcrypt", start, threadsMax: THREADS_MAX, clock, observer: noopObserver });

export async function bcrypt(password: string, salt: string, signal: AbortSignal): Promise<string | undefined> {
  const thread = await pool.acquire({ signal });
  if (thread === undefined) {
    if (signal.aborted) return undefined;
    throw new Error("Cannot compute the hash: no thread could be started");
  }
  const { worker } = thread;
  try {
    worker.ref();
    worker.postMessage([password, salt]);
    const [hash] = (await once(worker, "message", { signal })) as [string]; // the thread's only message
    worker.unref();
    pool.release(thread);
    return hash;
  } catch (error) {
    pool.discard(thread);
    if (signal.aborted) return undefined;
    throw error;
  }
}
