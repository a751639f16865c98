/**
 * `althing debug bundle`: collects the state of all nodes for a bug report (design/consensus.md#monitoring).
 *
 * bundle/best-effort. A node or request that fails does not prevent the rest. The manifest says what is missing.
 */

import { writeFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";
import { backupRoutes } from "../../api/backups.ts";
import { clusterRoutes } from "../../api/cluster.ts";
import { typed } from "../../api/fields.ts";
import { debugRoutes, nodeReport, taskRoutes } from "../../api/node.ts";
import type { Route } from "../../api/route.ts";
import { sessionRoutes } from "../../api/sessions.ts";
import { tabletRoutes } from "../../api/tablets.ts";
import { twoPhaseCommitRoutes } from "../../api/two-phase-commit.ts";
import { messageOf } from "../../base/errors.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { requestError } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { redacted } from "../debug/redaction.ts";
import { tarOf } from "../debug/tar.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { plural, showBytes } from "../show.ts";
import { type QueryOptions, queryMembers } from "../status/query-members.ts";
import { appliedBy, reportJson } from "../status/view.ts";
import { printable } from "../text-width.ts";
import { VERSION } from "../version.ts";

const TIMEOUT_MS = 10_000;
/** The routes that describe the whole cluster. */
const CLUSTER_ROUTES = [
  ...[tabletRoutes.nodes, tabletRoutes.list, tabletRoutes.transactions, twoPhaseCommitRoutes.list],
  ...[sessionRoutes.list, sessionRoutes.statements, backupRoutes.jobs, backupRoutes.schedules],
  ...[clusterRoutes.settings, clusterRoutes.replication, clusterRoutes.upgrade, clusterRoutes.scrub],
];

/** A GET without names or required fields. */
type Report<Response> = Route<`GET ${string}`, object, unknown, Response>;

const pathOf = ({ line }: Route): string => line.slice("GET ".length);

class Bundle {
  readonly files = new Map<string, string>();
  readonly missing: { readonly part: string; readonly reason: string }[] = [];
  readonly #limits: QueryOptions;

  constructor(limits: QueryOptions) {
    this.#limits = limits;
  }

  /** bundle/no-secrets */
  addJson(path: string, value: unknown): void {
    this.files.set(`${path}.json`, `${JSON.stringify(redacted(value), undefined, 2)}\n`);
  }

  async addNode({ member, status, unreachableReason = "unreachable" }: MemberReport): Promise<void> {
    const directory = `node-${formatMemberId(member.id)}`;
    if (status === undefined) return void this.missing.push({ part: directory, reason: unreachableReason });
    if (member.isAcceptor) return; // users have no permissions there, and its status is in the list of members
    const [debug] = await Promise.all([
      this.#get(member.clientUrls, directory, debugRoutes.collect),
      this.addReports(member.clientUrls, directory, [nodeReport, taskRoutes.list]),
    ]);
    if (debug === undefined) return;
    this.addJson(`${directory}/process`, debug.process);
    this.addJson(`${directory}/config`, debug.config);
    this.files.set(`${directory}/log.jsonl`, debug.log.map((line) => `${JSON.stringify(redacted(line))}\n`).join(""));
    this.files.set(`${directory}/metrics.txt`, debug.metrics);
  }

  async addReports(urls: readonly string[], directory: string, routes: readonly Report<unknown>[]): Promise<void> {
    const add = async (route: Report<unknown>): Promise<void> => {
      const json = await this.#get(urls, directory, { ...route, response: typed() }); // of any version
      if (json !== undefined) this.addJson(`${directory}/${pathOf(route)}`, json);
    };
    await Promise.all(routes.map(add));
  }

  /** bundle/best-effort */
  async #get<T>(urls: readonly string[], directory: string, route: Report<T>): Promise<T | undefined> {
    try {
      return await new ApiClient(urls, this.#limits).call(route);
    } catch (error) {
      const { message } = requestError(error, this.#limits.signal);
      this.missing.push({ part: `${directory}/${pathOf(route)}`, reason: message });
      return undefined;
    }
  }
}

export async function bundle(
  context: CommandContext,
  given: string | undefined,
  options: ClientOptions,
): Promise<ExitName> {
  const { output, signal } = context;
  const now = new Date();
  const name = `althing-debug-${now.toISOString().replaceAll(/[-:]|\.\d+/g, "")}`;
  const file = given ?? `${name}.tar.gz`;
  const client = await context.client(options);
  const limits = { timeoutMs: options.timeout ?? TIMEOUT_MS, signal, credentials: client.credentials };
  const reports = await queryMembers(client, limits);
  output.note(`Collecting from ${plural(reports.length, "node")}`);

  const collected = new Bundle(limits);
  const applied = appliedBy(reports);
  collected.addJson("cluster/members", { members: reports.map((report) => reportJson(report, applied)) });
  const serving = reports.filter(
    ({ status, member, isNonMember }) => status !== undefined && !member.isAcceptor && isNonMember !== true,
  );
  // The leader is the most likely to reach the others.
  const asked = serving.find(({ status, member }) => status?.leader === member.id) ?? serving[0];
  await Promise.all([
    collected.addReports(asked?.member.clientUrls ?? client.endpoints, "cluster", CLUSTER_ROUTES),
    ...reports.map((report) => collected.addNode(report)),
  ]);
  const { files, missing } = collected;
  collected.addJson("manifest", { createdAt: now.toISOString(), commandVersion: VERSION, missing });

  const paths = [...files.keys()].sort();
  const archive = gzipSync(
    tarOf(new Map(paths.map((path) => [`${name}/${path}`, files.get(path) ?? ""])), Number(now)),
  );
  await writeFile(file, archive, { flag: "wx", mode: 0o600 }).catch((error: unknown) => {
    throw new CliFailure("usage", `Cannot write the bundle: ${messageOf(error)}`, { next: "name a new file" });
  });
  output.record({ file, bytes: archive.length, files: paths, missing });
  output.line(`Wrote ${printable(file)}: ${plural(paths.length, "file")}, ${showBytes(archive.length)}`);
  for (const { part, reason } of missing) output.problem(`${part} is missing: ${printable(reason)}`);
  output.note(
    "It has no credentials or stored data, but it names users, tables and addresses. Review it before sharing",
  );
  return missing.length === 0 ? "success" : "unhealthy";
}
