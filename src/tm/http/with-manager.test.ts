/** HTTP participants under real managers, over real sockets. */
// @slow
import { expect, it } from "vitest";
import { start } from "../../althing.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { NodeOutbound } from "../../host/outbound/node-outbound.ts";
import { memoryDatabase } from "../../saga-testing.ts";
import { httpResource, openTransactionManager, type Transaction } from "../../two-phase-commit.ts";
import { databaseStore, participant } from "../../two-phase-commit-participant.ts";
import type { HttpResource } from "./http-resource.ts";
import { ParticipantService } from "./participant.ts";
import { keyspaceRows, listen, SECRET, stockOperations } from "./testing/stock-service.ts";

const SLOW_MS = 120_000;

/** `faults` has, by the last part of a path, what happens to those requests. */
async function service() {
  const db = memoryDatabase();
  const handler = participant({ secret: SECRET, store: databaseStore(db) }, stockOperations(keyspaceRows));
  const faults: Record<string, ("nonsense" | "lose-response" | "hang")[]> = {};
  const server = await listen((request, response) => {
    const fault = faults[request.url?.replace(/.*\//, "") ?? ""]?.shift();
    if (fault === "nonsense") return response.end("OK");
    if (fault === "lose-response") response.end = () => response.destroy();
    if (fault === "hang") response.end = () => response;
    return handler(request, response);
  });
  const resource = httpResource(server.url, { secret: SECRET });
  const close = (): Promise<void> => handler.close().then(() => server[Symbol.asyncDispose]());
  return { db, faults, resource, stock: () => db.get("chair"), [Symbol.asyncDispose]: close };
}

const order = (count: number) => async (tx: Transaction<Record<"a" | "b", HttpResource>>) => {
  await (await tx.use("a")).call("reserve", { item: "chair", count: 1 });
  return await (await tx.use("b")).call("reserve", { item: "chair", count });
};

it("commits in both participants or in none, despite lost and malformed responses", { timeout: SLOW_MS }, async () => {
  await using a = await service();
  await using b = await service();
  const resources = { a: a.resource, b: b.resource };
  await using tm = await openTransactionManager({ log: { db: memoryDatabase() }, resources });
  const expectSold = (sold: number) =>
    expect
      .poll(() => Promise.all([a.stock(), b.stock()]), { timeout: SLOW_MS })
      .toEqual([a, b].map(() => ({ free: 10 - sold, sold })));

  Object.assign(b.faults, { 1: ["lose-response"], prepare: ["lose-response"], commit: ["nonsense", "lose-response"] });
  expect((await tm.run(order(1), { timeoutMs: SLOW_MS })).value).toBe(9);
  await expectSold(1);

  await expect(tm.run(order(99))).rejects.toMatchObject({ name: "BranchRejected", message: "sold out" });
  await expectSold(1);

  b.faults["prepare"] = ["nonsense"];
  await expect(tm.run(order(1))).rejects.toMatchObject({ reason: "prepare-failed", resource: "b" });
  await expectSold(1);

  // It prepares, never responds, and misses the rollback. A scan finds the branch.
  Object.assign(b.faults, { prepare: ["hang"], rollback: ["nonsense"] });
  const stop = new AbortController();
  const hanging = tm.run(order(1), { signal: stop.signal, timeoutMs: SLOW_MS });
  const prepared = async () => [...(await b.resource.recover({ signal: new AbortController().signal }))];
  await expect.poll(prepared, { timeout: SLOW_MS }).toHaveLength(1);
  stop.abort();
  await expect(hanging).rejects.toMatchObject({ name: "TransactionAborted" });
  await expect.poll(() => tm.scan().then(prepared), { timeout: SLOW_MS }).toEqual([]);
  await expectSold(1);
});

it("another manager commits the branch that a closed one has left", { timeout: SLOW_MS }, async () => {
  await using a = await service();
  await using b = await service();
  const options = { log: { db: memoryDatabase() }, resources: { a: a.resource, b: b.resource }, shutdownTimeoutMs: 0 };
  const first = await openTransactionManager(options);
  b.faults["commit"] = Array.from({ length: 10_000 }, () => "nonsense");
  const { txId } = await first.run(order(1), { ack: "decided" });
  await first.close();
  expect(await b.stock()).toEqual({ free: 9, sold: 0 });
  b.faults["commit"] = [];
  await using second = await openTransactionManager(options);
  await expect.poll(() => second.scan().then(() => second.inDoubt()), { timeout: SLOW_MS }).toEqual([]);
  expect([await second.outcome(txId), await b.stock()]).toEqual(["committed", { free: 9, sold: 1 }]);
});

it("without any manager, a participant learns the decision from a node", { timeout: SLOW_MS }, async () => {
  await using node = await start({ memory: true, listen: "127.0.0.1:0" });
  await using a = await service();
  await using b = await service();
  const resources = { a: a.resource, b: b.resource };
  const tm = await openTransactionManager({ log: node, namespace: "shop", resources, shutdownTimeoutMs: 0 });
  b.faults["commit"] = Array.from({ length: 10_000 }, () => "nonsense");
  await tm.run(order(1), { ack: "decided" });
  await tm.close();
  const clock = Object.assign(new NodeClock(), { wallMs: () => Date.now() + 60_000 });
  const ports = { clock, random: new NodeRandom(), outbound: new NodeOutbound({ allowPrivate: true }) };
  const errors: unknown[] = [];
  const stockAfterAsking = async (namespace: string): Promise<unknown> => {
    const inquiry = { url: `http://${node.address}`, namespace };
    const options = { store: databaseStore(b.db), inquiry, onError: (error: unknown) => errors.push(error) };
    await new ParticipantService(ports, options, stockOperations(keyspaceRows)).sweep(new AbortController().signal);
    return await b.stock();
  };
  expect(await stockAfterAsking("default")).toEqual({ free: 9, sold: 0 });
  expect(await stockAfterAsking("shop")).toEqual({ free: 9, sold: 1 });
  expect(errors).toEqual([]);
});
