/**
 * The master in a world of its own, made from a seed: executors that die, hang, and report late or twice; disks that
 * lose what maps have written; masters that die between any two effects. Each attempt writes something else, as a
 * non-deterministic map does, so that mixing attempts shows.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import type { JobEffect, JobEntry, JobEvent, JobOutcome, TaskSpec, Winner } from "./job-events.ts";
import { defaultJobRules, JobMachine, type JobRules } from "./job-machine.ts";

const MAPS = 4;
const REDUCES = 3;
const tasks: readonly TaskSpec[] = [
  ...Array.from({ length: MAPS }, (_, i) => ({ key: `map-${i}`, phase: "map" as const, nodes: [`node-${i % 2}`] })),
  ...Array.from({ length: REDUCES }, (_, i) => ({ key: `reduce-${i}`, phase: "reduce" as const, nodes: [] })),
];

interface Executor {
  readonly node: string;
  work: (JobEffect & { readonly type: "start" }) | undefined;
  /** What it was told last. A new master hears of it until the report has been read. */
  told: (JobEffect & { readonly type: "start" }) | undefined;
  isHanging: boolean;
}

interface Output {
  readonly task: string;
  readonly node: string;
  /** The attempts of maps that a reduce has read. */
  readonly maps: readonly string[];
}

class World {
  readonly #random: Prng;
  readonly #rules: JobRules;
  readonly #log: JobEntry[] = [];
  readonly #files = new Map<string, Output>();
  /** Attempts whose files a disk has lost. No other file of a winner may be missing. */
  readonly #lost = new Set<string>();
  readonly #lostDisks = new Set<string>();
  readonly #executors = new Map<string, Executor>();
  /** Reports on their way. */
  readonly #mail: JobEvent[] = [];
  readonly seen = { masterDeaths: 0, lostOutputs: 0, lostDisks: 0, backups: 0, adopted: 0 };
  #machine: JobMachine;
  #names = 0;
  #nowMs = 0;
  published: readonly Output[] | undefined;
  outcome: JobOutcome | undefined;

  constructor(seed: number, rules: JobRules) {
    this.#random = new Prng(seed);
    this.#rules = rules;
    this.#machine = new JobMachine(tasks, rules);
    this.#do(this.#machine.open([]));
  }

  run(): void {
    for (let step = 0; this.outcome === undefined; step++) {
      if (step > 20_000) throw new Error("the job does not end");
      this.#nowMs += this.#random.below(100);
      const isRough = step < 300;
      if (this.#executors.size < 4) this.#join();
      const event = this.#next(isRough);
      if (event !== undefined) this.#do(this.#machine.step(event), isRough);
    }
    // job/clean-end: late reports arrive after the end as well.
    for (const event of this.#mail.splice(0)) this.#do(this.#machine.step(event));
    for (const [name, { work }] of this.#executors) {
      expect(work, `job/clean-end: ${name} works after the end`).toBeUndefined();
    }
    expect([...this.#files.keys()], "job/clean-end: files are left").toEqual([]);
  }

  #join(): void {
    const executor = `executor-${this.#names++}`;
    const node = `node-${this.#random.below(2)}`;
    this.#executors.set(executor, { node, work: undefined, told: undefined, isHanging: false });
    this.#do(this.#machine.step({ type: "executor-joined", executor, node, nowMs: this.#nowMs }));
  }

  #next(isRough: boolean): JobEvent | undefined {
    const nowMs = this.#nowMs;
    const choice = this.#random.below(100);
    const [name, executor] = [...this.#executors][this.#random.below(this.#executors.size)] ?? [];
    if (name === undefined || executor === undefined) return undefined;
    if (isRough && choice < 4) {
      this.#executors.delete(name);
      return { type: "executor-lost", executor: name, reason: "killed", nowMs };
    }
    if (isRough && choice < 6) {
      // The next reduce that wants to read there tells of it. Results of reduces are kept elsewhere.
      for (const [attempt, { node, task }] of [...this.#files])
        if (node === executor.node && task.startsWith("map")) this.#lose(attempt);
      this.#lostDisks.add(executor.node);
      for (const [other, { node }] of [...this.#executors]) {
        if (node !== executor.node || other === name) continue;
        this.#executors.delete(other);
        this.#mail.push({ type: "executor-left", executor: other, nowMs });
      }
      this.#executors.delete(name);
      return { type: "executor-left", executor: name, nowMs };
    }
    if (isRough && choice < 7) {
      this.#executors.delete(name);
      return { type: "executor-left", executor: name, nowMs };
    }
    if (isRough && choice < 9) {
      const written = [...this.#files.keys()];
      const lost = written[this.#random.below(Math.max(1, written.length))];
      if (lost !== undefined) this.#lose(lost); // its reader will notice
      return undefined;
    }
    if (isRough && choice < 12) executor.isHanging = true;
    if (choice < 25) return { type: "tick", nowMs };
    if (choice < 60) return this.#mail.splice(this.#random.below(Math.max(1, this.#mail.length)), 1)[0];
    this.#work(executor, isRough);
    return undefined;
  }

  #lose(attempt: string): void {
    this.#files.delete(attempt);
    this.#lost.add(attempt);
  }

  #work(executor: Executor, isRough: boolean): void {
    const { work } = executor;
    const nowMs = this.#nowMs;
    if (work === undefined || executor.isHanging) return;
    const { attempt, task, maps } = work;
    if (this.#random.below(3) === 0) {
      this.#mail.push({ type: "progress", attempt, fraction: this.#random.below(100) / 100, nowMs });
      return;
    }
    executor.work = undefined;
    const missing = maps.find((map) => !this.#files.has(map.attempt));
    if (missing !== undefined) {
      expect(this.#lost, "job/one-winner: the output of a winner was removed").toContain(missing.attempt);
      this.seen.lostOutputs++;
      // One report for all maps of the node, or one for each.
      if (this.#lostDisks.delete(missing.node)) {
        this.seen.lostDisks++;
        this.#mail.push({ type: "disk-lost", node: missing.node, reader: attempt, nowMs });
      } else this.#mail.push({ type: "output-lost", attempt: missing.attempt, nowMs });
      this.#mail.push({ type: "attempt-failed", attempt, reason: "a run is lost", isFinal: false, nowMs });
      return;
    }
    this.#files.set(attempt, { task, node: executor.node, maps: maps.map((map) => map.attempt) });
    const done: JobEvent = { type: "attempt-done", attempt, output: attempt, counters: { [task]: 1 }, nowMs };
    this.#mail.push(done);
    if (isRough && this.#random.below(4) === 0) this.#mail.push(done);
  }

  #do(effects: readonly JobEffect[], isRough = false): void {
    for (const effect of effects) {
      if (isRough && this.#random.below(150) === 0) {
        this.#changeMaster();
        return;
      }
      switch (effect.type) {
        case "record":
          this.#log.push(effect.entry);
          break;
        case "start": {
          const executor = this.#executors.get(effect.executor);
          expect(executor?.work, "an executor does one attempt at a time").toBeUndefined();
          if ([...this.#executors.values()].some((other) => other.work?.task === effect.task)) this.seen.backups++;
          if (executor !== undefined) executor.work = executor.told = effect;
          break;
        }
        case "stop":
          this.#executors.delete(effect.executor);
          break;
        case "discard":
          this.#files.delete(effect.attempt);
          break;
        case "publish":
          this.#publish(effect.winners);
          break;
        case "end":
          this.#files.clear();
          this.outcome = effect.outcome;
          break;
      }
    }
  }

  /**
   * The master dies: what it had not written down never happened. The executors die with it, or work on and join the
   * next one.
   */
  #changeMaster(): void {
    this.seen.masterDeaths++;
    if (this.#random.below(3) === 0) this.#executors.clear();
    this.#machine = new JobMachine(tasks, this.#rules);
    this.#do(this.#machine.open([...this.#log]));
    for (const [executor, { node, work, told }] of [...this.#executors]) {
      const isUnread = this.#mail.some((event) => "attempt" in event && event.attempt === told?.attempt);
      const running = work ?? (isUnread ? told : undefined);
      if (running !== undefined) this.seen.adopted++;
      this.#do(this.#machine.step({ type: "executor-joined", executor, node, running, nowMs: this.#nowMs }));
    }
  }

  #publish(winners: readonly Winner[]): void {
    // Asked again after the death of a master: what has moved is not there any more.
    if (this.published === undefined) {
      const reduces = winners.filter(({ task }) => task.startsWith("reduce"));
      const outputs = reduces.map(({ attempt }) => this.#files.get(attempt));
      if (outputs.includes(undefined)) {
        const missing = reduces.filter((_, i) => outputs[i] === undefined);
        for (const { attempt } of missing) {
          expect(this.#lost, "job/one-winner: the output of a winner was removed").toContain(attempt);
        }
        this.#mail.push({ type: "publish-failed", reason: "an output is lost" });
        return;
      }
      this.published = outputs.flatMap((output) => output ?? []);
      for (const { attempt } of winners) this.#files.delete(attempt);
    }
    this.#mail.push({ type: "published" });
  }
}

const seeds = process.env["ALTHING_LONG"] === "1" ? 10_000 : 300;

test("one output of one attempt each, whatever dies", () => {
  const seen = { masterDeaths: 0, lostOutputs: 0, lostDisks: 0, backups: 0, adopted: 0, done: 0 };
  for (let seed = 0; seed < seeds; seed++) {
    const world = new World(seed, { ...defaultJobRules, maxAttempts: 1_000, taskTimeoutMs: 3_000, backupAfterMs: 300 });
    try {
      world.run();
      if (world.outcome?.type !== "done") {
        // An output may be lost before it is published. Then nothing is visible.
        expect(world.outcome).toEqual({ type: "failed", reason: "an output is lost" });
        expect(world.published).toBeUndefined();
        continue;
      }
      seen.done++;
      const published = world.published ?? [];
      expect(
        published.map((output) => output.task),
        "job/publish-winners",
      ).toEqual(["reduce-0", "reduce-1", "reduce-2"]);
      for (const { maps } of published) {
        expect(maps, "job/same-map-attempt").toEqual(published[0]?.maps);
        expect(
          maps.map((attempt) => attempt.split(".")[0]),
          "job/same-map-attempt",
        ).toEqual(["map-0", "map-1", "map-2", "map-3"]);
      }
      const counters = Object.fromEntries(tasks.map(({ key }) => [key, 1]));
      expect(world.outcome.counters, "only winners are counted").toEqual(counters);
    } catch (error) {
      throw new Error(`seed ${seed}: ${error instanceof Error ? error.message : String(error)}`, { cause: error });
    }
    for (const key of ["masterDeaths", "lostOutputs", "lostDisks", "backups", "adopted"] as const)
      seen[key] += world.seen[key];
  }
  // A test that never meets what it is about proves nothing.
  expect(seen.masterDeaths).toBeGreaterThan(seeds / 10);
  expect(seen.lostOutputs).toBeGreaterThan(seeds / 10);
  expect(seen.lostDisks).toBeGreaterThan(seeds / 10);
  expect(seen.backups).toBeGreaterThan(seeds / 10);
  expect(seen.adopted).toBeGreaterThan(seeds / 10);
  expect(seen.done).toBeGreaterThan(seeds / 2);
});

const one: readonly TaskSpec[] = [{ key: "map-0", phase: "map", nodes: [] }];

/** A job with one executor, which has the first task. */
function begun(rules: Partial<JobRules> = {}, tasks = one): { readonly machine: JobMachine; readonly attempt: string } {
  const machine = new JobMachine(tasks, { ...defaultJobRules, ...rules });
  machine.open([]);
  const effects = machine.step({ type: "executor-joined", executor: "a", node: "n", nowMs: 0 });
  const start = effects.find((effect) => effect.type === "start");
  return { machine, attempt: start?.attempt ?? "" };
}

const outcomeOf = (effects: readonly JobEffect[]): JobOutcome | undefined =>
  effects.flatMap((effect) => (effect.type === "end" ? [effect.outcome] : []))[0];

test("job/attempt-limit a task that fails again and again ends the job, and an error of the user's code immediately", () => {
  const { machine, attempt } = begun({ maxAttempts: 2 });
  const again = machine.step({ type: "attempt-failed", attempt, reason: "no space", isFinal: false, nowMs: 1 });
  const second = again.find((effect) => effect.type === "start")?.attempt ?? "";
  expect(
    outcomeOf(machine.step({ type: "attempt-failed", attempt: second, reason: "no space", isFinal: false, nowMs: 2 })),
  ).toEqual({
    type: "failed",
    reason: "no space (map-0, 2 times)",
  });
  const other = begun();
  const failed = {
    type: "attempt-failed",
    attempt: other.attempt,
    reason: "TypeError",
    isFinal: true,
    nowMs: 1,
  } as const;
  expect(outcomeOf(other.machine.step(failed))).toEqual({ type: "failed", reason: "TypeError" });
});

test("job/attempt-limit a map whose output is lost again and again ends the job, and an old report of a lost disk does nothing", () => {
  const machine = new JobMachine([...one, { key: "reduce-0", phase: "reduce", nodes: [] }], {
    ...defaultJobRules,
    maxAttempts: 2,
  });
  machine.open([]);
  let effects = machine.step({ type: "executor-joined", executor: "a", node: "n", nowMs: 0 });
  const started = (): string => effects.find((effect) => effect.type === "start")?.attempt ?? "";
  const reader = (): string => {
    effects = machine.step({ type: "attempt-done", attempt: started(), output: 1, counters: {}, nowMs: 1 });
    return started();
  };
  const first = reader();
  effects = machine.step({ type: "disk-lost", node: "n", reader: first, nowMs: 2 });
  expect(effects.map(({ type }) => type)).toEqual(["record", "discard", "stop", "discard"]);
  effects = machine.step({ type: "executor-joined", executor: "b", node: "n", nowMs: 3 });
  const second = reader();
  expect(machine.step({ type: "disk-lost", node: "n", reader: first, nowMs: 4 })).toEqual([]);
  expect(outcomeOf(machine.step({ type: "disk-lost", node: "n", reader: second, nowMs: 5 }))).toEqual({
    type: "failed",
    reason: "Cannot use what map-0 has emitted: node n is unreachable (2 times)",
  });
});

test("job/master-failover a new master continues with a reduce only if it has read what counts", () => {
  const specs: readonly TaskSpec[] = [...one, { key: "reduce-0", phase: "reduce", nodes: [] }];
  const first = new JobMachine(specs, defaultJobRules);
  const log: JobEntry[] = [];
  const told: (JobEffect & { readonly type: "start" })[] = [];
  const note = (effects: readonly JobEffect[]): void => {
    for (const effect of effects) {
      if (effect.type === "record") log.push(effect.entry);
      if (effect.type === "start") told.push(effect);
    }
  };
  note(first.open([]));
  note(first.step({ type: "executor-joined", executor: "a", node: "n", nowMs: 0 }));
  const map = told[0]?.attempt ?? "";
  note(first.step({ type: "attempt-done", attempt: map, output: 1, counters: {}, nowMs: 1 }));
  const running = told[1] ?? { task: "", attempt: "", revision: -1 };
  expect(running.task).toBe("reduce-0");

  const joinedBy = (entries: readonly JobEntry[]): readonly JobEffect[] => {
    const next = new JobMachine(specs, defaultJobRules);
    next.open(entries);
    return next.step({ type: "executor-joined", executor: "a", node: "n", running, nowMs: 2 });
  };
  expect(joinedBy(log)).toEqual([]);
  note(first.step({ type: "output-lost", attempt: map, nowMs: 2 }));
  expect(joinedBy(log)).toContainEqual({ type: "stop", executor: "a" });
});

test("job/clean-end the tasks of a job that has failed are stopped", () => {
  const machine = new JobMachine([...one, { key: "map-1", phase: "map", nodes: [] }], defaultJobRules);
  machine.open([]);
  const [start] = machine.step({ type: "executor-joined", executor: "a", node: "n", nowMs: 0 });
  machine.step({ type: "executor-joined", executor: "b", node: "n", nowMs: 0 });
  const attempt = start?.type === "start" ? start.attempt : "";
  const effects = machine.step({ type: "attempt-failed", attempt, reason: "TypeError", isFinal: true, nowMs: 1 });
  expect(effects).toContainEqual({ type: "stop", executor: "b" });
});

test("an attempt that says nothing is stopped", () => {
  const { machine, attempt } = begun({ taskTimeoutMs: 1_000, maxAttempts: 1 });
  machine.step({ type: "progress", attempt, fraction: 0.1, nowMs: 900 });
  expect(machine.step({ type: "tick", nowMs: 1_800 })).toEqual([]);
  const effects = machine.step({ type: "tick", nowMs: 1_900 });
  expect(effects).toContainEqual({ type: "stop", executor: "a" });
  expect(outcomeOf(effects)).toMatchObject({
    type: "failed",
    reason: expect.stringMatching(/^Cannot finish a task: It has not finished a record for 1 s/),
  });
});

test("job/publish-winners a job can be cancelled until its output is being published", () => {
  expect(outcomeOf(begun().machine.step({ type: "cancel" }))).toEqual({ type: "cancelled" });
  const { machine, attempt } = begun();
  const effects = machine.step({ type: "attempt-done", attempt, output: 1, counters: {}, nowMs: 1 });
  expect(effects.map((effect) => effect.type)).toEqual(["record", "record", "publish"]);
  expect(machine.step({ type: "cancel" })).toEqual([]);
  expect(outcomeOf(machine.step({ type: "published" }))).toEqual({ type: "done", counters: {} });
});

test("too many bad records in all tasks together end the job", () => {
  const { machine, attempt } = begun({ badRecordsMax: 1 });
  const effects = machine.step({ type: "attempt-done", attempt, output: 1, counters: { "Bad records": 2 }, nowMs: 1 });
  expect(outcomeOf(effects)).toEqual({ type: "failed", reason: "2 records are bad, and the job allows 1" });
});

test("job/master-failover a new master counts the bad records of the winners in the log", () => {
  const winner = { task: "map-0", attempt: "a", node: "n", output: 1, counters: { "Bad records": 2 } };
  const effects = new JobMachine(one, { ...defaultJobRules, badRecordsMax: 1 }).open([{ type: "winner", winner }]);
  expect(outcomeOf(effects)).toEqual({ type: "failed", reason: "2 records are bad, and the job allows 1" });
});

test("counters that are too large to be recorded end the job before its output is published", () => {
  const { machine, attempt } = begun({ counterBytesMax: 100 });
  const counters = { ["é".repeat(50)]: 1 };
  const effects = machine.step({ type: "attempt-done", attempt, output: 1, counters, nowMs: 1 });
  expect(effects.map((effect) => effect.type)).not.toContain("publish");
  expect(outcomeOf(effects)).toEqual({ type: "failed", reason: expect.stringContaining("more than 100 bytes") });
});

test("too many counters end the job before its other tasks have finished", () => {
  const { machine, attempt } = begun({ counterBytesMax: 100 }, mapsOf(2));
  const effects = machine.step({
    type: "attempt-done",
    attempt,
    output: 1,
    counters: { ["é".repeat(50)]: 1 },
    nowMs: 1,
  });
  expect(outcomeOf(effects)).toEqual({ type: "failed", reason: expect.stringContaining("more than 100 bytes") });
});

/** A machine whose events say less. Each returns the attempts that begin, as `task executor`. */
function scheduler(specs: readonly TaskSpec[], rules: Partial<JobRules> = {}) {
  const machine = new JobMachine(specs, { ...defaultJobRules, ...rules });
  machine.open([]);
  const attempts = new Map<string, string>();
  const of = (executor: string): string => attempts.get(executor) ?? "";
  const step = (event: JobEvent): readonly string[] =>
    machine.step(event).flatMap((effect) => {
      if (effect.type !== "start") return [];
      attempts.set(effect.executor, effect.attempt);
      return `${effect.task} ${effect.executor}`;
    });
  return {
    machine,
    /** The first letter of its name is its node. */
    join: (executor: string, nowMs = 0) => step({ type: "executor-joined", executor, node: executor.charAt(0), nowMs }),
    tick: (nowMs: number) => step({ type: "tick", nowMs }),
    tell: (executor: string, fraction: number, nowMs: number) =>
      step({ type: "progress", attempt: of(executor), fraction, nowMs }),
    done: (executor: string, nowMs: number) =>
      step({ type: "attempt-done", attempt: of(executor), output: 1, counters: {}, nowMs }),
    fail: (executor: string, nowMs: number) =>
      step({ type: "attempt-failed", attempt: of(executor), reason: "no space", isFinal: false, nowMs }),
  };
}

const mapsOf = (count: number): readonly TaskSpec[] =>
  Array.from({ length: count }, (_, i) => ({ key: `map-${i}`, phase: "map", nodes: [] }));

test("job/retry-elsewhere a task that has failed waits for another node, and the job asks for an executor there", () => {
  const { machine, join, fail, tick } = scheduler(one, { elsewhereMs: 1_000 });
  join("a1");
  expect(machine.executorsNeeded).toBe(1);
  expect(fail("a1", 10)).toEqual([]);
  expect(machine.executorsNeeded).toBe(2);
  expect(join("b1", 20)).toEqual(["map-0 b1"]);
  expect(fail("b1", 30)).toEqual([]);
  expect(tick(1_030), "no third node has come").toEqual(["map-0 a1"]);
});

test("a node on which three attempts have failed gets no more tasks, unless it is the only one", () => {
  const { join, fail, done } = scheduler(mapsOf(9));
  expect([...join("a1"), ...join("b1")]).toEqual(["map-0 a1", "map-1 b1"]);
  expect([...fail("a1", 1), ...fail("a1", 2), ...fail("a1", 3)]).toEqual(["map-2 a1", "map-3 a1"]);
  expect(done("b1", 4)).toEqual(["map-0 b1"]);
  const alone = scheduler(one);
  alone.join("a1");
  expect([1, 2, 3].flatMap((nowMs) => alone.fail("a1", nowMs))).toHaveLength(3);
});

test("job/retry-elsewhere the attempt with the longest time left gets a backup on another node, if that could overtake it", () => {
  const { join, done, tell, tick } = scheduler(mapsOf(4));
  for (const executor of ["a1", "a2", "b1", "b2"]) join(executor);
  expect([...done("a2", 1_000), ...done("b2", 1_000)]).toEqual([]);
  expect([...tell("a1", 0.6, 9_000), ...tell("b1", 0.7, 9_000)]).toEqual([]);
  expect(tick(10_000), "one backup at a time").toEqual(["map-2 a2"]);
  const even = scheduler(mapsOf(2));
  for (const executor of ["a1", "b1"]) even.join(executor);
  even.tell("a1", 0.8, 9_000);
  expect(even.done("b1", 10_000), "it is not much slower than the other").toEqual([]);
});

test("an attempt that stands still gets a backup, however far it has come", () => {
  const { machine, join, tell, tick } = scheduler(one);
  join("a1");
  tell("a1", 0.99, 1_000);
  tick(11_000);
  expect(machine.executorsNeeded).toBe(2);
  expect(join("a2", 11_000)).toEqual(["map-0 a2"]);
});
