/** Runs bcrypt in worker threads. One hash takes from milliseconds to days, and only ending its thread stops it. */
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { siblingModule } from "./sibling-module.ts";

const THREADS_MAX = 4;
const IDLE_MS = 5_000;

const idle = new Map<Worker, NodeJS.Timeout>();
/** Each entry admits a waiting call. */
const waiting = new Set<() => void>();
let running = 0;

export async function bcrypt(password: string, salt: string, signal: AbortSignal): Promise<string | undefined> {
  if (!(await admitted(signal))) return undefined;
  let worker: Worker | undefined;
  try {
    worker = takeWorker();
    worker.postMessage([password, salt]);
    const [hash] = (await once(worker, "message", { signal })) as [string]; // the thread's only message
    keep(worker);
    return hash;
  } catch (error) {
    void worker?.terminate();
    if (signal.aborted) return undefined;
    throw error;
  } finally {
    const [next] = waiting;
    if (next === undefined) running--;
    else next();
  }
}

/** False: the signal aborted first. */
function admitted(signal: AbortSignal): Promise<boolean> | boolean {
  if (signal.aborted) return false;
  if (running < THREADS_MAX) return ++running > 0;
  return new Promise((resolve) => {
    const end = (): void => {
      waiting.delete(end);
      signal.removeEventListener("abort", end);
      resolve(!signal.aborted);
    };
    waiting.add(end);
    signal.addEventListener("abort", end);
  });
}

function takeWorker(): Worker {
  for (const [worker, timer] of idle) {
    clearTimeout(timer);
    idle.delete(worker);
    worker.ref();
    return worker;
  }
  const resourceLimits = { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 };
  const worker = new Worker(siblingModule(import.meta.url, "bcrypt-thread"), { execArgv: [], resourceLimits });
  return worker.on("error", () => undefined); // its start may fail after the call was canceled
}

function keep(worker: Worker): void {
  worker.unref();
  const timer = setTimeout(() => {
    idle.delete(worker);
    void worker.terminate();
  }, IDLE_MS);
  idle.set(worker, timer.unref());
}
