/**
 * One page of a scan: as many rows as the request and the tablet's limits allow, and the range that they cover.
 * Source  reads of multiversion timestamp ordering: Bernstein & Goodman 1983, section 3.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Version } from "../../keyspace/tablet-state.ts";
import type { RequestOf, VersionedValue } from "../tablet-protocol.ts";
import type { TxnLimits } from "../txn-limits.ts";
import { valueOf } from "./stored-value.ts";

export interface ScanSource {
  /** The keys of the range with their versions at `at`, including keys without a value. */
  scan(range: KeyRange, at: Timestamp, reverse: boolean): Iterable<readonly [key: Uint8Array, version: Version]>;
}

export interface ScanPage {
  readonly rows: readonly (readonly [Uint8Array, VersionedValue])[];
  /** Where the rest of the range begins, or in reverse where it ends. undefined: there is none. */
  readonly more: Uint8Array | undefined;
  readonly covered: KeyRange;
  /** The size of the rows, and the number of keys without a value that were skipped. */
  readonly bytes: number;
  readonly skips: number;
}

export function scanPage(
  source: ScanSource,
  { at, range, limit, reverse }: Omit<RequestOf<"scan">, "type">,
  { scanBytesMax, scanSkipsMax }: Pick<TxnLimits, "scanBytesMax" | "scanSkipsMax">,
): ScanPage {
  const rows: (readonly [Uint8Array, VersionedValue])[] = [];
  let bytes = 0;
  let skips = 0;
  let last: Uint8Array | undefined;
  let next: Uint8Array | undefined;
  for (const [key, { timestamp, value }] of source.scan(range, at, reverse)) {
    const isFull = rows.length === limit || bytes > scanBytesMax;
    if (skips === scanSkipsMax || (isFull && value !== undefined)) {
      next = key;
      break;
    }
    last = key;
    if (value === undefined) skips++;
    else {
      rows.push([key, { timestamp, value: valueOf(value) }]);
      bytes += key.length + value.length;
    }
  }
  const more = next === undefined ? undefined : reverse ? last : next;
  const covered: KeyRange =
    more === undefined ? range : reverse ? { from: more, to: range.to } : { from: range.from, to: more };
  return { rows, more, covered, bytes, skips };
}
