import { expect, test } from "vitest";
import { PlanCache } from "./plan-cache.ts";

test("a plan evicts those for older catalog versions of its database, and no others", () => {
  const cache = new PlanCache();
  const plan = (databaseOid: number, version: number): object =>
    cache.get(`${databaseOid} ${version}`, () => ({ plan: {}, isReusable: true }), { databaseOid, version });
  const [old, otherDatabase, current] = [plan(1, 1), plan(2, 1), plan(1, 2)];
  const again = plan(1, 1); // a transaction with an old snapshot
  expect(again).not.toBe(old);
  expect(plan(1, 1)).toBe(again);
  expect(plan(1, 2)).toBe(current);
  expect(plan(2, 1)).toBe(otherDatabase);
});
