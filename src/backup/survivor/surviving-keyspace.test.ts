/**
 * What counts of the tablets of a last node: the newest versions (recover/newest-version-wins), and the writes of transactions in doubt (recover/prepared-writes).
 */
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { groupId, term } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { encodeRunMeta } from "../../txn/runs/run-records.ts";
import { Participant } from "../../txn/tablet/participant.ts";
import { encodeIntent, setRecord } from "../../txn/tablet/transaction-records.ts";
import type { RecordState } from "../../txn/tablet-protocol.ts";
import { batchOf } from "../../txn/testing/programs.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { SurvivingKeyspace } from "./surviving-keyspace.ts";
import { SurvivingTablet } from "./surviving-tablet.ts";

const range = (from: string, to?: string): KeyRange => ({
  from: utf8(from),
  to: to === undefined ? undefined : utf8(to),
});
/** A stored value has its strength before it. */
const stored = (text: string): Uint8Array => Uint8Array.of(0, ...utf8(text));
const txn = (counter: number) => transactionId({ start: timestamp(5), process: 1, counter });

class Tablet extends NaiveTablet {
  put(key: string, at: number, value: string | undefined): this {
    this.putVersion(utf8(key), { timestamp: timestamp(at), value: value === undefined ? undefined : stored(value) });
    return this;
  }

  /** Transaction `number` has prepared a write at 100 × its number, and is decided at `anchor`. */
  prepare(key: string, number: number, anchor: string): this {
    const at = timestamp(100 * number);
    const intent = { transaction: txn(number), attempt: 1, at, anchor: utf8(anchor), stored: stored(`by ${number}`) };
    this.setRow("intent", utf8(key), encodeIntent(intent));
    return this;
  }

  /** Transaction `number` has a run with these rows, and is decided at `anchor`. */
  flush(rows: Readonly<Record<string, unknown>>, number: number, anchor: string, isSealed: boolean): this {
    const { segment } = batchOf(Object.entries(rows), { strength: "update" });
    const meta = encodeRunMeta({ anchor: utf8(anchor), isSealed });
    this.addToRun(txn(number), { segment, range: this.range, firstSequence: 0, meta });
    return this;
  }

  decide(number: number, anchor: string, state: Exclude<RecordState, { type: "none" }>): this {
    setRecord(this, txn(number), { anchor: utf8(anchor), state });
    return this;
  }

  /** Raises the horizon above all transactions, and forgets their records. */
  collect(): this {
    const command = { type: "collect", horizon: timestamp(500), forget: timestamp(400) } as const;
    new Participant({ state: this, split: () => undefined }).apply(command, term(1));
    return this;
  }
}

const keyspace = (...tablets: readonly TabletState[]): SurvivingKeyspace =>
  new SurvivingKeyspace(tablets.map((state, i) => ({ tablet: groupId(1_000 + i), state })));

const rowsOf = (space: SurvivingKeyspace): Readonly<Record<string, string>> =>
  Object.fromEntries([...space.pages()].flat().map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]));

const committed = (number: number) => ({ type: "committed", attempt: 1, at: timestamp(100 * number) }) as const;

describe("SurvivingKeyspace", () => {
  test("reads all tablets in key order, page by page, and names each missing range once", () => {
    const first = new Tablet(range("", "c"));
    for (let i = 0; i < 300; i++) first.put(`a${String(i).padStart(3, "0")}`, i + 1, String(i));
    const space = keyspace(new Tablet(range("m")).put("z", 1, "last").put("y", 1, undefined), first);
    const keys = [...space.pages()].flat().map(({ key }) => fromUtf8(key));
    expect(keys).toEqual([...Array.from({ length: 300 }, (_, i) => `a${String(i).padStart(3, "0")}`), "z"]);
    expect(space.missing).toEqual([range("c", "m")]);
    expect(keyspace().missing).toEqual([range("")]);
    expect(keyspace(new Tablet(range("c", "f")), new Tablet(range("f", "g"))).missing).toEqual([
      range("", "c"),
      range("g"),
    ]);
  });

  test("recover/newest-version-wins: of two tablets with the same keys the newest version counts, and a collected deletion is one", () => {
    const grown = new Tablet(range("")).put("b", 30, "new").put("n", 60, "here").put("p", 40, undefined);
    grown.raiseHorizon(timestamp(50));
    const stale = new Tablet(range("m")).put("m", 20, "deleted long ago").put("n", 10, "old").put("p", 10, "gone");
    stale.put("q", 70, "only here");
    expect(rowsOf(keyspace(stale, grown))).toEqual({ b: "new", n: "here", q: "only here" });
  });

  test("recover/newest-version-wins: a parent's horizon after a split in its log does not delete the child's keys", () => {
    const sharedEngine = new SharedEngine(new MapEngine(nodeKernels));
    const ports = { sharedEngine, kernels: nodeKernels, clock: new ManualClock() };
    const parent = new SurvivingTablet(new TabletStore({ tablet: groupId(1), range: range(""), ...ports }));
    parent.putVersion(utf8("m"), { timestamp: timestamp(10), value: stored("before") });
    parent.raiseHorizon(timestamp(20));
    const child = { tablet: groupId(2), at: utf8("m"), meta: utf8(""), isKnown: true, onDurable: () => undefined };
    parent.split({ ...child, side: () => "both" });
    parent.raiseHorizon(timestamp(50));
    expect(parent.horizon).toBe(50);
    const fromSnapshot = new Tablet(range("m")).put("m", 10, "before").put("n", 30, "after");
    expect(rowsOf(keyspace(parent.store, fromSnapshot))).toEqual({ m: "before", n: "after" });
  });

  test("recover/prepared-writes: a run counts if it is committed, or is sealed and its decision is lost", () => {
    const many = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`b${String(i).padStart(3, "0")}`, i]));
    const left = new Tablet(range("", "m"))
      .put("a", 1, "old")
      .put("c", 1, "old")
      .put("d", 1, "old")
      .put("e", 900, "old");
    left.flush({ a: undefined, ...many }, 1, "n", true).flush({ c: 2 }, 2, "n", true);
    left.flush({ d: 3 }, 3, "z", false).flush({ e: 4 }, 4, "z", true);
    const space = keyspace(left, new Tablet(range("m", "t")).decide(1, "n", committed(1)));
    const values = Object.fromEntries(Object.entries(many).map(([key, value]) => [key, String(value)]));
    expect(rowsOf(space)).toEqual({ ...values, c: "old", d: "old", e: "4" });
    expect(space.unfinished).toEqual({ kept: 2, rolledBack: 2 });
  });

  test("recover/prepared-writes: a child's decision counts, although its parent still has the prepared record", () => {
    const parent = new Tablet(range("")).flush({ a: 1 }, 1, "n", true);
    parent.decide(1, "n", { type: "prepared", spans: [range("")], description: utf8("") });
    const child = new Tablet(range("m")).decide(1, "n", committed(1)).put("z", 100, "1");
    expect(rowsOf(keyspace(parent, child))).toEqual({ a: "1", z: "1" });
  });

  test("recover/prepared-writes: a decided transaction counts as decided, and an undecided one is rolled back", () => {
    const left = new Tablet(range("", "m")).put("a", 1, "old").put("b", 1, "old").put("c", 1, "old");
    left.prepare("a", 1, "z").prepare("b", 2, "z").prepare("c", 3, "z");
    const right = new Tablet(range("m")).decide(1, "z", committed(1)).decide(2, "z", { type: "aborted" });
    const space = keyspace(left, right);
    expect(rowsOf(space)).toEqual({ a: "by 1", b: "old", c: "old" });
    expect(space.unfinished).toEqual({ kept: 1, rolledBack: 2 });
  });

  test("recover/prepared-writes: a staged transaction counts if all its writes are there, prepared or resolved", () => {
    const staging = (number: number, ...keys: readonly string[]) =>
      ({ type: "staging", attempt: 1, at: timestamp(100 * number), keys: keys.map(utf8) }) as const;
    const left = new Tablet(range("", "m")).put("b", 1, "old");
    left.prepare("a", 1, "a").decide(1, "a", staging(1, "a", "x"));
    left.prepare("b", 2, "b").decide(2, "b", staging(2, "b", "y"));
    left.prepare("c", 3, "c").decide(3, "c", staging(3, "c", "z"));
    const right = new Tablet(range("m")).prepare("x", 1, "a").put("z", 300, "by 3");
    const space = keyspace(left, right);
    expect(rowsOf(space)).toEqual({ a: "by 1", b: "old", c: "by 3", x: "by 1", z: "by 3" });
    expect(space.unfinished).toEqual({ kept: 2, rolledBack: 1 });
  });

  test("recover/prepared-writes: a write is kept if the tablet that decides is lost", () => {
    const space = keyspace(new Tablet(range("m")).put("x", 1, "old").prepare("x", 1, "a"));
    expect(rowsOf(space)).toEqual({ x: "by 1" });
  });

  test("recover/prepared-writes: a state from before a split does not show that a transaction has not committed", () => {
    const left = new Tablet(range("", "m")).prepare("a", 1, "z").flush({ b: 2 }, 2, "z", true);
    left.prepare("c", 3, "c");
    left.decide(3, "c", { type: "staging", attempt: 1, at: timestamp(300), keys: [utf8("c"), utf8("z")] });
    left.prepare("d", 4, "z").flush({ e: 5 }, 5, "z", true);
    const old = new Tablet(range("")).decide(4, "z", { type: "aborted" }).decide(5, "z", { type: "aborted" });
    const tablet = groupId(1_000);
    const space = new SurvivingKeyspace([
      { tablet, state: left },
      { tablet, state: old, within: range("m") },
    ]);
    expect(rowsOf(space)).toEqual({ a: "by 1", b: "2", c: "by 3" });
  });

  test("recover/forgotten-records: the anchor's version shows whether a lagging tablet's intent was committed", () => {
    const left = new Tablet(range("", "m")).prepare("a", 1, "y").prepare("b", 2, "z");
    const right = new Tablet(range("m")).put("y", 100, "by 1").put("y", 600, "later").put("z", 1, "old");
    right.decide(1, "y", committed(1)).decide(2, "z", { type: "aborted" }).collect();
    const space = keyspace(left, right);
    expect(rowsOf(space)).toEqual({ a: "by 1", y: "later", z: "old" });
    expect([space.unfinished, space.unknownOutcomes]).toEqual([{ kept: 1, rolledBack: 1 }, 0]);
  });

  test("recover/forgotten-records: a current replica of one key decides the transaction's other intents", () => {
    const parent = new Tablet(range("")).prepare("a", 1, "z").prepare("n", 1, "z").prepare("b", 2, "b");
    parent.decide(2, "b", { type: "staging", attempt: 1, at: timestamp(200), keys: [utf8("b"), utf8("p")] });
    const child = new Tablet(range("m")).put("n", 100, "by 1").put("p", 1, "old").collect();
    const space = keyspace(parent, child);
    expect(rowsOf(space)).toEqual({ a: "by 1", n: "by 1", p: "old" });
    expect(space.unknownOutcomes).toBe(0);
  });

  test("recover/forgotten-records: the outcome is unknown if the other keys were overwritten or deleted", () => {
    const left = new Tablet(range("", "m")).prepare("a", 1, "y").flush({ b: 2 }, 2, "z", true).prepare("c", 3, "c");
    left.decide(3, "c", { type: "staging", attempt: 1, at: timestamp(300), keys: [utf8("c"), utf8("x")] });
    const space = keyspace(left, new Tablet(range("m")).put("y", 450, "later").collect());
    expect(rowsOf(space)).toEqual({ c: "by 3", y: "later" });
    expect([space.unfinished, space.unknownOutcomes]).toEqual([{ kept: 1, rolledBack: 2 }, 3]);
  });

  test("recover/resolved-elsewhere: an intent from before a split does not replace the child's value", () => {
    const parent = new Tablet(range("")).put("n", 1, "old").prepare("n", 1, "n");
    parent.decide(1, "n", { type: "staging", attempt: 1, at: timestamp(100), keys: [utf8("n"), utf8("z")] });
    const space = keyspace(parent, new Tablet(range("m")).put("n", 1, "old").collect());
    expect(rowsOf(space)).toEqual({ n: "old" });
    expect(space.unfinished).toEqual({ kept: 0, rolledBack: 0 });
  });
});
