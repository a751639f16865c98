/**
 * Joins changes of saga journals to a SQL transaction. A function checks its call immediately, and defers its writes.
 * Leaves  the meaning of the rows to `SqlSagas`.
 * Source  design/sagas.md#sagas-and-sql.
 *
 * sql-sagas/with-commit. Deferred writes commit with their transaction, and have no effect otherwise. They are part of
 *     its `BlockState`, so ROLLBACK TO and the exception blocks of PL/pgSQL discard them.
 * sql-sagas/retry-discards. A statement that is retried discards the writes that its earlier attempt has deferred.
 * sql-sagas/short-locks. The rows of an existing run are locked only during the commit. A worker writes many runs in
 *     one transaction, so an idle session with such a lock would stop all of them.
 */
import { assert } from "../../base/assert.ts";
import { type ErrorCode, isCoreError } from "../../base/errors.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../../txn/key-name.ts";
import type { CommitRows, SagaCall, SagaClient, SqlSagas } from "../contract/sql-sagas.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { DeferredWrites } from "../state/deferred-writes.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StoredRow, StoredValues } from "../storage/statement-reads.ts";
import { storageError } from "../storage/storage-errors.ts";
import type { SessionContext, SessionExecution } from "./session-context.ts";

/** Deferred writes that are applied before the commit yields to the event loop. */
const PAUSE_WRITES = 200;
const PAUSE_BYTES = 1_000_000;

const states: Readonly<Partial<Record<ErrorCode, string>>> = {
  REQUEST_INVALID: "22023",
  ACCESS_DENIED: "42501",
  UNAUTHENTICATED: "42501",
  CONFLICT: "23505",
  SESSION_EXPIRED: "55000",
  QUOTA_EXCEEDED: "53400",
};

/** Converts an error of `SqlSagas`. */
export function throwAsSqlError(error: unknown): never {
  if (!isCoreError(error)) throw error;
  const state = states[error.code];
  throw state === undefined ? storageError(error) : new SqlError(state, error.message);
}

export async function sagasOf({ services }: SessionContext): Promise<SqlSagas> {
  if (services.sagas === undefined) throw notSupported("the schema althing on a server without sagas");
  return await services.sagas();
}

export function sagaClientOf({ permissions, roles }: SessionContext): SagaClient {
  const isOther = !roles.isClientUser && !roles.authority.isSuperuser;
  return { principal: permissions?.principal, role: isOther ? roles.user : undefined };
}

export function sagaCallOf({ owner, block }: SessionExecution): SagaCall {
  const { transaction } = block;
  const { roles, database } = owner;
  const { user } = roles;
  const serial = roles.catalog.role(user)?.serial;
  return {
    ...sagaClientOf(owner),
    user,
    grantedSagas: () =>
      [...(roles.catalog.role(user)?.serial === serial ? roles.authorityOf(user).inherited : [])]
        .flatMap((name) => roles.catalog.role(name)?.sagaGrants ?? [])
        .flatMap((grant) => (grant.database === database.oid ? grant.saga : [])),
    origin: block.origin,
    read: (keys) => transaction.statement(true).getNewest(keys),
    reserve: (keys) => transaction.statement(true).reserve(keys),
    lock: (keys, onTrust) => transaction.statement(true).useLocalSteps(onTrust).getLocked(keys, "update"),
    deferred: (name) => block.state.sagaWrites?.get(name),
    defer: (write) => {
      assert(block.state.sagaWrites?.get(write.name) === undefined, "sql-sagas/with-commit: each write is made once");
      transaction.hold(write.bytes);
      const sagaWrites = (block.state.sagaWrites ?? new DeferredWrites()).with(write);
      block.state = { ...block.state, sagaWrites };
    },
  };
}

/** sql-sagas/with-commit, sql-sagas/short-locks. Resolves with the function to call after the commit. */
export async function applySagaWrites(session: SessionContext, block: TransactionBlock): Promise<() => void> {
  const rows = new TransactionRows(block.transaction);
  let [count, bytes] = [0, 0];
  for (const write of block.state.sagaWrites?.sorted() ?? []) {
    await write.apply(rows).catch(throwAsSqlError);
    bytes += write.bytes;
    if (++count < PAUSE_WRITES && bytes < PAUSE_BYTES) continue;
    [count, bytes] = [0, 0];
    await rows.flush();
    await session.services.pause?.();
    session.check();
  }
  await rows.flush();
  return () => {
    for (const callback of rows.callbacks) callback();
  };
}

interface BufferedWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly isShared: boolean;
}

class TransactionRows implements CommitRows {
  readonly callbacks: (() => void)[] = [];
  readonly #transaction: SqlTransaction;
  readonly #writes = new Map<string, BufferedWrite>();
  /** The values of the keys that were locked for update or written since the last flush. */
  readonly #known = new Map<string, Uint8Array | undefined>();

  constructor(transaction: SqlTransaction) {
    this.#transaction = transaction;
  }

  async lock(keys: readonly Uint8Array[], strength: "update" | "share", onTrust = false): Promise<StoredValues> {
    const missing = keys.filter((key) => !this.#known.has(keyName(key)));
    const values = await this.#transaction.statement(true).useLocalSteps(onTrust).getLocked(missing, strength);
    const found = strength === "update" && !onTrust ? this.#known : new Map<string, Uint8Array | undefined>();
    for (const [i, key] of missing.entries()) found.set(keyName(key), values[i]);
    return keys.map((key) => this.#known.get(keyName(key)) ?? found.get(keyName(key)));
  }

  async *scan(range: KeyRange, isReversed: boolean, limit: number): AsyncGenerator<readonly StoredRow[]> {
    await this.flush();
    yield* this.#transaction.statement(true).scan(range, { isReversed, limit });
  }

  write(key: Uint8Array, value: Uint8Array | undefined, isShared: boolean): void {
    const name = keyName(key);
    const isLocked = this.#known.has(name) && this.#writes.get(name)?.isShared !== true;
    this.#writes.set(name, { key, value, isShared: isShared && !isLocked });
    this.#known.set(name, value);
  }

  afterCommit(callback: () => void): void {
    this.callbacks.push(callback);
  }

  async flush(): Promise<void> {
    const statement = this.#transaction.statement(true).useLocalSteps(true); // it uses no value
    const writes = [...this.#writes.values()];
    this.#writes.clear();
    this.#known.clear();
    const shared = writes.flatMap(({ key, isShared }) => (isShared ? [key] : []));
    await statement.getLocked(shared, "update");
    for (const { key, value } of writes) {
      if (value === undefined) statement.remove(key);
      else statement.update(key, value);
    }
    await statement.finish();
  }
}
