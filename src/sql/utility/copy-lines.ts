/**
 * Converts the lines of a large COPY straight to stored rows, without strings or objects for common types.
 *
 * copy-lines/same-rows. A line either gives the row that `copy-format.ts` and the table's loader would, or is left to
 *     them. So they report all errors, and handle the header, the end marker and unusual quoting.
 */
import { ByteWriter } from "../../base/bytes.ts";
import type { Column } from "../catalog/relation.ts";
import type { TableLoader } from "../dml/table-loader.ts";
import { SqlError } from "../sql-error.ts";
import { compareSlices } from "../storage/sort-buffer.ts";
import { RowBuilder } from "../values/row-codec.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { DECLINED, type TextConverter, textConverter } from "../values/stored-text.ts";
import { writeStored } from "../values/stored-value.ts";
import { textOfBytes } from "../values/text-types.ts";
import { type CopyFormat, unescaped } from "./copy-fields.ts";

/** Longer rows are left to the loader. */
const ROW_BYTES_MAX = 60_000;
const [NEWLINE, RETURN, POINT, BACKSLASH] = [0x0a, 0x0d, 0x2e, 0x5c];
/** The classes of bytes. `complex`: a backslash of the text format. */
const Byte = { plain: 0, end: 1, complex: 2, declined: 3 } as const;
const Field = { plain: 0, complex: 1, null: 2 } as const;

interface Target {
  readonly column: Column;
  readonly type: SqlType;
  /** Its position in a line, or −1. */
  readonly field: number;
  readonly convert: TextConverter | undefined;
}

/** The general path raises it again, with its context. Unlike a cancellation or a lack of resources, it repeats. */
const isDataError = (error: unknown): boolean => error instanceof SqlError && !error.sqlState.startsWith("5");

/** The number of line feeds. */
export function countLines(text: Uint8Array): number {
  let count = 0;
  for (let at = text.indexOf(NEWLINE); at >= 0; at = text.indexOf(NEWLINE, at + 1)) count++;
  return count;
}

// Offsets are below the end of the input, and positions below the number of fields, so indexing never fails.

export class CopyLines {
  /** The number of lines that the last `add` has converted. */
  count = 0;
  readonly #loader: TableLoader;
  readonly #format: CopyFormat;
  readonly #classes = new Uint8Array(256);
  readonly #null: Uint8Array;
  /** −1 in the text format. */
  readonly #quote: number;
  readonly #targets: readonly Target[];
  readonly #row: RowBuilder;
  readonly #scratch = new ByteWriter();
  /** The fields of the current line. */
  readonly #starts: Int32Array;
  readonly #ends: Int32Array;
  readonly #kinds: Uint8Array;
  #valueCount = 0;
  /** By column: the defaults of the current line, and otherwise NULL. */
  readonly #defaults: SqlValue[];

  static supports({ forceNull, forceNotNull, default: marker }: CopyFormat, loader: TableLoader): boolean {
    if (marker !== undefined) return false;
    return loader.acceptsStoredRows && loader.columns.length > 0 && forceNull.size + forceNotNull.size === 0;
  }

  constructor(format: CopyFormat, loader: TableLoader) {
    const { columns, table, storedColumns } = loader;
    this.#loader = loader;
    this.#format = format;
    this.#null = new ByteWriter().rawText(format.null).finish();
    this.#quote = format.isCsv ? format.quote.charCodeAt(0) : -1;
    const classes = this.#classes;
    classes[BACKSLASH] = format.isCsv ? Byte.plain : Byte.complex;
    if (format.isCsv) classes[format.escape.charCodeAt(0)] = classes[this.#quote] = Byte.declined;
    classes[0] = Byte.declined;
    classes[format.delimiter.charCodeAt(0)] = classes[NEWLINE] = classes[RETURN] = Byte.end;
    this.#targets = storedColumns.map(({ type }, i) => {
      const column = table.columns[i] as Column;
      return { column, type, field: columns.indexOf(column), convert: textConverter(type, column.typmod) };
    });
    this.#row = new RowBuilder(storedColumns, ROW_BYTES_MAX);
    this.#defaults = storedColumns.map(() => null);
    this.#starts = new Int32Array(columns.length);
    this.#ends = new Int32Array(columns.length);
    this.#kinds = new Uint8Array(columns.length);
  }

  /**
   * Adds the rows of complete lines, from the start of a line at `from` until the budget is due or a line is declined.
   * Returns the offset of the next line. A line with another ending than `isCrLf` is declined.
   */
  add(text: Uint8Array, from: number, to: number, isCrLf: boolean, environment: SqlEnvironment): number {
    const { budget } = environment;
    const { rowBytesMax } = this.#loader;
    let at = from;
    for (this.count = 0; at < to && (this.count === 0 || !budget.isDue); this.count++) {
      const next = this.#split(text, at, to, isCrLf);
      const length = next === DECLINED || !this.#computeDefaults() ? DECLINED : this.#encode(text, environment);
      if (length === DECLINED || length > rowBytesMax || !this.#loader.passesChecks(this.#row.bytes)) break;
      this.#loader.addStored(this.#row.bytes, length);
      budget.spend(4 * length); // padding may make a row much longer than its line
      at = next;
    }
    return at;
  }

  /** Finds the fields of a line, and returns the offset after it. */
  #split(text: Uint8Array, from: number, to: number, isCrLf: boolean): number {
    const classes = this.#classes;
    const kinds = this.#kinds;
    const quote = this.#quote;
    const nullText = this.#null;
    if (text[from] === BACKSLASH && text[from + 1] === POINT) return DECLINED;
    this.#valueCount = 0;
    for (let field = 0, at = from; field < kinds.length && at < to; field++, at++) {
      const isQuoted = text[at] === quote;
      const start = isQuoted ? ++at : at;
      let kind: number = Field.plain;
      for (; at < to; at++) {
        const byte = text[at] as number;
        const type = classes[byte];
        if (type === Byte.plain) continue;
        if (type === Byte.complex) {
          kind = Field.complex;
          if (text[++at] === POINT || text[at] === RETURN) return DECLINED;
        } else if (isQuoted ? byte === quote : type === Byte.end) break;
        else if (type === Byte.declined || byte === this.#format.escape.charCodeAt(0)) return DECLINED;
      }
      if (at >= to) return DECLINED;
      this.#starts[field] = start;
      this.#ends[field] = at;
      const mayBeNull = !isQuoted && at - start === nullText.length;
      if (mayBeNull && compareSlices(text, start, at, nullText, 0, nullText.length) === 0) kind = Field.null;
      else this.#valueCount++;
      kinds[field] = kind;
      if (isQuoted) at++;
      if (text[at] === RETURN ? !isCrLf || text[++at] !== NEWLINE : isCrLf && text[at] === NEWLINE) return DECLINED;
      if (at >= to || classes[text[at] as number] !== Byte.end) return DECLINED;
      if (text[at] === NEWLINE) return field === kinds.length - 1 ? at + 1 : DECLINED;
    }
    return DECLINED;
  }

  #computeDefaults(): boolean {
    const { defaulted } = this.#loader;
    for (let i = 0; i < defaulted.length; i++) {
      const position = defaulted[i] as number;
      const value = this.#loader.defaultOf(position);
      if (value === undefined) return false;
      this.#defaults[position] = value;
      if (value !== null) this.#valueCount++;
    }
    return true;
  }

  /** Returns the length of the row. */
  #encode(text: Uint8Array, environment: SqlEnvironment): number {
    const targets = this.#targets;
    const { bytes, ends } = this.#row;
    let at = this.#row.begin(this.#valueCount);
    for (let i = 0; i < targets.length; i++) {
      const target = targets[i] as Target;
      const { field, convert } = target;
      const value = field < 0 ? (this.#defaults[i] ?? null) : null;
      if (value !== null) {
        ends[i] = at = this.#store(value, target, at, environment);
        if (at === DECLINED) return DECLINED;
        continue;
      }
      const kind = field < 0 ? Field.null : this.#kinds[field];
      if (kind === Field.null) {
        if (target.column.isNotNull) return DECLINED;
        ends[i] = -1;
        continue;
      }
      const from = this.#starts[field] as number;
      const to = this.#ends[field] as number;
      if (at + to - from + 16 > ROW_BYTES_MAX) return DECLINED;
      const end = kind === Field.plain && convert !== undefined ? convert(text, from, to, bytes, at) : DECLINED;
      at = end === DECLINED ? this.#parse(text.subarray(from, to), target, at, environment) : end;
      if (at === DECLINED || at > ROW_BYTES_MAX) return DECLINED;
      ends[i] = at;
    }
    return this.#row.finish(at);
  }

  /** Converts a field with its type's input function, and returns the end of the value. */
  #parse(field: Uint8Array, target: Target, at: number, environment: SqlEnvironment): number {
    let value: SqlValue = null;
    try {
      const text = textOfBytes(field);
      value = target.type.parse(this.#format.isCsv ? text : unescaped(text), target.column.typmod, environment);
    } catch (error) {
      if (!isDataError(error)) throw error;
    }
    return value === null ? DECLINED : this.#store(value, target, at, environment);
  }

  #store(value: SqlValue, { type }: Target, at: number, environment: SqlEnvironment): number {
    const out = this.#scratch.clear();
    try {
      writeStored(out, value, type, environment.types);
    } catch (error) {
      if (!isDataError(error)) throw error;
      return DECLINED;
    }
    if (at + out.length > ROW_BYTES_MAX) return DECLINED;
    out.copyTo(this.#row.bytes, at);
    return at + out.length;
  }
}
