/** What the replication protocol needs of a session. Types only. Calls fail with `SqlError`. */

export interface SqlReplication {
  /** Fails with 42501 unless the user may use replication slots. */
  authorize(): void;
  identify(): Promise<{ readonly systemId: string; readonly lsn: bigint; readonly database: string }>;
  /** Returns the slot's consistent point, which is also the name of its snapshot. */
  createSlot(slot: NewSlot): Promise<bigint>;
  dropSlot(name: string, waits: boolean): Promise<void>;
  /** Acquires the slot. The stream has the transactions that commit from `start` on and are not confirmed. */
  open(slot: string, start: bigint, options: readonly (readonly [string, string])[]): Promise<ReplicationStream>;
}

export interface NewSlot {
  readonly name: string;
  readonly plugin: string;
  readonly isTemporary: boolean;
  /** The session's transaction continues at the slot's snapshot. */
  readonly usesSnapshot: boolean;
}

export interface ReplicationMessage {
  /** Relation and Type have that of the change which needs them. */
  readonly lsn: bigint;
  /** The commit timestamp of its transaction. */
  readonly at: number;
  readonly bytes: Uint8Array;
}

export interface ReplicationStream {
  /** `wal_sender_timeout`; 0: none. */
  readonly timeoutMs: number;
  /** All transactions before this position have been returned. */
  readonly sentLsn: bigint;
  /** False if `next` has reached the present. */
  readonly hasMore: boolean;
  /** The messages of about a megabyte of changes, perhaps none. The caller consumes all before the next call. */
  next(): Promise<Iterable<ReplicationMessage>>;
  /** Without `hasMore`: resolves when there may be new changes, after a few seconds, or when `signal` aborts. */
  wait(signal: AbortSignal): Promise<void>;
  /** Acknowledges the transactions before `lsn`, in the background. May be called at any time. */
  confirm(lsn: bigint): void;
  /** Stores the last confirmation, and releases the slot. Never fails. */
  close(): Promise<void>;
}
