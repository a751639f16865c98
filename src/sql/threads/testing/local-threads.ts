/**
 * Query threads as a function, for tests and the simulator. The worker runs on the caller's thread. Messages are cloned
 * and their buffers are detached, as between real threads.
 */
import type { QueryThreadOptions, ThreadListener, ThreadMessage } from "../../contract/query-threads.ts";
import { QueryWorker, type QueryWorkerPorts } from "../query-worker.ts";

export interface LocalThreadOptions extends Omit<QueryWorkerPorts, "send" | "pause"> {
  /** Calls back later, in the order of the calls. */
  readonly later: (callback: () => void) => void;
  /** Called before a thread receives a message. `exit`: the thread exits instead. `hang`: it ignores all messages. */
  readonly fault?: (message: ThreadMessage) => "exit" | "out-of-memory" | "hang" | undefined;
}

function cloned(message: ThreadMessage): ThreadMessage {
  const transfer = (message.buffers ?? []).map(({ buffer }) => buffer as ArrayBuffer); // never shared memory
  return structuredClone(message, { transfer });
}

export function localThreads({ later, fault, ...ports }: LocalThreadOptions): QueryThreadOptions["start"] {
  return (listener: ThreadListener) => {
    let state: "running" | "hung" | "ended" = "running";
    const ifRunning = (callback: () => void): void => later(() => state === "running" && callback());
    const worker = new QueryWorker({
      ...ports,
      pause: () => new Promise((resolve) => ifRunning(resolve)),
      send: (message) => {
        const received = cloned(message);
        ifRunning(() => listener.message(received));
      },
    });
    const receive = (message: ThreadMessage): void => {
      const kind = fault?.(message);
      if (kind === undefined) return worker.receive(message);
      state = kind === "hang" ? "hung" : "ended";
      if (kind !== "hang") listener.exit(new Error(`a simulated ${kind}`), kind === "out-of-memory");
    };
    return {
      send: (message) => {
        const received = cloned(message);
        ifRunning(() => receive(received));
      },
      end: () => {
        state = "ended";
      },
    };
  };
}
