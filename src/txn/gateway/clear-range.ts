/**
 * Removes a range of keys that nothing refers to any more, with one log entry per tablet.
 * Source  garbage below the oldest snapshot: Reed 1978, section 4.3; TiKV's UnsafeDestroyRange.
 *
 * clear-range/after-horizon. A tablet clears the range only once its horizon has reached the commit that gave the range
 *     up. Until then a snapshot from before that commit may read the rows.
 * clear-range/tablets-isolated. A tablet that is unavailable, or whose horizon is behind, does not keep the rows in the
 *     other tablets.
 *
 * Example: a transaction takes its snapshot at 10, and DROP TABLE commits at 20. The transaction still finds the table
 * in its catalog. If the range were cleared now, it would read an empty table instead of failing or seeing the rows.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { TabletLink } from "../tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import { STILL_READABLE } from "../txn-limits.ts";
import { splitRange } from "./commit-work.ts";

export interface ClearRangeContext {
  readonly link: TabletLink;
  /** A new timestamp of the oracle. */
  readonly now: Timestamp;
  readonly timeoutMs: number;
}

/** Implements `TransactionService.clearRange`. Sends each request once, because the caller retries. */
export async function clearRange(
  range: KeyRange,
  marker: Uint8Array,
  { link, now, timeoutMs }: ClearRangeContext,
): Promise<boolean> {
  const call = (key: Uint8Array, request: TabletRequest): Promise<TabletResponse> =>
    new Promise((resolve) => link.send(key, request, timeoutMs, resolve));
  const found = await call(marker, { type: "read", at: now, keys: [marker], transaction: undefined });
  const horizon = found.type === "values" ? found.values[0]?.timestamp : undefined;
  if (horizon === undefined) return false;
  let hasFailed = false;
  const clear = async (part: { readonly range: KeyRange }): Promise<TabletResponse> => {
    const { from } = part.range;
    if (hasFailed) {
      // The caller may retry for hours, and each clearing interrupts a compaction (compaction/same-generation).
      const scan = { type: "scan", at: now, limit: 1, reverse: false, transaction: undefined } as const;
      const page = await call(from, { ...scan, range: part.range });
      if (page.type !== "rows" || (page.rows.length === 0 && page.more === undefined)) return page;
    }
    return await call(from, { type: "clear-range", range: part.range, horizon });
  };
  const parts = splitRange(range, link.routing);
  for (const [i, part] of parts.entries()) {
    const response = await clear(part);
    if (response.type === "done" || response.type === "rows") continue;
    hasFailed = true;
    if (response.type === "unavailable" && response.why === STILL_READABLE) continue;
    // clear-range/tablets-isolated. Concurrently, so that the unavailable tablets share a timeout.
    await Promise.all(parts.slice(i + 1).map(clear));
    break;
  }
  return !hasFailed;
}
