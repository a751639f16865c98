/**
 * One run of a saga, as a step machine: events go in, effects come out. It uses no promises, clock or database.
 * Owns    which operation may start, what is compensated and in which order, and when the run ends.
 * Leaves  the program to `program.ts`, executing effects to `live-run.ts`, durability to the journal.
 * Source  Garcia-Molina & Salem 1987 (Sagas): T1 … Tj, Cj … C1. Mohan et al. 1992 (ARIES), section 5.1, for undo.
 *
 * saga/write-ahead. An attempt starts only after the entry that announces it is durable. So anything that may have
 *     happened is in the journal. A SQL step may start before, if it commits that entry (saga-sql/entries-with-step).
 * saga/replay-outcome. An operation that has an outcome is not executed again: a replay gets the recorded outcome.
 * saga/durable-decision. Compensation starts when no attempt is running and the decision is durable. From then on no
 *     step starts.
 * saga/reverse-order. Compensations run sequentially, in reverse order of the steps' starts, for exactly those steps
 *     that may have started. Each is recorded before the next one starts. Until the run is compensated, this holds for
 *     each race and scope separately: its compensations do not wait for steps outside of it.
 * saga/pivot. After the pivot the run is not compensated, and steps are retried until they succeed, also in a failed
 *     `all` or `map`. Only a failed scope or a losing branch still cancels and compensates its own steps. While the
 *     pivot may be executing, a failure or cancellation waits for its outcome. A failure that every retry would meet
 *     again, such as an aborted child or a deadlock, still ends its step. If it is not caught, the run is parked.
 * saga/divergence. New operations start only after the replay has requested all recorded ones. If the program does not
 *     request them, it has diverged: the run is parked, and none of the new operations is executed.
 * saga/await-child. A child that is no longer needed is cancelled, and its step ends only when the child has ended,
 *     whichever process started it. The same holds for a job and a lock request.
 *
 * An example of saga/write-ahead and saga/divergence: `reserve` is done, `charge` was announced, and the process dies.
 * Another process replays:
 *     program requests reserve     the journal has its result: the program continues immediately
 *     program requests charge      announced, no outcome: it may have happened, so retry with the same idempotency key
 * If the new program requests `ship` instead of `charge`, the run is parked. Otherwise the customer might be charged
 * without any record of it.
 */
import { assert } from "../../base/assert.ts";
import type { Failure } from "../failure.ts";
import { encodePayload } from "../payload.ts";
import { announcementOf, isPatch, outcomeWhenClosed } from "./announcement.ts";
import { answers } from "./approval.ts";
import { divergenceMessage, noCompensationMessage, quote, uncaughtMessage } from "./divergence.ts";
import { type CallOutcome, cancelled, lastFailure } from "./outcome.ts";
import { retryDelayMs, undoRetry } from "./retry-rule.ts";
import type { Call, Message, RunEffect, RunEvent, RunMachineOptions, RunStatus } from "./run-events.ts";
import { RunLedger } from "./run-ledger.ts";
import type { RunOperation, RunRecord } from "./run-record.ts";
import { SignalQueue } from "./signal-queue.ts";

/** The limit of consecutive calls rejected as cancelled. A loop that retries them would block the event loop. */
const REJECTIONS_MAX = 1_000;
/** A timer does not overtake a signal that arrived in time: it is checked again after this delay. */
const SIGNAL_PAUSE_MS = 10;
/** The ids of signals, and the names of approvals, that a checkpoint remembers. */
const RECEIVED_MAX = 1_000;

type Ending = Extract<RunEvent, { readonly type: "returned" | "restart" | "failed" }>;

const hasLost = (path: string, choice: string, winner: string): boolean =>
  path.startsWith(`${choice}/`) && !path.startsWith(`${choice}/${winner}/`);

/** saga-checkpoint/keeps-pivot */
const beginsTransaction = (call: Call): boolean => call.type === "step" && (call.owes || call.role === "pivot");

export class RunMachine {
  readonly #ledger: RunLedger;
  readonly #record: RunRecord;
  readonly #random: () => number;
  /** Recorded operations that the replay has not requested yet. */
  readonly #uncalled = new Set<string>();
  /** Calls that wait for the end of the replay (saga/divergence), or for steps (saga/pivot). */
  readonly #held = new Map<string, Call>();
  /** Steps that wait for the journal (saga/write-ahead). */
  #ready: RunOperation[] = [];
  /** Operations with an attempt in flight, of the action or the compensation. */
  readonly #running = new Set<RunOperation>();
  /** Choices whose losers are not undone yet. */
  readonly #choices = new Set<RunOperation>();
  readonly #signals = new SignalQueue((message, { path }) =>
    answers(message, path, this.#record.asked.get(message.name) === path),
  );
  /** Timers that expired while no process executed the run. They fire after the replay, the earliest one first. */
  readonly #overdue: RunOperation[] = [];
  /** Timers that are due, and would overtake a signal while a checkpoint waits (saga-checkpoint/signals). */
  readonly #postponed = new Set<RunOperation>();
  #cancelled: Failure | undefined;
  #ending: Ending | undefined;
  #isParked = false;
  #hasFinished = false;
  /** Calls rejected since the last write. */
  #rejections = 0;
  /** saga/reverse-order: the next compensation waits for the entries up to here. */
  #undoAfter: number;

  constructor({ entries = [], before = 0, status, random, ...carried }: RunMachineOptions) {
    this.#random = random;
    this.#ledger = new RunLedger(entries, before, carried, status);
    this.#record = this.#ledger.record;
    for (const operation of this.#record.operations.values()) {
      operation.mayHaveBegun = true;
      if (!isPatch(operation.path)) this.#uncalled.add(operation.path);
    }
    this.#undoAfter = this.#ledger.recorded;
    // saga/await-child
    for (const open of this.#record.open)
      if (open.request !== undefined && this.#isClosed(open.path)) this.#abandon(open);
  }

  get status(): RunStatus {
    return this.#ledger.status;
  }

  /** Whether the program has yet to request some recorded operations. */
  get isReplaying(): boolean {
    return this.#uncalled.size > 0 && !this.#isOver;
  }

  /** Whether the program waits for something that it can only get after the replay. */
  get isHeld(): boolean {
    return this.#held.size > 0 || this.#ending !== undefined;
  }

  /** The number of attempts in flight, if the run waits for them, a timer or a signal and has nothing else to do. */
  get waitsWith(): number | undefined {
    if (this.#isOver || this.#uncalled.size > 0 || this.#ready.length > 0) return undefined;
    const { open, owed } = this.#record;
    return open.size > 0 || owed.some(({ work }) => work.type === "waiting") ? this.#running.size : undefined;
  }

  /** As `RunLedger.outcomes`. Valid until the first event. */
  get outcomes(): ReadonlyMap<string, CallOutcome> {
    return this.#ledger.outcomes;
  }

  get record(): Pick<RunRecord, "chosen" | "senders" | "operations"> {
    return this.#record;
  }

  /** Whether this new step is the only open operation, and waits for nothing but the journal. */
  awaitsOnlyJournal(path: string): boolean {
    const operation = this.#record.operations.get(path);
    return this.#record.open.size === 1 && operation?.work.type === "ready" && !operation.mayHaveBegun;
  }

  /** Names of the branches of `path` with recorded operations that the replay has not requested yet. */
  unreplayed(path: string): ReadonlySet<string> {
    const below = [...this.#uncalled].filter((other) => other.startsWith(`${path}/`));
    return new Set(below.map((other) => other.slice(path.length + 1, other.indexOf("/", path.length + 1))));
  }

  /** `nowMs`: wall time, because the times in the journal must mean something to other processes. */
  step(event: RunEvent, nowMs: number): readonly RunEffect[] {
    this.#ledger.nowMs = nowMs;
    if (event.type === "written") {
      this.#ledger.durable = event.entries;
      this.#rejections = 0;
    } else if (!this.#isOver) this.#handle(event);
    // It would stop the run again when it is resumed
    else if (event.type === "pause") this.#ledger.emit({ type: "drop", message: event.message });
    this.#progress();
    return this.#ledger.takeEffects();
  }

  get #isOver(): boolean {
    return this.#isParked || this.#record.hasEnded;
  }

  #handle(event: Exclude<RunEvent, { readonly type: "written" }>): void {
    switch (event.type) {
      case "call":
        return this.#call(event.path, event.call);
      case "succeeded":
        return this.#attempted(event.path, { type: "done", data: event.data });
      case "threw":
        return this.#attempted(event.path, { type: "failed", failure: event.failure }, event.notStarted);
      case "lent":
        return this.#lent(event.path);
      case "withdrawn":
        return this.#withdrawn(event.path, event.outcome);
      case "due":
        return this.#due(event.path, event.timer);
      case "message":
        return this.#receive(event.message);
      case "published":
        return this.#ledger.write(event.entry);
      case "tick":
        return this.#match();
      case "cancel":
        this.#cancelled ??= event.failure;
        return;
      case "skip":
        return this.#skip(event.path);
      case "retry-now":
        return this.#retryNow(event.message);
      case "pause":
        return this.#suspend("paused", event.reason, event.message);
      case "corrupt":
        return this.#suspend("parked", event.reason, event.message);
      case "superseded":
        return this.#ledger.emit({ type: "drop", message: event.message });
      case "returned":
      case "restart":
      case "failed":
        this.#ending = event;
        // saga-checkpoint/signals, saga-checkpoint/races
        if (event.type === "restart") this.#signals.close((operation) => this.#record.racesWithStep(operation));
        return;
      case "stalled":
        return this.#stalled();
    }
  }

  // The program's calls

  #call(path: string, call: Call): void {
    const operation = this.#record.operations.get(path);
    if (operation !== undefined) this.#replayCall(operation, call);
    else if (this.#isClosed(path)) this.#reject(path, call);
    else if (this.#mustWait(path, call)) this.#held.set(path, call);
    else this.#begin(path, call);
  }

  #mustWait(path: string, call: Call): boolean {
    if (this.#uncalled.size > 0 && call.type !== "value") return true; // saga/divergence
    // saga-checkpoint/keeps-pivot: the cancellation takes effect instead
    if (this.#cancelled !== undefined && this.#record.keepsPivot && beginsTransaction(call)) return true;
    return this.#wouldStrandStep(path, call) || this.#wouldProlongFailure(path, call);
  }

  /** saga/pivot: a failed `all` would cancel a step that nothing compensates. A request is withdrawn, so it may. */
  #wouldStrandStep(path: string, call: Call): boolean {
    if (call.type !== "choice" || call.undoes || !this.#record.mayHavePivoted) return false;
    return [...this.#record.open].some(
      (one) => one.type === "step" && one.request === undefined && one.path.startsWith(`${path}/`),
    );
  }

  /** saga/pivot: while a failed `all` waits for steps, its branches start no others, or it could wait forever. */
  #wouldProlongFailure(path: string, call: Call): boolean {
    if (call.type !== "step") return false;
    for (const [earlier, { type }] of this.#held) {
      if (earlier === path) break;
      if (type === "choice" && path.startsWith(`${earlier}/`)) return true;
    }
    return false;
  }

  #reject(path: string, call: Call): void {
    if (call.type !== "value" && ++this.#rejections > REJECTIONS_MAX) return;
    this.#ledger.emit({ type: "reject", path, outcome: outcomeWhenClosed(path, call) });
  }

  #replayCall(operation: RunOperation, call: Call): void {
    const { path, type } = operation;
    assert(operation.call === undefined, "a path is requested once", { path });
    if (type !== call.type) {
      this.#park(`the journal has a ${type} ${quote(path)}, but the saga calls a ${call.type} of this name`);
      return;
    }
    operation.call = call;
    this.#uncalled.delete(path);
    const isUnsettled = type === "choice" && !this.#ledger.outcomes.has(path);
    this.#ledger.outcomes.delete(path);
    if (isUnsettled && this.#record.unwinding === undefined) this.#choices.add(operation);
    else if (operation.outcome !== undefined)
      this.#ledger.settle(operation, operation.outcome); // saga/replay-outcome
    else if (this.#isClosed(path)) this.#stop(operation);
    else this.#resume(operation, call);
  }

  #begin(path: string, call: Call): void {
    this.#held.delete(path);
    // The held calls that a choice cancels are recorded before it. A replay would otherwise reject them at once, and
    // not request what their branch did while they were held (saga-outcome/journal-order).
    if (call.type === "choice")
      for (const held of this.#held) if (hasLost(held[0], path, call.branch)) this.#begin(...held);
    this.#ledger.write(announcementOf(path, call, this.#ledger.nowMs));
    const operation = this.#record.operations.get(path);
    assert(operation !== undefined, "what was just recorded exists", { path });
    operation.call = call;
    if (call.type === "choice") {
      for (const loser of this.#record.open) if (this.#record.isClosed(loser.path)) this.#stop(loser);
      this.#undoAfter = this.#ledger.recorded;
      this.#choices.add(operation);
    } else if (operation.outcome === undefined) this.#resume(operation, call);
    else this.#ledger.settle(operation, operation.outcome);
  }

  /** Continues an operation that has no outcome: a new one, or one taken over from another process. */
  #resume(operation: RunOperation, call: Call): void {
    const leftMs = operation.dueMs === undefined ? undefined : Math.max(0, operation.dueMs - this.#ledger.nowMs);
    const expire = (forMs: number): void => {
      if (leftMs === 0 && operation.mayHaveBegun) this.#overdue.push(operation);
      // A wall clock that was set back does not extend the wait
      else this.#ledger.wait(operation, Math.min(leftMs ?? 0, forMs));
    };
    switch (call.type) {
      case "step":
        if (leftMs === undefined) this.#enqueue(operation);
        else this.#ledger.wait(operation, Math.min(leftMs, call.retry.maxDelayMs));
        return;
      case "sleep":
        expire(call.forMs);
        return;
      case "signal":
        this.#signals.listen(operation, call.name);
        if (call.timeoutMs !== undefined) expire(call.timeoutMs);
        return;
      case "value":
      case "choice":
        assert(false, "it has its outcome from the beginning", { path: operation.path });
    }
  }

  // Attempts

  #enqueue(operation: RunOperation): void {
    operation.work = { type: "ready", after: this.#ledger.recorded };
    this.#ready.push(operation);
  }

  #lent(path: string): void {
    const operation = this.#record.operations.get(path);
    assert(operation?.work.type === "ready", "saga/write-ahead: entries are lent to a step that waits", { path });
    operation.work = { type: "ready", after: this.#ledger.durable };
  }

  #startReady(): void {
    if (this.#ready.length === 0) return;
    const ready = this.#ready;
    this.#ready = [];
    for (const operation of ready) {
      const { work, path, request } = operation;
      if (work.type !== "ready") continue; // it was cancelled meanwhile
      if (work.after > this.#ledger.durable) {
        this.#ready.push(operation);
        continue;
      }
      operation.work = { type: "running" };
      if (request !== undefined && this.#running.has(operation)) {
        this.#ledger.emit({ type: "withdraw", path, request }); // saga/await-child
        continue;
      }
      assert(
        this.#record.unwinding === undefined,
        "saga/durable-decision: no step begins after the decision to compensate",
        { path },
      );
      assert(operation.outcome === undefined, "saga/replay-outcome: what has an outcome is not done again", { path });
      this.#running.add(operation);
      this.#ledger.emit({ type: "attempt", path, number: operation.failures + 1 });
    }
  }

  #attempted(path: string, outcome: CallOutcome, notStarted = false): void {
    const operation = this.#record.operations.get(path);
    if (operation === undefined || !this.#running.delete(operation)) return; // it had timed out
    operation.work = { type: "none" };
    if (!notStarted) operation.mayHaveBegun = true;
    if (operation.outcome === undefined) this.#actionEnded(operation, outcome);
    else this.#undoEnded(operation, outcome);
    if (operation.skipped) this.#skip(path);
  }

  #actionEnded(operation: RunOperation, outcome: CallOutcome): void {
    const { path, call } = operation;
    assert(call?.type === "step", "only steps have attempts", { path });
    const isClosed = this.#isClosed(path);
    if (outcome.type === "done") this.#ledger.write({ type: "done", path, data: outcome.data });
    else if (isClosed) this.#abandon(operation);
    else this.#actionFailed(operation, outcome.failure, call);
    if (isClosed) this.#undoAfter = this.#ledger.recorded;
    if (outcome.type === "done") this.#ledger.settle(operation, outcome);
  }

  #actionFailed(operation: RunOperation, failure: Failure, call: Extract<Call, { readonly type: "step" }>): void {
    const { path } = operation;
    const { retry, hasFinalFailures } = call;
    const { afterMs } = failure;
    const number = operation.failures + (afterMs === undefined ? 1 : 0); // "not yet" does not count as a failure
    const isTooMany = afterMs === undefined && number >= retry.maxAttempts;
    const canFail = hasFinalFailures || !this.#record.hasPivoted; // saga/pivot
    const isLast = canFail && (failure.type === "abort" || isTooMany);
    if (failure.type === "bug") this.#park(`the step ${quote(path)}: ${failure.message}`);
    else if (isLast) {
      const last = failure.type === "abort" ? failure : lastFailure(path, number, failure);
      this.#ledger.write({ type: "failed", path, failure: last });
      this.#ledger.settle(operation, { type: "failed", failure: last });
    } else {
      const pauseMs = afterMs ?? retryDelayMs(number, retry, this.#random());
      this.#ledger.write({
        type: "retry",
        path,
        attempt: number,
        dueMs: this.#ledger.nowMs + pauseMs,
        reason: failure.message,
      });
      this.#ledger.wait(operation, pauseMs);
    }
  }

  #due(path: string, timer: number): void {
    const operation = this.#record.operations.get(path);
    if (operation?.work.type !== "waiting" || operation.work.timer !== timer) return;
    operation.work = { type: "none" };
    if (operation.outcome !== undefined) return; // the next attempt of its compensation: `#undo` begins it
    if (operation.type === "step") {
      this.#enqueue(operation);
      return;
    }
    if (this.#wouldOvertakeSignal(operation)) {
      if (this.#signals.isClosed) this.#postponed.add(operation);
      else this.#ledger.wait(operation, SIGNAL_PAUSE_MS);
      return;
    }
    this.#ledger.write({ type: "done", path });
    this.#ledger.settle(operation, { type: "done", data: undefined });
  }

  #wouldOvertakeSignal(timer: RunOperation): boolean {
    return (
      (timer.call?.type === "signal" && this.#signals.has(timer, timer.call.name)) || this.#signals.hasEarlier(timer)
    );
  }

  /** saga-checkpoint/races: the signal may have been received, or the timer's race may have begun a step. */
  #resumePostponed(): void {
    for (const timer of this.#postponed) {
      if (timer.outcome === undefined && this.#wouldOvertakeSignal(timer)) continue;
      this.#postponed.delete(timer);
      if (timer.outcome === undefined) this.#ledger.wait(timer, SIGNAL_PAUSE_MS);
    }
  }

  /** Ends all retry delays now. Sleeps and signals keep waiting. */
  #retryNow(message: string): void {
    for (const operation of [...this.#record.open, ...this.#record.owed]) {
      const { type, work, path } = operation;
      // The message may have woken an evicted run, whose replay has yet to reach the step.
      if (type === "step" && operation.call === undefined) operation.dueMs = undefined;
      if (type === "step" && work.type === "waiting") this.#due(path, work.timer);
    }
    this.#ledger.emit({ type: "drop", message });
  }

  // Signals

  #receive(message: Message): void {
    if (this.#record.received.has(message.id)) {
      this.#ledger.emit({ type: "drop", message: message.id });
      return;
    }
    this.#signals.add(message);
  }

  #match(): void {
    const match = this.#signals.take();
    if (match === undefined) return;
    const [operation, { id, data: sent, user }] = match;
    // After a wait with a timeout, undefined means that no signal has arrived.
    const hasTimeout = operation.call?.type === "signal" && operation.call.timeoutMs !== undefined;
    const data = sent ?? (hasTimeout ? encodePayload(null) : undefined);
    const sender = user === undefined ? {} : { user };
    this.#ledger.write({ type: "done", path: operation.path, message: id, ...sender, data }, id);
    operation.work = { type: "none" };
    this.#ledger.settle(operation, { type: "done", data });
  }

  // Cancelling and compensating

  /**
   * Notifies the program immediately that the operation is cancelled. An attempt in flight is recorded when it ends.
   */
  #stop(operation: RunOperation): void {
    const { path } = operation;
    if (this.#running.has(operation)) this.#ledger.emit({ type: "stop", path });
    else this.#abandon(operation);
    this.#ledger.settle(operation, cancelled(path));
  }

  /**
   * No attempt is in flight, and none will start. A child counts as an attempt until it has ended (saga/await-child).
   */
  #abandon(operation: RunOperation): void {
    operation.work = { type: "none" };
    if (operation.request !== undefined && operation.mayHaveBegun) {
      this.#running.add(operation);
      this.#enqueue(operation);
    } else this.#writeCancelled(operation);
  }

  #withdrawn(path: string, outcome: CallOutcome | undefined): void {
    const operation = this.#record.operations.get(path);
    assert(operation !== undefined && this.#running.has(operation), "saga/await-child: a child is withdrawn once", {
      path,
    });
    this.#running.delete(operation);
    operation.work = { type: "none" };
    if (outcome?.type === "done") this.#ledger.write({ type: "done", path, data: outcome.data });
    else this.#writeCancelled(operation);
    this.#undoAfter = this.#ledger.recorded;
    if (operation.skipped) this.#skip(path);
  }

  #writeCancelled({ path, mayHaveBegun }: RunOperation): void {
    // saga/reverse-order
    this.#ledger.write({ type: "cancelled", path, ...(mayHaveBegun ? {} : { notStarted: true }) });
  }

  #unwind(failure: Failure): void {
    this.#ledger.write({ type: "unwinding", failure });
    this.#ledger.setStatus("compensating", undefined, failure.message);
    this.#undoAfter = this.#ledger.recorded;
    for (const operation of this.#record.open) {
      if (operation.call !== undefined) this.#stop(operation);
      // saga/await-child
      else if (operation.request !== undefined && !this.#running.has(operation)) this.#abandon(operation);
    }
    for (const choice of this.#choices) this.#ledger.settle(choice, cancelled(choice.path));
    this.#choices.clear();
    for (const path of this.#held.keys()) this.#ledger.emit({ type: "settle", path, outcome: cancelled(path) });
    this.#held.clear();
  }

  #unwindRun(failure: Failure): void {
    if (this.#running.size > 0) return; // saga/durable-decision, saga/reverse-order
    const { owed } = this.#record;
    while (owed.at(-1)?.owes === false) owed.pop();
    const next = owed.at(-1);
    if (next !== undefined) {
      this.#undo(next, failure.message);
      return;
    }
    this.#ledger.write({ type: "ended" });
    this.#ledger.setStatus("aborted", JSON.stringify(failure), failure.message);
  }

  /** Compensates the losers of a race, or the steps of a savepoint. */
  #unwindChoice(choice: RunOperation): void {
    const { path, call } = choice;
    assert(call?.type === "choice", "a choice is called as one", { path });
    const isLoser = (operation: RunOperation): boolean => hasLost(operation.path, path, call.branch);
    for (const operation of this.#running) if (isLoser(operation) && operation.outcome === undefined) return;
    // Includes what a race within a loser has yet to undo. Otherwise only a replay would wait for that.
    const next = this.#record.owed.findLast(
      (one) => one.owes && isLoser(one) && this.#record.isUndoneWithin(one.path, path),
    );
    if (next !== undefined) {
      // saga/reverse-order: sequentially
      if (![...this.#running].some(isLoser)) this.#undo(next, "another branch was chosen");
      return;
    }
    this.#choices.delete(choice);
    this.#ledger.write({ type: "done", path }); // its position among the other outcomes
    this.#ledger.settle(choice, { type: "done", data: undefined });
  }

  #undo(operation: RunOperation, reason: string): void {
    const { path, outcome, call } = operation;
    if (this.#isParked || operation.work.type !== "none" || this.#undoAfter > this.#ledger.durable) return;
    if (call === undefined) return; // only the replay can supply its compensation: `#stalled` handles that
    if (call.type === "step" && !call.owes) return this.#park(noCompensationMessage(path));
    assert(outcome !== undefined, "saga/durable-decision: what is undone has ended", { path });
    operation.work = { type: "running" };
    this.#running.add(operation);
    const data = outcome.type === "done" ? outcome.data : undefined;
    this.#ledger.emit({ type: "undo", path, number: operation.undoFailures + 1, data, reason });
  }

  #undoEnded(operation: RunOperation, outcome: CallOutcome): void {
    const { path } = operation;
    if (outcome.type === "done") {
      this.#ledger.write({ type: "undone", path });
      this.#undoAfter = this.#ledger.recorded;
      return;
    }
    const { message: reason, afterMs } = outcome.failure;
    const attempt = operation.undoFailures + (afterMs === undefined ? 1 : 0);
    const pauseMs = afterMs ?? retryDelayMs(attempt, undoRetry, this.#random());
    this.#ledger.write({ type: "undo-retry", path, attempt, dueMs: this.#ledger.nowMs + pauseMs, reason });
    this.#undoAfter = this.#ledger.recorded;
    this.#ledger.wait(operation, pauseMs);
  }

  #skip(path: string): void {
    const operation = this.#record.operations.get(path);
    if (operation?.owes !== true || !this.#record.isUndone(path)) return; // it is not being compensated
    operation.skipped = true;
    // It is skipped when the attempt has ended
    if (this.#running.has(operation)) return this.#ledger.emit({ type: "stop", path });
    operation.work = { type: "none" };
    this.#ledger.write({ type: "undone", path, skipped: true });
    this.#undoAfter = this.#ledger.recorded;
  }

  // Progress

  #progress(): void {
    if (!this.#isOver) this.#advance();
    if (this.#isOver && !this.#hasFinished && this.#ledger.durable === this.#ledger.recorded) {
      this.#hasFinished = true;
      this.#ledger.emit({ type: "finish" });
    }
  }

  #advance(): void {
    if (this.#uncalled.size === 0) {
      if (this.#overdue.length > 0) this.#expireOverdue();
      for (const [path, call] of this.#held) this.#call(path, call);
      for (const [{ id }, { path }] of this.#signals.takeMisdirected())
        this.#ledger.emit({ type: "drop", message: id, unanswered: path });
    }
    const reason = this.#record.unwinding === undefined ? this.#reasonToUnwind() : undefined;
    if (this.#isParked) return;
    if (reason !== undefined) this.#unwind(reason);
    this.#startReady();
    if (this.#postponed.size > 0) this.#resumePostponed();
    // saga-signal/one-per-turn
    if (this.#uncalled.size === 0 && this.#signals.requestTick()) this.#ledger.emit({ type: "tick" });
    for (const choice of this.#choices) this.#unwindChoice(choice);
    if (this.#record.unwinding !== undefined) this.#unwindRun(this.#record.unwinding);
    else if (this.#ending !== undefined && this.#ending.type !== "failed" && this.#uncalled.size === 0) {
      this.#complete(this.#ending);
    }
  }

  #expireOverdue(): void {
    const overdue = this.#overdue.splice(0).filter(({ outcome }) => outcome === undefined);
    for (const operation of overdue.sort((a, b) => (a.dueMs ?? 0) - (b.dueMs ?? 0))) this.#ledger.wait(operation, 0);
  }

  /** Why the run must be compensated now, or undefined. */
  #reasonToUnwind(): Failure | undefined {
    const { open, keepsPivot } = this.#record;
    const isKept = keepsPivot && (this.#uncalled.size > 0 || ![...this.#held.values()].some(beginsTransaction));
    const hasPivoted = this.#record.hasPivoted || isKept; // saga-checkpoint/keeps-pivot
    const failure = this.#ending?.type === "failed" && this.#uncalled.size === 0 ? this.#ending.failure : undefined;
    if (failure === undefined && (this.#cancelled === undefined || hasPivoted)) return undefined; // saga/pivot
    for (const operation of open) if (operation.pivot) return undefined; // saga/pivot
    if (failure !== undefined) {
      const isDeliberate = failure.type === "abort" || failure.type === "step-failed";
      if (isDeliberate && !hasPivoted) return failure;
      this.#park(uncaughtMessage(failure, isDeliberate));
      return undefined;
    }
    return this.#cancelled;
  }

  #complete({ type, data }: Exclude<Ending, { readonly type: "failed" }>): void {
    for (const operation of this.#record.open) if (operation.type === "step") return; // a step that was not awaited
    if (this.#choices.size > 0) return;
    for (const operation of this.#record.open) this.#stop(operation);
    if (type === "restart") {
      const { received, asked, hasPivoted, keepsPivot } = this.#record;
      const checkpoint = {
        type: "checkpoint",
        number: this.#ledger.recorded,
        received: [...received].slice(-RECEIVED_MAX),
        ...(asked.size > 0 && { asked: [...asked.keys()].slice(-RECEIVED_MAX) }),
        ...((hasPivoted || keepsPivot) && { pivoted: true as const }),
        data,
      } as const;
      this.#ledger.write(checkpoint);
      this.#ledger.emit({ type: "restart", checkpoint, messages: this.#signals.takeAll(), cancelled: this.#cancelled });
      return;
    }
    this.#ledger.write({ type: "ended" });
    this.#ledger.setStatus("completed", data);
  }

  /** The program makes no more calls, but recorded operations remain: a different program wrote the journal. */
  #stalled(): void {
    const isUnwinding = this.#record.unwinding !== undefined;
    const [missing] = isUnwinding
      ? this.#record.owed.filter(({ owes, call }) => owes && call === undefined).map(({ path }) => path)
      : this.#uncalled;
    if (missing === undefined) return;
    const [requested] = this.#held.keys();
    this.#park(divergenceMessage({ missing, requested, hasEnded: this.#ending !== undefined, isUnwinding }));
  }

  #park(note: string): void {
    this.#suspend("parked", note);
  }

  /** Suspends the run until it is resumed. Another process then replays it. */
  #suspend(status: "parked" | "paused", note: string, message?: string): void {
    if (this.#isOver) return;
    this.#ledger.write({ type: "parked", reason: note }, message);
    this.#ledger.setStatus(status, undefined, note);
    this.#isParked = true;
  }

  // Leaves

  #isClosed(path: string): boolean {
    return this.#record.unwinding !== undefined || this.#record.isClosed(path);
  }
}
