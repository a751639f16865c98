/** What a role cannot see. `privileges.slt` and `row-security.slt` in `test/sql/statements/` have the rest. */
// @slow
import { expect, test } from "vitest";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { MemoryServer } from "./testing/memory-server.ts";

/** The role may read `id` and `n`. The policy hides row 2. */
async function setUp() {
  const session = await new MemoryServer().connect();
  await session.run(`
    create table t (id int primary key, n int, secret text); insert into t values (1, 1, 'a'), (2, 0, 'b');
    create role clerk; grant select (id, n) on t to clerk;
    alter table t enable row level security; create policy own on t using (id in (select 1))`);
  expect(await session.run("set role clerk; select id from t")).toEqual(["SET", "1"]);
  return session;
}

test("privileges/guarded-columns: a column without the privilege is not even a condition", async () => {
  const session = await setUp();
  for (const sql of ["select secret from t", "select id from t where secret = 'a'", "select t from t"])
    expect((await session.run(sql)).join(), sql).toMatch(/^42501 /);
});

test("barrier/leakproof-only: a condition that can fail does not see a hidden row", async () => {
  const session = await setUp();
  expect(await session.run("select id from t where 1 / n = 1")).toEqual(["1"]);
  // A tablet cannot evaluate this policy, so a condition that is pushed down runs before it.
  await session.run(`reset role; alter table t add list int[]; update t set list = array_fill(1, array[id]);
    alter policy own on t using (secret = (select 'a') or length(secret) = 99);
    grant select (list) on t to clerk; set role clerk`);
  for (const condition of ["1 / n = 1", "array[list, array[1]] = '{{1},{1}}'"])
    expect(await session.run(`select id from t where id = 2 and ${condition}`), condition).toEqual([""]);
});

test.each(["org = (select 1)", "org < 0 or exists (select from mine where mine.n = doc.org)"])(
  "barrier/leakproof-only: a join with a grouped table does not see a row that %s hides",
  async (policy) => {
    const session = await new MemoryServer().connect();
    await session.run(`create table doc (id int primary key, org int, secret text); create table mine (id int, n int);
      insert into doc select i, 2, 'secret' from generate_series(1, 300) i; insert into mine values (7, 1); analyze;
      create role clerk; grant select on doc, mine to clerk; alter table doc enable row level security;
      create policy own on doc using (${policy}); set role clerk`);
    for (const joined of [
      "(select id, secret from doc group by 1, 2) x on x.id = mine.id and x.secret::int = mine.n",
      "(select id, secret::int as n from doc group by 1, 2) x using (id, n)",
      "(select id, secret from doc union all select 0, '0') x on x.id = mine.id and x.secret::int = mine.n",
      "(select distinct id, secret from doc) x on x.id = mine.id and x.secret::int = mine.n",
    ])
      expect(await session.run(`select count(*) from mine join ${joined}`), joined).toEqual(["0"]);
  },
);

/** The policy hides all rows of `doc`. No `secret` and no `word` is a number, so a cast shows the rows that it sees. */
async function setUpHidden(policy: string) {
  const session = await new MemoryServer().connect();
  await session.run(`create table doc (id int primary key, org int, secret text);
    create table mine (id int primary key, n int); create table words (id int primary key, n int, word text);
    insert into doc select i, i + 1000, 'secret' from generate_series(1, 300) i; insert into mine values (7, 1);
    insert into words select i, i, 'word' from generate_series(1, 900) i; analyze;
    create role clerk; grant all on doc, mine, words to clerk; alter table doc enable row level security;
    create policy own on doc using (${policy}); set role clerk`);
  return session;
}

test("barrier/final-subqueries: a subquery of a looked-up table does not see a hidden row", async () => {
  const session = await setUpHidden("org = (select 1)");
  for (const condition of [
    "words.n in (select secret::int from doc where doc.id = words.id)",
    "(select count(*) from mine where words.n in (select distinct secret::int from doc)) > 0",
  ]) {
    const sql = `select count(words.id) from mine left join words on words.id = mine.id and ${condition}`;
    expect(await session.run(sql), condition).toEqual(["0"]);
  }
});

test("barrier/final-ctes: no part of a statement sees a hidden row through its CTE", async () => {
  const session = await setUpHidden("org = (select 1)");
  const count = "(select count(*) from c where secret::int = 1)";
  for (const statement of [
    `update mine set n = 1 returning ${count}`,
    `insert into mine values (7, 1) on conflict (id) do update set n = ${count}`,
    `merge into mine using words on words.id = mine.id when matched then update set n = ${count}`,
  ])
    expect((await session.run(`with c as (select * from doc) ${statement}`)).join()).not.toMatch(/^\w{5} \D/);
  const nested = "with e as materialized (select from mine where 1 in (select distinct secret::int from doc)) table e";
  expect(await session.run(`with c as (${nested}), d as (delete from mine using c) select count(*) from c`)).toEqual([
    "0",
  ]);
});

test("barrier/final-ctes: a CTE uses an index although RETURNING reads another one", async () => {
  const session = await setUpHidden("org = (select 1)");
  const plan = await session.run(`explain with c as (select * from doc), one as (select 1)
    update mine set n = c.org from c where c.id = 7 returning (table one)`);
  expect(plan.join()).toContain("doc_pkey");
});

test.each([
  "org < 0 or exists (select from words w where w.id = doc.org)",
  "exists (select from words w where w.n = doc.org)",
])("barrier/guards-first: a row that %s hides looks up no row of another table", async (policy) => {
  const session = await setUpHidden(policy);
  for (const rest of [
    "join words on words.id = doc.id where word::int = 1",
    "where exists (select from words where words.id = doc.id and word::int = 1)",
  ])
    expect(await session.run(`select count(*) from doc ${rest} and doc.id in (7, 8, 9)`), rest).toEqual(["0"]);
});

test.each([
  "select id from parted order by id, secret::int",
  "select id from doc where now() < '1900-01-01' or id in (7, 8) order by id, secret::int limit 1",
])("barrier/leakproof-order: %s computes no sort key of a hidden row", async (sql) => {
  const policy = (table: string): string => `exists (select from words w where w.n = ${table}.org)`;
  const session = await setUpHidden(policy("doc"));
  const created = await session.run(`reset role;
    create table parted (id int primary key, org int, secret text) partition by range (id);
    create table low partition of parted for values from (0) to (99); create table high partition of parted default;
    insert into parted table doc; analyze; grant select on parted to clerk;
    alter table parted enable row level security; create policy own on parted using (${policy("parted")})`);
  expect(created.at(-1)).toBe("CREATE POLICY");
  expect(await session.run(`set role clerk; ${sql}`)).toEqual(["SET", ""]);
});

test("barrier/leakproof-only: a cast to a limited precision does not see a hidden row", async () => {
  const session = await setUpHidden("org = (select 1)");
  expect(await session.run("select count(*) from doc where org::numeric(3, 0) = 1")).toEqual(["0"]);
});

test("barrier/hidden-rows-probe: hidden rows do not decide which rows of another table a join reads", async () => {
  const session = await setUpHidden("exists (select from words w where w.n = doc.org)");
  const sql = "select from words join doc on words.n = doc.org where word::int = 1 and doc.id = 7 and secret =";
  expect(await session.run(`${sql} 'secret'`)).toEqual(await session.run(`${sql} 'other'`));
});

/**
 * Runs a query whose condition admits the first `n` of 3,000 hidden rows, for increasing `n`. The role sees eight other
 * rows. Returns the distinct results, with the order of their rows.
 */
async function resultsByHiddenRows(aclRows: number, policy: string, query: (condition: string) => string) {
  const session = await new MemoryServer([], { disk: new MemoryDisk() }).connect();
  const created = await session.run(`create table acl (id int primary key, org int); create index on acl (org);
    insert into acl select i, 1 + i * 10 from generate_series(1, ${aclRows}) i;
    create table doc (id int primary key, org int, no int, body text);
    insert into doc select 9000 + i, 1 + i * 10, -i, '' from generate_series(1, 8) i;
    insert into doc select i, 2 + i * 10, i, repeat('x', 100) from generate_series(1, 3000) i;
    create table words (id int primary key, n int, word text);
    insert into words select i, 1 + i * 10, case when i < 2900 then '1' else 'word' end from generate_series(1, 3000) i;
    create role clerk; grant select on acl, doc, words to clerk; alter table doc enable row level security;
    create policy own on doc using (${policy}); analyze; set role clerk; set work_mem = '64kB'`);
  expect(created.at(-1)).toBe("SET");
  const results = new Set<string>();
  for (const n of [0, 1_000, 3_000]) results.add((await session.run(query(`doc.no <= ${n}`))).join());
  for (const result of results) expect(result).toMatch(/^900|^22P02 /);
  return [...results];
}

const inAcl = "exists (select from acl where acl.org = doc.org)";

test.each([inAcl, `org < 0 or ${inAcl}`])(
  "barrier/hidden-rows-probe: the rows that %s hides make no join spill",
  async (policy) => {
    const join = "select doc.id, doc.body from words join doc on doc.org = words.n where";
    for (const rest of ["", "and word::int = 1 order by words.id limit 1"])
      expect(await resultsByHiddenRows(4_000, policy, (it) => `${join} ${it} ${rest}`), rest).toHaveLength(1);
  },
);

test("barrier/hidden-rows-probe: the policy's own join does not spill, even if its barrier remains", async () => {
  const query = (it: string): string => `select id, body from doc where ${it} and length(body) >= 0`;
  expect(await resultsByHiddenRows(4_000, "exists (select from words where words.n = doc.org)", query)).toHaveLength(1);
});

test("barrier/no-adaptive-joins: hidden rows do not change the order of visible ones", async () => {
  // The repeated condition lowers the estimate, so that the policy's table is looked up.
  const query = (it: string): string =>
    `select id from doc where ${Array.from({ length: 8 }, (_, i) => `(${it} or no = ${-10 - i})`).join(" and ")}`;
  expect(await resultsByHiddenRows(2_000, inAcl, query)).toHaveLength(1);
});

/** The view hides row 2, and no tablet can evaluate its condition. */
async function setUpView(query = "select id, secret, secret::int as n from memo where org in (select 1)") {
  const session = await new MemoryServer([], { disk: new MemoryDisk() }).connect();
  const created = await session.run(`create table memo (id int primary key, org int, secret text);
    insert into memo values (1, 1, '10'), (2, 2, 'hidden'); create view shown with (security_barrier) as ${query};
    create role clerk; grant all on shown to clerk; set role clerk`);
  expect(created.at(-1)).toBe("SET");
  return session;
}

test("barrier/stored-columns: a view computes no column of a hidden row", async () => {
  const session = await setUpView();
  expect(await session.run("select id from shown where id = 2 and n = 1")).toEqual([""]);
  expect(await session.run("select id from (values (2, 1)) v (id, n) join shown using (id, n)")).toEqual([""]);
  expect((await session.run("explain select n from shown where id = 2")).join()).toContain("memo_pkey");
});

test("barrier/operands-first: no hidden row decides whether an operand fails", async () => {
  const zero = "(length(current_date::text) - 10)";
  for (const [session, from] of [
    [await setUpView(), "shown where id = 2"],
    [await setUpHidden("org = (select 1)"), "doc where id = 2"],
  ] as const) {
    for (const operator of ["and", "or"]) {
      const run = (bound: string) =>
        session.run(`select from ${from} and (secret < '${bound}' ${operator} id < 1 / ${zero})`);
      expect(await run("a"), `${from} ${operator}`).toEqual(await run("z"));
    }
    expect(await session.run(`select from ${from} and ${zero} <> 0 and id < 1 / ${zero}`)).toEqual([""]);
  }
});

test("barrier/no-sampled-values: the plan does not show which hidden values of a view are frequent", async () => {
  const session = await setUpView("select * from memo where org < 2");
  await session.run(`reset role; insert into memo select i, 2, 'often' from generate_series(3, 2000) i;
    create index on memo (secret); analyze; set role clerk`);
  const planOf = async (value: string): Promise<string> =>
    (await session.run(`explain select * from shown where secret = '${value}'`)).join().replaceAll(value, "");
  expect(await planOf("often")).toBe(await planOf("never"));
});

test("barrier/ordered-joins: the rows that a view hides by a join do not change the order of the others", async () => {
  const session = await setUpView("table memo");
  await session.run(`reset role; create table acl (org int); insert into acl select generate_series(1, 7000);
    truncate memo; insert into memo select i, -i, repeat('x', 100) from generate_series(1, 3000) i;
    insert into memo select -i, i, '' from generate_series(1, 8) i; analyze;
    create or replace view shown with (security_barrier) as select memo.* from acl join memo using (org);
    set role clerk; set work_mem = '64kB'`);
  const run = (last: number) => session.run(`select id, secret from shown where id <= ${last}`);
  expect(await run(3_000)).toEqual(await run(0));
});

test("ON CONFLICT DO UPDATE neither reads nor changes a row behind a security barrier", async () => {
  const session = await setUpView();
  const upsert = (id: number) =>
    session.run(`insert into shown values (${id}, '') on conflict (id) do update set secret = '7'
      where shown.secret::int > 0 returning n`);
  expect(await upsert(2)).toEqual(['42501 new row conflicts with a row that view "shown" hides']);
  expect(await upsert(1)).toEqual(["7"]);
});

test("the condition of a view sees no row that the policies for SELECT hide from UPDATE or DELETE", async () => {
  const session = await setUpView();
  await session.run(`reset role; grant all on memo to clerk; alter table memo enable row level security;
    create policy reads on memo for select using (org = 1); create policy updates on memo for update using (true);
    create policy deletes on memo for delete using (true);
    set role clerk; create temp view probe as select * from memo where secret::int > 0`);
  expect(await session.run("update probe set org = 1; delete from probe")).toEqual(["UPDATE 1", "DELETE 1"]);
});

test("the detail of a violation stays hidden whatever the key's value, and after the schema is renamed", async () => {
  const server = new MemoryServer();
  const [owner, clerk] = [await server.connect(), await server.connect()];
  await owner.run(`create schema s; create table s.p (a text, b text, primary key (a, b)); insert into s.p values ('x', 'y');
    create table s.c (a text not null, secret text, foreign key (a, secret) references s.p); insert into s.c table s.p;
    create role clerk; grant usage on schema s to clerk; grant select on s.p to clerk; grant update (a) on s.c to clerk`);
  const detailOf = async (value: string): Promise<unknown> => {
    await clerk.start(`do $$ declare detail text; begin update s.c set a = ${value}; exception when others then
      get stacked diagnostics detail = pg_exception_detail; raise notice '%: %', sqlstate, detail; end $$`);
    return clerk.received.notices.pop()?.message;
  };
  await clerk.run("set role clerk");
  expect(await server.until(detailOf("'is still referenced'"))).toBe('23503: Key is not present in table "p".');
  const waiting = detailOf("nullif(pg_sleep(2)::text, '')");
  await server.cluster.pass(500);
  expect(await owner.run("alter schema s rename to other")).toEqual(["ALTER SCHEMA"]);
  expect(await server.until(waiting)).toBe("23502: ");
  await owner.run("alter schema other rename to s");
  await clerk.run("begin isolation level repeatable read; update s.c set a = 'x'");
  const renamed = owner.start("alter schema s rename to other"); // waits for the writer
  expect(await server.until(detailOf("null"))).toBe("23502: ");
  await clerk.run("rollback");
  expect(await server.until(renamed)).toEqual(["ALTER SCHEMA"]);
});

const rename = "alter schema mine rename to unused; alter schema s rename to mine;";

test.each([
  ["SET LOCAL ROLE ends with the commit", "begin; set local role clerk; update s.t set n = 1; commit"],
  ["SET LOCAL ROLE ends with an implicit commit", "set local role clerk; update s.t set n = 1"],
  ["SET LOCAL ROLE ends with PREPARE", "begin; set local role clerk; update s.t set n = 1; prepare transaction 'x'"],
  ["the transaction renames the schema", `set role clerk; update s.t set n = 1; ${rename}`],
  ["the statement renames the schema", "set role clerk; update s.t set n = mine.swap()"],
])("the detail of a violation stays hidden if %s", async (_, text) => {
  const server = new MemoryServer();
  const client = await server.connect();
  await client.run(`create role clerk; grant create on database althing to clerk; create schema s authorization clerk;
    create table s.t (n int not null, secret text, unique (n, secret) initially deferred);
    insert into s.t values (1, 'a'), (2, 'a'); grant update (n) on s.t to clerk;
    set role clerk; create schema mine; create table mine.t ();
    create function mine.swap() returns int language plpgsql as 'begin ${rename} return null; end'; reset role`);
  const run = async (): Promise<void> => {
    for await (const result of client.session.query(text)) await client.textOf(result);
  };
  await expect(server.until(run())).rejects.toMatchObject({ fields: { table: "t", detail: undefined } });
});

test("EXPLAIN needs the privileges of its statement", async () => {
  const session = await setUp();
  expect((await session.run("explain delete from t")).join()).toMatch(/^42501 /);
});

test("only the owner can update an extension", async () => {
  const session = await setUp();
  await session.run("reset role; create extension citext; set role clerk");
  expect(await session.run("alter extension citext update")).toEqual(["42501 must be owner of extension citext"]);
});

test("row-security/default-deny: without a policy no row is visible", async () => {
  const session = await setUp();
  await session.run("reset role; drop policy own on t; set role clerk");
  expect(await session.run("select count(*) from t")).toEqual(["0"]);
});

test("authority/in-plan-key: a role does not get the plan of another", async () => {
  const session = await setUp();
  // With "$user" in it, the search path alone would separate the plans.
  await session.run("reset role; set search_path = public; prepare q as select count(*) from t");
  for (let i = 0; i < 2; i++) expect(await session.run("execute q")).toEqual(["2"]);
  await session.run("set role clerk");
  expect(await session.run("execute q")).toEqual(["1"]);
});

test("two roles cannot have the same OID", async () => {
  const session = await setUp();
  await session.run("reset role; create role tenant_3523");
  const rejection = ['42710 role "tenant_25284" would have the same OID as role "tenant_3523"'];
  expect(await session.run("create role tenant_25284")).toEqual(rejection);
  expect(await session.run("alter role clerk rename to tenant_25284")).toEqual(rejection);
});

test("two concurrent transactions cannot create roles with the same OID", async () => {
  const server = new MemoryServer();
  const [a, b] = [await server.connect(), await server.connect()];
  await a.run("begin; create role tenant_3523");
  await b.run("create role tenant_25284");
  expect((await a.run("commit")).join()).toMatch(/^40001 /);
  expect(await a.run("select rolname from pg_roles where rolname like 'tenant%'")).toEqual(["tenant_25284"]);
});

test("a new definition cannot have a call in which a routine hides a built-in function", async () => {
  const a = await new MemoryServer().connect();
  await a.run(`create function lower(text) returns text immutable return 'mine'; create table t (a text);
    set search_path = public, pg_catalog`);
  for (const sql of ["create view v as select lower('A')", "create index on t (lower(a))"])
    expect(await a.rows(sql), sql).toMatch(/^0A000 /);
  const qualified = "create view v as select public.lower('A') a, pg_catalog.lower('A') b; table v";
  expect(await a.run(qualified)).toEqual(["CREATE VIEW", "mine|a"]);
});

test("bindings/same-meaning: a function cannot take the call of a type or of an extension's function", async () => {
  const a = await new MemoryServer().connect();
  await a.run(`create extension pg_trgm; create domain label as text;
    create view v as select label('a'), similarity('a'::varchar, 'a'::varchar)`);
  for (const signature of ["label(text)", "label(int)", "similarity(varchar, varchar)"])
    expect(await a.rows(`create function ${signature} returns int language sql return 7`)).toEqual([]);
  await a.run("create function similarity(int) returns int language sql return 7");
  expect(await a.run("table v")).toEqual(["a|1"]);
});

test("the arguments of EXECUTE need the privileges of the functions that they inline", async () => {
  const session = await setUp();
  await session.run(`reset role; create function hidden() returns int return 1; revoke execute on function hidden from public;
    create function wrapper() returns int return hidden(); prepare p(int) as select $1; set role clerk`);
  expect(await session.run("execute p(wrapper())")).toEqual(["42501 permission denied for function hidden"]);
});

test("CREATE SCHEMA may hide a name in another role's view, and its elements get no further privileges", async () => {
  const session = await setUp();
  await session.run(`reset role; grant create on database althing to clerk; create schema s;
    set search_path = s, public; create view public.v as select id from t; drop schema s; reset search_path`);
  expect(await session.run("set role clerk; create schema s create table t (id int)")).toEqual([
    "SET",
    "CREATE SCHEMA",
  ]);
  await session.run("create schema u grant select on public.t to clerk");
  expect((await session.run("select secret from t")).join()).toMatch(/^42501 /);
  expect(await session.run("reset role; select count(*) from v")).toEqual(["RESET", "2"]);
});
