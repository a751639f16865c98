/**
 * Row boundaries of CSV whose quoted fields may contain newlines. Whether a newline is quoted depends on all bytes
 * before it, so one task scans the file before the maps start: `RowStarts` moves each split to the next row.
 *
 * job-input/row-end. A row ends at the first newline outside a quoted field. A quote opens a field only as its first
 *     character, so the quote in `hose 3" wide` is data. A row above the size limit ends at the next newline. All
 *     readers take this rule from `RowEnds`, so the rows do not depend on how the file is split.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { FormatError } from "../format-error.ts";
import { wholeRowsEnd } from "./csv-scanner.ts";
import type { LineTarget } from "./line-blocks.ts";
import type { Range } from "./record-reader.ts";

const NEWLINE = 10;
const RETURN = 13;
const SPACE = 32;
const QUOTE = 34;
const BYTE_ORDER_MARK = 0xef_bb_bf;

class RowEnds {
  /** The file offset of the current row. */
  start: number;
  /** The file offset of the latest newline inside a quoted field. */
  quotedNewlineAt = -1;
  readonly #bytesMax: number;
  /** The UTF-8 bytes of the separator as one big-endian number, and the mask of that many bytes. */
  readonly #separator: number;
  readonly #separatorMask: number;
  readonly #isPadded: boolean;
  #isOpen = false;
  /** The file offset after the latest closing quote. A quote there is the second half of an escaped quote. */
  #closedAt = -1;
  /** The last three bytes before the current call, big-endian. */
  #tail = 0;

  constructor(start: number, bytesMax: number, { delimiter, isPadded }: Dialect) {
    const bytes = utf8(delimiter);
    this.#isPadded = isPadded;
    this.start = start;
    this.#bytesMax = bytesMax;
    this.#separator = bytes.reduce((all, byte) => (all << 8) | byte, 0);
    this.#separatorMask = 2 ** (8 * bytes.length) - 1;
  }

  /** Scans from `bytes[from]`; `bytes[0]` is at `offset` in the file. Returns the index of the next row, or -1. */
  next(bytes: Uint8Array, from: number, offset: number): number {
    const last = this.start + this.#bytesMax - offset;
    let isOpen = this.#isOpen;
    for (let i = from; i < bytes.length; i++) {
      const byte = bytes[i] as number; // in range by the loop's bound
      if (byte > QUOTE) continue;
      if (byte === QUOTE) {
        if (isOpen) this.#closedAt = offset + i + 1;
        isOpen = !isOpen && this.#opensField(offset + i, this.#tailBefore(bytes, from, i));
      } else if (byte === NEWLINE) {
        if (isOpen) this.quotedNewlineAt = offset + i;
        if (isOpen && i <= last) continue;
        this.#isOpen = false;
        this.#tail = 0;
        this.start = offset + i + 1;
        return i + 1;
      }
    }
    this.#tail = this.#tailBefore(bytes, from, bytes.length);
    this.#isOpen = isOpen;
    return -1;
  }

  /**
   * Skips rows that are one well-formed line, much faster than `next`. `bytes[from]` must start the current row, and no
   * row that ends at `limit` in the file or later is skipped. Returns the index of the next row.
   */
  skipPlain(bytes: Uint8Array, from: number, offset: number, limit: number): number {
    if (this.start !== offset + from) return from;
    // After a longer separator, a quote is left to `next`.
    const separator = this.#separatorMask === 0xff ? this.#separator : NEWLINE;
    const at = wholeRowsEnd(bytes, from, Math.min(bytes.length, limit - offset - 1), separator);
    this.start = offset + at;
    return at;
  }

  #opensField(position: number, tail: number): boolean {
    if (position === this.start || position === this.#closedAt) return true;
    if ((tail & this.#separatorMask) === this.#separator || (tail & 0xff) === RETURN) return true;
    if (this.#isPadded && tail === 0) return true;
    return position === 3 && tail === BYTE_ORDER_MARK;
  }

  #tailBefore(bytes: Uint8Array, from: number, at: number): number {
    let tail = this.#tail;
    let to = at;
    if (this.#isPadded) while (to > from && bytes[to - 1] === SPACE) to--;
    for (let i = Math.max(from, to - 3); i < to; i++) tail = (tail << 8) | (bytes[i] as number); // below `at`
    return tail & 0xff_ff_ff;
  }
}

interface Dialect {
  readonly delimiter: string;
  /** Whether spaces may precede the opening quote of a field. */
  readonly isPadded: boolean;
}

export interface RowRules extends Dialect {
  readonly path: string;
}

/** `LineBlocks` for a range of whole CSV rows. A row with a quoted newline comes alone, so a block's lines are rows. */
export class RowBlocks {
  readonly from: number;
  readonly #path: string;
  readonly #end: number;
  readonly #ends: RowEnds;
  readonly #target: LineTarget;
  readonly #bytesMax: number;
  /** The start of a row whose end has not been read yet. */
  #parts: Uint8Array[] = [];
  #partBytes = 0;
  /** The file offset of the next bytes. */
  #position: number;

  constructor({ start, end }: Range, bytesMax: number, target: LineTarget, rules: RowRules) {
    this.#path = rules.path;
    this.from = start;
    this.#position = start;
    this.#end = end;
    this.#ends = new RowEnds(start, bytesMax, rules);
    this.#bytesMax = bytesMax;
    this.#target = target;
  }

  push(bytes: Uint8Array): boolean {
    const position = this.#position;
    let blockAt = 0;
    let rowAt = 0;
    while (this.#ends.start < this.#end) {
      rowAt = this.#ends.skipPlain(bytes, rowAt, position, this.#end);
      const next = this.#ends.next(bytes, rowAt, position);
      if (next === -1) {
        this.#deliver(bytes, blockAt, rowAt);
        this.#buffer(bytes, rowAt, bytes.length);
        this.#position += bytes.length;
        return true;
      }
      const isMultiline = this.#ends.quotedNewlineAt >= position + rowAt;
      if (this.#partBytes > 0 || isMultiline || next - 1 - rowAt > this.#bytesMax) {
        this.#deliver(bytes, blockAt, rowAt);
        this.#buffer(bytes, rowAt, next - 1);
        this.#deliverParts(position + next - 1);
        blockAt = next;
      }
      rowAt = next;
    }
    this.#deliver(bytes, blockAt, rowAt);
    return false;
  }

  end(): void {
    if (this.#partBytes > 0) this.#deliverParts(this.#position);
  }

  #deliver(bytes: Uint8Array, from: number, to: number): void {
    if (to > from) this.#target.lines(bytes, from, to, this.#position + from);
  }

  /** Only the start of an oversized row is retained. */
  #buffer(bytes: Uint8Array, from: number, to: number): void {
    if (to > from && this.#partBytes <= this.#bytesMax) this.#parts.push(bytes.slice(from, to));
    this.#partBytes += to - from;
  }

  #deliverParts(end: number): void {
    const length = this.#partBytes;
    const row = concatBytes(this.#parts);
    this.#parts = [];
    this.#partBytes = 0;
    const start = end - length;
    if (length <= this.#bytesMax) return this.#target.line(row, start);
    if (this.#ends.quotedNewlineAt < start) return this.#target.tooLong(row, length, start);
    // Skipping it as one bad record would drop every row inside it.
    throw new FormatError(
      `Cannot read ${this.#path}: the row at ${start} has a quoted field that is not closed within ${this.#bytesMax} ` +
        "bytes. If no field contains a newline, set `quotedNewlines: false`",
    );
  }
}

/** Finds row starts. It reads a file from the start of its table until it has found all of them. */
export class RowStarts {
  readonly #offsets: readonly number[];
  readonly #ends: RowEnds;
  #position: number;
  /** For each offset, the first row that starts at or after it. Offsets after the last row are omitted. */
  readonly found: number[];

  /** `offsets`: in order. */
  constructor(offsets: readonly number[], bytesMax: number, table: Dialect & { start: number }, found: number[]) {
    this.#offsets = offsets;
    this.#position = table.start;
    this.#ends = new RowEnds(table.start, bytesMax, table);
    this.found = found;
  }

  push(bytes: Uint8Array): boolean {
    for (let at = 0; at !== -1; at = this.#ends.next(bytes, at, this.#position)) {
      while (this.#ends.start >= (this.#offsets[this.found.length] ?? Number.POSITIVE_INFINITY))
        this.found.push(this.#ends.start);
      if (this.found.length === this.#offsets.length) return false;
      at = this.#ends.skipPlain(bytes, at, this.#position, this.#offsets[this.found.length] ?? 0);
    }
    this.#position += bytes.length;
    return true;
  }
}
