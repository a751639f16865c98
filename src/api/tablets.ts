/** Tablets, their placement on nodes, and the transactions that block others. */

import * as v from "valibot";
import { MONITOR, OPERATE } from "../access/access-rule.ts";
import type { TabletLeaderInfo } from "../node/tablets/keyspace-admin.ts";
import { fields, flag, integer, integerText, list, nullable, number, optional, record, text, typed } from "./fields.ts";
import { boundary, keyJson } from "./key-fields.ts";
import { route } from "./route.ts";
import { keyName, session } from "./sessions.ts";

const tablet = record({
  tablet: number,
  from: nullable(keyJson),
  to: nullable(keyJson),
  epoch: number,
  replicas: list(number),
  pinned: flag,
  change: nullable(
    v.union([
      record({ type: v.literal("split"), at: keyJson, child: number }),
      record({ type: v.literal("merge"), right: number }),
      record({ type: v.literal("merged"), left: number }),
    ]),
  ),
  leader: nullable(
    typed<TabletLeaderInfo>({
      ...{ node: number, members: list(record({ id: number, role: text })), sizeBytes: number },
      ...{ requestsPerSecond: number, locks: number, waiting: number, intents: number },
    }),
  ),
});
export type TabletJson = v.InferOutput<typeof tablet>;

const owned = { transaction: text, session: v.optional(session) };
const wait = record({ ...owned, key: keyJson, name: v.optional(keyName) });
export type WaitJson = v.InferOutput<typeof wait>;

const transaction = record({
  ...{ ...owned, began: number, gateway: number, state: text },
  ...{ anchor: nullable(keyJson), keys: list(keyJson), keyName: v.optional(keyName), waitsFor: list(wait) },
});
export type TransactionJson = v.InferOutput<typeof transaction>;

const force = v.optional(flag, false);
const limit = optional(integerText(1));
const WEIGHT = "must be a number from 0.001 to 1000";
const weight = optional(v.pipe(v.number(WEIGHT), v.minValue(0.001, WEIGHT), v.maxValue(1_000, WEIGHT)));

export const tabletRoutes = {
  /** An open end is `null`, as is a `leader` that does not respond. `total` needs a `limit`. */
  list: route("GET tablets", MONITOR, "list the tablets", {
    request: fields({ offset: optional(integerText(0)), limit }),
    response: record({ tablets: list(tablet), total: optional(number) }),
  }),
  /** Splits the tablet at the key `at`, or in the middle. Returns on completion. */
  split: route("POST tablets/{tablet}/split", OPERATE, "split tablet {tablet}", {
    request: fields({ at: optional(boundary) }),
    response: record({ left: number, right: number }),
  }),
  /** Merges the tablet with its right neighbor, which must not have more replicas. */
  merge: route("POST tablets/{tablet}/merge", OPERATE, "merge tablet {tablet}", {
    response: record({ tablet: number }),
  }),
  /** Moves and pins the tablet to the node ids in `to`, leader first. Does not wait. Fewer replicas need `force`. */
  move: route("POST tablets/{tablet}/move", OPERATE, "move tablet {tablet}", {
    effect: "idempotent",
    request: fields({
      to: v.pipe(v.array(integer(1), "must be a list of node ids"), v.minLength(1, "must not be empty")),
      force,
    }),
    response: record({ tablet: number, to: list(number) }),
  }),
  /** Restores automatic placement. */
  unpin: route("POST tablets/{tablet}/unpin", OPERATE, "unpin tablet {tablet}", {
    effect: "idempotent",
    response: record({ tablet: number }),
  }),
  /** `drained` and `tablets` change before the replicas move. */
  nodes: route("GET nodes", MONITOR, "list the nodes", {
    response: record({
      nodes: list(record({ node: number, name: text, zone: text, weight: number, drained: flag, tablets: number })),
    }),
  }),
  /** Fewer copies or zones need `force`. */
  drain: route("POST nodes/{node}/drain", OPERATE, "drain node {node}", {
    effect: "idempotent",
    request: fields({ drained: flag, force }),
    response: record({ node: number, drained: flag }),
  }),
  /** The normal `weight` is 1. */
  place: route("POST nodes/{node}/place", OPERATE, "place node {node}", {
    effect: "idempotent",
    request: fields({ zone: optional(text), weight }),
    response: record({ node: number, zone: optional(text), weight }),
  }),
  /**
   * Waiting and undecided transactions, oldest first. `began` is in microseconds since 1970. Those of SQL have a
   * `session`, and their keys a `name` (`keyName` for the first of `keys`).
   */
  transactions: route("GET transactions", MONITOR, "list the transactions", {
    request: fields({ limit }),
    response: record({ transactions: list(transaction), silentNodes: list(number) }),
  }),
  transaction: route("GET transactions/{transaction}", MONITOR, "look up transaction {transaction}", {
    response: transaction,
  }),
  /** Resolves a transaction whose gateway has failed, as `committed`, `aborted` or `forgotten`. */
  resolve: route("POST transactions/{transaction}/resolve", OPERATE, "resolve transaction {transaction}", {
    effect: "idempotent",
    response: record({ transaction: text, outcome: text }),
  }),
};
