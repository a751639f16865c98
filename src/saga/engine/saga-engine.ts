/**
 * Starts runs, and executes them if this process has registered their sagas.
 * Owns    the current worker, and its replacement after it was ended.
 * Leaves  ownership to `worker.ts`, waiting to `results.ts`.
 *
 * saga-engine/one-body. An engine executes only the definitions that are registered. A start with another one of
 *     the same name and version, as after a hot reload, would otherwise run code that its own replay does not.
 */

import { constantDelay } from "../../base/backoff.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode, messageOf } from "../../base/errors.ts";
import { copyOfArgument } from "../../database/argument-copy.ts";
import { sleep } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import { keyIdOf } from "../admission/keys.ts";
import { type AdmissionOptions, admissionOf, admissionOptionNames } from "../admission/start-options.ts";
import type { Saga } from "../context.ts";
import { failureOfProgram, invalid, PermanentConflict } from "../failure.ts";
import { type RunHeader, type RunView, SEED_MARK } from "../journal.ts";
import { encodePayload, isSamePayload } from "../payload.ts";
import type { RunServices } from "../run/run-services.ts";
import { increasingClock, newRunId } from "../run-ids.ts";
import { type AnySaga, checkedInput, checkName } from "../saga.ts";
import { Scheduler } from "../schedules/scheduler.ts";
import { Schedules } from "../schedules/schedules.ts";
import { startSpan } from "../tracing.ts";
import { Children } from "./children.ts";
import type * as api from "./engine-api.ts";
import { type EnginePorts, type EngineSettings, FAILURE_PAUSE_MS, type StartRunOptions } from "./engine-options.ts";
import { type ForkOptions, forkRun } from "./fork.ts";
import { Locks } from "./locks.ts";
import { needsAdmission } from "./queue-slots.ts";
import { Queues } from "./queues.ts";
import { Results } from "./results.ts";
import { checkRunFilter, listRuns, runFilterNames } from "./run-filter.ts";
import { publicCall, Run, type RunAccess } from "./run-handle.ts";
import { startInTransaction } from "./start-in-transaction.ts";
import { Worker } from "./worker.ts";

/** How long an engine waits for its journal when it opens. */
const JOIN_TIMEOUT_MS = 60_000;

interface StartAs {
  readonly id: string;
  /** The id was generated randomly for this run. */
  readonly isNewId?: boolean;
  readonly admission?: AdmissionOptions;
  readonly parent?: string;
  /** For a child run: the instance of its parent. */
  readonly instance?: string;
  readonly depth?: number | undefined;
  /** An existing run must have the same input. Not for children and schedules: a deployment may change theirs. */
  readonly comparesInput?: boolean;
  readonly tx?: unknown;
}

export class SagaEngine implements api.SagaEngine {
  readonly schedules: Schedules;
  readonly #ports: EnginePorts;
  readonly #settings: EngineSettings;
  readonly #results: Results;
  readonly #access: RunAccess;
  /** Runs that were started here and are not durable yet. */
  readonly #starting = new Map<string, Deferred<boolean>>();
  readonly #services: RunServices;
  readonly #children: Children;
  readonly #locks: Locks;
  readonly #queues: Queues;
  readonly #scheduler: Scheduler;
  /** The last start of each key that is in flight. */
  readonly #keyStarts = new Map<string, Promise<unknown>>();
  /** The array in `#settings`. */
  readonly #sagas: AnySaga[];
  /** The registered sagas for which `saga-redefined` has been emitted. */
  readonly #redefined = new WeakSet<AnySaga>();
  /** The definitions that `register` has replaced. Declared schedules and older modules still use them. */
  readonly #replaced = new WeakSet<AnySaga>();
  readonly #subscribe: ((sagas: readonly AnySaga[]) => Promise<void>) | undefined;
  #lastRegistration: Promise<unknown> = Promise.resolve();
  #worker: Worker | undefined;
  #rejoining: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #isClosed = false;

  /** `subscribe` updates the subscriptions of sagas that `register` has changed. */
  constructor(ports: EnginePorts, settings: EngineSettings, subscribe?: (sagas: readonly AnySaga[]) => Promise<void>) {
    this.#ports = ports;
    const sagas = (this.#sagas = [...settings.sagas]);
    this.#settings = { ...settings, sagas };
    this.#subscribe = subscribe;
    this.#results = new Results(ports, (run) => this.#worker?.owns(run) === true, settings.onEvent);
    const { journal, services } = ports;
    const share = journal.share.bind(journal);
    const emit = settings.onEvent;
    this.#locks = new Locks(ports, share, emit, () => this.#queues.expect(0));
    this.#services = { ...services, share, locks: this.#locks };
    this.#queues = new Queues(ports, settings, {
      handlers: {
        releaseLocks: (run) => this.#locks.release(run),
        fireSchedule: (id, row) => this.#scheduler.fire(id, row),
      },
      onWork: () => this.wake(),
      spareSlots: () => this.#worker?.spareSlots() ?? 0,
      lastSlots: () => this.#worker?.lastSlots() ?? 0,
      onEarlyWork: () => this.#worker?.wakeForEarlyRuns(),
    });
    this.schedules = new Schedules(ports, (nextMs) => this.#queues.expect(nextMs));
    this.#scheduler = new Scheduler(ports, settings.retentionMs, {
      startDeclared: ({ saga, input }, { id, ...admission }) => this.#start(saga, input, { id, admission }),
      startStored: (run) => this.#startStored(run),
      cancel: (run, reason) => this.run(run).cancel(reason),
      emit,
    });
    this.#access = {
      journal,
      clock: ports.clock,
      currentRun: () => services?.attempts?.running(),
      ended: (run, signal) => this.#results.of(run, signal),
      changed: () => this.#worker?.wake(), // if the run is here, it need not wait for the next poll
      newId: () => ports.random.bytes(12).toHex(),
      get errors() {
        return sagas.flatMap(({ errors = [] }) => errors);
      },
      checkOpen: () => {
        if (this.#isClosed) throw closedError();
      },
      sentMs: increasingClock(ports.clock),
    };
    this.#children = new Children(
      ports,
      this.#access,
      (saga, input, id) => this.#start(saga, input, id),
      emit,
      settings.retentionMs,
    );
  }

  /** Resolves when this process may own runs. Fails for an invalid schedule, or if the journal is down for a minute. */
  async open(signal?: AbortSignal): Promise<void> {
    const { schedules = [] } = this.#settings;
    this.#scheduler.check(schedules);
    for (const { saga, input } of schedules) this.#json(saga.name, await checkedInput(saga, input));
    this.#ports.journal.listen?.((notification) => {
      if (notification.type === "corrupt")
        return this.#settings.onEvent({ type: "journal-corrupt", message: notification.what });
      if (notification.type !== "ended") this.#worker?.wake();
      if (notification.type === "work") this.#queues.notified();
      if (notification.type !== "work") this.#results.notify(notification);
    });
    if (this.#settings.sagas.length > 0) this.#worker = await this.#joinWithRetries(signal);
    this.#queues.changed();
    await this.#scheduler.open(schedules, signal);
  }

  /** Starts the run of a stored schedule. This process may not have its saga, so its worker checks the input. */
  async #startStored(run: Omit<RunHeader, "seed" | "createdMs">): Promise<void> {
    const header = { ...run, seed: this.#access.newId(), createdMs: this.#access.sentMs(), isUnchecked: true } as const;
    const isNew = await this.#createUnowned(header);
    const [other] = isNew ? [] : await this.#ports.journal.views([run.id], true);
    this.wake();
    if (other === undefined || other.saga === run.saga) return;
    throw new PermanentConflict(`Cannot start the saga ${run.saga}: the id belongs to a run of ${other.saga}`);
  }

  async start<I, O>(saga: Saga<I, O>, input: I, options: StartRunOptions = {}): Promise<Run<O>> {
    const start = () => this.#startChecked(saga, copyOfArgument(input), options);
    return await publicCall(this.#ports.clock, "start a run", options, start, ["id", ...admissionOptionNames, "tx"]);
  }

  async #startChecked<I, O>(saga: Saga<I, O>, input: I, options: StartRunOptions): Promise<Run<O>> {
    const { id = this.#newRunId(), tx } = options;
    checkName("start a run", id, "its id");
    if (typeof (saga as Partial<AnySaga> | undefined)?.name !== "string")
      throw invalid("start a run", "the first argument must be the result of saga(), not its name");
    return await this.#start(saga, input, {
      id,
      isNewId: options.id === undefined,
      admission: options,
      comparesInput: true,
      tx,
    });
  }

  #newRunId(): string {
    return newRunId(this.#ports.random, this.#ports.clock.wallMs());
  }

  async #start<I, O>(saga: Saga<I, O>, input: I, as: StartAs): Promise<Run<O>> {
    const span = startSpan(this.#services.tracing, { id: as.id, saga });
    try {
      return await this.#create(saga, input, span?.traceparent, as);
    } catch (error) {
      span?.end(failureOfProgram(error));
      throw error;
    } finally {
      span?.end();
    }
  }

  async #create<I, O>(
    saga: Saga<I, O>,
    input: I,
    traceparent: string | undefined,
    { id, isNewId = false, admission = {}, parent, instance, depth, comparesInput = false, tx }: StartAs,
  ): Promise<Run<O>> {
    const flow = admissionOf(admission, this.#ports.clock.wallMs());
    const header: RunHeader = {
      id,
      saga: saga.name,
      version: saga.version,
      input: this.#json(saga.name, await checkedInput(saga, input)),
      seed: this.#access.newId() + (instance === undefined ? "" : SEED_MARK + instance),
      createdMs: needsAdmission(flow) ? this.#access.sentMs() : this.#ports.clock.wallMs(), // saga-queue/order
      ...(traceparent === undefined ? {} : { traceparent }),
      ...flow,
      ...(parent === undefined ? {} : { parent }),
      ...(depth === undefined ? {} : { depth }),
    };
    const { errors = [] } = saga;
    const access = errors.length === 0 ? this.#access : { ...this.#access, errors };
    const isInStep = (this.#access.currentRun() ?? "") !== ""; // an attempt in flight may finish during a shutdown
    if (this.#isClosed || (this.#closing !== undefined && !isInStep)) throw closedError();
    const found = tx === undefined ? undefined : await startInTransaction(this.#ports, tx, header, isNewId);
    if (tx !== undefined && found === undefined) return new Run<O>(id, access);
    if (tx === undefined && (await this.#begin(saga, header, isNewId))) {
      const isHere = this.#worker?.has(id) === true;
      return new Run<O>(id, access, isHere ? this.#results.ofLocal(id) : undefined);
    }
    const run = new Run<O>(id, access);
    const other = found ?? (await run.status());
    const isSameSaga = other.saga === saga.name;
    if (isSameSaga && (!comparesInput || isSamePayload(other.input, header.input))) return run;
    const what = isSameSaga ? "with another input" : `of ${other.saga}`;
    const reason = `the id ${id} belongs to a run ${what}; nothing was started; use another id, or engine.run(id) for that run`;
    throw new PermanentConflict(`Cannot start the saga ${saga.name}: ${reason}`, { details: { run: id } });
  }

  async register(sagas: readonly AnySaga[]): Promise<void> {
    const action = "register the sagas";
    if (!Array.isArray(sagas) || sagas.some((one: Partial<AnySaga> | undefined) => typeof one?.run !== "function"))
      throw invalid(action, "the argument must be an array of the results of saga()");
    const given = Array.from<AnySaga>(sagas);
    const twice = given.find((one, at) => given.findIndex((other) => isSameVersion(one, other)) !== at);
    if (twice !== undefined) throw invalid(action, `${twice.name}, version ${twice.version} is there twice`);
    if (this.#sagas.length === 0) throw invalid(action, "this engine is no worker; open it with at least one saga");
    const registered = this.#lastRegistration.then(() => this.#register(given));
    this.#lastRegistration = registered.catch(() => undefined);
    await registered;
  }

  async #register(sagas: readonly AnySaga[]): Promise<void> {
    if (this.#isClosed || this.#closing !== undefined) throw closedError();
    const changed = sagas.filter((saga) => !this.#sagas.includes(saga) && !this.#replaced.has(saga));
    if (changed.length === 0) return;
    const replaced = this.#sagas.filter((old) => changed.some((saga) => isSameVersion(saga, old)));
    const all = [...this.#sagas.filter((old) => !replaced.includes(old)), ...changed];
    await this.#subscribe?.(all.filter(({ name }) => changed.some((saga) => saga.name === name)));
    for (const old of replaced) this.#replaced.add(old);
    this.#sagas.splice(0, this.#sagas.length, ...all);
    this.#worker?.replace(replaced);
    if (replaced.length < changed.length) await this.#restartWorker();
  }

  /** The journal records the sagas of a worker when it joins. */
  async #restartWorker(): Promise<void> {
    await this.#rejoining;
    const worker = this.#worker;
    await worker?.drain();
    if (this.#worker !== worker || this.#closing !== undefined) return await this.#rejoining;
    // If it cannot leave, its runs are taken over as after a crash.
    await worker
      ?.close()
      .catch((error: unknown) => this.#settings.onEvent({ type: "journal-failed", operation: "leave", error }));
    await (this.#rejoining = this.#rejoin());
  }

  run(id: string): Run {
    return new Run(id, this.#access);
  }

  async fork(from: string, options: ForkOptions = {}): Promise<Run> {
    return await publicCall(this.#ports.clock, "fork a run", options, () => this.#fork(from, options), [
      "before",
      "id",
    ]);
  }

  async #fork(from: string, options: ForkOptions): Promise<Run> {
    const { id = this.#newRunId() } = options;
    checkName("fork a run", id, "the new id");
    const { journal, clock } = this.#ports;
    await forkRun(journal, from, { ...options, id }, this.#access.newId(), Math.floor(clock.wallMs()));
    this.wake();
    return this.run(id);
  }

  async list(options: api.ListRunsOptions = {}): Promise<readonly RunView[]> {
    const { limit = 100 } = options;
    if (!Number.isInteger(limit) || limit < 1) throw invalid("list runs", "limit must be an integer from 1");
    const { journal, clock } = this.#ports;
    checkRunFilter(options);
    const list = (signal: AbortSignal | undefined) => listRuns(journal, { ...options, limit }, signal);
    return await publicCall(clock, "list runs", options, list, ["from", "limit", ...runFilterNames]);
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#isClosed) return;
    this.#scheduler.close();
    await this.#worker?.drain();
    this.#stop();
    this.#results.close(closedError());
    for (const starting of this.#starting.values()) starting.reject(closedError());
    try {
      await this.#worker?.close();
    } catch (error) {
      // The last instance of a cluster has no quorum when it stops. The next worker takes over as after a crash.
      this.#settings.onEvent({ type: "journal-failed", operation: "leave", error });
    } finally {
      await Promise.all([this.#ports.journal.close?.(), this.#ports.standby?.close()]);
    }
  }

  /** Polls for signals and unowned runs now, instead of at the next poll. */
  wake(): void {
    this.#worker?.wake();
  }

  /** Simulates a crash: nothing is written to the journal. For tests. */
  kill(): void {
    this.#stop();
    this.#results.close(closedError());
    this.#worker?.kill();
  }

  #stop(): void {
    this.#isClosed = true;
    this.#scheduler.close();
    this.#queues.close();
    this.#locks.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Resolves with false if another run has the id. */
  async #begin(saga: AnySaga, header: RunHeader, isNewId: boolean): Promise<boolean> {
    const registered = this.#registered(saga);
    if (this.#ports.journal.start !== undefined || needsAdmission(header)) return await this.#createUnowned(header);
    const worker = this.#worker;
    if (
      registered === undefined ||
      worker?.acceptsStarts !== true ||
      worker.owns(header.id) ||
      this.#starting.has(header.id)
    ) {
      return await this.#ports.journal.create(header);
    }
    const begun = new Deferred<boolean>();
    this.#starting.set(header.id, begun);
    worker.start(registered, header, isNewId); // saga-engine/one-body
    return await begun.promise;
  }

  #registered(given: AnySaga): AnySaga | undefined {
    const { name: saga, version, run } = given;
    const registered = this.#settings.sagas.find((one) => one.name === saga && one.version === version);
    if (registered === undefined || registered.run === run || this.#replaced.has(given)) return registered;
    if (!this.#redefined.has(registered)) {
      this.#redefined.add(registered);
      this.#settings.onEvent({ type: "saga-redefined", saga, version });
    }
    return registered;
  }

  /** The starts of one key are sent one at a time, so that they keep their order and do not conflict. */
  async #createUnowned(header: RunHeader): Promise<boolean> {
    const { journal } = this.#ports;
    const create = (): Promise<boolean> => journal.start?.(header) ?? journal.create(header);
    const keyId = keyIdOf(header);
    const created = (keyId === undefined ? undefined : this.#keyStarts.get(keyId))?.then(create, create) ?? create();
    if (keyId !== undefined) this.#keyStarts.set(keyId, created);
    try {
      return await created;
    } finally {
      if (keyId !== undefined && this.#keyStarts.get(keyId) === created) this.#keyStarts.delete(keyId);
      if (header.queue !== undefined) this.#queues.changed(header.queue);
      else if (header.startMs !== undefined) this.#queues.expect(header.startMs);
      else this.wake();
    }
  }

  #started(run: string, isNew: boolean): void {
    this.#starting.get(run)?.resolve(isNew);
    this.#starting.delete(run);
  }

  /** The journal may be briefly unavailable, for example because its nodes start together with this process. */
  #joinWithRetries(signal: AbortSignal | undefined): Promise<Worker> {
    const retryIf = (error: unknown): boolean =>
      error instanceof AlthingError && error.retry !== "never" && error.code !== "CLOSED" && !this.#isClosed;
    const onRetry = (error: unknown): void =>
      this.#settings.onEvent({ type: "journal-failed", operation: "join", error });
    const options = { ...constantDelay(FAILURE_PAUSE_MS), timeoutMs: JOIN_TIMEOUT_MS, signal, retryIf, onRetry };
    return retry(this.#ports, options, () => this.#join());
  }

  async #join(): Promise<Worker> {
    const worker = new Worker(this.#ports, this.#settings, {
      services: this.#services,
      begun: (run) => this.#started(run, true),
      finished: (run, last) => {
        if (last === undefined) this.#started(run, false);
        else if (last.status !== "paused") this.#results.ended(run, last);
        this.#results.left(run);
      },
      evicted: (run) => this.#results.left(run),
      queues: this.#queues,
      children: this.#children,
      ended: () => void (this.#rejoining = this.#rejoin()),
    });
    try {
      await worker.join();
      return worker;
    } catch (error) {
      if (!hasCode(error, "SESSION_EXPIRED") || this.#isClosed) throw error;
      return await this.#join(); // this process was stalled meanwhile
    }
  }

  async #rejoin(): Promise<void> {
    this.#worker = undefined;
    this.#results.left();
    for (const starting of this.#starting.values()) {
      const next = "check whether it exists, or start it again with the same id";
      starting.reject(new AlthingError("OUTCOME_UNKNOWN", `Cannot determine whether the run was started; ${next}`));
    }
    this.#starting.clear();
    while (!this.#isClosed) {
      try {
        const worker = await this.#join();
        if (this.#isClosed || this.#closing !== undefined) await worker.close();
        else this.#worker = worker;
        return;
      } catch (error) {
        this.#settings.onEvent({ type: "journal-failed", operation: "join", error });
        await sleep(this.#ports.clock, FAILURE_PAUSE_MS);
      }
    }
  }

  #json(saga: string, input: unknown): string | undefined {
    let text: string | undefined;
    try {
      text = encodePayload(input);
    } catch (cause) {
      const reason = `its input cannot be stored: ${messageOf(cause)}`;
      throw new AlthingError("REQUEST_INVALID", `Cannot start the saga ${saga}: ${reason}`, { cause });
    }
    const { payloadMax } = this.#ports.journal;
    if (text === undefined || text.length <= payloadMax) return text;
    throw new AlthingError(
      "REQUEST_TOO_LARGE",
      `Cannot start the saga ${saga}: its input has ${text.length} characters, and at most ${payloadMax} are allowed`,
    );
  }
}

const isSameVersion = (a: AnySaga, b: AnySaga): boolean => a.name === b.name && a.version === b.version;

const closedError = (): AlthingError => new AlthingError("CLOSED", "Cannot use the engine: it was closed");
