/**
 * Row locks: PostgreSQL's conflict table, queue order, upgrades, pins; and random histories against a simple model of
 * the queue.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { timestamp } from "../../base/timestamp.ts";
import { combineStrengths, strengthCovers, strengthsConflict } from "../lock-strength.ts";
import {
  type LockStrength,
  lockStrengths,
  type RowLockStrength,
  rowLockStrengths,
  type TransactionId,
} from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import { type LockRequest, LockTable } from "./lock-table.ts";

const transactionOf = (number: number): TransactionId =>
  transactionId({ start: timestamp(1_000 + number), process: 1, counter: 0 });
const [A, B, C, D] = [1, 2, 3, 4].map(transactionOf) as [TransactionId, TransactionId, TransactionId, TransactionId];

class Rig {
  readonly table: LockTable;
  /** Requests whose places later ones have taken. */
  readonly replaced: number[] = [];
  #ids = 0;
  constructor(entriesMax = 100) {
    this.table = new LockTable({ entriesMax });
  }
  call(
    transaction: TransactionId,
    strength: LockStrength,
    name = "k",
    more: Partial<LockRequest> = {},
  ): [string, number] {
    const id = ++this.#ids;
    const request = { id, transaction, name, strength, sinceMs: 0, untilMs: 100, ...more };
    const reply = this.table.acquire(request, this.replaced);
    this.table.check();
    return [reply, id];
  }
}

describe("strengthsConflict()", () => {
  test("is PostgreSQL's table 13.3", () => {
    const conflicts: Readonly<Record<RowLockStrength, readonly LockStrength[]>> = {
      "key-share": ["update"],
      share: ["no-key-update", "update"],
      "no-key-update": ["share", "no-key-update", "update"],
      update: ["key-share", "share", "no-key-update", "update"],
    };
    for (const a of rowLockStrengths) {
      expect(rowLockStrengths.filter((b) => strengthsConflict(a, b))).toEqual(conflicts[a]);
    }
  });

  test("is symmetric, and two strengths combine to one with exactly the conflicts of both", () => {
    for (const a of lockStrengths) {
      for (const b of lockStrengths) {
        expect(strengthsConflict(a, b)).toBe(strengthsConflict(b, a));
        const both = combineStrengths(a, b);
        expect(strengthCovers(a, b)).toBe(both === a);
        for (const c of lockStrengths)
          expect(strengthsConflict(both, c)).toBe(strengthsConflict(a, c) || strengthsConflict(b, c));
      }
    }
  });
});

describe("LockTable", () => {
  test("lock-table/reserve: smaller transactions get locks after larger ones have filled the table", () => {
    const table = new LockTable({ entriesMax: 4_000 });
    let [transactions, keys] = [0, 0];
    /** The number of locks that a new transaction gets. */
    const take = (count: number): number => {
      const transaction = transactionOf(++transactions);
      let taken = 0;
      while (taken < count && table.acquireIfFree(transaction, `k${keys++}`, "update")) taken++;
      return taken;
    };
    expect([take(5_000), take(5_000)]).toEqual([4_000, 10]);
    while (take(10) === 10);
    expect([table.entries, take(10)]).toEqual([8_001, 1]);
    while (take(1) === 1);
    expect(table.entries).toBe(12_000);
  });

  test("a lock that is taken immediately passes no holder, no pin, no waiting request and no limit (lock-table/no-conflict, lock-table/fifo)", () => {
    const rig = new Rig(3);
    const { table } = rig;
    expect(table.acquireIfFree(A, "k", "share")).toBe(true);
    expect(table.acquireIfFree(B, "k", "update")).toBe(false);
    rig.call(B, "update");
    expect(table.acquireIfFree(C, "k", "share")).toBe(false);
    table.pin(D, "written", "update");
    expect(table.acquireIfFree(C, "written", "key-share")).toBe(false);
    expect(table.acquireIfFree(C, "free", "update")).toBe(true);
    expect(table.acquireIfFree(C, "too many", "update")).toBe(false);
    expect([table.namesOf(C), table.size]).toEqual([["free"], 3]);
    table.check();
  });

  test("a reader does not overtake a waiting writer (lock-table/fifo)", () => {
    const rig = new Rig();
    expect(rig.call(A, "share")[0]).toBe("granted");
    const [waiting, writer] = rig.call(B, "update");
    expect(waiting).toBe("waiting");
    const [behind, reader] = rig.call(C, "share");
    expect(behind).toBe("waiting");
    expect(rig.table.blockers(reader)).toEqual([B]);
    expect(rig.table.releaseAll(A)).toEqual([writer]);
    expect(rig.table.releaseAll(B)).toEqual([reader]);
  });

  test("a request with a turn is passed until its first blockers have ended (lock-table/yields)", () => {
    const rig = new Rig();
    const { table } = rig;
    rig.call(A, "key-share");
    rig.call(B, "update", "k", { turnMs: 10 });
    const [, retry] = rig.call(B, "update", "k", { turnMs: 10 });
    expect([table.acquireIfFree(C, "k", "key-share"), rig.call(D, "key-share")[0]]).toEqual([true, "granted"]);
    expect([table.releaseAll(D), table.expired(30), table.expired(45), table.releaseAll(A)]).toEqual([[], [], [], []]);
    const [reply, later] = rig.call(D, "key-share");
    expect([reply, table.expired(50), table.expired(59)]).toEqual(["waiting", [], []]);
    expect(table.expired(60)).toMatchObject([{ id: retry }]);
    expect(table.cancel(retry)).toEqual([later]);
  });

  test("key-share and no-key-update are compatible, and several shares are granted at the same time", () => {
    const rig = new Rig();
    expect(rig.call(A, "key-share")[0]).toBe("granted");
    expect(rig.call(B, "no-key-update")[0]).toBe("granted");
    const [, c] = rig.call(C, "share");
    const [, d] = rig.call(D, "share");
    expect(rig.table.blockers(c)).toEqual([B]);
    expect(rig.table.releaseAll(B)).toEqual([c, d]);
  });

  test("a transaction may ask again for a lock that it has, and upgrades go before requests of transactions without locks", () => {
    const rig = new Rig();
    rig.call(A, "share");
    expect(rig.call(A, "key-share")[0]).toBe("granted");
    rig.call(B, "share");
    const [, stranger] = rig.call(C, "update");
    const [reply, upgrade] = rig.call(A, "update");
    expect(reply).toBe("waiting");
    expect(rig.table.blockers(upgrade)).toEqual([B]);
    expect(rig.table.releaseAll(B)).toEqual([upgrade]);
    expect(rig.table.blockers(stranger)).toEqual([A]);
    expect(rig.table.releaseAll(A)).toEqual([stranger]);
  });

  test("a transaction that retries keeps its place, and does not wait for later requests (lock-table/retry-keeps-place)", () => {
    const rig = new Rig();
    rig.call(A, "update");
    const [, lost] = rig.call(B, "update", "k", { sinceMs: 1, untilMs: 70 });
    const [, behind] = rig.call(C, "update");
    const replaced: number[] = [];
    const again = { id: 99, transaction: B, name: "k", strength: "update", sinceMs: 60, untilMs: 160 } as const;
    expect(rig.table.acquire(again, replaced)).toBe("waiting");
    rig.table.check();
    expect([replaced, rig.table.blockers(99), rig.table.blockers(behind)]).toEqual([[lost], [A], [A, B]]);
    expect(rig.table.expired(70)).toMatchObject([{ id: 99, sinceMs: 1 }]);
    expect(rig.table.releaseAll(A)).toEqual([99]);
  });

  test("two upgrades wait for each other: the edges show the cycle", () => {
    const rig = new Rig();
    rig.call(A, "share");
    rig.call(B, "share");
    rig.call(A, "update", "k", { sinceMs: 10 });
    rig.call(B, "update", "k", { sinceMs: 20 });
    expect(rig.table.edges(15)).toEqual([{ transaction: A, name: "k", sinceMs: 10, holders: [B], isQueued: false }]);
    expect(rig.table.edges(20).map(({ transaction, holders }) => [transaction, ...holders])).toEqual([
      [A, B],
      [B, A],
    ]);
  });

  test("a cancelled request lets the requests behind it pass (lock-table/grants-eagerly)", () => {
    const rig = new Rig();
    rig.call(A, "share");
    const [, writer] = rig.call(B, "update");
    const [, reader] = rig.call(C, "share");
    expect(rig.table.cancel(writer)).toEqual([reader]);
    expect(rig.table.cancel(writer)).toEqual([]);
    expect(rig.table.isWaiting(reader)).toBe(false);
  });

  test("expired() finds requests whose time is over", () => {
    const rig = new Rig();
    rig.call(A, "update");
    const [, early] = rig.call(B, "update", "k", { untilMs: 50 });
    rig.call(C, "update", "k", { untilMs: 51 });
    expect(rig.table.expired(50).map(({ id }) => id)).toEqual([early]);
  });

  test("a lock keeps its number while it is held, also through an upgrade, and has another one afterwards (lock-table/grant-number)", () => {
    const rig = new Rig();
    rig.call(A, "share");
    const first = rig.table.grantOf(A, "k");
    rig.call(A, "update");
    expect([first, rig.table.grantOf(A, "k")]).toEqual([1, 1]);
    rig.table.pin(A, "k", "update");
    rig.table.releaseAll(A);
    expect(rig.table.grantOf(A, "k")).toBeUndefined();
    rig.call(A, "share");
    expect(rig.table.grantOf(A, "k")).toBe(2);
  });

  test("a pin outlives the hints of its transaction, and a hint its pin (lock-table/pin-stays)", () => {
    const rig = new Rig();
    rig.call(A, "key-share");
    rig.table.pin(A, "k", "update");
    const [, waiter] = rig.call(B, "key-share");
    expect(rig.table.releaseAll(A)).toEqual([]);
    rig.table.check();
    expect(rig.table.holds(A, "k")).toEqual({ hint: -1, pin: 3 });
    expect(rig.table.unpin(A, "k")).toEqual([waiter]);
    rig.table.pin(B, "k", "no-key-update");
    expect(rig.table.unpin(B, "k")).toEqual([]);
    expect(rig.table.holds(B, "k")).toEqual({ hint: 0, pin: -1 });
    expect(() => rig.table.pin(C, "k", "update")).toThrow("lock-table/no-conflict");
  });

  test("release() also removes the transaction's waiting requests for the key", () => {
    const rig = new Rig();
    rig.call(A, "update");
    const [, b] = rig.call(B, "update");
    const [, c] = rig.call(C, "update");
    const dropped: number[] = [];
    expect(rig.table.release(B, "k", dropped)).toEqual([]);
    expect(dropped).toEqual([b]);
    expect(rig.table.release(A, "k")).toEqual([c]);
    expect(rig.table.release(A, "other")).toEqual([]);
  });

  test("is full at its limit, and pins are not counted", () => {
    const rig = new Rig(2);
    rig.call(A, "share", "a");
    rig.call(A, "share", "b");
    expect(rig.call(B, "share", "c")[0]).toBe("full");
    expect(rig.call(A, "update", "a")[0]).toBe("granted");
    rig.table.pin(C, "d", "update");
    expect(rig.table.entries).toBe(2);
    rig.table.release(A, "b");
    expect(rig.call(B, "share", "c")[0]).toBe("granted");
  });

  test("forget() drops keys with their holders and waiting requests", () => {
    const rig = new Rig();
    rig.call(A, "update", "a");
    rig.call(A, "update", "z");
    const [, waiter] = rig.call(B, "update", "z");
    rig.table.pin(C, "y", "update");
    expect(rig.table.forget((name) => name >= "m")).toEqual([waiter]);
    expect(rig.table.size).toBe(1);
    expect(rig.table.entries).toBe(1);
    rig.table.check();
    expect([...rig.table.transactions()]).toEqual([A]);
  });

  test("random histories: invariants hold, every request is served in the end, and nothing is left", async () => {
    const strength = fc.constantFrom(...lockStrengths);
    const turnMs = fc.constantFrom(undefined, undefined, undefined, 10);
    const step = fc.oneof(
      {
        weight: 6,
        arbitrary: fc.record({ type: fc.constant("ask" as const), who: fc.nat(4), key: fc.nat(1), strength, turnMs }),
      },
      { weight: 2, arbitrary: fc.record({ type: fc.constant("release" as const), who: fc.nat(4), key: fc.nat(1) }) },
      { weight: 1, arbitrary: fc.record({ type: fc.constant("end" as const), who: fc.nat(4) }) },
      { weight: 1, arbitrary: fc.record({ type: fc.constant("cancel" as const), nth: fc.nat(20) }) },
      {
        weight: 1,
        arbitrary: fc.record({ type: fc.constant("pin" as const), who: fc.nat(4), key: fc.nat(1), strength }),
      },
      { weight: 1, arbitrary: fc.record({ type: fc.constant("unpin" as const), who: fc.nat(4), key: fc.nat(1) }) },
    );
    let waited = 0;
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
        const rig = new Rig();
        const { table } = rig;
        const open = new Set<number>();
        const served = (ids: readonly number[]): void => {
          for (const id of ids) expect(open.delete(id)).toBe(true);
        };
        for (const each of steps) {
          const who = "who" in each ? transactionOf(each.who) : A;
          const name = "key" in each ? `k${each.key}` : "";
          if (each.type === "ask") {
            const [reply, id] = rig.call(who, each.strength, name, { turnMs: each.turnMs });
            for (const before of rig.replaced.splice(0)) expect(open.delete(before)).toBe(true);
            if (reply === "waiting") open.add(id);
          } else if (each.type === "release") {
            const dropped: number[] = [];
            const granted = table.release(who, name, dropped);
            for (const id of dropped) expect(open.delete(id)).toBe(true);
            served(granted);
          } else if (each.type === "end") served(table.releaseAll(who));
          else if (each.type === "cancel") {
            const id = [...open][each.nth];
            if (id === undefined) continue;
            open.delete(id);
            served(table.cancel(id));
          } else if (each.type === "pin") {
            if (table.conflict(who, name, each.strength) === undefined) table.pin(who, name, each.strength);
          } else served(table.unpin(who, name));
          table.check();
          for (const id of open) expect(table.isWaiting(id)).toBe(true);
          waited += open.size;
        }
        for (let who = 0; who <= 4; who++) for (const key of [0, 1]) served(table.unpin(transactionOf(who), `k${key}`));
        for (let round = 0; round < 100 && (open.size > 0 || table.size > 0); round++) {
          const ids = [...open];
          for (const who of table.transactions()) served(table.releaseAll(who));
          // Upgrades may wait for each other: one of them is cancelled.
          const [stuck] = ids.filter((id) => open.has(id));
          if (stuck === undefined) continue;
          open.delete(stuck);
          served(table.cancel(stuck));
        }
        expect(table.size).toBe(0);
        expect(table.entries).toBe(0);
      }),
      { seed: 7, numRuns: 150 },
    );
    expect(waited).toBeGreaterThan(500);
  });
});

test.each<readonly [LockStrength, LockStrength]>([
  ["no-key-update", "no-key-update"],
  ["update", "share"],
])("lock-table/short-scans: behind %s, each of many requests for %s costs a few steps", (first, strength) => {
  const [table, count] = [new LockTable({ entriesMax: 100_000 }), 2_000];
  let steps = 0;
  /** The table compares ids to find a transaction's requests, and reads one for each request that it checks. */
  const acquire = (id: number, strength: LockStrength): void => {
    const transaction = transactionOf(id);
    table.acquire({ id, transaction, name: "k", strength, sinceMs: 0, untilMs: 100 });
    const get = (): TransactionId => {
      steps++;
      return transaction;
    };
    for (const waiter of table.waitingOf(transaction)) Object.defineProperty(waiter, "transaction", { get });
    table.blockers(id, 8);
  };
  for (let id = 0; id <= count; id++) acquire(id, id === 0 ? first : strength);
  for (let id = 2; id <= count; id += 2) table.cancel(id);
  const granted = [...table.release(transactionOf(0), "k")];
  for (let id = 1; id <= count; id += 2) granted.push(...table.release(transactionOf(id), "k"));
  expect([granted.length, table.size]).toEqual([count / 2, 0]);
  expect(steps).toBeLessThan(30 * count);
});
