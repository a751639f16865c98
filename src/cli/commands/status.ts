/** `althing status`: one table of all members. With a problem, it suggests a command and exits with 3. */

import { replicationAdvice, replicationWarnings } from "../../client/health/replication-advice.ts";
import { showDay, tlsAdvice } from "../../client/health/tls-advice.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { clusterHint, hint } from "../invocation.ts";
import {
  confinementAdvice,
  diagnose,
  inDoubtWarnings,
  masterKeyAdvice,
  nodeDetails,
  restoreHoldWarnings,
  upgradeAdvice,
} from "../status/advice.ts";
import { queryMembers } from "../status/query-members.ts";
import { diskColumns, diskRows, queryReplication, replicationSummary } from "../status/replication.ts";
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
  const [{ report: replication, failure }, details] = await Promise.all([
    queryReplication(reports, limits),
    Promise.all(reports.map((report) => nodeDetails(report, limits))),
  ]);
  const ofTls = reports.flatMap(({ member }, i) => {
    const tls = details[i]?.tls;
    return tls === undefined ? [] : tlsAdvice(member.name, tls, { nowMs: Date.now(), command: hint });
  });
  const ofData = replication === undefined ? (failure ?? []) : replicationAdvice(replication, clusterHint);
  const advice = [...diagnose(reports, replication), ...[ofData].flat(), ...ofTls.filter(({ isProblem }) => isProblem)];
  const warnings = [...ofTls.filter(({ isProblem }) => !isProblem), ...confinementAdvice(reports, details)];
  if (replication !== undefined) warnings.push(...replicationWarnings(replication, clusterHint));
  warnings.push(...upgradeAdvice(details));
  if (replication !== undefined && replication.tablets.total > 0 && replication.tablets.unavailable === 0) {
    const [inDoubt, ofKeys, ofHold] = await Promise.all([
      inDoubtWarnings(reports, limits),
      masterKeyAdvice(client.endpoint, limits),
      restoreHoldWarnings(client.endpoint, limits),
    ]);
    warnings.push(...inDoubt, ...ofHold);
    advice.push(...ofKeys);
  }
  const applied = appliedBy(reports);
  output.record({
    healthy: advice.length === 0,
    members: reports.map((report, i) => reportJson(report, applied, details[i])),
    replication,
    problems: advice.map(({ problem, next }) => ({ problem, next })),
    warnings: warnings.map(({ problem, next }) => ({ problem, next })),
  });
  output.table(
    statusColumns,
    reports.map((report, i) => reportRow(report, applied, output.style, details[i])),
  );
  const disks = replication === undefined ? [] : diskRows(replication);
  if (disks.length > 0) {
    output.line();
    output.table(diskColumns, disks);
  }
  if (replication !== undefined && replication.tablets.total > 0) output.note(replicationSummary(replication));
  const expiries = details.flatMap((one) => one?.tls?.certificates ?? []).map(({ expiresAtMs }) => expiresAtMs);
  if (expiries.length > 0) output.note(`The nodes' certificates are valid until ${showDay(Math.min(...expiries))}`);
  for (const { problem, next } of warnings) output.note(`Warning: ${problem}. Next: ${next}`);
  for (const { problem, next } of advice) output.problem(`${problem}. Next: ${next}`);
  return advice.length === 0 ? "success" : "unhealthy";
}
