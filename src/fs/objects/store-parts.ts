/** What the parts of the object store share. */
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { ContentStore } from "../contents/content-store.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { ChangeQueue } from "./change-queue.ts";
import type { FolderQuotas } from "./folder-quotas.ts";
import type { ObjectVersions } from "./object-versions.ts";
import type { ReadQueue } from "./read-queue.ts";

export interface StoreParts {
  readonly database: Database<Uint8Array>;
  readonly contents: ContentStore;
  readonly clock: Clock;
  readonly kernels: Kernels;
  readonly names: NameTree;
  readonly versions: ObjectVersions;
  readonly quotas: FolderQuotas;
  readonly changes: ChangeQueue;
  readonly reads: ReadQueue;
  /** Makes ids that are never made again. */
  readonly newId: () => string;
  /** The size of a full blob. */
  readonly blobBytes: number;
  /** The least that a part of an upload has, except the last one. */
  readonly partBytesMin: number;
  /** The appends that an object remembers. */
  readonly tokensMax: number;
}
