/** Distributes the work of one backup over the nodes, with about one request per node at a time. */

import type { JobError } from "../../api/backups.ts";
import { assert } from "../../base/assert.ts";
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import { isTransient, type RunningJob } from "../jobs/job-execution.ts";
import type { WorkRequest, WorkResult } from "./backup-worker.ts";
import { workCall } from "./work-call.ts";

/** Enough for a file over a link of 2 Mbit/s. A node that has crashed fails its calls immediately. */
const CALL_MS = 180_000;
const CONCURRENT_MAX = 64;

export class WorkerPool {
  readonly #env: BackupEnvironment;
  readonly #job: RunningJob;
  /** The requests in flight, and a penalty for each failure. */
  readonly #load = new Map<NodeId, number>();
  #isFailed = false;

  constructor(env: BackupEnvironment, job: RunningJob) {
    this.#env = env;
    this.#job = job;
  }

  /** Processes the items concurrently. After an error it waits for the requests in flight, so none writes later. */
  async each<T>(items: readonly T[], process: (item: T) => Promise<void>): Promise<void> {
    const queue = items.values();
    const failures: unknown[] = [];
    const lane = async (): Promise<void> => {
      try {
        for (const item of queue) await process(item);
      } catch (error) {
        failures.push(error);
        this.#isFailed = true;
      }
    };
    await Promise.all(Array.from({ length: Math.min(CONCURRENT_MAX, Math.max(1, this.#env.nodes().length)) }, lane));
    if (failures.length > 0) throw failures[0];
  }

  /** Sends the work to the least busy of `nodes`, and after a transient error to the others. */
  async call(nodes: readonly NodeId[], work: WorkRequest["work"]): Promise<WorkResult> {
    const { id: backup, target, secrets, signal } = this.#job;
    const request = { backup, target, secrets, work };
    const loadOf = (node: NodeId): number => this.#load.get(node) ?? 0;
    let failure = new AlthingError("UNREACHABLE", "Cannot continue the backup: no node has the data");
    for (const node of nodes.toSorted((a, b) => loadOf(a) - loadOf(b))) {
      if (signal.aborted || this.#isFailed) throw new AlthingError("ABORTED", "Cannot continue the backup: it stops");
      this.#load.set(node, loadOf(node) + 1);
      try {
        const response = await workCall.call(this.#env.keyspace.calls, node, request, { timeoutMs: CALL_MS });
        assert(response !== undefined, "work has a response", { node });
        if ("error" in response) throw errorOf(response.error, node);
        this.#load.set(node, loadOf(node) - 1);
        return response;
      } catch (error) {
        // Another replica may be intact.
        if (!(error instanceof AlthingError) || !(isTransient(error) || error.code === "DATA_CORRUPT")) throw error;
        // The error of a node that was reached says more than that another one is down.
        if (failure.code === "UNREACHABLE") failure = error;
        // If the target hangs, each further node needs minutes to fail.
        if (failure.code !== "UNREACHABLE") this.#job.showError(failure);
      }
    }
    throw failure;
  }
}

function errorOf({ code, message, next }: JobError, node: NodeId): AlthingError {
  const known = Object.hasOwn(errors, code) ? (code as ErrorCode) : "JOB_FAILED"; // checked in this line
  return new AlthingError(known, `${message} (on node ${node})`, { details: next === null ? {} : { next } });
}
