/** The calls of a transaction manager without crashes: its optimizations, deadlines, shutdown and bad input. */
import { describe, expect, it } from "vitest";
import { Deferred } from "../../src/base/deferred.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { byteValues, textValues } from "../../src/database/value-codec.ts";
import type { Resource } from "../../src/tm/resource.ts";
import { SPACE, TmWorld, type Transfer } from "./lib/tm-world.ts";

const never = (): Promise<never> => new Promise(() => undefined);
const minimal: Resource = {
  prepare: () => undefined,
  commit: () => undefined,
  rollback: () => undefined,
  recover: () => [],
};

/** A manager with the resources a and `odd`, and a transaction that uses both. */
async function withResource(odd: object, shutdownTimeoutMs?: number) {
  const world = new TmWorld();
  const member = await world.start({ a: world.a }, { resources: { odd: { ...minimal, ...odd } }, shutdownTimeoutMs });
  const run = (options: Transfer = {}) => world.transfer(member, { writes: ["a"], reads: ["odd"], ...options }).result;
  return { world, member, run };
}

describe("tm.run()", () => {
  it.each<readonly [string, Transfer, string]>([
    ["no branch", { writes: [] }, ""],
    ["readers", { writes: [], reads: ["a", "b"] }, "prepare a, prepare b"],
    ["one writer", { writes: ["a"] }, "commit-one-phase a"],
    ["one writer and a reader", { writes: ["a"], reads: ["b"] }, "prepare b, commit-one-phase a"],
    ["one writer without witnesses", { writes: ["plain"] }, "prepare plain, log decision, commit plain"],
    ["one writer and a key", { writes: ["a"], key: "k" }, "prepare a, log decision, commit a"],
    ["two writers", { reads: ["plain"] }, "prepare plain, prepare a, prepare b, log decision, commit a, commit b"],
  ])("makes only the necessary calls for %s", async (_, transfer, calls) => {
    const world = new TmWorld();
    const member = await world.start();
    world.inject();
    const call = world.transfer(member, transfer);
    await world.until(call.result);
    const made = world.points.filter((label) => /^before (prepare|commit|rollback|log decision)/.test(label));
    expect(made.join(", ").replaceAll("before ", "")).toBe(calls);
    expect(await world.outcome(member, call)).toBe("committed");
    expect(await world.until(member.tm.inDoubt())).toEqual([]);
  });

  it("rethrows the error of the function after the rollback, and rejects a later use", async () => {
    const { world, member } = await withResource({});
    const failure = new Error("out of stock");
    let use: (() => Promise<unknown>) | undefined;
    const run = member.tm.run(async (tx) => {
      (await tx.use("a")).write("x");
      await expect(tx.use("nothing")).rejects.toThrow("the manager has only a, odd");
      use = () => tx.use("odd");
      throw failure;
    });
    await expect(world.until(run)).rejects.toBe(failure);
    expect(world.a.branches.size).toBe(0);
    await expect(use?.()).rejects.toBe(failure);
  });

  it("aborts if a branch could not begin, even if the function ignores that", async () => {
    const { world, member } = await withResource({ begin: () => Promise.reject(new Error("the pool has ended")) });
    const run = member.tm.run(async (tx) => {
      (await tx.use("a")).write("x");
      await tx.use("odd").catch(() => undefined);
    });
    await expect(world.until(run)).rejects.toThrow(
      /odd could not begin its branch \(the pool has ended\). Nothing was/,
    );
    expect([world.a.effects, world.a.branches.size]).toEqual([[], 0]);
  });

  it.each([
    ["begin", { begin: never }],
    ["isReadOnly", { isReadOnly: never }],
    ["prepare", { prepare: never }],
    ["prepare or rollback", { prepare: never, rollback: never }],
  ])("aborts at the deadline if %s never responds", async (_, odd) => {
    const { world, run } = await withResource(odd);
    await expect(world.until(run({ timeoutMs: 500 }), 2_000)).rejects.toMatchObject({ code: "TXN_TIMEOUT" });
    expect([world.a.effects, world.a.branches.size]).toEqual([[], 0]);
  });

  it("tm/final-decision: a signal aborts before the decision, and afterwards only ends the wait", async () => {
    const { world, run } = await withResource({ commit: never });
    for (const [workMs, name] of [[500, "TransactionAborted"] as const, [0, "TransactionInDoubt"] as const]) {
      const controller = new AbortController();
      const result = run({ signal: controller.signal, workMs });
      await world.pass(100);
      controller.abort();
      await expect(world.until(result)).rejects.toMatchObject({ name });
    }
    await expect(run({ signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED", txId: undefined });
    expect(world.a.effects).toHaveLength(1);
    world.check();
  });

  it.each([false, "no", {}])("does not take the vote %j for a yes", async (vote) => {
    const { world, run } = await withResource({ prepare: () => vote });
    await expect(world.until(run())).rejects.toThrow("prepare returned");
    expect([world.a.effects, world.prepared]).toEqual([[], []]);
  });

  it("keeps the decision while commit responds with nonsense, until it is forgotten by force", async () => {
    const { world, member, run } = await withResource({ commit: () => "OK", recover: () => 7 }, 0);
    const { txId } = await world.until(run({ ack: "decided" }));
    await world.pass(500);
    const error = expect.stringContaining('commit returned "OK"');
    expect(await world.until(member.tm.inDoubt())).toMatchObject([{ branches: [{ error }, { state: "committed" }] }]);
    expect((await world.until(member.tm.scan()))[1]?.error).toContain("recover returned");
    await world.until(member.tm.forget(txId, { force: true }));
    expect(await world.until(member.tm.inDoubt())).toEqual([]);
  });

  it("tm/heuristic-kept: records a branch that has committed against an abort", async () => {
    const { world, member, run } = await withResource({ prepare: () => "no", rollback: () => "committed" });
    await expect(world.until(run())).rejects.toThrow(/the decision is abort.*odd: committed.*tx forget/);
    expect(await world.until(member.tm.inDoubt())).toMatchObject([{ state: "heuristic" }]);
  });

  it("tm/heuristic-kept: records a one-phase commit that has ended in part", async () => {
    const commitOnePhase = () => Promise.reject(new Error("lost"));
    const { world, member, run } = await withResource({
      identify: () => "odd",
      commitOnePhase,
      rollback: () => "mixed",
    });
    await expect(world.until(run({ writes: [] }))).rejects.toThrow(/odd: mixed.*tx forget/);
    expect(await world.until(member.tm.inDoubt())).toMatchObject([{ state: "heuristic" }]);
  });

  it.each([new Map(), "x".repeat(256_000)].map((value) => [value]))(
    "aborts a transaction whose value cannot be stored with its key (%#)",
    async (value) => {
      const { world, member } = await withResource({});
      const run = member.tm.run(async (tx) => (await tx.use("a")).write("x") ?? value, { key: "k" });
      await expect(world.until(run)).rejects.toThrow("Nothing was changed");
      expect(world.a.effects).toEqual([]);
    },
  );

  it("stores the longest key with the longest value", async () => {
    const { world, member } = await withResource({});
    const [key, value] = ["\0".repeat(1_000), "鍵".repeat(255_998)];
    await world.until(member.tm.run(() => value, { key }));
    expect((await world.until(member.tm.run(() => "", { key }))).value === value).toBe(true);
  });

  it.each([{ ack: "soon" }, { key: "" }, { key: "\ud800" }, { timeoutMs: -1 }, { timeout: 1 }])(
    "rejects %j",
    async (options) => {
      const { member } = await withResource({});
      await expect(member.tm.run(() => 1, options as object)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    },
  );
});

describe("revoked credentials", () => {
  it.each([{ code: "28P01" }, { code: "42501" }, { errno: 1045 }])("of a resource are final: %j", async (fields) => {
    const { world, run } = await withResource({ begin: () => Promise.reject(Object.assign(new Error("no"), fields)) });
    await expect(world.until(run())).rejects.toMatchObject({ code: "ACCESS_DENIED", reason: "begin-failed" });
  });

  it("of the log are final, until they are accepted again", async () => {
    const { world, run } = await withResource({});
    world.quorum.isDenied = true;
    await world.pass(30_000);
    await expect(world.until(run())).rejects.toMatchObject({ code: "ACCESS_DENIED", reason: "log-unavailable" });
    world.quorum.isDenied = false;
    await world.pass(10_000);
    await expect(world.until(run())).resolves.toMatchObject({ replayed: false });
  });
});

describe("opening and closing", () => {
  it("fails for a misconfigured resource, and not for one that is unreachable at first", async () => {
    const identify = (): never => {
      throw new AlthingError("CONFIG_INVALID", "max_prepared_transactions is 0");
    };
    await expect(withResource({ identify })).rejects.toThrow("the resource odd: max_prepared_transactions");
    await expect(withResource({ recover: undefined })).rejects.toThrow("resources.odd has no method recover");
    const world = new TmWorld();
    world.b.isDown = true;
    const member = await world.start();
    await expect(world.until(world.transfer(member).result)).rejects.toMatchObject({ reason: "begin-failed" });
    world.b.isDown = false;
    world.inject({ at: "after commit-one-phase b", type: "death" });
    const call = world.transfer(member, { writes: ["b"] });
    const other = await world.start();
    await world.pass(5_000);
    expect(await world.outcome(other, call)).toBe("committed");
  });

  it("close() waits for running transactions, aborts the late ones, and makes no call afterwards", async () => {
    const { world, member, run } = await withResource({}, 1_000);
    const [quick, slow] = [run({ workMs: 500 }), run({ workMs: 1_500 })];
    await world.pass(20);
    await world.until(member.tm.close());
    await expect(quick).resolves.toMatchObject({ replayed: false });
    for (const late of [slow, run(), member.tm.inDoubt()]) await expect(late).rejects.toMatchObject({ code: "CLOSED" });
    expect([await world.keys("session"), await world.keys("decision")]).toEqual([[], []]);
    expect(await world.until(world.log.scan({ dryRun: true }))).toEqual([]);
    await world.pass(1_500);
    world.inject();
    await world.pass(30_000);
    expect(world.points).toEqual([]);
    world.check();
  });
});

it("detaches the branches that wait for an unavailable log", async () => {
  const detached: string[] = [];
  const { world, run } = await withResource({ detach: (xid: string) => detached.push(xid) });
  await world.until(run());
  expect(detached).toEqual([]);
  world.inject({ at: "before log decision", type: "outage", forMs: 5_000 });
  await expect(world.until(run({ timeoutMs: 500 }))).rejects.toMatchObject({ name: "TransactionInDoubt" });
  expect(detached).toHaveLength(1);
});

describe("corrupt rows", () => {
  it("stop no manager", async () => {
    const world = new TmWorld();
    const member = await world.start(undefined, { retentionMs: 60_000 });
    const types = ["session", "epoch", "sealed", "decision", "ended", "heuristic", "resource", "expiry", "report"];
    const tails = [[], [0], ["ü"], ["0".repeat(16)], [0, "epoch", "0".repeat(16), 1e15], [0, "key", null]];
    const values = [Uint8Array.of(255), ...["null", "{}", "[1]"].map((text) => textValues.encode(text))];
    const write = world.cluster.db.withValues(byteValues).transaction((tx) => {
      for (const [row, type] of [...types, "time", "requests"].entries())
        for (const [column, tail] of tails.entries())
          tx.put([SPACE, type, ...tail], values[(row + column) % 4] ?? expect.unreachable());
    });
    await world.until(write);
    await world.pass(21_000);
    await world.until(world.transfer(member, { key: "k" }).result);
    expect(await world.until(member.tm.inDoubt())).toEqual([]);
    expect(world.events.filter(({ type }) => type === "log-failed")).toEqual([]);
  });

  it("the witnesses of an epoch with a corrupt record are kept", async () => {
    const world = new TmWorld();
    const first = await world.start();
    await world.until(world.transfer(first).result);
    await world.until(first.tm.close());
    await world.until(world.cluster.db.withValues(textValues).put((await world.keys("epoch"))[0] ?? "", "{"));
    await world.start();
    await world.pass(120_000);
    expect([world.a.witnesses.size, world.b.witnesses.size]).toEqual([1, 1]);
  });

  it("tm/resolve-once: an operator cannot decide while the manager of a corrupt epoch still can", async () => {
    const vote = new Deferred<void>();
    const { world, run } = await withResource({ prepare: () => vote.promise });
    await world.until(world.cluster.db.withValues(textValues).put((await world.keys("epoch"))[0] ?? "", "{"));
    const result = run();
    await world.pass(100);
    const resolve = world.log.resolve(world.attempts[0]?.txId ?? "", "abort", { operator: "zoë", reason: "orphaned" });
    await expect(world.until(resolve)).rejects.toMatchObject({ code: "CONFLICT" });
    vote.resolve();
    await world.until(result);
    world.check();
  });

  it("tm/no-guess: a corrupt decision is not mistaken for a missing one", async () => {
    const world = new TmWorld();
    const [first, second] = [await world.start(), await world.start()];
    world.inject({ at: "after log decision", type: "death" });
    const call = world.transfer(first);
    await world.pass(100);
    await world.until(world.cluster.db.put((await world.keys("decision"))[0] ?? "", "damaged"));
    await world.pass(6_000);
    expect(await world.outcome(second, call)).toBe("unknown");
    expect(world.prepared).toHaveLength(2);
  });
});
