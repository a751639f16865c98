/** `db.update`. `database.test.ts` has the transactions that it depends on. */
import { expect, test } from "vitest";
import { MemoryCluster } from "./testing/memory-database.ts";
import { byteValues } from "./value-codec.ts";

const plusOne = (count = 0): number => count + 1;
const commitsOf = ({ link }: MemoryCluster): number =>
  link.localCommits + link.sent.filter(({ type }) => type === "one-phase-commit").length;

function takeTicket(left = 0): number {
  if (left === 0) throw new Error("sold out");
  return left - 1;
}

test("key-update/call-order: 600 updates of one key happen in the order of their calls, in three commits", async () => {
  const cluster = new MemoryCluster();
  const all = Array.from({ length: 600 }, () => cluster.db.update("counter", plusOne));
  expect(await cluster.until(Promise.all(all))).toEqual(all.map((_, i) => i + 1));
  expect(commitsOf(cluster)).toBe(3);
  expect(await cluster.until(cluster.db.update("counter", plusOne))).toBe(601);
});

test("updates of two processes, and transactions concurrent with them, each get a number of their own", async () => {
  const cluster = new MemoryCluster();
  const other = cluster.databaseOf(cluster.newGateway());
  const inTransaction = (): Promise<number> =>
    other.transaction(async (tx) => {
      const count = plusOne(await tx.get<number>("counter"));
      tx.put("counter", count);
      return count;
    });
  const ways = [() => cluster.db.update("counter", plusOne), () => other.update("counter", plusOne), inTransaction];
  const client = async (way: () => Promise<number | undefined>): Promise<(number | undefined)[]> => {
    const counts: (number | undefined)[] = [];
    for (let i = 0; i < 10; i++) counts.push(await way());
    return counts;
  };
  const counts = (await cluster.until(Promise.all([...ways, ...ways, ...ways].map(client)))).flat();
  expect(new Set(counts)).toEqual(new Set(counts.map((_, i) => i + 1)));
});

test("a change that throws fails alone, and leaves the value, even if it has written into its bytes", async () => {
  const cluster = new MemoryCluster();
  const db = cluster.db.withValues(byteValues);
  const all = Promise.allSettled([
    db.update("a", () => Uint8Array.of(1)),
    db.update("a", (bytes) => {
      bytes?.fill(9);
      throw new Error("mine");
    }),
    db.update("a", () => new Uint8Array(2 ** 20 + 1)),
    db.update("a", (bytes = new Uint8Array()) => Uint8Array.of(...bytes, 2)),
  ]);
  expect(await cluster.until(all)).toMatchObject([
    { value: Uint8Array.of(1) },
    { reason: { message: "mine" } },
    { reason: { code: "REQUEST_TOO_LARGE" } },
    { value: Uint8Array.of(1, 2) },
  ]);
});

test("key-update/result-after-commit: no caller gets `sold out` because of a change that is not committed", async () => {
  const cluster = new MemoryCluster();
  await cluster.until(cluster.db.put("tickets", 1));
  cluster.link.onSend = ({ type }) => (type === "one-phase-commit" ? "lost" : undefined);
  const both = Promise.allSettled([cluster.db.update("tickets", takeTicket), cluster.db.update("tickets", takeTicket)]);
  const unknown = { reason: { code: "OUTCOME_UNKNOWN" } };
  expect(await cluster.until(both)).toMatchObject([unknown, unknown]);
  expect(await cluster.until(cluster.db.get("tickets"))).toBe(1);
});

test("undefined deletes the key; a change that is async, or no function, is rejected", async () => {
  const cluster = new MemoryCluster();
  const { db } = cluster;
  await cluster.until(db.put("a", 1));
  for (const change of [async () => 2, 2]) {
    expect(await cluster.failureOf(db.update("a", change as never))).toMatchObject({ code: "REQUEST_INVALID" });
  }
  expect(await cluster.until(db.get("a"))).toBe(1);
  expect(await cluster.until(db.update("a", () => undefined))).toBeUndefined();
  expect(await cluster.until(db.get("a"))).toBeUndefined();
});

test("all who wait for a lock that they never get are informed, and later calls work", async () => {
  const cluster = new MemoryCluster();
  const { promise: isReleased, resolve: release } = Promise.withResolvers<void>();
  const holder = cluster.db.transaction(async (tx) => {
    await tx.get("counter", { lock: "update" });
    await isReleased;
  });
  await cluster.pass(10);
  const both = Promise.allSettled([cluster.db.update("counter", plusOne), cluster.db.update("counter", plusOne)]);
  const late = { reason: { code: "TXN_LOCK_TIMEOUT" } };
  expect(await cluster.until(both)).toMatchObject([late, late]);
  release();
  await cluster.until(holder);
  expect(await cluster.until(cluster.db.update("counter", plusOne))).toBe(1);
});
