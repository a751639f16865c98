/**
 * Keeps the rename of a folder from making a path too long, without reading the folder's contents.
 *
 * name-tree/longest-path. No path below a folder, counted in bytes from that folder on, is longer than its `longest`.
 *     Without that field the bound is `USUAL_BYTES`, so most writes change no folder's row. A bound is not lowered when
 *     a file is removed. So before a rename is rejected, the paths are measured, unless there are too many.
 *
 * Example, with a limit of 1,024 bytes:
 *     put a/b/<500 bytes>            b/ has 512, and a/ has 514
 *     rename a/ to <400 bytes>/      401 + 514 is within the limit
 *     rename it to <600 bytes>/      601 + 514 is not, and neither is the measured 601 + 502
 *
 * Paths that were written before cluster version 3 count as `USUAL_BYTES` until they are measured.
 */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { TransactionRows } from "./transaction-rows.ts";
import { decodeFolder, encodeFolder, type Folder, isFolderRow } from "./tree-rows.ts";

export const USUAL_BYTES = 256;
/** The bound for a new file is rounded up to this, so that the rows of its folders rarely change. */
const STEP_BYTES = 16;
/** Rows that one rename reads to measure the paths. */
const MEASURED_ROWS_MAX = 10_000;

export const boundOf = ({ longest = USUAL_BYTES }: Folder): number => longest;

export const boundForName = (name: string): number => Math.ceil(utf8(name).length / STEP_BYTES) * STEP_BYTES;

/** Adds a path of `bytes` below the last of `folders`, which have the `names` and begin at the root. */
export async function raiseBounds(
  rows: TransactionRows,
  { folders, names }: { readonly folders: readonly Folder[]; readonly names: readonly string[] },
  bytes: number,
): Promise<void> {
  let longest = bytes;
  for (const [depth, { key }] of [...folders.entries()].reverse()) {
    const now = await rows.get(key);
    assert(now !== undefined, "a folder that was just found exists", { key });
    const folder = decodeFolder(key, now);
    if (longest > boundOf(folder)) rows.put(key, encodeFolder({ ...folder, longest }));
    longest += utf8(names[depth] ?? "").length;
  }
}

/** The bytes of the longest path below a folder. `entriesOf`: the keys of a folder. Undefined: it has too many rows. */
export async function measure(
  rows: TransactionRows,
  id: string,
  entriesOf: (id: string) => { readonly from: Tuple; readonly to: Tuple },
): Promise<number | undefined> {
  let [longest, rowsLeft] = [0, MEASURED_ROWS_MAX];
  const open = [{ id, bytes: 0 }];
  for (const folder of open) {
    const span = entriesOf(folder.id);
    for await (const [key, value] of rows.scan({ ...span, limit: rowsLeft + 1 })) {
      if (--rowsLeft < 0) return undefined;
      const bytes = folder.bytes + utf8(key[span.from.length] as string).length; // a name follows the folder's id
      longest = Math.max(longest, bytes);
      if (isFolderRow(value)) open.push({ id: decodeFolder(key, value).id, bytes });
    }
  }
  return longest;
}
