import { describe, expect, test, vi } from "vitest";
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { Gateway } from "../gateway/gateway.ts";
import { type LocalFault, MemoryLink } from "../testing/memory-link.ts";
import type {
  IsolationLevel,
  LocalCalls,
  LocalValue,
  PlainTransaction,
  Resumption,
  Stop,
} from "../transaction-service.ts";

const text = (value: LocalValue) => (value instanceof Uint8Array ? new TextDecoder().decode(value) : value);
const isStop = (value: unknown): value is Stop => typeof value === "string";

function rig(splits: string[] = []) {
  const link = new MemoryLink(splits);
  link.servesProbes = true;
  const gateway = new Gateway({ process: 1, link, timestamps: link, clock: link.clock });
  link.listen(1, (message) => gateway.receive(message));
  const begin = (level: IsolationLevel = "read-committed") => gateway.begin({ level, lockMs: 3_600_000 });
  const set = (values: Record<string, number>) =>
    link.until(begin().commit(Object.entries(values).map(([key, n]) => ({ key: utf8(key), value: utf8(`${n}`) }))));
  const get = async (key: string) => {
    const result = await link.until(begin().run([], { type: "read", keys: [utf8(key)] }));
    return result.type === "values" ? text(result.values[0]) : result.type;
  };
  /** The next local commit stays in flight until the returned function is called. */
  const delayNext = () => {
    const { promise, resolve } = Promise.withResolvers<LocalFault>();
    link.onLocalCommit = () => {
      link.onLocalCommit = () => undefined;
      return promise;
    };
    return resolve;
  };
  return { link, gateway, begin, set, get, delayNext };
}

function callsOf({ local }: PlainTransaction): LocalCalls {
  assert(local !== undefined, "a gateway's transaction has local calls");
  return local;
}

function localOf(transaction: PlainTransaction): LocalCalls {
  const local = callsOf(transaction);
  expect(local.begin()).toBe(true);
  return local;
}

function add(local: LocalCalls, key: string, amount: number): number | Stop {
  const old: LocalValue = local.lockRow(utf8(key), "no-key-update");
  if (isStop(old)) return old;
  const sum = Number(text(old)) + amount;
  local.put(utf8(key), utf8(`${sum}`), "no-key-update");
  return sum;
}

const commit = (local: LocalCalls) => new Promise<Resumption>((resolve) => local.commit(resolve));
const wait = (local: LocalCalls, ms = 3_600_000) => new Promise<Resumption>((resolve) => local.wait(ms, resolve));
const finish = (local: LocalCalls, shows: boolean) =>
  new Promise<Resumption>((resolve) => local.finish(shows, resolve) && resolve("ready"));
const state = async (link: MemoryLink, promise: Promise<unknown>) =>
  await Promise.race([promise, link.clock.advance(5).then(() => "pending")]);

describe("a local transaction", () => {
  test("local-tablet/validated-once: it locks, writes and commits without a request", async () => {
    const { link, begin, set, get } = rig();
    await set({ a: 1 });
    const local = localOf(begin());
    expect(add(local, "a", 2)).toBe(3);
    expect(text(local.read(utf8("a")))).toBe("3");
    expect(await commit(local)).toMatchObject({ type: "committed" });
    expect([link.sent, link.busy, await get("a")]).toEqual([[], 0, "3"]);
  });

  test.each([2, 200])("a scan of up to %i rows waits for a commit in flight in its range", async (limit) => {
    const { link, begin, set, delayNext } = rig();
    await set({ a: 1, b: 1 });
    const [writer, reader] = [localOf(begin()), localOf(begin())];
    add(writer, "b", 1);
    const release = delayNext();
    const committed = commit(writer);
    const scan = (to: string) => {
      const rows = reader.scan({ from: utf8("a"), to: utf8(to) }, false, limit);
      return isStop(rows) ? rows : rows.map(([, value]) => text(value));
    };
    expect([scan("b"), scan("c")]).toEqual([["1"], "written"]);
    const waited = wait(reader);
    expect(await state(link, waited)).toBe("pending");
    release(undefined);
    await link.until(committed);
    expect([await link.until(waited), scan("c")]).toEqual(["ready", ["1", "2"]]);
  });

  test("a scan sees the transaction's own writes, in both directions", async () => {
    const { begin, set } = rig();
    await set({ a: 1, b: 2, c: 3, e: 5 });
    const local = localOf(begin());
    local.put(utf8("a"), undefined, "update");
    local.put(utf8("d"), utf8("4"), "update");
    local.put(utf8("b"), utf8("20"), "update");
    const values = (reverse: boolean, limit: number) => {
      const rows = local.scan({ from: utf8("a"), to: utf8("z") }, reverse, limit);
      return isStop(rows) ? rows : rows.map(([, value]) => text(value));
    };
    expect([values(false, 2), values(true, 2), values(false, 9)]).toEqual([
      ["20", "3"],
      ["5", "4"],
      ["20", "3", "4", "5"],
    ]);
  });

  test("local-txn/no-trace: a statement that is left keeps neither writes nor locks", async () => {
    const { link, begin, set, get } = rig();
    await set({ a: 1, b: 1 });
    const transaction = begin();
    const local = localOf(transaction);
    add(local, "a", 1);
    await finish(local, false);
    add(localOf(transaction), "b", 1);
    local.leave();
    await link.clock.advance(1);
    expect(add(localOf(begin()), "b", 0)).toBe(1);
    expect(await link.until(transaction.commit([]))).toMatchObject({ type: "committed" });
    expect([await get("a"), await get("b")]).toEqual(["2", "1"]);
  });

  test("a wait ends with the lock, a timeout or a deadlock", async () => {
    const { link, begin, set } = rig();
    await set({ a: 1, b: 1 });
    const [first, second] = [begin(), begin()];
    add(localOf(first), "a", 1);
    add(localOf(second), "b", 1);
    await Promise.all([finish(callsOf(first), false), finish(callsOf(second), false)]);
    const impatient = localOf(begin());
    expect(add(impatient, "a", 1)).toBe("locked");
    expect(await link.until(wait(impatient, 10))).toMatchObject({ why: { type: "lock-timeout" } });
    expect([add(localOf(first), "b", 1), add(localOf(second), "a", 1)]).toEqual(["locked", "locked"]);
    const ends = await link.until(Promise.all([wait(callsOf(first)), wait(callsOf(second))]));
    expect(ends).toMatchObject(["ready", { why: { type: "deadlock" } }]);
    expect(add(callsOf(first), "b", 1)).toBe(2);
  });

  test("local-txn/locked-snapshot: REPEATABLE READ does not lock a row that is newer than its snapshot", async () => {
    const { begin, set } = rig();
    await set({ a: 1 });
    const transaction = begin("repeatable-read");
    await finish(localOf(transaction), true);
    await set({ a: 2 });
    expect(text(localOf(transaction).read(utf8("a")))).toBe("1");
    expect(add(callsOf(transaction), "a", 1)).toBe("general");
  });

  test("local-txn/snapshot-after-locks: a row that is locked after a wait gets a newer snapshot", async () => {
    const { link, begin, set, delayNext } = rig();
    await set({ parent: 1 });
    const release = delayNext();
    const writer = localOf(begin());
    add(writer, "parent", 1);
    const committed = commit(writer);
    const local = localOf(begin());
    expect(local.read(utf8("parent"))).toBe("written");
    const waited = wait(local);
    const child = set({ child: 1 });
    release(undefined);
    await link.until(Promise.all([committed, waited, child]));
    expect(local.lockRow(utf8("parent"), "update")).toBe("written");
    expect(await wait(local)).toBe("ready");
    expect([text(local.lockRow(utf8("parent"), "update")), text(local.read(utf8("child")))]).toEqual(["2", "1"]);
  });

  test("SERIALIZABLE validates its local reads and scans", async () => {
    for (const key of ["a", "ab"]) {
      const { link, begin, set } = rig();
      await set({ a: 1, b: 1 });
      const local = localOf(begin("serializable"));
      if (key === "a") local.read(utf8("a"));
      else local.scan({ from: utf8("aa"), to: utf8("b") }, false, 5);
      add(local, "b", 1);
      await finish(local, true);
      await set({ [key]: 2 });
      expect(await link.until(commit(local))).toEqual({ type: "retry", why: "changed" });
    }
  });

  test("local-tablet/held-locks: a lock that was lost with its leader fails the commit", async () => {
    const { link, begin, set, get } = rig();
    await set({ a: 1 });
    const local = localOf(begin());
    add(local, "a", 1);
    await finish(local, false);
    link.changeLeaders();
    await set({ a: 10 });
    expect(await link.until(commit(local))).toMatchObject({ type: "retry" });
    expect(await get("a")).toBe("10");
  });

  test("a lost lock that another transaction has taken is left to the general steps", async () => {
    const { link, begin, set } = rig();
    await set({ a: 1 });
    const transaction = begin();
    localOf(transaction).lockRow(utf8("a"), "no-key-update");
    await finish(callsOf(transaction), true);
    link.changeLeaders();
    expect(add(localOf(begin()), "a", 1)).toBe(2);
    // A wait would end immediately, because the gateway believes that it has the lock. So would each further one.
    expect(add(localOf(transaction), "a", 1)).toBe("general");
    callsOf(transaction).leave();
    const write = { key: utf8("a"), value: utf8("2"), strength: "no-key-update" } as const;
    expect(await link.until(transaction.commit([write]))).toMatchObject({ type: "retry" });
  });

  test("local-tablet/newest-timestamp: a timestamp below an accepted write is not used", async () => {
    const { link, begin, set, get } = rig();
    await set({ a: 1 });
    const stale = link.takeNow(1);
    await set({ a: 2 });
    const local = localOf(begin());
    local.put(utf8("a"), utf8("3"), "update");
    vi.spyOn(link, "takeNow").mockReturnValueOnce(stale);
    expect([await link.until(commit(local)), await get("a")]).toMatchObject([{ type: "committed" }, "3"]);
  });

  test("a write without a lock respects another transaction's lock, and a generated key must be new", async () => {
    const { link, begin, set } = rig();
    await set({ a: 1, b: 1 });
    add(localOf(begin()), "a", 1);
    for (const [key, isNew] of [
      ["a", false],
      ["b", true],
    ] as const) {
      const local = localOf(begin());
      local.put(utf8(key), utf8("7"), "update", isNew);
      expect(await link.until(commit(local))).toMatchObject({ type: "retry" });
    }
  });
});

describe("local-txn/confirmed-before-visible", () => {
  test("a statement whose leader cannot prove itself is undone, and a mere count needs no proof", async () => {
    const { link, begin, set, get } = rig();
    await set({ a: 1 });
    link.provesAtOnce = link.provesLockedReads = false;
    const reader = localOf(begin());
    reader.read(utf8("a"));
    expect(await finish(reader, false)).toBe("general");
    const transaction = begin();
    add(localOf(transaction), "a", 1);
    expect(await finish(callsOf(transaction), true)).toBe("general");
    await link.clock.advance(1);
    add(localOf(transaction), "a", 5);
    expect(callsOf(transaction).finish(false, () => undefined)).toBe(true);
    await commit(callsOf(transaction));
    expect(await get("a")).toBe("6");
  });

  test("local-txn/witnesses: a general read of an own write first validates the local lock", async () => {
    const { link, begin, set } = rig();
    await set({ a: 1 });
    link.provesAtOnce = false;
    const transaction = begin();
    add(localOf(transaction), "a", 1);
    await finish(callsOf(transaction), false);
    link.changeLeaders();
    const result = await link.until(transaction.run([], { type: "read", keys: [utf8("a")] }));
    expect(result).toMatchObject({ type: "failed", outcome: { type: "retry" } });
  });
});

describe("local-commit/early-release", () => {
  async function chain() {
    const all = rig();
    await all.set({ a: 1 });
    const release = all.delayNext();
    const first = localOf(all.begin());
    add(first, "a", 1);
    const committed = commit(first);
    const second = all.begin();
    expect(add(localOf(second), "a", 1)).toBe(3);
    return { ...all, release, committed, second };
  }

  test("the next holder commits behind an entry in flight, while readers and general locks wait", async () => {
    const { link, begin, get, release, committed, second } = await chain();
    const both = Promise.all([committed, commit(callsOf(second))]);
    const locking = begin().run([], { type: "read", keys: [utf8("a")], lock: "update" });
    expect(localOf(begin()).read(utf8("a"))).toBe("written");
    expect(await state(link, locking)).toBe("pending");
    release(undefined);
    expect(await both).toMatchObject([{ type: "committed" }, { type: "committed" }]);
    expect([await link.until(locking), await get("a")]).toMatchObject([{ values: [utf8("3")] }, "3"]);
  });

  test.each(["rejected", "lost"] as const)(
    "local-commit/follows-predecessors, local-commit/no-second-attempt: both fail if the first entry is %s",
    async (fault) => {
      const { link, get, release, committed, second } = await chain();
      const both = Promise.all([committed, commit(callsOf(second))]);
      release(fault);
      expect(await link.until(both)).toMatchObject([{ type: "retry" }, { type: "retry" }]);
      expect(await get("a")).toBe("1");
    },
  );

  test.each([
    [undefined, "ready"],
    ["lost-response", "ready"],
    ["rejected", { type: "retry", why: "unavailable" }],
  ] as const)("a value of the predecessor is shown only after its commit (fault: %s)", async (fault, end) => {
    const { link, release, second } = await chain();
    const finished = finish(callsOf(second), true);
    expect(await state(link, finished)).toBe("pending");
    release(fault);
    expect(await link.until(finished)).toEqual(end);
  });

  test("a SERIALIZABLE commit that has lost its locks is not repeated after its probe", async () => {
    const { link, begin, set, get, delayNext } = rig();
    await set({ a: 1 });
    delayNext()("lost");
    const local = localOf(begin("serializable"));
    add(local, "a", 1);
    expect([await link.until(commit(local)), await get("a")]).toMatchObject([{ type: "retry" }, "1"]);
  });

  test("a general step waits for the predecessor, and fails with it", async () => {
    const { link, release, second } = await chain();
    await finish(callsOf(second), false);
    const read = second.run([], { type: "read", keys: [utf8("a")] });
    expect(await state(link, read)).toBe("pending");
    release("rejected");
    expect(await link.until(read)).toMatchObject({ type: "failed", outcome: { type: "retry" } });
  });

  test("a rejected commit that still has its locks is sent again", async () => {
    const { link, begin, set, get, delayNext } = rig();
    await set({ a: 1 });
    delayNext()("rejected");
    const local = localOf(begin());
    add(local, "a", 1);
    expect([await link.until(commit(local)), await get("a")]).toMatchObject([{ type: "committed" }, "2"]);
  });
});

test.each([1, 2, 3, 4, 5, 6])("counters equal the sum of the commits, under faults (seed %i)", async (seed) => {
  const prng = new Prng(seed);
  const { link, begin, set, get } = rig(seed % 3 === 0 ? ["c"] : []);
  link.startRecovery();
  const keys = ["a", "b", "c"];
  await set({ a: 0, b: 0, c: 0 });
  link.provesAtOnce = seed % 2 === 0;
  const pause = (ms: number) => new Promise<void>((resolve) => link.clock.timer(ms, resolve));
  const faults: LocalFault[] = ["rejected", "lost", "lost-response"];
  link.onLocalCommit = () => pause(prng.below(4)).then(() => faults[prng.below(30)]);
  const committed: [key: string, sum: number][] = [];

  async function addGenerally(transaction: PlainTransaction, key: Uint8Array): Promise<number | undefined> {
    const result = await transaction.run([], { type: "read", keys: [key], lock: "no-key-update" });
    if (result.type !== "values") return undefined;
    const sum = Number(text(result.values[0])) + 1;
    const written = await transaction.run([], { type: "write", writes: [{ key, value: utf8(`${sum}`) }] });
    return written.type === "written" ? sum : undefined;
  }

  async function addOne(transaction: PlainTransaction, key: string): Promise<number | undefined> {
    const local = callsOf(transaction);
    const readsFirst = prng.below(4) === 0;
    if (prng.below(6) === 0 || !local.begin()) return await addGenerally(transaction, utf8(key));
    for (;;) {
      const before = readsFirst ? local.read(utf8(key)) : undefined;
      const sum = isStop(before) ? before : add(local, key, 1);
      if (!isStop(sum) && readsFirst) expect(sum).toBe(Number(text(before)) + 1);
      if (sum === "general") local.leave();
      const end = sum === "general" ? sum : await (isStop(sum) ? wait(local) : finish(local, prng.below(4) === 0));
      if (end === "general") return await addGenerally(transaction, utf8(key));
      if (end !== "ready") return undefined;
      if (!isStop(sum)) return sum;
    }
  }

  async function client(): Promise<void> {
    for (let i = 0; i < 25; i++) {
      const levels: IsolationLevel[] = ["repeatable-read", "serializable"];
      const transaction = begin(levels[prng.below(8)]);
      const sums: [string, number | undefined][] = [];
      for (const key of keys.filter(() => prng.below(2) === 0)) {
        sums.push([key, await addOne(transaction, key)]);
        if (prng.below(3) === 0) await pause(1);
      }
      if (sums.some(([, sum]) => sum === undefined)) {
        transaction.abort();
        continue;
      }
      const { type } = await transaction.commit([]);
      expect(type).not.toBe("unknown");
      if (type === "committed") for (const [key, sum] of sums) committed.push([key, sum ?? 0]);
    }
  }

  await link.until(Promise.all(Array.from({ length: 6 }, client)), 600_000);
  for (const key of keys) {
    const sums = committed.flatMap(([each, sum]) => (each === key ? [sum] : [])).sort((a, b) => a - b);
    expect(sums).toEqual(Array.from({ length: Number(await get(key)) }, (_, i) => i + 1));
  }
  expect(link.localCommits).toBeGreaterThan(10);
  await link.clock.advance(200);
  expect(link.busy).toBe(0);
});
