/** The console reads the rows of sagas in the node's own process, and any client can write them. */

import type { IncomingMessage } from "node:http";
import { expect, test } from "vitest";
import { NODE } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { sagaPageRoutes } from "../../api/console.ts";
import { runRoutes } from "../../api/saga-runs.ts";
import { AssertionError } from "../../base/assert.ts";
import { fromUtf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { garbageKeys, garbageValues } from "../../database/testing/garbage-rows.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { byteValues } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { RETENTION_MS } from "../../saga/engine/engine-options.ts";
import { SagaEngine } from "../../saga/engine/saga-engine.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { saga } from "../../saga/saga.ts";
import { SagaAccess } from "../../services/saga-access.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { bindRoutes } from "../api/route.ts";
import { RunRoutes } from "../api/run-routes.ts";
import { sagaPageHandlers } from "./run-routes.ts";

const ofPage: readonly string[] = [runRoutes.list.line, runRoutes.cancel.line];
const isLong = process.env["ALTHING_LONG"] === "1";
/** The number of corrupt values tried per row. Long runs try all of them. */
const CASES = 4;
const inputs: Readonly<Record<string, object>> = { skip: { path: "reserve" }, decide: { path: "ok", ok: true } };

function parsed(value: Uint8Array): unknown {
  try {
    return JSON.parse(fromUtf8(value));
  } catch {
    return fromUtf8(value);
  }
}

test("garbage in a row of a saga fails at most the request that reads it", async () => {
  const cluster = new MemoryCluster();
  const ports = { clock: cluster.link.clock, random: fakeRandom() };
  const order = saga("order", async (ctx) => {
    await ctx.step("reserve", () => "größe", { compensate: () => undefined });
    await ctx.sleep(3_600_000);
  });
  const settings = { sagas: [order], maxRuns: 10, retentionMs: RETENTION_MS, onEvent: () => undefined };
  const engine = new SagaEngine({ journal: new DatabaseJournal(cluster.db), ...ports }, settings);
  await cluster.until(engine.open());
  await cluster.until(engine.start(order, undefined, { id: "é" }));
  await cluster.pass(1_000);
  const valid = await cluster.collect(cluster.db.withValues(byteValues).scan<Tuple>({ prefix: ["althing saga"] }));
  await cluster.until(engine.close());
  const call = {
    names: [encodeURIComponent("é")],
    request: {} as IncomingMessage,
    signal: new AbortController().signal,
  };
  const { access } = memoryAccess();
  const prng = new Prng(1);
  let answered = 0;
  for (const [key, value] of valid) {
    const all = [
      ...garbageValues(parsed(value)).map((one) => [key, one] as const),
      ...garbageKeys(key, 2).map((one) => [one, value] as const),
    ];
    for (const garbage of isLong ? all : Array.from({ length: CASES }, () => prng.pick(all))) {
      const damaged = new MemoryCluster();
      await damaged.until(
        damaged.db.withValues(byteValues).transaction((tx) => {
          for (const row of [...valid, garbage]) tx.put(row[0], row[1]);
        }),
      );
      const [sagas, timed] = [new SagaAccess(damaged.db, access), { ...ports, clock: damaged.link.clock }];
      const routes = [
        ...bindRoutes(sagaPageRoutes, sagaPageHandlers(sagas, timed)),
        ...bindRoutes(runRoutes, new RunRoutes(sagas, timed).handlers()).filter(({ line }) => ofPage.includes(line)),
      ];
      for (const route of routes) {
        const answer = route.handle({
          ...call,
          principal: NODE,
          input: inputs[route.path.split("/").at(-1) ?? ""] ?? {},
        });
        // The API turns every other error into a response.
        const failure = await damaged.until(
          answer.then(
            () => {
              answered++;
            },
            (error: unknown) => error,
          ),
        );
        expect(failure).not.toBeInstanceOf(AssertionError);
      }
    }
  }
  expect(valid.length).toBeGreaterThan(4);
  expect(answered).toBeGreaterThan(2 * valid.length * CASES);
});

test("a decision applies only to the approval that the page showed", async () => {
  const cluster = new MemoryCluster();
  const ports = { clock: cluster.link.clock, random: fakeRandom() };
  const pay = saga("pay", async (ctx) => {
    const first = await ctx.approve("manager");
    const others = await ctx.map([0, 1, 2], (branch, i) => branch.approve("manager", { timeoutMs: 600_000 * (i + 1) }));
    return [first, ...others].map(({ ok }) => ok);
  });
  const settings = { sagas: [pay], maxRuns: 10, retentionMs: RETENTION_MS, onEvent: () => undefined };
  const open = async (): Promise<SagaEngine> => {
    const engine = new SagaEngine({ journal: new DatabaseJournal(cluster.db), ...ports }, settings);
    await cluster.until(engine.open());
    await cluster.pass(30_000);
    return engine;
  };
  const routes = bindRoutes(sagaPageRoutes, sagaPageHandlers(new SagaAccess(cluster.db, memoryAccess().access), ports));
  const route = routes.find(({ path }) => path.endsWith("/decide"));
  const call = { names: ["r"], request: {} as IncomingMessage, signal: new AbortController().signal, principal: NODE };
  const decide = (path: string, ok: boolean): Promise<unknown> =>
    cluster.until(Promise.resolve(route?.handle({ ...call, input: { path, ok } })));

  let engine = await open();
  await cluster.until(engine.start(pay, undefined, { id: "r" }));
  await cluster.pass(1_000);
  await cluster.until(engine.close());
  await decide("manager", true);
  for (const ok of [true, false]) await expect(decide("manager", ok)).rejects.toThrow("already has a decision");
  engine = await open();
  await expect(decide("manager", true)).rejects.toThrow("no such request is open");
  await decide("map/0/manager", false);
  await cluster.pass(5_000);
  await cluster.until(engine.close());
  await cluster.pass(1_200_000);
  await expect(decide("map/1/manager", true)).rejects.toThrow("no such request is open");
  await decide("map/2/manager", true); // before the timeout of the older request is recorded
  engine = await open();
  expect(await cluster.until(engine.run("r").result())).toEqual([true, false, false, true]);

  // Another client has decided first.
  call.names = ["s"];
  await cluster.until(engine.start(pay, undefined, { id: "s" }));
  await cluster.pass(1_000);
  await cluster.until(engine.close());
  const client = new SagaEngine({ journal: new DatabaseJournal(cluster.db), ...ports }, { ...settings, sagas: [] });
  await cluster.until(client.run("s").reject("manager", { note: "x".repeat(200_000) }));
  await expect(decide("manager", true)).rejects.toThrow("already has a decision");

  // The same in the other order
  call.names = ["t"];
  engine = await open();
  await cluster.until(engine.start(pay, undefined, { id: "t" }));
  await cluster.pass(1_000);
  await cluster.until(engine.close());
  await decide("manager", true);
  await expect(cluster.until(client.run("t").approve("manager"))).rejects.toThrow("already has a decision");
});
