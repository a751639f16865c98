/** The console reads the rows of sagas in the node's own process, and any client can write them. */
import type { IncomingMessage } from "node:http";
import { expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { fromUtf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { garbageKeys, garbageValues } from "../../database/testing/garbage-rows.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { byteValues } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { KEEP_MS } from "../../saga/engine/engine-options.ts";
import { SagaEngine } from "../../saga/engine/saga-engine.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { saga } from "../../saga/saga.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { runRoutes } from "./run-routes.ts";

const CASES = process.env["ALTHING_LONG"] === "1" ? 200 : 4;
const inputs: Readonly<Record<string, object>> = { skip: { path: "reserve" }, answer: { name: "ok", ok: true } };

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
  const settings = { sagas: [order], runsMax: 10, keepMs: KEEP_MS, onEvent: () => undefined };
  const engine = new SagaEngine({ journal: new DatabaseJournal(cluster.db), ...ports }, settings);
  await cluster.until(engine.open());
  await cluster.until(engine.start(order, undefined, { id: "é" }));
  await cluster.pass(1_000);
  const rows = cluster.db.withValues(byteValues);
  const scan = () => cluster.collect(rows.scan<Tuple>({ prefix: ["althing saga"] }));
  const valid = await scan();
  await cluster.until(engine.close());
  const routes = runRoutes(cluster.gateway, ports).filter(({ path }) => path.startsWith("console/sagas"));
  const call = {
    names: [encodeURIComponent("é")],
    request: {} as IncomingMessage,
    signal: new AbortController().signal,
  };
  const prng = new Prng(1);
  let answered = 0;
  for (const [key, value] of valid) {
    const all = [
      ...garbageValues(parsed(value)).map((one) => [key, one] as const),
      ...garbageKeys(key, 2).map((one) => [one, value] as const),
    ];
    for (let i = 0; i < CASES; i++) {
      const written = await scan();
      await cluster.until(
        rows.transaction((tx) => {
          for (const [old] of written) tx.delete(old);
          for (const row of [...valid, prng.pick(all)]) tx.put(row[0], row[1]);
        }),
      );
      for (const route of routes) {
        const answer = route.answer({ ...call, input: inputs[route.path.split("/").at(-1) ?? ""] ?? {} });
        // The API turns every other error into a response.
        const failure = await cluster.until(
          answer.then(
            () => void answered++,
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
