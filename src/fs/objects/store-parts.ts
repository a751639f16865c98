/** The dependencies that the components of the object store share. */
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { EncryptedContents } from "../encryption/encrypted-contents.ts";
import type { ObjectEncryption } from "../encryption/object-encryption.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { BucketTable } from "./bucket-table.ts";
import type { ChangeQueue } from "./change-queue.ts";
import type { FolderQuotas } from "./folder-quotas.ts";
import type { ObjectVersions } from "./object-versions.ts";
import type { ReadQueue } from "./read-queue.ts";

export interface StoreParts {
  readonly database: Database<Uint8Array>;
  readonly contents: EncryptedContents;
  readonly encryption: ObjectEncryption;
  readonly clock: Clock;
  readonly kernels: Kernels;
  /** Cached for up to a second. */
  readonly buckets: Pick<BucketTable, "get">;
  readonly names: NameTree;
  readonly versions: ObjectVersions;
  readonly quotas: FolderQuotas;
  readonly changes: ChangeQueue;
  readonly reads: ReadQueue;
  readonly newId: () => string;
  /** The size of a full blob. */
  readonly blobBytes: number;
  /** Minimum size of each part of an upload except the last. */
  readonly partBytesMin: number;
  /** Append tokens retained per object. */
  readonly tokensMax: number;
}
