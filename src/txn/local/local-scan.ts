/**
 * A short scan at a leader in this process, merged with the transaction's own writes.
 * Source  PostgreSQL's documentation, section 13.2.1 (a statement sees the writes of its own transaction).
 */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import type { Write } from "../tablet-protocol.ts";
import type { Row } from "../transaction-service.ts";
import type { LocalTablet } from "./local-tablet.ts";

export interface LocalScan {
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
}

/** `own`: the transaction's writes in the range. `general`: the tablet has ended the page early. */
export function scanLocally(
  tablet: LocalTablet,
  { range, reverse, limit }: LocalScan,
  at: Timestamp,
  own: readonly Write[],
): readonly Row[] | "written" | "general" {
  const wanted = limit + own.length; // each may delete a row
  const page = tablet.read({ type: "scan", at, range, limit: wanted, reverse, transaction: undefined });
  if (typeof page === "string") return page;
  if (page.type !== "rows" || (page.more !== undefined && page.rows.length < wanted)) return "general";
  const rows = page.rows.map(([key, { value }]): Row => [key, value]);
  if (own.length === 0) return rows;
  const written = new Set(own.map(({ key }) => keyName(key)));
  const merged = rows.filter(([key]) => !written.has(keyName(key)));
  for (const { key, value } of own) if (value !== undefined) merged.push([key, value]);
  return merged.sort(([a], [b]) => (reverse ? compareBytes(b, a) : compareBytes(a, b))).slice(0, limit);
}

/** The part of the range on which the rows depend. */
export function coveredRange({ range, reverse, limit }: LocalScan, rows: readonly Row[]): KeyRange {
  const last = rows[limit - 1]?.[0];
  if (last === undefined) return range;
  return reverse ? { from: last, to: range.to } : { from: range.from, to: successor(last) };
}
