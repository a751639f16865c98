/** The counts of ordinary runs are tested in `monitoring.test.ts`. */
import { expect, test } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { rowValues } from "../../saga/journals/journal-rows.ts";
import { countRuns } from "./run-counts.ts";

const SPACE = "althing saga bad";

test.each([
  ["further parts", ["run", "z", "a"]],
  ["the longest id", ["run", "z"]],
  ["the longest name of a schedule", ["shared", "schedule/"]],
])("a key with %s in one namespace does not stop the count", async (what, parts) => {
  const cluster = new MemoryCluster();
  const room = cluster.gateway.limits.keyBytesMax - encodeTuple([SPACE, ...parts]).length;
  const last = `${parts.at(-1)}${"x".repeat(what.includes("longest") ? room : 0)}`;
  const count = async () => {
    await cluster.db.withValues(rowValues, "reserved").put([SPACE, ...parts.slice(0, -1), last], "{}");
    for (const namespace of ["bad", "good"]) {
      const journal = new DatabaseJournal(cluster.db, undefined, namespace);
      for (const id of ["a", "b"])
        await journal.create({ id, saga: "trip", version: 1, input: undefined, seed: id, createdMs: 0 });
    }
    const counting = countRuns(cluster.db, { wallMs: () => 0 }, 1);
    for (let steps = 0; steps < 100; steps++) {
      const step = await counting.next();
      if (step.done === true) return [...step.value.sagas.values()].map(({ parked }) => parked);
    }
    return "endless";
  };
  expect(await cluster.until(count())).toEqual([2, 2]);
});
