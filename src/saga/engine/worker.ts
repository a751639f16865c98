/**
 * The owner of this process's runs: executes them, takes over those of expired workers, and polls for new ones.
 * Leaves  rows to `journal.ts`, a run to `live-run.ts`, writing to `batch-writer.ts`, heartbeats to `presence.ts`,
 *         waiting runs to `evictor.ts`, what a run leaves behind to `departures.ts`.
 * Source  Gray & Cheriton 1989 (Leases), section 2: the holder stops before the expiry, its successor starts after it.
 *
 * saga-worker/live-session. An attempt begins only while the worker's liveness session is valid. Other workers take
 *     over a run only after that session has expired, or when its process has certainly exited. So two processes never
 *     begin attempts of one run at the same time (liveness/holder-stops-first).
 * saga-worker/rejoin. A worker that was ended drops its runs and rejoins under a new id.
 * saga-worker/no-reclaim. A worker claims no run that it still has in memory, and a run stays there until its last
 *     write is acknowledged. So if the write that parked a run is retried after the run was resumed, the journal finds
 *     that this worker is not the owner, and changes nothing.
 * saga-worker/stale-inbox. A read of an inbox may return signals that the run has received meanwhile, or whose removal
 *     is not durable yet. The worker omits them, because after a checkpoint the run remembers only the newest ids.
 * saga-worker/graceful-shutdown. A graceful shutdown starts no attempt, and waits until those in flight have ended and
 *     are durable. So it causes no retries.
 * saga-worker/fair-claims. A worker claims unowned runs in the order in which its polls first listed them, so a backlog
 *     of one saga does not starve the others. After a poll without capacity, the next free slot is offered to them
 *     before a run that starts in this process.
 * saga-worker/isolated-failures. A claimed run whose home is unavailable stays owned, so that polls do not list it, but
 *     has no slot. Its claim is retried with a backoff. So is the end of an expired worker, for which no poll waits.
 *
 *     ms      0      500    1,000            3,400         4,000
 *     A       beat   beat   paused …         no attempt                wakes up: its next write fails; it rejoins
 *     B                     sees beat 2                    ends A, takes its runs
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { hasCode } from "../../base/errors.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { ExpiryTracker } from "../../database/liveness.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import { afterMicrotasks, type Clock, sleep, type Timer } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { wakeRun } from "../admission/admitter.ts";
import { UsageError } from "../failure.ts";
import type { ClaimedRun, InboxMessage, RunHeader, Served, WorkerView } from "../journal.ts";
import { HomeUnavailable } from "../journals/home-outages.ts";
import { isSuspended } from "../journals/journal-rules.ts";
import type { ChildRuns } from "../run/child-runs.ts";
import type { LentEntries } from "../run/cluster-sql-step.ts";
import { LiveRun, type RunChange, type RunHost } from "../run/live-run.ts";
import type { StatusChange } from "../run/run-events.ts";
import type { RunServices } from "../run/run-services.ts";
import type { AnySaga } from "../saga.ts";
import { BatchWriter, type RunBeginning } from "./batch-writer.ts";
import { deliverAll, historyOf } from "./claimed-run.ts";
import { CrashRecovery } from "./crash-recovery.ts";
import { Departures } from "./departures.ts";
import {
  type BatchSizes,
  type EnginePorts,
  type EngineSettings,
  EVICT_AFTER_MS,
  FAILURE_PAUSE_MS,
  SHUTDOWN_TIMEOUT_MS,
  sizesOf,
  type WorkerTimings,
  workerTimings,
} from "./engine-options.ts";
import { Evictor } from "./evictor.ts";
import { isIdleHeartbeat, Presence, ttlMsOf } from "./presence.ts";
import { placementOf } from "./queue-slots.ts";
import type { Queues } from "./queues.ts";
import { Retention } from "./retention.ts";
import { Suspensions } from "./suspensions.ts";
import { UnservedAlarm } from "./unserved.ts";

export interface WorkerHost {
  readonly services: RunServices;
  readonly children: ChildRuns;
  /** The run has ended, is parked, or was rejected (`undefined`). */
  finished(run: string, last: StatusChange | undefined): void;
  /** The run has left memory, and has not ended. */
  evicted(run: string): void;
  /** Notified of the entries that this worker adds to due lists, and of its polls. */
  readonly queues: Pick<Queues, "changed" | "expect" | "poll" | "hasRoom">;
  /** The first write of a new run is durable. */
  begun(run: string): void;
  /** The runs now belong to other workers. */
  ended(): void;
}

/** The factor by which polls slow down with work notifications. They then only need to detect expired workers. */
const POLL_FACTOR = 4;
/** The factor when there is no other worker that could expire, so polls only cover lost notifications. */
const POLL_FACTOR_ALONE = 40;

/** How often a shutdown checks whether the attempts and writes have ended. */
const DRAIN_CHECK_MS = 5;

/** saga-worker/isolated-failures */
const BACKOFF: Backoff = { initialDelayMs: FAILURE_PAUSE_MS, maxDelayMs: 10_000 };

interface Retry {
  readonly failures: number;
  /** On the monotonic clock. */
  readonly atMs: number;
}

export class Worker implements RunHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly payloadMax: number;
  readonly services: RunServices;
  readonly children: ChildRuns;
  readonly id: string;
  readonly #ports: EnginePorts;
  readonly #settings: EngineSettings;
  readonly #host: WorkerHost;
  readonly #served: readonly Served[];
  readonly #alarm: UnservedAlarm;
  readonly #writer: BatchWriter;
  readonly #runs = new Map<string, LiveRun>();
  /** Headers that are not written yet. */
  readonly #beginnings = new Map<LiveRun, RunBeginning>();
  /** Runs whose header is being written. Another run may have the id. */
  readonly #new = new Map<string, LiveRun>();
  readonly #expiry: ExpiryTracker;
  /** Workers that are being ended, or whose runs are being released. */
  readonly #releasing = new Set<string>();
  /** By worker: its end has failed. */
  readonly #endRetries = new Map<string, Retry>();
  readonly #presence: Presence;
  readonly #sizes: BatchSizes;
  readonly #timings: WorkerTimings;
  /** Unowned runs with a pending claim. A claim whose response was lost is retried. */
  readonly #claiming = new Set<string>();
  /** saga-worker/isolated-failures: claimed runs whose history could not be read, the longest waiting first. */
  readonly #unread = new Set<string>();
  #unreadRetry: Retry | undefined;
  /** saga-worker/fair-claims: the unowned runs that the last poll with capacity left, the longest known first. */
  #free: readonly string[] = [];
  /** The last poll had no capacity, so it did not list unowned runs. */
  #mayHaveBacklog = false;
  /** saga-early/spare-room: batches of runs that were woken early, and those that a poll has seen since. */
  #earlyBatches = 0;
  #polledBatches = 0;
  /** `spareSlots` has returned 0. */
  #isRoomAwaited = false;
  #pollTimer: Timer | undefined;
  #isPolling = false;
  /** An event has arrived since the last poll started. */
  #hasWork = false;
  /** The last poll found no remaining work and no other worker to monitor. */
  #isAlone = false;
  /** As in `RunHost`. Undefined before the first poll, and so before the first claim. */
  restoredMs: number | undefined;
  /** Runs whose inbox still has to be read. */
  readonly #signaled = new Set<string>();
  /** saga-worker/stale-inbox: the reads in flight, with the messages to omit. */
  readonly #reads = new Set<{ readonly run: string; readonly received: Set<string> }>();
  readonly #suspensions: Suspensions;
  readonly #recovery: CrashRecovery;
  readonly #evictor: Evictor;
  readonly #departures: Departures;
  readonly #retention: Retention;
  #purgeTimer: Timer | undefined;
  /** When the other workers were last seen. */
  #polledMs = 0;
  #isDraining = false;
  #isStopped = false;
  /** `worker-full` has been emitted. */
  #isFull = false;

  constructor(ports: EnginePorts, settings: EngineSettings, host: WorkerHost) {
    this.#ports = ports;
    this.#settings = settings;
    this.#host = host;
    this.#served = settings.sagas.map(({ name: saga, version }) => ({ saga, version }));
    this.#alarm = new UnservedAlarm(ports.journal, settings.onEvent);
    this.#timings = settings.timings ?? workerTimings;
    this.#sizes = sizesOf(ports);
    this.clock = ports.clock;
    this.random = ports.random;
    this.services = host.services;
    this.children = host.children;
    this.payloadMax = ports.journal.payloadMax;
    this.id = idOf(ports.random.bytes(12).toHex(), ports.processes?.own);
    this.#suspensions = new Suspensions(ports.journal, this.id, this.#sizes.page);
    this.#retention = new Retention(ports, settings);
    this.#writer = new BatchWriter(ports, this.id, {
      expiresMs: () => this.#retention.expiresMs,
      written: (run, entries) => this.#written(run, entries),
      rejected: (run) => this.#rejected(run),
      fenced: () => this.#ended(),
      awake: () => this.#presence.awake(),
      announce: (changes) => this.#suspensions.announce(changes),
      emit: settings.onEvent,
    });
    this.#recovery = new CrashRecovery({
      clock: this.clock,
      isAttempting: () => this.#isAttempting || [...this.#runs.values()].some((run) => run.lingering().length > 0),
      record: (run, isolation) => this.#recordIsolation(run, isolation),
    });
    const ownedRun = (id: string): LiveRun | undefined => (this.#new.has(id) ? undefined : this.#runs.get(id));
    this.#departures = new Departures(this.clock, ownedRun, host.queues);
    this.#evictor = new Evictor({
      ...{ clock: this.clock, runs: this.#runs, maxRuns: settings.maxRuns, page: this.#sizes.page },
      evictAfterMs: settings.evictAfterMs ?? EVICT_AFTER_MS,
      evict: (run, wakeMs) => this.#evict(run, wakeMs),
      wake: (run) => (this.#isStopped ? Promise.resolve() : wakeRun(ports, run).then(() => this.wake())),
      failed: (error) => this.#failed("confirm a wait", error),
    });
    this.#presence = new Presence(ports, this.#timings, this.id, {
      isIdle: () =>
        this.#runs.size + this.#claiming.size + this.#unread.size === 0 &&
        this.#writer.isIdle &&
        this.#suspensions.isDone,
      failed: (error) => this.#failed("beat", error),
      lost: () => this.#ended(),
    });
    this.#expiry = new ExpiryTracker(ports.clock);
  }

  /** saga-worker/fair-claims */
  get acceptsStarts(): boolean {
    return this.#hasCapacity && this.#freeSlots > 0 && !this.#mayHaveBacklog;
  }

  /** Pending claims have reserved their slots. */
  get #freeSlots(): number {
    return this.#settings.maxRuns - this.#runs.size - this.#claiming.size;
  }

  get #hasCapacity(): boolean {
    return this.#runs.size < this.#settings.maxRuns && !this.#isDraining;
  }

  get #isAttempting(): boolean {
    for (const run of this.#runs.values()) if (run.attempts().some(({ timer }) => timer !== undefined)) return true;
    return false;
  }

  async join(): Promise<void> {
    await this.#retention.readTime();
    const beganMs = this.clock.monotonicMs();
    await this.#ports.journal.join(this.id, this.#served); // other workers see heartbeat 0
    this.#presence.begin(beganMs);
    this.#schedulePurge();
    this.wake(); // runs may be waiting
  }

  /** Polls for inbox messages and unowned runs now. */
  wake(): void {
    this.#hasWork = true;
    if (this.#isStopped || this.#isPolling) return;
    this.#pollTimer?.cancel();
    this.#pollTimer = this.clock.timer(0, () => void this.#pollAll());
  }

  /** saga-early/spare-room */
  spareSlots(): number {
    const slots = this.#earlySlots(this.#evictor.spareSlots);
    this.#isRoomAwaited = slots === 0;
    return slots;
  }

  lastSlots(): number {
    return this.#earlySlots(this.#evictor.lastSlots);
  }

  #earlySlots(slots: number): number {
    if (this.#isDraining || this.#free.length > 0 || this.#polledBatches < this.#earlyBatches) return 0;
    return Math.max(0, slots - this.#claiming.size);
  }

  /** Waits for a hundredth of the slots, so that each round wakes many runs. */
  #offerRoom(): void {
    const wanted = Math.ceil(this.#settings.maxRuns / 100);
    if (!this.#isRoomAwaited || this.#earlySlots(this.#evictor.spareSlots) < wanted) return;
    this.#isRoomAwaited = false;
    this.#host.queues.hasRoom();
  }

  wakeForEarlyRuns(): void {
    this.#earlyBatches++;
    this.wake();
  }

  /** saga-worker/graceful-shutdown. Resolves after `shutdownTimeoutMs` at the latest. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    this.#writer.recallAll();
    this.#evictor.close();
    const endMs = this.clock.monotonicMs() + (this.#settings.shutdownTimeoutMs ?? SHUTDOWN_TIMEOUT_MS);
    await new Promise<void>((resolve) => afterMicrotasks(this.clock, resolve)); // attempts that were just admitted
    while (!this.#isStopped && (this.#isAttempting || !this.#writer.isIdle) && this.clock.monotonicMs() < endMs) {
      await sleep(this.clock, DRAIN_CHECK_MS);
    }
  }

  /** Releases its runs immediately, so that other workers resume them. Aborts attempts in flight. */
  async close(): Promise<void> {
    if (this.#isStopped) return;
    this.kill();
    const { journal } = this.#ports;
    await journal.end(this.id);
    await this.#suspensions.checkAllOf(this.id);
    for (let isDone = false; !isDone;) isDone = await journal.release(this.id, this.#sizes.moved);
  }

  /** These definitions are no longer registered. */
  replace(sagas: readonly AnySaga[]): void {
    this.#evictor.replace(sagas);
  }

  /** Whether the run is in memory. Its end, or that it leaves, will be reported. */
  has(run: string): boolean {
    return this.#runs.has(run);
  }

  /** Also true if it is about to own the run: a duplicate start must not block the run itself. */
  owns(run: string): boolean {
    return this.#runs.has(run) || this.#claiming.has(run) || this.#unread.has(run);
  }

  /** `isNewId`: the id was generated randomly for this run. */
  start(saga: AnySaga, header: RunHeader, isNewId: boolean): void {
    const { id, input, seed, createdMs, traceparent, depth } = header;
    const placement = placementOf(header);
    const run = new LiveRun(this, { placement, id, saga, input, seed, createdMs, traceparent, depth });
    this.#runs.set(id, run);
    this.#evictor.watch();
    this.#beginnings.set(run, { header, isNewId });
    this.append(run, { entries: [], received: [] });
    run.begin();
  }

  // For runs

  append(run: LiveRun, change: RunChange): void {
    const beginning = this.#beginnings.get(run);
    this.#beginnings.delete(run);
    this.#writer.append(run, this.#departures.withWrites(run, change), beginning);
    for (const message of change.received)
      for (const read of this.#reads) if (read.run === run.run) read.received.add(message);
    if (beginning !== undefined) this.#new.set(run.run, run);
    const { status, note: reason = "" } = change.status ?? {};
    const { name: saga } = run.saga;
    if (status !== undefined && isSuspended(status)) this.#suspensions.stops(run.run);
    if (status !== "parked" && status !== "stuck") return;
    const { stack } = change;
    this.#settings.onEvent({
      type: `run-${status}`,
      run: run.run,
      saga,
      reason,
      ...(stack !== undefined && { stack }),
    });
  }

  lend(run: LiveRun): LentEntries | undefined {
    return this.#isDraining ? undefined : this.#writer.lend(run);
  }

  async once(
    run: string,
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
    signal: AbortSignal,
  ): Promise<unknown> {
    const { journal } = this.#ports;
    if (journal.once !== undefined) return await journal.once(this.id, run, path, work, signal);
    const next = "name the database: ctx.tx(name, pool, work)";
    throw new UsageError(`Cannot begin the transaction: this journal is not in an Althing cluster; ${next}`);
  }

  attempting(at: "begin" | "end", timeoutMs: number): void {
    this.#presence.allow(timeoutMs);
    this.#settings.onAttempt?.(at);
  }

  droppedDecision({ run, saga }: LiveRun, request: string): void {
    const reason = `it is not for the open request ${request}; to decide that one, name it as the request`;
    this.#settings.onEvent({ type: "decision-dropped", run, saga: saga.name, reason });
  }

  restarted(run: LiveRun, next: LiveRun): void {
    if (this.#runs.get(run.run) === run) this.#runs.set(run.run, next);
  }

  async mayBegin(run: string): Promise<void> {
    if (!this.#presence.isValid) await this.#presence.mayBegin();
    if (this.#isDraining) await new Promise<never>(() => undefined); // saga-worker/graceful-shutdown
    const hold = this.#recovery.holdOf(run);
    if (hold !== undefined) await hold.then(() => this.mayBegin(run));
  }

  #recordIsolation(recovered: LiveRun, level: number): Promise<void> {
    const run = recovered.isReplaced ? this.#runs.get(recovered.run) : recovered;
    if (run?.status === undefined) return Promise.resolve();
    const status = { ...run.status, isolation: level === 0 ? undefined : level };
    return new Promise((written) => this.#writer.append(run, { entries: [], received: [], status, written }));
  }

  finished(run: LiveRun, last: StatusChange): void {
    this.#runs.delete(run.run);
    this.#departures.left(run.run);
    this.#host.finished(run.run, last);
    this.#offerRoom();
    this.#suspensions.left(run.run, isSuspended(last.status));
    const hasUnread = this.#unread.size > 0 && this.#isDue(this.#unreadRetry);
    if (isSuspended(last.status) || this.#mayHaveBacklog || this.#free.length > 0 || hasUnread) this.wake();
    const { name: saga } = run.saga;
    if (last.status !== "parked" && last.status !== "paused")
      this.#settings.onEvent({ type: "run-ended", run: run.run, saga, status: last.status, reason: last.note });
  }

  /** The run stays in `#runs` until the write is acknowledged (saga-worker/no-reclaim). */
  #evict(run: LiveRun, wakeMs: number): void {
    const { status } = run;
    if (status === undefined) return;
    const eviction = { wakeMs, seen: run.activity.messages };
    run.drop();
    const written = (): void => {
      const wasFull = !this.#hasCapacity;
      this.#runs.delete(run.run);
      this.#suspensions.left(run.run, false);
      this.#host.evicted(run.run);
      this.#host.queues.expect(wakeMs);
      if (wasFull) this.wake();
    };
    this.#writer.append(run, { entries: [], received: [], status, eviction, written });
  }

  #written(run: LiveRun, entries: number): void {
    if (this.#new.get(run.run) === run) {
      this.#new.delete(run.run);
      this.#host.begun(run.run);
    }
    run.dispatch({ type: "written", entries });
    this.#evictor.written(run);
    if (!run.isReplaced || entries < run.recorded) return;
    // Its last entry is the checkpoint
    run.releaseSteps();
    void this.#guard("trim", () => this.#ports.journal.trim(run.run, entries - 1));
  }

  #rejected(run: LiveRun): void {
    run.drop();
    this.#runs.get(run.run)?.drop(); // the continuation from its checkpoint
    this.#new.delete(run.run);
    this.#departures.left(run.run);
    this.#suspensions.left(run.run, false);
    this.#runs.delete(run.run);
    this.#host.finished(run.run, undefined);
  }

  // Ownership

  /** Polls until no work is left, then schedules the next poll. */
  async #pollAll(): Promise<void> {
    this.#isPolling = true;
    this.#hasWork = true;
    while (this.#hasWork && !this.#isStopped) {
      this.#hasWork = false;
      await this.#guard("poll", async () => {
        if (await this.#poll()) this.#hasWork = true;
      });
    }
    this.#isPolling = false;
    if (this.#isStopped) return;
    const saved = this.#isAlone ? POLL_FACTOR_ALONE : POLL_FACTOR;
    const factor = this.#ports.journal.notifiesOfWork === true ? saved : 1;
    this.#pollTimer = this.clock.timer(this.#timings.pollMs * factor, () => void this.#pollAll());
  }

  async #guard(operation: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#failed(operation, error);
    }
  }

  #failed(operation: string, error: unknown): void {
    if (this.#isStopped) return;
    if (hasCode(error, "SESSION_EXPIRED")) this.#ended();
    else this.#settings.onEvent({ type: "journal-failed", operation, error });
  }

  /** Resolves with whether more work may be available immediately. */
  async #poll(): Promise<boolean> {
    this.#isAlone = false;
    this.#reportIfFull();
    this.#host.queues.poll();
    const { journal } = this.#ports;
    if (journal.restoredMs !== undefined && this.restoredMs !== 0) this.restoredMs = await journal.restoredMs();
    // First, so that the poll finds the runs that this resumes
    if (!this.#suspensions.isDone) await this.#suspensions.checkOwn();
    const served = this.#hasCapacity ? this.#served : [];
    if (served.length === 0) this.#mayHaveBacklog = true;
    const batches = this.#earlyBatches;
    const { workers, signaled, free } = await journal.poll(this.id, served, this.#sizes.moved);
    if (this.#isStopped) return false;
    for (const run of signaled) this.#signaled.add(run);
    await Promise.all([...this.#signaled].slice(0, this.#sizes.page).map((run) => this.#readInbox(run)));
    // An unowned run in memory was started twice, which will be rejected, or was just parked (saga-worker/no-reclaim).
    const others = free.filter((run) => !this.#runs.has(run) && !this.#suspensions.isDue(run));
    const ordered = inKnownOrder(others, this.#free).filter((run) => !this.#claiming.has(run));
    const isRetry = served.length > 0 && this.#unread.size > 0 && this.#isDue(this.#unreadRetry);
    if (isRetry) for (const run of [...this.#unread].slice(0, Math.max(0, this.#freeSlots))) this.#claiming.add(run);
    for (const run of ordered.splice(0, this.#freeSlots)) this.#claiming.add(run);
    if (this.#claiming.size > 0) await this.#claimOrDefer(isRetry);
    if (served.length > 0) {
      this.#free = ordered;
      this.#mayHaveBacklog = false;
    }
    this.#takeOver(workers);
    // No notification is sent when capacity frees up, or when such a run leaves memory.
    const isDone = this.#hasCapacity && !this.#isFull && others.length === free.length && this.#unread.size === 0;
    this.#isAlone =
      isDone && workers.every(({ id, beat, isEnded }) => id === this.id || (isIdleHeartbeat(beat) && !isEnded));
    const hasMore = free.length >= this.#sizes.moved && others.length > 0;
    if (!hasMore) this.#polledBatches = batches;
    this.#offerRoom();
    const hasWaited = isRetry && ordered.length > 0 && !this.#isDue(this.#unreadRetry); // for the slots of the retry
    return hasMore || hasWaited || this.#signaled.size > 0 || !this.#suspensions.isDone;
  }

  /**
   * Emits `worker-full` once until a tenth is free again, or runs that never end would block others unnoticed.
   */
  #reportIfFull(): void {
    if (this.#isDraining) return;
    const { maxRuns, onEvent } = this.#settings;
    if (!this.#hasCapacity && !this.#isFull) onEvent({ type: "worker-full", runs: this.#runs.size });
    this.#isFull = !this.#hasCapacity || (this.#isFull && this.#runs.size > 0.9 * maxRuns);
  }

  async #readInbox(id: string): Promise<void> {
    const read = { run: id, received: new Set(this.#writer.unremoved(id)) };
    this.#reads.add(read);
    let messages: readonly InboxMessage[];
    try {
      messages = await this.#ports.journal.inbox(this.id, id);
    } finally {
      this.#reads.delete(read);
    }
    this.#signaled.delete(id);
    const run = this.#runs.get(id);
    if (run === undefined) return;
    this.#suspensions.receives(id, messages);
    const fresh = messages.filter((message) => message.type !== "signal" || !read.received.has(message.id));
    deliverAll(run, fresh);
  }

  /** saga-worker/isolated-failures. Only a retry prolongs the backoff: new runs must not postpone it forever. */
  async #claimOrDefer(isRetry: boolean): Promise<void> {
    for (const run of this.#claiming) this.#unread.delete(run);
    try {
      await this.#claim([...this.#claiming]);
      if (this.#unread.size === 0) this.#unreadRetry = undefined;
    } catch (error) {
      if (!(error instanceof HomeUnavailable)) throw error;
      for (const run of error.claimed) this.#unread.add(run);
      this.#claiming.clear();
      if (!isRetry && this.#unreadRetry !== undefined) return;
      this.#unreadRetry = this.#nextRetry(this.#unreadRetry);
      this.#failed("claim", error);
    }
  }

  #isDue(retry: Retry | undefined): boolean {
    return retry === undefined || retry.atMs <= this.clock.monotonicMs();
  }

  #nextRetry(last: Retry | undefined): Retry {
    const failures = (last?.failures ?? 0) + 1;
    return { failures, atMs: this.clock.monotonicMs() + backoffMs(BACKOFF, failures) };
  }

  /** The journal returns only as many histories per call as fit in memory. */
  async #claim(free: readonly string[]): Promise<void> {
    await this.#presence.awake();
    for (let left = free; left.length > 0;) {
      const claimed = await this.#ports.journal.claim(this.id, left);
      if (this.#isStopped) return;
      const here = new Set(claimed.length === 0 ? left : claimed.map(({ id }) => id));
      for (const id of here) this.#claiming.delete(id);
      left = left.filter((id) => !here.has(id));
      for (const run of claimed) if (!this.#runs.has(run.id)) this.#resume(run);
    }
  }

  #resume(claimed: ClaimedRun): void {
    const saga = this.#settings.sagas.find(({ name, version }) => name === claimed.saga && version === claimed.version);
    if (saga === undefined) return; // the poll requested served sagas only
    const { id, input, seed, createdMs, status, note, messages, isUnchecked, attributes, traceparent } = claimed;
    const { entries, corruption } = historyOf(claimed);
    const start = { id, saga, input, seed, createdMs, entries, status, note, isUnchecked, attributes, traceparent };
    const { startMs, depth } = claimed;
    const run = new LiveRun(this, { ...start, startMs, depth, placement: placementOf(claimed) });
    this.#runs.set(id, run);
    this.#evictor.claimed(run);
    this.#suspensions.receives(id, messages);
    if (corruption !== undefined) return run.park(corruption);
    this.#recovery.resume(run, claimed, entries);
    deliverAll(run, messages);
  }

  #takeOver(workers: readonly WorkerView[]): void {
    const nowMs = this.clock.monotonicMs();
    const { beatMs, pollMs } = this.#timings;
    // After a long gap the journal may have been stalled, for example by a step in its own thread.
    if (nowMs - this.#polledMs >= POLL_FACTOR * pollMs + 2 * beatMs) this.#expiry.grantGrace(2 * beatMs);
    this.#polledMs = nowMs;
    this.#expiry.retain(workers);
    for (const id of this.#endRetries.keys())
      if (!workers.some((worker) => worker.id === id && !worker.isEnded)) this.#endRetries.delete(id);
    for (const { id, beat, isEnded } of workers) {
      if (id === this.id) continue;
      const hasExpired = this.#expiry.isOverdue({ id, beat }, ttlMsOf(beat, this.#timings));
      // saga-worker/live-session
      const isDead = isEnded || hasExpired || this.#ports.processes?.hasExited(processOf(id)) === true;
      if (!isDead || this.#releasing.has(id) || !this.#isDue(this.#endRetries.get(id))) continue;
      this.#releasing.add(id);
      void this.#guard("release", async () => {
        if (isEnded || (await this.#end(id, beat))) await this.#release(id);
      }).then(() => this.#releasing.delete(id));
    }
  }

  /** False: the worker has just woken up. */
  async #end(worker: string, beat: number): Promise<boolean> {
    try {
      if (!(await this.#ports.journal.end(worker, beat))) return false;
    } catch (error) {
      this.#endRetries.set(worker, this.#nextRetry(this.#endRetries.get(worker)));
      throw error;
    }
    this.#settings.onEvent({ type: "worker-lost", worker });
    return true;
  }

  /** Each released page can be claimed immediately, while the next one is being released. */
  async #release(worker: string): Promise<void> {
    await this.#suspensions.checkAllOf(worker); // saga-suspend/cancel-resumes: before the worker is deleted
    for (let isDone = false; !isDone && !this.#isStopped;) {
      isDone = await this.#ports.journal.release(worker, this.#sizes.moved);
      this.wake();
    }
  }

  /** Deletes old runs, and checks for runs that no process can execute. Workers rarely start this at the same time. */
  #schedulePurge(): void {
    if (this.#isStopped || this.#settings.purges === false) return;
    const delayMs = this.#timings.purgeMs * (0.5 + this.random.unit());
    this.#purgeTimer = this.clock.timer(delayMs, () => {
      const purge = (): Promise<void> => this.#retention.purge(() => this.#isStopped);
      const checked = this.#guard("check for runs without a process", () => this.#alarm.views());
      void Promise.all([checked, this.#guard("purge", purge)]).then(() => this.#schedulePurge());
    });
  }

  /** Drops all runs without writing to the journal, as a crash would. */
  kill(): void {
    this.#isStopped = true;
    this.#presence.stop();
    this.#pollTimer?.cancel();
    this.#purgeTimer?.cancel();
    this.#writer.close();
    this.#evictor.close();
    for (const run of this.#runs.values()) run.drop();
    this.#recovery.close();
  }

  /** saga-worker/rejoin */
  #ended(): void {
    if (this.#isStopped) return;
    this.kill();
    this.#settings.onEvent({ type: "worker-ended", runs: this.#runs.size });
    this.#host.ended();
  }
}

/** Orders `runs`: first those in `known`, in its order. */
function inKnownOrder(runs: readonly string[], known: readonly string[]): string[] {
  const rest = new Set(runs);
  return [...known.filter((run) => rest.delete(run)), ...rest];
}

/** The id includes the process, so every journal returns it in polls. */
const idOf = (random: string, process: string | undefined): string =>
  process === undefined ? random : `${random}@${process}`;
const processOf = (id: string): string => id.slice(id.indexOf("@") + 1);
