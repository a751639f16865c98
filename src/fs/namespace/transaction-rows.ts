/**
 * The rows of one transaction, buffered in memory while it runs: each row is read once and written once, however many
 * requests of a batch need it.
 * Source  the buffer of a transaction: Kung & Robinson 1981, section 2; undo: Gray & Reuter 1993, section 10.3.
 *
 * tree-rows/undo. A rejected request of a batch leaves no trace: `undoTo` restores every row that it has written.
 * tree-rows/read-own-writes. Reads and scans see all earlier writes of the transaction.
 */
import { assert } from "../../base/assert.ts";
import type { DatabaseTransaction, Reader } from "../../database/database-transaction.ts";
import type { ValueCodec } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";

/** Rows as they are stored. The bytes are never modified, so they are not copied. */
export const storedRows: ValueCodec<Uint8Array> = { encode: (bytes) => bytes, decode: (bytes) => bytes };

export interface RowSpan {
  readonly from: Tuple;
  readonly to: Tuple;
  readonly reverse?: boolean;
  readonly limit?: number;
  /** The size of the first page. */
  readonly pageRows?: number;
}

/** A transaction or a snapshot. */
export interface RowReader {
  /** The row with this name (`nameOf`), if the reader has it in memory. Undefined value: it does not exist. */
  known?(name: string): { readonly value: Uint8Array | undefined } | undefined;
  get(key: Tuple): Promise<Uint8Array | undefined>;
  scan(span: RowSpan): AsyncIterable<readonly [key: Tuple, value: Uint8Array]>;
  scanAll?(span: LimitedSpan): Promise<readonly ScannedRow[]>;
}

type LimitedSpan = RowSpan & { readonly limit: number };
export type ScannedRow = readonly [key: Tuple, value: Uint8Array];

/** Returns all rows of a scan, in the fastest way that the reader supports. */
export const allRows = (reader: RowReader, span: LimitedSpan): Promise<readonly ScannedRow[]> =>
  reader.scanAll?.(span) ?? Array.fromAsync(reader.scan(span));

/** A key with its string form, for callers that look it up several times. */
export interface NamedKey {
  readonly key: Tuple;
  /** `nameOf(key)` */
  readonly name: string;
}

interface Row {
  readonly key: Tuple;
  value: Uint8Array | undefined;
  isDirty: boolean;
}

interface Undo {
  readonly row: Row;
  readonly value: Uint8Array | undefined;
}

export class TransactionRows implements RowReader {
  readonly #reader: Reader<Uint8Array>;
  readonly #tx: DatabaseTransaction<Uint8Array> | undefined;
  readonly #rows = new Map<string, Row>();
  readonly #dirty: Row[] = [];
  readonly #undo: Undo[] = [];

  /** `tx`: the same transaction, if it may write. */
  constructor(reader: Reader<Uint8Array>, tx?: DatabaseTransaction<Uint8Array>) {
    this.#reader = reader;
    this.#tx = tx;
  }

  get isWritable(): boolean {
    return this.#tx !== undefined;
  }

  /** For `undoTo`. */
  get mark(): number {
    return this.#undo.length;
  }

  /** tree-rows/undo */
  undoTo(mark: number): void {
    while (this.#undo.length > mark) {
      const undo = this.#undo.pop();
      if (undo !== undefined) this.#set(undo.row, undo.value);
    }
  }

  async get(key: Tuple): Promise<Uint8Array | undefined> {
    const name = nameOf(key);
    const known = this.#rows.get(name);
    if (known !== undefined) return known.value;
    const value = await this.#reader.get(key);
    return this.#add(name, key, value).value;
  }

  known(name: string): { readonly value: Uint8Array | undefined } | undefined {
    return this.#rows.get(name);
  }

  /** Prefetches rows in one call. */
  load(keys: readonly Tuple[]): Promise<void> {
    return this.loadNamed(keys.map(named));
  }

  async loadNamed(keys: readonly NamedKey[]): Promise<void> {
    const missing = new Map<string, Tuple>();
    for (const { key, name } of keys) if (!this.#rows.has(name)) missing.set(name, key);
    if (missing.size === 0) return;
    const values = await this.#reader.getMany([...missing.values()]);
    let i = 0;
    for (const [name, key] of missing) this.#add(name, key, values[i++]);
  }

  /** Locks rows against other writers until the transaction ends. For hot rows, which cause many conflicts. */
  async lock(keys: readonly Tuple[]): Promise<void> {
    assert(this.#tx !== undefined, "a snapshot locks nothing");
    if (keys.length > 0) await this.#tx.getMany(keys, { lock: "update" });
  }

  /** The caller knows that there is no such row, because a part of the key is new. */
  noteAbsent(key: Tuple): void {
    this.#add(nameOf(key), key, undefined);
  }

  /** The caller deletes the row without reading it. An undo writes `value`. */
  noteStored(key: Tuple, value: Uint8Array): void {
    this.#add(nameOf(key), key, value);
  }

  /** The row must have been read before, or noted as absent: otherwise it could not be restored (tree-rows/undo). */
  put(key: Tuple, value: Uint8Array): void {
    this.#write(key, value);
  }

  /** As for `put`. */
  delete(key: Tuple): void {
    this.#write(key, undefined);
  }

  /** tree-rows/read-own-writes */
  scan(span: RowSpan): AsyncIterable<readonly [key: Tuple, value: Uint8Array]> {
    // A snapshot does not change
    return this.#tx === undefined ? this.#reader.scan<Tuple>(span) : this.#scanAfterWrites(span);
  }

  scanAll(span: LimitedSpan): Promise<readonly ScannedRow[]> {
    return this.#tx === undefined ? allRows(this.#reader, span) : Array.fromAsync(this.#scanAfterWrites(span));
  }

  async *#scanAfterWrites(span: RowSpan): AsyncGenerator<readonly [key: Tuple, value: Uint8Array], void, undefined> {
    this.flush();
    for await (const [key, value] of this.#reader.scan<Tuple>(span)) {
      yield [key, this.#add(nameOf(key), key, value).value ?? value];
    }
  }

  /** Passes all buffered writes to the transaction. The last call before the commit. */
  flush(): void {
    const tx = this.#tx;
    assert(tx !== undefined || this.#dirty.length === 0, "a snapshot is not written");
    for (const row of this.#dirty) {
      row.isDirty = false;
      if (row.value === undefined) tx?.delete(row.key);
      else tx?.put(row.key, row.value);
    }
    this.#dirty.length = 0;
  }

  #add(name: string, key: Tuple, value: Uint8Array | undefined): Row {
    const known = this.#rows.get(name); // another call may have been faster
    if (known !== undefined) return known;
    const row: Row = { key, value, isDirty: false };
    this.#rows.set(name, row);
    return row;
  }

  #write(key: Tuple, value: Uint8Array | undefined): void {
    const row = this.#rows.get(nameOf(key));
    assert(row !== undefined, "tree-rows/undo: a row is read before it is written", { key: nameOf(key) });
    if (row.value === undefined && value === undefined) return;
    this.#undo.push({ row, value: row.value });
    this.#set(row, value);
  }

  #set(row: Row, value: Uint8Array | undefined): void {
    row.value = value;
    if (row.isDirty) return;
    row.isDirty = true;
    this.#dirty.push(row);
  }
}

export const named = (key: Tuple): NamedKey => ({ key, name: nameOf(key) });

/** A unique string for each key, for use in maps. Strings are length-prefixed, so that no two keys collide. */
export function nameOf(key: Tuple): string {
  let name = "";
  for (const part of key) {
    if (typeof part === "string") name += `${part.length}:${part}`;
    else name += `,${typeof part === "object" ? JSON.stringify(part) : part}`;
  }
  return name;
}
