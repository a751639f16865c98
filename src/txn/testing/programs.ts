/** Small programs that clients of a simulated cluster run as transactions. Values are JSON. */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import type { Savepoint } from "../gateway/transaction-state.ts";
import { IngestWriter, type RowRuleOptions, rowRule } from "../ingest-writer.ts";
import type { LockStrength } from "../tablet-protocol.ts";
import type { IngestBatch, Statement, StatementResult } from "../transaction-service.ts";
import type { Program, Step } from "./world-gateway.ts";

export const bytesOf = (value: unknown): Uint8Array => utf8(JSON.stringify(value));

export function valueFrom(bytes: Uint8Array | undefined): unknown {
  return bytes === undefined ? undefined : JSON.parse(fromUtf8(bytes));
}

/** A failed statement ends its program. */
export class StatementFailed extends Error {}

export function* read(key: string, lock?: LockStrength): Generator<Statement, unknown, StatementResult> {
  const base = { type: "read", keys: [utf8(key)] } as const;
  const result = yield lock === undefined ? base : { ...base, lock };
  if (result.type !== "values") throw new StatementFailed(result.type);
  return valueFrom(result.values[0]);
}

export function* write(key: string, value: unknown, locks = false): Generator<Statement, void, StatementResult> {
  const bytes = value === undefined ? undefined : bytesOf(value);
  const result = yield { type: "write", writes: [{ key: utf8(key), value: bytes, locks }] };
  if (result.type !== "written") throw new StatementFailed(result.type);
}

export function* insert(key: string, value: unknown, locks = false): Generator<Statement, boolean, StatementResult> {
  const result = yield {
    type: "write",
    writes: [{ key: utf8(key), value: bytesOf(value), locks, ifAbsent: true }],
  };
  if (result.type === "exists") return false;
  if (result.type !== "written") throw new StatementFailed(result.type);
  return true;
}

export function* scan(
  prefix: string,
  { limit = 1_000, reverse = false }: { readonly limit?: number; readonly reverse?: boolean } = {},
): Generator<Statement, readonly (readonly [string, unknown])[], StatementResult> {
  const result = yield { type: "scan", range: prefixRange(utf8(prefix)), reverse, limit };
  if (result.type !== "rows") throw new StatementFailed(result.type);
  return result.rows.map(([key, value]) => [fromUtf8(key), valueFrom(value)]);
}

/** Reads each prefix completely, as SQL does: the first pages in one statement, and the rest with scans. */
export function* scanRanges(
  prefixes: readonly string[],
  { limit, reverse, rowsMax }: { readonly limit: number; readonly reverse: boolean; readonly rowsMax: number },
): Generator<Statement, readonly (readonly (readonly [string, unknown])[])[], StatementResult> {
  const scans = prefixes.map((prefix) => ({ range: prefixRange(utf8(prefix)), limit }));
  const result = yield { type: "scan-ranges", scans, reverse, rowsMax };
  if (result.type !== "pages") throw new StatementFailed(result.type);
  const all: (readonly [string, unknown])[][] = [];
  for (const [i, { range }] of scans.entries()) {
    const { rows, rest } = result.pages[i] ?? { rows: [], rest: range };
    const more = rest && (yield { type: "scan", range: rest, reverse, limit: 1_000, at: result.at });
    if (more !== undefined && more.type !== "rows") throw new StatementFailed(more.type);
    all.push([...rows, ...(more?.rows ?? [])].map(([key, value]) => [fromUtf8(key), valueFrom(value)]));
  }
  return all;
}

/** Rows in key order, for an `ingest`. A value of undefined deletes its key. */
export function batchOf(
  rows: readonly (readonly [key: string, value: unknown])[],
  options: RowRuleOptions,
): IngestBatch {
  const [writer, rule] = [new IngestWriter(), rowRule(options)];
  for (const [text, value] of rows) {
    const [key, bytes] = [utf8(text), value === undefined ? undefined : bytesOf(value)];
    if (bytes === undefined) writer.delete(key, 0, key.length, rule);
    else writer.put(key, 0, key.length, bytes, 0, bytes.length, rule);
  }
  return writer.finish();
}

/** Writes several keys and commits. */
export function* writeAll(values: Readonly<Record<string, unknown>>, locks = false): Program {
  for (const [key, value] of Object.entries(values)) yield* write(key, value, locks);
  return "commit";
}

export function* readAll(keys: readonly string[], found: (values: readonly unknown[]) => void): Program {
  const result = yield { type: "read", keys: keys.map(utf8) };
  if (result.type !== "values") return "rollback";
  found(result.values.map(valueFrom));
  return "commit";
}

/** Sets a savepoint, does something, and rolls back to the savepoint. What was read still counts. */
export function* undone<T>(work: Generator<Step, T, StatementResult>): Generator<Step, T, StatementResult> {
  const savepoints: Savepoint[] = [];
  yield { type: "savepoint", keep: (savepoint) => void savepoints.push(savepoint) };
  const result = yield* work;
  for (const savepoint of savepoints) yield { type: "roll-back-to", savepoint };
  return result;
}

/** With a savepoint, a transaction can continue after a failed statement. This one rolls back instead. */
export function* orRollBack(program: Program): Program {
  try {
    return yield* program;
  } catch (error) {
    if (!(error instanceof StatementFailed)) throw error;
    return "rollback";
  }
}
