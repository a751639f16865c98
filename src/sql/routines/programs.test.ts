import { expect, test } from "vitest";
import { Ledger, userAccount } from "../../base/ledger.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

test("charged-cache/largest-holder-pays: compiled routines stay within the limit, and evicted ones still run", async () => {
  const ledger = new Ledger(new ManualClock());
  const server = new MemoryServer([], { pool: new MemoryPool({ bytesMax: 4e6, statementBytesMax: 2e6 }, ledger) });
  const owner = await server.connect();
  const numbers = Array.from({ length: 12 }, (_, i) => i);
  const padding = `/* ${"x".repeat(1_000)} */`;
  await owner.run(`create role ann login; create role bo login;
    ${numbers.map((i) => `create function f${i}() returns int language plpgsql as 'begin return ${i}; ${padding} end'`).join(";")}`);
  const [ann, bo] = [
    await server.connect(undefined, "althing", "ann"),
    await server.connect(undefined, "althing", "bo"),
  ];
  const compiled = [...ledger.resources].find(({ spec }) => spec.name === "sql_routine_bytes") ?? expect.unreachable();
  expect(await bo.run("select f0()")).toEqual(["0"]);
  const oneRoutine = compiled.heldBy(userAccount("bo"));
  expect(oneRoutine).toBeGreaterThan(compiled.spec.max / numbers.length);

  for (const i of [...numbers, ...numbers]) {
    expect(await ann.run(`select f${i}()`)).toEqual([String(i)]);
    expect(compiled.used).toBeLessThanOrEqual(compiled.spec.max);
  }
  expect(await bo.run("select f0()")).toEqual(["0"]);
  expect(compiled.heldBy(userAccount("bo"))).toBe(oneRoutine);
});
