/** Maps LMDB's return codes to operating errors. Positive codes are errnos (lmdb.h, "Return Codes"). */

import { constants } from "node:os";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { isError } from "../../base/realm.ts";

const CORRUPTION = new Map<number, string>([
  [-30797, "a page that is referred to is missing"],
  [-30796, "a page is of the wrong kind"],
  [-30794, "the file has another version of the format"],
  [-30793, "the file is not an LMDB file"],
]);
/** MDB_BAD_TXN: an earlier operation of the transaction has failed, and the binding may not have reported it. */
const BAD_TRANSACTION = -30782;
const FULL: ReadonlySet<number> = new Set([constants.errno.ENOSPC, constants.errno.EDQUOT, constants.errno.EFBIG]);
const MAP_FULL = -30792;

export function lmdbError(operation: string, error: unknown): AlthingError {
  if (error instanceof AlthingError) return error;
  const code = isError(error) && "code" in error && typeof error.code === "number" ? error.code : 0;
  const options = { details: { lmdb: code }, cause: error };
  const corruption = CORRUPTION.get(code);
  if (corruption !== undefined) return new AlthingError("DATA_CORRUPT", `Cannot ${operation}: ${corruption}`, options);
  if (FULL.has(code) || code === MAP_FULL) {
    return new AlthingError("DISK_FULL", `Cannot ${operation}: the disk is full (${messageOf(error)})`, options);
  }
  return new AlthingError("DISK_FAILED", `Cannot ${operation}: ${messageOf(error)}`, options);
}

/**
 * Maps an error of a read. In a read transaction only the tree can fail: if the transaction has become bad, it has met
 * a page that it could not use. An error of the binding without an LMDB code is about bytes that it could not decode.
 */
export function lmdbReadError(operation: string, error: unknown): AlthingError {
  const failure = lmdbError(operation, error);
  const code = failure.details["lmdb"];
  if (failure.code !== "DISK_FAILED" || (code !== BAD_TRANSACTION && code !== 0)) return failure;
  return new AlthingError("DATA_CORRUPT", `Cannot ${operation}: the tree cannot be traversed (${messageOf(error)})`, {
    details: failure.details,
    cause: error,
  });
}

/**
 * Maps an error of a commit. LMDB reports a short write as an I/O error, and most file systems return a short write
 * when they become full. `freeBytes`, measured afterwards, distinguishes the two. In both cases the transaction is
 * aborted, and nothing of it was written.
 */
export function lmdbWriteError(operation: string, error: unknown, freeBytes: number): AlthingError {
  const failure = lmdbError(operation, error);
  if (failure.details["lmdb"] !== constants.errno.EIO || freeBytes >= FULL_BELOW_BYTES) return failure;
  return new AlthingError("DISK_FULL", `Cannot ${operation}: the disk is full`, {
    details: { ...failure.details, freeBytes },
    cause: error,
  });
}

/** Below this, a short write means that the disk is full. */
const FULL_BELOW_BYTES = 1024 * 1024;
