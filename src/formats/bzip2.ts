/**
 * Decompresses bzip2, including concatenated streams as pbzip2 and Hadoop write them.
 * Source  Burrows and Wheeler 1994; Joe Tsai, "Bzip2: Format Specification", 2016.
 *
 * bzip2/checked-blocks. No byte of a block is delivered before the block has passed its checksum, and a stream that
 *     ends without its trailer is an error.
 * bzip2/bounded-memory. A block has at most 900 kB, but its runs expand to 46 MB. They are delivered in pieces.
 */
import { concatBytes } from "../base/bytes.ts";
import { messageOf } from "../base/errors.ts";
import { FormatError } from "./format-error.ts";

/** More than any block takes: 20 bits for each of its symbols, and its tables. */
const PACKED_BLOCK_MAX = 2_400_000;
const PIECE_BYTES = 256 * 1024;
const GROUP_SYMBOLS = 50;
const CODE_BITS_MAX = 20;
/** Codes up to this length are decoded with one lookup. */
const FAST_BITS = 10;

const crcTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 24;
  for (let bit = 0; bit < 8; bit++) crc = crc < 0 ? (crc << 1) ^ 0x04c1_1db7 : crc << 1;
  return crc;
});

// Indexes are checked against the sizes that a block declares, so indexing never fails.

class Bits {
  bytes: Uint8Array = new Uint8Array(0);
  /** The file offset of `bytes`, and the position in them. */
  offset = 0;
  bit = 0;

  get bytesLeft(): number {
    return this.bytes.length - (this.bit >>> 3);
  }

  append(chunks: readonly Uint8Array[]): void {
    this.offset += this.bit >>> 3;
    this.bytes = concatBytes([this.bytes.subarray(this.bit >>> 3), ...chunks]);
    this.bit &= 7;
  }

  /** At most 24 bits. */
  peek(count: number): number {
    const { bytes, bit } = this;
    const at = bit >>> 3;
    const word =
      ((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
    return (word << (bit & 7)) >>> (32 - count);
  }

  skip(count: number): void {
    this.bit += count;
    if (this.bit > 8 * this.bytes.length) throw new RangeError("the file ends in the middle of a stream");
  }

  read(count: number): number {
    const value = this.peek(count);
    this.skip(count);
    return value;
  }

  word(): number {
    return (this.read(16) << 16) | this.read(16);
  }
}

/** A piece is valid until the next one. Errors of `chunks` are passed on. */
export async function* unpackBzip2(
  path: string,
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  const decoder = new Decoder(path);
  const { bits } = decoder;
  let [pending, pendingBytes]: [Uint8Array[], number] = [[], 0];
  for await (const chunk of chunks) {
    // In parts, so that bit positions stay small.
    for (let at = 0; at < chunk.length; at += PIECE_BYTES) {
      const part = new Uint8Array(chunk.subarray(at, at + PIECE_BYTES));
      pending.push(part);
      pendingBytes += part.length;
      if (pendingBytes < PACKED_BLOCK_MAX) continue;
      bits.append(pending);
      [pending, pendingBytes] = [[], 0];
      while (bits.bytesLeft > PACKED_BLOCK_MAX) yield* decoder.next();
    }
  }
  bits.append(pending);
  while (bits.bytesLeft > 0 || !decoder.isBetweenStreams) yield* decoder.next();
}

class Decoder {
  readonly bits = new Bits();
  /** False at the start, because an empty file is not a stream. */
  isBetweenStreams = false;
  readonly #path: string;
  /** 0 before the header of a stream. */
  #blockBytesMax = 0;
  #streamCrc = 0;
  #links = new Uint32Array(0);
  #block = new Uint8Array(0);
  readonly #piece = new Uint8Array(PIECE_BYTES + 256);

  constructor(path: string) {
    this.#path = path;
  }

  /** Decodes one header, block or trailer. It yields at least once, so that the caller can pause. */
  *next(): Generator<Uint8Array, void, undefined> {
    const position = this.bits.offset + (this.bits.bit >>> 3);
    let block: Uint8Array;
    try {
      block = this.#nextBlock();
    } catch (error) {
      const next = "the file is corrupt or incomplete: copy it again, or save its intact blocks with bzip2recover";
      throw new FormatError(`Cannot unpack ${this.#path} at byte ${position}: ${messageOf(error)}; ${next}`, error);
    }
    yield* expanded(block, this.#piece);
  }

  /** Returns a block whose runs are not yet expanded. */
  #nextBlock(): Uint8Array {
    const { bits } = this;
    this.isBetweenStreams = false;
    if (this.#blockBytesMax === 0) {
      const level = bits.read(24) === 0x42_5a_68 ? bits.read(8) - 0x30 : 0;
      if (level < 1 || level > 9) throw new RangeError("no bzip2 stream starts here");
      [this.#blockBytesMax, this.#streamCrc] = [level * 100_000, 0];
      if (this.#block.length < this.#blockBytesMax)
        [this.#links, this.#block] = [new Uint32Array(this.#blockBytesMax), new Uint8Array(this.#blockBytesMax)];
    }
    const magic = bits.read(24) * 2 ** 24 + bits.read(24);
    const declaredCrc = bits.word();
    if (magic === 0x1772_4538_5090) {
      if (declaredCrc !== this.#streamCrc) throw new RangeError("the stream fails its checksum");
      bits.skip(-bits.bit & 7);
      [this.#blockBytesMax, this.isBetweenStreams] = [0, true];
      return new Uint8Array(0);
    }
    if (magic !== 0x3141_5926_5359) throw new RangeError("no block starts here");
    if (bits.read(1) === 1) throw new RangeError("the block is randomized, which is obsolete and not supported");
    const origin = bits.read(24);
    const length = readSymbols(bits, this.#links, this.#blockBytesMax);
    if (origin >= length) throw new RangeError("the block is malformed");
    const block = this.#block.subarray(0, length);
    invert(this.#links, origin, block);
    let crc = -1;
    for (const piece of expanded(block, this.#piece)) crc = updateCrc(crc, piece);
    if (~crc !== declaredCrc) throw new RangeError("the block fails its checksum"); // bzip2/checked-blocks
    this.#streamCrc = ((this.#streamCrc << 1) | (this.#streamCrc >>> 31)) ^ declaredCrc;
    return block;
  }
}

function updateCrc(before: number, bytes: Uint8Array): number {
  let crc = before;
  for (let i = 0; i < bytes.length; i++) crc = (crc << 8) ^ (crcTable[(crc >>> 24) ^ (bytes[i] as number)] as number);
  return crc;
}

/** A canonical Huffman code. */
class Code {
  /** By the next FAST_BITS: the symbol times 32 plus its length, or 0. */
  readonly #fast = new Uint16Array(2 ** FAST_BITS);
  /** The symbols in the order of their codes, and for each length the end of its codes and the shift to its symbols. */
  readonly #symbols: number[] = [];
  readonly #ends = new Int32Array(CODE_BITS_MAX + 1);
  readonly #shifts = new Int32Array(CODE_BITS_MAX + 1);

  constructor(bits: Bits, symbolCount: number) {
    let current = bits.read(5);
    const lengths = Array.from({ length: symbolCount }, () => {
      while (bits.read(1) === 1) current += bits.read(1) === 1 ? -1 : 1;
      if (current < 1 || current > CODE_BITS_MAX) throw new RangeError("a code table is malformed");
      return current;
    });
    for (let length = 1, code = 0; length <= CODE_BITS_MAX; length++, code *= 2) {
      this.#shifts[length] = this.#symbols.length - code;
      for (let symbol = lengths.indexOf(length); symbol !== -1; symbol = lengths.indexOf(length, symbol + 1)) {
        const spare = FAST_BITS - length;
        if (spare >= 0) this.#fast.fill(symbol * 32 + length, code << spare, (code + 1) << spare);
        this.#symbols.push(symbol);
        code++;
      }
      if (code > 2 ** length) throw new RangeError("a code table is malformed");
      this.#ends[length] = code;
    }
  }

  read(bits: Bits): number {
    const next = bits.peek(CODE_BITS_MAX);
    const fast = this.#fast[next >>> (CODE_BITS_MAX - FAST_BITS)] as number;
    if (fast !== 0) {
      bits.skip(fast & 31);
      return fast >>> 5;
    }
    for (let length = FAST_BITS + 1; length <= CODE_BITS_MAX; length++) {
      const code = next >>> (CODE_BITS_MAX - length);
      if (code >= (this.#ends[length] as number)) continue;
      bits.skip(length);
      return this.#symbols[code + (this.#shifts[length] as number)] as number;
    }
    throw new RangeError("a code is not in its table");
  }
}

function moveToFront(list: Uint8Array, index: number): number {
  const value = list[index] as number;
  for (let i = index; i > 0; i--) list[i] = list[i - 1] as number;
  list[0] = value;
  return value;
}

/** Undoes the Huffman, zero-run and move-to-front codings. Returns the number of bytes, which are put in `out`. */
function readSymbols(bits: Bits, out: Uint32Array, lengthMax: number): number {
  const used: number[] = [];
  for (let ranges = bits.read(16), range = 0; range < 16; range++) {
    if ((ranges & (0x8000 >> range)) === 0) continue;
    for (let i = 0; i < 16; i++) if (bits.read(1) === 1) used.push(16 * range + i);
  }
  const codeCount = bits.read(3);
  if (used.length === 0 || codeCount < 2 || codeCount > 6) throw new RangeError("the block is malformed");
  const order = Uint8Array.of(0, 1, 2, 3, 4, 5);
  const selectors = Array.from({ length: bits.read(15) }, () => {
    let index = 0;
    while (bits.read(1) === 1) if (++index === codeCount) throw new RangeError("the block is malformed");
    return moveToFront(order, index);
  });
  const codes = Array.from({ length: codeCount }, () => new Code(bits, used.length + 2));
  const bytes = Uint8Array.from(used);
  let [length, weight] = [0, 1];
  for (const selector of selectors) {
    const code = codes[selector] as Code;
    for (let i = 0; i < GROUP_SYMBOLS; i++) {
      const symbol = code.read(bits);
      if (symbol > bytes.length) return length;
      // Symbols 0 and 1 are the digits 1 and 2 of the length of a run, least significant first.
      const end = length + (symbol < 2 ? weight * (symbol + 1) : 1);
      if (end > lengthMax) throw new RangeError("the block is larger than its stream allows");
      weight = symbol < 2 ? 2 * weight : 1;
      const byte = symbol < 2 ? (bytes[0] as number) : moveToFront(bytes, symbol - 1);
      while (length < end) out[length++] = byte;
    }
  }
  throw new RangeError("the block has no end");
}

/** The inverse Burrows-Wheeler transform. Each link gets the position of its successor above its byte. */
function invert(links: Uint32Array, origin: number, out: Uint8Array): void {
  const starts = new Int32Array(257);
  for (let i = 0; i < out.length; i++) (starts[(links[i] as number) + 1] as number)++;
  for (let byte = 1; byte < 256; byte++) (starts[byte] as number) += starts[byte - 1] as number;
  for (let i = 0; i < out.length; i++) (links[(starts[(links[i] as number) & 255] as number)++] as number) |= i << 8;
  for (let i = 0, link = links[origin] as number; i < out.length; i++) {
    link = links[link >>> 8] as number;
    out[i] = link;
  }
}

/** bzip2/bounded-memory. After four equal bytes, the next one counts further repetitions. */
function* expanded(block: Uint8Array, piece: Uint8Array): Generator<Uint8Array, void, undefined> {
  const state = { at: 0, last: -1, run: 0 };
  do yield piece.subarray(0, expand(block, piece, state));
  while (state.at < block.length);
}

function expand(block: Uint8Array, piece: Uint8Array, state: { at: number; last: number; run: number }): number {
  let { at, last, run } = state;
  let length = 0;
  while (at < block.length && length < PIECE_BYTES) {
    const byte = block[at++] as number;
    if (run === 4) {
      for (const end = length + byte; length < end;) piece[length++] = last;
      run = 0;
    } else {
      run = byte === last ? run + 1 : 1;
      last = byte;
      piece[length++] = byte;
    }
  }
  Object.assign(state, { at, last, run });
  return length;
}
