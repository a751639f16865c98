/**
 * Starts the thread of a node. It has few imports, so the application loads its own side (`node-thread.ts`) while the
 * thread loads the node.
 */
import { Worker } from "node:worker_threads";
import { newWriteGate } from "../host/lmdb/write-gate.ts";
import { siblingModule } from "../host/sibling-module.ts";
import type { ThreadOptions } from "./served-node.ts";

/** The promises retain events that occur before a listener is attached. */
export interface NodeWorker {
  readonly worker: Worker;
  readonly options: ThreadOptions;
  /** Resolves with an uncaught error of the thread. */
  readonly failed: Promise<unknown>;
  /** Resolves with the exit code. */
  readonly exited: Promise<number>;
}

export function startNodeWorker(server: ThreadOptions["server"], isObserved: boolean): NodeWorker {
  const options: ThreadOptions = { server, isObserved, writes: newWriteGate() };
  // `execArgv`: flags that the application was started with, such as `--input-type`, could keep the thread from
  // starting.
  const worker = new Worker(siblingModule(import.meta.url, "node-thread-main"), {
    workerData: options,
    execArgv: [],
    name: `althing node ${server.node.id}`,
  });
  return {
    worker,
    options,
    failed: new Promise((resolve) => worker.on("error", resolve)),
    exited: new Promise((resolve) => worker.on("exit", resolve)),
  };
}
