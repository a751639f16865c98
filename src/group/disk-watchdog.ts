/**
 * Detects a stalled disk, and a disk that failed while idle. A leader whose disk stalls steps down: otherwise its
 * heartbeats would continue, and the followers would wait for it forever.
 *
 * Event-loop lag is not disk latency. It only delays the notification that a write has completed.
 *
 * Example: a write takes 5 ms, but meanwhile the event loop is blocked for 1,300 ms.
 *   check at 100 ms     the write has just started
 *   check at 1,400 ms   pending for 1,300 ms; only 200 ms count, because its completion could not be delivered
 *   check at 1,500 ms   it has completed
 * Without this rule the leader would step down although its disk is healthy.
 */
import type { CoreDriver } from "./driver.ts";

/** The most time that counts between two checks. Checks run every 100 ms. */
const COUNTED_MS_MAX = 200;

export type WatchedDriver = Pick<CoreDriver, "settings" | "ports" | "isFlushing" | "failed" | "step">;

export class DiskWatchdog {
  readonly #driver: WatchedDriver;
  #stalled = false;
  #checkedMs: number;
  /** Age of the oldest pending write, excluding time in which the event loop was blocked. */
  #waitedMs = 0;

  constructor(driver: WatchedDriver) {
    this.#driver = driver;
    this.#checkedMs = driver.ports.clock.monotonicMs();
  }

  check(): void {
    const { settings, ports } = this.#driver;
    const { wal } = settings;
    if (!this.#driver.isFlushing) {
      // Only a flush reports errors outside a batch write (preparing a segment, say), and an idle node has none.
      wal.flush().catch((error: unknown) => this.#driver.failed(error));
    }
    const nowMs = ports.clock.monotonicMs();
    const countedMs = Math.min(nowMs - this.#checkedMs, COUNTED_MS_MAX);
    this.#checkedMs = nowMs;
    this.#waitedMs = Math.min(wal.oldestOpenMs(), this.#waitedMs + countedMs);
    const stalled = this.#waitedMs > settings.timings.diskStallMs;
    if (stalled === this.#stalled) return;
    this.#stalled = stalled;
    ports.observer.observe({
      type: stalled ? "disk-stalled" : "disk-recovered",
      level: "warn",
      group: settings.group,
    });
    this.#driver.step({ type: "disk", stalled });
  }
}
