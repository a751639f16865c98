/** EXPLAIN ANALYZE. Where PostgreSQL 15 has the same node, it shows the same rows, loops and removed rows. */
import { beforeAll, describe, expect, test } from "vitest";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

const TABLES = `create table org (id int primary key, name text);
  create table wallet (org int primary key, cents int);
  create table doc (id int primary key, org int, kind int);
  insert into org select i, 'org ' || i from generate_series(1, 20) i;
  insert into wallet select i, 100 from generate_series(1, 500) i;
  insert into doc select i, i % 20, i % 3 from generate_series(1, 3000) i;
  analyze;
  create table item (id int primary key, state int, tags int[]);
  create index on item (state);
  create index on item using gin (tags);
  insert into item select i, i % 2, array[i] from generate_series(1, 300) i`;

const memory = new MemoryServer();
beforeAll(async () => {
  await (await memory.connect()).run(TABLES);
});

describe.each([
  ["on the gateway", 1_000_000],
  ["in tablets", 16],
])("with scans %s", (_, plainRows) => {
  let session: TestSession;
  beforeAll(async () => void (session = await memory.connect(memory.newServer(2, { plainRows }))));

  async function analyzed(query: string): Promise<string> {
    const [, plan = ""] = await session.run(`begin; explain (analyze, costs off, timing off) ${query}; rollback`);
    return plan.replaceAll(/\n *In Tablets.*|actual /g, "").replaceAll(/\n */g, "\n");
  }

  test("a scan under an aggregate shows its rows, and those that its filter removes", async () => {
    expect(await analyzed("select kind, count(*) from doc where org = 7 group by kind")).toContain(
      "Seq Scan on doc (rows=150 loops=1)\nFilter: (doc.org = 7)\nRows Removed by Filter: 2850",
    );
    expect(await analyzed("select id from doc where id % 1000 = 0 for update")).toContain("by Filter: 2997");
  });

  test("the inner scan of a lookup join has a loop for each outer row", async () => {
    expect(await analyzed("select from org o join wallet w on w.org = o.id where o.id < 4")).toContain(
      "Index Scan using wallet_pkey on wallet w (rows=1 loops=3)",
    );
  });

  test("a hash join shows the rows that its keys and its filter remove", async () => {
    const query =
      "select count(*) from doc d join org o on o.id = d.org and o.id + d.kind > 5 where name like 'org 1%'";
    const plan = await analyzed(query);
    expect(plan).toMatch(/Hash Join \(rows=1500 loops=1\)\n.*\n.*\nRows Removed by Join Filter: 150\n/);
    const [, rows, removed = 0] =
      /on doc d \(rows=(\d+) loops=1\)(?:\nRows Removed by Join Keys: (\d+))?/.exec(plan) ?? [];
    expect(Number(rows) + Number(removed)).toBe(3000);
  });

  test("a nested loop shows the pairs that its filter removes", async () => {
    expect(await analyzed("select from org a join org b on a.id < b.id - 17")).toContain("by Join Filter: 397");
  });

  test("subqueries are subplans of the node that evaluates them", async () => {
    const query =
      "select (select cents from wallet where org = org.id) from org where id < (select max(kind) + 3 from doc)";
    expect((await analyzed(query)).split("\n")).toEqual([
      "Index Scan using org_pkey on org (rows=4 loops=1)",
      "Index Cond: (org.id < (InitPlan 1))",
      "InitPlan 1",
      "->  Aggregate (rows=1 loops=1)",
      "->  Seq Scan on doc (rows=3000 loops=1)",
      "SubPlan 2",
      "->  Index Scan using wallet_pkey on wallet (rows=1 loops=4)",
      "Index Cond: (wallet.org = org.id)",
    ]);
    expect((await session.run(`explain ${query}`))[0]).toMatch(
      /\n {2}SubPlan 2\n {4}-> {2}Index Scan using wallet_pkey/,
    );
    const [json = ""] = await session.run(`explain (analyze, format json) ${query}`);
    expect(JSON.parse(json)).toMatchObject([
      { Plan: { Plans: [{ "Parent Relationship": "InitPlan" }, { "Subplan Name": "SubPlan 2", "Actual Loops": 4 }] } },
    ]);
    expect(await analyzed("select (select count(*) from doc where doc.org = org.id) from org")).toMatch(
      /SubPlan 1\n-> {2}Hashed Rescan \(rows=1 loops=20\).*Seq Scan on doc \(rows=3000 loops=1\)/s,
    );
    expect(await analyzed("select from org where id in (select org from doc where id < 4) or id = 20")).toContain(
      "Rows Removed by Filter: 16",
    );
  });

  test.each(["id < 2", "id < 5", "true"])(
    "a correlated subquery for %s shows only the plans that ran",
    async (where) => {
      const plan = await analyzed(`select (select max(kind) from doc where doc.org = org.id) from org where ${where}`);
      expect(plan).toMatch(/SubPlan 1\n.*Seq Scan on doc \(rows=\d+ loops=\d+\)/s);
      expect(plan).not.toContain("never executed");
    },
  );

  test("changes in WITH and subqueries in RETURNING have nodes", async () => {
    expect(await analyzed("with gone as (delete from wallet where org > 490 returning *) select from gone")).toContain(
      "Delete on wallet (rows=10 loops=1)\n->  Index Scan using wallet_pkey on wallet (rows=10 loops=1)",
    );
    expect(await analyzed("update org set name = '' where id = 1 returning (select count(*) from wallet)")).toMatch(
      /InitPlan 1\n.*\n-> {2}Seq Scan on wallet \(rows=500 loops=1\)/,
    );
  });

  test("a plan that changes at run time shows what has run", async () => {
    expect(await analyzed("select from item where tags && '{1, 2, 3}' and id + 0 > 1")).toMatch(
      /^Index Scan using item_tags_idx on item \(rows=2 loops=1\).*Rows Removed by Filter: 1$/s,
    );
    expect(await analyzed("select from item where tags @> '{}'")).toMatch(/^Seq Scan on item \(rows=300 loops=1\)/);
    const plan = await analyzed("select count(*) from generate_series(1, 60) g join item on state = g % 2 and g < 100");
    const [lookups, rest] = [/item_state_idx on item \(rows=150 loops=(\d+)/, /Remaining Outer Rows \(rows=(\d+)/];
    expect(plan).toContain("Adaptive Plan (rows=9000 loops=1)");
    expect(Number(lookups.exec(plan)?.[1]) + Number(rest.exec(plan)?.[1])).toBe(60);
  });
});
