/**
 * The public interface of `node.db` and `client.db`. The implementations in `database.ts` and
 * `database-transaction.ts` have further members, which only Althing's own subsystems use.
 * Source  `docs/guide/transactions.md`.
 */
import type { WaitOptions } from "../ports/deadline.ts";
import type { Key } from "./database-key.ts";
import type { Entry, LockOptions, Reader, ScanOptions } from "./database-transaction.ts";
import type { KeyChange, KeyWatch } from "./key-watch.ts";
import type { TransactionOptions } from "./transaction-runner.ts";
import type { JsonCompatible, ValueCodec } from "./value-codec.ts";

/**
 * An ordered key-value store with ACID transactions. `V` is the type of values. The type parameter `T` of a read is an
 * unchecked assertion by the caller.
 *
 * Methods reject with `AlthingError`. OUTCOME_UNKNOWN means that a write may have committed; after any other code
 * nothing was written. Invalid arguments fail with REQUEST_INVALID or REQUEST_TOO_LARGE before anything is sent. The
 * `timeoutMs` option fails with TXN_TIMEOUT, and `signal` with ABORTED.
 */
export interface Database<V = JsonCompatible> extends Reader<V> {
  /**
   * Runs `work` as one atomic transaction, and resolves with its result when the writes are durable. `work` is retried
   * after a conflict, so it must have no side effects outside `tx`. If it throws, the transaction is rolled back and
   * the error is rethrown. Fails with TXN_RETRY or TXN_DEADLOCK when the attempts are exhausted.
   */
  transaction<R>(work: (tx: DatabaseTransaction<V>) => R | Promise<R>, options?: TransactionOptions): Promise<R>;
  /**
   * Runs `work` on a consistent, read-only snapshot. It takes no locks and does not block writers. `work` is retried if
   * a node fails, so it must have no side effects. Fails with TXN_RETRY when the attempts are exhausted.
   */
  snapshot<R>(work: (snapshot: Reader<V>) => R | Promise<R>, options?: SnapshotOptions): Promise<R>;
  /** Returns the value, or undefined if the key does not exist. */
  get<T extends V = V>(key: Key, options?: WaitOptions): Promise<T | undefined>;
  /** Returns one value for each key, all from one snapshot. */
  getMany<T extends V = V>(keys: readonly Key[], options?: WaitOptions): Promise<readonly (T | undefined)[]>;
  /** Iterates over one snapshot in key order, fetching pages on demand. `timeoutMs` limits the whole iteration. */
  scan<K extends Key = Key, T extends V = V>(options?: ScanOptions<K> & WaitOptions): AsyncIterable<Entry<K, T>>;
  /** Inserts or replaces a value. Resolves when the write is durable. */
  put(key: Key, value: V, options?: WaitOptions): Promise<void>;
  /** Deletes a key, which need not exist. */
  delete(key: Key, options?: WaitOptions): Promise<void>;
  /**
   * Atomically replaces the value of a key with the result of `change`, and resolves with the new value. undefined
   * means that the key does not exist, or is to be deleted. `change` must be synchronous and may be retried. If it
   * throws, the value is unchanged and the error is rethrown.
   *
   * Concurrent calls for the same key share a commit unless they have options, which makes this the fastest way to
   * increment a counter: `await db.update<number>("visits", (n = 0) => n + 1)`.
   */
  update<T extends V = V>(
    key: Key,
    change: (value: T | undefined) => T | undefined,
    options?: WaitOptions,
  ): Promise<T | undefined>;
  /**
   * Creates a watch that calls `listener` when a key changes. Call `await watch.add(keys)`, read the keys, and repeat
   * both after each notification. Close the watch when it is no longer needed.
   */
  watch(listener: (change: KeyChange) => void): KeyWatch;
  /** Returns a view of the same database that encodes values with `codec`. */
  withValues<T>(codec: ValueCodec<T>): Database<T>;
}

/** The options of `snapshot`. */
export interface SnapshotOptions extends WaitOptions {
  /**
   * Reads the data as it was at this time. Fails with REQUEST_INVALID for a time in the future. Reads fail with
   * SNAPSHOT_TOO_OLD if the time is older than the cluster setting `gc.history` allows. Default: now.
   */
  readonly asOf?: Date;
}

/**
 * One attempt of a transaction. Reads see its own writes, and calls execute in order. A read with the `lock` option
 * fails with TXN_LOCK_TIMEOUT after `waitMs`.
 */
export interface DatabaseTransaction<V = JsonCompatible> extends Reader<V> {
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  get<T extends V = V>(key: Key, options?: LockOptions): Promise<T | undefined>;
  getMany<T extends V = V>(keys: readonly Key[], options?: LockOptions): Promise<readonly (T | undefined)[]>;
  scan<K extends Key = Key, T extends V = V>(options?: ScanOptions<K> & LockOptions): AsyncIterable<Entry<K, T>>;
  /** Buffers a write. Later reads in this transaction see it immediately, and others see it after the commit. */
  put(key: Key, value: V, options?: never): void;
  /** Buffers a deletion. The key need not exist. */
  delete(key: Key, options?: never): void;
  /** Fails with ALREADY_EXISTS if the key exists. The transaction can continue after that error. */
  insert(key: Key, value: V, options?: never): Promise<void>;
  /**
   * Resolves when all writes so far have left this process's buffer. It commits nothing. A transaction has no size
   * limit, and sends its writes automatically. A loop that writes millions of keys awaits this every few thousand, so
   * that it does not get ahead of the cluster and run out of memory.
   */
  flush(): Promise<void>;
  /**
   * If `work` throws, rolls back its writes and locks and rethrows the error. The transaction continues if the caller
   * catches it. Await the savepoint before making any other call: if its rollback would undo a write or a lock of
   * concurrent code, the transaction fails.
   */
  savepoint<R>(work: () => R | Promise<R>): Promise<R>;
  /** Returns a view of the same transaction that encodes values with `codec`. */
  withValues<T>(codec: ValueCodec<T>): DatabaseTransaction<T>;
}
