/**
 * Histories of a small store with a given isolation level. Some transactions are aborted by the client, and some
 * responses are lost.
 */
import type { Level } from "../anomalies.ts";
import type { AppendOp, RegisterOp, Transaction } from "../transaction.ts";
import { type ExecutionOptions, executeListAppend, executeRwRegister } from "../txn-executor.ts";
import { createStore } from "../txn-stores.ts";
import { TxnWorkload } from "../txn-workload.ts";

export function runLists(
  level: Level,
  seed: number,
  transactions: number,
  clients = 4,
  keys = 3,
): readonly Transaction<AppendOp>[] {
  const options = optionsOf(level, { seed, transactions, clients });
  return executeListAppend(createStore(level, seed), new TxnWorkload({ seed, keys, maxWritesPerKey: 12 }), options);
}

export function runRegisters(
  level: Level,
  seed: number,
  transactions: number,
  clients = 4,
  keys = 3,
): readonly Transaction<RegisterOp>[] {
  const options = optionsOf(level, { seed, transactions, clients });
  return executeRwRegister(createStore(level, seed), new TxnWorkload({ seed, keys, maxWritesPerKey: 12 }), options);
}

function optionsOf(level: Level, some: ExecutionOptions): ExecutionOptions {
  // If an unknown transaction was in fact aborted, but others had seen its values, it would count as committed.
  return { ...some, abortChance: 0.1, unknownChance: level === "read-uncommitted" ? 0 : 0.05 };
}
