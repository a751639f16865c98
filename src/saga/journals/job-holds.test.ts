import { expect, it } from "vitest";
import type { JobProgress, JobRunner } from "../run/job-step.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";
import { isJobHeld } from "./job-holds.ts";

it("saga-job/held: a job is held from before its submission until its run has recorded it", async () => {
  const rig = new SagaRig("database");
  const { db } = rig.cluster ?? expect.unreachable();
  const held: boolean[] = [];
  let job = "";
  let progress: JobProgress | undefined;
  const none = (): Promise<void> => Promise.resolve();
  const submit: JobRunner["submit"] = async (id, _file, _settings, { confirm }) => {
    await confirm();
    held.push(await isJobHeld(db, id));
    [job, progress] = [id, { type: "running" }];
  };
  rig.services = { jobs: { find: () => Promise.resolve(progress), submit, abandon: none, cancel: none } };
  const report = saga("report", async (ctx) => [await ctx.job("count", "count.ts"), await ctx.signal("end")]);
  const run = await rig.until((await rig.engine([report])).start(report, undefined));
  await rig.when(() => job !== "");
  await rig.until(run.pause());
  await rig.when(async () => (await run.status()).status === "paused");
  progress = { type: "done", result: { job, output: "out", counters: {} } };
  held.push(await rig.until(isJobHeld(db, job)), await rig.until(isJobHeld(db, "another")));
  await rig.until(run.resume());
  await rig.clock.advance(2_000);
  held.push(await rig.until(isJobHeld(db, job)));
  expect(held).toEqual([true, true, false, false]);
  expect(await rig.until(rig.openJournal().share((rows) => rows.scan("job/", 1)))).toEqual([]);
});
