/** Large reads and changes in slices: whatever happens between the slices, the result is that of doing it in one step. */
import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { logIndex, sessionId, term } from "../../base/ids.ts";
import type { InferInput } from "../../base/protobuf.ts";
import { runToEnd, SliceMeter, type Steps } from "../../base/slices.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import {
  CompactionRequest,
  CompareResult,
  CompareTarget,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  RangeRequest,
  type RequestOpInput,
  SortOrder,
  SortTarget,
  TxnRequest,
} from "../messages.ts";
import { MapEngine } from "../testing/map-engine.ts";
import { CommandTag, command } from "./command.ts";
import { REPLACED, Store } from "./store.ts";
import type { StoreResult } from "./store-result.ts";

/** A store whose slices have one row each. */
class Rig {
  readonly store: Store;
  #index = 0;

  constructor(engine = new MapEngine(simKernels)) {
    const clock = new ManualClock();
    clock.sliceUnits = 1;
    this.store = new Store({ engine, kernels: simKernels, clock, compactionKeys: 2 });
  }

  apply(bytes: Uint8Array): StoreResult {
    return runToEnd(this.begin(bytes));
  }

  /** The same in slices; the caller must end it before the next command. */
  *begin(bytes: Uint8Array): Steps<StoreResult> {
    const index = logIndex(++this.#index);
    const point = { index, term: term(5), session: sessionId(1), sequence: index };
    const steps = this.store.applyInSlices(bytes, point, new SliceMeter(1));
    const result = steps === undefined ? this.store.apply(bytes, point) : yield* steps;
    this.store.entryApplied(index);
    return result;
  }
}

const key = fc.constantFrom("a", "b", "c", "d", "e", "f", "g", "é").map(utf8);
const rangeEnd = fc.constantFrom(new Uint8Array(0), new Uint8Array([0]), utf8("d"), utf8("g"));
const put = fc.record({ key, value: fc.constantFrom("1", "2", "süß").map(utf8), lease: fc.constantFrom(0n, 1n) });
const deletion = fc.record({ key, rangeEnd, prevKv: fc.boolean() });
const range = fc.record({
  key,
  rangeEnd,
  limit: fc.constantFrom(0, 0, 2),
  revision: fc.constantFrom(0, 0, 0, 3, 9),
  sortOrder: fc.constantFrom(SortOrder.NONE, SortOrder.ASCEND, SortOrder.DESCEND),
  sortTarget: fc.constantFrom(SortTarget.KEY, SortTarget.VALUE, SortTarget.MOD),
  minModRevision: fc.constantFrom(0, 0, 4),
});
const compare = fc.record({
  key,
  rangeEnd,
  target: fc.constantFrom(CompareTarget.VERSION, CompareTarget.MOD, CompareTarget.VALUE, CompareTarget.CREATE),
  result: fc.constantFrom(CompareResult.EQUAL, CompareResult.GREATER, CompareResult.NOT_EQUAL),
});
const readOp = range.map((value): RequestOpInput => ({ request: { type: "requestRange", value } }));
const anyOp = fc.oneof(
  readOp,
  deletion.map((value): RequestOpInput => ({ request: { type: "requestDeleteRange", value } })),
);
const txn = (op: fc.Arbitrary<RequestOpInput>): fc.Arbitrary<InferInput<typeof TxnRequest>> =>
  fc.record({
    compare: fc.array(compare, { maxLength: 2 }),
    success: fc.array(op, { maxLength: 3 }),
    failure: fc.array(op, { maxLength: 3 }),
  });

const change = fc.oneof(
  { weight: 6, arbitrary: put.map((q) => command(CommandTag.put, PutRequest, q)) },
  { weight: 2, arbitrary: deletion.map((q) => command(CommandTag.deleteRange, DeleteRangeRequest, q)) },
  { weight: 2, arbitrary: txn(anyOp).map((q) => command(CommandTag.txn, TxnRequest, q)) },
  { weight: 1, arbitrary: fc.constant(command(CommandTag.leaseGrant, LeaseGrantRequest, { id: 1n, ttl: 9 })) },
  { weight: 1, arbitrary: fc.constant(command(CommandTag.leaseRevoke, LeaseRevokeRequest, { id: 1n })) },
  {
    weight: 2,
    arbitrary: fc
      .integer({ min: 1, max: 30 })
      .map((revision) => command(CommandTag.compact, CompactionRequest, { revision })),
  },
);

const read = fc.oneof(
  range.map((q) => ({ type: "range", request: RangeRequest.make(q) }) as const),
  txn(readOp).map((q) => ({ type: "txn", request: TxnRequest.make(q) }) as const),
);

const all = RangeRequest.make({ key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) });

test("a read in slices gives the state as of its first slice, whatever is written, compacted or saved meanwhile (kv-mvcc/pinned-read)", async () => {
  let cut = 0;
  await fc.assert(
    fc.property(
      fc.array(change, { minLength: 5, maxLength: 25, size: "max" }),
      fc.array(fc.tuple(read, fc.array(change, { minLength: 1, maxLength: 6 })), { minLength: 1, maxLength: 6 }),
      async (before, reads) => {
        const rig = new Rig();
        for (const bytes of before) rig.apply(bytes);
        for (const [query, changes] of reads) {
          const expected = rig.store.query(query);
          const begin = (): Steps<unknown> =>
            query.type === "range" ? rig.store.rangeInSlices(query.request) : rig.store.readTxnInSlices(query.request);
          const steps = rig.store.inSlices(begin);
          let step = steps.next();
          for (const bytes of changes) {
            if (step.done === true) break;
            rig.apply(bytes);
            rig.store.compactStep();
            if (rig.store.durable.dirtyBytes() > 1_000) await rig.store.durable.checkpoint(utf8("meta"));
            step = steps.next();
            cut++;
          }
          while (step.done !== true) step = steps.next();
          expect(step.value).toEqual(expected);
        }
        while (rig.store.compactStep()); // nothing is held any more
        expect(rig.store.mvcc.compactionPending).toBe(false);
      },
    ),
    { numRuns: 200 },
  );
  expect(cut).toBeGreaterThan(200);
});

describe("a change in slices", () => {
  test("has the result of one that is made in one step, and until its end reads see the state before it (kv-mvcc/sliced-txn, kv-store/sliced-command)", async () => {
    let seen = 0;
    await fc.assert(
      fc.property(fc.array(change, { minLength: 10, maxLength: 40, size: "max" }), (changes) => {
        const sliced = new Rig();
        const whole = new Rig();
        for (const bytes of changes) {
          const before = [sliced.store.range(all), sliced.store.revision] as const;
          const steps = sliced.begin(bytes);
          for (let step = steps.next(); ; step = steps.next()) {
            if (step.done === true) {
              expect(step.value).toEqual(whole.apply(bytes));
              break;
            }
            seen++;
            expect([sliced.store.range(all), sliced.store.revision]).toEqual(before);
            expect(() => sliced.store.snapshot()).toThrow("a large change or read is under way");
          }
        }
        expect(sliced.store.hashAll()).toBe(whole.store.hashAll());
      }),
      { numRuns: 60 },
    );
    expect(seen).toBeGreaterThan(200);
  });

  test("takes few turns of the event loop for many keys, because linearizable reads and all writes wait for it", () => {
    const KEYS = 10_000;
    const rig = new Rig();
    const name = (i: number): Uint8Array => utf8(`many/${String(i).padStart(6, "0")}`);
    for (let i = 0; i < KEYS; i++) rig.apply(command(CommandTag.put, PutRequest, { key: name(i) }));
    const bytes = command(CommandTag.deleteRange, DeleteRangeRequest, { key: utf8("many/"), rangeEnd: utf8("many0") });
    const point = { index: logIndex(KEYS + 1), term: term(5), session: sessionId(1), sequence: KEYS + 1 };
    const meter = new SliceMeter();
    const steps = rig.store.applyInSlices(bytes, point, meter);
    let turns = 1;
    for (; steps?.next().done === false; turns++) meter.refill();
    expect(turns).toBeLessThanOrEqual(3); // 100,000 keys: 25
    const deletions = [...rig.store.mvcc.changes(KEYS + 2, KEYS + 2)];
    expect(deletions.map(({ kv }) => kv.key)).toEqual(Array.from({ length: KEYS }, (_, i) => name(i)));
    expect(
      deletions.every(({ kv, tombstone }, sub) => tombstone && deletions[sub]?.sub === sub && kv.version === 0),
    ).toBe(true);
  });

  test("is dropped when a snapshot replaces the state, and no checkpoint saves half of it (kv-store/sliced-command)", async () => {
    const rig = new Rig();
    for (const name of "abcdef") rig.apply(command(CommandTag.put, PutRequest, { key: utf8(name) }));
    const copy = rig.store.snapshot();
    const hash = rig.store.hashAll();
    const steps = rig.begin(
      command(CommandTag.deleteRange, DeleteRangeRequest, { key: utf8("a"), rangeEnd: utf8("z") }),
    );
    steps.next();
    steps.next();
    await expect(rig.store.durable.checkpoint(utf8("meta"))).rejects.toThrow("kv-store/sliced-command");
    const reading = rig.store.inSlices(() => rig.store.rangeInSlices(all));
    reading.next();
    await rig.store.restore(copy.chunks());
    copy.close();
    expect(reading.next()).toEqual({ done: true, value: REPLACED });
    expect(rig.store.hashAll()).toBe(hash);
    await rig.store.durable.checkpoint(utf8("meta"));
  });

  test("prevents no compaction after a snapshot has replaced the state (kv-mvcc/pinned-read)", async () => {
    const rig = new Rig();
    for (const name of "abcdef") rig.apply(command(CommandTag.put, PutRequest, { key: utf8(name) }));
    const copy = rig.store.snapshot();
    const request = { key: utf8("a"), rangeEnd: utf8("z"), prevKv: true };
    rig.begin(command(CommandTag.deleteRange, DeleteRangeRequest, request)).next();
    await rig.store.restore(copy.chunks());
    copy.close();
    rig.apply(command(CommandTag.put, PutRequest, { key: utf8("a") }));
    rig.apply(command(CommandTag.compact, CompactionRequest, { revision: rig.store.mvcc.revision }));
    expect(rig.store.mvcc.finishCompaction()).toBe(true);
  });
});

test("a checksum in slices is that of its first moment", () => {
  const rig = new Rig();
  for (const name of "abcdef") rig.apply(command(CommandTag.put, PutRequest, { key: utf8(name) }));
  const expected = rig.store.hash(0);
  const steps = rig.store.hashInSlices(0);
  steps.next();
  rig.apply(command(CommandTag.put, PutRequest, { key: utf8("g") }));
  rig.apply(command(CommandTag.compact, CompactionRequest, { revision: 5 }));
  rig.store.compactStep();
  expect(runToEnd(steps)).toEqual(expected);
});

test.each(["checksum", "snapshot", "etcd-snapshot"] as const)(
  "a %s pauses also between records that a compaction has dropped",
  async (work) => {
    const engine = new MapEngine(simKernels);
    const rig = new Rig(engine);
    for (let i = 0; i < 200; i++) rig.apply(command(CommandTag.put, PutRequest, { key: utf8("a") }));
    await rig.store.durable.checkpoint(utf8("meta"));
    rig.apply(command(CommandTag.compact, CompactionRequest, { revision: 201 }));
    while (rig.store.compactStep());

    const rowsOfSlices = [0];
    engine.isDamaged = () => {
      rowsOfSlices.push((rowsOfSlices.pop() ?? 0) + 1);
      return false;
    };
    if (work === "checksum") for (const _ of rig.store.hashInSlices(0)) rowsOfSlices.push(0);
    else {
      vi.spyOn(rig.store.lane, "pause").mockImplementation(async () => void rowsOfSlices.push(0));
      const snapshot = rig.store.snapshot(work);
      for await (const _ of snapshot.chunks());
      snapshot.close();
    }
    expect(rowsOfSlices.reduce((sum, rows) => sum + rows)).toBeGreaterThanOrEqual(200);
    expect(Math.max(...rowsOfSlices)).toBeLessThanOrEqual(2);
  },
);
