/**
 * How the SQL layer starts its worker threads (design/sql.md#budgets). Types only. `threads/messages.ts` defines the
 * messages.
 */

/** Plain data. The memory of `buffers` moves to the receiver, so it must hold nothing else. */
export interface ThreadMessage {
  readonly buffers?: readonly Uint8Array[];
}

export interface ThreadListener {
  /** Messages arrive in the order in which they were sent, and never during a call of `send`. */
  message(message: ThreadMessage): void;
  /** Called at most once, and not after `end`. */
  exit(cause: unknown, isOutOfMemory: boolean): void;
}

/** A thread that runs a `QueryWorker`. */
export interface ThreadHandle {
  send(message: ThreadMessage): void;
  /** Whether the thread keeps the process alive. Initially it does. */
  setBusy?(isBusy: boolean): void;
  /** Terminates the thread, even if it is busy. */
  end(): void;
}

export interface QueryThreadOptions {
  readonly start: (listener: ThreadListener) => ThreadHandle;
  readonly threadsMax: number;
  /**
   * A query moves to a thread after this many time slices. 0: every query that can run in a thread starts there. For
   * tests; default 25.
   */
  readonly heavySlices?: number;
  /** The size at which a thread sends its result rows. At least 1. For tests; default 64 KiB. */
  readonly chunkBytes?: number;
}
