/**
 * Transaction managers in processes that die or are suspended, over model databases and a decision log on in-memory
 * tablets. There is a fault point before and after every call of a resource and every write of the log.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { Prng } from "../../../src/base/prng.ts";
import { type Database, openDatabase } from "../../../src/database/database.ts";
import { MemoryCluster } from "../../../src/database/testing/memory-database.ts";
import { byteValues } from "../../../src/database/value-codec.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../../../src/keyspace/tuple.ts";
import { sleep } from "../../../src/ports/clock.ts";
import { SimRandom } from "../../../src/sim/sim-random.ts";
import { DecisionLog } from "../../../src/tm/log/decision-log.ts";
import { isOmittedByRestore } from "../../../src/tm/log/log-rows.ts";
import { Manager } from "../../../src/tm/manager.ts";
import type { ManagerEvent, RunOptions, RunResult } from "../../../src/tm/manager-api.ts";
import type { ManagerSettings } from "../../../src/tm/manager-settings.ts";
import type { Resource } from "../../../src/tm/resource.ts";
import type { Outcome } from "../../../src/tm/verdict.ts";
import type {
  PlainTransaction,
  PlainWrite,
  TransactionOutcome,
  TransactionService,
} from "../../../src/txn/transaction-service.ts";
import { SagaProcess } from "./saga-processes.ts";
import { type Attempt, checkAttempts, claimOf, type ModelClient, ModelDatabase } from "./tm-databases.ts";

/**
 * - `death`, `pause`: of the calling process.
 * - `loss`: of the request or its response. `delay`: the call fails, and its request arrives after `forMs`.
 * - `outage`: the database crashes, or the log loses its quorum, for `forMs`.
 */
export const faultTypes = ["death", "pause", "loss", "delay", "outage"] as const;

export interface Fault {
  /** The number of a point, or its label, such as `after prepare a` or `before log decision`. It strikes once. */
  readonly at: number | string;
  readonly type: (typeof faultTypes)[number];
  readonly forMs?: number;
}

export interface Member {
  readonly process: SagaProcess;
  readonly tm: Manager<Readonly<Record<string, Resource<ModelClient>>>>;
}

export interface Transfer extends RunOptions {
  /** The names of the resources. Default: a and b. */
  readonly writes?: readonly string[];
  readonly reads?: readonly string[];
  readonly workMs?: number;
}

export type Call = { readonly attempts: Attempt[]; readonly result: Promise<RunResult<string>> };
export const SPACE = "althing tm default";

export class TmWorld {
  readonly cluster = new MemoryCluster();
  readonly clock = this.cluster.link.clock;
  readonly a = new ModelDatabase("database a");
  readonly b = new ModelDatabase("Datenbank β");
  readonly plain = new ModelDatabase("plain", false);
  readonly databases: Readonly<Record<string, ModelDatabase>> = { a: this.a, b: this.b, plain: this.plain };
  readonly quorum = { isDown: false, isDenied: false };
  readonly log: DecisionLog;
  readonly events: ManagerEvent[] = [];
  readonly attempts: Attempt[] = [];
  /** The labels of the points that were passed since `inject`. */
  readonly points: string[] = [];
  /** The time at which the last fault has ended, or will end. */
  healedAtMs = 0;
  readonly prng: Prng;
  #faults: Fault[] = [];
  #processes = 0;
  #effects = 0;

  constructor(seed = 1) {
    this.prng = new Prng(seed);
    this.log = new DecisionLog(this.cluster.db, { clock: this.clock, random: new SimRandom(this.prng.fork()) });
  }

  inject(...faults: readonly Fault[]): void {
    this.#faults = [...faults];
    this.points.length = 0;
  }

  /** The faults that have not struck yet. */
  get faults(): readonly Fault[] {
    return this.#faults;
  }

  /** Starts a manager in a new process, and waits for its first scans. */
  async start(databases = this.databases, settings: Partial<ManagerSettings> = {}): Promise<Member> {
    const member = await this.until(this.open(databases, settings));
    await this.pass(50);
    return member;
  }

  async open(databases = this.databases, settings: Partial<ManagerSettings> = {}): Promise<Member> {
    const process = new SagaProcess({ rig: this, pass: () => Promise.resolve() }, ++this.#processes);
    const ports = { clock: process.clock, random: new SimRandom(this.prng.fork()) };
    const connect = (name: string, database: ModelDatabase): Resource<ModelClient> =>
      database.connect(process, (method, call) => this.#send(process, database, `${method} ${name}`, call));
    const connected = Object.entries(databases).map(([name, database]) => [name, connect(name, database)] as const);
    const resources = { ...Object.fromEntries(connected), ...(settings.resources as object | undefined) };
    const onEvent = (event: ManagerEvent): void => void this.events.push(event);
    const db = openDatabase(this.#serviceOf(process), ports);
    return { process, tm: await Manager.open({ ...ports, db }, { ...settings, resources, onEvent }) };
  }

  /** Calls `tm.run`, and notes what it reports. Its value is the id of the attempt. */
  transfer({ tm }: Member, { writes = ["a", "b"], reads = [], workMs = 0, ...options }: Transfer = {}): Call {
    const effect = options.key ?? `effect ${++this.#effects}`;
    const attempts: Attempt[] = [];
    const result = tm.run(async (tx) => {
      const writers = writes.flatMap((name) => this.databases[name] ?? []);
      const attempt: Attempt = { txId: tx.id, effect, writers, reports: new Set() };
      attempts.push(attempt);
      this.attempts.push(attempt);
      for (const name of reads) await tx.use(name);
      for (const name of writes) (await tx.use(name)).write(effect);
      if (workMs > 0) await sleep(this.clock, workMs);
      return tx.id;
    }, options);
    const committed = ({ txId, value, replayed }: RunResult<string>): void => {
      assert(value === txId, "tm/once-per-key: the value is that of the attempt that committed");
      const winner = this.attempts.find((attempt) => attempt.txId === txId);
      winner?.reports.add("committed");
      if (replayed) attempts[0]?.reports.add("aborted");
      const isApplied = winner?.writers.every(({ effects }) => effects.includes(effect));
      assert(options.ack === "decided" || isApplied === true, "an acknowledged transaction is applied", { txId });
    };
    const failed = (error: unknown): void => {
      const about = this.attempts.find(({ txId }) => txId === Reflect.get(Object(error), "txId"));
      (about ?? attempts[0])?.reports.add(claimOf(error));
    };
    void result.then(committed, failed);
    return { attempts, result };
  }

  /** Asks a manager for an outcome, and notes the response. */
  async ask({ tm }: Member, attempt: Attempt): Promise<Outcome> {
    const outcome = await tm.outcome(attempt.txId);
    attempt.reports.add(outcome);
    return outcome;
  }

  outcome(member: Member, { attempts: [attempt] }: Call): Promise<Outcome> {
    assert(attempt !== undefined, "the transaction has begun");
    return this.until(this.ask(member, attempt));
  }

  get prepared(): readonly string[] {
    return Object.values(this.databases).flatMap(({ prepared }) => prepared);
  }

  check(): void {
    checkAttempts(Object.values(this.databases), this.attempts);
  }

  kill(process: SagaProcess): void {
    process.die();
    // A request that is under way still finds its connection
    for (const database of Object.values(this.databases)) this.clock.timer(1_000, () => database.disconnect(process));
  }

  /** Returns a function that restores the log to its present state, as a restore from a backup does. */
  async backup(): Promise<() => Promise<void>> {
    const db = this.cluster.db.withValues(byteValues);
    const rows = await this.cluster.collect(db.scan({ prefix: [SPACE] }));
    return () =>
      this.until(
        db.transaction(async (tx) => {
          for await (const [key] of tx.scan({ prefix: [SPACE] })) tx.delete(key);
          for (const [key, value] of rows) {
            const bytes = encodeTuple(key);
            if (!isOmittedByRestore(bytes, bytes.length)) tx.put(key, value);
          }
        }),
      );
  }

  async keys(type: string, db: Database = this.cluster.db): Promise<readonly Tuple[]> {
    const rows = await this.cluster.collect(db.withValues(byteValues).scan({ prefix: [SPACE, type] }));
    return rows.map(([key]) => key);
  }

  pass(ms: number): Promise<void> {
    return this.clock.advance(ms);
  }

  /** Lets time pass until the condition holds, and fails if that takes longer than the bound. */
  async within(boundMs: number, what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const endMs = this.clock.monotonicMs() + boundMs;
    while (!(await this.until(Promise.resolve(condition())))) {
      assert(this.clock.monotonicMs() < endMs, `${what}, within ${boundMs} ms`, { prepared: this.prepared });
      await this.pass(Math.min(boundMs / 20, 250));
    }
  }

  async until<T>(work: Promise<T>, boundMs = 120_000): Promise<T> {
    const state = { isSettled: false };
    const settle = (): boolean => (state.isSettled = true);
    work.then(settle, settle);
    await this.pass(0);
    for (let stepMs = 2, leftMs = boundMs; !state.isSettled; leftMs -= stepMs, stepMs = Math.min(2 * stepMs, 100)) {
      assert(leftMs > 0, "the call ends", { boundMs });
      await this.pass(stepMs);
    }
    return await work;
  }

  /** A suspended process loses the transactions that hold locks, as it does when the cluster misses its heartbeats. */
  #serviceOf(process: SagaProcess): TransactionService {
    const { gateway } = this.cluster;
    const begin: TransactionService["begin"] = (options) => {
      const plain = gateway.begin(options);
      let isExpired = false;
      let holdsLocks = false;
      let timer: { cancel(): void } | undefined;
      const reach = async (): Promise<void> => {
        await process.awake();
        timer?.cancel();
        if (isExpired) throw new AlthingError("TXN_RETRY", "the transaction has expired");
        if (this.quorum.isDown) throw new AlthingError("GROUP_NO_LEADER", "the log has no quorum");
        if (this.quorum.isDenied) throw new AlthingError("ACCESS_DENIED", "the log rejects the credentials");
      };
      const expire = (): void => {
        isExpired = holdsLocks;
        if (holdsLocks) plain.abort();
      };
      const transaction: PlainTransaction = {
        run: async (writes, step) => {
          await reach();
          holdsLocks ||= step.type === "lock";
          const result = await plain.run(writes, step);
          timer = this.clock.timer(1_000, expire);
          await process.awake();
          return result;
        },
        commit: async (writes) => {
          await reach();
          if (writes.length === 0) return await plain.commit(writes);
          let isSent = false;
          const send = (): Promise<TransactionOutcome> => {
            timer?.cancel();
            isSent = true;
            return isExpired
              ? Promise.reject(new AlthingError("TXN_RETRY", "the transaction has expired"))
              : plain.commit(writes);
          };
          timer = this.clock.timer(1_000, () => {
            if (!isSent && (process.isDead || process.isPaused)) expire();
          });
          transaction.abort = () => undefined; // a delayed request must still arrive
          return await this.#send(process, this.quorum, `log ${labelOf(writes)}`, send).catch((error: unknown) => {
            if (!(error instanceof LostCall)) throw error;
            if (!error.isDelayed) plain.abort();
            return { type: "unknown" } as const;
          });
        },
        abort: () => {
          timer?.cancel();
          plain.abort();
        },
      };
      return transaction;
    };
    return { limits: gateway.limits, begin };
  }

  async #send<T>(process: SagaProcess, target: Target, label: string, call: () => T): Promise<Awaited<T>> {
    await process.awake();
    const before = this.#strike(process, target, `before ${label}`);
    await process.awake();
    await sleep(this.clock, this.prng.below(4));
    const attempt = async (): Promise<Awaited<T>> => {
      if (target.isDown) throw new LostCall(label, false);
      return await call();
    };
    if (before?.type === "delay") void sleep(this.clock, before.forMs ?? 0).then(() => attempt().catch(ignoreRefusal));
    const isLost = before?.type === "delay" || before?.type === "loss";
    const response = isLost ? Promise.reject(new LostCall(label, before.type === "delay")) : attempt();
    await response.catch(ignoreRefusal);
    const after = process.isDead ? undefined : this.#strike(process, target, `after ${label}`);
    await process.awake();
    if (after !== undefined && after.type !== "pause") throw new LostCall(label, before?.type === "delay");
    return await response;
  }

  #strike(process: SagaProcess, target: Target, label: string): Fault | undefined {
    const number = this.points.push(label) - 1;
    const fault = this.#faults.find(({ at }) => at === number || at === label);
    if (fault === undefined) return undefined;
    this.#faults = this.#faults.filter((other) => other !== fault);
    const { type, forMs = 0 } = fault;
    this.healedAtMs = Math.max(this.healedAtMs, this.clock.monotonicMs() + forMs);
    if (type === "death") this.kill(process);
    if (type === "pause") process.pause(forMs);
    if (type === "outage") {
      target.isDown = true;
      if (target instanceof ModelDatabase) target.disconnect();
      this.clock.timer(forMs, () => void (target.isDown = false));
    }
    return fault;
  }
}

type Target = ModelDatabase | { isDown: boolean };

class LostCall extends Error {
  readonly isDelayed: boolean;

  constructor(label: string, isDelayed: boolean) {
    super(`no response to ${label}`);
    this.isDelayed = isDelayed;
  }
}

/** A failed assertion of the model must fail the test, although the manager takes it for an error of the resource. */
function ignoreRefusal(error: unknown): void {
  if (error instanceof Error && error.name === "AssertionError") void Promise.reject(error);
}

/** The most significant type of row that a write stores. */
function labelOf(writes: readonly PlainWrite[]): string {
  const types = writes.filter(({ value }) => value !== undefined).map(({ key }) => decodeTuple(key)[1] as string);
  return (
    ["heuristic", "decision", "ended", "sealed", "log"].find((type) => types.includes(type)) ?? types[0] ?? "delete"
  );
}
