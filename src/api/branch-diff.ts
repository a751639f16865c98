/** The differences between two branches. */

import { BACKUP } from "../access/access-rule.ts";
import type { BucketDiff } from "../fs/objects/file-changes.ts";
import type { DatabaseDiff } from "../sql/contract/sql-diff.ts";
import { fields, list, nullable, number, oneOf, record, type Schema, text, textUpTo } from "./fields.ts";
import { route } from "./route.ts";

/** What turns one branch into another. It lists only what differs. */
export interface BranchDiff {
  readonly databases: readonly DatabaseDiff[];
  readonly buckets: readonly BucketDiff[];
}

export interface DiffProgress {
  /** The table or bucket that is being compared. Empty before the first. */
  readonly current: string;
  /** The rows of both branches that were read, and the files that were compared. */
  readonly rows: number;
  readonly files: number;
}

export interface DiffRequest {
  readonly from: string;
  readonly to: string;
  /** Chosen at random by the client, which repeats the request until it has the result. */
  readonly id: string;
}

export interface DiffState {
  readonly progress: DiffProgress;
  /** Null: it has not ended within a second. */
  readonly result: BranchDiff | null;
}

const change = oneOf(["created", "dropped", "changed"]);
const table = record({ table: text, inserted: number, updated: number, deleted: number });
const result: Schema<BranchDiff> = record({
  databases: list(record({ database: text, change, statements: list(text), tables: list(table) })),
  buckets: list(record({ bucket: text, change, added: number, changed: number, removed: number })),
});

export const branchDiffRoutes = {
  /** It reads all data of both branches. The node stops when the client has not repeated the request for 15 seconds. */
  diff: route("GET branch-diff", BACKUP, "compare the branches", {
    isLongPoll: true,
    request: fields({ from: textUpTo(128), to: textUpTo(128), id: textUpTo(64) }),
    response: record({ progress: record({ current: text, rows: number, files: number }), result: nullable(result) }),
  }),
};
