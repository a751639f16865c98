/**
 * A short scan at a leader in this process, merged with the transaction's own writes.
 * Source  PostgreSQL's documentation, section 13.2.1 (a statement sees the writes of its own transaction).
 */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { evaluateRead, isBlocked, type LeaderMemory } from "../tablet/leader-reads.ts";
import { VALUE_OFFSET } from "../tablet/stored-value.ts";
import type { Write } from "../tablet-protocol.ts";
import type { Row } from "../transaction-service.ts";

export interface LocalScan {
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
}

/** A caller with a higher limit probably reads its whole range. */
const FEW_ROWS = 64;

/**
 * `own`: the transaction's writes in the range. A key: a commit in flight writes it, and a read of that key waits for
 * it. `general`: the tablet has ended the page early.
 */
export function scanLocally(
  memory: LeaderMemory,
  { range, reverse, limit }: LocalScan,
  at: Timestamp,
  own: readonly Write[],
): readonly Row[] | Uint8Array | "written" | "general" {
  if (limit > FEW_ROWS && own.length === 0 && memory.inFlight.size > 0) {
    // Such a commit ends soon, and a scan that finds it afterwards has read its rows in vain.
    for (const [flight, key] of memory.inFlight.within(range))
      if (flight.local?.isAbandoned === false && flight.at <= at) return key;
  }
  const rows = storedRows(memory, { range, reverse, limit: limit + own.length }, at); // each may delete a row
  if (typeof rows === "string") return rows;
  if (own.length === 0) return rows;
  const written = new Set(own.map(({ key }) => keyName(key)));
  const merged = rows.filter(([key]) => !written.has(keyName(key)));
  for (const { key, value } of own) if (value !== undefined) merged.push([key, value]);
  return merged.sort(([a], [b]) => (reverse ? compareBytes(b, a) : compareBytes(a, b))).slice(0, limit);
}

function storedRows(memory: LeaderMemory, scan: LocalScan, at: Timestamp): readonly Row[] | "written" | "general" {
  const { state, limits, conflicts, timestampCache } = memory;
  const { range, reverse, limit } = scan;
  if (at < state.horizon) return "general";
  const { deletedKeysMin: gapKeysMax, scanBytesMax: bytesMax } = limits;
  const rows = state.shortScan(range, { at, reverse, limit, valueOffset: VALUE_OFFSET, gapKeysMax, bytesMax });
  if (rows === undefined) return pagedRows(memory, scan, at);
  const covered = coveredRange(scan, rows);
  if (conflicts.within(covered, at, undefined).length > 0) return "written"; // tablet-leader/read-waits
  timestampCache.raiseRange(covered, at);
  return rows;
}

/** Skips long runs of deleted keys, as at the head of a queue (tablet-leader/deleted-ranges). */
function pagedRows(memory: LeaderMemory, scan: LocalScan, at: Timestamp): readonly Row[] | "written" | "general" {
  const page = evaluateRead(memory, { type: "scan", ...scan, at, transaction: undefined });
  if (isBlocked(page)) return "written";
  if (page.type !== "rows" || (page.more !== undefined && page.rows.length < scan.limit)) return "general";
  return page.rows.map(([key, { value }]): Row => [key, value]);
}

/** The part of the range on which the rows depend. */
export function coveredRange({ range, reverse, limit }: LocalScan, rows: readonly Row[]): KeyRange {
  const last = rows[limit - 1]?.[0];
  if (last === undefined) return range;
  return reverse ? { from: last, to: range.to } : { from: range.from, to: successor(last) };
}
