// @slow
import { describe, expect, test } from "vitest";
import { simKernels } from "../sim/sim-kernels.ts";
import { Fixture, type FixtureOptions } from "./testing/fixture.ts";

const open = (options?: FixtureOptions) => new Fixture(simKernels, options);

describe("automatic compaction", () => {
  test("is off by default", async () => {
    const f = open();
    for (let i = 0; i < 10; i++) await f.put("k");
    await f.clock.advance(86_400_000);
    expect(f.store.compactRevision).toBe(-1);
  });

  test("by age keeps the revisions that were the newest within the retention time", async () => {
    const f = open({ coordination: { autoCompaction: { type: "periodic", retentionMs: 60_000 } } });
    for (let i = 0; i < 5; i++) await f.put("k");
    await f.clock.advance(30_000);
    const middle = f.store.revision;
    for (let i = 0; i < 5; i++) await f.put("k");
    await f.clock.advance(36_000);
    expect(f.store.compactRevision).toBe(middle);
    await f.clock.advance(120_000);
    expect(f.store.compactRevision).toBe(f.store.revision);
  });

  test("by count keeps that many revisions; only the leader proposes", async () => {
    const f = open({ coordination: { autoCompaction: { type: "revision", retention: 10 } } });
    for (let i = 0; i < 30; i++) await f.put("k");
    f.group.stepDown();
    const proposed = f.group.proposalCount;
    await f.clock.advance(301_000);
    expect(f.group.proposalCount).toBe(proposed);
    f.group.lead();
    await f.clock.advance(301_000);
    expect(f.store.compactRevision).toBe(f.store.revision - 10);
  });
});
