/** The entry module of SQL's query threads. */
import { setImmediate } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../base/assert.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { nodeTimeZones } from "../host/node-time-zones.ts";
import { NodeWatchdog, threadHeap } from "../host/node-watchdog.ts";
import { transferListOf } from "../host/query-thread-handle.ts";
import { type HeapSlot, SharedHeap } from "../host/shared-heaps.ts";
import type { ThreadMessage } from "../sql/contract/query-threads.ts";
import { loadParser } from "../sql/syntax/parse-statement.ts";
import { QueryWorker } from "../sql/threads/query-worker.ts";

const port = parentPort;
assert(port !== null, "a query thread is started as a worker");
await loadParser();
const shared = new SharedHeap(workerData as HeapSlot, threadHeap); // from `nodeQueryThreads`
const worker = new QueryWorker({
  clock: { wallMs: () => Date.now() },
  random: new NodeRandom(),
  kernels: nodeKernels,
  timeZones: nodeTimeZones,
  watchdog: new NodeWatchdog({ mayCollect: true, shared }),
  onIdle: () => void setImmediate().then(() => shared.onIdle()),
  pause: () => setImmediate(),
  send: (message) => port.postMessage(message, transferListOf(message)),
});
port.on("message", (message: ThreadMessage) => worker.receive(message));
