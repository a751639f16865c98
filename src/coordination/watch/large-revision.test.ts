// @slow
// Watches of revisions with many changes (watch/large-revision), and of streams without space (watch/pause-without-memory).
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { CompactionRequest, DeleteRangeRequest, TxnRequest, type WatchCreateRequest } from "../messages.ts";
import { Fixture, type FixtureOptions, line, type RecordedWatch } from "../testing/fixture.ts";

const keys = { key: utf8("k"), rangeEnd: utf8("l") };

/** A fixture whose later turns come only when the test takes them. */
class Rig extends Fixture {
  readonly #turns: (() => void)[] = [];

  constructor(options: FixtureOptions = {}) {
    super(simKernels, options);
    this.clock.laterIteration = (callback) => void this.#turns.push(callback);
  }

  /** False: there was nothing to do. */
  async turn(): Promise<boolean> {
    await settle();
    const turns = this.#turns.splice(0);
    for (const callback of turns) callback();
    await settle();
    return turns.length > 0;
  }

  async finish(): Promise<void> {
    while (await this.turn());
  }

  async putAll(names: readonly string[], value: string): Promise<void> {
    for (let i = 0; i < names.length; i += 100) {
      const success = names.slice(i, i + 100).map((name) => ({
        request: { type: "requestPut" as const, value: { key: utf8(name), value: utf8(value) } },
      }));
      await this.coordination.kv.txn(TxnRequest.make({ success }));
    }
  }

  async deleteAll(): Promise<number> {
    await this.coordination.kv.deleteRange(DeleteRangeRequest.make(keys));
    return this.store.revision;
  }

  async checkpoint(): Promise<void> {
    const done = this.store.durable.checkpoint(utf8("m"));
    await this.finish();
    await done;
  }
}

const names = (count: number): string[] => Array.from({ length: count }, (_, i) => `k${1_000 + i}`);
const sizes = (w: RecordedWatch): number[] => w.responses.filter((r) => !r.created).map((r) => r.events.length);

test("a large deletion comes in one response, which is made over many turns while other watchers continue", async () => {
  const f = new Rig();
  await f.putAll(names(3_000), "v");
  await f.checkpoint();
  const alike = [1, 2].map(() => f.watch().create({ ...keys, prevKv: true }));
  const other = f.watch().create({ key: utf8("other") });
  let reads = f.engine.reads;
  const revision = await f.deleteAll();
  await f.put("other");
  await f.put("k", "later");
  await f.coordination.kv.compact(CompactionRequest.make({ revision: revision + 1 }));
  alike[0]?.progress();
  expect([sizes(other), ...alike.map(sizes)]).toEqual([[1], [], []]);
  do {
    expect(f.engine.reads - reads, "previous values that one turn reads").toBeLessThan(1_000);
    reads = f.engine.reads;
  } while (await f.turn());
  expect(alike.map(sizes)).toEqual([
    [3_000, 1, 0],
    [3_000, 1],
  ]);
  const [one, two] = alike.map((w) => w.responses[1]);
  expect(one?.header?.revision).toBe(revision);
  expect(one?.events, "watchers of the same keys share the list").toBe(two?.events);
  expect(one?.events.map(({ prevKv }) => prevKv && fromUtf8(prevKv.key))).toEqual(names(3_000));
  expect(f.coordination.watches.counts.unsynced).toBe(0);
  expect(f.store.mvcc.isCompactionHeld).toBe(false);
});

test("a few deleted keys with large values are a large revision for those who want the values", async () => {
  const f = new Rig();
  for (const name of names(12)) await f.put(name, "v".repeat(500_000));
  await f.checkpoint();
  const w = f.watch().create({ ...keys, prevKv: true });
  await f.deleteAll();
  await f.turn();
  expect(sizes(w)).toEqual([]);
  await f.finish();
  expect(sizes(w)).toEqual([12]);
});

test("a snapshot that replaces the state in the middle of a large revision costs no event", async () => {
  const [source, target] = [new Rig(), new Rig()];
  const w = target.watch();
  for (const f of [source, target]) await f.putAll(names(3_000), "v");
  w.create(keys);
  for (const f of [source, target]) await f.deleteAll();
  await target.turn();
  await source.put("k", "later");
  const snapshot = source.store.snapshot();
  const restored = target.store.restore(snapshot.chunks());
  expect(sizes(w)).toEqual([]);
  while ((await source.turn()) || !target.store.isComplete) await target.turn();
  await restored;
  snapshot.close();
  await target.finish();
  expect(sizes(w)).toEqual([3_000, 1]);
});

test("watch/pause-without-memory: a stream without space gets nothing, and everything when there is space again", async () => {
  const f = new Rig();
  await f.putAll(names(300), "v");
  const room = new Set<string>();
  const w = f.watch({ hasSpace: (response) => room.has(response) }).create(keys);
  await f.put("k");
  await f.deleteAll();
  const later = async (): Promise<number[]> => {
    await f.clock.advance(100);
    await f.finish();
    return sizes(w);
  };
  expect(await later()).toEqual([]);
  room.add("small");
  expect(await later()).toEqual([1]);
  room.add("large");
  expect(await later()).toEqual([1, 301]);
});

test("very many watchers of the same history get it in shorter responses", async () => {
  const f = new Rig();
  for (const name of names(50)) await f.put(name, "v".repeat(10_000));
  const watches = Array.from({ length: 100 }, () => f.watch().create({ ...keys, startRevision: 1 }));
  await f.finish();
  for (const w of watches) expect(sizes(w)).toEqual(Array.from({ length: 10 }, () => 5));
});

test("watchers get the same whether revisions count as large or not, with any starts, pauses and checkpoints", async () => {
  const all = names(24);
  const run = async (seed: number, smallChangesMax: number): Promise<unknown> => {
    const random = new Prng(seed);
    const clock = new ManualClock();
    clock.sliceUnits = 3_000;
    const f = new Rig({ clock, coordination: { smallChangesMax } });
    const streams = [f.watch(), f.watch(), f.watch()];
    let watchId = 0;
    for (let step = 0; step < 40; step++) {
      const what = random.below(10);
      const stream = random.pick(streams);
      const some = all.filter(() => random.chance(0.2));
      if (what < 3) await f.putAll(some, String(step));
      else if (what < 4) await f.deleteAll();
      else if (what < 6) {
        for (const name of random.chance(0.2) ? all : some) {
          const request: Partial<WatchCreateRequest> = {
            key: utf8(name),
            rangeEnd: utf8(random.pick(["", "k2", "l"])),
            startRevision: random.below(f.store.revision + 3),
            prevKv: random.chance(0.5),
            filters: random.chance(0.2) ? [random.below(2)] : [],
          };
          stream.create({ ...request, watchId: ++watchId });
        }
      } else if (what < 7) stream.stream.pause();
      else if (what < 9) stream.stream.resume();
      else await f.checkpoint();
      for (let turns = random.below(3); turns > 0; turns--) await f.turn();
    }
    for (const { stream } of streams) stream.resume();
    await f.finish();
    expect(f.coordination.watches.counts.unsynced).toBe(0);
    const responses = streams.flatMap((w) => w.responses).filter((r) => !r.created);
    return Array.from({ length: watchId }, (_, i) => {
      const own = responses.filter((r) => r.watchId === i + 1);
      for (const [k, { events }] of own.entries()) {
        const before = own[k - 1]?.header?.revision ?? 0;
        expect(events[0]?.kv?.modRevision, "watch/in-order-once: a revision is in one response").toBeGreaterThan(
          before,
        );
      }
      return own.flatMap((r) => line(r).split(" ").slice(1));
    });
  };
  await fc.assert(
    fc.property(fc.nat(), async (seed) => {
      expect(await run(seed, 1 + (seed % 3))).toEqual(await run(seed, 1_000));
    }),
    { numRuns: 15 },
  );
});
