// The bound of timestamps in the replicated store: it only rises, survives checkpoints and snapshots, and is missing in
// states of old versions.
import { describe, expect, test } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { logIndex, sessionId, term } from "../../base/ids.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { CommandTag, command, TimestampReservation, TimestampsRestored } from "../store/command.ts";
import { Store } from "../store/store.ts";
import { type StoreResult, storeResultCodec } from "../store/store-result.ts";
import { decodeState, encodeState, type StoreState } from "../store/store-state.ts";
import { MapEngine } from "../testing/map-engine.ts";
import { RESERVED_MAX_US, RESTORE_GAP_US } from "./timestamp-window.ts";

const NOW_US = 1_800_000_000_000_000;

function open(engine: MapEngine = new MapEngine(simKernels)): Store {
  return new Store({ engine, kernels: simKernels, clock: new ManualClock() });
}

function run(store: Store, bytes: Uint8Array, entryTerm = 5): StoreResult {
  const index = logIndex(1);
  const result = store.apply(bytes, { index, term: term(entryTerm), session: sessionId(1), sequence: 1 });
  store.entryApplied(index);
  expect(storeResultCodec.decode(storeResultCodec.encode(result))).toEqual(result);
  return result;
}

const reservation = (upTo: number, by = 5): Uint8Array =>
  command(CommandTag.timestamps, TimestampReservation, { term: by, upTo, isConfirmed: false });

describe("Store, timestamps", () => {
  test("a reservation raises the bound, and gives the timestamps in between", () => {
    const store = open();
    run(store, reservation(NOW_US));
    expect(run(store, reservation(NOW_US + 9))).toEqual({ type: "timestamps", after: NOW_US, upTo: NOW_US + 9 });
    expect(run(store, reservation(NOW_US))).toEqual({ type: "timestamps", after: NOW_US + 9, upTo: NOW_US + 9 });
    expect(run(store, reservation(NOW_US * 2)).type).toBe("timestamps");
    expect(store.timestampBound).toBe(NOW_US + 9 + RESERVED_MAX_US);
  });

  test("oracle/reserve-in-term: a reservation does nothing in another term than its own", () => {
    const store = open();
    run(store, reservation(NOW_US));
    expect(run(store, reservation(NOW_US + 9, 4))).toEqual({ type: "error", error: "FENCED" });
    expect(run(store, reservation(NOW_US + 9, 6))).toEqual({ type: "error", error: "FENCED" });
    expect(store.timestampBound).toBe(NOW_US);
  });

  test("a reservation creates no revision and no key", () => {
    const store = open();
    const events: number[] = [];
    store.listen({ published: (from) => events.push(from), replaced: () => events.push(-1) });
    run(store, reservation(NOW_US));
    expect([store.revision, store.keyCount, events]).toEqual([1, 0, []]);
  });

  test("the bound is part of the checksum of the whole state", () => {
    const [one, other] = [open(), open()];
    expect(one.hashAll()).toBe(other.hashAll());
    run(one, reservation(NOW_US));
    expect(one.hashAll()).not.toBe(other.hashAll());
    run(other, reservation(NOW_US));
    expect(one.hashAll()).toBe(other.hashAll());
  });

  test("survives a restart and a snapshot", async () => {
    const engine = new MapEngine(simKernels);
    const store = open(engine);
    run(store, reservation(NOW_US));
    await store.durable.checkpoint(new Uint8Array([1]));
    run(store, reservation(NOW_US + 5));
    const again = open(engine);
    await again.durable.load();
    expect(again.timestampBound).toBe(NOW_US); // later commands are replayed from the log
    const snapshot = store.snapshot();
    const copy = open();
    await copy.restore(snapshot.chunks());
    snapshot.close();
    expect(copy.timestampBound).toBe(NOW_US + 5);
    expect(copy.hashAll()).toBe(store.hashAll());
  });

  test("a restored cluster begins an hour after the backup and the clock", () => {
    const store = open();
    run(store, reservation(NOW_US));
    const restored = command(CommandTag.timestampsRestored, TimestampsRestored, { wallUs: NOW_US + 77 });
    run(store, restored);
    expect(store.timestampBound).toBe(NOW_US + 77 + RESTORE_GAP_US);
    const behind = command(CommandTag.timestampsRestored, TimestampsRestored, { wallUs: 0 });
    run(store, behind);
    expect(store.timestampBound).toBe(NOW_US + 77 + 2 * RESTORE_GAP_US);
  });
});

describe("encodeState()", () => {
  const state: StoreState = {
    revision: 9,
    compactRevision: 4,
    lastMemberId: 3,
    timestampBound: NOW_US,
    directoryVersion: 7,
    directoryCount: 2,
    lastLeaseSerial: 4,
    alarms: [{ alarm: 1, memberId: 2n }],
  };

  test("is the inverse of decodeState()", () => {
    expect(decodeState(encodeState(state))).toEqual(state);
  });

  test("decodeState() rejects unknown versions and extra bytes", () => {
    const bytes = encodeState(state);
    expect(() => decodeState(concatBytes([bytes, new Uint8Array(1)]))).toThrow();
    for (const version of [0, 1, 2, 4]) {
      const other = bytes.slice();
      other[0] = version;
      expect(() => decodeState(other)).toThrow("version");
    }
  });
});
