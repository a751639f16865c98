/**
 * The staging directory of a restore, next to its destination. The restore writes the new cluster's data directories
 * here and finally renames it to the destination. Until then they are marked (foreign-directory/incomplete), so an
 * interrupted restore leaves nothing that could start.
 *
 * staging/one-restore. Only one restore at a time uses a staging directory. It holds a lock there, which is released
 *     when it exits.
 * staging/deletes-only-own-files. A restore deletes the files of an interrupted restore, and nothing else: the lock
 *     file must identify a staging directory, and every name in it must be one that a restore creates.
 * staging/marks-last. The lock file and the marks are deleted after the data, since a deletion can be interrupted.
 */

import { lstat, mkdir, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import path from "node:path";
import { shellWord } from "../../base/shell-word.ts";
import { DEV_PROFILE_FILE } from "../../client/client-profile.ts";
import { syncDirectory } from "../../host/sync-directory.ts";
import { hasErrno } from "../../host/system-error.ts";
import type { DiskLock } from "../../ports/disk.ts";
import { INCOMPLETE_FILE } from "../../server/foreign-directory.ts";
import { DEV_LOCK_FILE, lockDirectory } from "../dev/directory-lock.ts";
import { CliFailure } from "../failure.ts";
import { ifMissing } from "../local-files.ts";

const OWNER_FILE = `${DEV_LOCK_FILE}.owner`;
const OWN_NAMES = new RegExp(`^(node-[0-9]+|${DEV_PROFILE_FILE.replace(".", "\\.")}(\\.new)?)$`);

export class StagingDirectory {
  /** The parent of the nodes' data directories. */
  readonly path: string;
  /** True: an earlier restore was interrupted here, and its files were deleted. */
  readonly clearedLeftovers: boolean;
  readonly #destination: string;
  readonly #lock: DiskLock;
  readonly #nodes: string[] = [];

  private constructor(destination: string, lock: DiskLock, clearedLeftovers: boolean) {
    this.path = stagingPathOf(destination);
    this.clearedLeftovers = clearedLeftovers;
    this.#destination = destination;
    this.#lock = lock;
  }

  /** Fails with `conflict` if another restore is using the directory, or if it contains foreign files. */
  static async open(destination: string): Promise<StagingDirectory> {
    const staging = stagingPathOf(destination);
    // In a shared parent, another user could have prepared it with symbolic links.
    const found = await lstat(staging).catch(ifMissing);
    if (found !== undefined && (!found.isDirectory() || found.uid !== (process.geteuid?.() ?? found.uid)))
      throw foreign(staging);
    const before = await namesIn(staging);
    if (before.length > 0 && !before.includes(DEV_LOCK_FILE)) throw foreign(staging); // staging/deletes-only-own-files
    const problem = (holder: string): string => `Cannot restore into ${destination}: ${holder} is restoring into it`;
    const lock = await lockDirectory(staging, problem, "wait until it finishes, or choose another --dir");
    try {
      const leftovers = (await namesIn(staging)).filter((name) => name !== DEV_LOCK_FILE && name !== OWNER_FILE);
      if (!leftovers.every((name) => OWN_NAMES.test(name))) throw foreign(staging);
      for (const name of leftovers) await removeEntry(path.join(staging, name));
      return new StagingDirectory(destination, lock, leftovers.length > 0);
    } catch (error) {
      await lock.close();
      throw error;
    }
  }

  /** Creates the data directory of a node. No node starts on it before `finish` or `finishNode`. */
  async addNode(name: string): Promise<void> {
    const directory = path.join(this.path, name);
    await mkdir(directory, { mode: 0o700 });
    await writeFile(path.join(directory, INCOMPLETE_FILE), "");
    this.#nodes.push(directory);
  }

  /**
   * Renames the directory to its destination, which must be missing or empty. The lock moves with it and is released
   * last. `althing dev` takes the same lock, so a local cluster cannot start there too early.
   */
  async finish(options: { readonly isLocalCluster: boolean }): Promise<void> {
    await this.#complete();
    await rename(this.path, this.#destination);
    await syncDirectory(path.dirname(this.#destination));
    await rm(path.join(this.#destination, OWNER_FILE), { force: true });
    if (!options.isLocalCluster) await rm(path.join(this.#destination, DEV_LOCK_FILE), { force: true });
    await this.#lock.close();
  }

  /** Renames one node's directory to the destination, which must be missing or empty, and deletes the rest. */
  async finishNode(name: string): Promise<void> {
    await this.#complete();
    await rename(path.join(this.path, name), this.#destination);
    await syncDirectory(path.dirname(this.#destination));
    await this.abandon();
  }

  async abandon(): Promise<void> {
    for (const name of await namesIn(this.path))
      if (name !== DEV_LOCK_FILE) await removeEntry(path.join(this.path, name));
    await rm(this.path, { recursive: true, force: true });
    await this.#lock.close();
  }

  async #complete(): Promise<void> {
    for (const directory of this.#nodes) {
      await rm(path.join(directory, INCOMPLETE_FILE));
      await syncDirectory(directory);
    }
    await syncDirectory(this.path);
  }
}

/**
 * Fails with `conflict` unless a staging directory can be renamed to `destination`, which the user has called `name`.
 * It must be missing or empty, so that nothing is overwritten and no clusters are mixed.
 */
export async function requireReplaceable(
  verb: "restore" | "recover",
  destination: string,
  name: string,
): Promise<void> {
  const rejected = (reason: string, next = "choose another --dir"): CliFailure =>
    new CliFailure("conflict", `Cannot ${verb} into ${name}: ${reason}`, { next: `${next}; nothing was changed` });
  const found = await lstat(destination).catch(ifMissing);
  if (found === undefined) return;
  if (found.isFile()) throw rejected("it is a file");
  if (found.isSymbolicLink() || found.dev !== (await stat(path.dirname(destination))).dev) {
    const kind = found.isSymbolicLink() ? "symbolic link" : "mount point";
    throw rejected(`it is a ${kind}`, `choose a directory in it, such as --dir ${shellWord(path.join(name, "data"))}`);
  }
  if ((await readdir(destination)).length > 0) throw rejected("the directory is not empty");
}

/** Deletes a file or a node's directory (staging/marks-last). Does not follow a symbolic link. */
async function removeEntry(entry: string): Promise<void> {
  const names = (await lstat(entry)).isDirectory() ? await readdir(entry) : [];
  for (const name of names) if (name !== INCOMPLETE_FILE) await rm(path.join(entry, name), { recursive: true });
  await rm(entry, { recursive: true });
}

function stagingPathOf(destination: string): string {
  return `${destination}.restoring`;
}

function foreign(staging: string): CliFailure {
  const reason = `the staging directory ${staging} belongs to another user, or contains files that no restore created`;
  const next = "move that directory away, or choose another --dir; nothing was deleted";
  return new CliFailure("conflict", `Cannot restore: ${reason}`, { next });
}

/** Empty if the directory is missing. */
async function namesIn(directory: string): Promise<readonly string[]> {
  try {
    return await readdir(directory);
  } catch (error) {
    if (hasErrno(error) && error.code === "ENOENT") return [];
    if (hasErrno(error) && error.code === "ENOTDIR") throw foreign(directory);
    throw error;
  }
}
