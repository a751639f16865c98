/** `ctx.atomic` with real transaction managers, and resources in memory. */
// @slow
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { sha256 } from "../../base/sha256.ts";
import { internalDatabase } from "../../database/database.ts";
import { sleep } from "../../ports/clock.ts";
import { crashEverywhere, memoryDatabase, rehearse } from "../../saga-testing.ts";
import { Manager } from "../../tm/manager.ts";
import type { Transaction } from "../../tm/manager-api.ts";
import {
  BranchRejected,
  openTransactionManager,
  TransactionAborted,
  TransactionInDoubt,
} from "../../two-phase-commit.ts";
import type { AtomicManager, SagaContext } from "../context.ts";
import { SagaAbort } from "../failure.ts";
import { stepKey } from "../journal.ts";
import { saga } from "../saga.ts";
import { type JournalKind, journalKinds, SagaRig } from "../testing/saga-rig.ts";

/** A resource whose client is a list of lines. */
class Ledger {
  readonly lines: string[] = [];
  readonly #open = new Map<string, string[]>();
  readonly #prepared = new Set<string>();
  readonly #committed = new Set<string>();
  before: (phase: "prepare" | "commit") => unknown = () => undefined;

  begin(xid: string): string[] {
    return this.#open.set(xid, []).get(xid) ?? [];
  }

  async prepare(xid: string): Promise<void> {
    await this.before("prepare");
    if (this.#open.has(xid)) this.#prepared.add(xid);
  }

  async commit(xid: string): Promise<"committed" | "rolled-back"> {
    if ((await this.before("commit")) === "lose") this.rollback(xid);
    if (this.#prepared.delete(xid)) {
      this.lines.push(...(this.#open.get(xid) ?? []));
      this.#committed.add(xid);
    }
    return this.#committed.has(xid) ? "committed" : "rolled-back";
  }

  rollback(xid: string): void {
    this.#prepared.delete(xid);
    this.#open.delete(xid);
  }

  recover(): readonly string[] {
    return [...this.#prepared];
  }
}

type Ledgers = { readonly bank: Ledger; readonly stock: Ledger };
type Tx = Transaction<Ledgers>;

const ledgers = (): Ledgers => ({ bank: new Ledger(), stock: new Ledger() });
const inMemory = (resources: Ledgers) => openTransactionManager({ log: { db: memoryDatabase() }, resources });

async function write(tx: Tx, line: string): Promise<string> {
  for (const name of ["bank", "stock"] as const) (await tx.use(name)).push(line);
  return line;
}

function expectLines({ bank, stock }: Ledgers, lines: readonly string[]): void {
  expect([bank.lines, stock.lines]).toEqual([lines, lines]);
}

async function open(kind: JournalKind) {
  const rig = new SagaRig(kind);
  const resources = ledgers();
  const ports = { db: internalDatabase(memoryDatabase()), clock: rig.clock, random: rig.random };
  const manager = () => rig.until(Manager.open(ports, { resources, keyRetentionMs: 60_000 }));
  return { rig, resources, first: await manager(), tm: await manager() };
}

describe("with a crash at each point", () => {
  it("saga-atomic/one-key: the work and its compensation commit once, and the result is kept", () =>
    crashEverywhere(async (crashing) => {
      const resources = ledgers();
      await using tm = await inMemory(resources);
      const order = saga("order", async (ctx) => {
        const work = async (tx: Tx) => ({ line: await write(tx, tx.id), at: new Date(5), cents: 7n });
        const { line, at, cents } = await ctx.atomic("übertrag", tm, work, {
          compensate: (tx, { output }) => write(tx, `undo ${output.line}`),
        });
        await ctx.atomic("void", tm, () => undefined, { compensate: (tx) => write(tx, "undo void") });
        throw new SagaAbort(`${line} ${at.getTime()} ${cents + 1n}`);
      });
      const { reason } = await crashing(order, undefined);
      const [id = ""] = resources.bank.lines;
      expect(reason).toBe(`${id} 5 8`);
      expectLines(resources, [id, "undo void", `undo ${id}`]);
    }));

  it("a rejection keeps its reason, changes nothing, and is not compensated", () =>
    crashEverywhere(async (crashing) => {
      const resources = ledgers();
      resources.stock.before = () => Promise.reject(new BranchRejected("sold out", { left: 0 }));
      await using tm = await inMemory(resources);
      let undone = 0;
      const order = saga("order", (ctx) =>
        ctx
          .atomic("buy", tm, (tx) => write(tx, "a"), { compensate: () => undone++ })
          .catch((error: SagaAbort) => {
            throw new SagaAbort(`${error.message} ${JSON.stringify(error.details)}`);
          }),
      );
      expect(await crashing(order, undefined)).toMatchObject({ status: "aborted", reason: 'sold out {"left":0}' });
      expect(undone).toBe(0);
      expectLines(resources, []);
    }));

  it("after the pivot a rejection is retried until the work commits", () =>
    crashEverywhere(async (crashing) => {
      const resources = ledgers();
      await using tm = await inMemory(resources);
      let calls = 0;
      const work = (tx: Tx) => (++calls < 2 ? Promise.reject(new SagaAbort("not yet")) : write(tx, "a"));
      const order = saga("order", async (ctx) => (await ctx.pivot("pay", () => 1)).atomic("book", tm, work));
      expect(await crashing(order, undefined)).toMatchObject({ status: "completed", output: "a" });
      expectLines(resources, ["a"]);
    }));
});

it("saga-atomic/final-failure: a failure that is committed while the pivot completes ends the step", async () => {
  const { rig, tm } = await open("memory");
  const slow: AtomicManager<Tx> = {
    run: (work, options) => tm.run(work, options).then((result) => sleep(rig.clock, 2_000).then(() => result)),
    settle: (key, options) => tm.settle(key, options),
  };
  const order = saga("order", async (ctx) => {
    const booked = ctx.atomic("book", slow, () => Promise.reject(new SagaAbort("full")));
    await ctx.pivot("pay", () => sleep(rig.clock, 1_000));
    return await booked.catch((error: SagaAbort) => error.message);
  });
  const run = await rig.until((await rig.engine([order])).start(order, undefined));
  expect(await rig.until(run.result())).toBe("full");
});

it.each([
  ["a constraint of PostgreSQL", { code: "23505" }, "aborted", 1],
  ["a constraint of MariaDB", { code: "ER_DUP_ENTRY", sqlState: "23000" }, "aborted", 1],
  ["a deadlock", { code: "40P01" }, "completed", 2],
])("%s is retried only if it may pass", async (_, fields, status, attempts) => {
  const { rig, tm } = await open("memory");
  let calls = 0;
  const work = () => (++calls === 1 ? Promise.reject(Object.assign(new Error("no"), fields)) : 1);
  const order = saga("order", (ctx) => ctx.atomic("a", tm, work));
  const run = await rig.until((await rig.engine([order])).start(order, undefined));
  await rig.failureOf(run.result());
  expect([(await run.status()).status, calls]).toEqual([status, attempts]);
});

it("saga-atomic/final-failure: the last attempt does not fail by its timeout while the log is silent", async () => {
  const { rig, resources, tm } = await open("memory");
  let calls = 0;
  // The first call commits, but cannot learn that. The next two reach their deadlines without reading the key.
  const partitioned: AtomicManager<Tx> = {
    run: async (work, options) => {
      const call = ++calls;
      if (call > 3) return await tm.run(work, options);
      if (call === 1) throw new TransactionInDoubt((await tm.run(work, options)).txId, false);
      await sleep(rig.clock, options.timeoutMs);
      throw new TransactionAborted(undefined, "log-unavailable");
    },
    settle: (key) => tm.settle(key),
  };
  const order = saga("order", (ctx) =>
    ctx.atomic("buy", partitioned, (tx) => write(tx, "a"), { timeoutMs: 31_000, retry: { maxAttempts: 1 } }),
  );
  const run = await rig.until((await rig.engine([order])).start(order, undefined));
  expect(await rig.until(run.result())).toBe("a");
  expectLines(resources, ["a"]);
});

it.each<readonly [string, (ctx: SagaContext, tm: AtomicManager<Tx>) => Promise<unknown>]>([
  ["cannot be stored", (ctx, tm) => ctx.atomic("a", tm, (tx) => write(tx, "a").then(() => new Map()))],
  ["characters", (ctx, tm) => ctx.atomic("a", tm, (tx) => write(tx, "a").then(() => "x".repeat(300_000)))],
  ["needs a transaction manager", (ctx) => ctx.atomic("a", {} as never, () => 1)],
  ["nothing", (ctx, tm) => ctx.atomic("a", tm, (tx) => tx.use("nothing" as never))],
])("a mistake parks the run, and commits nothing: %s", async (text, program) => {
  const resources = ledgers();
  await using tm = await inMemory(resources);
  const end = await rehearse(
    saga("order", (ctx) => program(ctx, tm)),
    undefined,
  );
  expect(end).toMatchObject({ status: "parked", reason: expect.stringContaining(text) });
  expectLines(resources, []);
});

describe.each(journalKinds)("with the journal in %s", (kind) => {
  /** The first worker is suspended in its attempt and ended. Its transaction continues when `wake` is called. */
  async function withZombie(second: (tx: Tx, wake: () => Promise<void>) => Promise<string>) {
    const { rig, resources, first, tm } = await open(kind);
    const [entered, awake, ended] = [new Deferred<void>(), new Deferred<void>(), new Deferred<void>()];
    const suspended: AtomicManager<Tx> = {
      run: (work, { key }) => first.run(work, { key, timeoutMs: 600_000 }).finally(() => ended.resolve()),
      settle: (key) => first.settle(key),
    };
    const wake = (): Promise<void> => {
      awake.resolve();
      return ended.promise;
    };
    const orderOf = (manager: AtomicManager<Tx>, work: (tx: Tx) => Promise<string>) =>
      saga("order", (ctx) =>
        ctx.atomic("buy", manager, work, {
          compensate: (tx, { output }) => write(tx, `undo ${output}`),
          retry: { maxAttempts: 2 },
        }),
      );
    const late = orderOf(suspended, async (tx) => {
      entered.resolve();
      return await awake.promise.then(() => write(tx, "zombie"));
    });
    const engine = await rig.engine([late]);
    const { id } = await rig.until(engine.start(late, undefined));
    await rig.until(entered.promise);
    engine.kill();
    const takeOver = async () => (await rig.engine([orderOf(tm, (tx) => second(tx, wake))])).run(id);
    const cancel = async () => rig.until((await rig.engine([])).run(id).cancel("no"));
    return { rig, resources, wake, takeOver, cancel };
  }

  it("a zombie does not commit after its successor", async () => {
    const { rig, resources, wake, takeOver } = await withZombie((tx) => write(tx, "second"));
    expect(await rig.until((await takeOver()).result())).toBe("second");
    await rig.until(wake());
    expectLines(resources, ["second"]);
  });

  it.each(["succeeds", "aborts", "fails"])(
    "a zombie that commits while its successor %s provides the result",
    async (how) => {
      let calls = 0;
      const { rig, resources, takeOver } = await withZombie(async (tx, wake) => {
        if (how === "fails" && ++calls === 1) throw new Error("not the last attempt");
        await wake();
        if (how === "fails") throw new Error("the last attempt");
        if (how === "aborts") throw new SagaAbort("the account is empty");
        return await write(tx, "second");
      });
      expect(await rig.until((await takeOver()).result())).toBe("zombie");
      expectLines(resources, ["zombie"]);
    },
  );

  it("saga-atomic/final-failure: a zombie does not commit after the step has failed", async () => {
    const { rig, resources, wake, takeOver } = await withZombie(() => Promise.reject(new SagaAbort("no")));
    expect(await rig.failureOf((await takeOver()).result())).toMatchObject({ code: "SAGA_ABORTED" });
    await rig.until(wake());
    expectLines(resources, []);
  });

  it.each([
    ["before", ["zombie", "undo zombie"]],
    ["after", []],
  ])("saga-atomic/undo-committed: a zombie continues %s its run is cancelled", async (when, lines) => {
    const { rig, resources, wake, takeOver, cancel } = await withZombie((tx) => write(tx, "second"));
    if (when === "before") await rig.until(wake());
    await cancel();
    expect(await rig.failureOf((await takeOver()).result())).toMatchObject({ code: "SAGA_ABORTED" });
    await rig.until(wake());
    expectLines(resources, lines);
  });

  it("the next step waits until the commit is applied, which uses up no attempt", async () => {
    const { rig, resources, tm } = await open(kind);
    const untilMs = rig.clock.monotonicMs() + 4_000;
    resources.stock.before = (phase) =>
      phase === "commit" && rig.clock.monotonicMs() < untilMs ? Promise.reject(new Error("down")) : undefined;
    const order = saga("order", async (ctx) => {
      await ctx.atomic("buy", tm, (tx) => write(tx, "a"), { timeoutMs: 1_000, retry: { maxAttempts: 1 } });
      return await ctx.step("read", () => [...resources.stock.lines]);
    });
    const run = await rig.until((await rig.engine([order])).start(order, undefined));
    expect(await rig.until(run.result())).toEqual(["a"]);
  });

  it("a heuristic outcome parks the run, which continues after the repair", async () => {
    const { rig, resources, tm } = await open(kind);
    resources.stock.before = () => "lose";
    const order = saga("order", (ctx) => ctx.atomic("buy", tm, (tx) => write(tx, tx.id)));
    const run = await rig.until((await rig.engine([order])).start(order, undefined));
    await rig.when(async () => (await run.status()).status === "parked");
    const [id = ""] = resources.bank.lines;
    expect((await rig.until(run.status())).note).toContain(`althing tx forget ${id}`);
    await rig.until(tm.forget(id));
    await rig.until(run.resume());
    expect(await rig.until(run.result())).toBe(id);
    expect(resources.bank.lines).toEqual([id]);
  });
});

it("saga-atomic/held-key: a key outlasts its retention while its run may need it, and expires after the run", async () => {
  const { rig, resources, tm } = await open("memory");
  const order = saga("order", (ctx) => ctx.atomic("pay", tm, (tx) => write(tx, "pay")));
  const first = await rig.engine([order], { onAttempt: (at) => at === "end" && first.kill() });
  const { id } = await rig.until(first.start(order, undefined));
  await rig.clock.advance(120_000);
  await rig.until((await rig.engine([order])).run(id).result());
  expectLines(resources, ["pay"]);
  const [view] = await rig.until(rig.openJournal().views([id]));
  const key = `saga/${(sha256(utf8(stepKey(view ?? expect.unreachable(), "pay")))).toHex()}`;
  const isKnown = async (): Promise<boolean> => (await rig.until(tm.run(() => ({}), { key }))).replayed;
  expect(await isKnown()).toBe(true);
  await rig.clock.advance(120_000);
  expect(await isKnown()).toBe(false);
});
