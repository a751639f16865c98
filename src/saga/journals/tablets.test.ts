/**
 * Why the journal as a whole has no tablet of its own, but only the entries of embedded nodes (`home.ts`): a step would
 * not become cheaper, and `ctx.tx`, which commits data of the program together with a row of the journal, would need
 * two-phase commit.
 */
import { expect, it } from "vitest";
import { encodeKey, type Key } from "../../database/database-key.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { SagaEngine } from "../engine/saga-engine.ts";
import { type AnySaga, saga } from "../saga.ts";
import { DatabaseJournal } from "./database-journal.ts";

const STEPS = 20;
const steps = saga("steps", async (ctx) => {
  for (let i = 0; i < STEPS; i++) await ctx.step("step", () => i);
});
const transactions = saga("transactions", async (ctx) => {
  for (let i = 0; i < STEPS; i++) await ctx.tx("order", (tx) => tx.put(["orders", i], i));
});

/** Requests to tablets that one run makes, by type, with these boundaries between tablets. */
async function requestsOf(program: AnySaga, boundaries: readonly Key[]): Promise<Readonly<Record<string, number>>> {
  const first = (key: Key): string => Buffer.from(encodeKey("split", key, 1_000)).toString("latin1");
  const cluster = new MemoryCluster(boundaries.map(first));
  const { link } = cluster;
  link.commitsLocally = false;
  const journal = new DatabaseJournal(cluster.db);
  const settings = { sagas: [program], maxRuns: 10, retentionMs: 1_000_000, onEvent: () => undefined };
  const engine = new SagaEngine({ journal, clock: link.clock, random: fakeRandom(1) }, settings);
  await cluster.until(engine.open());
  const requests: Record<string, number> = {};
  const send = link.send.bind(link);
  link.send = (key, request, ...rest) => {
    requests[request.type] = (requests[request.type] ?? 0) + 1;
    return send(key, request, ...rest);
  };
  await cluster.until((await cluster.until(engine.start(program, undefined, { id: "r" }))).result());
  await cluster.until(engine.close());
  return requests;
}

it("a step costs the same in a tablet of its own, and a transaction of the program more", async () => {
  const own: readonly Key[] = [["althing saga"], ["althing saga\u0000"]];
  const [shared, alone] = [await requestsOf(steps, []), await requestsOf(steps, own)];
  expect(alone["one-phase-commit"]).toBe(shared["one-phase-commit"]);
  expect([shared["prepare"], alone["prepare"]]).toEqual([undefined, undefined]);
  expect((await requestsOf(transactions, []))["prepare"]).toBeUndefined();
  expect((await requestsOf(transactions, own))["prepare"]).toBeGreaterThanOrEqual(2 * STEPS);
});
