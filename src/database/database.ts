/**
 * The database for TypeScript programs: functions that run as transactions, and single reads and writes.
 * Leaves  retries to `transaction-runner.ts`, the calls of one transaction to `database-transaction.ts`, and everything
 *         below to a `TransactionService`: the gateway of this process, or one on another node.
 * Source  `docs/guide/transactions.md`, which explains it to users.
 */
import { AlthingError } from "../base/errors.ts";
import { checkNoOptions } from "../base/known-options.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import type { CallerOptions } from "./caller-deadline.ts";
import { kindOf } from "./database-errors.ts";
import { encodeSpan, type Key } from "./database-key.ts";
import { DatabaseTransaction, type Entry, type Reader, type ScanOptions } from "./database-transaction.ts";
import { type Guard, GuardedWrites } from "./guarded-writes.ts";
import { GuessedReads } from "./guessed-reads.ts";
import { KeyUpdates } from "./key-updates.ts";
import { type KeyChange, KeyWatch } from "./key-watch.ts";
import { keyIn, partsIn, type Reach } from "./own-rows.ts";
import { checkSize, TransactionCalls } from "./transaction-calls.ts";
import { type RunOptions, type RunPorts, TransactionRunner } from "./transaction-runner.ts";
import { decodeValue, encodeValue, type JsonCompatible, jsonValues, type ValueCodec } from "./value-codec.ts";

/**
 * Methods fail with AlthingError; the guide says what to do for each code. Wrong arguments fail before anything is
 * sent.
 */
export interface Database<V = JsonCompatible> extends Reader<V> {
  /**
   * Runs `work` as one transaction: all its writes happen together, or none does. `work` may run several times, so it
   * should have no other effects. Resolves with its result when the writes are durable. If `work` throws, the
   * transaction is rolled back and the error is thrown on.
   */
  transaction<R>(
    work: (tx: DatabaseTransaction<V>) => R | Promise<R>,
    options?: Omit<RunOptions, "readOnly" | "isSingleRead">,
  ): Promise<R>;
  /**
   * All reads in `work` see the database at one point in time. They take no locks, so other transactions do not wait
   * for them.
   */
  snapshot<R>(work: (snapshot: Reader<V>) => R | Promise<R>, options?: CallerOptions): Promise<R>;
  put(key: Key, value: V): Promise<void>;
  /** The key need not exist. */
  delete(key: Key): Promise<void>;
  /**
   * Replaces the value of one key with what `change` makes of it, atomically, and resolves with the new value. undefined: the key does not exist, or is
   * deleted. `change` must not be async, and may run several times. If it throws, you get its error and the value stays. Calls of one program for the
   * same key share a commit, so this is the fast way for a counter: `await db.update<number>("visits", (n = 0) => n + 1)`.
   */
  update<T extends V = V>(key: Key, change: (value: T | undefined) => T | undefined): Promise<T | undefined>;
  /**
   * Tells when keys change, for programs that would read them again and again: `await watch.add(keys)`, read them, and read again after news. Close
   * it when you need it no more.
   */
  watch(listener: (change: KeyChange) => void): KeyWatch;
  /** For writes that are allowed only while a certain row does not change. Each of them is one call. */
  guarded(guard: Guard<V>): GuardedWrites<V>;
  /** For Althing's own parts: transactions that follow one another, and usually need not ask for what they read. */
  guessing(): GuessedReads<V>;
  /** The same database with another codec for values. `reach` is for Althing's own parts, and programs leave it out. */
  withValues<T>(codec: ValueCodec<T>, reach?: Reach): Database<T>;
}

const SNAPSHOT = { isolation: "repeatable-read", readOnly: true } as const;
const SINGLE_READ = { ...SNAPSHOT, isSingleRead: true } as const;

export function openDatabase(service: TransactionService, ports: RunPorts): Database {
  const runner = new TransactionRunner(service, ports);
  return new RunnerDatabase(runner, new KeyUpdates(runner), jsonValues, ports, "programs");
}

class RunnerDatabase<V> implements Database<V> {
  readonly #runner: TransactionRunner;
  readonly #updates: KeyUpdates;
  readonly #codec: ValueCodec<V>;
  readonly #ports: RunPorts;
  readonly #reach: Reach;

  constructor(runner: TransactionRunner, updates: KeyUpdates, codec: ValueCodec<V>, ports: RunPorts, reach: Reach) {
    this.#runner = runner;
    this.#updates = updates;
    this.#codec = codec;
    this.#ports = ports;
    this.#reach = reach;
  }

  watch(listener: (change: KeyChange) => void): KeyWatch {
    return new KeyWatch(this.#runner.service, this.#ports, listener, this.#reach);
  }

  guarded(guard: Guard<V>): GuardedWrites<V> {
    return new GuardedWrites(this.#runner, this.#codec, guard, this.#reach);
  }

  guessing(): GuessedReads<V> {
    return new GuessedReads(this.#runner.service, this.#ports, this.#codec, this.#reach);
  }

  withValues<T>(codec: ValueCodec<T>, reach: Reach = this.#reach): Database<T> {
    return new RunnerDatabase(this.#runner, this.#updates, codec, this.#ports, reach);
  }

  async transaction<R>(
    work: (tx: DatabaseTransaction<V>) => R | Promise<R>,
    options: Omit<RunOptions, "readOnly" | "isSingleRead"> = {},
  ): Promise<R> {
    if (typeof work !== "function") {
      throw new AlthingError("REQUEST_INVALID", `Cannot run a transaction: it must be a function, not ${kindOf(work)}`);
    }
    return await this.#runner.run((calls) => work(new DatabaseTransaction(calls, this.#codec, this.#reach)), options);
  }

  snapshot<R>(work: (snapshot: Reader<V>) => R | Promise<R>, options: CallerOptions = {}): Promise<R> {
    return this.transaction(work, { ...options, ...SNAPSHOT });
  }

  get<T extends V = V>(key: Key, options?: never): Promise<T | undefined> {
    if (options !== undefined) return rejectReadOptions();
    return this.transaction((snapshot) => snapshot.get<T>(key), SINGLE_READ);
  }

  getMany<T extends V = V>(keys: readonly Key[], options?: never): Promise<readonly (T | undefined)[]> {
    if (options !== undefined) return rejectReadOptions();
    return this.transaction((snapshot) => snapshot.getMany<T>(keys), SINGLE_READ);
  }

  scan<K extends Key = Key, T extends V = V>(options?: ScanOptions<K>): AsyncIterable<Entry<K, T>> {
    const { pageRowsMax, keyBytesMax } = this.#runner.service.limits;
    const isSingleRead =
      isOnePage(options, pageRowsMax) &&
      partsIn(this.#reach, encodeSpan("scan", options ?? {}, keyBytesMax)).length < 2;
    const how = { level: "repeatable-read", run: 1, readOnly: true, isSingleRead } as const;
    const calls = new TransactionCalls(this.#runner.service, how);
    return thenEnd(new DatabaseTransaction(calls, this.#codec, this.#reach).scan<K, T>(options), () => calls.giveUp());
  }

  async put(key: Key, value: V, options?: never): Promise<void> {
    checkNoOptions("put", options);
    await this.#write("put", key, encodeValue("put", this.#codec, value));
  }

  async delete(key: Key, options?: never): Promise<void> {
    checkNoOptions("delete", options);
    await this.#write("delete", key, undefined);
  }

  async update<T extends V = V>(
    key: Key,
    change: (value: T | undefined) => T | undefined,
    options?: never,
  ): Promise<T | undefined> {
    checkNoOptions("update", options);
    if (typeof change !== "function") throw invalidChange(`a function, not ${kindOf(change)}`);
    const { limits } = this.#runner.service;
    // The types are the caller's claim.
    const decoded = (bytes: Uint8Array | undefined): T | undefined =>
      bytes === undefined ? undefined : (decodeValue("update", this.#codec, bytes) as T);
    const stored = await this.#updates.update(keyIn(this.#reach, "update", key, limits.keyBytesMax), (before) => {
      // A copy, because a codec may return its bytes, and `change` may write into them and throw.
      const value = change(decoded(before === undefined ? undefined : new Uint8Array(before)));
      if (value instanceof Promise) throw invalidChange("a function that is not async; use a transaction");
      const after = value === undefined ? undefined : encodeValue("update", this.#codec, value);
      checkSize("update", after, limits);
      return after;
    });
    return decoded(stored);
  }

  #write(doing: string, key: Key, value: Uint8Array | undefined): Promise<void> {
    const { limits } = this.#runner.service;
    const bytes = keyIn(this.#reach, doing, key, limits.keyBytesMax);
    checkSize(doing, value, limits);
    return this.#runner.write(doing, { key: bytes, value });
  }
}

const invalidChange = (what: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot update: the change must be ${what}`);

/** All rows that the caller wants fit into the first page. */
const isOnePage = ({ limit, pageRows }: ScanOptions = {}, pageRowsMax = Number.POSITIVE_INFINITY): boolean =>
  limit !== undefined && pageRows !== undefined && limit <= Math.min(pageRows, pageRowsMax);

/** Calls `end` also when the caller leaves its loop early. */
async function* thenEnd<T>(items: AsyncIterable<T>, end: () => void): AsyncGenerator<T, void, undefined> {
  try {
    yield* items;
  } finally {
    end();
  }
}

function rejectReadOptions(): Promise<never> {
  const message = "Cannot get: this call takes no options; to lock a key, read it in db.transaction()";
  return Promise.reject(new AlthingError("REQUEST_INVALID", message));
}
