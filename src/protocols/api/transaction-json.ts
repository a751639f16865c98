/** Waiting and undecided transactions as JSON, with the sessions, tables and rows of those that belong to SQL. */

import { keyToJson } from "../../api/keys-json.ts";
import type { TransactionJson } from "../../api/tablets.ts";
import type { TransactionInfo } from "../../node/tablets/keyspace-admin.ts";
import type { ClusterSessions } from "../../services/cluster-sessions.ts";

/** Each node searches its catalogs for each key, so further keys stay unnamed. */
const NAMED_KEYS_MAX = 200;

/** `sessions` undefined: the node has no SQL. */
export async function transactionsJson(
  transactions: readonly TransactionInfo[],
  sessions: ClusterSessions | undefined,
  signal: AbortSignal,
): Promise<readonly TransactionJson[]> {
  if (transactions.length === 0) return [];
  const waits = transactions.flatMap(({ waitsFor }) => waitsFor);
  const ids = new Set([...transactions, ...waits].map(({ transaction }) => transaction));
  const named = [...waits.map(({ key }) => key), ...transactions.flatMap(({ keys }) => keys.slice(0, 1))];
  const [owners, nameOf] = await Promise.all([
    sessions?.ofTransactions(ids, signal),
    sessions?.keyNames(named.slice(0, NAMED_KEYS_MAX), signal),
  ]);
  return transactions.map(({ anchor, keys, waitsFor, ...view }) => ({
    ...view,
    session: owners?.get(view.transaction),
    anchor: anchor === undefined ? null : keyToJson(anchor),
    keys: keys.map(keyToJson),
    keyName: keys[0] && nameOf?.(keys[0]),
    waitsFor: waitsFor.map(({ transaction, key }) => ({
      transaction,
      session: owners?.get(transaction),
      key: keyToJson(key),
      name: nameOf?.(key),
    })),
  }));
}
