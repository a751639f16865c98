/**
 * `althing status --tasks`: lists the background tasks of every member that stores data.
 * The exit code is 3 if a member does not respond, or a task has failed several times in a row.
 */
import { taskRoutes } from "../../api/node.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { FAILURES_TO_WARN, type TaskStatus } from "../../ports/task-registry.ts";
import { requestError } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { showDuration } from "../show.ts";
import { type QueryOptions, queryMembers } from "../status/query-members.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";

const PER_MEMBER_MS = 2_000;

const columns = ["NODE", "TASK", "STATE", "LAST SUCCESS", right("BACKLOG"), right("ERRORS"), shrink("LAST ERROR")];

interface MemberTasks {
  readonly id: string;
  readonly name: string;
  /** The node's own clock, to which the times of its tasks refer. */
  readonly nowMs: number | null;
  readonly tasks: readonly TaskStatus[];
  /** Why the tasks are unknown. */
  readonly error: string | null;
}

export async function statusTasks(context: CommandContext, options: ClientOptions): Promise<ExitName> {
  const { output, signal } = context;
  const client = await context.client(options);
  const limits = { timeoutMs: options.timeout ?? PER_MEMBER_MS, signal, credentials: client.credentials };
  const reports = await queryMembers(client, limits);
  const dataNodes = reports.filter(({ member }) => !member.isAcceptor);
  const members = await Promise.all(dataNodes.map((report) => tasksOf(report, limits)));
  const problems = members.flatMap(problemsOf);
  output.record({ healthy: problems.length === 0, members, problems });
  output.table(columns, members.flatMap(rowsOf));
  for (const problem of problems) output.problem(printable(problem));
  return problems.length === 0 ? "success" : "unhealthy";
}

async function tasksOf({ member, status }: MemberReport, limits: QueryOptions): Promise<MemberTasks> {
  const unknown = { id: formatMemberId(member.id), name: member.name, nowMs: null, tasks: [] };
  if (status === undefined) return { ...unknown, error: "it is unreachable" };
  try {
    return { ...unknown, ...(await new ApiClient(member.clientUrls, limits).call(taskRoutes.list)), error: null };
  } catch (error) {
    return { ...unknown, error: requestError(error, limits.signal).message };
  }
}

function problemsOf({ id, tasks, error }: MemberTasks): readonly string[] {
  if (error !== null) return [`the tasks of member ${id} are unknown: ${error}`];
  return tasks
    .filter(({ consecutiveFailures }) => consecutiveFailures >= FAILURES_TO_WARN)
    .map(
      ({ name, consecutiveFailures, lastError }) =>
        `${name} on member ${id} has failed ${consecutiveFailures} times in a row: ${lastError?.message}`,
    );
}

function rowsOf({ id, nowMs, tasks }: MemberTasks): readonly (readonly string[])[] {
  const ago = (atMs: number): string => `${showDuration(Math.max(1, (nowMs ?? atMs) - atMs))} ago`;
  return tasks.map(({ name, state, lastSuccessAtMs, backlog, errors, lastError }) => [
    id,
    printable(name),
    state,
    lastSuccessAtMs === null ? "-" : ago(lastSuccessAtMs),
    String(backlog ?? "-"),
    String(errors),
    lastError === null ? "-" : `${ago(lastError.atMs)}: ${printable(lastError.message)}`,
  ]);
}
