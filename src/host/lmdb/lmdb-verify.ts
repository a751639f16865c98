/**
 * Checks a whole LMDB tree for damage that single reads would not notice. All checksums must match; the keys must be in
 * ascending order, which also ends a cycle of pages; every key must be found from the root; and there must be as many
 * entries as the tree says. It takes about two microseconds an entry.
 */
import { compareBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { lmdbError } from "./lmdb-error.ts";
import type { LmdbStore } from "./lmdb-native.ts";
import { verifyStored } from "./lmdb-value.ts";

/** The amount that can be checked in about two milliseconds. */
const SMALL_ENTRIES = 1_000;
const SMALL_BYTES = 1024 * 1024;

/** Where `verifyLmdb` may run. More than `bytesMax` of data is left to a scrub. Throws DATA_CORRUPT. */
export function verifyModeOf(store: LmdbStore, directory: string, bytesMax: number): "inline" | "in-thread" | "skip" {
  try {
    const { lastPageNumber, pageSize, entryCount } = store.getStats();
    const bytes = lastPageNumber * pageSize;
    if (bytes > bytesMax) return "skip";
    return bytes <= SMALL_BYTES && entryCount <= SMALL_ENTRIES ? "inline" : "in-thread";
  } catch (error) {
    throw asCorruptError(directory, error);
  }
}

/** Throws DATA_CORRUPT at the first damage. */
export function verifyLmdb(store: LmdbStore, directory: string): void {
  try {
    const stats = store.getStats();
    let previous: Uint8Array | undefined;
    let count = 0;
    const transaction = store.useReadTransaction();
    try {
      for (const { key, value } of store.getRange({ transaction })) {
        if (previous !== undefined && compareBytes(previous, key) >= 0)
          throw corruptError(directory, "keys are out of order");
        verifyStored(key, value, value.length, directory);
        if (store.getBinaryFast(key, { transaction }) === undefined)
          throw corruptError(directory, "a key is not found from the root");
        previous = key;
        count++;
      }
    } finally {
      transaction.done();
    }
    if (count !== stats.entryCount)
      throw corruptError(directory, `found ${count} entries, expected ${stats.entryCount}`);
  } catch (error) {
    throw asCorruptError(directory, error);
  }
}

/** Any other error of LMDB or its binding while it reads the tree also means that the tree is damaged. */
function asCorruptError(directory: string, error: unknown): AlthingError {
  const failure = lmdbError(`verify ${directory}`, error);
  return failure.code === "DATA_CORRUPT" ? failure : corruptError(directory, failure.message);
}

function corruptError(directory: string, reason: string): AlthingError {
  return new AlthingError("DATA_CORRUPT", `Cannot read from ${directory}: ${reason}`, { details: { directory } });
}
