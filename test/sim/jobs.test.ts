/**
 * Jobs of a cluster whose nodes die at every write of a master and of a worker, or stand still there for longer than their lease.
 * `ALTHING_LONG=1` tries 2,000 seeds.
 */
import { expect, it, vi } from "vitest";
import { AlthingError } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import type { JobState } from "../../src/mapreduce/cluster/job-rows.ts";
import { WorkStore } from "../../src/mapreduce/cluster/work-store.ts";
import { sleep } from "../../src/ports/clock.ts";
import { JobNodes, timings } from "./lib/job-nodes.ts";
import type { Fault } from "./lib/saga-processes.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { checkDuration, isFaultFree } from "./lib/stalls.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

function checkOutput({ files }: JobNodes, state: JobState, stages: number): void {
  expect(state).toMatchObject({ status: "done", reason: null });
  const written = files.below("out/a");
  const named = written.filter((path) => path.startsWith("out/a/seen/")).map((path) => files.text(path));
  const parts = written.filter((path) => path.startsWith("out/a/part-")).map((path) => files.text(path));
  expect(
    [written.length, named.length, parts.length],
    "job-master/end-after-cleanup: the whole output is there",
  ).toEqual([4, 2, 2]);
  expect(new Set(parts).size, "job/same-map-attempt: all reduces have read the same attempts").toBe(1);
  expect(new Set(named).size, "job/same-map-attempt: the same for the named output of the first stage").toBe(1);
  const tasks = (parts[0] ?? "").split(" ").map((attempt) => attempt.split(".")[0]);
  expect(tasks, "job/one-winner").toEqual(stages === 1 ? ["map-00000", "map-00001", "map-00002"] : ["map-00000"]);
  expect(Object.values(state.counters), "only winners are counted").toEqual(Object.values(state.counters).map(() => 1));
}

/** Runs one job of one or two stages, and checks what is left of it. Returns the number of points at which a node could have died. */
async function runJob(seed: number, faults: readonly Fault[], seen?: JobNodes["seen"]): Promise<number> {
  const world = new JobNodes(seed, faults);
  world.isReliable = isFaultFree(seed);
  world.hasBadDisks = seen !== undefined && !world.isReliable;
  for (const node of ["1", "2"]) world.start(node);
  const stages = 1 + (seed % 2);
  await world.submit("a", stages);
  const beganMs = world.rig.clock.monotonicMs();
  const { state } = await world.ended("a");
  if (world.isReliable) checkDuration(faults, world.rig.clock.monotonicMs() - beganMs, 2 * timings.leaseMs);
  const { points, files } = world;
  if (world.epochs.newest - world.epochs.progressed < 3) checkOutput(world, state, stages);
  else {
    // job-worker/three-crashes
    expect(state).toMatchObject({ status: "failed", reason: expect.stringContaining("3 nodes or workers in a row") });
  }
  expect(world.violations).toEqual([]);
  await world.cluster.pass(3_000);
  // A node removes nothing while it stands still, and may do so several times after the end of the job (seed 9456).
  while (world.rig.clock.monotonicMs() < world.awakeMs + 1_000) await world.cluster.pass(100);
  expect(files.below("out/.althing-job-a"), "job-tasks/rejected-output: nothing else is left").toEqual([]);
  expect(
    [...world.disks.values()].flatMap((disk) => [...disk]),
    "job-worker/map-output-cleanup: no run is left on a disk",
  ).toEqual([]);
  if (seen !== undefined)
    for (const key of ["lostRuns", "awayNodes", "fullDisks"] as const) seen[key] += world.seen[key];
  return points;
}

async function explained(seed: number, faults: readonly Fault[], seen?: JobNodes["seen"]): Promise<number> {
  try {
    return await runJob(seed, faults, seen);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new Error(`seed ${seed}, faults ${JSON.stringify(faults)}: ${why}`, { cause: error });
  }
}

it("job-worker/three-crashes: a task that finishes just before the third master dies counts", async () => {
  const deaths = [30, 54].map((at): Fault => ({ at, type: "death" }));
  const seen = { lostRuns: 0, awayNodes: 0, fullDisks: 0 };
  await explained(520_106, [{ at: 23, type: "pause", forMs: 1_447 }, ...deaths], seen);
});

it("a job ends with one complete output wherever a node dies or pauses", async () => {
  const points = await explained(1, []);
  expect(points).toBeGreaterThan(60);
  const stride = isLong ? 1 : 23;
  for (let at = 0; at < points; at += stride) await explained(1, [{ at, type: "death" }]);
  for (let at = 3; at < points; at += stride) await explained(1, [{ at, type: "pause", forMs: 1_500 }]);
});

testSeeds(
  "job/same-map-attempt job/attempt-limit job-worker/map-output-cleanup jobs survive several deaths, pauses and bad disks",
  { usual: 8, long: 2_000 },
  async (seed) => {
    const seen = { lostRuns: 0, awayNodes: 0, fullDisks: 0 };
    const prng = new Prng(seed);
    const faults = Array.from({ length: isFaultFree(seed) ? 0 : 1 + prng.below(5) }, (): Fault => {
      const at = prng.below(250);
      return prng.below(2) === 0 ? { at, type: "death" } : { at, type: "pause", forMs: prng.below(2_000) };
    });
    await explained(seed, faults, seed % 2 === 0 ? seen : undefined);
    return seen;
  },
  (runs) => {
    for (const kind of ["lostRuns", "awayNodes", "fullDisks"] as const)
      expect(
        sumOf(runs, (seen) => seen[kind]),
        kind,
      ).toBeGreaterThan(0);
  },
);

it("row-output/validate-first row-output/receipt rows of the output are those of one run, although masters die while they write them", async () => {
  for (const at of isLong ? Array.from({ length: 60 }, (_, i) => i + 30) : [60, 70, 76]) {
    const world = new JobNodes(2, [{ at, type: at % 2 === 0 ? "death" : "pause", forMs: 1_500 } as Fault]);
    for (const node of ["1", "2"]) world.start(node);
    await world.submit("a", 1, '["counts"]');
    expect((await world.ended("a")).state).toMatchObject({ status: "done", reason: null });
    const [first, second] = await world.cluster.until(
      world.cluster.db.getMany([
        ["counts", 0],
        ["counts", 1],
      ]),
    );
    expect(first).toMatch(/^map-00000\S+ map-00001\S+ map-00002\S+$/);
    expect(second, "job/same-map-attempt").toBe(first);
    await world.cluster.pass(3_000);
    expect(world.files.below("out")).toEqual([]);
  }
});

it("row-output/cleanup job-master/log-before-cleanup a job that fails among its rows leaves none, also if its master dies when it has removed the files", async () => {
  const world = new JobNodes(1);
  const first = world.start("1");
  const { files, cluster } = world;
  const { staging } = await world.submit("a", 1, '["counts"]', { pointer: '["current"]' });
  const many = Array.from({ length: 14 }, (_, i) => `${JSON.stringify({ key: 2 * i, value: "x".repeat(1e6) })}\n`).join(
    "",
  );
  let reads = 0;
  files.onRead = (path) => {
    if (path.endsWith("0")) files.write(path, many);
    else if (++reads === 2) throw new AlthingError("DATA_CORRUPT", "Cannot read it"); // the first one only checks
  };
  files.onRemoved = (path) => {
    if (path !== staging) return;
    files.onRemoved = () => undefined;
    first.kill();
    world.start("1");
  };
  const { state } = await world.ended("a");
  expect(state.status).toBe("failed");
  expect(state.reason).toBe("Cannot read it. None of its rows is there");
  expect(await cluster.until(cluster.db.getMany([["counts", 0], ["current"]]))).toEqual([undefined, undefined]);
});

it("row-output/receipt a job that is cancelled among its rows writes all of them", async () => {
  const world = new JobNodes(1);
  const first = world.start("1");
  await world.submit("a", 1, '["counts"]');
  let cancelled: Promise<unknown> | undefined;
  world.files.onRead = () => {
    if (cancelled !== undefined) return;
    first.kill();
    cancelled = world.jobStore.cancel("a").then(() => world.start("1"));
  };
  expect((await world.ended("a")).state.status).toBe("done");
  expect(await world.cluster.until(world.cluster.db.get(["counts", 1]))).toBeDefined();
});

it.each([false, true])(
  "job-master/one-snapshot all stages read one snapshot, which is held to the end; masters change: %s",
  async (changes) => {
    const world = new JobNodes(1);
    const worker = world.start("1");
    const read = new Set<string>();
    let stage = 0;
    world.onOrder = (order) => {
      if (order.type !== "map") return undefined;
      for (const { file } of order.splits) read.add(file.version);
      if (world.snapshots.ended.length > 0) world.violations.push(`${order.attempt} reads a snapshot that is not held`);
      stage = order.stage;
      return undefined;
    };
    await world.submit("a", 3, null, { readsRows: true });
    if (changes) {
      while (stage === 0) await world.cluster.pass(10);
      worker.kill();
      world.start("1");
    }
    expect((await world.ended("a")).state.status).toBe("done");
    const one = "snapshot 1";
    expect([...read, stage]).toEqual([one, 2]);
    expect(world.snapshots).toEqual({ taken: 1, held: changes ? [one, one] : [one], ended: [one] });
    expect(world.violations).toEqual([]);
  },
);

it.each([1, 100])(
  "job-worker/fair-share a second job gets slots while the first one runs, with priority %i",
  async (priority) => {
    const world = new JobNodes(1);
    world.start("1", 2);
    await world.submit("long", 6, null, { priority });
    await world.cluster.pass(300);
    await world.submit("short", 1);
    await world.ended("short");
    const long = await world.cluster.until(world.jobStore.view("long"));
    expect(long?.state.status).toBe("running");
    await world.ended("long");
  },
);

it("job-worker/fair-share of two jobs that need all slots, one with priority 3 gets three of four", async () => {
  const world = new JobNodes(1);
  world.onOrder = ({ type }) => (type === "map" ? "hangs" : undefined);
  await world.submit("low", 1);
  await world.submit("high", 1, null, { priority: 3 });
  world.start("1", 4);
  await world.cluster.pass(1_500);
  const executors = async (id: string): Promise<number | undefined> =>
    (await world.cluster.until(world.jobStore.view(id)))?.summary?.executors;
  expect([await executors("low"), await executors("high")]).toEqual([1, 3]);
});

it("the progress of a job has all bytes of the maps that are done", async () => {
  const world = new JobNodes(1);
  world.start("1");
  world.onOrder = ({ type }) => (type === "reduce" ? "hangs" : undefined);
  await world.submit("a", 1);
  await world.cluster.pass(1_800);
  const { summary } = (await world.cluster.until(world.jobStore.view("a"))) ?? {};
  expect(summary).toMatchObject({ map: { done: 3 }, bytes: summary?.inputBytes });
});

it("a reduce with most of the data is informed of", async () => {
  const world = new JobNodes(3);
  world.start("1", 3);
  world.onOrder = (order) => (order.type === "reduce" ? 1e8 / (1 + 99 * order.partition) : undefined);
  await world.submit("a", 1);
  await world.ended("a");
  await world.cluster.pass(100);
  const lines = await world.cluster.until(world.jobStore.lines("a"));
  expect(lines).toContainEqual(expect.stringMatching(/^reduce-00000 has 99 % of the data: few keys/));
});

it("job-worker/log-once lines that are long and strange fit into the log", async () => {
  const world = new JobNodes(1);
  world.linesOf = (attempt) => Array.from({ length: 110 }, (_, i) => `${i}-${attempt}`.padEnd(1_000, "\u0001"));
  world.start("1");
  await world.submit("a", 1);
  await world.ended("a");
  await world.cluster.pass(1_000);
  const lines = await world.cluster.until(world.jobStore.lines("a"));
  expect(lines.filter((line) => line.includes("\u0001")).sort()).toEqual([...world.printed].sort());
});

it("job-worker/log-once each line that a function prints is in the log once, although writes fail", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const world = new JobNodes(seed);
    world.start("1");
    await world.submit("a", 2);
    await world.ended("a");
    await world.cluster.pass(1_000);
    const lines = await world.cluster.until(world.jobStore.lines("a"));
    expect(lines.filter((line) => !line.includes(" ")).sort()).toEqual([...world.printed].sort());
  }
});

it("job-submit/abandoned-upload what a submitter has uploaded is removed if it dies before the job is there", async () => {
  const world = new JobNodes(1);
  const header = await world.submit("dead", 1, null, { dies: true });
  await world.cluster.pass(3_700_000);
  world.start("1");
  await world.submit("a", 1);
  expect((await world.ended("a")).state.status).toBe("done");
  expect(world.files.below("out/.althing-job-dead")).toEqual([]);
  await expect(world.cluster.until(world.jobStore.submit(header))).rejects.toMatchObject({ code: "CONFLICT" });
});

it("job-worker/program-failure a job whose program was changed fails, and others continue", async () => {
  const world = new JobNodes(1);
  world.start("1", 1);
  await world.submit("changed", 1);
  await world.submit("good", 1);
  expect((await world.ended("changed")).state).toMatchObject({
    status: "failed",
    reason: "Cannot run the job: its program was changed",
  });
  expect((await world.ended("good")).state.status).toBe("done");
});

it("job-worker/program-failure a job fails if a bucket policy denies it its own program", async () => {
  const world = new JobNodes(1);
  world.start("1", 1);
  await world.submit("denied", 1);
  expect((await world.ended("denied")).state).toMatchObject({
    status: "failed",
    reason: "Cannot list the program: a policy denies it",
  });
});

it("a task that says nothing more is stopped, although what it said last is still there", async () => {
  const world = new JobNodes(1);
  world.start("1");
  world.onOrder = ({ type }) => (type === "map" ? "hangs" : undefined);
  await world.submit("a", 1, null, { maxAttempts: 1 });
  const { state } = await world.ended("a");
  expect(state).toMatchObject({ status: "failed" });
  expect(state.reason).toContain("has not finished a record for 2 s");
});

it("job/retry-elsewhere a small job is done although two of three nodes have a full disk", async () => {
  for (const good of ["1", "2", "3"]) {
    const world = new JobNodes(Number(good));
    for (const node of ["1", "2", "3"]) {
      if (node !== good) world.fullNodes.add(node);
      world.start(node, 3);
    }
    await world.submit("a", 2, null, { maxAttempts: 4 });
    expect((await world.ended("a")).state, good).toMatchObject({ status: "done" });
  }
});

const sicknesses = [
  ["job-worker/start-failure", "start", "spawn EAGAIN"],
  ["job-worker/start-failure", "directory", "ENOSPC: no space left on device"],
  ["job/retry-elsewhere", "sample", "read EIO"],
] as const;

it.each(sicknesses)("%s a job is done although one node fails at %s", async (_, sickness) => {
  for (const sick of ["1", "2"]) {
    const world = new JobNodes(1);
    world.sickNodes.set(sick, sickness);
    world.start("1");
    await world.submit("a", 2, null, { maxAttempts: 4 });
    await world.cluster.pass(100); // node 1 is the master now
    world.start("2");
    expect((await world.ended("a")).state, sick).toMatchObject({ status: "done", reason: null });
  }
});

it.each(sicknesses)("%s a job fails with the cause if all nodes fail at %s", async (_, sickness, reason) => {
  for (const nodes of [["1"], ["1", "2", "3"]]) {
    const world = new JobNodes(1);
    for (const node of nodes) {
      world.sickNodes.set(node, sickness);
      world.start(node);
    }
    await world.submit("a", 1, null, { maxAttempts: 4 });
    expect((await world.ended("a", 4_000)).state).toMatchObject({ status: "failed", reason });
  }
});

it("job-worker/start-failure a start that fails slowly does not end a job that runs elsewhere", async () => {
  const world = new JobNodes(1);
  world.sickNodes.set("2", "directory");
  world.sickDelayMs = 3_000;
  world.onOrder = ({ type }) => (type === "map" ? "hangs" : undefined);
  world.start("1");
  await world.submit("a", 2);
  await world.cluster.pass(100);
  world.start("2");
  await world.cluster.pass(4_000);
  world.onOrder = () => undefined;
  expect((await world.ended("a")).state).toMatchObject({ status: "done", reason: null });
});

it("job-worker/start-failure a job fails if its only node can no longer start processes", async () => {
  const world = new JobNodes(1);
  world.start("1");
  world.onOrder = ({ type }) => {
    if (type !== "map") return undefined;
    world.sickNodes.set("1", "start");
    return "hangs"; // so that its process is replaced
  };
  await world.submit("a", 1);
  expect((await world.ended("a", 10_000)).state).toMatchObject({ status: "failed", reason: "spawn EAGAIN" });
});

it("a job fails with the reason if its master cannot write a command", async () => {
  const world = new JobNodes(1);
  world.assignError = new AlthingError("DATA_CORRUPT", "Cannot write the command");
  world.start("1");
  await world.submit("a", 1);
  expect((await world.ended("a", 1_500)).state).toMatchObject({ status: "failed", reason: "Cannot write the command" });
  world.assignError = undefined;
  await world.submit("b", 1);
  expect((await world.ended("b")).state.status).toBe("done");
  expect(world.files.below("out/.althing-job-a")).toEqual([]);
});

it("job-master/own-executors the next master sends no task to an executor that has one without rows", async () => {
  const world = new JobNodes(1);
  world.start("1", 1);
  world.onOrder = ({ type }) => {
    if (type !== "map") return undefined;
    world.onOrder = () => undefined;
    world.assignError = new AlthingError("DATA_CORRUPT", "Cannot write the command");
    return "hangs";
  };
  // The master ends, but its job and its worker do not.
  const abort = vi.spyOn(WorkStore.prototype, "abort").mockImplementationOnce(() => {
    world.assignError = undefined;
    return Promise.reject(new AlthingError("TIMEOUT", "Cannot end the job"));
  });
  await world.submit("a", 1, null, { sorted: -1 });
  const { state } = await world.ended("a");
  expect(abort).toHaveBeenCalledOnce();
  abort.mockRestore();
  expect([state.status, world.violations]).toEqual(["done", []]);
});

it("job-worker/log-once a worker forgets the line count of an ended job, and a late line replaces none", async () => {
  const world = new JobNodes(1);
  world.linesOf = () => Array.from({ length: 1_000 }, () => "early"); // the limit
  world.start("1");
  await world.submit("a", 1);
  await world.ended("a");
  await world.cluster.pass(2_000);
  const before = await world.cluster.until(world.jobStore.lines("a"));
  world.lastPrint("late");
  await world.cluster.pass(1_000);
  expect(await world.cluster.until(world.jobStore.lines("a"))).toEqual([...before, "late"]);
});

it("a task whose report fits into no row ends the job immediately", async () => {
  const world = new JobNodes(1);
  world.start("1");
  world.onOrder = ({ type }) => (type === "map" ? "floods" : undefined);
  await world.submit("a", 1);
  const { state } = await world.ended("a", 1_500);
  expect(state).toMatchObject({ status: "failed" });
  expect(state.reason).toContain("Cannot report");
});

it("job/publish-winners a node that cannot load the functions comes too late when the output is being published", async () => {
  const world = new JobNodes(1);
  world.start("1");
  await world.submit("a", 1);
  const { cluster, files, rig } = world;
  const workStore = new WorkStore(cluster.databaseOf(cluster.newGateway()));
  files.onRename = async () => {
    files.onRename = () => Promise.resolve();
    await workStore.join("late", { node: "2", slots: 1 });
    await workStore.offer("late", "a", "loader");
    const message = {
      type: "failed",
      attempt: undefined,
      reason: "cannot load",
      isFinal: true,
      lost: undefined,
    } as const;
    await workStore.report("late", "a", "loader", { number: 0, message, leaves: true });
    await sleep(rig.clock, 100);
  };
  expect((await world.ended("a")).state).toMatchObject({ status: "done", reason: null });
});

it("a later stage gets another executor if its only one dies while it samples the keys", async () => {
  const world = new JobNodes(1);
  world.start("1", 0);
  await world.submit("a", 2, null, { sorted: 1 });
  await world.cluster.pass(100); // node 1 is the master now
  const second = world.start("2", 1);
  world.onOrder = ({ type }) => {
    if (type === "sample") second.kill();
    return undefined;
  };
  await world.cluster.pass(3_000);
  world.onOrder = () => undefined;
  world.start("3", 1);
  expect((await world.ended("a")).state.status).toBe("done");
});

it("job-master/distinct-attempts a new master samples the keys again without waiting for the task timeout", async () => {
  const world = new JobNodes(1);
  let hasSampled = false;
  // The first master stops between sampling and storing its plan.
  const locate = (): Promise<readonly never[]> => {
    if (hasSampled) return Promise.resolve([]);
    hasSampled = true;
    return new Promise(() => undefined);
  };
  Object.assign(world.files, { locate });
  const first = world.start("1", 0);
  await world.submit("a", 1, null, { maxAttempts: 1 });
  await world.cluster.pass(100); // node 1 is the master now
  world.start("2", 1);
  await world.cluster.pass(1_500);
  expect(hasSampled).toBe(true);
  first.kill();
  expect((await world.ended("a")).state).toMatchObject({ status: "done", reason: null });
});

it("job-worker/staging-cleanup a new worker removes what a late task has written, if its own worker has died", async () => {
  const world = new JobNodes(1);
  const first = world.start("1");
  await world.submit("a", 1);
  await world.ended("a");
  first.kill();
  await world.cluster.pass(500);
  world.files.write("out/.althing-job-a/work-0/late/part", "");
  world.start("1");
  await world.cluster.pass(1_000);
  expect(world.files.below("out/.althing-job-a")).toEqual([]);
  expect(world.files.below("out/a")).not.toEqual([]);
});

it("job-worker/staging-cleanup a folder that cannot be removed does not keep a worker from other jobs", async () => {
  const world = new JobNodes(1);
  world.start("1");
  const { staging } = await world.submit("a", 1);
  world.files.undeletable = staging;
  expect((await world.ended("a")).state.status).toBe("done");
  await world.submit("b", 1);
  expect((await world.ended("b")).state.status).toBe("done");
});

it("job-worker/staging-cleanup a folder in a tablet without a quorum delays no job, and is removed later", async () => {
  const world = new JobNodes(1);
  const first = world.start("1");
  const { staging } = await world.submit("a", 1);
  await world.ended("a");
  first.kill();
  world.files.write(`${staging}/work-0/late/part`, "");
  const { clock } = world.rig;
  let attempts = 0;
  const timeOut = async (): Promise<void> => {
    attempts++;
    await sleep(clock, 10_000);
    throw new AlthingError("TXN_TIMEOUT", "Cannot continue the transaction: a step took too long");
  };
  world.files.onRemove = (path) => (path === staging ? timeOut() : undefined);
  world.start("1");
  await world.cluster.pass(1_000);
  await world.submit("b", 1);
  await world.cluster.pass(5_000);
  expect((await world.cluster.until(world.jobStore.view("b")))?.state.status).toBe("done");
  expect(attempts).toBe(1);
  world.files.onRemove = () => undefined;
  await world.cluster.pass(6_000);
  expect(world.files.below(staging)).toEqual([]);
});

it("job-worker/staging-cleanup a job that is not among the first open ones keeps its files", async () => {
  const world = new JobNodes(1);
  world.openMax = 1;
  world.start("1");
  await world.submit("b", 4);
  await world.cluster.pass(300);
  await world.submit("a", 1);
  expect((await world.ended("a")).state.status).toBe("done");
  expect((await world.ended("b")).state).toMatchObject({ status: "done", reason: null });
  expect(world.violations).toEqual([]);
});

it("a cancelled job leaves nothing, and is remembered for a while", async () => {
  const world = new JobNodes(1);
  world.start("1");
  await world.submit("a");
  await world.cluster.pass(250);
  await world.cluster.until(world.jobStore.cancel("a"));
  expect((await world.ended("a")).state.status).toBe("cancelled");
  await world.cluster.pass(1_000);
  expect(world.files.below("out")).toEqual([]);
  const { jobStore, cluster } = world;
  await expect(cluster.until(jobStore.cancel("a"))).rejects.toMatchObject({ code: "CONFLICT" });

  await world.submit("b", 1);
  expect((await cluster.until(jobStore.list(9))).map(({ header }) => header.id)).toEqual(["b", "a"]);
  await world.ended("b");
  expect(
    (await cluster.until(jobStore.list(1))).map(({ header }) => header.id),
    "the last one first",
  ).toEqual(["b"]);
  const nowMs = world.rig.clock.wallMs();
  expect(await cluster.until(jobStore.purge(nowMs - 3_600_000))).toBe(false);
  expect(await cluster.until(jobStore.purge(nowMs + 1))).toBe(true);
  expect((await cluster.until(jobStore.list(9))).map(({ header }) => header.id)).toEqual(["b"]);
});

it("workers do not end each other after an outage of the store", async () => {
  const world = new JobNodes(1);
  const { cluster } = world;
  const store = new WorkStore(cluster.db);
  const workers = async (): Promise<readonly string[]> =>
    (await cluster.until(store.poll())).workers.map(({ id }) => id);
  for (const node of ["1", "2"]) world.start(node);
  await cluster.pass(500);
  const before = await workers();
  const down = new AlthingError("UNREACHABLE", "Cannot reach the store");
  using beat = vi.spyOn(WorkStore.prototype, "heartbeat").mockRejectedValue(down);
  await cluster.pass(150); // the last heartbeats are observed
  using poll = vi.spyOn(WorkStore.prototype, "poll").mockRejectedValue(down);
  await cluster.pass(2_000);
  poll.mockRestore();
  await cluster.pass(150);
  beat.mockRestore();
  await cluster.pass(1_000);
  expect([before.length, await workers()]).toEqual([2, before]);
});
