/**
 * A segment: an immutable, sorted sequence of blocks with an index. Its bytes are in memory until a checkpoint has
 * written them, and are read from the engine afterwards. `segment-writer.ts` has the format.
 * Source  the SSTable of Chang et al. 2006 (Bigtable), section 4; design/storage.md#segments.
 *
 * segment/checksummed-blocks. No block, filter or index is used before its checksum is verified. The checksum of a
 *     block is in the index, so a block at the wrong position is detected too.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, BytesError, compareBytes } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { containsRange, type KeyRange } from "../key-range.ts";
import { Block } from "./block.ts";
import type { BlockCache, CachedBlocks } from "./block-cache.ts";
import { FILTER_LINE_BYTES, FILTER_PAGE_BYTES, lineAccepts, lineOf } from "./key-filter.ts";
import { LOCAL_VERSION } from "./segment-writer.ts";

/** Where stored segments are read. */
export interface SegmentSource {
  /** Throws DATA_CORRUPT if the bytes do not exist. `buffer` is as in `EngineReader.readPart`. */
  readSegment(id: number, offset: number, length: number, buffer?: Uint8Array): Uint8Array;
  /** Reports a failed checksum, and returns the error to throw. */
  corrupted(error: AlthingError, segment: number): unknown;
  readonly blockCache: BlockCache | undefined;
}

export interface SegmentOptions {
  /** Unique on this node. */
  readonly id: number;
  readonly length: number;
  readonly kernels: Pick<Kernels, "crc32">;
  /** Undefined: the segment is never stored. */
  readonly source: SegmentSource | undefined;
  /** Undefined: it is stored already. */
  readonly bytes: Uint8Array | undefined;
}

export interface SegmentSummary {
  readonly rows: number;
  /** The size of all blocks. */
  readonly blockBytes: number;
  /** Deletions, locks, and rows below another row of their key. */
  readonly obsoleteRows: number;
  readonly lowestStamp: number;
  readonly highestStamp: number;
  /** Disjoint, ascending ranges that contain all keys. */
  readonly spans: readonly (KeyRange & { readonly to: Uint8Array })[];
}

interface Index extends SegmentSummary {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly blocks: number;
  /** 0: there is no filter. */
  readonly filterBytes: number;
  /** The position of the checksums of its pages in `bytes`. */
  readonly filterCrcsAt: number;
  readonly continuations: Continuations | undefined;
}

/** By block number. A block and its continuations are the blocks [first, end). */
interface Continuations {
  readonly first: Int32Array;
  readonly end: Int32Array;
  /** Set only for continuations. */
  readonly highestStamp: Float64Array;
}

const KEPT_INDEX_BYTES = 512;
const FOOTER_BYTES = 8;
const ENTRY_BYTES = 16;
/** The fields of a block's entry in the index. */
const END = 0;
const CRC = 4;
const ROWS = 8;
const SEPARATOR_END = 12;

export class Segment {
  readonly id: number;
  readonly length: number;
  readonly #kernels: Pick<Kernels, "crc32">;
  readonly #source: SegmentSource | undefined;
  #bytes: Uint8Array | undefined;
  #loaded: Index | undefined;
  /** What remains of an index that was dropped. */
  #summary: SegmentSummary | undefined;
  /** Views of `#bytes`. In the node's cache they would keep the whole segment in memory after it is saved. */
  #unsavedBlocks: (Block | undefined)[] = [];
  #cached: CachedBlocks | undefined;

  constructor({ id, length, kernels, source, bytes }: SegmentOptions) {
    this.id = id;
    this.length = length;
    this.#kernels = kernels;
    this.#source = source;
    this.#bytes = bytes;
  }

  /** The bytes, as long as the engine does not have them. */
  get unsaved(): Uint8Array | undefined {
    return this.#bytes;
  }

  /**
   * Called once the engine has the bytes. A long index that no lookup has used is dropped until it is needed. In a bulk
   * load, each would stay between large buffers that come and go, and fragment the allocator's heap.
   */
  markSaved(): void {
    assert(this.#source !== undefined, "a saved segment has a source");
    if (this.#bytes !== undefined && this.#unsavedBlocks.length === 0) this.#dropUnusedIndex();
    this.#bytes = undefined;
    this.#unsavedBlocks = [];
  }

  #dropUnusedIndex(): void {
    const index = this.#loaded;
    if (this.#cached !== undefined || index === undefined || index.bytes.length <= KEPT_INDEX_BYTES) return;
    const { rows, blockBytes, obsoleteRows, lowestStamp, highestStamp, spans } = index;
    // The copy of the list has no spare capacity.
    this.#summary ??= { rows, blockBytes, obsoleteRows, lowestStamp, highestStamp, spans: spans.slice() };
    this.#loaded = undefined;
  }

  /** This and all other reads throw DATA_CORRUPT. */
  get summary(): SegmentSummary {
    return this.#summary ?? this.#index;
  }

  get blockCount(): number {
    return this.#index.blocks;
  }

  get filterPages(): number {
    return Math.ceil(this.#index.filterBytes / FILTER_PAGE_BYTES);
  }

  get hasContinuations(): boolean {
    return this.#index.continuations !== undefined;
  }

  /** False: no key with this `hashKey` is in the segment (key-filter/no-false-negative). */
  mayHave(hash: number): boolean {
    const { filterBytes, blocks } = this.#index;
    if (filterBytes === 0) return true;
    const line = lineOf(hash, filterBytes);
    const number = Math.floor(line / FILTER_PAGE_BYTES);
    const cached = this.#cached ?? this.#enterCache();
    let page = cached?.get(blocks + number) as Uint8Array | undefined; // the numbers after the blocks are pages
    if (page === undefined) {
      page = this.filterPage(number);
      if (cached !== undefined) this.#source?.blockCache?.addFilterPage(cached, blocks + number, page);
    }
    return lineAccepts(page, line % FILTER_PAGE_BYTES, hash);
  }

  /** One page of the filter, without the cache. */
  filterPage(number: number): Uint8Array {
    const index = this.#index;
    const at = number * FILTER_PAGE_BYTES;
    const length = Math.min(FILTER_PAGE_BYTES, index.filterBytes - at);
    const page = this.#read(field(index, index.blocks - 1, END) + at, length);
    if (this.#kernels.crc32(page) === index.view.getUint32(index.filterCrcsAt + 4 * number, true)) return page;
    throw this.#corrupt(`page ${number} of its filter fails its checksum`);
  }

  /** The block that `block` continues, or else `block` itself. */
  firstOfChain(block: number): number {
    return this.#index.continuations?.first[block] ?? block;
  }

  /** The block after `block` and its continuations. */
  endOfChain(block: number): number {
    return this.#index.continuations?.end[block] ?? block + 1;
  }

  /** The size of the continuations of `block`. */
  continuedBytes(block: number): number {
    const index = this.#index;
    return field(index, this.endOfChain(block) - 1, END) - field(index, block, END);
  }

  /** The last continuation of `block` that begins with a stamp above `stamp`; `block` if there is none. */
  continuationAbove(block: number, stamp: number): number {
    const stamps = this.#index.continuations?.highestStamp;
    let low = block;
    for (let high = this.endOfChain(block) - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      if ((stamps?.[middle] ?? 0) > stamp) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** The only block in which the rows of `key` can begin. */
  blockOf(key: Uint8Array): number {
    const index = this.#index;
    const { bytes, blocks } = index;
    const separatorsAt = 4 + ENTRY_BYTES * blocks;
    let low = 0;
    // The bytes that the key shares with both bounds are also those of every separator between them.
    let sharedBelow = 0;
    let sharedAbove = 0;
    for (let high = blocks - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      const end = separatorsAt + field(index, middle, SEPARATOR_END);
      let i = Math.min(sharedBelow, sharedAbove);
      let at = separatorsAt + field(index, middle - 1, SEPARATOR_END) + i;
      while (at < end && i < key.length && bytes[at] === key[i]) {
        at++;
        i++;
      }
      if (at === end || (i < key.length && (bytes[at] as number) < (key[i] as number))) {
        low = middle;
        sharedBelow = i;
      } else {
        high = middle - 1;
        sharedAbove = i;
      }
    }
    return index.continuations?.first[low] ?? low;
  }

  /** A key that is greater than the keys of all earlier blocks, and not greater than those of this block. */
  separator(block: number): Uint8Array {
    const index = this.#index;
    const at = 4 + ENTRY_BYTES * index.blocks;
    return index.bytes.subarray(at + field(index, block - 1, SEPARATOR_END), at + field(index, block, SEPARATOR_END));
  }

  /** The size of the blocks that can have keys of `range`. */
  sizeOf(range: KeyRange): { readonly bytes: number; readonly rows: number } {
    const { spans, blockBytes, rows } = this.summary;
    if (spans.every((span) => containsRange(range, span))) return { bytes: blockBytes, rows }; // without the index
    const { from, to } = range;
    const index = this.#index;
    const before = this.blockOf(from) - 1;
    const last = to === undefined ? index.blocks - 1 : this.endOfChain(this.blockOf(to)) - 1;
    return {
      bytes: field(index, last, END) - field(index, before, END),
      rows: field(index, last, ROWS) - field(index, before, ROWS),
    };
  }

  /** The exact number of rows in `range`. It reads the blocks at both ends. */
  rowsIn({ from, to }: KeyRange): number {
    return (to === undefined ? this.summary.rows : this.rowsBelow(to)) - this.rowsBelow(from);
  }

  /** The exact number of rows with a lower key. Within the segment it reads a block. */
  rowsBelow(key: Uint8Array): number {
    const { spans, rows } = this.summary;
    if (spans.every(({ from }) => compareBytes(key, from) <= 0)) return 0;
    if (spans.every(({ to }) => compareBytes(key, to) >= 0)) return rows;
    const number = this.blockOf(key);
    const block = this.block(number);
    const row = block.lowerBound(key);
    return row < block.count ? this.rowsBefore(number) + row : this.rowsBefore(this.endOfChain(number));
  }

  /** The number of rows in earlier blocks. */
  rowsBefore(block: number): number {
    return field(this.#index, block - 1, ROWS);
  }

  /** The block of the row that has `position` rows before it. */
  blockOfRow(position: number): number {
    let low = 0;
    for (let high = this.#index.blocks - 1; low < high;) {
      const middle = (low + high + 1) >>> 1;
      if (this.rowsBefore(middle) <= position) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** One block, through the cache. With `bufferOf`, its first read goes into that memory, and is not cached. */
  block(number: number, bufferOf?: (length: number) => Uint8Array): Block {
    const cache = this.#source?.blockCache;
    const cached = this.#cached ?? this.#enterCache();
    const isFirst = bufferOf !== undefined && cached?.used[number] === 0;
    // The entry of a block is never a page.
    const known = cached === undefined ? this.#unsavedBlocks[number] : (cached.get(number) as Block | undefined);
    if (known !== undefined) {
      if (cache !== undefined && cached !== undefined) cache.hits++;
      return known;
    }
    const [block] = this.blocks(number, number + 1, isFirst ? bufferOf : undefined);
    assert(block !== undefined, "a block of the segment");
    if (cache !== undefined && cached !== undefined) {
      cache.misses++;
      if (!isFirst) cache.offer(cached, number, block);
    } else if (this.#bytes !== undefined) this.#unsavedBlocks[number] = block;
    return block;
  }

  /** Undefined: the segment is unsaved, or there is no cache. */
  #enterCache(): CachedBlocks | undefined {
    if (this.#bytes === undefined)
      this.#cached = this.#source?.blockCache?.of(this.id, this.blockCount + this.filterPages);
    return this.#cached;
  }

  /** The blocks in [first, end), with one read and without the cache. `bufferOf` may return the memory for them. */
  blocks(first: number, end: number, bufferOf?: (length: number) => Uint8Array): Block[] {
    const index = this.#index;
    const offset = field(index, first - 1, END);
    const bytes = this.#read(offset, field(index, end - 1, END) - offset, bufferOf);
    const blocks: Block[] = [];
    for (let i = first; i < end; i++) {
      const part = bytes.subarray(field(index, i - 1, END) - offset, field(index, i, END) - offset);
      // segment/checksummed-blocks
      if (this.#kernels.crc32(part) !== field(index, i, CRC)) throw this.#corrupt(`block ${i} fails its checksum`);
      blocks.push(new Block(part));
    }
    return blocks;
  }

  get #index(): Index {
    if (this.#loaded !== undefined) return this.#loaded;
    const index = this.#loadIndex();
    if (this.#bytes === undefined) this.#source?.blockCache?.indexLoaded(() => this.#dropUnusedIndex());
    return (this.#loaded = index);
  }

  #loadIndex(): Index {
    try {
      const footerAt = this.length - FOOTER_BYTES;
      if (footerAt < 0) throw new BytesError("no footer");
      const footer = new ByteReader(this.#read(footerAt, FOOTER_BYTES));
      const length = footer.u32();
      if (length > footerAt) throw new BytesError("the index is longer than the segment");
      // A copy, because a view would keep the whole segment in memory.
      const bytes = new Uint8Array(this.#read(footerAt - length, length));
      if (this.#kernels.crc32(bytes) !== footer.u32()) throw new BytesError("the checksum does not match");
      return decodeIndex(bytes);
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      throw this.#corrupt(`its index is damaged (${error.message})`);
    }
  }

  #read(offset: number, length: number, bufferOf?: (length: number) => Uint8Array): Uint8Array {
    if (this.#bytes !== undefined) return this.#bytes.subarray(offset, offset + length);
    assert(this.#source !== undefined, "a segment has bytes or a source");
    return this.#source.readSegment(this.id, offset, length, bufferOf?.(length));
  }

  #corrupt(reason: string): unknown {
    const error = new AlthingError("DATA_CORRUPT", `Cannot read segment ${this.id} of a tablet: ${reason}`);
    return this.#source === undefined ? error : this.#source.corrupted(error, this.id);
  }
}

/** A field of a block's entry. Before the first block all are 0. */
function field({ view }: Pick<Index, "view">, block: number, offset: number): number {
  return block < 0 ? 0 : view.getUint32(4 + ENTRY_BYTES * block + offset, true);
}

function decodeIndex(bytes: Uint8Array): Index {
  const input = new ByteReader(bytes);
  const blocks = input.u32();
  if (blocks === 0) throw new BytesError("no blocks");
  input.raw(ENTRY_BYTES * blocks);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  input.raw(field({ view }, blocks - 1, SEPARATOR_END));
  const [lowestStamp, highestStamp, obsoleteRows] = [input.u53(), input.u53(), input.varint()];
  const spans: { from: Uint8Array; to: Uint8Array }[] = [];
  for (let left = input.varint(); left > 0; left--)
    spans.push({ from: input.bytes().slice(), to: input.bytes().slice() });
  const rows = field({ view }, blocks - 1, ROWS);
  const isLocal = input.remaining > 0;
  if (isLocal && input.u8() !== LOCAL_VERSION) throw new BytesError("an unknown version");
  const filterBytes = isLocal ? input.varint() : 0;
  if (filterBytes % FILTER_LINE_BYTES !== 0) throw new BytesError("a filter with a partial line");
  const filterCrcsAt = input.offset;
  input.raw(4 * Math.ceil(filterBytes / FILTER_PAGE_BYTES));
  const continuations = isLocal ? decodeContinuations(input, blocks) : undefined;
  input.end();
  return {
    bytes,
    view,
    blocks,
    rows,
    blockBytes: field({ view }, blocks - 1, END),
    obsoleteRows,
    lowestStamp,
    highestStamp,
    spans,
    filterBytes,
    filterCrcsAt,
    continuations,
  };
}

function decodeContinuations(input: ByteReader, blocks: number): Continuations | undefined {
  const count = input.varint();
  if (count === 0) return undefined;
  const first = Int32Array.from({ length: blocks }, (_, block) => block);
  const end = first.map((block) => block + 1);
  const highestStamp = new Float64Array(blocks);
  for (let left = count; left > 0; left--) {
    const block = input.varint();
    const continued = block < blocks ? first[block - 1] : undefined;
    if (continued === undefined) throw new BytesError("a continuation of no block");
    first[block] = continued;
    end[continued] = block + 1;
    highestStamp[block] = input.u53();
  }
  return { first, end, highestStamp };
}

/** Opens the output of `SegmentWriter` without copying it. Its reads throw DATA_CORRUPT. */
export function openSegment(bytes: Uint8Array, kernels: Pick<Kernels, "crc32">): Segment {
  return new Segment({ id: 0, length: bytes.length, kernels, source: undefined, bytes });
}

/** Whether `bytes` are a segment whose index and blocks all pass their checksums. */
export function isIntactSegment(bytes: Uint8Array, kernels: Pick<Kernels, "crc32">): boolean {
  try {
    const segment = openSegment(bytes, kernels);
    segment.blocks(0, segment.blockCount);
    return true;
  } catch (error) {
    if (hasCode(error, "DATA_CORRUPT") || error instanceof BytesError) return false;
    throw error;
  }
}
