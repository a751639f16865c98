// @slow
// The directory in the replicated store: limits, versions, and that checkpoints, restarts and snapshots do not change
// it. A plain map serves as the model.
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import { logIndex, sessionId, term } from "../../base/ids.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { DirectoryEntry, DirectoryUpdate } from "../directory.ts";
import { PutRequest } from "../messages.ts";
import { MapEngine } from "../testing/map-engine.ts";
import { CommandTag, command, encodeDirectoryUpdate } from "./command.ts";
import {
  DIRECTORY_BYTES_MAX,
  DIRECTORY_CHANGES_MAX,
  DIRECTORY_ENTRIES_MAX,
  DIRECTORY_ENTRY_BYTES_MAX,
  DIRECTORY_NAME_BYTES_MAX,
  DirectoryState,
  validateUpdate,
} from "./directory-state.ts";
import { stateKey, storeBounds } from "./record.ts";
import { Store } from "./store.ts";
import { type StoreResult, storeResultCodec } from "./store-result.ts";

const META = new Uint8Array([1]);

function open(engine: MapEngine = new MapEngine(simKernels)): Store {
  return new Store({ engine, kernels: simKernels, clock: new ManualClock() });
}

function run(store: Store, bytes: Uint8Array): StoreResult {
  const index = logIndex(1);
  const result = store.apply(bytes, { index, term: term(5), session: sessionId(1), sequence: 1 });
  store.entryApplied(index);
  expect(storeResultCodec.decode(storeResultCodec.encode(result))).toEqual(result);
  return result;
}

type Changes = Readonly<Record<string, string | undefined>>;

/** Sets the names to new values if the expected versions are right. */
function updateOf(changes: Changes, expected: Readonly<Record<string, number>> = {}): DirectoryUpdate {
  return {
    expect: Object.entries(expected).map(([name, version]) => ({ name, version })),
    changes: Object.entries(changes).map(([name, text]) => ({
      name,
      bytes: text === undefined ? undefined : utf8(text),
    })),
  };
}

function change(store: Store, changes: Changes, expected?: Readonly<Record<string, number>>): string {
  const result = run(store, encodeDirectoryUpdate(updateOf(changes, expected)));
  return result.type === "directory" ? result.outcome : result.type;
}

const shown = ({ name, version, bytes }: DirectoryEntry): string => `${name}@${version}=${fromUtf8(bytes)}`;
const content = (store: Store): readonly string[] => store.directory.list("").map(shown);

async function copyOf(store: Store, engine?: MapEngine): Promise<Store> {
  const snapshot = store.snapshot();
  const copy = open(engine);
  await copy.restore(snapshot.chunks());
  snapshot.close();
  return copy;
}

describe("Store, directory", () => {
  test("an update is executed completely or not at all", () => {
    const store = open();
    expect(change(store, { a: "1", b: "1" }, { a: 0 })).toBe("changed");
    expect(change(store, { a: "2", c: "2" }, { a: 1, b: 0 })).toBe("unexpected");
    expect(change(store, { a: "2", c: "2" }, { a: 1, b: 1, d: 0 })).toBe("changed");
    expect(content(store)).toEqual(["a@2=2", "b@1=1", "c@2=2"]);
  });

  test("directory-state/versioned: an entry that is created again after its deletion has a new version", () => {
    const store = open();
    change(store, { a: "1" });
    change(store, { a: undefined });
    expect(store.directory.get("a")).toBeUndefined();
    change(store, { a: "1" }, { a: 0 });
    expect(content(store)).toEqual(["a@3=1"]);
    change(store, {}, { a: 3 }); // only an expected version, no change
    change(store, { b: undefined }); // deletes an entry that does not exist
    expect(store.directory.version).toBe(3);
  });

  test("list() returns the names with the prefix, sorted", () => {
    const store = open();
    change(store, { "b/~": "", "b/2": "", "a/1": "", b: "", "b/1": "", "c/1": "", b0: "" });
    expect(store.directory.list("b/").map(({ name }) => name)).toEqual(["b/1", "b/2", "b/~"]);
    expect(store.directory.list("b/2").map(({ name }) => name)).toEqual(["b/2"]);
    expect(store.directory.list("d")).toEqual([]);
    expect(store.directory.list("")).toHaveLength(7);
  });

  test("a change creates no revision, no key and no event", () => {
    const store = open();
    const events: string[] = [];
    store.listen({
      published: () => events.push("published"),
      replaced: () => events.push("replaced"),
      directoryChanged: () => events.push("directory"),
    });
    const keys = store.hash(0);
    change(store, { a: "1" });
    expect([store.revision, store.keyCount, events]).toEqual([1, 0, ["directory"]]);
    change(store, { a: "1" }, { a: 0 });
    expect(events).toHaveLength(1);
    expect(store.hash(0)).toEqual(keys); // the checksum that etcd's clients compare
  });

  test("every byte is part of the checksum of the whole state", () => {
    const [one, other] = [open(), open()];
    change(one, { a: "1" });
    change(other, { a: "2" });
    expect(one.hashAll()).not.toBe(other.hashAll());
    change(one, { a: "2" });
    expect(one.hashAll()).not.toBe(other.hashAll()); // another version
    change(other, { a: "2" });
    expect(one.hashAll()).toBe(other.hashAll());
  });

  test("a checkpoint writes only the entries that have changed", async () => {
    const engine = new MapEngine(simKernels);
    const store = open(engine);
    change(store, Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`n${i}`, "1"])));
    const full = store.durable.dirtyBytes();
    expect(full).toBeGreaterThan(100);
    await store.durable.checkpoint(META);
    expect(store.durable.dirtyBytes()).toBe(0);
    change(store, { n1: "2", n2: undefined });
    const written: string[] = [];
    const write = engine.write.bind(engine);
    engine.write = async (writes) => {
      for (const one of writes)
        if (one.type !== "delete-range") written.push(`${one.type} ${fromUtf8(one.key.slice(1))}`);
      await write(writes);
    };
    await store.durable.checkpoint(META);
    expect(written.filter((one) => one.includes(" dn"))).toEqual(["put dn1", "delete dn2"]);
  });

  test("is within the rows that an installation deletes", () => {
    const row = concatBytes([stateKey(0x64), utf8("~".repeat(DIRECTORY_NAME_BYTES_MAX))]);
    expect(row[0]).toBeLessThan(storeBounds.to[0] ?? 0);
  });

  test("a state with a missing entry is not loaded", async () => {
    const engine = new MapEngine(simKernels);
    const store = open(engine);
    change(store, { a: "1", b: "1" });
    await store.durable.checkpoint(META);
    await engine.write([{ type: "delete", key: concatBytes([stateKey(0x64), utf8("a")]) }]);
    await expect(open(engine).durable.load()).rejects.toSatisfy((error) => hasCode(error, "DATA_CORRUPT"));
  });

  test("can be read while a snapshot is being installed: first the old one, then the new one (kv-store/no-read-in-install)", async () => {
    const source = open();
    change(source, { a: "new" });
    change(source, { b: "new" });
    const store = open();
    change(store, { a: "old" });
    const seen: string[] = [];
    store.listen({ published: () => undefined, replaced: () => seen.push(`replaced ${content(store).join(" ")}`) });
    const snapshot = source.snapshot();
    async function* slowly(): AsyncGenerator<Uint8Array> {
      for await (const chunk of snapshot.chunks()) {
        for (const byte of chunk) {
          if (!store.isComplete && seen.at(-1) !== content(store).join(" ")) seen.push(content(store).join(" "));
          yield Uint8Array.of(byte);
        }
      }
    }
    await store.restore(slowly());
    snapshot.close();
    expect(seen).toEqual(["a@1=old", "replaced a@1=new b@2=new"]);
  });
});

describe("limits of the directory", () => {
  const named = (name: string, bytes = 0): DirectoryUpdate => ({
    expect: [],
    changes: [{ name, bytes: new Uint8Array(bytes) }],
  });
  const many = (count: number): DirectoryUpdate => ({
    expect: [],
    changes: Array.from({ length: count }, (_, i) => ({ name: `n${i}`, bytes: new Uint8Array(0) })),
  });

  test.each([
    ["a name", named("n".repeat(DIRECTORY_NAME_BYTES_MAX)), named("n".repeat(DIRECTORY_NAME_BYTES_MAX + 1))],
    ["an entry", named("n", DIRECTORY_ENTRY_BYTES_MAX), named("n", DIRECTORY_ENTRY_BYTES_MAX + 1)],
    ["an update", many(DIRECTORY_CHANGES_MAX), many(DIRECTORY_CHANGES_MAX + 1)],
  ])("%s has a largest size, and one more changes nothing", (_, largest, beyond) => {
    expect(validateUpdate(largest)).toBeUndefined();
    expect(validateUpdate(beyond)?.isTooLarge).toBe(true);
    const store = open();
    expect(run(store, encodeDirectoryUpdate(beyond))).toEqual({ type: "error", error: "REQUEST_MALFORMED" });
    expect(store.directory.version).toBe(0);
    expect(run(store, encodeDirectoryUpdate(largest))).toEqual({ type: "directory", outcome: "changed" });
  });

  test.each(["", "a b", "a\n", "é", "a\u007f", "\u{1f600}"])("%j is not a valid name", (name) => {
    const store = open();
    expect(run(store, encodeDirectoryUpdate(named(name)))).toEqual({ type: "error", error: "REQUEST_MALFORMED" });
    const looking: DirectoryUpdate = { expect: [{ name, version: 0 }], changes: [] };
    expect(validateUpdate(looking)?.isTooLarge).toBe(false);
  });

  test("an update can change a name only once", () => {
    const twice = [...named("a").changes, ...named("a").changes];
    expect(validateUpdate({ expect: [], changes: twice })?.reason).toContain("twice");
  });

  test("a full directory accepts only updates that make it smaller", () => {
    const none = new Uint8Array(0);
    const name = (i: number): string => `n${String(i).padStart(7, "0")}`;
    const entries = Array.from({ length: DIRECTORY_ENTRIES_MAX }, (_, i) => ({
      name: name(i),
      version: 1,
      bytes: none,
    }));
    const state = DirectoryState.of(1, entries);
    expect(state.update(updateOf({ one: "more" }))).toBe("full");
    expect(state.version).toBe(1);
    expect(state.update(updateOf({ one: "more", [name(7)]: undefined }))).toBe("changed");
    expect(state.update(updateOf({ one: undefined }))).toBe("changed");
    expect(state.update(updateOf({ another: "" }))).toBe("changed");
    expect(state.count).toBe(DIRECTORY_ENTRIES_MAX);
  });

  test("all entries together have a maximum size", () => {
    const state = new DirectoryState();
    const block = "x".repeat(DIRECTORY_ENTRY_BYTES_MAX);
    let count = 0;
    while (state.update(updateOf({ [`n${count}`]: block })) === "changed") count++;
    expect(count).toBe(Math.floor(DIRECTORY_BYTES_MAX / (DIRECTORY_ENTRY_BYTES_MAX + 70)));
    expect(state.update(updateOf({ n0: "small" }))).toBe("changed");
  });
});

// Against a plain map

const names = ["a", "b", "b/1", "b/2", "c", "~"];
type Step =
  | { readonly type: "update"; readonly changes: Changes; readonly expect: readonly { name: string; off: number }[] }
  | { readonly type: "checkpoint"; readonly ending: "written" | "failed"; readonly during: Changes }
  | { readonly type: "restart" | "put" }
  | { readonly type: "install"; readonly isSaved: boolean };

const changes: fc.Arbitrary<Changes> = fc.dictionary(
  fc.constantFrom(...names),
  fc.oneof(fc.constant(undefined), fc.string({ maxLength: 3 })),
  { maxKeys: 3, noNullPrototype: true },
);
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      type: fc.constant("update" as const),
      changes,
      expect: fc.array(fc.record({ name: fc.constantFrom(...names), off: fc.constantFrom(0, 0, 0, 0, 1) }), {
        maxLength: 2,
      }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant("checkpoint" as const),
      ending: fc.constantFrom("written" as const, "failed" as const),
      during: changes,
    }),
  },
  { weight: 1, arbitrary: fc.constantFrom({ type: "restart" as const }, { type: "put" as const }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("install" as const), isSaved: fc.boolean() }) },
);

/** The store together with the log since the last checkpoint, which its group would have. */
class Bench {
  engine = new MapEngine(simKernels);
  store: Store = open(this.engine);
  log: Uint8Array[] = [];
  readonly model = new Map<string, { readonly version: number; readonly text: string }>();
  version = 0;

  update(wanted: Changes, expected: readonly { readonly name: string; readonly off: number }[] = []): void {
    const now = (name: string): number => this.model.get(name)?.version ?? 0;
    const bytes = encodeDirectoryUpdate({
      ...updateOf(wanted),
      expect: expected.map(({ name, off }) => ({ name, version: now(name) + off })),
    });
    const holds = expected.every(({ off }) => off === 0);
    expect(this.run(bytes)).toEqual({ type: "directory", outcome: holds ? "changed" : "unexpected" });
    const real = Object.entries(wanted).filter(([name, text]) => text !== undefined || this.model.has(name));
    if (!holds || real.length === 0) return;
    this.version++;
    for (const [name, text] of real) {
      if (text === undefined) this.model.delete(name);
      else this.model.set(name, { version: this.version, text });
    }
  }

  run(bytes: Uint8Array): StoreResult {
    this.log.push(bytes);
    return run(this.store, bytes);
  }

  async checkpoint(ending: "written" | "failed", during: Changes): Promise<void> {
    const before = this.log.length;
    const gate = Promise.withResolvers<void>();
    this.engine.gate = gate.promise;
    const saved = this.store.durable.checkpoint(META);
    this.update(during); // belongs to the next checkpoint
    if (ending === "written") gate.resolve();
    else gate.reject(new Error("no room"));
    await saved.then(
      () => this.log.splice(0, before),
      () => undefined,
    );
    this.engine.gate = undefined;
  }

  async restart(): Promise<void> {
    this.store = open(this.engine);
    await this.store.durable.load();
    for (const bytes of this.log) run(this.store, bytes);
  }

  /** Another replica gets a snapshot and continues with it. */
  async install(isSaved: boolean): Promise<void> {
    const before = this.store;
    const engine = new MapEngine(simKernels);
    const stale = open(engine);
    change(stale, { a: "stale", c: "stale", z: "stale" });
    await stale.durable.checkpoint(META);
    const snapshot = before.snapshot();
    await stale.restore(snapshot.chunks());
    snapshot.close();
    expect(stale.hashAll()).toBe(before.hashAll());
    if (!isSaved) return; // it crashes, and the first replica continues
    [this.engine, this.store] = [engine, stale];
    await this.checkpoint("written", {});
  }

  check(): void {
    const entries = [...this.model].sort(([a], [b]) => (a < b ? -1 : 1));
    expect(content(this.store)).toEqual(entries.map(([name, { version, text }]) => `${name}@${version}=${text}`));
    expect(this.store.directory.version).toBe(this.version);
    for (const name of names) expect(this.store.directory.get(name)?.version).toBe(this.model.get(name)?.version);
  }
}

test("the directory equals a plain map, through checkpoints, restarts and snapshots", async () => {
  await fc.assert(
    fc.property(fc.array(anyStep, { minLength: 10, maxLength: 40, size: "max" }), async (steps) => {
      const bench = new Bench();
      for (const step of steps) {
        if (step.type === "update") bench.update(step.changes, step.expect);
        else if (step.type === "checkpoint") await bench.checkpoint(step.ending, step.during);
        else if (step.type === "restart") await bench.restart();
        else if (step.type === "install") await bench.install(step.isSaved);
        else bench.run(command(CommandTag.put, PutRequest, { key: utf8("k"), value: utf8("v") }));
        bench.check();
      }
      const copy = await copyOf(bench.store);
      const whole = bench.store.hashAll();
      expect(copy.hashAll()).toBe(whole);
      await bench.restart();
      expect(bench.store.hashAll()).toBe(whole);
    }),
    { numRuns: 80 },
  );
});
