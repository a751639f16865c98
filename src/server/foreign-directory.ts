/**
 * Recognizes the directories that are mistaken for a data directory.
 *
 * foreign-directory/rejected. A node does not create its files in a directory that Althing uses for something else. It
 *     would start empty there, and on a disk of `blobDirs` it would delete all blobs, because no file references them.
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { AlthingError } from "../base/errors.ts";

/** foreign-directory/rejected. Fails with DATA_FOREIGN. */
export function requireNoOtherUse(dir: string): void {
  const use = otherUseOf(dir);
  if (use === undefined) return;
  const reason = `${use}; nothing was changed; choose another directory`;
  throw new AlthingError("DATA_FOREIGN", `Cannot use the data directory ${dir}: ${reason}`);
}

function otherUseOf(dir: string): string | undefined {
  const has = (...names: readonly string[]): boolean => existsSync(join(dir, ...names));
  if (has("identity")) return undefined;
  if (has("wal") && has("meta")) return "it has the data of a node, but the file identity is missing";
  if (has("cluster.json") && has("node-1")) return "it holds a local cluster of `althing dev`";
  if (has("disk") && has("blobs")) return "it is one of the blobDirs of a node";
  if (has("althing-backup.json")) return "it holds backups, which `althing restore cluster` reads";
  if (has("ca.key") && has("profile.json")) return "it holds the certificates of `althing init`";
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
