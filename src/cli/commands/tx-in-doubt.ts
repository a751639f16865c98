/** `althing tx` for the transactions of `althing/two-phase-commit`, and for the prepared transactions of SQL. */

import { type InDoubtJson, twoPhaseCommitRoutes } from "../../api/two-phase-commit.ts";
import { inNamespace } from "../../base/namespace-name.ts";
import { inDoubtAdvice, nextSafeAction } from "../../client/health/in-doubt-advice.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import type { ScanResult, TransactionReport } from "../../tm/log/operator-reports.ts";
import { DEFAULT_NAMESPACE } from "../../tm/namespace.ts";
import { parseTxId, txIdOfListed } from "../../tm/xid.ts";
import { apiClient, requestError } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import type { Output } from "../output.ts";
import { plural, showDuration, showTime } from "../show.ts";
import { type Column, right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";

export interface TxOptions extends ClientOptions {
  readonly namespace?: string;
  readonly inDoubt?: boolean;
  readonly limit?: number;
  readonly reason?: string;
  readonly by?: string;
  readonly force?: boolean;
  readonly dryRun?: boolean;
}

/** A node takes 1.5 s to confirm that a manager is dead. */
const READ_TIMEOUT_MS = 10_000;
/** A node waits up to 30 s for the managers. */
const SCAN_TIMEOUT_MS = 40_000;

/** The id of a manager's transaction. Undefined: the argument is neither such an id nor an xid. */
export function managedId(arg: string): string | undefined {
  const text = arg.toLowerCase();
  return parseTxId(text) === undefined ? txIdOfListed(text) : text;
}

const columnsOf = (...titles: readonly string[]): readonly Column[] =>
  titles.map((title, i) => (title === "AGE" ? right(title) : i === titles.length - 1 ? shrink(title) : title));

function table(output: Output, titles: readonly string[], rows: readonly (readonly string[])[]): void {
  if (rows.length === 0) return;
  const cells = rows.map((row) => row.map(printable));
  output.table(columnsOf(...titles), cells);
  output.line();
}

export function readInDoubt(client: ApiClient, { namespace, limit }: TxOptions): Promise<InDoubtJson> {
  return client.call(twoPhaseCommitRoutes.list, { namespace, limit });
}

export async function list(context: CommandContext, options: TxOptions): Promise<ExitName> {
  const { output } = context;
  const report = await readInDoubt(apiClient(context, options, READ_TIMEOUT_MS), options);
  const problems = inDoubtAdvice(report, clusterHint);
  output.record({ ...report, problems });
  table(
    output,
    ["MANAGER", "NAMESPACE", "STATE", "RESOURCES"],
    report.logs.flatMap(({ namespace, managers }) =>
      managers.map(({ name, isLive, silentMs, resources }) => {
        return [name, namespace, isLive ? "live" : `dead for ${showDuration(silentMs)}`, resources.join(", ")];
      }),
    ),
  );
  printInDoubt(output, report);
  if (report.total + report.preparedTotal + problems.length === 0) output.note("No transaction is in doubt");
  return problems.length === 0 ? "success" : "unhealthy";
}

export function printInDoubt(output: Output, report: InDoubtJson): void {
  const { transactions, prepared, logs } = report;
  table(
    output,
    ["IN DOUBT", "NAMESPACE", "AGE", "STATE", "BRANCHES"],
    transactions.map(({ transaction, namespace, ageMs, state, branches, branchCount }) => {
      const parts = branches.map((branch) => `${branch.resource}: ${branch.state}`);
      if (branchCount > parts.length) parts.push("…");
      return [transaction, namespace, showDuration(ageMs), state, parts.join(", ")];
    }),
  );
  table(
    output,
    ["PREPARED IN SQL", "DATABASE", "AGE", "OWNER", "GID"],
    prepared.map(({ transaction, database, ageMs, owner, gid }) => {
      return [transaction, database, showDuration(ageMs), owner, gid];
    }),
  );
  if (report.total > transactions.length || report.preparedTotal > prepared.length || report.isTruncated)
    output.note("Only the oldest are shown. --limit shows up to 1000, and --namespace selects one log");
  for (const { namespace, unreachable } of logs) {
    for (const { resource, ageMs, error } of unreachable) {
      const since = `has been unreachable for ${showDuration(ageMs)}`;
      output.note(printable(`Warning: the resource ${resource} of the namespace ${namespace} ${since}: ${error}`));
    }
  }
  for (const { problem, next } of inDoubtAdvice(report, clusterHint))
    output.problem(`${printable(problem)}. Next: ${next}`);
}

function explain(client: ApiClient, id: string, { namespace }: TxOptions): Promise<TransactionReport> {
  return client.call(twoPhaseCommitRoutes.explain, { txid: id, namespace });
}

export async function why(context: CommandContext, id: string, options: TxOptions): Promise<void> {
  const report = await explain(apiClient(context, options, READ_TIMEOUT_MS), id, options);
  const next = nextSafeAction(report, clusterHint);
  context.output.record({ ...report, next });
  printExplanation(context.output, report, next);
}

const heuristicTexts = {
  commit: "every branch has committed",
  rollback: "every branch was rolled back",
  mixed: "some changes are committed, and others rolled back",
  hazard: "it is unknown how a branch has ended",
} as const;

function printExplanation(output: Output, report: TransactionReport, next: string): void {
  const { transaction, outcome, state, ageMs, manager, heuristic, resolution, branches } = report;
  const doubt = state === null || state === "heuristic" ? "" : `, ${state} for ${showDuration(ageMs ?? 0)}`;
  const lines = [`${transaction}: ${outcome}${doubt}`, `${report.why}.`];
  if (heuristic !== null) lines.push(`The decision is ${report.verdict}, but ${heuristicTexts[heuristic]}.`);
  if (manager !== null) lines.push(`Manager: ${manager.name} (${manager.isLive ? "live" : "not running"})`);
  if (resolution !== null) {
    const { decision, operator, resolvedAtMs, reason } = resolution;
    lines.push(`Resolved: ${decision}, by ${operator} at ${showTime(resolvedAtMs)} UTC: ${reason}`);
  }
  for (const line of [...lines, ""]) output.line(printable(line));
  table(
    output,
    ["RESOURCE", "STATE", "XID", "LAST ERROR"],
    branches.map((branch) => [branch.resource, branch.state, branch.xid, branch.error ?? ""]),
  );
  output.line(`Next: ${printable(next)}`);
}

/** Stores the decision, and has the managers apply it. The exit code is 3 while a branch remains prepared. */
export async function resolve(
  context: CommandContext,
  id: string,
  decision: "commit" | "abort" | undefined,
  options: TxOptions,
): Promise<ExitName> {
  const { output } = context;
  const { namespace, reason, by } = options;
  if (decision === undefined || reason === undefined) {
    throw new CliFailure("usage", `Cannot resolve the transaction ${id}: it needs commit or abort, and --reason`, {
      next: clusterHint(inNamespace(`tx why ${id}`, namespace ?? DEFAULT_NAMESPACE)),
    });
  }
  const client = apiClient(context, options, SCAN_TIMEOUT_MS);
  const { isNew } = await client.call(twoPhaseCommitRoutes.resolve, { txid: id, namespace, decision, reason, by });
  output.note(isNew ? `The decision ${decision} is stored` : `The log already had the decision ${decision}`);
  const scanned = await requestScan(client, options).catch((error: unknown) => {
    output.problem(printable(requestError(error, context.signal).message));
    return undefined;
  });
  if (scanned?.managers === 0) output.problem("No manager is live to apply it");
  const isScanned = scanned !== undefined && scanned.managers > 0 && scanned.resources.every((it) => it.error === null);
  const report = await explain(client, id, options);
  const isApplied = isScanned && report.state === null;
  const next = isApplied ? "Nothing: the managers have found no further branch." : nextSafeAction(report, clusterHint);
  output.record({ ...report, isNew, isApplied, next });
  printExplanation(output, report, next);
  return isApplied ? "success" : "unhealthy";
}

export async function forget(context: CommandContext, arg: string, options: TxOptions): Promise<void> {
  const id = managedId(arg);
  if (id === undefined) {
    const reason = "it is not the id of a transaction manager's transaction";
    throw new CliFailure("usage", `Cannot forget ${printable(arg.slice(0, 64))}: ${reason}`, {
      next: clusterHint("tx list --in-doubt"),
    });
  }
  const { namespace, force } = options;
  await apiClient(context, options).call(twoPhaseCommitRoutes.forget, { txid: id, namespace, force });
  context.output.record({ forgotten: id });
  context.output.line(`Forgot ${id}.`);
}

function requestScan(client: ApiClient, { namespace, dryRun }: TxOptions): Promise<ScanResult> {
  return client.call(twoPhaseCommitRoutes.scan, { namespace, dryRun });
}

const verdictTexts = {
  commit: { done: "committed", pending: "to be committed" },
  abort: { done: "rolled back", pending: "to be rolled back" },
  wait: { done: "ended", pending: "left to its manager" },
  unknown: { done: "ended", pending: "needs tx resolve" },
} as const;

export async function scan(context: CommandContext, options: TxOptions): Promise<ExitName> {
  const { output } = context;
  const { dryRun = false, namespace = DEFAULT_NAMESPACE } = options;
  const result = await requestScan(apiClient(context, options, SCAN_TIMEOUT_MS), options);
  const { managers, resources, branches } = result;
  if (managers === 0) {
    const reason = `the namespace ${namespace} has no live manager, and nodes cannot reach its resources`;
    throw new CliFailure("unhealthy", `Cannot scan: ${reason}; nothing was changed`, {
      next: "start the application, or any manager with the same resources",
    });
  }
  output.record({ dryRun, ...result });
  table(
    output,
    ["RESOURCE", "KIND", "PREPARED", "FOREIGN", "ERROR"],
    resources.map((one) => [
      one.resource,
      one.kind,
      String(one.branchCount),
      String(one.foreignCount),
      one.error ?? "",
    ]),
  );
  table(
    output,
    ["XID", "RESOURCE", "AGE", "RESULT", "ERROR"],
    branches.map(({ xid, resource, ageMs, verdict, finished, error }) => {
      return [xid, resource, showDuration(ageMs), verdictTexts[verdict][finished ? "done" : "pending"], error ?? ""];
    }),
  );
  output.note(`${plural(managers, "manager")} responded${dryRun ? ". Dry run: no branch was changed" : ""}`);
  const hasError = [...resources, ...branches].some(({ error }) => error !== null);
  return hasError || branches.some(({ verdict }) => verdict === "unknown") ? "unhealthy" : "success";
}
