/** CSV files for `read_csv`. COPY has PostgreSQL's own dialect (`utility/copy-format.ts`). */
import { CsvReader, distinctNames } from "../../formats/text/csv-reader.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { checkExact } from "./exact-text.ts";
import {
  checkUnambiguous,
  type FileBatch,
  type FileRead,
  located,
  malformed,
  missingColumn,
  positionsOf,
  RecordPump,
  slicesOf,
  withoutNul,
} from "./record-pump.ts";
import { type BucketFile, type FileContext, urlOf } from "./sql-buckets.ts";

export interface CsvOptions {
  /** Default: the first row is a header if it has the name of a column. */
  readonly header?: boolean | undefined;
  /** A header that has none of the columns is an error. Otherwise they are then taken by position. */
  readonly isByName?: boolean | undefined;
  /** Default: a comma, or a tab for `.tsv`. */
  readonly delimiter?: string | undefined;
}

export type CsvRow = readonly (string | null)[];

/** The default of DuckDB's `max_line_size`. */
const ROW_BYTES_MAX = 2 * 1024 * 1024;
/** As for the result of a query. */
export const COLUMNS_MAX = 1_664;
const HEADER_DETAIL = "The first row is a header, unless the option header is false.";
const TYPE_HINT = "Correct the value, or give the columns and their types after the call, as in AS t(a text, b int).";

export const isTsv = ({ path }: BucketFile): boolean => /\.tsv(\.\w+)?$/.test(path);

/** `onRow` is also called for the rows that precede a malformed one in the same bytes. */
export function csvPump(
  { environment }: FileContext,
  file: BucketFile,
  separator: string,
  onRow?: (row: CsvRow) => void,
): RecordPump<CsvRow> {
  const path = urlOf(file);
  const options = { path, separator, recordBytesMax: ROW_BYTES_MAX, head: new Uint8Array(0) };
  const dialect = { header: false, isEmptyNull: true, quotedNewlines: true };
  return new RecordPump<CsvRow>({
    open(range, sink) {
      let width: number | undefined;
      const record = (row: CsvRow): void => {
        width ??= row.length;
        onRow?.(row);
        sink.record(row);
      };
      // PostgreSQL and DuckDB write NULL in the only column as a blank line.
      const onBlank = (): void => (width === 1 ? sink.record([null]) : undefined);
      return new CsvReader(range, { ...sink, record }, { ...options, ...dialect, onBlank });
    },
    recordBytesMax: ROW_BYTES_MAX,
    budget: environment.budget,
    whereOf: (row) => `${path}, row ${row}`,
  });
}

/** The names of the columns that a header row defines, before SQL truncates them. */
export function headerNames(row: CsvRow, file: BucketFile): readonly string[] {
  if (row.length > COLUMNS_MAX) throw new SqlError("54011", `${urlOf(file)} has more than ${COLUMNS_MAX} columns`);
  const texts = row.map((name) => withoutNul(name ?? "").trim());
  return distinctNames(texts.map((text, i) => (text === "" ? `column${i}` : text)));
}

export class CsvFiles {
  readonly #context: FileContext;
  readonly #options: CsvOptions;
  /** The first file decides whether all have a header. Its names are not truncated. */
  #first: { readonly file: BucketFile; readonly names: readonly string[] | undefined } | undefined;

  constructor(context: FileContext, options: CsvOptions) {
    this.#context = context;
    this.#options = options;
  }

  async *read(read: FileRead): AsyncGenerator<FileBatch, void, undefined> {
    const { file } = read;
    const { delimiter = isTsv(file) ? "\t" : "," } = this.#options;
    const pump = csvPump(this.#context, file, delimiter);
    let layout: Layout | undefined;
    const batchOf = (bytes: Uint8Array | undefined): FileBatch => {
      let first = pump.count + 1;
      let records = pump.push(bytes);
      if (layout === undefined && records[0] !== undefined) {
        layout = this.#layoutOf(read, records[0]);
        if (this.#first?.names !== undefined) [first, records] = [2, records.slice(1)];
      }
      const whereOf = (index: number): string => `${urlOf(file)}, row ${first + index}`;
      const known = layout;
      return {
        whereOf,
        rows: known === undefined ? [] : records.map((record, i) => this.#rowOf(read, known, record, () => whereOf(i))),
      };
    };
    try {
      for await (const chunk of this.#context.buckets.contents(file))
        for (const slice of slicesOf(chunk)) yield batchOf(slice);
      yield batchOf(undefined);
    } finally {
      pump.close();
    }
  }

  #layoutOf({ file, fields, isFixed }: FileRead, row: CsvRow): Layout {
    const names = headerNames(row, file);
    const byName = positionsOf(fields, names).map((at, i) => (isFixed[i] === true ? -1 : at));
    const hasName = byName.some((at) => at >= 0);
    const first = (this.#first ??= { file, names: (this.#options.header ?? hasName) ? names : undefined });
    if (first.names !== undefined) {
      const [expected, found] = [new Set(first.names), new Set(names)];
      const other = [...first.names, ...names].find((name) => expected.has(name) !== found.has(name));
      if (other !== undefined) {
        const reason = `only one of this file and ${urlOf(first.file)} has the column "${other.slice(0, 200)}"`;
        throw malformed(reason, `${urlOf(file)}, row 1`, "Read these files separately.");
      }
    }
    if (first.names !== undefined && (hasName || this.#options.isByName === true)) {
      const lacking = fields.find((_, i) => byName[i] === -1 && isFixed[i] !== true);
      if (lacking !== undefined) throw missingColumn(urlOf(file), lacking.name, names).with({ detail: HEADER_DETAIL });
      checkUnambiguous(names, byName, "csv", `${urlOf(file)}, row 1`);
      return { positions: byName, width: row.length };
    }
    // By position in the first file. Another file may have its header in another order.
    const own = new Map(names.map((name, i) => [name, i]));
    const moved = first.names?.map((name) => own.get(name));
    let width = 0;
    const positions = isFixed.map((is) => (is ? -1 : width++));
    return { positions: positions.map((at) => moved?.[at] ?? at), width };
  }

  #rowOf(
    { fields, isNeeded, isExact }: FileRead,
    { positions, width }: Layout,
    record: CsvRow,
    where: () => string,
  ): SqlRow {
    if (record.length !== width)
      throw malformed(
        `it has ${record.length} fields instead of ${width}`,
        where(),
        "Check the row, and the option delim.",
      );
    return fields.map((field, i) => {
      const { name, type, typmod } = field;
      const text = isNeeded[i] === true ? (record[positions[i] ?? -1] ?? null) : null;
      try {
        if (text === null) return null;
        const value = type.parse(withoutNul(text), typmod, this.#context.environment);
        if (isExact === true) checkExact(text, field, this.#context.environment);
        return value;
      } catch (error) {
        throw located(error, `${where()}, column ${name}`, TYPE_HINT);
      }
    });
  }
}

interface Layout {
  /** For each field, its position in a row of the file, or −1. */
  readonly positions: readonly number[];
  readonly width: number;
}
