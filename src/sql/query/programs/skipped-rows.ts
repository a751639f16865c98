/**
 * The numbers of rows that a row program has read and not sent. They are the last entry of its page, which looks like a
 * packed page without rows (`loops/packed-page.ts`).
 *
 * pushdown/skipped-rows. The entry exists only if the program asks for it and some row was skipped. So a gateway that
 *     does not know the entry never gets one, and it cannot use up the limit of a scan without a filter.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";

export interface SkippedRows {
  /** They failed the scan's condition. */
  filtered: number;
  /** A key filter has shown that they have no partner in a join. */
  unmatched: number;
  /** They were aggregated into the row of their group, or are not among the nearest. */
  merged: number;
}

export function withSkipped(page: readonly StoredRow[], skipped: SkippedRows): readonly StoredRow[] {
  if (skipped.filtered + skipped.unmatched + skipped.merged === 0) return page;
  const out = new ByteWriter(16).varint(0).varint(skipped.filtered).varint(skipped.unmatched).varint(skipped.merged);
  return [...page, [EMPTY_BYTES, out.finish()]];
}

export function skippedOf(page: readonly StoredRow[]): SkippedRows | undefined {
  const last = page[page.length - 1];
  if (last === undefined || last[0].length > 0 || last[1][0] !== 0) return undefined;
  const input = new ByteReader(last[1].subarray(1));
  return { filtered: input.varint(), unmatched: input.varint(), merged: input.varint() };
}
