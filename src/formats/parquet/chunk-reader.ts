/**
 * Reads the chunk of one leaf column in a row group, one page at a time.
 *
 * parquet/bounded-memory. Every allocation whose size the file decides is charged to the budget of the read before it
 *     is made. A file that needs more is rejected, whatever it declares about itself.
 * parquet/checked-pages. A page with a checksum is decoded only if it matches.
 */
import { concatBytes } from "../../base/bytes.ts";
import { RleDecoder } from "./integer-encodings.ts";
import { unpackPage } from "./page-codecs.ts";
import { type ValueDecoder, valueDecoder } from "./page-values.ts";
import type { FileSource, ParquetOptions } from "./parquet.ts";
import { type Leaf, type LeafEntries, misaligned } from "./schema.ts";
import { Cursor, countOf, EndOfBytes, type Struct, structOf, ThriftReader } from "./thrift.ts";

const Page = { data: 0, dictionary: 2, dataV2: 3 } as const;
const [PLAIN, RLE] = [0, 3];
const HEADER_BYTES_MAX = 4 * 1024 * 1024;
/** The number of values that are decoded in one step. */
export const STEP_VALUES = 4_096;
/** The estimated size of a decoded value, apart from its bytes. */
const VALUE_BYTES = 48;

/** The largest page whose memory is used again, and the number of columns for which that is done. */
const REUSED_BYTES_MAX = 2 * 1024 * 1024;
const REUSED_COLUMNS_MAX = 8;

export class TooLarge extends RangeError {}

/** parquet/bounded-memory. Shared by the columns of one read. */
export class Budget {
  readonly limit: number;
  readonly #onCharge: ((bytes: number) => void) | undefined;
  #used = 0;

  constructor(limit: number, onCharge?: (bytes: number) => void) {
    this.limit = limit;
    this.#onCharge = onCharge;
  }

  /** A negative size releases memory. */
  charge(bytes: number): void {
    this.#used += bytes;
    if (this.#used > this.limit)
      throw new TooLarge(`its pages need more than ${Math.ceil(this.limit / 2 ** 20)} MiB of memory`);
    this.#onCharge?.(bytes);
  }
}

export interface Chunk {
  readonly from: number;
  readonly to: number;
  readonly codec: number;
  readonly valueCount: number;
  readonly statistics: Struct;
}

export interface ChunkOptions extends ParquetOptions {
  readonly source: FileSource;
  readonly budget: Budget;
  /** The size of a read from the source, unless a page is larger. */
  readonly readBytes: number;
  /** Memory for pages that earlier chunks have left. New memory for each page would cause full collections. */
  readonly sparePages: Map<Leaf, Uint8Array>;
}

export class ChunkReader {
  readonly leaf: Leaf;
  /** The file offset of the current page. */
  pageOffset: number;
  /** The entries of the current page that have not been decoded. */
  left = 0;
  readonly #chunk: Chunk;
  readonly #options: ChunkOptions;
  /** Bytes from `#offset` on that have been read and not consumed. */
  #buffer: Uint8Array = new Uint8Array(0);
  #offset: number;
  #entryCount = 0;
  /** The memory of its pages, if their values do not refer to it. */
  #page: Uint8Array | undefined;
  #dictionary: ArrayLike<unknown> | undefined;
  #definitions: RleDecoder | undefined;
  #repetitions: RleDecoder | undefined;
  #values: ValueDecoder = misaligned;
  /** What is charged until the next page, and until the next batch. */
  #pageBytes = 0;
  #batchBytes = 0;
  /** Of a nested column: decoded levels, of which those from `at` on are not consumed. */
  #levels = { definitions: new Uint32Array(0) as Uint32Array, repetitions: new Uint32Array(0) as Uint32Array, at: 0 };

  constructor(leaf: Leaf, chunk: Chunk, options: ChunkOptions) {
    this.leaf = leaf;
    this.#chunk = chunk;
    this.#options = options;
    this.#offset = chunk.from;
    this.pageOffset = chunk.from;
    this.#page = options.sparePages.get(leaf);
    options.sparePages.delete(leaf);
  }

  /** Called after the last batch. */
  close(): void {
    const { sparePages } = this.#options;
    if (this.#page !== undefined && sparePages.size < REUSED_COLUMNS_MAX) sparePages.set(this.leaf, this.#page);
  }

  get isDone(): boolean {
    const { definitions, at } = this.#levels;
    return this.left === 0 && at === definitions.length && this.#entryCount === this.#chunk.valueCount;
  }

  /** Releases the memory of the previous batch. */
  startBatch(): void {
    this.#chargeBatch(-this.#batchBytes);
  }

  /** Reads pages until `left` is above 0. */
  async nextPage(): Promise<void> {
    while (this.left === 0) {
      this.#chargePage(-this.#pageBytes);
      this.pageOffset = this.#offset;
      const header = await this.#header();
      const size = countOf(header[2], "the size of the page");
      const packedSize = countOf(header[3], "the compressed size of the page");
      this.#chargePage(size + packedSize);
      await this.#fill(packedSize);
      const packed = this.#consume(packedSize);
      const { compression, pause } = this.#options;
      // parquet/checked-pages
      if (typeof header[4] === "number" && compression.crc32(packed) !== header[4] >>> 0)
        throw new RangeError("the page fails its checksum");
      if (header[1] === Page.dictionary) await this.#dictionaryPage(structOf(header[7]), packed, size);
      else if (header[1] === Page.data) await this.#dataPage(structOf(header[5]), packed, size);
      else if (header[1] === Page.dataV2) await this.#dataPageV2(structOf(header[8]), packed, size);
      await pause?.();
    }
  }

  /** The next values of a column that is not nested, at most `left`. */
  takeFlat(count: number): ArrayLike<unknown> {
    this.left -= count;
    if (this.#definitions === undefined || this.#definitions.skipRun(1, count)) return this.#values(count);
    const definitions = this.#definitions.read(count);
    let present = 0;
    for (const level of definitions) present += level;
    const values = present === 0 ? [] : this.#values(present);
    if (present === count) return values;
    const all = new Array<unknown>(count);
    for (let i = 0, next = 0; i < count; i++) all[i] = definitions[i] === 0 ? null : values[next++];
    return all;
  }

  /** The entries of the next rows of a nested column. A row may continue on the next page. */
  async takeNested(rowCount: number): Promise<LeafEntries> {
    const [definitions, repetitions, values]: [number[], number[], unknown[]] = [[], [], []];
    for (let rows = 0; !this.isDone;) {
      if (this.#levels.at === this.#levels.definitions.length) await this.#nextLevels();
      const levels = this.#levels;
      const from = levels.at;
      let present = 0;
      for (; levels.at < levels.definitions.length; levels.at++) {
        const [definition = 0, repetition = 0] = [levels.definitions[levels.at], levels.repetitions[levels.at]];
        if (repetition === 0 && rows === rowCount) break;
        if (repetition === 0) rows++;
        if (definition === this.leaf.maxDefinition) present++;
        definitions.push(definition);
        repetitions.push(repetition);
      }
      this.#chargeBatch((levels.at - from) * (valueBytesOf(this.leaf) + this.leaf.depth * VALUE_BYTES));
      if (present > 0) values.push(...Array.from(this.#values(present)));
      if (levels.at < levels.definitions.length) break;
    }
    return { definitions, repetitions, values, entry: 0, value: 0 };
  }

  async #nextLevels(): Promise<void> {
    if (this.left === 0) {
      this.#chargeBatch(this.#pageBytes); // the batch still has its values
      await this.nextPage();
    } else await this.#options.pause?.();
    const count = Math.min(this.left, STEP_VALUES);
    this.left -= count;
    const [definitions, repetitions] = [this.#definitions?.read(count), this.#repetitions?.read(count)];
    const zeros = new Uint32Array(count);
    this.#levels = { definitions: definitions ?? zeros, repetitions: repetitions ?? zeros, at: 0 };
  }

  async #dictionaryPage(header: Struct, packed: Uint8Array, size: number): Promise<void> {
    if (this.#dictionary !== undefined) throw new RangeError("the column has a second dictionary");
    const count = countOf(header[1], "the size of the dictionary");
    this.#options.budget.charge(size + count * valueBytesOf(this.leaf));
    const decode = this.#decoder(PLAIN, new Cursor(await this.#unpack(packed, size)));
    const { type } = this.leaf.type;
    const entries: unknown[] = [];
    while (entries.length < count) {
      const step = decode(Math.min(STEP_VALUES, count - entries.length));
      for (let i = 0; i < step.length; i++) entries.push(step[i]);
      await this.#options.pause?.();
    }
    const isNumbers = ["int32", "int64", "float", "double"].includes(type) && entries.every(isNumber);
    this.#dictionary = isNumbers ? new Float64Array(entries as number[]) : entries; // as just checked
  }

  async #dataPage(header: Struct, packed: Uint8Array, size: number): Promise<void> {
    const input = new Cursor(await this.#unpack(packed, size));
    const levels = (max: number, encoding: unknown): RleDecoder | undefined => {
      if (max === 0) return undefined;
      if (encoding !== RLE) throw new RangeError("the encoding BIT_PACKED is not supported");
      return levelDecoder(input.take(input.view.getUint32(input.skip(4), true)), max);
    };
    this.#repetitions = levels(this.leaf.maxRepetition, header[4]);
    this.#definitions = levels(this.leaf.maxDefinition, header[3]);
    this.#start(header[1], header[2], input);
  }

  async #dataPageV2(header: Struct, packed: Uint8Array, size: number): Promise<void> {
    const input = new Cursor(packed);
    const levels = (max: number, length: unknown): RleDecoder | undefined =>
      levelDecoder(input.take(countOf(length, "the size of the levels")), max);
    this.#repetitions = levels(this.leaf.maxRepetition, header[6]);
    this.#definitions = levels(this.leaf.maxDefinition, header[5]);
    const rest = packed.subarray(input.at);
    const bytes =
      header[7] === false ? rest : await this.#unpack(rest, countOf(size - input.at, "the size of the page"));
    this.#start(header[1], header[4], new Cursor(bytes));
  }

  #start(count: unknown, encoding: unknown, input: Cursor): void {
    this.left = countOf(count, "the number of values");
    this.#entryCount += this.left;
    if (this.#entryCount > this.#chunk.valueCount) throw new RangeError("it has more values than the footer declares");
    // A page of nulls has nothing to decode, not even the header of its encoding.
    this.#values = (first) => {
      this.#values = this.#decoder(countOf(encoding, "the encoding"), input);
      return this.#values(first);
    };
  }

  #decoder(encoding: number, input: Cursor): ValueDecoder {
    const charge = (bytes: number): void => this.#chargeBatch(bytes);
    return valueDecoder(encoding, input, { leaf: this.leaf, dictionary: this.#dictionary, charge });
  }

  #unpack(packed: Uint8Array, size: number): Promise<Uint8Array> {
    return unpackPage(this.#options, this.#chunk.codec, packed, size, (length) => this.#allocate(length));
  }

  #allocate(size: number): Uint8Array {
    const { physical, isText = false } = this.leaf;
    const areViews = !isText && (physical.endsWith("ARRAY") || physical === "INT96");
    if (areViews || size > REUSED_BYTES_MAX) return new Uint8Array(size);
    // parquet/bounded-memory: only the size of the page is charged.
    if (this.#page === undefined || this.#page.length < size || this.#page.length > 2 * size)
      this.#page = new Uint8Array(size);
    return this.#page.subarray(0, size);
  }

  /** A header does not declare its length, so this reads more until it is complete. */
  async #header(): Promise<Struct> {
    for (let length = 1; ; length = 2 * this.#buffer.length) {
      await this.#fill(Math.min(length, Math.max(1, this.#chunk.to - this.#offset)));
      const reader = new ThriftReader(this.#buffer);
      try {
        const header = structOf(reader.value());
        this.#consume(reader.at);
        return header;
      } catch (error) {
        const hasMore = this.#buffer.length < Math.min(HEADER_BYTES_MAX, this.#chunk.to - this.#offset);
        if (!(error instanceof EndOfBytes && hasMore)) throw error;
      }
    }
  }

  async #fill(length: number): Promise<void> {
    if (length <= this.#buffer.length) return;
    if (this.#offset + length > this.#chunk.to) throw new EndOfBytes();
    const { source, readBytes } = this.#options;
    const from = this.#offset + this.#buffer.length;
    const more = await source.read(from, Math.min(this.#chunk.to, Math.max(this.#offset + length, from + readBytes)));
    this.#buffer = this.#buffer.length === 0 ? more : concatBytes([this.#buffer, more]);
  }

  #consume(length: number): Uint8Array {
    const bytes = this.#buffer.subarray(0, length);
    this.#buffer = this.#buffer.subarray(length);
    this.#offset += length;
    return bytes;
  }

  #chargePage(bytes: number): void {
    this.#pageBytes += bytes;
    this.#options.budget.charge(bytes);
  }

  #chargeBatch(bytes: number): void {
    this.#batchBytes += bytes;
    this.#options.budget.charge(bytes);
  }
}

const valueBytesOf = ({ type }: Leaf): number =>
  VALUE_BYTES + (type.type === "decimal" ? type.precision + type.scale : 0);

const isNumber = (value: unknown): boolean => typeof value === "number";

const levelDecoder = (bytes: Uint8Array, max: number): RleDecoder | undefined =>
  max === 0 ? undefined : new RleDecoder(new Cursor(bytes), 32 - Math.clz32(max));
