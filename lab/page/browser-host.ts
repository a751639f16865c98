/**
 * The simulator's host in a browser. It schedules macrotasks through a MessageChannel, because timers are clamped to 4
 * ms.
 */
import { macrotaskHost } from "../../src/sim/macrotask-host.ts";
import type { SimHost } from "../../src/sim/world.ts";

export function browserHost(): SimHost {
  const { port1, port2 } = new MessageChannel();
  const queue: (() => void)[] = [];
  port1.onmessage = () => queue.shift()?.();
  return macrotaskHost({
    macrotask(run) {
      queue.push(run);
      port2.postMessage(undefined);
    },
    watchRejections(report) {
      const listener = (event: PromiseRejectionEvent): void => report(event.reason);
      addEventListener("unhandledrejection", listener);
      return () => removeEventListener("unhandledrejection", listener);
    },
  });
}
