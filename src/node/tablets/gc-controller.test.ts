/**
 * What the controller sends to tablets, when, and with what effect. Under faults: `test/sim/txn/seeds.test.ts`,
 * `test/sim/keyspace.test.ts`.
 */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { type GroupId, groupId, nodeId, term } from "../../base/ids.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import { FakeObserver } from "../../sim/testing/fake-ports.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { Participant } from "../../txn/tablet/participant.ts";
import type { TabletResult } from "../../txn/tablet/tablet-command.ts";
import { intentOn, recordOf } from "../../txn/tablet/transaction-records.ts";
import { NO_WORK } from "../../txn/testing/tablet-rig.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { GcController } from "./gc-controller.ts";
import type { TabletCall } from "./tablet-call-wire.ts";

/** A controller with `historyMs` of one second, whose directory names these tablets. `now` is the oracle's time. */
class Collecting {
  readonly #clock = new ManualClock();
  readonly #collector: GcController;
  now: number;

  constructor(tablets: readonly GroupId[], now: number, response: (call: TabletCall) => TabletResult | undefined) {
    this.now = now;
    const descriptors = tablets.map((tablet) => ({ tablet, range: EVERY_KEY, epoch: 1, replicas: [nodeId(1)] }));
    this.#collector = new GcController({
      ports: { clock: this.#clock, observer: new FakeObserver() },
      directory: new MapDirectory(),
      // the part of the map that it uses
      map: () => ({ isBootstrapped: true, version: 1, descriptors }) as unknown as TabletMap,
      meta: { isReadyLeader: true, onChange: () => () => undefined },
      timestamps: {
        next: () => Promise.resolve(timestamp(this.now)),
        take: () => Promise.reject(new Error("not asked")),
      } as never,
      calls: { call: async (_, call) => response(call) as never }, // it only proposes
      historyMs: 1_000,
    });
  }

  /** There are two rounds a second. */
  async pass(rounds: number, step: number): Promise<void> {
    for (let i = 0; i < rounds; i++) {
      this.now += step;
      await this.#clock.advance(500);
      await settle();
    }
  }

  close(): Promise<void> {
    return this.#collector.close();
  }
}

test("overwritten versions stay for `historyMs`, however fast the timestamps rise after a pause", async () => {
  const horizons: Timestamp[] = [];
  const collecting = new Collecting([groupId(1_000)], 1_000_000, (call) => {
    if (call.type === "propose" && call.command.type === "collect") horizons.push(call.command.horizon);
    return undefined;
  });
  await collecting.pass(2, 500_000); // the timestamp of one second ago is not known yet
  expect(horizons.splice(0)).toEqual([0, 0]); // safe-point/open-runs: these rounds only ask
  await collecting.pass(1, 500_000);
  expect(horizons).toEqual([1_500_000]);
  await collecting.pass(2, 20_000_000); // the timestamps run faster than the clock
  expect(horizons).toEqual([1_500_000, 2_000_000, 2_500_000]);
  await collecting.close();
});

test("safe-point/open-runs: the horizon passes a run that has ended, while another tablet does not respond", async () => {
  let horizon = 0;
  let run: { readonly oldestRun?: Timestamp } = { oldestRun: timestamp(500) };
  const collecting = new Collecting([groupId(1_000), groupId(1_001)], 1_000, (call) => {
    if (call.type !== "propose" || call.command.type !== "collect" || call.tablet !== 1_000) return undefined;
    ({ horizon } = call.command);
    return { type: "collected", range: { from: utf8(""), to: utf8("m") }, settled: timestamp(0), ...run };
  });
  await collecting.pass(4, 1_000);
  expect(horizon).toBe(499);
  run = {};
  await collecting.pass(2, 1_000);
  expect(horizon).toBe(5_000);
  await collecting.close();
});

test("gc-progress/survives-leaders, gc-progress/clock-lags: each leader stays for less than a round", async () => {
  const directory = new MapDirectory();
  const descriptors = [{ tablet: groupId(1_000), replicas: [nodeId(1)] }];
  /** Real time, and the oracle's. */
  let nowMs = 10_000;
  let horizon = 0;
  const start = async (uptimeMs: number) => {
    const clock = new ManualClock();
    await clock.advance(uptimeMs);
    const listeners: (() => void)[] = [];
    const onChange = (listener: () => void) => {
      listeners.push(listener);
      return () => undefined;
    };
    const meta = { isReadyLeader: false, onChange };
    const controller = new GcController({
      ...{ directory, meta, historyMs: 1_000 },
      ports: { clock, observer: new FakeObserver() },
      map: () => ({ isBootstrapped: true, descriptors }) as unknown as TabletMap,
      timestamps: { next: () => Promise.resolve(timestamp(nowMs)) } as never,
      calls: {
        call: async (_, call) => {
          if (call.type === "propose" && call.command.type === "collect") horizon = call.command.horizon;
          return undefined;
        },
      },
    });
    return { clock, meta, listeners, controller };
  };
  const nodes = [await start(0), await start(3_600_000), await start(60_000)];
  for (let step = 0; step < 60; step++) {
    nowMs += 100;
    const leader = nodes[Math.floor(step / 2) % 3];
    for (const node of nodes) {
      node.meta.isReadyLeader = node === leader;
      for (const listener of node.listeners) listener();
      if (node !== leader) await node.clock.advance(100);
    }
    await leader?.clock.advance(100);
    await settle();
    expect(horizon).toBeLessThanOrEqual(nowMs - 1_000);
    if (step > 20) expect(horizon).toBeGreaterThan(nowMs - 1_600);
  }
  for (const { controller } of nodes) await controller.close();
});

test("a committed transaction keeps its record while a tablet that the directory does not know yet has an intent of it", async () => {
  const tablet = (from: string, to?: string): Participant => {
    const range = { from: utf8(from), to: to === undefined ? undefined : utf8(to) };
    return new Participant({ state: new NaiveTablet(range), split: () => undefined });
  };
  const first = tablet("", "m");
  const cut = tablet("m", "t"); // the split is in the tablet's log; the directory still has the whole range
  const child = tablet("t");
  const [transaction, at] = [
    transactionId({ start: timestamp(1_000_001), process: 1, counter: 1 }),
    timestamp(1_000_002),
  ];
  const decision = { type: "committed", attempt: 1, at } as const;
  const anchor = utf8("a");
  for (const [holder, key] of [
    [first, anchor],
    [child, utf8("z")],
  ] as const) {
    const work = { ...NO_WORK, writes: [{ key, strength: "update" as const, stored: utf8("\0v") }] };
    const prepare = {
      type: "prepare",
      term: term(1),
      transaction,
      attempt: 1,
      at,
      anchor,
      staged: undefined,
      work,
    } as const;
    expect(holder.apply(prepare, term(1))).toEqual({ type: "yes" });
  }
  first.apply({ type: "decide", transaction, anchor, decision, ifAttempt: undefined }, term(1));
  first.apply({ type: "resolve", transaction, decision, keys: [anchor] }, term(1));

  const known = new Map([
    [groupId(1_000), first],
    [groupId(1_001), cut],
  ]);
  const collecting = new Collecting([...known.keys()], 1_100_000, (call) =>
    call.type === "propose" ? known.get(call.tablet)?.apply(call.command as never, term(1)) : undefined,
  );
  await collecting.pass(6, 500_000);
  expect(cut.state.horizon).toBeGreaterThan(at);
  expect(intentOn(child.state, utf8("z"))?.transaction).toBe(transaction);
  expect(recordOf(first.state, transaction)?.state).toEqual(decision);

  child.apply({ type: "resolve", transaction, decision, keys: [utf8("z")] }, term(1));
  known.set(groupId(1_002), child);
  await collecting.close();
  const whole = new Collecting([...known.keys()], collecting.now, (call) =>
    call.type === "propose" ? known.get(call.tablet)?.apply(call.command as never, term(1)) : undefined,
  );
  await whole.pass(6, 500_000);
  expect(recordOf(first.state, transaction)).toBeUndefined();
  await whole.close();
});
