// The client side: batches, parts of a response, retries. The test plays the leader. The last tests run the whole
// oracle on one replica.
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId, nodeId, term } from "../../base/ids.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { decodeLeaderCall, encodeLeaderReply } from "../leader-call.ts";
import { FakeTimestamps } from "../testing/fake-timestamps.ts";
import { Fixture } from "../testing/fixture.ts";
import { TimestampRequests, type TimestampRequestsOptions } from "./timestamp-requests.ts";
import { TIMESTAMPS_PER_REQUEST_MAX } from "./timestamp-window.ts";
import type { Timestamps } from "./timestamps.ts";

class Rig {
  readonly clock = new ManualClock();
  leader: NodeId | undefined = nodeId(2);
  missing: readonly NodeId[] = [];
  isPaused = false;
  removal: { readonly removedAsOf?: LogIndex } = {};
  /** True while this node leads. */
  local = false;
  remoteRequests = 0;
  readonly sent: {
    readonly count: number;
    readonly to: NodeId | "here" | undefined;
    readonly answer: Deferred<Uint8Array>;
  }[] = [];
  readonly requests: TimestampRequests;
  #listener: () => void = () => undefined;

  constructor(options: Partial<TimestampRequestsOptions> = {}, nodes = 3) {
    // oxlint-disable-next-line typescript/no-this-alias -- getters of the handle read the rig
    const rig = this;
    this.requests = new TimestampRequests({
      clock: this.clock,
      callTimeoutMs: 5_000,
      attemptMs: 1_000,
      oracle: {
        get isLeading() {
          return rig.local;
        },
        get remoteRequests() {
          return rig.remoteRequests;
        },
        takeNow: (count) => (rig.local && count < 10 ? 1_000 + count : undefined),
        take: async (count) => {
          const answer = new Deferred<Uint8Array>();
          this.sent.push({ count, to: "here", answer });
          return (await answer.promise)[0] ?? 0;
        },
      },
      handle: {
        term: term(1),
        members: Array.from({ length: nodes }),
        get leader() {
          return rig.leader;
        },
        nodeId: nodeId(1),
        get isPaused() {
          return rig.isPaused;
        },
        status: () => ({ missing: this.missing, ...this.removal }),
        callLeader: async (bytes) => {
          if (this.leader === undefined)
            throw new AlthingError("GROUP_NO_LEADER", "Cannot call the leader: there is none");
          const call = decodeLeaderCall(bytes);
          const answer = new Deferred<Uint8Array>();
          this.sent.push({ count: call.type === "timestamps" ? call.count : 0, to: this.leader, answer });
          return await answer.promise;
        },
        onChange: (listener) => {
          this.#listener = listener;
          return () => (this.#listener = () => undefined);
        },
      },
      ...options,
    });
  }

  /** Sends the leader's response to the request with this number. */
  async answer(at: number, first: number): Promise<void> {
    this.sent[at]?.answer.resolve(await encodeLeaderReply(() => Promise.resolve(first)));
    await settle();
  }

  async fail(at: number, error: unknown): Promise<void> {
    this.sent[at]?.answer.reject(error);
    await settle();
  }

  async newLeader(leader: number | undefined): Promise<void> {
    this.leader = leader === undefined ? undefined : nodeId(leader);
    this.#listener();
    await settle();
  }

  get counts(): readonly number[] {
    return this.sent.map(({ count }) => count);
  }
}

/** The result of a call: a timestamp or an error code; undefined while it waits. */
function watch(promise: Promise<number>): { end: number | string | undefined } {
  const seen: { end: number | string | undefined } = { end: undefined };
  promise.then(
    (first) => (seen.end = first),
    (error: unknown) => (seen.end = error instanceof AlthingError ? error.code : String(error)),
  );
  return seen;
}

const noLeader = (): AlthingError => new AlthingError("GROUP_NO_LEADER", "Cannot answer: not the leader");

describe("TimestampRequests", () => {
  test("oracle/send-after-callers: the calls of one turn share one request, which is sent after the last of them", async () => {
    const rig = new Rig();
    const calls = [rig.requests.next(), rig.requests.take(5), rig.requests.next()].map(watch);
    expect(rig.sent).toHaveLength(0);
    await settle();
    expect(rig.counts).toEqual([7]);
    const later = watch(rig.requests.next());
    await rig.answer(0, 100);
    expect(calls.map((call) => call.end)).toEqual([100, 101, 106]);
    expect(later.end).toBeUndefined(); // that request was sent before this call
    await rig.answer(1, 200);
    expect(later.end).toBe(200);
  });

  test("uses this node's own oracle while it leads", async () => {
    const rig = new Rig();
    rig.local = true;
    const call = watch(rig.requests.next());
    await settle();
    expect(rig.sent[0]?.to).toBe("here");
    rig.sent[0]?.answer.resolve(new Uint8Array([9]));
    await settle();
    expect(call.end).toBe(9);
  });

  test.each([
    { nodes: 27, others: [7], proofs: 1 },
    { nodes: 27, others: [8, 7], proofs: 2 },
    { nodes: 27, others: [26, 26, 26], proofs: 3 },
    { nodes: 5, others: [16], proofs: 1 },
  ])("oracle/own-clients-yield: %j", async ({ nodes, others, proofs }) => {
    const rig = new Rig({}, nodes);
    rig.local = true;
    const call = watch(rig.requests.next());
    await settle();
    for (const [i, count] of others.entries()) {
      expect(call.end).toBeUndefined();
      rig.remoteRequests += count;
      rig.sent[i]?.answer.resolve(new Uint8Array([10 * (i + 1)]));
      await settle();
    }
    expect([rig.sent.length, call.end]).toEqual([proofs, 10 * proofs]);
  });

  test("at most four requests are in progress; later calls share the next one", async () => {
    const rig = new Rig();
    for (let i = 0; i < 10; i++) {
      watch(rig.requests.next());
      await settle();
    }
    expect(rig.counts).toEqual([1, 1, 1, 1]);
    await rig.answer(2, 50);
    expect(rig.counts).toEqual([1, 1, 1, 1, 6]);
  });

  test.each([
    [9, 4],
    [18, 2],
    [100, 1],
  ])("each of %i nodes has at most %i requests in progress", async (nodes, limit) => {
    const rig = new Rig({}, nodes);
    for (let i = 0; i < 10; i++) {
      watch(rig.requests.next());
      await settle();
    }
    await rig.answer(0, 50);
    expect(rig.counts.slice(limit)).toEqual([10 - limit]);
  });

  test("no request is larger than the limit", async () => {
    const rig = new Rig();
    const calls = [0, 1, 2].map(() => watch(rig.requests.take(TIMESTAMPS_PER_REQUEST_MAX - 1)));
    calls.push(watch(rig.requests.next()));
    await settle();
    expect(rig.counts).toEqual([
      TIMESTAMPS_PER_REQUEST_MAX - 1,
      TIMESTAMPS_PER_REQUEST_MAX - 1,
      TIMESTAMPS_PER_REQUEST_MAX,
    ]);
    expect(() => rig.requests.take(TIMESTAMPS_PER_REQUEST_MAX + 1)).toThrow(AssertionError);
    expect(() => rig.requests.take(0)).toThrow(AssertionError);
  });

  test("retries after a failure until the timeout of the call", async () => {
    const rig = new Rig();
    const call = watch(rig.requests.next());
    await settle();
    await rig.fail(0, noLeader());
    expect(call.end).toBeUndefined();
    await rig.clock.advance(50);
    expect(rig.sent).toHaveLength(2);
    await rig.fail(1, new AlthingError("OUTCOME_UNKNOWN", "Cannot tell: the connection broke"));
    await rig.clock.advance(50);
    await rig.answer(2, 7);
    expect(call.end).toBe(7);

    rig.leader = undefined;
    const late = watch(rig.requests.next());
    await rig.clock.advance(4_900);
    expect(late.end).toBeUndefined();
    await rig.clock.advance(150);
    expect(late.end).toBe("GROUP_NO_LEADER");
    expect(rig.clock.timerCount).toBeLessThanOrEqual(1);
  });

  test("a call during a wait for a leader waits too", async () => {
    const rig = new Rig();
    rig.leader = undefined;
    const first = watch(rig.requests.next());
    await settle();
    const second = watch(rig.requests.next());
    await rig.newLeader(3);
    expect(rig.counts).toEqual([2]);
    await rig.answer(0, 11);
    expect([first.end, second.end]).toEqual([11, 12]);
  });

  test("oracle/own-share: a request to a replaced leader is sent again, and its late response is ignored", async () => {
    const rig = new Rig();
    const calls = [watch(rig.requests.next()), watch(rig.requests.next())];
    await settle();
    await rig.newLeader(3);
    expect(rig.sent.map(({ to }) => to)).toEqual([2, 3]);
    await rig.answer(0, 500);
    expect(calls.map((call) => call.end)).toEqual([undefined, undefined]);
    await rig.answer(1, 900);
    expect(calls.map((call) => call.end)).toEqual([900, 901]);
    await rig.newLeader(3);
    expect(rig.sent).toHaveLength(2);
  });

  test("oracle/own-share: the timestamps of a caller that gave up are given to no one else", async () => {
    const rig = new Rig();
    const controller = new AbortController();
    const calls = [rig.requests.next(), rig.requests.next(controller.signal), rig.requests.next()].map(watch);
    await settle();
    controller.abort();
    await settle();
    expect(calls[1]?.end).toBe("ABORTED");
    await rig.answer(0, 100);
    expect([calls[0]?.end, calls[2]?.end]).toEqual([100, 102]);
    expect(watch(rig.requests.next(controller.signal)).end).toBeUndefined();
    await settle();
    expect(rig.sent).toHaveLength(1);
  });

  test("a caller that gives up before the request is sent is not part of it", async () => {
    const rig = new Rig();
    const controller = new AbortController();
    const call = watch(rig.requests.take(40, controller.signal));
    watch(rig.requests.next());
    controller.abort();
    await settle();
    expect(call.end).toBe("ABORTED");
    expect(rig.counts).toEqual([1]);
  });

  test("callers over the limit fail", async () => {
    const rig = new Rig({ waitingMax: 3 });
    const calls = Array.from({ length: 5 }, () => watch(rig.requests.next()));
    await settle();
    expect(calls.map((call) => call.end)).toEqual([
      undefined,
      undefined,
      undefined,
      "GROUP_OVERLOADED",
      "GROUP_OVERLOADED",
    ]);
  });

  test.each([
    [{}, "no majority: nodes 2 and 3 are unreachable"],
    [{ removedAsOf: logIndex(7) }, "this node was removed from the cluster"],
  ])("a node without a majority and with %j names the cause", async (removal, cause) => {
    const rig = new Rig();
    [rig.leader, rig.missing, rig.removal] = [undefined, [2, 3].map(nodeId), removal];
    const failure = rig.requests.next().catch((error: unknown) => error);
    await rig.clock.advance(1);
    const message = `Cannot get a timestamp: ${cause}; nothing was changed`;
    expect(await failure).toMatchObject({ code: "GROUP_NO_LEADER", message });
  });

  test("a node that has paused because its disk is full says so at once", async () => {
    const rig = new Rig();
    [rig.leader, rig.isPaused] = [undefined, true];
    const failure = rig.requests.next().catch((error: unknown) => error);
    await rig.clock.advance(1);
    expect(String(await failure)).toContain("Cannot get a timestamp: the disk of node 1 is full");
  });

  test("a full disk is reported to the caller", async () => {
    const rig = new Rig({ callTimeoutMs: 100 });
    const call = watch(rig.requests.next());
    await settle();
    await rig.clock.advance(100);
    await rig.fail(0, new AlthingError("DISK_FULL", "Cannot reserve: no room"));
    expect(call.end).toBe("DISK_FULL");
  });

  test("a malformed response is retried; a bug is not", async () => {
    const rig = new Rig();
    const call = watch(rig.requests.next());
    await settle();
    rig.sent[0]?.answer.resolve(new Uint8Array([77]));
    await rig.clock.advance(60);
    expect(rig.sent).toHaveLength(2);
    await rig.fail(1, new TypeError("a bug"));
    expect(call.end).toContain("a bug");
  });

  test("close() fails all waiting calls, and late responses are ignored", async () => {
    const rig = new Rig();
    const calls = [watch(rig.requests.next())];
    await settle();
    calls.push(watch(rig.requests.next()));
    rig.requests.close();
    rig.requests.close();
    await rig.answer(0, 1);
    expect(calls.map((call) => call.end)).toEqual(["CLOSED", "CLOSED"]);
    const after = watch(rig.requests.next());
    await settle();
    expect(after.end).toBe("CLOSED");
    expect(rig.clock.timerCount).toBe(0);
  });
});

describe("Coordination.timestamps", () => {
  test("rise through changes of the leader and clock jumps, and are invisible to etcd's clients", async () => {
    const f = new Fixture(simKernels);
    const { timestamps } = f.coordination;
    let last = 0;
    const revision = f.store.revision;
    for (const jumpMs of [0, 0, -1e12, 3_600_000, 1e12, -5_000, 0]) {
      f.clock.wallOffsetMs += jumpMs;
      const all = await Promise.all([timestamps.next(), timestamps.take(1_000), timestamps.next()]);
      expect(all).toEqual([all[0], all[0] + 1, all[0] + 1_001]);
      expect(all[0]).toBeGreaterThan(last);
      last = all[2];
      expect(last).toBeLessThanOrEqual(f.store.timestampBound);
      f.group.stepDown();
      f.group.lead();
    }
    expect(f.store.revision).toBe(revision);
    expect(f.store.keyCount).toBe(0);
  });

  test("a call waits for a leader, and fails after its timeout", async () => {
    const f = new Fixture(simKernels);
    f.group.stepDown();
    const waits = watch(f.coordination.timestamps.next());
    await f.clock.advance(3_000);
    f.group.lead();
    await f.clock.advance(100);
    expect(waits.end).toBeTypeOf("number");
    f.group.stepDown();
    const fails = watch(f.coordination.timestamps.next());
    await f.clock.advance(5_100);
    expect(fails.end).toBe("GROUP_NO_LEADER");
  });

  test("close() fails waiting calls", async () => {
    const f = new Fixture(simKernels);
    f.group.readsHeld = true;
    const waits = watch(f.coordination.timestamps.next());
    await settle();
    f.coordination.close();
    await settle();
    expect(waits.end).toBe("CLOSED");
  });
});

describe.each<{ name: string; make: () => { timestamps: Timestamps; hold: () => void } }>([
  {
    name: "Coordination.timestamps",
    make: () => {
      const f = new Fixture(simKernels);
      return { timestamps: f.coordination.timestamps, hold: () => void (f.group.readsHeld = true) };
    },
  },
  {
    name: "FakeTimestamps",
    make: () => {
      const timestamps = new FakeTimestamps(500);
      return { timestamps, hold: () => timestamps.hold() };
    },
  },
])("what the layers above rely on: $name", ({ make }) => {
  test("rises from call to call, and can take many in one step", async () => {
    const { timestamps } = make();
    let last = 0;
    for (const count of [1, 1, 7, TIMESTAMPS_PER_REQUEST_MAX, 1]) {
      const first = await timestamps.take(count);
      expect(first).toBeGreaterThan(last);
      last = first + count - 1;
    }
    expect(await timestamps.next()).toBeGreaterThan(last);
  });

  test("a waiting call can be cancelled", async () => {
    const { timestamps, hold } = make();
    hold();
    const controller = new AbortController();
    const call = watch(timestamps.next(controller.signal));
    await settle();
    expect(call.end).toBeUndefined();
    controller.abort();
    await settle();
    expect(call.end).toBe("ABORTED");
  });
});

test("FakeTimestamps can delay, skip and fail", async () => {
  const timestamps = new FakeTimestamps(10);
  timestamps.hold();
  const calls = [watch(timestamps.next()), watch(timestamps.next())];
  await settle();
  expect(calls.map((call) => call.end)).toEqual([undefined, undefined]);
  timestamps.release();
  await settle();
  expect(calls.map((call) => call.end)).toEqual([10, 11]);
  timestamps.advance(100);
  expect(await timestamps.next()).toBe(112);
  expect(timestamps.last).toBe(112);
  timestamps.failWith = noLeader();
  await expect(timestamps.next()).rejects.toMatchObject({ code: "GROUP_NO_LEADER" });
});
