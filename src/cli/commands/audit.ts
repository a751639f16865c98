/** `althing audit list` and `verify`. The exit code is 3 if a node does not respond, or a chain is not intact. */

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { AUDIT_DIRECTORY, type ChainReport } from "../../access/audit/audit-chain.ts";
import { type AuditQuery, type ChainRecord, NodeAudit } from "../../access/audit/node-audit.ts";
import { auditRoutes } from "../../api/audit.ts";
import type { ResponseOf } from "../../api/route.ts";
import { AlthingError } from "../../base/errors.ts";
import { defaultLimits } from "../../config/limits.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeDisk } from "../../host/node-disk.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { noopObserver } from "../../ports/observer.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { showTime } from "../show.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";

interface AuditOptions extends ClientOptions {
  readonly dir?: string;
}

interface ListOptions extends AuditOptions, Omit<AuditQuery, "sinceMs" | "untilMs"> {
  readonly since?: number;
  readonly until?: number;
}

/** The log in a directory names no node. */
type OfNode<T> = T & { readonly node?: number };
type Unavailable = ResponseOf<typeof auditRoutes.list>["unavailable"];

const TIMEOUT_MS = 60_000;

export async function list(context: CommandContext, options: ListOptions): Promise<ExitName> {
  const { output } = context;
  const { since: sinceMs, until: untilMs, user, category, outcome, limit, dir } = options;
  const query = { sinceMs, untilMs, user, category, outcome, limit };
  const result: { readonly records: readonly OfNode<ChainRecord>[]; readonly unavailable: Unavailable } =
    dir === undefined
      ? await apiClient(context, options, TIMEOUT_MS).call(auditRoutes.list, query)
      : { records: [...(await logIn(dir).list(query))], unavailable: [] };
  for (const record of result.records) output.record(record);

  output.table(
    ["TIME (UTC)", "NODE", "USER", "ADDRESS", "ACTION", "TARGET", "OUTCOME", right("COUNT"), shrink("DETAILS")],
    result.records.map((record) => {
      const details = Object.entries(record.details).map(([name, value]) => `${name}=${value}`);
      const fields = [record.node, record.user, record.address, record.action, record.target, record.outcome];
      const cells = [...fields, record.count, details.join(" ")].map((cell) => printable(String(cell ?? "-")));
      return [showTime(record.atMs), ...cells];
    }),
  );
  return conclude(context, problemsOf(result.unavailable));
}

export async function verify(
  context: CommandContext,
  options: AuditOptions & { readonly expect?: string },
): Promise<ExitName> {
  const { output } = context;
  const { expect, dir } = options;
  const result: { readonly chains: readonly OfNode<ChainReport>[]; readonly unavailable: Unavailable } =
    dir === undefined
      ? await apiClient(context, options, TIMEOUT_MS).call(auditRoutes.verify, { expect })
      : { chains: [...(await logIn(dir).verify(expect))], unavailable: [] };
  const { chains } = result;
  const problems = [
    ...chains.flatMap(({ node, problem }) =>
      problem === null ? [] : [node === undefined ? problem : `node ${node}: ${problem}`],
    ),
    ...problemsOf(result.unavailable),
  ];
  if (expect !== undefined && !chains.some(({ hasExpected }) => hasExpected))
    problems.push(`no record has the hash ${expect}: the log was rewritten or truncated, or has rotated since`);
  output.record({ intact: problems.length === 0, chains, problems });
  output.table(
    ["NODE", "CHAIN", right("RECORDS"), "STATE", "HEAD"],
    chains.map(({ node, chain, records, head, problem }) => [
      ...[String(node ?? "-"), chain, String(records), problem === null ? "intact" : "broken"],
      records === 0 ? "-" : head.hash,
    ]),
  );
  return conclude(context, problems);
}

/** Only reads, so the node may be running. */
function logIn(dir: string): NodeAudit {
  if (!existsSync(join(dir, AUDIT_DIRECTORY))) {
    const next = "name the data directory of one node";
    throw new AlthingError("NOT_FOUND", `Cannot read the audit log: ${dir} has no directory "audit"; ${next}`);
  }
  const clock = new NodeClock({ keepsAlive: true });
  const ports = { clock, disk: new NodeDisk(resolve(dir)), kernels: nodeKernels, observer: noopObserver };
  return new NodeAudit(ports, defaultLimits);
}

const problemsOf = (nodes: Unavailable): readonly string[] =>
  nodes.map(({ node, reason }) => `the log of node ${node} is unavailable: ${reason}`);

function conclude({ output }: CommandContext, problems: readonly string[]): ExitName {
  for (const problem of problems) output.problem(printable(problem));
  return problems.length === 0 ? "success" : "unhealthy";
}
