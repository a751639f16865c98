/** The jobs of a remote cluster, through the calls of a node (`protocols/api/job-routes.ts`). */
import * as v from "valibot";
import type { Credentials } from "../../client/credentials.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { S3Access } from "../../client/s3-client.ts";
import { LIMITS_NAME } from "../../database/remote/api-path.ts";
import type { JobHeader, JobView } from "../../mapreduce/cluster/job-rows.ts";

export interface NodeEndpoints {
  readonly urls: readonly string[];
  readonly credentials?: Credentials | undefined;
}

/** Longer than an election and the retries of a transaction. */
const TIMEOUT_MS = 40_000;
const PROBE_TIMEOUT_MS = 5_000;
const IDEMPOTENT = { idempotent: true };
const nothing = v.object({});
/** The node has validated the job's rows. */
const view = v.custom<JobView>((value) => v.is(v.object({ header: nothing, state: nothing }), value));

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
    const limits = v.object({ jobSlots: v.number() });
    const responses = await Promise.allSettled(
      this.#endpoints.urls.map((url) =>
        apiOf({ ...this.#endpoints, urls: [url] }, PROBE_TIMEOUT_MS).get(LIMITS_NAME, limits),
      ),
    );
    const [first] = responses;
    if (first?.status === "rejected" && responses.every(({ status }) => status === "rejected")) throw first.reason;
    return responses.some((one) => one.status === "fulfilled" && one.value.jobSlots > 0);
  }

  async beginUpload({ id, staging }: Pick<JobHeader, "id" | "staging">): Promise<void> {
    await this.#api.post("job-uploads", { id, staging }, nothing, IDEMPOTENT);
  }

  async renewUpload(id: string): Promise<boolean> {
    const response = v.object({ isRenewed: v.boolean() });
    return (await this.#api.post(`job-uploads/${id}/renew`, {}, response, IDEMPOTENT)).isRenewed;
  }

  async abandonUpload(id: string): Promise<void> {
    await this.#api.post(`job-uploads/${id}/abandon`, {}, nothing, IDEMPOTENT);
  }

  async deleteUpload(id: string): Promise<void> {
    await this.#api.post(`job-uploads/${id}/delete`, {}, nothing, IDEMPOTENT);
  }

  async submit(header: JobHeader, s3: S3Access | undefined): Promise<void> {
    await this.#api.post("jobs", { header, s3 }, nothing, IDEMPOTENT);
  }

  /** Fails with NOT_FOUND. */
  view(id: string): Promise<JobView> {
    return this.#api.get(pathOf(id), view);
  }

  async list(limit: number): Promise<readonly JobView[]> {
    return (await this.#api.get(`jobs?limit=${limit}`, v.object({ jobs: v.array(view) }))).jobs;
  }

  async lines(id: string): Promise<readonly string[]> {
    return (await this.#api.get(`${pathOf(id)}/log`, v.object({ lines: v.array(v.string()) }))).lines;
  }

  async cancel(id: string): Promise<void> {
    await this.#api.post(`${pathOf(id)}/cancel`, {}, nothing, IDEMPOTENT);
  }
}

const pathOf = (id: string): string => `jobs/${encodeURIComponent(id)}`;
