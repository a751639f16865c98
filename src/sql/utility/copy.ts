/**
 * COPY … FROM and COPY … TO, with the client or with files in buckets.
 */

import type { CopyStmt, RangeVar } from "@pgsql/types";
import { fileRows } from "../buckets/file-rows.ts";
import { JsonLines } from "../buckets/json-lines.ts";
import { type FileField, located, slicesOf } from "../buckets/record-pump.ts";
import { fileContext, fileError, filesAt, SCHEME, urlOf } from "../buckets/sql-buckets.ts";
import { PIECE_LENGTH, runSteps } from "../budget/steps.ts";
import { isTemporary } from "../catalog/relation.ts";
import type { CopyInResult } from "../contract/sql-session.ts";
import { copiedColumns, TableLoader, type TableLoaderOptions } from "../dml/table-loader.ts";
import { warn } from "../execution/notices.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkWritable } from "../execution/statement-permissions.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { requireOnColumns } from "../query/bind/privileges.ts";
import { isRestricted } from "../query/bind/row-security.ts";
import { DEFAULT_VALUE } from "../query/query-plan.ts";
import { hasInsteadTrigger, viewAsTable } from "../query/view-targets.ts";
import { isInputError, notSupported, SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import { namesOf } from "../syntax/node-tag.ts";
import { type ParsedStatement } from "../syntax/parse-statement.ts";
import { LongInput } from "../values/long-input.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { binaryCopyIn } from "./copy-binary.ts";
import { DEFAULT_FIELD } from "./copy-fields.ts";
import { checkText } from "./copy-files.ts";
import { CopyParser } from "./copy-format.ts";
import { CopyLines, countLines } from "./copy-lines.ts";
import { type CopyOptions, checkForced, checkFormat, formatOf } from "./copy-options.ts";
import { copyTo, type Files } from "./copy-to.ts";
import { PendingInput } from "./pending-input.ts";
import { Utf8Decoder } from "./utf8-decoder.ts";

/** A few hundred lines. The node runs other work between chunks, however much the client sends in one message. */
const CHUNK_BYTES = 16 * 1024;
const FIRST_BYTES = 1024;
/** The same for `copy-lines.ts`, which is faster. */
const LINES_BYTES = 64 * 1024;

export async function copy(session: SessionContext, node: CopyStmt, statement: ParsedStatement): Promise<StatementRun> {
  if (node.is_program === true) throw notSupported("COPY with PROGRAM");
  const { filename: url } = node;
  if (url !== undefined && !url.startsWith(SCHEME))
    throw notSupported("COPY with a file of the server", { hint: "Use s3://BUCKET/KEY, or \\copy in psql." });
  const format = formatOf(node, session.settings.get("client_encoding"));
  checkFormat(format, node);
  const seen = new Set<string>();
  for (const name of namesOf(node.attlist)) {
    if (seen.has(name)) throw new SqlError("42701", `column "${name}" specified more than once`);
    seen.add(name);
  }
  const files =
    url === undefined
      ? undefined
      : { url, ...fileContext(session.buckets(), session.environment, () => session.check()) };
  if (node.is_from !== true) return await copyTo(session, node, statement, { format, files });
  const where = node.whereClause && { node: node.whereClause, text: statement.text };
  const loader = await openLoader(session, node.relation, [...seen], where);
  // With a column list, the other members of a record are ignored.
  const load = { session, loader, format, isStrict: seen.size === 0, skipped: { count: 0 } };
  if (files === undefined) return format.isBinary === true ? binaryCopyIn(session, loader) : copyIn(load);
  await loadFiles(load, { ...files, environment: session.environment });
  return { type: "done", tag: await finishLoad(load) };
}

interface Load {
  readonly session: SessionContext;
  readonly loader: TableLoader;
  readonly format: CopyOptions;
  /** Whether a member of a record that has no column is an error. */
  readonly isStrict: boolean;
  /** The rows that ON_ERROR has skipped. */
  readonly skipped: { count: number };
}

/** The bytes of one file, or of the client. */
interface CopyInput {
  write(bytes: Uint8Array): Promise<void>;
  end(): Promise<void>;
  close(): void;
}

function copyIn(load: Load): CopyInResult {
  const { session, loader, format } = load;
  const label = `COPY ${loader.table.name}`;
  const input = format.records === "json" ? jsonInput(load, label) : textInput(load, label);
  return {
    type: "copy-in",
    isBinary: false,
    columnCount: loader.columns.length,
    write: async (bytes) => session.guarded(() => input.write(bytes)),
    finish: async () =>
      session.guarded(async () => {
        await input.end();
        return await finishLoad(load);
      }),
    fail: async (message) => {
      input.close();
      return await session.guarded(() => Promise.reject(new SqlError("57014", `COPY from stdin failed: ${message}`)));
    },
  };
}

async function finishLoad({ session, loader, format, skipped }: Load): Promise<string> {
  const count = await loader.finish();
  if (skipped.count > 0 && format.verbosity !== "silent")
    notify(
      session,
      `${skipped.count} ${skipped.count === 1 ? "row was" : "rows were"} skipped due to data type incompatibility`,
    );
  session.block?.countChanges(loader.table.rows.storage, count, count);
  return `COPY ${count}`;
}

const notify = (session: SessionContext, message: string): void => warn(session, "00000", message, "NOTICE");

const fieldsOf = ({ columns, types }: TableLoader): readonly FileField[] =>
  types.map((type, i) => ({ name: columns[i]?.name ?? "", type, typmod: columns[i]?.typmod ?? -1 }));

async function loadFiles(load: Load, files: Files): Promise<void> {
  const { loader, format, isStrict } = load;
  const label = `COPY ${loader.table.name}`;
  if (format.records !== undefined) {
    const fields = fieldsOf(loader);
    const options = { format: format.records, load: { missing: DEFAULT_VALUE, isStrict } };
    for await (const { rows, whereOf } of fileRows(
      files,
      files.url,
      options,
      fields,
      fields.map(() => true),
    ))
      await loader.add(rows, (index) => `${label}, ${whereOf(index)}`);
    return;
  }
  try {
    const found = await filesAt(files, files.url);
    if (format.isDefault) checkText(found);
    const ofFiles = { ...load, format: { ...format, hasNoEndMarker: format.isCsv } };
    for (const file of found) {
      const input = textInput(ofFiles, `${label}, ${urlOf(file)}`, format.isCsv);
      for await (const chunk of files.buckets.contents(file)) {
        if (chunk.length === 0) await files.pause();
        for (let at = 0; at < chunk.length; at += LINES_BYTES) {
          await input.write(new Uint8Array(chunk.subarray(at, at + LINES_BYTES))); // the chunk is reused
          await files.pause();
        }
      }
      await input.end();
    }
  } catch (error) {
    throw fileError(error);
  }
}

function jsonInput({ session, loader, isStrict }: Load, label: string): CopyInput {
  const { environment } = session;
  const fields = fieldsOf(loader);
  const options = { label, fields, missing: DEFAULT_VALUE, isStrict, hasEndMarker: true, environment };
  // The times of a job may come from Parquet, and must then equal those that COPY loads from the same file.
  const lines = new JsonLines({ ...options, truncatesTimes: session.isJob });
  const add = async (bytes: Uint8Array | undefined): Promise<void> => {
    const { rows, whereOf } = lines.push(bytes);
    await loader.add(rows, whereOf);
    if (environment.budget.isDue) await environment.budget.pause();
  };
  return {
    write: async (bytes) => {
      for (const slice of slicesOf(bytes)) await add(slice);
    },
    end: () => add(undefined),
    close: () => lines.close(),
  };
}

/** `isCsvFile`: it may begin with a byte order mark, as those of Excel do. */
function textInput({ session, loader, format, skipped }: Load, label: string, isCsvFile = false): CopyInput {
  const { columns, types } = loader;
  const names = columns.map(({ name }) => name);
  checkForced(format, names);
  const parser = new CopyParser(format, names, types);
  const decoder = new Utf8Decoder(isCsvFile);
  const whereOf = (line: number): string => `${label}, line ${line + 1}`;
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
      located(error, `${whereOf(first + r)}, column ${columns[i]?.name ?? ""}${shown}`);
    const invalid = new Set<number>();
    const reject = (error: unknown, r: number, i: number): null => {
      const field = lines[r]?.[i];
      const shown = typeof field === "string" ? `: "${field.slice(0, 100)}"` : "";
      if (!format.skipsErrors || !isInputError(error)) throw whereIn(error, r, i, shown);
      if (format.verbosity === "verbose" && !invalid.has(r)) {
        const place = `line ${first + r + 1} for column "${names[i]}"${field === null ? ": null input" : shown}`;
        notify(session, `skipping row due to data type incompatibility at ${place}`);
      }
      invalid.add(r);
      return null;
    };
    // Only the first line can have begun in an earlier call.
    const long: SqlValue[] = [];
    for (const [i, field] of lines[0]?.length === columns.length ? lines[0].entries() : []) {
      if (!(field instanceof LongInput)) continue;
      pending.charge(pending.bytes + field.bytes);
      const steps = field.finish(columns[i]?.typmod ?? -1, environment, PIECE_LENGTH);
      long[i] = await runSteps(steps, { environment, check: () => session.check() }).catch((error: unknown) =>
        reject(error, 0, i),
      );
    }
    const rows = lines.map((fields, r): SqlRow => {
      if (fields.length !== columns.length) {
        const where = whereOf(first + r);
        if (fields.length > columns.length)
          throw new SqlError("22P04", "extra data after last expected column", { where });
        throw new SqlError("22P04", `missing data for column "${columns[fields.length]?.name ?? ""}"`, { where });
      }
      return fields.map((field, i) => {
        if (field === DEFAULT_FIELD) return DEFAULT_VALUE;
        if (typeof field !== "string") return field && (long[i] ?? null);
        try {
          return types[i]?.parse(field, columns[i]?.typmod ?? -1, environment) ?? null;
        } catch (error) {
          return reject(error, r, i);
        }
      });
    });
    if (format.skipsErrors) {
      for (const [r, row] of rows.entries()) {
        const violation = invalid.has(r) ? undefined : await loader.domainViolation(row);
        if (violation !== undefined) reject(violation.error, r, violation.at);
      }
      skipped.count += invalid.size;
    }
    const kept = invalid.size === 0 ? undefined : [...rows.keys()].filter((r) => !invalid.has(r));
    const valid = kept === undefined ? rows : rows.filter((_, r) => !invalid.has(r));
    await loader.add(valid, (r) => whereOf(first + (kept?.[r] ?? r)));
    pending.charge(parser.pendingBytes);
  };
  const lines = !format.skipsErrors && CopyLines.supports(format, loader) ? new CopyLines(format, loader) : undefined;
  const write = async (bytes: Uint8Array): Promise<void> => {
    // The general path is slow and cold, so a large input leaves it after its first rows.
    const lineCount =
      lines === undefined || loader.isLarge ? 0 : parser.line + countLines(bytes.subarray(0, LINES_BYTES));
    for (let at = 0; at < bytes.length;) {
      if (lineCount > 0 && !loader.isLarge) await loader.expect(lineCount);
      const from = at;
      const isLarge = lines !== undefined && loader.isLarge;
      const { isCrLf } = parser;
      if (isLarge && isCrLf !== undefined && parser.expectsRow && decoder.isEmpty) {
        at = lines.add(bytes, from, Math.min(bytes.length, from + LINES_BYTES), isCrLf, session.environment);
        parser.line += lines.count;
        await loader.pause();
      }
      if (at > from) continue;
      const chunk = bytes.subarray(from, from + (lineCount > 0 && parser.line < 2 ? FIRST_BYTES : CHUNK_BYTES));
      const lineLength = isLarge ? chunk.indexOf(0x0a) + 1 : 0;
      at += lineLength > 0 ? lineLength : chunk.length;
      await add(bytes.subarray(from, at));
    }
  };
  const { encoding } = format;
  const writeEncoded = async (bytes: Uint8Array): Promise<void> => {
    for (let at = 0; encoding !== undefined && at < bytes.length; at += LINES_BYTES) {
      const { converted, error } = encoding.convert(bytes.subarray(at, at + LINES_BYTES));
      await write(converted);
      if (error !== undefined) throw error.with({ where: whereOf(parser.line) });
    }
  };
  return {
    write: encoding === undefined ? write : writeEncoded,
    end: () => add(undefined),
    close: () => pending.charge(0),
  };
}

/** The offset after a line break near the middle, or 0 if there is only one line. */
function middleLineEnd(bytes: Uint8Array): number {
  const inner = bytes.subarray(0, -1);
  const later = inner.indexOf(0x0a, inner.length >> 1);
  return (later < 0 ? inner.lastIndexOf(0x0a) : later) + 1;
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
    await execution.session.lockTargets([table]);
    await execution.checked.check();
    await (isView ? execution.session.lockView(table) : execution.session.lockForWrites(table));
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
