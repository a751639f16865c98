import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { Lease, PlainTransaction, PlainWrite, StepResult } from "../transaction-service.ts";
import type { LockedRead } from "./locked-read.ts";

const put = (key: string, value: string): PlainWrite => ({ key: utf8(key), value: utf8(value) });

/** "g" is the guard, "h" the shared key. */
const read = (keys: string, more: Partial<LockedRead> = {}): LockedRead => ({
  type: "locked-read",
  keys: keys.split("").map(utf8),
  guard: { key: utf8("g"), value: utf8("G") },
  lock: { shared: utf8("h"), strength: "update" },
  waitMs: 5_000,
  isClientVisible: false,
  ...more,
});

function textOf(result: StepResult): string {
  if (result.type !== "values") return result.type;
  return result.values.map((value) => (value === undefined ? "" : fromUtf8(value))).join();
}

/** Two tablets, which another node leads. The second begins at "m". */
class Rig {
  readonly cluster = new MemoryCluster(["m"]);
  readonly link = this.cluster.link;

  static async filled(): Promise<Rig> {
    const rig = new Rig();
    rig.link.readsNow = false;
    rig.link.provesLockedReads = false;
    await rig.cluster.until(rig.begin().commit(["a", "b", "g", "z"].map((key) => put(key, key.toUpperCase()))));
    await rig.cluster.pass(20); // intents are removed after the client has its response
    rig.link.sent.length = 0;
    return rig;
  }

  begin(): PlainTransaction {
    return this.cluster.gateway.begin({ level: "read-committed" });
  }

  async run(transaction: PlainTransaction, step: LockedRead, writes: readonly PlainWrite[] = []): Promise<string> {
    return textOf(await this.cluster.until(transaction.run(writes, step)));
  }

  /** The types of the requests since the last call. */
  sent(): string {
    const types = this.link.sent.splice(0).map(({ type }) => type);
    return types.filter((type) => type !== "heartbeat").join();
  }

  async isFree(key: string): Promise<boolean> {
    const other = this.begin();
    const step = { type: "lock", keys: [utf8(key)], strength: "update", waitMs: 0 } as const;
    const { type } = await this.cluster.until(other.run([], step));
    other.abort();
    return type === "locked";
  }

  /** As a change of leaders does. */
  async loseWitness(): Promise<void> {
    const request = this.link.sent.find((one) => one.type === "locked-read");
    if (request === undefined) return expect.unreachable("there was a locked read");
    const { transaction, keys, shared = keys[0] ?? utf8("") } = request;
    this.link.send(shared, { type: "unlock", transaction, keys: [shared] }, 1_000, () => undefined);
    await this.cluster.pass(1);
  }
}

describe("a locked read", () => {
  it("locks and reads with one request, and needs no timestamp soon after another one", async () => {
    const rig = await Rig.filled();
    const { oracleCalls } = rig.link;
    expect(await rig.run(rig.begin(), read("ab"))).toBe("A,B");
    expect([rig.sent(), rig.link.oracleCalls]).toEqual(["locked-read", oracleCalls]);
    expect([await rig.isFree("a"), await rig.isFree("h"), await rig.isFree("g")]).toEqual([false, false, true]);
  });

  it("waits for a lock, and reads what its holder has committed", async () => {
    const rig = await Rig.filled();
    const [first, second] = [rig.begin(), rig.begin()];
    await rig.run(first, read("b"));
    const waiting = second.run([], read("ab"));
    await rig.cluster.pass(20);
    await rig.cluster.until(first.commit([put("b", "new")]));
    expect(textOf(await rig.cluster.until(waiting))).toBe("A,new");
  });

  it("locked-read/existing-rows: leaves a missing row to the usual way, and locks nothing then", async () => {
    const rig = await Rig.filled();
    expect(await rig.run(rig.begin(), read("ac"))).toBe("declined");
    expect([await rig.isFree("a"), await rig.isFree("c"), await rig.isFree("h")]).toEqual([true, true, true]);
  });

  it("is declined without a request for another tablet, under a savepoint, and at the higher levels", async () => {
    const rig = await Rig.filled();
    const saved = rig.begin();
    await rig.cluster.until(saved.run([], { type: "savepoint", number: 1 }));
    expect(await rig.run(saved, read("a"))).toBe("declined");
    expect(await rig.run(rig.begin(), read("az"))).toBe("declined");
    expect(await rig.run(rig.cluster.gateway.begin({ level: "repeatable-read" }), read("a"))).toBe("declined");
    expect(rig.sent()).toBe("");
  });

  it("is declined if the guard has changed, also while that commit is not resolved", async () => {
    const rig = await Rig.filled();
    let isResolved = false;
    rig.link.onSend = ({ type }) => (type === "resolve" && !isResolved ? { type: "unknown" } : undefined);
    const outcome = await rig.cluster.until(rig.begin().commit([put("z", "new"), put("g", "new")]));
    expect(outcome.type).toBe("committed");
    expect(await rig.run(rig.begin(), read("a"))).toBe("declined");
    isResolved = true;
    await rig.cluster.pass(1_000);
    expect(await rig.run(rig.begin(), read("a"))).toBe("declined");
  });

  it("locked-read/witness-validated: validates the witness once before values are shown", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, read("a"));
    expect(await rig.run(transaction, read("a", { lock: undefined, isClientVisible: true }), [put("a", "own")])).toBe(
      "own",
    );
    await rig.cluster.until(transaction.run([], { type: "read", keys: [utf8("b")] }));
    expect(rig.sent()).toBe("locked-read,locked-read,validate,read");
  });

  it("locked-read/one-leader, locked-read/witness-validated: a leader that has not granted the witness returns nothing, although it can prove that it leads", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, read("a"));
    await rig.loseWitness();
    rig.link.readsNow = true;
    expect(await rig.run(transaction, read("b"), [put("a", "own")])).toBe("declined");
    const result = await rig.cluster.until(transaction.run([], { type: "read", keys: [utf8("a")] }));
    expect(result).toMatchObject({ type: "failed", outcome: { type: "retry" } });
  });

  it("locked-read/one-leader: its transaction cannot commit without the witness", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, read(""));
    await rig.loseWitness();
    expect((await rig.cluster.until(transaction.commit([put("z", "new")]))).type).toBe("retry");
  });

  it("gives its locks back if the client leaves before the response", async () => {
    const rig = await Rig.filled();
    rig.link.onSend = ({ type }) => (type === "locked-read" ? "lost-response" : undefined);
    const transaction = rig.begin();
    void transaction.run([], read("a"));
    await rig.cluster.pass(20);
    transaction.abort();
    expect([await rig.isFree("a"), await rig.isFree("h")]).toEqual([true, true]);
  });
});

describe("under a lease", () => {
  const lease: Lease = { isOpen: true, check: () => "valid" };
  const leased = (keys: string, more: Partial<LockedRead> = {}): LockedRead => read(keys, { lease, ...more });

  it("reads in any tablet, and locks the shared key at none", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    const values = [];
    for (const keys of ["z", "a", ""]) values.push(await rig.run(transaction, leased(keys)));
    expect([values, rig.sent()]).toEqual([["Z", "A", ""], "locked-read,locked-read"]);
    expect([await rig.isFree("z"), await rig.isFree("h")]).toEqual([false, true]);
  });

  it("locked-read/witness-validated: validates the witness of each tablet before an own write is shown", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, leased("z"));
    await rig.run(transaction, leased("a"));
    await rig.loseWitness();
    rig.link.provesLockedReads = true;
    const own = leased("a", { lock: undefined, isClientVisible: true });
    expect(await rig.run(transaction, own, [put("a", "from z")])).toBe("failed");
  });

  it("takes the value of a contended row from its grant, and makes the row the anchor", async () => {
    const rig = await Rig.filled();
    const [first, second] = [rig.begin(), rig.begin()];
    await rig.run(first, leased("z"));
    const waiting = second.run([put("a", "first write")], leased("z"));
    await rig.cluster.pass(20);
    rig.sent();
    await rig.cluster.until(first.commit([put("z", "new")]));
    expect([textOf(await rig.cluster.until(waiting)), rig.sent()]).toEqual(["new", "one-phase-commit"]);
    await rig.cluster.until(second.commit([put("z", "newer")]));
    expect(rig.link.sent.find(({ type }) => type === "decide")).toMatchObject({ anchor: utf8("z") });
  });

  it("locked-read/one-witness: any sequence of lock strengths and waits can be validated and committed", async () => {
    const strengths = ["key-share", "share", "no-key-update", "update"] as const;
    for (let seed = 1; seed <= 200; seed++) {
      const random = new Prng(seed);
      const rig = await Rig.filled();
      const transaction = rig.begin();
      for (let step = 0; step < 4; step++) {
        const [key, lock] = [random.pick(["a", "b", "z"]), { shared: utf8("h"), strength: random.pick(strengths) }];
        // It gets the lock only if that is compatible with the transaction's.
        const rival = rig.begin();
        const strength = random.pick(strengths);
        await rig.cluster.until(rival.run([], { type: "lock", keys: [utf8(key)], strength, waitMs: 0 }));
        const result = transaction.run([], leased(key, { lock, isClientVisible: random.chance(0.3) }));
        await rig.cluster.pass(20);
        rival.abort();
        expect((await rig.cluster.until(result)).type, `seed ${seed}`).toMatch(/^(values|declined)$/);
      }
      const next = await rig.cluster.until(transaction.run([], { type: "read", keys: [] }));
      const outcome = await rig.cluster.until(transaction.commit([put("y", "Y")]));
      expect([next.type, outcome.type], `seed ${seed}`).toEqual(["values", "committed"]);
    }
  });

  it("locked-read/one-leader: does not use a value whose grant the commit would not check", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.cluster.until(transaction.run([], { type: "lock", keys: [utf8("z")], strength: "update" }));
    const stale = { seen: TIMESTAMP_ZERO, value: utf8("stale"), grant: 1 };
    rig.link.onSend = () => ({ type: "locked-values", shared: undefined, rows: [stale], isProved: false });
    expect(await rig.run(transaction, leased("z"))).toBe("declined");
  });

  it("locked-read/kept-value: serves a change, and is validated before the next snapshot", async () => {
    const rig = await Rig.filled();
    rig.link.provesLockedReads = true;
    const transaction = rig.begin();
    await rig.run(transaction, leased("b", { isClientVisible: true }));
    await rig.loseWitness();
    rig.sent();
    expect([await rig.run(transaction, leased("b")), rig.sent()]).toEqual(["B", ""]);
    expect((await rig.cluster.until(transaction.run([], { type: "read", keys: [] }))).type).toBe("failed");
  });

  it("locked-read/kept-value: does not replace a stronger lock, or a newer value", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    const share = { lock: { shared: utf8("h"), strength: "share" }, isClientVisible: true } as const;
    await rig.run(transaction, leased("b", share));
    expect(await rig.run(transaction, leased("ba"))).toBe("B,A");
    expect(rig.link.sent.at(-1)).toMatchObject({ keys: [utf8("b"), utf8("a")] });
    expect(await rig.run(transaction, leased("ab"), [put("b", "own")])).toBe("A,own");
  });

  describe("locked-read/ends-with-lock", () => {
    const lock = (key: string) => ({ type: "lock", keys: [utf8(key)], strength: "update", waitMs: 5_000 }) as const;

    /** lock-order/spare-locks: a wait for another row releases them. */
    async function abandonAndRelease(rig: Rig, transaction: PlainTransaction, position: number): Promise<void> {
      transaction.abandonLocks?.(position);
      const holder = rig.begin();
      await rig.cluster.until(holder.run([], lock("z")));
      const waiting = transaction.run([], lock("z"));
      await rig.cluster.pass(20);
      holder.abort();
      await rig.cluster.until(waiting);
    }

    it.each(["none", "key-share"] as const)("a kept value is not used again (remaining lock: %s)", async (rest) => {
      const rig = await Rig.filled();
      const transaction = rig.begin();
      await rig.run(transaction, leased("a"));
      if (rest !== "none") await rig.cluster.until(transaction.run([], { ...lock("b"), strength: rest }));
      const position = transaction.lockPosition?.() ?? 0;
      expect(await rig.run(transaction, leased("b", { isClientVisible: true }))).toBe("B");
      await abandonAndRelease(rig, transaction, position);
      const write = { ...put("b", "new"), strength: "no-key-update" } as const;
      expect((await rig.cluster.until(rig.begin().commit([write]))).type).toBe("committed");
      await rig.cluster.until(transaction.run([], lock("b")));
      expect(await rig.run(transaction, leased("b"))).toBe("new");
    });

    it("a witness is neither validated nor sent again", async () => {
      const rig = await Rig.filled();
      const transaction = rig.begin();
      await rig.run(transaction, leased("a"));
      await abandonAndRelease(rig, transaction, 0);
      expect((await rig.cluster.until(transaction.run([], { type: "read", keys: [] }))).type).toBe("values");
      expect(await rig.run(transaction, leased("b"))).toBe("B");
    });
  });

  it("is declined for a busy row without a wait, and under `key-share` for a row with a writer", async () => {
    const rig = await Rig.filled();
    const lock = (strength: "key-share" | "no-key-update") => ({ lock: { shared: utf8("h"), strength } });
    expect(await rig.run(rig.begin(), leased("z", lock("key-share")))).toBe("Z");
    expect(await rig.run(rig.begin(), leased("z", lock("no-key-update")))).toBe("Z");
    expect(await rig.run(rig.begin(), leased("z", lock("key-share")))).toBe("declined");
    expect(await rig.run(rig.begin(), leased("z", { waitMs: 0 }))).toBe("declined");
  });

  it("lock-transfer/all-granted: the transfer is retried, and outlasts a statement that fails", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(rig.begin(), leased("z"));
    await rig.run(transaction, leased("a"));
    await rig.cluster.until(transaction.run([], { type: "savepoint", number: 1 }));
    let losses = 2;
    rig.link.onSend = (request) =>
      request.type === "lock" && request.strength === "key-share" && losses-- > 0 ? "lost" : undefined;
    const transferred = transaction.transferLocks?.();
    const busy = await rig.cluster.until(
      transaction.run([], { type: "lock", keys: [utf8("z")], strength: "update", waitMs: 0 }),
    );
    expect([busy.type, await rig.cluster.until(transferred), await rig.isFree("h")]).toEqual(["failed", true, false]);
  });

  it("lock-transfer/all-granted: the transfer fails if the key is busy", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, leased("a"));
    await rig.cluster.until(rig.begin().run([], { type: "lock", keys: [utf8("h")], strength: "update" }));
    expect(await rig.cluster.until(transaction.transferLocks?.())).toBe(false);
  });

  it("a commit does not wait for the transfer, and leaves no lock behind", async () => {
    const rig = await Rig.filled();
    const transaction = rig.begin();
    await rig.run(transaction, leased("z"));
    rig.link.onSend = ({ type }) => (type === "lock" ? "lost-response" : undefined);
    const transferred = transaction.transferLocks?.();
    await rig.cluster.pass(5);
    expect((await rig.cluster.until(transaction.commit([put("z", "new")]))).type).toBe("committed");
    await rig.cluster.pass(5);
    expect([await transferred, rig.link.busy]).toEqual([false, 0]);
  });
});
