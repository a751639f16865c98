/** The contract below `Sql`. Parameters and results are strings, so a call can cross a thread or a socket. */
import type { ColumnType } from "./sql-values.ts";

export interface SqlStatement {
  readonly text: string;
  readonly parameters: readonly (string | null)[];
}

export interface SqlRequest {
  /** A session from `open`. Without one, the request is a transaction of its own. */
  readonly session?: number | undefined;
  readonly text: string;
  /** Undefined: `text` is a script of any number of statements, and its results are discarded. */
  readonly parameters: readonly (string | null)[] | undefined;
  /** In a session: these run first, and their results are discarded. If one fails, `text` does not run. */
  readonly before?: readonly SqlStatement[] | undefined;
  /** The caller converts `bigint` to a number. A statement that returns a larger value must change nothing. */
  readonly needsSafeIntegers?: boolean | undefined;
  /** The session belongs to a change feed or a listener, which never finishes. It ends when the client closes. */
  readonly isBackground?: boolean;
  /** The request runs even if the session's transaction has ended, as COMMIT PREPARED must. */
  readonly spansTransactions?: boolean;
  /** `text` is one COPY, whose data passes through this. The response has its tag. */
  readonly copy?: CopyData | undefined;
  /** Runs no statement, but waits for notifications. The session keeps them from the first such request on. */
  readonly takesNotifications?: boolean;
}

/** Has `read` for COPY FROM STDIN, and `write` for COPY TO STDOUT. One call runs at a time, and owns its chunk. */
export interface CopyData {
  /** Resolves with the next chunk, which is not empty, or with undefined at the end. */
  readonly read?: () => Promise<Uint8Array | undefined>;
  readonly write?: (chunk: Uint8Array) => Promise<void>;
}

export const COPY_CHUNK_BYTES: number = 64 * 1024;

export interface Notification {
  readonly channel: string;
  readonly payload: string;
}

export interface SqlResponse {
  readonly columns: readonly (ColumnType & { readonly name: string })[];
  readonly rows: readonly (readonly (string | null)[])[];
  /** The command tag, such as `UPDATE 5`. */
  readonly tag: string;
  readonly notifications?: readonly Notification[];
}

export const EMPTY_RESPONSE: SqlResponse = { columns: [], rows: [], tag: "" };

/** The number of connections beyond the limit of a pool that can be open to finish prepared transactions. */
export const SPARE_CONNECTIONS = 4;

export interface OpenOptions {
  /** Reports that the caller no longer waits, and does not fail the call. */
  readonly signal?: AbortSignal | undefined;
  /** A full pool opens a spare connection, because its sessions may wait for locks that this one releases. */
  readonly isUrgent?: boolean | undefined;
  /** The sessions of the transactions whose functions make this call, and may be waiting for it. */
  readonly enclosing?: readonly number[] | undefined;
}

/** Methods fail with `SqlError`, or with AlthingError CLOSED or UNREACHABLE. */
export interface SqlService {
  /** Reserves a session for a transaction. */
  open(options?: OpenOptions): Promise<number>;
  /** Cancels the running statement, rolls back an open transaction and releases the session. */
  close(session: number): Promise<void>;
  /** An aborted signal cancels the statement, which then fails with 57014 unless it has already finished. */
  run(request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse>;
}
