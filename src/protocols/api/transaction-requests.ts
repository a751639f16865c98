/** Transaction requests of the JSON API. `statement-runner.ts` executes them; `keys-json.ts` has keys and values. */
import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import type { Key } from "../../database/database-key.ts";
import { type RowLockStrength, rowLockStrengths } from "../../txn/tablet-protocol.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import { fields, flag, integer, key, oneOf, type Schema, shortName, value } from "./fields.ts";

/** Locks the keys that a statement reads until the transaction ends. */
export interface Locking {
  readonly lock?: RowLockStrength;
  /** The timeout of the lock; 0: do not wait. */
  readonly waitMs?: number;
}

export type ApiStatement =
  | ({ readonly type: "get"; readonly key: Key } & Locking)
  | ScanStatement
  | { readonly type: "put"; readonly key: Key; readonly value: Uint8Array }
  /** Fails if the key exists. */
  | { readonly type: "insert"; readonly key: Key; readonly value: Uint8Array }
  | { readonly type: "delete"; readonly key: Key }
  /** Fails if the key has a different value, or if its existence does not match `exists`. */
  | { readonly type: "check"; readonly key: Key; readonly value?: Uint8Array; readonly exists?: boolean }
  | { readonly type: "savepoint" | "release" | "roll-back-to"; readonly name: string };

/** All keys that begin with `prefix`, or those from `from` (included) to `to` (not included). */
export interface ScanStatement extends Locking {
  readonly type: "scan";
  readonly prefix?: Key;
  readonly from?: Key;
  readonly to?: Key;
  /** Continues after this key, in the direction of the scan. */
  readonly after?: Key;
  readonly limit?: number;
  readonly reverse?: boolean;
}

export interface BeginRequest {
  readonly isolation?: IsolationLevel;
  /** The idle timeout: the transaction is rolled back when its client sends no request for this long. */
  readonly idleMs?: number;
}

export interface RunRequest {
  readonly isolation?: IsolationLevel;
  /** Covers all attempts: the transaction is retried after a conflict. */
  readonly timeoutMs?: number;
  readonly statements: readonly ApiStatement[];
}

const locking = { lock: v.exactOptional(oneOf(rowLockStrengths)), waitMs: v.exactOptional(integer(0, 600_000)) };
const maybeKey = v.exactOptional(key);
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
      limit: v.exactOptional(integer(1)),
      reverse: v.exactOptional(flag),
      ...locking,
    }),
    fields({ type: v.literal("put"), key, value }),
    fields({ type: v.literal("insert"), key, value }),
    fields({ type: v.literal("delete"), key }),
    fields({ type: v.literal("check"), key, value: v.exactOptional(value), exists: v.exactOptional(flag) }),
    named("savepoint"),
    named("release"),
    named("roll-back-to"),
  ],
  'must be "get", "scan", "put", "insert", "delete", "check", "savepoint", "release" or "roll-back-to"',
);
const STATEMENTS_MAX = 10_000;

/** Precedes the validation of the statements, which takes far longer than parsing them. */
function withinLimit(list: unknown): unknown {
  if (!Array.isArray(list) || list.length <= STATEMENTS_MAX) return list;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot run more than ${STATEMENTS_MAX} statements in one request`);
}

const statements: Schema<readonly ApiStatement[]> = v.pipe(
  v.unknown(),
  v.transform(withinLimit),
  v.array(statement, "must be a list of statements"),
);

const levels = ["serializable", "repeatable-read", "read-committed"] as const satisfies readonly IsolationLevel[];
const isolation = v.exactOptional(oneOf(levels));

export const runRequest: Schema<RunRequest> = fields({
  isolation,
  timeoutMs: v.exactOptional(integer(1, 600_000)),
  statements,
});
export const beginRequest: Schema<BeginRequest> = fields({
  isolation,
  idleMs: v.exactOptional(integer(100, 600_000)),
});
/** A request to an open transaction. */
export const stepRequest: Schema<{ readonly statements: readonly ApiStatement[] }> = fields({ statements });
export const commitRequest: Schema<{ readonly statements?: readonly ApiStatement[] }> = fields({
  statements: v.exactOptional(statements),
});
