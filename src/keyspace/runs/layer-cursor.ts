/** Visits the keys of one layer of segments in a range, forwards or backwards. `row-merge.ts` combines several. */
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import type { KeyRange } from "../key-range.ts";
import type { Block } from "./block.ts";
import { firstEndingAbove, type Layer, type SegmentPart } from "./segment-list.ts";
import { copy } from "./segment-writer.ts";

/** A cursor that has read this many consecutive blocks reads ahead, and bypasses the cache. */
const SEQUENTIAL_BLOCKS = 3;
const READ_AHEAD_BLOCKS_MAX = 16;

export interface CursorOptions {
  readonly reverse?: boolean | undefined;
  /**
   * For long scans. The bytes of a row are valid only until the cursor moves, because reading into new memory takes
   * four times as long. No block comes from the cache, so a digest sees the damage on the disk.
   */
  readonly isTransient?: boolean;
  /** The caller bounds the scan, so all its blocks pass through the cache. */
  readonly isShort?: boolean;
}

/** The rows of one key in a part: [first, end) of a block, and perhaps the block's continuations. */
export interface KeyPosition {
  readonly blockNumber: number;
  readonly block: Block;
  readonly first: number;
  readonly end: number;
  continuation(number: number): Block;
}

export class LayerCursor implements KeyPosition {
  /** The other fields are meaningful only while this one is true. */
  isValid = false;
  part!: SegmentPart;
  block!: Block;
  /** The rows of the current key are [first, end) of the block. Those within the range are [low, high). */
  first = 0;
  end = 0;
  high = 0;
  #low = 0;
  keyBytes: Uint8Array = new Uint8Array(64);
  keyLength = 0;
  readonly #layer: Layer;
  readonly #range: KeyRange;
  readonly #isReverse: boolean;
  readonly #isShort: boolean;
  #partNumber = -1;
  /** The range that is read of the current part, and the last block to read of it. */
  #from: Uint8Array = EMPTY_BYTES;
  #to: Uint8Array = EMPTY_BYTES;
  #lastBlock = 0;
  blockNumber = -1;
  #continuation: { readonly number: number; readonly block: Block } | undefined;
  #consecutiveBlocks = 0;
  /** Blocks that were read ahead, the next one last. */
  #ahead: Block[] = [];
  /** Undefined: the cursor is not transient. */
  #buffer: Uint8Array | undefined;

  /** All parts of `layer` overlap `range`. */
  constructor(layer: Layer, range: KeyRange, options: CursorOptions) {
    const { reverse: isReverse = false, isTransient = false, isShort = false } = options;
    this.#isShort = isShort;
    this.#buffer = isTransient ? EMPTY_BYTES : undefined;
    this.#layer = layer;
    this.#range = range;
    this.#isReverse = isReverse;
    if (this.#enterPart(isReverse ? layer.length - 1 : 0)) this.#enterBlock(this.#firstBlock());
    else return;
    this.moveTo(isReverse ? this.high : this.#low);
  }

  next(): void {
    this.moveTo(this.#isReverse ? this.first : this.end);
  }

  /** Moves to the key that begins at `row`; in reverse, to the one that ends there. It may be in another block. */
  moveTo(row: number): void {
    let at = row;
    while (this.#isReverse ? at <= this.#low : at >= this.high) {
      if (!this.#nextBlock()) return;
      at = this.#isReverse ? this.high : this.#low;
    }
    const { block } = this;
    let first = this.#isReverse ? at - 1 : at;
    let end = first + 1;
    if (block.hasRepeatedKeys) {
      if (this.#isReverse) first = block.edgeOfKey(first, -1);
      else end = block.edgeOfKey(first, 1) + 1;
    }
    this.first = first;
    this.end = end;
    const start = block.offset(block.count + first);
    const stop = block.offset(block.count + first + 1);
    const length = block.prefixLength + stop - start;
    if (length > this.keyBytes.length) this.#growKey(length);
    copy(block.bytes, start, stop, this.keyBytes, block.prefixLength);
    this.keyLength = length;
    this.isValid = true;
  }

  /** The versions of a key are read one by one, so the last block is kept. */
  continuation(number: number): Block {
    if (this.#continuation?.number !== number) this.#continuation = { number, block: this.#readOne(number) };
    return this.#continuation.block;
  }

  /** Only forwards cursors seek. */
  seek(target: Uint8Array): void {
    const key = compareBytes(target, this.#range.from) < 0 ? this.#range.from : target;
    const number = firstEndingAbove(this.#layer, key);
    if (number !== this.#partNumber && !this.#enterPart(number)) return;
    const from = compareBytes(key, this.#from) < 0 ? this.#from : key;
    const block = Math.min(this.part.segment.blockOf(from), this.#lastBlock);
    if (block !== this.blockNumber) this.#enterBlock(block);
    this.moveTo(this.block.lowerBound(from));
  }

  #nextBlock(): boolean {
    const step = this.#isReverse ? -1 : 1;
    if (this.blockNumber !== this.#lastBlock) this.#enterBlock(this.#after(this.blockNumber));
    else if (this.#enterPart(this.#partNumber + step)) this.#enterBlock(this.#firstBlock());
    else return false;
    return true;
  }

  /** The next block in the direction of the cursor that is no continuation. */
  #after(block: number): number {
    const { segment } = this.part;
    return this.#isReverse ? segment.firstOfChain(block - 1) : segment.endOfChain(block);
  }

  #enterPart(number: number): boolean {
    const part = this.#layer[number];
    if (part === undefined) {
      this.isValid = false;
      return false;
    }
    const { from, to } = this.#range;
    this.part = part;
    this.#partNumber = number;
    this.blockNumber = Number.NaN;
    this.#ahead = [];
    this.#continuation = undefined;
    this.#from = compareBytes(from, part.from) > 0 ? from : part.from;
    this.#to = to !== undefined && compareBytes(to, part.to) < 0 ? to : part.to;
    this.#lastBlock = part.segment.blockOf(this.#isReverse ? this.#from : this.#to);
    return true;
  }

  #firstBlock(): number {
    return this.part.segment.blockOf(this.#isReverse ? this.#to : this.#from);
  }

  #enterBlock(number: number): void {
    const block = this.#read(number);
    this.block = block;
    this.blockNumber = number;
    this.#low = block.compareKey(0, this.#from) >= 0 ? 0 : block.lowerBound(this.#from);
    this.high = block.compareKey(block.count - 1, this.#to) < 0 ? block.count : block.lowerBound(this.#to);
    const { bytes, prefixAt, prefixLength } = block;
    if (prefixLength > this.keyBytes.length) this.keyBytes = new Uint8Array(2 * prefixLength);
    copy(bytes, prefixAt, prefixAt + prefixLength, this.keyBytes, 0);
  }

  #read(number: number): Block {
    const { segment } = this.part;
    if (this.#isShort) return segment.block(number);
    const isNext = number === this.blockNumber + (this.#isReverse ? -1 : 1);
    if (isNext) this.#consecutiveBlocks++;
    else if (!Number.isNaN(this.blockNumber)) this.#consecutiveBlocks = 0;
    if (!isNext) this.#ahead = [];
    if (this.#ahead.length === 0 && this.#consecutiveBlocks >= SEQUENTIAL_BLOCKS) {
      const most = Math.min(this.#consecutiveBlocks, READ_AHEAD_BLOCKS_MAX, Math.abs(this.#lastBlock - number) + 1);
      let count = 1;
      for (let at = number; count < most && Math.abs(this.#after(at) - at) === 1; at = this.#after(at)) count++;
      const bufferOf = this.#buffer && ((length: number): Uint8Array => this.#bufferOf(length));
      this.#ahead = this.#isReverse
        ? segment.blocks(number - count + 1, number + 1, bufferOf)
        : segment.blocks(number, number + count, bufferOf).reverse();
    }
    return this.#ahead.pop() ?? this.#readOne(number);
  }

  #readOne(number: number): Block {
    const { segment } = this.part;
    if (this.#buffer === undefined) return segment.block(number);
    return segment.blocks(number, number + 1)[0] as Block; // one was requested
  }

  #bufferOf(length: number): Uint8Array {
    if (this.#buffer === undefined || this.#buffer.length < length) this.#buffer = new Uint8Array(2 * length);
    return this.#buffer.subarray(0, length);
  }

  #growKey(length: number): void {
    const larger = new Uint8Array(2 * length);
    larger.set(this.keyBytes);
    this.keyBytes = larger;
  }
}

/** Compares the first `aLength` bytes of `a` with the first `bLength` bytes of `b`. */
export function compareKeys(a: Uint8Array, aLength: number, b: Uint8Array, bLength: number): number {
  const length = aLength < bLength ? aLength : bLength;
  for (let i = 0; i < length; i++) {
    const difference = (a[i] as number) - (b[i] as number); // in range by the loop bound
    if (difference !== 0) return difference;
  }
  return aLength - bLength;
}
