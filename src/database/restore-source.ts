/** The rows of a backup at one point in time, as the restores of SQL and of files read them. Types only. */
import type { KeyRange } from "../keyspace/key-range.ts";
import type { Row } from "../txn/transaction-service.ts";

/** The key is `key[0, keyLength)` and the value is `bytes[start, end)`. Both are valid only during the call. */
export type RowVisitor = (key: Uint8Array, keyLength: number, bytes: Uint8Array, start: number, end: number) => void;

/** Methods fail with DATA_CORRUPT, and as the backup's target does. */
export interface RestoreSource {
  /** Visits the rows in key order. After a few milliseconds of work, it yields the bytes of the backup just read. */
  visit(range: KeyRange, visitor: RowVisitor): AsyncIterable<number>;
  /** The same rows as copies, for small ranges. */
  pages(range: KeyRange): AsyncIterable<readonly Row[]>;
  /** About the sum of what `visit` yields for these ranges. */
  bytesIn(ranges: readonly KeyRange[]): Promise<number>;
}

export interface RestoreSummary {
  readonly name: string;
  /** Rows or objects. */
  readonly count: number;
  readonly warnings: readonly string[];
}

export interface RestoreControl {
  /** The same for every attempt of a restore, which then continues where the last one ended. */
  readonly id: string;
  readonly signal: AbortSignal;
  progress(doneBytes: number, totalBytes: number): void;
  /** Called before the restore becomes visible. Fails with ABORTED if it was canceled; afterwards it cannot be. */
  commit(summary: RestoreSummary): Promise<void>;
}
