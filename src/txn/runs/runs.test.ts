/** Provisional runs in one tablet: its leader, and two replicas that must agree. */
import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import type { RowRuleOptions } from "../ingest-writer.ts";
import { strengthOf } from "../tablet/stored-value.ts";
import type { FlushRequest, TabletRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import { tabletRequest, tabletResponse } from "../tablet-wire.ts";
import { batchOf } from "../testing/programs.ts";
import { NO_WORK, TabletRig, writeOf } from "../testing/tablet-rig.ts";
import { startOf } from "../transaction-id.ts";
import { RUN_ATTEMPT } from "./run-records.ts";

const FORBIDDEN = { type: "no", rejection: { type: "forbidden" } };
const FLUSHED = { type: "flushed", changed: [], busy: undefined };
const ABORTED = { type: "aborted" } as const;
const range = EVERY_KEY;

/** Every request and response also passes through the wire format. */
class Rig extends TabletRig {
  override send(request: TabletRequest): number {
    return super.send(tabletRequest.decode(tabletRequest.encode(request)));
  }

  override call(request: TabletRequest): TabletResponse {
    return tabletResponse.decode(tabletResponse.encode(super.call(request)));
  }

  put(...writes: Parameters<typeof writeOf>[]): void {
    const work = { ...NO_WORK, writes: writes.map((write) => writeOf(...write)) };
    expect(this.call({ type: "one-phase-commit", transaction: this.begin(), at: this.now(), work }).type).toBe("yes");
  }

  seal(transaction: TransactionId): TabletResponse {
    return this.call({ type: "seal-run", transaction, range, attempt: 9 });
  }

  resolve(transaction: TransactionId, at: Timestamp | undefined): void {
    const decision = at === undefined ? ABORTED : ({ type: "committed", attempt: RUN_ATTEMPT, at } as const);
    expect(this.call({ type: "resolve-run", transaction, range, decision }).type).toBe("done");
  }

  commitRun(transaction: TransactionId): void {
    this.seal(transaction);
    this.resolve(transaction, this.now());
  }

  /** The rows as `key=value`, with the writes of `transaction` below `sequence`. */
  rows(transaction?: TransactionId, sequence?: number): unknown {
    const own = sequence === undefined ? {} : { sequence };
    const page = this.call({ type: "scan", at: this.now(), range, limit: 99, reverse: false, transaction, ...own });
    return page.type === "rows" ? page.rows.map(([key, { value }]) => `${fromUtf8(key)}=${fromUtf8(value)}`) : page;
  }
}

function flushOf(
  transaction: TransactionId,
  rows: Readonly<Record<string, number | undefined>>,
  { strength = "update", isAbsent = false, isUnchanged = false, ...rest }: Partial<FlushRequest & RowRuleOptions> = {},
): FlushRequest {
  const batch = batchOf(Object.entries(rows), { strength, isAbsent, isUnchanged });
  const defaults = { attempt: 1, anchor: utf8("a"), firstSequence: 0, since: TIMESTAMP_ZERO, reportsChanged: false };
  return { type: "flush", transaction, ...batch, ...defaults, ...rest };
}

describe("a flush", () => {
  it("flush/stops-at-busy: stops at a lock in memory, at an intent, and at another run", () => {
    const rig = new Rig();
    const [own, locker, preparer, other] = [rig.begin(), rig.begin(), rig.begin(), rig.begin()];
    rig.locked(locker, "b", "key-share");
    rig.prepare(preparer, { writes: [writeOf("d", "0")] });
    rig.call(flushOf(other, { f: 0 }));
    const busy = (key: string): unknown => ({ ...FLUSHED, busy: utf8(key) });
    expect(rig.call(flushOf(own, { a: 1, b: 1, c: 1 }))).toEqual(busy("b"));
    expect(rig.call(flushOf(own, { b: 1, c: 1 }))).toEqual(busy("b"));
    expect(rig.call(flushOf(own, { b: 1, c: 1, d: 1 }, { strength: "no-key-update" }))).toEqual(busy("d"));
    expect(rig.call(flushOf(own, { e: 1, f: 1, g: 1 }))).toEqual(busy("f"));
    rig.commitRun(own);
    const keys = [...rig.tablet.scan(range, { at: TIMESTAMP_MAX })].map(([key]) => fromUtf8(key));
    expect(keys).toEqual(["a", "b", "c", "e"]);
  });

  it("flush/absent: sees versions and earlier own writes, and has the same result when it is delivered twice", () => {
    const rig = new Rig();
    rig.put(["b", "0"]);
    const own = rig.begin();
    const insert = (key: string, firstSequence: number): unknown =>
      rig.call(flushOf(own, { [key]: 1 }, { isAbsent: true, firstSequence }));
    expect([insert("a", 0), insert("a", 0)]).toEqual([FLUSHED, FLUSHED]);
    expect([insert("a", 1), insert("b", 1)]).toEqual(["a", "b"].map((key) => ({ type: "exists", key: utf8(key) })));
    rig.call(flushOf(own, { b: undefined }, { firstSequence: 2 }));
    expect(insert("b", 3)).toEqual(FLUSHED);
    expect([0, 1, 3, 4].map((end) => rig.rows(own, end))).toEqual([["b=0"], ["a=1", "b=0"], ["a=1"], ["a=1", "b=1"]]);
  });

  it("flush/unchanged: fails, or locks and reports the rows that have changed and writes the others", () => {
    const rig = new Rig();
    rig.put(["a", "0"], ["b", "0"], ["c", "0"]);
    const [own, since] = [rig.begin(), rig.now()];
    rig.put(["a", "5"], ["c", undefined]);
    const update = flushOf(own, { a: 1, b: 1, c: 1 }, { isUnchanged: true, since });
    expect(rig.call(update)).toEqual({ type: "no", rejection: { type: "changed", key: utf8("a") } });
    expect(rig.tablet.runs).toEqual([]);
    const reported = { ...FLUSHED, changed: [utf8("a"), utf8("c")] };
    for (let i = 0; i < 2; i++) expect(rig.call({ ...update, reportsChanged: true })).toEqual(reported);
    expect(rig.response(rig.lock(rig.begin(), "c", "key-share", 0))).toMatchObject({ holders: [own] });
    rig.commitRun(own);
    expect(rig.rows()).toEqual(["a=5", "b=1"]);
  });

  it("flush/unchanged: finds each changed row among more rows than one search examines", () => {
    const rig = new Rig();
    const keys = Array.from({ length: 900 }, (_, i) => `k${1_000 + i}`);
    for (const key of keys) rig.put([key, "0"]);
    const [own, since] = [rig.begin(), rig.now()];
    const changed = ["k1007", "k1008", "k1264", "k1265", "k1700", "k1899"];
    for (const key of [...changed, "k1500 is not written"]) rig.put([key, "5"]);
    const update = flushOf(own, Object.fromEntries(keys.map((key) => [key, 1])), { isUnchanged: true, since });
    expect(rig.call({ ...update, reportsChanged: true })).toEqual({ ...FLUSHED, changed: changed.map(utf8) });
  });

  it("flush/strongest-write: a key that was deleted and written again has the strength `update`", () => {
    const rig = new Rig();
    const own = rig.begin();
    rig.call(flushOf(own, { a: undefined }));
    rig.call(flushOf(own, { a: 1, b: 2 }, { strength: "no-key-update", firstSequence: 1 }));
    rig.commitRun(own);
    const strengths = ["a", "b"].map((key) => strengthOf(rig.tablet.latest(utf8(key))?.value));
    expect([rig.rows(), strengths]).toEqual([
      ["a=1", "b=2"],
      ["update", "no-key-update"],
    ]);
  });

  it("run/no-late-flush: adds nothing after a discard, a seal, or the end of its transaction", () => {
    const rig = new Rig();
    const transaction = rig.begin();
    rig.call({ type: "discard", transaction, range, attempt: 1, discards: [{ from: 0, to: 1, keepsLocks: false }] });
    expect(rig.call(flushOf(transaction, { a: 1 }))).toEqual(FORBIDDEN);
    const second = flushOf(transaction, { b: 1 }, { attempt: 2, firstSequence: 1 });
    expect(rig.call(second)).toEqual(FLUSHED);
    rig.seal(transaction);
    expect(rig.call(second)).toEqual(FORBIDDEN);
    rig.resolve(transaction, undefined);
    expect([rig.seal(transaction), rig.rows(transaction, 2)]).toEqual([FORBIDDEN, FORBIDDEN]); // own-run/not-lost
    const horizon = rig.now();
    rig.execute({ type: "collect", horizon, forget: horizon });
    expect([rig.call({ ...second, attempt: 99 }), rig.rows(transaction, 2)]).toEqual([FORBIDDEN, FORBIDDEN]);
    expect([rig.tablet.runs, [...rig.tablet.rows("rejection")]]).toEqual([[], []]);
  });

  it("with a damaged segment never reaches the log", () => {
    const rig = new Rig();
    const flush = flushOf(rig.begin(), { a: 1 });
    const id = rig.send({ ...flush, segment: flush.segment.map((byte, i) => (i === 0 ? byte ^ 1 : byte)) });
    expect([rig.response(id)?.type, rig.log]).toEqual(["unavailable", []]);
  });
});

describe("a run", () => {
  it("run/is-lock: holds its keys while its flush is in flight and under a new leader, until they are discarded", () => {
    const rig = new Rig();
    const [transaction, waiter] = [rig.begin(), rig.begin()];
    rig.send(flushOf(transaction, { a: 1 }));
    rig.lose(0, { isInLog: true });
    expect(rig.response(rig.lock(waiter, "a", "update", 0))).toMatchObject({ holders: [transaction] });
    rig.elect();
    const rejection = { type: "intent", holder: transaction };
    expect(rig.response(rig.commit(waiter, { writes: [writeOf("a", "2")] }))).toMatchObject({ rejection });
    const waiting = rig.lock(waiter, "a");
    expect(rig.leader.lockWaits(rig.nowMs)).toMatchObject([{ transaction: waiter, holders: [transaction] }]);
    expect(rig.response(rig.lock(transaction, "a"))?.type).toBe("locked"); // not behind its own waiter
    rig.call({ type: "unlock", transaction, keys: [utf8("a")] });
    rig.call({ type: "discard", transaction, range, attempt: 1, discards: [{ from: 0, to: 1, keepsLocks: true }] });
    expect([rig.response(waiting), rig.rows(transaction, 1)]).toEqual([undefined, []]);
    rig.call({ type: "discard", transaction, range, attempt: 2, discards: [{ from: 0, to: 1, keepsLocks: false }] });
    expect(rig.response(waiting)?.type).toBe("locked");
  });

  it("run/is-lock: rejects a commit that the leader has proposed before it saw the run", () => {
    const rig = new Rig();
    const own = rig.begin();
    rig.call(flushOf(own, { a: 1 }));
    const work = { ...NO_WORK, writes: [writeOf("a", "2")] };
    const { term } = rig.leader;
    const result = rig.execute({ type: "one-phase-commit", term, transaction: rig.begin(), at: rig.now(), work });
    expect(result).toMatchObject({ rejection: { type: "intent", holder: own } });
  });

  it("run/sealed-blocks-reads: readers and watchers notice it only from its seal on", () => {
    const rig = new Rig();
    const [before, own] = [rig.now(), rig.begin()];
    rig.call(flushOf(own, { a: 1 }));
    const watch = (watcher: number): number =>
      rig.send({ type: "watch", watcher, keys: [{ key: utf8("a"), after: before }] });
    const early = watch(1);
    expect([rig.rows(), rig.response(early)]).toEqual([[], undefined]);
    rig.seal(own);
    expect([early, watch(2)].map((id) => rig.response(id))).toEqual(
      Array(2).fill({ type: "changed", keys: [utf8("a")] }),
    );
    const at = rig.now();
    const settle = {
      type: "compute",
      at: rig.now(),
      range,
      limit: 1,
      program: utf8(""),
      transaction: undefined,
    } as const;
    const waiting = [rig.read("a", rig.now()), rig.send(settle)];
    expect([rig.value("b", rig.now()), rig.value("a", before)]).toEqual([undefined, undefined]);
    expect(waiting.map((id) => rig.response(id))).toEqual([undefined, undefined]);
    rig.resolve(own, at);
    expect(waiting.map((id) => rig.response(id))).toMatchObject([{ values: [{ timestamp: at }] }, { type: "done" }]);
  });

  it("keeps a program from running over rows that its own transaction has written", () => {
    const rig = new Rig();
    const transaction = rig.begin();
    rig.call(flushOf(transaction, { a: 1 }, { firstSequence: 5 }));
    const compute = { type: "compute", at: rig.now(), range, limit: 1, program: utf8(""), transaction } as const;
    expect([5, 6].map((sequence) => rig.call({ ...compute, sequence }).type)).toEqual(["done", "unavailable"]);
  });

  it("tablet-leader/wait-die: of two sealed transactions that read each other's keys, only the older one waits", () => {
    const rig = new Rig();
    const [older, younger] = [rig.begin(), rig.begin()];
    rig.call(flushOf(older, { a: 1 }));
    rig.call(flushOf(younger, { b: 1 }));
    const work = { ...NO_WORK, reads: [range], snapshot: rig.now() };
    for (const transaction of [older, younger]) rig.seal(transaction);
    const [first = 0, second = 0] = [older, younger].map((transaction) =>
      rig.send({ type: "validate", transaction, at: rig.now(), work, isSealed: true }),
    );
    expect([rig.response(first), rig.response(second)]).toMatchObject([undefined, { rejection: { holder: older } }]);
    rig.resolve(younger, undefined);
    expect(rig.response(first)?.type).toBe("yes");
  });

  it("tablet-leader/deleted-ranges: its commit is seen in a range that was cached as deleted", () => {
    const rig = new Rig({ limits: { deletedKeysMin: 1, deletedAgeMicros: 0 } });
    rig.put(["a", undefined], ["c", undefined]);
    const own = rig.begin();
    rig.call(flushOf(own, { b: 1 }));
    expect([rig.rows(), rig.rows(own, 1)]).toEqual([[], ["b=1"]]);
    rig.commitRun(own);
    expect(rig.rows()).toEqual(["b=1"]);
  });

  it("leaves no space for a write below its timestamp on a key that it has only locked", () => {
    const rig = new Rig();
    const [transaction, writer, early] = [rig.begin(), rig.begin(), rig.now()];
    rig.call(flushOf(transaction, { a: 1 }));
    rig.call({ type: "discard", transaction, range, attempt: 1, discards: [{ from: 0, to: 1, keepsLocks: true }] });
    rig.commitRun(transaction);
    expect(rig.response(rig.commit(writer, { writes: [writeOf("a", "2")] }, early))?.type).toBe("write-too-old");
  });

  it("holds back the horizon, and keeps its tablet from being merged", () => {
    const rig = new Rig();
    const own = rig.begin();
    rig.call(flushOf(own, { a: 1 }));
    const [horizon, start] = [rig.now(), startOf(own)];
    expect(rig.execute({ type: "collect", horizon, forget: horizon })).toMatchObject({
      settled: start - 1,
      oldestRun: start,
    });
    const seal = {
      type: "seal",
      merge: rig.now(),
      from: range.from,
      horizon: rig.tablet.horizon,
      bytesMax: 1e6,
    } as const;
    expect(rig.execute(seal)).toEqual({ type: "rejected", why: "busy" });
  });

  it("leader-runs/abandoned: is reported without a waiter, but not while its gateway lives or after a pause", () => {
    const rig = new Rig({ limits: { runTtlMs: 2_000 } });
    const transaction = rig.begin();
    rig.call(flushOf(transaction, { a: 1 }));
    const tick = (ms: number): void => rig.step({ type: "tick", nowMs: (rig.nowMs += ms) });
    for (let i = 0; i < 10; i++) {
      tick(500);
      rig.call({ type: "heartbeat", transaction, anchor: utf8("a") });
    }
    tick(60_000);
    for (let i = 0; i < 3; i++) tick(500);
    expect(rig.suspects).toEqual([]);
    tick(500);
    expect(rig.suspects).toEqual([transaction]);
  });
});
