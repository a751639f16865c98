import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { SendEffect } from "../retried-request.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import { PlainRouting } from "../testing/plain-routing.ts";
import { transactionId } from "../transaction-id.ts";
import { Recovery, type RecoveryEffect } from "./recovery.ts";
import { IntentSweeper, RecoveryQueue } from "./recovery-queue.ts";

const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
const anchor = utf8("a");
const at = timestamp(9);
const options = { heartbeatTimeoutMs: 100, retryMs: 10, retryMsMax: 40 };
const staging = { type: "staging", attempt: 2, at, keys: [utf8("a"), utf8("m"), utf8("n")] } as const;

/** Runs a recovery step by step. */
class Rig {
  readonly recovery: Recovery;
  effects: readonly RecoveryEffect[];
  nowMs = 0;

  constructor(routing = new PlainRouting(["m"]), keys = [anchor]) {
    this.recovery = new Recovery({ transaction, anchor, keys }, routing, options);
    this.effects = this.recovery.step({ type: "start", nowMs: 0 });
  }

  get sends(): readonly SendEffect[] {
    return this.effects.filter((effect) => effect.type === "send");
  }

  /** Responds to the requests of the last step. */
  respond(...responses: readonly TabletResponse[]): this {
    const { sends } = this;
    this.effects = responses.flatMap((response, i) =>
      this.recovery.step({ type: "response", id: sends[i]?.id ?? 0, response, nowMs: this.nowMs }),
    );
    return this;
  }

  tick(ms: number): this {
    this.nowMs += ms;
    this.effects = this.recovery.step({ type: "tick", nowMs: this.nowMs });
    return this;
  }

  requests(): readonly unknown[] {
    return this.sends.map(({ request }) => request);
  }
}

describe("Recovery", () => {
  it("waits while the anchor hears from the gateway, and asks again", () => {
    const rig = new Rig().respond({ type: "state", state: { type: "none" }, heartbeatAgeMs: 99 });
    expect(rig.effects).toEqual([]);
    expect(rig.tick(9).effects).toEqual([]);
    expect(rig.tick(1).requests()).toEqual([{ type: "inquire", transaction, anchor }]);
  });

  it("writes ABORTED where there is no record, before it resolves an intent (recovery/decide-first)", () => {
    const rig = new Rig().respond({ type: "state", state: { type: "none" }, heartbeatAgeMs: 100 });
    expect(rig.requests()).toEqual([
      { type: "decide", transaction, anchor, decision: { type: "aborted" }, ifAttempt: 0 },
    ]);
    rig.respond({ type: "decided", decision: { type: "aborted" } });
    expect(rig.requests()).toEqual([{ type: "resolve", transaction, decision: { type: "aborted" }, keys: [anchor] }]);
    expect(rig.respond({ type: "done" }).effects).toEqual([{ type: "ended", how: "resolved" }]);
  });

  it("commits a staged attempt if every key is prepared, and names the attempt that it read (recovery/all-prepared, recovery/names-attempt)", () => {
    const rig = new Rig().respond({ type: "state", state: staging, heartbeatAgeMs: 100 });
    expect(rig.requests()).toEqual([
      { type: "forbid", transaction, attempt: 2, at, keys: [utf8("a")] },
      { type: "forbid", transaction, attempt: 2, at, keys: [utf8("m"), utf8("n")] },
    ]);
    rig.respond({ type: "prepared" }, { type: "prepared" });
    const decision = { type: "committed", attempt: 2, at } as const;
    expect(rig.requests()).toEqual([{ type: "decide", transaction, anchor, decision, ifAttempt: 2 }]);
    rig.respond({ type: "decided", decision });
    expect(rig.effects[0]).toEqual({ type: "decided", decision });
    expect(rig.requests().length).toBe(2);
  });

  it("aborts a staged attempt if one key was rejected (recovery/all-prepared)", () => {
    for (const refused of [0, 1]) {
      const rig = new Rig().respond({ type: "state", state: staging, heartbeatAgeMs: 100 });
      const responses: TabletResponse[] = [{ type: "prepared" }, { type: "prepared" }];
      responses[refused] = { type: "forbidden" };
      rig.respond(...responses);
      expect(rig.requests()).toEqual([
        { type: "decide", transaction, anchor, decision: { type: "aborted" }, ifAttempt: 2 },
      ]);
    }
  });

  it("starts over if the record has moved on (recovery/names-attempt)", () => {
    const rig = new Rig().respond({ type: "state", state: staging, heartbeatAgeMs: 100 });
    rig.respond({ type: "prepared" }, { type: "prepared" });
    rig.respond({ type: "state", state: { ...staging, attempt: 3 }, heartbeatAgeMs: 0 });
    expect(rig.requests()).toEqual([{ type: "inquire", transaction, anchor }]);
  });

  it("does not take a missing response for a rejection, and queries both halves after a split", () => {
    const routing = new PlainRouting(["m"]);
    const rig = new Rig(routing).respond({ type: "state", state: staging, heartbeatAgeMs: 100 });
    const [first, second] = rig.sends;
    routing.become(["m", "n"]);
    rig.effects = [
      ...rig.recovery.step({ type: "response", id: first?.id ?? 0, response: { type: "unknown" }, nowMs: 0 }),
      ...rig.recovery.step({
        type: "response",
        id: second?.id ?? 0,
        response: { type: "wrong-tablet", range: routing.at(utf8("m")).range, epoch: 2 },
        nowMs: 0,
      }),
    ];
    expect(rig.requests()).toEqual([
      { type: "forbid", transaction, attempt: 2, at, keys: [utf8("m")] },
      { type: "forbid", transaction, attempt: 2, at, keys: [utf8("n")] },
    ]);
    rig.respond({ type: "prepared" }, { type: "prepared" });
    expect(rig.effects).toEqual([]);
    expect(rig.tick(10).requests()).toEqual([{ type: "forbid", transaction, attempt: 2, at, keys: [utf8("a")] }]);
    expect(rig.respond({ type: "prepared" }).requests()).toMatchObject([{ type: "decide", ifAttempt: 2 }]);
  });

  it("ends when the record is garbage collected", () => {
    const rig = new Rig().respond({ type: "state", state: { type: "none" }, heartbeatAgeMs: 100 });
    rig.respond({ type: "no", rejection: { type: "forbidden" } });
    expect(rig.effects).toEqual([{ type: "ended", how: "forgotten" }]);
  });

  it("accepts an earlier decision", () => {
    const decision = { type: "committed", attempt: 1, at } as const;
    const rig = new Rig().respond({ type: "state", state: decision, heartbeatAgeMs: 0 });
    expect(rig.requests()).toEqual([{ type: "resolve", transaction, decision, keys: [anchor] }]);
  });
});

describe("Observer", () => {
  it("recovery/bounded-queue: a slow recovery keeps its turn while it advances", () => {
    const queue = new RecoveryQueue(new PlainRouting([]), { ...options, recoveriesMax: 1, suspectsMax: 2 });
    const all = [1, 2].map((counter) => transactionId({ start: timestamp(5), process: 2, counter }));
    const [inquiry] = all.flatMap((each) =>
      queue.step({ type: "suspect", suspicion: { transaction: each, anchor, keys: [anchor] }, nowMs: 0 }),
    );
    if (inquiry?.type !== "send") throw new Error("it inquires");
    const response = { type: "decided", decision: { type: "aborted" } } as const;
    queue.step({ type: "response", id: inquiry.id, response, nowMs: 15_000 });
    queue.step({ type: "tick", nowMs: 30_000 });
    expect(queue.running()).toEqual([{ transaction: all[0], phase: "resolving" }]);
  });

  it("recovery/bounded-queue: recoveries that get no response take turns with the others", () => {
    const queue = new RecoveryQueue(new PlainRouting([]), { ...options, recoveriesMax: 2, suspectsMax: 2 });
    const all = [1, 2, 3, 4].map((counter) => transactionId({ start: timestamp(5), process: 2, counter }));
    for (const each of all)
      queue.step({ type: "suspect", suspicion: { transaction: each, anchor, keys: [anchor] }, nowMs: 0 });
    const runningAt = (nowMs: number): readonly unknown[] => {
      for (const _ of all) queue.step({ type: "tick", nowMs });
      return queue.running().map((each) => each.transaction);
    };
    expect(runningAt(19_000)).toEqual(all.slice(0, 2));
    expect(runningAt(20_000)).toEqual(all.slice(2));
    expect(runningAt(40_000)).toEqual(all.slice(0, 2));
  });

  it("runs one recovery per transaction, and at most the allowed number (recovery/bounded-queue)", () => {
    const observer = new RecoveryQueue(new PlainRouting([]), { ...options, recoveriesMax: 2, suspectsMax: 3 });
    const others = [1, 2, 3, 4, 5].map((counter) => transactionId({ start: timestamp(5), process: 2, counter }));
    const begun = [...others, ...others].flatMap((each) =>
      observer.step({ type: "suspect", suspicion: { transaction: each, anchor, keys: [anchor] }, nowMs: 0 }),
    );
    expect(begun.length).toBe(2);
    expect(observer.running().map((each) => each.transaction)).toEqual(others.slice(0, 2));
    // When the first one ends, the third one begins.
    const [first] = begun;
    if (first?.type !== "send") throw new Error("it inquires");
    const decision = { type: "aborted" } as const;
    const next = observer.step({
      type: "response",
      id: first.id,
      response: { type: "state", state: decision, heartbeatAgeMs: 0 },
      nowMs: 1,
    });
    const [resolve] = next;
    if (resolve?.type !== "send") throw new Error("it resolves");
    const after = observer.step({ type: "response", id: resolve.id, response: { type: "done" }, nowMs: 2 });
    expect(after).toContainEqual({ type: "recovered", transaction: others[0], decision });
    expect(observer.running().map((each) => each.transaction)).toEqual(others.slice(1, 3));
  });
});

describe("Sweeper", () => {
  it("reports transactions that stay for the whole time, and forgets those that have gone", () => {
    const sweeper = new IntentSweeper(100);
    const intent = { transaction, anchor, key: utf8("k") };
    expect(sweeper.sweep([intent], 0)).toEqual([]);
    expect(sweeper.sweep([intent], 99)).toEqual([]);
    expect(sweeper.sweep([intent, { ...intent, key: utf8("l") }], 100)).toEqual([
      { transaction, anchor, keys: [utf8("k"), utf8("l")] },
    ]);
    expect(sweeper.sweep([], 110)).toEqual([]);
    expect(sweeper.sweep([intent], 120)).toEqual([]);
    expect(sweeper.sweep([intent], 220)).toHaveLength(1);
  });
});
