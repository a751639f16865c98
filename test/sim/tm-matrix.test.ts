/**
 * The failure matrix of the transaction manager (`docs/internals/two-phase-commit.md`), row by row, and the cases in
 * which the log must not guess. All times are simulated.
 */
import { describe, expect, it } from "vitest";
import { DECISIONS_PER_WRITE } from "../../src/tm/log/decision-writer.ts";
import { ROWS_PER_STEP } from "../../src/tm/log/retention.ts";
import { SCAN_CONCURRENCY } from "../../src/tm/resource-scanner.ts";
import { ModelDatabase } from "./lib/tm-databases.ts";
import { type Call, type Fault, TmWorld, type Transfer } from "./lib/tm-world.ts";

const operator = { operator: "zoë", reason: "checked the ledger" };
const MINUTE = { retentionMs: 60_000, keyRetentionMs: 60_000 };
const idOf = ({ attempts }: Call): string => attempts[0]?.txId ?? "";

/** Two managers. The first one has begun a transfer, and the faults have struck. */
async function after(faults: readonly Fault[], transfer: Transfer = {}) {
  const world = new TmWorld();
  const [first, second] = [await world.start(), await world.start()];
  world.inject(...faults);
  const call = world.transfer(first, transfer);
  await world.within(1_000, "the faults strike", () => world.faults.length === 0);
  await world.pass(20);
  /** Waits until no branch and no decision is left, and checks the outcome. */
  const ends = async (outcome: "committed" | "aborted", boundMs: number): Promise<void> => {
    const isOver = async (): Promise<boolean> =>
      Object.values(world.databases).every(({ branches }) => branches.size === 0) &&
      (await world.log.inDoubt()).length === 0 &&
      (await second.tm.outcome(idOf(call))) !== "pending";
    await world.within(boundMs, "tm/no-orphan: the transaction is finished", isOver);
    expect(await world.outcome(second, call)).toBe(outcome);
    world.check();
  };
  return { world, first, second, call, ends };
}

describe("the failure matrix", () => {
  it("1: the coordinator dies before any prepare", async () => {
    const { world, ends } = await after([{ at: "before prepare a", type: "death" }]);
    expect(world.prepared).toEqual([]);
    await ends("aborted", 5_000);
  });

  it("2: the coordinator dies after its prepares, without a decision", async () => {
    const { world, second, call, ends } = await after([{ at: "before log decision", type: "death" }]);
    await world.until(second.tm.scan());
    expect(world.prepared).toHaveLength(2);
    expect(await world.outcome(second, call)).toBe("pending");
    await expect(world.until(second.tm.resolve(idOf(call), "commit", operator))).rejects.toMatchObject({
      code: "CONFLICT",
    });
    await world.within(5_000, "tm/takeover-bound", () => world.prepared.length === 0);
    const isExplained = async (): Promise<boolean> => (await world.log.explain(idOf(call))).outcome === "aborted";
    await world.within(1_000, "the log knows the outcome before the resources are asked", isExplained);
    await ends("aborted", 1_000);
  });

  it("3: the coordinator dies after the decision", async () => {
    const { world, second, call, ends } = await after([{ at: "after log decision", type: "death" }]);
    expect(await world.outcome(second, call)).toBe("committed");
    expect(await world.until(second.tm.inDoubt())).toMatchObject([{ txId: idOf(call), state: "committing" }]);
    await expect(world.until(second.tm.resolve(idOf(call), "abort", operator))).rejects.toMatchObject({
      code: "CHECK_FAILED",
    });
    await ends("committed", 5_000);
  });

  it("4: the coordinator dies in the middle of the second phase", async () => {
    const { world, ends } = await after([
      { at: "before commit b", type: "loss" },
      { at: "after commit a", type: "death" },
    ]);
    expect([world.a.effects.length, world.b.effects.length]).toEqual([1, 0]);
    await ends("committed", 5_000);
  });

  it("5: the coordinator dies before it records the end", async () => {
    const { world, call, ends } = await after([{ at: "before log ended", type: "death" }]);
    await expect(world.until(call.result)).resolves.toMatchObject({ replayed: false });
    expect(await world.keys("decision")).toHaveLength(1);
    await ends("committed", 5_000);
  });

  it.each([{}, { key: "k" }])("6: a zombie cannot decide, and continues in a new epoch: %j", async (options) => {
    const world = new TmWorld();
    const [zombie, other] = [await world.start(), await world.start()];
    await world.until(world.transfer(zombie).result);
    await world.pass(300);
    world.inject({ at: "before log decision", type: "pause", forMs: 8_000 });
    const call = world.transfer(zombie, options);
    await world.pass(5_000);
    expect(world.prepared).toEqual([]);
    expect(await world.outcome(other, call)).toBe("aborted");
    await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionAborted", reason: "fenced" });
    const { txId } = await world.until(world.transfer(zombie, options).result);
    expect(txId.slice(9, 25)).not.toBe(idOf(call).slice(9, 25));
    world.check();
  });

  it("6: a zombie whose decision was durable reports the commit, although the response was lost", async () => {
    const { world, first, call, ends } = await after([{ at: "after log decision", type: "outage", forMs: 300 }]);
    first.process.pause(8_000);
    expect(world.prepared).toHaveLength(2);
    await ends("committed", 5_000);
    await expect(world.until(call.result)).resolves.toMatchObject({ txId: idOf(call) });
  });

  it("6: a zombie cannot commit in one phase after its abort was reported", async () => {
    const fault = { at: "before commit-one-phase a", type: "pause", forMs: 8_000 } as const;
    const { world, second, call } = await after([fault], { writes: ["a"] });
    await world.pass(5_000);
    expect(await world.outcome(second, call)).toBe("aborted");
    await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionAborted" });
    world.check();
  });

  it("7: a participant dies before its vote", async () => {
    const { world, call, ends } = await after([{ at: "before prepare b", type: "outage", forMs: 2_000 }]);
    await expect(world.until(call.result)).rejects.toMatchObject({
      code: "TXN_RETRY",
      reason: "prepare-failed",
      resource: "b",
    });
    await ends("aborted", 1_000);
  });

  it("8: a participant dies after its prepare, before the reply", async () => {
    const { world, call, ends } = await after([{ at: "after prepare b", type: "outage", forMs: 2_000 }]);
    await expect(world.until(call.result)).rejects.toMatchObject({ reason: "prepare-failed" });
    expect(world.b.prepared).toHaveLength(1);
    await ends("aborted", 13_000);
  });

  it("8: a scan finds a prepare that arrives after the rollback", async () => {
    const fault = { at: "before prepare plain", type: "delay", forMs: 3_000 } as const;
    const { world, ends } = await after([fault], { writes: ["a", "plain"] });
    await world.within(3_500, "the prepare arrives", () => world.plain.prepared.length === 1);
    await ends("aborted", 11_000);
  });

  it("9: a participant dies after its vote", async () => {
    const { world, call, ends } = await after([{ at: "before commit b", type: "outage", forMs: 4_000 }]);
    await ends("committed", 10_000);
    await expect(world.until(call.result)).resolves.toMatchObject({ replayed: false });
  });

  it.each([
    ["commit a", ["a", "b"]],
    ["commit-one-phase a", ["a"]],
  ])("10: the reply to %s is lost", async (label, writes) => {
    const { world, call, ends } = await after([{ at: `after ${label}`, type: "loss" }], { writes });
    await expect(world.until(call.result)).resolves.toMatchObject({ replayed: false });
    await ends("committed", 1_000);
  });

  it.each(["pause", "death"] as const)("11: a branch vanishes after the decision, during a %s", async (type) => {
    const { world, second, call } = await after([{ at: "after log decision", type, forMs: 500 }]);
    world.b.branches.clear();
    if (type === "pause")
      await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionHeuristic" });
    await world.pass(5_000);
    expect(await world.outcome(second, call)).toBe("heuristic");
    expect((await world.until(world.log.explain(idOf(call)))).heuristic).toMatchObject({ kind: "mixed" });
    expect(await world.until(second.tm.inDoubt())).toMatchObject([{ state: "heuristic" }]);
    expect(world.events.filter((event) => event.type === "heuristic")).toHaveLength(1);
    await world.until(second.tm.forget(idOf(call)));
    expect(await world.until(second.tm.inDoubt())).toEqual([]);
    await expect(world.until(second.tm.forget(idOf(call)))).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  it.each([
    ["before", "aborted"],
    ["after", "committed"],
  ] as const)("12: the log loses its quorum %s the decision of a manager that then dies", async (when, outcome) => {
    const fault = { at: `${when} log decision`, type: "outage", forMs: 20_000 } as const;
    const { world, first, second, call, ends } = await after([fault], { timeoutMs: 2_000 });
    await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionInDoubt", committed: false });
    await world.pass(1_000);
    const refused = world.transfer(second, { timeoutMs: 1_000 });
    await expect(world.until(refused.result)).rejects.toMatchObject({ reason: "log-unavailable" });
    world.kill(first.process);
    await world.pass(15_000);
    expect(world.prepared).toHaveLength(2);
    await ends(outcome, 8_000);
  });

  it("12: a manager that survives the outage of the log commits, and is not expired", async () => {
    const { world, call, ends } = await after([{ at: "before log decision", type: "outage", forMs: 10_000 }]);
    await ends("committed", 17_000);
    await expect(world.until(call.result)).resolves.toMatchObject({ replayed: false });
    expect(world.events.map(({ type }) => type)).not.toContain("manager-expired");
  });

  it("13: a resource is unreachable for longer than the retention after the decision", async () => {
    const world = new TmWorld();
    const member = await world.start({ a: world.a, b: world.b }, MINUTE);
    world.inject({ at: "before log decision", type: "pause", forMs: 100 });
    const applied = world.transfer(member, { timeoutMs: 1_000 });
    const decided = world.transfer(member, { ack: "decided" });
    await world.within(100, "the fault strikes", () => world.faults.length === 0);
    world.inject({ at: "before commit b", type: "outage", forMs: 150_000 });
    await expect(world.until(decided.result)).resolves.toMatchObject({ replayed: false });
    await expect(world.until(applied.result)).rejects.toMatchObject({ name: "TransactionInDoubt", committed: true });
    await world.pass(140_000);
    const branches = [{ state: "committed" }, { state: "prepared", error: "no response to commit b" }];
    expect(await world.until(member.tm.inDoubt())).toMatchObject([{ branches }, { branches }]);
    expect(await world.until(world.log.resources())).toMatchObject([{}, { unreachableSinceMs: expect.any(Number) }]);
    expect(world.points.filter((label) => label === "before commit b").length).toBeLessThan(150);
    await world.within(16_000, "the backoff is capped", () => world.prepared.length === 0);
    world.check();
  });

  it("13: forget with force stops a live coordinator, and the branch is never rolled back", async () => {
    const world = new TmWorld();
    const member = await world.start({ a: world.a, b: world.b }, MINUTE);
    world.inject({ at: "before commit b", type: "outage", forMs: 300_000 });
    const call = world.transfer(member, { timeoutMs: 1_000_000 });
    await world.pass(5_000);
    await world.until(member.tm.forget(idOf(call), { force: true }));
    await world.until(world.transfer(member, { writes: ["a"] }).result);
    await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionInDoubt", committed: true });
    expect(await world.outcome(member, call)).toBe("committed");
    await world.within(200_000, "the witnesses are pruned", () => world.a.witnesses.size === 0);
    expect(await world.keys("ended")).toEqual([]);
    await world.within(300_000, "the resource returns", async () => (await world.log.inDoubt()).length > 0);
    expect(await world.until(member.tm.inDoubt())).toMatchObject([{ txId: idOf(call), state: "orphaned" }]);
    expect(world.points.filter((label) => label.includes("rollback"))).toEqual([]);
    await world.until(member.tm.resolve(idOf(call), "commit", operator));
    world.check();
  });

  it("13: a heuristic outcome that was forgotten with force does not return", async () => {
    const { world, first, call } = await after([{ at: "after log decision", type: "pause", forMs: 100 }]);
    world.a.branches.clear();
    world.b.isDown = true;
    await world.pass(10_000);
    expect(await world.until(first.tm.inDoubt())).toMatchObject([{ state: "heuristic" }]);
    await world.until(first.tm.forget(idOf(call), { force: true }));
    await world.pass(60_000);
    expect(await world.until(first.tm.inDoubt())).toEqual([]);
    world.b.isDown = false;
    await world.within(25_000, "a scan commits the branch", () => world.b.effects.length === 1);
  });

  it("17: a clock that jumps expires no session, outcome or key", async () => {
    const { world, first, second, call } = await after([], { key: "k" });
    for (const jumpMs of [1e12, -2e12, 1e12]) {
      world.clock.wallOffsetMs += jumpMs;
      await world.pass(11_000);
    }
    expect(await world.outcome(second, call)).toBe("committed");
    expect(await world.until(world.transfer(first, { key: "k" }).result)).toMatchObject({ replayed: true });
    expect(world.events.map(({ type }) => type)).toEqual(["epoch-opened", "epoch-opened"]);
  });
});

describe("tm/no-guess", () => {
  it("tm/ask-witnesses: a one-phase commit of a dead manager is unknown until its resource is asked", async () => {
    const { world, second, call } = await after([{ at: "after commit-one-phase b", type: "death" }], { writes: ["b"] });
    const partial = await world.start({ a: world.a, b: new ModelDatabase("another b") });
    await world.pass(5_000);
    expect(await world.until(world.log.explain(idOf(call)))).toMatchObject({ outcome: "unknown", verdict: "abort" });
    expect(await world.outcome(partial, call)).toBe("unknown");
    expect(await world.outcome(second, call)).toBe("committed");
    expect(await world.outcome(partial, call)).toBe("committed");
  });

  it("tm/ask-witnesses: resolve does not take a one-phase commit of a dead manager for an abort", async () => {
    const { world, second, call } = await after([{ at: "after commit-one-phase b", type: "death" }], { writes: ["b"] });
    await world.pass(5_000);
    const resolve = (decision: "commit" | "abort") => world.until(second.tm.resolve(idOf(call), decision, operator));
    for (const decision of ["abort", "commit"] as const)
      await expect(resolve(decision)).rejects.toMatchObject({
        code: "CONFLICT",
        message: expect.stringContaining("tm.outcome()"),
      });
    expect(await world.outcome(second, call)).toBe("committed");
    await expect(resolve("abort")).rejects.toMatchObject({ code: "CHECK_FAILED" });
  });

  it("resolve confirms the presumed abort of a transaction with a prepared branch", async () => {
    const { world, second, call, ends } = await after([{ at: "before log decision", type: "death" }]);
    for (const _ of [1, 2]) await world.until(second.tm.scan());
    world.a.isDown = world.b.isDown = true;
    await world.pass(5_000);
    expect(await world.until(world.log.explain(idOf(call)))).toMatchObject({ outcome: "unknown", basis: "presumed" });
    world.a.isDown = world.b.isDown = false;
    await world.until(second.tm.resolve(idOf(call), "abort", operator));
    expect(world.prepared).toEqual([]);
    await ends("aborted", 1_000);
  });

  it("tm/same-database: managers finish only the branches of their own databases", async () => {
    const world = new TmWorld();
    const coordinator = await world.start();
    const half = await world.start({ a: world.a, b: new ModelDatabase("another b") });
    world.inject({ at: "after log decision", type: "death" });
    const call = world.transfer(coordinator);
    await world.pass(15_000);
    const branches = [{ state: "committed" }, { state: "prepared" }];
    expect(await world.until(half.tm.inDoubt())).toMatchObject([{ state: "committing", branches }]);
    await expect(world.until(half.tm.forget(idOf(call)))).rejects.toMatchObject({ code: "CONFLICT" });
    await world.start({ renamed: world.b });
    await world.within(1_000, "it ends", async () => (await world.log.inDoubt()).length === 0);
    world.check();
  });

  it.each(["before", "after"])(
    "tm/restore-cuts-epochs: a backup from %s the epoch lacks the decision",
    async (when) => {
      const world = new TmWorld();
      await world.until((await world.start()).tm.close());
      const early = await world.backup();
      const coordinator = await world.start();
      const restore = when === "before" ? early : await world.backup();
      world.inject({ at: "before commit b", type: "loss" }, { at: "after commit a", type: "death" });
      const call = world.transfer(coordinator);
      await world.pass(100);
      await restore();
      const member = await world.start();
      await world.pass(25_000);
      expect(world.b.prepared).toHaveLength(1);
      expect(await world.outcome(member, call)).toBe("unknown");
      expect(await world.until(member.tm.inDoubt())).toMatchObject([{ txId: idOf(call), state: "orphaned" }]);
      expect(world.events.filter(({ type }) => type === "orphan-found")).toHaveLength(1);
      await world.until(world.log.resolve(idOf(call), "commit", operator));
      const [dry] = await world.until(world.log.scan({ dryRun: true }));
      expect(dry?.resources[1]).toMatchObject({
        branches: [{ verdict: "commit", finished: false }],
        foreignCount: 1,
      });
      await expect(world.until(member.tm.resolve(idOf(call), "abort", operator))).rejects.toThrow("never changes");
      await world.until(world.log.scan({ dryRun: false }));
      expect(await world.until(member.tm.inDoubt())).toEqual([]);
      world.check();
    },
  );

  it("tm/horizon-first: old outcomes become forgotten, and their rows, keys and witnesses are deleted", async () => {
    const world = new TmWorld();
    const [old, member] = [await world.start(undefined, MINUTE), await world.start(undefined, MINUTE)];
    const count = ROWS_PER_STEP + 10;
    const calls = Array.from({ length: count }, (_, at) => world.transfer(old, at % 2 === 1 ? { writes: ["a"] } : {}));
    const keyed = world.transfer(member, { key: "k" });
    await world.until(Promise.all([...calls, keyed].map(({ result }) => result)));
    await world.until(old.tm.close());
    await world.pass(55_000);
    expect(await world.keys("ended")).toHaveLength(count + 1);
    const samples = [...calls.slice(0, 2), ...calls.slice(-2), keyed];
    await world.within(90_000, "the witnesses are pruned", async () => {
      for (const { attempts } of samples) await Promise.all(attempts.map((attempt) => world.ask(member, attempt)));
      return world.a.witnesses.size + world.b.witnesses.size === 0;
    });
    for (const call of samples) expect(await world.outcome(member, call)).toBe("forgotten");
    for (const type of ["ended", "key", "sealed", "expiry"]) expect(await world.keys(type), type).toEqual([]);
    expect(await world.keys("epoch")).toHaveLength(1);
    await world.until(member.tm.close());
    expect(await world.outcome(await world.start(), keyed)).toBe("forgotten");
    world.check();
  });

  it("tm/same-database: a copy of a database does not speak for the original", async () => {
    const world = new TmWorld();
    const databases = { copy: new ModelDatabase(world.a.id), a: world.a, b: world.b };
    const [first, second] = [await world.start(databases), await world.start(databases)];
    world.inject({ at: "before log ended", type: "death" });
    const calls = [world.transfer(first, { writes: ["a"] }), world.transfer(first)];
    await world.pass(6_000);
    for (const call of calls) expect(await world.outcome(second, call)).toBe("committed");
    world.check();
  });

  it("keeps the witnesses of all resources while one has an orphan", async () => {
    const world = new TmWorld();
    const coordinator = await world.start(undefined, MINUTE);
    const restore = await world.backup();
    world.inject({ at: "before commit b", type: "loss" }, { at: "after commit a", type: "death" });
    const call = world.transfer(coordinator);
    await world.pass(100);
    await restore();
    const member = await world.start(undefined, MINUTE);
    await world.pass(140_000);
    expect([world.a.witnesses.size, world.b.prepared.length]).toEqual([1, 1]);
    await world.until(member.tm.resolve(idOf(call), "commit", operator));
    await world.within(80_000, "the witnesses are pruned", () => world.a.witnesses.size === 0);
  });

  /** A manager whose commits in `b` fail until `isFailing` is false. */
  async function startFailing(world: TmWorld) {
    const state = { isFailing: true };
    const b = world.b.connect(state, async (method, call) => {
      if (method === "commit" && state.isFailing) throw new Error("permission denied");
      return await Promise.resolve(call());
    });
    return { state, member: await world.start(undefined, { ...MINUTE, resources: { b } }) };
  }

  it("prunes a resource in which a commit keeps failing, except for the witnesses of that transaction", async () => {
    const world = new TmWorld();
    const [old, coordinator] = [await world.start(undefined, MINUTE), await world.start(undefined, MINUTE)];
    await world.until(world.transfer(old).result);
    await world.until(old.tm.close());
    world.inject({ at: "before commit b", type: "loss" }, { at: "after commit a", type: "death" });
    const call = world.transfer(coordinator);
    await world.pass(100);
    const { state, member } = await startFailing(world);
    await world.pass(200_000);
    expect([world.a.witnesses.size, world.b.witnesses.size, world.b.prepared.length]).toEqual([1, 0, 1]);
    state.isFailing = false;
    await world.within(20_000, "the branch commits", () => world.prepared.length === 0);
    expect(await world.outcome(member, call)).toBe("committed");
    world.check();
  });

  it("prunes the range of a failing branch only after that branch has ended", async () => {
    const world = new TmWorld();
    await world.until((await world.start(undefined, MINUTE)).tm.close());
    const restore = await world.backup();
    const coordinator = await world.start(undefined, MINUTE);
    world.inject({ at: "before commit b", type: "loss" }, { at: "after commit a", type: "death" });
    const call = world.transfer(coordinator);
    await world.pass(100);
    await restore();
    await world.until((await world.start(undefined, MINUTE)).tm.close()); // reuses the counter of the lost epoch
    const { state, member } = await startFailing(world);
    await world.until(member.tm.resolve(idOf(call), "commit", operator));
    await world.pass(200_000);
    expect([world.a.witnesses.size, world.b.prepared.length]).toEqual([0, 1]);
    state.isFailing = false;
    await world.within(20_000, "the branch commits", () => world.prepared.length === 0);
    await world.within(80_000, "its witness is pruned", () => world.b.witnesses.size === 0);
    world.check();
  });

  it("a zombie does not commit in one phase after the witness of its abort was pruned", async () => {
    const world = new TmWorld();
    const [zombie, other] = [await world.start(undefined, MINUTE), await world.start(undefined, MINUTE)];
    world.inject({ at: "after begin a", type: "pause", forMs: 140_000 });
    const call = world.transfer(zombie, { writes: ["a"], timeoutMs: 200_000 });
    await world.pass(100);
    const branches = [...world.a.branches];
    await world.pass(5_000);
    expect(await world.outcome(other, call)).toBe("aborted");
    // In a real database the branch stays open, and only the witness forbids its commit
    for (const [xid, branch] of branches) world.a.branches.set(xid, branch);
    await world.pass(134_000);
    expect(world.a.witnesses.size).toBe(0);
    await expect(world.until(call.result)).rejects.toMatchObject({ reason: "fenced" });
    expect(world.points).not.toContain("before commit-one-phase a");
    world.check();
  });

  it("a zombie that resumes after its witness was pruned does not report an abort", async () => {
    const world = new TmWorld();
    const [zombie] = [await world.start(undefined, MINUTE), await world.start(undefined, MINUTE)];
    world.inject(
      { at: "after commit-one-phase a", type: "loss" },
      { at: "before rollback a", type: "pause", forMs: 140_000 },
    );
    const call = world.transfer(zombie, { writes: ["a"], timeoutMs: 30_000 });
    await world.pass(139_000);
    expect([world.a.effects.length, world.a.witnesses.size]).toEqual([1, 0]);
    await expect(world.until(call.result)).rejects.toMatchObject({ name: "TransactionInDoubt" });
    await world.pass(5_000);
    expect(await world.outcome(zombie, call)).toBe("forgotten");
  });

  it("a transaction that may outlast half of the retention does not commit in one phase", async () => {
    const world = new TmWorld();
    await world.until(
      world.transfer(await world.start(undefined, MINUTE), { writes: ["a"], timeoutMs: 30_001 }).result,
    );
    expect(world.points).not.toContain("before commit-one-phase a");
    world.check();
  });
});

describe("tm/once-per-key", () => {
  it("commits one of many concurrent attempts, and gives all callers its value", async () => {
    const world = new TmWorld();
    const members = [await world.start(), await world.start()];
    const calls = members.flatMap((member) => Array.from({ length: 8 }, () => world.transfer(member, { key: "ключ" })));
    const results = await world.until(Promise.all(calls.map(({ result }) => result)));
    expect(results.filter(({ replayed }) => !replayed)).toHaveLength(1);
    expect(new Set(results.map(({ value }) => value)).size).toBe(1);
    world.check();
  });

  it("an attempt that fails after another one has committed returns the value of that one", async () => {
    const world = new TmWorld();
    const member = await world.start();
    const winner = world.transfer(member, { key: "k", workMs: 100 });
    const loser = member.tm.run(() => winner.result.then(() => Promise.reject(new Error("duplicate"))), { key: "k" });
    expect(await world.until(loser)).toMatchObject({ value: idOf(winner), replayed: true });
  });

  it("settle() returns the commit of a dead manager once it is applied", async () => {
    const { world, second, call } = await after([{ at: "after log decision", type: "death" }], { key: "k" });
    expect(await world.until(second.tm.settle("k"))).toEqual({ txId: idOf(call), value: idOf(call), replayed: true });
    expect([world.a.effects, world.b.effects]).toEqual([["k"], ["k"]]);
  });

  it("settle() stops an attempt that is in flight", async () => {
    const { world, second, call, ends } = await after([], { key: "k", workMs: 500 });
    expect(await world.until(second.tm.settle("k"))).toBeUndefined();
    await expect(world.until(call.result)).rejects.toMatchObject({ reason: "key-settled" });
    await ends("aborted", 1_000);
  });
});

it("group commit logs many decisions in few writes, and one recovery finishes them all", async () => {
  const world = new TmWorld();
  const refusing = {
    ...world.b.connect(undefined, async (_, call) => call()),
    commit: () => Promise.reject(new Error("busy")),
  };
  const [first] = [await world.start({ a: world.a }, { resources: { b: refusing } }), await world.start()];
  const count = 2 * DECISIONS_PER_WRITE + SCAN_CONCURRENCY + 1;
  world.inject();
  const calls = Array.from({ length: count }, () => world.transfer(first, { ack: "decided" }));
  await world.until(Promise.all(calls.map(({ result }) => result)));
  world.kill(first.process);
  expect(world.b.prepared).toHaveLength(count);
  await world.within(5_000, "tm/takeover-bound", () => world.prepared.length === 0);
  await world.within(5_000, "the decisions end", async () => (await world.log.inDoubt()).length === 0);
  world.check();
  const healthy = await world.start();
  world.inject();
  await world.until(Promise.all(Array.from({ length: count }, () => world.transfer(healthy).result)));
  expect(world.points.filter((label) => label === "before log decision").length).toBeLessThan(12);
});
