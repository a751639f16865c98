/** CSV files for `read_csv`. COPY has PostgreSQL's own dialect (`utility/copy-format.ts`). */
import { isNumberType, isTimeType } from "../../formats/text/column-types.ts";
import { columnNames, CsvFile } from "../../formats/text/csv-file.ts";
import type { CsvLayout } from "../../formats/text/csv-layout.ts";
import type { Encoding } from "../../formats/text/encoding.ts";
import { type FileOptions, misfitAdvice, UnclearError, widthAdvice } from "../../formats/text/file-options.ts";
import type { ValueStyle } from "../../formats/text/value-styles.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { checkExact } from "./exact-text.ts";
import {
  checkUnambiguous,
  type FileBatch,
  type FileField,
  type FileRead,
  located,
  malformed,
  missingColumn,
  positionsOf,
  RecordPump,
  slicesOf,
  spellForSql,
  unclearValue,
  withoutNul,
} from "./record-pump.ts";
import { type BucketFile, type FileContext, urlOf } from "./sql-buckets.ts";

/** Without `header`, the first row is a header if it has the name of a column. */
export interface CsvOptions extends FileOptions {
  /** A header that has none of the columns is an error. Otherwise they are then taken by position. */
  readonly isByName?: boolean | undefined;
  readonly encoding?: Encoding | undefined;
}

type CsvRow = readonly (string | null)[];

/** The default of DuckDB's `max_line_size`. */
const ROW_BYTES_MAX = 2 * 1024 * 1024;
/** As for the result of a query. */
export const COLUMNS_MAX = 1_664;
const HEADER_DETAIL = "The first row is a header, unless the option header is false.";

/** `onLayout` is called before the first row. */
export function csvPump(
  { environment }: FileContext,
  file: BucketFile,
  options: CsvOptions & { readonly widthMin?: number },
  onLayout: (layout: CsvLayout) => void,
): RecordPump<CsvRow> {
  const path = urlOf(file);
  const all = { ...options, path, recordBytesMax: ROW_BYTES_MAX, isEmptyNull: true };
  return new RecordPump<CsvRow>({
    open: (range, sink) =>
      new CsvFile(range, all, (layout) => {
        onLayout(layout);
        const row = (fields: CsvRow): undefined => {
          sink.record(fields);
        };
        return { row, bad: (reason, raw) => sink.bad(reason, raw) };
      }),
    recordBytesMax: ROW_BYTES_MAX,
    budget: environment.budget,
    whereOf: (line) => `${path}, line ${line}`,
  });
}

/** The names of the columns that a header row defines, before SQL truncates them. */
function headerNames(row: CsvRow, file: BucketFile): readonly string[] {
  if (row.length > COLUMNS_MAX) throw new SqlError("54011", `${urlOf(file)} has more than ${COLUMNS_MAX} columns`);
  return columnNames(row.map((name) => withoutNul(name ?? "")));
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
    const { file, isFixed } = read;
    let layout: CsvLayout | undefined;
    const options = { ...this.#options, widthMin: isFixed.filter((is) => !is).length };
    const pump = csvPump(this.#context, file, options, (found) => void (layout = found));
    let table: Table | undefined;
    const batchOf = (bytes: Uint8Array | undefined): FileBatch => {
      const records = pump.push(bytes);
      const { lines } = pump;
      let from = 0;
      if (table === undefined && layout !== undefined && records[0] !== undefined) {
        table = this.#tableOf(read, layout, records[0], `${urlOf(file)}, line ${lines[0]}`);
        if (this.#first?.names !== undefined) from = 1;
      }
      const rows: SqlRow[] = [];
      for (let i = from; table !== undefined && i < records.length; i++)
        rows.push(this.#rowOf(read, table, records[i] ?? [], lines[i] ?? 0));
      return { rows, whereOf: (index) => `${urlOf(file)}, line ${lines[from + index]}` };
    };
    try {
      for await (const chunk of this.#context.buckets.contents(file))
        for (const slice of slicesOf(chunk)) yield batchOf(slice);
      yield batchOf(undefined);
    } finally {
      pump.close();
    }
  }

  #tableOf(read: FileRead, { delimiter, styleOf }: CsvLayout, row: CsvRow, where: string): Table {
    const { positions, width } = this.#positionsOf(read, row, where);
    if (row.length !== width) throw wrongWidth(row, { width, delimiter }, where);
    const columns = read.fields.flatMap((field, index): Column[] => {
      const at = positions[index] ?? -1;
      const { name } = field.type.base ?? field.type;
      const kind = isNumberType(name) ? "number" : isTimeType(name) ? "date" : name === "bool" ? name : "other";
      return read.isNeeded[index] === true && at >= 0 ? [{ index, at, field, kind, style: styleOf(at) }] : [];
    });
    return { columns, width, delimiter, nulls: read.fields.map(() => null) };
  }

  /** For each field, its position in a row of the file, or −1. */
  #positionsOf(
    { file, fields, isFixed }: FileRead,
    row: CsvRow,
    where: string,
  ): { readonly positions: readonly number[]; readonly width: number } {
    const names = headerNames(row, file);
    const byName = positionsOf(fields, names).map((at, i) => (isFixed[i] === true ? -1 : at));
    const hasName = byName.some((at) => at >= 0);
    const first = (this.#first ??= { file, names: (this.#options.header ?? hasName) ? names : undefined });
    if (first.names !== undefined) {
      const [expected, found] = [new Set(first.names), new Set(names)];
      const other = [...first.names, ...names].find((name) => expected.has(name) !== found.has(name));
      if (other !== undefined) {
        const reason = `only one of this file and ${urlOf(first.file)} has the column "${other.slice(0, 200)}"`;
        throw malformed(reason, where, "Read these files separately.");
      }
    }
    if (first.names !== undefined && (hasName || this.#options.isByName === true)) {
      const lacking = fields.find((_, i) => byName[i] === -1 && isFixed[i] !== true);
      if (lacking !== undefined) throw missingColumn(urlOf(file), lacking.name, names).with({ detail: HEADER_DETAIL });
      checkUnambiguous(names, byName, "csv", where);
      return { positions: byName, width: row.length };
    }
    // By position in the first file. Another file may have its header in another order.
    const own = new Map(names.map((name, i) => [name, i]));
    const moved = first.names?.map((name) => own.get(name));
    let width = 0;
    const positions = isFixed.map((is) => (is ? -1 : width++));
    return { positions: positions.map((at) => moved?.[at] ?? at), width };
  }

  #rowOf({ file, isExact }: FileRead, table: Table, record: CsvRow, line: number): SqlRow {
    if (record.length !== table.width) throw wrongWidth(record, table, `${urlOf(file)}, line ${line}`);
    const { environment } = this.#context;
    const row: SqlValue[] = table.nulls.slice();
    for (const column of table.columns) {
      const written = record[column.at] ?? null;
      if (written === null) continue;
      const { field, kind, style } = column;
      try {
        const isPlain =
          kind === "number" ? style.isPlainNumber(written) : kind !== "date" || style.isPlainDate(written);
        if (kind !== "other" && (written.length === 0 || written.charCodeAt(0) === 32) && written.trim() === "")
          continue;
        const text = isPlain
          ? withoutNul(written)
          : ((kind === "number" ? style.number(written) : style.date(written)) ?? withoutNul(written));
        row[column.index] = field.type.parse(text, field.typmod, environment);
        if (isExact === true && !(isPlain && isSurelyExact(text, column))) checkExact(text, field, environment);
      } catch (error) {
        const where = `${urlOf(file)}, line ${line}, column ${field.name}`;
        if (error instanceof UnclearError) throw unclearValue(error, where, field.name);
        const hint = `${misfitAdvice(spellForSql, written, field.name)}, or give the types after the call, as in AS t(a text, b int).`;
        throw located(error, where, hint);
      }
    }
    return row;
  }
}

/** Saves the patterns of `checkExact` for short numbers without a leading zero. */
const isSurelyExact = (text: string, { kind, field }: Column): boolean =>
  kind === "number" && text.length < 16 && text.charCodeAt(0) > 48 && field.typmod < 0 && field.type.base === undefined;

const wrongWidth = (row: CsvRow, { width, delimiter }: Pick<Table, "width" | "delimiter">, where: string): SqlError =>
  malformed(`it has ${row.length} fields instead of ${width}`, where, `${widthAdvice(spellForSql, delimiter)}.`);

/** A field that the statement needs, and its position `at` in a row of the file. */
interface Column {
  readonly index: number;
  readonly at: number;
  readonly field: FileField;
  readonly kind: "number" | "date" | "bool" | "other";
  readonly style: ValueStyle;
}

interface Table {
  readonly columns: readonly Column[];
  readonly width: number;
  readonly delimiter: string;
  /** One for each field. */
  readonly nulls: readonly SqlValue[];
}
