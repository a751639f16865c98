/**
 * lmdb/same-file. Threads and large values reach an open environment by its path. Once that names another file, because
 *     the directory was deleted, moved or replaced, they fail. Otherwise a checkpoint could reach another node.
 */
import { join } from "node:path";
import { AlthingError } from "../../base/errors.ts";
import { diskError } from "../disk-error.ts";
import { fileIdentity } from "../file-identity.ts";

/** The identity of the environment's file. Undefined: there is none. Fails with DISK_FAILED. */
export function dataFileOf(directory: string): string | undefined {
  try {
    return fileIdentity(join(directory, "data.mdb"));
  } catch (error) {
    throw diskError(`find the file of ${directory}`, error);
  }
}

/** `file`: an earlier result of `dataFileOf`. Fails with DISK_FAILED. */
export function requireSameFile(directory: string, file: string | undefined): void {
  if (file === undefined || dataFileOf(directory) === file) return;
  throw new AlthingError("DISK_FAILED", `Cannot use ${directory}: it was deleted, moved or replaced while it was open`);
}
