/**
 * Combines concurrent updates of one key from this process. They share one transaction, so a counter with 64 callers
 * costs one commit instead of 64 sequential ones.
 * Source  flat combining: Hendler, Incze, Shavit & Tzafrir 2010. Why locks are not released early instead:
 *         design/transactions.md#row-locks.
 *
 * key-update/call-order. The updates of a key are applied in call order, each to the result of the previous one.
 * key-update/result-after-commit. A caller gets its result only after the commit, even if its update threw. It may have
 *     thrown because of a value that is never committed.
 *
 * Example for key-update/result-after-commit: one ticket is left. A takes it, and B, in the same transaction, sees 0
 * and throws "sold out". Then the leader crashes before the commit. The ticket is still there, so B must not have
 * received "sold out".
 */

import { keyName } from "../txn/key-name.ts";
import type { TransactionStep } from "../txn/transaction-service.ts";
import { type TransactionCalls, valuesIn } from "./transaction-calls.ts";
import type { TransactionRunner } from "./transaction-runner.ts";

/** undefined: the key does not exist, or is deleted. */
type Stored = Uint8Array | undefined;

interface Update {
  readonly change: (before: Stored) => Stored;
  readonly resolve: (after: Stored) => void;
  readonly reject: (error: unknown) => void;
}

/** The updates of a transaction run in one event-loop iteration. */
const SHARED_MAX = 256;
/** The lock excludes other writers, and its grant returns the value. */
const LOCKING = { isolation: "read-committed" } as const;

export class KeyUpdates {
  readonly #runner: TransactionRunner;
  /** Queued updates, by the name of each key that has a transaction in progress. */
  readonly #waiting = new Map<string, Update[]>();

  constructor(runner: TransactionRunner) {
    this.#runner = runner;
  }

  /** Resolves with the result of `change` when it is durable. Fails with its error, or as a transaction does. */
  update(key: Uint8Array, change: Update["change"]): Promise<Stored> {
    return new Promise((resolve, reject) => {
      const update = { change, resolve, reject };
      const waiting = this.#waiting.get(keyName(key));
      if (waiting === undefined) void this.#commitAll(key, [update]);
      else waiting.push(update);
    });
  }

  async #commitAll(key: Uint8Array, waiting: Update[]): Promise<void> {
    this.#waiting.set(keyName(key), waiting);
    while (waiting.length > 0) await this.#commitSome(key, waiting);
    this.#waiting.delete(keyName(key));
  }

  /** Updates that arrive while the transaction waits for its lock join it. */
  async #commitSome(key: Uint8Array, waiting: Update[]): Promise<void> {
    let shared: readonly Update[] | undefined;
    try {
      const settlers = await this.#runner.run(async (calls) => {
        const before = await lockedValue(calls, key);
        shared ??= waiting.splice(0, SHARED_MAX);
        return applyAll(calls, key, before, shared);
      }, LOCKING);
      for (const settle of settlers) settle(); // key-update/result-after-commit
    } catch (error) {
      for (const { reject } of shared ?? waiting.splice(0)) reject(error);
    }
  }
}

function lockedValue(calls: TransactionCalls, key: Uint8Array): Promise<Stored> {
  const step = (): TransactionStep => ({ type: "read", keys: [key], lock: "update" });
  return calls.call("update", step, (result) => valuesIn(result)[0]);
}

/** key-update/call-order: returns the functions that settle the callers' promises. */
function applyAll(
  calls: TransactionCalls,
  key: Uint8Array,
  before: Stored,
  updates: readonly Update[],
): readonly (() => void)[] {
  let value = before;
  const settlers = updates.map(({ change, resolve, reject }) => {
    try {
      const after = change(value);
      value = after;
      return () => resolve(after);
    } catch (error) {
      return () => reject(error);
    }
  });
  if (value !== before) calls.write("update", key, value);
  return settlers;
}
