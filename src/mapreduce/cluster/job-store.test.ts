import { expect, it } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { textValues } from "../../database/value-codec.ts";
import { type JobHeader, type JobState, key, pack } from "./job-rows.ts";
import { JobStore } from "./job-store.ts";

const header = { id: "j", staging: "staging", createdMs: 1 } as JobHeader; // no worker runs it
const ended: JobState = { status: "failed", owner: "", epoch: 0, reason: "a test", counters: {}, endedMs: 5 };

it.each([1, 2])("purge() keeps a new job that has got the id of the old one before transaction %i", async (count) => {
  const cluster = new MemoryCluster();
  const db = cluster.db.withValues(textValues, "reserved");
  const other = new JobStore(cluster.db);
  const submit = async (): Promise<void> => {
    await other.beginUpload(header);
    await other.submit(header);
    await db.put(key("plan", "j", 0), "a plan");
  };
  await cluster.until(submit());
  await cluster.until(Promise.all([db.put(key("state", "j"), pack(ended)), db.put(key("ended", 5, "j"), "")]));
  const paused = cluster.db.withValues(textValues, "reserved");
  const transaction = paused.transaction.bind(paused);
  const expected: unknown[] = [];
  let calls = 0;
  paused.transaction = async (work, options) => {
    if (++calls === count) {
      await other.purge(10);
      await submit();
      for await (const row of db.scan({ prefix: key() })) expected.push(row);
    }
    return await transaction(work, options);
  };
  await cluster.until(new JobStore({ withValues: () => paused as never }).purge(10));
  expect(expected).toContainEqual([key("plan", "j", 0), "a plan"]);
  expect(await cluster.collect(db.scan({ prefix: key() }))).toEqual(expected);
});

it("list() scans running jobs, then ended ones from the newest, until enough of them match", async () => {
  const cluster = new MemoryCluster();
  const stage = {
    ...{ name: "job", inputs: [], hasReduce: false, isSorted: false },
    ...{ suffix: "", outputs: {}, badRecordsMax: 0, sideFiles: {} },
  };
  const common = {
    ...{ name: "job", createdMs: 0, stages: [stage], inputs: [], rows: null, programHash: "", params: {} },
    ...{ output: { type: "cluster", path: "a/out" }, partitions: null, memoryMb: 64, maxAttempts: 1 },
    ...{ taskTimeoutMs: 1_000, priority: 1, compress: false },
  };
  await cluster.until(
    cluster.db.withValues(textValues, "reserved").transaction((tx) => {
      for (let i = 100; i < 400; i++) {
        const id = `j${i}`;
        const isOpen = i >= 350;
        tx.put(key("job", id), pack({ ...common, id, staging: `a/.althing-job-${id}` }));
        tx.put(key("state", id), pack(isOpen ? { ...ended, status: "running", endedMs: null } : ended));
        tx.put(isOpen ? key("open", id) : key("ended", i, id), "");
      }
    }),
  );
  const store = new JobStore(cluster.db);
  const listed = async (limit: number, matches?: (header: JobHeader) => boolean): Promise<readonly string[]> =>
    (await cluster.until(store.list(limit, matches))).map((view) => view.header.id);
  const isRare = ({ id }: JobHeader): boolean => id.endsWith("60") || id === "j100";
  expect(await listed(2)).toEqual(["j350", "j351"]);
  expect(await listed(3, isRare)).toEqual(["j360", "j260", "j160"]);
  expect(await listed(9, isRare)).toEqual(["j360", "j260", "j160", "j100"]);
});

it("purge() passes a job that is held", async () => {
  const cluster = new MemoryCluster();
  const db = cluster.db.withValues(textValues, "reserved");
  await cluster.until(Promise.all(["a", "b"].map((id) => db.put(key("ended", 5, id), ""))));
  while (await cluster.until(new JobStore(cluster.db).purge(10, (id) => Promise.resolve(id === "a"))));
  expect(await cluster.collect(db.scan({ prefix: key() }))).toEqual([[key("ended", 5, "a"), ""]]);
});
