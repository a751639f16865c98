import { expect, test } from "vitest";
import { AssertionError } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import { ManualClock, settle } from "../sim/testing/manual-clock.ts";
import { BackgroundTask, type StepResult, type TaskOptions } from "./background-task.ts";
import { TaskRegistry } from "./task-registry.ts";

const noLeader = new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader");

/** A task that records when its steps start, in ms after its creation. */
function recorded(step: TaskOptions["step"], options: Partial<TaskOptions> = {}) {
  const ports = { clock: new ManualClock(), observer: new FakeObserver(), tasks: new TaskRegistry() };
  const createdMs = ports.clock.monotonicMs();
  const starts: number[] = [];
  const task = new BackgroundTask(ports, {
    name: "sweep",
    ...options,
    step: (signal) => {
      starts.push(ports.clock.monotonicMs() - createdMs);
      return step(signal);
    },
  });
  return { ...ports, task, starts };
}

test("a task waits for the interval after an idle step, for the busy delay after a busy one, and ends when done", async () => {
  const results: StepResult[] = ["idle", "busy", "busy", "idle", "done"];
  const { clock, task, starts } = recorded(() => results.shift() ?? "busy", { intervalMs: 100, busyDelayMs: 5 });
  await clock.advance(1_000);
  task.wake();
  await clock.advance(1_000);
  expect([starts, clock.timerCount, task.status().state]).toEqual([[100, 200, 205, 210, 310], 0, "done"]);
});

test("task/quiescent: without an interval there is no timer before or after a step", async () => {
  const { clock, task, starts } = recorded(() => "idle");
  expect(clock.timerCount).toBe(0);
  task.wake();
  task.wake();
  expect(starts).toEqual([]);
  await settle();
  expect([starts, clock.timerCount]).toEqual([[0], 0]);
});

test("wake() moves a step to an earlier time, never to a later one", async () => {
  const { clock, task, starts } = recorded(() => "idle", { intervalMs: 100 });
  task.wake(30);
  await clock.advance(20);
  task.wake(30);
  await clock.advance(20);
  task.wake(500);
  await clock.advance(100);
  expect([starts, clock.timerCount]).toEqual([[30, 130], 1]);
});

test.each([
  [0, 50],
  [20, 50],
  [80, 90],
])("task/serial-steps, task/no-lost-wake: wake(%i) during a step leads to one more at %i", async (delayMs, atMs) => {
  const blocked = new Deferred<StepResult>();
  const { clock, task, starts } = recorded(() => blocked.promise);
  task.wake();
  await clock.advance(10);
  task.wake(delayMs);
  task.wake(1_000);
  await clock.advance(40);
  expect(starts).toEqual([0]);
  blocked.resolve("idle");
  await clock.advance(5_000);
  expect(starts).toEqual([0, atMs]);
});

test("task/backoff: the delay doubles up to the interval, and a success resets it", async () => {
  const fails = [true, true, true, true, false, true, false];
  const step = (): Promise<StepResult> => (fails.shift() === true ? Promise.reject(noLeader) : Promise.resolve("idle"));
  const { clock, starts } = recorded(step, { intervalMs: 5_000 });
  await clock.advance(23_000);
  expect(starts).toEqual([5_000, 6_000, 8_000, 12_000, 17_000, 22_000, 23_000]);
});

test("task/backoff: frequent calls of wake() retry a failing task once a second, and log few of its errors", async () => {
  const { clock, observer, task, starts } = recorded(() => Promise.reject(noLeader));
  for (let i = 0; i < 45; i++) {
    task.wake();
    await clock.advance(100);
  }
  expect(starts).toEqual([0, 1_000, 2_000, 3_000, 4_000]);
  expect(observer.of("task-delayed")).toMatchObject([
    { task: "sweep", level: "info", failures: 1 },
    { level: "info", failures: 2 },
    { level: "warn", failures: 4, why: noLeader.message },
  ]);
});

test("task/errors-contained: an unexpected error is logged and retried, and a failed assertion ends the task", async () => {
  const { clock, observer, task, starts } = recorded(() => Promise.reject(new SyntaxError("not JSON")));
  task.wake();
  await clock.advance(1_000);
  expect(starts).toEqual([0, 1_000]);
  expect(observer.of("task-failed")[0]).toMatchObject({ task: "sweep", level: "error", why: "not JSON" });
  const broken = recorded(() => Promise.reject(new AssertionError("a bug")), { intervalMs: 100 });
  broken.task.wake();
  await expect(broken.task.settled()).rejects.toBeInstanceOf(AssertionError);
  expect([broken.task.status().state, broken.clock.timerCount]).toEqual(["done", 0]);
});

test("task/close-waits: close() aborts the signal, waits for the step, and prevents further steps", async () => {
  const blocked = new Deferred<StepResult>();
  const { clock, task, tasks, starts } = recorded(() => blocked.promise, { intervalMs: 10 });
  await clock.advance(10);
  let isClosed = false;
  void task.close().then(() => (isClosed = true));
  task.wake();
  await clock.advance(100);
  expect([isClosed, task.signal.aborted]).toEqual([false, true]);
  blocked.resolve("busy");
  await clock.advance(100);
  task.wake();
  await clock.advance(100);
  expect([isClosed, starts, clock.timerCount, tasks.list()]).toEqual([true, [10], 0, []]);
});

test("task/close-waits: a step that was requested but has not started does not run", async () => {
  const { task, starts } = recorded(() => "idle");
  task.wake();
  await task.close();
  expect(starts).toEqual([]);
});

test("the registry shows the last success, errors and backlog, and rejects a second task of the same name", async () => {
  let step = (): StepResult => "idle";
  const rig = recorded(() => step(), { intervalMs: 10_000, backlog: () => 7 });
  const { clock, task, tasks } = rig;
  expect(tasks.list()).toMatchObject([{ name: "sweep", steps: 0, lastSuccessAtMs: null, nextStepInMs: 10_000 }]);
  await clock.advance(10_000);
  const lastSuccessAtMs = clock.wallMs();
  step = () => {
    for (const item of [1, 2]) task.reportError(noLeader, { item });
    return "idle";
  };
  await clock.advance(10_000);
  expect(task.status()).toMatchObject({ state: "idle", errors: 2, consecutiveFailures: 1, lastSuccessAtMs });
  step = () => {
    throw noLeader;
  };
  await clock.advance(10_000);
  expect(tasks.list()).toEqual([
    {
      name: "sweep",
      state: "backoff",
      steps: 3,
      errors: 3,
      consecutiveFailures: 2,
      lastSuccessAtMs,
      lastError: { atMs: clock.wallMs(), message: noLeader.message },
      backlog: 7,
      nextStepInMs: 2_000,
    },
  ]);
  expect(() => new BackgroundTask(rig, { name: "sweep", step })).toThrow(AssertionError);
});
