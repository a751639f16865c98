/**
 * Decides whether a directory is one of this node's disks.
 * Layout  on each further disk `disk` (its identity, JSON), `lock` and `blobs/`; in the data directory `disks` (JSON).
 *
 * disk-identity/own-blobs-only. Blob ids are unique only within a cluster, so a foreign disk would serve the contents
 *     of other files. A disk with blobs is used only if this data directory has used it before, or if it names this
 *     node and the cluster's random identity. The cluster's name is not enough, because most clusters have the default.
 * disk-identity/unmounted. An empty directory at a path that has had a disk is not used, unless it has the file
 *     `new-disk`. It may be a mount point without its disk, and blobs would fill the file system below it.
 */
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { AlthingError } from "../../../base/errors.ts";
import { Semaphore } from "../../../base/semaphore.ts";
import type { Disk } from "../../../ports/disk.ts";
import { BLOBS_DIRECTORY } from "../../../storage/blobs/blob-files.ts";
import { DATA_FORMAT } from "../../data-directory.ts";
import { readSmallFile, replaceFile } from "../../small-files.ts";

export const NEW_DISK_FILE = "new-disk";
export const REGISTRY_FILE = "disks";
const IDENTITY_FILE = "disk";
const FILE_BYTES_MAX = 1024 * 1024;

export interface DiskOwner {
  readonly cluster: string;
  readonly nodeId: number;
  /** In hex. Undefined: the node has not been enrolled yet. */
  readonly clusterIdentity: string | undefined;
}

export interface DiskIdentity extends DiskOwner {
  /** Random. */
  readonly disk: string;
}

/** The further disks that a data directory has ever used, and the paths that have had one. */
export class DiskRegistry {
  readonly #disk: Disk;
  readonly #writes = new Semaphore(1);
  ids: readonly string[] = [];
  paths: readonly string[] = [];

  private constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** Fails with DATA_CORRUPT, DISK_FAILED. */
  static async open(disk: Disk): Promise<DiskRegistry> {
    const registry = new DiskRegistry(disk);
    const fields = await readFields(disk, REGISTRY_FILE);
    if (fields === undefined) return registry;
    const { ids, paths } = fields;
    if (!isStrings(ids) || !isStrings(paths)) {
      const next = "check that all blobDirs are mounted, then delete the file";
      throw new AlthingError("DATA_CORRUPT", `Cannot read the data directory: ${REGISTRY_FILE} is damaged; ${next}`);
    }
    registry.ids = ids;
    registry.paths = paths;
    return registry;
  }

  add(id: string, path: string): Promise<void> {
    return this.#writes.run(() => this.#store([...new Set([...this.ids, id])], [...new Set([...this.paths, path])]));
  }

  forgetPaths(paths: readonly string[]): Promise<void> {
    const isKept = (path: string): boolean => !paths.includes(path);
    return this.#writes.run(() => this.#store(this.ids, this.paths.filter(isKept)));
  }

  async #store(ids: readonly string[], paths: readonly string[]): Promise<void> {
    if (ids.length === this.ids.length && paths.length === this.paths.length) return;
    await replaceFile(this.#disk, REGISTRY_FILE, utf8(`${JSON.stringify({ ids, paths }, null, 2)}\n`));
    this.ids = ids;
    this.paths = paths;
  }
}

/** `undecided`: the disk has blobs, and the node does not know its cluster's identity yet. */
export type Admission = { readonly type: "new" } | { readonly type: "own" | "undecided"; readonly id: string };

/** Changes nothing. Fails with DATA_FOREIGN, DATA_NEWER, DATA_OLDER, and with DISK_FAILED if the disk is absent. */
export async function admit(
  disk: Disk,
  { path, owner, registry }: { readonly path: string; readonly owner: DiskOwner; readonly registry: DiskRegistry },
): Promise<Admission> {
  const foreign = (why: string): AlthingError => {
    const next = "nothing in it was changed; choose another directory, or empty it";
    return new AlthingError("DATA_FOREIGN", `Cannot store blobs in ${path}: ${why}; ${next}`);
  };
  const names = await disk.list("");
  const identity = await readDiskIdentity(disk);
  if (identity === undefined) {
    // disk-identity/unmounted
    if (registry.paths.includes(path) && !names.includes(NEW_DISK_FILE)) {
      const next = `mount it, or create the file ${NEW_DISK_FILE} in the directory if the disk is new`;
      throw new AlthingError("DISK_FAILED", `Cannot find the disk: its directory has no identity file; ${next}`);
    }
    if (names.includes("identity")) throw foreign("it is the data directory of a node");
    if (names.includes(BLOBS_DIRECTORY)) throw foreign("it has blobs, but no identity file");
    return { type: "new" };
  }
  const id = identity.disk;
  if (registry.ids.includes(id)) return { type: "own", id };
  if (identity.nodeId !== owner.nodeId || identity.cluster !== owner.cluster)
    throw foreign(`it belongs to node ${identity.nodeId} of cluster "${identity.cluster}"`);
  if (!names.includes(BLOBS_DIRECTORY)) return { type: "own", id }; // the node stopped before it registered the disk
  // disk-identity/own-blobs-only
  if (owner.clusterIdentity === undefined) return { type: "undecided", id };
  if (identity.clusterIdentity !== owner.clusterIdentity) throw foreign("it belongs to another cluster of that name");
  return { type: "own", id };
}

/** Fails with DISK_FAILED, also if the file is damaged, and with DATA_NEWER, DATA_OLDER. */
export async function readDiskIdentity(from: Disk): Promise<DiskIdentity | undefined> {
  const fields = await readFields(from, IDENTITY_FILE);
  if (fields === undefined) return undefined;
  const { format, cluster, nodeId, clusterIdentity, disk } = fields;
  if (typeof format === "number" && format !== DATA_FORMAT) {
    const why = `it has format ${format}, and this version supports only format ${DATA_FORMAT}; nothing was changed`;
    throw new AlthingError(format > DATA_FORMAT ? "DATA_NEWER" : "DATA_OLDER", `Cannot use a disk of blobDirs: ${why}`);
  }
  if (format !== DATA_FORMAT || typeof cluster !== "string" || typeof nodeId !== "number" || typeof disk !== "string")
    throw new AlthingError("DISK_FAILED", "Cannot use the disk: its identity file is damaged");
  return { cluster, nodeId, disk, clusterIdentity: typeof clusterIdentity === "string" ? clusterIdentity : undefined };
}

export async function writeDiskIdentity(disk: Disk, identity: DiskIdentity): Promise<void> {
  await replaceFile(disk, IDENTITY_FILE, utf8(`${JSON.stringify({ format: DATA_FORMAT, ...identity }, null, 2)}\n`));
}

/** A file that is not a JSON object has no fields. */
async function readFields(disk: Disk, path: string): Promise<Readonly<Record<string, unknown>> | undefined> {
  const bytes = await readSmallFile(disk, path, FILE_BYTES_MAX);
  if (bytes === undefined) return undefined;
  try {
    const value: unknown = JSON.parse(fromUtf8(bytes));
    return typeof value === "object" ? { ...value } : {};
  } catch {
    return {};
  }
}

const isStrings = (value: unknown): value is readonly string[] =>
  Array.isArray(value) && value.every((one) => typeof one === "string");
