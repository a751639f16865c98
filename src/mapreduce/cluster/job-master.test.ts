import { expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { JobStorage } from "../job-storage.ts";
import type { TaskCommand } from "../master/task-messages.ts";
import { JobMaster, type MasterPorts } from "./job-master.ts";
import { jobTimings } from "./job-timings.ts";
import type { ClaimedJob, ExecutorMessage, WorkStore } from "./work-store.ts";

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
  const ports = {
    workStore,
    clock,
    timings: jobTimings,
    storages: { at: () => storage.promise },
    runHere: () => false,
  };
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

it("job-master/own-executors writes the rows of its own executor's task only if that outlasts a poll", async () => {
  const clock = new ManualClock();
  const written: string[] = [];
  const assign: WorkStore["assign"] = (_, { assigned }) =>
    Promise.resolve(written.push(...assigned.map(([, { attempt }]) => attempt)) > 0);
  const workStore = {
    assign,
    collect: () => Promise.resolve({ executors: [{ executor: "w/e", isLive: true }], reports: [], progress: [] }),
    summarize: () => Promise.resolve(),
  };
  const storage = Promise.withResolvers<JobStorage>();
  const ports = { workStore, clock, timings: jobTimings, storages: { at: () => storage.promise }, runHere: () => true };
  const job = { header: { id: "j", output: { type: "local" } }, mastership: { worker: "w" } };
  const master = new JobMaster(ports as unknown as MasterPorts, job as ClaimedJob);
  const handled: unknown[] = [];
  master.use({ executorsNeeded: 9, onJoined() {}, onLost() {}, onReport: (_, report) => handled.push(report) });
  const running = master.run();
  await clock.advance(jobTimings.pollMs);
  const doneOf = (attempt: string): ExecutorMessage => ({ type: "done", attempt }) as ExecutorMessage;
  const isTakenAfter = async (attempt: string, ms: number): Promise<boolean> => {
    master.send("w/e", { type: "map", attempt } as TaskCommand, { task: attempt, revision: 0 });
    await clock.advance(ms);
    return master.take("w/e", doneOf(attempt), false);
  };
  expect(await isTakenAfter("short", jobTimings.pollMs - 1)).toBe(true);
  expect(await isTakenAfter("long", 3 * jobTimings.pollMs)).toBe(false);
  expect([handled, written]).toEqual([[doneOf("short")], ["long"]]);
  master.kill();
  storage.reject(new AlthingError("CLOSED", "Cannot open the storage: the test has ended"));
  await running;
});
