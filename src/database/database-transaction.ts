/**
 * The transaction that an application's callback receives: typed keys and values on top of the calls of one attempt.
 * Owns    argument validation and the paging of scans.
 * Leaves  the order of calls, failures and savepoints to `transaction-calls.ts`.
 * Source  section "In a transaction" of `docs/guide/transactions.md`.
 */

import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions, checkNoOptions, isAtLeast } from "../base/known-options.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { defaultLimits } from "../config/limits.ts";
import { isEmptyRange, type KeyRange, prefixRange, successor } from "../keyspace/key-range.ts";
import { type RowLockStrength, rowLockStrengths } from "../txn/tablet-protocol.ts";
import type { Row, TransactionStep } from "../txn/transaction-service.ts";
import { invalid } from "./database-errors.ts";
import { formatKey, type Key, type KeyForm, KeySequence, type Span } from "./database-key.ts";
import { type KeyAccess, keyIn, partsIn, spanIn } from "./reserved-rows.ts";
import { pageIn, type ScanResult, type StepSuccess, type TransactionCalls, valuesIn } from "./transaction-calls.ts";
import { decodeValue, encodeValue, type ValueCodec } from "./value-codec.ts";

export interface ScanOptions<K extends Key = Key> extends Span<K> {
  /** Scans from the last key to the first. */
  readonly reverse?: boolean;
  /** The maximum number of entries. Default: no limit. */
  readonly limit?: number;
  /** The number of entries in the first page. Later pages are larger. Default 32. */
  readonly pageRows?: number;
}

export type Entry<K extends Key, V> = readonly [key: KeyForm<K>, value: V];

/** The reads of a database, snapshot or transaction. The type parameter `T` is an unchecked assertion by the caller. */
export interface Reader<V> {
  /** Returns the value, or undefined if the key does not exist. */
  get<T extends V = V>(key: Key): Promise<T | undefined>;
  /** Returns one value for each key, all from one snapshot. */
  getMany<T extends V = V>(keys: readonly Key[]): Promise<readonly (T | undefined)[]>;
  /** Iterates in key order. Pages are fetched on demand, so a loop that exits early reads little. */
  scan<K extends Key = Key, T extends V = V>(options?: ScanOptions<K>): AsyncIterable<Entry<K, T>>;
}

export interface LockOptions {
  /**
   * Locks the keys that are read until the transaction ends. `update`: no other transaction can write or lock them.
   * `share`: no other transaction can write them.
   */
  readonly lock?: RowLockStrength;
  /** The timeout for each lock in milliseconds. 0 means no waiting. Default 5,000. */
  readonly waitMs?: number;
}

const lockOptions = ["lock", "waitMs"] as const satisfies readonly (keyof LockOptions)[];
export const scanOptions: readonly (keyof ScanOptions | keyof LockOptions)[] = [
  "prefix",
  "from",
  "to",
  "reverse",
  "limit",
  "pageRows",
  ...lockOptions,
];

/** The default size of a scan's first page. Later pages are larger, as long as they stay under `PAGE_BYTES`. */
export const PAGE_ROWS = 32;
export const PAGE_ROWS_MAX = 1_024;
const PAGE_BYTES = 512 * 1024;

/** Implements the interface of the same name in `database-api.ts`, which documents the public members. */
export class DatabaseTransaction<V> implements Reader<V> {
  readonly #calls: TransactionCalls;
  readonly #codec: ValueCodec<V>;
  readonly #access: KeyAccess;

  constructor(calls: TransactionCalls, codec: ValueCodec<V>, access: KeyAccess = "application") {
    this.#calls = calls;
    this.#codec = codec;
    this.#access = access;
  }

  get attempt(): number {
    return this.#calls.run;
  }

  /** As in `TransactionCalls`. Not public. */
  get branch(): string | undefined {
    return this.#calls.branch;
  }

  /** Whether the commit fails if a key that was read without a lock has changed. Not public. */
  get validatesReads(): boolean {
    return this.#calls.validatesReads;
  }

  /** For hints: `callback` is not called after an unknown outcome, and must not throw. Not public. */
  afterCommit(callback: () => void): void {
    this.#calls.afterCommit.push(callback);
  }

  /** Orders concurrent functions that read and then write the same rows, which `names` identify. Not public. */
  exclusively<R>(names: readonly string[], work: () => Promise<R>): Promise<R> {
    return this.#calls.exclusively(names, work);
  }

  /** With the access `reserved`, the view also includes the reserved keys (`reserved-rows.ts`). */
  withValues<T>(codec: ValueCodec<T>, access: KeyAccess = this.#access): DatabaseTransaction<T> {
    return new DatabaseTransaction(this.#calls, codec, access);
  }

  get<T extends V = V>(key: Key, options: LockOptions = {}): Promise<T | undefined> {
    return this.#calls.call(
      "get",
      () => this.#readStep([key], options),
      (response) => this.#valuesOf<T>(response)[0],
    );
  }

  getMany<T extends V = V>(keys: readonly Key[], options: LockOptions = {}): Promise<readonly (T | undefined)[]> {
    return this.#calls.call(
      "get",
      () => this.#readStep(keys, options),
      (response) => this.#valuesOf<T>(response),
    );
  }

  put(key: Key, value: V, options?: never): void {
    checkNoOptions("put", options);
    this.#calls.write("put", this.#keyOf("put", key), encodeValue("put", this.#codec, value));
  }

  delete(key: Key, options?: never): void {
    checkNoOptions("delete", options);
    this.#calls.write("delete", this.#keyOf("delete", key), undefined);
  }

  insert(key: Key, value: V, options?: never): Promise<void> {
    const step = (): TransactionStep => {
      checkNoOptions("insert", options);
      const write = {
        key: this.#keyOf("insert", key),
        value: encodeValue("insert", this.#codec, value),
        ifAbsent: true,
      };
      this.#calls.checkWrite("insert", write.key, write.value);
      return { type: "write", writes: [write] };
    };
    return this.#calls.call("insert", step, (response) => {
      if (response.type !== "exists") return;
      throw new AlthingError("ALREADY_EXISTS", `Cannot insert: the key ${formatKey(key)} exists`, { details: { key } });
    });
  }

  /** Options are validated immediately. Entries are fetched while the caller iterates. */
  scan<K extends Key = Key, T extends V = V>(options: ScanOptions<K> & LockOptions = {}): AsyncIterable<Entry<K, T>> {
    return this.#entries(this.#pagesOf(options));
  }

  /** Returns all entries of a bounded scan, without the cost of one promise for each entry. Not public. */
  async scanAll<K extends Key = Key>(
    options: ScanOptions<K> & { readonly limit: number },
  ): Promise<readonly Entry<K, V>[]> {
    const keys = new KeySequence();
    const entries: Entry<K, V>[] = [];
    for await (const page of this.#pagesOf(options))
      for (const row of page) entries.push(this.#entryOf<K, V>(keys, row));
    return entries;
  }

  #pagesOf(options: ScanOptions & LockOptions): AsyncIterable<readonly Row[]> {
    checkKnownOptions("scan", options, scanOptions);
    const { limit = Number.POSITIVE_INFINITY, pageRows = PAGE_ROWS } = options;
    if (!(Number.isSafeInteger(pageRows) && pageRows >= 1))
      throw invalid("scan", "pageRows must be an integer of at least 1");
    if (limit !== Number.POSITIVE_INFINITY && !(Number.isSafeInteger(limit) && limit >= 0)) {
      throw invalid("scan", "limit must be an integer of at least 0");
    }
    return this.#pages(spanIn(this.#access, options, this.#calls.limits.keyBytesMax), limit, pageRows, {
      reverse: options.reverse === true,
      ...lockOf("scan", options),
    });
  }

  flush(): Promise<void> {
    return this.#calls.flush();
  }

  savepoint<R>(work: () => R | Promise<R>): Promise<R> {
    return this.#calls.savepoint(work);
  }

  /** Transactions do not nest. Always fails with AlthingError REQUEST_INVALID. */
  transaction(): never {
    throw invalid("begin a transaction in a transaction", "use savepoint(), or pass this transaction on");
  }

  async *#entries<K extends Key, T extends V>(
    pages: AsyncIterable<readonly Row[]>,
  ): AsyncGenerator<Entry<K, T>, void, undefined> {
    const keys = new KeySequence();
    for await (const page of pages) for (const row of page) yield this.#entryOf<K, T>(keys, row);
  }

  #entryOf<K extends Key, T extends V>(keys: KeySequence, row: Row): Entry<K, T> {
    const key = keys.next(row[0]);
    // All keys of a span have the form of its bounds.
    return [key as KeyForm<K>, decodeValue("scan", this.#codec, row[1], key) as T];
  }

  async *#pages(
    range: KeyRange,
    limit: number,
    pageRows: number,
    stepOptions: { readonly reverse: boolean } & LockOptions,
  ): AsyncGenerator<readonly Row[], void, undefined> {
    const parts = [...partsIn(this.#access, range, stepOptions.reverse)];
    let rest = parts.shift();
    let left = limit;
    let snapshot: { readonly at?: Timestamp } = {};
    const { pageRowsMax = PAGE_ROWS_MAX } = this.#calls.limits;
    for (let rows = Math.min(pageRows, pageRowsMax); left > 0 && rest !== undefined;) {
      const requested = Math.min(rows, left);
      const step: TransactionStep = { type: "scan", range: rest, limit: requested, ...snapshot, ...stepOptions };
      const found: ScanResult = await this.#calls.call("scan", () => step, pageIn);
      const page = found.rows;
      snapshot = { at: found.at }; // all pages of a scan read one snapshot, also at READ COMMITTED
      yield page;
      const last = page.at(-1);
      left -= page.length;
      if (last === undefined || (page.length < requested && found.isTruncated !== true)) rest = undefined;
      else if (left > 0) {
        rest = stepOptions.reverse ? { from: rest.from, to: last[0] } : rangeAfter(last[0], rest.to);
        rows = nextPageRows(page, rows, pageRowsMax);
      }
      if (rest === undefined || isEmptyRange(rest)) rest = parts.shift();
    }
  }

  #readStep(keys: readonly Key[], options: LockOptions): TransactionStep {
    checkKnownOptions("get", options, lockOptions);
    const locking = lockOf("get", options);
    const isForWriting = locking.lock === "update" || locking.lock === "no-key-update";
    const encoded = keys.map((key) => this.#keyOf("get", key));
    for (const key of encoded) this.#calls.noteRead(key, isForWriting);
    return { type: "read", keys: encoded, ...locking };
  }

  #valuesOf<T extends V>(response: StepSuccess): readonly (T | undefined)[] {
    return valuesIn(response).map(
      // The caller asserts the type.
      (bytes) => (bytes === undefined ? undefined : (decodeValue("get", this.#codec, bytes) as T)),
    );
  }

  #keyOf(action: string, key: Key): Uint8Array {
    return keyIn(this.#access, action, key, this.#calls.limits.keyBytesMax);
  }
}

function lockOf(action: string, { lock, waitMs }: LockOptions): LockOptions {
  if (lock !== undefined && !rowLockStrengths.includes(lock)) {
    throw invalid(action, `lock must be one of ${rowLockStrengths.join(", ")}, not ${String(lock)}`);
  }
  if (waitMs === undefined) return lock === undefined ? {} : { lock };
  if (lock === undefined) throw invalid(action, "waitMs is the timeout of a lock, and no lock is given");
  if (!isAtLeast(waitMs, 0)) throw invalid(action, "waitMs must be a number of at least 0");
  return { lock, waitMs };
}

/**
 * The rest of a range after `key`. A key of the maximum length is not a prefix of any other key. That maximum is not
 * the configured one, because keys may have been written under a higher limit.
 */
export function rangeAfter(key: Uint8Array, to: Uint8Array | undefined): KeyRange | undefined {
  if (key.length < defaultLimits.keyBytesMax) return { from: successor(key), to };
  const next = prefixRange(key).to;
  return next === undefined ? undefined : { from: next, to };
}

/**
 * The size of the next page, after one whose limit was `requested`. It bounds the memory of pages with large values.
 */
export function nextPageRows(page: readonly Row[], requested: number, rowsMax: number): number {
  let bytes = 0;
  for (const [key, value] of page) bytes += key.length + value.length;
  return Math.max(1, Math.min(4 * requested, rowsMax, Math.floor((PAGE_BYTES * page.length) / bytes)));
}
