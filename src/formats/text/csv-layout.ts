/**
 * Finds the table in the head of a CSV file: its delimiter, the lines above it, and the padding of its fields.
 *
 * text-file/certain-title. Lines are skipped as a title only if a row of names follows them, and a blank line, a `#` or
 *     the numbers below the names set them apart. Lines that may be a title or a header are an error:
 *
 *     Members       Members       Members       price
 *     name;age                    name;city     12,50
 *     Ada;31        name;city     Ada;Ulm       3,75
 *     skipped       skipped       error         one column
 */
import { PLACEHOLDER } from "./column-types.ts";
import { CsvReader } from "./csv-reader.ts";
import { type FileOptions, shown, UnclearError } from "./file-options.ts";
import type { FileHead } from "./text-file.ts";
import { isValue, stylesOf, type ValueStyle } from "./value-styles.ts";

export interface LayoutOptions extends FileOptions {
  readonly path: string;
  /** Fields and rows are taken as they are written. Only the delimiter is detected. */
  readonly isRaw?: boolean | undefined;
  /** This many columns are kept even if they are empty and have no name. */
  readonly widthMin?: number | undefined;
}

export interface CsvLayout {
  readonly delimiter: string;
  /** The offset of the table, and the number of its first line. */
  readonly start: number;
  readonly line: number;
  /** Whether the spaces around fields are padding, as in `a, b`. */
  readonly isPadded: boolean;
  /** Set if rows end with delimiters that begin no column. It is the number of columns. */
  readonly width: number | undefined;
  /** The first rows of the table that are not empty, from its header on. */
  readonly rows: readonly (readonly string[])[];
  /** As `rows`, to the end of the head. Each call parses it. */
  readonly headRows: () => readonly (readonly string[])[];
  /** Whether the head is the whole file. */
  readonly isWhole: boolean;
  readonly styleOf: (column: number) => ValueStyle;
}

/** A malformed row has no fields. */
interface SampleRow {
  readonly line: number;
  readonly fields: readonly string[];
  readonly isAfterGap: boolean;
}

const DELIMITERS = [",", "\t", ";", "|"];
/** The rows that decide the layout. */
const ROWS_MAX = 100;
const TITLE_ROWS_MAX = 30;
const SLICE_BYTES = 2 * 1024;
const [NEWLINE, RETURN] = [10, 13];

export const isBlank = (field: string | null): boolean => field === null || field.trim() === "";
const filled = (fields: readonly string[]): readonly string[] => fields.filter((field) => !isBlank(field));
const isTsv = (path: string): boolean => /\.tsv(?:\.\w+)?$/i.test(path);

/** Whether a row can be a header. */
export const hasOnlyNames = (fields: readonly (string | null)[]): boolean =>
  fields.length > 0 && !fields.some((field) => field !== null && isValue(field));

/** Throws UnclearError. */
export function layoutOf(head: FileHead, options: LayoutOptions): CsvLayout {
  const { header, isRaw = false } = options;
  const declared = isRaw ? undefined : declaredDelimiter(head);
  const above = options.skip ?? (declared === undefined ? 0 : 1);
  const mayHaveTitle = options.skip === undefined && header !== false && !isRaw;
  const samples = new Map<string, readonly SampleRow[]>();
  const sampleWith = (one: string): readonly SampleRow[] =>
    samples.getOrInsertComputed(one, () => sample(head, above, { delimiter: one, isPadded: false, isRaw }, ROWS_MAX));
  const delimiter = options.delimiter ?? declared ?? detectedDelimiter(head, options.path, sampleWith, mayHaveTitle);
  const isPadded = !isRaw && delimiter !== " " && hasPadding(sampleWith(delimiter));
  const dialect = { delimiter, isPadded };
  const all = isPadded ? sample(head, above, dialect, ROWS_MAX) : sampleWith(delimiter);
  checkNotUtf16(head);
  const titles = mayHaveTitle ? titleRows(all, delimiter) : 0;
  const skip = titles === 0 ? above : (all[titles]?.line ?? 1) - 1;
  const rows = all.slice(titles).map(({ fields }) => fields);
  const everyRow = (): readonly (readonly string[])[] =>
    sample(head, skip, dialect, Number.POSITIVE_INFINITY).map(({ fields }) => fields);
  return {
    ...dialect,
    start: offsetAfter(head, skip),
    line: skip + 1,
    width: isRaw || header === false ? undefined : namedWidth(rows, options),
    rows,
    headRows: everyRow,
    isWhole: head.isWhole,
    styleOf: stylesOf({ ...options, delimiter, wasUtf16: head.wasUtf16 }, everyRow),
  };
}

function checkNotUtf16({ bytes }: FileHead): void {
  const at = bytes[0] === 0 ? 0 : 1;
  if (bytes[at] !== 0 || bytes[at + 2] !== 0) return;
  const reason = "every second byte is zero, as in UTF-16 without a byte order mark";
  throw new UnclearError(reason, (spell) => `Pass ${spell("encoding", at === 0 ? "utf-16be" : "utf-16le")}`, 1);
}

/** Excel's first line `sep=;`. */
function declaredDelimiter({ bytes }: FileHead): string | undefined {
  return /^"?sep=([^\r\n"\P{ASCII}])"?\1*(?:[\r\n]|$)/iu.exec(new TextDecoder().decode(bytes.subarray(0, 200)))?.[1];
}

function offsetAfter({ bytes, isWhole }: FileHead, lines: number): number {
  let at = 0;
  for (let count = 0; count < lines; at++) {
    if (at < bytes.length) {
      if (bytes[at] === NEWLINE || (bytes[at] === RETURN && bytes[at + 1] !== NEWLINE)) count++;
    } else if (isWhole) return at;
    else {
      const reason = `the ${lines} lines to skip are longer than ${bytes.length} bytes`;
      throw new UnclearError(reason, () => "Remove them from the file", 1);
    }
  }
  return at;
}

function sample(
  head: FileHead,
  skip: number,
  { delimiter, isPadded, isRaw }: Pick<CsvLayout, "delimiter" | "isPadded"> & Pick<LayoutOptions, "isRaw">,
  rowsMax: number,
): readonly SampleRow[] {
  const rows: SampleRow[] = [];
  let isAfterGap = false;
  const add = (fields: readonly string[]): undefined => {
    const isEmpty = isRaw !== true && fields.length > 0 && fields.every(isBlank);
    if (!isEmpty) rows.push({ line: reader.line, fields, isAfterGap });
    isAfterGap = isEmpty;
  };
  const start = offsetAfter(head, skip);
  const reader: CsvReader = new CsvReader(
    { start, end: Number.POSITIVE_INFINITY },
    // Without `isEmptyNull`, all fields are strings.
    { row: (fields) => add(fields as readonly string[]), bad: () => add([]), blank: () => void (isAfterGap = true) },
    { path: "", recordBytesMax: 2 ** 30, delimiter, isPadded, encoding: head.encoding, line: skip + 1 },
  );
  const { bytes, isWhole } = head;
  const end = isWhole ? bytes.length : Math.max(bytes.lastIndexOf(NEWLINE), bytes.lastIndexOf(RETURN)) + 1;
  for (let at = start; at < end && rows.length < rowsMax; at += SLICE_BYTES)
    reader.push(bytes.subarray(at, Math.min(end, at + SLICE_BYTES)));
  if (rows.length >= rowsMax) return rows.slice(0, rowsMax);
  reader.end();
  // The head may end inside a quoted field.
  if (!isWhole) while (rows.at(-1)?.fields.length === 0) rows.pop();
  return rows;
}

/** The most frequent number of fields among the later rows, or the greater of two. */
function usualWidth(rows: readonly SampleRow[]): number {
  const widths = rows.map(({ fields }) => fields.length).filter((width) => width > 0);
  const counts = new Map<number, number>();
  for (const width of widths.slice(Math.min(TITLE_ROWS_MAX, (widths.length - 1) >> 1)))
    counts.set(width, (counts.get(width) ?? 0) + 1);
  return [...counts].sort(([a, m], [b, n]) => (n === m ? b - a : n - m))[0]?.[0] ?? 0;
}

/** A delimiter, and how well it fits. Greater scores are better, and the first difference decides. */
interface Reading {
  readonly delimiter: string;
  readonly scores: readonly number[];
}

function detectedDelimiter(
  { bytes }: FileHead,
  path: string,
  sampleWith: (delimiter: string) => readonly SampleRow[],
  mayHaveTitle: boolean,
): string {
  const present = DELIMITERS.filter((one) => bytes.includes(one.charCodeAt(0)));
  const fitting = present.flatMap((delimiter) => {
    const rank = rankOf(sampleWith(delimiter), mayHaveTitle);
    return rank === undefined ? [] : { delimiter, ...rank };
  });
  const [only] = fitting;
  if (only === undefined && isTsv(path)) return "\t";
  if (only === undefined) return present.includes(",") && isOneNumber(sampleWith(",")) ? ";" : ",";
  if (isTsv(path) && (fitting.some(({ delimiter }) => delimiter === "\t") || only.lead > 0)) return "\t";
  if (fitting.length === 1)
    return only.delimiter === "," && only.lead > 0 && isOneNumber(sampleWith(",")) ? ";" : only.delimiter;
  const readings = fitting.map(({ delimiter, rank, lead, width }): Reading => {
    const fields = sampleWith(delimiter).flatMap((row) => row.fields);
    const others = fitting.map((one) => one.delimiter).filter((one) => one !== delimiter);
    const texts = fields.filter((field) => !isValue(field));
    // A comma before a space is punctuation.
    const unsplit = texts.filter((text) => others.some((other) => text.replaceAll(", ", "").includes(other)));
    const quoted = texts.some((text) => text.includes('"'));
    return { delimiter, scores: [rank, -Number(quoted), -unsplit.length, -lead, width, fields.length - texts.length] };
  });
  const compare = (a: Reading, b: Reading): number =>
    b.scores.map((score, i) => score - (a.scores[i] ?? 0)).find((difference) => difference !== 0) ?? 0;
  const [best = only, next] = readings.sort(compare);
  if (next === undefined || !("scores" in best) || compare(best, next) !== 0) return best.delimiter;
  throw new UnclearError(
    `the delimiter can be ${shown(best.delimiter)} or ${shown(next.delimiter)}`,
    (spell) => `Pass ${spell("delimiter", best.delimiter)} or ${spell("delimiter", next.delimiter)}`,
    sampleWith(best.delimiter)[0]?.line,
  );
}

/** Undefined: the delimiter gives no table. `lead`: the number of rows above the first one of the usual width. */
function rankOf(
  rows: readonly SampleRow[],
  mayHaveTitle: boolean,
): { readonly rank: number; readonly lead: number; readonly width: number } | undefined {
  const first = rows[0]?.fields.length ?? 0;
  const usual = usualWidth(rows);
  // A header that is split decides against rows that are not, so that those are reported.
  const width = usual < 2 ? first : usual;
  if (width < 2) return undefined;
  const lead = first > 1 && first === width - 1 ? 0 : rows.findIndex(({ fields }) => fields.length === width);
  const table = rows.slice(lead);
  const regular = table.filter(({ fields }) => fields.length === width).length;
  if (lead === 0) return { rank: regular === table.length ? 3 : 2 * regular >= table.length ? 2 : 0, lead, width };
  if (lead > TITLE_ROWS_MAX || regular < 2 || 4 * regular < 3 * table.length) return undefined;
  const isTable = mayHaveTitle && regular === table.length && hasOnlyNames(table[0]?.fields ?? []);
  return { rank: isTable ? 3 : 1, lead, width };
}

/** A name above numbers with a decimal comma. */
function isOneNumber(rows: readonly SampleRow[]): boolean {
  return rows[0]?.fields.length === 1 && rows.slice(1).every(({ fields }) => isValue(fields.join(",")));
}

/** Whether most fields after a delimiter begin with a space. */
function hasPadding(rows: readonly SampleRow[]): boolean {
  let balance = 0;
  for (const { fields } of rows)
    for (let i = 1; i < fields.length; i++)
      if (fields[i] !== "") balance += fields[i]?.startsWith(" ") === true ? 1 : -1;
  return balance > 0;
}

/** text-file/certain-title. The number of rows above the header. */
function titleRows(rows: readonly SampleRow[], delimiter: string): number {
  const width = usualWidth(rows);
  const isComment = ({ fields }: SampleRow): boolean => /^(?:#[ #]|\/\/|```)/.test(fields[0] ?? "");
  const isSparse = ({ fields }: SampleRow): boolean => {
    const count = filled(fields).length;
    // pandas writes no name above its first column.
    return fields.length < width || (2 * count <= width && (width > 2 || !isBlank(fields[0] ?? "")));
  };
  const count = rows.findIndex((row) => !isSparse(row) && !(isComment(row) && row.fields.length !== width));
  const captions = captionRows(rows, count, delimiter);
  if (captions > 0) return captions;
  const [first, names] = [rows[0], rows[count]];
  if (count < 1 || count > TITLE_ROWS_MAX || first === undefined || names?.fields.length !== width) return 0;
  const [titles, below] = [rows.slice(0, count), rows.slice(count + 1)];
  if (titles.some(({ fields }) => fields.length === 0)) return 0;
  if (!hasOnlyNames(names.fields) || names.fields.some((name) => PLACEHOLDER.test(name))) return 0;
  // All rows end with a delimiter, except the header.
  if (first.fields.length === width - 1 && rows.every(({ fields }) => isBlank(fields[width - 1] ?? ""))) return 0;
  if (names.isAfterGap || titles.every(isComment)) return count;
  const hasValues = namesValues(names, below);
  // Rows of another width, or rows with empty fields, may be data as well.
  const isTitle = ({ fields }: SampleRow): boolean => filled(fields).length === 1 || count === 1;
  if (hasValues && titles.every(isTitle)) return count;
  if (!hasValues && first.fields.length === width && (width === 2 || filled(first.fields).length > 1)) return 0;
  throw unclearTitle(first, names, delimiter);
}

/** As `titleRows`, for a title with lines such as `Date:;05.01.2027`, the first of which is `rows[from]`. */
function captionRows(rows: readonly SampleRow[], from: number, delimiter: string): number {
  const [first, caption, width] = [rows[0], filled(rows[from]?.fields ?? []), usualWidth(rows)];
  const hasColon = caption[0]?.trimEnd().endsWith(":") === true;
  if (first === undefined || !(hasColon || (from > 0 && caption.some(isValue)))) return 0;
  const isCaption = ({ fields }: SampleRow, names: SampleRow): boolean =>
    fields.length > 0 &&
    (filled(fields).length < filled(names.fields).length ||
      (fields[0]?.endsWith(":") === true && fields.some(isValue)));
  const headers = rows.slice(0, TITLE_ROWS_MAX + 1).filter((row, i) => {
    const { fields } = row;
    const isHeader = fields.length === width && hasOnlyNames(fields) && !fields.some((name) => PLACEHOLDER.test(name));
    return i > from && isHeader && rows.slice(0, i).every((above) => isCaption(above, row));
  });
  const names = headers.at(-1);
  if (names === undefined) return 0;
  const count = rows.indexOf(names);
  if (!hasColon && !namesValues(names, rows.slice(count + 1))) return 0;
  if (names.isAfterGap) return count;
  throw unclearTitle(first, names, delimiter);
}

/** Whether a name is above a column of numbers or dates. */
const namesValues = (names: SampleRow, below: readonly SampleRow[]): boolean =>
  names.fields.some((name, i) => {
    const texts = filled(below.map(({ fields }) => fields[i] ?? ""));
    return !isBlank(name) && texts.length > 0 && texts.every(isValue);
  });

const unclearTitle = (first: SampleRow, names: SampleRow, delimiter: string): UnclearError =>
  new UnclearError(
    `${shown(first.fields.join(delimiter))} can be a title or the header`,
    (spell) => `Pass ${spell("skip", names.line - 1)} if the header is in line ${names.line}, or ${spell("skip", 0)}`,
    first.line,
  );

/** The number of columns, if each row of the sample ends with empty fields that have no name. */
function namedWidth(rows: readonly (readonly string[])[], { header, widthMin = 0 }: LayoutOptions): number | undefined {
  const [names = [], ...below] = rows.filter((fields) => fields.length > 0);
  if (header === undefined && !hasOnlyNames(names)) return undefined;
  const width = Math.max(widthMin, names.findLastIndex((name) => !isBlank(name)) + 1);
  const hasSpare = names.length > width || (below.length > 1 && below.every((fields) => fields.length > width));
  return hasSpare && below.every((fields) => fields.slice(width).every(isBlank)) ? width : undefined;
}
