/** The jobs of a remote cluster, through the calls of a node (`protocols/api/job-routes.ts`). */

import { jobRoutes } from "../../api/jobs.ts";
import { transactionRoutes } from "../../api/transactions.ts";
import type { Credentials } from "../../client/credentials.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { S3Access } from "../../client/s3-client.ts";
import type { JobHeader, JobView } from "../../mapreduce/cluster/job-rows.ts";

export interface NodeEndpoints {
  readonly urls: readonly string[];
  readonly credentials?: Credentials | undefined;
}

/** Longer than an election and the retries of a transaction. */
const TIMEOUT_MS = 40_000;
const PROBE_TIMEOUT_MS = 5_000;

export const apiOf = ({ urls, credentials }: NodeEndpoints, timeoutMs: number = TIMEOUT_MS): ApiClient =>
  new ApiClient(urls, { timeoutMs, credentials, signal: new AbortController().signal });

/** Methods fail as those of `JobStore` do, and with ACCESS_DENIED. Idle connections do not keep the process alive. */
export class JobClient {
  readonly #endpoints: NodeEndpoints;
  readonly #api: ApiClient;

  constructor(endpoints: NodeEndpoints) {
    this.#endpoints = endpoints;
    this.#api = apiOf(endpoints);
  }

  /** Whether one of the nodes runs tasks of jobs. Fails if none responds. */
  async areJobsRun(): Promise<boolean> {
    const responses = await Promise.allSettled(
      this.#endpoints.urls.map((url) =>
        apiOf({ ...this.#endpoints, urls: [url] }, PROBE_TIMEOUT_MS).call(transactionRoutes.limits),
      ),
    );
    const [first] = responses;
    if (first?.status === "rejected" && responses.every(({ status }) => status === "rejected")) throw first.reason;
    return responses.some((one) => one.status === "fulfilled" && one.value.jobSlots > 0);
  }

  async beginUpload({ id, staging }: Pick<JobHeader, "id" | "staging">): Promise<void> {
    await this.#api.call(jobRoutes.beginUpload, { id, staging });
  }

  async renewUpload(id: string): Promise<boolean> {
    return (await this.#api.call(jobRoutes.renewUpload, { job: id })).isRenewed;
  }

  async abandonUpload(id: string): Promise<void> {
    await this.#api.call(jobRoutes.abandonUpload, { job: id });
  }

  async deleteUpload(id: string): Promise<void> {
    await this.#api.call(jobRoutes.deleteUpload, { job: id });
  }

  async submit(header: JobHeader, s3: S3Access | undefined): Promise<void> {
    await this.#api.call(jobRoutes.submit, { header, s3 });
  }

  /** Fails with NOT_FOUND. */
  view(id: string): Promise<JobView> {
    return this.#api.call(jobRoutes.view, { job: id });
  }

  async list(limit: number): Promise<readonly JobView[]> {
    return (await this.#api.call(jobRoutes.list, { limit })).jobs;
  }

  async lines(id: string): Promise<readonly string[]> {
    return (await this.#api.call(jobRoutes.log, { job: id })).lines;
  }

  async cancel(id: string): Promise<void> {
    await this.#api.call(jobRoutes.cancel, { job: id });
  }
}
