/**
 * Waits for a free file descriptor. A failed write or sync stops the node, so a brief shortage, as during a burst of
 * connections, must not fail the `open` before it.
 */
import { setTimeout as delay } from "node:timers/promises";
import { errnoOf } from "./disk-error.ts";

const RETRY_MS = 20;
/** Bounded, because the operations that wait may hold the descriptors themselves. */
const WAIT_MS_MAX = 10_000;

/** Calls `open` until it no longer fails with EMFILE or ENFILE. Fails with its error after `waitMs`. */
export async function awaitDescriptor<T>(open: () => Promise<T>, waitMs: number = WAIT_MS_MAX): Promise<T> {
  const untilMs = performance.now() + waitMs;
  for (;;) {
    try {
      return await open();
    } catch (error) {
      if (!["EMFILE", "ENFILE"].includes(errnoOf(error)) || performance.now() >= untilMs) throw error;
    }
    await delay(RETRY_MS);
  }
}
