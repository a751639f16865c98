import { expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { JobStorage } from "../job-storage.ts";
import type { TaskCommand } from "../master/task-messages.ts";
import { JobMaster, type MasterPorts } from "./job-master.ts";
import { jobTimings } from "./job-timings.ts";
import type { ClaimedJob, ReportRow, WorkStore } from "./work-store.ts";

it("does not replace an executor's command by the retry of its previous one", async () => {
  const clock = new ManualClock();
  const written: string[] = [];
  const reports: unknown[] = [];
  const assign: WorkStore["assign"] = (_, { assigned }) => {
    if (written.push(...assigned.map(([, { attempt }]) => attempt)) > 1) return Promise.resolve(true);
    // The write has committed, and the executor finishes its task before the retry.
    reports.push({ executor: "e", row: ["report"], message: { type: "done" } });
    return Promise.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot determine whether the write has committed"));
  };
  const executors = [{ executor: "e", node: "1", isLive: true }];
  const workStore = {
    assign,
    collect: () => Promise.resolve({ executors, reports: reports.splice(0), progress: [] }),
    clear: () => Promise.resolve(),
    summarize: () => Promise.resolve(),
  };
  // No stage starts while the storage is being opened, so the test sends the commands.
  const storage = Promise.withResolvers<JobStorage>();
  const ports = { workStore, clock, timings: jobTimings, storages: { at: () => storage.promise }, onAssigned() {} };
  const job = { header: { id: "j", output: { type: "local" } }, mastership: { worker: "w" } };
  const master = new JobMaster(ports as unknown as MasterPorts, job as ClaimedJob);
  const send = (attempt: string): void => master.send("e", { type: "map", attempt } as TaskCommand);
  master.use({ onJoined: () => send("first"), onReport: () => send("second"), onLost: () => undefined });
  const running = master.run();
  await clock.advance(10 * jobTimings.failureMs);
  expect(written).toEqual(["first", "first", "second"]);
  master.kill();
  storage.reject(new AlthingError("CLOSED", "Cannot open the storage: the test has ended"));
  await running;
});

it("handles a report of its own worker once, whether the worker or a poll delivers it first", async () => {
  const clock = new ManualClock();
  const rowOf = (number: number): ReportRow =>
    ({ executor: "w/e", row: ["w", number], message: { type: "done", attempt: `map-${number}` } }) as ReportRow;
  let rows: readonly ReportRow[] = [];
  const workStore = {
    collect: () => Promise.resolve({ executors: [{ executor: "w/e", isLive: true }], reports: rows, progress: [] }),
    clear: () => Promise.resolve((rows = [])),
    summarize: () => Promise.resolve(),
  };
  const storage = Promise.withResolvers<JobStorage>();
  const ports = { workStore, clock, timings: jobTimings, storages: { at: () => storage.promise } };
  const job = { header: { id: "j", output: { type: "local" } }, mastership: { worker: "w" } };
  const master = new JobMaster(ports as unknown as MasterPorts, job as ClaimedJob);
  const handled: unknown[] = [];
  master.use({ executorsNeeded: 9, onJoined() {}, onLost() {}, onReport: (_, report) => handled.push(report) });
  const running = master.run();
  await clock.advance(jobTimings.pollMs);
  rows = [rowOf(0)];
  master.onReported(rowOf(0));
  expect(handled).toHaveLength(1);
  await clock.advance(2 * jobTimings.pollMs);
  expect(rows).toEqual([]);
  rows = [rowOf(1)];
  await clock.advance(2 * jobTimings.pollMs);
  master.onReported(rowOf(1));
  expect(handled).toEqual([rowOf(0).message, rowOf(1).message]);
  master.kill();
  storage.reject(new AlthingError("CLOSED", "Cannot open the storage: the test has ended"));
  await running;
});
