/**
 * Any client can write the rows of jobs. Each case damages one row of the job "a" while it runs, or adds a row that
 * belongs to no job. No worker may crash, "a" must end, and a later job must succeed.
 * `ALTHING_LONG=1` tries every generated case; by default a few of each kind of row.
 */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Prng } from "../../src/base/prng.ts";
import { garbageKeys, garbageValues } from "../../src/database/testing/garbage-rows.ts";
import { byteValues } from "../../src/database/value-codec.ts";
import type { Tuple } from "../../src/keyspace/tuple.ts";
import { ignoreInvalidRow } from "../../src/mapreduce/cluster/job-store.ts";
import { JobNodes } from "./lib/job-nodes.ts";

const CASES = process.env["ALTHING_LONG"] === "1" ? 10_000 : 3;
const SPACE = "althing job";
const STEP_MS = 3;

type Row = readonly [key: Tuple, value: Uint8Array];

/** Runs "a" until it has a row of this kind. Runs are deterministic, so each call stops at the same row. */
async function runUntil(
  kind: string,
): Promise<{ readonly world: JobNodes; readonly row: Row; readonly restart: () => void }> {
  const world = new JobNodes(1);
  const { cluster } = world;
  const rows = cluster.db.withValues(byteValues);
  await world.submit("dead", 1, null, { dies: true });
  await world.submit("a", 1);
  const worker = world.start("1");
  const isOfLongTask = kind === "progress" || kind === "report";
  if (isOfLongTask) world.start("3"); // the master consumes the reports of its own node immediately
  world.onOrder = ({ type }) => (isOfLongTask && type === "map" ? 1_000 : undefined);
  const restart = (): void => {
    worker.close();
    world.start("2");
  };
  for (let ms = 0; ms < 10_000; ms += STEP_MS) {
    const all = await cluster.collect(rows.scan<Tuple>({ prefix: [SPACE, kind === "heartbeat" ? "worker" : kind] }));
    const found = kind === "heartbeat" ? all.filter(([key]) => key.at(-1) === kind) : all;
    const row = kind === "log" ? found.find(([, value]) => fromUtf8(value).includes("winner")) : found[0];
    if (row !== undefined) return { world, row, restart };
    await cluster.pass(STEP_MS);
  }
  throw new Error(`the job never has a "${kind}" row`);
}

function garbageOf(kind: string, [key, value]: Row): readonly Row[] {
  const parsed: unknown = value.length === 0 ? "" : JSON.parse(fromUtf8(value));
  // A plan is JSON within JSON.
  const inner = kind === "plan" ? garbageValues(JSON.parse(String(parsed))) : [];
  const values = [...garbageValues(parsed), ...inner.map((bytes) => utf8(JSON.stringify(fromUtf8(bytes))))];
  return [...values.map((one): Row => [key, one]), ...garbageKeys(key, 2).map((one): Row => [one, value])];
}

test.each([
  ...["job", "state", "open", "summary", "plan", "log", "line", "executor", "assignment", "task", "progress", "report"],
  ...["ended", "upload", "worker", "heartbeat"],
])(
  "job-rows/invalid-row, job-worker/failure-isolation: garbage in a %s row fails at most its job",
  async (kind) => {
    const all = garbageOf(kind, (await runUntil(kind)).row);
    const prng = new Prng(all.length);
    const cases = CASES >= all.length ? all : Array.from({ length: CASES }, () => prng.pick(all));
    for (const [key, value] of cases) {
      const { world, restart } = await runUntil(kind);
      const { cluster, jobStore } = world;
      const label = `${key.map(String).join().slice(0, 60)} = ${fromUtf8(value).slice(0, 1_000)}`;
      await cluster.until(cluster.db.withValues(byteValues).put(key, value));
      await cluster.until(
        Promise.all([
          jobStore.list(100),
          jobStore.lines("a"),
          jobStore.newestLines("a", { rows: 99, chars: 9_999 }),
          jobStore.tasks("a"),
        ]),
      ); // as the console does
      await cluster.pass(100);
      restart(); // the next master reads the plan and the log, and the next worker cleans up
      await world.submit("b", 1);
      await expect(world.ended("b"), label).resolves.toMatchObject({ state: { status: "done" } });
      for (let ms = 0; await cluster.until(jobStore.hasOpenJobs()); ms += 100) {
        expect(ms, label).toBeLessThan(10_000);
        await cluster.pass(100);
      }
      const view = await cluster.until(jobStore.view("a").catch(ignoreInvalidRow));
      if (view === undefined) expect(world.warnings.join(), label).toContain("job a failed");
      if (["ended", "upload", "worker", "heartbeat", "line", "summary"].includes(kind)) {
        expect(view?.state.status, label).toBe("done");
      }
      expect(world.files.below("in"), label).toHaveLength(3);
    }
  },
  600_000,
);

test("job-rows/invalid-row: a forged end time does not delete a running job", async () => {
  const world = new JobNodes(1);
  const { cluster, jobStore } = world;
  await world.submit("a", 1);
  await cluster.until(cluster.db.put([SPACE, "ended", 1, "a"], ""));
  expect([await cluster.until(jobStore.purge(2)), await cluster.until(jobStore.purge(2))]).toEqual([true, false]);
  expect(await cluster.until(jobStore.view("a"))).toMatchObject({ state: { status: "running" } });
});

test.each<Readonly<Record<string, number | Readonly<Record<string, number | null>>>>>([
  { taskTimeoutMs: 0.5 },
  { taskTimeoutMs: 999 },
  { maxAttempts: 1e15 },
  { memoryMb: 0.5 },
  { priority: 1e15 },
  { params: { constructor: 1 } },
  { params: { prototype: null } },
])("job-rows/invalid-row: a stored job with %o, which run() would reject, fails", async (setting) => {
  const world = new JobNodes(1);
  const header = await world.submit("a", 1);
  await world.cluster.until(world.cluster.db.put([SPACE, "job", "a"], { ...header, ...setting }));
  world.start("1");
  await world.cluster.pass(1_000);
  expect(world.warnings).toEqual([expect.stringContaining(`${Object.keys(setting).join()} is not valid`)]);
  expect(await world.cluster.until(world.jobStore.hasOpenJobs())).toBe(false);
});

test("job-rows/safe-paths: a job or an upload cannot name another directory as its own", async () => {
  const world = new JobNodes(1);
  const { cluster, jobStore } = world;
  const header = await world.submit("a", 1);
  await cluster.until(cluster.db.put([SPACE, "job", "a"], { ...header, staging: "in" }));
  await cluster.until(jobStore.beginUpload({ id: "b", staging: "in", createdMs: -1e9 }));
  world.start("1");
  await cluster.pass(1_000);
  expect(world.warnings).toEqual([
    expect.stringMatching(/^job a failed: .*staging directory/),
    expect.stringContaining('"upload","b"'),
  ]);
  expect([world.files.below("in").length, await cluster.until(jobStore.hasOpenJobs())]).toEqual([3, false]);
});
