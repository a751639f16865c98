/** SQL sessions and their locks in the responses of the JSON API, and as text. */
import * as v from "valibot";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { ResponseSchema } from "../../client/http/api-client.ts";
import type { SessionJson } from "../../services/cluster-sessions.ts";
import type { KeyName } from "../../sql/contract/activity.ts";
import { clusterHint } from "../invocation.ts";
import type { Output } from "../output.ts";
import { showDuration } from "../show.ts";
import { printable } from "../text-width.ts";

export const keyNameResponse: ResponseSchema<KeyName> = v.object({ object: v.string(), row: v.optional(v.string()) });

export const sessionResponse: ResponseSchema<SessionJson> = v.object({
  pid: v.number(),
  node: v.number(),
  database: v.string(),
  user: v.string(),
  application: v.string(),
  client: v.nullable(v.string()),
  state: v.picklist(["active", "idle", "idle in transaction", "idle in transaction (aborted)"]),
  statement: v.string(),
  stateMs: v.number(),
  transactionMs: v.nullable(v.number()),
  transaction: v.nullable(v.string()),
  waitsFor: v.nullable(keyNameResponse),
  blockedBy: v.array(v.number()),
  blocks: v.number(),
});

export const showKeyName = ({ object, row }: KeyName): string =>
  printable(row === undefined ? object : `row ${row} of ${object}`);

/** Who it is and what it does, in one line without the statement. */
export function showSession({ pid, user, database, client, application, state, stateMs }: SessionJson): string {
  const origin = `${client === null ? "" : ` from ${client}`}${application === "" ? "" : ` (${application})`}`;
  return printable(`session ${pid}: ${user} on ${database}${origin}, ${state} for ${showDuration(stateMs)}`);
}

/** `missing`: what the result lacks, such as "sessions". Returns false if all nodes have responded. */
export function noteSilentNodes(output: Output, nodes: readonly number[], missing: string): boolean {
  for (const node of nodes) {
    const problem = `node ${formatMemberId(node)} did not respond, so ${missing} may be missing`;
    output.note(`${output.noteStyle.bad("!")} ${problem}. Next: ${clusterHint("status")}`);
  }
  return nodes.length > 0;
}
