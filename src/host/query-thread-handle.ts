/** Starts SQL's query threads as Node.js worker threads (ADR 97). */
import { Worker } from "node:worker_threads";
import type { QueryThreadOptions, ThreadMessage } from "../sql/contract/query-threads.ts";
import { threadEnvironment } from "./lmdb/thread-environment.ts";

/** Queries allocate many short-lived rows. */
const YOUNG_GENERATION_MB = 48;

export const transferListOf = ({ buffers = [] }: ThreadMessage): ArrayBuffer[] =>
  buffers.map(({ buffer }) => buffer as ArrayBuffer); // never shared memory

/** If the heap of a thread is full, Node.js ends that thread and not the process. */
export function nodeQueryThreads(module: URL, heapMbMax: number): QueryThreadOptions["start"] {
  return (listener) => {
    const resourceLimits = { maxOldGenerationSizeMb: heapMbMax, maxYoungGenerationSizeMb: YOUNG_GENERATION_MB };
    const worker = new Worker(module, { execArgv: [], env: threadEnvironment(), resourceLimits });
    let hasEnded = false;
    const exit = (cause: NodeJS.ErrnoException | undefined): void => {
      if (hasEnded) return;
      hasEnded = true;
      listener.exit(cause, cause?.code === "ERR_WORKER_OUT_OF_MEMORY");
    };
    worker.on("message", (message: ThreadMessage) => hasEnded || listener.message(message));
    worker.on("error", exit);
    worker.on("exit", () => exit(undefined));
    return {
      send: (message) => worker.postMessage(message, transferListOf(message)),
      setBusy: (isBusy) => (isBusy ? worker.ref() : worker.unref()),
      end: () => {
        hasEnded = true;
        void worker.terminate();
      },
    };
  };
}
