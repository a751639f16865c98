/**
 * The decision log as operators see it: for nodes (CLI, console, metrics) and for the methods of a manager. It needs
 * no resource. What does need one is requested with `scan`, and done by the live managers.
 *
 * tm/resolve-once. (I3) `resolve` decides only a transaction whose verdict is unknown, and that no manager can
 *     decide any longer. A second operator sees the first one's decision.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { ExpiryTracker, type LivenessPorts } from "../../database/liveness.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { sleep } from "../../ports/clock.ts";
import { DEFAULT_NAMESPACE, logNamespaceOf, TM_SPACE } from "../namespace.ts";
import { basisTexts, type Facts, heuristicKind, judge, outcomeOf } from "../verdict.ts";
import { formatXid, isEpochId, parseTxId, parseXid } from "../xid.ts";
import { checkTxId, type LogReader, LogRows, type LogTransaction, SESSION_TIMINGS } from "./log-rows.ts";
import type {
  BranchView,
  Explanation,
  ForgetOptions,
  InDoubtTransaction,
  ManagerView,
  ResolveOptions,
  ScanReport,
} from "./log-views.ts";
import { IN_DOUBT_MAX } from "./operator-reports.ts";
import {
  type Decision,
  type EpochRecord,
  isCount,
  isDecision,
  isDecisionRecord,
  isEpochRecord,
  isHeuristicRecord,
  isRequestList,
  isResourceScan,
  isTime,
  parseRecord,
  REQUESTS_MAX,
  type ResourceScan,
} from "./records.ts";

export const NOTE_CHARS_MAX = 1_000;
/** Limits the size of a response, because a client can write large rows. */
const EPOCHS_PER_READ = 16;
const POLL_MS = 100;
/** `scan` waits this long for a manager that is live. */
const SCAN_WAIT_MS = 30_000;

/** The branches that scans have left prepared, by transaction. */
type Leftovers = Map<string, { readonly sinceMs: number; readonly branches: readonly BranchView[] }>;

/** Methods fail as transactions do, and with REQUEST_INVALID for a malformed id. */
export class DecisionLog {
  readonly #rows: LogRows;
  readonly #ports: LivenessPorts;
  readonly #tracker: ExpiryTracker;

  constructor(db: Pick<Database, "withValues">, ports: LivenessPorts, namespace: string = DEFAULT_NAMESPACE) {
    this.#rows = new LogRows(db, namespace);
    this.#ports = ports;
    this.#tracker = new ExpiryTracker(ports.clock);
  }

  /** Oldest first. It includes healthy transactions, which are `committing` for a fraction of a second. */
  async inDoubt(): Promise<readonly InDoubtTransaction[]> {
    const rows = this.#rows;
    return await rows.db.snapshot(async (snapshot) => {
      const leftovers = await this.#leftovers(snapshot);
      const found = new Map<string, InDoubtTransaction | undefined>();
      const add = (txId: string, facts: Pick<Facts, "decision" | "heuristic">): void => {
        if (parseTxId(txId) !== undefined && !found.has(txId)) found.set(txId, recordedView(txId, facts));
      };
      for await (const { name, record } of rows.records(snapshot, ["heuristic"], isHeuristicRecord)) {
        if (found.size >= IN_DOUBT_MAX) break;
        add(name, { heuristic: record, decision: await rows.get(snapshot, ["decision", name], isDecisionRecord) });
      }
      for await (const { name, record } of rows.records(snapshot, ["decision"], isDecisionRecord)) {
        if (found.size >= 2 * IN_DOUBT_MAX) break;
        add(name, { heuristic: undefined, decision: record });
      }
      for (const txId of [...leftovers.keys()].slice(0, IN_DOUBT_MAX))
        if (!found.has(txId)) found.set(txId, viewOf(txId, await rows.facts(snapshot, txId), leftovers));
      const views = [...found.values()].filter((view) => view !== undefined);
      return views.sort((a, b) => a.sinceMs - b.sinceMs).slice(0, IN_DOUBT_MAX);
    });
  }

  async explain(txId: string): Promise<Explanation> {
    return await this.#rows.db.snapshot(async (snapshot) => {
      const facts = await this.#rows.facts(snapshot, txId);
      const { verdict, basis } = judge(facts);
      const outcome = outcomeOf(facts);
      const { heuristic, resolution } = facts;
      const onePhase = ". It may have committed in a single resource instead: tm.outcome() asks the resources";
      return {
        txId,
        outcome,
        verdict,
        basis,
        why: basisTexts[basis] + (basis === "presumed" && outcome === "unknown" ? onePhase : ""),
        manager: facts.epoch?.manager,
        inDoubt: viewOf(txId, facts, await this.#leftovers(snapshot)),
        heuristic: heuristic && { ...heuristic, kind: heuristicKind(heuristic) },
        resolution,
      };
    });
  }

  /**
   * Stores an operator's decision, which the next scans apply. Returns false if the log already had it. Fails with
   * CHECK_FAILED if it has the opposite one, CONFLICT if the manager may still decide or may have committed in one
   * phase, NOT_FOUND for another log's id.
   */
  async resolve(txId: string, decision: Decision, { operator, reason }: ResolveOptions): Promise<boolean> {
    checkTxId(txId);
    const rejection = (
      code: "REQUEST_INVALID" | "NOT_FOUND" | "CONFLICT" | "CHECK_FAILED",
      why: string,
    ): AlthingError => new AlthingError(code, `Cannot resolve the transaction ${txId}: ${why}`, { details: { txId } });
    if (!isDecision(decision)) throw rejection("REQUEST_INVALID", 'the decision must be "commit" or "abort"');
    if (![operator, reason].every((text) => typeof text === "string" && text !== "" && text.length <= NOTE_CHARS_MAX))
      throw rejection("REQUEST_INVALID", `operator and reason must have 1 to ${NOTE_CHARS_MAX} characters`);
    const resolve = async (tx: LogTransaction): Promise<boolean> => {
      const facts = await this.#rows.facts(tx, txId);
      const { verdict, basis } = judge(facts);
      if (basis === "foreign") throw rejection("NOT_FOUND", "it belongs to another cluster or namespace");
      // tm/ask-witnesses. Only a prepared branch rules out a one-phase commit.
      if (basis === "presumed" && outcomeOf(facts) === "unknown" && !(await this.#leftovers(tx)).has(txId)) {
        const next = "tm.outcome() asks the resources, and a scan rolls back any prepared branch";
        throw rejection("CONFLICT", `it may have committed in a single resource. Nothing was changed; ${next}`);
      }
      if (verdict === decision) return false;
      if (verdict === "wait") {
        const next = "If that manager is dead, start any manager with its resources, which rolls the transaction back";
        throw rejection("CONFLICT", `its manager may still decide it. Nothing was changed. ${next}`);
      }
      if (verdict !== "unknown")
        throw rejection(
          "CHECK_FAILED",
          `its decision is ${verdict}, and a decision never changes. Nothing was changed`,
        );
      // tm/resolve-once. A corrupt row hides the verdict `wait`. Below the horizon no transaction is running.
      if (facts.hasSession && facts.sequence >= (facts.epoch?.horizon ?? 0)) {
        const next = "Wait, or restart that manager, and try again if the transaction is still orphaned";
        throw rejection("CONFLICT", `its manager may still decide it. Nothing was changed. ${next}`);
      }
      const resolvedAtMs = this.#ports.clock.wallMs();
      this.#rows.put(tx, ["resolution", txId], { decision, operator, reason, resolvedAtMs });
      return true;
    };
    return await retryIdempotent(() => this.#rows.db.transaction(resolve));
  }

  /** Deletes a heuristic record. Fails with NOT_FOUND if there is none, or CONFLICT if it needs `force`. */
  async forget(txId: string, { force = false }: ForgetOptions = {}): Promise<void> {
    const rows = this.#rows;
    const action = `Cannot forget the transaction ${txId}`;
    await rows.db.transaction(async (tx) => {
      const { heuristic, decision } = await rows.facts(tx, txId);
      const isLeft = (await this.#leftovers(tx)).has(txId);
      if (heuristic === undefined && decision === undefined && !isLeft)
        throw new AlthingError("NOT_FOUND", `${action}: it has no heuristic outcome and no unfinished branch`);
      if ((decision !== undefined || heuristic === undefined) && !force) {
        const next = "start a manager with its resources, or use force if a resource is gone permanently";
        throw new AlthingError("CONFLICT", `${action}: a branch is unfinished. Nothing was changed; ${next}`);
      }
      tx.delete(rows.key("heuristic", txId));
      if (force && isLeft) await this.#dropLeftovers(tx, txId);
      if (decision === undefined) return;
      tx.delete(rows.key("decision", txId));
      rows.put(tx, ["ended", txId], "commit");
    });
  }

  /**
   * The managers whose epochs are open. One counts as dead when two calls of this object, at least 3 s apart, have seen
   * the same heartbeat. It writes nothing: only managers seal epochs.
   */
  async managers(): Promise<readonly ManagerView[]> {
    const rows = this.#rows;
    const startMs = this.#ports.clock.monotonicMs();
    return await rows.db.snapshot(async (snapshot) => {
      const sessions = (await rows.sessions.scan(snapshot)).sessions.filter(({ id }) => isEpochId(id));
      this.#tracker.retain(sessions);
      // A slow read returns old heartbeats
      this.#tracker.grantGrace(this.#ports.clock.monotonicMs() - startMs > 1_000 ? SESSION_TIMINGS.ttlMs : 0);
      const live = sessions.map((session) => !this.#tracker.isOverdue(session, SESSION_TIMINGS.ttlMs));
      const epochs: (EpochRecord | undefined)[] = [];
      while (epochs.length < sessions.length) {
        const keys = sessions
          .slice(epochs.length, epochs.length + EPOCHS_PER_READ)
          .map(({ id }) => rows.key("epoch", id));
        epochs.push(...(await snapshot.getMany(keys)).map((text) => parseRecord(text, isEpochRecord)));
      }
      return sessions.flatMap(({ id, beat }, index) => {
        const epoch = epochs[index];
        if (epoch === undefined) return [];
        const { manager: name, openedAtMs, resources } = epoch;
        const lastSeenAtMs = isTime(beat) && beat > 0 ? beat : openedAtMs;
        return [{ epoch: id, name, openedAtMs, lastSeenAtMs, resources, isLive: live[index] === true }];
      });
    });
  }

  /** The last scan of each resource: whether it was reachable, and the branches that stayed prepared. */
  async resources(reader: LogReader = this.#rows.db): Promise<readonly ResourceScan[]> {
    const scans: ResourceScan[] = [];
    for await (const { record } of this.#rows.records(reader, ["resource"], isResourceScan))
      if (scans.push(record) === IN_DOUBT_MAX) break;
    return scans;
  }

  /**
   * Asks all managers to scan their resources, and waits until each has responded or is found dead, which takes 3 s.
   * Fails with TIMEOUT if a live manager has not responded after 30 s, and with ABORTED.
   */
  async scan(options: { readonly dryRun: boolean; readonly signal?: AbortSignal | undefined }): Promise<ScanReport> {
    const { clock } = this.#ports;
    const { dryRun, signal } = options;
    const asked = await this.managers();
    if (asked.length === 0) return [];
    const id = await this.#request(dryRun);
    for (const deadlineMs = clock.monotonicMs() + SCAN_WAIT_MS; ; await sleep(clock, POLL_MS, signal)) {
      if (signal?.aborted === true) throw new AlthingError("ABORTED", "Cannot scan: the signal was aborted");
      const live = new Set((await this.managers()).filter(({ isLive }) => isLive).map(({ epoch }) => epoch));
      const counts = await this.#rows.db.getMany(asked.map(({ epoch }) => this.#rows.key("report", id, epoch)));
      const silent = asked.find(({ epoch }, index) => counts[index] === undefined && live.has(epoch));
      if (silent === undefined) {
        const responded = asked.filter((_, index) => isCount(Number(counts[index])));
        return await Promise.all(responded.map((manager) => this.#report(id, manager)));
      }
      if (clock.monotonicMs() >= deadlineMs)
        throw new AlthingError("TIMEOUT", `Cannot scan: the manager ${silent.name} has not responded; try again`);
    }
  }

  async #request(dryRun: boolean): Promise<string> {
    const rows = this.#rows;
    const id = this.#ports.random.bytes(8).toHex();
    const request = async (tx: LogTransaction): Promise<void> => {
      const earlier = ((await rows.get(tx, ["requests"], isRequestList)) ?? []).filter((other) => other.id !== id);
      for (const dropped of earlier.slice(REQUESTS_MAX - 1))
        for await (const [key] of tx.scan({ prefix: rows.key("report", dropped.id) })) tx.delete(key);
      rows.put(tx, ["requests"], [{ id, dryRun }, ...earlier.slice(0, REQUESTS_MAX - 1)]);
    };
    await retryIdempotent(() => rows.db.transaction(request));
    return id;
  }

  async #report(id: string, { epoch, name }: ManagerView): Promise<ScanReport[number]> {
    const resources: ResourceScan[] = [];
    for await (const [, text] of this.#rows.db.scan({ prefix: this.#rows.key("report", id, epoch) })) {
      const scan = parseRecord(text, isResourceScan);
      if (scan !== undefined) resources.push(scan);
    }
    return { epoch, manager: name, resources };
  }

  async #leftovers(reader: LogReader): Promise<Leftovers> {
    const leftovers: Leftovers = new Map();
    for (const { resource, branches, error: unreachable } of await this.resources(reader)) {
      for (const { xid, sinceMs, error = unreachable } of branches) {
        const txId = parseXid(xid)?.txId ?? "";
        const known = leftovers.get(txId) ?? { sinceMs, branches: [] };
        if (known.branches.some((branch) => branch.xid === xid)) continue; // two resources on one server
        const branch = { xid, resource, state: "prepared", error } as const;
        leftovers.set(txId, { sinceMs: Math.min(sinceMs, known.sinceMs), branches: [...known.branches, branch] });
      }
    }
    return leftovers;
  }

  async #dropLeftovers(tx: LogTransaction, txId: string): Promise<void> {
    for await (const { key, record } of this.#rows.records(tx, ["resource"], isResourceScan)) {
      const branches = record.branches.filter(({ xid }) => parseXid(xid)?.txId !== txId);
      const branchCount = Math.max(0, record.branchCount - (record.branches.length - branches.length));
      if (branches.length < record.branches.length) tx.put(key, JSON.stringify({ ...record, branches, branchCount }));
    }
  }
}

/** Lists the namespaces that have a log, with one read for each. */
export async function logNamespaces(db: Pick<Database, "withValues">): Promise<readonly string[]> {
  const rows = new LogRows(db, DEFAULT_NAMESPACE).db;
  const namespaces: string[] = [];
  for (let from = TM_SPACE; namespaces.length < IN_DOUBT_MAX;) {
    let space: unknown;
    for await (const [key] of rows.scan({ from: [from], to: [`${TM_SPACE}\u007f`], limit: 1, pageRows: 1 }))
      space = key[0];
    if (typeof space !== "string") break;
    const namespace = logNamespaceOf(space);
    if (namespace !== undefined) namespaces.push(namespace);
    from = `${space}\u0000`;
  }
  return namespaces;
}

function viewOf(txId: string, facts: Facts, leftovers: Leftovers): InDoubtTransaction | undefined {
  const left = leftovers.get(txId);
  const states = { commit: "committing", abort: "aborting", wait: "undecided", unknown: "orphaned" } as const;
  return recordedView(txId, facts) ?? (left && { txId, state: states[judge(facts).verdict], ...left });
}

function recordedView(
  txId: string,
  { decision, heuristic }: Pick<Facts, "decision" | "heuristic">,
): InDoubtTransaction | undefined {
  const sinceMs = decision?.decidedAtMs ?? heuristic?.foundAtMs;
  if (sinceMs === undefined) return undefined;
  const branches = (decision?.branches ?? heuristic?.branches ?? []).map(
    (branch): BranchView => ({
      xid: formatXid(txId, branch.branch),
      resource: branch.resource,
      state: branch.state ?? "prepared",
      error: "error" in branch ? branch.error : undefined,
    }),
  );
  return { txId, state: heuristic === undefined ? "committing" : "heuristic", sinceMs, branches };
}
