/**
 * The size and the free space of a file system.
 * Source  statvfs(3): blocks are counted in units of `frsize`. `bsize` is the preferred size of a write.
 *
 * The two are equal on local disks. The bind mounts of Docker Desktop have a `bsize` of 1 MiB and an `frsize` of 4 KiB.
 */
import { statfsSync } from "node:fs";
import { statfs } from "node:fs/promises";

export interface DiskSpace {
  readonly capacityBytes: number;
  /** What a user other than root can still write. */
  readonly freeBytes: number;
}

interface BlockCounts {
  readonly blocks: number;
  readonly bavail: number;
  readonly bsize: number;
  /** Older versions of Node.js omit it. */
  readonly frsize?: number;
}

/** No local file system has larger blocks. */
const LOCAL_BLOCK_BYTES_MAX = 65_536;
const STAT_TIMEOUT_MS = 1_000;

/** The results of `askBlockBytes` by directory. */
const askedBlockBytes = new Map<string, number>();

/** Fails with system errors. */
export const diskSpace = async (directory: string): Promise<DiskSpace> => spaceOf(directory, await statfs(directory));

/** Fails with system errors. */
export const diskSpaceSync = (directory: string): DiskSpace => spaceOf(directory, statfsSync(directory));

export function spaceOf(directory: string, { blocks, bavail, bsize, frsize = 0 }: BlockCounts): DiskSpace {
  let unit = frsize > 0 ? frsize : bsize;
  if (frsize === 0 && bsize > LOCAL_BLOCK_BYTES_MAX && process.platform === "linux") {
    unit = askedBlockBytes.get(directory) ?? askBlockBytes(directory) ?? bsize;
    askedBlockBytes.set(directory, unit);
  }
  return { capacityBytes: blocks * unit, freeBytes: bavail * unit };
}

/** Asks the `stat` of coreutils or BusyBox for `frsize`. */
function askBlockBytes(directory: string): number | undefined {
  const { spawnSync } = process.getBuiltinModule("node:child_process");
  const options = { encoding: "utf8", timeout: STAT_TIMEOUT_MS } as const;
  const bytes = Number(spawnSync("stat", ["-f", "-c", "%S", "--", directory], options).stdout);
  return bytes > 0 ? bytes : undefined;
}
