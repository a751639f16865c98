/** Changes that PostgreSQL accepts, but that stored SQL cannot follow. `stored-sql.slt` has those that it can. */
import { describe, expect, it } from "vitest";
import { MemoryServer } from "./testing/memory-server.ts";

const schema = [
  "create table t (a int, b int)",
  "create table u (k int, r t)",
  "create table s (a int, b int)",
  "create type c as (a int, b int)",
  "create function rows_of_s() returns setof s language sql as 'select * from s'",
  "create function rows_of_c() returns setof c language sql as 'select 1, 2'",
];

describe("stored-sql/same-fields", () => {
  it.each([
    ["create view v as select a from rows_of_s()", "alter table s rename a to z"],
    ["create view v as select a from rows_of_s()", "alter table s alter a type text"],
    ["create view v as select k from u where exists (select from rows_of_s() where k = 1)", "alter table s add k int"],
    ["create view v as select y from (s cross join t) j (w, x, y)", "alter table s add z int"],
    ["create view v (w, x, y, z, n) as select * from s join t using (a), t o", "alter table s add z int"],
    ["create view v as select (r).a from u", "alter table t rename a to z"],
    ["create index on u (((r).a))", "alter table t rename a to z"],
    ["create function f(x s) returns int language sql return x.a", "alter table s rename a to z"],
    ["create function f(x c) returns int language sql return (x).a", "alter type c rename attribute a to z"],
    ["create view v as select a from rows_of_c()", "alter type c rename attribute a to z"],
    ["alter table s add x c default '(1,2)'", "alter type c add attribute z int"],
    ["create view v as select row(1, 2)::c", "alter type c add attribute z int"],
  ])("after %s, rejects %s", async (definition, change) => {
    const server = new MemoryServer();
    const session = await server.connect(server.newServer(2));
    for (const sql of [...schema, definition]) expect(await session.rows(sql)).toEqual([]);
    expect(await session.rows(change)).toMatch(/^0A000 (this change of the columns|changing an attribute) /);
  });
});
