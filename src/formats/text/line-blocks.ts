/**
 * Finds the lines of a split, and delivers them in blocks: decoding many lines in one call is several times faster.
 *
 * job-input/line-ownership. A line belongs to the split that contains its first byte. A split that does not start the
 *     file is read from one byte before its start: if that byte is a newline, the next line starts in the split;
 *     otherwise what follows is the rest of a line of the previous split.
 */
import { concatBytes } from "../../base/bytes.ts";
import type { Range } from "./record-reader.ts";

const NEWLINE = 10;

export interface LineTarget {
  /** `bytes[from, to)` are whole lines with their terminators, at `offset` in the file. */
  lines(bytes: Uint8Array, from: number, to: number, offset: number): void;
  /** One line without its terminator. */
  line(line: Uint8Array, offset: number): void;
  /** An oversized line of `length` bytes, and its first bytes. */
  tooLong(beginning: Uint8Array, length: number, offset: number): void;
}

export class LineBlocks {
  readonly from: number;
  readonly #end: number;
  readonly #target: LineTarget;
  readonly #bytesMax: number;
  /** True until the first line of this split starts. */
  #isSkipping: boolean;
  /** The start of a line whose end has not been read yet. */
  #parts: Uint8Array[] = [];
  #partBytes = 0;
  /** The file offset of the next bytes. */
  #position: number;
  #isDone = false;

  constructor(range: Range, bytesMax: number, target: LineTarget, startsLine = false) {
    this.from = Math.max(0, range.start - 1);
    if (startsLine) this.from = range.start;
    this.#position = this.from;
    this.#isSkipping = range.start > 0 && !startsLine;
    this.#end = range.end;
    this.#bytesMax = bytesMax;
    this.#target = target;
  }

  push(bytes: Uint8Array): boolean {
    let at = 0;
    if (this.#isSkipping) {
      const newline = bytes.indexOf(NEWLINE);
      // Otherwise each split within a line of a gigabyte would read all the rest of it.
      if (newline === -1)
        return this.#position + bytes.length >= this.#end ? this.#finish() : this.#consume(bytes.length);
      this.#isSkipping = false;
      at = newline + 1;
    }
    if (this.#partBytes > 0) {
      const newline = bytes.indexOf(NEWLINE, at);
      const end = newline === -1 ? bytes.length : newline;
      this.#buffer(bytes, at, end);
      if (newline === -1) return this.#consume(bytes.length);
      this.#deliverParts(this.#position + newline);
      at = newline + 1;
    }
    if (this.#position + at >= this.#end) return this.#finish();
    // The split's last line may end after the split: it is the line that contains the split's last byte.
    const lastOwned = this.#end - 1 - this.#position;
    const last = lastOwned < bytes.length ? bytes.indexOf(NEWLINE, Math.max(at, lastOwned)) : -1;
    const to = (last === -1 ? bytes.lastIndexOf(NEWLINE) : last) + 1;
    if (to > at) {
      this.#target.lines(bytes, at, to, this.#position + at);
      at = to;
    }
    if (last !== -1) return this.#finish();
    if (at < bytes.length) this.#buffer(bytes, at, bytes.length);
    return this.#consume(bytes.length);
  }

  end(): void {
    if (!this.#isDone && this.#partBytes > 0) this.#deliverParts(this.#position);
    this.#isDone = true;
  }

  #consume(size: number): boolean {
    this.#position += size;
    return true;
  }

  #finish(): boolean {
    this.#isDone = true;
    return false;
  }

  /** Only the start of an oversized line is retained. */
  #buffer(bytes: Uint8Array, from: number, to: number): void {
    if (this.#partBytes <= this.#bytesMax) this.#parts.push(bytes.slice(from, to));
    this.#partBytes += to - from;
  }

  #deliverParts(end: number): void {
    const length = this.#partBytes;
    const line = concatBytes(this.#parts);
    this.#parts = [];
    this.#partBytes = 0;
    if (length > this.#bytesMax) this.#target.tooLong(line, length, end - length);
    else this.#target.line(line, end - length);
  }
}
