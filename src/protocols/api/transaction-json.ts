/** Waiting and undecided transactions as JSON, with the sessions, tables and rows of those that belong to SQL. */
import type { TransactionInfo } from "../../node/tablets/keyspace-admin.ts";
import type { ClusterSessions, SessionJson } from "../../services/cluster-sessions.ts";
import type { KeyName } from "../../sql/contract/activity.ts";
import { type KeyJson, keyToJson } from "./keys-json.ts";

export interface WaitJson {
  /** The holder. */
  readonly transaction: string;
  readonly session?: SessionJson | undefined;
  readonly key: KeyJson;
  readonly name?: KeyName | undefined;
}

export interface TransactionJson {
  readonly transaction: string;
  /** Microseconds since 1970, by the cluster's timestamps. */
  readonly began: number;
  readonly gateway: number;
  readonly state: string;
  readonly session?: SessionJson | undefined;
  readonly anchor: KeyJson | null;
  readonly keys: readonly KeyJson[];
  /** The name of the first of `keys`. */
  readonly keyName?: KeyName | undefined;
  readonly waitsFor: readonly WaitJson[];
}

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
