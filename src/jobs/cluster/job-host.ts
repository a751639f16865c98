/**
 * Jobs on a node, as the node's own process sees them: it looks for open jobs, and starts a worker (`worker-process.ts`) when there are some. The worker and the
 * processes with user code are others, so nothing of them can delay consensus, and none of them has the node's memory.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { Database } from "../../database/database.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { siblingModule } from "../../host/sibling-module.ts";
import { OpenJobs } from "../../mapreduce/cluster/open-jobs.ts";
import { sleep } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { formatAddress, parseAddress } from "../../protocols/address.ts";
import { childEnvironment } from "../child-environment.ts";
import { RunsFolder } from "./runs-folder.ts";

export interface JobHostOptions {
  readonly node: number;
  readonly slots: number;
  /** Of this node, for its worker. */
  readonly url: string;
  /** For what tasks write before it is in the cluster. It is emptied at the start. */
  readonly folder: string;
  /** For what maps emit. It is on the same disk, and outlives all processes. */
  readonly runsFolder: string;
  /** So much of the disk tasks leave free. */
  readonly reserveBytes: number;
  readonly keyspace: {
    readonly database: Database;
    /** Empty: nobody has used it, and a question would create it. */
    readonly descriptors: readonly object[];
  };
  readonly observer: Observer;
}

export interface WorkerStart {
  readonly node: string;
  readonly slots: number;
  readonly url: string;
  readonly folder: string;
  readonly runsFolder: string;
  readonly reserveBytes: number;
}

/** The URL under which a process of this machine reaches a node that listens on `address`. Files ask for no key there. */
export function urlFromHere(address: string): string {
  const { host, port } = parseAddress(address);
  return `http://${formatAddress({ host: host === "0.0.0.0" || host === "::" ? "127.0.0.1" : host, port })}`;
}

const LOOK_MS = 1_000;
const RESTART_MS = 5_000;

export class JobHost {
  readonly #options: JobHostOptions;
  readonly #jobs: OpenJobs;
  readonly #clock = new NodeClock();
  readonly #over = new AbortController();
  #worker: ChildProcess | undefined;
  #ended: Promise<void> = Promise.resolve();

  constructor(options: JobHostOptions) {
    this.#options = options;
    this.#jobs = new OpenJobs(options.keyspace.database, this.#clock);
    void this.#watch();
  }

  /** The worker hands its jobs over, and ends. */
  async close(): Promise<void> {
    this.#over.abort();
    this.#jobs.close();
    if (this.#worker?.connected === true) this.#worker.disconnect();
    await this.#ended;
  }

  async #watch(): Promise<void> {
    const { keyspace } = this.#options;
    const { signal } = this.#over;
    while (!signal.aborted) {
      let pauseMs = LOOK_MS;
      try {
        const mayBeOpen = this.#worker === undefined && keyspace.descriptors.length > 0;
        const isNeeded = mayBeOpen && ((await this.#jobs.exist()) || (await this.#hasRuns()));
        if (isNeeded && !signal.aborted) this.#start();
      } catch {
        pauseMs = RESTART_MS; // there is no majority, and nobody can submit a job either
      }
      await sleep(this.#clock, pauseMs, signal);
    }
  }

  /** Of jobs that have ended while this node did not run. A worker removes them. */
  async #hasRuns(): Promise<boolean> {
    return (await new RunsFolder(this.#options.runsFolder).jobs()).length > 0;
  }

  #start(): void {
    const { node, slots, url, folder, runsFolder, reserveBytes, observer } = this.#options;
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder, { recursive: true });
    const worker = fork(fileURLToPath(siblingModule(import.meta.url, "worker-process")), [], {
      cwd: folder,
      env: childEnvironment(),
      execArgv: ["--max-old-space-size=512", "--disable-warning=ExperimentalWarning"],
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    this.#worker = worker;
    if (worker.stderr !== null)
      createInterface({ input: worker.stderr }).on("line", (why) =>
        observer.observe({ type: "job-worker-failed", level: "warn", why }),
      );
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#ended = promise;
    const end = (): void => {
      resolve();
      // If it has failed, it would fail again at once.
      const timer = setTimeout(
        () => {
          this.#worker = undefined;
        },
        worker.exitCode === 0 ? 0 : RESTART_MS,
      );
      timer.unref();
    };
    worker.on("error", end).on("exit", end);
    const start: WorkerStart = { node: String(node), slots, url, folder, runsFolder, reserveBytes };
    worker.send(start, () => undefined); // if it has ended, `exit` says so
  }
}
