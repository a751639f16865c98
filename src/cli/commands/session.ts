/** `althing session list | cancel | terminate | top`: the SQL sessions and statements of all nodes. */
import { type SessionJson, sessionRoutes } from "../../api/sessions.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { clusterHint } from "../invocation.ts";
import { noteSilentNodes, showKeyName, showSession } from "../sessions/session-text.ts";
import { plural, showDuration } from "../show.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";

type ListOptions = ClientOptions & { readonly limit: number };

const sessionColumns = [
  "PID",
  "NODE",
  shrink("USER"),
  shrink("DATABASE"),
  shrink("CLIENT"),
  "STATE",
  right("FOR"),
  "BLOCKED BY",
  shrink("STATEMENT"),
];

export async function list(context: CommandContext, options: ListOptions): Promise<ExitName> {
  const { output } = context;
  const result = await apiClient(context, options).call(sessionRoutes.list, { limit: options.limit });
  const { sessions, total } = result;
  output.record(result);
  if (total === 0) output.note("There are no SQL sessions");
  else output.table(sessionColumns, sessions.map(rowOf));
  if (total > sessions.length) output.note(`${sessions.length} of ${total} sessions; --limit shows more`);
  for (const { pid, blocks } of sessions.filter((one) => one.blocks > 0 && one.waitsFor === null)) {
    const locks = sessions.flatMap(({ blockedBy, waitsFor }) => (blockedBy.includes(pid) && waitsFor) || []);
    const held = locks[0] === undefined ? "" : ` at ${showKeyName(locks[0])}`;
    output.note(`Session ${pid} blocks ${plural(blocks, "session")}${held}. To end it: ${terminateHint(pid)}`);
  }
  return noteSilentNodes(output, result.silentNodes, "sessions") ? "unhealthy" : "success";
}

const terminateHint = (pid: number): string => clusterHint(`session terminate ${pid}`);

function rowOf(session: SessionJson): readonly string[] {
  const { pid, node, user, database, client, state, stateMs, waitsFor, blockedBy, statement } = session;
  const blockers = blockedBy.length === 0 ? "-" : blockedBy.join(",");
  return [
    ...[String(pid), formatMemberId(node), printable(user), printable(database), client ?? "-"],
    ...[waitsFor === null ? state : "waiting", showDuration(stateMs), blockers, printable(statement)],
  ];
}

export async function cancel(context: CommandContext, pid: number, options: ClientOptions): Promise<void> {
  const session = await signal(context, pid, "cancel", options);
  if (session.state === "active") return context.output.line(`Cancelled the statement of ${showSession(session)}`);
  context.output.line(`There is no statement to cancel in ${showSession(session)}`);
  if (session.transaction !== null) context.output.note(`It keeps its locks. To release them: ${terminateHint(pid)}`);
}

export async function terminate(context: CommandContext, pid: number, options: ClientOptions): Promise<void> {
  context.output.line(`Terminated ${showSession(await signal(context, pid, "terminate", options))}`);
}

async function signal(
  context: CommandContext,
  pid: number,
  action: "cancel" | "terminate",
  options: ClientOptions,
): Promise<SessionJson> {
  const session = await apiClient(context, options).call(sessionRoutes[action], { pid });
  context.output.record(session);
  return session;
}

export async function top(context: CommandContext, options: ListOptions): Promise<ExitName> {
  const { output } = context;
  const result = await apiClient(context, options).call(sessionRoutes.statements, { limit: options.limit });
  output.record(result);
  if (result.statements.length === 0)
    output.note("No statements have been counted. Run CREATE EXTENSION pg_stat_statements in each database");
  else
    output.table(
      [...["TOTAL", "CALLS", "MEAN", "MAX", "ROWS"].map(right), ...["DATABASE", "USER", "STATEMENT"].map(shrink)],
      result.statements.map(({ totalMs, calls, maxMs, rows, database, user, statement }) => [
        ...[showDuration(totalMs), String(calls), showDuration(totalMs / calls), showDuration(maxMs)],
        ...[String(rows), database, user, statement].map(printable),
      ]),
    );
  return noteSilentNodes(output, result.silentNodes, "executions") ? "unhealthy" : "success";
}
