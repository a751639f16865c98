/** Submits, reads and cancels the jobs of `ctx.job`, with the permissions of the engine's connection. */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type Credentials, ownerFilesByEndpoints } from "../../client/credentials.ts";
import type { JobSettings } from "../../saga/job-settings.ts";
import type { JobProgress, JobRunner, Submitter } from "../../saga/run/job-step.ts";
import type { JobClient, NodeEndpoints } from "./job-client.ts";

/** It loads the code for jobs with the first of them. */
export class SagaJobs implements JobRunner {
  readonly #endpoints: NodeEndpoints;
  #client: JobClient | undefined;

  constructor(endpoints: NodeEndpoints) {
    this.#endpoints = endpoints;
  }

  async find(id: string): Promise<JobProgress | undefined> {
    try {
      const { header, state } = await (await this.#jobs()).view(id);
      const { outputOf } = await import("../../mapreduce/cluster/job-rows.ts");
      const { status: type, counters, reason } = state;
      if (type === "running") return { type };
      if (type === "done") return { type, result: { job: id, output: outputOf(header), counters } };
      const fallback = `Cannot finish the job ${id}: it ${type === "failed" ? "failed" : "was cancelled"}`;
      const { failureCodeOf } = await import("../../mapreduce/output-sink.ts");
      return { type, reason: reason ?? fallback, mayHaveOutput: failureCodeOf(reason ?? "") === "OUTCOME_UNKNOWN" };
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return undefined;
      throw error;
    }
  }

  async submit(id: string, file: string, settings: JobSettings, submitter: Submitter): Promise<void> {
    const { runJobFile } = await import("../run-job.ts");
    const path = file.startsWith("file:") ? fileURLToPath(file) : file;
    if (!existsSync(path)) throw new AlthingError("REQUEST_INVALID", `Cannot run the job: this process has no ${path}`);
    const { urls: endpoints, credentials } = await this.#cluster();
    await runJobFile(path, { ...settings, ...submitter, endpoints, credentials, id, where: "nodes", detach: true });
  }

  async abandon(id: string): Promise<void> {
    await (await this.#jobs()).abandonUpload(id);
  }

  async cancel(id: string): Promise<void> {
    try {
      await (await this.#jobs()).cancel(id);
    } catch (error) {
      if (!hasCode(error, "CONFLICT")) throw error; // it has ended
    }
  }

  /** A client has its credentials, and the application of an embedded node is that node's administrator. */
  async #cluster(): Promise<NodeEndpoints & { readonly credentials: Credentials }> {
    const { urls, credentials } = this.#endpoints;
    if (credentials !== undefined) return { urls, credentials };
    const { resolveConnection } = await import("../../client/connection-settings.ts");
    const request = { endpoints: urls, ...ownerFilesByEndpoints.get(urls) };
    return { urls, credentials: resolveConnection(request, process.env, process.cwd()).credentials };
  }

  async #jobs(): Promise<JobClient> {
    const { JobClient } = await import("./job-client.ts");
    this.#client ??= new JobClient(await this.#cluster());
    return this.#client;
  }
}
