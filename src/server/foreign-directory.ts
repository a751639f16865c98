/**
 * Recognizes the directories that are mistaken for a data directory.
 *
 * foreign-directory/rejected. A node does not create its files in a directory that Althing uses for something else. It
 *     would start empty there, and on a disk of `blobDirs` it would delete all blobs, because no file references them.
 *     Nor does it use a directory with foreign files where it keeps the temporary files of jobs, which it deletes.
 * foreign-directory/incomplete. Nothing uses a directory that a restore or a recovery has not finished. A node would
 *     start there without its users, or without some of its data.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { RUNS_DIRECTORY, WORK_DIRECTORY } from "../node/jobs/job-directories.ts";

/** A data directory has this file while a restore or a recovery writes it. */
export const INCOMPLETE_FILE = "incomplete";

/** foreign-directory/incomplete. Fails with DATA_FOREIGN. */
export function requireComplete(dir: string): void {
  if (!existsSync(join(dir, INCOMPLETE_FILE))) return;
  const reason = "the restore or recovery that writes it has not finished; nothing was changed";
  const next = "run that command again, and use the directory that it prints";
  throw new AlthingError("DATA_FOREIGN", `Cannot use the data directory ${dir}: ${reason}`, { details: { next } });
}

/** foreign-directory/rejected. Fails with DATA_FOREIGN, or with DATA_CORRUPT if only the identity is missing. */
export function requireNoOtherUse(dir: string): void {
  const has = (...names: readonly string[]): boolean => existsSync(join(dir, ...names));
  requireComplete(dir);
  if (has("identity")) return;
  if (has("wal") && has("meta")) {
    const reason = "it has the data of a node, but the file identity is missing; nothing was changed";
    throw new AlthingError("DATA_CORRUPT", `Cannot use the data directory ${dir}: ${reason}`);
  }
  const use = otherUseOf(dir, has);
  if (use === undefined) return;
  const reason = `${use}; nothing was changed; choose another directory`;
  throw new AlthingError("DATA_FOREIGN", `Cannot use the data directory ${dir}: ${reason}`);
}

function otherUseOf(dir: string, has: (...names: readonly string[]) => boolean): string | undefined {
  if (has("cluster.json") && has("node-1")) return "it holds a local cluster of `althing dev`";
  if (has("disk") && has("blobs")) return "it is one of the blobDirs of a node";
  if (has("althing-backup.json")) return "it holds backups, which `althing restore cluster` reads";
  if (has("ca.key") && has("profile.json")) return "it holds the certificates of `althing init`";
  const cleared = [WORK_DIRECTORY, RUNS_DIRECTORY].find((name) => namesIn(join(dir, name)).length > 0);
  if (cleared !== undefined) return `it has files in ${cleared}, which a node would delete`;
  const inner = namesIn(dir).find((name) => has(name, "identity") && has(name, "wal"));
  return inner === undefined ? undefined : `it contains the data directory ${join(dir, inner)}`;
}

function namesIn(dir: string): readonly string[] {
  try {
    return readdirSync(dir);
  } catch {
    return []; // the node creates the directory, or reports why it cannot use it
  }
}
