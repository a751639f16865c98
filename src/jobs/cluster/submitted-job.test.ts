import { expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { JobView } from "../../mapreduce/cluster/job-rows.ts";
import type { JobStorage } from "../../mapreduce/job-storage.ts";
import { unknownOutcome } from "../../mapreduce/output-sink.ts";
import { JobClient } from "./job-client.ts";
import { SagaJobs } from "./saga-jobs.ts";
import { followJob, submitJob } from "./submitted-job.ts";

/** The first call does not reach the cluster. */
class FlakyJobs {
  #cancels = 0;

  cancel(): Promise<void> {
    if (++this.#cancels > 1) return Promise.resolve();
    return Promise.reject(new AlthingError("UNREACHABLE", "Cannot reach the node"));
  }

  view(id: string): Promise<JobView> {
    const status = this.#cancels > 1 ? "cancelled" : "running";
    const place = { type: "cluster", path: "b/out" } as const;
    const more = { rows: null, staging: "b/.job", programHash: "", params: {}, partitions: null };
    const rules = { memoryMb: 1, maxAttempts: 1, taskTimeoutMs: 1, priority: 1, compress: false };
    return Promise.resolve({
      header: { id, name: "long", createdMs: 0, stages: [], inputs: [], output: place, ...more, ...rules },
      state: { status, owner: "", epoch: 0, reason: null, counters: {}, endedMs: null },
      summary: undefined,
    });
  }

  lines(): Promise<readonly string[]> {
    return Promise.resolve([]);
  }
}

test("a job is cancelled although the first call fails", async () => {
  const following = followJob(new FlakyJobs(), "a", { signal: AbortSignal.abort(), onEvent: () => undefined });
  await expect(following).rejects.toMatchObject({ code: "ABORTED" });
});

test("each line is shown once, although a node reports an earlier line later", async () => {
  const jobs = new FlakyJobs();
  const logs = [["b"], ["a", "b", "b"]];
  const lines = async (): Promise<readonly string[]> => {
    await jobs.cancel().catch(() => undefined);
    await jobs.cancel();
    return logs.shift() ?? [];
  };
  const shown: unknown[] = [];
  const source = { view: (id: string) => jobs.view(id), cancel: () => jobs.cancel(), lines };
  const following = followJob(source, "a", { signal: undefined, onEvent: (event) => shown.push(event) });
  await expect(following).rejects.toMatchObject({ code: "ABORTED" });
  expect(shown).toMatchObject([{ text: "b" }, { text: "a" }, { text: "b" }]);
});

const quiet = { signal: undefined, onEvent: () => undefined };

test.each([
  ["Cannot read the input", "JOB_FAILED"],
  [unknownOutcome("table:t", "the node is unreachable"), "OUTCOME_UNKNOWN"],
])("a job that fails with `%s` has the code %s", async (reason, code) => {
  const view = await new FlakyJobs().view("a");
  using _ = vi
    .spyOn(JobClient.prototype, "view")
    .mockResolvedValue({ ...view, state: { ...view.state, status: "failed", reason } });
  const endpoints = { urls: ["http://127.0.0.1:1"], credentials: {} };
  const jobs = Object.assign(new JobClient(endpoints), { lines: () => Promise.resolve([]) });
  await expect.soft(followJob(jobs, "a", quiet)).rejects.toMatchObject({ code, message: reason });
  expect(await new SagaJobs(endpoints).find("a")).toMatchObject({ mayHaveOutput: code === "OUTCOME_UNKNOWN" });
});

test.each(["UNREACHABLE", "UNAUTHENTICATED"] as const)(
  "the outcome is unknown if polls keep failing with %s, because the job continues",
  async (code) => {
    let nowMs = 0;
    using _ = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
    const view = (): Promise<never> => {
      nowMs += 40_000;
      return Promise.reject(new AlthingError(code, "Cannot read the job"));
    };
    const following = followJob(Object.assign(new FlakyJobs(), { view }), "a", quiet);
    await expect(following).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN", details: { job: "a" }, cause: { code } });
  },
);

const stage = {
  ...{ name: "a", inputs: [{ paths: [], canSplit: true }], hasReduce: false, isSorted: false, suffix: "" },
  ...{ partitions: undefined, output: undefined, outputs: {}, badRecordsMax: 0, sideFiles: {} },
};
const [input, output] = [{ type: "cluster", path: "b/in" } as const, { type: "cluster", path: "b/out" } as const];
const job = { stages: [stage], inputs: [[[input]]], output, program: "", s3: undefined };

test("the outcome is unknown if the submission times out", async () => {
  const submit = (): Promise<never> => Promise.reject(new AlthingError("TIMEOUT", "Cannot complete the request"));
  const jobs = { beginUpload: () => Promise.resolve(), submit } as unknown as JobClient;
  const storage = { put: () => Promise.resolve() } as unknown as JobStorage;
  await expect(submitJob(jobs, storage, job, {})).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
});

test("a job that is cancelled during its upload is not submitted, and the upload is removed", async () => {
  const stop = new AbortController();
  const resolving = () => vi.fn(() => Promise.resolve());
  const [submit, deleteUpload, removeFolder] = [resolving(), resolving(), resolving()];
  const jobs = { beginUpload: resolving(), submit, deleteUpload } as unknown as JobClient;
  const storage = { put: () => Promise.resolve(stop.abort()), removeFolder } as unknown as JobStorage;
  await expect(submitJob(jobs, storage, job, { signal: stop.signal })).rejects.toMatchObject({ code: "ABORTED" });
  expect(submit).not.toHaveBeenCalled();
  expect(removeFolder).toHaveBeenCalledOnce();
  expect(deleteUpload).toHaveBeenCalledOnce();
});
