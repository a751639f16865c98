/** One of the disks on which a node stores blobs: its data directory, or one of its `blobDirs`. */
import type { AlthingError } from "../../../base/errors.ts";
import type { Disk } from "../../../ports/disk.ts";
import type { BlobStore } from "../../../storage/blobs/blob-store.ts";

/** An operator creates this file in a directory to move its blobs to the node's other disks. */
export const DRAIN_FILE = "drain";

/** A further directory for blobs, as the host provides it. */
export interface BlobDirectory {
  readonly path: string;
  /**
   * Creates nothing. Each call returns a new port, because the disk may have been replaced. Fails with DISK_FAILED, or
   * with CONFIG_INVALID if the directory overlaps another one of this node.
   */
  open(): Promise<{ readonly disk: Disk; readonly fileSystem: string }>;
}

export interface BlobDirectories {
  readonly data: { readonly path: string; readonly fileSystem: string };
  readonly further: readonly BlobDirectory[];
}

export interface BlobDisk {
  readonly path: string;
  /** Equal for directories that share their free space. */
  readonly fileSystem: string | undefined;
  /** Undefined: the disk is not in use. */
  readonly store: BlobStore | undefined;
  /** Why it has failed. */
  readonly failure: string | undefined;
  readonly freeBytes: number;
  readonly isDraining: boolean;
  /** An operation has been running for a second or more. */
  readonly isSlow: boolean;
  /** Reports that `store` has returned DISK_FAILED. */
  fail(store: BlobStore, error: AlthingError): void;
  /** Called about once a second. Never waits for the disk. */
  tick(): void;
  close(): Promise<void>;
}
