/**
 * The options of COPY.
 * Source  ProcessCopyOptions() in src/backend/commands/copy.c of PostgreSQL 15, for options and messages.
 */

import type { CopyStmt, Node } from "@pgsql/types";
import type { ParquetWriterOptions } from "../../formats/parquet/parquet.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { booleanOption, optionText } from "../syntax/option-value.ts";
import { type ClientEncoding, clientEncoding, encodingNameOf } from "../values/client-encodings.ts";
import type { CopyFormat } from "./copy-fields.ts";
import { formatOfName, parquetCodecOf } from "./copy-files.ts";

export interface CopyOptions extends CopyFormat {
  /** A format whose values have names. The options of the text formats then have no meaning. */
  readonly records: "json" | "parquet" | undefined;
  /** Neither an option nor the suffix of the path has chosen the format. */
  readonly isDefault: boolean;
  readonly encoding: ClientEncoding | undefined;
  /** ON_ERROR ignore: a row with an invalid value is skipped. */
  readonly skipsErrors: boolean;
  /** LOG_VERBOSITY */
  readonly verbosity: string;
  readonly codec: ParquetWriterOptions["codec"];
}

/** Rejects incompatible options. */
export function checkFormat(format: CopyFormat, { options = [], is_from: isFrom = false }: CopyStmt): void {
  const { isCsv, delimiter, quote } = format;
  for (const node of options) {
    const { defname = "" } = as(node, "DefElem") ?? {};
    const what = `COPY ${defname.toUpperCase()}`;
    if (!isCsv && /^(quote|escape|force_)/.test(defname)) throw new SqlError("0A000", `${what} requires CSV mode`);
    if (defname.startsWith("force_") && isFrom === (defname === "force_quote"))
      throw new SqlError(isFrom ? "0A000" : "22023", `${what} cannot be used with COPY ${isFrom ? "FROM" : "TO"}`);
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
    throw new SqlError("22023", "COPY delimiter character must not appear in the NULL specification");
  if (isCsv && format.null.includes(quote))
    throw new SqlError("22023", "CSV quote character must not appear in the NULL specification");
  if (format.default === undefined) return;
  const invalid = (message: string): SqlError => new SqlError("0A000", message);
  if (!isFrom) throw invalid("COPY DEFAULT cannot be used with COPY TO");
  if (/[\r\n]/.test(format.default))
    throw new SqlError("22023", "COPY default representation cannot use newline or carriage return");
  if (format.default.includes(delimiter))
    throw invalid("COPY delimiter character must not appear in the DEFAULT specification");
  if (isCsv && format.default.includes(quote))
    throw invalid("CSV quote character must not appear in the DEFAULT specification");
  if (format.default === format.null) throw invalid("NULL specification and DEFAULT specification cannot be the same");
}

export function checkForced({ forceQuote, forceNotNull, forceNull }: CopyFormat, names: readonly string[]): void {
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

export function formatOf({ options = [], filename, is_from: isFrom = false }: CopyStmt, ofClient: string): CopyOptions {
  const given = new Map<string, Node | undefined>();
  for (const node of options) {
    const { defname = "", arg } = as(node, "DefElem") ?? {};
    if (given.has(defname)) throw new SqlError("42601", "conflicting or redundant options");
    given.set(defname, arg);
  }
  const text = (name: string): string | undefined => optionText(given.get(name)) ?? (given.has(name) ? "" : undefined);
  const kind = text("format") ?? formatOfName(filename ?? "") ?? "text";
  // A file that is CSV only by its name has a header. It must match, so that a first row is never skipped by mistake.
  if (kind === "csv" && !given.has("format") && !given.has("header"))
    given.set("header", { String: { sval: isFrom ? "match" : "true" } });
  const isMatched = text("header")?.toLowerCase() === "match";
  const records = kind === "json" || kind === "parquet" ? kind : undefined;
  if (filename === undefined ? kind === "parquet" : kind === "binary")
    throw notSupported(`COPY in the format ${kind} with ${filename === undefined ? "STDIN and STDOUT" : "a bucket"}`);
  const isBinary = kind === "binary";
  const textual = isBinary ? ["delimiter", "null", "default"].find((name) => given.has(name)) : undefined;
  if (textual !== undefined) throw new SqlError("42601", `cannot specify ${textual.toUpperCase()} in BINARY mode`);
  if (kind !== "text" && kind !== "csv" && !isBinary && records === undefined)
    throw new SqlError("22023", `COPY format "${kind}" not recognized`);
  const isCsv = kind === "csv";
  const known = [
    "format",
    "freeze",
    "delimiter",
    "null",
    "default",
    "header",
    "quote",
    "escape",
    "force_quote",
    "force_not_null",
    "force_null",
    "encoding",
    "on_error",
    "log_verbosity",
  ];
  const hasCodec = records === "parquet" && !isFrom;
  for (const name of given.keys()) {
    if (hasCodec && name === "compression") continue;
    if (!known.includes(name)) throw new SqlError("42601", `option "${name}" not recognized`);
    if (records !== undefined && name !== "format")
      throw new SqlError("42601", `cannot specify ${name.toUpperCase()} in ${records.toUpperCase()} mode`);
  }
  if (given.has("freeze")) booleanOption("freeze", given.get("freeze")); // only a hint, but it has to be valid
  const encodingName = encodingNameOf(text("encoding") ?? (records === undefined ? ofClient : "UTF8"));
  if (encodingName === undefined)
    throw new SqlError("22023", 'argument to option "encoding" must be a valid encoding name');
  const encoding = clientEncoding(encodingName);
  const single = (name: string, fallback: string): string => {
    const value = text(name) ?? fallback;
    if (value.length !== 1 || value > "\x7f")
      throw new SqlError("0A000", `COPY ${name} must be a single one-byte character`);
    return value;
  };
  const starred = ["force_not_null", "force_null"].find((name) => as(given.get(name), "A_Star") !== undefined);
  if (starred !== undefined)
    throw new SqlError("22023", `argument to option "${starred}" must be a list of column names`);
  const choice = (name: string, ...choices: readonly string[]): string => {
    const value = text(name)?.toLowerCase() ?? choices[0] ?? "";
    if (choices.includes(value)) return value;
    throw new SqlError("22023", `COPY ${name.toUpperCase()} "${text(name)}" not recognized`);
  };
  if (given.has("on_error") && !isFrom) throw new SqlError("22023", "COPY ON_ERROR cannot be used with COPY TO");
  const skipsErrors = choice("on_error", "stop", "ignore") === "ignore";
  if (skipsErrors && isBinary) throw new SqlError("42601", "only ON_ERROR STOP is allowed in BINARY mode");
  const quote = single("quote", '"');
  const list = (name: string): ReadonlySet<string> => new Set(namesOf(as(given.get(name), "List")?.items));
  return {
    records,
    encoding,
    skipsErrors,
    verbosity: choice("log_verbosity", "default", "verbose", "silent"),
    isDefault: kind === "text" && !given.has("format"),
    codec: parquetCodecOf(text("compression")),
    isCsv,
    delimiter: single("delimiter", isCsv ? "," : "\t"),
    null: text("null") ?? (isCsv ? "" : "\\N"),
    default: text("default"),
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
