/**
 * Finishes what other coordinators have left in one resource: the branches that it lists as prepared, and the
 * unconfirmed branches of decisions. Each resource has its own task, so one that hangs does not delay the others.
 * Source  Mohan, Lindsay & Obermarck 1986, section 3; X/Open XA 1991, section 3.6 (recovery).
 *
 * tm/no-orphan. (I4) A prepared branch whose verdict is commit or abort is finished by the next scan of any manager
 *     that reaches its resource. The commit of a live manager is left to that manager for one scan.
 */
import { AssertionError } from "../base/assert.ts";
import { backoffMs } from "../base/backoff.ts";
import { messageOf } from "../base/errors.ts";
import { BackgroundTask } from "../ports/background-task.ts";
import { noopObserver } from "../ports/observer.ts";
import { contradicts, recordAbort, recordEnds } from "./log/branch-ends.ts";
import {
  type BranchRecord,
  isDecisionRecord,
  isResourceScan,
  isTime,
  type ResourceScan,
  SCANNED_MAX,
  type ScannedBranch,
  shortened,
} from "./log/records.ts";
import { prunableRanges } from "./log/retention.ts";
import { endStateOf, type ManagedResource, ownerAmong } from "./managed-resource.ts";
import type { ManagerContext } from "./manager-settings.ts";
import type { PreparedBranch } from "./resource.ts";
import { judge, outcomeOf } from "./verdict.ts";
import { formatXid, parseTxId, parseXid, type XidParts } from "./xid.ts";

const SCAN_INTERVAL_MS = 10_000;
const WATCH_INTERVAL_MS = 2_000;
const RETRY = { initialDelayMs: 500, maxDelayMs: SCAN_INTERVAL_MS } as const;
/** An unchanged result is stored again after this time. Witnesses are pruned as often. */
const REFRESH_MS = 60_000;
/** Branches that are finished concurrently. */
export const SCAN_CONCURRENCY = 8;

export interface ScannerHost {
  readonly resources: readonly ManagedResource[];
  /** The id of the log. */
  log(): string;
  /** Whether this process still coordinates the transaction. */
  isRunning(txId: string): boolean;
}

export class ResourceScanner {
  readonly #context: ManagerContext;
  readonly #managed: ManagedResource;
  readonly #host: ScannerHost;
  readonly #task: BackgroundTask;
  #queue: Promise<unknown> = Promise.resolve();
  /** What the last scan has found, by xid. */
  #seen: ReadonlyMap<string, ScannedBranch> = new Map();
  #unconfirmed: ReadonlySet<string> = new Set();
  #pruned: ReadonlySet<string> = new Set();
  #prunedAtMs = Number.NEGATIVE_INFINITY;
  /** The stored result lists a branch that will soon be finished. */
  #isWatching = false;
  #failures = 0;

  constructor(context: ManagerContext, managed: ManagedResource, host: ScannerHost) {
    this.#context = context;
    this.#managed = managed;
    this.#host = host;
    this.#task = new BackgroundTask(
      { clock: context.clock, observer: noopObserver },
      {
        name: "tm-scan",
        intervalMs: () => {
          if (this.#failures > 0) return backoffMs(RETRY, this.#failures);
          return this.#isWatching ? WATCH_INTERVAL_MS : SCAN_INTERVAL_MS;
        },
        step: () => this.#step(),
      },
    );
  }

  wake(delayMs = 0): void {
    this.#task.wake(delayMs);
  }

  stop(): void {
    this.#task.stop();
  }

  /** Fails only as the log does. A resource that fails is reported in the result. */
  scan(dryRun: boolean): Promise<ResourceScan> {
    const scan = this.#queue.then(() => this.#scan(dryRun));
    this.#queue = scan.catch(() => undefined);
    return scan;
  }

  async #step(): Promise<"idle"> {
    try {
      const { error, branches } = await this.scan(false);
      const hasFailed = error !== undefined || branches.some((branch) => branch.error !== undefined);
      this.#failures = hasFailed ? this.#failures + 1 : 0;
      if (error === undefined) await this.#prune(branches.filter(({ finished }) => !finished));
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#failures++;
      this.#context.emit({ type: "log-failed", operation: "scan", error });
    }
    return "idle";
  }

  async #scan(dryRun: boolean): Promise<ResourceScan> {
    const managed = this.#managed;
    let listed: readonly PreparedBranch[];
    try {
      await managed.identify();
      listed = await managed.recover();
    } catch (error) {
      managed.failed("recover", error);
      const failed = { ...this.#result([], 0), error: shortened(messageOf(error)) };
      if (!dryRun) await this.#store(failed);
      return failed;
    }
    const log = this.#host.log();
    const own = listed.flatMap((branch) => {
      const parts = parseXid(branch.xid);
      return parts?.log === log ? [{ ...parts, xid: branch.xid, preparedAtMs: branch.preparedAtMs }] : [];
    });
    const found = (await inGroups(own, (branch) => this.#examine(branch, dryRun))).filter((one) => one !== undefined);
    const foreignCount = listed.length - own.length;
    if (dryRun) return this.#result(found, foreignCount);
    // A branch that is seen once usually belongs to a healthy transaction
    const isLeft = ({ xid, verdict, finished, error }: ScannedBranch): boolean =>
      !finished && (verdict === "unknown" || error !== undefined || this.#seen.has(xid));
    const left = found.filter(isLeft);
    this.#isWatching = left.some(({ verdict }) => verdict !== "unknown");
    this.#seen = new Map(found.map((branch) => [branch.xid, branch]));
    await this.#confirmDecisions();
    await this.#store(this.#result(left, foreignCount));
    return this.#result(found, foreignCount);
  }

  /** Returns undefined for a branch that another resource of this manager owns: a server may list all its databases. */
  async #examine(prepared: XidParts & PreparedBranch, dryRun: boolean): Promise<ScannedBranch | undefined> {
    const { rows, clock, emit } = this.#context;
    const managed = this.#managed;
    const { xid, txId, branch, preparedAtMs } = prepared;
    const facts = await rows.facts(rows.db, txId);
    const recorded = facts.epoch?.resources[branch]?.id ?? "";
    const owner = recorded === "" ? managed.id : recorded;
    if (owner !== managed.id && this.#host.resources.some(({ id }) => id === owner)) return undefined;
    const { verdict, basis } = judge(facts);
    const before = this.#seen.get(xid);
    const sinceMs = before?.sinceMs ?? (isTime(preparedAtMs) ? Number(preparedAtMs) : clock.wallMs());
    const found = { xid, verdict, basis, sinceMs, finished: false };
    if (dryRun || verdict === "wait" || this.#host.isRunning(txId)) return found;
    if (verdict === "unknown") {
      if (before?.verdict !== verdict) emit({ type: "orphan-found", xid, resource: managed.name });
      return found; // tm/no-guess
    }
    if (verdict === "commit" && facts.hasSession && before === undefined) return found;
    const end = await this.#finish(verdict === "commit" ? "commit" : "rollback", xid);
    if (end.state === undefined) return { ...found, error: end.error };
    emit({ type: "branch-recovered", xid, resource: managed.name, decision: verdict });
    // tm/same-database
    if (owner === managed.id && contradicts(verdict, end.state)) {
      const branches = [{ branch, resource: managed.name, state: end.state }];
      await recordEnds(this.#context, { txId, decision: verdict, branches, complete: false });
    } else if (end.state === "rolled-back" && outcomeOf(facts) === "unknown") await recordAbort(this.#context, txId);
    return { ...found, finished: true };
  }

  /** Repeats the commit of unconfirmed branches. Most have committed, and the witness says so. */
  async #confirmDecisions(): Promise<void> {
    const { rows } = this.#context;
    const { name: resource } = this.#managed;
    const isOwn = (one: BranchRecord): boolean =>
      ownerAmong(this.#host.resources, one.resourceId, one.resource) === this.#managed;
    const unconfirmed: { readonly txId: string; readonly branch: number; readonly epoch: string }[] = [];
    for await (const { name: txId, record } of rows.records(rows.db, ["decision"], isDecisionRecord)) {
      const epoch = parseTxId(txId)?.epoch;
      if (epoch === undefined || this.#host.isRunning(txId)) continue;
      for (const { branch, state } of record.branches.filter(isOwn))
        if (state === undefined) unconfirmed.push({ txId, branch, epoch });
    }
    const live = new Set(unconfirmed.length === 0 ? [] : (await rows.sessions.scan()).sessions.map((one) => one.id));
    const due = unconfirmed.filter(({ txId, epoch }) => !live.has(epoch) || this.#unconfirmed.has(txId));
    this.#unconfirmed = new Set(unconfirmed.map(({ txId }) => txId));
    await inGroups(due, async ({ txId, branch }) => {
      const branches = [{ branch, resource, ...(await this.#finish("commit", formatXid(txId, branch))) }];
      await recordEnds(this.#context, { txId, decision: "commit", branches, complete: false });
    });
  }

  async #finish(method: "commit" | "rollback", xid: string): Promise<Pick<BranchRecord, "state" | "error">> {
    try {
      return { state: endStateOf(await this.#managed.finish(method, xid)) };
    } catch (error) {
      this.#managed.failed(method, error);
      return { error: shortened(messageOf(error)) };
    }
  }

  #result(branches: readonly ScannedBranch[], foreignCount: number): ResourceScan {
    const { name: resource, id: resourceId, kind } = this.#managed.record;
    const oldest = branches.toSorted((a, b) => a.sinceMs - b.sinceMs).slice(0, SCANNED_MAX);
    const scannedAtMs = this.#context.clock.wallMs();
    return { resource, resourceId, kind, scannedAtMs, branches: oldest, branchCount: branches.length, foreignCount };
  }

  /** Stores the result, so that the cluster can alert even when all managers are dead. */
  async #store(scan: ResourceScan): Promise<void> {
    const { rows, lifetime } = this.#context;
    if (lifetime.isStopped) return;
    const contentOf = (one: ResourceScan): string => JSON.stringify({ ...one, scannedAtMs: 0, foreignCount: 0 });
    await rows.db.transaction(async (tx) => {
      let last: ResourceScan | undefined;
      for await (const { key, record } of rows.records(tx, ["resource"], isResourceScan)) {
        const isSame = record.resourceId === scan.resourceId;
        if (record.resource === scan.resource && isSame) last = record;
        else if (record.resource === scan.resource && record.resourceId === "") tx.delete(key);
        else if (isSame && scan.error === undefined) {
          // The same database under another name, whose manager may be gone
          const branches = record.branches.filter(({ xid }) => this.#seen.get(xid)?.finished === false);
          if (branches.length < record.branches.length)
            tx.put(key, JSON.stringify({ ...record, branches, branchCount: branches.length }));
        }
      }
      const { scannedAtMs, error } = scan;
      const unreachableSinceMs = last?.unreachableSinceMs ?? scannedAtMs;
      const next = error === undefined ? scan : { ...(last ?? scan), scannedAtMs, error, unreachableSinceMs };
      if (last === undefined || contentOf(last) !== contentOf(next) || scannedAtMs - last.scannedAtMs >= REFRESH_MS)
        rows.put(tx, ["resource", scan.resource, scan.resourceId], next);
    });
  }

  /** tm/horizon-first. Also leaves the ranges with a branch that is still prepared: its witness is yet to appear. */
  async #prune(prepared: readonly ScannedBranch[]): Promise<void> {
    const { rows, clock } = this.#context;
    if (this.#managed.resource.prune === undefined || clock.monotonicMs() < this.#prunedAtMs + REFRESH_MS) return;
    this.#prunedAtMs = clock.monotonicMs();
    // An operator resolves an orphan from the witnesses of its sibling branches, which are in other resources
    for await (const { record } of rows.records(rows.db, ["resource"], isResourceScan))
      if (record.branches.some(({ verdict }) => verdict === "unknown")) return;
    const prunable = await prunableRanges(rows, this.#host.log());
    const ranges = prunable.filter(({ from, to }) => !prepared.some(({ xid }) => xid >= from && xid < to));
    try {
      for (const range of ranges) if (!this.#pruned.has(range.from + range.to)) await this.#managed.prune(range);
      this.#pruned = new Set(ranges.map(({ from, to }) => from + to));
    } catch (error) {
      this.#managed.failed("prune", error);
    }
  }
}

async function inGroups<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<readonly R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += SCAN_CONCURRENCY)
    results.push(...(await Promise.all(items.slice(at, at + SCAN_CONCURRENCY).map(work))));
  return results;
}
