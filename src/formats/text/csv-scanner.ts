/** Finds the fields of well-formed CSV lines with the loops of `csv.wat`. Unread fields need no string. */
import { type Kernel, KernelPool } from "../kernel-pool.ts";
import { csvCode } from "./csv-code.ts";

interface Functions {
  fields(end: number, separator: number, isMultibyte: number): number;
  lines(end: number, separator: number): number;
}

export type CsvRow = (string | null)[];

/** The largest block. */
export const SCANNED_BYTES = 65_536;
/** The address of the text, and the index of the rows in `ints`. */
const TEXT = 64;
const ROWS = 66_560 / 4;
const QUOTE = 34;
/** `find` compares with at most this many fields. More would cost as much as encoding the string. */
const FOUND_FIELDS_MAX = 4;

const kernels = new KernelPool<Functions>(csvCode);

/** Only the first fields have a bit in `numbers` and `dates`, which so stay small integers for V8. */
export const bitOf = (field: number): number => (field < 30 ? 1 << field : 0);

/** The scanner whose picked fields a map is processing. Copying their bytes is faster than encoding the strings. */
export const picked: { row: CsvScanner | undefined } = { row: undefined };

export interface ScanOptions {
  /** One byte. */
  readonly separator: number;
  /** The value of an empty field without quotes. */
  readonly empty: "" | null;
  readonly isUtf8: boolean;
}

/** A cursor over the lines of one block. Indexes in `ints` are in range by the memory layout. */
export class CsvScanner {
  /** The number of fields. 0: the line is blank or malformed, or has a CR before its end. */
  count = 0;
  /** The index of the line's newline in the text. */
  end = 0;
  /** The bits of fields that are known to be empty, or plain by a `ValueStyle` with a point and no date format. */
  numbers = 0;
  dates = 0;
  /** The result of `find`: a range of `view`. */
  from = 0;
  to = 0;
  readonly view: DataView;
  readonly #kernel: Kernel<Functions> = kernels.acquire();
  readonly #ints: Int32Array = this.#kernel.ints;
  readonly #text: string;
  readonly #options: ScanOptions;
  /** The indexes in `ints` of the line's first field, and of the end of all lines. */
  #at = ROWS;
  readonly #last: number;
  /** The picked columns, and their fields, of which `find` knows the first `#pickedCount`. */
  #columns: readonly number[] = [];
  readonly #values: CsvRow = [];
  #pickedCount = 0;

  /** `text` is the decoded `bytes`, which end with a newline. The caller must call `close`. */
  constructor(text: string, bytes: Uint8Array, options: ScanOptions) {
    const kernel = this.#kernel;
    this.view = kernel.view;
    this.#text = text;
    this.#options = options;
    kernel.bytes.set(bytes, TEXT);
    this.#last = kernel.call.fields(TEXT + bytes.length, options.separator, Number(text.length < bytes.length)) / 4;
  }

  /** Moves to the next line, if there is one. */
  next(): boolean {
    const ints = this.#ints;
    const at = this.#at + 4 * this.count;
    this.#pickedCount = 0;
    if (at >= this.#last) return false;
    this.count = ints[at] as number;
    this.end = ints[at + 1] as number;
    this.numbers = ints[at + 2] as number;
    this.dates = ints[at + 3] as number;
    this.#at = at + 4;
    return true;
  }

  /** The first byte of the first field, or 0 if that is empty. */
  get firstByte(): number {
    const ints = this.#ints;
    const at = this.#at;
    return ints[at] === ints[at + 1] ? 0 : (this.#kernel.bytes[ints[at + 2] as number] as number);
  }

  field(index: number): string | null {
    const ints = this.#ints;
    const at = this.#at + 4 * index;
    const from = ints[at] as number;
    const to = ints[at + 1] as number;
    if (from === to) return this.#kernel.bytes[(ints[at + 2] as number) - 1] === QUOTE ? "" : this.#options.empty;
    const field = this.#text.slice(from, to);
    return ints[at + 3] === 0 ? field.replaceAll('""', '"') : field;
  }

  /** All fields, in a new array. */
  fields(): CsvRow {
    const fields = new Array<string | null>(this.count);
    for (let i = 0; i < fields.length; i++) fields[i] = this.field(i);
    return fields;
  }

  /** The fields of these columns, in an array that the next line overwrites. */
  pick(columns: readonly number[]): readonly (string | null)[] {
    const values = this.#values;
    for (let i = 0; i < columns.length; i++) values[i] = this.field(columns[i] as number);
    if (columns.length > FOUND_FIELDS_MAX || !this.#options.isUtf8) return values;
    this.#pickedCount = columns.length;
    if (this.#columns !== columns) [this.#columns, picked.row] = [columns, this];
    return values;
  }

  /** Whether the text is a picked field. If so, its UTF-8 is in `view`, from `from` to `to`. */
  find(text: string): boolean {
    const columns = this.#columns;
    for (let i = 0; i < this.#pickedCount; i++) {
      if (this.#values[i] !== text) continue;
      const at = this.#at + 4 * (columns[i] as number);
      this.from = this.#ints[at + 2] as number;
      this.to = this.#ints[at + 3] as number;
      return this.to !== 0;
    }
    return false;
  }

  close(): void {
    picked.row = undefined;
    kernels.release(this.#kernel);
  }
}

/**
 * Returns the end of the leading lines of `bytes[from, to)` that are whole rows for certain: each quote in them opens a
 * field after `separator`, closes it, or is doubled.
 */
export function wholeRowsEnd(bytes: Uint8Array, from: number, to: number, separator: number): number {
  const kernel = kernels.acquire();
  let at = from;
  // The pieces grow, because in some files every row is of another kind.
  for (let size = 512; at < to; size = Math.min(4 * size, SCANNED_BYTES)) {
    const end = Math.min(to, at + size);
    kernel.bytes.set(bytes.subarray(at, end), TEXT);
    const last = kernel.call.lines(TEXT + end - at, separator);
    at += Math.abs(last) - TEXT;
    if (last < 0 || end === to || (last === TEXT && size === SCANNED_BYTES)) break;
  }
  kernels.release(kernel);
  return at;
}
