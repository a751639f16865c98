/**
 * Implements `manager-api.ts` over a database and ports.
 * Owns    the current epoch, the running transactions, their deadlines, and the replay of idempotency keys.
 * Leaves  one transaction to `running-transaction.ts`, and those of other managers to `recovery.ts`.
 */
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import type { Database } from "../database/database.ts";
import { retryIdempotent } from "../database/retry-idempotent.ts";
import type { RunPorts } from "../database/transaction-runner.ts";
import { checkWaitOptions, Deadline, type WaitOptions, waitOptionNames, withDeadline } from "../ports/deadline.ts";
import { Lifetime } from "./lifetime.ts";
import { DecisionLog } from "./log/decision-log.ts";
import { Epoch } from "./log/epoch.ts";
import { checkKey, claimKeys, decodeResult, readKey } from "./log/idempotency-keys.ts";
import { KeyReleases } from "./log/key-releases.ts";
import { LogRows } from "./log/log-rows.ts";
import type { ForgetOptions, InDoubtTransaction, ResolveOptions } from "./log/log-views.ts";
import { type Decision, isRequestList, type KeyRecord, type ResourceScan, type ScanRequest } from "./log/records.ts";
import { ManagedResource } from "./managed-resource.ts";
import type { RunOptions, RunResult, Transaction, TransactionManager } from "./manager-api.ts";
import {
  checkSettings,
  KEY_RETENTION_MS,
  type ManagerContext,
  type ManagerSettings,
  RETENTION_MS,
  SHUTDOWN_TIMEOUT_MS,
} from "./manager-settings.ts";
import { DEFAULT_NAMESPACE } from "./namespace.ts";
import { inquire } from "./outcome-inquiry.ts";
import { Recovery } from "./recovery.ts";
import type { Resources } from "./resource.ts";
import { ROLLBACK_WAIT_MS, RunningTransaction } from "./running-transaction.ts";
import { TransactionAborted, TransactionHeuristic, TransactionInDoubt } from "./transaction-errors.ts";
import type { Outcome } from "./verdict.ts";

export interface ManagerPorts extends RunPorts {
  readonly db: Pick<Database, "withValues">;
  /** Called last by `close`. */
  readonly release?: (() => Promise<void>) | undefined;
}

const TIMEOUT_MS = 30_000;
/** Transactions whose end is not recorded yet. Only a second phase that keeps failing accumulates them. */
export const RUNNING_MAX = 10_000;
/** `open` waits this long for resources, and `close` for the log. */
const BRIEF_WAIT_MS = 2_000;
const POLL_MS = 50;
const runOptions = ["ack", "key", ...waitOptionNames] as const;

export class Manager<R extends Resources = Resources> implements TransactionManager<R> {
  readonly #context: ManagerContext;
  readonly #resources: readonly ManagedResource[];
  readonly #log: DecisionLog;
  readonly #recovery: Recovery;
  readonly #shutdownTimeoutMs: number;
  readonly #release: ManagerPorts["release"];
  readonly #running = new Map<string, RunningTransaction>();
  readonly #releases: KeyReleases;
  #epoch: Epoch;
  #calls = 0;
  #closing: Promise<void> | undefined;

  /** Fails with CONFIG_INVALID, and as a transaction does. A resource that is unreachable does not fail it. */
  static async open<R extends Resources>(ports: ManagerPorts, settings: ManagerSettings<R>): Promise<Manager<R>> {
    checkSettings(settings);
    const { db, clock, random } = ports;
    const { namespace = DEFAULT_NAMESPACE, onEvent } = settings;
    const lifetime = new Lifetime(ports);
    const context: ManagerContext = {
      clock,
      random,
      lifetime,
      rows: new LogRows(db, namespace),
      name: settings.name ?? "manager",
      namespace,
      retentionMs: settings.retentionMs ?? RETENTION_MS,
      keyRetentionMs: settings.keyRetentionMs ?? KEY_RETENTION_MS,
      // In a microtask, so that a listener that throws cannot interrupt the protocol
      emit: (event) => void (lifetime.isStopped || Promise.resolve(event).then(onEvent)),
    };
    const resources = Object.entries(settings.resources).map(
      ([name, resource], branch) => new ManagedResource(context, name, branch, resource),
    );
    const identify = (managed: ManagedResource): Promise<void> =>
      lifetime
        .call(`reach ${managed.name}`, BRIEF_WAIT_MS, () => managed.identify())
        .catch((error: unknown) => {
          if (hasCode(error, "CONFIG_INVALID")) {
            const message = `Cannot open the resource ${managed.name}: ${messageOf(error)}`;
            throw new AlthingError("CONFIG_INVALID", message, { cause: error, details: { resource: managed.name } });
          }
          managed.failed("identify", error);
        });
    try {
      await Promise.all(resources.map(identify));
      const requests = (await context.rows.get(context.rows.db, ["requests"], isRequestList)) ?? [];
      const epoch = await openEpoch(context, resources);
      const log = new DecisionLog(db, ports, namespace);
      return new Manager(
        context,
        { resources, epoch, log, requests, release: ports.release },
        settings.shutdownTimeoutMs,
      );
    } catch (error) {
      lifetime.stop();
      throw error;
    }
  }

  private constructor(
    context: ManagerContext,
    parts: {
      readonly resources: readonly ManagedResource[];
      readonly epoch: Epoch;
      readonly log: DecisionLog;
      readonly requests: readonly ScanRequest[];
      readonly release: ManagerPorts["release"];
    },
    shutdownTimeoutMs: number = SHUTDOWN_TIMEOUT_MS,
  ) {
    const { resources, epoch } = parts;
    this.#context = context;
    this.#resources = resources;
    this.#log = parts.log;
    this.#releases = new KeyReleases(context);
    this.#release = parts.release;
    this.#shutdownTimeoutMs = shutdownTimeoutMs;
    this.#epoch = epoch;
    this.#enter(epoch);
    const host = { resources, epoch: () => this.#epoch, isRunning: (txId: string) => this.#running.has(txId) };
    this.#recovery = new Recovery(context, host, parts.requests);
  }

  run<T>(work: (tx: Transaction<R>) => T | Promise<T>, options: RunOptions = {}): Promise<RunResult<T>> {
    return this.#run(work, options, false);
  }

  /** For `ctx.atomic`, and not public. As `run`, but the retention of its key begins only with `releaseKeys`. */
  runHeld<T>(work: (tx: Transaction<R>) => T | Promise<T>, options: RunOptions): Promise<RunResult<T>> {
    return this.#run(work, options, true);
  }

  /** The keys must never be used again. */
  releaseKeys(keys: readonly string[]): void {
    this.#releases.add(keys);
  }

  async #run<T>(
    work: (tx: Transaction<R>) => T | Promise<T>,
    options: RunOptions,
    isHeld: boolean,
  ): Promise<RunResult<T>> {
    checkRun(work, options);
    const { clock, rows } = this.#context;
    const { timeoutMs = TIMEOUT_MS, signal, ack = "applied", key } = options;
    if (signal?.aborted === true) throw new TransactionAborted(undefined, "signal", { cause: signal.reason });
    if (this.#closing !== undefined) throw new TransactionAborted(undefined, "closed");
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const deadline = new Deadline(clock, "run the transaction", { timeoutMs, signal });
    const reason = (): "signal" | "timeout" => (hasCode(deadline.signal.reason, "ABORTED") ? "signal" : "timeout");
    const unavailable = (cause: unknown): never => {
      if (hasCode(cause, "DATA_CORRUPT")) throw cause;
      if (signal?.aborted === true) throw new TransactionAborted(undefined, "signal", { cause: signal.reason });
      throw new TransactionAborted(undefined, this.#closing === undefined ? "log-unavailable" : "closed", { cause });
    };
    this.#calls++;
    try {
      const earlier = key === undefined ? key : await deadline.race(readKey(rows, rows.db, key)).catch(unavailable);
      if (earlier !== undefined) return await this.#replay(earlier, ack, deadline);
      if (!this.#epoch.session.isValid) await deadline.race(this.#whenValid(deadline.signal)).catch(unavailable);
      if (deadline.signal.aborted) throw new TransactionAborted(undefined, reason());
      const { txId, running } = this.#begin({ key, isHeld, ack, deadlineMs });
      deadline.signal.addEventListener("abort", () => running.interrupt(reason(), signal?.reason));
      const reply = await running.run(work).catch(async (error: unknown) => {
        // The work may have failed because of the changes of a concurrent attempt with its key
        if (key === undefined || running.decision !== "abort" || error instanceof TransactionHeuristic) throw error;
        const other = await deadline.race(readKey(rows, rows.db, key)).catch(() => undefined);
        if (other?.txId === undefined) throw error;
        return { type: "key-taken" } as const;
      });
      if (reply.type === "committed") return { txId, value: reply.value as T, replayed: false };
      const winner = await deadline.race(readKey(rows, rows.db, key ?? "")).catch(unavailable);
      return await this.#replay(winner ?? {}, ack, deadline);
    } finally {
      this.#calls--;
      deadline.close();
    }
  }

  async outcome(txId: string, options: WaitOptions = {}): Promise<Outcome> {
    return await this.#call("find the outcome", options, [], async () => {
      const running = this.#running.get(txId);
      const outcome = await inquire(this.#context, this.#resources, txId);
      // The log learns of ends lazily
      if (outcome !== "pending" || running?.decision === undefined) return outcome;
      return running.decision === "commit" ? "committed" : "aborted";
    });
  }

  async settle<T = unknown>(key: string, options: WaitOptions = {}): Promise<RunResult<T> | undefined> {
    checkKey(key);
    checkKnownOptions("settle the key", options, waitOptionNames);
    this.#checkOpen("settle the key");
    const { rows, clock } = this.#context;
    const { signal, timeoutMs = TIMEOUT_MS } = options;
    const deadline = new Deadline(clock, "settle the key", { signal, timeoutMs });
    const settle = (): Promise<KeyRecord | undefined> =>
      rows.db.transaction(
        async (tx) => {
          await claimKeys(this.#context, tx, [{ key, record: {} }]);
          return await readKey(rows, tx, key);
        },
        { signal: deadline.signal },
      );
    try {
      const record = await deadline.race(retryIdempotent(settle));
      return record?.txId === undefined ? undefined : await this.#replay(record, "applied", deadline);
    } finally {
      deadline.close();
    }
  }

  inDoubt(options: WaitOptions = {}): Promise<readonly InDoubtTransaction[]> {
    return this.#call("list the transactions in doubt", options, [], async () => {
      const running = new Map(this.#running);
      const listed = await this.#log.inDoubt();
      return listed.filter(({ txId, state }) => state !== "committing" || running.get(txId)?.isFinished !== true);
    });
  }

  resolve(txId: string, decision: Decision, options: ResolveOptions & WaitOptions): Promise<void> {
    return this.#call("resolve the transaction", options ?? {}, ["operator", "reason"], async () => {
      await this.#log.resolve(txId, decision, options ?? {});
      await this.#recovery.scan(false);
    });
  }

  forget(txId: string, options: ForgetOptions & WaitOptions = {}): Promise<void> {
    return this.#call("forget the transaction", options, ["force"], () => this.#log.forget(txId, options));
  }

  scan(options: { readonly dryRun?: boolean | undefined } & WaitOptions = {}): Promise<readonly ResourceScan[]> {
    return this.#call("scan", options, ["dryRun"], () => this.#recovery.scan(options.dryRun === true));
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    const { lifetime } = this.#context;
    const wait = (timeoutMs: number, work: () => Promise<unknown>): Promise<unknown> =>
      lifetime.call("close", Math.min(timeoutMs, TIMER_MS_MAX), work).catch(() => undefined);
    const allEnded = (): Promise<unknown> => Promise.all([...this.#running.values()].map(({ ended }) => ended));
    for (const { epoch } of this.#running.values()) epoch.writer.hurry();
    await wait(this.#shutdownTimeoutMs, allEnded);
    for (const running of this.#running.values()) running.abort("closed");
    await wait(ROLLBACK_WAIT_MS, allEnded);
    this.#recovery.stop();
    await wait(BRIEF_WAIT_MS, () => Promise.all([this.#releases.flush(), this.#epoch.session.end()]));
    lifetime.stop();
    for (const running of this.#running.values()) running.interrupt("closed");
    await this.#release?.();
  }

  #begin(call: {
    readonly key: string | undefined;
    readonly isHeld: boolean;
    readonly ack: "decided" | "applied";
    readonly deadlineMs: number;
  }): {
    readonly txId: string;
    readonly running: RunningTransaction;
  } {
    if (this.#closing !== undefined) throw new TransactionAborted(undefined, "closed");
    if (this.#running.size >= RUNNING_MAX) {
      const why = `${RUNNING_MAX} transactions of this manager are unfinished; see tm.inDoubt(), and retry later`;
      throw new AlthingError("GROUP_OVERLOADED", `Cannot run the transaction: ${why}`);
    }
    const epoch = this.#epoch;
    const { txId, release } = epoch.issue();
    const onOrphan = (resource: ManagedResource): void => this.#recovery.scanSoon(resource);
    const running = new RunningTransaction(this.#context, {
      ...call,
      concurrency: this.#calls,
      txId,
      epoch,
      resources: this.#resources,
      onOrphan,
    });
    this.#running.set(txId, running);
    void running.ended.then(() => {
      this.#running.delete(txId);
      release();
    });
    return { txId, running };
  }

  /** tm/once-per-key: the result of the transaction that owns the key. */
  async #replay<T>(record: KeyRecord, ack: "decided" | "applied", deadline: Deadline): Promise<RunResult<T>> {
    const { rows, lifetime, namespace } = this.#context;
    const { txId } = record;
    if (txId === undefined) throw new TransactionAborted(undefined, "key-settled");
    for (; !lifetime.isStopped; await lifetime.sleep(POLL_MS)) {
      const { decision, heuristic } = await deadline.race(rows.facts(rows.db, txId)).catch((cause: unknown) => {
        throw new TransactionInDoubt(txId, true, cause, namespace);
      });
      if (heuristic !== undefined) throw new TransactionHeuristic(txId, heuristic, namespace);
      if (decision === undefined || ack === "decided")
        return { txId, value: decodeResult(record) as T, replayed: true };
    }
    throw new TransactionInDoubt(txId, true, undefined, namespace);
  }

  /** A transaction that begins without a valid session would probably be fenced. */
  async #whenValid(signal: AbortSignal): Promise<void> {
    const { lifetime } = this.#context;
    while (!this.#epoch.session.isValid && !signal.aborted && this.#closing === undefined) {
      const { denial, session } = this.#epoch;
      if (denial !== undefined && !session.lost.aborted) throw denial;
      await lifetime.sleep(POLL_MS);
    }
  }

  #enter(epoch: Epoch): void {
    const { emit, lifetime } = this.#context;
    this.#epoch = epoch;
    emit({ type: "epoch-opened", epoch: epoch.id });
    const replace = async (): Promise<void> => {
      emit({ type: "epoch-lost", epoch: epoch.id });
      for (const running of this.#running.values()) if (running.epoch === epoch) running.abort("fenced");
      const next = await lifetime.persist(
        async () => (this.#closing === undefined ? await openEpoch(this.#context, this.#resources) : undefined),
        (error) => emit({ type: "log-failed", operation: "open an epoch", error }),
      );
      if (next === undefined) return;
      if (this.#closing === undefined) this.#enter(next);
      else await next.session.end();
    };
    epoch.session.lost.addEventListener("abort", () => void replace());
  }

  async #call<T>(action: string, options: WaitOptions, known: readonly string[], work: () => Promise<T>): Promise<T> {
    checkKnownOptions(action, options, [...known, ...waitOptionNames]);
    for (const flag of ["force", "dryRun"])
      if (!["boolean", "undefined"].includes(typeof Reflect.get(options, flag)))
        throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${flag} must be true or false`);
    this.#checkOpen(action);
    return await withDeadline(this.#context.clock, action, options, work);
  }

  #checkOpen(action: string): void {
    if (this.#closing !== undefined)
      throw new AlthingError("CLOSED", `Cannot ${action}: the transaction manager is closed`);
  }
}

function openEpoch(context: ManagerContext, resources: readonly ManagedResource[]): Promise<Epoch> {
  const records = resources.map(({ record }) => record);
  return Epoch.open(context, records);
}

function checkRun(work: unknown, options: RunOptions): void {
  const action = "run the transaction";
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${why}`);
  if (typeof work !== "function") throw invalid("the first argument must be a function, and the options follow it");
  checkKnownOptions(action, options, runOptions);
  checkWaitOptions(action, options);
  const { ack = "applied", timeoutMs = 0, key } = options;
  if (ack !== "applied" && ack !== "decided") throw invalid('ack must be "applied" or "decided"');
  if (timeoutMs > TIMER_MS_MAX) throw invalid(`timeoutMs must be at most ${TIMER_MS_MAX}`);
  if (key !== undefined) checkKey(key);
}
