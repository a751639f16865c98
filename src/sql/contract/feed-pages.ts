/** The JSON that `althing_read_changes` returns to the TypeScript client (`client/sql/changes.ts`). Types only. */
import type { ChangedColumn, RowChange } from "./table-changes.ts";

export interface FeedPage {
  readonly items: readonly (FeedChanges | FeedCommit)[];
  /** The argument of the next call. Opaque. */
  readonly next: string;
  /** All transactions up to this position are in this page or in earlier ones. */
  readonly completed: string;
}

export interface FeedChanges {
  readonly type: "changes";
  readonly schema: string;
  readonly table: string;
  readonly columns: readonly Pick<ChangedColumn, "name" | "type" | "element" | "isKey">[];
  /** One value for each of `columns`. In an old row, those without `isKey` are null. */
  readonly changes: readonly RowChange[];
}

export interface FeedCommit {
  readonly type: "commit";
  /** An LSN with leading zeros, so that positions sort as strings. */
  readonly position: string;
  /** Milliseconds since 1970. */
  readonly timeMs: number;
}
