/** Commits over several tablets that this process leads. On whole nodes: `test/sim/local-commits.test.ts`. */
import { describe, expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { defaultCoordinatorOptions } from "../gateway/coordinator.ts";
import { Gateway } from "../gateway/gateway.ts";
import type { TabletCommand } from "../tablet/tablet-command.ts";
import { type LocalFault, MemoryLink } from "../testing/memory-link.ts";
import type { IsolationLevel, LocalCalls, PlainTransaction, Resumption } from "../transaction-service.ts";

const SEEDS = process.env["ALTHING_LONG"] === "1" ? 300 : 6;

/** Keys that begin with a, m and t are in three tablets. */
async function rig(...keys: readonly string[]) {
  const link = new MemoryLink(["m", "t"]);
  link.servesProbes = true;
  link.startRecovery();
  const transaction = { commit: { ...defaultCoordinatorOptions, form: "staged" } } as const;
  const gateway = new Gateway({ process: 1, link, timestamps: link, clock: link.clock, transaction });
  link.listen(1, (message) => gateway.receive(message));
  const begin = (level: IsolationLevel = "read-committed") => gateway.begin({ level, lockMs: 3_600_000 });
  for (const key of keys) await link.until(begin().commit([{ key: utf8(key), value: utf8("0") }]));
  const read = async (): Promise<readonly number[]> => {
    const reader = begin();
    const result = await reader.run([], { type: "read", keys: keys.map((key) => utf8(key)) });
    reader.abort();
    return result.type === "values" ? result.values.map((value) => Number(value && fromUtf8(value))) : [];
  };
  const entries: string[] = [];
  /** Applies each fault to the first entry of its type. */
  const inject = (faults: Partial<Record<TabletCommand["type"], LocalFault | Promise<LocalFault>>>): void => {
    const left = new Map(Object.entries(faults));
    link.onLocalCommit = ({ type }) => {
      entries.push(type);
      const fault = left.get(type);
      left.delete(type);
      return fault;
    };
  };
  inject({});
  /** Adds 1 to each key, and commits. */
  const add = async (...names: readonly string[]): Promise<string> => {
    const writer = begin();
    for (const name of names) if ((await addOne(writer, name)) === undefined) return "failed";
    return (await writer.commit([])).type;
  };
  return { link, gateway, begin, read, entries, inject, add };
}

function callsOf({ local }: PlainTransaction): LocalCalls {
  assert(local !== undefined, "a gateway's transaction has local calls");
  return local;
}

async function addGenerally(transaction: PlainTransaction, key: Uint8Array): Promise<number | undefined> {
  const result = await transaction.run([], { type: "read", keys: [key], lock: "no-key-update" });
  if (result.type !== "values") return undefined;
  const sum = Number(fromUtf8(result.values[0] ?? utf8("none"))) + 1;
  const written = await transaction.run([], { type: "write", writes: [{ key, value: utf8(`${sum}`) }] });
  return written.type === "written" ? sum : undefined;
}

/** One statement. undefined: the transaction has failed. */
async function addOne(transaction: PlainTransaction, name: string, shows = false): Promise<number | undefined> {
  const [local, key] = [callsOf(transaction), utf8(name)];
  if (!local.begin()) return await addGenerally(transaction, key);
  for (;;) {
    const old = local.lockRow(key, "no-key-update");
    const sum = old instanceof Uint8Array ? Number(fromUtf8(old)) + 1 : undefined;
    const end = await new Promise<Resumption>((resolve) => {
      if (sum !== undefined) {
        local.put(key, utf8(`${sum}`), "no-key-update");
        if (local.finish(shows, resolve)) resolve("ready");
      } else if (old === "general") {
        local.leave();
        resolve("general");
      } else local.wait(3_600_000, resolve);
    });
    if (end === "general") return await addGenerally(transaction, key);
    if (end !== "ready" || sum !== undefined) return end === "ready" ? sum : undefined;
  }
}

describe("a commit over local tablets", () => {
  test("proposals/deferred-first: it sends no request, and its second phase precedes the next commit", async () => {
    const { link, gateway, entries, add, read } = await rig("a", "b", "m", "n");
    expect([await add("a", "b", "m"), entries.splice(0)]).toEqual(["committed", ["prepare", "prepare"]]);
    expect([await add("a", "b", "n"), entries.splice(0)]).toEqual(["committed", ["decide", "prepare", "prepare"]]);
    await link.clock.advance(50);
    expect([entries.sort(), link.sent, link.busy, gateway.open]).toEqual([["decide", "resolve", "resolve"], [], 0, 0]);
    expect(await read()).toEqual([2, 2, 1, 1]);
  });

  test("a read, a blind write and a general lock do not wait for the delay", async () => {
    const { link, begin, add, read } = await rig("a", "m");
    const beganMs = link.clock.monotonicMs();
    expect([await add("a", "m"), await read(), await add("a", "m")]).toEqual(["committed", [1, 1], "committed"]);
    const blind = await begin("serializable").commit([{ key: utf8("m"), value: utf8("7") }]);
    expect([blind.type, await add("a", "m")]).toEqual(["committed", "committed"]);
    expect([await addGenerally(begin(), utf8("a")), link.clock.monotonicMs()]).toEqual([4, beganMs]);
  });

  test("voted/locks-pass-on: the anchor's keys are free before the decision, and the others after it", async () => {
    const { link, begin, inject, add } = await rig("a", "b", "m");
    const decision = Promise.withResolvers<LocalFault>();
    inject({ decide: decision.promise, resolve: new Promise(() => undefined) });
    await add("a", "b", "m");
    expect(await addOne(begin(), "a")).toBe(2);
    const other = addOne(begin(), "m");
    expect(await Promise.race([other, link.clock.advance(50).then(() => "waits")])).toBe("waits");
    decision.resolve(undefined);
    expect(await link.until(other)).toBe(2);
  });

  test("commit/durable-decision: nothing is resolved before the decision is applied", async () => {
    const { link, entries, inject, add } = await rig("a", "m");
    inject({ decide: new Promise(() => undefined) });
    await add("a", "m");
    await link.clock.advance(100);
    expect(entries).toEqual(["prepare", "prepare", "decide"]);
  });

  const faults = ["rejected", "lost", "lost-response"] as const;
  test.each(["prepare", "decide", "resolve"].flatMap((type) => faults.map((fault) => [type, fault] as const)))(
    "the general coordinator takes over if a %s is %s",
    async (type, fault) => {
      const { link, gateway, inject, add, read } = await rig("a", "m");
      inject({ [type]: fault });
      const isAborted = type === "prepare" && fault === "lost"; // local-coordinator/one-term
      expect(await link.until(add("a", "m"))).toBe(isAborted ? "retry" : "committed");
      await link.clock.advance(200);
      expect([link.busy, gateway.open, await read()]).toEqual([0, 0, isAborted ? [0, 0] : [1, 1]]);
    },
  );

  test.each([[["a"]], [["a", "t"]]])(
    "voted/until-resolved: the follower of a rejected decision does not commit %j",
    async (keys) => {
      const { link, inject, add, read } = await rig("a", "b", "m", "t");
      await add("a", "b", "m");
      inject({ decide: "rejected" });
      const ends = await link.until(Promise.all([add(...keys), add("a")]));
      const count = 1 + ends.filter((end) => end === "committed").length;
      expect(await link.until(read())).toEqual([count, 1, 1, keys.length > 1 && ends[0] === "committed" ? 1 : 0]);
    },
  );

  test("commit/contained-outage: commits are local again once a tablet that has failed has prepared", async () => {
    const { link, begin, entries, add } = await rig("a", "m");
    const send = link.send.bind(link);
    link.send = (_key, _request, _timeoutMs, done) => {
      link.send = send;
      queueMicrotask(() => done({ type: "unavailable", why: "no leader" }));
      return () => undefined;
    };
    link.commitsLocally = false;
    await link.until(begin().commit([{ key: utf8("m"), value: utf8("0") }]));
    link.commitsLocally = true;
    expect([await link.until(add("a", "m")), entries]).toEqual(["committed", []]);
    await link.clock.advance(50);
    expect([await link.until(add("a", "m")), entries]).toEqual(["committed", ["prepare", "prepare"]]);
  });

  test("local-coordinator/follows-voted: it waits for a predecessor that may still fail", async () => {
    const { link, begin, inject, add, read } = await rig("a", "b", "m");
    const outcome = Promise.withResolvers<LocalFault>();
    inject({ commit: outcome.promise });
    const first = add("a");
    await link.clock.advance(1);
    const second = begin();
    const local = callsOf(second);
    const found = local.begin() && local.lockRow(utf8("a"), "share");
    assert(found instanceof Uint8Array, "it follows the first commit");
    for (const key of ["b", "m"]) local.put(utf8(key), found, "update");
    const committed = new Promise<Resumption>((resolve) => local.commit(resolve));
    outcome.resolve("rejected");
    expect(await link.until(Promise.all([first, committed]))).toMatchObject(["retry", { type: "retry" }]);
    expect(await link.until(read())).toEqual([0, 0, 0]);
  });

  test("local-coordinator/all-or-none: a lock that was lost in one tablet fails the commit in all", async () => {
    const { link, begin, entries, read } = await rig("a", "m");
    const writer = begin();
    await addOne(writer, "m");
    link.changeLeaders();
    await addOne(writer, "a");
    expect([(await link.until(writer.commit([]))).type, entries]).toEqual(["retry", []]);
    expect(await link.until(read())).toEqual([0, 0]);
  });
});

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  "counters count the commits, and snapshots are atomic, under faults (seed %i)",
  async (seed) => {
    const prng = new Prng(seed);
    // Each transaction adds to as many keys of the first half as of the second.
    const halves = [
      ["a", "b", "m"],
      ["c", "n", "t"],
    ] as const;
    const keys = halves.flat();
    const { link, gateway, begin, read, entries } = await rig(...keys);
    link.provesAtOnce = seed % 2 === 0;
    const pause = (ms: number) => new Promise<void>((resolve) => link.clock.timer(ms, resolve));
    const faults: readonly LocalFault[] = ["rejected", "lost", "lost-response"];
    link.onLocalCommit = ({ type }) => {
      entries.push(type);
      return pause(prng.below(4)).then(() => faults[prng.below(40)]);
    };
    const sums = new Map<string, number[]>(keys.map((key) => [key, []]));
    const levels: readonly IsolationLevel[] = ["repeatable-read", "serializable"];

    async function transact(): Promise<void> {
      const transaction = begin(levels[prng.below(8)]);
      const added: (readonly [string, number])[] = [];
      for (const key of halves.map((half) => prng.pick(half))) {
        const isGeneral = prng.below(8) === 0;
        const sum = await (isGeneral
          ? addGenerally(transaction, utf8(key))
          : addOne(transaction, key, prng.chance(0.2)));
        if (sum === undefined) return transaction.abort();
        added.push([key, sum]);
        if (prng.below(3) === 0) await pause(1);
      }
      const { type } = await transaction.commit([]);
      expect(type).not.toBe("unknown");
      if (type === "committed") for (const [key, sum] of added) sums.get(key)?.push(sum);
    }

    async function client(): Promise<void> {
      for (let i = 0; i < 20; i++) {
        await transact();
        const values = prng.below(4) === 0 ? await read() : [];
        expect(values.reduce((total, value, at) => total + (at < 3 ? value : -value), 0)).toBe(0);
      }
    }

    await link.until(Promise.all(Array.from({ length: 5 }, client)), 600_000);
    const counts = (await link.until(read())).map((count) => Array.from({ length: count }, (_, i) => i + 1));
    expect(keys.map((key) => sums.get(key)?.sort((a, b) => a - b))).toEqual(counts);
    expect(entries.filter((type) => type === "decide").length).toBeGreaterThan(10);
    await link.clock.advance(300);
    expect([link.busy, gateway.open]).toEqual([0, 0]);
  },
);
