/**
 * The table of open transactions in isolation. Over HTTP, with both protocols: `protocols/api/transactions.test.ts`.
 */
import { describe, expect, it } from "vitest";
import { MemoryCluster } from "../testing/memory-database.ts";
import { type OpenTransaction, OpenTransactions, type ProtocolTransactions } from "./open-transactions.ts";

class Held implements OpenTransaction<string> {
  isRolledBack = false;

  rollBack(isBusy: boolean): string {
    this.isRolledBack = true;
    return isBusy ? "rolled back while busy" : "rolled back";
  }
}

type Protocol = ProtocolTransactions<Held, string>;

function tableOf(openMax: number): {
  readonly all: OpenTransactions;
  readonly one: Protocol;
  readonly other: Protocol;
  readonly pass: (ms: number) => Promise<void>;
} {
  const { clock } = new MemoryCluster().link;
  const all = new OpenTransactions({ clock, openMax, idleMs: 1_000 });
  return { all, one: all.addProtocol(), other: all.addProtocol(), pass: (ms) => clock.advance(ms) };
}

const begin = (protocol: Protocol, handle: string, idleMs?: number): Held =>
  protocol.begin(handle, () => new Held(), { idleMs });

describe("OpenTransactions", () => {
  it("open-txn/bounded: counts the transactions of all protocols together; one that ends makes capacity for any other", () => {
    const { all, one, other } = tableOf(3);
    begin(one, "a");
    begin(other, "b");
    begin(one, "c");
    const refused = expect.objectContaining({
      code: "GROUP_OVERLOADED",
      message:
        "Cannot begin a transaction: user (node) holds 3 open transactions, and more would exceed its share of the node's limit of 3 (limits.openTransactionsMax); try again when one has ended",
    }) as Error;
    expect(() => begin(one, "d")).toThrow(refused);
    expect(() => begin(other, "d")).toThrow(refused);
    one.end("a", "committed");
    begin(other, "d");
    expect(() => begin(one, "e")).toThrow(refused);
    other.rollBack("b");
    begin(one, "e");
    expect(all.size).toBe(3);
  });

  it("open-txn/bounded: counts a transaction of one request until its response", async () => {
    const { all, one } = tableOf(1);
    const reading = Promise.withResolvers<void>();
    const read = all.within(() => reading.promise);
    expect(() => begin(one, "a")).toThrow("holds 1 open transactions");
    reading.resolve();
    await read;
    begin(one, "a");
    await expect(all.within(() => Promise.resolve())).rejects.toMatchObject({ code: "GROUP_OVERLOADED" });
  });

  it("open-txn/idle-timeout: rolls back a transaction after its idle timeout; requests and heartbeats start the timeout again", async () => {
    const { all, one, other, pass } = tableOf(9);
    const [silent, patient, alive] = [begin(one, "a"), begin(one, "b", 6_000), begin(other, "c")];
    const request = Promise.withResolvers<void>();
    const busy = begin(other, "d");
    const using = other.use("d", () => request.promise);
    await pass(600);
    other.heartbeat("c");
    await pass(600);
    expect([silent, patient, alive, busy].map(({ isRolledBack }) => isRolledBack)).toEqual([true, false, false, false]);
    await pass(4_000);
    expect([patient, alive, busy].map(({ isRolledBack }) => isRolledBack)).toEqual([false, true, false]);
    request.resolve();
    await using;
    await pass(999);
    expect(busy.isRolledBack).toBe(false);
    await pass(1);
    expect(all.size).toBe(0);
  });

  it("open-txn/one-request: rejects a second request, which changes nothing", async () => {
    const { one } = tableOf(9);
    begin(one, "a");
    const request = Promise.withResolvers<string>();
    const first = one.use("a", () => request.promise);
    let hasBegun = false;
    const second = (): unknown =>
      one.use("a", () => {
        hasBegun = true;
        return Promise.resolve();
      });
    expect(second).toThrow(expect.objectContaining({ code: "CONFLICT" }));
    expect(hasBegun).toBe(false);
    request.resolve("done");
    expect(await first).toBe("done");
    second();
    expect(hasBegun).toBe(true);
  });

  it("open-txn/outcome-retained: remembers how transactions ended", async () => {
    const { one, pass } = tableOf(9);
    for (const handle of ["a", "b", "c"]) begin(one, handle);
    one.end("a", "committed");
    one.end("a", "again");
    void one.use("b", () => new Promise(() => undefined));
    one.rollBack("b");
    await pass(1_000);
    expect(["a", "b", "c", "d"].map((handle) => one.outcomeOf(handle))).toEqual([
      "committed",
      "rolled back while busy",
      "rolled back",
      undefined,
    ]);
    expect(() => one.use("a", () => Promise.resolve())).toThrow("Cannot find the transaction: it has ended");
  });

  it("open-txn/one-protocol: does not find a transaction by its handle in another protocol", () => {
    const { one, other } = tableOf(9);
    const transaction = begin(one, "a");
    expect(one.get("a")).toBe(transaction);
    expect(other.get("a")).toBeUndefined();
    expect(() => other.use("a", () => Promise.resolve())).toThrow(expect.objectContaining({ code: "NOT_FOUND" }));
    other.rollBack("a");
    expect(transaction.isRolledBack).toBe(false);
  });

  it("open-txn/close: ends all transactions when it is closed, the busy ones after their request", async () => {
    const { all, one, other } = tableOf(9);
    const [idle, busy] = [begin(one, "a"), begin(other, "b")];
    const request = Promise.withResolvers<void>();
    const using = other.use("b", () => request.promise);
    all.close();
    expect([idle.isRolledBack, busy.isRolledBack]).toEqual([true, false]);
    expect(() => begin(one, "c")).toThrow(expect.objectContaining({ code: "CLOSED" }));
    request.resolve();
    await using;
    expect(busy.isRolledBack).toBe(true);
    expect(all.size).toBe(0);
  });
});
