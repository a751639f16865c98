/**
 * A decision log as a node reads it for operators (design/transactions.md#transaction-managers). Any client of the
 * namespace can write its rows.
 *
 * inspector/bounded. One inspector reads a limited number of bytes. Its results consist of known fields, and their
 *     lists and strings are truncated.
 * inspector/dead-by-heartbeat. A manager counts as dead only if its heartbeat has not changed between two reads. Its
 *     clock only decides whether the second read is needed, so a clock that is behind does not make it dead.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { LivenessPorts } from "../../database/liveness.ts";
import { sleep } from "../../ports/clock.ts";
import { parseTxId } from "../xid.ts";
import { DecisionLog, NOTE_CHARS_MAX } from "./decision-log.ts";
import { SESSION_TIMINGS } from "./log-rows.ts";
import type { BranchView, InDoubtTransaction, ManagerView } from "./log-views.ts";
import {
  type BranchReport,
  IN_DOUBT_MAX,
  type InDoubtReport,
  type LogReport,
  type ManagerReport,
  type ScanResult,
  type Survey,
  type TransactionReport,
} from "./operator-reports.ts";
import { shortened } from "./records.ts";

const READ_BYTES_MAX = 8 * 2 ** 20;
/** A scan reads the managers again and again while it waits. */
export const SCAN_BYTES_MAX: number = 8 * READ_BYTES_MAX;
/** Each row counts as at least this large, which limits the number of rows. */
const ROW_BYTES = 512;
/** A commit that is younger is still in its ordinary second phase. */
const SETTLING_MS = 2_000;
const RECHECK_MS = 2 * SESSION_TIMINGS.heartbeatMs;
const NAME_CHARS_MAX = 100;
/** Of the branches of a listed transaction, and of the resources of a manager. */
const PARTS_MAX = 8;
/** Of the managers of a log, and of its unreachable resources. */
const LISTED_MAX = 20;
const NAMESPACES_MAX = 200;

const cut = (text: string, length = NAME_CHARS_MAX): string => text.slice(0, length).toWellFormed();
const errorOf = (error: string | undefined): string | null => (error === undefined ? null : shortened(error));

/** Serves one request. Methods fail as those of `DecisionLog` do, and with DATA_CORRUPT if the log is unreadable. */
export class LogInspector {
  readonly namespace: string;
  readonly #log: DecisionLog;
  readonly #ports: LivenessPorts;
  #remainingBytes: number;

  constructor(
    db: Pick<Database, "withValues">,
    ports: LivenessPorts,
    namespace: string,
    bytesMax: number = READ_BYTES_MAX,
  ) {
    this.namespace = namespace;
    this.#ports = ports;
    this.#remainingBytes = bytesMax;
    const metered: Pick<Database, "withValues"> = {
      withValues: (codec, access) =>
        db.withValues({ ...codec, decode: (bytes) => codec.decode(this.#charge(bytes)) }, access),
    };
    this.#log = new DecisionLog(metered, ports, namespace);
  }

  /** inspector/bounded */
  #charge(bytes: Uint8Array): Uint8Array {
    this.#remainingBytes -= Math.max(ROW_BYTES, bytes.length);
    if (this.#remainingBytes < 0) throw new RangeError("the limit is exceeded");
    return bytes;
  }

  /** Runs methods of the log within the limit. */
  async use<T>(work: (log: DecisionLog) => Promise<T>): Promise<T> {
    try {
      return await work(this.#log);
    } catch (error) {
      if (this.#remainingBytes >= 0 || !(error instanceof AlthingError)) throw error;
      const reason = "its rows are too many or too large";
      const message = `Cannot read the decision log of the namespace ${this.namespace}: ${reason}`;
      throw new AlthingError("DATA_CORRUPT", message, {
        cause: error,
        details: { next: "find out which client with the permission work on this namespace has written them" },
      });
    }
  }

  /** inspector/dead-by-heartbeat. Takes 1.5 s if a heartbeat looks old. Dead managers come first. */
  async managers(): Promise<readonly ManagerView[]> {
    const { clock } = this.#ports;
    const before = await this.use((log) => log.managers());
    const suspects = new Map(
      before
        .filter(({ lastSeenAtMs }) => Math.abs(clock.wallMs() - lastSeenAtMs) > SESSION_TIMINGS.ttlMs)
        .map(({ epoch, lastSeenAtMs }) => [epoch, lastSeenAtMs]),
    );
    if (suspects.size === 0) return before;
    await sleep(clock, RECHECK_MS);
    return (await this.use((log) => log.managers()))
      .map((manager) => ({ ...manager, isLive: suspects.get(manager.epoch) !== manager.lastSeenAtMs }))
      .sort((a, b) => Number(a.isLive) - Number(b.isLive));
  }

  async summary(): Promise<{ readonly log: LogReport; readonly transactions: readonly InDoubtReport[] }> {
    const { namespace } = this;
    const managers = await this.managers();
    const used = new Set(managers.flatMap(({ resources }) => resources.map(({ name }) => name)));
    // No scan would ever clear the error of a resource that was never reached, and that no manager has any longer
    const failed = (await this.use((log) => log.resources())).filter(
      ({ error, resource, resourceId }) => error !== undefined && (resourceId !== "" || used.has(resource)),
    );
    const found = await this.use((log) => log.inDoubt());
    const transactions = found
      .filter((view) => !this.#isSettling(view))
      .map(({ txId, state, sinceMs, branches }) => ({
        ...{ namespace, transaction: txId, state, ageMs: this.#ageOf(sinceMs), branchCount: branches.length },
        branches: branches.slice(0, PARTS_MAX).map(branchOf),
      }));
    const counts = { ...emptyLog(namespace).counts };
    for (const { state } of transactions) counts[state]++;
    const liveManagers = managers.filter(({ isLive }) => isLive).length;
    const log: LogReport = {
      ...{ namespace, counts, liveManagers, deadManagers: managers.length - liveManagers, error: null },
      oldestMs: transactions.find(({ state }) => state !== "heuristic")?.ageMs ?? 0,
      isTruncated: transactions.length === IN_DOUBT_MAX,
      managers: managers.slice(0, LISTED_MAX).map((manager) => this.#managerOf(manager)),
      unreachable: failed.slice(0, LISTED_MAX).map(({ resource, error = "", scannedAtMs, unreachableSinceMs }) => ({
        ...{ resource: cut(resource), error: shortened(error) },
        ageMs: this.#ageOf(unreachableSinceMs ?? scannedAtMs),
      })),
    };
    return { log, transactions };
  }

  /** Fails with NOT_FOUND for the id of another log. */
  async explain(txId: string): Promise<TransactionReport> {
    const managers = await this.managers();
    const explanation = await this.use((log) => log.explain(txId));
    const { outcome, verdict, basis, why, manager, inDoubt, heuristic, resolution } = explanation;
    const { namespace } = this;
    if (basis === "foreign") {
      const reason = `it belongs to another cluster, or to another namespace than ${namespace}`;
      throw new AlthingError("NOT_FOUND", `Cannot find the transaction ${txId}: ${reason}`);
    }
    const live = managers.filter(({ isLive }) => isLive);
    const served = new Set(live.flatMap(({ resources }) => resources.map(({ name }) => name)));
    const branches = inDoubt?.branches.slice(0, IN_DOUBT_MAX) ?? [];
    const unserved = branches.filter(({ state, resource }) => state === "prepared" && !served.has(resource));
    const epoch = parseTxId(txId)?.epoch;
    return {
      ...{ namespace, transaction: txId, outcome, verdict, basis, why, branches: branches.map(branchOf) },
      state: inDoubt?.state ?? null,
      ageMs: inDoubt === undefined ? null : this.#ageOf(inDoubt.sinceMs),
      manager: manager === undefined ? null : { name: cut(manager), isLive: live.some((one) => one.epoch === epoch) },
      unserved: [...new Set(unserved.map(({ resource }) => cut(resource)))],
      heuristic: heuristic?.kind ?? null,
      resolution:
        resolution === undefined
          ? null
          : {
              ...{ decision: resolution.decision, resolvedAtMs: resolution.resolvedAtMs },
              operator: cut(resolution.operator, NOTE_CHARS_MAX),
              reason: cut(resolution.reason, NOTE_CHARS_MAX),
            },
    };
  }

  /** Merges the reports of the managers, which usually have the same resources. */
  async scan(dryRun: boolean, signal: AbortSignal): Promise<ScanResult> {
    const reports = await this.use((log) => log.scan({ dryRun, signal }));
    const resources = new Map<string, ScanResult["resources"][number]>();
    const branches = new Map<string, ScanResult["branches"][number]>();
    for (const scan of reports.flatMap((report) => report.resources).slice(0, IN_DOUBT_MAX)) {
      const { branchCount, foreignCount } = scan;
      const resource = cut(scan.resource);
      const key = JSON.stringify([resource, cut(scan.resourceId, NOTE_CHARS_MAX)]);
      if (resources.get(key)?.error !== null)
        resources.set(key, { resource, kind: cut(scan.kind), branchCount, foreignCount, error: errorOf(scan.error) });
      for (const { xid, verdict, basis, sinceMs, finished, error } of scan.branches) {
        if (branches.get(xid)?.finished ?? branches.size >= IN_DOUBT_MAX) continue;
        const ageMs = this.#ageOf(sinceMs);
        branches.set(xid, { xid, resource, verdict, basis, ageMs, finished, error: errorOf(error) });
      }
    }
    return { managers: reports.length, resources: [...resources.values()], branches: [...branches.values()] };
  }

  #isSettling({ state, sinceMs }: InDoubtTransaction): boolean {
    const isOrdinary = state === "committing" || state === "undecided";
    return isOrdinary && Math.abs(this.#ports.clock.wallMs() - sinceMs) < SETTLING_MS;
  }

  #ageOf(sinceMs: number): number {
    return Math.max(0, this.#ports.clock.wallMs() - sinceMs);
  }

  #managerOf({ epoch, name, isLive, lastSeenAtMs, resources }: ManagerView): ManagerReport {
    const names = resources.slice(0, PARTS_MAX).map((resource) => cut(resource.name));
    return { epoch, name: cut(name), isLive, silentMs: this.#ageOf(lastSeenAtMs), resources: names };
  }
}

function branchOf({ xid, resource, state, error }: BranchView): BranchReport {
  return { xid, resource: cut(resource), state, error: errorOf(error) };
}

const emptyLog = (namespace: string): LogReport => ({
  ...{ namespace, oldestMs: 0, isTruncated: false, error: null },
  ...{ liveManagers: 0, deadManagers: 0, managers: [], unreachable: [] },
  counts: { committing: 0, aborting: 0, undecided: 0, orphaned: 0, heuristic: 0 },
});

/** Logs that are read at the same time, so that their waits for heartbeats overlap. */
const CONCURRENT_LOGS = 8;

/** Summarizes the logs, and yields after every few. An unreadable log does not hide the others. */
export async function* surveyLogs(
  db: Pick<Database, "withValues">,
  ports: LivenessPorts,
  namespaces: readonly string[],
): AsyncGenerator<undefined, Survey> {
  const summaryOf = (namespace: string): ReturnType<LogInspector["summary"]> =>
    new LogInspector(db, ports, namespace).summary().catch((error: unknown) => {
      if (!hasCode(error, "DATA_CORRUPT")) throw error;
      return { log: { ...emptyLog(namespace), error: error.message }, transactions: [] };
    });
  const logs: LogReport[] = [];
  let transactions: readonly InDoubtReport[] = [];
  let isTruncated = namespaces.length > NAMESPACES_MAX;
  while (logs.length < Math.min(namespaces.length, NAMESPACES_MAX)) {
    if (logs.length > 0) yield;
    const summaries = await Promise.all(namespaces.slice(logs.length, logs.length + CONCURRENT_LOGS).map(summaryOf));
    logs.push(...summaries.map(({ log }) => log));
    const all = [...transactions, ...summaries.flatMap((one) => one.transactions)].sort((a, b) => b.ageMs - a.ageMs);
    transactions = all.slice(0, IN_DOUBT_MAX);
    isTruncated ||= all.length > IN_DOUBT_MAX || summaries.some(({ log }) => log.isTruncated);
  }
  return { logs, transactions, isTruncated };
}
