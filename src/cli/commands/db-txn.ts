/**
 * `althing db txn`: one transaction from stdin, one statement per line. Conditions are statements too. Either all
 * statements take effect, or none:
 *
 *     check stock 10
 *     put stock 9
 *     insert ["order",7] one bike, blue
 *     get stock
 */

import type { KeyJson } from "../../api/keys-json.ts";
import { asRead } from "../../api/route.ts";
import { type ResultJson, type StatementInput, transactionRoutes } from "../../api/transactions.ts";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import { apiClient } from "../api-client.ts";
import type { ValueForm } from "../choices.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showBytesOf } from "../etcd/text.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { parseJsonString } from "../json.ts";
import { parseKey, showKey } from "../keyspace/key-text.ts";
import { type ValueInput, valueBytes, valueInput } from "../keyspace/value-text.ts";
import { plural } from "../show.ts";
import { readStdinText } from "../stdin.ts";
import type { Cell } from "../table.ts";
import { rowColumns } from "./db.ts";

interface DbTxnOptions extends ClientOptions {
  readonly as: ValueForm;
  readonly isolation?: IsolationLevel;
}

export async function dbTxn(context: CommandContext, options: DbTxnOptions): Promise<void> {
  const { output, signal } = context;
  if (process.stdin.isTTY)
    output.note("Type one statement per line, for example put KEY VALUE. Ctrl-D runs them as one transaction");
  const lines = linesOf(await readStdinText(signal));
  const statements = lines.map((line) => parseStatement(line, options.as));
  const client = apiClient(context, options);
  const unlimited = statements.map((one) => (one.type === "scan" ? { ...one, limit: Number.MAX_SAFE_INTEGER } : one));
  const request = { isolation: options.isolation, statements: unlimited, timeoutMs: client.transactionMs };
  const reads = statements.every(({ type }) => type === "get" || type === "scan" || type === "check");
  let results: readonly ResultJson[];
  try {
    ({ results } = await client.call(reads ? asRead(transactionRoutes.run) : transactionRoutes.run, request));
  } catch (error) {
    throw withLine(error, lines);
  }
  output.record({ committed: true, results });
  const found = statements.flatMap((one, i) => rowsOf("key" in one ? one.key : undefined, results[i], options.as));
  if (found.length > 0) output.table(rowColumns, found);
  output.note(`${plural(statements.length, "statement")} committed`);
  for (const line of lines.filter((_, i) => results[i]?.more === true)) {
    output.note(
      `Warning: "${line}" may have more rows than fit into one response; ${clusterHint("db scan")} reads them all`,
    );
  }
}

function rowsOf(
  key: KeyJson | undefined,
  result: ResultJson | undefined,
  form: ValueForm,
): readonly (readonly Cell[])[] {
  const row = (of: KeyJson, value: NonNullable<ResultJson["value"]>): readonly Cell[] => [
    showKey(of),
    showBytesOf(valueBytes(value, form)),
  ];
  if (result?.rows !== undefined) return result.rows.map((one) => row(one.key, one.value));
  if (key === undefined || result?.value === undefined) return [];
  return [result.value === null ? [showKey(key), ""] : row(key, result.value)];
}

/** The lines without blank lines and comments. */
function linesOf(text: string): readonly string[] {
  const lines = text.split("\n").map((line) => line.trim());
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}

const FORMS =
  "get KEY, scan PREFIX, put KEY VALUE, insert KEY VALUE, delete KEY, check KEY VALUE, exists KEY or absent KEY";

export function parseStatement(line: string, form: ValueForm): StatementInput {
  const [, verb = "", rest = ""] = /^(\S+)\s*(.*)$/s.exec(line) ?? [];
  const [arg, remainder] = splitKey(rest);
  const value = (): { readonly value: ValueInput } => {
    if (remainder === "") throw syntaxError(line, "has no value");
    return { value: valueInput(utf8(unquoted(remainder, form)), form) };
  };
  const keyOnly = (): object => {
    if (remainder === "") return {};
    throw syntaxError(line, `has text after the key`);
  };
  if (arg === "" && verb !== "scan") throw syntaxError(line, "has no key");
  if (arg === "") return { type: "scan", ...keyOnly() };
  const key = parseKey(arg);
  switch (verb) {
    case "get":
    case "delete":
      return { type: verb, key, ...keyOnly() };
    case "scan":
      return { type: verb, prefix: key, ...keyOnly() };
    case "put":
    case "insert":
    case "check":
      return { type: verb, key, ...value() };
    case "exists":
    case "absent":
      return { type: "check", key, exists: verb === "exists", ...keyOnly() };
    default:
      throw syntaxError(line, "is not a statement");
  }
}

/** Splits at the first space outside of quotes and brackets. */
function splitKey(text: string): readonly [key: string, remainder: string] {
  let depth = 0;
  let isQuoted = false;
  let at = 0;
  for (; at < text.length; at++) {
    const character = text[at] ?? "";
    if (isQuoted && character === "\\") at++;
    else if (character === '"') isQuoted = !isQuoted && (at === 0 || depth > 0);
    else if (isQuoted) continue;
    else if (character === "[" && (at === 0 || depth > 0)) depth++;
    else if (character === "]" && depth > 0) depth--;
    else if (/\s/.test(character) && depth === 0) break;
  }
  return [text.slice(0, at), text.slice(at).trim()];
}

/** Decodes a double-quoted string as JSON. Quotes also preserve leading and trailing spaces. */
function unquoted(arg: string, form: ValueForm): string {
  if (form === "json" || !arg.startsWith('"')) return arg;
  const value = parseJsonString(arg);
  if (value !== undefined) return value;
  throw new CliFailure("usage", `Cannot read the transaction: ${arg.slice(0, QUOTED_LENGTH_MAX)} has invalid quotes`, {
    next: "quote strings as in JSON",
  });
}

/** Adds the statement that an error refers to. */
function withLine(error: unknown, lines: readonly string[]): unknown {
  if (!(error instanceof AlthingError)) return error;
  const { statement } = error.details;
  const line = typeof statement === "number" ? lines[statement] : undefined;
  if (line === undefined) return error;
  const failure = toFailure(error);
  return failure.with({ message: `${failure.message} (${line.slice(0, QUOTED_LENGTH_MAX)}); nothing was changed` });
}

const QUOTED_LENGTH_MAX = 200;

const syntaxError = (line: string, reason: string): CliFailure =>
  new CliFailure("usage", `Cannot read the transaction: "${line.slice(0, QUOTED_LENGTH_MAX)}" ${reason}`, {
    next: FORMS,
  });
