/** Starts SQL's query threads as Node.js worker threads (design/sql.md#budgets). */
import { Worker } from "node:worker_threads";
import { assert } from "../base/assert.ts";
import type { QueryThreadOptions, ThreadMessage } from "../sql/contract/query-threads.ts";
import { threadEnvironment } from "./lmdb/thread-environment.ts";
import { HeapSlots } from "./shared-heaps.ts";

/** Queries allocate many short-lived rows. */
const YOUNG_GENERATION_MB = 48;
/** V8's limit for one heap is above the shared one, at which a query fails without losing its thread. */
const HEAP_FACTOR = 1.5;

export const transferListOf = ({ buffers = [] }: ThreadMessage): ArrayBuffer[] =>
  buffers.map(({ buffer }) => buffer as ArrayBuffer); // never shared memory

/**
 * `heapBytesMax` is for all threads together (shared-heaps/one-limit). If the heap of a thread is full, Node.js ends
 * that thread and not the process.
 */
export function nodeQueryThreads(
  module: URL,
  { threadsMax, heapBytesMax }: { readonly threadsMax: number; readonly heapBytesMax: number },
): QueryThreadOptions["start"] {
  const slots = new HeapSlots(threadsMax, heapBytesMax);
  const heapMb = heapBytesMax / 2 ** 20;
  const resourceLimits = {
    maxOldGenerationSizeMb: Math.ceil(HEAP_FACTOR * heapMb),
    maxYoungGenerationSizeMb: Math.min(YOUNG_GENERATION_MB, Math.ceil(heapMb / 8)),
  };
  return (listener) => {
    const slot = slots.take();
    assert(slot !== undefined, "thread-pool/bounded: each thread has a slot");
    let worker: Worker;
    try {
      worker = new Worker(module, { execArgv: [], env: threadEnvironment(), resourceLimits, workerData: slot });
    } catch (error) {
      slots.release(slot);
      throw error;
    }
    let hasEnded = false;
    const exit = (cause: NodeJS.ErrnoException | undefined): void => {
      if (hasEnded) return;
      hasEnded = true;
      slots.release(slot);
      listener.exit(cause, cause?.code === "ERR_WORKER_OUT_OF_MEMORY");
    };
    worker.on("message", (message: ThreadMessage) => hasEnded || listener.message(message));
    worker.on("error", exit);
    worker.on("exit", () => exit(undefined));
    return {
      send: (message) => worker.postMessage(message, transferListOf(message)),
      setBusy: (isBusy) => (isBusy ? worker.ref() : worker.unref()),
      end: () => {
        if (!hasEnded) slots.release(slot);
        hasEnded = true;
        void worker.terminate();
      },
    };
  };
}
