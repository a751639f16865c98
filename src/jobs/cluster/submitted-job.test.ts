import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { JobView } from "../../mapreduce/cluster/job-rows.ts";
import { followJob } from "./submitted-job.ts";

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
