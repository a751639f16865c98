/** The work queue entries of `garbage.ts`. */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { garbageKey } from "./object-keys.ts";

export type GarbageRow =
  | ({ readonly type: "parts" } & EndedUpload)
  | { readonly type: "bucket" }
  /** The folders above a deleted file may be empty. */
  | ({ readonly type: "folder"; readonly key: string } & CountingBucket)
  | { readonly type: "layout"; readonly bucket: string | undefined }
  | ({ readonly type: "snapshot" } & RetainedRows);

/** The bucket that still counts the garbage, unless it was deleted. */
export interface CountingBucket {
  readonly bucket: string;
  readonly bucketId: string;
}

export interface EndedUpload extends CountingBucket {
  /** The numbers of the parts that the completed object does not use. Absent: the upload was aborted. */
  readonly unused?: readonly number[];
}

/** The rows retained for a removed snapshot (`snapshots.ts`). */
export interface RetainedRows extends CountingBucket {
  /** The key up to which the rows are processed. */
  readonly after?: Tuple;
}

export const encodeGarbage = (row: GarbageRow): Uint8Array => utf8(JSON.stringify(row));
// Written above
export const decodeGarbage = (bytes: Uint8Array): GarbageRow => JSON.parse(fromUtf8(bytes)) as GarbageRow;

/** `id` must have no entry yet. After the commit the caller starts the removal, or sets `QueuedChange.hasGarbage`. */
export function addGarbage(rows: TransactionRows, id: string, row: GarbageRow): void {
  rows.noteAbsent(garbageKey(id));
  rows.put(garbageKey(id), encodeGarbage(row));
}
