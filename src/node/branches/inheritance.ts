/**
 * Which reserved rows a branch inherits from its parent. Application rows and SQL's tables are always inherited.
 *
 * inheritance/nothing-of-processes. Rows that stand for a live process, or for work that the parent still has to do,
 *     are cut. Their copies would wait for a process that does not know the branch, or do the parent's work again.
 * inheritance/complete. Every reserved prefix is listed. `test/repository/reserved-prefixes.test.ts` checks that.
 */
import { FILE_ROWS } from "../../database/reserved-rows.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import { encodeTuple, tupleRange } from "../../keyspace/tuple.ts";
import { CATALOG_STORAGE, storagePrefix } from "../../sql/storage/row-keys.ts";

/** The first parts of a tuple key, or a reserved database number of SQL's catalog (`sql/catalog/catalog-store.ts`). */
export type ReservedPrefix = readonly string[] | number;

/** A last part that ends with a space stands for every string that begins with it. */
export const inheritance: Readonly<Record<"inherited" | "cut", readonly ReservedPrefix[]>> = {
  inherited: [
    ["althing changes", "cursor"],
    ["althing changes", "log"],
    // The first opening of a branch removes the workers and slots among these, and pauses runs and schedules.
    ["althing events"],
    ["althing saga"],
    ["althing saga "],
    // Receipts belong with the rows that were written together with them.
    ["althing load"],
    ["althing receipt"],
    ...["b", "c", "call", "d", "e", "g", "i", "j", "k", "l", "n", "o", "p", "u"].map((part) => ["fs", part]),
    // The branch frees what the parent's mounts had open, because their sessions are cut.
    ...["h", "l", "m", "n", "r"].map((part) => ["fs", "client", part]),
    0xffff_fff1, // statistics
    0xffff_fff2, // restores, so that their storages are found
    0xffff_fff3, // only locked
    0xffff_fff4, // the locks of roles
    0xffff_fff5, // the log of catalog versions
    0xffff_fff6, // only locked
    0xffff_fff7, // reserved OIDs
    0xffff_fffc, // transaction ids; those that were open expire
    0xffff_ffff, // dropped storages
  ],
  cut: [
    ["althing backup"],
    ["althing branch"], // the mark of the first opening
    ["althing changes", "inbox"],
    ["althing changes", "ordered"],
    ["althing history"],
    ["althing import"], // a copy would consume the parent's slots in other databases
    ["althing job"],
    ["althing tm "], // a copy would finish the parent's transactions in other databases
    ["fs", "client", "s"],
    ["fs", "f"],
    ["fs", "y"],
    // Only main has holds, writer sessions, data keys, and the time of deleted contents.
    ...["h", "horizon", "keys", "w", "x"].map((part) => ["fs", part]),
    0xffff_fff0, // catalog leases
    0xffff_fffd, // advisory locks
    0xffff_fffe, // notifications
  ],
};

export function rangeOfPrefix(prefix: ReservedPrefix): KeyRange {
  if (typeof prefix === "number") {
    const number = [24, 16, 8, 0].map((shift) => (prefix >>> shift) & 0xff);
    return prefixRange(Uint8Array.of(...storagePrefix(CATALOG_STORAGE), ...number));
  }
  // The slice drops the terminator of the string.
  return prefix.at(-1)?.endsWith(" ") === true ? prefixRange(encodeTuple(prefix).slice(0, -1)) : tupleRange(prefix);
}

/** The keys whose rows a new branch does not get. */
export const cutRanges = (hasFiles: boolean): readonly KeyRange[] => [
  ...inheritance.cut.map(rangeOfPrefix),
  ...(hasFiles ? [] : [FILE_ROWS]),
];
