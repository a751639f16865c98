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
  for await (const [row, text] of rows.scan({
    from: key("published", run, from),
    to: key("published", run, to),
    limit,
  })) {
    updates.push(decodeUpdate(run, Number(lastOf(row)), text));
    chars += text.length;
    if (chars > UPDATE_CHARS_MAX) break; // a node holds one page for each slow reader
  }
  return updates;
}
