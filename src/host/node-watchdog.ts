/**
 * The watchdog of Node.js: `vm` terminates a script after a timeout, including the functions that the script calls.
 * V8 notices that in loops, function calls, regular expressions and bigint arithmetic, but not inside every built-in
 * function. Limits on the size of values bound those (design/sql.md#budgets).
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { type Context, createContext, runInNewContext, Script } from "node:vm";
import type { Watchdog } from "../ports/watchdog.ts";
import type { Heap, SharedHeap } from "./shared-heaps.ts";

/** V8 collects garbage before the heap is halfway to its limit, so above this share most of it is in use. */
const HEAP_SHARE_MAX = 0.7;
/** A collection that frees less would have to be repeated at once. */
const COLLECTED_SHARE_MAX = 0.9;
/** A heap of this size is collected in about 0.1 s, and ordinary garbage can fill it. So any thread collects it. */
const SMALL_HEAP_BYTES = 384 * 2 ** 20;

let collect: (() => void) | undefined;

/** The heap of this thread, with its buffers. */
export const threadHeap: Heap = {
  usedBytes() {
    const heap = getHeapStatistics();
    return heap.used_heap_size + heap.external_memory;
  },
  collect() {
    collect ??= garbageCollector();
    collect();
    collect(); // the buffers that the first one found are freed concurrently, and at the latest now
  },
};

export interface WatchdogOptions {
  /** The thread may block for a full garbage collection. A few large values can fill a small heap. */
  readonly mayCollect?: boolean;
  /** A lower limit than that of V8. */
  readonly heapBytesMax?: number;
  /** A limit that the heap shares with those of other threads. */
  readonly shared?: SharedHeap;
}

export class NodeWatchdog implements Watchdog {
  #sandbox: { readonly context: Context; readonly script: Script } | undefined;
  readonly #mayCollect: boolean;
  readonly #shared: SharedHeap | undefined;
  readonly #lowBytes: number;

  constructor({ mayCollect = false, heapBytesMax = Number.POSITIVE_INFINITY, shared }: WatchdogOptions = {}) {
    const limitBytes = Math.min(heapBytesMax, getHeapStatistics().heap_size_limit);
    this.#mayCollect = mayCollect || limitBytes <= SMALL_HEAP_BYTES;
    this.#shared = shared;
    this.#lowBytes = HEAP_SHARE_MAX * limitBytes;
  }

  cpuMs(): number {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1_000;
  }

  run<T>(work: () => T, timeoutMs: number): { readonly value: T } | undefined {
    const { context, script } = (this.#sandbox ??= { context: createContext({}), script: new Script("work()") });
    let result: { readonly value: T } | undefined;
    context["work"] = () => void (result = { value: work() });
    try {
      script.runInContext(context, { timeout: Math.max(1, Math.ceil(timeoutMs)), displayErrors: false });
    } catch (error) {
      if ((error as { readonly code?: unknown }).code !== "ERR_SCRIPT_EXECUTION_TIMEOUT") throw error;
    } finally {
      context["work"] = undefined;
    }
    return result;
  }

  isHeapLow(): boolean {
    if (this.#shared?.isFull() === true) return true;
    if (threadHeap.usedBytes() <= this.#lowBytes) return false;
    if (!this.#mayCollect) return true;
    threadHeap.collect();
    return threadHeap.usedBytes() > COLLECTED_SHARE_MAX * this.#lowBytes;
  }
}

function garbageCollector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void; // the flag provides it in new contexts
}
