/** `db` over the calls of transactions, for an application that does not hold the node's `TransactionService`. */
import { type Database, openDatabase } from "../database/database.ts";
import { type CallLink, RemoteTransactions } from "../database/remote/remote-transactions.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { savepointScope } from "../host/savepoint-scope.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import type { StartGate } from "./start-gate.ts";

export interface DataOptions {
  /** The node may still be waiting for a majority. */
  readonly gate?: StartGate | undefined;
  /** Absent: `main`. */
  readonly branch?: string | undefined;
}

export function databaseOver(
  link: CallLink,
  limits: TransactionService["limits"],
  { gate, branch }: DataOptions,
): Database {
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  // The node does not wait for heartbeats: this process cannot exit without ending the node's thread or its connection.
  return openDatabase(new RemoteTransactions({ link, limits, ...ports, heartbeatMs: Number.MAX_SAFE_INTEGER }), {
    ...ports,
    savepointScope,
    branch,
    ...(gate === undefined ? {} : { whenStarted: gate.opened }),
  });
}
