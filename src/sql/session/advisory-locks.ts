/**
 * Advisory locks: `pg_advisory_lock(7)` and its like, over all nodes. They are locks of keys that nobody writes, held by transactions of their own, so a
 * node that dies loses them after some seconds without heartbeats.
 * Source  PostgreSQL's documentation, section 13.3.5 and table 9.97.
 *
 * A session may take one lock several times and has to give it back as often. It never waits for itself: both modes of a key are held by one transaction.
 * Locks for a transaction are taken in that transaction's name and go with it. If its session has the key already, the session takes it once more and
 * gives it back with the transaction, because the transaction would wait for its own session.
 *
 * The other way round, the session cannot lock a key that its own transaction has. So each lock has a second key, its gate. Sessions lock both. Transactions
 * lock the first key and then only wait until the gate is free. A session whose transaction has the first key locks the gate alone:
 *
 *     A: BEGIN; pg_advisory_xact_lock(7) locks the key       B: pg_advisory_xact_lock(7) waits for the key
 *     A: pg_advisory_lock(7) locks the gate; COMMIT          B has the key, and waits at the gate until A unlocks
 */
import { hexOf, utf8 } from "../../base/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { Oid } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { CATALOG_STORAGE, storagePrefix } from "../storage/row-keys.ts";
import type { SessionWaits } from "../storage/session-waits.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { TransactionBlock } from "./transaction-block.ts";

/** One number, or two as in `pg_advisory_lock(1, 2)`: they never meet. */
export type AdvisoryKey = string;

interface Held {
  /** Exclusive and shared locks of one key have the same. */
  readonly transaction: SqlTransaction;
  count: number;
  /** So many of them end with the session's open transaction, and not before. */
  pinned: number;
}

export interface HeldAdvisoryLocks {
  readonly held: Map<string, Held>;
}

export const advisoryKey = (database: Oid, key: AdvisoryKey): Uint8Array => {
  const prefix = storagePrefix(CATALOG_STORAGE);
  const name = utf8(`${database} ${key}`);
  const bytes = new Uint8Array(prefix.length + 5 + name.length);
  bytes.set(prefix);
  bytes.fill(0xff, prefix.length, prefix.length + 4);
  bytes[prefix.length + 4] = 0xff; // behind all storages that were dropped
  bytes.set(name, prefix.length + 5);
  return bytes;
};

interface LockingSession {
  readonly parts: { readonly clock: Clock; readonly random: Random };
  readonly database: { readonly oid: Oid };
  readonly block: TransactionBlock | undefined;
  readonly advisoryLocks: HeldAdvisoryLocks;
}

/** The transactions of a session that may have locks, for deadlocks that go through its advisory locks. */
export function sessionWaits(session: LockingSession): SessionWaits {
  return {
    clock: session.parts.clock,
    holders: () => {
      const { held } = session.advisoryLocks;
      const own = [session.block?.transaction.holder];
      for (const { transaction } of held.values()) own.push(transaction.holder);
      return (held.size < 2 ? own : [...new Set(own)]).filter((holder) => holder !== undefined);
    },
    newKey: () => advisoryKey(session.database.oid, `waits ${hexOf(session.parts.random.bytes(12))}`),
  };
}

const gateOf = (key: AdvisoryKey): AdvisoryKey => `${key} gate`;

export interface AdvisoryMode {
  readonly isShared: boolean;
  readonly waits: boolean;
  readonly lockTimeoutMs: () => number;
  readonly others: SessionWaits;
  /** Of the session, which is open while a statement runs. */
  readonly block: TransactionBlock;
  /** Told about each other transaction that the statement waits for. */
  readonly running: (transaction: SqlTransaction) => void;
}

export class AdvisoryLocks {
  readonly #service: TransactionService;

  constructor(service: TransactionService, _clock: Clock) {
    this.#service = service;
  }

  /** For the session. False: somebody else has it, and `waits` was false. */
  async take(locks: HeldAdvisoryLocks, database: Oid, key: AdvisoryKey, mode: AdvisoryMode): Promise<boolean> {
    const name = nameOf(key, mode.isShared);
    const before = locks.held.get(name);
    if (before !== undefined) {
      before.count++;
      return true;
    }
    const other = locks.held.get(`${mode.isShared ? "x" : "s"}${key}`);
    if (other !== undefined && mode.isShared) {
      locks.held.set(name, { transaction: other.transaction, count: 1, pinned: 0 }); // the exclusive lock is one already
      return true;
    }
    const transaction = other?.transaction ?? this.#newTransaction(mode);
    mode.running(transaction);
    // A cancel must not cost the shared lock that the session has.
    const savepoint = other === undefined ? undefined : await transaction.savepoint();
    let isTaken = false;
    try {
      const first = hasKey(mode.block, key) ? mode.block.transaction : transaction;
      isTaken =
        (await lockKey(first, database, key, mode)) && (await lockKey(transaction, database, gateOf(key), mode));
    } finally {
      if (!isTaken && savepoint === undefined) transaction.rollBack();
      else if (!isTaken && savepoint !== undefined) await transaction.rollBackTo(savepoint);
    }
    if (isTaken) locks.held.set(name, { transaction, count: 1, pinned: 0 });
    return isTaken;
  }

  /** As `take`, until the session's transaction ends. */
  async takeForTransaction(
    locks: HeldAdvisoryLocks,
    database: Oid,
    key: AdvisoryKey,
    mode: AdvisoryMode,
  ): Promise<boolean> {
    if (!locks.held.has(nameOf(key, true)) && !locks.held.has(nameOf(key, false)))
      return await this.#takeInBlock(database, key, mode);
    const isTaken = await this.take(locks, database, key, mode);
    const held = locks.held.get(nameOf(key, mode.isShared));
    if (isTaken && held !== undefined) held.pinned++;
    return isTaken;
  }

  async #takeInBlock(database: Oid, key: AdvisoryKey, mode: AdvisoryMode): Promise<boolean> {
    const { block } = mode;
    const passing = this.#newTransaction(mode);
    mode.running(passing);
    const takeKey = (): Promise<boolean> => lockKey(block.transaction, database, key, mode);
    const passGate = (): Promise<boolean> => lockKey(passing, database, gateOf(key), mode);
    try {
      // The block cannot give the key back. So who does not wait looks at the gate first.
      const isTaken = mode.waits ? (await takeKey()) && (await passGate()) : (await passGate()) && (await takeKey());
      if (isTaken) block.state = { ...block.state, advisoryKeys: { key, before: block.state.advisoryKeys } };
      return isTaken;
    } finally {
      passing.rollBack();
    }
  }

  #newTransaction({ lockTimeoutMs, others }: AdvisoryMode): SqlTransaction {
    return new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs, waits: others });
  }

  /** The session's transaction has ended. */
  transactionEnded(locks: HeldAdvisoryLocks): void {
    for (const [name, held] of [...locks.held]) {
      for (; held.pinned > 0; held.pinned--) this.#give(locks, name, held);
    }
  }

  /** False: the session does not hold it. */
  give(locks: HeldAdvisoryLocks, key: AdvisoryKey, isShared: boolean): boolean {
    const name = nameOf(key, isShared);
    const held = locks.held.get(name);
    if (held === undefined || held.count === held.pinned) return false;
    this.#give(locks, name, held);
    return true;
  }

  #give(locks: HeldAdvisoryLocks, name: string, held: Held): void {
    if (--held.count > 0) return;
    locks.held.delete(name);
    const { transaction } = held;
    if (![...locks.held.values()].some((other) => other.transaction === transaction)) transaction.rollBack();
  }

  /** Those of an open transaction too: its session ends, or discards everything. */
  giveAll(locks: HeldAdvisoryLocks): void {
    for (const { transaction } of locks.held.values()) transaction.rollBack();
    locks.held.clear();
  }
}

const nameOf = (key: AdvisoryKey, isShared: boolean): string => `${isShared ? "s" : "x"}${key}`;

function hasKey({ state }: TransactionBlock, key: AdvisoryKey): boolean {
  for (let taken = state.advisoryKeys; taken !== undefined; taken = taken.before) if (taken.key === key) return true;
  return false;
}

/** In the name of a transaction, with which it ends. */
async function lockKey(
  transaction: SqlTransaction,
  database: Oid,
  key: AdvisoryKey,
  { isShared, waits }: { readonly isShared: boolean; readonly waits: boolean },
): Promise<boolean> {
  const statement = transaction.statement();
  const bytes = advisoryKey(database, key);
  const strength = isShared ? "share" : "update";
  if (waits) {
    await statement.getLocked([bytes], strength);
    return true;
  }
  await statement.get([bytes]);
  try {
    const [state] = await statement.lock([bytes], strength, "skip");
    return state !== "busy";
  } catch (error) {
    if (error instanceof SqlError && error.sqlState === "55P03") return false;
    throw error;
  }
}
