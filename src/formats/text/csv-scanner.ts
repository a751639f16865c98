/** Finds the fields of well-formed CSV lines with the loops of `csv.wat`. Unread fields need no string. */
import { KernelPool } from "../kernel-pool.ts";
import { csvCode } from "./csv-code.ts";
import { SCANNED_BYTES, Scanner, TEXT } from "./scanner.ts";

interface Functions {
  fields(end: number, separator: number, isMultibyte: number, numbers: number, dates: number): number;
  lines(end: number, separator: number): number;
}

export type CsvRow = (string | null)[];

/** The address of the rows. */
const ROWS = 66_560;
const QUOTE = 34;

const kernels = new KernelPool<Functions>(csvCode);

/** Only the first fields have a bit in `numbers` and `dates`, which so stay small integers for V8. */
export const bitOf = (field: number): number => (field < 30 ? 1 << field : 0);

/** The bits of the columns whose numbers and dates the scanner marks. */
export interface MarkedColumns {
  readonly numbers: number;
  readonly dates: number;
}

const UNMARKED: MarkedColumns = { numbers: 0, dates: 0 };

export interface ScanOptions {
  /** One byte. */
  readonly separator: number;
  /** The value of an empty field without quotes. */
  readonly empty: "" | null;
  readonly isUtf8: boolean;
}

/** It does not split a line that is blank or malformed, or has a CR before its end. */
export class CsvScanner extends Scanner<Functions> {
  readonly #empty: "" | null;

  constructor(
    text: string,
    bytes: Uint8Array,
    { separator, empty, isUtf8 }: ScanOptions,
    marked: MarkedColumns = UNMARKED,
  ) {
    super(kernels, text, bytes, isUtf8);
    this.#empty = empty;
    this.at = ROWS / 4;
    const isMultibyte = Number(text.length < bytes.length);
    this.last = this.kernel.call.fields(TEXT + bytes.length, separator, isMultibyte, marked.numbers, marked.dates) / 4;
  }

  /** The bits of fields that are known to be empty, or plain by a `ValueStyle` with a decimal point. */
  get numbers(): number {
    return this.kernel.ints[this.at - 2] as number;
  }

  /** The same for a `ValueStyle` without a date format. */
  get dates(): number {
    return this.kernel.ints[this.at - 1] as number;
  }

  /** The first byte of the first field, or 0 if that is empty. */
  get firstByte(): number {
    const { ints, bytes } = this.kernel;
    const { at } = this;
    return ints[at] === ints[at + 1] ? 0 : (bytes[ints[at + 2] as number] as number);
  }

  field(index: number): string | null {
    const { ints, bytes } = this.kernel;
    const at = this.at + 4 * index;
    const from = ints[at] as number;
    const to = ints[at + 1] as number;
    if (from === to) return bytes[(ints[at + 2] as number) - 1] === QUOTE ? "" : this.#empty;
    const field = this.text.slice(from, to);
    return ints[at + 3] === 0 ? field.replaceAll('""', '"') : field;
  }

  /** All fields, in a new array. */
  fields(): CsvRow {
    const fields = new Array<string | null>(this.count);
    for (let i = 0; i < fields.length; i++) fields[i] = this.field(i);
    return fields;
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
