/**
 * Deadlock detection between gateways whose messages arrive immediately. With real locks:
 * `test/sim/txn/statements.test.ts`.
 */
import { describe, expect, it } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import { timestamp } from "../base/timestamp.ts";
import { DeadlockDetector, type DeadlockEffect, type OwnLocks } from "./deadlock.ts";
import type { TransactionId } from "./tablet-protocol.ts";
import { processOf, transactionId } from "./transaction-id.ts";

const GATEWAYS = 3;
const confirming: OwnLocks = { requestedLock: () => "update", conflict: () => "held" };

/** Transactions that wait for each other's keys. Each edge is reported as a tablet's leader does it. */
class Waits {
  readonly #detectors = Array.from({ length: GATEWAYS }, () => new DeadlockDetector());
  readonly #edges = new Map<TransactionId, readonly TransactionId[]>();
  readonly aborted = new Set<TransactionId>();
  readonly withStaleLock = new Set<TransactionId>();
  messages = 0;
  #nowMs = 0;

  /** `start`: the age. Lower is older. */
  begin(start: number, locks = confirming): TransactionId {
    const transaction = transactionId({ start: timestamp(1_000 + start), process: start % GATEWAYS, counter: 1 });
    this.#at(transaction).step({ type: "begun", transaction, locks });
    return transaction;
  }

  wait(transaction: TransactionId, holders: readonly TransactionId[]): void {
    this.#edges.set(transaction, holders);
  }

  /** One round of reports, with all messages that follow. */
  report(): void {
    this.#nowMs += 100;
    const key = utf8("k");
    for (const [transaction, holders] of this.#edges) {
      if (this.aborted.has(transaction)) continue;
      const left = holders.filter((holder) => !this.aborted.has(holder));
      if (left.length === 0) continue;
      const message = { type: "blocked", transaction, key, holders: left } as const;
      this.#carryOut(this.#at(transaction).step({ type: "message", message, nowMs: this.#nowMs }));
    }
  }

  #carryOut(effects: readonly DeadlockEffect[]): void {
    for (const effect of effects) {
      if (effect.type === "abort") this.aborted.add(effect.transaction);
      if (effect.type === "stale-lock") this.withStaleLock.add(effect.transaction);
      if (effect.type !== "message") continue;
      this.messages++;
      const detector = this.#detectors[effect.process] as DeadlockDetector; // a gateway's number
      this.#carryOut(detector.step({ type: "message", message: effect.message, nowMs: this.#nowMs }));
    }
  }

  #at(transaction: TransactionId): DeadlockDetector {
    return this.#detectors[processOf(transaction)] as DeadlockDetector; // a gateway's number
  }

  /** A transaction that can never continue: neither can those that it waits for. */
  isStuck(): boolean {
    const free = new Set(this.aborted);
    for (let before = -1; before !== free.size;) {
      before = free.size;
      for (const [transaction, holders] of this.#edges) {
        if (holders.every((holder) => free.has(holder) || !this.#edges.has(holder))) free.add(transaction);
      }
    }
    return [...this.#edges.keys()].some((transaction) => !free.has(transaction));
  }
}

describe("DeadlockDetector", () => {
  it.each([0, 1, 2])("deadlock/confirmed-edge: a cycle through a stale lock of member %i aborts none", (stale) => {
    const waits = new Waits();
    const all = [0, 1, 2].map((i) =>
      waits.begin(i, { ...confirming, conflict: () => (i === stale ? "none" : "held") }),
    );
    for (const [i, transaction] of all.entries()) waits.wait(transaction, [all.at(i - 1) ?? transaction]);
    for (let round = 0; round < 3; round++) waits.report();
    expect([...waits.aborted]).toEqual([]);
    expect([...waits.withStaleLock]).toEqual([all[stale]]);
  });

  it("deadlock/confirmed-edge: a lock that is only requested closes a cycle after older edges have expired", () => {
    const waits = new Waits();
    const requesting: OwnLocks = { ...confirming, conflict: () => "requested" };
    const [a, b] = [waits.begin(1, requesting), waits.begin(2, requesting)];
    waits.wait(a, [b]);
    waits.wait(b, [a]);
    for (let round = 0; round < 5; round++) waits.report();
    expect([...waits.aborted]).toEqual([]);
    for (let round = 0; round < 2; round++) waits.report();
    expect([...waits.aborted]).toEqual([b]);
  });

  it("deadlock/confirmed-edge: a late report of a request that has ended is no edge", () => {
    const waits = new Waits();
    const [a, b] = [waits.begin(1), waits.begin(2, { ...confirming, requestedLock: () => undefined })];
    waits.wait(a, [b]);
    waits.wait(b, [a]);
    for (let round = 0; round < 3; round++) waits.report();
    expect([...waits.aborted]).toEqual([]);
  });

  it("deadlock/oldest-detects: a queue of hundreds for one key costs a few probes for each of them", () => {
    const waits = new Waits();
    const queue = Array.from({ length: 300 }, (_, i) => waits.begin(i));
    for (const [place, transaction] of queue.entries()) if (place > 0) waits.wait(transaction, queue.slice(0, place));
    waits.report();
    expect(waits.messages).toBeLessThan(3 * queue.length);
    expect(waits.aborted.size).toBe(0);
  });

  it("checks each holder in turn, however many transactions wait", () => {
    const detector = new DeadlockDetector();
    const [gone, alive, a, b] = [1, 2, 3, 4].map((start) =>
      transactionId({ start: timestamp(start), process: 0, counter: 1 }),
    ) as [TransactionId, TransactionId, TransactionId, TransactionId]; // as many as there are numbers
    for (const transaction of [alive, a, b]) detector.step({ type: "begun", transaction, locks: confirming });
    const asked = new Set<TransactionId>();
    for (let nowMs = 0; nowMs < 1_000; nowMs += 100) {
      for (const [transaction, holders] of [
        [a, [gone, alive]],
        [b, [alive]],
      ] as const) {
        const message = { type: "blocked", transaction, key: utf8(transaction), holders } as const;
        for (const effect of detector.step({ type: "message", message, nowMs }))
          if (effect.type === "message" && effect.message.type === "probe") asked.add(effect.message.holder);
      }
    }
    expect(asked).toEqual(new Set([gone, alive]));
  });

  it("deadlock/real-cycle, deadlock/youngest-victim: ends every cycle, and aborts no transaction outside of one", () => {
    let circles = 0;
    for (let seed = 1; seed <= 400; seed++) {
      const prng = new Prng(seed);
      const waits = new Waits();
      const all = Array.from({ length: 2 + prng.below(9) }, (_, i) => waits.begin(i));
      for (const transaction of all) {
        const others = all.filter((other) => other !== transaction && prng.chance(0.2));
        if (others.length > 0) waits.wait(transaction, others);
      }
      const wasStuck = waits.isStuck();
      if (wasStuck) circles++;
      for (let round = 0; round < 12; round++) waits.report();
      expect([seed, waits.isStuck()]).toEqual([seed, false]);
      expect([seed, waits.aborted.size > 0]).toEqual([seed, wasStuck]);
    }
    expect(circles).toBeGreaterThan(50);
  });

  it("deadlock/youngest-victim: aborts the youngest of a cycle, and no other", () => {
    const waits = new Waits();
    const [a, b, c] = [waits.begin(5), waits.begin(9), waits.begin(1)];
    waits.wait(a, [b]);
    waits.wait(b, [c]);
    waits.wait(c, [a]);
    for (let round = 0; round < 3; round++) waits.report();
    expect([...waits.aborted]).toEqual([b]);
  });
});

it("shows a wait as long as its request is pending, even if the tablet's next report is late", () => {
  const [transaction, holder] = [1, 2].map((counter) =>
    transactionId({ start: timestamp(1), process: 1, counter }),
  ) as [TransactionId, TransactionId];
  const detector = new DeadlockDetector();
  let isPending = true;
  detector.step({
    type: "begun",
    transaction,
    locks: { ...confirming, requestedLock: () => (isPending ? "update" : undefined) },
  });
  detector.step({
    type: "message",
    message: { type: "blocked", transaction, key: utf8("k"), holders: [holder] },
    nowMs: 0,
  });
  expect(detector.counts(2_000)).toMatchObject({ waiting: 1, longestMs: 2_050, waits: 1 });
  isPending = false;
  expect(detector.counts(2_000)).toMatchObject({ waiting: 0, longestMs: 0, waits: 1 });
});
