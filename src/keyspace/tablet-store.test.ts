/**
 * The tablet store compared with its naive twin: random commands, checkpoints and snapshots at random moments, crashes,
 * splits, merges and garbage collection, on both engines. Then cases that random runs seldom reach.
 */
// @slow
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, describe, expect, test, vi } from "vitest";
import { ByteReader, fromUtf8, utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import { groupId } from "../base/ids.ts";
import { Prng } from "../base/prng.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { LmdbEngine } from "../host/lmdb/lmdb-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { isLong } from "../sim/testing/engines.ts";
import { ManualClock, settle } from "../sim/testing/manual-clock.ts";
import { openExportedRange } from "./exported-range.ts";
import { EVERY_KEY, singleKeyRange } from "./key-range.ts";
import { SharedEngine } from "./shared-engine.ts";
import type { TabletState, Version } from "./tablet-state.ts";
import { TabletStore } from "./tablet-store.ts";
import { NaiveTablet } from "./testing/naive-tablet.ts";
import { assertClean, compare, fuzzClock, fuzzOnce, StoreFuzzer, tinyLimits } from "./testing/store-fuzzer.ts";
import { type Replica, streamOf, TabletNode } from "./testing/tablet-node.ts";

const ports = { kernels: nodeKernels, clock: new ManualClock() };
const directories: string[] = [];
afterEach(() => {
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true, force: true });
});

describe("TabletStore equals its naive twin", () => {
  // 3,000 runs take about half an hour.
  test("on the memory engine, with power failures", isLong ? { timeout: 7_200_000 } : {}, async () => {
    const seen = new Map<string, number>();
    await fc.assert(
      fc.property(fc.nat(), async (seed) => {
        for (const [name, count] of Object.entries(await fuzzOnce(seed))) seen.set(name, (seen.get(name) ?? 0) + count);
      }),
      { numRuns: isLong ? 3_000 : 20, seed: 4 },
    );
    for (const [name, count] of seen) expect(count, name).toBeGreaterThan(20);
  });

  test("on a disk that is often full", isLong ? { timeout: 7_200_000 } : {}, async () => {
    const seeds = fc.property(fc.nat(), async (seed) => {
      await fuzzOnce(seed, 0.3);
    });
    await fc.assert(seeds, { numRuns: isLong ? 1_000 : 10, seed: 5, endOnFailure: true });
  });

  test("and frees a small segment of which a split has left no row", async () => {
    await expect(fuzzOnce(403_384_382)).resolves.toBeDefined();
  });

  test("on LMDB, which is closed and opened again", async () => {
    const directory = mkdtempSync(join(tmpdir(), "althing-tablet-"));
    directories.push(directory);
    const prng = new Prng(8);
    let engine = await LmdbEngine.open(directory);
    const node = new TabletNode(engine, { ...ports, clock: fuzzClock, compaction: tinyLimits(prng) });
    const life = new StoreFuzzer(node, prng, async () => {
      await engine.close();
      engine = await LmdbEngine.open(directory);
      return engine;
    });
    for (let i = 0; i < 400; i++) await life.step();
    await assertClean(node);
    for (const replica of node.replicas) compare(replica, prng);
    expect(node.seen.checkpoints).toBeGreaterThan(20);
    await engine.close();
  });
});

// Cases that random runs seldom reach

const all = { from: new Uint8Array(0), to: undefined };
const k = (text: string): Uint8Array => utf8(text);
const at = (value: number): Timestamp => timestamp(value);
const text = (version: Version | undefined): string | undefined =>
  version === undefined
    ? undefined
    : version.value === undefined
      ? `deleted@${version.timestamp}`
      : `${fromUtf8(version.value)}@${version.timestamp}`;
const meta = k("meta");

function memory(): {
  readonly engine: MapEngine;
  readonly sharedEngine: SharedEngine;
  open(tablet?: number): TabletStore;
} {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine);
  return {
    engine,
    sharedEngine,
    open: (tablet = 1) => new TabletStore({ tablet: groupId(tablet), range: EVERY_KEY, sharedEngine, ...ports }),
  };
}

const put = (store: TabletState, key: string, time: number, value?: string): void =>
  store.putVersion(k(key), { timestamp: at(time), value: value === undefined ? undefined : k(value) });

async function chunksOf(store: TabletStore): Promise<Uint8Array[]> {
  const snapshot = store.snapshot();
  const chunks: Uint8Array[] = [];
  for await (const chunk of snapshot.chunks()) chunks.push(chunk);
  snapshot.close();
  return chunks;
}

/** Blocks the writes of the engine until `open` or `fail` is called. */
function gate(engine: MapEngine): { open(): void; fail(error: Error): void } {
  let open = (): void => undefined;
  let fail = (_: Error): void => undefined;
  engine.gate = new Promise((resolve, reject) => {
    open = resolve;
    fail = reject;
  });
  engine.gate.catch(() => undefined);
  return {
    open: () => {
      engine.gate = undefined;
      open();
    },
    fail: (error) => {
      engine.gate = undefined;
      fail(error);
    },
  };
}

/** Enough turns for a checkpoint to reach its write. */
async function reached(): Promise<void> {
  for (let i = 0; i < 20; i++) await Promise.resolve();
}

describe("TabletStore checkpoints", () => {
  test("contain the state at their call; later changes belong to the next one (tablet-store/exact-checkpoint)", async () => {
    const { engine, open } = memory();
    const store = open();
    put(store, "a", 10, "old");
    store.setRow("intent", k("a"), k("i"));
    const held = gate(engine);
    const done = store.durable.checkpoint(meta);
    await reached();
    put(store, "a", 20, "new");
    store.setRow("intent", k("a"), undefined);
    expect([text(store.get(k("a"), at(15))), text(store.latest(k("a"))), store.row("intent", k("a"))]).toEqual([
      "old@10",
      "new@20",
      undefined,
    ]);
    held.open();
    await done;
    expect([text(store.get(k("a"), at(15))), text(store.latest(k("a"))), store.row("intent", k("a"))]).toEqual([
      "old@10",
      "new@20",
      undefined,
    ]);
    const again = new TabletStore({
      tablet: groupId(1),
      range: EVERY_KEY,
      sharedEngine: new SharedEngine(engine),
      ...ports,
    });
    expect(await again.durable.load()).toEqual(meta);
    expect([text(again.latest(k("a"))), Buffer.from(again.row("intent", k("a")) ?? []).toString()]).toEqual([
      "old@10",
      "i",
    ]);
  });

  test("that have stored few intents spare reads the lookup for one, and those with many do not (transaction-rows/cached-intents)", async () => {
    const { engine, open } = memory();
    const store = open();
    const lookups = vi.spyOn(engine, "get");
    put(store, "a", 10, "one");
    await store.durable.checkpoint(meta);
    expect(store.row("intent", k("a"))).toBeUndefined();
    expect([...store.rows("intent")]).toEqual([]);
    expect(lookups).not.toHaveBeenCalled();

    store.setRow("intent", k("a"), k("held"));
    const held = [[k("a"), k("held")]];
    const writing = gate(engine);
    const saved = store.durable.checkpoint(meta);
    for (const until of [Promise.resolve(), saved]) {
      expect(store.row("intent", k("a"))).toEqual(k("held"));
      expect([...store.rows("intent")]).toEqual(held);
      writing.open();
      await until;
    }
    expect(store.row("intent", k("a"))).toEqual(k("held"));
    expect([...store.rows("intent")]).toEqual(held);
    expect(lookups).not.toHaveBeenCalled();

    store.setRow("intent", k("b"), new Uint8Array(300_000));
    await store.durable.checkpoint(meta);
    expect(store.row("intent", k("a"))).toEqual(k("held"));
    expect([...store.rows("intent")].map(([key]) => key)).toEqual([k("a"), k("b")]);
    expect(lookups).toHaveBeenCalled();
  });

  test("look up a gap between stored records once, and find the records around it (transaction-rows/known-gap)", async () => {
    const { engine, open } = memory();
    const store = open();
    const found = (names: string): string => names.replace(/./g, (name) => (store.row("record", k(name)) ? name : ""));
    for (const name of "bx") store.setRow("record", k(name), k("stored"));
    await store.durable.checkpoint(meta);
    const lookups = vi.spyOn(engine, "get");
    expect([found("cdew"), lookups.mock.calls.length]).toEqual(["", 1]);
    expect(found("xbazyxb")).toBe("xbxb");

    expect(found("c")).toBe("");
    store.setRow("record", k("e"), k("new"));
    const saved = store.durable.checkpoint(meta);
    expect(found("ce")).toBe("e");
    await saved;
    expect(found("cde")).toBe("e");
  });

  test("delete only those resolved intents that an earlier checkpoint has stored", async () => {
    const { engine, open } = memory();
    const store = open();
    store.setRow("intent", k("stored"), k("first attempt"));
    await store.durable.checkpoint(meta);
    for (const key of ["stored", "transient"]) {
      store.setRow("intent", k(key), k("held"));
      store.setRow("intent", k(key), undefined);
    }
    expect([...store.rows("intent")]).toEqual([]);
    const written = vi.spyOn(engine, "write");
    await store.durable.checkpoint(meta);
    expect(written.mock.calls.flatMap(([writes]) => writes).filter(({ type }) => type === "delete")).toHaveLength(1);
    expect([...store.rows("intent")]).toEqual([]);
  });

  test("that fail because the disk is full lose nothing, and the next one contains everything", async () => {
    const { engine, open } = memory();
    const store = open();
    const twin = new NaiveTablet();
    const both = (key: string, time: number, value?: string): void => {
      for (const state of [store, twin]) put(state, key, time, value);
    };
    const rows = (value: string | undefined): void => {
      for (const state of [store, twin]) state.setRow("record", k("r"), value === undefined ? undefined : k(value));
    };
    both("a", 10, "1");
    await store.durable.checkpoint(meta);
    both("a", 30, "3");
    both("b", 31);
    rows("x");
    const held = gate(engine);
    const failing = store.durable.checkpoint(meta);
    both("a", 20, "2"); // between the checkpoint before and the one under way
    both("a", 30, "3 again");
    both("a", 40, "4");
    both("c", 41, "c");
    rows(undefined);
    await reached(); // the write waits at the gate
    held.fail(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
    await expect(failing).rejects.toThrow("full");
    const replica = { store, naive: twin } as unknown as Replica;
    const prng = new Prng(1);
    const look = (): void => {
      for (const key of ["a", "b", "c"]) {
        for (const time of [5, 10, 15, 20, 25, 30, 35, 40, 50]) {
          expect(text(store.get(k(key), at(time))), `${key}@${time}`).toBe(text(twin.get(k(key), at(time))));
        }
      }
      compare(replica, prng);
    };
    look();
    await store.durable.checkpoint(meta);
    look();
    expect(store.durable.dirtyBytes()).toBe(0);
  });

  test("keep versions that arrive out of order, and the later of two with one timestamp (manifest/levels)", async () => {
    const { open } = memory();
    const store = open();
    put(store, "a", 30);
    await store.durable.checkpoint(meta);
    put(store, "a", 20, "2");
    put(store, "a", 30, "in place of a deletion");
    await store.durable.checkpoint(meta);
    put(store, "a", 10, "1");
    await store.durable.checkpoint(meta);
    expect([5, 10, 29, 30].map((time) => text(store.get(k("a"), at(time))))).toEqual([
      undefined,
      "1@10",
      "2@20",
      "in place of a deletion@30",
    ]);
    const { rows } = await store.digest();
    expect(rows).toBe(3);
  });
});

describe("TabletStore snapshots", () => {
  test("are frozen at their call, with versions in the engine and in both memtables", async () => {
    const { engine, open } = memory();
    const store = open();
    put(store, "a", 10, "engine");
    store.setRow("rejection", k("r"), k("1"));
    await store.durable.checkpoint(meta);
    put(store, "b", 11, "frozen");
    const held = gate(engine);
    const done = store.durable.checkpoint(meta);
    await reached();
    put(store, "c", 12, "live");
    const snapshot = store.snapshot();
    put(store, "c", 13, "later");
    put(store, "a", 14, "later");
    store.setRow("rejection", k("r"), undefined);
    store.raiseHorizon(at(14));
    held.open();
    await done;
    await store.durable.checkpoint(meta);
    const chunks: Uint8Array[] = [];
    for await (const chunk of snapshot.chunks()) chunks.push(chunk);
    snapshot.close();
    const other = memory();
    const copy = other.open(7);
    await copy.restore(streamOf(chunks));
    expect([...copy.scan(all, { at: at(100) })].map(([key, version]) => `${fromUtf8(key)}=${text(version)}`)).toEqual([
      "a=engine@10",
      "b=frozen@11",
      "c=live@12",
    ]);
    expect(Buffer.from(copy.row("rejection", k("r")) ?? []).toString()).toBe("1");
    expect(copy.horizon).toBe(TIMESTAMP_ZERO);
    expect(engine.openSnapshots).toBe(0);
  });

  test("and digests are equal for equal states, wherever the rows are and whatever garbage there is", async () => {
    const [one, two] = [memory(), memory()];
    const [a, b] = [one.open(), two.open(9)];
    const commands: readonly ((store: TabletStore) => void)[] = [
      (store) => put(store, "a", 10, "1"),
      (store) => put(store, "b", 11, "1"),
      (store) => put(store, "a", 20, "2"),
      (store) => put(store, "b", 21),
      (store) => store.setRow("record", k("x"), k("row")),
      (store) => store.setRow("intent", k("b"), k("row")),
      (store) => put(store, "a", 30, "3"),
      (store) => put(store, "d", 26),
      (store) => store.raiseHorizon(at(25)),
    ];
    for (const command of commands) {
      command(a);
      command(b);
      await b.durable.checkpoint(meta);
    }
    while (await b.gcStep());
    expect(Buffer.concat(await chunksOf(a)).equals(Buffer.concat(await chunksOf(b)))).toBe(true);
    const digest = await a.digest();
    expect(digest).toEqual(await b.digest());
    // Nodes of other versions compare it, so it stays the checksum of the snapshot's rows.
    const stream = Buffer.concat(await chunksOf(a));
    const rows = stream.subarray(12 + stream.readUInt32LE(8), -13);
    expect(digest).toEqual({ crc: nodeKernels.crc32(rows), rows: 5, bytes: rows.length });
    expect(await a.digest(singleKeyRange(k("a")))).toEqual(await b.digest(singleKeyRange(k("a"))));
    put(b, "c", 31, "x");
    expect((await b.digest()).crc).not.toBe(digest.crc);
    expect(await a.digest(singleKeyRange(k("a")))).toEqual(await b.digest(singleKeyRange(k("a"))));
  });

  test("with a changed byte, or cut off anywhere, are rejected as DATA_CORRUPT", async () => {
    const { open } = memory();
    const store = open();
    put(store, "a", 10, "value");
    put(store, "a", 20);
    store.setRow("record", k("r"), k("row"));
    store.setRow("intent", k("a"), k("row"));
    const whole = Buffer.concat(await chunksOf(store));
    for (let i = 0; i < whole.length; i++) {
      const rotten = new Uint8Array(whole);
      rotten[i] = (rotten[i] ?? 0) ^ 0x11;
      for (const bytes of [rotten, new Uint8Array(whole.subarray(0, i))]) {
        await expect(
          memory()
            .open()
            .restore(streamOf([bytes])),
        ).rejects.toMatchObject({ code: "DATA_CORRUPT" });
      }
    }
    await memory()
      .open()
      .restore(streamOf([new Uint8Array(whole)]));
  });

  test("that fail half-way because the disk is full can be installed again, and the first rows are deleted as garbage", async () => {
    const source = memory().open(3);
    put(source, "new", 50, "state");
    const chunks = await chunksOf(source);
    const { engine, sharedEngine, open } = memory();
    const store = open();
    put(store, "old", 10, "state");
    await store.durable.checkpoint(meta);
    const failing = store.restore(
      (async function* () {
        engine.gate = Promise.reject(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
        engine.gate.catch(() => undefined);
        yield* chunks;
      })(),
    );
    await expect(failing).rejects.toThrow("full");
    engine.gate = undefined;
    await store.restore(streamOf(chunks));
    await store.durable.checkpoint(meta);
    expect(text(store.latest(k("new")))).toBe("state@50");
    while (await sharedEngine.gcStep());
    expect([sharedEngine.tombstoneCount, new SharedEngine(engine).tombstoneCount]).toEqual([0, 0]);
    await store.destroy();
    while (await sharedEngine.gcStep());
    expect([...engine.range(all)]).toEqual([]);
  });

  test("that are installed leave the old copy on disk until the next checkpoint; then it is deleted as garbage (tablet-store/old-copy-stays)", async () => {
    const source = memory().open(3);
    put(source, "new", 50, "state");
    const chunks = await chunksOf(source);
    const { engine, sharedEngine, open } = memory();
    const store = open();
    put(store, "old", 10, "state");
    await store.durable.checkpoint(k("old meta"));
    await store.restore(streamOf(chunks));
    expect([text(store.latest(k("old"))), text(store.latest(k("new")))]).toEqual([undefined, "state@50"]);
    // A crash here: the old copy is complete, and the new rows are covered by a tombstone.
    const crashed = new SharedEngine(engine);
    const before = new TabletStore({ tablet: groupId(1), range: EVERY_KEY, sharedEngine: crashed, ...ports });
    expect(await before.durable.load()).toEqual(k("old meta"));
    expect(text(before.latest(k("old")))).toBe("state@10");
    expect(crashed.tombstoneCount).toBe(1);
    // No crash: the checkpoint replaces the old copy.
    await store.durable.checkpoint(k("new meta"));
    const after = new SharedEngine(engine);
    const opened = new TabletStore({ tablet: groupId(1), range: EVERY_KEY, sharedEngine: after, ...ports });
    expect(await opened.durable.load()).toEqual(k("new meta"));
    expect([text(opened.latest(k("old"))), text(opened.latest(k("new")))]).toEqual([undefined, "state@50"]);
    while (await sharedEngine.gcStep());
    expect([...engine.range(all)]).toHaveLength(4); // the head, the manifest, and a segment with its entry in the list
  });
});

describe("TabletStore.split()", () => {
  test("gives the upper keys to a child that can be opened once the split is durable (tablet-store/disjoint-ranges)", async () => {
    const { engine, sharedEngine, open } = memory();
    const store = open();
    for (const [i, key] of ["a", "b", "c", "d"].entries()) put(store, key, 10 + i, key);
    await store.durable.checkpoint(meta);
    put(store, "c", 20, "newer");
    store.setRow("intent", k("d"), k("i"));
    store.setRow("record", k("left"), k("1"));
    store.setRow("record", k("right"), k("2"));
    store.setRow("rejection", k("any"), k("3"));
    let isDurable = false;
    const side = (space: string, key: Uint8Array) =>
      space === "rejection"
        ? ("both" as const)
        : Buffer.from(key).toString() === "left"
          ? ("parent" as const)
          : ("child" as const);
    store.split({
      tablet: groupId(2),
      at: k("c"),
      meta: k("child"),
      side,
      isKnown: false,
      onDurable: () => void (isDurable = true),
    });
    expect(() => store.latest(k("c"))).toThrow("tablet-state/within-range");
    expect(() => put(store, "d", 30, "x")).toThrow("tablet-state/within-range");
    expect([...store.scan(all, { at: at(100) })]).toHaveLength(2);
    expect(store.durable.dirtyBytes()).toBe(Number.MAX_SAFE_INTEGER);
    expect(sharedEngine.head(groupId(2))).toBeUndefined();
    await store.durable.checkpoint(meta);
    expect(isDurable).toBe(true);
    expect(store.durable.dirtyBytes()).toBe(0);
    const child = open(2);
    expect(await child.durable.load()).toEqual(k("child"));
    expect([...child.scan(all, { at: at(100) })].map(([, version]) => text(version))).toEqual(["newer@20", "d@13"]);
    expect([...child.rows("intent")]).toHaveLength(1);
    expect([...child.rows("record")].map(([key]) => Buffer.from(key).toString())).toEqual(["right"]);
    expect([...store.rows("record")].map(([key]) => Buffer.from(key).toString())).toEqual(["left"]);
    expect([[...store.rows("rejection")].length, [...child.rows("rejection")].length]).toEqual([1, 1]);
    await store.destroy();
    while (await sharedEngine.gcStep());
    expect([...child.scan(all, { at: at(100) })]).toHaveLength(2);
    expect([...new SharedEngine(engine).tablets()].map(({ tablet }) => tablet)).toEqual([2]);
    await child.destroy();
    while (await sharedEngine.gcStep());
    expect([...engine.range(all)]).toEqual([]);
  });

  test.for(["memtable", "checkpoint in progress"])(
    "removes the child's keys from the %s, so that a merge revives none (tablet-store/own-keys-only)",
    async (where) => {
      const { engine, open } = memory();
      const store = open();
      put(store, "z", 10, "deleted by the child");
      const held = gate(engine);
      const saving = where === "memtable" ? undefined : store.durable.checkpoint(meta);
      store.split({ tablet: groupId(2), at: k("m"), meta, side: () => "both", isKnown: false, onDurable: () => {} });
      const right = new NaiveTablet({ from: k("m"), to: undefined });
      for (const state of [store, right]) state.raiseHorizon(at(30));
      store.mergeRight(right.pack());
      expect(store.latest(k("z"))).toBeUndefined();
      held.open();
      await saving;
      await store.durable.checkpoint(meta);
      expect([store.latest(k("z")), text(open(2).latest(k("z")))]).toEqual([undefined, "deleted by the child@10"]);
    },
  );

  test("works for keys that are on disk only", async () => {
    const { open } = memory();
    const store = open();
    for (const key of ["a", "c"]) put(store, key, 10, key);
    await store.durable.checkpoint(meta);
    store.split({
      tablet: groupId(2),
      at: k("b"),
      meta,
      side: () => "both",
      isKnown: false,
      onDurable: () => undefined,
    });
    await store.durable.checkpoint(meta);
    const child = open(2);
    expect(text(child.latest(k("c")))).toBe("c@10");
    put(child, "c", 5, "earlier");
    expect(text(child.latest(k("c")))).toBe("c@10");
  });

  test("waits for the next checkpoint when one fails", async () => {
    const { engine, sharedEngine, open } = memory();
    const store = open();
    put(store, "c", 10, "c");
    let opened = 0;
    store.split({
      tablet: groupId(2),
      at: k("b"),
      meta,
      side: () => "both",
      isKnown: false,
      onDurable: () => {
        opened++;
      },
    });
    const held = gate(engine);
    const failing = store.durable.checkpoint(meta);
    await reached();
    held.fail(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
    await expect(failing).rejects.toThrow("full");
    expect([opened, sharedEngine.head(groupId(2)), store.durable.dirtyBytes()]).toEqual([
      0,
      undefined,
      Number.MAX_SAFE_INTEGER,
    ]);
    await store.durable.checkpoint(meta);
    expect(opened).toBe(1);
    expect(text(open(2).latest(k("c")))).toBe("c@10");
  });

  test("does not change a child that came by snapshot, and gives up its keys", async () => {
    const { engine, sharedEngine, open } = memory();
    const store = open();
    for (const key of ["a", "c"]) put(store, key, 10, key);
    await store.durable.checkpoint(meta);
    const source = memory().open();
    put(source, "c", 40, "ahead");
    const child = open(2);
    await child.restore(streamOf(await chunksOf(source)));
    const durable = (): void => expect.fail("there is nothing to be opened");
    store.split({ tablet: groupId(2), at: k("b"), meta, side: () => "both", isKnown: true, onDurable: durable });
    await store.durable.checkpoint(meta);
    await child.durable.checkpoint(k("child"));
    while (await sharedEngine.gcStep());
    expect(text(child.latest(k("c")))).toBe("ahead@40");
    expect(text(store.latest(k("a")))).toBe("a@10");
    expect([...engine.range(all)]).toHaveLength(8); // twice a head, a manifest, and a segment with its entry
  });

  test.each([
    ["at its first key", ""],
    ["outside of it", "z"],
  ])("%s is rejected", (_, key) => {
    const { sharedEngine } = memory();
    const store = new TabletStore({
      tablet: groupId(1),
      range: { from: k(""), to: k("m") },
      sharedEngine,
      ...ports,
    });
    const child = {
      tablet: groupId(2),
      at: k(key),
      meta,
      side: (): "both" => "both",
      isKnown: false,
      onDurable: () => undefined,
    } as const;
    expect(() => store.split(child)).toThrow("between its keys");
  });
});

describe("TabletStore.gcStep()", () => {
  test("removes nothing above the horizon of the last checkpoint (compaction/durable-input)", async () => {
    const { engine, open } = memory();
    const store = open();
    for (const time of [10, 20, 30]) put(store, "a", time, String(time));
    await store.durable.checkpoint(meta);
    store.raiseHorizon(at(25));
    while (await store.gcStep());
    const replayed = new TabletStore({
      tablet: groupId(1),
      range: EVERY_KEY,
      sharedEngine: new SharedEngine(engine),
      ...ports,
    });
    expect(text(replayed.get(k("a"), at(15)))).toBe("10@10");
    await store.durable.checkpoint(meta);
    while (await store.gcStep());
    expect([25, 30].map((time) => text(store.get(k("a"), at(time))))).toEqual(["20@20", "30@30"]);
    store.raiseHorizon(at(30));
    expect(await store.gcStep()).toBe(false);
    store.raiseHorizon(at(26));
    expect(store.horizon).toBe(30);
    put(store, "a", 31, "31");
    await store.durable.checkpoint(meta);
    store.raiseHorizon(at(31));
    while (await store.gcStep());
    const again = new TabletStore({
      tablet: groupId(1),
      range: EVERY_KEY,
      sharedEngine: new SharedEngine(engine),
      ...ports,
    });
    expect(text(again.get(k("a"), at(30)))).toBe("30@30");
    expect(() => store.get(k("a"), at(30))).toThrow("tablet-state/above-horizon");
    expect(() => put(store, "a", 31, "x")).toThrow("tablet-state/above-horizon");
  });

  test("repeats a step that the disk has rejected", async () => {
    const { engine, sharedEngine, open } = memory();
    const store = open();
    for (let i = 1; i <= 600; i++) put(store, "a", i, "v");
    put(store, "a", 601);
    await store.durable.checkpoint(meta);
    store.raiseHorizon(at(601));
    await store.durable.checkpoint(meta);
    vi.spyOn(engine, "write").mockRejectedValueOnce(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
    const collect = async (): Promise<void> => {
      while (await store.gcStep());
    };
    await expect(collect()).rejects.toMatchObject({ code: "DISK_FULL" });
    expect(store.durable.dirtyBytes()).toBeGreaterThan(0);
    await store.durable.checkpoint(meta);
    while (await sharedEngine.gcStep());
    expect([...engine.range(all)]).toHaveLength(2); // the head and the manifest
  });

  test("leaves the tablets of a split with the sizes of their own rows, so that emptied ones can be merged", async () => {
    const { open } = memory();
    const left = open();
    const keys = Array.from({ length: 50 }, (_, i) => `z${i}`);
    for (const key of keys) put(left, key, 1, "v".repeat(100_000));
    await left.durable.checkpoint(meta);
    left.split({ tablet: groupId(2), at: k("m"), meta, side: () => "both", isKnown: false, onDurable: () => {} });
    await left.durable.checkpoint(meta);
    const right = open(2);
    expect([left.sizeBytes, Math.round(right.sizeBytes / 100_000)]).toEqual([0, 50]);
    for (const key of keys.slice(20)) put(right, key, 2);
    right.raiseHorizon(at(3));
    await right.durable.checkpoint(meta);
    while (await right.gcStep());
    expect(Math.round(right.sizeBytes / 100_000)).toBe(20);
  });
});

describe("TabletStore.measure()", () => {
  test("reads a tablet whose first checkpoint is visible, but not reported yet", async () => {
    const { engine, open } = memory();
    const store = open();
    put(store, "a", 1, "v");
    put(store, "a", 2, "v");
    const reported = new Deferred<void>();
    engine.reportGate = reported.promise;
    const saving = store.durable.checkpoint(meta);
    await settle();
    expect((await store.measure()).bytes).toBe(22);
    reported.resolve();
    await saving;
  });
  test("finds the key in the middle of the bytes", async () => {
    const { open } = memory();
    const store = open();
    for (let i = 0; i < 3_000; i++)
      store.putVersion(k(`key${String(i).padStart(5, "0")}`), {
        timestamp: at(i + 1),
        value: new Uint8Array(i < 1_000 ? 90 : 0),
      });
    await store.durable.checkpoint(meta);
    const { bytes, splitKey } = await store.measure();
    expect(bytes).toBe(3_000 * 17 + 90_000);
    expect(store.sizeBytes / bytes).toBeCloseTo(1, 0);
    const below = Number(
      Buffer.from(splitKey ?? [])
        .subarray(3)
        .toString(),
    );
    expect(below * 107).toBeGreaterThan(bytes * 0.48);
    expect(below * 107).toBeLessThan(bytes * 0.52);
  });
  test("finds no split key in a tablet with one key", async () => {
    const store = memory().open();
    for (let i = 1; i < 50; i++) put(store, "only", i, "v");
    expect((await store.measure()).splitKey).toBeUndefined();
  });
});

describe("a scan", () => {
  test("that continues after a write stops the node", () => {
    const store = memory().open();
    put(store, "a", 1, "a");
    put(store, "b", 2, "b");
    expect(() => {
      for (const _ of store.scan(all, { at: at(9) })) put(store, "c", 3, "c");
    }).toThrow("consumed before");
  });
});

test("handed-range/revalidated: a result does not count once the horizon has passed its timestamp", async () => {
  const { engine, open } = memory();
  const store = open();
  put(store, "a", 5, "old");
  put(store, "a", 15, "new");
  await store.durable.checkpoint(meta);
  const exported = store.exportRange({ range: all, at: at(10), unflushedKeysMax: 1 });
  const found = (): (string | undefined)[] => {
    const rows = openExportedRange(new ByteReader(exported?.bytes ?? meta), engine, nodeKernels).rows();
    return [...rows].map(([, version]) => text(version));
  };
  expect([found(), exported?.isStillValid()]).toEqual([["old@5"], true]);
  store.raiseHorizon(at(20));
  expect(exported?.isStillValid()).toBe(false);
});
