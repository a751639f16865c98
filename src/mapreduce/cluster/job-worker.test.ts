import { expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { textValues } from "../../database/value-codec.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { key, pack } from "./job-rows.ts";
import { JobStore } from "./job-store.ts";
import { jobTimings } from "./job-timings.ts";
import { JobWorker, type WorkerPorts } from "./job-worker.ts";
import { WorkStore } from "./work-store.ts";

const stage = {
  ...{ name: "job", inputs: [], hasReduce: false, isSorted: false },
  ...{ suffix: "", outputs: {}, badRecordsMax: 0, sideFiles: {} },
};
const header = {
  ...{ id: "j", name: "job", createdMs: 0, stages: [stage], inputs: [], rows: null, programHash: "", params: {} },
  ...{ output: { type: "cluster", path: "a/out" }, partitions: null, memoryMb: 64, maxAttempts: 1 },
  ...{ taskTimeoutMs: 1_000, priority: 1, compress: false, staging: "a/.althing-job-j" },
};

it.each([
  ["kill", "failed"],
  ["close", "running"],
] as const)("job-worker/three-crashes: after three masters that %s, a job is %s", async (ending, status) => {
  const cluster = new MemoryCluster();
  const { clock } = cluster.link;
  const jobStore = new JobStore(cluster.db);
  await cluster.until(
    cluster.db.withValues(textValues, "reserved").transaction((tx) => {
      const state = { status: "running", owner: "", epoch: 0, reason: null, counters: {}, endedMs: null };
      tx.put(key("job", "j"), pack(header));
      tx.put(key("state", "j"), pack(state));
      tx.put(key("open", "j"), "");
    }),
  );
  for (let master = 1; master <= 4; master++) {
    expect((await cluster.until(jobStore.view("j")))?.state).toMatchObject({ status: "running", epoch: master - 1 });
    const ports = {
      ...{ workStore: new WorkStore(cluster.db), jobStore, clock, random: fakeRandom(master), warn: () => undefined },
      storages: { at: () => new Promise(() => undefined) }, // so no task ever finishes
      runs: { jobs: () => Promise.resolve([]), sweep: () => Promise.resolve(), retain: () => Promise.resolve() },
    };
    const settings = { node: "1", slots: 0, timings: jobTimings, retentionMs: 1e9 };
    const worker = new JobWorker(ports as unknown as WorkerPorts, settings);
    const running = worker.run();
    await clock.advance(3 * jobTimings.leaseMs);
    worker[ending]();
    await cluster.until(running);
  }
  expect((await cluster.until(jobStore.view("j")))?.state.status).toBe(status);
});

it("job-worker/program-failure: a program that does not arrive delays no other job, and is closed if it does", async () => {
  const cluster = new MemoryCluster();
  const { clock } = cluster.link;
  await cluster.until(
    cluster.db.withValues(textValues, "reserved").transaction((tx) => {
      const state = { status: "running", owner: "", epoch: 0, reason: null, counters: {}, endedMs: null };
      for (const id of ["a", "b"]) {
        tx.put(key("job", id), pack({ ...header, id, staging: `a/.althing-job-${id}` }));
        tx.put(key("state", id), pack(state));
        tx.put(key("open", id), "");
      }
    }),
  );
  const [opened, closed]: [string[], string[]] = [[], []];
  let requests = 0;
  const arrived = new Deferred<void>();
  const ports = {
    ...{ workStore: new WorkStore(cluster.db), jobStore: new JobStore(cluster.db), clock, random: fakeRandom(1) },
    warn: () => undefined,
    // The two masters ask first, and never begin.
    storages: { at: () => (++requests <= 2 ? new Promise(() => undefined) : Promise.resolve({})) },
    runs: { jobs: () => Promise.resolve([]) },
    openProcesses: async ({ id }: { readonly id: string }) => {
      opened.push(id);
      await arrived.promise;
      return { close: () => closed.push(id) };
    },
  };
  const settings = { node: "1", slots: 2, timings: jobTimings, retentionMs: 1e9 };
  const worker = new JobWorker(ports as unknown as WorkerPorts, settings);
  const running = worker.run();
  await clock.advance(3 * jobTimings.leaseMs);
  expect(opened.toSorted()).toEqual(["a", "b"]);
  worker.kill();
  arrived.resolve();
  await cluster.until(running);
  expect(closed.toSorted()).toEqual(["a", "b"]);
});
