/**
 * Tracks the bytes that snapshots share with a file, so that the bucket counts them once, for as long as they are
 * referenced.
 *
 * A file that is tagged, appended to, renamed, trashed or superseded by a new version after a snapshot continues in a
 * new row, and the old row is retained (`tree-snapshots.ts`). All these rows are one *lineage*. They carry its id, and
 * the lineage has its own row while a snapshot contains one of them:
 *
 *     put a, 100 bytes; snapshot 1                                          the bucket counts 100
 *     append 20 bytes      lineage: 1 retained row, 100 bytes               120, for the file
 *     delete a             lineage: 1 retained row, 100 bytes, counted      100, for the lineage
 *     remove snapshot 1    the retained row and the lineage are removed     0
 *
 * fs-snapshot/lineage-counted-once. A bucket counts either the file or its lineage. A file only grows, so its last
 *     retained row has all bytes of the earlier ones. The lineage has the size of that row until all of them are
 *     removed.
 */
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { type Amount, NOTHING } from "./bucket-counts.ts";
import { lineageKey } from "./object-keys.ts";
import type { ObjectRow } from "./object-row.ts";
import { storedBytesOf } from "./stored-content.ts";

interface LineageRow {
  readonly keptRows: number;
  readonly bytes: number;
  /** fs-snapshot/lineage-counted-once: the file is gone. */
  readonly isCounted: boolean;
}

export const encodeLineage = (row: LineageRow): Uint8Array => utf8(JSON.stringify(row));
// Written above
export const decodeLineage = (bytes: Uint8Array): LineageRow => JSON.parse(fromUtf8(bytes)) as LineageRow;

async function read(rows: TransactionRows, id: string): Promise<LineageRow | undefined> {
  const stored = await rows.get(lineageKey(id));
  return stored === undefined ? undefined : decodeLineage(stored);
}

function write(rows: TransactionRows, id: string, row: LineageRow): void {
  rows.put(lineageKey(id), encodeLineage(row));
}

/** Adds a retained row. `isCounted`: it is the last one, and the file is gone. Returns the id of the lineage. */
export async function joinLineage(
  rows: TransactionRows,
  { lineage, content }: ObjectRow,
  { newId, isCounted }: { readonly newId: () => string; readonly isCounted: boolean },
): Promise<string> {
  const id = lineage ?? newId();
  if (lineage === undefined) rows.noteAbsent(lineageKey(id));
  const keptRows = ((await read(rows, id))?.keptRows ?? 0) + 1;
  write(rows, id, { keptRows, bytes: storedBytesOf(content), isCounted });
  return id;
}

/** Call on a permanent deletion. Returns the usage that the bucket counts instead; zero on a second call. */
export async function leaveToSnapshots(rows: TransactionRows, { lineage }: ObjectRow): Promise<Amount> {
  const found = lineage === undefined ? undefined : await read(rows, lineage);
  if (lineage === undefined || found === undefined || found.isCounted) return NOTHING;
  write(rows, lineage, { ...found, isCounted: true });
  return { bytes: found.bytes, objects: 1 };
}

/** Removes a retained row from its lineage. Returns the usage that its bucket no longer counts. */
export async function dropRetained(rows: TransactionRows, { lineage, isCounted, content }: ObjectRow): Promise<Amount> {
  if (lineage === undefined) return isCounted === true ? { bytes: storedBytesOf(content), objects: 1 } : NOTHING;
  const found = await read(rows, lineage);
  assert(found !== undefined, "fs-snapshot/lineage-counted-once: a retained row has its lineage", { lineage });
  if (found.keptRows > 1) {
    write(rows, lineage, { ...found, keptRows: found.keptRows - 1 });
    return NOTHING;
  }
  rows.delete(lineageKey(lineage));
  return found.isCounted ? { bytes: found.bytes, objects: 1 } : NOTHING;
}
