/**
 * The watchdog of Node.js: `vm` terminates a script after a timeout, including the functions that the script calls.
 * V8 notices that in loops, function calls, regular expressions and bigint arithmetic, but not inside every built-in
 * function. Limits on the size of values bound those (ADR 60).
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { type Context, createContext, runInNewContext, Script } from "node:vm";
import type { Watchdog } from "../ports/watchdog.ts";

/** V8 collects garbage before the heap is halfway to its limit, so above this share most of it is in use. */
const HEAP_SHARE_MAX = 0.7;

export const heapBytesMax = (): number => getHeapStatistics().heap_size_limit;

export class NodeWatchdog implements Watchdog {
  #sandbox: { readonly context: Context; readonly script: Script } | undefined;
  readonly #mayCollect: boolean;
  #collect: (() => void) | undefined;

  /** `mayCollect`: the thread may block for a full garbage collection. A few large values can fill a small heap. */
  constructor({ mayCollect = false }: { readonly mayCollect?: boolean } = {}) {
    this.#mayCollect = mayCollect;
  }

  cpuMs(): number {
    // Before 22.19 Node.js reports only the whole process, which includes the threads of the garbage collector.
    const { user, system } =
      typeof process.threadCpuUsage === "function" ? process.threadCpuUsage() : process.cpuUsage();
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
    if (!isAboveShare()) return false;
    if (!this.#mayCollect) return true;
    this.#collect ??= garbageCollector();
    this.#collect();
    this.#collect(); // the buffers that the first one found are freed concurrently, and at the latest now
    return isAboveShare();
  }
}

function isAboveShare(): boolean {
  const heap = getHeapStatistics();
  return heap.used_heap_size + heap.external_memory > HEAP_SHARE_MAX * heap.heap_size_limit;
}

function garbageCollector(): () => void {
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc") as () => void; // the flag provides it in new contexts
}
