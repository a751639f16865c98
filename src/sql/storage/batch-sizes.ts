/** How many items SQL processes in one step. No result depends on these sizes, so tests reduce them, down to 1. */
export interface BatchSizes {
  /** Keys that one call locks or writes. The node runs other work between calls. */
  readonly keys: number;
  /** The first page of a scan, and the largest one. */
  readonly firstPageRows: number;
  readonly pageRows: number;
  /** Keys or ranges of a lookup join or a correlated subquery that share a request. */
  readonly lookups: number;
  /** Rows that ANALYZE samples, roughly. Only plans depend on it. */
  readonly sampleRows: number;
  /** Parent rows of foreign keys that are locked, or whose children are found, in one batch. */
  readonly parents: number;
  /** Checks of deferrable keys that share a scan. */
  readonly keyChecks: number;
  /** Stored rows that DDL processes between two yields: about a millisecond of work. */
  readonly storedRows: number;
  /** A statement that writes this many keys is large: it sorts its writes and ingests them as segments. */
  readonly largeKeys: number;
  /** The size of such a segment. A statement that writes this many bytes is large too. */
  readonly segmentBytes: number;
  /** The rows of a segment that UPDATE or DELETE writes. A tablet looks up each, and its reads wait meanwhile. */
  readonly segmentRows: number;
  /** The bytes that a large statement sorts in memory, and the temporary files that it merges in one step. */
  readonly sortBytes: number;
  readonly sortFanIn: number;
  /** Pending checks of constraints that stay in memory. */
  readonly checks: number;
  /**
   * A row with more bytes stores its longest values out of line, in chunks of `chunkBytes`
   * (design/sql.md#rows-and-keys).
   */
  readonly rowBytes: number;
  readonly chunkBytes: number;
}

export const defaultBatchSizes: BatchSizes = {
  keys: 256,
  firstPageRows: 128,
  pageRows: 1_024,
  lookups: 1_024,
  // A third of PostgreSQL's, because the values are decoded and sorted on the core thread.
  sampleRows: 10_000,
  parents: 500,
  keyChecks: 256,
  storedRows: 128,
  largeKeys: 2_048,
  segmentBytes: 1024 * 1024,
  segmentRows: 8_192,
  sortBytes: 4 * 1024 * 1024,
  sortFanIn: 128,
  checks: 4_096,
  rowBytes: 1024 * 1024,
  chunkBytes: 256 * 1024,
};
