/**
 * Random transactions, one after the other, compared with a sorted map: reads, scans and inserts see the transaction's
 * own writes, savepoints and errors undo exactly what they should, and committed writes stay.
 */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { IsolationLevel } from "../txn/transaction-service.ts";
import { type Database, openDatabase } from "./database.ts";
import type { DatabaseTransaction } from "./database-transaction.ts";
import { MemoryTransactions } from "./memory-transactions.ts";
import { collected, MemoryCluster } from "./testing/memory-database.ts";

type Operation =
  | { readonly type: "put" | "insert"; readonly key: string; readonly value: number }
  | { readonly type: "delete" | "get"; readonly key: string }
  | {
      readonly type: "scan";
      readonly from: string;
      readonly to: string;
      readonly reverse: boolean;
      readonly limit: number;
    }
  | { readonly type: "savepoint"; readonly fails: boolean; readonly inner: readonly Operation[] };

const key = fc.string({ unit: fc.constantFrom("a", "m", "é", "猫"), minLength: 1, maxLength: 2 });
const plain: fc.Arbitrary<Operation> = fc.oneof(
  fc.record({ type: fc.constantFrom("put", "insert"), key, value: fc.nat(99) }),
  fc.record({ type: fc.constantFrom("delete", "get"), key }),
  fc.record({ type: fc.constant("scan"), from: key, to: key, reverse: fc.boolean(), limit: fc.nat(5) }),
);
const savepoint = fc.record({
  type: fc.constant("savepoint"),
  fails: fc.boolean(),
  inner: fc.array(plain, { maxLength: 4 }),
});
const transaction = fc.record({
  fails: fc.boolean(),
  isolation: fc.constantFrom<IsolationLevel>("serializable", "repeatable-read", "read-committed"),
  operations: fc.array(fc.oneof({ weight: 5, arbitrary: plain }, { weight: 1, arbitrary: savepoint }), {
    maxLength: 12,
  }),
});

type Model = Map<string, number>;
class Undo extends Error {}
const byKey = ([a]: readonly [string, number], [b]: readonly [string, number]): number => (a < b ? -1 : 1);

/** The result of an operation on the model. */
function expected(model: Model, operation: Operation): unknown {
  switch (operation.type) {
    case "put":
      return void model.set(operation.key, operation.value);
    case "insert":
      if (model.has(operation.key)) return "exists";
      return void model.set(operation.key, operation.value);
    case "delete":
      return void model.delete(operation.key);
    case "get":
      return model.get(operation.key);
    case "scan": {
      const { reverse, limit } = operation;
      const [from, to] = [operation.from, operation.to].sort();
      const found = [...model].filter(([each]) => each >= (from ?? "") && each < (to ?? "")).sort(byKey);
      return (reverse ? found.toReversed() : found).slice(0, limit);
    }
    case "savepoint": {
      const before = new Map(model);
      const seen = operation.inner.map((inner) => expected(model, inner));
      if (operation.fails) {
        model.clear();
        for (const [each, value] of before) model.set(each, value);
      }
      return seen;
    }
  }
}

/** The result of an operation on the database. */
async function actual(tx: DatabaseTransaction<unknown>, operation: Operation): Promise<unknown> {
  switch (operation.type) {
    case "put":
      return tx.put(operation.key, operation.value);
    case "insert":
      return await tx.insert(operation.key, operation.value).catch(() => "exists");
    case "delete":
      return tx.delete(operation.key);
    case "get":
      return await tx.get(operation.key);
    case "scan": {
      const [from = "", to = ""] = [operation.from, operation.to].sort();
      return await collected(tx.scan({ from, to, reverse: operation.reverse, limit: operation.limit }));
    }
    case "savepoint": {
      const seen: unknown[] = [];
      const work = tx.savepoint(async () => {
        for (const inner of operation.inner) seen.push(await actual(tx, inner));
        if (operation.fails) throw new Undo();
      });
      await work.catch((error: unknown) => {
        if (!(error instanceof Undo)) throw error;
      });
      return seen;
    }
  }
}

interface Transaction {
  readonly fails: boolean;
  readonly isolation: IsolationLevel;
  readonly operations: readonly Operation[];
}

/** Runs them on the database and on the model. `until` lets time pass, where it is not the machine's. */
async function compare(
  db: Database,
  transactions: readonly Transaction[],
  until: <T>(work: Promise<T>) => Promise<T>,
): Promise<void> {
  let model: Model = new Map();
  for (const { fails, isolation, operations } of transactions) {
    const next = new Map(model);
    const wanted = operations.map((operation) => expected(next, operation));
    const seen: unknown[] = [];
    const work = db.transaction(
      async (tx) => {
        for (const operation of operations) seen.push(await actual(tx, operation));
        if (fails) throw new Undo();
      },
      { isolation },
    );
    await until(
      work.catch((error: unknown) => {
        if (!(error instanceof Undo)) throw error;
      }),
    );
    expect(seen).toEqual(wanted);
    if (!fails) model = next;
  }
  expect(await until(collected(db.scan({ prefix: "" })))).toEqual([...model].sort(byKey));
}

it("Database behaves like a sorted map", async () => {
  await fc.assert(
    fc.property(fc.array(transaction, { maxLength: 6 }), async (transactions) => {
      const cluster = new MemoryCluster(["Pm", "Pmz"]);
      await compare(cluster.db, transactions, (work) => cluster.until(work));
      await cluster.pass(100);
      expect([cluster.link.busy, cluster.gateway.open]).toEqual([0, 0]);
    }),
    { numRuns: 150 },
  );
});

describe("MemoryTransactions", () => {
  const newDatabase = (): Database => {
    const random = { unit: () => 0, below: () => 0, bytes: (length: number) => new Uint8Array(length) };
    return openDatabase(new MemoryTransactions(), { clock: new ManualClock(), random });
  };
  it("behave like a sorted map too", async () => {
    await fc.assert(
      fc.property(fc.array(transaction, { maxLength: 6 }), (transactions) =>
        compare(newDatabase(), transactions, (work) => work),
      ),
      { numRuns: 150 },
    );
  });
  it("reject a transaction that has read what another one has changed meanwhile", async () => {
    const db = newDatabase();
    const work = db.transaction(
      async (tx) => {
        const seats = (await tx.get<number>("seats")) ?? 0;
        await db.put("seats", 7);
        tx.put("seats", seats + 1);
      },
      { maxAttempts: 1 },
    );
    await expect(work).rejects.toMatchObject({ code: "TXN_RETRY" });
    expect(await db.get("seats")).toBe(7);
  });
});
