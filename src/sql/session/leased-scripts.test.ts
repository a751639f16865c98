/** The isolation scripts and the statement scripts give PostgreSQL's results under catalog leases, on eight tablets. */
// @slow
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { runLogicTest } from "../query/testing/logic-test.ts";
import { differencesOf, isolationFiles, scenariosOf } from "./testing/memory-isolation.ts";
import { eagerLeases, eightTablets, MemoryServer } from "./testing/memory-server.ts";

const folder = join(import.meta.dirname, "../../../test/sql/statements");
const counts = { acquired: 0, returned: 0, lost: 0, expired: 0 };
const options = { ...eagerLeases, catalogLeaseCounts: counts };

describe.each(isolationFiles())("%s", (file) => {
  it.each(scenariosOf(file))("$name", async (scenario) => {
    expect(await differencesOf(scenario, { splits: eightTablets, options })).toBe("");
  });
});

it.each(readdirSync(folder))("%s", async (name) => {
  const session = await new MemoryServer(eightTablets, options).connect();
  expect(await runLogicTest(name, readFileSync(join(folder, name), "utf8"), (sql) => session.rows(sql))).toBe("");
});

afterAll(() => {
  expect(counts.acquired).toBeGreaterThan(0);
  expect([counts.lost, counts.expired]).toEqual([0, 0]);
});
