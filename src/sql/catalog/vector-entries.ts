/**
 * How an `hnsw` or `ivfflat` index is stored (design/sql.md#vector-indexes). The build writes the quantizer, and packs
 * the codes of the rows that it finds into blocks. A later write adds an entry of its own.
 *
 *     prefix | 00 | number                              the counts of the build, then the quantizer, in parts
 *     prefix | 01 | partition | number                  a block: a count, the codes, and the columns of the rows' keys
 *     prefix | 02 | partition | the row's key columns   the code of a row that was written after the build
 *
 * vector-index/immutable-build. Only the build of a storage writes its quantizer and its blocks. So a node may cache
 *     them, and an entry depends only on its row. A storage without a quantizer stays empty.
 * vector-index/superset. Every row with a point has its current code in a block or an entry. A block may also name
 *     rows that were changed or deleted since, so a search reads each row and computes its distance.
 */
import { ByteReader, ByteWriter, concatBytes } from "../../base/bytes.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import { Quantizer } from "../extensions/vector-index/quantizer.ts";
import type { IndexMetric } from "../extensions/vector-index/vector-space.ts";
import { Vector } from "../extensions/vector-type.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { columnsOf, PREFIX_BYTES, putPrefix } from "../storage/row-keys.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type Index, vectorMetricOf } from "./relation.ts";
import type { EncodedEntry } from "./table-entries.ts";

const [MODEL, BLOCKS, ENTRIES] = [0, 1, 2];
/** Where the key of a block has its number, and that of an entry the row's columns. */
const SUFFIX_AT = PREFIX_BYTES + 3;
const PART_BYTES = 32 * 1024;

function keyOf(storage: number, section: number, number: number, suffix?: ArrayLike<number>): Uint8Array {
  const key = new Uint8Array(SUFFIX_AT + (suffix?.length ?? 0));
  putPrefix(key, storage);
  key[PREFIX_BYTES] = section;
  key[PREFIX_BYTES + 1] = number >>> 8;
  key[PREFIX_BYTES + 2] = number;
  if (suffix !== undefined) key.set(suffix, SUFFIX_AT);
  return key;
}

const rangeOf = (storage: number, section: number, number: number): KeyRange => ({
  from: keyOf(storage, section, number),
  to: keyOf(storage, section, number + 1),
});

export const blocksRange = ({ storage }: Index, partition: number): KeyRange => rangeOf(storage, BLOCKS, partition);

/** Without a partition: of all. */
export const entriesRange = ({ storage }: Index, partition?: number): KeyRange =>
  partition === undefined
    ? prefixRange(keyOf(storage, ENTRIES, 0).slice(0, PREFIX_BYTES + 1))
    : rangeOf(storage, ENTRIES, partition);

export const partitionOfKey = (key: Uint8Array): number =>
  ((key[PREFIX_BYTES + 1] ?? 0) << 8) | (key[PREFIX_BYTES + 2] ?? 0);

export interface VectorModel {
  readonly quantizer: Quantizer;
  /** At the build: the rows of the table, and the codes in the blocks. */
  readonly tableRows: number;
  readonly codeCount: number;
}

export function modelEntries(
  { storage }: Index,
  { quantizer, tableRows, codeCount }: VectorModel,
): readonly StoredRow[] {
  const bytes = quantizer.toBytes();
  const parts = Array.from({ length: Math.ceil(bytes.length / PART_BYTES) }, (_, i) =>
    bytes.slice(i * PART_BYTES, (i + 1) * PART_BYTES),
  );
  const header = new ByteWriter(16).varint(parts.length).varint(tableRows).varint(codeCount).finish();
  return [header, ...parts].map((value, i) => [keyOf(storage, MODEL, i), value]);
}

/** vector-index/immutable-build. A rebuilt index has another descriptor. null: the storage is empty. */
const models = new WeakMap<Index, VectorModel | null>();

/** For the build, whose writes are not readable yet. */
export const rememberModel = (index: Index, model: VectorModel | null): void => void models.set(index, model);

/** `isNewest`: `get` sees every committed build. An older snapshot must not hide a quantizer from later writers. */
export function modelOf(index: Index, get: StatementReads["get"], isNewest: boolean): MaybePromise<VectorModel | null> {
  const known = models.get(index);
  if (known !== undefined) return known;
  const first = get([keyOf(index.storage, MODEL, 0)]); // not in `load`, because it may stop a point program
  const load = async (): Promise<VectorModel | null> => {
    const [header] = await first;
    const metric = vectorMetricOf(index) as IndexMetric; // it is a vector index
    if (header === undefined) {
      if (isNewest) models.set(index, null);
      return null;
    }
    const input = new ByteReader(header);
    const [partCount, tableRows, codeCount] = [input.varint(), input.varint(), input.varint()];
    const parts: Uint8Array[] = [];
    for (let i = 1; i <= partCount; i += PARTS_AT_ONCE) {
      const length = Math.min(PARTS_AT_ONCE, partCount + 1 - i);
      const found = await get(Array.from({ length }, (_, n) => keyOf(index.storage, MODEL, i + n)));
      parts.push(...found.filter((part) => part !== undefined));
    }
    const model = { quantizer: Quantizer.fromBytes(concatBytes(parts), metric), tableRows, codeCount };
    return models.getOrInsert(index, model);
  };
  return load();
}

const PARTS_AT_ONCE = 16;

/** undefined: the value is null or has no point. */
export function vectorEntry(
  { storage }: Index,
  { quantizer }: VectorModel,
  value: SqlValue | undefined,
  row: Uint8Array,
): EncodedEntry | undefined {
  const partition = value instanceof Vector ? quantizer.encode(value.items) : undefined;
  if (partition === undefined) return undefined;
  return { key: keyOf(storage, ENTRIES, partition, columnsOf(row)), value: quantizer.code.slice(), isUnique: false };
}

/** Packs the codes of a build. Each call returns the blocks that are complete. */
export class BlockWriter {
  readonly #storage: number;
  readonly #bytesMax: number;
  readonly #open = new Map<number, { readonly codes: ByteWriter; readonly rows: ByteWriter; count: number }>();
  #bytes = 0;
  #blockCount = 0;

  /** `bytesMax`: for all open blocks together. */
  constructor({ storage }: Index, bytesMax: number) {
    this.#storage = storage;
    this.#bytesMax = bytesMax;
  }

  add(partition: number, code: Uint8Array, row: Uint8Array): readonly StoredRow[] {
    const block = this.#open.getOrInsertComputed(partition, newBlock);
    const before = block.rows.length;
    block.codes.raw(code);
    block.rows.bytes(columnsOf(row));
    block.count++;
    this.#bytes += code.length + block.rows.length - before;
    if (this.#bytes > this.#bytesMax) return this.finish();
    return block.codes.length + block.rows.length < PART_BYTES ? [] : [this.#close(partition)];
  }

  finish(): readonly StoredRow[] {
    return [...this.#open.keys()].map((partition) => this.#close(partition));
  }

  #close(partition: number): StoredRow {
    const { codes, rows, count } = this.#open.get(partition) ?? newBlock();
    this.#open.delete(partition);
    this.#bytes -= codes.length + rows.length;
    const number = this.#blockCount++;
    const key = keyOf(this.#storage, BLOCKS, partition, [number >>> 24, number >>> 16, number >>> 8, number]);
    const value = new ByteWriter(codes.length + rows.length + 4).varint(count).raw(codes.finish()).raw(rows.finish());
    return [key, value.finish()];
  }
}

const newBlock = (): { codes: ByteWriter; rows: ByteWriter; count: number } => ({
  codes: new ByteWriter(256),
  rows: new ByteWriter(64),
  count: 0,
});

/** Codes of one partition. */
export interface CodeList {
  readonly codes: Uint8Array;
  /** The columns of the key of the row with code i. */
  rowAt(i: number): Uint8Array;
}

export function listOfBlocks(blocks: readonly StoredRow[], codeBytes: number): CodeList & { readonly bytes: number } {
  const [codes, rows, ends] = [new ByteWriter(256), new ByteWriter(256), [0]];
  for (const [, value] of blocks) {
    const input = new ByteReader(value);
    codes.raw(input.raw(input.varint() * codeBytes));
    while (input.remaining > 0) ends.push(rows.raw(input.bytes()).length);
  }
  return packedList(codes.finish().slice(), rows.finish().slice(), Int32Array.from(ends));
}

/** A function of its own, so that the result retains no block. */
const packedList = (codes: Uint8Array, rows: Uint8Array, ends: Int32Array): ReturnType<typeof listOfBlocks> => ({
  codes,
  rowAt: (i) => rows.slice(ends[i], ends[i + 1]),
  bytes: 500 + codes.length + rows.length + ends.byteLength,
});

export const listOfEntries = (entries: readonly StoredRow[]): CodeList => ({
  codes: concatBytes(entries.map(([, code]) => code)),
  rowAt: (i) => (entries[i] as StoredRow)[0].slice(SUFFIX_AT), // there is one for each code
});
