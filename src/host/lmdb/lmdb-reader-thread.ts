/** A reader thread, which opens the engine a second time and runs the slices that the node requests. */
import { getHeapStatistics } from "node:v8";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../base/assert.ts";
import { freeMemory, MMAP_THRESHOLD_BYTES } from "../../base/exclusive-memory.ts";
import type { EngineSnapshot } from "../../storage/engine/engine.ts";
import { ReaderService } from "../../storage/engine/reader-service.ts";
import type { ReaderRequest } from "../../storage/engine/reader-thread.ts";
import type { ReaderWorks } from "../../storage/engine/reader-work.ts";
import { nodeKernels } from "../node-kernels.ts";
import { type LmdbStore, openLmdb } from "./lmdb-native.ts";
import { LmdbSnapshot } from "./lmdb-read.ts";
import { READY } from "./lmdb-reader.ts";
import { ValueFileReader } from "./value-files.ts";

/** About 20 ms. Each slice wakes the node's thread once. */
const SLICE_UNITS = 4 * 1024 * 1024;
/**
 * Garbage is collected when memory has grown by this much, and when the thread has been idle for this long. Not after
 * each run: a collection discards compiled code, and a large scan is hundreds of runs.
 */
const GROWN_BYTES_MAX = 48 * 1024 * 1024;
const IDLE_MS = 100;

/** `idleMs`: how long the thread is idle before it collects garbage. */
export async function serveReader(works: ReaderWorks, idleMs: number = IDLE_MS): Promise<void> {
  const port = parentPort;
  assert(port !== null && typeof workerData === "string", "a reader thread is started with its directory");
  const directory: string = workerData;
  const store = await openLmdb(directory);
  const open = (): EngineSnapshot => openView(store, directory);
  const service = new ReaderService({
    works,
    open,
    kernels: nodeKernels,
    sliceUnits: SLICE_UNITS,
    partBytes: MMAP_THRESHOLD_BYTES,
  });
  const collect = garbageCollector();
  let collectedBytes = usedBytes();
  let uncollected = 0;
  let isCollecting = false;
  const collectNow = (): void => {
    if (isCollecting) return;
    isCollecting = true;
    collect(() => {
      isCollecting = false;
      collectedBytes = usedBytes();
      uncollected = 0;
    });
  };
  const idle = setTimeout(() => uncollected > 1 && collectNow(), idleMs).unref();
  const inputs = new Map<number, readonly Uint8Array[]>();
  port.on("message", (request: ReaderRequest) => {
    if (request.type === "begin") inputs.set(request.run, request.input);
    const reply = service.handle(request); // an error here is a bug: it ends the thread
    const hasEnded = reply.type === "failed" || reply.isDone;
    if (hasEnded) {
      for (const bytes of inputs.get(request.run) ?? []) freeMemory(bytes);
      inputs.delete(request.run);
    }
    port.postMessage(reply, reply.type === "slice" ? [reply.output.buffer as ArrayBuffer] : []);
    uncollected++;
    idle.refresh();
    const bytes = usedBytes();
    collectedBytes = Math.min(collectedBytes, bytes); // buffers are freed a little after their collection
    if (bytes > collectedBytes + GROWN_BYTES_MAX) collectNow(); // the node already has the response
  });
  port.postMessage(READY);
}

function usedBytes(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

/**
 * Requests a garbage collection of this thread, which takes 5 to 10 ms. V8 alone would retain hundreds of megabytes: a
 * small heap may grow to half its limit first, and an idle thread never collects.
 *
 * The inspector protocol does this without `--expose-gc`, a flag that would affect the whole process of an application.
 * It opens no port. A Node.js without the inspector leaves collection to V8.
 */
function garbageCollector(): (done: () => void) => void {
  if (!process.features.inspector) return (done) => done();
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  session.connect();
  return (done) => session.post("HeapProfiler.collectGarbage", done);
}

function openView(store: LmdbStore, directory: string): EngineSnapshot {
  store.resetReadTxn(); // otherwise the package may reuse an older transaction of this thread
  const files = new ValueFileReader(directory); // an open file keeps its disk space, so none outlives the view
  const snapshot = new LmdbSnapshot(store, store.useReadTransaction(), directory, files, () => files.close());
  return {
    get: (key) => snapshot.view(key), // `ReaderContext.rows` promises no more
    range: (range) => snapshot.range(range),
    readPart: (key, offset, length, buffer) => snapshot.readPart(key, offset, length, buffer),
    close: () => snapshot.close(),
  };
}
