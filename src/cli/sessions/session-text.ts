/** SQL sessions and their locks as text. */
import type { SessionJson } from "../../api/sessions.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { KeyName } from "../../sql/contract/activity.ts";
import { clusterHint } from "../invocation.ts";
import type { Output } from "../output.ts";
import { showDuration } from "../show.ts";
import { printable } from "../text-width.ts";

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
    output.problem(`${problem}. Next: ${clusterHint("status")}`);
  }
  return nodes.length > 0;
}
