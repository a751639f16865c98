/**
 * The administration of tablets, nodes and stuck transactions in the JSON API: the methods of `KeyspaceAdmin` as
 * routes.
 * Leaves  the decision whether a change is allowed to the keyspace. Here only the form of a request is checked,
 *         and that an operator does not reduce the replicas of a tablet by accident.
 */

import { keyToJson } from "../../api/keys-json.ts";
import type { tabletRoutes, TransactionJson } from "../../api/tablets.ts";
import { type TabletJson } from "../../api/tablets.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import type { KeyspaceAdmin, TabletInfo, TransactionInfo } from "../../node/tablets/keyspace-admin.ts";
import type { ClusterSessions } from "../../services/cluster-sessions.ts";
import type { Handlers } from "./route.ts";

/** The keyspace counts weights in thousandths. In the API the default weight is 1. */
const DEFAULT_WEIGHT = 1_000;

/** The merged tablet has the replicas of the left one. */
function checkMergeKeepsReplicas(tablets: readonly TabletInfo[], tablet: number): void {
  const at = tablets.findIndex((each) => each.tablet === tablet);
  const [left, right] = [tablets[at], tablets[at + 1]];
  if (left === undefined || right === undefined || left.replicas.length >= right.replicas.length) return;
  const kept = `${left.replicas.length} of their ${right.replicas.length} replicas`;
  const message = `Cannot merge tablet ${tablet}: the rows of tablet ${right.tablet} would keep ${kept}`;
  throw new AlthingError("CONFLICT", `${message}; nothing was changed`, {
    details: { next: "first move one of the two tablets to the nodes of the other" },
  });
}

function checkMoveKeepsReplicas(tablets: readonly TabletInfo[], tablet: number, count: number): void {
  const now = tablets.find((each) => each.tablet === tablet)?.replicas.length ?? 0;
  if (count >= now) return;
  const what = `${count === 1 ? "one replica" : `${count} replicas`} would remain of ${now}`;
  throw new AlthingError("CONFLICT", `Cannot move tablet ${tablet}: ${what}; nothing was changed`, {
    details: { next: `give ${now} nodes, or use --force` },
  });
}

export function tabletHandlers(admin: KeyspaceAdmin, sessions?: ClusterSessions): Handlers<typeof tabletRoutes> {
  return {
    list: async ({ input: { offset = 0, limit } }) => {
      if (limit === undefined) return { tablets: (await admin.tablets()).slice(offset).map(tabletJson) };
      const { tablets, total } = await admin.tabletPage({ offset, limit });
      return { tablets: tablets.map(tabletJson), total };
    },
    split: async ({ names: { tablet }, input }) => ({
      left: tablet,
      right: (await admin.split(tablet, input.at)).right,
    }),
    merge: async ({ names: { tablet } }) => {
      checkMergeKeepsReplicas(await admin.tablets(), tablet);
      await admin.merge(tablet);
      return { tablet };
    },
    move: async ({ names: { tablet }, input: { to, force } }) => {
      if (new Set(to).size < to.length)
        throw new AlthingError("REQUEST_INVALID", `Cannot move tablet ${tablet}: to contains a node twice`);
      if (!force) checkMoveKeepsReplicas(await admin.tablets(), tablet, to.length);
      await admin.move(tablet, to.map(nodeId));
      return { tablet, to };
    },
    unpin: async ({ names: { tablet } }) => {
      await admin.move(tablet, []);
      return { tablet };
    },
    nodes: () => ({ nodes: admin.nodes().map((node) => ({ ...node, weight: node.weight / DEFAULT_WEIGHT })) }),
    drain: async ({ names: { node }, input: { drained, force } }) => {
      await admin.drain(node, drained, { force });
      return { node, drained };
    },
    place: async ({ names: { node }, input }) => {
      const { zone, weight } = input;
      if (zone === undefined && weight === undefined)
        throw new AlthingError("REQUEST_INVALID", `Cannot place node ${node}: neither zone nor weight is given`);
      await admin.place(node, weight === undefined ? input : { ...input, weight: Math.round(weight * DEFAULT_WEIGHT) });
      return { node, ...input };
    },
    transactions: async ({ input, signal }) => {
      const { transactions, silentNodes } = await admin.surveyTransactions(input);
      return { transactions: await transactionsJson(transactions, sessions, signal), silentNodes };
    },
    transaction: async ({ names: { transaction: id }, signal }) => {
      const found = await admin.transaction(id);
      const [json] = await transactionsJson(found === undefined ? [] : [found], sessions, signal);
      if (json !== undefined) return json;
      throw new AlthingError("NOT_FOUND", `Cannot find transaction ${id}: it has ended, or never existed`);
    },
    resolve: async ({ names: { transaction } }) => ({ transaction, outcome: await admin.resolve(transaction) }),
  };
}

function tabletJson({ tablet, range, epoch, replicas, pinned, change, leading }: TabletInfo): TabletJson {
  return {
    tablet,
    from: range.from.length === 0 ? null : keyToJson(range.from),
    to: range.to === undefined ? null : keyToJson(range.to),
    epoch,
    replicas,
    pinned,
    change:
      change?.type === "split" ? { type: "split", at: keyToJson(change.at), child: change.child } : (change ?? null),
    leader: leading ?? null,
  };
}

// Waiting and undecided transactions as JSON, with the sessions, tables and rows of those that belong to SQL.

/** Each node searches its catalogs for each key, so further keys stay unnamed. */
const NAMED_KEYS_MAX = 200;

/** `sessions` undefined: the node has no SQL. */
async function transactionsJson(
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
