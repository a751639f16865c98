/** Reads an LMDB environment in one transaction. Results are verified by checksum and belong to the caller. */
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import { ENGINE_KEY_BYTES_MAX, type EngineRange, type EngineSnapshot, partOf } from "../../storage/engine/engine.ts";
import { lmdbReadError } from "./lmdb-error.ts";
import { copyOf, type LmdbRange, type LmdbStore, type LmdbTransaction } from "./lmdb-native.ts";
import { verifyStored } from "./lmdb-value.ts";
import type { ValueFileReader } from "./value-files.ts";

/** Throws DATA_CORRUPT for a value that fails its checksum. The result is valid until the next call. */
function viewValue(
  store: LmdbStore,
  transaction: LmdbTransaction,
  key: Uint8Array,
  directory: string,
): Uint8Array | undefined {
  assert(key.length >= 1 && key.length <= ENGINE_KEY_BYTES_MAX, "not a key", { length: key.length });
  let found: Buffer | undefined;
  try {
    found = store.getBinaryFast(key, { transaction });
  } catch (error) {
    throw lmdbReadError(`read from ${directory}`, error);
  }
  if (found === undefined) return undefined;
  // The package uses one buffer for all reads, and its `length` is wrong. So the size comes from `lastSize`.
  return verifyStored(key, found, store.lastSize, directory);
}

/** Throws DATA_CORRUPT for a value that fails its checksum. */
export function readValue(
  store: LmdbStore,
  transaction: LmdbTransaction,
  key: Uint8Array,
  directory: string,
): Uint8Array | undefined {
  const value = viewValue(store, transaction, key, directory);
  return value === undefined ? undefined : copyOf(value, 0, value.length);
}

/**
 * Reads only while `usable` is true: an iterator that outlives its engine must not touch freed memory. Its cursor is in
 * `cursors` until it ends.
 */
export function* readRange(
  store: LmdbStore,
  transaction: LmdbTransaction,
  range: EngineRange,
  directory: string,
  usable: () => boolean,
  cursors?: Set<Iterator<unknown>>,
): Generator<readonly [key: Uint8Array, value: Uint8Array], void, undefined> {
  const bounds = lmdbRange(range, transaction);
  if (bounds === undefined) return;
  const assertUsable = (): void =>
    assert(usable(), "a range is read after its engine or snapshot was closed", { directory });
  assertUsable();
  const entries = store.getRange(bounds)[Symbol.iterator]();
  cursors?.add(entries);
  try {
    for (;;) {
      let next: ReturnType<typeof entries.next>;
      try {
        next = entries.next();
      } catch (error) {
        throw lmdbReadError(`read from ${directory}`, error);
      }
      if (next.done === true) return;
      const { key, value } = next.value;
      yield [key, verifyStored(key, value, value.length, directory)];
      assertUsable();
    }
  } finally {
    cursors?.delete(entries);
    if (usable()) entries.return?.();
  }
}

/** The bounds for LMDB, which treats an empty bound as no bound. Undefined: the range is empty. */
function lmdbRange(range: EngineRange, transaction: LmdbTransaction): LmdbRange | undefined {
  const { from, to, limit, reverse = false } = range;
  if (limit !== undefined) assert(Number.isSafeInteger(limit) && limit >= 0, "not a limit", { limit });
  if (limit === 0 || (to !== undefined && compareBytes(from, to) >= 0)) return undefined;
  const lowerBound = from.length === 0 ? FIRST_KEY : from;
  const options = limit === undefined ? { transaction } : { transaction, limit };
  if (!reverse)
    return to === undefined ? { ...options, start: lowerBound } : { ...options, start: lowerBound, end: to };
  const downTo = { ...options, reverse, end: lowerBound, inclusiveEnd: true };
  return to === undefined ? downTo : { ...downTo, start: to, exclusiveStart: true };
}

/** Keys are at least one byte long. */
const FIRST_KEY = Uint8Array.of(0);

export class LmdbSnapshot implements EngineSnapshot {
  readonly #store: LmdbStore;
  readonly #transaction: LmdbTransaction;
  readonly #directory: string;
  readonly #files: ValueFileReader;
  readonly #onClose: () => void;
  /** Each has a reference to the transaction, and would keep its reader slot and its pages. */
  readonly #cursors = new Set<Iterator<unknown>>();
  #open = true;

  /** The caller has called `transaction.use()` for this snapshot. */
  constructor(
    store: LmdbStore,
    transaction: LmdbTransaction,
    directory: string,
    files: ValueFileReader,
    onClose: () => void,
  ) {
    this.#files = files;
    this.#store = store;
    this.#transaction = transaction;
    this.#directory = directory;
    this.#onClose = onClose;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    assert(this.#open, "a closed snapshot is not used", { directory: this.#directory });
    return readValue(this.#store, this.#transaction, key, this.#directory);
  }

  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]> {
    assert(this.#open, "a closed snapshot is not used", { directory: this.#directory });
    return readRange(this.#store, this.#transaction, range, this.#directory, () => this.#open, this.#cursors);
  }

  readPart(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array {
    return this.#files.read(key, offset, length, buffer) ?? new Uint8Array(partOf(this.view(key), offset, length));
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    for (const cursor of this.#cursors) cursor.return?.();
    this.#transaction.done();
    this.#onClose();
  }

  /** Like `get`, but the value is valid only until the next call. */
  view(key: Uint8Array): Uint8Array | undefined {
    assert(this.#open, "a closed snapshot is not used", { directory: this.#directory });
    return viewValue(this.#store, this.#transaction, key, this.#directory);
  }
}
