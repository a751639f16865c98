/**
 * Implements `database-api.ts`: functions that run as transactions, and single reads and writes.
 * Leaves  retries to `transaction-runner.ts`, the calls of one transaction to `database-transaction.ts`, and everything
 *         below to a `TransactionService`: the gateway of this process, or one on another node.
 * Source  `docs/guide/transactions.md`, which explains it to users.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import type { Clock } from "../ports/clock.ts";
import { checkWaitOptions, type WaitOptions, waitOptionNames } from "../ports/deadline.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { copyOfArgument } from "./argument-copy.ts";
import { CallerDeadline } from "./caller-deadline.ts";
import type * as api from "./database-api.ts";
import { invalid, kindOf } from "./database-errors.ts";
import { encodeSpan, type Key } from "./database-key.ts";
import {
  DatabaseTransaction,
  type Entry,
  PAGE_ROWS_MAX,
  type Reader,
  type ScanOptions,
  scanOptions,
} from "./database-transaction.ts";
import { type Guard, GuardedWrites } from "./guarded-writes.ts";
import { KeyUpdates } from "./key-updates.ts";
import { type KeyChange, KeyWatch } from "./key-watch.ts";
import { currentTimestamp, pastTimestamp, transactionsAt } from "./past-reads.ts";
import { type KeyAccess, keyIn, partsIn } from "./reserved-rows.ts";
import { SpeculativeReads } from "./speculative-reads.ts";
import { checkSize, TransactionCalls } from "./transaction-calls.ts";
import { type RunOptions, type RunPorts, type TransactionOptions, TransactionRunner } from "./transaction-runner.ts";
import {
  byteValues,
  decodeValue,
  encodeValue,
  type JsonCompatible,
  jsonValues,
  type ValueCodec,
} from "./value-codec.ts";

/** The public interface, extended for Althing's own subsystems. */
export interface Database<V = JsonCompatible> extends api.Database<V> {
  /** As in `RunPorts`. */
  readonly branch?: string | undefined;
  transaction<R>(work: (tx: DatabaseTransaction<V>) => R | Promise<R>, options?: TransactionOptions): Promise<R>;
  /** Returns a writer whose writes commit only while the guard row is unchanged. Each write is a single request. */
  guarded(guard: Guard<V>): GuardedWrites<V>;
  /** Returns a runner for consecutive transactions that reads speculatively and validates at commit. */
  speculative(): SpeculativeReads<V>;
  /** With the access `reserved`, the view also includes the reserved keys (`reserved-rows.ts`). */
  withValues<T>(codec: ValueCodec<T>, access?: KeyAccess): Database<T>;
  /** Returns a view whose transactions use the service that `wrap` returns. */
  through(wrap: (service: TransactionService) => TransactionService): Database<V>;
  /** Reads the clock of the cluster's timestamps, in milliseconds since 1970. */
  now(): Promise<number>;
}

/** Restores the internal type of a database that an application passes back to Althing. */
export function internalDatabase<V>(db: api.Database<V>): Database<V> {
  return db as Database<V>; // `openDatabase` creates every implementation of the public interface
}

const transactionOptions: readonly (keyof TransactionOptions)[] = [
  "isolation",
  "readOnly",
  "maxAttempts",
  "timeoutMs",
  "signal",
];
const SNAPSHOT = { isolation: "repeatable-read", readOnly: true } as const;
const SINGLE_READ = { ...SNAPSHOT, isSingleRead: true } as const;

export function openDatabase(service: TransactionService, ports: RunPorts): Database {
  const runner = new TransactionRunner(service, ports);
  return new RunnerDatabase(runner, new KeyUpdates(runner), jsonValues, ports, "application");
}

class RunnerDatabase<V> implements Database<V> {
  readonly #runner: TransactionRunner;
  readonly #updates: KeyUpdates;
  readonly #codec: ValueCodec<V>;
  readonly #ports: RunPorts;
  readonly #access: KeyAccess;

  constructor(
    runner: TransactionRunner,
    updates: KeyUpdates,
    codec: ValueCodec<V>,
    ports: RunPorts,
    access: KeyAccess,
  ) {
    this.#runner = runner;
    this.#updates = updates;
    this.#codec = codec;
    this.#ports = ports;
    this.#access = access;
  }

  get branch(): string | undefined {
    return this.#ports.branch;
  }

  watch(listener: (change: KeyChange) => void): KeyWatch {
    return new KeyWatch(this.#runner.service, this.#ports, listener, this.#access);
  }

  guarded(guard: Guard<V>): GuardedWrites<V> {
    return new GuardedWrites(this.#runner, this.#codec, guard, this.#access);
  }

  speculative(): SpeculativeReads<V> {
    return new SpeculativeReads(this.#runner.service, this.#ports, this.#codec, this.#access);
  }

  withValues<T>(codec: ValueCodec<T>, access: KeyAccess = this.#access): Database<T> {
    return new RunnerDatabase(this.#runner, this.#updates, codec, this.#ports, access);
  }

  through(wrap: (service: TransactionService) => TransactionService): Database<V> {
    const runner = new TransactionRunner(wrap(this.#runner.service), this.#ports);
    return new RunnerDatabase(runner, this.#updates, this.#codec, this.#ports, this.#access);
  }

  async now(): Promise<number> {
    const { service } = this.#runner;
    return (await this.#runner.run(() => currentTimestamp(service, "read the cluster's time"), {})) / 1_000;
  }

  async transaction<R>(
    work: (tx: DatabaseTransaction<V>) => R | Promise<R>,
    options: TransactionOptions = {},
  ): Promise<R> {
    checkKnownOptions("run the transaction", options, transactionOptions);
    return await this.#run(work, options);
  }

  #run<R>(work: (tx: DatabaseTransaction<V>) => R | Promise<R>, options: RunOptions): Promise<R> {
    if (typeof work !== "function") throw invalid("run a transaction", `it must be a function, not ${kindOf(work)}`);
    return this.#runner.run((calls) => work(new DatabaseTransaction(calls, this.#codec, this.#access)), options);
  }

  async snapshot<R>(work: (snapshot: Reader<V>) => R | Promise<R>, allOptions: api.SnapshotOptions = {}): Promise<R> {
    checkKnownOptions("read a snapshot", allOptions, ["asOf", ...waitOptionNames]);
    const { asOf, ...options } = allOptions;
    if (asOf === undefined) return await this.#run(work, { ...options, ...SNAPSHOT });
    const ms = typeof asOf?.getTime === "function" ? asOf.getTime() : Number.NaN;
    if (Number.isNaN(ms)) throw invalid("read a snapshot", "asOf must be a valid Date");
    const { service } = this.#runner;
    const at = await this.#runner.run(() => pastTimestamp(service, this.#ports.clock, ms * 1_000), options);
    return await this.through(() => transactionsAt(service, at)).snapshot(work, options);
  }

  get<T extends V = V>(key: Key, options?: WaitOptions): Promise<T | undefined> {
    const own = copyOfArgument(key);
    return this.#read((snapshot) => snapshot.get<T>(own), options);
  }

  getMany<T extends V = V>(keys: readonly Key[], options?: WaitOptions): Promise<readonly (T | undefined)[]> {
    const own = copyOfArgument(keys);
    return this.#read((snapshot) => snapshot.getMany<T>(own), options);
  }

  async #read<R>(read: (snapshot: Reader<V>) => Promise<R>, options: WaitOptions | undefined): Promise<R> {
    if (options === undefined) return await this.#run(read, SINGLE_READ);
    if (options !== null && Object.hasOwn(options, "lock")) {
      throw invalid("get", "to lock a key, read it in db.transaction()");
    }
    checkKnownOptions("get", options, waitOptionNames);
    return await this.#run(read, { ...options, ...SINGLE_READ });
  }

  scan<K extends Key = Key, T extends V = V>(
    allOptions: ScanOptions<K> & WaitOptions = {},
  ): AsyncIterable<Entry<K, T>> {
    if (allOptions !== null && ["lock", "waitMs"].some((name) => Object.hasOwn(allOptions, name)))
      throw invalid("scan", "to lock keys, scan them in db.transaction()");
    checkKnownOptions("scan", allOptions, [...scanOptions, ...waitOptionNames]);
    checkWaitOptions("scan", allOptions);
    const { signal, timeoutMs, ...options } = allOptions;
    const { pageRowsMax, keyBytesMax } = this.#runner.service.limits;
    const isSingleRead =
      isOnePage(options, pageRowsMax) && partsIn(this.#access, encodeSpan("scan", options, keyBytesMax)).length < 2;
    const callOptions = { level: "repeatable-read", run: 1, readOnly: true, isSingleRead } as const;
    const calls = new TransactionCalls(this.#runner.service, callOptions);
    const scanned = new DatabaseTransaction(calls, this.#codec, this.#access).scan<K, T>(options);
    const starting = this.#ports.whenStarted?.();
    const entries = starting === undefined ? scanned : after(starting, scanned);
    const hasDeadline = signal !== undefined || timeoutMs !== undefined;
    return withCleanup(hasDeadline ? untilDeadline(entries, this.#ports.clock, allOptions) : entries, () =>
      calls.abort(),
    );
  }

  async put(key: Key, value: V, options?: WaitOptions): Promise<void> {
    if (options === undefined) return await this.#write("put", key, encodeValue("put", this.#codec, value));
    checkKnownOptions("put", options, waitOptionNames);
    const [own, bytes] = [copyOfArgument(key), encodeValue("put", this.#codec, value)];
    await this.#run((tx) => tx.withValues(byteValues).put(own, bytes), options);
  }

  async delete(key: Key, options?: WaitOptions): Promise<void> {
    if (options === undefined) return await this.#write("delete", key, undefined);
    const own = copyOfArgument(key);
    await this.#writeWithin("delete", options, (tx) => tx.delete(own));
  }

  async update<T extends V = V>(
    key: Key,
    change: (value: T | undefined) => T | undefined,
    options?: WaitOptions,
  ): Promise<T | undefined> {
    if (typeof change !== "function") throw invalid("update", `the change must be a function, not ${kindOf(change)}`);
    const { limits } = this.#runner.service;
    // The caller asserts the type.
    const decoded = (bytes: Uint8Array | undefined): T | undefined =>
      bytes === undefined ? undefined : (decodeValue("update", this.#codec, bytes) as T);
    const apply = (before: Uint8Array | undefined): Uint8Array | undefined => {
      const value = change(decoded(before));
      if (value instanceof Promise) {
        value.catch(() => undefined); // the caller cannot reach it, and an unhandled rejection ends the process
        throw invalid("update", "the change must be a function that is not async; use a transaction");
      }
      const after = value === undefined ? undefined : encodeValue("update", this.#codec, value);
      checkSize("update", after, limits);
      return after;
    };
    if (options === undefined) {
      return decoded(await this.#updates.update(keyIn(this.#access, "update", key, limits.keyBytesMax), apply));
    }
    const own = copyOfArgument(key);
    // One caller's deadline must not end a commit that other callers share.
    const stored = await this.#writeWithin("update", options, async (tx) => {
      const rows = tx.withValues(byteValues);
      const after = apply(await rows.get(own, { lock: "update" }));
      if (after === undefined) rows.delete(own);
      else rows.put(own, after);
      return after;
    });
    return decoded(stored);
  }

  #writeWithin<R>(
    action: string,
    options: WaitOptions,
    write: (tx: DatabaseTransaction<V>) => R | Promise<R>,
  ): Promise<R> {
    checkKnownOptions(action, options, waitOptionNames);
    return this.#run(write, options);
  }

  #write(action: string, key: Key, value: Uint8Array | undefined): Promise<void> {
    const { limits } = this.#runner.service;
    const bytes = keyIn(this.#access, action, key, limits.keyBytesMax);
    checkSize(action, value, limits);
    return this.#runner.write(action, { key: bytes, value });
  }
}

/** All rows that the caller requests fit into the first page. */
const isOnePage = ({ limit, pageRows }: ScanOptions = {}, pageRowsMax = PAGE_ROWS_MAX): boolean =>
  limit !== undefined && pageRows !== undefined && limit <= Math.min(pageRows, pageRowsMax);

async function* after<T>(starting: Promise<void>, items: AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
  await starting;
  yield* items;
}

/** Calls `end` also when the caller leaves its loop early. */
async function* withCleanup<T>(items: AsyncIterable<T>, end: () => void): AsyncGenerator<T, void, undefined> {
  try {
    yield* items;
  } finally {
    end();
  }
}

/** Fails when the deadline passes, even while a page is being fetched. The deadline starts with the iteration. */
async function* untilDeadline<T>(
  items: AsyncIterable<T>,
  clock: Clock,
  options: WaitOptions,
): AsyncGenerator<T, void, undefined> {
  const deadline = new CallerDeadline(clock, options);
  const iterator = items[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await deadline.race(iterator.next());
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    deadline.close();
  }
}
