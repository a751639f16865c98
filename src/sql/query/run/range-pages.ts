/** Reads several key ranges to their ends, the first pages of all in one round trip. */
import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { StatementReads, StoredRow } from "../../storage/statement-reads.ts";

/** Yields pages with the position of their range. `limit`: the rows of a first page. */
export async function* rangePages(
  reads: StatementReads,
  ranges: readonly KeyRange[],
  limit: number,
): AsyncGenerator<readonly [number, readonly StoredRow[]], void> {
  if (ranges.length === 0) return;
  const scans = ranges.map((range) => ({ range, limit }));
  const pages = await reads.firstPages({ scans, reverse: false, rowsMax: limit * scans.length });
  for (const [i, range] of ranges.entries()) {
    const { rows, rest } = pages[i] ?? { rows: [], rest: range };
    if (rows.length > 0) yield [i, rows];
    if (rest !== undefined) for await (const page of reads.scan(rest)) yield [i, page];
  }
}
