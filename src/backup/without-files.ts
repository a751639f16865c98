/**
 * Leaves the metadata of files out of a keyspace, for backups of an earlier version, which do not have the contents. A restored cluster would
 * otherwise list files that nobody can read.
 */
import { isOfFiles, type KeyspaceRows, type KeyspaceSize } from "./keyspace-rows.ts";

export const rowsWithoutFiles =
  (rows: KeyspaceRows): KeyspaceRows =>
  (take) =>
    rows((page) => take(page.filter(({ key }) => !isOfFiles(key))));

/** A cut is the key of a row. If the row is left out, its tablet has to go as well. */
export function sizeWithoutFiles({
  keys,
  fileKeys,
  cuts,
}: Pick<KeyspaceSize, "keys" | "fileKeys" | "cuts">): Pick<KeyspaceSize, "keys" | "cuts"> {
  return { keys: keys - fileKeys, cuts: cuts.filter((cut) => !isOfFiles(cut)) };
}
