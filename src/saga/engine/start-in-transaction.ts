/**
 * `engine.start(…, { tx })`: starts a run inside a transaction of the keyspace, or through `althing.start_encoded` on
 * the connection of a SQL transaction. SQL libraries are recognized by their methods, because none is a dependency.
 */
import { DatabaseTransaction } from "../../database/database-transaction.ts";
import { invalid } from "../failure.ts";
import type { RunHeader } from "../journal.ts";
import type { EnginePorts } from "./engine-options.ts";

type Values = readonly (string | null)[];
/** Sends a statement with the placeholders `$1`, `$2`, …. */
type Send = (text: string, values: Values) => unknown;

/** The casts from text keep libraries from converting the values themselves. */
const START = `SELECT althing.start_encoded($1::text, $2::text, id => $3::text, queue => $4::text, key => $5::text,
  priority => $6::text::int4, start_at => to_timestamp($7::text::float8 / 1000), namespace => $8::text,
  version => $9::text::int4, traceparent => $10::text) WHERE althing.check_transaction($11::text)`;

/**
 * Resolves with the header of the run that has the id, if a transaction of the keyspace finds one. SQL compares the two
 * itself, and fails with the error of the caller's library.
 */
export async function startInTransaction(
  { journal, services }: EnginePorts,
  tx: unknown,
  header: RunHeader,
  isNewId: boolean,
): Promise<RunHeader | undefined> {
  const doing = `start the saga ${header.saga}`;
  if (journal.startIn === undefined)
    throw invalid(doing, "tx needs a journal in an Althing cluster; nothing was started");
  const branch = services?.cluster?.branch ?? "main";
  if (tx instanceof DatabaseTransaction) {
    if ((tx.branch ?? branch) === branch) return await journal.startIn(tx, header, isNewId);
    throw invalid(doing, `tx belongs to the branch ${tx.branch}, not ${branch}; nothing was started`);
  }
  const send = senderOf(tx);
  if (send === undefined) {
    const known = "db.transaction or sql.transaction, or a transaction of pg, postgres.js, Drizzle or Kysely";
    throw invalid(doing, `tx must be the argument of ${known}; nothing was started`);
  }
  const { saga, input, id, queue, key, priority, startMs, version } = header;
  const values = [saga, input, id, queue, key, priority, startMs, services?.cluster?.namespace, version];
  const texts = [...values, header.traceparent, branch].map((value) => (value === undefined ? null : String(value)));
  if (texts.some((text) => text?.includes("\0"))) throw invalid(doing, "SQL cannot send a key with the character 0");
  await send(START, texts);
  return undefined;
}

function senderOf(tx: unknown): Send | undefined {
  if (tx === null || (typeof tx !== "object" && typeof tx !== "function")) return undefined;
  const has = (method: string): boolean => typeof Reflect.get(tx, method) === "function";
  const call = (method: string, ...args: readonly unknown[]): unknown =>
    Reflect.apply(Reflect.get(tx, method) as (...all: unknown[]) => unknown, tx, args); // `has` has checked it
  if (has("executeQuery")) {
    // Kysely
    return (sql, parameters) => {
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return call("executeQuery", { sql, parameters, query, queryId: { queryId: "althing.start" } });
    };
  }
  if (has("query")) return (text, values) => call("query", text, values); // `sql`, pg
  if (has("unsafe")) return (text, values) => call("unsafe", text, values); // postgres.js
  // Drizzle, which takes parameters only in objects of its own classes
  return has("execute") ? (text, values) => call("execute", withLiterals(text, values)) : undefined;
}

/** An escape string constant does not depend on `standard_conforming_strings`. */
const withLiterals = (text: string, values: Values): string =>
  text.replace(/\$(\d+)/g, (_, number: string) => {
    const value = values[Number(number) - 1] ?? null;
    return value === null ? "NULL" : `E'${value.replace(/['\\]/g, "$&$&")}'`;
  });
