/**
 * What a reader thread finds is what the store had when the read was planned, whatever happens before and while it
 * reads.
 */
// @slow
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { logIndex, sessionId, term } from "../../base/ids.ts";
import { runToEnd, type Steps, unlimited } from "../../base/slices.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { transientRows } from "../../sim/sim-reader.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { ReaderService } from "../../storage/engine/reader-service.ts";
import { CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, SortOrder, SortTarget } from "../messages.ts";
import { encodeRange } from "../range-response.ts";
import { CommandTag, command } from "../store/command.ts";
import { Store } from "../store/store.ts";
import { MapEngine } from "../testing/map-engine.ts";
import { planRange } from "./range-work.ts";
import type { Planning, ReaderPlan } from "./reader-plan.ts";
import { storeWorks } from "./reader-works.ts";

const headroom = 5;
const header = (revision: number) => ({ clusterId: 1n, memberId: 2n, revision, raftTerm: 3 });

class Rig {
  readonly engine = new MapEngine(simKernels);
  readonly store: Store;
  readonly service: ReaderService;
  #index = 0;

  constructor() {
    const clock = new ManualClock();
    clock.sliceUnits = 1;
    this.store = new Store({ engine: this.engine, kernels: simKernels, clock, compactionKeys: 2 });
    const open = () => transientRows(this.engine.snapshot());
    this.service = new ReaderService({ works: storeWorks, open, kernels: simKernels, sliceUnits: 1, partBytes: 150 });
  }

  async apply(change: Uint8Array | "checkpoint"): Promise<void> {
    if (change === "checkpoint") return await this.store.durable.checkpoint(utf8("meta"));
    const index = logIndex(++this.#index);
    this.store.apply(change, { index, term: term(5), session: sessionId(1), sequence: index });
    this.store.entryApplied(index);
    while (this.store.compactStep() && !this.store.mvcc.isCompactionHeld);
  }

  /** The response to `request`, made in one step. */
  range(request: RangeRequest): Uint8Array {
    const result = this.store.range(request);
    if (result.type === "error") throw new Error(result.error);
    return concatBytes(runToEnd(encodeRange(header(result.revision), result, headroom, unlimited)));
  }

  planRange(request: RangeRequest): Planning<readonly Uint8Array[]> {
    return planRange(this.store.mvcc, request, { header, headroom }, this.store.lane.meter);
  }
}

/** Two of them are more than one piece of a response. */
const LONG = "x".repeat(40_000);
const key = fc.constantFrom("a", "b", "c", "d", "e", "f", "g", "é").map(utf8);
const rangeEnd = fc.constantFrom(new Uint8Array(0), new Uint8Array([0]), utf8("d"), utf8("g"));
const change = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .record({ key, value: fc.constantFrom("1", "2", "süß", LONG).map(utf8) })
      .map((q) => command(CommandTag.put, PutRequest, q)),
  },
  {
    weight: 1,
    arbitrary: fc.record({ key, rangeEnd }).map((q) => command(CommandTag.deleteRange, DeleteRangeRequest, q)),
  },
  {
    weight: 3,
    arbitrary: fc
      .integer({ min: 1, max: 40 })
      .map((revision) => command(CommandTag.compact, CompactionRequest, { revision })),
  },
  { weight: 3, arbitrary: fc.constant("checkpoint" as const) },
);
type Change = typeof change extends fc.Arbitrary<infer T> ? T : never;
const changes = fc.array(change, { maxLength: 6 });
const range = fc.record({
  key: fc.constant(utf8("a")),
  rangeEnd: fc.constantFrom(new Uint8Array([0]), utf8("e")),
  limit: fc.constantFrom(0, 0, 2, 50),
  keysOnly: fc.boolean(),
  sortOrder: fc.constantFrom(SortOrder.NONE, SortOrder.NONE, SortOrder.ASCEND, SortOrder.DESCEND),
  sortTarget: fc.constantFrom(SortTarget.KEY, SortTarget.KEY, SortTarget.VALUE, SortTarget.MOD),
  minModRevision: fc.constantFrom(0, 0, 4),
});

/** Does the steps, then the work, with changes in between. */
async function inThread<T>(rig: Rig, planning: Planning<T>, during: readonly Change[][]): Promise<T> {
  const meanwhile = during.values();
  const others = async (): Promise<void> => {
    for (const one of meanwhile.next().value ?? []) await rig.apply(one);
  };
  let step = planning.next();
  for (; step.done !== true; step = planning.next()) await others();
  const plan = step.value as ReaderPlan<T>; // little is in memory
  await others();
  const output: Uint8Array[] = [];
  for (let answer = rig.service.handle({ type: "begin", run: 1, work: plan.work, input: plan.input }); ;) {
    if (answer.type === "failed") throw new Error(answer.message);
    if (output.length === 0) plan.release();
    output.push(answer.output);
    if (answer.isDone) break;
    await others();
    answer = rig.service.handle({ type: "next", run: 1 });
  }
  expect(rig.engine.openSnapshots).toBe(0);
  return plan.decode(output.filter((piece) => piece.length > 0));
}

test("a range has the same bytes as one that is read in one step when it was planned", async () => {
  await fc.assert(
    fc.property(
      fc.array(change, { minLength: 5, maxLength: 25, size: "max" }),
      range,
      fc.array(changes, { minLength: 3, maxLength: 30, size: "max" }),
      async (before, partial, during) => {
        const rig = new Rig();
        for (const one of before) await rig.apply(one);
        const request = RangeRequest.make(partial);
        const expected = rig.range(request);
        const answer = await inThread(rig, rig.planRange(request), during);
        expect(concatBytes(answer)).toEqual(expected);
        while (rig.store.compactStep()); // nothing is held any more
        expect(rig.store.mvcc.compactionPending).toBe(false);
      },
    ),
    { numRuns: 150 },
  );
});

test("a checksum is that of the moment in which it was planned", async () => {
  await fc.assert(
    fc.property(
      fc.array(change, { minLength: 5, maxLength: 25, size: "max" }),
      fc.boolean(),
      fc.array(changes, { minLength: 3, maxLength: 30, size: "max" }),
      async (before, everything, during) => {
        const rig = new Rig();
        for (const one of before) await rig.apply(one);
        const expected = rig.store.hash(0, everything);
        expect(await inThread(rig, rig.store.planHash(0, everything), during)).toEqual(expected);
      },
    ),
    { numRuns: 150 },
  );
});

test("what is only in memory is sent along, up to 4 MiB; with more the read stays where it is", async () => {
  const rig = new Rig();
  const put = (i: number) =>
    command(CommandTag.put, PutRequest, { key: utf8(`k${i}`), value: new Uint8Array(1_000_000) });
  for (let i = 0; i < 4; i++) await rig.apply(put(i));
  const all = RangeRequest.make({ key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) });
  const canBeHandedOver = (): boolean[] => {
    const plans: Steps<unknown>[] = [rig.planRange(all), rig.store.planHash(0)];
    return plans.map((planning) => runToEnd(planning) !== undefined);
  };
  expect(canBeHandedOver()).toEqual([true, true]);
  await rig.apply(put(4));
  expect(canBeHandedOver()).toEqual([false, false]);
  await rig.apply("checkpoint");
  expect(canBeHandedOver()).toEqual([true, true]);
});
