/**
 * The SQL sessions and statement statistics of all nodes, for operators (design/sql.md#activity). It opens no session
 * and reads no row, so it works while SQL is blocked or has no quorum.
 *
 * sessions-api/no-constants. Statements are returned without constants and comments, because the permission `monitor`
 *     does not include reading data or passwords.
 * sessions-api/partial-results. A result names the nodes that have not responded.
 */

import { setImmediate } from "node:timers/promises";
import type { SessionJson, StatementJson } from "../api/sessions.ts";
import { AlthingError } from "../base/errors.ts";
import type { ActivityReports, ActivityRequest, KeyName, QueryPeers, SessionReport } from "../sql/contract/activity.ts";
import { sumStatements } from "../sql/services/statement-sums.ts";
import { redactedStatement } from "../sql/syntax/statement-text.ts";

/** sessions-api/partial-results */
export interface PartialResult {
  readonly silentNodes: readonly number[];
}

type Located<Report> = { readonly node: number; readonly report: Report };

/** Statements that are redacted without yielding to the event loop. */
const SLICE = 25;
/** Each node reports this many times the requested number of statements, because their order differs between nodes. */
const TOP_FACTOR = 4;

export class ClusterSessions {
  readonly #queryNodes: QueryPeers;

  /** `queryNodes` includes this node. */
  constructor(queryNodes: QueryPeers) {
    this.#queryNodes = queryNodes;
  }

  /** Sessions that block others come first, then those that are not idle; in each class the oldest is first. */
  async list(
    limit: number,
    signal: AbortSignal,
  ): Promise<PartialResult & { readonly sessions: readonly SessionJson[]; readonly total: number }> {
    const { found, silentNodes } = await this.#ask({ type: "sessions" }, signal);
    const rank = ({ blocks, state }: SessionJson): number => (blocks > 0 ? 0 : state === "idle" ? 2 : 1);
    const age = ({ transactionMs, stateMs }: SessionJson): number => transactionMs ?? stateMs;
    const sorted = linked(found).toSorted((a, b) => (rank(a) === rank(b) ? age(b) - age(a) : rank(a) - rank(b)));
    return { sessions: await redacted(sorted.slice(0, limit)), total: found.length, silentNodes };
  }

  /** The sessions of these transactions, by transaction. One that is not SQL's has none. */
  async ofTransactions(ids: ReadonlySet<string>, signal: AbortSignal): Promise<ReadonlyMap<string, SessionJson>> {
    const { found } = await this.#ask({ type: "sessions" }, signal);
    const owned = new Map(found.map(({ report }) => [report.processId, report.holders.filter((id) => ids.has(id))]));
    const sessions = await redacted(linked(found).filter(({ pid }) => owned.get(pid)?.length !== 0));
    return new Map(sessions.flatMap((session) => (owned.get(session.pid) ?? []).map((id) => [id, session] as const)));
  }

  /** Returns a function that names those of the keys that belong to SQL. */
  async keyNames(keys: readonly Uint8Array[], signal: AbortSignal): Promise<(key: Uint8Array) => KeyName | undefined> {
    const { found } = await this.#ask({ type: "keys", keys: [...new Set(keys.map((key) => key.toBase64()))] }, signal);
    const names = new Map(found.map(({ report: { key, name } }) => [key, name]));
    return (key) => names.get(key.toBase64());
  }

  /** Returns the session as it was before the signal. Fails with NOT_FOUND, UNREACHABLE or OUTCOME_UNKNOWN. */
  async signal(processId: number, action: "cancel" | "terminate", signal: AbortSignal): Promise<SessionJson> {
    const failure = (code: "NOT_FOUND" | "UNREACHABLE" | "OUTCOME_UNKNOWN", reason: string): AlthingError =>
      new AlthingError(code, `Cannot ${action} session ${processId}: ${reason}`);
    const { found, silentNodes } = await this.#ask({ type: "sessions", processId }, signal);
    const [session] = await redacted(linked(found));
    const startedAtMs = found[0]?.report.startedAtMs;
    if (session === undefined || startedAtMs === undefined) {
      if (silentNodes.length === 0) throw failure("NOT_FOUND", "it has ended, or never existed");
      throw failure("UNREACHABLE", `its node ${silentNodes[0]} does not respond; nothing was changed`);
    }
    const sent = await this.#ask({ type: "signal", processId, startedAtMs, signal: action }, signal);
    if (sent.found.length > 0) return session;
    if (sent.silentNodes.length === 0) throw failure("NOT_FOUND", "it has ended");
    throw failure("OUTCOME_UNKNOWN", `its node ${session.node} has stopped responding; list the sessions again`);
  }

  /** The statements with the highest total time, from the counters of `pg_stat_statements`. */
  async statements(
    limit: number,
    signal: AbortSignal,
  ): Promise<PartialResult & { readonly statements: readonly StatementJson[] }> {
    const { found, silentNodes } = await this.#ask({ type: "statements", top: TOP_FACTOR * limit }, signal);
    const top = sumStatements(found.map(({ report }) => report))
      .toSorted((a, b) => b.totalMs - a.totalMs)
      .slice(0, limit)
      .map(({ id, databaseName, user, query, calls, rows, totalMs, maxMs }) => ({
        ...{ queryId: id, database: databaseName, user, statement: query, calls, rows, totalMs, maxMs },
      }));
    return { statements: await redacted(top), silentNodes };
  }

  async #ask<R extends ActivityRequest>(
    request: R,
    signal: AbortSignal,
  ): Promise<PartialResult & { readonly found: readonly Located<ActivityReports[R["type"]]>[] }> {
    const responses = await this.#queryNodes(request, signal);
    return {
      // Each node has responded to this type of request.
      found: responses.flatMap(({ node, reports = [] }) =>
        reports.map((report) => ({ node, report: report as ActivityReports[R["type"]] })),
      ),
      silentNodes: responses.flatMap(({ node, reports }) => (reports === undefined ? [node] : [])),
    };
  }
}

/** Joins each waiting session with its blockers. The statements still have their constants. */
function linked(found: readonly Located<SessionReport>[]): readonly SessionJson[] {
  const owners = new Map(found.flatMap(({ report }) => report.holders.map((id) => [id, report.processId] as const)));
  const blockersOf = ({ blockers, processId }: SessionReport): readonly number[] =>
    [...new Set(blockers.flatMap((id) => owners.get(id) ?? []))].filter((pid) => pid !== processId);
  const blocked = Map.groupBy(
    found.flatMap(({ report }) => blockersOf(report)),
    (pid) => pid,
  );
  return found.map(({ node, report }) => {
    const { processId: pid, user, application, state, transactionAtMs, reportedAtMs } = report;
    const { address, port } = report.client;
    const host = address?.replace(/^::ffff:(?=\d+\.)/, "");
    return {
      ...{ pid, node, database: report.database.name, user, application },
      client: host === undefined ? null : `${host.includes(":") ? `[${host}]` : host}:${port}`,
      state,
      statement: report.query,
      stateMs: Math.max(0, Math.round(reportedAtMs - report.stateAtMs)),
      transactionMs: transactionAtMs === undefined ? null : Math.max(0, Math.round(reportedAtMs - transactionAtMs)),
      transaction: report.transaction ?? null,
      waitsFor: report.awaited ?? null,
      blockedBy: blockersOf(report),
      blocks: blocked.get(pid)?.length ?? 0,
    };
  });
}

/** sessions-api/no-constants */
async function redacted<T extends { readonly statement: string }>(items: readonly T[]): Promise<readonly T[]> {
  const result: T[] = [];
  for (const item of items) {
    if (result.push({ ...item, statement: redactedStatement(item.statement) }) % SLICE === 0) await setImmediate();
  }
  return result;
}
