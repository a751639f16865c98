/** COPY … TO, for the client or for a file in a bucket. */
import type { CopyStmt, RangeVar } from "@pgsql/types";
import { type FileContext } from "../buckets/sql-buckets.ts";
import { LONG_WORK } from "../budget/budget.ts";
import { checkRowLength } from "../budget/size-limits.ts";
import { PIECE_LENGTH } from "../budget/steps.ts";
import { checkMemberNames, jsonLineOf } from "../catalog/table-lines.ts";
import type { CopyOutResult, LongLine } from "../contract/sql-session.ts";
import { copiedColumns } from "../dml/table-loader.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkSideEffects } from "../execution/side-effects.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { quotedName } from "../functions/quote.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { isLongRow, textPieces } from "../values/long-output.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { binaryCopyOut } from "./copy-binary.ts";
import { checkTarget, parquetChunks, textChunks, writeFile } from "./copy-files.ts";
import { formatLine, linePieces } from "./copy-format.ts";
import { type CopyOptions, checkForced } from "./copy-options.ts";

export type Files = FileContext & { readonly url: string };
type Rows = Extract<StatementRun, { readonly type: "rows" }>;

export async function copyTo(
  session: SessionContext,
  node: CopyStmt,
  statement: ParsedStatement,
  { format, files }: { readonly format: CopyOptions; readonly files: Files | undefined },
): Promise<StatementRun> {
  if (files !== undefined) {
    checkTarget(files.url, format.records === "parquet");
    checkSideEffects(session, "COPY to a file");
  }
  const run = await runQuery(session, node, statement);
  if (files !== undefined) return { type: "done", tag: `COPY ${await copyToFile(session, run, format, files)}` };
  try {
    return format.isBinary === true ? binaryCopyOut(session, run) : copyOut(session, run, format);
  } catch (error) {
    await run.rows.close(); // no portal owns it yet
    throw error;
  }
}

async function runQuery(session: SessionContext, node: CopyStmt, enclosing: ParsedStatement): Promise<Rows> {
  const { relation, query, attlist } = node;
  const text = relation === undefined ? "" : await selectText(session, relation, namesOf(attlist));
  const parsed = query === undefined ? parseStatements(text)[0] : innerStatement(query, enclosing);
  if (parsed === undefined) throw notSupported("an empty COPY");
  const change =
    as(query, "InsertStmt") ?? as(query, "UpdateStmt") ?? as(query, "DeleteStmt") ?? as(query, "MergeStmt");
  const withoutRows = (): SqlError => new SqlError("0A000", "COPY query must have a RETURNING clause");
  if (change !== undefined && change.returningClause === undefined) throw withoutRows(); // before any side effect
  const run = await session.runner.run(parsed, { index: 0, parameters: [], parameterTypes: [], mayCommit: false });
  if (run.type !== "rows") throw withoutRows();
  return run;
}

function copyOut(session: SessionContext, run: Rows, format: CopyOptions): CopyOutResult & { close(): Promise<void> } {
  const written = { rows: 0 };
  const lines = linesOf(session, run, format, written);
  const encode = format.encoding?.encode;
  const whole = (line: string | LongLine): string => {
    let text = "";
    for (const piece of typeof line === "string" ? [line] : line(session.environment)) {
      checkRowLength((text += piece).length);
      session.budget.created(piece.length);
    }
    return text;
  };
  const next: CopyOutResult["next"] =
    encode === undefined ? lines : async () => (await lines())?.map((line) => encode(whole(line)));
  return {
    type: "copy-out",
    isBinary: false,
    columnCount: run.columns.length,
    next: async () => session.guarded(next),
    close: async () => {
      await run.rows.close();
    },
    get tag() {
      return `COPY ${written.rows}`;
    },
  };
}

/** Returns the number of rows. */
async function copyToFile(session: SessionContext, run: Rows, format: CopyOptions, files: Files): Promise<number> {
  const written = { rows: 0 };
  const context = { ...files, environment: session.environment };
  try {
    const chunks =
      format.records === "parquet"
        ? parquetChunks(context, run, { url: files.url, codec: format.codec, written })
        : textChunks(context, linesOf(session, run, format, written), format.encoding?.encode);
    await writeFile(context, files.url, chunks);
    return written.rows;
  } finally {
    await run.rows.close();
  }
}

/** Returns a function that returns the next lines, and counts their rows in `written`. */
function linesOf(
  session: SessionContext,
  { columns, rows }: Rows,
  format: CopyOptions,
  written: { rows: number },
): () => Promise<readonly (string | LongLine)[] | undefined> {
  const names = columns.map(({ name }) => name);
  checkForced(format, names);
  if (format.records === "json") checkMemberNames(names);
  const jsonLine = format.records === "json" ? jsonLineOf(columns, session.environment, false) : undefined;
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
  return async () => {
    const next = rest ?? rows.next();
    const batch = next instanceof Promise ? await next : next;
    if (batch === undefined && header === "") return undefined;
    const { environment } = session;
    const lines: (string | LongLine)[] = header === "" ? [] : [header];
    header = "";
    const { budget } = environment;
    let used = 0;
    for (const row of batch ?? []) {
      if (jsonLine !== undefined) {
        lines.push(`${jsonLine(row)}\n`);
        used++;
        if (budget.isDue) break;
        continue;
      }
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
    written.rows += used;
    rest = batch !== undefined && used < batch.length ? batch.slice(used) : undefined;
    return lines;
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
  return `SELECT ${columns.join(", ")} FROM ONLY ${from.join(".")}`;
}
