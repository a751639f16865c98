/**
 * What the executors of one job have on a node: a directory, a socket to the node, and a sandbox around both.
 *
 * job-workspace/one-job. A workspace serves one job, and is removed with it. One that is prepared in advance is empty,
 *     and has no token, until its job takes it.
 * job-workspace/same-sandbox. A job takes a prepared workspace only if it would have got the same limits in a new one.
 */
import { existsSync, mkdirSync, mkdtempSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { JobHeader } from "../../mapreduce/cluster/job-rows.ts";
import { type ExecutorOptions, HEAP_MB } from "../executor-process.ts";
import { removeTree } from "../remove-tree.ts";
import { SpareExecutor } from "../spare-executor.ts";
import type { HostResponse, WorkerRequest, WorkerStart } from "./job-host.ts";

export type CallHost = (request: WorkerRequest) => Promise<HostResponse>;

type Site = Pick<WorkerStart, "directory" | "runsDirectory" | "reserveBytes" | "hidden" | "confinement">;
type Job = Pick<JobHeader, "id" | "memoryMb" | "network">;

export class Workspaces {
  readonly #site: Site;
  readonly #ask: CallHost;
  /** Undefined inside: it could not be created, and the next job reports why. */
  #prepared: Promise<JobWorkspace | undefined> | undefined;

  constructor(site: Site, ask: CallHost) {
    this.#site = site;
    this.#ask = ask;
  }

  /** Starts an executor for the next job with the default limits, unless there is one. */
  prepare(): void {
    this.#prepared ??= this.#create("next", true).catch(() => undefined);
  }

  /** Fails with an error of the operating system. */
  async take(job: Job): Promise<JobWorkspace> {
    const runs = join(this.#site.runsDirectory, job.id);
    // job-workspace/same-sandbox. A running sandbox cannot mount the map output that the job already has here.
    const fits = job.memoryMb === HEAP_MB && job.network !== true && !existsSync(runs);
    const prepared = fits ? await this.#takePrepared() : undefined;
    if (prepared === undefined) return await this.#create(job.id, false);
    try {
      await prepared.spare?.started();
      mkdirSync(dirname(runs), { recursive: true });
      renameSync(prepared.spareRuns, runs); // the sandbox's mount follows the directory
      return prepared;
    } catch (error) {
      await prepared.remove();
      throw error;
    }
  }

  async close(): Promise<void> {
    await (await this.#takePrepared())?.remove();
  }

  /** job-workspace/one-job */
  async #takePrepared(): Promise<JobWorkspace | undefined> {
    const prepared = this.#prepared;
    this.#prepared = undefined;
    return await prepared;
  }

  async #create(name: string, hasSpare: boolean): Promise<JobWorkspace> {
    const directory = mkdtempSync(join(this.#site.directory, `${name}-`)); // an earlier one may still be in use
    const { socket } = await this.#ask({ type: "listen" });
    const remove = async (): Promise<void> => {
      if (socket !== undefined) await this.#ask({ type: "release", socket });
      await removeTree(directory);
    };
    try {
      // job-worker/start-failure: a system call has failed in the node, which logs the cause
      if (socket === undefined)
        throw Object.assign(new Error("the node cannot open a socket for the job; see its log"), { syscall: "listen" });
      return new JobWorkspace(this.#site, { directory, socket, remove }, hasSpare);
    } catch (error) {
      await remove();
      throw error;
    }
  }
}

interface Place {
  readonly directory: string;
  readonly socket: string;
  readonly remove: () => Promise<void>;
}

export class JobWorkspace {
  readonly directory: string;
  readonly programDirectory: string;
  readonly tokenFile: string;
  readonly url: string;
  readonly spare: SpareExecutor | undefined;
  /** The directory that the spare executor has mounted for map output. */
  readonly spareRuns: string;
  readonly #site: Site;
  readonly #place: Place;
  readonly #cache: string;
  readonly #writable: readonly string[];

  constructor(site: Site, place: Place, hasSpare: boolean) {
    const { directory, socket } = place;
    this.#site = site;
    this.#place = place;
    this.directory = directory;
    this.programDirectory = join(directory, "program");
    this.tokenFile = join(directory, "credentials", "token");
    this.url = `unix:${socket}`;
    this.spareRuns = join(directory, "runs");
    this.#cache = join(directory, "cache");
    this.#writable = [this.programDirectory, join(directory, "side"), this.#cache];
    for (const path of [...this.#writable, dirname(this.tokenFile), this.spareRuns]) mkdirSync(path);
    if (!hasSpare) return;
    const confined = this.confined(this.spareRuns, false);
    this.spare = new SpareExecutor({
      ...{ directory: join(directory, "spare"), heapMb: HEAP_MB, reserveBytes: site.reserveBytes },
      ...confined,
    });
  }

  /** The options that confine an executor, if this node can. */
  confined(runsDirectory: string, hasNetwork: boolean): Pick<ExecutorOptions, "sandbox" | "compileCache"> {
    const { confinement, hidden } = this.#site;
    if (confinement.type !== "bubblewrap") return { sandbox: undefined };
    const paths = { writable: this.#writable, readable: [dirname(this.tokenFile), this.#place.socket], runsDirectory };
    // The shared cache of compiled code is loaded by nodes too, so a confined job gets its own.
    return { compileCache: this.#cache, sandbox: { command: confinement.command, hasNetwork, hidden, ...paths } };
  }

  /** executor/dead-before-cleanup: the job's pool must have exited. */
  async remove(): Promise<void> {
    await this.spare?.close();
    await this.#place.remove();
  }
}
