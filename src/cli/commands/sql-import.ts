/** `althing sql import`: creates or fills a table from a local CSV or JSON file. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { shellWord } from "../../base/shell-word.ts";
import { compressionOf } from "../../formats/compression.ts";
import { encodingNamed, encodings } from "../../formats/text/encoding.ts";
import type { OptionName, Spelling } from "../../formats/text/file-options.ts";
import { datePattern } from "../../formats/text/value-styles.ts";
import { unpacked } from "../../host/unpacked.ts";
import { importFile, type ImportSession } from "../../sql/buckets/import-file.ts";
import type { ImportOptions } from "../../sql/buckets/import-rows.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { plural } from "../show.ts";
import { connectTo, failureOf, type SqlConnectOptions } from "../sql/connection.ts";

interface ImportFlags extends SqlConnectOptions {
  readonly table?: string;
  readonly fileFormat?: "csv" | "json";
  readonly header?: boolean;
  readonly delimiter?: string;
  readonly skip?: number;
  readonly skipTotals?: boolean;
  readonly decimalSeparator?: "." | ",";
  readonly dateFormat?: string;
  readonly null?: readonly string[];
  readonly text?: readonly string[];
  readonly encoding?: string;
}

/** Where progress cannot replace its line, it is printed this often. */
const NOTE_MS = 10_000;

export async function sqlImport(context: CommandContext, path: string, flags: ImportFlags): Promise<"completed"> {
  const { output, signal } = context;
  const options = optionsOf(path, flags);
  const table = flags.table === undefined ? [tableOfFile(path)] : partsOf(flags.table);
  const found = await stat(path);
  if (!found.isFile())
    throw new CliFailure("usage", `Cannot import ${path}: it is not a regular file`, {
      next: "save the data to a file",
    });
  const client = await connectTo(context, flags);
  let isCommitting = false;
  const session: ImportSession = {
    async query(text, parameters) {
      signal.throwIfAborted();
      isCommitting = text === "COMMIT";
      return (await client.query(text, parameters))[0]?.rows ?? [];
    },
    copy: (text, read) => client.copy(text, { read }),
  };
  const onAbort = (): void => void (isCommitting || client.close());
  signal.addEventListener("abort", onAbort);
  try {
    const contents = (purpose: "infer" | "load"): AsyncIterable<Uint8Array> => {
      const chunks = withProgress(context, path, found.size, purpose === "infer" ? "Finding the types in" : "Loading");
      return compressionOf(path) === undefined ? chunks : unpacked(path, chunks);
    };
    const { rows, created } = await importFile(session, { ...options, table, contents, spell });
    const name = table.join(".");
    output.record({ table: name, rows, created: created !== undefined, columns: created });
    if (created !== undefined)
      output.line(`Created ${name} (${created.map((column) => `${column.name} ${column.type}`).join(", ")})`);
    output.line(`Imported ${plural(rows, "row")} into ${name}`);
    return "completed";
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    const outcome = isCommitting && /^(?:08|40003|57P)/.test(error.code) ? "" : "; nothing was changed";
    const { exit, message, next } = failureOf(error);
    throw new CliFailure(exit, `Cannot import ${path}: ${message.replace(/\.$/, "")}${outcome}`, { next });
  } finally {
    output.progress("");
    signal.removeEventListener("abort", onAbort);
    await client.close(); // file-import/all-or-nothing
  }
}

async function* withProgress(
  { output, signal }: CommandContext,
  path: string,
  size: number,
  action: string,
): AsyncGenerator<Uint8Array, void, undefined> {
  let [bytes, shownPercent, notedAt] = [0, -1, performance.now()];
  for await (const chunk of createReadStream(path, { signal }) as AsyncIterable<Buffer>) {
    yield new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    const percent = Math.min(100, Math.floor((100 * (bytes += chunk.length)) / size));
    if (percent === shownPercent) continue;
    shownPercent = percent;
    const text = `${action} ${path}: ${percent} %`;
    output.progress(text);
    if (output.noteStyle.live || performance.now() - notedAt < NOTE_MS) continue;
    notedAt = performance.now();
    output.note(text);
  }
}

const FLAGS: Readonly<Partial<Record<OptionName, string>>> = { nullTexts: "null", textColumns: "text" };

const spell: Spelling = (option, value) => {
  const flag = FLAGS[option] ?? option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  if (typeof value === "boolean") return `--${value ? "" : "no-"}${flag}`;
  return `--${flag} ${shellWord(value === "\t" ? "\\t" : String(value))}`;
};

function optionsOf(path: string, flags: ImportFlags): ImportOptions {
  const invalid = (problem: string): CliFailure => new CliFailure("usage", `Cannot import ${path}: ${problem}`);
  if (/\.(?:parquet|xlsx?|ods|numbers|zip)$/i.test(path) && flags.fileFormat === undefined)
    throw invalid("it is neither CSV nor JSON; save it as CSV, or load Parquet from a bucket with COPY");
  const { fileFormat: format = /\.(?:jsonl?|ndjson)(?:\.\w+)?$/i.test(path) ? "json" : "csv", dateFormat } = flags;
  const { header, skip, skipTotals, decimalSeparator } = flags;
  const delimiter = flags.delimiter?.replace(/^\\t$/, "\t");
  const ofCsv = { header, delimiter, skip, skipTotals, decimalSeparator, nullTexts: flags.null };
  if (format === "json" && Object.values(ofCsv).some((value) => value !== undefined))
    throw invalid("for JSON, only --table, --date-format, --text and --encoding apply");
  if (delimiter !== undefined && !/^[^"\r\n\P{ASCII}]$/u.test(delimiter))
    throw invalid("--delimiter must be one ASCII character, and no quote or line end");
  if (dateFormat !== undefined && datePattern(dateFormat) === undefined)
    throw invalid("--date-format must have %d, %m or %b, and %Y or %y, as in %d/%m/%Y");
  const encoding = encodingNamed(flags.encoding ?? "utf-8");
  if (encoding === undefined) throw invalid(`--encoding must be one of ${encodings.join(", ")}`);
  return { ...ofCsv, path, format, encoding, dateFormat, textColumns: flags.text };
}

/** `Sales 2026.csv.gz` becomes `sales_2026`. */
function tableOfFile(path: string): string {
  const stem = basename(path).replace(/(?:\.[a-z]+)?(?:\.(?:gz|zst|bz2))?$/i, "");
  const name = stem
    .normalize()
    .toLowerCase()
    .replace(/[^\p{L}\p{N}]+/gu, "_")
    .replace(/^_|_$/g, "");
  if (name !== "") return name;
  throw new CliFailure("usage", `Cannot name a table after ${path}`, { next: "pass --table NAME" });
}

const NAME = /"(?:[^"]|"")+"|[^\s".]+/g;

/** As in a statement: `sales."Orders"`. */
function partsOf(table: string): readonly string[] {
  const parts = table.match(NAME) ?? [];
  if (parts.length === 0 || parts.length > 2 || parts.join(".") !== table)
    throw new CliFailure(
      "usage",
      `Cannot use the table ${table}: write NAME or SCHEMA.NAME, with double quotes as in SQL`,
    );
  return parts.map((part) =>
    part.startsWith('"') ? part.slice(1, -1).replaceAll('""', '"') : part.replace(/[A-Z]/g, (one) => one.toLowerCase()),
  );
}
