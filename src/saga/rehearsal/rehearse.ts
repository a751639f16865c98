/**
 * Runs a saga in a test: in virtual time, without a database, and with crashes injected where the test chooses.
 * Owns    the crash points, and advancing time.
 * Leaves  everything else to the engine, which is the same as in production.
 *
 * rehearsal/real-crash-points. Each crash point is a moment at which a real process may die and lose something: before
 *     an attempt starts, between its effect and its record, and after a write whose response never arrives.
 */

import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { Prng } from "../../base/prng.ts";
import { type Database, internalDatabase } from "../../database/database.ts";
import type * as api from "../../database/database-api.ts";
import { type JsonCompatible, jsonValues } from "../../database/value-codec.ts";
import { sleep } from "../../ports/clock.ts";
import type { Outbound, OutboundRequest, OutboundResponse } from "../../ports/outbound.ts";
import { seededRandom } from "../../ports/random.ts";
import type { Saga } from "../context.ts";
import type { Run } from "../engine/run-handle.ts";
import { SagaEngine } from "../engine/saga-engine.ts";
import { decodeEntries, type Entry } from "../entry.ts";
import { Participants } from "../http/participants.ts";
import type { Journal, RunView } from "../journal.ts";
import { hasEnded } from "../journals/journal-rules.ts";
import { MemoryJournal } from "../journals/memory-journal.ts";
import { decodePayload } from "../payload.ts";
import { type FakeJob, FakeJobs } from "./fake-jobs.ts";
import { VirtualClock } from "./virtual-clock.ts";

export interface RehearsalOptions<O> {
  /** Crashes the worker at this crash point, counted from 0. Another worker resumes the run. */
  readonly crash?: number;
  /** Moves the run to a new worker after every write, which replays the saga function each time. */
  readonly replay?: boolean;
  /** Responds to the requests of `ctx.http`. Throwing an error simulates an unreachable service. */
  readonly services?: (request: OutboundRequest) => ServiceReply | Promise<ServiceReply>;
  /** Stands for the jobs of `ctx.job`. It is called once for each job. Throwing an error fails the job. */
  readonly jobs?: FakeJob;
  /** The database for `ctx.tx`, from `memoryDatabase()`. Default: an empty one. */
  readonly db?: api.Database;
  /** Runs concurrently with the saga, to send signals or cancel it. `wait` waits in virtual time. */
  readonly interact?: (run: Run<O>, wait: (ms: number) => Promise<void>) => Promise<void>;
}

export interface ServiceReply {
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent as JSON. */
  readonly body?: unknown;
}

export interface Rehearsal<O> {
  readonly status: "completed" | "aborted" | "parked";
  /** The result of a completed run. */
  readonly output: O | undefined;
  /** The reason why the run was aborted or parked. */
  readonly reason: string | undefined;
  readonly entries: readonly Entry[];
  /** The duration of the run in virtual milliseconds. */
  readonly durationMs: number;
  /** The number of crash points that the run has passed. */
  readonly points: number;
}

/** Provided by the host, because this directory has no timers. */
export interface RealTime {
  newDatabase(): api.Database;
  /** Resolves after pending I/O and promise callbacks have had a chance to run. */
  tick(): Promise<void>;
  /** As `Clock.afterMicrotasks`. */
  readonly afterMicrotasks: (callback: () => void) => void;
  nowMs(): number;
}

/** The real time that an attempt may take before virtual time advances without it. */
const REAL_WORK_MS = 100;
/** Jumps during attempts of a stuck run. Each takes `REAL_WORK_MS`, so `STUCK_JUMPS_MAX` would take minutes. */
const OVERRUNS_MAX = 100;
/** Idle event-loop iterations before time jumps. */
const TICKS = 3;
const JUMPS_MAX = 1_000_000;
/** No other worker competes for the runs, and signals wake the engine. So a month of sleep is one jump. */
const YEAR_MS = 366 * 86_400_000;
/** Longer than the longest sleep. The engine's own timers never end, so a run that only waits gets this far. */
const DURATION_MS_MAX = 1_100 * YEAR_MS;
/** Jumps while the run is stuck: the retries of about a day. */
const STUCK_JUMPS_MAX = 5_000;
const timings = { leaseMs: 4 * YEAR_MS, beatMs: YEAR_MS, pollMs: YEAR_MS, purgeMs: YEAR_MS };

export async function rehearse<I, O>(
  saga: Saga<I, O>,
  input: I,
  options: RehearsalOptions<O>,
  real: RealTime,
): Promise<Rehearsal<O>> {
  checkKnownOptions("rehearse a saga", options, ["crash", "replay", "services", "jobs", "db", "interact"]);
  return await new Harness(saga, options, real).execute(input);
}

class Harness<I, O> {
  readonly #saga: Saga<I, O>;
  readonly #options: RehearsalOptions<O>;
  readonly #real: RealTime;
  readonly #clock: VirtualClock;
  readonly #journal = new MemoryJournal();
  readonly #random = seededRandom(new Prng(1));
  readonly #db: Database;
  readonly #jobs: FakeJobs;
  /** The engine that observes the run and sends signals. It never crashes. */
  readonly #client: SagaEngine;
  #engine: SagaEngine | undefined;
  #points = 0;
  #attempts = 0;
  #failure: Error | undefined;

  constructor(saga: Saga<I, O>, options: RehearsalOptions<O>, real: RealTime) {
    this.#saga = saga;
    this.#options = options;
    this.#real = real;
    this.#jobs = new FakeJobs(options.jobs);
    this.#clock = new VirtualClock(real.afterMicrotasks);
    this.#db = internalDatabase(options.db ?? real.newDatabase());
    const ports = { journal: this.#clientJournal(), clock: this.#clock, random: this.#random };
    this.#client = new SagaEngine(ports, { sagas: [], maxRuns: 1, retentionMs: YEAR_MS, onEvent: () => undefined });
  }

  async execute(input: I): Promise<Rehearsal<O>> {
    const run = await this.#client.start(this.#saga, input, { id: "rehearsal" });
    this.#startWorker();
    const wait = (ms: number): Promise<void> => sleep(this.#clock, ms);
    const { interact = () => Promise.resolve() } = this.#options;
    interact(run, wait).catch((error: unknown) => {
      this.#failure = error instanceof Error ? error : new Error(String(error));
    });
    const view = await this.#untilEnd(run);
    this.#engine?.kill();
    const { status, data, note } = view;
    return {
      status: status === "completed" || status === "aborted" ? status : "parked",
      output: status === "completed" ? decodePayload<O>(data) : undefined,
      reason: status === "completed" ? undefined : note,
      entries: (await this.#journal.entries(run.id)).flatMap(decodeEntries),
      durationMs: this.#clock.monotonicMs(),
      points: this.#points,
    };
  }

  async #untilEnd(run: Run<O>): Promise<RunView> {
    const endless = (why: string): AlthingError =>
      new AlthingError("TIMEOUT", `Cannot end the rehearsal of ${this.#saga.name}: ${why}`);
    let [stuckJumps, overruns] = [0, 0];
    for (let jumps = 0; jumps < JUMPS_MAX && this.#clock.monotonicMs() < DURATION_MS_MAX; jumps++) {
      await this.#settle();
      if (this.#failure !== undefined) throw this.#failure;
      const view = await run.status();
      if (hasEnded(view.status) || view.status === "parked") return view;
      stuckJumps = view.status === "stuck" ? stuckJumps + 1 : 0;
      if (stuckJumps > STUCK_JUMPS_MAX) throw endless(`the run stays stuck (${view.note ?? ""})`);
      overruns = stuckJumps === 0 ? 0 : overruns + Math.sign(this.#attempts);
      if (overruns > OVERRUNS_MAX)
        throw endless(`its attempts keep taking more than ${REAL_WORK_MS} ms of real time; use an in-memory node`);
      this.#clock.jump();
    }
    throw endless("nothing happens any more; does it wait for a signal that is never sent?");
  }

  /** Attempts may do real work, such as a network call. Virtual time stops for them, but not indefinitely. */
  async #settle(): Promise<void> {
    const untilMs = this.#real.nowMs() + REAL_WORK_MS;
    for (let ticks = 0; ticks < TICKS; ticks++) await this.#real.tick();
    while (this.#attempts > 0 && this.#real.nowMs() < untilMs) await this.#real.tick();
    for (let ticks = 0; ticks < TICKS; ticks++) await this.#real.tick();
  }

  /** Starts a new process. The previous one is dead, and that is known immediately. */
  #startWorker(): void {
    this.#attempts = 0;
    const worker = { id: "" };
    const outbound = outboundOf(this.#options.services);
    const services = { participants: new Participants(outbound, this.#clock), jobs: this.#jobs };
    const ports = { journal: this.#crashingJournal(worker), clock: this.#clock, random: this.#random, services };
    const engine = new SagaEngine(ports, {
      sagas: [this.#saga],
      maxRuns: 1,
      evictAfterMs: Number.POSITIVE_INFINITY,
      retentionMs: YEAR_MS,
      timings,
      onEvent: () => undefined,
      onAttempt: (at) => {
        this.#attempts += at === "begin" ? 1 : -1;
        if (this.#crashesHere()) this.#crash(engine, worker.id);
      },
    });
    this.#engine = engine;
    void engine.open();
  }

  #crash(engine: SagaEngine, worker: string): void {
    engine.kill();
    void this.#journal.end(worker).then(() => this.#startWorker());
  }

  /** Whether the process dies here. */
  #crashesHere(): boolean {
    return this.#points++ === this.#options.crash;
  }

  #crashingJournal(worker: { id: string }): Journal {
    return replaced(this.#journal, {
      join: async (id, served) => {
        worker.id = id;
        await this.#journal.join(id, served);
      },
      // A worker creates only child runs. This one would never execute them, so their parents would wait forever.
      create: async (header) => {
        const why = `it starts the child ${header.saga}, and a rehearsal executes only one run`;
        const message = `Cannot rehearse ${this.#saga.name}: ${why}; test it on an in-memory node`;
        this.#failure = new AlthingError("REQUEST_INVALID", message);
        return await this.#journal.create(header);
      },
      write: async (id, changes) => {
        const engine = this.#engine;
        const rejected = await this.#journal.write(id, changes);
        const isReplay = this.#options.replay === true && changes.some(({ status }) => status === undefined);
        if (engine !== undefined && (this.#crashesHere() || isReplay)) {
          this.#crash(engine, id);
          return await new Promise<never>(() => undefined);
        }
        return rejected;
      },
      once: async (id, run, path, work, signal) =>
        await this.#db.transaction(
          async (tx) => {
            const key = ["althing saga", "once", run, path];
            const own = tx.withValues(jsonValues, "reserved");
            const before = await own.get<{ readonly result?: JsonCompatible }>(key);
            if (before !== undefined) return before.result;
            const result = await work(tx);
            own.put(key, result === undefined ? {} : { result: result as JsonCompatible }); // `put` checks it
            await this.#journal.write(id, []); // fails if this process has died meanwhile
            return result;
          },
          { signal },
        ),
    });
  }

  #clientJournal(): Journal {
    return replaced(this.#journal, {
      send: async (run, message) => {
        await this.#journal.send(run, message);
        this.#engine?.wake();
      },
      resume: async (run, decide) => {
        await this.#journal.resume(run, decide);
        this.#engine?.wake();
      },
    });
  }
}

const outboundOf = (services: RehearsalOptions<unknown>["services"]): Outbound => ({
  send: async (request): Promise<OutboundResponse> => {
    if (services === undefined) throw new Error(`the rehearsal has no \`services\` that respond to ${request.url}`);
    const { status = 200, headers = {}, body } = await services(request);
    const retryAfter = headers["retry-after"];
    return {
      status,
      headers: { "content-type": "application/json", ...headers },
      body: body === undefined ? "" : JSON.stringify(body),
      retryAfterMs: retryAfter === undefined ? undefined : 1_000 * Number(retryAfter),
    };
  },
});

function replaced(journal: Journal, own: Partial<Journal>): Journal {
  return new Proxy(journal, {
    get: (target, name) => {
      const member: unknown = Reflect.get(own, name) ?? Reflect.get(target, name);
      return typeof member === "function" ? (member.bind(target) as unknown) : member;
    },
  });
}
