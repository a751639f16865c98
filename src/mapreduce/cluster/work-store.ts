/**
 * The rows through which the workers and masters of jobs communicate.
 * Source  Gray & Cheriton 1989 (Leases); Kleppmann 2016: a holder may be paused, so the storage must check a fence.
 *
 * work-board/master-fenced. Only the master of a job writes its log, commands and outcome: each write reads the job's
 *     state, which a new master changes.
 * work-board/worker-fenced. A worker is a liveness session. Its offers and reports are fenced.
 * work-board/reports-retained. A report stays until its consequences are logged, so a new master receives it again.
 *
 * Example for work-board/master-fenced: node 1 is the master, and stalls for a minute. Node 2 takes the job over, and
 * chooses a winner for map 3. Node 1 wakes up with a different winner. Its transaction reads the new owner, and fails.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { Key } from "../../database/database-key.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import type { SessionStore } from "../../database/liveness.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { isFenceError, SessionRows } from "../../database/session-rows.ts";
import { textValues } from "../../database/value-codec.ts";
import type { JobEntry, RunningTask } from "../master/job-events.ts";
import type { PlannedStage } from "../master/stage-planner.ts";
import type { TaskCommand, TaskReport } from "../master/task-messages.ts";
import { unknownOutcome } from "../output-sink.ts";
import {
  type JobHeader,
  type JobState,
  type JobStoreRow,
  type JobSummary,
  type JobView,
  key,
  outputOf,
  pack,
  readRow,
  rowsBelow,
  rowsOfJob,
  type TimedLine,
  validRow,
} from "./job-rows.ts";
import { unknownJob, viewOf } from "./job-store.ts";
import { isInvalidRow, isValidKey, problemIn } from "./row-schemas.ts";

export interface WorkerInfo {
  readonly node: string;
  /** The number of tasks that it runs concurrently. */
  readonly slots: number;
}

export interface WorkerView extends WorkerInfo {
  readonly id: string;
  /** The number of its last heartbeat. */
  readonly beat: number;
}

export interface PollResult {
  readonly workers: readonly WorkerView[];
  readonly open: readonly JobView[];
  /** job-rows/invalid-row: open jobs that cannot run, and rows that belong to no job or worker. */
  readonly broken: readonly (readonly [job: string, reason: string])[];
  readonly stray: readonly Key[];
}

/** The fencing token for writes as the master of a job. */
export interface Mastership {
  readonly job: string;
  readonly worker: string;
  readonly epoch: number;
}

export interface ClaimedJob {
  readonly header: JobHeader;
  readonly mastership: Mastership;
  /** As in `JobState`. */
  readonly crashes: number;
  /** One for each stage that has started. */
  readonly plans: readonly PlannedStage[];
  readonly logs: readonly (readonly JobEntry[])[];
}

/** A message from an executor: a task report, or that its process has exited. */
export type ExecutorMessage = TaskReport | { readonly type: "lost"; readonly reason: string };

/** A report that ends the job, because no other attempt could succeed. */
export function finalFailure(reason: string, attempt?: string): TaskReport {
  return { type: "failed", attempt, reason, isFinal: true, lost: undefined };
}

export interface ExecutorRow {
  /** `worker/name`. */
  readonly executor: string;
  readonly node: string;
  /** False if its process has exited or was withdrawn. */
  readonly isLive: boolean;
  readonly running: RunningTask | undefined;
}

type StoredReport = { readonly name: string; readonly node: string; readonly message: ExecutorMessage };

export interface ReportRow {
  readonly executor: string;
  readonly message: ExecutorMessage;
  /** For `clear`. */
  readonly row: readonly [worker: string, number: number];
}

export interface Collected {
  readonly executors: readonly ExecutorRow[];
  readonly reports: readonly ReportRow[];
  /** `number` increases with each report. Without it, a row that stays unchanged would look like a new report. */
  readonly progress: readonly (readonly [executor: string, number: number, report: TaskReport])[];
  readonly isCancelled: boolean;
}

export interface ExecutorCommands {
  readonly stopped: readonly string[];
  readonly assigned: readonly (readonly [executor: string, task: RunningTask, assignment: TaskCommand])[];
}

/** Size limits in characters: of one row, and of all rows of one transaction. */
const ROW_CHARACTERS = 200_000;
const WRITE_CHARACTERS = 4_000_000;
const OPEN_MAX = 1_000;

type Tx = DatabaseTransaction<string>;

export class WorkStore implements SessionStore {
  readonly #db: Database<string>;
  readonly #workers: SessionRows<WorkerInfo>;
  readonly #openMax: number;

  /** `openMax`: the maximum number of open jobs in a poll. */
  constructor(db: Pick<Database, "withValues">, openMax: number = OPEN_MAX) {
    this.#db = db.withValues(textValues, "reserved");
    this.#workers = new SessionRows(db, key("worker"), parseWorkerInfo);
    this.#openMax = openMax;
  }

  // Workers

  join(worker: string, info: WorkerInfo): Promise<void> {
    return this.#workers.create(worker, info);
  }

  heartbeat(worker: string, beat: number): Promise<void> {
    return this.#workers.heartbeat(worker, beat);
  }

  end(worker: string, beat?: number): Promise<boolean> {
    return this.#workers.end(worker, beat);
  }

  async poll(): Promise<PollResult> {
    return await this.#db.snapshot(async (snapshot) => {
      const [{ sessions, invalid }, open] = await Promise.all([
        this.#workers.scan(snapshot),
        rowsBelow(snapshot, ["open"], this.#openMax),
      ]);
      const stray = [...invalid];
      const broken: (readonly [string, string])[] = [];
      const views = open.map(async ({ rest }): Promise<JobView | undefined> => {
        try {
          const view = isValidKey("open", rest) ? await viewOf(snapshot, String(rest[0])) : undefined;
          if (view?.state.status === "running") return view;
          stray.push(key("open", ...rest));
        } catch (error) {
          if (!isInvalidRow(error)) throw error;
          broken.push([String(rest[0]), error.message]);
        }
        return undefined;
      });
      return {
        workers: sessions.map(({ id, beat, data }) => ({ ...data, id, beat })),
        open: (await Promise.all(views)).filter((view) => view !== undefined),
        broken,
        stray,
      };
    });
  }

  /**
   * Ends a job as failed, regardless of its master and of the contents of its rows. Does nothing if it has ended. If
   * its master has begun to publish, the reason says that the output may exist (job-stage/unknown-publish).
   */
  async abort(job: string, detail: string, endedMs: number): Promise<void> {
    await this.#db.transaction(async (tx) => {
      if ((await tx.get(key("open", job))) === undefined) return;
      const header = validRow<JobHeader>("job", await tx.get(key("job", job)));
      const isUnknown = header !== undefined && (await isPublishing(tx, job, header.stages.length - 1));
      const reason = isUnknown ? unknownOutcome(outputOf(header), detail) : detail;
      endJob(tx, job, { status: "failed", owner: "", epoch: 0, reason, counters: {}, endedMs });
    });
  }

  /** Returns the worker's executors that are still registered, with the attempt assigned to each. */
  async attemptsOf(worker: string, job: string): Promise<ReadonlyMap<string, string | undefined>> {
    return await this.#db.snapshot(async (snapshot) => {
      const [executors, assignments] = await Promise.all([
        rowsOfJob(snapshot, "executor", job, worker),
        rowsOfJob(snapshot, "assignment", job, worker),
      ]);
      const assigned = new Map(assignments.map(({ rest, value }) => [rest[0], value]));
      return new Map(
        executors.map(({ rest: [name = ""] }) => {
          const assignment = assigned.get(name);
          return [
            String(name),
            assignment === undefined ? undefined : readRow<RunningTask>("assignment", assignment).attempt,
          ];
        }),
      );
    });
  }

  async commandOf(worker: string, job: string, name: string): Promise<TaskCommand | undefined> {
    const text = await this.#db.get(key("task", job, worker, name));
    return text === undefined ? undefined : readRow<TaskCommand>("task", text);
  }

  async offer(worker: string, job: string, name: string): Promise<void> {
    await this.#transact(async (tx) => {
      await this.#workers.fence(tx, worker);
      if (stateIn(await tx.get(key("state", job)))?.status === "running")
        tx.put(key("executor", job, worker, name), "");
    });
  }

  /** `leaves`: the executor takes no further task. False: the master has stopped it; inconclusive for a retry. */
  async report(
    worker: string,
    job: string,
    name: string,
    {
      number,
      message,
      leaves,
    }: { readonly number: number; readonly message: ExecutorMessage; readonly leaves: boolean },
  ): Promise<boolean> {
    return await this.#db.transaction(async (tx) => {
      const { node } = await this.#workers.fence(tx, worker);
      const [row, sent] = await tx.getMany([key("executor", job, worker, name), key("report", job, worker, number)]);
      if (row === undefined) return sent !== undefined; // a retried report of an executor that has left
      tx.put(key("report", job, worker, number), pack({ name, node, message }));
      tx.delete(key("progress", job, worker, name));
      if (leaves) tx.delete(key("executor", job, worker, name));
      return true;
    });
  }

  async reportProgress(worker: string, job: string, name: string, number: number, report: TaskReport): Promise<void> {
    await this.#db.transaction(async (tx) => {
      await this.#workers.fence(tx, worker);
      if ((await tx.get(key("executor", job, worker, name))) !== undefined)
        tx.put(key("progress", job, worker, name), pack([number, report]));
    });
  }

  /** Withdraws an executor. Resolves with false if it has a task. */
  async withdraw(worker: string, job: string, name: string): Promise<boolean> {
    return await this.#transact(async (tx) => {
      await this.#workers.fence(tx, worker);
      if ((await tx.get(key("assignment", job, worker, name))) !== undefined) return false;
      tx.delete(key("executor", job, worker, name));
      return true;
    });
  }

  /** Safe to retry. */
  async print(
    worker: string,
    job: string,
    { writer, number }: { readonly writer: string; readonly number: number },
    lines: readonly TimedLine[],
  ): Promise<void> {
    await this.#db.transaction(async (tx) => {
      await this.#workers.fence(tx, worker);
      tx.put(key("line", job, writer, number), pack(lines));
    });
  }

  // Masters

  /** Undefined if another worker has the job, or it has ended. `from`: the previous owner, which was ended. */
  async claim(worker: string, job: string, from: string): Promise<ClaimedJob | undefined> {
    const mastership = await this.#transact(async (tx): Promise<Mastership | undefined> => {
      await this.#workers.fence(tx, worker);
      const state = stateIn(await tx.get(key("state", job)));
      if (state?.status !== "running") return undefined;
      if (state.owner === worker) return { job, worker, epoch: state.epoch }; // a retried claim
      if (state.owner !== from) return undefined;
      const epoch = state.epoch + 1;
      const crashes = (state.crashes ?? 0) + (from === "" ? 0 : 1);
      tx.put(key("state", job), pack({ ...state, owner: worker, epoch, crashes }));
      return { job, worker, epoch };
    });
    if (mastership === undefined) return undefined;
    const [view, plans, logs] = await this.#db.snapshot((snapshot) =>
      Promise.all([viewOf(snapshot, job), rowsOfJob(snapshot, "plan", job), rowsOfJob(snapshot, "log", job)]),
    );
    if (view === undefined) throw unknownJob(job);
    return {
      header: view.header,
      mastership,
      crashes: view.state.crashes ?? 0,
      plans: plansIn(plans),
      logs: logsIn(logs),
    };
  }

  /** job-worker/three-crashes. Without an `owner`, the next claim counts no crash. */
  async resign(master: Mastership): Promise<void> {
    await this.asMaster(master, async (tx) => {
      const row = key("state", master.job);
      tx.put(row, pack({ ...stateIn(await tx.get(row)), owner: "" }));
    });
  }

  /** A plan is valid only once its last chunk is written: a master may die between two transactions. */
  async putPlan(master: Mastership, stage: number, plan: PlannedStage): Promise<void> {
    const text = pack(plan);
    const chunks: string[] = [];
    // A chunk boundary may split a surrogate pair, and a row must be well-formed, so each chunk is JSON-encoded again.
    for (let at = 0; at < text.length; at += ROW_CHARACTERS)
      chunks.push(JSON.stringify(text.slice(at, at + ROW_CHARACTERS)));
    const rows = [...chunks, ""].map((chunk, i) => [key("plan", master.job, stage, i), chunk] as const);
    await this.#put(master, rows);
  }

  async append(master: Mastership, stage: number, from: number, entries: readonly JobEntry[]): Promise<void> {
    const rows = entries.map((entry, i) => [key("log", master.job, stage, from + i), pack(entry)] as const);
    const hasProgressed = entries.some(({ type }) => type === "winner");
    await this.#put(master, rows, hasProgressed);
  }

  async #put(master: Mastership, rows: readonly (readonly [Key, string])[], hasProgressed = false): Promise<void> {
    for (let at = 0; at < rows.length;) {
      let characters = 0;
      let end = at;
      while (end < rows.length && (end === at || characters + (rows[end]?.[1].length ?? 0) <= WRITE_CHARACTERS))
        characters += rows[end++]?.[1].length ?? 0;
      const batch = rows.slice(at, end);
      await this.asMaster(master, async (tx) => {
        for (const [row, text] of batch) tx.put(row, text);
        if (!hasProgressed) return;
        // job-worker/three-crashes. In the same transaction, because this master may crash next.
        const state = stateIn(await tx.get(key("state", master.job)));
        if ((state?.crashes ?? 0) > 0) tx.put(key("state", master.job), pack({ ...state, crashes: 0 }));
      });
      at = end;
    }
  }

  async collect(master: Mastership): Promise<Collected> {
    const { job } = master;
    return await this.#db.snapshot(async (snapshot) => {
      const [[state, cancel], workers, registered, assignments, reportRows, progress] = await Promise.all([
        snapshot.getMany([key("state", job), key("cancel", job)]),
        this.#workers.scan(snapshot),
        rowsOfJob(snapshot, "executor", job),
        rowsOfJob(snapshot, "assignment", job),
        rowsOfJob(snapshot, "report", job),
        rowsOfJob(snapshot, "progress", job),
      ]);
      if (!isMaster(stateIn(state), master)) throw replacedError(job);
      const nodes = new Map(workers.sessions.map(({ id, data }) => [id, data.node]));
      const nodeOf = new Map(nodes);
      const reports = reportRows.map(({ rest: [worker = "", number = 0], value }): ReportRow => {
        const { name, node, message } = readRow<StoredReport>("report", value);
        nodeOf.set(String(worker), node); // the worker may have ended since, and its runs are still there
        return { executor: `${worker}/${name}`, message, row: [String(worker), Number(number)] };
      });
      const running = new Map(
        assignments.map(({ rest, value }) => [rest.join("/"), readRow<RunningTask>("assignment", value)]),
      );
      // An ended worker sends nothing more, but its existing reports still count.
      const isLive = new Set(
        registered.filter(({ rest }) => nodes.has(String(rest[0]))).map(({ rest }) => rest.join("/")),
      );
      const names = new Set([...isLive, ...reports.map(({ executor }) => executor)]);
      return {
        executors: [...names].map((executor) => ({
          executor,
          node: nodeOf.get(executor.slice(0, executor.indexOf("/"))) ?? "",
          isLive: isLive.has(executor),
          running: running.get(executor),
        })),
        reports,
        progress: progress.map(({ rest, value }) => [
          rest.join("/"),
          ...readRow<[number, TaskReport]>("progress", value),
        ]),
        isCancelled: cancel !== undefined,
      };
    });
  }

  /** Commands for executors that have left meanwhile are dropped. Resolves with false if one has left. */
  async assign(master: Mastership, { stopped, assigned }: ExecutorCommands): Promise<boolean> {
    return await this.asMaster(master, async (tx) => {
      const rows = await tx.getMany(assigned.map(([executor]) => rowOf("executor", master.job, executor)));
      for (const executor of stopped) {
        for (const part of ["executor", "assignment", "task", "progress"]) tx.delete(rowOf(part, master.job, executor));
      }
      for (const [i, [executor, task, assignment]] of assigned.entries()) {
        if (rows[i] === undefined || stopped.includes(executor)) continue;
        tx.put(rowOf("assignment", master.job, executor), pack(task));
        tx.put(rowOf("task", master.job, executor), pack(assignment));
      }
      return rows.every((row) => row !== undefined);
    });
  }

  /** work-board/reports-retained. Also deletes the commands that these reports respond to. */
  async clear(master: Mastership, reports: readonly ReportRow[]): Promise<void> {
    await this.asMaster(master, async (tx) => {
      const assignments = await tx.getMany(reports.map(({ executor }) => rowOf("assignment", master.job, executor)));
      for (const [i, { executor, message, row }] of reports.entries()) {
        tx.delete(key("report", master.job, ...row));
        const assignment = assignments[i];
        if (assignment === undefined) continue;
        const { attempt } = readRow<RunningTask>("assignment", assignment);
        // If the executor has received a new command meanwhile, that command stays.
        if (message.type === "lost" || attemptOf(message) === attempt)
          for (const part of ["assignment", "task"]) tx.delete(rowOf(part, master.job, executor));
      }
    });
  }

  /** work-board/master-fenced. Runs `work` in a transaction that fails if the master was replaced. */
  async asMaster<T>(master: Mastership, work: (tx: Tx) => T | Promise<T>): Promise<T> {
    return await this.#transact(async (tx) => {
      if (!isMaster(stateIn(await tx.get(key("state", master.job))), master)) throw replacedError(master.job);
      return await work(tx);
    });
  }

  #transact<T>(work: (tx: Tx) => Promise<T>): Promise<T> {
    return retryIdempotent(() => this.#db.transaction(work));
  }

  async summarize(master: Mastership, summary: JobSummary): Promise<void> {
    await this.#put(master, [[key("summary", master.job), pack(summary)]]);
  }

  /** Marks the job as ended. Also resolves if it had already ended. */
  async finish(
    master: Mastership,
    end: Pick<JobState, "status" | "reason" | "counters"> & { readonly endedMs: number },
  ): Promise<void> {
    const { job } = master;
    await this.#transact(async (tx) => {
      const state = stateIn(await tx.get(key("state", job)));
      if (state?.status !== "running") return;
      if (!isMaster(state, master)) throw replacedError(job);
      endJob(tx, job, { ...state, ...end });
    });
  }
}

/** Whether the log of a stage has the entry `publishing`. Only new masters and the outcome are logged after it. */
async function isPublishing(tx: Tx, job: string, stage: number): Promise<boolean> {
  for await (const [, text] of tx.scan({ prefix: key("log", job, stage), reverse: true })) {
    const type = validRow<JobEntry>("log", text)?.type;
    if (type !== "master" && type !== "ended") return type === "publishing";
  }
  return false;
}

function endJob(tx: Tx, job: string, state: JobState & { readonly endedMs: number }): void {
  tx.put(key("state", job), pack(state));
  for (const part of ["open", "cancel", "receipt", "s3"]) tx.delete(key(part, job));
  tx.put(key("ended", state.endedMs, job), "");
}

/** A job with an invalid state has no master, and the next poll reports it. */
const stateIn = (text: string | undefined): JobState | undefined => validRow<JobState>("state", text);

function parseWorkerInfo(fields: Readonly<Record<string, unknown>>): WorkerInfo | undefined {
  if (problemIn("worker", fields) !== undefined) return undefined;
  return { node: String(fields["node"]), slots: Number(fields["slots"]) };
}

const rowOf = (part: string, job: string, executor: string): readonly (string | number)[] => {
  const slash = executor.indexOf("/");
  return key(part, job, executor.slice(0, slash), executor.slice(slash + 1));
};

function plansIn(rows: readonly JobStoreRow[]): readonly PlannedStage[] {
  const plans: PlannedStage[] = [];
  let text = "";
  for (const { rest, value } of rows) {
    if (rest[1] === 0) text = "";
    if (value !== "")
      text += readRow<string>("chunk", value); // a chunk, as `putPlan` writes it
    else plans[Number(rest[0])] = readRow<PlannedStage>("plan", text);
  }
  return plans;
}

function logsIn(rows: readonly JobStoreRow[]): readonly (readonly JobEntry[])[] {
  const logs: JobEntry[][] = [];
  for (const { rest, value } of rows) {
    const stage = Number(rest[0]);
    (logs[stage] ??= []).push(readRow<JobEntry>("log", value));
  }
  return logs;
}

/** The attempt of the command that a report responds to. */
function attemptOf(report: TaskReport): string | undefined {
  if (report.type === "sampled") return "sample";
  return report.type === "aligned" ? "align" : report.attempt;
}

const isMaster = (state: JobState | undefined, master: Mastership): boolean =>
  state?.status === "running" && state.owner === master.worker && state.epoch === master.epoch;

const replacedError = (job: string): AlthingError =>
  new AlthingError("CONFLICT", `Cannot continue the job ${job}: another node is its master, or it has ended`, {
    details: { isReplaced: true, job },
  });

/** work-board/master-fenced, work-board/worker-fenced: another master or worker has taken over. */
export const isReplaced = (error: unknown): boolean =>
  isFenceError(error) || (error instanceof AlthingError && error.details["isReplaced"] === true);
