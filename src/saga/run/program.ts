/**
 * The `ctx` of a saga function. It gives each operation a path that does not depend on timing: the path of its scope,
 * its own name, and the number of earlier operations with that name in the scope.
 * Owns    paths, and the rules of `all`, `any`, `race`, `map` and `scope`.
 * Leaves  what an operation does to the run machine, behind `ProgramHost`.
 * Why     Engines that number steps by position lose runs whose parallel branches end in another order in the replay.
 *
 * saga-branch/own-counter. Parallel branches never share a counter, so their paths do not depend on timing.
 * saga-branch/race-recorded. The winner of a race is recorded, and a replay waits for the same branch.
 * saga-branch/replay-all. A replay starts every branch that is in the journal, because only that branch can compensate
 *     its steps. If the concurrency of a `map` was lowered, an item may fail before the replay has reached the
 *     completed items.
 */
import { utf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { checkKnownOptions, isAtLeast, isPositive } from "../../base/known-options.ts";
import { sha256 } from "../../base/sha256.ts";
import { copyOfArgument } from "../../database/argument-copy.ts";
import type { Sql } from "../../database/sql-api.ts";
import type { AttributeChanges } from "../attributes.ts";
import type {
  Action,
  Approval,
  ApprovalOptions,
  AtomicManager,
  Attempt,
  Branches,
  BranchResults,
  ClusterSqlOptions,
  First,
  ForwardContext,
  HttpOptions,
  JobStepOptions,
  LockOptions,
  MapOptions,
  Saga,
  SagaContext,
  SignalOptions,
  SqlClientOf,
  SqlDatabase,
  SqlStepOptions,
  StepOptions,
  TxStepOptions,
  Undo,
} from "../context.ts";
import type { JsonValue } from "../entry.ts";
import { failureOfProgram, invalid, SagaAbort, UsageError } from "../failure.ts";
import type { Branch } from "../http/branch-protocol.ts";
import type { ServiceRequest } from "../http/participants.ts";
import { type JobStepResult, jobSettingNames } from "../job-settings.ts";
import { decodePayload } from "../payload.ts";
import { type AnySaga, checkName, NAME_MAX } from "../saga.ts";
import { LOCK, patchPath } from "./announcement.ts";
import { approvalOf } from "./approval.ts";
import { ATOMIC_GRACE_MS, type AtomicHost, atomicStep } from "./atomic-step.ts";
import { clusterSqlStep, type SqlStepHost } from "./cluster-sql-step.ts";
import { quote } from "./divergence.ts";
import { httpStep } from "./http-step.ts";
import { type JobStep, type JobSteps, jobFileOf } from "./job-step.ts";
import type { Publication } from "./publisher.ts";
import { retryOf } from "./retry-rule.ts";
import type { Call, RaceBranch, StepRole } from "./run-events.ts";
import { clusterStep, poolStep, type StepTransaction, type TxHost } from "./tx-step.ts";

/** The code that this process executes in the attempts of a step. */
export interface StepWork {
  readonly action: (attempt: Attempt) => unknown;
  readonly compensate: ((attempt: Attempt, undo: Undo<unknown, unknown>) => unknown) | undefined;
  readonly timeoutMs: number;
  /** The action only waits for a child, a job or a lock. */
  readonly isWait: boolean;
  /** False: an attempt that times out is repeated, and does not count as a failure (saga-atomic/final-failure). */
  readonly countsTimeouts: boolean;
  readonly confirm: ConfirmWait | undefined;
  /** Called with the step's key when no replay can reach the step any more. */
  readonly release: ((key: string) => void) | undefined;
}

/**
 * Confirms that a step still waits, so that its run may be evicted (saga-evict/no-lost-wake-up). Resolves with the wall
 * time at which the run must wake up unless a message wakes it, or with undefined if it must stay in memory.
 */
export type ConfirmWait = (path: string) => Promise<number | undefined>;

export interface ProgramHost extends TxHost, SqlStepHost, AtomicHost {
  /** The seed of this run's random numbers. */
  readonly seed: string;
  /** The prefix of all paths: "", or that of the last checkpoint. */
  readonly prefix: string;
  /** The caller is the action or the compensation of a step, which a replay does not execute. */
  readonly isInStep: boolean;
  call(path: string, call: Call, work?: StepWork): Promise<JsonValue>;
  /** Returns the current time, or the recorded one. `nextPath` is not used inside a step. */
  now(nextPath: () => string): number;
  /** Returns the result of a child saga, and starts it if necessary. */
  child(path: string, saga: AnySaga, input: unknown, signal: AbortSignal): Promise<unknown>;
  /** Fails with `UsageError` if the engine cannot run jobs. */
  jobs(): JobSteps;
  /** Call it for each attempt of a job step. */
  jobStep(path: string): JobStep;
  /** `nextCall` identifies the call, and is not used inside a step. */
  publish(what: Publication, nextCall: () => string): void;
  confirmChild(path: string): Promise<number | undefined>;
  confirmJob(path: string): Promise<number | undefined>;
  confirmLock(name: string, untilMs: number | undefined): Promise<number | undefined>;
  chosen(path: string): string | undefined;
  /** The authenticated user whose signal this operation has received. */
  senderOf(path: string): string | undefined;
  /** Names of branches with recorded operations that the replay has not requested yet. */
  unreplayed(path: string): ReadonlySet<string>;
  patched(path: string): boolean;
  /** Restarts the function with a new input. */
  restart(input: unknown): Promise<never>;
  /** Returns the attempt function of a step that calls an HTTP service. */
  service(branch: Omit<Branch, "run">, request: ServiceRequest): (attempt: Attempt) => Promise<unknown>;
  /** Resolves when the run has the lock. Fails with `SagaAbort` after `untilMs`. */
  lock(name: string, attempt: Attempt, untilMs: number | undefined): Promise<void>;
  /** A promise that the program received has just been rejected. */
  rejected(error: unknown): void;
}

const ATTEMPT_TIMEOUT_MS = 60_000;
const CONCURRENCY = 16;
/** A thousand years, so that timestamps stay integers. */
const SLEEP_MS_MAX = 1_000 * 366 * 86_400_000;

const stepOptions: readonly (keyof StepOptions<unknown, unknown>)[] = ["retry", "timeoutMs", "compensate"];

const isSqlDatabase = (value: unknown): value is SqlDatabase =>
  typeof value === "function"
    ? "transaction" in value
    : typeof value === "object" && value !== null && "connect" in value;

/** Internally, a compensation also receives the path of its step. */
interface PathOptions<T, I> extends Omit<StepOptions<T, I>, "compensate"> {
  readonly compensate?: ((attempt: Attempt, undo: Undo<T, I>, path: string) => unknown) | undefined;
}

type BranchWork = readonly [name: string, work: (ctx: BranchScope) => Promise<unknown>];
type Ended =
  | { readonly branch: string; readonly isOk: true; readonly value: unknown }
  | { readonly branch: string; readonly isOk: false; readonly error: unknown };

/** One class implements all contexts. The types in `context.ts` decide which methods a program sees. */
export class BranchScope<I = unknown> implements SagaContext<I> {
  readonly #host: ProgramHost;
  /** "" for the whole run, else it ends in `/`. */
  readonly #prefix: string;
  /** The branches of races that enclose this scope. */
  readonly #within: readonly RaceBranch[];
  readonly #counts = new Map<string, number>();
  readonly #busy = new Set<string>();
  /** The path of the last operation, and the number of publications since then (saga-publish/once). */
  #lastPath: string;
  #published = 0;
  /** The result of the pivot. */
  readonly output: unknown;

  constructor(host: ProgramHost, prefix = "", output?: unknown, within: readonly RaceBranch[] = []) {
    this.#host = host;
    this.#prefix = prefix;
    this.#within = within;
    this.#lastPath = prefix;
    this.output = output;
  }

  get run(): string {
    return this.#host.run;
  }

  step<T>(name: string, action: Action<T>, options: StepOptions<T, I> = {}): Promise<T> {
    return this.#step(name, action, options);
  }

  tx<T>(name: string, work: (tx: StepTransaction) => T | Promise<T>, options?: TxStepOptions<T, I>): Promise<T>;
  tx<T, D extends SqlDatabase>(
    name: string,
    database: D,
    work: (client: SqlClientOf<D>) => T | Promise<T>,
    options?: SqlStepOptions<T, I, SqlClientOf<D>>,
  ): Promise<T>;
  tx<T>(name: string, ...args: readonly unknown[]): Promise<T> {
    const [pool, work, options = {}] =
      typeof args[0] === "function" && !("transaction" in args[0]) ? [undefined, ...args] : args;
    return checked(name, options, stepOptions, () => {
      if (typeof work !== "function" || (pool !== undefined && !isSqlDatabase(pool))) {
        throw invalid(`do the step ${name}`, "it needs a function, optionally preceded by node.sql or a pg.Pool");
      }
      // The overloads above tie the types of `work` and `compensate` to the presence of a pool.
      const { compensate, ...rest } = options as Omit<StepOptions<T, I>, "compensate"> & { compensate?: never };
      checkCompensation(name, compensate);
      const step =
        pool === undefined
          ? clusterStep<T, I>(this.#host, work as () => T, compensate)
          : poolStep<T, I>(this.#host, pool, work as () => T, compensate);
      return this.#step(name, step.action, { ...rest, compensate: step.compensate });
    });
  }

  sql<T>(name: string, work: (sql: Sql) => T | Promise<T>, options: ClusterSqlOptions<T, I> = {}): Promise<T> {
    return checked(name, options, [...stepOptions, "isolation"], () => {
      const { compensate, isolation, ...rest } = options;
      if (typeof work !== "function") throw invalid(`do the step ${name}`, "its second argument must be a function");
      checkCompensation(name, compensate);
      const { timeoutMs = ATTEMPT_TIMEOUT_MS } = rest;
      const step = clusterSqlStep(this.#host, work, { timeoutMs, compensate, isolation });
      return this.#step(name, step.action, { ...rest, compensate: step.compensate }, "sql");
    });
  }

  atomic<T, X>(
    name: string,
    manager: AtomicManager<X>,
    work: (tx: X) => T | Promise<T>,
    options: SqlStepOptions<T, I, X> = {},
  ): Promise<T> {
    return checked(name, options, stepOptions, () => {
      const doing = `do the step ${name}`;
      const { compensate, timeoutMs = ATTEMPT_TIMEOUT_MS, ...rest } = options;
      if (typeof manager?.run !== "function" || typeof manager.settle !== "function" || typeof work !== "function")
        throw invalid(doing, "it needs a transaction manager and a function");
      if (!isPositive(timeoutMs)) throw invalid(doing, "timeoutMs must be a number above 0");
      checkCompensation(name, compensate);
      const step = atomicStep(this.#host, manager, work, {
        compensate,
        timeoutMs,
        maxAttempts: rest.retry?.maxAttempts,
      });
      const settings = { ...rest, timeoutMs: timeoutMs + ATOMIC_GRACE_MS, compensate: step.compensate };
      return this.#step(name, step.action, settings, "atomic", undefined, step.release);
    });
  }

  child<J, O>(
    name: string,
    saga: Saga<J, O>,
    input: J,
    options: Pick<StepOptions<O, I>, "compensate"> = {},
  ): Promise<O> {
    const copy = copyOfArgument(input);
    const wait = ({ signal }: Attempt, path: string): Promise<O> =>
      this.#host.child(path, saga, copy, signal) as Promise<O>; // what that saga returned
    const begin = (): Promise<O> =>
      this.#step(name, wait, { ...options, timeoutMs: SLEEP_MS_MAX }, "child", (path) => this.#host.confirmChild(path));
    return checked(name, options, ["compensate"], begin);
  }

  job(name: string, file: string | URL, options: JobStepOptions<I> = {}): Promise<JobStepResult> {
    return checked(name, options, [...jobSettingNames, "compensate"], () => {
      const { compensate, ...settings } = copyOfArgument({ ...options });
      const path = jobFileOf(name, file, this.#host.hasPivoted);
      const wait = (attempt: Attempt, step: string): Promise<JobStepResult> =>
        this.#host.jobs().run(path, settings, attempt, this.#host.jobStep(step));
      return this.#step(name, wait, { compensate, timeoutMs: SLEEP_MS_MAX }, "job", (step) =>
        this.#host.confirmJob(step),
      );
    });
  }

  setAttributes(changes: AttributeChanges): void {
    this.#publish({ type: "attributes", changes });
  }

  setState(state: unknown): void {
    this.#publish({ type: "state", value: state });
  }

  progress(report: unknown): void {
    this.#publish({ type: "progress", value: report });
  }

  #publish(what: Publication): void {
    this.#host.publish(what, () => `${this.#lastPath}/${++this.#published}`);
  }

  pivot<T>(
    name: string,
    action: Action<T>,
    options: Omit<StepOptions<T, I>, "compensate"> = {},
  ): Promise<ForwardContext<T>> {
    const forward = async (): Promise<ForwardContext<T>> => {
      this.#checkIsOutermost(`do the pivot ${name}`); // a branch can lose, and would be undone after it
      checkKnownOptions(`do the pivot ${name}`, options, ["retry", "timeoutMs"]);
      const output = await this.#step(name, action, options, "pivot");
      const scope: unknown = new BranchScope<I>(this.#host, `${this.#path("forward")}/`, output);
      return scope as ForwardContext<T>; // it has more methods than this type shows
    };
    return this.#handled(forward());
  }

  http<T>(name: string, url: string, options: HttpOptions<T, I> = {}): Promise<T> {
    return checked(name, options, [...stepOptions, "method", "body", "headers"], () => {
      const { method, body, headers, compensate, ...rest } = options;
      if (typeof compensate !== "string") checkCompensation(name, compensate);
      const { timeoutMs = ATTEMPT_TIMEOUT_MS } = rest;
      const copy = copyOfArgument(options); // each attempt sends the same request
      const step = httpStep((branch, request) => this.#host.service(branch, request), url, copy, timeoutMs);
      return this.#step(name, step.action, { ...rest, compensate: step.compensate });
    });
  }

  lock(name: string, options: LockOptions = {}): Promise<void> {
    const lock = async (): Promise<void> => {
      const doing = `lock ${name}`;
      checkName(doing, name, "a name", NAME_MAX - LOCK.length);
      checkKnownOptions(doing, options, ["timeoutMs"]);
      const timeoutMs = timeoutOf(doing, options);
      const untilMs = timeoutMs === undefined ? undefined : this.now() + timeoutMs;
      const wait = (attempt: Attempt): Promise<void> => this.#host.lock(name, attempt, untilMs);
      await this.#step(`${LOCK}${name}`, wait, { timeoutMs: SLEEP_MS_MAX }, "lock", () =>
        this.#host.confirmLock(name, untilMs),
      );
    };
    return this.#handled(lock());
  }

  checkpoint(input: I): Promise<never> {
    const checkpoint = async (): Promise<never> => {
      this.#checkIsOutermost("create a checkpoint");
      this.#checkIsNotInStep("checkpoint");
      return await this.#host.restart(input);
    };
    return this.#handled(checkpoint());
  }

  patched(id: string): boolean {
    checkName("check a patch", id);
    return this.#host.patched(`${this.#host.prefix}${patchPath(id)}`);
  }

  approve(name: string, options: ApprovalOptions = {}): Promise<Approval> {
    return this.#exclusive("wait for an approval", name, async (path) => {
      const doing = `wait for the approval ${name}`;
      checkKnownOptions(doing, options, ["timeoutMs", "question"]);
      const timeoutMs = timeoutOf(doing, options);
      const { question = "" } = options;
      const decision = await this.#host.call(path, { type: "signal", name, timeoutMs, question, within: this.#within });
      return { ...approvalOf(decodePayload(decision)), user: this.#host.senderOf(path) };
    });
  }

  sleep(ms: number): Promise<void> {
    const sleep = async (): Promise<void> => {
      if (typeof ms !== "number" || Number.isNaN(ms)) throw invalid("sleep", "the time must be a number");
      // `due - now` is negative for a time that has passed, and a replay would compute the same.
      const forMs = Math.max(0, Math.min(ms, SLEEP_MS_MAX));
      await this.#host.call(this.#path("sleep"), { type: "sleep", forMs, within: this.#within });
    };
    return this.#handled(sleep());
  }

  signal<T>(name: string): Promise<T>;
  signal<T>(name: string, options: SignalOptions): Promise<T | undefined>;
  signal<T>(name: string, options: SignalOptions = {}): Promise<T | undefined> {
    return this.#exclusive("wait for a signal", name, async (path) => {
      const doing = `wait for the signal ${name}`;
      checkKnownOptions(doing, options, ["timeoutMs"]);
      const timeoutMs = timeoutOf(doing, options);
      return decodePayload<T>(await this.#host.call(path, { type: "signal", name, timeoutMs, within: this.#within }));
    });
  }

  now(): number {
    return this.#host.now(() => this.#path("now"));
  }

  random(): number {
    const [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0] = this.#randomBytes("random");
    return ((((a * 256 + b) * 256 + c) * 256 + d) * 65_536 + e * 256 + f) / 2 ** 48;
  }

  uuid(): string {
    const bytes = this.#randomBytes("uuid").slice(0, 16);
    bytes[6] = ((bytes[6] ?? 0) & 0x0f) | 0x40; // RFC 9562, version 4
    bytes[8] = ((bytes[8] ?? 0) & 0x3f) | 0x80;
    const hex = bytes.toHex();
    return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20)].join("-");
  }

  all<B extends Branches<SagaContext<I>>>(branches: B): Promise<BranchResults<B>> {
    const all = async (): Promise<BranchResults<B>> => {
      const named = branchesOf("all", branches);
      const values = await this.#all("all", named, Number.POSITIVE_INFINITY);
      // One for each branch
      return Object.fromEntries(named.map(([name]) => [name, values.get(name)])) as BranchResults<B>;
    };
    return this.#handled(all());
  }

  map<T, R>(
    items: readonly T[],
    work: (ctx: SagaContext<I>, item: T, index: number) => Promise<R>,
    options: MapOptions = {},
  ): Promise<readonly R[]> {
    const map = async (): Promise<readonly R[]> => {
      checkKnownOptions("map", options, ["concurrency"]);
      const { concurrency = CONCURRENCY } = options;
      if (!isAtLeast(concurrency, 1)) throw invalid("map", "concurrency must be a number of at least 1");
      const branches = items.map(
        (item, index): BranchWork => [String(index), (ctx) => work(ctx as BranchScope<I>, item, index)],
      );
      const values = await this.#all("map", branches, concurrency);
      return branches.map(([name]) => values.get(name) as R); // `work` returned it
    };
    return this.#handled(map());
  }

  any<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>> {
    return this.#handled(this.#any(branches));
  }

  race<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>> {
    return this.#handled(this.#race(branches));
  }

  async #any<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>> {
    const path = this.#path("any");
    const failures: Ended[] = [];
    const winner = await this.#first(path, branchesOf("any", branches), { isRace: true }, (ended) => {
      if (!ended.isOk) failures.push(ended);
      return ended.isOk || isBug(ended.error);
    });
    if (winner !== undefined) return await this.#won(path, winner);
    const reasons = failures
      .map((failed) => (failed.isOk ? "" : `${failed.branch}: ${messageOf(failed.error)}`))
      .sort();
    throw new SagaAbort(`no branch succeeded (${reasons.join("; ")})`);
  }

  async #race<B extends Branches<SagaContext<I>>>(branches: B): Promise<First<B>> {
    const path = this.#path("race");
    const winner = await this.#first(path, branchesOf("race", branches), { isRace: true }, () => true);
    if (winner === undefined) throw invalid("race", "there are no branches");
    return await this.#won(path, winner);
  }

  scope<R>(name: string, work: (ctx: SagaContext<I>) => Promise<R>): Promise<R> {
    return this.#exclusive("begin a scope", name, async (path) => {
      try {
        return await work(new BranchScope<I>(this.#host, `${path}/`, undefined, this.#within));
      } catch (error) {
        if (isBug(error)) throw error; // an operator must intervene, and then the run resumes
        await this.#host.call(path, { type: "choice", branch: "", undoes: true });
        throw error;
      }
    });
  }

  #step<T>(
    name: string,
    action: (attempt: Attempt, path: string) => T | Promise<T>,
    options: PathOptions<T, I> = {},
    role: StepRole = "plain",
    confirm?: ConfirmWait,
    release?: StepWork["release"],
  ): Promise<T> {
    return this.#exclusive("do a step", name, async (path) => {
      const doing = `do the step ${name}`;
      if (typeof action !== "function") throw invalid(doing, "its second argument must be a function");
      checkKnownOptions(doing, options, stepOptions);
      const { compensate, timeoutMs = ATTEMPT_TIMEOUT_MS } = options;
      checkCompensation(name, compensate);
      if (!isPositive(timeoutMs)) throw invalid(doing, "timeoutMs must be a number above 0");
      if (compensate !== undefined && this.#host.hasPivoted) {
        throw invalid(doing, "a step after the pivot is never compensated; remove `compensate`");
      }
      if (options.retry?.maxAttempts !== undefined && this.#host.hasPivoted) {
        throw invalid(doing, "after the pivot a step is retried until it succeeds; remove retry.maxAttempts");
      }
      const isWait = role === "child" || role === "job" || role === "lock";
      const hasFinalFailures = isWait || (role === "atomic" && !this.#host.hasPivoted); // saga-atomic/final-failure
      const retry = retryOf(doing, options);
      const call: Call = { type: "step", owes: compensate !== undefined, role, retry, hasFinalFailures };
      // The journal returns the step's own result, so the compensation's types are correct.
      const work: StepWork = {
        action: (attempt) => action(attempt, path),
        compensate:
          compensate === undefined ? undefined : (attempt, undo) => compensate(attempt, undo as Undo<T, I>, path),
        timeoutMs,
        isWait,
        countsTimeouts: role !== "atomic",
        confirm,
        release,
      };
      return decodePayload<T>(await this.#host.call(path, call, work));
    });
  }

  /** saga-branch/own-counter: with concurrent operations of one name, their timing would determine later names. */
  #exclusive<T>(doing: string, name: string, work: (path: string) => Promise<T>): Promise<T> {
    const exclusive = async (): Promise<T> => {
      checkName(doing, name);
      if (this.#busy.has(name)) {
        const next = "use other names, or ctx.map()";
        throw invalid(`begin ${name}`, `another operation with this name is running in the same scope; ${next}`);
      }
      this.#busy.add(name);
      try {
        return await work(this.#path(name));
      } finally {
        this.#busy.delete(name);
      }
    };
    return this.#handled(exclusive());
  }

  async #all(
    name: string,
    branches: readonly BranchWork[],
    concurrency: number,
  ): Promise<ReadonlyMap<string, unknown>> {
    const path = this.#path(name);
    const values = new Map<string, unknown>();
    const failed = await this.#first(path, branches, { concurrency }, (ended) => {
      if (ended.isOk) values.set(ended.branch, ended.value);
      return !ended.isOk;
    });
    if (failed === undefined || failed.isOk) return values;
    if (!isBug(failed.error)) {
      await this.#host.call(path, { type: "choice", branch: failed.branch, undoes: false });
    }
    throw failed.error;
  }

  async #won<B extends Branches<never>>(path: string, winner: Ended): Promise<First<B>> {
    if (!winner.isOk && isBug(winner.error)) throw winner.error;
    await this.#host.call(path, { type: "choice", branch: winner.branch, undoes: true });
    if (!winner.isOk) throw winner.error;
    return { branch: winner.branch, value: winner.value } as First<B>; // the names are those of B
  }

  /** Runs the branches until one is decisive, if any. A replay uses the recorded one (saga-branch/race-recorded). */
  #first(
    path: string,
    branches: readonly BranchWork[],
    { concurrency = Number.POSITIVE_INFINITY, isRace = false },
    decides: (ended: Ended) => boolean,
  ): Promise<Ended | undefined> {
    const chosen = this.#host.chosen(path);
    return new Promise((resolve) => {
      let next = 0;
      let open = 0;
      let isDecided = false;
      const end = (ended: Ended): void => {
        open--;
        if (isDecided) return;
        isDecided = decides(ended) && (chosen === undefined || chosen === ended.branch);
        if (!isDecided) return begin();
        resolve(ended);
        if (next === branches.length) return;
        const known = this.#host.unreplayed(path); // saga-branch/replay-all
        for (const branch of branches.slice(next)) if (known.has(branch[0])) start(branch);
      };
      const start = ([name, work]: BranchWork): void => {
        open++;
        const within = isRace ? [...this.#within, { race: path, branch: name }] : this.#within;
        void endOf(name, () => work(new BranchScope(this.#host, `${path}/${name}/`, this.output, within))).then(end);
      };
      const begin = (): void => {
        while (open < concurrency && next < branches.length) start(branches[next++] ?? ["", () => Promise.resolve()]);
        if (open === 0) resolve(undefined);
      };
      begin();
    });
  }

  /** A program may not await an operation. Its failure is in the journal, and must not crash the process. */
  #handled<T>(work: Promise<T>): Promise<T> {
    work.catch((error: unknown) => this.#host.rejected(error));
    return work;
  }

  #checkIsOutermost(doing: string): void {
    if (this.#prefix !== this.#host.prefix)
      throw invalid(doing, "it belongs to the whole saga, not into a branch or a scope");
  }

  #checkIsNotInStep(name: string): void {
    if (!this.#host.isInStep) return;
    const reason = "replay after a crash would not repeat this call; call it after that step";
    throw new UsageError(`Cannot begin ${quote(name)} inside of another step: ${reason}`);
  }

  #path(name: string): string {
    this.#checkIsNotInStep(name);
    this.#lastPath = `${this.#prefix}${this.#next(name)}`;
    this.#published = 0;
    return this.#lastPath;
  }

  #next(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    return count === 1 ? name : `${name}#${count}`;
  }

  #randomBytes(name: string): Uint8Array {
    if (this.#host.isInStep) {
      const reason = "a replay would skip the call, and later calls would return other values";
      throw new UsageError(`Cannot call ctx.${name}() inside a step: ${reason}; call it before that step`);
    }
    return sha256(utf8(`${this.#host.seed}/${this.#path(name)}`));
  }
}

/** Begins a step whose options are rewritten on the way. Invalid options reject the promise, as for any other step. */
function checked<T>(name: string, options: unknown, known: readonly string[], begin: () => Promise<T>): Promise<T> {
  try {
    checkKnownOptions(`do the step ${name}`, options, known);
    return begin();
  } catch (error) {
    const rejected = Promise.reject(error instanceof Error ? error : new Error(String(error)));
    rejected.catch(() => undefined); // the program may not await it
    return rejected;
  }
}

/** Otherwise the mistake would show only when the step has to be compensated. */
function checkCompensation(name: string, compensate: unknown): void {
  if (compensate === undefined || typeof compensate === "function") return;
  throw invalid(`do the step ${name}`, "compensate must be a function");
}

async function endOf(branch: string, work: () => Promise<unknown>): Promise<Ended> {
  try {
    return { branch, isOk: true, value: await work() };
  } catch (error) {
    return { branch, isOk: false, error };
  }
}

function branchesOf(doing: string, branches: object): readonly BranchWork[] {
  return Object.entries(branches).map(([name, work]): BranchWork => {
    checkName(doing, name);
    if (typeof work !== "function") throw invalid(doing, `the branch ${name} must be a function`);
    return [name, work as BranchWork[1]]; // its type is checked by TypeScript
  });
}

/** A negative timeout becomes 0. An infinite one becomes a thousand years, because JSON has no infinity. */
function timeoutOf(doing: string, { timeoutMs }: SignalOptions): number | undefined {
  if (timeoutMs === undefined) return undefined;
  if (typeof timeoutMs !== "number" || Number.isNaN(timeoutMs)) throw invalid(doing, "timeoutMs must be a number");
  return Math.max(0, Math.min(timeoutMs, SLEEP_MS_MAX));
}

const isBug = (error: unknown): boolean => failureOfProgram(error).type === "bug";
