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
  /** Entries in one commit of a bulk write. Each step of such a commit takes a few milliseconds. */
  readonly bulkEntries: number;
  /** Replaces `bulkEntries` while concurrent writers' commits queue behind these entries, often in the same tablet. */
  readonly onlineBulkEntries: number;
  /** An INSERT of this many rows into a table created by the same transaction becomes a bulk write. */
  readonly loadRows: number;
  /** COPY into such a table checks its foreign keys when more checks than this have accumulated. */
  readonly loadChecks: number;
}

export const defaultBatchSizes: BatchSizes = {
  keys: 256,
  firstPageRows: 128,
  pageRows: 1_024,
  lookups: 1_024,
  // A third of PostgreSQL's, because sorting a column's values blocks the event loop.
  sampleRows: 10_000,
  parents: 500,
  keyChecks: 256,
  storedRows: 128,
  bulkEntries: 1_024,
  onlineBulkEntries: 256,
  loadRows: 1_000,
  loadChecks: 5_000,
};
