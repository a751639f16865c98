/**
 * One stage of a job: executes the effects of the master (`job-machine.ts`) on its log, executors and files.
 *
 * job-stage/one-rename. The output is published by one rename of a folder, once all its files are in it.
 * job-stage/log-before-effect. An effect that follows a record happens only when the record is durable. So a new master
 *     knows everything that others may have observed. Only a map does not wait for winners, since it reads none.
 * job-stage/idempotent-publish. Publishing may be requested twice, even by two masters concurrently: files that were
 *     already moved stay where they are.
 * job-stage/unknown-publish. If publishing fails after the output may have been renamed, or while a rename
 *     may be in flight, the failure says that the output may exist.
 *
 * Example for job-stage/idempotent-publish: a master renames the output folder, and dies. The next one finds neither
 * the winners' files nor the folder, but finds an output. Only a master of this job moves these files, so the output is
 * this job's, and the job is done.
 */
import { constantDelay } from "../../base/backoff.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, hasCode, messageOf } from "../../base/errors.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import { counterNames } from "../engine/task.ts";
import type { JobStorage, StorageLocation } from "../job-storage.ts";
import { unknownOutcome } from "../output-sink.ts";
import type { JobEffect, JobEntry, JobEvent, JobOutcome, RunningTask, TaskSpec, Winner } from "./job-events.ts";
import { JobMachine, type JobRules } from "./job-machine.ts";
import {
  type ExecutorListener,
  type Executors,
  NAMED_FILE,
  type Partitioning,
  partitionsOf,
  type RunLocation,
  type Split,
  type StageDescription,
  storedBytes,
  type TaskCommand,
  type TaskOutput,
  type TaskReport,
} from "./task-messages.ts";

export interface StagePlan {
  readonly stage: number;
  readonly description: StageDescription;
  readonly splits: readonly (readonly Split[])[];
  /** For each task: the nodes that store its input. */
  readonly nodes: readonly (readonly string[])[];
  /** Undefined: there is no reduce. */
  readonly partitioning: Partitioning | undefined;
  readonly output: StorageLocation;
  /** Where attempts write, in the same storage as the output. */
  readonly staging: string;
  /** Where named outputs wait for the last stage. */
  readonly named: NamedLocation;
}

export interface NamedLocation {
  readonly folder: string;
  /** Only for the last stage: the named outputs and bad records of earlier stages, to publish with its output. */
  readonly before: readonly string[] | undefined;
  /** The main output of the first stage. It stays until the job ends, so its absence shows that `folder` is lost. */
  readonly firstOutput: string;
}

const BAD_FOLDER = "_bad";

/** `staging`: the job's staging folder. */
export function namedLocationOf(stages: readonly StageDescription[], stage: number, staging: string): NamedLocation {
  const isLast = stage === stages.length - 1;
  const earlier = stages.slice(0, -1);
  const before = earlier.flatMap(({ outputs }) => Object.keys(outputs));
  if (earlier.some(({ badRecordsMax }) => badRecordsMax > 0)) before.push(BAD_FOLDER);
  return { folder: `${staging}/named`, before: isLast ? before : undefined, firstOutput: `${staging}/stage-0` };
}

export interface StageLog {
  /** The entries of previous masters. */
  readonly entries: readonly JobEntry[];
  /** Resolves when the entries are durable. If it fails, another master has taken over. */
  append(entries: readonly JobEntry[]): Promise<void>;
}

export interface StageSettings {
  readonly params: Readonly<Record<string, string>>;
  readonly rules: JobRules;
  readonly runsAt: RunLocation;
  /** Compresses map output, for slow networks. */
  readonly compress: boolean;
  readonly signal: AbortSignal | undefined;
  readonly onRetry: (task: string, reason: string) => void;
  /** Called when a task takes much longer than the others, or has much more input. */
  readonly onWarning: (text: string) => void;
  /** Removes what an attempt has left outside the output's storage. */
  readonly discard: (attempt: string) => void;
  readonly log: StageLog;
}

export interface PhaseProgress {
  readonly done: number;
  readonly total: number;
  readonly fraction: number;
}

export interface StageProgress {
  readonly map: PhaseProgress;
  readonly reduce: PhaseProgress;
  readonly bytes: number;
  readonly records: number;
}

const TICK_MS = 500;
const PUBLISH_TRIES = 5;
/** A reduce whose input exceeds that of the others by this factor is reported, unless it is small. */
const SKEW_FACTOR = 4;
const SKEW_BYTES: number = 16 * 1024 * 1024;
const PUBLISH_PAUSE_MS = 500;

export class StageExecution implements ExecutorListener {
  readonly #plan: StagePlan;
  readonly #settings: StageSettings;
  readonly #executors: Executors;
  readonly #storage: JobStorage;
  readonly #clock: Clock;
  readonly #machine: JobMachine;
  readonly #tasks: readonly TaskSpec[];
  readonly #outcome = new Deferred<JobOutcome>();
  readonly #read = new Map<string, { readonly bytes: number; readonly records: number }>();
  readonly #reduceBytes = new Map<string, number>();
  #hasWarned = false;
  /** job-stage/log-before-effect: pending effects, in order. */
  readonly #effects: JobEffect[] = [];
  /** The entries that are being written. */
  #appending: readonly JobEntry[] = [];
  #isActing = false;
  #isAbandoned = false;
  /** A previous master was publishing, and the storage has not shown since that the output is missing. */
  #mayHaveBeenPublished = false;
  /** A rename of this master has an unknown outcome. It may take effect even after the storage was inspected. */
  #mayBeRenaming = false;
  #idle = new Deferred<void>();
  #timer: Timer | undefined;

  constructor(
    plan: StagePlan,
    settings: StageSettings,
    executors: Executors,
    { storage, clock }: { readonly storage: JobStorage; readonly clock: Clock },
  ) {
    this.#plan = plan;
    this.#settings = settings;
    this.#executors = executors;
    this.#storage = storage;
    this.#clock = clock;
    const { splits, nodes, partitioning } = plan;
    const specs = (phase: TaskSpec["phase"], count: number): readonly TaskSpec[] =>
      Array.from({ length: count }, (_, i) => ({
        key: `${phase}-${String(i).padStart(5, "0")}`,
        phase,
        nodes: (phase === "map" ? nodes[i] : undefined) ?? [],
      }));
    this.#tasks = [
      ...specs("map", splits.length),
      ...specs("reduce", partitioning === undefined ? 0 : partitionsOf(partitioning)),
    ];
    this.#machine = new JobMachine(this.#tasks, settings.rules, plan.stage);
  }

  /** The command of each task, maps first, for another scheduler. That completes attempt names and adds the runs. */
  get commands(): readonly TaskCommand[] {
    return this.#tasks.map(({ key }) =>
      this.#commandOf({ task: key, attempt: `${key}.${this.#plan.stage}`, maps: [] }),
    );
  }

  /**
   * Fails only if the log does, which means that another master has taken over. `finished`: the attempts that another
   * scheduler has run.
   */
  async run(finished: readonly Winner[] = []): Promise<JobOutcome> {
    const { signal, log } = this.#settings;
    const cancel = (): void => this.#step({ type: "cancel" });
    signal?.addEventListener("abort", cancel, { once: true });
    try {
      this.#do(
        this.#machine.open([...log.entries, ...finished.map((winner) => ({ type: "winner" as const, winner }))]),
      );
      this.#executors.use(this);
      if (signal?.aborted === true) cancel();
      this.#tickLater();
      return await this.#outcome.promise;
    } finally {
      this.#timer?.cancel();
      signal?.removeEventListener("abort", cancel);
    }
  }

  get progress(): StageProgress {
    const all = [...this.#read.values()];
    return {
      ...this.#machine.progress,
      bytes: all.reduce((sum, { bytes }) => sum + bytes, 0),
      records: all.reduce((sum, { records }) => sum + records, 0),
    };
  }

  /** job-stage/unknown-publish: after a failure, whether the output may exist nevertheless. */
  get mayBePublished(): boolean {
    const isLastStage = this.#plan.named.before !== undefined;
    return isLastStage && (this.#mayHaveBeenPublished || this.#mayBeRenaming);
  }

  get executorsNeeded(): number {
    return this.#machine.executorsNeeded;
  }

  /** Stops executing effects, after a takeover or when this process exits. `run` fails with the reason. */
  abandon(reason: unknown): void {
    this.#isAbandoned = true;
    this.#effects.length = 0;
    this.#outcome.reject(reason);
    this.#idle.resolve();
  }

  /** Resolves when the consequences of all reports received so far are durable. */
  async settled(): Promise<void> {
    if (this.#isActing && !this.#isAbandoned) await this.#idle.promise;
  }

  onJoined(executor: string, node: string, running?: RunningTask): void {
    this.#step({ type: "executor-joined", executor, node, running, nowMs: this.#clock.monotonicMs() });
  }

  onLost(executor: string, reason: string | undefined): void {
    const nowMs = this.#clock.monotonicMs();
    const task = this.#machine.taskOn(executor);
    if (task !== undefined) this.#settings.onRetry(task, reason ?? "its node is unreachable, or needs the slot");
    if (reason === undefined) this.#step({ type: "executor-left", executor, nowMs });
    else this.#step({ type: "executor-lost", executor, reason: `Cannot finish a task: ${reason}`, nowMs });
  }

  onReport(executor: string, report: TaskReport): void {
    const nowMs = this.#clock.monotonicMs();
    switch (report.type) {
      case "progress": {
        const { attempt, fraction, bytes, records } = report;
        if (attempt.startsWith("map")) this.#read.set(taskOf(attempt), { bytes, records });
        else if (bytes > 0) this.#compare(taskOf(attempt), bytes);
        this.#step({ type: "progress", attempt, fraction, nowMs });
        break;
      }
      case "done":
        this.#countCompleted(report);
        this.#step({ ...report, type: "attempt-done", nowMs });
        break;
      case "failed": {
        const { attempt, reason, isFinal, lost } = report;
        if (attempt === undefined) {
          // The file could be loaded before. Now it cannot.
          this.#step({ type: "executor-lost", executor, reason, nowMs });
          break;
        }
        if (!isFinal) this.#settings.onRetry(taskOf(attempt), reason);
        if (lost?.type === "attempt") this.#step({ type: "output-lost", attempt: lost.attempt, nowMs });
        if (lost?.type === "node") this.#step({ type: "disk-lost", node: lost.node, reader: attempt, nowMs });
        this.#step({ type: "attempt-failed", attempt, reason, isFinal, nowMs });
        break;
      }
      case "aligned":
      case "sampled":
        break;
    }
  }

  /** A map reports its progress a few times a second at most, and a short one never. */
  #countCompleted({ attempt, counters }: TaskReport & { readonly type: "done" }): void {
    const task = taskOf(attempt);
    if (!task.startsWith("map")) return;
    const splits = this.#plan.splits[indexOf(task)] ?? [];
    const bytes = storedBytes(splits);
    this.#read.set(task, { bytes, records: counters[counterNames.recordsIn] ?? 0 });
  }

  /** Detects skew: a few keys with most of the records keep one task busy after all others are done. */
  #compare(reporting: string, size: number): void {
    this.#reduceBytes.set(reporting, size);
    const others = this.#reduceBytes.size - 1;
    if (this.#hasWarned || others === 0) return;
    const [largest] = [...this.#reduceBytes].sort(([, a], [, b]) => b - a);
    const [task, bytes] = largest ?? ["", 0];
    const total = [...this.#reduceBytes.values()].reduce((sum, one) => sum + one, 0);
    if (bytes < SKEW_BYTES || bytes < (SKEW_FACTOR * (total - bytes)) / others) return;
    this.#hasWarned = true;
    const share = Math.round((100 * bytes) / total);
    this.#settings.onWarning(`${task} has ${share} % of the data: few keys have most records. A \`combine\` may help`);
  }

  #tickLater(): void {
    this.#timer = this.#clock.timer(TICK_MS, () => {
      this.#tickLater();
      this.#step({ type: "tick", nowMs: this.#clock.monotonicMs() });
    });
  }

  #step(event: JobEvent): void {
    this.#do(this.#machine.step(event));
  }

  #do(effects: readonly JobEffect[]): void {
    if (this.#isAbandoned) return;
    this.#effects.push(...effects);
    if (!this.#isActing && this.#effects.length > 0) {
      this.#isActing = true;
      // job-stage/log-before-effect: no effect after a lost record is executed.
      void this.#actAll().catch((error: unknown) => this.abandon(error));
    }
    this.#startMaps();
  }

  /** Starts the maps that wait only for winners. A log that writes synchronously already has those. */
  #startMaps(): void {
    const isWinner = ({ type }: JobEntry): boolean => type === "winner";
    for (let at = 0; !this.#isAbandoned && this.#appending.every(isWinner);) {
      const effect = this.#effects[at];
      if (effect?.type === "record" && isWinner(effect.entry)) at++;
      else if (effect?.type === "start" && effect.task.startsWith("map")) {
        this.#effects.splice(at, 1);
        this.#act(effect);
        at = 0; // it may have changed the queue
      } else return;
    }
  }

  /** job-stage/log-before-effect. Consecutive records are written together. */
  async #actAll(): Promise<void> {
    const { log } = this.#settings;
    for (let effect = this.#effects.shift(); effect !== undefined; effect = this.#effects.shift()) {
      if (effect.type !== "record") this.#act(effect);
      else {
        const entries = [effect.entry];
        for (let next = this.#effects[0]; next?.type === "record"; next = this.#effects[0]) {
          entries.push(next.entry);
          this.#effects.shift();
        }
        this.#appending = entries;
        await log.append(entries);
        this.#appending = [];
      }
    }
    this.#isActing = false;
    this.#idle.resolve();
    this.#idle = new Deferred();
  }

  #act(effect: Exclude<JobEffect, { readonly type: "record" }>): void {
    switch (effect.type) {
      case "start": {
        const { executor, task, revision, isBackup } = effect;
        if (isBackup) this.#settings.onWarning(`${task} is slow: another process runs a backup attempt`);
        this.#executors.send(executor, this.#commandOf(effect), { task, revision });
        break;
      }
      case "stop":
        this.#executors.stop(effect.executor);
        break;
      case "discard":
        this.#settings.discard(effect.attempt);
        break;
      case "publish":
        void this.#publish(effect.winners);
        break;
      case "end":
        this.#outcome.resolve(effect.outcome);
        break;
    }
  }

  #commandOf({
    task,
    attempt,
    maps,
  }: Pick<JobEffect & { readonly type: "start" }, "task" | "attempt" | "maps">): TaskCommand {
    const { stage, splits, partitioning, output, staging, description } = this.#plan;
    const { params, runsAt, compress } = this.#settings;
    const common = {
      stage,
      taskKey: `${stage}/${task}`,
      attempt,
      params,
      output: { ...output, path: staging },
      runsAt,
      asRows: description.asRows ?? false,
      sideFiles: description.sideFiles,
    };
    const index = indexOf(task);
    if (task.startsWith("map")) return { type: "map", ...common, splits: splits[index] ?? [], partitioning, compress };
    // Only this reduce's part of each run: with a thousand partitions, the command would be a thousand times larger.
    const runs = maps.flatMap((map) =>
      outputOf(map).runs.flatMap((run) => {
        const parts = run.parts.filter((part) => part.partition === index);
        return parts.length === 0 ? [] : { ...run, parts };
      }),
    );
    const stored = maps.flatMap((map) => {
      const { stored: names } = outputOf(map);
      return names.length === 0 ? [] : { attempt: map.attempt, node: map.node, runs: names };
    });
    return { type: "reduce", ...common, partition: index, runs, stored };
  }

  /** job-stage/one-rename. Moves the files of the winning attempts into one folder, and renames that to the output. */
  async #publish(winners: readonly Winner[]): Promise<void> {
    const { stage, output, staging, description, named } = this.#plan;
    const published = `${staging}/published`;
    const namedFolder = named.before !== undefined ? published : named.folder;
    const badPrefix = `${BAD_FOLDER}/${named.before !== undefined ? "" : `stage-${stage}-`}`;
    const isRetry = this.#settings.log.entries.some((entry) => entry.type === "publishing");
    this.#mayHaveBeenPublished = isRetry;
    try {
      // First, because this stage adds its bad records to the same folder.
      for (const name of named.before ?? []) {
        const from = `${named.folder}/${name}`;
        // Nothing was written, or it has moved
        const isMissing = async (): Promise<boolean> => !(await this.#storage.exists(from));
        if (!(await isMissing()))
          await this.#move(() => this.#storage.renameFolder(from, `${published}/${name}`), isMissing);
      }
      // The directories above prove nothing: they may never have been written, or a later stage has recreated them.
      if ((named.before ?? []).length > 0 && !(await this.#storage.exists(named.firstOutput))) {
        const why = "the files of earlier stages were moved or removed while the job ran";
        throw new AlthingError("JOB_FAILED", `Cannot write ${output.path}: ${why}`);
      }
      const counts = new Map<string, number>();
      for (const winner of winners) {
        for (const file of outputOf(winner).files) {
          const count = counts.get(file) ?? 0;
          counts.set(file, count + 1);
          const name = file === "bad" ? `${badPrefix}${winner.task}.jsonl` : partName(description, file, count);
          const from = `${staging}/${winner.attempt}/${file}`;
          const to = `${file === "part" ? published : namedFolder}/${name}`;
          await this.#move(
            () => this.#storage.renameFile(from, to),
            async () =>
              !(await this.#storage.exists(from)) &&
              ((await this.#storage.exists(to)) || (isRetry && (await this.#storage.exists(output.path)))),
          );
        }
      }
      await this.#move(
        () =>
          this.#storage.renameFolder(published, output.path).catch((error: unknown) => {
            this.#mayBeRenaming ||= error instanceof AlthingError && error.retry === "unsafe";
            throw error;
          }),
        async () => !(await this.#storage.exists(published)) && (await this.#storage.exists(output.path)),
      );
      this.#step({ type: "published" });
    } catch (error) {
      const detail = hasCode(error, "ALREADY_EXISTS")
        ? "it exists by now, and a job replaces nothing"
        : messageOf(error);
      const reason = detail.startsWith("Cannot") ? detail : `Cannot write ${output.path}: ${detail}`;
      this.#step({
        type: "publish-failed",
        reason: this.mayBePublished ? unknownOutcome(output.path, error) : reason,
      });
    }
  }

  /** job-stage/idempotent-publish. A call with an unknown outcome, or a previous master, may already have moved it. */
  async #move(move: () => Promise<void>, hasMoved: () => Promise<boolean>): Promise<void> {
    const retryIf = (error: unknown): boolean => !hasCode(error, "ALREADY_EXISTS");
    await retry(
      { clock: this.#clock },
      { ...constantDelay(PUBLISH_PAUSE_MS), maxAttempts: PUBLISH_TRIES, retryIf },
      () =>
        move().catch(async (error: unknown) => {
          if (await hasMoved()) return;
          this.#mayHaveBeenPublished = false;
          throw error;
        }),
    );
  }
}

/** The parts of each output have numbers without gaps. */
function partName({ suffix, outputs }: StageDescription, file: string, count: number): string {
  const part = `part-${String(count).padStart(5, "0")}`;
  if (file === "part") return `${part}${suffix}`;
  const name = file.slice(NAMED_FILE.length);
  return `${name}/${part}${outputs[name] ?? ""}`;
}

/** The machine passes on what an executor has sent. */
const outputOf = (winner: Winner): TaskOutput => winner.output as TaskOutput;

const indexOf = (task: string): number => Number(task.slice(task.indexOf("-") + 1));

const taskOf = (attempt: string): string => attempt.split(".")[0] ?? attempt;
