/**
 * A tablet's leader with a simulated log: reads, locks, one-phase commits, and the traps
 * (docs/internals/two-phase-commit.md) that concern one tablet. Two replicas apply every entry, and must agree.
 */
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { groupId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, timestamp } from "../../base/timestamp.ts";
import { type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { lockOf, NO_WORK, TabletRig, writeOf } from "../testing/tablet-rig.ts";

const keys = (...names: string[]): Uint8Array[] => names.map(utf8);
const rangeOf = (from: string, to: string): KeyRange => ({ from: utf8(from), to: utf8(to) });

/** `key` = `value`, committed. */
function put(rig: TabletRig, key: string, value: string | undefined): number {
  const transaction = rig.begin();
  const at = rig.now();
  const id = rig.commit(transaction, { writes: [writeOf(key, value)] }, at);
  rig.applyAll();
  expect(rig.response(id)).toEqual({ type: "yes" });
  return at;
}

describe("TabletLeader: one-phase commits and reads", () => {
  test("a commit is visible at its timestamp and after it, not before", () => {
    const rig = new TabletRig();
    const before = rig.now();
    const at = rig.now();
    const id = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    expect(rig.response(id)).toBeUndefined();
    rig.applyAll();
    expect(rig.response(id)).toEqual({ type: "yes" });
    expect(rig.value("k", before)).toBeUndefined();
    expect(rig.value("k", at)).toBeUndefined();
    expect(rig.value("k", rig.now())).toBe("1");
    put(rig, "k", undefined);
    expect(rig.value("k", rig.now())).toBeUndefined();
    expect(rig.dump(rig.twin)).toBe(rig.dump());
  });

  test("tablet-leader/no-write-below-read: no write is placed below a read, also of a key that does not exist", () => {
    const rig = new TabletRig();
    const writer = rig.begin();
    const at = rig.now();
    const read = rig.now();
    expect(rig.value("k", read)).toBeUndefined();
    const id = rig.commit(writer, { writes: [writeOf("k", "1")] }, at);
    expect(rig.response(id)).toEqual({ type: "write-too-old", after: read });
    const again = rig.commit(writer, { writes: [writeOf("k", "1")] });
    rig.applyAll();
    expect(rig.response(again)).toEqual({ type: "yes" });
  });

  test("tablet-leader/read-waits: no write is placed in the gaps of a scan; what lies beyond its limit is free", () => {
    const rig = new TabletRig();
    for (const key of ["b", "d", "f"]) put(rig, key, key);
    const [low, high] = [rig.now(), rig.now()];
    const scan = { type: "scan", at: high, range: rangeOf("a", "z"), limit: 2, transaction: undefined } as const;
    const forward = rig.call({ ...scan, reverse: false });
    expect(forward).toMatchObject({ type: "rows", more: utf8("f") });
    const refused = rig.commit(rig.begin(), { writes: [writeOf("c", "1")] }, low);
    expect(rig.response(refused)).toEqual({ type: "write-too-old", after: high });
    const beyond = rig.commit(rig.begin(), { writes: [writeOf("g", "1")] }, low);
    rig.applyAll();
    // No driver would send this timestamp. But the key was not read, so the write passes.
    expect(rig.response(beyond)).toEqual({ type: "yes" });
    const backward = rig.call({ ...scan, at: rig.now(), range: rangeOf("a", "g"), reverse: true });
    if (backward.type !== "rows") throw new Error(backward.type);
    expect(backward.rows.map(([key]) => fromUtf8(key))).toEqual(["f", "d"]);
    expect(backward.more).toEqual(utf8("d"));
  });

  for (const reverse of [false, true]) {
    test(`a scan ${reverse ? "backwards" : "forwards"} passes few deleted keys in one request, and the next continues after them`, () => {
      const rig = new TabletRig({ limits: { scanSkipsMax: 2 } });
      const names = ["a", "b", "c", "d", "e", "f", "g"];
      for (const key of names) put(rig, key, key);
      for (const key of ["b", "c", "d", "e", "f"]) put(rig, key, undefined);
      const found: string[] = [];
      let range = rangeOf("a", "z");
      const ends: string[] = [];
      for (;;) {
        const page = rig.call({ type: "scan", at: rig.now(), range, limit: 9, transaction: undefined, reverse });
        if (page.type !== "rows") throw new Error(page.type);
        found.push(...page.rows.map(([key]) => fromUtf8(key)));
        if (page.more === undefined) break;
        ends.push(fromUtf8(page.more));
        range = reverse ? { from: range.from, to: page.more } : { from: page.more, to: range.to };
      }
      expect(found).toEqual(reverse ? ["g", "a"] : ["a", "g"]);
      expect(ends).toEqual(reverse ? ["e", "c"] : ["d", "f"]);
    });
  }

  test("trap 7: a key counts as written from evaluation on, for reads and for scans", () => {
    const rig = new TabletRig();
    const at = rig.now();
    const early = rig.now();
    const commit = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] }, early);
    const under = rig.read("k", at);
    const read = rig.read("k", rig.now());
    const scan = rig.send({
      type: "scan",
      at: rig.now(),
      range: rangeOf("a", "z"),
      limit: 10,
      reverse: false,
      transaction: undefined,
    });
    expect(rig.response(under)).toEqual({ type: "values", values: [undefined] });
    expect(rig.response(read)).toBeUndefined();
    expect(rig.response(scan)).toBeUndefined();
    expect(rig.blocked.get(read)?.by).toMatchObject([{ key: utf8("k"), anchor: undefined }]);
    rig.applyAll();
    expect(rig.response(commit)).toEqual({ type: "yes" });
    expect(rig.response(read)).toMatchObject({ values: [{ timestamp: early }] });
    expect(rig.response(scan)).toMatchObject({ rows: [[utf8("k"), { timestamp: early }]] });
  });

  test("trap 7: an entry of unknown outcome stays in flight until a later one is applied (in-flight/until-applied)", () => {
    const rig = new TabletRig();
    const commit = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    rig.lose(0, { isInLog: false });
    expect(rig.response(commit)).toEqual({ type: "unknown" });
    const read = rig.read("k", rig.now());
    expect(rig.response(read)).toBeUndefined();
    expect(rig.leader.status()).toMatchObject({ inFlight: 1, abandoned: 1 });
    put(rig, "other", "1");
    expect(rig.leader.status()).toMatchObject({ inFlight: 0, abandoned: 0 });
    expect(rig.response(read)).toEqual({ type: "values", values: [undefined] });
  });

  test("trap 7: an earlier entry does not settle a later one of unknown outcome", () => {
    const rig = new TabletRig();
    rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    rig.commit(rig.begin(), { writes: [writeOf("l", "1")] });
    rig.lose(1, { isInLog: true });
    const read = rig.read("l", rig.now());
    rig.applyNext();
    expect(rig.leader.status()).toMatchObject({ inFlight: 1, abandoned: 1 });
    expect(rig.response(read)).toBeUndefined();
    rig.applyNext();
    expect(rig.response(read)).toMatchObject({ values: [{ value: utf8("1") }] });
    expect(rig.leader.status()).toMatchObject({ inFlight: 0, abandoned: 0 });
  });

  test("trap 7: an entry of unknown outcome may still be applied; a fence settles the others", () => {
    const rig = new TabletRig();
    const first = rig.begin();
    rig.commit(first, { writes: [writeOf("k", "1")] });
    rig.commit(rig.begin(), { writes: [writeOf("l", "1")] });
    rig.lose(1, { isInLog: false });
    rig.lose(0, { isInLog: true });
    const reads = [rig.read("k", rig.now()), rig.read("l", rig.now())];
    expect(rig.call({ type: "resolve", transaction: first, decision: { type: "aborted" }, keys: [] })).toEqual({
      type: "done",
    });
    expect(reads.map((id) => rig.response(id))).toMatchObject([
      { values: [{ value: utf8("1") }] },
      { values: [undefined] },
    ]);
  });

  test("a one-phase commit waits for a conflicting one in flight, and is evaluated again (tablet-leader/short-waits)", () => {
    const rig = new TabletRig();
    const [early, late] = [rig.now(), rig.now()];
    rig.commit(rig.begin(), { writes: [writeOf("k", "1")] }, late);
    const behind = rig.commit(rig.begin(), { writes: [writeOf("k", "2")] }, early);
    const ahead = rig.commit(rig.begin(), { writes: [writeOf("k", "3")] }, rig.now());
    expect(rig.log).toHaveLength(1);
    rig.applyAll();
    expect(rig.response(behind)).toEqual({ type: "write-too-old", after: late });
    expect(rig.response(ahead)).toEqual({ type: "yes" });
    expect(rig.value("k", rig.now())).toBe("3");
  });

  test("participant/same-term, trap 5: an entry that reaches the log through another leader is not applied", () => {
    const rig = new TabletRig();
    const id = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    rig.forward();
    rig.applyAll();
    expect(rig.response(id)).toMatchObject({ type: "unavailable" });
    expect(rig.value("k", rig.now())).toBeUndefined();
    expect(rig.leader.status().inFlight).toBe(0);
  });

  test("trap 5: a new leader's low-water mark covers the reads of the old one", () => {
    const rig = new TabletRig();
    const at = rig.now();
    const read = rig.now();
    expect(rig.value("k", read)).toBeUndefined();
    rig.elect();
    const id = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] }, at);
    expect(rig.response(id)).toMatchObject({ type: "write-too-old" });
  });

  test("tablet-leader/stays-rejected: a rejected commit that is delivered again is rejected, even if the conflict is gone", () => {
    const rig = new TabletRig();
    const [holder, writer] = [rig.begin(), rig.begin()];
    rig.locked(holder, "k");
    const at = rig.now();
    expect(rig.response(rig.commit(writer, { writes: [writeOf("k", "1")] }, at))).toMatchObject({ type: "no" });
    rig.call({ type: "unlock", transaction: holder, keys: keys("k") });
    expect(rig.response(rig.commit(writer, { writes: [writeOf("k", "1")] }, at))).toEqual({
      type: "write-too-old",
      after: at,
    });
    const rejected = rig.commit(rig.begin(), { writes: [writeOf("l", "1")] });
    rig.reject();
    expect(rig.response(rejected)).toMatchObject({ type: "unavailable" });
    expect(rig.value("l", rig.now())).toBeUndefined();
  });

  test("participant/deterministic: a commit that is delivered again is handled yes, and changes nothing", () => {
    const rig = new TabletRig();
    const transaction = rig.begin();
    const at = rig.now();
    for (let copy = 0; copy < 2; copy++) {
      const id = rig.commit(transaction, { writes: [writeOf("k", "1")] }, at);
      const twin = rig.commit(transaction, { writes: [writeOf("k", "1")] }, at);
      rig.applyAll();
      expect([rig.response(id), rig.response(twin)]).toEqual([{ type: "yes" }, { type: "yes" }]);
    }
    put(rig, "k", "2");
    const late = rig.commit(transaction, { writes: [writeOf("k", "1")] }, at);
    expect(rig.response(late)).toEqual({ type: "yes" });
    expect(rig.value("k", rig.now())).toBe("2");
  });

  test("malformed requests are rejected before anything is proposed", () => {
    const rig = new TabletRig({ limits: { keyBytesMax: 4, valueBytesMax: 3, transactionBytesMax: 10 } });
    const works = [
      { writes: [writeOf("12345", "1")] },
      { writes: [writeOf("k", "1234")] },
      { writes: [writeOf("b", "1"), writeOf("a", "1")] },
      { writes: [writeOf("a", "1"), writeOf("a", "1")] },
      { writes: [writeOf("a", "123"), writeOf("b", "123"), writeOf("c", "123")] },
      { writes: [writeOf("a", "1")], locks: [lockOf("b", TIMESTAMP_ZERO), lockOf("a", TIMESTAMP_ZERO)] },
      { writes: [] },
    ];
    for (const work of works) {
      expect(rig.response(rig.commit(rig.begin(), work))).toMatchObject({ type: "unavailable" });
      expect(rig.response(rig.prepare(rig.begin(), work))).toMatchObject({ type: "unavailable" });
    }
    expect(rig.response(rig.prepare(rig.begin(), { writes: [writeOf("a", "1")] }, { attempt: 0 }))).toMatchObject({
      type: "unavailable",
    });
    expect(rig.log).toHaveLength(0);
  });

  test("with too many waiting requests the next one is rejected", () => {
    const rig = new TabletRig({ limits: { waitingMax: 1 } });
    rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    const first = rig.read("k", rig.now());
    const second = rig.read("k", rig.now());
    expect(rig.response(second)).toMatchObject({ type: "unavailable" });
    rig.step({ type: "cancel", id: first });
    rig.applyAll();
    expect(rig.response(first)).toBeUndefined();
    expect(rig.leader.status()).toMatchObject({ waiting: 0 });
  });

  test("tablet-leader/one-response: a leader that stops serves all waiting requests", () => {
    const rig = new TabletRig();
    const transaction = rig.begin();
    rig.locked(transaction, "l");
    const lock = rig.lock(rig.begin(), "l");
    const commit = rig.commit(rig.begin(), { writes: [writeOf("k", "1")] });
    const read = rig.read("k", rig.now());
    rig.elect();
    expect([lock, read].map((id) => rig.response(id)?.type)).toEqual(["unavailable", "unavailable"]);
    expect(rig.response(commit)).toEqual({ type: "yes" });
  });
});

describe("TabletLeader: locks", () => {
  test("a grant carries the newest version; waiting requests are served in order, and see what was committed meanwhile", () => {
    const rig = new TabletRig();
    put(rig, "k", "1");
    const [a, b] = [rig.begin(), rig.begin()];
    const seen = rig.locked(a, "k");
    const waiting = rig.lock(b, "k");
    expect(rig.blocked.get(waiting)?.by).toEqual([{ transaction: a, key: utf8("k"), anchor: undefined }]);
    const at = rig.now();
    rig.commit(a, { writes: [writeOf("k", "2")], locks: [lockOf("k", seen)] }, at);
    expect(rig.response(waiting)).toBeUndefined();
    rig.applyAll();
    expect(rig.response(waiting)).toMatchObject({ type: "locked", seen: at, value: utf8("2") });
  });

  test("validation/locked-version: the commit detects that a lock was lost, so no update is lost", () => {
    const rig = new TabletRig();
    put(rig, "k", "1");
    const [a, b] = [rig.begin(), rig.begin()];
    const seenByA = rig.locked(a, "k");
    rig.elect();
    const seenByB = rig.locked(b, "k");
    expect(seenByB).toBe(seenByA);
    const blocked = rig.commit(a, { writes: [writeOf("k", "a")], locks: [lockOf("k", seenByA)] });
    expect(rig.response(blocked)).toEqual({ type: "no", rejection: { type: "intent", key: utf8("k"), holder: b } });
    rig.commit(b, { writes: [writeOf("k", "b")], locks: [lockOf("k", seenByB)] });
    rig.applyAll();
    const late = rig.commit(a, { writes: [writeOf("k", "a")], locks: [lockOf("k", seenByA)] });
    expect(rig.response(late)).toEqual({ type: "no", rejection: { type: "changed", key: utf8("k") } });
  });

  test("validation/locked-version: the very next timestamp after the one seen is a change", () => {
    const rig = new TabletRig();
    put(rig, "k", "1");
    const [a, b] = [rig.begin(), rig.begin()];
    const seen = rig.locked(a, "k");
    const at = timestamp(seen + 1);
    const work = { ...NO_WORK, writes: [writeOf("k", "2")] };
    const { term } = rig.leader;
    expect(rig.execute({ type: "one-phase-commit", term, transaction: b, at, work })).toEqual({ type: "yes" });
    const id = rig.commit(a, { writes: [writeOf("k", "3")], locks: [lockOf("k", seen)] });
    expect(rig.response(id)).toMatchObject({ type: "no", rejection: { type: "changed" } });
  });

  test("validation/locked-version: a key-share lock allows writes of strength no-key-update, and no others", () => {
    const rig = new TabletRig();
    put(rig, "parent", "1");
    const child = rig.begin();
    const seen = rig.locked(child, "parent", "key-share");
    const parent = rig.begin();
    rig.locked(parent, "parent", "no-key-update");
    rig.commit(parent, { writes: [writeOf("parent", "2", "no-key-update")] });
    rig.applyAll();
    const work = { writes: [writeOf("child", "1")], locks: [lockOf("parent", seen, "key-share")] };
    const id = rig.commit(child, work);
    rig.applyAll();
    expect(rig.response(id)).toEqual({ type: "yes" });

    const other = rig.begin();
    rig.commit(rig.begin(), { writes: [writeOf("parent", undefined)] });
    rig.applyAll();
    rig.commit(rig.begin(), { writes: [writeOf("parent", "3", "no-key-update")] });
    rig.applyAll();
    const orphan = rig.commit(other, { ...work, writes: [writeOf("orphan", "1")] });
    expect(rig.response(orphan)).toEqual({ type: "no", rejection: { type: "changed", key: utf8("parent") } });
  });

  test("requests that time out, also with NOWAIT, learn who holds the key", () => {
    const rig = new TabletRig();
    const [a, b, c] = [rig.begin(), rig.begin(), rig.begin()];
    rig.locked(a, "k");
    expect(rig.response(rig.lock(b, "k", "share", 0))).toEqual({ type: "lock-rejected", why: "timeout", holders: [a] });
    const timed = rig.lock(b, "k", "share", 50);
    rig.lock(c, "k", "update", 5_000);
    rig.nowMs += 49;
    rig.step({ type: "tick", nowMs: rig.nowMs });
    expect(rig.response(timed)).toBeUndefined();
    expect(rig.leader.lockWaits(rig.nowMs - 40)).toHaveLength(2);
    rig.step({ type: "tick", nowMs: rig.nowMs + 1 });
    expect(rig.response(timed)).toEqual({ type: "lock-rejected", why: "timeout", holders: [a] });
  });

  test("row 12: locks of an unresponsive gateway are released after a while, those of a live one stay", () => {
    const rig = new TabletRig({ limits: { lockTtlMs: 3_000 } });
    const [dead, living, next] = [rig.begin(), rig.begin(), rig.begin()];
    rig.locked(dead, "k");
    rig.locked(living, "l");
    const onDead = rig.lock(next, "k", "update", 60_000);
    const onLiving = rig.lock(next, "l", "update", 60_000);
    for (let passed = 0; passed < 4_000; passed += 500) {
      rig.nowMs += 500;
      for (const transaction of [living, next]) rig.call({ type: "heartbeat", transaction, anchor: utf8("l") });
      rig.step({ type: "tick", nowMs: rig.nowMs });
      if (passed < 2_500) expect(rig.response(onDead)).toBeUndefined();
    }
    expect(rig.response(onDead)).toMatchObject({ type: "locked" });
    expect(rig.response(onLiving)).toBeUndefined();
  });

  test("a waiting request of an unresponsive gateway leaves the queue, and may be retried", () => {
    const rig = new TabletRig({ limits: { lockTtlMs: 3_000 } });
    const [holder, paused] = [rig.begin(), rig.begin()];
    rig.locked(holder, "k");
    const waiting = rig.lock(paused, "k", "update", 60_000);
    for (let passed = 0; passed < 4_000; passed += 500) {
      rig.nowMs += 500;
      rig.call({ type: "heartbeat", transaction: holder, anchor: utf8("k") });
      rig.step({ type: "tick", nowMs: rig.nowMs });
    }
    expect(rig.response(waiting)).toMatchObject({ type: "unavailable" });
    const retried = rig.lock(paused, "k", "update", 60_000);
    rig.call({ type: "unlock", transaction: holder, keys: keys("k") });
    expect(rig.response(retried)).toMatchObject({ type: "locked" });
  });

  test("locks are not released for a silence in which the process of the leader stood still", () => {
    const rig = new TabletRig({ limits: { lockTtlMs: 3_000 } });
    const [living, next] = [rig.begin(), rig.begin()];
    rig.locked(living, "k");
    const waiting = rig.lock(next, "k", "update", 60_000);
    rig.step({ type: "tick", nowMs: rig.nowMs });
    rig.nowMs += 10_000;
    rig.step({ type: "tick", nowMs: rig.nowMs }); // the timer comes before the heartbeats that wait in the socket
    for (const transaction of [living, next]) rig.call({ type: "heartbeat", transaction, anchor: utf8("k") });
    rig.nowMs += 1_000;
    rig.step({ type: "tick", nowMs: rig.nowMs });
    expect(rig.response(waiting)).toBeUndefined();
  });

  test("locks of an unresponsive gateway are released, but not its intents", () => {
    const rig = new TabletRig();
    const [gone, other] = [rig.begin(7), rig.begin(8)];
    rig.locked(gone, "k");
    rig.prepare(gone, { writes: [writeOf("p", "1")] });
    rig.applyAll();
    const [onLock, onIntent] = [rig.lock(other, "k", "update", 60_000), rig.lock(other, "p", "update", 60_000)];
    for (let passed = 0; passed < 5_000; passed += 500) {
      rig.nowMs += 500;
      rig.call({ type: "heartbeat", transaction: other, anchor: utf8("k") });
      rig.step({ type: "tick", nowMs: rig.nowMs });
    }
    expect(rig.response(onLock)).toMatchObject({ type: "locked" });
    expect(rig.response(onIntent)).toBeUndefined();
  });

  test("a table that is full rejects the next lock", () => {
    const rig = new TabletRig({ limits: { locksMax: 1 } });
    const a = rig.begin();
    rig.locked(a, "k");
    expect(rig.response(rig.lock(a, "l"))).toMatchObject({ type: "unavailable" });
  });
});

describe("TabletLeader: copies of a stage", () => {
  test("that arrive after the commit, when another transaction has the key, take no lock and leave no record", () => {
    const rig = new TabletRig();
    const transaction = rig.begin();
    const at = rig.now();
    const work = { ...NO_WORK, writes: [writeOf("a", "1")] };
    const stage = {
      type: "stage",
      transaction,
      attempt: 1,
      at,
      anchor: utf8("a"),
      keys: keys("a", "z"),
      work,
    } as const;
    expect(rig.call(stage)).toEqual({ type: "yes" });
    const decision = { type: "committed", attempt: 1, at } as const;
    rig.call({ type: "decide", transaction, anchor: utf8("a"), decision, ifAttempt: undefined });
    rig.call({ type: "resolve", transaction, decision, keys: keys("a") });
    const next = rig.begin();
    expect(rig.locked(next, "a")).toBe(at);
    expect(rig.call(stage)).toEqual({ type: "yes" });
    expect(rig.log).toEqual([]);
    expect(rig.leader.status()).toMatchObject({ locks: 1, inFlight: 0 });
  });
});

describe("TabletLeader: validation", () => {
  test("validation/read-ranges: a new row in a range that was read is detected, whether it is committed, prepared or in flight", () => {
    const rig = new TabletRig();
    put(rig, "b", "1");
    const reader = rig.begin();
    const snapshot = rig.now();
    const work = { ...NO_WORK, reads: [rangeOf("a", "m")], snapshot };
    const validate = (): number => rig.send({ type: "validate", transaction: reader, at: rig.now(), work });
    expect(rig.response(validate())).toEqual({ type: "yes" });

    const prepared = rig.begin();
    rig.prepare(prepared, { writes: [writeOf("c", "1")] });
    const behindFlight = validate();
    expect(rig.response(behindFlight)).toBeUndefined();
    rig.applyAll();
    expect(rig.blocked.get(behindFlight)?.by).toMatchObject([{ transaction: prepared, anchor: utf8("a") }]);
    rig.call({ type: "resolve", transaction: prepared, decision: { type: "aborted" }, keys: keys("c") });
    expect(rig.response(behindFlight)).toEqual({ type: "yes" });

    put(rig, "d", "1");
    expect(rig.response(validate())).toEqual({ type: "no", rejection: { type: "changed", key: utf8("d") } });
  });

  test("trap 1: what was validated at C stays valid up to C", () => {
    const rig = new TabletRig();
    const [reader, writer] = [rig.begin(), rig.begin()];
    const snapshot = rig.now();
    const [under, at] = [rig.now(), rig.now()];
    const work = { ...NO_WORK, reads: [rangeOf("a", "m")], locks: [lockOf("z", TIMESTAMP_ZERO, "share")], snapshot };
    expect(rig.call({ type: "validate", transaction: reader, at, work })).toEqual({ type: "yes" });
    for (const key of ["c", "z"]) {
      const id = rig.commit(writer, { writes: [writeOf(key, "1")] }, under);
      expect(rig.response(id)).toEqual({ type: "write-too-old", after: at });
    }
  });

  test("tablet-leader/no-write-below-read: what a commit or prepare has validated stays valid up to its timestamp, in flight and after", () => {
    for (const kind of ["commit", "prepare"] as const) {
      const rig = new TabletRig();
      const [reader, writer] = [rig.begin(), rig.begin()];
      const snapshot = rig.now();
      const [under, at] = [rig.now(), rig.now()];
      const work = {
        writes: [writeOf("y", "1")],
        reads: [singleKeyRange(utf8("x")), rangeOf("a", "c")],
        locks: [lockOf("l", TIMESTAMP_ZERO, "share")],
        absent: keys("n"),
        snapshot,
      };
      const id = kind === "commit" ? rig.commit(reader, work, at) : rig.prepare(reader, work, { at });
      for (const isApplied of [false, true]) {
        if (isApplied) rig.applyAll();
        for (const key of ["x", "b", "l", "n"]) {
          const late = rig.commit(writer, { writes: [writeOf(key, "1")] }, under);
          expect(rig.response(late)).toEqual({ type: "write-too-old", after: at });
        }
      }
      expect(rig.response(id)).toEqual({ type: "yes" });
    }
  });

  test("validation/absent-key: of two transactions that insert a key one wins", () => {
    const rig = new TabletRig();
    const work = { writes: [writeOf("unique", "1")], absent: keys("unique") };
    const [first, second] = [rig.commit(rig.begin(), work), rig.commit(rig.begin(), work)];
    rig.applyAll();
    expect(rig.response(first)).toEqual({ type: "yes" });
    expect(rig.response(second)).toEqual({ type: "no", rejection: { type: "changed", key: utf8("unique") } });
    put(rig, "unique", undefined);
    const third = rig.commit(rig.begin(), work);
    rig.applyAll();
    expect(rig.response(third)).toEqual({ type: "yes" });
  });

  test("validation/absent-key: a key that is deleted at a later timestamp existed at this one", () => {
    const rig = new TabletRig();
    put(rig, "k", "1");
    const at = rig.now();
    put(rig, "k", undefined);
    const id = rig.commit(rig.begin(), { writes: [writeOf("other", "1")], absent: keys("k") }, at);
    expect(rig.response(id)).toMatchObject({ type: "write-too-old" });
  });

  test("validation/read-ranges: of two transactions that each read what the other writes, one runs again (write skew)", () => {
    const rig = new TabletRig();
    put(rig, "x", "1");
    put(rig, "y", "1");
    const snapshot = rig.now();
    const [a, b] = [rig.begin(), rig.begin()];
    const first = rig.commit(a, { writes: [writeOf("x", "0")], reads: [singleKeyRange(utf8("y"))], snapshot });
    const second = rig.commit(b, { writes: [writeOf("y", "0")], reads: [singleKeyRange(utf8("x"))], snapshot });
    rig.applyAll();
    const responses = [rig.response(first), rig.response(second)].map((response) => response?.type);
    expect(responses).toEqual(["yes", "no"]);
  });
});

describe("TabletLeader: splits", () => {
  test("row 11: keys of the new tablet are elsewhere immediately, for waiting requests and for entries behind the split", () => {
    const rig = new TabletRig();
    put(rig, "b", "1");
    put(rig, "x", "1");
    const prepared = rig.begin();
    const at = rig.now();
    rig.prepare(prepared, { writes: [writeOf("c", "2"), writeOf("y", "2")] }, { at, anchor: "y" });
    rig.applyAll();
    const holder = rig.begin();
    rig.locked(holder, "x");
    const waiting = [rig.lock(rig.begin(), "x"), rig.read("y", rig.now()), rig.lock(rig.begin(), "c")];
    const inFlight = rig.commit(rig.begin(), { writes: [writeOf("z", "1")] });
    const spanning = rig.commit(rig.begin(), { writes: [writeOf("a", "1"), writeOf("w", "1")] });
    const split = { type: "split", at: utf8("m"), child: groupId(9), epoch: 2, meta: new Uint8Array(0) } as const;
    expect(rig.execute(split)).toEqual({ type: "done" });
    const elsewhere = { type: "wrong-tablet", range: { from: utf8(""), to: utf8("m") }, epoch: 2 };
    expect(rig.response(waiting[0] ?? 0)).toEqual(elsewhere);
    expect(rig.response(waiting[1] ?? 0)).toEqual(elsewhere);
    expect(rig.response(waiting[2] ?? 0)).toBeUndefined();
    rig.applyAll();
    expect([rig.response(inFlight), rig.response(spanning)]).toEqual([elsewhere, elsewhere]);
    expect(rig.execute(split)).toEqual(elsewhere); // a second time

    const resolve = (at2: string): unknown =>
      rig.call({
        type: "resolve",
        transaction: prepared,
        decision: { type: "committed", attempt: 1, at },
        keys: keys(at2),
      });
    expect(resolve("y")).toEqual(elsewhere);
    expect(resolve("c")).toEqual({ type: "done" });
    expect(rig.response(waiting[2] ?? 0)).toMatchObject({ type: "locked", seen: at, value: utf8("2") });
    expect(rig.leader.status()).toMatchObject({ inFlight: 0, waiting: 0 });
    const [child] = rig.children[0] ?? [];
    expect(child?.row("intent", utf8("y"))).toBeDefined();
  });
});

describe("TabletLeader: horizon", () => {
  test("tablet-leader/one-response: a commit in flight that is delivered again is handled `unknown` when the leader stops", () => {
    const rig = new TabletRig();
    const [transaction, at, work] = [rig.begin(), rig.now(), { writes: [writeOf("k", "1")] }];
    const [first, copy] = [rig.commit(transaction, work, at), rig.commit(transaction, work, at)];
    const other = rig.read("k", rig.now());
    rig.elect();
    expect(rig.response(first)).toEqual({ type: "yes" });
    expect(rig.response(copy)).toEqual({ type: "unknown" });
    expect(rig.response(other)).toMatchObject({ type: "unavailable" });
  });

  test("validation/horizon: below the horizon nothing is read or committed; the outcome of an old one-phase commit is unknown", () => {
    const rig = new TabletRig();
    const old = rig.begin();
    const early = rig.now();
    put(rig, "k", "1");
    const horizon = rig.now();
    rig.execute({ type: "collect", horizon, forget: TIMESTAMP_ZERO });
    expect(rig.tablet.horizon).toBe(horizon);
    expect(rig.response(rig.read("k", early))).toEqual({ type: "no", rejection: { type: "forbidden" } });
    expect(rig.response(rig.commit(old, { writes: [writeOf("k", "2")] }))).toEqual({
      type: "no",
      rejection: { type: "forbidden" },
    });
    expect(rig.response(rig.commit(old, { writes: [writeOf("k", "2")] }, early))).toEqual({ type: "unknown" });
    expect(rig.response(rig.prepare(old, { writes: [writeOf("k", "2")] }))).toMatchObject({ type: "no" });
    expect(rig.value("k", horizon)).toBe("1");
  });

  test("participant/horizon-below: the horizon stays below every intent", () => {
    const rig = new TabletRig();
    const at = rig.now();
    const transaction = rig.begin();
    rig.prepare(transaction, { writes: [writeOf("k", "1")] }, { at: rig.now() });
    rig.applyAll();
    const horizon = rig.now();
    rig.execute({ type: "collect", horizon, forget: TIMESTAMP_ZERO });
    expect(rig.tablet.horizon > at && rig.tablet.horizon < horizon).toBe(true);
    rig.call({ type: "resolve", transaction, decision: { type: "aborted" }, keys: keys("k") });
    rig.execute({ type: "collect", horizon, forget: TIMESTAMP_ZERO });
    expect(rig.tablet.horizon).toBe(horizon);
    rig.execute({ type: "collect", horizon: timestamp(1), forget: TIMESTAMP_ZERO });
    expect(rig.tablet.horizon).toBe(horizon);
  });
});
