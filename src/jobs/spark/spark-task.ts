/**
 * The program of one Spark task. It runs the task in an ordinary executor process, with the same limits as elsewhere.
 * The request is the first line of stdin, and the response is one line of stdout. It exits when stdin closes.
 */
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { messageOf } from "../../base/errors.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { unpack } from "../../mapreduce/cluster/job-rows.ts";
import type { SideFile, TaskCommand } from "../../mapreduce/master/task-messages.ts";
import { ExecutorPool } from "../executor-pool.ts";
import { LocalStorage } from "../local-storage.ts";
import { unpackProgram } from "../shipped-program.ts";
import { Storages } from "../storages.ts";
import {
  PROGRAM_FILE,
  type Probe,
  type SparkJob,
  type SparkWork,
  type TaskRequest,
  type TaskResponse,
} from "./spark-messages.ts";

type Report = TaskResponse["report"];

const clock = new NodeClock({ keepsAlive: true });
const probed: Report = { type: "done", attempt: "probe", output: { runs: [], stored: [], files: [] }, counters: {} };
const failed = (reason: string, isFinal: boolean): Report => ({ type: "failed", reason, isFinal });

async function respond(request: TaskRequest): Promise<TaskResponse> {
  const job = unpack<SparkJob>(request.job);
  const work = unpack<SparkWork>(request.work);
  const { archive, directory } = request;
  const lines: string[] = [];
  const problem = work.type === "probe" ? await problemOf(job, work) : undefined;
  if (problem !== undefined) return { report: failed(problem, true), lines };
  Object.assign(process.env, job.env);
  const text = readFileSync(join(archive, PROGRAM_FILE), "utf8");
  const pool = new ExecutorPool({
    program: unpackProgram(text, job.programHash, join(directory, "program")),
    directory,
    access: job.access,
    heapMb: job.heapMb,
    compileCache: process.env["NODE_COMPILE_CACHE"],
    onLine: (line) => lines.push(line),
  });
  process.once("exit", () => pool.close());
  const report = await execute(pool, work.type === "probe" ? undefined : await commandOf(job, work, request), job);
  pool.close();
  await pool.exited(); // its last lines follow its report
  return { report, lines };
}

/** Without a command, the executor only loads the job. */
function execute(pool: ExecutorPool, command: TaskCommand | undefined, { taskTimeoutMs }: SparkJob): Promise<Report> {
  return new Promise((resolve) => {
    const silence = `Cannot finish a task: It has not finished a record for ${Math.round(taskTimeoutMs / 1_000)} s`;
    const onSilence = (): void => resolve(failed(silence, false));
    let timer = clock.timer(taskTimeoutMs, onSilence);
    pool.use({
      onJoined: (executor) => (command === undefined ? resolve(probed) : pool.send(executor, command)),
      onLost: (_, reason) => resolve(failed(`Cannot finish a task: ${reason}`, false)),
      onReport: (_, report) => {
        timer.cancel();
        timer = clock.timer(taskTimeoutMs, onSilence);
        if (report.type === "done" || report.type === "failed") resolve(report);
      },
    });
    pool.resize(1);
  });
}

/** Completes the command with what only this attempt knows. */
async function commandOf(
  job: SparkJob,
  work: Exclude<SparkWork, Probe>,
  { attempt, archive, runs }: TaskRequest,
): Promise<TaskCommand> {
  const sideFiles: Record<string, SideFile> = {};
  for (const [name, side] of Object.entries(work.sideFiles)) {
    const shipped = side.type === "local" ? job.sideFiles[side.file.path] : undefined;
    const [file = side.file] = shipped === undefined ? [] : await new LocalStorage().list(join(archive, shipped));
    sideFiles[name] = { ...side, file };
  }
  return { ...work, attempt: `${work.attempt}.${attempt}`, sideFiles, ...(work.type === "reduce" ? { runs } : {}) };
}

async function problemOf({ access }: SparkJob, { locations }: Probe): Promise<string | undefined> {
  const storages = new Storages(access);
  const executor = `Cannot run the job on Spark: the executor on ${hostname()}`;
  try {
    for (const { type, path } of locations) {
      try {
        const storage = await storages.at(type);
        if (type === "s3")
          await storage.list(path); // it supports only reading
        else if (!(await storage.exists(path)) && type === "local")
          return `${executor} does not see ${path}; no task has run. Use buckets, or a shared file system`;
      } catch (error) {
        return `${executor} cannot reach ${path} (${messageOf(error)}); no task has run. Use endpoints that it can reach`;
      }
    }
    return undefined;
  } finally {
    storages.close();
  }
}

createInterface({ input: process.stdin })
  .once("line", (line) => {
    void respond(JSON.parse(line) as TaskRequest) // from our driver
      .catch((error: unknown): TaskResponse => ({ report: failed(messageOf(error), false), lines: [] }))
      .then((response) => process.stdout.write(`${JSON.stringify(response)}\n`));
  })
  .once("close", () => process.exit());
