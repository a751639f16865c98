/**
 * The worker process of a node, which runs the tasks of jobs. It reads and writes the rows of jobs with the node's
 * permissions, and everything else with those of each job. It runs no user code, and is not confined.
 *
 * job-process/exits-with-node. When the node exits, for any reason, all processes with user code exit soon after.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { AlthingError } from "../../base/errors.ts";
import { openRemoteTransactions } from "../../client/remote-database.ts";
import type { S3Access } from "../../client/s3-client.ts";
import { openDatabase } from "../../database/database.ts";
import { closeInheritedFiles } from "../../host/job-sandbox.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { type JobHeader, unpack } from "../../mapreduce/cluster/job-rows.ts";
import { JobStore, unknownJob } from "../../mapreduce/cluster/job-store.ts";
import type { JobProcesses } from "../../mapreduce/cluster/job-tasks.ts";
import { jobTimings } from "../../mapreduce/cluster/job-timings.ts";
import { JobWorker } from "../../mapreduce/cluster/job-worker.ts";
import { WorkStore } from "../../mapreduce/cluster/work-store.ts";
import type { JobStorage, StorageLocation } from "../../mapreduce/job-storage.ts";
import { JOB_RETENTION_MS } from "../../saga/job-settings.ts";
import { ExecutorPool, loadTimeoutFor, type PoolOptions } from "../executor-pool.ts";
import { PROGRAM_BYTES_MAX } from "../shipped-commands.ts";
import { unpackProgram } from "../shipped-program.ts";
import { Storages } from "../storages.ts";
import { JobGrants } from "./job-grants.ts";
import type { HostResponse, Numbered, WorkerStart } from "./job-host.ts";
import { type CallHost, Workspaces } from "./job-workspace.ts";
import { RunsDirectory } from "./runs-directory.ts";
import { programPath } from "./submitted-job.ts";

async function work(start: WorkerStart): Promise<void> {
  const { node, slots, workerSocket, token, runsDirectory, confinement } = start;
  if (confinement.type === "bubblewrap") closeInheritedFiles(); // sandbox/no-inherited-files
  // Executors inherit it, so a kernel that is out of memory kills one of them before the node.
  await writeFile("/proc/self/oom_score_adj", "1000").catch(() => undefined);
  const access = { urls: [`unix:${workerSocket}`], credentials: { token } };
  const clock = new NodeClock({ keepsAlive: true });
  const random = new NodeRandom();
  const db = openDatabase(await openRemoteTransactions(access.urls, access.credentials), { clock, random });
  if (!process.connected) process.exit(); // the node is closing, and `disconnect` was emitted without a listener
  const storages = new Storages(access);
  const ask = hostRequests();
  const workspaces = new Workspaces(start, ask);
  const grants = new JobGrants(`unix:${workerSocket}`, {
    grant: async (header) => (await ask({ type: "grant", header })).grant,
    revoke: (job) => {
      void ask({ type: "revoke", job });
      if (process.connected) workspaces.prepare(); // not before the job has ended, which it would slow down
    },
  });
  const warn = (text: string): void => void process.stderr.write(`${text}\n`); // the node logs each line
  const jobStore = new JobStore(db, warn);
  const s3Of = async (job: string): Promise<S3Access | undefined> => {
    const text = await jobStore.s3Of(job);
    return text === undefined ? undefined : unpack<S3Access>(text);
  };
  /** Without `job`, the worker removes the leftover files of a job. */
  const at = async (type: StorageLocation["type"], job?: string): Promise<JobStorage> => {
    // job-access/cluster-paths
    if (type === "local") throw new AlthingError("REQUEST_INVALID", "Cannot use a local path: the job runs on nodes");
    if (job === undefined) return await storages.at(type);
    if (type !== "s3") return await grants.storagesOf(job).at(type);
    const s3 = await s3Of(job);
    if (s3 === undefined) throw unknownJob(job);
    return await new Storages({ urls: [], s3 }).at(type); // a master only lists, and the server closes idle connections
  };
  const worker = new JobWorker(
    {
      ...{ workStore: new WorkStore(db), jobStore, clock, random, warn },
      storages: { at },
      sinkOf: async (location, job) => {
        const from = location.type === "s3" ? new Storages({ urls: [], s3: await s3Of(job) }) : grants.storagesOf(job);
        return await from.sink(location);
      },
      runs: new RunsDirectory(runsDirectory),
      isHeld: async (job) => await (await import("../../saga/journals/job-holds.ts")).isJobHeld(db, job),
      authorize: (jobs) => grants.authorize(jobs),
      openProcesses: async (job, onLine) =>
        await openProcesses(start, { grants, workspaces }, job, { onLine, s3: await s3Of(job.id) }),
    },
    { node, slots, timings: jobTimings, retentionMs: JOB_RETENTION_MS },
  );
  process.on("disconnect", () => {
    worker.close();
    setTimeout(() => process.exit(), 3_000).unref(); // job-process/exits-with-node: the node may no longer respond
  });
  process.on("message", (message) => {
    if (message === "submitted") worker.wake();
  });
  await worker.run();
  await Promise.all([...removals, workspaces.close()]);
  process.exit();
}

/** The directories of closed jobs that are not removed yet. */
const removals = new Set<Promise<unknown>>();

async function openProcesses(
  { node, runsDirectory, reserveBytes }: WorkerStart,
  { grants, workspaces }: { readonly grants: JobGrants; readonly workspaces: Workspaces },
  job: JobHeader,
  { onLine, s3 }: Pick<PoolOptions, "onLine"> & { readonly s3: S3Access | undefined },
): Promise<JobProcesses> {
  const text = await programOf(await grants.storagesOf(job.id).at("cluster"), job);
  const workspace = await workspaces.take(job);
  let pool: ExecutorPool;
  let unpublish: () => void;
  try {
    const { directory, tokenFile, url, spare } = workspace;
    const program = unpackProgram(text, job.programHash, workspace.programDirectory);
    const runStorage = { job: job.id, node, directory: join(runsDirectory, job.id), url, reserveBytes };
    const confined = workspace.confined(runStorage.directory, job.network === true);
    const common = { program, directory, runStorage, tokenFile, heapMb: job.memoryMb, isNice: true, onLine, spare };
    unpublish = grants.publish(job.id, tokenFile);
    const loadTimeoutMs = loadTimeoutFor(job.taskTimeoutMs);
    pool = new ExecutorPool({ ...common, ...confined, loadTimeoutMs, access: { urls: [url], s3 } });
  } catch (error) {
    await workspace.remove();
    throw error;
  }
  return {
    use: (listener) => pool.use(listener),
    send: (executor, command) => pool.send(executor, command),
    stop: (executor) => pool.stop(executor),
    resize: (count) => pool.resize(count),
    close: () => {
      unpublish();
      pool.close();
      if (process.connected) workspaces.prepare(); // the job's token is revoked only at the next poll
      const removal = pool.exited().then(() => workspace.remove()); // executor/dead-before-cleanup
      removals.add(removal);
      void removal.then(() => removals.delete(removal));
    },
  };
}

/** Fails with NOT_FOUND, or with DATA_CORRUPT if it is too large for the worker's memory. */
async function programOf(storage: JobStorage, { staging }: JobHeader): Promise<string> {
  const [file] = await storage.list(programPath(staging), undefined, ({ path }) => {
    if (path !== programPath(staging))
      throw new AlthingError("DATA_CORRUPT", "Cannot run the job: a folder has replaced its program");
  });
  if (file === undefined)
    throw new AlthingError("NOT_FOUND", "Cannot run the job: its program was removed, or a bucket policy hides it");
  // JSON and base64 add to the size of the files.
  if (file.size > 2 * PROGRAM_BYTES_MAX)
    throw new AlthingError("DATA_CORRUPT", "Cannot run the job: its program is too large");
  const chunks: Uint8Array[] = [];
  for await (const chunk of storage.read(file, 0)) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks).toString();
}

/** Sends requests to `JobHost`. */
function hostRequests(): CallHost {
  const pending = new Map<number, (response: HostResponse) => void>();
  let count = 0;
  process.on("message", (response: Numbered<HostResponse> | "submitted") => {
    if (response === "submitted") return;
    pending.get(response.id)?.(response);
    pending.delete(response.id);
  });
  process.on("disconnect", () => {
    for (const resolve of pending.values()) resolve({});
  });
  return (request) =>
    new Promise((resolve) => {
      if (!process.connected) return resolve({});
      const id = count++;
      pending.set(id, resolve);
      process.send?.({ ...request, id }, undefined, undefined, () => undefined); // a failure closes the channel
    });
}

if (process.send !== undefined) process.once("message", (start: WorkerStart) => void work(start));
