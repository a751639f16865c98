/**
 * Starts the thread of a node. It imports next to nothing, so the application loads its own side (`node-thread.ts`) while the thread loads the node.
 */
import { Worker } from "node:worker_threads";
import { newWriteGate } from "../host/lmdb/write-gate.ts";
import { siblingModule } from "../host/sibling-module.ts";
import type { ThreadOptions } from "./served-node.ts";

/** The promises keep what happens before anybody listens. */
export interface NodeWorker {
  readonly worker: Worker;
  readonly options: ThreadOptions;
  /** With an error that nobody has caught in the thread. */
  readonly failed: Promise<unknown>;
  /** With the exit code. */
  readonly exited: Promise<number>;
}

export function startNodeWorker(server: ThreadOptions["server"], isObserved: boolean): NodeWorker {
  const options: ThreadOptions = { server, isObserved, writes: newWriteGate() };
  // `execArgv`: flags that the application was started with, such as `--input-type`, could keep the thread from starting.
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
