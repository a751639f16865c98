/** The differences between two branches. */

import { BACKUP } from "../access/access-rule.ts";
import type { BranchDiff } from "./branch-admin.ts";
import { fields, list, nullable, number, oneOf, record, type Schema, text, textUpTo } from "./fields.ts";
import { route } from "./route.ts";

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
