/** The host under a simulated world on Node.js: one macrotask per drain, and reports of unhandled rejections. */
import { macrotaskHost } from "../macrotask-host.ts";
import type { SimHost } from "../world.ts";

export const nodeSimHost: SimHost = macrotaskHost({
  macrotask: (run) => setImmediate(run),
  watchRejections(report) {
    const listener = (error: unknown): void => report(error);
    process.on("unhandledRejection", listener).on("uncaughtException", listener); // as from `base/notify.ts`
    return () => {
      process.off("unhandledRejection", listener).off("uncaughtException", listener);
    };
  },
});
