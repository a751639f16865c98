/** Maps operating system errors to DISK_FULL, which is transient, and DISK_FAILED, which is permanent. */

import { constants } from "node:os";
import { AlthingError } from "../base/errors.ts";
import { isError } from "../base/realm.ts";

/** No space, no quota, or the file-size limit of the process: nothing is broken. */
const FULL = new Set(["ENOSPC", "EDQUOT", "EFBIG"]);

const RAISE_LIMIT = "raise the limit of open files with ulimit -n, or LimitNOFILE in the unit";
const CHANGE_OWNER = "make the node's user the owner of the directory and of all files in it, with chown -R";
/** The errors that are not the fault of the disk. */
const CAUSES: Readonly<Record<string, { readonly reason: string; readonly next: string }>> = {
  EMFILE: { reason: "the process has too many open files (EMFILE)", next: RAISE_LIMIT },
  ENFILE: { reason: "the machine has too many open files (ENFILE)", next: "raise fs.file-max with sysctl" },
  EACCES: { reason: "permission denied (EACCES)", next: CHANGE_OWNER },
  EXDEV: { reason: "they are on different file systems (EXDEV)", next: "move it with mv, and retry" },
};

/** The name of the errno, or the message of an error that has none. */
export function errnoOf(error: unknown): string {
  if (isError(error)) {
    // libuv has no name for it: the code is "Unknown system error -122" on Linux.
    if ("errno" in error && error.errno === -constants.errno.EDQUOT) return "EDQUOT";
    return "code" in error && typeof error.code === "string" ? error.code : error.message;
  }
  return String(error);
}

/** `final`: a full disk counts as a failed one too, because what was lost had been accepted before. */
export function diskError(operation: string, error: unknown, options: { readonly final?: boolean } = {}): AlthingError {
  if (error instanceof AlthingError) return error;
  const errno = errnoOf(error);
  const full = FULL.has(errno) && options.final !== true;
  const known = CAUSES[errno];
  const reason = known?.reason ?? (FULL.has(errno) ? `the disk is full (${errno})` : `the disk returned ${errno}`);
  return new AlthingError(full ? "DISK_FULL" : "DISK_FAILED", `Cannot ${operation}: ${reason}`, {
    details: { errno, ...(known && { next: known.next }) },
    cause: error,
  });
}
