/**
 * COPY … FROM STDIN and COPY … TO STDOUT.
 * Source  ProcessCopyOptions() in src/backend/commands/copy.c of PostgreSQL 15, for options and messages.
 */

import type { CopyStmt, Node, RangeVar } from "@pgsql/types";
import { LONG_WORK } from "../budget/budget.ts";
import { checkRowLength } from "../budget/size-limits.ts";
import { PIECE_LENGTH, runSteps } from "../budget/steps.ts";
import { isTemporary } from "../catalog/relation.ts";
import type { CopyInResult, CopyOutResult, LongLine } from "../contract/sql-session.ts";
import { copiedColumns, TableLoader, type TableLoaderOptions } from "../dml/table-loader.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkWritable } from "../execution/statement-permissions.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { quotedName } from "../functions/quote.ts";
import { requireOnColumns } from "../query/bind/privileges.ts";
import { isRestricted } from "../query/bind/row-security.ts";
import { hasInsteadTrigger, viewAsTable } from "../query/view-targets.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { booleanOption } from "../syntax/option-value.ts";
import { innerStatement, type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { LongInput } from "../values/long-input.ts";
import { isLongRow, textPieces } from "../values/long-output.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { binaryCopyIn, binaryCopyOut } from "./copy-binary.ts";
import type { CopyFormat } from "./copy-fields.ts";
import { CopyParser, formatLine, linePieces } from "./copy-format.ts";
import { CopyLines } from "./copy-lines.ts";
import { PendingInput } from "./pending-input.ts";
import { Utf8Decoder } from "./utf8-decoder.ts";

/** A few hundred lines. The node runs other work between chunks, however much the client sends in one message. */
const CHUNK_BYTES = 16 * 1024;
/** The same for `copy-lines.ts`, which is faster. */
const LINES_BYTES = 64 * 1024;

export async function copy(session: SessionContext, node: CopyStmt, statement: ParsedStatement): Promise<StatementRun> {
  if (node.is_program === true) throw notSupported("COPY with PROGRAM");
  if (node.filename !== undefined)
    throw notSupported("COPY with a file of the server; use STDIN and STDOUT, or \\copy in psql");
  const format = formatOf(node.options ?? []);
  checkFormat(format, node);
  const seen = new Set<string>();
  for (const name of namesOf(node.attlist)) {
    if (seen.has(name)) throw new SqlError("42701", `column "${name}" specified more than once`);
    seen.add(name);
  }
  return node.is_from === true
    ? await copyIn(session, node, format, statement.text)
    : await copyOut(session, node, format, statement);
}

async function copyIn(session: SessionContext, node: CopyStmt, format: CopyFormat, sql: string): Promise<CopyInResult> {
  const loader = await openLoader(
    session,
    node.relation,
    namesOf(node.attlist),
    node.whereClause && { node: node.whereClause, text: sql },
  );
  if (format.isBinary === true) return binaryCopyIn(session, loader);
  const { columns, types } = loader;
  const names = columns.map(({ name }) => name);
  checkForced(format, names);
  const parser = new CopyParser(format, names, types);
  const decoder = new Utf8Decoder();
  const whereOf = (line: number): string => `COPY ${loader.table.name}, line ${line + 1}`;
  const pending = new PendingInput(session.budget);
  /** `bytes` is undefined at the end of the input. */
  const add = async (bytes: Uint8Array | undefined): Promise<void> => {
    const { environment } = session;
    let text: string | undefined;
    let lines: ReturnType<CopyParser["push"]>;
    try {
      text = decoder.push(bytes);
      pending.charge(0);
      lines = parser.push(text, bytes === undefined);
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      // Invalid UTF-8. Halving the chunk at line ends finds its line.
      const cut = text === undefined && bytes !== undefined ? middleLineEnd(bytes) : 0;
      if (cut === 0) throw error.with({ where: whereOf(text === undefined ? parser.line : parser.line - 1) });
      await add(bytes?.subarray(0, cut));
      return await add(bytes?.subarray(cut));
    }
    const first = parser.line - lines.length;
    const whereIn = (error: unknown, r: number, i: number, shown: string): unknown =>
      error instanceof SqlError
        ? error.with({ where: `${whereOf(first + r)}, column ${columns[i]?.name ?? ""}${shown}` })
        : error;
    // Only the first line can have begun in an earlier call.
    const long: SqlValue[] = [];
    for (const [i, field] of lines[0]?.length === columns.length ? lines[0].entries() : []) {
      if (!(field instanceof LongInput)) continue;
      pending.charge(pending.bytes + field.bytes);
      const steps = field.finish(columns[i]?.typmod ?? -1, environment, PIECE_LENGTH);
      long[i] = await runSteps(steps, { environment, check: () => session.check() }).catch((error: unknown) => {
        throw whereIn(error, 0, i, "");
      });
    }
    const rows = lines.map((fields, r): SqlRow => {
      if (fields.length !== columns.length) {
        const where = whereOf(first + r);
        if (fields.length > columns.length)
          throw new SqlError("22P04", "extra data after last expected column", { where });
        throw new SqlError("22P04", `missing data for column "${columns[fields.length]?.name ?? ""}"`, { where });
      }
      return fields.map((field, i) => {
        if (typeof field !== "string") return field && (long[i] ?? null);
        try {
          return types[i]?.parse(field, columns[i]?.typmod ?? -1, environment) ?? null;
        } catch (error) {
          throw whereIn(error, r, i, `: "${field.slice(0, 100)}"`);
        }
      });
    });
    await loader.add(rows, (r) => whereOf(first + r));
    pending.charge(parser.pendingBytes);
  };
  const lines = CopyLines.supports(format, loader) ? new CopyLines(format, loader) : undefined;
  const write = async (bytes: Uint8Array): Promise<void> => {
    for (let at = 0; at < bytes.length; ) {
      const from = at;
      const isLarge = lines !== undefined && loader.isLarge;
      if (isLarge && parser.expectsRow && decoder.isEmpty) {
        at = lines.add(bytes, from, Math.min(bytes.length, from + LINES_BYTES), session.environment);
        parser.line += lines.count;
        await loader.pause();
      }
      if (at > from) continue;
      const chunk = bytes.subarray(from, from + CHUNK_BYTES);
      const lineLength = isLarge ? chunk.indexOf(0x0a) + 1 : 0;
      at += lineLength > 0 ? lineLength : chunk.length;
      await add(bytes.subarray(from, at));
    }
  };
  return {
    type: "copy-in",
    isBinary: false,
    columnCount: columns.length,
    write: async (bytes) => session.guarded(() => write(bytes)),
    finish: async () =>
      session.guarded(async () => {
        await add(undefined);
        const count = await loader.finish();
        session.block?.countChanges(loader.table.rows.storage, count, count);
        return `COPY ${count}`;
      }),
    fail: async (message) => {
      pending.charge(0);
      return await session.guarded(() => Promise.reject(new SqlError("57014", `COPY from stdin failed: ${message}`)));
    },
  };
}

/** The offset after a line break near the middle, or 0 if there is only one line. */
function middleLineEnd(bytes: Uint8Array): number {
  const inner = bytes.subarray(0, -1);
  const later = inner.indexOf(0x0a, inner.length >> 1);
  return (later < 0 ? inner.lastIndexOf(0x0a) : later) + 1;
}

async function copyOut(
  session: SessionContext,
  node: CopyStmt,
  format: CopyFormat,
  enclosing: ParsedStatement,
): Promise<CopyOutResult & { close(): Promise<void> }> {
  const { relation, query, attlist } = node;
  const text = relation === undefined ? "" : await selectText(session, relation, namesOf(attlist));
  const parsed = query === undefined ? parseStatements(text)[0] : innerStatement(query, enclosing);
  if (parsed === undefined) throw notSupported("an empty COPY");
  const change = as(query, "InsertStmt") ?? as(query, "UpdateStmt") ?? as(query, "DeleteStmt");
  const withoutRows = (): SqlError => new SqlError("0A000", "COPY query must have a RETURNING clause");
  if (change !== undefined && change.returningClause === undefined) throw withoutRows(); // before any side effect
  const run = await session.runner.run(parsed, { index: 0, parameters: [], parameterTypes: [], mayCommit: false });
  if (run.type !== "rows") throw withoutRows();
  if (format.isBinary === true) return binaryCopyOut(session, run);
  const { columns, rows } = run;
  const names = columns.map(({ name }) => name);
  checkForced(format, names);
  let count = 0;
  /** Rows of a batch that did not fit into one step. */
  let rest: readonly SqlRow[] | undefined;
  let header = format.hasHeader ? formatLine(names, names, { ...format, forceQuote: new Set() }) : "";
  const longLine =
    (row: SqlRow): LongLine =>
    (environment) => {
      const values = columns.map(({ type }, i) => {
        const value = row[i] ?? null;
        return value === null ? null : () => textPieces(value, type, environment, PIECE_LENGTH);
      });
      return linePieces(values, names, format);
    };
  return {
    type: "copy-out",
    isBinary: false,
    columnCount: columns.length,
    next: async () =>
      session.guarded(async () => {
        const next = rest ?? rows.next();
        const batch = next instanceof Promise ? await next : next;
        if (batch === undefined && header === "") return undefined;
        const { environment } = session;
        const lines: (string | LongLine)[] = header === "" ? [] : [header];
        header = "";
        const { budget } = environment;
        let used = 0;
        for (const row of batch ?? []) {
          if (isLongRow(row)) {
            lines.push(longLine(row));
            used++;
            break;
          }
          const values = row.map((value, i) =>
            value === null ? null : (columns[i]?.type.textOf(value, environment) ?? null),
          );
          const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
          checkRowLength(bytes);
          const line = (): string => formatLine(values, names, format);
          lines.push(bytes * FORMAT_WORK < LONG_WORK ? line() : budget.watched(bytes, line, bytes * FORMAT_WORK));
          budget.created(bytes);
          used++;
          if (budget.isDue) break;
        }
        count += used;
        rest = batch !== undefined && used < batch.length ? batch.slice(used) : undefined;
        return lines;
      }),
    close: async () => {
      await rows.close();
    },
    get tag() {
      return `COPY ${count}`;
    },
  };
}

/** The query of `COPY table TO`. */
async function selectText(session: SessionContext, range: RangeVar, names: readonly string[]): Promise<string> {
  const { catalog } = await session.runner.binding("");
  const table = session.runner.setup.relation(catalog, range);
  if (table === undefined) throw missingRelation(range);
  if (table.kind !== "table") throw new SqlError("42809", `cannot copy from ${table.kind} "${table.name}"`);
  if ((table.materialized ?? table.partitioning) !== undefined) {
    const noun = table.materialized === undefined ? "partitioned table" : "materialized view";
    throw new SqlError("42809", `cannot copy from ${noun} "${table.name}"`, {
      hint: "Try the COPY (SELECT ...) TO variant.",
    });
  }
  const columns = copiedColumns(table, names).map(({ name }) => quotedName(name));
  const from = [range.schemaname, range.relname].filter((part) => part !== undefined).map(quotedName);
  return `SELECT ${columns.join(", ")} FROM ${from.join(".")}`;
}

/** Rejects incompatible options. */
function checkFormat(format: CopyFormat, { options = [], is_from: isFrom = false }: CopyStmt): void {
  const { isCsv, delimiter, quote } = format;
  for (const node of options) {
    const { defname = "" } = as(node, "DefElem") ?? {};
    const what = `COPY ${defname.replaceAll("_", " ")}`;
    if (!isCsv && /^(quote|escape|force_)/.test(defname))
      throw new SqlError("0A000", `${what} available only in CSV mode`);
    if (defname.startsWith("force_") && isFrom === (defname === "force_quote"))
      throw new SqlError("0A000", `${what} only available using COPY ${isFrom ? "TO" : "FROM"}`);
  }
  if (format.isBinary === true && format.hasHeader) throw new SqlError("0A000", "cannot specify HEADER in BINARY mode");
  if (format.isHeaderMatched === true && !isFrom)
    throw new SqlError("0A000", 'cannot use "match" with HEADER in COPY TO');
  if (/[\r\n]/.test(delimiter)) throw new SqlError("22023", "COPY delimiter cannot be newline or carriage return");
  if (/[\r\n]/.test(format.null))
    throw new SqlError("22023", "COPY null representation cannot use newline or carriage return");
  if (!isCsv && /[\\.a-z0-9]/.test(delimiter)) throw new SqlError("22023", `COPY delimiter cannot be "${delimiter}"`);
  if (isCsv && delimiter === quote) throw new SqlError("22023", "COPY delimiter and quote must be different");
  if (format.null.includes(delimiter))
    throw new SqlError("0A000", "COPY delimiter must not appear in the NULL specification");
  if (isCsv && format.null.includes(quote))
    throw new SqlError("0A000", "CSV quote character must not appear in the NULL specification");
}

function checkForced({ forceQuote, forceNotNull, forceNull }: CopyFormat, names: readonly string[]): void {
  const lists = {
    FORCE_QUOTE: forceQuote === "all" ? [] : forceQuote,
    FORCE_NOT_NULL: forceNotNull,
    FORCE_NULL: forceNull,
  };
  for (const [option, list] of Object.entries(lists)) {
    const missing = [...list].find((name) => !names.includes(name));
    if (missing !== undefined) throw new SqlError("42P10", `${option} column "${missing}" not referenced by COPY`);
  }
}

function formatOf(options: readonly Node[]): CopyFormat {
  const given = new Map<string, Node | undefined>();
  for (const node of options) {
    const { defname = "", arg } = as(node, "DefElem") ?? {};
    if (given.has(defname)) throw new SqlError("42601", "conflicting or redundant options");
    given.set(defname, arg);
  }
  const text = (name: string): string | undefined =>
    as(given.get(name), "String")?.sval ?? (given.has(name) ? "" : undefined);
  const isMatched = text("header")?.toLowerCase() === "match";
  const kind = text("format") ?? "text";
  const isBinary = kind === "binary";
  const textual = isBinary ? ["delimiter", "null"].find((name) => given.has(name)) : undefined;
  if (textual !== undefined) throw new SqlError("42601", `cannot specify ${textual.toUpperCase()} in BINARY mode`);
  if (kind !== "text" && kind !== "csv" && !isBinary)
    throw new SqlError("22023", `COPY format "${kind}" not recognized`);
  const isCsv = kind === "csv";
  const known = [
    "format",
    "freeze",
    "delimiter",
    "null",
    "header",
    "quote",
    "escape",
    "force_quote",
    "force_not_null",
    "force_null",
    "encoding",
  ];
  for (const name of given.keys())
    if (!known.includes(name)) throw new SqlError("42601", `option "${name}" not recognized`);
  if (given.has("freeze")) booleanOption("freeze", given.get("freeze")); // only a hint, but it has to be valid
  const encoding = text("encoding");
  if (encoding !== undefined && !/^(utf-?8|sql_ascii)$/i.test(encoding))
    throw notSupported(`COPY with the encoding ${encoding}`);
  const single = (name: string, fallback: string): string => {
    const value = text(name) ?? fallback;
    if (value.length !== 1 || value > "\x7f")
      throw new SqlError("0A000", `COPY ${name} must be a single one-byte character`);
    return value;
  };
  const quote = single("quote", '"');
  const list = (name: string): ReadonlySet<string> => new Set(namesOf(as(given.get(name), "List")?.items));
  return {
    isCsv,
    delimiter: single("delimiter", isCsv ? "," : "\t"),
    null: text("null") ?? (isCsv ? "" : "\\N"),
    quote,
    escape: single("escape", quote),
    hasHeader: given.has("header") && (isMatched || booleanOption("header", given.get("header"))),
    isHeaderMatched: isMatched,
    isBinary,
    forceQuote: as(given.get("force_quote"), "A_Star") === undefined ? list("force_quote") : "all",
    forceNotNull: list("force_not_null"),
    forceNull: list("force_null"),
  };
}

/** The loader accepts rows as they arrive. Its `finish` ends the statement. */
async function openLoader(
  session: SessionContext,
  range: RangeVar | undefined,
  names: readonly string[],
  where: TableLoaderOptions["where"],
): Promise<TableLoader> {
  const { setup } = session.runner;
  const block = session.begin();
  block.isUsed = true;
  return await setup.withCurrent(block, async (catalog) => {
    const table = setup.relation(catalog, range);
    if (table === undefined || !isTemporary(table)) checkWritable(session, block, "COPY FROM");
    if (table === undefined) throw missingRelation(range);
    const isView = table.kind === "view";
    if (table.kind === "sequence" || (isView && !hasInsteadTrigger(table, "INSERT"))) {
      const hint = isView ? "To enable copying to a view, provide an INSTEAD OF INSERT trigger." : undefined;
      throw new SqlError("42809", `cannot copy to ${table.kind} "${table.name}"`, { hint });
    }
    if (!isView && table.materialized !== undefined)
      throw new SqlError("42809", `cannot copy to materialized view "${table.name}"`);
    const target = isView ? viewAsTable(table) : table;
    requireOnColumns(session.roles.authority, table, "a", copiedColumns(target, names));
    if (isRestricted(session.roles.authority, target))
      throw new SqlError("0A000", "COPY FROM not supported with row-level security", {
        hint: "Use INSERT statements instead.",
      });
    const execution = setup.execution(block, catalog, []);
    await (isView ? execution.checked.check() : execution.session.lockForWrites(table));
    return await new TableLoader({
      table: target,
      isView,
      names,
      where,
      context: setup.context(block, catalog, []),
      execution,
      finish: async () => await session.runner.finish(execution),
    }).begin();
  });
}
