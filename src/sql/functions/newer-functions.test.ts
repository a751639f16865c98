/** The functions of PostgreSQL 18. `test/sql/statements/pg17-additions.slt` has those of versions 16 and 17. */
import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

const session = await new MemoryServer().connect();

test.each([
  // RFC 9562, appendix A.6
  ["uuid_extract_timestamp('017F22E2-79B0-7CC3-98C4-DC0C0C07398F')", "2022-02-22 19:22:22+00"],
  ["uuid_extract_version(uuidv7()) || ' ' || uuid_extract_version(uuidv4())", "7 4"],
  ["abs(extract(epoch from uuid_extract_timestamp(uuidv7()) - now())) < 5", "t"],
  ["round(extract(epoch from uuid_extract_timestamp(uuidv7(shift => '-2 days')) - now()) / 3600)", "-48"],
  ["array_reverse('[2:4][1:2]={{1,2},{3,4},{5,NULL}}'::int[])", "[2:4][1:2]={{5,NULL},{3,4},{1,2}}"],
  ["array_reverse('{}'::int[])", "{}"],
])("%s", async (expression, wanted) => {
  expect(await session.rows(`select ${expression}`)).toEqual([[wanted]]);
});

test("uuidv7 increases within one tick of the clock, and rejects a time before 1970", async () => {
  await session.run("create table events (id uuid primary key default uuidv7(), n int)");
  await session.run("insert into events (n) select generate_series(1, 300)");
  const misplaced = "select count(*) from (select n, rank() over (order by id) from events) where n <> rank";
  expect(await session.rows(misplaced)).toEqual([["0"]]);
  expect(await session.rows("select uuidv7('-500 years')")).toMatch(/^22008/);
});
