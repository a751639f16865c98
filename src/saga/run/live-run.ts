/**
 * A run in this process: drives the run machine and connects it to the program's promises.
 * Owns    timers, and executing effects in order.
 * Leaves  every decision to `run-machine.ts`, attempts to `step-attempts.ts`, the order of outcomes to
 *         `settlements.ts`, and durability to `RunHost`.
 *
 * saga-run/serialize-first. An entry is serialized before the program receives the result in it. So mutating that
 *     object cannot change the journal.
 * saga-run/no-reentry. User code runs in a later microtask, never in the middle of an event.
 */
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { Attributes } from "../attributes.ts";
import { checkDepth, originOf } from "../chain-depth.ts";
import type { Attempt } from "../context.ts";
import type { Placement } from "../engine/queue-slots.ts";
import { type Entry, encodeEntry, type JsonValue } from "../entry.ts";
import { cut, errorOf, type Failure, failureOfProgram, UsageError } from "../failure.ts";
import type { Branch } from "../http/branch-protocol.ts";
import type { ServiceRequest } from "../http/participants.ts";
import { jobIdOf } from "../job-ids.ts";
import {
  type Eviction,
  instanceOf,
  type RowWrite,
  type RunHeader,
  randomPartOf,
  SEED_MARK,
  stepKey,
  UNDO_SUFFIX,
} from "../journal.ts";
import { hasEnded, isSuspended } from "../journals/journal-rules.ts";
import { DEFAULT_NAMESPACE } from "../namespace.ts";
import { decodePayload, encodePayload } from "../payload.ts";
import { type AnySaga, checkedInput } from "../saga.ts";
import { RunTrace } from "../tracing.ts";
import type { StoredUpdate } from "../updates.ts";
import { lockNameOf } from "./announcement.ts";
import { type Beginning, beginningOf } from "./beginning.ts";
import { type ChildRuns, childTimesOf } from "./child-runs.ts";
import type { LentEntries, SqlTarget } from "./cluster-sql-step.ts";
import { quote } from "./divergence.ts";
import { FailureStacks } from "./failure-stacks.ts";
import { HeldLocks } from "./held-locks.ts";
import { type JobHold, type JobStep, JobSteps, jobHoldRow } from "./job-step.ts";
import type { CallOutcome } from "./outcome.ts";
import { BranchScope, type ProgramHost, type StepWork } from "./program.ts";
import { type Publication, type Published, Publisher } from "./publisher.ts";
import { RunActivity } from "./run-activity.ts";
import type { Call, Message, RunEffect, RunEvent, RunStatus, StatusChange } from "./run-events.ts";
import { RunMachine } from "./run-machine.ts";
import { type Settle, Settlements } from "./settlements.ts";
import { type AttemptHost, type Running, StepAttempts } from "./step-attempts.ts";
import { INPUT_PATH, inputSource } from "./unchecked-input.ts";

/** The journal changes caused by one event. They are written atomically. */
export interface RunChange {
  readonly entries: readonly string[];
  /** Ids of messages to remove from the inbox. */
  readonly received: readonly string[];
  readonly status?: StatusChange;
  /** Of the error that has caused `status`. */
  readonly stack?: string | undefined;
  readonly update?: StoredUpdate;
  readonly writes?: readonly RowWrite[];
  readonly eviction?: Eviction;
  /** saga-sql/entries-with-step: nothing is lost if it becomes durable only with the commit of the next SQL step. */
  readonly isLendable?: boolean;
  /** Called when the change is durable. */
  readonly written?: () => void;
}

export interface RunHost extends AttemptHost {
  /** The id of the worker. Absent in a replay that executes no step. */
  readonly id?: string;
  readonly random: Random;
  /** The size limit of an input or result, in characters. */
  readonly payloadMax: number;
  readonly children: ChildRuns;
  /** restore-hold/until-released. The deadlines of the runs that were created before this wall time wait. */
  readonly restoredMs?: number | undefined;
  /** Accepts the change synchronously, and calls `written` when it is durable. */
  append(run: LiveRun, change: RunChange): void;
  /** Hands over the changes that are not durable yet, if they are all lendable. */
  lend?(run: LiveRun): LentEntries | undefined;
  once(
    run: string,
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
    signal: AbortSignal,
  ): Promise<unknown>;
  /** A decision has arrived while this request was open, and does not name it. */
  droppedDecision?(run: LiveRun, request: string): void;
  /** `run` has written a checkpoint, and `next` continues from it. */
  restarted(run: LiveRun, next: LiveRun): void;
  /** The run has ended or is parked, and that is durable. */
  finished(run: LiveRun, last: StatusChange): void;
}

export interface RunStart
  extends Pick<RunHeader, "id" | "input" | "seed" | "createdMs" | "startMs" | "isUnchecked" | "traceparent" | "depth"> {
  readonly saga: AnySaga;
  readonly placement?: Placement | undefined;
  /** The journal entries, if another process started the run. */
  readonly entries?: readonly Entry[];
  readonly status?: RunStatus;
  readonly note?: string | undefined;
  readonly attributes?: Attributes | undefined;
}

/** What a run that has nothing to do waits for. */
export interface RunWaits {
  /** The wall time of its first timer, or infinity. */
  readonly untilMs: number;
  /** One for each step that waits. See `ConfirmWait`. */
  readonly confirmations: readonly (() => Promise<number | undefined>)[];
}

interface PendingCall {
  readonly settle: Settle;
  readonly work: StepWork | undefined;
  /** The caller waits synchronously, as for `ctx.now()`. */
  readonly isImmediate?: boolean;
  readonly isSql?: boolean;
  /** For its first attempt. */
  lent?: LentEntries | undefined;
}

/** A replay without a call for this long has diverged. The long limit applies unless it waits for the engine. */
const STALL_MS = 1_000;
const STALL_MS_WHILE_BUSY = 15_000;
const PROGRAM_EVENTS: ReadonlySet<RunEvent["type"]> = new Set(["call", "restart", "returned", "failed"]);
/** How often a deadline that a restore holds is checked again. */
const HELD_DEADLINE_MS = 60_000;

export class LiveRun implements ProgramHost {
  readonly run: string;
  readonly seed: string;
  readonly instance: string;
  /** The program has passed its pivot. A replay starts before it again. */
  hasPivoted = false;
  readonly activity: RunActivity;
  readonly #host: RunHost;
  readonly #start: RunStart;
  readonly #beginning: Beginning;
  readonly #machine: RunMachine;
  readonly #settlements: Settlements;
  readonly #publisher: Publisher;
  readonly #trace: RunTrace | undefined;
  readonly #calls = new Map<string, PendingCall>();
  readonly #attempts: StepAttempts;
  /** With the wall times at which they fire. */
  readonly #timers = new Map<Timer, number>();
  readonly #patches = new Map<string, boolean>();
  /** What the saga function has received. A schema may have changed it (saga-input/checked-first). */
  #input: JsonValue;
  #childTimes: Map<string, number> | undefined;
  /** The steps that have had a URL to poll, for their action or their compensation. */
  #polling: Set<string> | undefined;
  /** By the path of their step. */
  #releases: Map<string, (key: string) => void> | undefined;
  /** Created by the first lock or child. */
  #locks: HeldLocks | undefined;
  /** In a fork: the locks that its journal shows, until this process has confirmed them. */
  #copiedLocks: readonly string[] | undefined;
  /** Created by the first failure. */
  #stacks: FailureStacks | undefined;
  #stallTimer: Timer | undefined;
  #recorded: number;
  #durable: number;
  #last: StatusChange;
  #isDropped = false;
  /** It ended with a checkpoint, and another `LiveRun` continues the run. */
  isReplaced = false;

  constructor(host: RunHost, start: RunStart) {
    this.#host = host;
    this.#start = start;
    this.run = start.id;
    this.activity = new RunActivity(host.clock.wallMs());
    this.seed = randomPartOf(start.seed);
    this.instance = instanceOf(start.seed);
    this.#beginning = beginningOf(start.entries ?? [], start.input);
    const { entries, before, received, asked, pivoted } = this.#beginning;
    this.#recorded = before + entries.length;
    this.#durable = this.#recorded;
    this.#machine = new RunMachine({
      entries,
      before,
      received,
      asked,
      pivoted,
      status: start.status,
      random: () => host.random.unit(),
    });
    this.#settlements = new Settlements(host.clock, this.#machine.outcomes);
    this.#publisher = new Publisher(start.entries ?? [], start.attributes);
    this.#trace = host.services.tracing && new RunTrace(host.services.tracing, start);
    this.#attempts = new StepAttempts(host, this, this.#settlements, this.#trace);
    // The run may end before the replay reaches its locks. The locks of its children belong to it too.
    if (before > 0 || entries.some((entry) => entry.type === "step" && (entry.child ?? entry.lock)))
      this.#locks = new HeldLocks(start.entries ?? []);
    const isFork = start.seed.includes(SEED_MARK) && start.placement?.parent === undefined;
    if (isFork && this.#locks !== undefined && this.#locks.names.size > 0) this.#copiedLocks = [...this.#locks.names];
    this.#last = { status: this.#machine.status, data: undefined, note: start.note };
  }

  get prefix(): string {
    return this.#beginning.prefix;
  }

  get attributes(): Attributes | undefined {
    return this.#publisher.attributes;
  }

  get saga(): AnySaga {
    return this.#start.saga;
  }

  get errors(): AnySaga["errors"] {
    return this.saga.errors;
  }

  get placement(): Placement | undefined {
    return this.#start.placement;
  }

  /** Whether it, or one of its children, may have requested a lock. */
  get hasLocks(): boolean {
    return this.#locks !== undefined;
  }

  /** The number of entries so far, including those that are not durable. */
  get recorded(): number {
    return this.#recorded;
  }

  get durable(): number {
    return this.#durable;
  }

  get isDropped(): boolean {
    return this.#isDropped;
  }

  get isReplaying(): boolean {
    return this.#machine.isReplaying;
  }

  /** Undefined if the run has ended or is suspended, or this process has dropped it. */
  get status(): StatusChange | undefined {
    const { status } = this.#last;
    return this.#isDropped || hasEnded(status) || isSuspended(status) ? undefined : this.#last;
  }

  /** Attempts of actions and compensations that execute, or are about to. */
  attempts(): readonly Readonly<Running>[] {
    return [...this.#attempts.running.values()].filter(({ isWait }) => !isWait);
  }

  /** Attempts that have timed out, and whose code may still be executing. */
  lingering(): readonly Readonly<Running>[] {
    return this.#attempts.lingering();
  }

  /** Undefined unless the run only waits, and everything that it has done is durable. */
  waiting(): RunWaits | undefined {
    if (this.status === undefined || this.activity.holds > 0 || this.#durable < this.#recorded) return undefined;
    if (this.#machine.waitsWith !== this.#attempts.running.size || !this.#settlements.isIdle) return undefined;
    const { operations } = this.#machine.record;
    // saga-http/keeps-location
    for (const path of this.#polling ?? []) if (operations.get(path)?.work.type === "waiting") return undefined;
    const confirmations: RunWaits["confirmations"][number][] = [];
    for (const [path, { isWait, timer, controller }] of this.#attempts.running) {
      const confirm = this.#calls.get(path)?.work?.confirm;
      if (!isWait || timer === undefined || controller.isAborted || confirm === undefined) return undefined;
      confirmations.push(() => confirm(path));
    }
    let untilMs = Number.POSITIVE_INFINITY;
    for (const dueMs of this.#timers.values()) untilMs = Math.min(untilMs, dueMs);
    return this.lingering().length > 0 ? undefined : { untilMs, confirmations };
  }

  /** Parks the run without an entry, for a cause that the run machine cannot know or handle. */
  park(note: string): void {
    if (this.status === undefined) return;
    this.drop();
    const status = { status: "parked", data: undefined, note: cut(note) } as const;
    this.#host.append(this, { entries: [], received: [], status, written: () => this.#host.finished(this, status) });
  }

  /** Calls the program in a microtask. `mustYield`: in a later turn of the event loop instead. */
  begin(messages: readonly Message[] = [], mustYield = false): void {
    if (this.#isDropped) return;
    for (const message of messages) this.dispatch({ type: "message", message });
    const { saga, createdMs, startMs = createdMs } = this.#start;
    if (saga.deadlineMs !== undefined) {
      const { deadlineMs } = saga;
      const leftMs = Math.min(deadlineMs, startMs + deadlineMs - this.#host.clock.wallMs());
      const failure: Failure = {
        type: "abort",
        message: `the saga has a deadline of ${deadlineMs} ms, and it has passed`,
      };
      const expire = (): void => {
        if (createdMs < (this.#host.restoredMs ?? 0)) this.#timer(HELD_DEADLINE_MS, expire);
        else this.dispatch({ type: "cancel", failure });
      };
      this.#timer(leftMs, expire);
    }
    const { attempts } = this.#host.services;
    // The code that starts a run may itself be a step of another run, or of this one before its checkpoint.
    const call = (): void =>
      void (attempts === undefined ? this.#program() : attempts.within("", () => this.#program()));
    if (mustYield) this.#timer(0, call);
    else call();
    this.#watchReplay();
  }

  /** Drops the run without writing to the journal, because another process may own it. Aborts its attempts. */
  drop(): void {
    this.#isDropped = true;
    for (const timer of this.#timers.keys()) timer.cancel();
    this.#stallTimer?.cancel();
    this.#attempts.drop();
    this.#calls.clear();
  }

  /** `published`: what the event records. It is written with the entry of the event. */
  dispatch(event: RunEvent, published?: Published): void {
    if (this.#isDropped) return PROGRAM_EVENTS.has(event.type) ? this.activity.onContinue?.() : undefined;
    const nowMs = this.#host.clock.wallMs();
    this.activity.note(nowMs);
    if (event.type === "written") this.#durable = event.entries;
    if (event.type === "threw" || event.type === "failed") this.#stacks ??= new FailureStacks(this.#beginning.entries);
    this.#stacks?.note(event);
    let effects: readonly RunEffect[];
    try {
      effects = this.#machine.step(event, nowMs);
    } catch (error) {
      // Stored entries are input: each may be valid, and their sequence impossible.
      if (this.#start.entries === undefined) throw error;
      return this.park(`its journal is inconsistent: ${failureOfProgram(error).message}`);
    }
    this.#execute(effects, Math.floor(nowMs), published);
  }

  /** The replay has made no call for a while. Returns true if it can continue; otherwise the run may be parked. */
  stalled(): boolean {
    const { isBlocked } = this.#settlements;
    if (isBlocked) this.#settlements.relax();
    else this.dispatch({ type: "stalled" });
    return isBlocked;
  }

  // For the program

  get isInStep(): boolean {
    return this.#host.services.attempts?.current() === this.run;
  }

  call(path: string, call: Call, work?: StepWork): Promise<JsonValue> {
    if (call.type === "step" && call.role === "lock") this.#locks ??= new HeldLocks([]);
    if (work?.release !== undefined) (this.#releases ??= new Map()).set(path, work.release);
    return new Promise((resolve, reject) => {
      const settle = (outcome: CallOutcome): void => {
        if (outcome.type === "done" && call.type === "step" && call.role === "pivot") this.hasPivoted = true;
        if (outcome.type === "done") resolve(outcome.data);
        // The end of the function cancels its timers. A rejection would be unhandled in `void ctx.sleep(ms).then(…)`.
        else if (this.#last.status !== "completed" && !this.isReplaced)
          reject(errorOf(outcome.failure, this.saga.errors));
      };
      const pending: PendingCall = { settle, work, isSql: call.type === "step" && call.role === "sql" };
      this.#calls.set(path, pending);
      this.dispatch({ type: "call", path, call });
      if (pending.isSql === true) this.#borrow(path, pending);
      this.#watchReplay();
    });
  }

  /** saga-sql/entries-with-step. Not for the suspect of a crash, whose journal has to name the step that executes. */
  #borrow(path: string, pending: PendingCall): void {
    if (this.#isDropped || this.activity.holds > 0 || !this.#machine.awaitsOnlyJournal(path)) return;
    if (this.#host.services.cluster?.sql !== undefined) pending.lent = this.#host.lend?.(this);
    if (pending.lent !== undefined) this.dispatch({ type: "lent", path });
  }

  rejected(error: unknown): void {
    if (error instanceof Error && failureOfProgram(error).type !== "bug") this.#host.services.expectRejection?.(error);
  }

  now(nextPath: () => string): number {
    const nowMs = Math.floor(this.#host.clock.wallMs());
    return this.isInStep ? nowMs : Number(this.#value(nextPath(), String(nowMs)));
  }

  /** Returns the recorded value, or records and returns `otherwise`. */
  #value(path: string, otherwise: string): string {
    let data: JsonValue;
    const settle = (outcome: CallOutcome): void => {
      if (outcome.type === "done") data = outcome.data;
    };
    this.#calls.set(path, { settle, work: undefined, isImmediate: true });
    this.dispatch({ type: "call", path, call: { type: "value", data: otherwise } });
    return data ?? otherwise;
  }

  /** Returns false if the run passed this point before the code was changed. It then follows the old code path. */
  patched(path: string): boolean {
    let isOn = this.#patches.get(path);
    isOn ??= this.#value(path, String(!this.#machine.isReplaying)) === "true";
    this.#patches.set(path, isOn);
    return isOn;
  }

  async restart(input: unknown): Promise<never> {
    this.dispatch({ type: "restart", data: this.#json("the input after the checkpoint", input) });
    this.#watchReplay();
    return await new Promise<never>(() => undefined); // the function restarts in another `LiveRun`
  }

  service(branch: Omit<Branch, "run">, request: ServiceRequest): (attempt: Attempt) => Promise<unknown> {
    const { participants } = this.#host.services;
    const onLocation = (): void => void (this.#polling ??= new Set()).add(branch.branch);
    if (participants !== undefined) return participants.attempts({ run: this.run, ...branch }, request, onLocation);
    throw new UsageError("Cannot call a service: this engine has no access to the network");
  }

  async lock(name: string, { key: step, signal }: Attempt, untilMs: number | undefined): Promise<void> {
    const { locks } = this.#host.services;
    if (locks === undefined) throw new UsageError(`Cannot lock ${name}: this journal has no locks`);
    await locks.acquire(name, this.run, { step, signal, untilMs });
  }

  jobs(): JobSteps {
    return new JobSteps(this.#host.services.jobs, this.#host.clock, () => this.#host.mayBegin(this.run));
  }

  publish(what: Publication, nextCall: () => string): void {
    if (this.status === undefined) return;
    const call = this.isInStep ? undefined : nextCall();
    const published = this.#publisher.publish(call, what, (value) => this.#json(`the ${what.type}`, value));
    if (published !== undefined) this.dispatch({ type: "published", entry: published.entry }, published);
  }

  async confirmLock(name: string, untilMs: number = Number.POSITIVE_INFINITY): Promise<number | undefined> {
    return (await this.#host.services.locks?.watch(name, this.run)) === true ? untilMs : undefined;
  }

  async confirmJob(path: string): Promise<number | undefined> {
    return await this.jobs().confirm(this.#jobId(path));
  }

  async confirmChild(path: string): Promise<number | undefined> {
    return (await this.#host.children.isPending(`${this.run}/${path}`)) ? Number.POSITIVE_INFINITY : undefined;
  }

  chosen(path: string): string | undefined {
    return this.#machine.record.chosen(path);
  }

  isDone(path: string): boolean {
    return this.#machine.record.operations.get(path)?.outcome?.type === "done";
  }

  senderOf(path: string): string | undefined {
    return this.#machine.record.senders.get(path);
  }

  unreplayed(path: string): ReadonlySet<string> {
    return this.#machine.unreplayed(path);
  }

  async once(
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
    signal: AbortSignal,
  ): Promise<unknown> {
    return await this.#host.once(this.run, path, work, signal);
  }

  get sqlTarget(): SqlTarget {
    return { ...this.#host.services.cluster, worker: this.#host.id, origin: originOf(this.run, this.#start.depth) };
  }

  isFirstAttempt(path: string): boolean {
    return this.#machine.record.operations.get(path)?.mayHaveBegun === false;
  }

  takeLent(path: string): LentEntries | undefined {
    const call = this.#calls.get(path);
    const lent = call?.lent;
    if (call !== undefined) call.lent = undefined;
    return lent;
  }

  stored(value: unknown): JsonValue {
    return this.#json("its result", value);
  }

  async child(path: string, saga: AnySaga, input: unknown, signal: AbortSignal): Promise<unknown> {
    const locks = (this.#locks ??= new HeldLocks([])); // its locks are ours
    const id = { id: `${this.run}/${path}`, parent: this.run, instance: this.instance, depth: this.#start.depth };
    const output = await this.#host.children.child(id, saga, input, signal, this.#sinceMs(path));
    locks.ofChildren.set(path, await this.#host.children.locksOf(id.id));
    return output;
  }

  jobStep(path: string): JobStep {
    const hold: JobHold = { run: this.run, instance: this.instance, path };
    const { share } = this.#host.services;
    return {
      id: this.#jobId(path),
      sinceMs: this.#sinceMs(path),
      hold: async (job) => await share?.((rows) => Promise.resolve(rows.put(jobHoldRow(job), JSON.stringify(hold)))),
    };
  }

  /** saga-job/derived-id */
  #jobId(path: string): string {
    const isOld = this.#beginning.entries.some((one) => one.type === "step" && one.path === path && !one.scoped);
    const namespace = this.#host.services.cluster?.namespace ?? DEFAULT_NAMESPACE;
    return jobIdOf(stepKey(this.#start, path), isOld ? undefined : namespace);
  }

  /** The run has ended or has made a checkpoint, and that is durable. */
  releaseSteps(): void {
    for (const [path, release] of this.#releases ?? []) release(stepKey(this.#start, path));
    this.#releases = undefined;
  }

  /** saga-fork/locks. Undefined: an attempt need not wait. */
  copiedLocks(attempt: Pick<Attempt, "signal">): Promise<void> | undefined {
    const names = this.#copiedLocks;
    if (names === undefined) return undefined;
    const acquire = async (): Promise<void> => {
      const key = stepKey(this.#start, "#copied");
      for (const name of names) await this.lock(name, { key, number: 1, signal: attempt.signal }, undefined);
      this.#copiedLocks = undefined;
    };
    return acquire();
  }

  /** Call it for each attempt of a child or job step (saga-child/expired). Undefined: the step has just begun. */
  #sinceMs(path: string): number | undefined {
    this.#childTimes ??= childTimesOf(this.#beginning.entries);
    const sinceMs = this.#childTimes.get(path);
    if (sinceMs === undefined) this.#childTimes.set(path, this.#host.clock.wallMs()); // for its later attempts
    return sinceMs;
  }

  async #program(): Promise<void> {
    await Promise.resolve(); // saga-run/no-reentry
    const { saga } = this.#start;
    let { input } = this.#beginning;
    try {
      const hasBegun = this.prefix !== "" || this.#beginning.entries.some((entry) => "path" in entry);
      if (!hasBegun && this.placement?.parent === undefined) checkDepth(this.#start.depth, saga.maxDepth);
      const source = this.prefix === "" ? inputSource(saga, this.#beginning.entries, this.#start.isUnchecked) : "given";
      // saga-input/checked-first
      if (source === "due") input = this.#json("the input", await checkedInput(saga, decodePayload(input)));
      if (source !== "given") input = this.#value(INPUT_PATH, input ?? "");
      this.#input = input === "" ? undefined : input;
      const output = await saga.run(new BranchScope(this, this.prefix), decodePayload(this.#input));
      const data = this.#json("the result of the saga", output);
      this.dispatch({ type: "returned", data });
    } catch (error) {
      this.dispatch({ type: "failed", failure: failureOfProgram(error), stack: this.#host.services.stackOf?.(error) });
    }
    this.#watchReplay();
  }

  // Effects

  #execute(effects: readonly RunEffect[], atMs: number, published: Published | undefined): void {
    const entries: string[] = [];
    const received: string[] = [];
    const update = published?.update;
    // Attributes are part of the state, so it is written again
    let status = published !== undefined && update === undefined ? this.#last : undefined;
    for (const effect of effects) {
      // saga-run/serialize-first
      if (effect.type === "write")
        entries.push(encodeEntry(this.#completed(this.#stacks?.added(effect.entry) ?? effect.entry), atMs));
      if (effect.type === "write" && effect.message !== undefined) received.push(effect.message);
      if (effect.type === "drop") received.push(effect.message);
      if (effect.type === "status") status = { status: effect.status, data: effect.data, note: effect.note };
    }
    for (const message of received) this.activity.removed(message);
    if (status !== undefined) this.#last = status;
    if (entries.length > 0 || received.length > 0 || status !== undefined) {
      this.#recorded += entries.length;
      const changed = status && { status, stack: this.#stacks?.current };
      const isLendable = effects.every((effect) => this.#isLendable(effect));
      this.#host.append(this, { entries, received, isLendable, ...changed, ...(update && { update }) });
    }
    for (const effect of effects) this.#act(effect);
  }

  /** The result of a SQL step is durable in its record. Only the next step can act on a value. */
  #isLendable(effect: RunEffect): boolean {
    if (effect.type !== "write") return effect.type === "settle";
    const { entry } = effect;
    if (entry.type !== "step" && entry.type !== "done") return entry.type === "value";
    return this.#calls.get(entry.path)?.isSql === true;
  }

  #completed(entry: Entry): Entry {
    return this.#publisher.completed(this.#locks?.completed(entry) ?? entry);
  }

  #act(effect: RunEffect): void {
    switch (effect.type) {
      case "write":
      case "status":
        return;
      case "drop":
        if (effect.unanswered !== undefined) this.#host.droppedDecision?.(this, effect.unanswered);
        return;
      case "attempt":
        this.#attempt(effect);
        return;
      case "undo":
        this.#undo(effect);
        return;
      case "stop":
        this.#attempts.stop(effect.path);
        return;
      case "withdraw":
        if (effect.request === "lock") void this.#withdrawLock(effect.path);
        else void (effect.request === "job" ? this.#withdrawJob(effect.path) : this.#withdraw(effect.path));
        return;
      case "timer": {
        const { path, timer, delayMs } = effect;
        this.#timer(delayMs, () => this.dispatch({ type: "due", path, timer }));
        return;
      }
      case "tick":
        this.#scheduleTick();
        return;
      case "settle":
      case "reject":
        this.#settle(effect);
        return;
      case "restart":
        this.#begin(effect);
        return;
      case "finish":
        this.drop();
        if (hasEnded(this.#last.status)) this.#trace?.ended(this.#last.status, this.#last.note);
        if (hasEnded(this.#last.status)) this.releaseSteps();
        this.#host.finished(this, this.#last);
    }
  }

  #begin({ checkpoint, messages, cancelled }: Extract<RunEffect, { readonly type: "restart" }>): void {
    this.isReplaced = true;
    this.drop();
    const entries = [this.#completed(checkpoint)];
    const next = new LiveRun(this.#host, { ...this.#start, entries, status: "running", attributes: this.attributes });
    this.#host.restarted(this, next);
    next.begin(messages, true); // saga-checkpoint/yields
    if (cancelled !== undefined) next.dispatch({ type: "cancel", failure: cancelled });
  }

  /** saga-signal/one-per-turn: the program has reacted to all earlier outcomes before the next signal is received. */
  #scheduleTick(): void {
    this.#timer(0, () => (this.#settlements.isIdle ? this.dispatch({ type: "tick" }) : this.#scheduleTick()));
  }

  #settle({ type, path, outcome }: Extract<RunEffect, { readonly type: "settle" | "reject" }>): void {
    const call = this.#calls.get(path);
    if (call === undefined) return;
    this.#childTimes?.delete(path);
    if (call.work?.compensate === undefined) this.#calls.delete(path);
    if (call.isImmediate === true) call.settle(outcome);
    else if (type === "reject") this.#settlements.addRejection(outcome, call.settle);
    else this.#settlements.add(path, outcome, call.settle);
  }

  #attempt({ path, number }: Extract<RunEffect, { readonly type: "attempt" }>): void {
    const [work, key] = [this.#calls.get(path)?.work, stepKey(this.#start, path)];
    void this.#attempts.start(path, work, key, number, true, (attempt, step) => step.action(attempt));
  }

  #undo({ path, number, data, reason }: Extract<RunEffect, { readonly type: "undo" }>): void {
    const [work, key] = [this.#calls.get(path)?.work, stepKey(this.#start, path) + UNDO_SUFFIX];
    void this.#attempts.start(path, work, key, number, false, (attempt, { compensate }) =>
      compensate?.(attempt, { input: decodePayload(this.#input), output: decodePayload(data), reason }),
    );
  }

  async #withdraw(path: string): Promise<void> {
    await this.#host.mayBegin(this.run);
    const outcome = await this.#host.children.withdraw(`${this.run}/${path}`, () => !this.#isDropped);
    this.dispatch({ type: "withdrawn", path, outcome });
  }

  async #withdrawLock(path: string): Promise<void> {
    await this.#host.mayBegin(this.run);
    const step = stepKey(this.#start, path);
    await this.#host.services.locks?.withdraw(lockNameOf(path), this.run, step, () => !this.#isDropped);
    this.dispatch({ type: "withdrawn", path, outcome: undefined });
  }

  async #withdrawJob(path: string): Promise<void> {
    await this.#host.mayBegin(this.run);
    try {
      // Without a runner the step has parked the run, and has submitted nothing.
      const jobs = this.#host.services.jobs && this.jobs();
      const outcome = await jobs?.withdraw(this.#jobId(path), () => !this.#isDropped);
      this.dispatch({ type: "withdrawn", path, outcome });
    } catch (error) {
      this.park(`the job of the step ${quote(path)} cannot be cancelled: ${failureOfProgram(error).message}`);
    }
  }

  #json(what: string, value: unknown): JsonValue {
    let text: JsonValue;
    try {
      text = encodePayload(value);
    } catch (error) {
      const next = "return plain data, or nothing";
      throw new UsageError(`${what} cannot be stored: ${error instanceof Error ? error.message : "no JSON"}; ${next}`);
    }
    const { payloadMax } = this.#host;
    if (text === undefined || text.length <= payloadMax) return text;
    const next = "store it elsewhere, and return where";
    throw new UsageError(`${what} has ${text.length} characters, and at most ${payloadMax} are allowed; ${next}`);
  }

  #timer(delayMs: number, callback: () => void): void {
    const timer = this.#host.clock.timer(Math.max(0, delayMs), () => {
      this.#timers.delete(timer);
      callback();
    });
    this.#timers.set(timer, this.#host.clock.wallMs() + delayMs);
  }

  /** Each call resets the timer. */
  #watchReplay(): void {
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
    if (this.#isDropped || !this.#machine.isReplaying) return;
    const { clock } = this.#host;
    const stalled = (): void => {
      if (this.stalled()) this.#watchReplay();
    };
    this.#stallTimer = clock.timer(STALL_MS, () => {
      if (this.#machine.isHeld || this.#settlements.isBlocked) stalled();
      else this.#stallTimer = clock.timer(STALL_MS_WHILE_BUSY - STALL_MS, stalled);
    });
  }
}
