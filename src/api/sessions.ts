/** The SQL sessions and top statements of all nodes. */

import * as v from "valibot";
import { MONITOR, OPERATE } from "../access/access-rule.ts";
import type { KeyName } from "../sql/contract/activity.ts";
import { fields, integerText, list, nullable, number, oneOf, optional, record, type Schema, text } from "./fields.ts";
import { route } from "./route.ts";

export const keyName: Schema<KeyName> = record({ object: text, row: v.optional(text) });

export const session = record({
  ...{ pid: number, node: number, database: text, user: text, application: text },
  /** `address:port`. Null: the client is in the node's process. */
  client: nullable(text),
  state: oneOf(["active", "idle", "idle in transaction", "idle in transaction (aborted)"]),
  /** The running statement, or the last one. */
  statement: text,
  ...{ stateMs: number, transactionMs: nullable(number), transaction: nullable(text) },
  /** The lock that it waits for, and the pids of the sessions that hold it. */
  waitsFor: nullable(keyName),
  blockedBy: list(number),
  /** The number of sessions that wait for it. */
  blocks: number,
});
export type SessionJson = v.InferOutput<typeof session>;

const statement = record({
  ...{ queryId: text, database: text, user: text, statement: text },
  ...{ calls: number, rows: number, totalMs: number, maxMs: number },
});
export type StatementJson = v.InferOutput<typeof statement>;

const request = fields({ limit: optional(integerText(1)) });
const silentNodes = list(number);

export const sessionRoutes = {
  /** The SQL sessions of all nodes, 1,000 by default. */
  list: route("GET sessions", MONITOR, "list the sessions", {
    request,
    response: record({ sessions: list(session), total: number, silentNodes }),
  }),
  /** Cancels the statement. Returns the session as it was before. */
  cancel: route("POST sessions/{pid}/cancel", OPERATE, "cancel session {pid}", { response: session }),
  terminate: route("POST sessions/{pid}/terminate", OPERATE, "terminate session {pid}", { response: session }),
  /** Those with the highest total time, 50 by default. */
  statements: route("GET statements", MONITOR, "list the statements", {
    request,
    response: record({ statements: list(statement), silentNodes }),
  }),
};
