/** The options that say how a text file is written. SQL, jobs and `althing sql import` each have their spelling. */

export interface FileOptions {
  readonly delimiter?: string | undefined;
  /** The number of lines above the table. */
  readonly skip?: number | undefined;
  readonly header?: boolean | undefined;
  readonly decimalSeparator?: "." | "," | undefined;
  /** With `%d`, `%m`, `%b`, `%Y` and `%y`, as for `strptime`. A time may follow the date. */
  readonly dateFormat?: string | undefined;
  /** Values that stand for an empty field. */
  readonly nullTexts?: readonly string[] | undefined;
  /** Columns that are text, even if they look like numbers or dates. */
  readonly textColumns?: readonly string[] | undefined;
  /** Whether rows that add up other rows are skipped. */
  readonly skipTotals?: boolean | undefined;
}

export type OptionName = keyof FileOptions | "encoding" | "array";

/** Writes an option with its value as the user would. */
export type Spelling = (option: OptionName, value: string | number | boolean) => string;

/** A file or a value has several readings, or none. The caller adds the path, and words the advice. */
export class UnclearError extends Error {
  /** A sentence without its period. */
  readonly advice: (spell: Spelling) => string;
  /** From 1. Undefined: the line of the current record. */
  readonly line: number | undefined;

  constructor(reason: string, advice: (spell: Spelling) => string, line?: number) {
    super(reason);
    this.name = "UnclearError";
    this.advice = advice;
    this.line = line;
  }
}

/** Quotes a part of a file for a message. */
export const shown = (text: string): string => JSON.stringify(text.length > 60 ? `${text.slice(0, 60)}…` : text);

/** For a value that does not fit the type of its column. */
export const misfitAdvice = (spell: Spelling, text: string, column: string | undefined): string =>
  (text.trim() === column ? "Remove the row if it repeats the header, as in joined files" : "Correct the value") +
  `, or pass ${spell("nullTexts", text.trim().slice(0, 60))} if it stands for no value` +
  (column === undefined ? "" : `, or ${spell("textColumns", column)} if the column is text`);

/** For a row with another number of fields than the header. */
export const widthAdvice = (spell: Spelling, delimiter: string): string =>
  `Correct the row. If the delimiter is wrong, pass another than ${spell("delimiter", delimiter)}; ` +
  `if a title precedes the header, pass its number of lines, as in ${spell("skip", 1)}`;
