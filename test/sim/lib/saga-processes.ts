/**
 * Processes that execute sagas and die, or stand still, at any write of the journal and at any call of a service. All
 * in one thread, on one clock, from one seed.
 */
import { Prng } from "../../../src/base/prng.ts";
import { afterMicrotasks, type Clock, type Timer } from "../../../src/ports/clock.ts";
import type { Processes } from "../../../src/ports/processes.ts";
import type { EngineSettings } from "../../../src/saga/engine/engine-options.ts";
import type { SagaEngine } from "../../../src/saga/engine/saga-engine.ts";
import type { Journal } from "../../../src/saga/journal.ts";
import type { AnySaga } from "../../../src/saga/saga.ts";
import { type JournalKind, SagaRig } from "../../../src/saga/testing/saga-rig.ts";

/** What happens to the process that reaches the point with this number. */
export type Fault =
  | { readonly at: number; readonly type: "death" }
  | { readonly at: number; readonly type: "pause"; readonly forMs: number };

/** Calls that change the journal. Each has a point before and one after: the write was lost, or only its response. */
const writes: ReadonlySet<string> = new Set([
  ...["write", "claim", "join", "end", "release", "share", "resume", "once"],
  ...["admit", "create", "send"],
]);

export class SagaProcesses {
  readonly rig: SagaRig;
  readonly services: Services;
  /** Points that were passed so far. */
  points = 0;
  started = 0;
  readonly faults: readonly Fault[];
  readonly #sagas: (services: ServicesOf) => readonly AnySaga[];
  readonly #settings: Partial<EngineSettings>;
  readonly #processes: SagaProcess[] = [];
  /** Whether the processes are on one machine, so that each knows immediately when another one has died. */
  readonly #areTogether: boolean;

  constructor(
    kind: JournalKind,
    seed: number,
    sagas: (services: ServicesOf) => readonly AnySaga[],
    faults: readonly Fault[] = [],
    settings: Partial<EngineSettings> = {},
  ) {
    this.#settings = settings;
    this.rig = new SagaRig(kind, seed);
    const size = [undefined, 1, 2, undefined, 3][seed % 5];
    this.rig.sizes = size === undefined ? undefined : { page: size, moved: size, written: size };
    this.services = new Services(this, new Prng(seed));
    this.faults = faults;
    this.#sagas = sagas;
    this.#areTogether = seed % 2 === 0;
  }

  /** Another one starts as soon as it dies, as under a supervisor. */
  start(): SagaEngine {
    const process = new SagaProcess(this, ++this.started);
    this.#processes.push(process);
    const wrap = (journal: Journal): Journal => faulty(journal, process);
    const sagas = this.#sagas(this.services.of(process));
    const engine = this.rig.newEngine(sagas, process.clock, wrap, this.#settings, this.#machine(process));
    void engine.open();
    return engine;
  }

  #machine({ number }: SagaProcess): Processes {
    return { own: String(number), hasExited: (name) => this.isKnownDead(Number(name)) };
  }

  /** Whether other processes can know that this one has died, without waiting for its lease. */
  isKnownDead(number: number): boolean {
    return this.#areTogether && this.#processes[number - 1]?.isDead === true;
  }

  /** Never resolves if the process dies here. */
  async pass(process: SagaProcess): Promise<void> {
    const fault = this.faults.find(({ at }) => at === this.points);
    this.points++;
    if (fault?.type === "death") {
      process.die();
      this.rig.clock.timer(50, () => void this.start());
    }
    if (fault?.type === "pause") process.pause(fault.forMs);
    await process.awake();
  }
}

/** What decides about the fate of a process. */
export interface ProcessWorld {
  readonly rig: { readonly clock: Clock };
  /** Never resolves if the process dies here. */
  pass(process: SagaProcess): Promise<void>;
}

export class SagaProcess {
  readonly number: number;
  readonly clock: ProcessClock;
  readonly #world: ProcessWorld;
  #isDead = false;
  #awake: Promise<void> | undefined;

  constructor(world: ProcessWorld, number: number) {
    this.#world = world;
    this.number = number;
    this.clock = new ProcessClock(world.rig.clock, this);
  }

  /** A point at which it may die or stand still. */
  async pass(): Promise<void> {
    await this.#world.pass(this);
  }

  die(): void {
    this.#isDead = true;
  }

  /** Nothing happens in it for a while, not even its timers, as after SIGSTOP. */
  pause(forMs: number): void {
    const awake = new Promise<void>((resolve) => void this.#world.rig.clock.timer(forMs, resolve));
    this.#awake = awake;
    void awake.then(() => {
      if (this.#awake === awake) this.#awake = undefined;
    });
  }

  get isPaused(): boolean {
    return this.#awake !== undefined;
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  /** Never resolves if the process is dead. */
  async awake(): Promise<void> {
    while (this.#awake !== undefined) await this.#awake;
    if (this.#isDead) await new Promise<never>(() => undefined);
  }
}

class ProcessClock implements Clock {
  readonly #inner: Clock;
  readonly #process: SagaProcess;

  constructor(inner: Clock, process: SagaProcess) {
    this.#inner = inner;
    this.#process = process;
  }

  get sliceUnits(): number {
    return this.#inner.sliceUnits;
  }

  monotonicMs(): number {
    return this.#inner.monotonicMs();
  }

  wallMs(): number {
    return this.#inner.wallMs();
  }

  timer(delayMs: number, callback: () => void): Timer {
    let isCancelled = false;
    const timer = this.#inner.timer(delayMs, () => {
      this.#whenAwake(() => {
        if (!isCancelled) callback();
      });
    });
    return {
      cancel: () => {
        isCancelled = true;
        timer.cancel();
      },
    };
  }

  afterIteration(callback: () => void): void {
    this.#inner.afterIteration(() => this.#whenAwake(callback));
  }

  afterMicrotasks(callback: () => void): void {
    afterMicrotasks(this.#inner, () => this.#whenAwake(callback));
  }

  laterIteration(callback: () => void): void {
    this.#inner.laterIteration(() => this.#whenAwake(callback));
  }

  #whenAwake(work: () => void): void {
    if (this.#process.isDead) return;
    if (this.#process.isPaused) void this.#afterPause(work);
    else work();
  }

  async #afterPause(work: () => void): Promise<void> {
    await this.#process.awake();
    work();
  }
}

/** The same object with a point before and after each of these calls. */
export function faulty<T extends object>(object: T, process: SagaProcess, points = writes): T {
  return new Proxy(object, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return async (...given: readonly unknown[]) => {
        const isBack = name === "beat" && given[2] === true; // it has rested, and is about to own a run
        const isPoint = isBack || (typeof name === "string" && points.has(name));
        await (isPoint ? process.pass() : process.awake());
        const answer: unknown = await member.apply(target, given);
        await (isPoint ? process.pass() : process.awake());
        return answer;
      };
    },
  });
}

/** One attempt of an action or of a compensation, as the service saw it. */
export interface Call {
  readonly process: number;
  /** The process that had called before had died, and this one could know it. */
  readonly isAfterDeath: boolean;
  readonly atMs: number;
  readonly key: string;
  /** `reserve`, or `undo reserve`. */
  readonly what: string;
  /** undefined: its process never learned of the end. */
  endMs: number | undefined;
}

export type ServicesOf = (what: string, key: string, tookMs?: number) => Promise<void>;

/**
 * Services that do what a key asks for once, and remember every call. A process that stood still may ask for something
 * that another one has undone meanwhile: the service rejects it, as a real one should.
 */
export class Services {
  readonly calls: Call[] = [];
  readonly #world: SagaProcesses;
  readonly #prng: Prng;
  /** What was done, by idempotency key, in order. */
  readonly #done = new Map<string, string>();

  constructor(world: SagaProcesses, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
  }

  get done(): readonly string[] {
    return [...this.#done.values()];
  }

  of(process: SagaProcess): ServicesOf {
    const { clock } = this.#world.rig;
    const wait = (ms: number): Promise<void> => new Promise((resolve) => void clock.timer(ms, resolve));
    return async (what, key, tookMs = this.#prng.below(20)) => {
      const isAfterDeath = this.#world.isKnownDead(this.calls.at(-1)?.process ?? 0);
      const atMs = clock.monotonicMs();
      const call: Call = { process: process.number, isAfterDeath, atMs, key, what, endMs: undefined };
      this.calls.push(call);
      await process.awake(); // it may stand still between its decision and the request
      await this.#world.pass(process);
      await wait(tookMs);
      if (!this.#done.has(key) && !this.#done.has(`${key}/undo`)) this.#done.set(key, what);
      await this.#world.pass(process);
      call.endMs = clock.monotonicMs();
    };
  }
}
