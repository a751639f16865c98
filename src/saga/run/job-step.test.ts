/** `ctx.job` with a crash at every call of the journal and of the cluster. Real jobs: `saga-jobs.test.ts`. */
// @slow
import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import { crashEverywhere, rehearse } from "../../saga-testing.ts";
import type { SagaEngine } from "../engine/saga-engine.ts";
import { saga } from "../saga.ts";
import { intercepted, SagaRig } from "../testing/saga-rig.ts";
import type { JobProgress, JobRunner } from "./job-step.ts";

interface Trial {
  readonly status: string;
  /** The final states of all jobs that were submitted. */
  readonly jobs: readonly string[];
  /** The states of the jobs when the compensation ran, and its `output`. */
  readonly undone: readonly string[];
  readonly points: number;
}

/** A job takes `jobMs`, and a cancelled one a while to stop. The worker dies at the point `crash`. */
async function trial(jobMs: number, cancelMs: number | undefined, crash: number): Promise<Trial> {
  const rig = new SagaRig();
  const jobs: { readonly id: string; progress: JobProgress }[] = [];
  const states = (): readonly string[] => jobs.map(({ progress }) => progress.type);
  const undone = new Set<string>();
  const compensate = (_: unknown, { output }: { readonly output: unknown }): unknown =>
    undone.add(`${states().join()} ${output === undefined ? "without" : "with"} output`);
  const report = saga("report", async (ctx) => {
    await ctx.job("count", "count.ts", { output: "out", compensate });
    if (cancelMs !== undefined) await ctx.signal("never");
  });
  const end = (id: string, afterMs: number, progress: JobProgress): void =>
    void rig.clock.timer(afterMs, () => {
      for (const job of jobs) if (job.id === id && job.progress.type === "running") job.progress = progress;
    });
  let points = 0;
  let worker: SagaEngine;
  const open = (): void => {
    const point = async (): Promise<void> => {
      if (points++ !== crash) return;
      worker.kill();
      open();
      await new Promise(() => undefined);
    };
    const around = async <T>(call: () => T | Promise<T>): Promise<T> => {
      await point();
      const result = await call();
      await point();
      return result;
    };
    // It does not deduplicate, so a second submission shows.
    const runner: JobRunner = {
      find: (id) => around(() => jobs.find((job) => job.id === id)?.progress),
      abandon: () => Promise.resolve(),
      cancel: (id) => around(() => end(id, 300, { type: "cancelled", reason: "cancelled" })),
      submit: (id) =>
        around(() => {
          jobs.push({ id, progress: { type: "running" } });
          end(id, jobMs, { type: "done", result: { job: id, output: "out", counters: {} } });
        }),
    };
    rig.services = { jobs: runner };
    const crashing = intercepted((name, call) => (name === "write" ? around(call) : call()));
    worker = rig.newEngine([report], rig.clock, crashing, { timings: TIMINGS });
    void worker.open();
  };
  const run = await rig.until((await rig.engine([])).start(report, undefined));
  open();
  if (cancelMs !== undefined) {
    await rig.when(() => jobs.length > 0);
    await rig.until(sleep(rig.clock, cancelMs).then(() => run.cancel()));
  }
  await rig.until(run.result().catch(() => undefined));
  return { status: (await rig.until(run.status())).status, jobs: states(), undone: [...undone], points };
}

const TIMINGS = { leaseMs: 300, beatMs: 50, pollMs: 50, purgeMs: 60_000 };

test.each([
  ["completes", 400, undefined, { status: "completed", jobs: ["done"], undone: [] }],
  ["is cancelled", 60_000, 0, { status: "aborted", jobs: ["cancelled"], undone: ["cancelled without output"] }],
  ["ends before its cancellation", 400, 0, { status: "aborted", jobs: ["done"], undone: ["done with output"] }],
])(
  "saga-job/derived-id: a job that %s is submitted once, wherever the worker dies",
  async (_, jobMs, cancelMs, end) => {
    const { points } = await trial(jobMs, cancelMs, -1);
    expect(points).toBeGreaterThan(10);
    for (let crash = -1; crash < points; crash++)
      expect(await trial(jobMs, cancelMs, crash), `point ${crash}`).toMatchObject(end);
  },
);

test.each(["before", "after"])(
  "saga-job/fenced: a worker that is cut off %s it has announced a job cannot submit it once the run is cancelled",
  async (when) => {
    const rig = new SagaRig();
    const resumed = Promise.withResolvers<void>();
    let [isCutOff, isAnnounced, isSubmitted] = [false, false, false];
    const stall = (at: string): Promise<void> | undefined => {
      isCutOff ||= at === when;
      return at === when ? resumed.promise : undefined;
    };
    const jobs: JobRunner = {
      find: () => Promise.resolve(undefined),
      cancel: () => Promise.resolve(),
      abandon: () => Promise.resolve(void (isAnnounced = false)),
      submit: async (_id, _file, _settings, { confirm }) => {
        await stall("before");
        isAnnounced = true;
        await confirm();
        await stall("after");
        isSubmitted = isAnnounced;
      },
    };
    rig.services = { jobs };
    const report = saga("report", (ctx) => ctx.job("count", "count.ts"));
    const cutOff = intercepted((_, call) => (isCutOff ? new Promise<never>(() => undefined) : call()));
    const stale = rig.newEngine([report], rig.clock, cutOff, { timings: TIMINGS });
    await rig.until(stale.open());
    const run = await rig.until((await rig.engine([])).start(report, undefined));
    await rig.when(() => isCutOff);
    await rig.until(run.cancel());
    await rig.until(rig.newEngine([report], rig.clock, (journal) => journal, { timings: TIMINGS }).open());
    await rig.when(async () => (await run.status()).status === "aborted");
    resumed.resolve();
    await rig.until(sleep(rig.clock, 1_000));
    expect(isSubmitted).toBe(false);
  },
);

test("a failed job is an abort that the saga can catch, and a rehearsal runs each job once", async () => {
  const report = saga("report", async (ctx) => {
    const failed = await ctx.job("count", "bad.ts").catch((error: Error & { code: string }) => error.code);
    return [failed, (await ctx.job("count", "good.ts")).counters];
  });
  await crashEverywhere(async (rehearse) => {
    const files: string[] = [];
    const jobs = ({ file }: { readonly file: string }) => {
      if (files.push(file) === 1) throw new Error("a bad record");
      return { lines: 3 };
    };
    expect((await rehearse(report, undefined, { jobs })).output).toEqual(["JOB_FAILED", { lines: 3 }]);
    expect(files).toEqual(["bad.ts", "good.ts"]);
  });
});

test("a failed job that may have its output is an abort with the code OUTCOME_UNKNOWN", async () => {
  const rig = new SagaRig();
  const nothing = (): Promise<void> => Promise.resolve();
  const find = (): Promise<JobProgress> => Promise.resolve({ type: "failed", reason: "unknown", mayHaveOutput: true });
  rig.services = { jobs: { find, submit: nothing, abandon: nothing, cancel: nothing } };
  const report = saga("report", (ctx) =>
    ctx.job("count", "count.ts").catch((error: Error & { code: string }) => error.code),
  );
  const run = await rig.until((await rig.engine([report])).start(report, undefined));
  expect(await rig.until(run.result())).toBe("OUTCOME_UNKNOWN");
});

test("a job that loses a race is cancelled before the saga continues", async () => {
  let stop: AbortSignal | undefined;
  const jobs = ({ signal }: { readonly signal: AbortSignal }) => new Promise<never>(() => void (stop = signal));
  const report = saga("report", async (ctx) => {
    const { branch } = await ctx.race({ job: (c) => c.job("count", "slow.ts"), late: (c) => c.sleep(1_000) });
    return [branch, await ctx.step("check", () => stop?.aborted)];
  });
  expect((await rehearse(report, undefined, { jobs })).output).toEqual(["late", true]);
});

test.each([
  ["NOT_FOUND", "SAGA_ABORTED"],
  ["ACCESS_DENIED", "SAGA_PARKED"],
  [undefined, "SAGA_PARKED"],
] as const)("a submission that fails with %s ends in %s, and the run can be cancelled", async (code, end) => {
  const rig = new SagaRig();
  const none = (): Promise<undefined> => Promise.resolve(undefined);
  const idle = { find: none, cancel: none, abandon: none };
  if (code !== undefined)
    rig.services = { jobs: { ...idle, submit: () => Promise.reject(new AlthingError(code, "no")) } };
  const report = saga("report", (ctx) => ctx.job("count", "count.ts"));
  const run = await rig.until((await rig.engine([report])).start(report, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({ code: end });
  if (end === "SAGA_PARKED") await rig.until(run.cancel());
  await rig.when(async () => (await run.status()).status === "aborted");
});

test("a job is submitted with its settings as they were at the call", async () => {
  const rig = new SagaRig();
  const days: unknown[] = [];
  const none = (): Promise<undefined> => Promise.resolve(undefined);
  const submit: JobRunner["submit"] = (_id, _file, { params }) => {
    days.push(params);
    return new Promise(() => undefined);
  };
  rig.services = { jobs: { find: none, cancel: none, abandon: none, submit } };
  const report = saga("report", (ctx) => {
    const params = { day: "" };
    const count = (day: string): Promise<unknown> =>
      ctx.job(day, "count.ts", { params: Object.assign(params, { day }) });
    return Promise.all([count("Monday"), count("Tuesday")]).then(() => undefined);
  });
  await rig.until((await rig.engine([report])).start(report, undefined));
  await rig.when(() => days.length === 2);
  expect(days).toEqual([{ day: "Monday" }, { day: "Tuesday" }]);
});

/** A run that was paused for eight days. Meanwhile its job completed, and was deleted. */
async function afterRetention() {
  const rig = new SagaRig();
  const [submitted, undone]: [string[], unknown[]] = [[], []];
  let progress: JobProgress | undefined;
  const none = (): Promise<void> => Promise.resolve();
  const submit = (id: string): Promise<void> => {
    const result = { job: id, output: "out", counters: {} };
    progress = submitted.push(id) === 1 ? { type: "running" } : { type: "done", result };
    return none();
  };
  rig.services = { jobs: { find: () => Promise.resolve(progress), submit, abandon: none, cancel: none } };
  const report = saga("report", (ctx) =>
    ctx.job("count", "count.ts", { compensate: (_, { output }) => void undone.push(output) }),
  );
  const first = await rig.engine([report]);
  const started = await rig.until(first.start(report, undefined));
  await rig.when(() => submitted.length > 0);
  await rig.until(started.pause());
  await rig.when(async () => (await started.status()).status === "paused");
  await rig.until(first.close());
  await rig.clock.advance(8 * 86_400_000);
  progress = undefined;
  // The retention of runs does not apply to jobs.
  const run = (await rig.engine([report], { retentionMs: 30 * 86_400_000 })).run(started.id);
  await rig.until(run.resume());
  await rig.clock.advance(20_000);
  expect(submitted).toHaveLength(1);
  const message = expect.stringMatching(/may have ended and been deleted, or it was never submitted/);
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
  return { rig, run, submitted, undone };
}

test("saga-child/expired: a run that outlasts the retention of its job is parked, and repeats it if resumed", async () => {
  const { rig, run, submitted } = await afterRetention();
  await rig.until(run.resume());
  expect(await rig.until(run.result())).toMatchObject({ output: "out" });
  expect(submitted).toHaveLength(2);
});

test("saga-child/expired: if that run is cancelled instead, the compensation of the job has no output", async () => {
  const { rig, run, submitted, undone } = await afterRetention();
  await rig.until(run.cancel());
  await rig.when(async () => (await run.status()).status === "aborted");
  expect([submitted.length, undone]).toEqual([1, [undefined]]);
});

test.each([
  ["this release", "", /^[\da-f]{24}ns[\da-f]{16}$/],
  ["release 0.1.0", '"scoped":true,', /^[\da-f]{24}$/],
])("saga-job/derived-id: a step that %s has begun keeps its form of id", async (_, missing, form) => {
  const rig = new SagaRig();
  const ids: string[] = [];
  const none = (): Promise<void> => Promise.resolve();
  const find: JobRunner["find"] = (id) => {
    ids.push(id);
    return Promise.resolve({ type: "running" });
  };
  rig.services = { jobs: { find, submit: none, abandon: none, cancel: none } };
  const report = saga("report", (ctx) => ctx.job("count", "count.ts"));
  const first = await rig.engine([report]);
  await rig.until(first.start(report, undefined));
  await rig.when(() => ids.length > 0);
  first.kill();
  ids.length = 0;
  const asWritten = intercepted(async (_name, call) => {
    const result: unknown = await call();
    const strip = (_key: string, value: unknown): unknown =>
      typeof value === "string" ? value.replace(missing, "") : value;
    return Array.isArray(result) ? (JSON.parse(JSON.stringify(result, strip)) as unknown) : result;
  });
  await rig.until(rig.newEngine([report], rig.clock, asWritten).open());
  await rig.when(() => ids.length > 0);
  expect(ids[0]).toMatch(form);
});

test("a denial of the first look for the job parks the run, as that of a submission does", async () => {
  const rig = new SagaRig();
  const deny = (): Promise<never> => Promise.reject(new AlthingError("ACCESS_DENIED", "Cannot show the job"));
  rig.services = { jobs: { find: deny, submit: deny, abandon: deny, cancel: deny } };
  const report = saga("report", (ctx) => ctx.job("count", "count.ts"));
  const run = await rig.until((await rig.engine([report])).start(report, undefined));
  await rig.when(async () => (await run.status()).status === "parked");
  expect(JSON.stringify(await rig.until(run.status()))).toContain("Cannot show the job");
});
