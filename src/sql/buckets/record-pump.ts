/** Feeds the bytes of a text file to one of the readers of `formats/`, and charges the incomplete record. */
import type { Operator } from "../../formats/conditions.ts";
import { type OptionName, type Spelling, UnclearError } from "../../formats/text/file-options.ts";
import { type Range, type RecordReader, type RecordSink, WHOLE_FILE } from "../../formats/text/record-reader.ts";
import type { Budget } from "../budget/budget.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { nameOfText } from "../values/text-types.ts";
import type { BucketFile, FileFormat } from "./sql-buckets.ts";

/** A column that is read from a file. */
export interface FileField {
  readonly name: string;
  readonly type: SqlType;
  readonly typmod: number;
}

/** `fields[position] operator value`. A reader may omit the rows for which it is not true. */
export interface FieldComparison {
  readonly position: number;
  readonly operator: Operator;
  /** The type of `value`. */
  readonly type: SqlType;
  readonly value: SqlValue;
}

/** How one file is read. The lists have an entry for each field. */
export interface FileRead {
  readonly file: BucketFile;
  readonly fields: readonly FileField[];
  readonly isNeeded: readonly boolean[];
  /** The field's value comes from the path of the file. For COPY, only if the file has none. */
  readonly isFixed: readonly boolean[];
  /** See `exact-text.ts`. */
  readonly isExact?: boolean | undefined;
  /** A column of the file without a field is an error. */
  readonly isComplete?: boolean | undefined;
  /** Parquet: a field that the file lacks is NULL. */
  readonly isUnion?: boolean | undefined;
  readonly comparisons?: readonly FieldComparison[] | undefined;
  readonly load?: { readonly missing: SqlValue; readonly isStrict: boolean } | undefined;
}

export interface FileBatch {
  readonly rows: readonly SqlRow[];
  /** The position of a row, for the context of an error: `s3://logs/a.jsonl, line 7`. */
  readonly whereOf: (index: number) => string;
}

/** A few hundred records. The node runs other work between two slices. */
const SLICE_BYTES = 16 * 1024;

export function* slicesOf(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  // Also for no bytes: a compressed file may have millions of empty blocks, and its reader must pause.
  for (let at = 0; at < bytes.length || at === 0; at += SLICE_BYTES) yield bytes.subarray(at, at + SLICE_BYTES);
}

export interface PumpOptions<R> {
  readonly open: (range: Range, sink: RecordSink<R>) => RecordReader;
  readonly recordBytesMax: number;
  readonly budget: Budget;
  /** The position of a line, from 1. Unless the reader counts lines, each record is one. */
  readonly whereOf: (line: number) => string;
}

export class RecordPump<R> {
  readonly #reader: RecordReader;
  readonly #options: PumpOptions<R>;
  #records: R[] = [];
  #heldBytes = 0;
  /** The number of records so far. */
  count = 0;
  /** The line of each record that `push` has returned last. */
  lines: number[] = [];

  constructor(options: PumpOptions<R>) {
    this.#options = options;
    this.#reader = options.open(WHOLE_FILE, {
      record: (record) => {
        this.#records.push(record);
        this.lines.push(this.#line);
        this.count++;
      },
      bad: (reason) => {
        throw malformed(reason, options.whereOf(this.#line));
      },
    });
  }

  whereOf(line: number): string {
    return this.#options.whereOf(line);
  }

  get #line(): number {
    return this.#reader.lineNumber ?? this.count + 1;
  }

  /** Returns the records that these bytes complete. Undefined: the file has ended. */
  push(bytes: Uint8Array | undefined): readonly R[] {
    const { budget, recordBytesMax, whereOf } = this.#options;
    this.lines = [];
    try {
      if (bytes === undefined) this.#reader.end();
      else this.#reader.push(bytes);
    } catch (error) {
      if (!(error instanceof UnclearError)) throw error;
      const where = whereOf(error.line ?? this.#line);
      throw new SqlError("22P04", error.message, { where, hint: `${error.advice(spellForSql)}.` });
    }
    const records = this.#records;
    this.#records = [];
    if (bytes === undefined || records.length > 0) this.close();
    else if (this.#heldBytes > recordBytesMax) {
      const hint = "Check that the file has this format, and that each quote is closed.";
      const where = whereOf(this.#line);
      throw new SqlError("54000", `a record is longer than ${recordBytesMax} bytes`, { where, hint });
    } else {
      budget.hold(bytes.length);
      this.#heldBytes += bytes.length;
    }
    return records;
  }

  close(): void {
    this.#options.budget.release(this.#heldBytes);
    this.#heldBytes = 0;
  }
}

const OPTION_NAMES: Readonly<Partial<Record<OptionName, string>>> = {
  delimiter: "delim",
  decimalSeparator: "decimal_separator",
  dateFormat: "dateformat",
  nullTexts: "nullstr",
  textColumns: "text_columns",
  skipTotals: "skip_totals",
};

export const spellForSql: Spelling = (option, value) =>
  `${OPTION_NAMES[option] ?? option} => ${typeof value === "string" ? `'${value.replaceAll("'", "''").replace(/^\t$/, "\\t")}'` : value}`;

/** text-file/no-guess */
export const unclearValue = ({ message, advice }: UnclearError, where: string, column: string): SqlError =>
  new SqlError("22018", message, {
    where,
    hint: `${advice(spellForSql)}, or pass ${spellForSql("textColumns", column)} if the column is text.`,
  });

export const malformed = (reason: string, where: string, hint = "Correct the file, and retry."): SqlError =>
  new SqlError("22P04", `malformed record: ${reason}`, { where, hint });

export const missingColumn = (url: string, name: string, names: readonly string[]): SqlError =>
  new SqlError("42703", `${url} has no column "${name}"`, {
    hint: `Its columns are ${names.slice(0, 50).map(nameOfText).join(", ")}.`,
  });

/** bucket-sql/no-lost-column */
export const unlistedColumn = (name: string, where?: string): SqlError =>
  new SqlError("22P04", `the column "${name.slice(0, 100)}" is not among the inferred or given columns`, {
    detail: "Columns are inferred from a sample of the files.",
    hint: "List all columns after the call, as in AS t(id bigint, name text), or pass complete => false to omit it.",
    where,
  });

/** Adds the position to an error in the conversion of a value. Only a data exception gets the hint, and no timeout. */
export function located(error: unknown, where: string, hint?: string): unknown {
  if (!(error instanceof SqlError) || error.fields.where?.includes(where) === true) return error;
  const lines = [error.fields.where ?? [], where].flat();
  const advice = error.sqlState.startsWith("22") ? { hint } : {};
  return new SqlError(error.sqlState, error.message, { ...advice, ...error.fields, where: lines.join("\n") });
}

/** Text from a file is not checked by the protocol. */
export function withoutNul(text: string): string {
  if (!text.includes("\0")) return text;
  throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
}

/** Finds a column of a file by its exact name, or else regardless of case. −1: there is none. */
function indexOfName(names: readonly string[], name: string): number {
  const exact = names.indexOf(name);
  return exact >= 0 ? exact : names.findIndex((other) => other.toLowerCase() === name.toLowerCase());
}

/** For each field, the position of its column among the names in a file, or −1. SQL truncates names to 63 bytes. */
export function positionsOf(fields: readonly FileField[], fullNames: readonly string[]): readonly number[] {
  const names = fullNames.map(nameOfText);
  return fields.map(({ name }) => indexOfName(names, name));
}

/** Fails with 42702 if the name at one of the positions and another name are equal after truncation. */
export function checkUnambiguous(
  fullNames: readonly string[],
  positions: Iterable<number>,
  format: FileFormat,
  where: string,
): void {
  const names = fullNames.map(nameOfText);
  const selected = new Map(Array.from(positions, (at) => [names[at], fullNames[at]]));
  const name = names.find((name, i) => (selected.get(name) ?? fullNames[i]) !== fullNames[i]);
  if (name === undefined) return;
  const hint =
    format === "csv"
      ? "Read the columns by position: pass header => true, and list all of them with other names after the call."
      : "Give the columns names that differ in their first 63 bytes, or list only the other columns.";
  throw new SqlError("42702", `the names of two columns are truncated to "${name}"`, { hint, where });
}
