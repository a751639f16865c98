/**
 * Bugs that other systems have had, each with its number there. Some are elsewhere: damaged runs (SPARK-4105,
 * SPARK-8029) in `engine/run-file.test.ts` and `engine/run-index.test.ts`; two jobs with one output (SPARK-28945,
 * SPARK-29037) in `jobs/run-job.test.ts`.
 */
import { expect, test } from "vitest";
import { sum } from "./aggregates.ts";
import { str, tuple, u32 } from "./codecs.ts";
import { jsonl } from "./formats/jsonl.ts";
import { runInline } from "./inline.ts";
import { job } from "./job.ts";
import type { JobEffect, JobEntry, JobEvent, TaskSpec } from "./master/job-events.ts";
import { defaultJobRules, JobMachine } from "./master/job-machine.ts";

const tasks: readonly TaskSpec[] = [
  { key: "map-0", phase: "map", nodes: [] },
  { key: "reduce-0", phase: "reduce", nodes: [] },
  { key: "reduce-1", phase: "reduce", nodes: [] },
];

/** A master with its log, and what it has sent executors. */
class Master {
  readonly log: JobEntry[] = [];
  readonly started: (JobEffect & { readonly type: "start" })[] = [];
  readonly effects: JobEffect[] = [];
  readonly #machine: JobMachine;
  #nowMs = 0;

  constructor(log: readonly JobEntry[] = []) {
    this.#machine = new JobMachine(tasks, { ...defaultJobRules, backupAfterMs: 100 });
    this.log.push(...log);
    this.#note(this.#machine.open(log));
  }

  join(executor: string): void {
    this.step({ type: "executor-joined", executor, node: executor, nowMs: ++this.#nowMs });
  }

  done(attempt: string | undefined, output: unknown = attempt): readonly JobEffect[] {
    return this.step({
      type: "attempt-done",
      attempt: attempt ?? "",
      output,
      counters: { rows: 1 },
      nowMs: ++this.#nowMs,
    });
  }

  step(event: JobEvent): readonly JobEffect[] {
    const effects = this.#machine.step(event);
    this.#note(effects);
    return effects;
  }

  #note(effects: readonly JobEffect[]): void {
    this.effects.push(...effects);
    for (const effect of effects) {
      if (effect.type === "record") this.log.push(effect.entry);
      if (effect.type === "start") this.started.push(effect);
    }
  }
}

test("SPARK-39195 HIVE-27899 a report that comes twice, and that of a backup that was beaten, change nothing", () => {
  const master = new Master();
  master.join("a");
  master.join("b");
  const [first] = master.started;
  master.step({ type: "progress", attempt: first?.attempt ?? "", fraction: 0.01, nowMs: 1_000 });
  const backup = master.started[1];
  expect(backup, "the second executor runs the slow task as well").toMatchObject({ task: "map-0", isBackup: true });
  expect(master.done(first?.attempt)).toContainEqual({ type: "stop", executor: "b" });
  expect(master.done(first?.attempt), "the winner's files stay").toEqual([]);
  expect(master.done(backup?.attempt)).toEqual([{ type: "discard", attempt: backup?.attempt }]);
  expect(master.log.filter((entry) => entry.type === "winner")).toHaveLength(1);
});

test("SPARK-23243 SPARK-23207 SPARK-38160 a map that runs again makes all reduces run again that have read it", () => {
  const master = new Master();
  master.join("a");
  const map = master.started[0]?.attempt ?? "";
  master.done(map);
  const reduced = master.started[1]?.attempt;
  master.done(reduced);
  master.step({ type: "output-lost", attempt: map, nowMs: 9 }); // the second reduce has noticed it
  expect(master.log.at(-1)).toEqual({ type: "revoked", attempts: [map, reduced] });
  master.join("b");
  master.done(master.started.at(-1)?.attempt);
  const again = master.started.at(-1);
  expect(again).toMatchObject({ task: "reduce-0", maps: [{ attempt: master.started.at(-2)?.attempt }] });
});

test("MAPREDUCE-7282 SPARK-33019 a master that dies while it publishes is followed by one that publishes the same", () => {
  const master = new Master();
  master.join("a");
  for (let i = 0; i < tasks.length; i++) master.done(master.started.at(-1)?.attempt);
  const published = master.effects.find(({ type }) => type === "publish");
  expect(published).toBeDefined();
  const next = new Master(master.log);
  expect(next.effects).toContainEqual(published);
  expect(next.started).toEqual([]);
  expect(next.step({ type: "published" }).at(-1)).toMatchObject({ type: "end", outcome: { counters: { rows: 3 } } });
});

test("ray #45303 sorted partitions are balanced although the first column of the key is constant", () => {
  const sizes = [0, 0, 0, 0];
  const sorted = job({
    input: jsonl<number>(),
    key: tuple(str, u32),
    partition: "sorted",
    partitions: sizes.length,
    map: (n, emit) => emit(["same", n], 1),
    reduce: (_key, _values, emit, { taskKey }) => {
      const partition = Number(taskKey.slice(-1));
      sizes[partition] = (sizes[partition] ?? 0) + 1;
      emit(partition);
    },
  });
  runInline(sorted, { input: Array.from({ length: 4_000 }, (_, i) => (i * 2_654_435_761) % 2 ** 32) });
  for (const size of sizes) expect(size).toBeGreaterThan(500);
});

test("spark PR 3936 one key with all records needs no more memory than a block", () => {
  let most = 0;
  let open = 0;
  const one = job<number>({
    input: jsonl(),
    map: (n, emit) => emit("same", n),
    reduce: (key, values, emit) => {
      let total = 0;
      for (const value of values) {
        open++;
        total += value;
        most = Math.max(most, open);
        open--;
      }
      emit(key, total);
    },
  });
  const input = Array.from({ length: 50_000 }, (_, i) => i);
  const engine = { memoryBytes: 1_000, blockBytes: 1_000, fanIn: 8 };
  expect(runInline(one, { input, engine }).records).toEqual([["same", sum()(input)]]);
  expect(most, "values come one after the other").toBe(1);
});
