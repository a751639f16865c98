/**
 * A session in which a MapReduce job reads a query or loads a table (design/jobs.md#outputs). Types only. Fails with
 * `SqlError`.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { SqlSessionOptions } from "./sql-session.ts";

export interface JobSessions {
  openForJob(options: SqlSessionOptions): Promise<JobSession>;
}

export interface LoadTarget {
  readonly schema: string;
  readonly table: string;
  readonly mode: "append" | "replace";
}

/** A row of the keyspace that records the outcome of a load. */
export interface Receipt {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Make one call, and then close the session. */
export interface JobSession {
  /** Tries a load without rows, and rolls it back. Returns the columns that a load can set. */
  check(target: LoadTarget): Promise<readonly string[]>;
  /**
   * Loads JSON lines, and writes the receipt, in one transaction. If the receipt exists, nothing is changed, and the
   * result is its value.
   */
  load(target: LoadTarget, lines: AsyncIterable<Uint8Array>, receipt: Receipt): Promise<Uint8Array | undefined>;
  /** Like `load`, but writes only the receipt. */
  putReceipt(receipt: Receipt): Promise<Uint8Array | undefined>;
  /** The key ranges that the query can be split by. Undefined: it must be read as a whole. */
  ranges(query: string, at: Timestamp): Promise<readonly KeyRange[] | undefined>;
  /** The result as JSON lines. `range`: a part of `ranges`. */
  lines(query: string, at: Timestamp, range: KeyRange | undefined): AsyncIterable<string>;
  /** Rolls back, and fails the running call. */
  close(): Promise<void>;
}
