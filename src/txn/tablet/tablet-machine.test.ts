/**
 * The state machine over real stores. Replicas of the same log agree on every result and on the state, whether they
 * applied the whole log, were restored from a snapshot, or started from a checkpoint.
 */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { groupId, logIndex, sessionId, term } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { ROW_UNITS, SliceMeter } from "../../base/slices.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { isLong } from "../../sim/testing/engines.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { TransactionId, Write } from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import type { TabletCommand } from "./tablet-command.ts";
import { encodeCommand, encodeResult } from "./tablet-command-codec.ts";
import { TabletMachine } from "./tablet-machine.ts";
import { metadataOf } from "./transaction-records.ts";

const ports = { kernels: nodeKernels, clock: new ManualClock() };
const point = (index: number) => ({
  index: logIndex(index),
  term: term(1),
  session: sessionId(1),
  sequence: index,
});

class Replica {
  readonly engine = new MapEngine(nodeKernels);
  share = new SharedEngine(this.engine);
  store: TabletStore;
  machine: TabletMachine;
  readonly children: number[] = [];
  readonly tablet: number;

  constructor(tablet = 1, on?: Replica) {
    this.tablet = tablet;
    if (on !== undefined) {
      this.engine = on.engine;
      this.share = on.share;
    }
    [this.store, this.machine] = this.#open();
  }

  #open(): [TabletStore, TabletMachine] {
    const store = new TabletStore({
      tablet: groupId(this.tablet),
      range: EVERY_KEY,
      sharedEngine: this.share,
      ...ports,
    });
    const children = { isKnown: () => false, onDurable: (child: number) => void this.children.push(child) };
    return [store, new TabletMachine({ store, children })];
  }

  /** Loses the memory. Returns the meta data of the last checkpoint. */
  async reopen(): Promise<number> {
    this.share = new SharedEngine(this.engine);
    [this.store, this.machine] = this.#open();
    const meta = await this.machine.durable.load();
    return meta === undefined ? 0 : Number(new TextDecoder().decode(meta));
  }

  checkpoint(applied: number): Promise<void> {
    return this.machine.durable.checkpoint(utf8(String(applied)));
  }
}

const names = ["a", "b", "c", "d", "e"];

/** Commands of transactions in all states, in random order. */
class Commands {
  readonly #prng: Prng;
  #clock = 1_000;
  readonly #transactions: { readonly id: TransactionId; at: Timestamp; attempt: number }[] = [];

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  #now(): Timestamp {
    return timestamp(++this.#clock);
  }

  next(machine: TabletMachine): TabletCommand<Write> {
    const prng = this.#prng;
    if (this.#transactions.length < 4 || prng.below(4) === 0) {
      const id = transactionId({ start: this.#now(), process: 1, counter: this.#clock % 1_000 });
      this.#transactions.push({ id, at: this.#now(), attempt: 1 });
      if (this.#transactions.length > 8) this.#transactions.shift();
    }
    const one = prng.pick(this.#transactions);
    if (prng.below(6) === 0) {
      one.attempt++;
      one.at = this.#now();
    }
    const { id: transaction, at, attempt } = one;
    const keys = names.filter(() => prng.below(3) === 0).map(utf8);
    const some = keys.length === 0 ? [utf8("a")] : keys;
    const anchor = utf8("a");
    const writes = some.map((key) => {
      const value = prng.below(5) === 0 ? undefined : utf8(`${at}`);
      return { key, value, strength: prng.pick(["update", "no-key-update"] as const) };
    });
    const locks = prng.below(2) === 0 ? [] : [{ key: utf8("b"), strength: "share" as const, seen: timestamp(at - 5) }];
    const absent = prng.below(6) === 0 ? [utf8("d")] : [];
    const reads = prng.below(3) === 0 ? [{ from: utf8("b"), to: utf8("d") }] : [];
    const work = { writes, locks, absent, reads, snapshot: timestamp(Math.max(1, at - prng.below(20))) };
    switch (prng.below(10)) {
      case 0:
      case 1:
        return { type: "one-phase-commit", term: term(1), transaction, at: this.#now(), work };
      case 2:
      case 3:
      case 4: {
        const staged = prng.below(2) === 0 ? undefined : some;
        return {
          type: "prepare",
          term: term(prng.below(12) === 0 ? 2 : 1),
          transaction,
          attempt,
          at,
          anchor,
          staged,
          work,
        };
      }
      case 5: {
        const committed = prng.below(2) === 0;
        const ifAttempt = prng.below(3) === 0 ? prng.below(3) : undefined;
        const decision = committed ? ({ type: "committed", attempt, at } as const) : ({ type: "aborted" } as const);
        return { type: "decide", transaction, anchor, decision, ifAttempt };
      }
      case 6:
      case 7: {
        // Resolves with the decision that stands. Another one would be a bug, and stop the replica.
        const record = machine.query({ type: "record", transaction });
        const state = record.type === "record" ? record.state : undefined;
        const decision = state?.type === "committed" || state?.type === "aborted" ? state : undefined;
        if (decision !== undefined) return { type: "resolve", transaction, decision, keys: names.map(utf8) };
        return { type: "forbid", transaction, attempt, at, keys: some };
      }
      case 8: {
        const report = machine.query({ type: "intents", from: utf8(""), limit: 9 });
        const [intent] = report.type === "intents" ? report.intents : [];
        if (intent === undefined) return { type: "forbid", transaction, attempt, at, keys: some };
        return {
          type: "forbid",
          transaction: intent.transaction,
          attempt: intent.attempt,
          at: intent.at,
          keys: [intent.key],
        };
      }
      default: {
        const horizon = timestamp(Math.max(0, this.#clock - 60));
        return { type: "collect", horizon, forget: prng.below(2) === 0 ? horizon : TIMESTAMP_ZERO };
      }
    }
  }
}

describe("TabletMachine", () => {
  test("participant/deterministic: replicas agree, whether they applied the whole log or came by snapshots, checkpoints and crashes", async () => {
    const seen = new Map<string, number>();
    for (let seed = 1; seed <= 6; seed++) {
      const prng = new Prng(seed);
      const commands = new Commands(prng);
      const [steady, installed, crashing] = [new Replica(), new Replica(), new Replica()];
      const log: Uint8Array[] = [];
      for (let index = 1; index <= 250; index++) {
        const bytes = encodeCommand(commands.next(steady.machine));
        log.push(bytes);
        const results = [steady, installed, crashing].map(({ machine }) => {
          const result = machine.apply(bytes, point(index));
          seen.set(result.type, (seen.get(result.type) ?? 0) + 1);
          return Buffer.from(encodeResult(result)).toString("hex");
        });
        expect(new Set(results).size).toBe(1);
        if (prng.below(25) === 0) await crashing.checkpoint(index);
        if (prng.below(40) === 0) {
          for (let at = await crashing.reopen(); at < log.length; at++) {
            crashing.machine.apply(log[at] ?? new Uint8Array(0), point(at + 1));
          }
        }
        if (prng.below(50) === 0) {
          const snapshot = steady.machine.snapshot();
          await installed.machine.restore(snapshot.chunks());
          snapshot.close();
          await installed.checkpoint(index);
        }
        if (index % 25 === 0) {
          const digest = await steady.store.digest();
          expect(await installed.store.digest()).toEqual(digest);
          expect(await crashing.store.digest()).toEqual(digest);
        }
      }
    }
    for (const type of [
      "yes",
      "write-too-old",
      "no",
      "decided",
      "undecided",
      "prepared",
      "forbidden",
      "done",
      "stale-term",
    ]) {
      expect([type, seen.get(type) ?? 0, (seen.get(type) ?? 0) > 5]).toEqual([type, seen.get(type) ?? 0, true]);
    }
  });

  test("a command in slices does what it does in one step, and until its end every reader sees the state before it", async () => {
    const shown = async ({ store }: Replica): Promise<unknown> => ({
      digest: await store.digest(),
      versions: Array.from(store.scan(EVERY_KEY, { at: TIMESTAMP_MAX }), ([key, version]) => [
        [...key],
        version.timestamp,
      ]),
      intents: Array.from(store.rows("intent"), ([key, bytes]) => [...key, ...bytes]),
      latest: names.map((name) => store.latest(utf8(name))?.timestamp),
    });
    const sliced = new Set<string>();
    for (let seed = 1; seed <= 20 && (isLong || sliced.size < 4); seed++) {
      const prng = new Prng(seed);
      const commands = new Commands(prng);
      const [atOnce, slicing] = [new Replica(), new Replica()];
      for (let index = 1; index <= 250; index++) {
        const command = commands.next(atOnce.machine);
        const bytes = encodeCommand(command);
        const before = await shown(atOnce);
        const saving = prng.below(8) === 0 ? slicing.checkpoint(index - 1) : undefined; // it ends between the slices
        const meter = new SliceMeter(ROW_UNITS * (1 + prng.below(2)));
        const steps = slicing.machine.applyInSlices(bytes, point(index), meter) ?? expect.unreachable();
        let step = steps.next();
        await saving;
        for (; step.done !== true; step = steps.next()) {
          expect(await shown(slicing)).toEqual(before);
          sliced.add(command.type);
          meter.refill();
        }
        expect(encodeResult(step.value)).toEqual(encodeResult(atOnce.machine.apply(bytes, point(index))));
        expect(await shown(slicing)).toEqual(await shown(atOnce));
      }
    }
    expect([...sliced].sort()).toEqual(["decide", "one-phase-commit", "prepare", "resolve"]);
  });

  test("a snapshot replaces a command that is half applied", async () => {
    const [ahead, behind] = [new Replica(), new Replica()];
    const writes = names.map((name): Write => ({ key: utf8(name), value: utf8("1"), strength: "update" }));
    const work = { writes, locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
    const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
    const bytes = encodeCommand({ type: "one-phase-commit", term: term(1), transaction, at: timestamp(9), work });
    ahead.machine.apply(bytes, point(1));
    const steps = behind.machine.applyInSlices(bytes, point(1), new SliceMeter(1)) ?? expect.unreachable();
    while (behind.store.sizeBytes === 0) steps.next();
    await expect(behind.checkpoint(0)).rejects.toThrow("tablet-store/exact-checkpoint");
    await behind.store.measure();
    expect(behind.store.sizeBytes, "a measure of the state before does not forget the part").toBeGreaterThan(0);
    const snapshot = ahead.machine.snapshot();
    await behind.machine.restore(snapshot.chunks());
    snapshot.close();
    expect(behind.store.latest(utf8("e"))?.timestamp).toBe(9);
    expect(await behind.store.digest()).toEqual(await ahead.store.digest());
  });

  test("a split gives the new tablet its intents and records, and opens it when it is durable", async () => {
    const replica = new Replica();
    const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
    const other = transactionId({ start: timestamp(6), process: 1, counter: 2 });
    const write = (key: string): Write => ({ key: utf8(key), value: utf8("1"), strength: "update" });
    const work = { locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
    let index = 0;
    const apply = (command: TabletCommand<Write>) => replica.machine.apply(encodeCommand(command), point(++index));
    const common = { type: "prepare", term: term(1), attempt: 1, at: timestamp(10) } as const;
    const [low, high] = [utf8("b"), utf8("x")];
    apply({
      ...common,
      transaction,
      anchor: high,
      staged: [low, high],
      work: { ...work, writes: [write("b"), write("x")] },
    });
    apply({
      ...common,
      transaction: other,
      anchor: low,
      at: timestamp(11),
      staged: undefined,
      work: { ...work, writes: [write("c")] },
    });
    apply({ type: "decide", transaction: other, anchor: low, decision: { type: "aborted" }, ifAttempt: undefined });
    apply({ type: "forbid", transaction: other, attempt: 1, at: timestamp(12), keys: [high] });
    const meta = utf8("1");
    expect(apply({ type: "split", at: utf8("m"), child: groupId(7), epoch: 2, meta })).toEqual({ type: "done" });
    expect(replica.children).toEqual([]);
    expect(replica.machine.durable.dirtyBytes()).toBe(Number.MAX_SAFE_INTEGER);
    await replica.checkpoint(index);
    expect(replica.children).toEqual([7]);

    const child = new Replica(7, replica);
    expect(Buffer.from((await child.machine.durable.load()) ?? [])).toEqual(Buffer.from(meta));
    const metadata = [replica, child].map(({ machine }) => machine.query({ type: "metadata" }));
    expect(metadata).toEqual([
      { type: "metadata", range: { from: utf8(""), to: utf8("m") }, epoch: 2, horizon: 0, forgotten: 0 },
      { type: "metadata", range: { from: utf8("m"), to: undefined }, epoch: 2, horizon: 0, forgotten: 0 },
    ]);
    expect(metadataOf(child.store).epoch).toBe(2);
    const intentsOf = ({ machine }: Replica): unknown => machine.query({ type: "intents", from: utf8(""), limit: 9 });
    expect(intentsOf(child)).toMatchObject({ intents: [{ key: high, transaction }] });
    expect(intentsOf(replica)).toMatchObject({ intents: [{ key: low, transaction }, { transaction: other }] });
    const recordIn = ({ machine }: Replica, id: TransactionId): unknown =>
      machine.query({ type: "record", transaction: id });
    expect(recordIn(child, transaction)).toMatchObject({ state: { type: "staging" } });
    expect(recordIn(replica, transaction)).toMatchObject({ state: { type: "none" } });
    expect(recordIn(replica, other)).toMatchObject({ state: { type: "aborted" } });
    expect(child.machine.query({ type: "staging", limit: 9 })).toEqual({
      type: "staging",
      transactions: [transaction],
    });

    // The commit of the transaction continues in both halves.
    const decision = { type: "committed", attempt: 1, at: timestamp(10) } as const;
    const childApply = (command: TabletCommand<Write>) => child.machine.apply(encodeCommand(command), point(++index));
    expect(childApply({ type: "decide", transaction, anchor: high, decision, ifAttempt: 1 })).toMatchObject({
      decision,
    });
    expect(childApply({ type: "resolve", transaction, decision, keys: [high] })).toEqual({ type: "done" });
    expect(apply({ type: "resolve", transaction, decision, keys: [low] })).toEqual({ type: "done" });
    expect(child.store.latest(high)?.timestamp).toBe(10);
    expect(replica.store.latest(low)?.timestamp).toBe(10);
    const late = { ...common, transaction: other, anchor: high, at: timestamp(12), staged: undefined };
    expect(childApply({ ...late, work: { ...work, writes: [write("x")] } })).toMatchObject({ type: "no" });
  });
});
