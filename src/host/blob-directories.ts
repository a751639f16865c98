/**
 * A node's further directories for blobs, on real file systems.
 *
 * blob-directories/disjoint. No directory of a node is another one or lies in another one, whether by its name or
 *     through a symbolic link.
 * blob-directories/never-created. A missing directory is not created, because it may be on a disk that is not mounted.
 */
import { realpath, stat } from "node:fs/promises";
import { resolve, sep } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { diskError, errnoOf } from "./disk-error.ts";
import { NodeDisk } from "./node-disk.ts";

export interface HostDirectories {
  readonly data: { readonly path: string; readonly fileSystem: string };
  readonly further: readonly {
    readonly path: string;
    open(): Promise<{ readonly disk: NodeDisk; readonly fileSystem: string }>;
  }[];
}

/** Compares only the names, and touches no disk. Fails with CONFIG_INVALID. */
export function checkBlobDirectories(dataDirectory: string, blobDirs: readonly string[]): void {
  const paths = [dataDirectory, ...blobDirs].map((one) => resolve(one));
  for (const [at, path] of paths.entries())
    for (const other of paths.slice(0, at)) if (overlap(path, other)) throw overlapping(path, other);
}

/** The data directory must exist. The others are not touched before `open`, because their disks may hang. */
export async function blobDirectories(dataDirectory: string, blobDirs: readonly string[]): Promise<HostDirectories> {
  /** The real path of each directory that has been located. */
  const located = new Map<string, string>();
  const locate = async (path: string): Promise<string> => {
    located.delete(path);
    const [real, stats] = await Promise.all([realpath(path), stat(path)]).catch((error: unknown) => {
      if (errnoOf(error) !== "ENOENT") throw diskError(`open ${path}`, error);
      // blob-directories/never-created
      throw new AlthingError("DISK_FAILED", `Cannot open ${path}: it does not exist; mount its disk, or create it`);
    });
    for (const [other, otherReal] of located) if (overlap(real, otherReal)) throw overlapping(path, other);
    located.set(path, real);
    return String(stats.dev);
  };
  const data = resolve(dataDirectory);
  return {
    data: { path: data, fileSystem: await locate(data) },
    further: blobDirs.map((name) => {
      const path = resolve(name);
      return { path, open: async () => ({ fileSystem: await locate(path), disk: new NodeDisk(path) }) };
    }),
  };
}

/** blob-directories/disjoint */
function overlap(a: string, b: string): boolean {
  const [first, second] = [a.endsWith(sep) ? a : a + sep, b.endsWith(sep) ? b : b + sep];
  return first.startsWith(second) || second.startsWith(first);
}

function overlapping(path: string, other: string): AlthingError {
  const why = `it and ${other} are the same directory, or one is inside the other`;
  const next = "nothing was changed; give dir and each of blobDirs a directory of its own";
  return new AlthingError("CONFIG_INVALID", `Cannot store blobs in ${path}: ${why}; ${next}`, {
    details: { field: "blobDirs" },
  });
}
