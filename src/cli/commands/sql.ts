/** `althing sql`: runs statements from arguments, files or a pipe, or in an interactive shell. */
import { isUtf8 } from "node:buffer";
import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { textOfFile } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { CANCEL_MS, type PgResponse, type PgSession } from "../../client/sql/pg-session.ts";
import type { SqlResponse } from "../../client/sql/sql-service.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import type { SqlArgument } from "../grammar/sql.ts";
import type { Output } from "../output.ts";
import { plural } from "../show.ts";
import { connectTo, failureOf, type SqlConnectOptions } from "../sql/connection.ts";
import { jsonRows } from "../sql/json-rows.ts";
import { LineReader } from "../sql/line-reader.ts";
import { lineOfError, oneLine, splitStatements } from "../sql/statements.ts";
import { readStdinText } from "../stdin.ts";
import { fitsWidth } from "../table.ts";
import { printable, textWidth } from "../text-width.ts";

interface SqlOptions extends SqlConnectOptions {
  readonly command?: readonly SqlArgument[];
  readonly file?: readonly SqlArgument[];
  readonly csv?: boolean;
}

export async function sql(context: CommandContext, options: SqlOptions): Promise<"completed" | undefined> {
  const { output, signal } = context;
  const client = await connectTo(context, options);
  const shell = new SqlShell(client, context, options.csv === true);
  const onAbort = (): void => shell.cancel();
  signal.addEventListener("abort", onAbort);
  try {
    const given: (SqlArgument & { readonly path?: string })[] = [...(options.command ?? [])];
    for (const { value, position } of options.file ?? [])
      given.push({ value: await scriptOf(value), position, path: value });
    const scripts = given.sort((a, b) => a.position - b.position);
    if (scripts.length === 0 && !process.stdin.isTTY) scripts.push({ value: await readStdinText(signal), position: 0 });
    if (scripts.length === 0) await runInteractive(shell, client, context);
    for (const { value: text, path } of scripts)
      await (isCommand(text) ? runCommand(shell, text.trim(), output) : shell.runAll(text, path));
    if (client.transaction === "open") output.note("The open transaction is rolled back, because it has no COMMIT");
    return scripts.length > 0 && client.transaction !== "open" ? "completed" : undefined;
  } catch (error) {
    // An interrupted command prints no error.
    if (signal.aborted && shell.isDisconnected) output.failure(unansweredCancel());
    throw error;
  } finally {
    signal.removeEventListener("abort", onAbort);
    await client.close();
  }
}

/** One line that begins with a backslash. */
const isCommand = (text: string): boolean => /^\\.*$/.test(text.trim());

async function scriptOf(path: string): Promise<string> {
  const bytes = await readFile(path).catch((error: unknown) => {
    throw new CliFailure("usage", `Cannot read ${path}: ${messageOf(error)}`);
  });
  const text = textOfFile(bytes);
  if (text !== undefined) return text;
  throw new CliFailure("usage", `Cannot read ${path}: it is not UTF-8 text; none of its statements was run`, {
    next: "convert it, for example with iconv -f latin1 -t utf-8",
  });
}

function unansweredCancel(): CliFailure {
  const cause = `the node did not respond within ${CANCEL_MS / 1_000} s, so the connection was closed`;
  return new CliFailure("unreachable", `Cannot cancel the statement: ${cause}, and the outcome is unknown`, {
    next: "check whether the statement has taken effect before you run it again",
  });
}

class SqlShell {
  readonly #client: PgSession;
  readonly #output: Output;
  readonly #signal: AbortSignal;
  readonly #isCsv: boolean;
  #isRunning = false;
  #cancelTimer: NodeJS.Timeout | undefined;
  /** The shell has closed its connection, because the node did not respond to a cancel request. */
  isDisconnected = false;
  isTimed = false;
  /** Prints each value on its own line, without truncation. */
  isExpanded = false;

  constructor(client: PgSession, { output, signal }: CommandContext, isCsv: boolean) {
    this.#client = client;
    this.#output = output;
    this.#signal = signal;
    this.#isCsv = isCsv;
  }

  cancel(): void {
    if (!this.#isRunning) return;
    this.#client.cancel();
    this.#cancelTimer ??= setTimeout(() => {
      this.isDisconnected = true;
      void this.#client.close();
    }, CANCEL_MS);
  }

  /** Stops at the first error, which has the line if the text is that of the file `path`. */
  async runAll(text: string, path?: string): Promise<void> {
    const { statements, rest } = splitStatements(text);
    let end = 0;
    for (const statement of [...statements, rest.trim()]) {
      const start = text.indexOf(statement, end);
      end = start + statement.length;
      const sourceOf = ({ fields }: SqlError): string => `${path}:${lineOfError(text, start, fields.position)}`;
      if (statement !== "") await this.run(statement, path === undefined ? undefined : sourceOf);
    }
  }

  async run(statement: string, sourceOf?: (error: SqlError) => string): Promise<void> {
    this.#signal.throwIfAborted(); // a cancel request between two statements has no effect
    const from = performance.now();
    this.#isRunning = true;
    try {
      for (const result of await this.#client.query(statement)) this.#show(result);
    } catch (error) {
      if (this.isDisconnected) throw unansweredCancel();
      throw error instanceof SqlError ? failureOf(error, sourceOf?.(error)) : error;
    } finally {
      this.#isRunning = false;
      clearTimeout(this.#cancelTimer);
      this.#cancelTimer = undefined;
    }
    if (this.isTimed) this.#output.note(`Time: ${(performance.now() - from).toFixed(1)} ms`);
  }

  #show({ columns, rows, tag, copied }: PgResponse): void {
    if (copied.length > 0) return this.#showCopied(tag, copied);
    const output = this.#output;
    const names = columns.map(({ name }) => name);
    if (output.json) output.record({ tag, ...(columns.length === 0 ? {} : { rows: jsonRows({ columns, rows }) }) });
    if (columns.length === 0) {
      for (const row of rows) output.line(row[0] ?? ""); // of a SELECT without columns
      if (rows.length === 0) output.note(tag);
      return;
    }
    if (this.#isCsv) {
      for (const row of [names, ...rows]) output.line(row.map(csvField).join(","));
      return;
    }
    if (!output.json) this.#table({ columns, rows });
    output.note(`${plural(rows.length, "row")}`);
  }

  #showCopied(tag: string, chunks: readonly Uint8Array[]): void {
    const output = this.#output;
    const isTerminal = output.style.width !== undefined;
    if (output.json) {
      const bytes = Buffer.concat(chunks);
      output.record({
        tag,
        ...(isUtf8(bytes) ? { data: bytes.toString() } : { dataBase64: bytes.toString("base64") }),
      });
    } else if (isTerminal) {
      // cli-output/inert-text
      for (const chunk of chunks) output.line(Buffer.from(chunk).toString().replace(/\n$/, ""));
    } else {
      for (const chunk of chunks) output.bytes(chunk, { lineBreak: false });
    }
  }

  /** Never truncates numbers or omits columns. Rows that still do not fit are shown expanded. */
  #table({ columns, rows }: Pick<SqlResponse, "columns" | "rows">): void {
    const output = this.#output;
    const headers = columns.map(({ name, oid }) => {
      const isNumber = [20, 21, 23, 26, 700, 701, 1700].includes(oid);
      return { title: printable(name), shrink: !isNumber, align: isNumber ? "right" : "left" } as const;
    });
    const cells = rows.map((row) => row.map((value) => printable((value ?? "").replaceAll("\n", "⏎"))));
    const { width } = output.style;
    const fits = width === undefined || rows.length === 0 || fitsWidth(headers, cells, width);
    if (fits && !this.isExpanded) return output.table(headers, cells);
    const widest = Math.max(...headers.map(({ title }) => textWidth(title)));
    for (const [number, row] of cells.entries()) {
      output.line(output.style.strong(`row ${number + 1}`));
      for (const [i, { title }] of headers.entries())
        output.line(`${title}${" ".repeat(widest - textWidth(title))}  ${row[i] ?? ""}`.trimEnd());
    }
  }
}

const csvField = (value: string | null): string => {
  if (value === null) return "";
  return value === "" || /[",\n\r]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value;
};

// Interactive shell

/** The queries behind the backslash commands, as in psql. */
const backslashQueries: Readonly<Record<string, string>> = {
  "\\d":
    "SELECT table_schema AS schema, table_name AS name, table_type AS type FROM information_schema.tables WHERE table_schema NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, 2",
  "\\l": "SELECT datname AS name FROM pg_catalog.pg_database WHERE NOT datistemplate ORDER BY 1",
  "\\dn":
    "SELECT nspname AS schema FROM pg_catalog.pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' ORDER BY 1",
};

/** The query for `\d NAME`. The name is parsed as in a statement, so an unknown one is an error. */
const columnsQuery = (name: string): string =>
  `SELECT attname AS column, format_type(atttypid, atttypmod) AS type, CASE WHEN attnotnull THEN 'NO' ELSE 'YES' END AS nullable, pg_get_expr(adbin, adrelid) AS default
  FROM pg_catalog.pg_attribute LEFT JOIN pg_catalog.pg_attrdef ON adrelid = attrelid AND adnum = attnum
  WHERE attrelid = '${name.replaceAll("'", "''")}'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum`;

const HELP = `Statements end with a semicolon.
  \\d         tables          \\d NAME    columns of a table
  \\dn        schemas         \\l         databases
  \\timing    show how long statements take
  \\x         show each value on its own line, without truncation
  \\i FILE    run a file      \\q         quit (also Ctrl-D)`;

async function runInteractive(shell: SqlShell, client: PgSession, { output, signal }: CommandContext): Promise<void> {
  const lines = await LineReader.open(join(homedir(), ".althing_sql_history"), () => shell.cancel(), signal);
  output.note("\\? for help, \\q to quit");
  /** The incomplete statement, and all input since the last complete one. */
  let [pending, entry] = ["", ""];
  try {
    for (;;) {
      const state = { none: "", open: "*", failed: "!" }[client.transaction];
      const line = await lines.next(`althing${state}${pending === "" ? "=" : "-"}> `);
      if (line.type !== "line") {
        if (line.type === "end") return;
        [pending, entry] = ["", ""];
        continue;
      }
      const command = pending === "" && isCommand(line.text) ? line.text.trim() : undefined;
      if (command === "\\q") return;
      const { statements, rest } = splitStatements(command === undefined ? `${pending}${line.text}\n` : "");
      pending = oneLine(rest) === "" ? "" : rest;
      entry += `${line.text}\n`;
      if (pending === "") {
        const historyLine = command ?? oneLine(entry) ?? "";
        if (historyLine !== "") lines.addHistory(historyLine);
        entry = "";
      }
      try {
        if (command !== undefined) await runCommand(shell, command, output);
        for (const statement of statements) await shell.run(statement);
      } catch (error) {
        if (!(error instanceof CliFailure) || shell.isDisconnected) throw error;
        output.note(`ERROR:  ${error.message}${error.next === undefined ? "" : `\nHINT:  ${error.next}`}`);
      }
    }
  } finally {
    await lines.close();
  }
}

async function runCommand(shell: SqlShell, command: string, output: Output): Promise<void> {
  const [word = "", argument] = command.replace(/;$/, "").split(/\s+/);
  if (word === "\\?") return output.note(HELP);
  if (word === "\\timing") {
    shell.isTimed = !shell.isTimed;
    return output.note(`Timing is ${shell.isTimed ? "on" : "off"}.`);
  }
  if (word === "\\x") {
    shell.isExpanded = !shell.isExpanded;
    return output.note(`Expanded display is ${shell.isExpanded ? "on" : "off"}.`);
  }
  if (word === "\\i" && argument !== undefined) return await shell.runAll(await scriptOf(argument), argument);
  if (word === "\\d" && argument !== undefined) return await shell.run(columnsQuery(argument));
  const query = backslashQueries[word === "\\dt" ? "\\d" : word];
  if (query === undefined) throw new CliFailure("usage", `${word} is not a shell command; \\? lists the commands`);
  await shell.run(query);
}
