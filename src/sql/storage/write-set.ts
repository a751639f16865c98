/**
 * The writes of one statement. A small statement keeps them in a map until it ends. A large one continues with a
 * `write-stream.ts`. The methods that write are described in `statement-reads.ts`.
 */

import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { keyName } from "../../txn/key-name.ts";
import type {
  IngestBatch,
  PlainWrite,
  StepResult,
  TransactionStep,
  WriteStatement,
} from "../../txn/transaction-service.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { concurrentUpdate } from "../sql-error.ts";
import { checkWrite, type StreamContext, WriteKind, WriteStream } from "./write-stream.ts";

/** The approximate memory of a buffered write and its lock, in addition to the key and the value. */
const WRITE_BYTES = 500;
/** Conflicts with other writers of the key, but does not wait for foreign keys that refer to an existing one. */
export const INSERT_STRENGTH = "no-key-update";

export type StepSuccess = Exclude<StepResult, { readonly type: "failed" | "rejected" }>;

export interface WriteContext {
  readonly lockMs: number;
  readonly isLatest: boolean;
  readonly isReadCommitted: boolean;
  readonly limits: StreamContext["limits"];
  readonly batchSizes: StreamContext["batchSizes"];
  run(step: TransactionStep): MaybePromise<StepSuccess>;
  /** Adds writes that need no lock to the transaction's next call. */
  apply(writes: readonly PlainWrite[]): MaybePromise<unknown>;
  /** Charges the memory of writes that the gateway buffers. Fails with 53200. */
  holdWrites(bytes: number): void;
  large(): StreamContext;
  readonly pause: (() => Promise<void>) | undefined;
}

/** Returns the statement's snapshot. If it has none, it takes one by reading `key`. */
export type SnapshotSource = (key: Uint8Array) => Promise<{ readonly at: Timestamp; readonly written: number }>;

/**
 * `sorted`: large writes are sent when the statement ends. `early`: the statement only inserts, so they may be sent
 * before.
 */
export type WriteMode = "sorted" | "early";

/** Writes that a statement collects, and adds to its write set before that is sent. */
export interface PendingWrites {
  write(): void;
}

export interface Change {
  readonly key: Uint8Array;
  /** The new value; undefined: there is none. */
  value: Uint8Array | undefined;
  /** An existing entry is removed or overwritten. */
  isReplaced: boolean;
  /** A transaction that inserts the same key has to wait. */
  locks: boolean;
  /** The key is generated, and the commit fails if it exists. */
  isNew?: boolean;
  strength: "update" | "no-key-update";
}

/** Methods that send return the key of an inserted entry that already exists. The statement has then failed. */
export class WriteSet {
  mode: WriteMode = "sorted";
  pending: PendingWrites | undefined;
  /** Increases whenever buffered writes leave the map, so that `hasReplaced` and `hasRemoved` forget them. */
  sendCount = 0;
  readonly #context: WriteContext;
  readonly #snapshot: SnapshotSource;
  #changes = new Map<string, Change>();
  /** The bytes in `#changes`. */
  #bytes = 0;
  #stream: WriteStream | undefined;
  /** The transaction's write position before this statement. Set if the statement may have written before its end. */
  #start: number | undefined;

  constructor(context: WriteContext, snapshot: SnapshotSource) {
    this.#context = context;
    this.#snapshot = snapshot;
  }

  /** Set once the statement is large. Callers may then add packed writes themselves. */
  get stream(): WriteStream | undefined {
    return this.#stream;
  }

  /** True if the caller should call `spill` or `flush` before it writes more. */
  get isDue(): boolean {
    return this.#stream?.isDue ?? this.exceeds(1);
  }

  /** True if the writes in the map are this many times as large as those of a small statement may be. */
  exceeds(factor: number): boolean {
    const { largeKeys, segmentBytes } = this.#context.batchSizes;
    return this.#changes.size >= factor * largeKeys || this.#bytes >= factor * segmentBytes;
  }

  /** True if `flush` may have something to send. */
  get hasBuffered(): boolean {
    return this.#changes.size > 0 || this.#stream !== undefined || this.pending !== undefined;
  }

  /** Makes `undo` also undo what other statements write from this position on. */
  startsAt(written: number): void {
    this.#start = written;
  }

  /** Returns true if the write has gone to the stream. Fails with 54000, which a later call would report too late. */
  #streamed(kind: WriteKind, key: Uint8Array, value: Uint8Array): boolean {
    if (this.#stream === undefined) {
      checkWrite(key.length, value.length, this.#context.limits);
      this.#bytes += key.length + value.length;
    } else this.#stream.add(kind, key, key.length, value, value.length);
    return this.#stream !== undefined;
  }

  insert(key: Uint8Array, value: Uint8Array): boolean {
    if (this.#streamed(WriteKind.insert, key, value)) return true;
    const name = keyName(key);
    const change = this.#changes.get(name);
    if (change?.value !== undefined) return false;
    if (change !== undefined) change.value = value;
    else this.#changes.set(name, { key, value, isReplaced: false, locks: true, strength: "update" });
    return true;
  }

  /** Without `isNew` the commit does not look the key up: it includes the key of a row, which is locked or checked. */
  add(key: Uint8Array, value: Uint8Array, isNew = true): void {
    if (this.#streamed(WriteKind.insert, key, value)) return;
    const name = keyName(key);
    const change = this.#changes.get(name);
    assert(change?.value === undefined, "a key that no other row can have");
    if (change !== undefined) change.value = value;
    else this.#changes.set(name, { key, value, isReplaced: false, locks: false, strength: "update", isNew });
  }

  update(key: Uint8Array, value: Uint8Array, strength: Change["strength"], locks: boolean): boolean {
    if (this.#streamed(strength === "update" ? WriteKind.put : WriteKind.weakPut, key, value)) return true;
    const name = keyName(key);
    // UPDATE t SET id = 2: the first row has moved to the key of the second, which keeps its key
    if (this.#changes.get(name)?.isReplaced === false) return false;
    this.#changes.set(name, { key, value, isReplaced: true, locks, strength });
    return true;
  }

  remove(key: Uint8Array, locks: boolean): void {
    if (this.#streamed(WriteKind.remove, key, EMPTY_BYTES)) return;
    const name = keyName(key);
    const change = this.#changes.get(name);
    if (change === undefined) {
      this.#changes.set(name, { key, value: undefined, isReplaced: true, locks, strength: "update" });
    } else if (change.isReplaced) Object.assign(change, { value: undefined, strength: "update" });
    else Object.assign(change, { isReplaced: true, isNew: false }); // a row takes the key that another row vacates
  }

  hasReplaced(key: Uint8Array): boolean {
    return this.#changes.size > 0 && this.#changes.get(keyName(key))?.isReplaced === true;
  }

  hasRemoved(key: Uint8Array): boolean {
    const change = this.#changes.get(keyName(key));
    return change !== undefined && change.value === undefined;
  }

  /** Bounds the memory of the writes so far. Afterwards the statement is large. */
  async spill(): Promise<Uint8Array | undefined> {
    if (this.#stream !== undefined) return await this.#stream.spill();
    const changes = [...this.#changes.values()];
    if (changes[0] === undefined) return undefined;
    await this.#beforeWrites(changes[0].key);
    const stream = new WriteStream(this.#context.large(), async (batch) => {
      const result = await this.#ingest(batch, undefined);
      return result.type === "exists" ? result.key : undefined;
    });
    stream.sendsEarly = this.mode === "early";
    stream.checksChanges = !this.#context.isReadCommitted && !this.#context.isLatest;
    this.#stream = stream;
    this.#clear();
    for (const { key, value, isReplaced, strength } of changes) {
      if (value === undefined) this.remove(key, true);
      else if (isReplaced) this.update(key, value, strength, true);
      else this.insert(key, value);
    }
    return await stream.spill();
  }

  /** Sends the writes so far, so that reads without a snapshot see them. */
  async flush(): Promise<Uint8Array | undefined> {
    this.#addPending();
    const [first] = this.#changes.values();
    if (first !== undefined) await this.#beforeWrites(first.key);
    return await this.finish();
  }

  /**
   * Writes and locks rows with the rule `isUnchanged`. Returns the keys of those that have changed since the
   * snapshot, which are locked but not written. Fails with 40001 instead above READ COMMITTED. `key`: any of the keys.
   */
  async writeUnchanged(batch: IngestBatch, key: Uint8Array): Promise<readonly Uint8Array[]> {
    const result = await this.#ingest(batch, await this.#beforeWrites(key));
    assert(result.type === "ingested", "rows without an existence check are ingested", { type: result.type });
    return result.changed;
  }

  /** Writes generated keys in one step, in any mode. Fails with 40001 if another node has generated one of them too. */
  async writeNew(batch: IngestBatch, key: Uint8Array): Promise<void> {
    await this.#beforeWrites(key);
    if ((await this.#ingest(batch, undefined)).type === "exists") throw concurrentUpdate();
  }

  /** sql-txn/statement-snapshot: a snapshot that was taken later would include the statement's own writes. */
  async #beforeWrites(key: Uint8Array): Promise<Timestamp> {
    const { at, written } = await this.#snapshot(key);
    this.#start = written;
    return at;
  }

  async #ingest(batch: IngestBatch, at: Timestamp | undefined): Promise<StepSuccess> {
    const { lockMs: waitMs, isLatest } = this.#context;
    return await this.#context.run({ type: "ingest", batch, at, isLatest, waitMs });
  }

  /** Undoes the writes that were sent, so that the statement can be retried (sql-session/safe-retry). Locks remain. */
  undo(): MaybePromise<unknown> {
    return this.#start === undefined ? undefined : this.#context.run({ type: "undo-writes", written: this.#start });
  }

  /** Frees the memory and the files of a statement that has failed. */
  close(): void {
    this.#stream?.close();
    this.#stream = undefined;
    this.pending = undefined;
    this.#clear();
  }

  #addPending(): void {
    this.pending?.write();
    this.pending = undefined;
  }

  #clear(): void {
    this.sendCount++;
    if (this.#changes.size > 0) this.#changes = new Map(); // `clear` retains the entries: see `RenewedMap`
    this.#bytes = 0;
  }

  /** In place of `finish`, for a point program. Returns the memory of the writes, which `send` receives. */
  drain(send: (changes: Iterable<Change>) => void): number {
    this.#addPending();
    const bytes = this.#bytes + this.#changes.size * WRITE_BYTES;
    send(this.#changes.values());
    this.#clear();
    return bytes;
  }

  /** Sends all writes. Waits for transactions that are inserting or removing the same entries. */
  finish(): MaybePromise<Uint8Array | undefined> {
    this.#addPending();
    if (this.#stream !== undefined) return this.#finishStream(this.#stream);
    const changes = [...this.#changes.values()];
    if (changes.length === 0) return undefined;
    const bytes = this.#bytes + changes.length * WRITE_BYTES;
    this.#clear();
    this.#context.holdWrites(bytes);
    if (changes.length > this.#context.batchSizes.keys || changes.some(({ locks }) => locks))
      return runCoroutine(this.#write(changes));
    const applied = this.#context.apply(changes);
    return applied instanceof Promise ? applied.then(() => undefined) : undefined;
  }

  /** After a duplicate the stream stays open, so that the error can name the row. */
  async #finishStream(stream: WriteStream): Promise<Uint8Array | undefined> {
    const duplicate = await stream.finish();
    if (duplicate === undefined) this.close();
    return duplicate;
  }

  *#write(changes: readonly Change[]): Coroutine<Uint8Array | undefined> {
    const { keys } = this.#context.batchSizes;
    for (let at = 0; at < changes.length; at += keys) {
      // All responses may arrive in one event-loop iteration
      if (changes.length > keys) yield* awaited(this.#context.pause?.());
      const writes = (changes.length > keys ? changes.slice(at, at + keys) : changes).map(writeOf);
      const result = yield* awaited(this.#context.run({ type: "write", writes, waitMs: this.#context.lockMs }));
      // The earlier batches are written, but a transaction with a failed statement never commits them.
      if (result.type === "exists") return result.key;
    }
    return undefined;
  }
}

function writeOf(change: Change): WriteStatement {
  const { key, value, strength, isReplaced, locks } = change;
  if (!isReplaced && !locks) return change;
  return isReplaced
    ? { key, value, strength, locks }
    : { key, value, strength: INSERT_STRENGTH, ifAbsent: true, locks };
}
