/**
 * Waits for open jobs in a node's own process, and starts a worker (`worker-process.ts`) when there are any. The worker
 * and user code run in other processes, so they cannot delay consensus or access the node's memory.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdir, rename } from "node:fs/promises";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { Authorizer } from "../../access/authorizer.ts";
import { NODE, type Permission } from "../../access/principal.ts";
import { fromBase64 } from "../../base/base64.ts";
import { AlthingError, messageOf } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { withPipes } from "../../host/child-pipes.ts";
import type { Confinement } from "../../host/job-sandbox.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { siblingModule } from "../../host/sibling-module.ts";
import type { JobHeader } from "../../mapreduce/cluster/job-rows.ts";
import { OpenJobs } from "../../mapreduce/cluster/open-jobs.ts";
import { alignedDelayMs } from "../../base/beat.ts";
import { PollPause } from "../../mapreduce/cluster/poll-pause.ts";
import { sleep } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { denialOf, masterPermissions, taskPermissions } from "../../services/job-permissions.ts";
import { childEnvironment } from "../child-environment.ts";
import { removeTree } from "../remove-tree.ts";
import type { Grant } from "./job-grants.ts";
import { JobSockets } from "./job-sockets.ts";
import { RunsDirectory } from "./runs-directory.ts";

export interface JobHostOptions {
  readonly node: number;
  readonly slots: number;
  /** The node's data directory, and its other files and directories with secrets. Confined tasks do not see them. */
  readonly hidden: readonly string[];
  /** The directory for task output before it is stored in the cluster. It is emptied at startup. */
  readonly directory: string;
  /** The directory for map output. It is on the same disk, and outlives all processes. */
  readonly runsDirectory: string;
  /** The disk space that tasks must leave free. */
  readonly reserveBytes: number;
  readonly keyspace: {
    readonly database: Database;
    /** Empty if the keyspace has never been used, in which case a query would create it. */
    readonly descriptors: readonly object[];
  };
  readonly access: Authorizer;
  readonly confinement: () => Promise<Confinement>;
  /** As in `JobSite`. */
  readonly hasGuestAccess: boolean;
  /** Serves HTTP on a connection of the worker or a task. */
  readonly serve: (socket: Socket) => void;
  readonly observer: Observer;
}

export interface WorkerStart
  extends Pick<JobHostOptions, "slots" | "hidden" | "directory" | "runsDirectory" | "reserveBytes"> {
  readonly node: string;
  readonly workerSocket: string;
  /** It has the node's permissions, and never leaves the worker's memory. */
  readonly token: string;
  readonly confinement: Confinement;
}

export type WorkerRequest =
  | { readonly type: "grant"; readonly header: JobHeader }
  /** job-grants/end-with-job */
  | { readonly type: "revoke"; readonly job: string }
  /** job-sockets/one-per-job */
  | { readonly type: "listen" }
  | { readonly type: "release"; readonly socket: string };

/** The field that belongs to the request is absent if the node cannot serve it now. */
export interface HostResponse {
  readonly grant?: Grant | undefined;
  readonly socket?: string;
}

/** A request and its response have the same id. */
export type Numbered<Message> = Message & { readonly id: number };

/** A worker exits when it is idle, so this only has to exceed the longest busy period. */
const WORKER_TOKEN_MS = 10 * 365 * 86_400_000;
/** The worker replaces a job's token every minute. The rest allows for stalls and for clock differences. */
const TASK_TOKEN_MS = 10 * 60_000;
const POLL_MS = 1_000;
const RESTART_MS = 5_000;
/** A responsive worker exits within three seconds of its disconnection. */
const EXIT_MS = 5_000;

export class JobHost {
  readonly #options: JobHostOptions;
  readonly #jobs: OpenJobs;
  readonly #clock = new NodeClock();
  readonly #pause = new PollPause();
  readonly #stop = new AbortController();
  /** The jobs whose tokens are valid. */
  readonly #granted = new Set<string>();
  #worker: ChildProcess | undefined;
  /** Only executors write runs, so the disk is read once after the start, and once after each worker. */
  #mayHaveRuns = true;
  #ended: Promise<void> = Promise.resolve();

  constructor(options: JobHostOptions) {
    this.#options = options;
    this.#jobs = new OpenJobs(options.keyspace.database, this.#clock, () => {
      this.#pause.wake();
      if (this.#worker?.connected === true) this.#worker.send("submitted", () => undefined);
    });
    void this.#watch();
  }

  /**
   * The worker hands over its jobs and exits. One that does not within `graceMs` is killed, and its jobs move when its
   * lease ends.
   */
  async close(graceMs: number = EXIT_MS): Promise<void> {
    this.#stop.abort();
    this.#jobs.close();
    if (this.#worker?.connected === true) this.#worker.disconnect();
    const timer = setTimeout(() => this.#worker?.kill("SIGKILL"), graceMs);
    await this.#ended;
    clearTimeout(timer);
  }

  async #watch(): Promise<void> {
    const { keyspace } = this.#options;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      let pauseMs = POLL_MS;
      try {
        if (this.#worker !== undefined) await this.#jobs.listen();
        const mayBeOpen = this.#worker === undefined && keyspace.descriptors.length > 0;
        const isNeeded = mayBeOpen && ((await this.#jobs.exist()) || (await this.#hasRuns()));
        if (isNeeded && !signal.aborted) await this.#start().catch((error: unknown) => this.#startFailed(error));
      } catch {
        pauseMs = RESTART_MS; // there is no quorum, so no job can be submitted either
      }
      await this.#pause.wait(this.#clock, alignedDelayMs(this.#clock.monotonicMs(), pauseMs), signal);
    }
  }

  /** Whether runs remain of jobs that ended while this node was down. A worker removes them. */
  async #hasRuns(): Promise<boolean> {
    this.#mayHaveRuns &&= (await new RunsDirectory(this.#options.runsDirectory).jobs()).length > 0;
    return this.#mayHaveRuns;
  }

  #startFailed(error: unknown): never {
    this.#options.observer.observe({ type: "job-worker-failed", level: "warn", why: messageOf(error) });
    throw error;
  }

  async #start(): Promise<void> {
    const { node, slots, hidden, directory, runsDirectory, reserveBytes, access, observer } = this.#options;
    // Files that a job has made undeletable must not keep other jobs from running.
    if (!(await removeTree(directory))) await rename(directory, `${directory}-left-${Date.now()}`);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const confinement = await this.#options.confinement();
    const token = access.issueToken(NODE, { ttlMs: WORKER_TOKEN_MS, isLocal: true });
    const sockets = await JobSockets.in(directory, this.#options.serve);
    let workerSocket: string;
    let worker: ChildProcess;
    try {
      workerSocket = await sockets.listen();
      if (this.#stop.signal.aborted) return await sockets.close();
      worker = withPipes(
        fork(fileURLToPath(siblingModule(import.meta.url, "worker-process")), [], {
          cwd: directory,
          env: childEnvironment(),
          execArgv: ["--max-old-space-size=512", "--disable-warning=ExperimentalWarning"],
          stdio: ["ignore", "ignore", "pipe", "ipc"],
        }),
      );
    } catch (error) {
      await sockets.close();
      throw error;
    }
    this.#worker = worker;
    this.#mayHaveRuns = true;
    if (worker.stderr !== null)
      createInterface({ input: worker.stderr }).on("line", (why) =>
        observer.observe({ type: "job-worker-failed", level: "warn", why }),
      );
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#ended = promise;
    const end = (): void => {
      for (const job of this.#granted) this.#revoke(job);
      void sockets.close().then(resolve, resolve);
      // If it has failed, an immediate restart would fail again.
      void sleep(this.#clock, worker.exitCode === 0 ? 0 : RESTART_MS).then(() => {
        this.#worker = undefined;
      });
    };
    worker.on("error", end).on("exit", end);
    worker.on("message", (request: Numbered<WorkerRequest>) => {
      if (!worker.connected) return; // its sockets may be closed already
      void this.#respond(request, sockets, confinement).then((response) => {
        if (worker.connected) worker.send({ ...response, id: request.id }, () => undefined);
      });
    });
    const start: WorkerStart = {
      ...{ node: String(node), slots, hidden, directory, runsDirectory, reserveBytes },
      ...{ token, confinement, workerSocket },
    };
    worker.send(start, () => undefined); // if it has exited, `exit` reports that
  }

  async #respond(request: WorkerRequest, sockets: JobSockets, confinement: Confinement): Promise<HostResponse> {
    switch (request.type) {
      case "grant":
        return { grant: await this.#grant(request.header, confinement) };
      case "revoke":
        this.#revoke(request.job);
        return {};
      case "release":
        sockets.release(request.socket);
        return {};
      case "listen":
        try {
          return { socket: await sockets.listen() };
        } catch (error) {
          this.#options.observer.observe({ type: "job-worker-failed", level: "warn", why: messageOf(error) });
          return {};
        }
    }
  }

  #revoke(job: string): void {
    if (this.#granted.delete(job)) this.#options.access.closeJob(job);
  }

  /** job-access/within-submitter */
  async #grant(header: JobHeader, confinement: Confinement): Promise<Grant | undefined> {
    const { access, hasGuestAccess } = this.#options;
    this.#granted.add(header.id);
    const audience = access.openJob(header.id); // before any wait, so that a later revocation is final
    try {
      const submitter = access.resume(fromBase64(header.delegation ?? ""));
      const site = { confinement, hasGuestAccess, operation: "continue the job" };
      const denial = await denialOf(access, submitter, header, site);
      if (denial !== undefined) return { denial: denial.message };
      const issue = (permissions: readonly Permission[]): string =>
        access.issueToken(submitter, { ttlMs: TASK_TOKEN_MS, permissions, audience, isLocal: true });
      return { token: issue(taskPermissions(header)), masterToken: issue(masterPermissions(header)) };
    } catch (error) {
      // job-rows/invalid-row: the header must not end the node.
      return error instanceof AlthingError && error.retry !== "never" ? undefined : { denial: messageOf(error) };
    }
  }
}
