/**
 * Jobs that load a table, on nodes that die or stand still at each write from just before the load to the end of the
 * job. `ALTHING_LONG=1` tries every write of the job. The load itself: `src/jobs/sql-jobs.test.ts`.
 */
import { expect, it } from "vitest";
import { AlthingError } from "../../src/base/errors.ts";
import { sleep } from "../../src/ports/clock.ts";
import { JobNodes } from "./lib/job-nodes.ts";
import type { Fault } from "./lib/saga-processes.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

interface Run {
  readonly status: string;
  /** The number of writes when the load began, and when the job had ended. */
  readonly points: readonly [number, number];
}

async function load(fault: JobNodes["table"]["fault"], faults: readonly Fault[], cancels = false): Promise<Run> {
  const world = new JobNodes(2, faults);
  world.table.fault = fault;
  let first: number | undefined;
  const below = world.files.below.bind(world.files);
  world.files.below = (folder) => {
    if (first === undefined && below(folder).length > 0 && folder.endsWith("/rows")) {
      first = world.points;
      if (cancels) void world.jobStore.cancel("a");
    }
    return below(folder);
  };
  for (const node of ["1", "2"]) world.start(node);
  await world.submit("a", 1, null, { loadsTable: true, sorted: -1 });
  const { status } = (await world.ended("a", 300_000)).state;
  const points = [first ?? 0, world.points] as const;
  await world.cluster.pass(2_000); // a master that stood still wakes up
  const what = `${fault}, ${JSON.stringify(faults)}`;
  expect(world.table.loads, what).toEqual(status === "done" ? ["2 files"] : []);
  expect(world.table.receipt, what).toBe(status === "done" ? "delivered" : "withdrawn");
  expect(below("out"), what).toEqual([]);
  return { status, points };
}

it.each([
  [undefined, "done"],
  ["rejected", "failed"],
] as const)(
  "output-sink/known-outcome a load that is %s ends as %s wherever its master dies or pauses",
  async (fault, status) => {
    const { points } = await load(fault, []);
    const [first, last] = [isLong ? 0 : points[0], isLong ? points[1] : points[0] + 5];
    for (let at = first; at < last; at++) {
      expect((await load(fault, [{ at, type: "death" }])).status).toBe(status);
      expect((await load(fault, [{ at, type: "pause", forMs: 1_500 }])).status).toBe(status);
    }
  },
);

it("output-sink/known-outcome a job whose load has committed is done, although no response arrives and it is cancelled", async () => {
  expect((await load("unanswered", [], true)).status).toBe("done");
});

it("job-master/log-before-withdrawal a paused master deletes no output of a job that is done", async () => {
  const world = new JobNodes(2);
  const objects = new Set<string>();
  let hasPaused = false;
  // As a folder in S3, which cannot reject the requests of a master that was replaced.
  world.sinkOf = (process) => ({
    check: () => Promise.resolve(undefined),
    deliver: () => {
      objects.add("part-00000");
      if (!hasPaused) return Promise.reject(new AlthingError("JOB_FAILED", "Cannot write it"));
      objects.add("_SUCCESS");
      return Promise.resolve();
    },
    withdraw: async () => {
      if (objects.has("_SUCCESS")) return "delivered";
      if (!hasPaused) process.pause(3_000);
      hasPaused = true;
      await process.awake();
      objects.delete("part-00000");
      return "withdrawn";
    },
  });
  for (const node of ["1", "2"]) world.start(node);
  await world.submit("a", 1, null, { loadsTable: true, sorted: -1 });
  const { status, reason } = (await world.ended("a")).state;
  const atEnd = [...objects];
  await world.cluster.pass(4_000);
  expect([...objects], status).toEqual(atEnd);
  expect([status, reason, atEnd]).toEqual(["failed", "Cannot write it", []]);
});

it("job-stage/unknown-publish a job that loses a permission says whether its table may be loaded", async () => {
  const denial = "Cannot run the job: its key was removed";
  const early = new JobNodes(2);
  early.onOrder = () => {
    early.denials.set("a", denial);
    return "hangs";
  };
  const late = new JobNodes(2);
  const { sinkOf } = late;
  late.sinkOf = (process) => ({
    ...sinkOf(process),
    deliver: async (...delivery) => {
      await sinkOf(process).deliver(...delivery);
      late.denials.set("a", denial);
      await sleep(late.rig.clock, 1_000);
    },
  });
  const ends = [];
  for (const world of [early, late]) {
    world.start("1");
    await world.submit("a", 2, null, { loadsTable: true, sorted: -1 });
    ends.push([(await world.ended("a")).state.reason, world.table.loads]);
  }
  expect(ends).toEqual([
    [denial, []],
    [expect.stringContaining(`Cannot tell whether table:t was written: ${denial}`), ["2 files"]],
  ]);
});
