/**
 * The master of one job: assigns tasks to executors, chooses one winner for each task, and has the output published. It
 * uses no files or processes: events come in, effects go out.
 * Source  Dean & Ghemawat 2004, section 3; Zaharia et al. 2008 (LATE) for the choice of backup attempts.
 *
 * job/one-winner. A task has at most one winner. It is logged before anything acts on it, and a second attempt that
 *     ends later changes nothing.
 * job/same-map-attempt. All reduces of an output have read the same attempt of each map. If a map's output is lost, it
 *     is re-executed, perhaps with a different result, so the reduces that read the old output are re-executed too.
 * job/publish-winners. Only winners are published, when each task has one, and nothing is published after the job has
 *     failed or was cancelled.
 * job/clean-end. When a job ends, no attempt is running, and only the published output remains.
 * job/attempt-limit. A task that has failed, or whose output was lost, `maxAttempts` times ends the job.
 * job/master-failover. A new master continues the previous master's attempts, except for reduces that started before
 *     winners were revoked, which would violate job/same-map-attempt.
 * job/retry-elsewhere. While the job has executors elsewhere, a task is not retried on a node where it failed, and a
 *     backup does not run on the node of the slow attempt.
 *
 * Example for job/same-map-attempt: map 1 emits random numbers, and reduce 1 has summed them. The disk with map 1's
 * output dies, and reduce 2 has not read it. If only map 1 were re-executed, the two halves of the output would come
 * from different numbers.
 */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { addCounters, counterNames } from "../engine/task.ts";
import type { JobEffect, JobEntry, JobEvent, JobOutcome, RunningTask, TaskSpec, Winner } from "./job-events.ts";

export interface JobRules {
  readonly maxAttempts: number;
  /** An attempt that reports nothing for this long is stopped. */
  readonly taskTimeoutMs: number;
  /** A node on which this many attempts have failed gets no more, if there are other nodes. */
  readonly nodeFailuresMax: number;
  /** job/retry-elsewhere: how long a failed task waits for an executor on another node. */
  readonly elsewhereMs: number;
  /** A task that runs longer than this may get a backup attempt when executors are idle. */
  readonly backupAfterMs: number;
  readonly badRecordsMax: number;
  /** The size of all counters as JSON. It is checked before publishing, because they are recorded only afterwards. */
  readonly counterBytesMax: number;
}

export const defaultJobRules: JobRules = {
  maxAttempts: 4,
  taskTimeoutMs: 120_000,
  nodeFailuresMax: 3,
  elsewhereMs: 0,
  backupAfterMs: 10_000,
  badRecordsMax: 0,
  counterBytesMax: Number.POSITIVE_INFINITY,
};

interface RunningAttempt {
  readonly name: string;
  readonly task: Task;
  readonly executor: string;
  readonly startedMs: number;
  fraction: number;
  reportedMs: number;
}

interface Task {
  readonly spec: TaskSpec;
  readonly running: Set<RunningAttempt>;
  winner: Winner | undefined;
  failures: number;
  /** job/retry-elsewhere: the nodes on which it failed, and the time of the last failure. */
  readonly failedOn: Set<string>;
  failedMs: number;
}

interface Executor {
  readonly node: string;
  attempt: RunningAttempt | undefined;
}

type Phase = "running" | "publishing" | "ended";

export class JobMachine {
  readonly #rules: JobRules;
  readonly #stage: number;
  readonly #tasks: readonly Task[];
  readonly #byKey: ReadonlyMap<string, Task>;
  readonly #executors = new Map<string, Executor>();
  readonly #attempts = new Map<string, RunningAttempt>();
  readonly #nodeFailures = new Map<string, number>();
  /** How long the last winner of each phase has taken. */
  readonly #usualMs = new Map<TaskSpec["phase"], number>();
  /** The time of the last event that had one. */
  #nowMs = 0;
  #phase: Phase = "running";
  #outcome: JobOutcome | undefined;
  #epoch = 0;
  #attemptCount = 0;
  /** job/master-failover: how many times winners were revoked. */
  #revision = 0;
  #effects: JobEffect[] = [];

  /** The names of attempts have the stage in them, because executors outlive it. */
  constructor(tasks: readonly TaskSpec[], rules: JobRules, stage = 0) {
    this.#rules = rules;
    this.#stage = stage;
    this.#tasks = tasks.map((spec) => ({
      spec,
      running: new Set(),
      winner: undefined,
      failures: 0,
      failedOn: new Set(),
      failedMs: 0,
    }));
    this.#byKey = new Map(this.#tasks.map((task) => [task.spec.key, task]));
    assert(this.#byKey.size === tasks.length, "the keys of tasks are unique");
  }

  /** Takes over from the log. Winners stay. Attempts continue if their executors join with them, or are restarted. */
  open(entries: readonly JobEntry[]): readonly JobEffect[] {
    for (const entry of entries) this.#replay(entry);
    if (this.#outcome !== undefined) {
      // The previous master may have died between the entry and its effects.
      this.#cleanUp(this.#outcome);
      return this.#takeEffects();
    }
    this.#epoch++;
    this.#record({ type: "master", epoch: this.#epoch });
    if (this.#phase === "publishing") this.#publish();
    else this.#finishIfDone();
    return this.#takeEffects();
  }

  step(event: JobEvent): readonly JobEffect[] {
    if (this.#phase === "ended") {
      // job/clean-end: a late report still has files.
      if (event.type === "attempt-done") this.#effects.push({ type: "discard", attempt: event.attempt });
      return this.#takeEffects();
    }
    if ("nowMs" in event) this.#nowMs = event.nowMs;
    switch (event.type) {
      case "executor-joined":
        this.#executors.set(event.executor, { node: event.node, attempt: undefined });
        if (event.running !== undefined) this.#adopt(event.executor, event.running, event.nowMs);
        break;
      case "executor-left": {
        const attempt = this.#executors.get(event.executor)?.attempt;
        if (attempt !== undefined) {
          this.#release(attempt.name);
          this.#effects.push({ type: "discard", attempt: attempt.name });
        }
        this.#executors.delete(event.executor);
        break;
      }
      case "executor-lost":
        this.#executorLost(event.executor, event.reason);
        break;
      case "disk-lost": {
        if (!this.#attempts.has(event.reader)) break;
        const isOnNode = ({ phase }: TaskSpec, { node }: Winner): boolean => phase === "map" && node === event.node;
        this.#outputsLost(isOnNode, `node ${event.node} is unreachable`);
        break;
      }
      case "progress": {
        const attempt = this.#attempts.get(event.attempt);
        if (attempt === undefined) break;
        attempt.fraction = event.fraction;
        attempt.reportedMs = event.nowMs;
        break;
      }
      case "attempt-done":
        this.#attemptDone(event);
        break;
      case "attempt-failed": {
        const attempt = this.#release(event.attempt);
        if (attempt !== undefined) this.#failed(attempt, event.reason, event.isFinal);
        break;
      }
      case "output-lost":
        this.#outputsLost((_, { attempt }) => attempt === event.attempt, "it cannot be read");
        break;
      case "tick":
        this.#stopTimedOut(event.nowMs);
        break;
      case "cancel":
        // While the output is being published, it is too late: some of it may be visible already.
        if (this.#phase === "running") this.#end({ type: "cancelled" });
        break;
      case "published": {
        if (this.#phase !== "publishing") break;
        this.#end({ type: "done", counters: this.#counters() });
        break;
      }
      case "publish-failed":
        if (this.#phase === "publishing") this.#end({ type: "failed", reason: event.reason });
        break;
    }
    if (this.#phase === "running" && "nowMs" in event) this.#assign(event.nowMs);
    return this.#takeEffects();
  }

  /** For a progress line. A running task counts by what its best attempt has done. */
  get progress(): Readonly<
    Record<TaskSpec["phase"], { readonly done: number; readonly total: number; readonly fraction: number }>
  > {
    const of = (phase: TaskSpec["phase"]) => {
      const tasks = this.#tasks.filter((task) => task.spec.phase === phase);
      const done = tasks.filter((task) => task.winner !== undefined).length;
      const part = tasks.reduce((sum, task) => {
        const best = Math.max(0, ...[...task.running].map((attempt) => attempt.fraction));
        return sum + (task.winner === undefined ? best : 1);
      }, 0);
      return { done, total: tasks.length, fraction: tasks.length === 0 ? 1 : part / tasks.length };
    };
    return { map: of("map"), reduce: of("reduce") };
  }

  taskOn(executor: string): string | undefined {
    return this.#executors.get(executor)?.attempt?.task.spec.key;
  }

  /** One per runnable task, one for a backup, and one for each executor on a wrong node (job/retry-elsewhere). */
  get executorsNeeded(): number {
    const open = this.#openTasks();
    if (open.length === 0) return 0;
    const isWrong = ({ node }: Executor): boolean =>
      this.#isExcluded(node) || open.some((task) => task.running.size === 0 && task.failedOn.has(node));
    const backups = open.some((task) => task.running.size > 1) || this.#straggler(undefined) !== undefined ? 1 : 0;
    return open.length + backups + [...this.#executors.values()].filter(isWrong).length;
  }

  // ---------------------------------------------------------------- winners

  #attemptDone(event: JobEvent & { readonly type: "attempt-done" }): void {
    const attempt = this.#release(event.attempt);
    if (attempt === undefined) {
      // A report from an abandoned executor, or a duplicate. job/one-winner: the winner's files stay.
      const isWinner = this.#tasks.some((task) => task.winner?.attempt === event.attempt);
      if (!isWinner) this.#effects.push({ type: "discard", attempt: event.attempt });
      return;
    }
    const { task } = attempt;
    assert(task.winner === undefined, "job/one-winner: the attempts of a task with a winner are stopped", {
      task: task.spec.key,
    });
    const { output, counters } = event;
    const node = this.#nodeOf(attempt);
    task.winner = { task: task.spec.key, attempt: event.attempt, node, output, counters };
    this.#record({ type: "winner", winner: task.winner });
    this.#usualMs.set(task.spec.phase, event.nowMs - attempt.startedMs);
    for (const other of [...task.running]) this.#stop(other);
    this.#finishIfDone();
  }

  #finishIfDone(): void {
    const { badRecordsMax, counterBytesMax } = this.#rules;
    const counters = this.#counters();
    const bad = counters[counterNames.badRecords] ?? 0;
    if (bad > badRecordsMax) {
      this.#end({ type: "failed", reason: `${bad} records are bad, and the job allows ${badRecordsMax}` });
      return;
    }
    // Checked after every task, because the counters could exhaust the master's memory before the job ends.
    if (utf8(JSON.stringify(counters)).length > counterBytesMax) {
      const reason = `Cannot finish the job: its counters have more than ${counterBytesMax} bytes; use fewer of them`;
      this.#end({ type: "failed", reason });
      return;
    }
    if (this.#tasks.some((task) => task.winner === undefined)) return;
    this.#phase = "publishing";
    this.#record({ type: "publishing" });
    this.#publish();
  }

  /** job/publish-winners */
  #publish(): void {
    this.#effects.push({ type: "publish", winners: winnersOf(this.#tasks) });
  }

  #outputsLost(isLost: (task: TaskSpec, winner: Winner) => boolean, detail: string): void {
    if (this.#phase !== "running") return; // reduces have read what they need
    const lost = this.#tasks.filter((task) => task.winner !== undefined && isLost(task.spec, task.winner));
    if (lost.length === 0) return;
    for (const node of new Set(lost.map((task) => task.winner?.node ?? ""))) this.#countFailure(node);
    for (const task of lost) task.failures++;
    const exhausted = lost.find((task) => task.failures >= this.#rules.maxAttempts);
    if (exhausted !== undefined) {
      const { key } = exhausted.spec;
      // job/attempt-limit: or a disk that loses data, or a network partition, would keep the job running forever.
      this.#end({
        type: "failed",
        reason: `Cannot use what ${key} has emitted: ${detail} (${exhausted.failures} times)`,
      });
      return;
    }
    const hasMap = lost.some((task) => task.spec.phase === "map");
    // job/same-map-attempt.
    const revoked = hasMap
      ? this.#tasks.filter((task) => task.winner !== undefined && (lost.includes(task) || task.spec.phase === "reduce"))
      : lost;
    const attempts = winnersOf(revoked).map((winner) => winner.attempt);
    this.#record({ type: "revoked", attempts });
    this.#revision++;
    for (const attempt of attempts) this.#effects.push({ type: "discard", attempt });
    for (const task of revoked) task.winner = undefined;
    if (!hasMap) return;
    for (const task of this.#tasks) {
      if (task.spec.phase === "reduce") for (const attempt of [...task.running]) this.#stop(attempt);
    }
  }

  // ---------------------------------------------------------------- failures

  #executorLost(name: string, reason: string): void {
    const executor = this.#executors.get(name);
    if (executor === undefined) return;
    const { attempt } = executor;
    if (attempt !== undefined) {
      this.#release(attempt.name);
      this.#failed(attempt, reason, false);
    }
    this.#executors.delete(name);
  }

  #failed(attempt: RunningAttempt, reason: string, isFinal: boolean): void {
    const { task } = attempt;
    const node = this.#nodeOf(attempt);
    task.failures++;
    task.failedOn.add(node);
    task.failedMs = this.#nowMs;
    this.#countFailure(node);
    this.#effects.push({ type: "discard", attempt: attempt.name });
    if (isFinal) this.#end({ type: "failed", reason });
    else if (task.failures >= this.#rules.maxAttempts) {
      const times = task.failures === 1 ? "" : `, ${task.failures} times`;
      this.#end({ type: "failed", reason: `${reason} (${task.spec.key}${times})` }); // job/attempt-limit
    }
  }

  #countFailure(node: string): void {
    this.#nodeFailures.set(node, (this.#nodeFailures.get(node) ?? 0) + 1);
  }

  #stopTimedOut(nowMs: number): void {
    const { taskTimeoutMs } = this.#rules;
    for (const attempt of [...this.#attempts.values()]) {
      if (nowMs - attempt.reportedMs < taskTimeoutMs || this.#phase !== "running") continue;
      this.#effects.push({ type: "stop", executor: attempt.executor });
      this.#executorLost(
        attempt.executor,
        `Cannot finish a task: It has not finished a record for ${Math.round(taskTimeoutMs / 1000)} s`,
      );
    }
  }

  /** Marks the attempt as no longer running. Returns undefined if this master did not have it as running. */
  #release(name: string): RunningAttempt | undefined {
    const attempt = this.#attempts.get(name);
    if (attempt === undefined) return undefined;
    this.#attempts.delete(name);
    attempt.task.running.delete(attempt);
    const executor = this.#executors.get(attempt.executor);
    if (executor !== undefined) executor.attempt = undefined;
    return attempt;
  }

  #stop(attempt: RunningAttempt): void {
    this.#release(attempt.name);
    this.#executors.delete(attempt.executor); // its successor has another name
    this.#effects.push({ type: "stop", executor: attempt.executor }, { type: "discard", attempt: attempt.name });
  }

  #end(outcome: JobOutcome): void {
    this.#phase = "ended";
    this.#record({ type: "ended", outcome });
    this.#cleanUp(outcome);
  }

  #cleanUp(outcome: JobOutcome): void {
    for (const attempt of [...this.#attempts.values()]) this.#stop(attempt);
    this.#effects.push({ type: "end", outcome });
  }

  // ---------------------------------------------------------------- assignment

  /** job/master-failover */
  #adopt(executor: string, { task: key, attempt: name, revision }: RunningTask, nowMs: number): void {
    const task = this.#byKey.get(key);
    if (task?.winner?.attempt === name) return; // it has reported, and is free
    const isOld = task === undefined || !name.startsWith(`${key}.${this.#stage}.`);
    const isStale = isOld || (task.spec.phase === "reduce" && revision !== this.#revision);
    if (isStale || task.winner !== undefined || this.#phase !== "running") {
      this.#executors.delete(executor);
      this.#effects.push({ type: "stop", executor }, { type: "discard", attempt: name });
    } else this.#register(executor, task, name, nowMs);
  }

  #register(executor: string, task: Task, name: string, nowMs: number): void {
    const attempt = { name, task, executor, startedMs: nowMs, fraction: 0, reportedMs: nowMs };
    const joined = this.#executors.get(executor);
    assert(joined !== undefined && joined.attempt === undefined, "an executor does one attempt at a time", {
      executor,
    });
    joined.attempt = attempt;
    task.running.add(attempt);
    this.#attempts.set(name, attempt);
  }

  #assign(nowMs: number): void {
    const idle = [...this.#executors].filter(([, executor]) => executor.attempt === undefined);
    if (idle.length === 0) return;
    const waiting = this.#openTasks().filter((task) => task.running.size === 0);
    for (const [name, { node }] of idle) {
      if (this.#isExcluded(node)) continue;
      const allowed = waiting.filter((task) => task.running.size === 0 && !this.#avoids(task, node));
      const next = allowed.find((task) => task.spec.nodes.includes(node)) ?? allowed[0] ?? this.#straggler(node);
      if (next !== undefined) this.#start(name, next, nowMs);
    }
  }

  /** The tasks without a winner that could run now. */
  #openTasks(): readonly Task[] {
    const open = this.#tasks.filter((task) => task.winner === undefined);
    const maps = open.filter((task) => task.spec.phase === "map");
    return maps.length > 0 ? maps : open;
  }

  /** job/retry-elsewhere */
  #avoids({ failedOn, failedMs, running }: Task, node: string): boolean {
    if (failedOn.has(node) && this.#nowMs - failedMs < this.#rules.elsewhereMs) return true;
    const isWrong = (one: string): boolean =>
      failedOn.has(one) || [...running].some((attempt) => this.#nodeOf(attempt) === one);
    if (!isWrong(node)) return false;
    return [...this.#executors.values()].some((other) => !isWrong(other.node) && !this.#isExcluded(other.node));
  }

  /** The task with the longest estimated time left that a backup on `node` could overtake. At most 10 % run backups. */
  #straggler(node: string | undefined): Task | undefined {
    const { backupAfterMs } = this.#rules;
    const backups = this.#tasks.filter((task) => task.running.size > 1).length;
    if (backups >= Math.max(1, this.#executors.size / 10)) return undefined;
    let worst: { readonly task: Task; readonly leftMs: number } | undefined;
    for (const { task, startedMs, reportedMs, fraction } of this.#attempts.values()) {
      const ranMs = this.#nowMs - startedMs;
      if (task.running.size > 1 || ranMs < backupAfterMs || (node !== undefined && this.#avoids(task, node))) continue;
      // A stalled attempt may never end, whatever its progress.
      const isStalled = this.#nowMs - reportedMs >= backupAfterMs;
      const leftMs = isStalled ? Number.POSITIVE_INFINITY : (ranMs * (1 - fraction)) / Math.max(fraction, 0.001);
      const restartMs = Math.min(ranMs, this.#usualMs.get(task.spec.phase) ?? ranMs);
      if (leftMs > restartMs && leftMs > (worst?.leftMs ?? 0)) worst = { task, leftMs };
    }
    return worst?.task;
  }

  #nodeOf({ executor }: RunningAttempt): string {
    return this.#executors.get(executor)?.node ?? "";
  }

  #isExcluded(node: string): boolean {
    const { nodeFailuresMax } = this.#rules;
    if ((this.#nodeFailures.get(node) ?? 0) < nodeFailuresMax) return false;
    return [...this.#executors.values()].some((other) => (this.#nodeFailures.get(other.node) ?? 0) < nodeFailuresMax);
  }

  #start(executor: string, task: Task, nowMs: number): void {
    const attempt = `${task.spec.key}.${this.#stage}.${this.#epoch}.${this.#attemptCount++}`;
    const isBackup = task.running.size > 0;
    this.#register(executor, task, attempt, nowMs);
    const isReduce = task.spec.phase === "reduce";
    const maps = isReduce ? winnersOf(this.#tasks.filter((other) => other.spec.phase === "map")) : [];
    const revision = this.#revision;
    this.#effects.push({ type: "start", executor, task: task.spec.key, attempt, maps, isBackup, revision });
  }

  // ---------------------------------------------------------------- the log

  #record(entry: JobEntry): void {
    this.#effects.push({ type: "record", entry });
  }

  #replay(entry: JobEntry): void {
    switch (entry.type) {
      case "master":
        this.#epoch = entry.epoch;
        break;
      case "winner": {
        const task = this.#byKey.get(entry.winner.task);
        assert(task !== undefined && task.winner === undefined, "job/one-winner: the log has one winner for a task", {
          entry,
        });
        task.winner = entry.winner;
        break;
      }
      case "revoked":
        this.#revision++;
        for (const task of this.#tasks) {
          if (task.winner !== undefined && entry.attempts.includes(task.winner.attempt)) task.winner = undefined;
        }
        break;
      case "publishing":
        this.#phase = "publishing";
        break;
      case "ended":
        this.#phase = "ended";
        this.#outcome = entry.outcome;
        break;
    }
  }

  #counters(): Winner["counters"] {
    return addCounters(winnersOf(this.#tasks).map((winner) => winner.counters));
  }

  #takeEffects(): readonly JobEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}

function winnersOf(tasks: readonly Task[]): readonly Winner[] {
  return tasks.flatMap((task) => task.winner ?? []);
}
