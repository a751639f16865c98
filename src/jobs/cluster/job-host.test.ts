import { expect, test, vi } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { OpenJobs } from "../../mapreduce/cluster/open-jobs.ts";
import { PollPause } from "../../mapreduce/cluster/poll-pause.ts";
import { JobHost, type JobHostOptions } from "./job-host.ts";
import { RunsDirectory } from "./runs-directory.ts";

test("a node without jobs reads its directory of runs once", async () => {
  using exist = vi.spyOn(OpenJobs.prototype, "exist").mockResolvedValue(false);
  using listing = vi.spyOn(RunsDirectory.prototype, "jobs").mockResolvedValue([]);
  using _ = vi.spyOn(PollPause.prototype, "wait").mockImplementation(() => new Promise((done) => setImmediate(done)));
  const keyspace: JobHostOptions["keyspace"] = { database: new MemoryCluster().db, descriptors: [{}] };
  const host = new JobHost({ keyspace } as JobHostOptions); // it starts no worker
  await vi.waitUntil(() => exist.mock.calls.length > 3);
  await host.close();
  expect(listing).toHaveBeenCalledOnce();
});
