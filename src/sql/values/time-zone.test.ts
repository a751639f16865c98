import { beforeAll, expect, it } from "vitest";
import { MemoryTables } from "../query/testing/memory-tables.ts";
import { runQuery } from "../query/testing/run-query.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { testEnvironment } from "./testing/test-environment.ts";
import { findZone, UNIX_TO_2000 } from "./time-zone.ts";

beforeAll(loadParser);

it.each([
  ["America/Recife", 2000],
  ["Africa/Tunis", 1943],
  ["Asia/Gaza", 2054],
])("the cached offsets of %s include the week between two clock changes in %i", (name, year) => {
  const { timeZones } = testEnvironment();
  const zone = findZone(timeZones, name);
  const days = Array.from({ length: 365 }, (_, day) => Date.UTC(year, 0, 1 + day, 12) / 1_000);
  expect(days.map((at) => zone?.at(at - UNIX_TO_2000).eastSeconds)).toEqual(
    days.map((at) => timeZones.at(name, at).eastSeconds),
  );
});

it("a time gets the offset that it has today, not the current one", async () => {
  const noon = BigInt(Date.UTC(2027, 2, 14, 16) - UNIX_TO_2000 * 1_000) * 1_000n;
  const environment = { ...testEnvironment({ timeZone: "America/New_York" }), transactionTimestamp: noon };
  const sql = "SELECT time '01:00'::timetz, time '04:00'::timetz";
  const { rows } = await runQuery(new MemoryTables([]), sql, undefined, { environment });
  expect(rows).toEqual([["01:00:00-05", "04:00:00-04"]]);
});
