/** Transactions on the keyspace. `protocols/api/statement-runner.ts` executes their statements. */

import * as v from "valibot";
import { AlthingError } from "../base/errors.ts";
import { rowLockStrengths } from "../txn/tablet-protocol.ts";
import type { IsolationLevel } from "../txn/transaction-service.ts";
import {
  fields,
  flag,
  integer,
  list,
  nullable,
  number,
  oneOf,
  optional,
  record,
  shortName,
  text,
  unchecked,
} from "./fields.ts";
import { key, keyJson, value, valueJson } from "./key-fields.ts";
import type { Sent } from "./request-line.ts";
import { route } from "./route.ts";

const locking = { lock: optional(oneOf(rowLockStrengths)), waitMs: optional(integer(0, 600_000)) };
const maybeKey = optional(key);
const named = <Type extends string>(type: Type) => fields({ type: v.literal(type), name: shortName });

const statement = v.variant(
  "type",
  [
    fields({ type: v.literal("get"), key, ...locking }),
    fields({
      type: v.literal("scan"),
      prefix: maybeKey,
      from: maybeKey,
      to: maybeKey,
      after: maybeKey,
      limit: optional(integer(1)),
      reverse: optional(flag),
      ...locking,
    }),
    fields({ type: v.literal("put"), key, value }),
    fields({ type: v.literal("insert"), key, value }),
    fields({ type: v.literal("delete"), key }),
    fields({ type: v.literal("check"), key, value: optional(value), exists: optional(flag) }),
    named("savepoint"),
    named("release"),
    named("roll-back-to"),
  ],
  'must be "get", "scan", "put", "insert", "delete", "check", "savepoint", "release" or "roll-back-to"',
);
export type ApiStatement = v.InferOutput<typeof statement>;
export type ScanStatement = Extract<ApiStatement, { readonly type: "scan" }>;
export type StatementInput = Sent<v.InferInput<typeof statement>>;
export type Locking = Pick<ScanStatement, "lock" | "waitMs">;

const STATEMENTS_MAX = 10_000;

/** Precedes the validation of the statements, which takes far longer than parsing them. */
function withinLimit<T>(given: T): T {
  if (!Array.isArray(given) || given.length <= STATEMENTS_MAX) return given;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot run more than ${STATEMENTS_MAX} statements in one request`);
}

const statementList = list(statement, "must be a list of statements");
const statements = v.pipe(unchecked<v.InferInput<typeof statementList>>(), v.transform(withinLimit), statementList);

const levels = ["serializable", "repeatable-read", "read-committed"] as const satisfies readonly IsolationLevel[];
const isolation = optional(oneOf(levels));

const row = record({ key: keyJson, value: valueJson });
export type RowJson = v.InferOutput<typeof row>;

/** Only a get and a scan have fields. */
const result = record({ value: optional(nullable(valueJson)), rows: optional(list(row)), more: optional(flag) });
export type ResultJson = v.InferOutput<typeof result>;

const withResults = { carriesData: true, response: record({ results: list(result) }) };

export const transactionRoutes = {
  /**
   * Executes up to 10,000 statements atomically and in order, and retries after conflicts. `timeoutMs` (default 30000)
   * includes the retries.
   */
  run: route("POST transactions/run", "handler", "run the transaction", {
    ...withResults,
    request: fields({ isolation, timeoutMs: optional(integer(1, 600_000)), statements }),
  }),
  /** Begins an interactive transaction. It is rolled back after `idleMs` (default 10000) without a request. */
  begin: route("POST transactions/begin", "handler", "begin", {
    ...{ effect: "read", carriesData: true },
    request: fields({ isolation, idleMs: optional(integer(100, 600_000)) }),
    response: record({ handle: text, idleMs: number }),
  }),
  step: route("POST transactions/{handle}/run", "handler", "run the statements", {
    ...withResults,
    request: fields({ statements }),
  }),
  /** Returns once the writes are durable. */
  commit: route("POST transactions/{handle}/commit", "handler", "commit", {
    ...withResults,
    effect: "idempotent",
    request: fields({ statements: optional(statements) }),
  }),
  rollBack: route("POST transactions/{handle}/rollback", "handler", "roll back", { carriesData: true }),
  limits: route("GET limits", "authenticated", "read the limits", {
    request: v.object({}),
    response: record({ keyBytesMax: number, valueBytesMax: number, transactionBytesMax: number, jobSlots: number }),
  }),
};
