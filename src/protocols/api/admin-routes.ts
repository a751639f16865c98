/**
 * The administration of tablets, nodes and stuck transactions in the JSON API: the methods of `KeyspaceAdmin` as
 * routes.
 * Leaves  the decision whether a change is allowed to the keyspace. Here only the form of a request is checked,
 *         and that an operator does not reduce the replicas of a tablet by accident.
 */

import * as v from "valibot";
import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import type { TabletChange } from "../../keyspace/tablet-descriptor.ts";
import type { KeyspaceAdmin, NodeInfo, TabletInfo } from "../../node/tablets/keyspace-admin.ts";
import type { ClusterSessions } from "../../services/cluster-sessions.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { parseTransactionId } from "../../txn/transaction-id.ts";
import { boundary, fields, flag, integer, integerText, none, parseRequest, text } from "./fields.ts";
import { keyToJson } from "./keys-json.ts";
import { type ApiCall, type ApiRoute, idOf, type JsonObject } from "./route.ts";
import { transactionsJson } from "./transaction-json.ts";

const splitFields = fields({ at: v.exactOptional(boundary) });
const moveFields = fields({
  to: v.pipe(v.array(integer(1), "must be a list of node ids"), v.minLength(1, "must not be empty")),
  force: v.optional(flag, false),
});
const drainFields = fields({ drained: flag, force: v.optional(flag, false) });
const WEIGHT = "must be a number from 0.001 to 1000";
const placementFields = fields({
  zone: v.exactOptional(text),
  weight: v.exactOptional(v.pipe(v.number(WEIGHT), v.minValue(0.001, WEIGHT), v.maxValue(1_000, WEIGHT))),
});
/** The keyspace counts weights in thousandths. In the API the default weight is 1. */
const DEFAULT_WEIGHT = 1_000;
const pageFields = fields({ offset: v.exactOptional(integerText(0)), limit: v.exactOptional(integerText(1)) });
const listFields = fields({ limit: v.exactOptional(integerText(1)) });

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

export function adminRoutes(admin: KeyspaceAdmin, sessions?: ClusterSessions): readonly ApiRoute[] {
  return [
    {
      method: "GET",
      path: "tablets",
      rule: MONITOR,
      handle: async ({ input }) => {
        const { offset = 0, limit } = parseRequest(pageFields, input, "list the tablets");
        if (limit === undefined) return { tablets: (await admin.tablets()).slice(offset).map(tabletJson) };
        const { tablets, total } = await admin.tabletPage({ offset, limit });
        return { tablets: tablets.map(tabletJson), total };
      },
    },
    {
      method: "POST",
      path: "tablets/{}/split",
      rule: OPERATE,
      handle: async (call) => {
        const tablet = groupId(idOf(call, "tablet"));
        const { at } = parseRequest(splitFields, call.input, `split tablet ${tablet}`);
        return { left: tablet, right: (await admin.split(tablet, at)).right };
      },
    },
    {
      method: "POST",
      path: "tablets/{}/merge",
      rule: OPERATE,
      handle: async (call) => {
        const tablet = groupId(idOf(call, "tablet"));
        parseRequest(none, call.input, `merge tablet ${tablet}`);
        checkMergeKeepsReplicas(await admin.tablets(), tablet);
        await admin.merge(tablet);
        return { tablet };
      },
    },
    {
      method: "POST",
      path: "tablets/{}/move",
      rule: OPERATE,
      handle: async (call) => {
        const tablet = groupId(idOf(call, "tablet"));
        const { to, force } = parseRequest(moveFields, call.input, `move tablet ${tablet}`);
        if (new Set(to).size < to.length) {
          throw new AlthingError("REQUEST_INVALID", `Cannot move tablet ${tablet}: to contains a node twice`);
        }
        if (!force) checkMoveKeepsReplicas(await admin.tablets(), tablet, to.length);
        await admin.move(tablet, to.map(nodeId));
        return { tablet, to };
      },
    },
    {
      method: "POST",
      path: "tablets/{}/unpin",
      rule: OPERATE,
      handle: async (call) => {
        const tablet = groupId(idOf(call, "tablet"));
        parseRequest(none, call.input, `unpin tablet ${tablet}`);
        await admin.move(tablet, []);
        return { tablet };
      },
    },
    {
      method: "GET",
      path: "nodes",
      rule: MONITOR,
      handle: ({ input }) => {
        parseRequest(none, input, "list the nodes");
        return Promise.resolve({ nodes: admin.nodes().map(nodeJson) });
      },
    },
    {
      method: "POST",
      path: "nodes/{}/drain",
      rule: OPERATE,
      handle: async (call) => {
        const node = nodeId(idOf(call, "node"));
        const { drained, force } = parseRequest(drainFields, call.input, `drain node ${node}`);
        await admin.drain(node, drained, { force });
        return { node, drained };
      },
    },
    {
      method: "POST",
      path: "nodes/{}/place",
      rule: OPERATE,
      handle: async (call) => {
        const node = nodeId(idOf(call, "node"));
        const { zone, weight } = parseRequest(placementFields, call.input, `place node ${node}`);
        if (zone === undefined && weight === undefined) {
          throw new AlthingError("REQUEST_INVALID", `Cannot place node ${node}: neither zone nor weight is given`);
        }
        const placement = zone === undefined ? {} : { zone };
        await admin.place(
          node,
          weight === undefined ? placement : { ...placement, weight: Math.round(weight * DEFAULT_WEIGHT) },
        );
        return { node, ...placement, ...(weight === undefined ? {} : { weight }) };
      },
    },
    {
      method: "GET",
      path: "transactions",
      rule: MONITOR,
      handle: async ({ input, signal }) => {
        const options = parseRequest(listFields, input, "list the transactions");
        const { transactions, silentNodes } = await admin.surveyTransactions(options);
        return { transactions: await transactionsJson(transactions, sessions, signal), silentNodes };
      },
    },
    {
      method: "GET",
      path: "transactions/{}",
      rule: MONITOR,
      handle: async (call) => {
        const id = transactionOf(call);
        parseRequest(none, call.input, `look up transaction ${id}`);
        const found = await admin.transaction(id);
        const [json] = await transactionsJson(found === undefined ? [] : [found], sessions, call.signal);
        if (json !== undefined) return json;
        throw new AlthingError("NOT_FOUND", `Cannot find transaction ${id}: it has ended, or never existed`);
      },
    },
    {
      method: "POST",
      path: "transactions/{}/resolve",
      rule: OPERATE,
      handle: async (call) => {
        const id = transactionOf(call);
        parseRequest(none, call.input, `resolve transaction ${id}`);
        return { transaction: id, outcome: await admin.resolve(id) };
      },
    },
  ];
}

function transactionOf({ names }: ApiCall): TransactionId {
  const name = names[0] ?? "";
  const id = parseTransactionId(name);
  if (id !== undefined) return id;
  const reason = "its id has 32 hexadecimal digits, as the list shows it";
  throw new AlthingError("REQUEST_INVALID", `Cannot find the transaction ${name.slice(0, 64)}: ${reason}`);
}

function tabletJson({ tablet, range, epoch, replicas, pinned, change, leading }: TabletInfo): JsonObject {
  return {
    tablet,
    from: range.from.length === 0 ? null : keyToJson(range.from),
    to: range.to === undefined ? null : keyToJson(range.to),
    epoch,
    replicas,
    pinned,
    change: change === undefined ? null : changeJson(change),
    leader: leading ?? null,
  };
}

function changeJson(change: TabletChange): JsonObject {
  if (change.type !== "split") return { ...change };
  const { type, at, child } = change;
  return { type, at: keyToJson(at), child };
}

function nodeJson({ drained, weight, ...view }: NodeInfo): JsonObject {
  return { ...view, weight: weight / DEFAULT_WEIGHT, drained };
}
