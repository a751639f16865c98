/** The updates of runs in Althing's keyspace. They are apart from the history, which a claim reads completely. */
import {
  decodeUpdate,
  encodeUpdate,
  type StoredUpdate,
  slotChanges,
  slotsOf,
  UPDATE_CHARS_MAX,
  type UpdatesQuery,
} from "../updates.ts";
import { key, lastOf, type RowScanner, type Tx } from "./journal-rows.ts";

const FIRST_SCAN_ROWS = 2;

export function putUpdates(tx: Tx, run: string, updates: readonly StoredUpdate[]): void {
  for (const [slot, update] of slotChanges(updates)) {
    if (update === undefined) tx.delete(key("published", run, slot));
    else tx.put(key("published", run, slot), encodeUpdate(update));
  }
}

/** Fails with AlthingError DATA_CORRUPT. */
export async function readUpdates(
  rows: RowScanner,
  run: string,
  query: UpdatesQuery,
): Promise<readonly StoredUpdate[]> {
  const { from, to, limit } = slotsOf(query);
  const updates: StoredUpdate[] = [];
  let chars = 0;
  // A scan transfers all its rows. So the sizes of the first ones determine how many more are requested.
  for (let next = from, count = Math.min(limit, FIRST_SCAN_ROWS); count > 0;) {
    const expected = updates.length + count;
    const span = { from: key("published", run, next), to: key("published", run, to), limit: count };
    for await (const [row, text] of rows.scan(span)) {
      const slot = Number(lastOf(row));
      updates.push(decodeUpdate(run, slot, text));
      next = slot + 1;
      chars += text.length;
      if (chars > UPDATE_CHARS_MAX) return updates; // a node holds one page for each slow reader
    }
    if (updates.length < expected) break;
    count = Math.min(limit - expected, Math.ceil(((UPDATE_CHARS_MAX + 1 - chars) * expected) / chars));
  }
  return updates;
}
