/** Backups on one node: wires the job runner, the worker that writes data files, and the operations of the API. */
import { AssertionError } from "../base/assert.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { timeBounds } from "../coordination/timestamps/clock-quorum.ts";
import { SNAPSHOT_HOLDS } from "../database/held-snapshot.ts";
import { BLOB_HOLDS, type BlobExport } from "../fs/upkeep/holds.ts";
import { encodeTuple } from "../keyspace/tuple.ts";
import type { AlthingNode } from "../node/node.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import type { Ports } from "../ports/ports.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import type { BackupEnvironment, BackupLimits } from "./backup-environment.ts";
import type { WorkRequest } from "./create/backup-worker.ts";
import { Pacer } from "./create/pacer.ts";
import { workCall, type WorkResponse } from "./create/work-call.ts";
import type { JobCode } from "./job-code.ts";
import { BackupJobs } from "./jobs/backup-jobs.ts";
import { ClusterTime } from "./jobs/cluster-time.ts";
import { HistoryHolds } from "./jobs/history-holds.ts";
import { BACKUP_ROWS, BackupRows, type JobSecrets } from "./jobs/job-rows.ts";
import { isTransient, type JobKind, jobErrorOf } from "./jobs/job-execution.ts";
import { JobRunner } from "./jobs/job-runner.ts";
import { ownerProblem } from "./jobs/schedule-owners.ts";

export interface NodeBackupsOptions {
  readonly node: AlthingNode;
  readonly keyspace: Keyspace;
  readonly files: BlobExport;
  readonly ports: Ports;
  readonly destinations?: BackupEnvironment["destinations"];
  /** For simulations. Default: directories, S3 and native compression. */
  readonly load?: () => Promise<JobCode>;
  readonly limits?: Partial<BackupLimits>;
}

const LIMITS: BackupLimits = {
  pageBytes: 1024 * 1024,
  fileBytes: 32 * 1024 * 1024,
  blobBytes: BLOB_BYTES_MAX,
  retryMs: 5 * 60_000,
};

const loadJobCode = async (): Promise<JobCode> => (await import("./job-code.ts")).jobCode;

/** Where every job writes. The other tablets are only read by a backup, and reject the rows of a restore themselves. */
const JOB_SPACES = [BACKUP_ROWS.from, encodeTuple(SNAPSHOT_HOLDS), encodeTuple(BLOB_HOLDS)];

export class NodeBackups {
  readonly jobs: BackupJobs;
  readonly runner: JobRunner;
  readonly env: BackupEnvironment;
  readonly #load: () => Promise<JobCode>;
  readonly #closing = new AbortController();

  constructor({
    node,
    keyspace,
    files,
    ports: hostPorts,
    load = loadJobCode,
    limits,
    destinations,
  }: NodeBackupsOptions) {
    const ports = { ...hostPorts, tasks: node.tasks };
    const { group: meta, coordination } = node;
    const { calls } = keyspace;
    const rows = new BackupRows(keyspace.database, ports, () => node.clusterSecret);
    const time = new ClusterTime(ports.clock, () => timeBounds(meta, ports.clock));
    const holds = new HistoryHolds(rows, keyspace.service, ports.clock, time);
    const env: BackupEnvironment = {
      ...{ ports, time, keyspace, rows, holds, destinations, backends: load },
      cluster: node.config.cluster,
      clusterVersion: () => node.version.active,
      nodes: () => meta.members.flatMap(({ id, acceptor }) => (acceptor === true ? [] : [id])),
      readBlob: (id) => files.readBlob(id),
      metaSnapshot: (signal) => coordination.maintenance.snapshot({ signal }),
      limits: { ...LIMITS, ...limits },
      pacer: new Pacer({
        clock: ports.clock,
        // A follower gets no requests, but commits wait for it.
        activity: () =>
          keyspace.services.reduce<number>(
            (sum, { load, replica }) => sum + load.requestCount + replica.group.applied,
            meta.applied,
          ),
        busyPercent: () => coordination.settings.get("backup.busy_percent"),
        signal: this.#closing.signal,
      }),
      counts: { writtenBytes: 0 },
      closing: this.#closing.signal,
    };
    this.env = env;
    this.#load = load;
    const hasKeyspace = (): boolean => keyspace.tabletCount > 0;
    this.jobs = new BackupJobs({
      ...{ ports, time, rows, hasKeyspace },
      isDiskFull: () => JOB_SPACES.some((key) => keyspace.service.isFull?.(key) === true),
      ownerProblem: (owner, target) => ownerProblem(node.access, owner, target),
      calendar: async () => (await load()).calendar,
      isSameDirectory: async (a, b) => await (await load()).isSameDirectory(a, b),
      wakeRunner: () => {
        if (meta.leader !== undefined) workCall.notify(calls, meta.leader, undefined);
      },
    });
    const kindOf = async (name: string): Promise<JobKind | undefined> => {
      const { kinds } = await load();
      return Object.hasOwn(kinds, name) ? kinds[name]?.(env) : undefined;
    };
    const { retryMs } = env.limits;
    this.runner = new JobRunner({ ports, time, meta, rows, jobs: this.jobs, holds, hasKeyspace, kindOf, retryMs });
    workCall.handle(calls, (request) => this.#serve(request));
  }

  /**
   * Checks that a target is this cluster's, or initializes it unless `incremental`. Fails with JOB_FAILED if the target
   * is unreachable or full, and otherwise with REQUEST_INVALID.
   */
  async prepareTarget(
    target: string,
    secrets: JobSecrets,
    options: { readonly incremental?: boolean } = {},
  ): Promise<void> {
    try {
      await (await this.#load()).prepareTarget(this.env, { target, secrets }, options);
    } catch (cause) {
      if (!(cause instanceof AlthingError) || hasCode(cause, "GROUP_NO_LEADER") || hasCode(cause, "ABORTED"))
        throw cause;
      // With the target's own code, a client would take the error for one of the cluster, and try another node.
      const { message, next } = jobErrorOf(cause);
      const code = isTransient(cause) || hasCode(cause, "QUOTA_EXCEEDED") ? "JOB_FAILED" : "REQUEST_INVALID";
      throw new AlthingError(code, message, { cause, details: next === null ? {} : { next } });
    }
  }

  close(): void {
    this.#closing.abort();
    this.runner.close();
  }

  async #serve(request: WorkRequest | undefined): Promise<WorkResponse | undefined> {
    if (request === undefined) {
      this.runner.wake();
      return undefined;
    }
    try {
      return await (await this.#load()).doWork(this.env, request);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      return { error: jobErrorOf(error) };
    }
  }
}
