/** One attempt at an import or a subscription on this node. It ends with the first error, or when `signal` aborts. */
import type { Authorizer } from "../access/authorizer.ts";
import type { Source } from "../api/imports.ts";
import type { Receipt } from "../sql/contract/job-session.ts";
import { type ImportRows, type JobRow, keyOf, receipt } from "./import-rows.ts";
import { SourceLink } from "./source-link.ts";
import { type ImportSql, superseded, TargetSession } from "./target-session.ts";

export interface ImportEnvironment {
  readonly rows: ImportRows;
  readonly sql: ImportSql;
}

export interface AdminEnvironment extends ImportEnvironment {
  readonly access: Authorizer;
  /** Aborts when the node closes. */
  readonly signal: AbortSignal;
  /** Fails unless all nodes know the rows of imports. */
  checkVersion(): void;
  /** Tells the leader that a row has changed. */
  wake(): void;
}

export class Attempt {
  readonly rows: ImportRows;
  readonly signal: AbortSignal;
  readonly fence: Receipt;
  /** As of the last `update`. */
  job: JobRow;
  /** `update` stores these too. */
  readonly progress: { -readonly [K in keyof JobRow["progress"]]: number };
  stream: Pick<JobRow, "lsn" | "lag">;
  /** It has done some work, so the error of an earlier attempt is over. */
  isHealthy = false;
  readonly #sql: ImportSql;
  #updated: Promise<unknown> = Promise.resolve();

  constructor({ rows, sql }: ImportEnvironment, job: JobRow, signal: AbortSignal) {
    [this.rows, this.#sql, this.job, this.signal] = [rows, sql, job, signal];
    this.fence = receipt(keyOf(job.id, "owner"), job.attempt);
    this.progress = { ...job.progress };
    this.stream = { lsn: job.lsn, lag: null };
  }

  get source(): Source {
    return this.rows.sourceOf(this.job);
  }

  connect(isReplication = false): Promise<SourceLink> {
    return SourceLink.open(this.source, this.signal, isReplication);
  }

  openTarget(): Promise<TargetSession> {
    const { database, subscription, trustsKeys } = this.job;
    return TargetSession.open(this.#sql, database, this.signal, { owner: subscription?.owner, trustsKeys });
  }

  /** Stores the progress and `changes`, and reads the job again. Fails with ABORTED after a takeover. */
  async update(changes: (job: JobRow) => Partial<JobRow> = () => ({})): Promise<void> {
    const { rows } = this;
    const store = async (): Promise<void> => {
      this.job = await rows.db.transaction(async (tx) => {
        const job = await rows.job(this.job.id, tx);
        if (job?.attempt !== this.job.attempt || job.finishedAtMs !== null) throw superseded();
        const status = { ...this.stream, progress: { ...this.progress }, ...(this.isHealthy && { error: null }) };
        const changed = { ...job, ...status, ...changes(job) };
        return JSON.stringify(changed) === JSON.stringify(job) ? job : rows.put(tx, changed);
      });
    };
    await (this.#updated = this.#updated.then(store, store));
  }

  /** A requested cutover stays. */
  enter(state: JobRow["state"]): Promise<void> {
    return this.update((job) => (job.state === "cutover" ? {} : { state }));
  }
}
