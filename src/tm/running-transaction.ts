/**
 * One transaction in its coordinator's process: runs the application's function, and performs the effects of
 * `coordinator.ts`. It outlives the call of `tm.run` until its second phase has ended and that is recorded.
 *
 * tm/awaited-work. The transaction aborts if its function returns before a `tx.use`. Otherwise a missing `await` would
 *     commit the part of the work that happened to be fast enough.
 */
import { assert } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Timer } from "../ports/clock.ts";
import { Coordinator, type CoordinatorEffect, type CoordinatorEvent } from "./coordinator.ts";
import { type BranchReport, contradicts, recordEnds } from "./log/branch-ends.ts";
import type { Epoch } from "./log/epoch.ts";
import { encodeResult, type KeyClaim } from "./log/idempotency-keys.ts";
import { type Decision, type EndState, shortened } from "./log/records.ts";
import { CALL_TIMEOUT_MS, endStateOf, type ManagedResource } from "./managed-resource.ts";
import type { Transaction } from "./manager-api.ts";
import type { ManagerContext } from "./manager-settings.ts";
import type { Resources } from "./resource.ts";
import {
  type AbortReason,
  TransactionAborted,
  TransactionHeuristic,
  TransactionInDoubt,
  unawaitedWork,
} from "./transaction-errors.ts";
import { judge } from "./verdict.ts";
import { formatXid, type Xid } from "./xid.ts";

/** The caller learns of an abort when the locks are released, but no later than this. */
export const ROLLBACK_WAIT_MS = 1_000;
/** A commit that keeps failing checks this often whether the log still has its decision: about once a minute. */
const FAILURES_PER_CHECK = 16;

export interface TransactionPlan {
  readonly txId: string;
  readonly epoch: Epoch;
  readonly resources: readonly ManagedResource[];
  readonly key: string | undefined;
  /** As in `KeyClaim`. */
  readonly isHeld: boolean;
  readonly ack: "decided" | "applied";
  /** On the monotonic clock. The manager calls `interrupt` then. */
  readonly deadlineMs: number;
  /** The number of calls of `run` in progress, including this one. */
  readonly concurrency: number;
  /** A rollback has failed, so the resource needs a scan. */
  readonly onOrphan: (resource: ManagedResource) => void;
}

/** `key-taken`: another transaction has the key, and this one was rolled back. */
export type Reply = { readonly type: "committed"; readonly value: unknown } | { readonly type: "key-taken" };

export class RunningTransaction {
  readonly #context: ManagerContext;
  readonly #plan: TransactionPlan;
  readonly #machine = new Coordinator();
  readonly #aborted = new AbortController();
  readonly #reply = new Deferred<Reply>();
  readonly #ended = new Deferred<void>();
  readonly #clients = new Map<string, Promise<unknown>>();
  /** The resources whose `tx.use` has not finished. */
  readonly #beginning = new Set<string>();
  readonly #startMs: number;
  #isWorking = true;
  #isFinished = false;
  #value: unknown;
  #claim: KeyClaim | undefined;
  /** The first reason for an abort. */
  #failure: { readonly error: unknown } | "key-taken" | undefined;
  #decision: Decision | undefined;
  /** The branches that the logged decision names. */
  #logged: readonly number[] | undefined;
  /** The number of ended branches in the last report of a failed commit that the log has accepted. */
  #reportedCount = 0;
  /** An operator or another manager has ended the decision in the log, so failed commits are no longer retried. */
  #isReleased = false;
  #lastError: unknown;
  #replyTimer: Timer | undefined;

  constructor(context: ManagerContext, plan: TransactionPlan) {
    this.#context = context;
    this.#plan = plan;
    this.#startMs = context.clock.monotonicMs();
  }

  get epoch(): Epoch {
    return this.#plan.epoch;
  }

  /** Undefined: not final yet. */
  get decision(): Decision | undefined {
    return this.#decision;
  }

  /** Whether the second phase has ended. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Resolves when this process has nothing left to do for the transaction. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  run<R extends Resources>(work: (tx: Transaction<R>) => unknown): Promise<Reply> {
    void this.#work(work);
    return this.#reply.promise;
  }

  /** Aborts the transaction if that is still possible. */
  abort(reason: AbortReason, source: { readonly resource?: string; readonly cause?: unknown } = {}): void {
    if (this.#machine.isAbortable) this.#fail(new TransactionAborted(this.#plan.txId, reason, source));
  }

  /** Aborts the transaction, or ends the caller's wait if it is too late for that (tm/final-decision). */
  interrupt(reason: AbortReason, cause?: unknown): void {
    this.abort(reason, { cause });
    if (reason === "closed" || this.#machine.isDeciding) this.#detach();
    if (this.#decision !== "abort") this.#reply.reject(this.#inDoubt(this.#decision === "commit", this.#lastError));
  }

  async #work<R extends Resources>(work: (tx: Transaction<R>) => unknown): Promise<void> {
    const { txId, key, isHeld } = this.#plan;
    const { clock, retentionMs } = this.#context;
    const use = (name: string): Promise<never> => this.#use(name) as Promise<never>; // typed by `Transaction<R>`
    try {
      this.#value = await work({ id: txId, signal: this.#aborted.signal, use });
      this.#isWorking = false;
      for (const name of this.#beginning) this.#abortUnawaited(name);
      if (key !== undefined) this.#claim = { key, isHeld, record: { txId, value: encodeResult(this.#value) } };
    } catch (error) {
      this.#fail(error);
    }
    // The timer of the deadline is late if the function has blocked the event loop
    if (clock.monotonicMs() >= this.#plan.deadlineMs) this.abort("timeout");
    // tm/ask-witnesses: a witness that forbids a one-phase commit lasts only for the retention
    const mayOutlast = this.#plan.deadlineMs - this.#startMs > retentionMs / 2;
    this.#step({ type: "worked", needsRecord: key !== undefined || mayOutlast });
  }

  #use(name: string): Promise<unknown> {
    const invalid = (why: string): Promise<never> =>
      Promise.reject(new AlthingError("REQUEST_INVALID", `Cannot use the resource ${String(name)}: ${why}`));
    if (this.#aborted.signal.aborted) return Promise.reject(this.#aborted.signal.reason);
    if (!this.#isWorking) {
      this.#abortUnawaited(name);
      return invalid("the function of the transaction has ended; await all of its work");
    }
    const { resources } = this.#plan;
    const managed = resources.find((resource) => resource.name === name);
    if (managed === undefined) return invalid(`the manager has only ${resources.map((one) => one.name).join(", ")}`);
    const client = this.#clients.get(name) ?? this.#begin(managed);
    client.catch(() => undefined); // the caller of `run` receives the error
    this.#clients.set(name, client);
    return client;
  }

  async #begin(managed: ManagedResource): Promise<unknown> {
    const { epoch, deadlineMs } = this.#plan;
    const { branch, resource } = managed;
    const { signal } = this.#aborted;
    const xid = this.#xid(branch);
    this.#beginning.add(managed.name);
    try {
      if (!epoch.knows(branch)) {
        await managed.identify();
        await epoch.declare(branch, managed.record);
        signal.throwIfAborted();
      }
      this.#step({ type: "enlist", branch, onePhase: resource.commitOnePhase !== undefined });
      const timeoutMs = Math.max(1, Math.ceil(deadlineMs - this.#context.clock.monotonicMs()));
      const client = resource.begin === undefined ? xid : await resource.begin(xid, { signal, timeoutMs });
      if (!signal.aborted) return client;
      void this.#rollback(managed); // the first rollback has overtaken this call
    } catch (cause) {
      this.abort("begin-failed", { resource: managed.name, cause });
    } finally {
      this.#beginning.delete(managed.name);
    }
    throw signal.reason;
  }

  /** tm/awaited-work */
  #abortUnawaited(resource: string): void {
    this.abort("begin-failed", { resource, cause: unawaitedWork("tx.use") });
  }

  #fail(error: unknown): void {
    if (!this.#machine.isAbortable) return;
    this.#failure = { error };
    this.#step({ type: "abort" });
  }

  #step(event: CoordinatorEvent): void {
    for (const effect of this.#machine.step(event)) void this.#perform(effect);
  }

  async #perform(effect: CoordinatorEffect): Promise<void> {
    switch (effect.type) {
      case "probe":
        return await this.#probe(effect.branches);
      case "prepare":
        return await this.#prepare(this.#resource(effect.branch));
      case "commit-one-phase":
        return this.#step({ type: "decided", decision: await this.#commitOnePhase(this.#resource(effect.branch)) });
      case "decide":
        return this.#step({ type: "decided", decision: await this.#decide(effect.branches) });
      case "conclude":
        return this.#conclude(effect.decision);
      case "commit":
        return await this.#commit(this.#resource(effect.branch));
      case "rollback": {
        const state = await this.#rollback(this.#resource(effect.branch));
        return this.#step({ type: "finished", branch: effect.branch, state });
      }
      case "end":
        await this.#end(effect.decision);
        return this.#ended.resolve();
    }
  }

  async #probe(branches: readonly number[]): Promise<void> {
    const { signal } = this.#aborted;
    const isReadOnly = async (branch: number): Promise<boolean> => {
      const { name, resource } = this.#resource(branch);
      try {
        return (await resource.isReadOnly?.(this.#xid(branch), { signal })) === true;
      } catch (cause) {
        this.abort("prepare-failed", { resource: name, cause });
        return false;
      }
    };
    const results = await Promise.all(branches.map(isReadOnly));
    this.#step({ type: "probed", readOnly: branches.filter((_, index) => results[index]) });
  }

  async #prepare(managed: ManagedResource): Promise<void> {
    const { branch, name } = managed;
    const { signal } = this.#aborted;
    const vote = await managed.prepare(this.#xid(branch), { signal }).catch((cause: unknown) => {
      this.abort("prepare-failed", { resource: name, cause });
      return undefined;
    });
    if (vote === "prepared" && signal.aborted)
      await this.#rollback(managed); // the first one may have overtaken it
    else if (vote !== undefined) this.#step({ type: "voted", branch, vote });
  }

  /** Any failure leaves the outcome open. The rollback then finds the witness, or forbids it. */
  async #commitOnePhase(managed: ManagedResource): Promise<Decision | "unknown"> {
    const { clock, lifetime, rows } = this.#context;
    const { txId, deadlineMs, epoch } = this.#plan;
    const xid = this.#xid(managed.branch);
    try {
      await managed.commitOnePhase(xid, Math.max(CALL_TIMEOUT_MS, Math.ceil(deadlineMs - clock.monotonicMs())));
      return "commit";
    } catch (cause) {
      this.#lastError = cause;
      this.#failure = { error: new TransactionAborted(txId, "commit-failed", { resource: managed.name, cause }) };
    }
    let state: EndState | undefined;
    const settle = async (): Promise<Decision | "unknown"> => {
      state ??= endStateOf(await managed.finish("rollback", xid));
      if (state === "committed") return "commit";
      if (state !== "rolled-back") {
        // tm/heuristic-kept
        const branches = [{ branch: managed.branch, resource: managed.name, state }];
        const heuristic = await recordEnds(this.#context, { txId, decision: "abort", branches, complete: true });
        if (heuristic !== undefined)
          this.#reply.reject(new TransactionHeuristic(txId, heuristic, this.#context.namespace));
        return "unknown";
      }
      if (epoch.session.isValid) return "abort";
      // tm/no-guess: the witness may have been pruned while this process was suspended
      const { verdict } = judge(await rows.facts(rows.db, txId));
      return verdict === "wait" ? "abort" : verdict;
    };
    return (await lifetime.persist(settle, (error) => managed.failed("rollback", error))) ?? "unknown";
  }

  async #decide(numbers: readonly number[]): Promise<Decision | "unknown"> {
    const { txId, epoch, concurrency } = this.#plan;
    const branches = numbers.map((branch) => {
      const { name, id } = this.#resource(branch);
      return { branch, resource: name, resourceId: id };
    });
    const record = { decidedAtMs: Math.round(this.#context.clock.wallMs()), branches };
    const result = await epoch.writer.decide({ txId, record, claim: this.#claim, startMs: this.#startMs, concurrency });
    if (result.type === "commit") this.#logged = numbers;
    if (result.type === "commit" || result.type === "unknown") return result.type;
    const source = "cause" in result ? { cause: result.cause } : {};
    this.#failure =
      result.type === "key-taken" ? result.type : { error: new TransactionAborted(txId, result.type, source) };
    return "abort";
  }

  #conclude(decision: Decision): void {
    this.#decision = decision;
    if (decision === "commit") {
      if (this.#plan.ack === "decided") this.#sendReply();
      return;
    }
    this.#aborted.abort(typeof this.#failure === "object" ? this.#failure.error : undefined);
    this.#replyTimer = this.#context.clock.timer(ROLLBACK_WAIT_MS, () => this.#sendReply());
  }

  async #commit(managed: ManagedResource): Promise<void> {
    const { branch } = managed;
    const onError = (error: unknown, failures: number): void => {
      this.#lastError = error;
      managed.failed("commit", error);
      // Not awaited: an outage of the log must not delay the next attempt
      this.#commitFailed(branch, error, failures).catch((cause: unknown) => this.#logFailed(cause));
    };
    const attempt = async () => (this.#isReleased ? "released" : await managed.finish("commit", this.#xid(branch)));
    const state = await this.#context.lifetime.persist(attempt, onError);
    if (state === "released") this.#step({ type: "released", branch });
    else if (state !== undefined) this.#step({ type: "finished", branch, state: endStateOf(state) });
  }

  async #commitFailed(branch: number, error: unknown, failures: number): Promise<void> {
    const { rows } = this.#context;
    if (failures % FAILURES_PER_CHECK === 0) {
      // Neither basis can turn into a presumed abort (tm/horizon-first), so no scan rolls the branch back
      const { basis } = judge(await rows.facts(rows.db, this.#plan.txId));
      if (basis === "ended" || basis === "forgotten") this.#isReleased = true;
    }
    if (this.#isReleased || (failures & (failures - 1)) !== 0) return; // failures 1, 2, 4, 8, …
    // For operators, and so that a manager that reaches only this resource can end the transaction
    const count = this.#machine.ends.size;
    await recordEnds(this.#context, this.#report("commit", { branch, error: shortened(messageOf(error)) }));
    this.#reportedCount = Math.max(this.#reportedCount, count);
  }

  /** One attempt, so that an outage accumulates nothing in memory. The scans find a branch that stays prepared. */
  async #rollback(managed: ManagedResource): Promise<EndState | undefined> {
    try {
      return endStateOf(await managed.finish("rollback", this.#xid(managed.branch)));
    } catch (error) {
      managed.failed("rollback", error);
      this.#plan.onOrphan(managed);
      return undefined;
    }
  }

  async #end(decision: Decision | "unknown"): Promise<void> {
    const { txId, epoch } = this.#plan;
    if (decision === "unknown") {
      this.#detach();
      return this.#reply.reject(this.#inDoubt(false, this.#lastError));
    }
    this.#isFinished = true;
    this.#replyTimer?.cancel();
    const ends = [...this.#machine.ends.values()];
    if (this.#isReleased) {
      this.#detach();
      this.#reply.reject(this.#inDoubt(true, this.#lastError));
    }
    // An operator may have forgotten a heuristic outcome that was reported before
    if (ends.slice(this.#isReleased ? this.#reportedCount : 0).some((state) => contradicts(decision, state))) {
      const report = this.#report(decision);
      const record = async () => ({ heuristic: await recordEnds(this.#context, report) });
      const recorded = await this.#context.lifetime.persist(record, (error) => {
        this.#logFailed(error);
        this.#reply.reject(this.#inDoubt(decision === "commit", error));
      });
      if (recorded === undefined) return this.#reply.reject(this.#inDoubt(decision === "commit"));
      if (recorded.heuristic !== undefined)
        this.#reply.reject(new TransactionHeuristic(txId, recorded.heuristic, this.#context.namespace));
    }
    this.#sendReply();
    await epoch.writer.end(txId, decision, this.#logged !== undefined);
  }

  /** Only the first reply has an effect. */
  #sendReply(): void {
    const failure = this.#failure;
    if (this.#decision === "commit") return this.#reply.resolve({ type: "committed", value: this.#value });
    assert(this.#decision === "abort" && failure !== undefined, "tm/no-guess: only a final outcome is reported");
    if (failure === "key-taken") this.#reply.resolve({ type: "key-taken" });
    else this.#reply.reject(failure.error);
  }

  #report(decision: Decision, failed?: { readonly branch: number; readonly error: string }): BranchReport {
    const ends = [...this.#machine.ends].map(([branch, state]) => ({ branch, state }));
    const all = failed === undefined ? ends : [...ends, failed];
    const branches = all.map((one) => ({ ...one, resource: this.#resource(one.branch).name }));
    const complete = ends.length === (this.#logged?.length ?? this.#clients.size);
    return { txId: this.#plan.txId, decision, branches, complete };
  }

  #detach(): void {
    for (const managed of this.#plan.resources) {
      try {
        if (!this.#clients.has(managed.name)) continue;
        // An async function also has the type of `detach`, and its unhandled rejection would end the process.
        const result: unknown = managed.resource.detach?.(this.#xid(managed.branch));
        if (result instanceof Promise) result.catch((error: unknown) => managed.failed("detach", error));
      } catch (error) {
        managed.failed("detach", error);
      }
    }
  }

  #logFailed(error: unknown): void {
    this.#context.emit({ type: "log-failed", operation: "record a branch", error });
  }

  #resource(branch: number): ManagedResource {
    const resource = this.#plan.resources[branch];
    assert(resource !== undefined, "a branch number is the position of its resource", { branch });
    return resource;
  }

  #xid(branch: number): Xid {
    return formatXid(this.#plan.txId, branch);
  }

  #inDoubt(committed: boolean, cause?: unknown): TransactionInDoubt {
    return new TransactionInDoubt(this.#plan.txId, committed, cause, this.#context.namespace);
  }
}
