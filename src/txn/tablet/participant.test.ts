/**
 * Two-phase commit in one tablet, in both forms: prepares, decisions, recovery, repeated requests, and garbage
 * collected records.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { singleKeyRange } from "../../keyspace/key-range.ts";
import type { Decision, TabletRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import { lockOf, NO_WORK, TabletRig, writeOf } from "../testing/tablet-rig.ts";
import { recordsOf } from "./transaction-records.ts";

const ABORTED: Decision = { type: "aborted" };
const YES = { type: "yes" };
const FORBIDDEN = { type: "no", rejection: { type: "forbidden" } };
const keys = (...names: string[]): Uint8Array[] => names.map(utf8);
const committed = (at: Timestamp, attempt = 1): Decision => ({ type: "committed", attempt, at });

interface Prepared {
  readonly rig: TabletRig;
  readonly transaction: TransactionId;
  readonly at: Timestamp;
}

/** A transaction that has prepared a write of `a`, its anchor, and one of `b`. */
function prepared(rig = new TabletRig()): Prepared {
  const transaction = rig.begin();
  const at = rig.now();
  const id = rig.prepare(transaction, { writes: [writeOf("a", "1"), writeOf("b", "1")] }, { at });
  rig.applyAll();
  expect(rig.response(id)).toEqual(YES);
  return { rig, transaction, at };
}

const decide = ({ rig, transaction }: Prepared, decision: Decision, ifAttempt?: number): TabletResponse =>
  rig.call({ type: "decide", transaction, anchor: utf8("a"), decision, ifAttempt });

const resolve = ({ rig, transaction }: Prepared, decision: Decision, ...names: string[]): TabletResponse =>
  rig.call({ type: "resolve", transaction, decision, keys: keys(...names) });

const forbid = ({ rig, transaction, at }: Prepared, attempt = 1, ...names: string[]): TabletResponse =>
  rig.call({ type: "forbid", transaction, attempt, at, keys: keys(...(names.length > 0 ? names : ["a", "b"])) });

const stageOf = ({ transaction, at }: Prepared, attempt: number): TabletRequest => ({
  type: "stage",
  transaction,
  attempt,
  at,
  anchor: utf8("a"),
  keys: keys("a", "b", "z"),
  work: { ...NO_WORK, writes: [writeOf("a", "1"), writeOf("b", "1")] },
});

const stage = (it: Prepared, attempt: number, { at = it.at }: { at?: Timestamp } = {}): TabletResponse =>
  it.rig.call(stageOf({ ...it, at }, attempt));

describe("plain two-phase commit", () => {
  test("prepare, decide, resolve: values appear at the commit timestamp, and locks are released", () => {
    const it = prepared();
    const { rig, at } = it;
    const read = rig.read("a", rig.now());
    const lock = rig.lock(rig.begin(), "b");
    expect(decide(it, committed(at))).toEqual({ type: "decided", decision: committed(at) });
    expect(rig.response(read)).toBeUndefined();
    expect(rig.blocked.get(read)?.by).toEqual([{ transaction: it.transaction, key: utf8("a"), anchor: utf8("a"), at }]);
    expect(resolve(it, committed(at), "a", "b")).toEqual({ type: "done" });
    expect(rig.response(read)).toEqual({ type: "values", values: [{ timestamp: at, value: utf8("1") }] });
    expect(rig.response(lock)).toMatchObject({ type: "locked", seen: at });
    expect(rig.dump(rig.twin)).toBe(rig.dump());
  });

  test("a reader below an intent does not wait for it", () => {
    const rig = new TabletRig();
    const under = rig.now();
    const it = prepared(rig);
    expect(rig.value("a", under)).toBeUndefined();
    expect(decide(it, ABORTED)).toEqual({ type: "decided", decision: ABORTED });
    resolve(it, ABORTED, "a", "b");
    expect(rig.value("a", rig.now())).toBeUndefined();
  });

  test("tablet-leader/short-waits: a commit waits for another transaction only if its decision is in the log already", () => {
    const it = prepared();
    const { rig, transaction, at } = it;
    const early = rig.commit(rig.begin(), { writes: [writeOf("a", "2")] });
    expect(rig.response(early)).toMatchObject({ type: "no", rejection: { type: "intent", holder: transaction } });
    decide(it, committed(at));
    rig.send({ type: "resolve", transaction, decision: committed(at), keys: keys("a", "b") });
    const next = rig.commit(rig.begin(), { writes: [writeOf("a", "3")] });
    expect(rig.response(next)).toBeUndefined();
    rig.applyAll();
    expect(rig.response(next)).toEqual(YES);
    expect(rig.value("a", rig.now())).toBe("3");
  });

  test("tablet-leader/short-waits: a prepare never waits: another transaction's intent rejects it, applied or in flight", () => {
    const { rig, transaction } = prepared();
    const other = rig.begin();
    const refused = { type: "no", rejection: { type: "intent", key: utf8("b"), holder: transaction } };
    expect(rig.response(rig.prepare(other, { writes: [writeOf("b", "2")] }))).toEqual(refused);
    const locked = { writes: [writeOf("c", "2")], locks: [lockOf("b", TIMESTAMP_ZERO, "key-share")] };
    expect(rig.response(rig.prepare(other, locked))).toEqual(refused);
    const absent = { writes: [writeOf("c", "2")], absent: keys("b") };
    expect(rig.response(rig.prepare(other, absent))).toEqual(refused);
    const reads = { writes: [writeOf("c", "2")], reads: [singleKeyRange(utf8("b"))], snapshot: rig.now() };
    expect(rig.response(rig.prepare(other, reads))).toEqual(refused);

    const flying = rig.begin();
    rig.prepare(flying, { writes: [writeOf("d", "2")] });
    const behind = rig.prepare(other, { writes: [writeOf("d", "3")] });
    expect(rig.response(behind)).toEqual({ type: "no", rejection: { type: "intent", key: utf8("d"), holder: flying } });
  });

  test("a prepare in flight of strength no-key-update allows key-share locks", () => {
    const rig = new TabletRig();
    rig.prepare(rig.begin(), { writes: [writeOf("p", "2", "no-key-update")] });
    const child = { writes: [writeOf("c", "1")], locks: [lockOf("p", TIMESTAMP_ZERO, "key-share")] };
    const first = rig.prepare(rig.begin(), child);
    rig.applyAll();
    expect(rig.response(first)).toEqual(YES);
    const second = rig.prepare(rig.begin(), { ...child, writes: [writeOf("d", "1")] });
    rig.applyAll();
    expect(rig.response(second)).toEqual(YES);
  });

  test("participant/final-decision, ledger/final-decision: a decision never changes, even if another one is requested", () => {
    const it = prepared();
    expect(decide(it, committed(it.at))).toEqual({ type: "decided", decision: committed(it.at) });
    for (const again of [ABORTED, committed(it.at), committed(it.rig.now(), 2)]) {
      expect(decide(it, again)).toEqual({ type: "decided", decision: committed(it.at) });
      expect(decide(it, again, 0)).toEqual({ type: "decided", decision: committed(it.at) });
    }
  });

  test("row 2, recovery/decide-first: without a record recovery writes ABORTED, and a late decision to commit is rejected", () => {
    const it = prepared();
    expect(decide(it, ABORTED, 0)).toEqual({ type: "decided", decision: ABORTED });
    expect(decide(it, committed(it.at))).toEqual({ type: "decided", decision: ABORTED });
    resolve(it, ABORTED, "a", "b");
    expect(it.rig.value("a", it.rig.now())).toBeUndefined();
  });

  test("participant/forbidden: a prepare that comes after the ABORTED record is rejected at the anchor", () => {
    const rig = new TabletRig();
    const it = { rig, transaction: rig.begin(), at: rig.now() };
    expect(decide(it, ABORTED, 0)).toEqual({ type: "decided", decision: ABORTED });
    const id = rig.prepare(it.transaction, { writes: [writeOf("a", "1")] }, { at: it.at });
    expect(rig.response(id)).toEqual(FORBIDDEN);
    expect(stage(it, 1)).toEqual(FORBIDDEN);
  });

  test("ledger/durable-decision: the anchor commits only what it has prepared, at that attempt and timestamp", () => {
    for (const wrong of [
      ({ rig }: Prepared) => committed(rig.now()),
      ({ at }: Prepared) => committed(at, 2),
      ({ rig, transaction, at }: Prepared) => {
        rig.execute({ type: "resolve", transaction, decision: ABORTED, keys: keys("a", "b") });
        return committed(at);
      },
    ]) {
      const it = prepared();
      expect(decide(it, wrong(it))).toEqual({ type: "decided", decision: ABORTED });
    }
  });

  test("a later attempt replaces an earlier one, which is rejected when it is delivered again", () => {
    const it = prepared();
    const { rig, transaction } = it;
    const work = { writes: [writeOf("a", "2"), writeOf("b", "2")] };
    const at = rig.now();
    const again = rig.prepare(transaction, work, { at, attempt: 2 });
    const meanwhile = rig.prepare(transaction, work, { at: it.at, attempt: 1 });
    rig.applyAll();
    expect(rig.response(again)).toEqual(YES);
    expect(rig.response(meanwhile)).toEqual(FORBIDDEN);
    expect(rig.response(rig.prepare(transaction, work, { at, attempt: 2 }))).toEqual(YES);
    expect(rig.response(rig.prepare(transaction, work, { at: rig.now(), attempt: 2 }))).toEqual(FORBIDDEN);
    expect(decide(it, committed(at, 2))).toEqual({ type: "decided", decision: committed(at, 2) });
    expect(resolve(it, committed(at, 2), "a", "b")).toEqual({ type: "done" });
    expect(rig.value("a", at)).toBe("2");
    const copy = rig.prepare(transaction, work, { at: it.at, attempt: 1 });
    expect(rig.response(copy)?.type).not.toBe("yes");
    // It was prepared, and has ended.
    expect(rig.response(rig.prepare(transaction, work, { at, attempt: 2 }))).toEqual(YES);
    expect(rig.tablet.row("intent", utf8("a"))).toBeUndefined();
  });

  test("a transaction that has prepared cannot use a one-phase commit any more", () => {
    const { rig, transaction } = prepared();
    expect(rig.response(rig.commit(transaction, { writes: [writeOf("a", "2")] }))).toEqual(FORBIDDEN);
  });

  test("participant/deterministic: resolving twice, or without an intent, changes nothing", () => {
    const it = prepared();
    decide(it, committed(it.at));
    resolve(it, committed(it.at), "a", "b");
    const before = it.rig.dump();
    expect(resolve(it, committed(it.at), "a", "b", "c")).toEqual({ type: "done" });
    expect(resolve(it, ABORTED, "a", "b")).toEqual({ type: "done" });
    expect(
      it.rig.execute({ type: "resolve", transaction: it.transaction, decision: ABORTED, keys: keys("a") }),
    ).toEqual({
      type: "done",
    });
    expect(it.rig.dump()).toBe(before);
  });

  test("participant/version-origin: a decision about another attempt than the prepared one is rejected by the leader, and stops a replica", () => {
    const it = prepared();
    expect(resolve(it, committed(it.rig.now()), "a")).toMatchObject({ type: "unavailable" });
    const decision = committed(it.at, 2);
    const { transaction } = it;
    expect(() => it.rig.execute({ type: "resolve", transaction, decision, keys: keys("a") })).toThrow(
      "participant/version-origin",
    );
  });

  test("row 7: a new leader takes over the locks of intents, and accepts no write below its low-water mark", () => {
    const it = prepared();
    const { rig } = it;
    const writer = rig.begin();
    const early = rig.now();
    rig.elect();
    const lock = rig.lock(writer, "a");
    expect(rig.blocked.get(lock)?.by).toMatchObject([{ transaction: it.transaction, anchor: utf8("a") }]);
    expect(rig.response(rig.prepare(writer, { writes: [writeOf("c", "1")] }, { at: early }))).toMatchObject({
      type: "write-too-old",
    });
    resolve(it, ABORTED, "a", "b");
    expect(rig.response(lock)).toMatchObject({ type: "locked", seen: TIMESTAMP_ZERO });
  });

  test("row 7: a prepare of unknown outcome is settled by the decision to abort, whether it is applied or not", () => {
    for (const isInLog of [true, false]) {
      const rig = new TabletRig();
      const it = { rig, transaction: rig.begin(), at: rig.now() };
      const id = rig.prepare(it.transaction, { writes: [writeOf("a", "1"), writeOf("b", "1")] }, { at: it.at });
      rig.lose(0, { isInLog });
      expect(rig.response(id)).toEqual({ type: "unknown" });
      const read = rig.read("a", rig.now());
      expect(decide(it, ABORTED)).toEqual({ type: "decided", decision: ABORTED });
      resolve(it, ABORTED, "a", "b");
      expect(rig.response(read)).toEqual({ type: "values", values: [undefined] });
      expect(rig.leader.status()).toEqual({ locks: 0, waiting: 0, inFlight: 0, abandoned: 0 });
    }
  });
});

describe("staged commit and recovery", () => {
  test("a stage writes the record and the anchor's own intents in one entry, and the decision names its attempt", () => {
    const rig = new TabletRig();
    const it = { rig, transaction: rig.begin(), at: rig.now() };
    expect(stage(it, 1)).toEqual(YES);
    const inquire = { type: "inquire", transaction: it.transaction, anchor: utf8("a") } as const;
    expect(rig.call(inquire)).toEqual({
      type: "state",
      state: { type: "staging", attempt: 1, at: it.at, keys: keys("a", "b", "z") },
      heartbeatAgeMs: 0,
    });
    expect(decide(it, committed(it.at, 2))).toMatchObject({ type: "state" });
    expect(decide(it, committed(it.at), 1)).toEqual({ type: "decided", decision: committed(it.at) });
    expect(rig.call(inquire)).toMatchObject({ state: committed(it.at) });
    expect(stage(it, 1)).toEqual(YES); // delivered again
    expect(stage(it, 2, { at: rig.now() })).toEqual(FORBIDDEN);
  });

  test("participant/local-resolve: the decision resolves the intents of its own tablet, and requests that waited for them continue", () => {
    for (const decision of ["committed", "aborted"]) {
      const rig = new TabletRig();
      const it = { rig, transaction: rig.begin(), at: rig.now() };
      stage(it, 1);
      const read = rig.read("b", rig.now());
      const lock = rig.lock(rig.begin(), "b");
      expect([rig.response(read), rig.response(lock)]).toEqual([undefined, undefined]);
      const isCommitted = decision === "committed";
      decide(it, isCommitted ? committed(it.at) : ABORTED);
      const value = { timestamp: it.at, value: utf8("1") };
      expect(rig.response(read)).toEqual({ type: "values", values: [isCommitted ? value : undefined] });
      expect(rig.response(lock)).toMatchObject({ type: "locked", seen: isCommitted ? it.at : TIMESTAMP_ZERO });
      expect([...rig.tablet.rows("intent")]).toEqual([]);
      // A later `resolve` finds nothing to do, and makes no log entry.
      const decided = isCommitted ? committed(it.at) : ABORTED;
      const resolving = rig.send({
        type: "resolve",
        transaction: it.transaction,
        decision: decided,
        keys: keys("a", "b"),
      });
      expect(rig.response(resolving)).toEqual({ type: "done" });
      expect(rig.dump(rig.twin)).toBe(rig.dump());
    }
  });

  test("a stage that is delivered again, after its transaction was resolved and forgotten, leaves no record", () => {
    const rig = new TabletRig();
    const transaction = rig.begin();
    const horizon = rig.now();
    const it = { rig, transaction, at: rig.now() };
    const id = rig.send(stageOf(it, 1));
    const entry = rig.log[0]?.command;
    rig.applyAll();
    expect(rig.response(id)).toEqual(YES);
    decide(it, committed(it.at));
    resolve(it, committed(it.at), "a", "b");
    rig.execute({ type: "collect", horizon, forget: horizon });
    expect([...recordsOf(rig.tablet)]).toEqual([]);
    const before = rig.dump();
    expect(entry && rig.apply(entry)).toEqual(YES);
    expect(rig.dump()).toBe(before);
  });

  test("trap 3: a decision about an earlier attempt decides nothing, and its stage is rejected", () => {
    const rig = new TabletRig();
    const it = { rig, transaction: rig.begin(), at: rig.now() };
    stage(it, 1);
    const at = rig.now();
    expect(stage(it, 2, { at })).toEqual(YES);
    expect(stage(it, 1)).toEqual(FORBIDDEN);
    for (const decision of [ABORTED, committed(it.at)]) {
      expect(decide(it, decision, 1)).toMatchObject({ type: "state", state: { type: "staging", attempt: 2, at } });
    }
    expect(decide(it, committed(it.at))).toMatchObject({ type: "state" });
    expect(decide(it, committed(at, 2), 2)).toEqual({ type: "decided", decision: committed(at, 2) });
  });

  test("recovery that has read a record decides nothing if there is none, and never commits without one (recovery/names-attempt)", () => {
    const it = prepared();
    expect(decide(it, ABORTED, 1)).toMatchObject({ type: "state", state: { type: "none" } });
    expect(decide(it, committed(it.at), 0)).toMatchObject({ type: "state", state: { type: "none" } });
  });

  test("recovery/all-prepared: `forbid` finds what is prepared, also when it is a version already", () => {
    const it = prepared();
    expect(forbid(it)).toEqual({ type: "prepared" });
    expect(forbid(it, 1, "b")).toEqual({ type: "prepared" });
    decide(it, committed(it.at));
    resolve(it, committed(it.at), "b");
    expect(forbid(it)).toEqual({ type: "prepared" });
    expect(it.rig.value("b", it.at)).toBe("1");
  });

  test("recovery/all-prepared, participant/forbidden: what `forbid` does not find is never prepared by that attempt or an earlier one; a later one may prepare", () => {
    const rig = new TabletRig();
    const it = { rig, transaction: rig.begin(), at: rig.now() };
    expect(forbid(it, 2)).toEqual({ type: "forbidden" });
    const work = { writes: [writeOf("a", "1"), writeOf("b", "1")] };
    for (const attempt of [1, 2]) {
      expect(rig.response(rig.prepare(it.transaction, work, { at: rig.now(), attempt }))).toEqual(FORBIDDEN);
    }
    expect(forbid(it, 1)).toEqual({ type: "forbidden" });
    rig.elect();
    expect(rig.response(rig.prepare(it.transaction, work, { at: rig.now(), attempt: 2 }))).toEqual(FORBIDDEN);
    const next = rig.prepare(it.transaction, work, { at: rig.now(), attempt: 3 });
    rig.applyAll();
    expect(rig.response(next)).toEqual(YES);
  });

  test("recovery/all-prepared: prepared at another timestamp, or only in part, is not prepared", () => {
    const it = prepared();
    expect(forbid({ ...it, at: it.rig.now() })).toEqual({ type: "forbidden" });
    expect(forbid(prepared(), 1, "a", "b", "c")).toEqual({ type: "forbidden" });
  });

  test("a `forbid` behind a prepare in the log finds it; one before it rejects it", () => {
    const rig = new TabletRig();
    const it = { rig, transaction: rig.begin(), at: rig.now() };
    const request = { type: "forbid", transaction: it.transaction, attempt: 1, at: it.at, keys: keys("a") } as const;
    rig.prepare(it.transaction, { writes: [writeOf("a", "1")] }, { at: it.at });
    const behind = rig.send(request);
    rig.applyAll();
    expect(rig.response(behind)).toEqual({ type: "prepared" });

    const other = { rig, transaction: rig.begin(), at: rig.now() };
    const before = rig.send({ ...request, transaction: other.transaction, at: other.at, keys: keys("c") });
    const prepare = rig.prepare(other.transaction, { writes: [writeOf("c", "1")] }, { at: other.at });
    rig.applyAll();
    expect(rig.response(before)).toEqual({ type: "forbidden" });
    expect(rig.response(prepare)).toEqual(FORBIDDEN);
    expect(rig.leader.status()).toMatchObject({ inFlight: 0 });
  });

  test("recovery/anchor-decides: silence counts from the first inquiry, from the last heartbeat, and again after an election", () => {
    const it = prepared();
    const { rig, transaction } = it;
    const heartbeatAgeMs = (): number => {
      const response = rig.call({ type: "inquire", transaction, anchor: utf8("a") });
      return response.type === "state" ? response.heartbeatAgeMs : -1;
    };
    expect(heartbeatAgeMs()).toBe(0);
    rig.nowMs += 700;
    expect(heartbeatAgeMs()).toBe(700);
    rig.call({ type: "heartbeat", transaction, anchor: utf8("a") });
    rig.nowMs += 30;
    expect(heartbeatAgeMs()).toBe(30);
    rig.elect();
    expect(heartbeatAgeMs()).toBe(0);
  });
});

describe("garbage collection of records", () => {
  test("ledger/true-outcome: records are deleted up to a timestamp of their own, and then the outcome is unknown", () => {
    const first = prepared();
    const { rig } = first;
    decide(first, committed(first.at));
    resolve(first, committed(first.at), "a", "b");
    const second = { rig, transaction: rig.begin(), at: rig.now() };
    decide(second, ABORTED, 0);
    forbid(second, 1, "c");
    const horizon = rig.now();
    const third = rig.begin();
    const kept = { rig, transaction: third, at: rig.now() };
    decide(kept, ABORTED, 0);
    rig.execute({ type: "collect", horizon, forget: TIMESTAMP_ZERO });
    expect(decide(second, committed(second.at))).toEqual({ type: "decided", decision: ABORTED });
    rig.execute({ type: "collect", horizon: TIMESTAMP_ZERO, forget: rig.now() });
    // A final response, so that `recovery.ts` does not ask forever.
    for (const it of [first, second]) {
      expect(decide(it, committed(it.at))).toEqual(FORBIDDEN);
      expect(decide(it, ABORTED)).toEqual(FORBIDDEN);
      expect(decide(it, ABORTED, 0)).toEqual(FORBIDDEN);
    }
    expect(decide(kept, committed(kept.at))).toEqual({ type: "decided", decision: ABORTED });
    expect([...rig.tablet.rows("rejection")]).toEqual([]);
    // A forgotten transaction is rejected because of its age.
    const late = rig.prepare(second.transaction, { writes: [writeOf("c", "1")] });
    expect(rig.response(late)).toEqual(FORBIDDEN);
    expect(forbid(second, 1, "c")).toEqual({ type: "forbidden" });
    expect([...rig.tablet.rows("rejection")]).toEqual([]);
  });
});
