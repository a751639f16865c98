import { expect, test } from "vitest";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { BucketTable, encodeBucket, firstSettings } from "./bucket-table.ts";

test("BucketTable evicts the oldest buckets, which other nodes may have deleted", async () => {
  const row = encodeBucket({ id: "id", createdMs: 0, owner: "", settings: firstSettings, quotaNumber: 0 });
  const buckets = new BucketTable({ get: () => Promise.resolve(row) } as never, new ManualClock());
  const first = buckets.get("0");
  expect(buckets.get("0")).toBe(first);
  for (let i = 0; i <= 10_000; i++) {
    await buckets.get(String(i));
    buckets.noteId(String(i), "id");
  }
  expect([buckets.guess("0"), buckets.guess("1")]).toEqual([undefined, "id"]);
  expect(buckets.get("0")).not.toBe(first);
});
