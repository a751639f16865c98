/**
 * Waits for runs to end. Local runs report their end directly. All other runs share one journal read at a time,
 * regardless of the number of callers. Each run is polled with backoff, and rarely if a notification is expected.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { Deferred } from "../../base/deferred.ts";
import { hasCode } from "../../base/errors.ts";
import type { Timer } from "../../ports/clock.ts";
import type { JournalNotification, RunView, Served } from "../journal.ts";
import { hasEnded, unknownRunError } from "../journals/journal-rules.ts";
import type { StatusChange } from "../run/run-events.ts";
import { type EnginePorts, type SagaEvent, sizesOf } from "./engine-options.ts";
import { isFree, nameOf, unservedReason } from "./unserved.ts";

/** The interval between polls of one run. */
const POLL_BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 1_000 };
/** The polling interval when the journal sends notifications, which can be lost. */
const NOTIFIED_POLL_MS = 10_000;
/** If a run is unowned for this long, its saga may not be registered in any process. */
const UNSERVED_MS = 5_000;
/** How long a caller waits for an unregistered version: a deployment may stop old processes before new ones start. */
const DEPLOYMENT_MS = 60_000;
/** How long credentials may be rejected before a wait fails. A token may be renewed late, or a node may lag. */
const DENIED_MS = 30_000;
/** NOT_FOUND: the journal's branch was deleted, or is being reset. */
const DENIALS = ["UNAUTHENTICATED", "ACCESS_DENIED", "NOT_FOUND"] as const;

export interface RunEnd extends StatusChange {
  /** It is parked because no process has registered its version. */
  readonly isUnserved?: boolean;
}

interface Awaited {
  readonly run: string;
  readonly end: Deferred<RunEnd>;
  dueMs: number;
  /** Callers that still wait. */
  callers: number;
  /** Polls since the last change. */
  polls: number;
  /** The journal will send a notification when the run ends. */
  isSubscribed: boolean;
  /** A notification has just arrived, so the run is polled before anything else. */
  isNotified: boolean;
  /** When the run was first seen without an owner. */
  freeSinceMs: number | undefined;
  /** It was evicted at that time, so it may have needed a worker for a much shorter time. */
  wasEvicted?: boolean;
  /** When its version was first seen unregistered. */
  unservedSinceMs: number | undefined;
}

export class Results {
  readonly #ports: EnginePorts;
  readonly #page: number;
  readonly #emit: (event: SagaEvent) => void;
  /** Whether a run executes in this process, so that the journal need not be polled. */
  readonly #isLocal: (run: string) => boolean;
  readonly #awaited = new Map<string, Awaited>();
  /** Runs that were started here, until they leave memory. */
  readonly #local = new Map<string, Deferred<RunEnd | undefined>>();
  /** Saga versions that were already reported as unserved. */
  readonly #unserved = new Set<string>();
  #timer: { readonly dueMs: number; readonly timer: Timer } | undefined;
  /** The first and the last of consecutive denied polls. */
  #denied: { readonly sinceMs: number; readonly lastMs: number } | undefined;
  #isPolling = false;
  /** The runs of the poll in flight. */
  #polled: ReadonlySet<string> | undefined;
  /** Set by `close`. */
  #closedError: Error | undefined;

  constructor(ports: EnginePorts, isLocal: (run: string) => boolean, emit: (event: SagaEvent) => void) {
    this.#ports = ports;
    this.#page = sizesOf(ports).page;
    this.#isLocal = isLocal;
    this.#emit = emit;
  }

  /**
   * Resolves when the run has ended or is parked. Fails with NOT_FOUND, UNAUTHENTICATED or ACCESS_DENIED; other
   * errors, as in an election, are retried. `signal`: the caller no longer waits, and the promise may never settle.
   */
  async of(run: string, signal?: AbortSignal): Promise<RunEnd> {
    if (this.#polled?.has(run) === true) {
      // The poll in flight may have read the run before the caller started or resumed it. Any later poll has not.
      try {
        const end = await this.#wait(run, signal);
        if (end.status !== "parked" || end.isUnserved === true) return end;
      } catch (error) {
        if (!hasCode(error, "NOT_FOUND")) throw error;
      }
    }
    return await this.#wait(run, signal);
  }

  async #wait(run: string, signal: AbortSignal | undefined): Promise<RunEnd> {
    signal?.throwIfAborted();
    if (this.#closedError !== undefined) throw this.#closedError;
    let awaited = this.#awaited.get(run);
    if (awaited === undefined) {
      const schedule = { callers: 0, dueMs: 0, polls: 0, isSubscribed: false, isNotified: false };
      awaited = { run, end: new Deferred(), ...schedule, freeSinceMs: undefined, unservedSinceMs: undefined };
      this.#awaited.set(run, awaited);
    }
    this.#pollNow(awaited);
    const own = awaited;
    own.callers++;
    const leave = (): void => {
      if (--own.callers === 0 && this.#awaited.get(run) === own) this.#remove(run);
    };
    signal?.addEventListener("abort", leave, { once: true });
    return await own.end.promise;
  }

  /** Resolves when a run in this process ends or is parked, or with undefined when it leaves. It is never polled. */
  ofLocal(run: string): Promise<RunEnd | undefined> {
    const end = this.#local.get(run) ?? new Deferred();
    // A handle may never await it. Unlike a plain promise, a `Deferred` then causes no unhandled rejection.
    if (this.#closedError !== undefined) end.reject(this.#closedError);
    else this.#local.set(run, end);
    return end.promise;
  }

  /** The run, or every run, has left this process. */
  left(run?: string): void {
    for (const id of run === undefined ? this.#local.keys() : [run]) {
      this.#local.get(id)?.resolve(undefined);
      this.#local.delete(id);
    }
  }

  ended(run: string, last: RunEnd): void {
    this.#local.get(run)?.resolve(last);
    this.#local.delete(run);
    this.#awaited.get(run)?.end.resolve(last);
    this.#remove(run);
  }

  #remove(run: string): void {
    this.#awaited.delete(run);
    this.#ports.journal.stopAwaiting?.(run);
  }

  notify(notification: Exclude<JournalNotification, { readonly type: "work" | "corrupt" }>): void {
    if (notification.type === "ended") {
      const awaited = this.#awaited.get(notification.run);
      if (awaited === undefined) return;
      awaited.isSubscribed = false; // notifications are one-shot
      awaited.isNotified = true;
      this.#pollNow(awaited);
      return;
    }
    for (const awaited of this.#awaited.values()) {
      awaited.isSubscribed = false; // the journal may have dropped the watch
      this.#pollNow(awaited);
    }
  }

  close(error: Error): void {
    this.#closedError = error;
    this.#timer?.timer.cancel();
    for (const { end } of this.#awaited.values()) end.reject(error);
    this.#awaited.clear();
    for (const end of this.#local.values()) end.reject(error);
    this.#local.clear();
  }

  #pollNow(awaited: Awaited): void {
    awaited.dueMs = this.#ports.clock.monotonicMs();
    awaited.polls = 0;
    this.#arm(awaited.dueMs);
  }

  #arm(dueMs: number): void {
    if (this.#isPolling || (this.#timer !== undefined && this.#timer.dueMs <= dueMs)) return;
    this.#timer?.timer.cancel();
    const { clock } = this.#ports;
    const timer = clock.timer(Math.max(0, dueMs - clock.monotonicMs()), () => void this.#pollAll());
    this.#timer = { dueMs, timer };
  }

  async #pollAll(): Promise<void> {
    this.#timer = undefined;
    this.#isPolling = true;
    for (let due = this.#due(); due.length > 0; due = this.#due()) {
      this.#polled = new Set(due.map(({ run }) => run));
      try {
        await this.#poll(due);
        this.#denied = undefined;
      } catch (error) {
        this.#emit({ type: "journal-failed", operation: "poll", error });
        if (!DENIALS.some((code) => hasCode(error, code))) continue;
        const nowMs = this.#ports.clock.monotonicMs();
        // The credentials may have been accepted again while nothing was awaited.
        const { sinceMs } = this.#denied && nowMs - this.#denied.lastMs < DENIED_MS ? this.#denied : { sinceMs: nowMs };
        this.#denied = { sinceMs, lastMs: nowMs };
        if (nowMs - sinceMs < DENIED_MS) continue;
        for (const awaited of due.filter((it) => this.#awaited.get(it.run) === it)) {
          awaited.end.reject(error);
          this.#remove(awaited.run);
        }
      }
    }
    this.#isPolling = false;
    this.#polled = undefined;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { dueMs } of this.#awaited.values()) nextMs = Math.min(nextMs, dueMs);
    if (nextMs < Number.POSITIVE_INFINITY) this.#arm(nextMs);
  }

  /** Returns at most one page of runs that are due for a poll. Their next poll is already scheduled. */
  #due(): readonly Awaited[] {
    const nowMs = this.#ports.clock.monotonicMs();
    const due: Awaited[] = [];
    for (const awaited of this.#awaited.values()) {
      if (due.length === this.#page) break;
      if (awaited.dueMs > nowMs) continue;
      awaited.dueMs = nowMs + pollDelayOf(awaited);
      awaited.polls++;
      if (!this.#isLocal(awaited.run)) due.push(awaited);
    }
    if (due.length < this.#page) return due;
    // They move to the end, because they may be due again before the runs behind them have been polled.
    for (const awaited of due) {
      this.#awaited.delete(awaited.run);
      this.#awaited.set(awaited.run, awaited);
    }
    return due;
  }

  /** Avoids rereading long inputs, and reads a long result only once it exists. */
  async #views(runs: readonly string[]): Promise<readonly (RunView | undefined)[]> {
    const { journal } = this.#ports;
    const views = await journal.views(runs, true);
    const ended = views.filter((view) => view?.status === "completed" || view?.status === "aborted");
    const omitted = ended.flatMap((view) => (view === undefined || view.data !== undefined ? [] : [view.id]));
    if (omitted.length === 0) return views;
    // A run can be purged between the two reads.
    const full = new Map((await journal.views(omitted)).map((view, index) => [omitted[index], view]));
    return views.map((view) => (full.has(view?.id) ? full.get(view?.id) : view));
  }

  async #poll(due: readonly Awaited[]): Promise<void> {
    const { journal } = this.#ports;
    const unknown = due.filter(({ isSubscribed, isNotified }) => !isSubscribed && !isNotified);
    for (const awaited of due) awaited.isNotified = false;
    if (journal.await !== undefined && unknown.length > 0) {
      // Subscribe before reading, or an end between the two would be missed.
      await this.#subscribe(unknown);
    }
    const views = await this.#views(due.map(({ run }) => run));
    let deployed: Promise<readonly Served[]> | undefined;
    for (const [index, awaited] of due.entries()) {
      const { run, end } = awaited;
      const view = views[index];
      if (view === undefined) {
        end.reject(unknownRunError(run)); // there is no end to wait for
        if (this.#awaited.get(run) === awaited) this.#remove(run);
        continue;
      }
      if (this.#isUnclaimed(awaited, view)) {
        deployed ??= journal.deployed();
        this.#reportUnclaimed(awaited, view, unservedReason(view, await deployed));
      }
      if (!hasEnded(view.status) && view.status !== "parked") continue;
      const { id, status, data, note } = view;
      this.ended(id, { status, data, note });
    }
  }

  /** A notification may arrive before the response, and takes precedence: the run is no longer watched. */
  async #subscribe(runs: readonly Awaited[]): Promise<void> {
    let isSubscribed = false;
    for (const awaited of runs) awaited.isSubscribed = true;
    try {
      isSubscribed = (await this.#ports.journal.await?.(runs.map(({ run }) => run))) === true;
    } finally {
      for (const awaited of runs) awaited.isSubscribed &&= isSubscribed;
    }
  }

  #isUnclaimed(awaited: Awaited, view: RunView): boolean {
    const nowMs = this.#ports.clock.monotonicMs();
    if (awaited.freeSinceMs === undefined) awaited.wasEvicted = view.wakeMs !== undefined;
    awaited.freeSinceMs = isFree(view) ? (awaited.freeSinceMs ?? nowMs) : undefined;
    if (nowMs - (awaited.freeSinceMs ?? nowMs) >= UNSERVED_MS) return true;
    awaited.unservedSinceMs = undefined;
    return false;
  }

  /** Reports an unowned run, whose caller would otherwise wait without a reason. `note`: no process has its version. */
  #reportUnclaimed(awaited: Awaited, view: RunView, note: string | undefined): void {
    const { id: run, saga } = view;
    if (note === undefined && (view.wakeMs !== undefined || awaited.wasEvicted === true)) {
      awaited.freeSinceMs = undefined; // an evicted run needs no worker yet
      return;
    }
    const name = nameOf(view);
    const reason = note ?? `no process that has registered ${name} has capacity for it`;
    if (!this.#unserved.has(name)) this.#emit({ type: "run-unserved", run, saga, reason });
    this.#unserved.add(name);
    const nowMs = this.#ports.clock.monotonicMs();
    awaited.unservedSinceMs = note === undefined ? undefined : (awaited.unservedSinceMs ?? nowMs);
    if (nowMs - (awaited.unservedSinceMs ?? nowMs) < DEPLOYMENT_MS) return;
    this.ended(run, { status: "parked", data: undefined, note, isUnserved: true });
  }
}

function pollDelayOf({ isSubscribed, freeSinceMs, polls }: Awaited): number {
  if (!isSubscribed) return backoffMs(POLL_BACKOFF, polls + 1);
  return freeSinceMs === undefined ? NOTIFIED_POLL_MS : UNSERVED_MS;
}
