import { expect, test } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

test.each([
  [
    `create table t ("Id" int, a int); create unique index on t ("Id", (a + 1), abs(a), ((a + 1) * 2))`,
    `Key ("Id", (a + 1), abs(a), ((a + 1) * 2))=(1, 2, 1, 4) already exists.`,
  ],
  [
    `create table t ("Id" int, a int) partition by range ("Id", (a + 1), abs(a))`,
    `Partition key of the failing row contains ("Id", (a + 1), abs(a)) = (1, 2, 1).`,
  ],
])("the detail of an error names the parts of a key as PostgreSQL does: %s", async (schema, expected) => {
  const session = await new MemoryServer().connect();
  await session.run(`${schema}; create function detail() returns text language plpgsql as $$
    declare found text;
    begin insert into t values (1, 1), (1, 1);
    exception when others then get stacked diagnostics found = pg_exception_detail; return found; end $$`);
  expect(await session.run("select detail()")).toEqual([expected]);
});
