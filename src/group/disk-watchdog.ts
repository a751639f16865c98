/**
 * Detects a stalled disk, and a disk that failed while idle. A leader whose disk stalls steps down: otherwise its
 * heartbeats would continue, and the followers would wait for it forever.
 *
 * disk-watchdog/lag-is-not-latency. The time in which the process did not run does not count toward the age of a write,
 *     because its completion could not be delivered. On a starved node the I/O threads wait for the CPU too, so the
 *     limit is extended like the other failure timeouts (`lag-monitor.ts`).
 *
 * Example: a write takes 5 ms, but meanwhile the event loop is blocked for 1,300 ms.
 *   check at 100 ms     the write has just started
 *   check at 1,400 ms   pending for 1,300 ms, of which the process was paused for 1,200 ms
 *   check at 1,500 ms   it has completed
 * Without this rule the leader would step down although its disk is healthy.
 */
import { META_GROUP } from "../base/ids.ts";
import type { CoreDriver } from "./driver.ts";

export type WatchedDriver = Pick<CoreDriver, "settings" | "ports" | "isFlushing" | "failed" | "step">;

export class DiskWatchdog {
  readonly #driver: WatchedDriver;
  #stalled = false;
  #isPaused = false;

  constructor(driver: WatchedDriver) {
    this.#driver = driver;
  }

  check(): void {
    const { settings, ports } = this.#driver;
    const { wal, group } = settings;
    if (!this.#driver.isFlushing) {
      // Only a flush reports errors outside a batch write (preparing a segment, say), and an idle node has none.
      wal.flush().catch((error: unknown) => this.#driver.failed(error));
    }
    const stalled = this.#isStalled();
    if (stalled === this.#stalled) return;
    this.#stalled = stalled;
    // All groups share the log, and the meta group is always awake. So the node's log gets one line.
    const level = group === META_GROUP ? "warn" : "debug";
    ports.observer.observe({ type: stalled ? "disk-stalled" : "disk-recovered", level, group });
    this.#driver.step({ type: "disk", stalled: stalled || this.#isPaused });
  }

  /** To the core, a paused replica has a stalled disk (space-guard/full-counts-as-down). */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
    this.#driver.step({ type: "disk", stalled: this.#stalled || isPaused });
  }

  /** disk-watchdog/lag-is-not-latency */
  #isStalled(): boolean {
    const { wal, lag, timings } = this.#driver.settings;
    const openMs = wal.oldestOpenMs();
    if (openMs <= timings.diskStallMs) return false;
    return this.#stalled || openMs - lag.pausedWithin(openMs) > timings.diskStallMs + lag.extensionMs;
  }
}
