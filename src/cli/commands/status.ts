/** `althing status`: one table of all members. With a problem, it suggests a command and exits with 3. */

import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { showDay, tlsAdvice } from "../../client/health/tls-advice.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { hint } from "../invocation.ts";
import { unavailableTablets } from "../keyspace/unavailable-tablets.ts";
import { confinementAdvice, diagnose } from "../status/advice.ts";
import { nodeDetails } from "../status/node-details.ts";
import { queryMembers } from "../status/query-members.ts";
import { appliedBy, reportJson, reportRow, statusColumns } from "../status/view.ts";
import { statusTasks } from "./status-tasks.ts";

const PER_MEMBER_MS = 2_000;

export async function status(context: CommandContext, options: ClientOptions & { tasks?: boolean }): Promise<ExitName> {
  if (options.tasks === true) return await statusTasks(context, options);
  const { output } = context;
  const client = await context.client(options);
  const timeoutMs = Math.min(options.timeout ?? PER_MEMBER_MS, PER_MEMBER_MS);
  const limits = { timeoutMs, signal: context.signal, credentials: client.credentials };
  const reports = await queryMembers(client, limits);
  const [tablets, details] = await Promise.all([
    tabletAdvice(reports, context, { ...options, timeout: timeoutMs }),
    Promise.all(reports.map((report) => nodeDetails(report, limits))),
  ]);
  const ofTls = reports.flatMap(({ member }, i) => {
    const tls = details[i]?.tls;
    return tls === undefined ? [] : tlsAdvice(member.name, tls, { nowMs: Date.now(), command: hint });
  });
  const advice = [...diagnose(reports, options.endpoints), ...tablets, ...ofTls.filter(({ isProblem }) => isProblem)];
  const warnings = [...ofTls.filter(({ isProblem }) => !isProblem), ...confinementAdvice(reports, details)];
  const applied = appliedBy(reports);
  output.record({
    healthy: advice.length === 0,
    members: reports.map((report, i) => reportJson(report, applied, details[i])),
    problems: advice.map(({ problem, next }) => ({ problem, next })),
    warnings: warnings.map(({ problem, next }) => ({ problem, next })),
  });
  output.table(
    statusColumns,
    reports.map((report, i) => reportRow(report, applied, output.style, details[i])),
  );
  const expiries = details.flatMap((one) => one?.tls?.certificates ?? []).map(({ expiresAtMs }) => expiresAtMs);
  if (expiries.length > 0) output.note(`The nodes' certificates are valid until ${showDay(Math.min(...expiries))}`);
  for (const { problem, next } of warnings) output.note(`Warning: ${problem}. Next: ${next}`);
  for (const { problem, next } of advice) output.note(`${output.noteStyle.bad("!")} ${problem}. Next: ${next}`);
  return advice.length === 0 ? "success" : "unhealthy";
}

/** Runs only if the cluster has a leader: without one, no tablet has a leader either, and that is reported already. */
async function tabletAdvice(
  reports: readonly MemberReport[],
  context: CommandContext,
  options: ClientOptions,
): Promise<readonly Advice[]> {
  if (!reports.some(({ status }) => status !== undefined && status.leader !== 0n)) return [];
  try {
    const unavailable = await unavailableTablets(await apiClient(context, options), options.endpoints);
    return unavailable === undefined ? [] : [unavailable];
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    return []; // no keyspace here, or the endpoint is already reported
  }
}
