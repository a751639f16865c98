/**
 * Loads a client's CSV or JSON file into a table, through an ordinary session. A missing table is created, with types
 * from a first pass over the whole file. Memory does not grow with the file.
 *
 * file-import/all-or-nothing. The table is created and filled in one transaction, which commits only after the file has
 *     been read to its end. After a failure, the caller rolls it back or closes the session.
 */
import { utf8 } from "../../base/bytes.ts";
import { misfitAdvice, type Spelling, UnclearError } from "../../formats/text/file-options.ts";
import { SqlError } from "../sql-error.ts";
import {
  copyPass,
  fieldsOf,
  type FilePass,
  type ImportColumn,
  type ImportOptions,
  inferencePass,
} from "./import-rows.ts";

/** Its methods fail with `SqlError`. */
export interface ImportSession {
  query(text: string, parameters?: readonly string[]): Promise<readonly (readonly (string | null)[])[]>;
  /** Runs COPY FROM STDIN, for its tag. `read` resolves with undefined at the end, or fails the statement. */
  copy(text: string, read: () => Promise<Uint8Array | undefined>): Promise<string>;
}

export interface ImportRequest extends ImportOptions {
  /** The name of the table, after that of its schema if there is one. */
  readonly table: readonly string[];
  /** Reads the file from its start. */
  readonly contents: (purpose: "infer" | "load") => AsyncIterable<Uint8Array>;
  readonly spell: Spelling;
}

export interface ImportResult {
  readonly rows: number;
  /** Set if the table is new. Its types are named as in `\d`. */
  readonly created: readonly ImportColumn[] | undefined;
}

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

const COLUMNS = `SELECT a.attname, coalesce(b.typname, t.typname), pg_catalog.format_type(a.atttypid, a.atttypmod)
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
  LEFT JOIN pg_catalog.pg_type b ON b.oid = t.typbasetype
  WHERE a.attrelid = pg_catalog.to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
  ORDER BY a.attnum`;

async function columnsOf(session: ImportSession, table: string, typeAt: number): Promise<readonly ImportColumn[]> {
  return (await session.query(COLUMNS, [table])).map((row) => ({ name: row[0] ?? "", type: row[typeAt] ?? "" }));
}

async function targetOf(session: ImportSession, request: ImportRequest): Promise<Target> {
  const table = request.table.map(quoted).join(".");
  const existing = await columnsOf(session, table, 1);
  const isNew = existing.length === 0;
  const notText = request.textColumns?.find(
    (one) => !existing.some(({ name, type }) => name === one && type === "text"),
  );
  if (!isNew && notText !== undefined)
    throw new SqlError("42703", `the table ${table} exists, and has no column ${quoted(notText)} of type text`);
  const { columns, header = request.header } = isNew ? await inferred(request) : { columns: existing };
  return { table, columns, isNew, header };
}

/** Fails with `SqlError`, whose context is the position in the file. */
export async function importFile(session: ImportSession, request: ImportRequest): Promise<ImportResult> {
  const target = await targetOf(session, request);
  const { table, columns, isNew, header } = target;
  await session.query("BEGIN");
  if (isNew) {
    const definitions = columns.map(({ name, type }) => `${quoted(name)} pg_catalog.${type}`);
    await session.query(`CREATE TABLE ${table} (${definitions.join(", ")})`);
  }
  const rows = await load(session, { ...request, header }, target);
  const created = isNew ? await columnsOf(session, table, 2) : undefined;
  await session.query("COMMIT");
  return { rows, created };
}

export interface ImportPreview {
  readonly isNew: boolean;
  /** Those that the file fills. Their types are named as in `\d`. */
  readonly columns: readonly ImportColumn[];
  readonly rows: readonly (readonly (string | null)[])[];
  readonly rowCount: number;
}

/** Reads a CSV file as `importFile` does, and writes nothing. So the table has not checked the values. */
export async function previewCsv(
  session: ImportSession,
  request: ImportRequest,
  rowsMax: number,
): Promise<ImportPreview> {
  const { table, columns, isNew, header } = await targetOf(session, request);
  const rows: (readonly (string | null)[])[] = [];
  let rowCount = 0;
  const pass = copyPass({ ...request, header }, columns, (line) => {
    if (rowCount++ < rowsMax) rows.push(fieldsOf(line));
  });
  try {
    for await (const chunk of request.contents("load")) pass.reader.push(chunk);
    pass.reader.end();
  } catch (error) {
    throw explained(error, pass, request);
  }
  const named = isNew ? await withTypeNames(session, columns) : await columnsOf(session, table, 2);
  const filled = (pass.names() ?? []).flatMap((name) => named.find((one) => one.name === name) ?? []);
  return { isNew, columns: filled, rows, rowCount };
}

async function withTypeNames(
  session: ImportSession,
  columns: readonly ImportColumn[],
): Promise<readonly ImportColumn[]> {
  const names = new Map<string, string>();
  for (const type of new Set(columns.map((column) => column.type)))
    names.set(type, (await session.query(`SELECT 'pg_catalog.${type}'::pg_catalog.regtype`))[0]?.[0] ?? type);
  return columns.map(({ name, type }) => ({ name, type: names.get(type) ?? type }));
}

async function inferred(
  request: ImportRequest,
): Promise<{ columns: readonly ImportColumn[]; header?: boolean | undefined }> {
  const pass = inferencePass(request);
  try {
    for await (const chunk of request.contents("infer")) pass.reader.push(chunk);
    pass.reader.end();
    const found = pass.result();
    if (found.columns.length > 0) return found;
  } catch (error) {
    throw explained(error, pass, request);
  }
  throw new SqlError("22023", "the file is empty, so it has no columns for a new table");
}

function explained(error: unknown, pass: FilePass, { path, spell }: ImportRequest): unknown {
  if (!(error instanceof UnclearError)) return error;
  return new SqlError("22P04", error.message, {
    where: `${path}, ${pass.position(error.line)}`,
    hint: `${error.advice(spell)}.`,
  });
}

interface Target {
  readonly table: string;
  readonly columns: readonly ImportColumn[];
  readonly isNew: boolean;
  readonly header: boolean | undefined;
}

async function load(
  session: ImportSession,
  request: ImportRequest,
  { table, columns, isNew }: Target,
): Promise<number> {
  let lines: string[] = [];
  const pass = copyPass(request, columns, (line) => void lines.push(line));
  let failure: { readonly error: unknown } | undefined;
  async function* batches(): AsyncGenerator<Uint8Array, undefined, undefined> {
    try {
      for await (const chunk of request.contents("load")) {
        pass.reader.push(chunk);
        if (lines.length > 0) yield utf8(lines.join(""));
        lines = [];
      }
      pass.reader.end();
      if (lines.length > 0) yield utf8(lines.join(""));
    } catch (error) {
      failure = { error: explained(error, pass, request) };
      throw failure.error;
    }
  }
  const data = batches();
  try {
    // The statement needs the names in the header.
    const pending = [(await data.next()).value];
    if (pending[0] === undefined) return 0;
    const names = (pass.names() ?? []).map(quoted);
    const text = `COPY ${table} ${request.format === "json" ? "FROM STDIN (FORMAT json)" : `(${names.join(", ")}) FROM STDIN`}`;
    const tag = await session.copy(text, async () => pending.pop() ?? (await data.next()).value);
    return Number(tag.split(" ")[1]);
  } catch (error) {
    // The node reports a failed `read` as a cancellation.
    if (!(error instanceof SqlError) || (failure !== undefined && error.code === "57014"))
      throw failure?.error ?? error;
    const context = /^COPY .*?, line (\d+)(?:, column (.*?)(?:: "([^]*)")?)?$/m;
    const [, line, column, value] = context.exec(error.fields.where ?? "") ?? [];
    if (line === undefined) throw error;
    const position = `${request.path}, ${pass.position(pass.lineOf(Number(line)))}${column === undefined ? "" : `, column ${column}`}`;
    const isMisfit = column !== undefined && value !== undefined && /^22(?:P02|007|008)/.test(error.code);
    const advice = isMisfit ? misfitAdvice(request.spell, value, isNew ? column : undefined) : undefined;
    const hint = advice === undefined ? error.hint?.replace(/, or list the columns to load.*/, ".") : `${advice}.`;
    throw new SqlError(error.code, error.message, {
      ...error.fields,
      hint,
      where: error.fields.where?.replace(context, () => position),
    });
  } finally {
    await data.return(undefined);
  }
}
