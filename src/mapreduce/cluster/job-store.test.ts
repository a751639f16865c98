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
