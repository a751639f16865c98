/** The timestamp oracle as the layers above use it, on any node. */
import type { Timestamp } from "../../base/timestamp.ts";

export interface Timestamps {
  /**
   * A unique timestamp. It is higher than every timestamp that any node got before this call began. Concurrent calls
   * may get theirs in any order. Retries for the group's `callTimeoutMs`, also across leader changes. Throws
   * AlthingError GROUP_NO_LEADER, GROUP_OVERLOADED, DISK_FULL, ABORTED or CLOSED, all of which the caller may retry.
   */
  next(signal?: AbortSignal): Promise<Timestamp>;
  /** Takes `count` consecutive timestamps (1 to 1,000,000) and returns the first one. */
  take(count: number, signal?: AbortSignal): Promise<Timestamp>;
  /** The synchronous form of `take`. undefined: another node leads, or this one must contact other nodes first. */
  takeNow(count: number): Timestamp | undefined;
}
