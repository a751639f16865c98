// Watches: order, completeness, atomicity, slow clients, compaction and progress.

import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { userAccount } from "../../base/ledger.ts";
import { Prng } from "../../base/prng.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import {
  CompactionRequest,
  DeleteRangeRequest,
  TxnRequest,
  WatchCreateRequest,
  WatchFilter,
  type WatchResponse,
} from "../messages.ts";
import { Fixture } from "../testing/fixture.ts";
import { WatchHub } from "./watch-hub.ts";

const b = utf8;
const all = { key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]) };

async function del(f: Fixture, key: string): Promise<void> {
  await f.coordination.kv.deleteRange(DeleteRangeRequest.make({ key: b(key) }));
}
async function compact(f: Fixture, revision: number): Promise<void> {
  await f.coordination.kv.compact(CompactionRequest.make({ revision, physical: true }));
}

test("watch/history-batches: a long history comes in portions of a thousand revisions, as in etcd, and the last one has the revision of the store", async () => {
  const f = new Fixture(simKernels);
  for (let i = 0; i < 2_500; i++) await f.put("k", String(i));
  const portions: (readonly [events: number, last: number | undefined, revision: number | undefined])[] = [];
  const stream = f.coordination.watches.open({
    onResponse: ({ events, header }) => {
      if (events.length > 0) portions.push([events.length, events.at(-1)?.kv?.modRevision, header?.revision]);
    },
    onFailure: (error) => {
      throw error;
    },
  });
  stream.request({
    requestUnion: { type: "createRequest", value: WatchCreateRequest.make({ key: b("k"), startRevision: 2 }) },
  });
  for (let turn = 0; turn < 10; turn++) await settle();
  expect(portions).toEqual([
    [1_000, 1_001, 1_001],
    [1_000, 2_001, 2_001],
    [500, 2_501, 2_501],
  ]);
  stream.close();
});

describe("creating and cancelling", () => {
  test("the client or the hub chooses the id; invalid requests fail with etcd's messages", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch();
    w.create({ key: b("a") })
      .create({ key: b("b"), watchId: 7 })
      .create({ key: b("b"), watchId: 7 });
    w.create({ key: b("z"), rangeEnd: b("a") }).create({});
    w.cancel(7).cancel(70).progress();
    expect(await w.lines()).toEqual([
      "0@1 created",
      "7@1 created",
      "-1@1 created canceled mvcc: duplicate watch ID provided on the WatchStream",
      "-1@1 created canceled mvcc: watcher range is empty",
      "1@1 created",
      "7@1 canceled",
      "-1@1",
    ]);
  });

  test("a node rejects watchers over its limit", async () => {
    const f = new Fixture(simKernels, { coordination: { watchersMax: 2 } });
    const w = f.watch().create(all).create(all).create(all);
    expect(await w.lines()).toEqual([
      "0@1 created",
      "1@1 created",
      "-1@1 created canceled etcdserver: too many requests",
    ]);
    w.cancel(0).create(all);
    expect(await w.lines()).toEqual(["0@1 canceled", "2@1 created"]);
  });

  test("one user leaves watchers for others", async () => {
    const f = new Fixture(simKernels, { coordination: { watchersMax: 9 } });
    const greedy = f.watch({ account: userAccount("greedy") });
    for (let i = 0; i < 9; i++) greedy.create(all);
    expect((await greedy.lines()).slice(7)).toEqual([
      "7@1 created",
      "-1@1 created canceled etcdserver: too many requests",
    ]);
    expect(
      await f
        .watch({ account: userAccount("modest") })
        .create(all)
        .lines(),
    ).toEqual(["0@1 created"]);
    greedy.stream.close();
    expect(f.coordination.watches.watchers.used).toBe(1);
  });

  test("watch/bounded-fan-out: writes wake many watchers in batches, and each gets everything once", async () => {
    const f = new Fixture(simKernels, { coordination: { eventsMax: 400 } });
    const iterations: number[] = [];
    let isOpen = false;
    const onResponse = ({ events }: WatchResponse): void => {
      if (!isOpen) {
        iterations.push(0);
        f.clock.afterIteration(() => (isOpen = false));
      }
      isOpen = true;
      iterations.push((iterations.pop() ?? 0) + events.length);
    };
    const greedy = f.watch({ account: userAccount("greedy"), onResponse });
    for (let i = 0; i < 1_100; i++) greedy.create(all);
    let sentBefore: number | undefined;
    const note = ({ events }: WatchResponse): void => {
      if (events.length > 0) sentBefore ??= greedy.responses.length - 1_100;
    };
    f.watch({ account: userAccount("modest"), onResponse: note }).create(all);
    const puts = (keys: string) =>
      keys.split("").map((key) => ({ request: { type: "requestPut", value: { key: b(key) } } }) as const);
    for (const keys of ["abcdefghij", "a", "abc"])
      await f.coordination.kv.txn(TxnRequest.make({ success: puts(keys) }));
    while (f.coordination.watches.counts.unsynced > 0) await settle();
    const received = new Map<number, string>();
    for (const { watchId, events } of greedy.responses)
      received.set(watchId, (received.get(watchId) ?? "") + events.map(({ kv }) => kv?.modRevision).join(""));
    expect([received.size, ...new Set(received.values())]).toEqual([1_100, "22222222223444"]);
    expect(Math.max(...iterations)).toBeLessThanOrEqual(2 * 400); // for the synced and the unsynced watchers
    expect(sentBefore).toBe(0);
  });

  test("a node limits the bytes of the keys of its watchers", async () => {
    const f = new Fixture(simKernels, { coordination: { watchersMax: 4 } });
    const large = { key: b("a".repeat(600)), rangeEnd: b("b".repeat(600)) };
    const w = f.watch().create(large).create(large).create(all);
    expect(await w.lines()).toEqual([
      "0@1 created",
      "-1@1 created canceled etcdserver: too many requests",
      "1@1 created",
    ]);
    w.cancel(0).create(large);
    expect(await w.lines()).toEqual(["0@1 canceled", "2@1 created"]);
  });

  test("a closed stream gets nothing more, and its watchers are removed", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create(all);
    await settle();
    w.stream.close();
    await f.put("a");
    w.create(all);
    expect(await w.lines()).toEqual(["0@1 created"]);
    expect(f.coordination.watches.counts).toEqual({ streams: 0, watchers: 0, unsynced: 0 });
  });

  test("closing the services ends every stream with an error", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create(all);
    f.coordination.close();
    expect(w.failures).toMatchObject([{ code: "CLOSED" }]);
    expect(f.watch().failures).toMatchObject([{ code: "CLOSED" }]);
    expect(f.clock.timerCount).toBe(0);
  });
});

describe("synced watchers", () => {
  test("all changes of a revision come in one response, in order, with the previous values", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create({ ...all, prevKv: true });
    await f.put("a", "1");
    await f.put("a", "2");
    await f.coordination.kv.txn(
      TxnRequest.make({
        success: [
          { request: { type: "requestPut", value: { key: b("b"), value: b("3") } } },
          { request: { type: "requestDeleteRange", value: { key: b("a") } } },
          { request: { type: "requestPut", value: { key: b("c"), value: b("4") } } },
        ],
      }),
    );
    expect(await w.lines()).toEqual(["0@1 created", "0@2 2:a=1", "0@3 3:a=2(1)", "0@4 4:b=3 4:a-(2) 4:c=4"]);
  });

  test("filters remove puts or deletions, and no empty response is sent", async () => {
    const f = new Fixture(simKernels);
    const puts = f.watch().create({ ...all, filters: [WatchFilter.NODELETE] });
    const deletions = f.watch().create({ ...all, filters: [WatchFilter.NOPUT] });
    await f.put("a", "1");
    await del(f, "a");
    expect(await puts.lines()).toEqual(["0@1 created", "0@2 2:a=1"]);
    expect(await deletions.lines()).toEqual(["0@1 created", "0@3 3:a-"]);
  });

  test("a watcher that starts at a future revision gets nothing before it", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create({ ...all, startRevision: 4 });
    for (const value of ["1", "2", "3", "4"]) await f.put("a", value);
    expect(await w.lines()).toEqual(["0@1 created", "0@4 4:a=3", "0@5 5:a=4"]);
  });

  test("a client may cancel a watcher or close the stream during a delivery", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch({
      onResponse: (response: WatchResponse) => {
        if (response.events.length > 0) w.stream.close();
      },
    });
    w.create(all).create(all).create(all);
    await f.put("a");
    await f.put("a");
    expect((await w.lines()).length).toBe(4); // three created, one event
  });

  test("a response is cut into fragments only for watchers that accept them", async () => {
    const f = new Fixture(simKernels, { limits: { requestBytesMax: 900 } });
    const cut = f.watch().create({ ...all, fragment: true });
    const whole = f.watch().create(all);
    const success = Array.from({ length: 5 }, (_, i) => ({
      request: { type: "requestPut" as const, value: { key: b(`k${i}`), value: new Uint8Array(140) } },
    }));
    await f.coordination.kv.txn(TxnRequest.make({ success }));
    await settle();
    const parts = (responses: readonly WatchResponse[]) =>
      responses.slice(1).map((r) => [r.fragment, r.events.length, r.header?.revision]);
    expect(parts(cut.responses)).toEqual([
      [true, 4, 2],
      [false, 1, 2],
    ]);
    expect(parts(whole.responses)).toEqual([[false, 5, 2]]);
  });
});

describe("history", () => {
  test("a watcher that starts in the past reads the history from memory and disk, and becomes synced", async () => {
    const f = new Fixture(simKernels);
    for (let i = 2; i <= 4; i++) await f.put("a", `${i}`);
    await f.store.durable.checkpoint(b("m"));
    for (let i = 5; i <= 6; i++) await f.put("a", `${i}`);
    const w = f.watch().create({ key: b("a"), startRevision: 3, prevKv: true });
    await settle();
    await f.put("a", "7");
    expect(await w.lines()).toEqual(["0@6 created", "0@6 3:a=3(2) 4:a=4(3) 5:a=5(4) 6:a=6(5)", "0@7 7:a=7(6)"]);
    expect(f.coordination.watches.counts.unsynced).toBe(0);
  });

  test("a watcher of a compacted revision is cancelled with the compacted revision", async () => {
    const f = new Fixture(simKernels);
    for (let i = 2; i <= 9; i++) await f.put("a", `${i}`);
    await compact(f, 6);
    const w = f
      .watch()
      .create({ key: b("a"), startRevision: 5 })
      .create({ key: b("a"), startRevision: 6 });
    expect(await w.lines()).toEqual([
      "0@9 created",
      "1@9 created",
      "0@0 canceled compacted 6",
      "1@9 6:a=6 7:a=7 8:a=8 9:a=9",
    ]);
  });

  test("a long history comes in slices of whole revisions", async () => {
    const f = new Fixture(simKernels);
    for (let i = 0; i < 80; i++) {
      const success = Array.from({ length: 40 }, (_, k) => ({
        request: { type: "requestPut" as const, value: { key: b(`k${k}`), value: b(`${i}`) } },
      }));
      await f.coordination.kv.txn(TxnRequest.make({ success }));
    }
    const w = f.watch().create({ ...all, startRevision: 1 });
    await settle();
    const responses = w.responses.slice(1);
    expect(responses.length).toBeGreaterThan(2);
    const revisions = responses.flatMap((r) => r.events.map((e) => e.kv?.modRevision ?? 0));
    expect(revisions).toEqual(Array.from({ length: 3_200 }, (_, i) => 2 + Math.floor(i / 40)));
    for (const r of responses) expect(r.events.length % 40).toBe(0);
  });
});

describe("slow clients", () => {
  test("an almost synced watcher does not wait for watchers with a long history", async () => {
    const f = new Fixture(simKernels);
    for (let i = 0; i < 8_000; i++) void f.put("a", `${i}`);
    await settle();
    const last = f.store.revision;
    let slices = 0;
    const old = f.watch({ onResponse: ({ events }) => void (slices += Math.sign(events.length)) });
    let slicesBefore: number | undefined;
    const recent = f.watch({
      onResponse: ({ events }) => {
        if (events.length > 0) slicesBefore ??= slices;
      },
    });
    old.create({ ...all, startRevision: 2 });
    recent.create({ ...all, startRevision: last });
    await settle();
    expect(slices).toBeGreaterThan(7);
    expect(slicesBefore).toBeLessThan(3);
    const revisions = old.responses.flatMap((r) => r.events.map((e) => e.kv?.modRevision));
    expect(revisions).toEqual(Array.from({ length: last - 1 }, (_, i) => i + 2));
    expect(recent.responses.flatMap((r) => r.events.map((e) => e.kv?.modRevision))).toEqual([last]);
  });

  test("a paused stream gets nothing, buffers nothing and delays no other stream; later it gets everything", async () => {
    const f = new Fixture(simKernels);
    const slow = f.watch().create({ ...all, prevKv: true });
    const fast = f.watch().create(all);
    await f.put("a", "1");
    slow.stream.pause();
    for (let i = 2; i <= 5; i++) await f.put("a", `${i}`);
    expect(await slow.lines()).toEqual(["0@1 created", "0@2 2:a=1"]);
    expect((await fast.lines()).length).toBe(6);
    expect(f.coordination.watches.counts.unsynced).toBe(1);
    await f.store.durable.checkpoint(b("m"));
    slow.stream.resume();
    await settle();
    await f.put("a", "6");
    expect(await slow.lines()).toEqual(["0@6 3:a=2(1) 4:a=3(2) 5:a=4(3) 6:a=5(4)", "0@7 7:a=6(5)"]);
  });

  test("a paused watcher whose next revision is compacted is cancelled, and skips nothing silently", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create(all);
    await settle();
    w.stream.pause();
    for (let i = 2; i <= 8; i++) await f.put("a", `${i}`);
    await compact(f, 7);
    w.stream.resume();
    expect(await w.lines()).toEqual(["0@1 created", "0@0 canceled compacted 7"]);
  });

  test("a client that pauses after every response still gets everything once, in order", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch({ onResponse: () => w.stream.pause() });
    w.create({ key: b("a") }).create({ ...all });
    for (let i = 2; i <= 30; i++) {
      await f.put("a", `${i}`);
      if (i % 3 === 0) w.stream.resume();
      await settle();
    }
    for (let i = 0; i < 10; i++) {
      w.stream.resume();
      await settle();
    }
    for (const id of [0, 1]) {
      const seen = w.responses.filter((r) => r.watchId === id).flatMap((r) => r.events.map((e) => e.kv?.modRevision));
      expect(seen).toEqual(Array.from({ length: 29 }, (_, i) => i + 2));
    }
  });
});

describe("a stream with more events than fit into one turn (watch/bounded-iteration)", () => {
  /** Another hub on the store of the fixture, and the events that its only stream got in each turn. */
  function narrow(f: Fixture, queueBytesMax: number) {
    const hub = new WatchHub({
      store: f.store,
      clock: f.clock,
      observer: { observe: (event) => f.observed.push(event) },
      header: (revision) => ({ clusterId: 1n, memberId: 1n, revision, raftTerm: 1 }),
      progressIntervalMs: 600_000,
      fragmentBytes: 1_000_000,
      watchersMax: 1_000,
      queueBytesMax,
    });
    const turns: WatchResponse[][] = [];
    let open = false;
    const stream = hub.open({
      onResponse: (response) => {
        if (response.events.length === 0) return;
        if (!open) {
          open = true;
          turns.push([]);
          f.clock.afterIteration(() => {
            open = false;
          });
        }
        turns.at(-1)?.push(response);
      },
      onFailure: (error) => expect(error).toMatchObject({ code: "CLOSED" }),
    });
    const create = (request: Partial<WatchCreateRequest>): void =>
      stream.request({ requestUnion: { type: "createRequest", value: WatchCreateRequest.make(request) } });
    const revisionsOf = (id: number): readonly (number | undefined)[] =>
      turns.flat().flatMap((r) => (r.watchId === id ? r.events.map((e) => e.kv?.modRevision) : []));
    const bytesOf = (turn: readonly WatchResponse[]): number =>
      turn.flatMap((r) => r.events).reduce((sum, e) => sum + (e.kv?.value.length ?? 0), 0);
    return { hub, stream, turns, create, revisionsOf, bytesOf };
  }
  const five = (value: string) =>
    TxnRequest.make({
      success: ["a", "b", "c", "d", "e"].map((key) => ({
        request: { type: "requestPut", value: { key: b(key), value: b(value) } },
      })),
    });

  test("gets the rest from the store in later turns: everything once, in order, in whole revisions", async () => {
    const f = new Fixture(simKernels);
    const value = "x".repeat(100);
    for (let i = 0; i < 30; i++) await f.coordination.kv.txn(five(value));
    const { hub, turns, create, revisionsOf, bytesOf } = narrow(f, 2_000);
    for (let i = 0; i < 4; i++) create({ ...all, startRevision: 1, watchId: i + 1 });
    await settle();
    for (let i = 0; i < 4; i++) {
      expect(revisionsOf(i + 1)).toEqual(Array.from({ length: 150 }, (_, k) => 2 + Math.floor(k / 5)));
    }
    for (const turn of turns) expect(bytesOf(turn)).toBeLessThan(2_000);
    expect(turns.length).toBeGreaterThan(25);
    expect(hub.counts.unsynced).toBe(0);
    hub.close();
  });

  test("becomes unsynced and then synced again, without an effect on other streams", async () => {
    const f = new Fixture(simKernels);
    const { hub, turns, create, revisionsOf } = narrow(f, 300);
    const other = f.watch().create(all);
    for (let i = 0; i < 3; i++) create({ ...all, watchId: i + 1 });
    await other.lines();
    for (let i = 0; i < 5; i++) void f.coordination.kv.txn(five("y".repeat(100)));
    await settle();
    for (let i = 0; i < 3; i++) {
      expect(revisionsOf(i + 1)).toEqual(Array.from({ length: 25 }, (_, k) => 2 + Math.floor(k / 5)));
    }
    for (const turn of turns) expect(turn, "one revision for one watcher, as it does not fit").toHaveLength(1);
    expect(turns.length).toBeGreaterThan(10);
    expect((await other.lines()).length).toBeGreaterThan(0);
    expect([hub.counts.unsynced, hub.counts.watchers]).toEqual([0, 3]);
    hub.close();
  });

  test("gets no progress response for revisions that it has not received (watch/safe-progress)", async () => {
    const f = new Fixture(simKernels);
    for (let i = 0; i < 4; i++) await f.put("a", "z".repeat(100));
    const { hub, stream, turns, create } = narrow(f, 50);
    const received: string[] = [];
    stream.close();
    const second = hub.open({
      onResponse: (r) => received.push(r.watchId === -1 ? `at ${r.header?.revision}` : `${r.events.length} events`),
      onFailure: () => undefined,
    });
    second.request({
      requestUnion: { type: "createRequest", value: WatchCreateRequest.make({ ...all, startRevision: 1 }) },
    });
    second.request({ requestUnion: { type: "progressRequest", value: {} } });
    await settle();
    expect(received).toEqual(["0 events", "1 events", "1 events", "1 events", "1 events", "at 5"]);
    create(all);
    expect(turns).toEqual([]);
    hub.close();
  });
});

describe("progress", () => {
  test("watch/safe-progress: a request from a listener does not overtake the event of another watcher", async () => {
    const f = new Fixture(simKernels);
    const received: number[] = [];
    const stream = f.coordination.watches.open({
      onResponse: ({ watchId, created }) => {
        if (created) return;
        if (received.push(watchId) === 1) stream.request({ requestUnion: { type: "progressRequest", value: {} } });
      },
      onFailure: () => undefined,
    });
    const value = WatchCreateRequest.make(all);
    for (let i = 0; i < 2; i++) stream.request({ requestUnion: { type: "createRequest", value } });
    await f.put("a", "1");
    await settle();
    expect(received).toEqual([0, 1, -1]);
  });

  test("watch/bounded-progress: a stream with many watchers gets one response for a burst of requests", async () => {
    const w = new Fixture(simKernels).watch();
    for (let i = 0; i < 100; i++) w.create(all);
    await w.lines();
    for (let round = 0; round < 2; round++) {
      w.progress().progress().progress();
      expect(await w.lines()).toHaveLength(1);
    }
  });

  test("the response to a progress request waits until everything before it is delivered", async () => {
    const f = new Fixture(simKernels);
    for (let i = 2; i <= 4; i++) await f.put("a", `${i}`);
    const w = f
      .watch()
      .create({ key: b("a"), startRevision: 3 })
      .progress();
    expect(await w.lines()).toEqual(["0@4 created", "0@4 3:a=3 4:a=4", "-1@4"]);
    w.stream.pause();
    await f.put("a", "5");
    w.progress();
    expect(await w.lines()).toEqual([]);
    w.stream.resume();
    expect(await w.lines()).toEqual(["0@5 5:a=5", "-1@5"]);
  });

  test("only watchers without events get notifications, and only if they asked for them", async () => {
    const f = new Fixture(simKernels, { coordination: { watchProgressMs: 1_000 } });
    const w = f
      .watch()
      .create({ key: b("quiet"), progressNotify: true })
      .create({ key: b("quiet") });
    await w.lines();
    await f.put("x");
    await f.clock.advance(2_000);
    expect(await w.lines()).toEqual(["0@2"]);
    await f.put("quiet", "1");
    await f.clock.advance(1_000);
    expect(await w.lines()).toEqual(["0@3 3:quiet=1", "1@3 3:quiet=1"]);
    await f.clock.advance(1_000);
    expect(await w.lines()).toEqual(["0@3"]);
  });

  test("a watcher that starts at a future revision gets no notification before it", async () => {
    const f = new Fixture(simKernels, { coordination: { watchProgressMs: 1_000 } });
    const w = f.watch().create({ ...all, startRevision: 4, progressNotify: true });
    await w.lines();
    w.progress();
    await f.clock.advance(2_000);
    expect(await w.lines()).toEqual([]);
    w.create({ key: b("b") }).progress();
    expect(await w.lines()).toEqual(["1@1 created", "1@1"]);
    for (let i = 2; i <= 4; i++) await f.put("a", `${i}`);
    w.progress();
    expect(await w.lines()).toEqual(["0@4 4:a=4", "-1@4"]);
  });
});

describe("a node that was removed from the cluster", () => {
  test("ends its watches and rejects new ones until it is a member again", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch().create(all);
    await settle();
    f.group.removedAsOf = f.group.applied;
    f.group.stepDown();
    expect(w.failures).toMatchObject([{ code: "GROUP_NO_LEADER" }]);
    expect(f.watch().failures).toMatchObject([{ code: "GROUP_NO_LEADER" }]);
    f.group.removedAsOf = undefined;
    f.group.lead();
    const again = f.watch().create(all);
    await f.put("a");
    expect((await again.lines()).length).toBe(2);
  });
});

test("a new watcher does not get a change that was applied earlier in the same log entry", async () => {
  const f = new Fixture(simKernels);
  using entryApplied = vi.spyOn(f.store, "entryApplied").mockImplementationOnce(() => undefined);
  await f.put("a", "2");
  expect(entryApplied).toHaveBeenCalledOnce();
  const w = f.watch().create(all);
  expect(await w.lines()).toEqual(["0@2 created"]);
  await f.put("a", "3");
  expect(await w.lines()).toEqual(["0@3 3:a=3"]);
});

test("a progress request for a watcher that was created within a log entry is answered after that entry", async () => {
  const f = new Fixture(simKernels);
  using entryApplied = vi.spyOn(f.store, "entryApplied").mockImplementationOnce(() => undefined);
  await f.put("a", "2");
  const w = f.watch().create(all).progress();
  expect(await w.lines()).toEqual(["0@2 created"]);
  entryApplied.mockRestore();
  f.store.entryApplied(f.group.applied);
  expect(await w.lines()).toEqual(["-1@2"]);
});

describe("a replica that is replaced by a snapshot", () => {
  test("its watchers get what they missed from the snapshot, or are cancelled if that was compacted", async () => {
    const source = new Fixture(simKernels);
    const target = new Fixture(simKernels);
    for (const f of [source, target]) await f.put("a", "2");
    const w = target.watch().create(all);
    const future = target.watch().create({ ...all, startRevision: 6 });
    await settle();
    for (let i = 3; i <= 6; i++) await source.put("a", `${i}`);
    let snapshot = source.store.snapshot();
    await target.store.restore(snapshot.chunks());
    snapshot.close();
    expect(await w.lines()).toEqual(["0@2 created", "0@6 3:a=3 4:a=4 5:a=5 6:a=6"]);
    expect(await future.lines()).toEqual(["0@2 created", "0@6 6:a=6"]);
    for (let i = 7; i <= 9; i++) await source.put("a", `${i}`);
    await compact(source, 9);
    snapshot = source.store.snapshot();
    await target.store.restore(snapshot.chunks());
    snapshot.close();
    expect(await w.lines()).toEqual(["0@0 canceled compacted 9"]);
  });

  test("its watchers stay synced if the snapshot has no new revision", async () => {
    const [source, target] = [new Fixture(simKernels), new Fixture(simKernels)];
    const w = target.watch().create(all);
    for (const f of [source, target]) await f.put("a", "2");
    const snapshot = source.store.snapshot();
    await target.store.restore(snapshot.chunks());
    snapshot.close();
    expect(target.coordination.watches.counts).toMatchObject({ watchers: 1, unsynced: 0 });
    expect(await w.lines()).toEqual(["0@1 created", "0@2 2:a=2"]);
  });
});

describe("many watchers", () => {
  test("each watcher gets exactly its changes, with any mix of starts, filters, pauses and checkpoints", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 2 ** 31 }), async (seed) => {
        const random = new Prng(seed);
        const f = new Fixture(simKernels);
        const streams = Array.from({ length: 3 }, () => f.watch());
        const wanted: {
          stream: number;
          id: number;
          from: number;
          match: (name: string) => boolean;
          puts: boolean;
          deletes: boolean;
        }[] = [];
        const names = ["a", "b", "ba", "c"];
        const history: { revision: number; name: string; deleted: boolean }[] = [];
        let id = 1;
        for (let step = 0; step < 60; step++) {
          const what = random.below(10);
          const name = random.pick(names);
          if (what < 5) {
            const revision = await f.put(name, `${step}`);
            history.push({ revision, name, deleted: false });
          } else if (what < 6) {
            const before = f.store.revision;
            await del(f, name);
            if (f.store.revision > before) history.push({ revision: f.store.revision, name, deleted: true });
          } else if (what < 8) {
            const to = random.pick(["", "", "b", "bz", "\0"]);
            const key = to === "b" || to === "bz" ? "a" : name;
            const startRevision = random.below(f.store.revision + 3);
            const filters = random.chance(0.2) ? [random.below(2)] : [];
            const stream = random.below(streams.length);
            streams[stream]?.create({ key: b(key), rangeEnd: b(to), startRevision, filters, watchId: id });
            wanted.push({
              stream,
              id: id++,
              from: startRevision === 0 ? f.store.revision + 1 : startRevision,
              match: (n) => (to === "" ? n === key : n >= key && (to === "\0" || n < to)),
              puts: !filters.includes(0),
              deletes: !filters.includes(1),
            });
          } else if (what < 9) {
            const stream = streams[random.below(streams.length)]?.stream;
            if (random.chance(0.5)) stream?.pause();
            else stream?.resume();
          } else if (random.chance(0.5)) await f.store.durable.checkpoint(b("m"));
          if (random.chance(0.3)) await settle();
        }
        for (const { stream } of streams) stream.resume();
        await settle();
        for (const w of wanted) {
          const got = (streams[w.stream]?.responses ?? [])
            .filter((r) => r.watchId === w.id)
            .flatMap((r) => r.events.map((e) => `${e.kv?.modRevision}${e.type === 1 ? "-" : "+"}`));
          const want = history
            .filter((h) => h.revision >= w.from && w.match(h.name) && (h.deleted ? w.deletes : w.puts))
            .map((h) => `${h.revision}${h.deleted ? "-" : "+"}`);
          expect(got, `watcher ${w.id} of seed ${seed}`).toEqual(want);
        }
      }),
      { numRuns: 60 },
    );
  });

  test("each of ten thousand watchers gets only the changes of its own keys", async () => {
    const f = new Fixture(simKernels);
    const w = f.watch();
    for (let i = 0; i < 10_000; i++) {
      const key = `w${String(i).padStart(5, "0")}`;
      w.create(i % 2 === 0 ? { key: b(key) } : { key: b(key), rangeEnd: b(`${key}~`) });
    }
    await w.lines();
    await f.put("other", "1");
    await f.put("w00007", "x");
    await f.put("w00008", "y");
    expect(await w.lines()).toEqual(["7@3 3:w00007=x", "8@4 4:w00008=y"]);
  });
});
