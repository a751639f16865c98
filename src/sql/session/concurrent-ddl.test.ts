/** DDL transactions that overlap, on two nodes. */
import { describe, expect, test } from "vitest";
import { testSeeds } from "../../../test/sim/lib/seeds.ts";
import { Prng } from "../../base/prng.ts";
import { MemoryRoles } from "../catalog/memory-roles.ts";
import { eagerLeases, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const SCHEMA = `
  create role ann; create schema a; create schema b;
  create type b.e as enum ('x', 'y');
  create table b.t (id serial primary key, n int, m b.e); insert into b.t (n) values (1), (2);
  create table a.u (id serial primary key, n int);
  create table b.p (id int, n int) partition by range (id);
  create function b.f(bigint) returns int immutable return 1;
  create function b.rows() returns setof b.t language plpgsql as 'begin end'`;
const PATH = "set search_path = a, b";
const WAITS = "55P03 canceling statement due to lock timeout";

const isError = (result: string): boolean => /^(\d[\dA-Z]{4}|XX000) /.test(result);

async function setUp(options: Parameters<MemoryServer["newServer"]>[1] = {}) {
  const memory = new MemoryServer([], options);
  const [first, second] = [await memory.connect(), await memory.connect(memory.newServer(2, options))];
  expect((await first.run(SCHEMA)).filter(isError)).toEqual([]);
  for (const session of [first, second]) await session.run(PATH);
  return { memory, first, second };
}

describe("catalog/object-locks", () => {
  test.each([
    ["create table c (id serial primary key)", "create table d (id serial primary key)"],
    ["create table a.c (id serial primary key)", "create table b.c (id serial primary key)"],
    ["alter table t add k int", "create index on u (n)"],
    ["create view v as select n from t", "create view w as select n from t"],
    ["create view v as select n from t", "revoke all on t from ann"],
    ["create table c (m e)", "grant usage on schema a, b to ann"],
    ["alter default privileges grant select on tables to ann", "drop table u"],
    ["create role bo; drop role ann", "truncate t"],
    ["create publication s for table t", "create schema c"],
  ])("%s does not block %s", async (open, other) => {
    const { first, second } = await setUp();
    await second.run("set lock_timeout = 20");
    const results = [await first.run(`begin; ${open}`), await second.run(other), await first.run("commit")];
    expect(results.flat().filter(isError)).toEqual([]);
  });

  test.each([
    ["create table c ()", "create view c as select", "42P07"],
    ["alter table t add k int", "create index on t (k)", "CREATE INDEX"],
    ["create view v as select n from u", "drop table u", "2BP01"],
    ["drop table u", "create view v as select n from u", "42P01"],
    ["create view v as select n from rows()", "alter table t alter n type text", "0A000"],
    ["create table p1 partition of p default", "create table p2 partition of p default", "42P17"],
    ["create table a.c ()", "drop schema a cascade", "DROP SCHEMA"],
    ["grant select on t to ann", "grant insert on t to ann", "GRANT"],
    ["alter table t add k int", "revoke all on t from ann", "REVOKE"],
    ["create table c ()", "create publication s for all tables", "CREATE PUBLICATION"],
  ])("%s blocks %s, which then sees it", async (open, other, result) => {
    const { memory, first, second } = await setUp();
    await first.run(`begin; ${open}`);
    expect((await second.run(`set lock_timeout = 20; ${other}`)).at(-1)).toBe(WAITS);
    const waiting = second.start(other);
    await memory.cluster.pass(100);
    expect(await first.run("commit")).toEqual(["COMMIT"]);
    expect((await memory.until(waiting)).join()).toMatch(new RegExp(`^${result}`));
  });

  test("a view from a node that does not know of the upgrade yet blocks a table that would shadow its own", async () => {
    const { memory, second } = await setUp();
    const first = await memory.connect(memory.newServer(3, { features: { isActive: () => false } }));
    await first.run(`${PATH}; begin; create view v as select n from t`);
    expect((await second.run("set lock_timeout = 20; create table a.t (k int)")).at(-1)).toBe(WAITS);
    await first.run("commit");
    expect(await second.run("create table a.t (k int); select count(n) >= 0 from v")).toEqual(["CREATE TABLE", "t"]);
  });

  test("catalog/validated-draft: a transaction with DDL maintains an index that another one has added since", async () => {
    const { first, second } = await setUp();
    await first.run("begin; create table c ()");
    await second.run("create unique index on t (n)");
    expect((await first.run("insert into t (n) values (3); commit")).filter(isError)).toEqual([]);
    expect(await second.run("insert into t (n) values (3)")).toEqual([expect.stringMatching(/^23505/)]);
  });

  test.each([
    ["create table c ()", "COMMIT"],
    ["alter table t add k int", "40001"],
    ["create table b.c ()", "40001"],
  ])("at REPEATABLE READ, %s after other changes: %s", async (statement, result) => {
    const { first, second } = await setUp();
    await first.run("begin isolation level repeatable read; table u");
    await second.run("alter table t add j int; grant create on schema b to ann");
    expect((await first.run(`${statement}; commit`)).at(-1)).toMatch(result);
    expect(await second.run("select j from t limit 1")).toEqual(["∅"]);
  });

  test.each(["repeatable read", "serializable"])("at %s, a first statement waits and then succeeds", async (level) => {
    const { memory, first, second } = await setUp();
    await first.run("begin; alter table t add j int");
    const waiting = second.start(`begin isolation level ${level}; alter table t add k int; select j, k from t; commit`);
    await memory.cluster.pass(100);
    await first.run("commit");
    expect((await memory.until(waiting)).at(-1)).toBe("COMMIT");
  });

  test("a prepared transaction makes DDL wait before it blocks a writer", async () => {
    const { memory, first, second } = await setUp();
    await first.run("begin; create table c (); prepare transaction 'x'");
    const waiting = second.start("alter table t add k int");
    await memory.cluster.pass(100);
    expect(await first.run("insert into t (n) values (3)")).toEqual(["INSERT 0 1"]);
    await first.run("commit prepared 'x'");
    expect(await memory.until(waiting)).toEqual(["ALTER TABLE"]);
    expect(await second.run("select from c, t where k > 0")).toEqual([""]);
  });
});

describe("oid-blocks", () => {
  const OIDS = "select string_agg(relname, '' order by oid) from pg_class where relname ~ '^[c-h]$'";

  test("oid-blocks/ascending: across nodes, and for a statement that needs more than a block", async () => {
    const { first, second } = await setUp();
    const checks = Array.from({ length: 300 }, (_, i) => `check (n <> ${i})`).join();
    await first.run("create table c ()");
    await second.run("create table d ()");
    await first.run(`create table e (n int, ${checks})`);
    await second.run("create table f ()");
    expect(await first.run(OIDS)).toEqual(["cdef"]);
  });

  test("oid-blocks/or-header: nodes that learn of the upgrade one after the other allocate no OID twice", async () => {
    const isActive = [false, false];
    const memory = new MemoryServer([], { features: { isActive: () => isActive[0] === true } });
    const other = memory.newServer(2, { features: { isActive: () => isActive[1] === true } });
    const [first, second] = [await memory.connect(), await memory.connect(other)];
    await first.run("begin; create table c ()");
    expect((await second.run("set lock_timeout = 20; create table d ()")).at(-1)).toBe(WAITS);
    isActive[1] = true;
    const waiting = second.start("create table d ()");
    await memory.cluster.pass(100);
    await first.run("create table e (); commit");
    await memory.until(waiting);
    await second.run("begin; create table f ()");
    await first.run("create table g ()");
    await second.run("commit");
    expect(await first.run(OIDS)).toEqual(["cedfg"]);
  });
});

test("role-locks/unused-when-removed: a role gets nothing between the commit of DROP ROLE and its removal", async () => {
  const roles = new MemoryRoles();
  const { memory, first, second } = await setUp({ roles });
  const apply = roles.apply.bind(roles);
  let given: readonly string[] = [];
  roles.apply = async (changes) => {
    memory.cluster.link.changeLeaders();
    given = await second.start("alter table t owner to ann");
    return await apply(changes);
  };
  expect(await first.run("drop role ann")).toEqual(["DROP ROLE"]);
  expect(given).toEqual(['42704 role "ann" was concurrently dropped']);
});

test.each(["temporary", ""])("create-table-as/same-columns: CREATE %s TABLE AS", async (kind) => {
  const { memory, first, second } = await setUp();
  await first.run("create table s (x int, y text); insert into s values (1, 'one')");
  await second.run("table s");
  // FOR SHARE waits for the ALTER, after the new table has got its columns.
  await first.run("begin; alter table s drop x, add z text default 'zed'");
  const copying = second.start(`create ${kind} table c as select * from s for share`);
  await memory.cluster.pass(100);
  await first.run("commit");
  expect(await memory.until(copying)).toEqual(["SELECT 1"]);
  expect(await second.run("select to_json(c) from c")).toEqual(['{"y":"one","z":"zed"}']);
});

/** Statements name their target with its schema. Stored SQL uses the search path, so names can be shadowed. */
function randomStatement(random: Prng): string {
  const pick = (...items: readonly string[]): string => random.pick(items);
  const [schema, name, column] = [pick("a", "b"), pick("t", "t", "u"), pick("n", "n", "k")];
  const [table, view] = [pick("b.t", "b.t", "a.u", `${schema}.${name}`), `${schema}.${pick("v", "w")}`];
  const from = random.below(3) * 5;
  return pick(
    `create table ${schema}.${name} (id serial primary key, n int)`,
    `create table ${schema}.c (id int references ${table}, m b.e check (m <> 'x'))`,
    `create table ${schema}.p${from} partition of b.p for values from (${from}) to (${from + 8})`,
    `drop table ${pick(table, `${schema}.c`, "b.p")} ${pick("", "cascade")}`,
    `alter table ${pick(table, "b.p")} add k int default f(1)`,
    `alter table ${pick(table, "b.p")} drop ${column} ${pick("", "cascade")}`,
    `alter table ${table} rename ${pick("n to k", "k to n", `to ${name}`)}`,
    `alter table ${table} set schema ${schema}`,
    `alter table ${table} alter ${column} type bigint`,
    `create index on ${pick(table, "b.p")} (${pick(column, `f(${column})`)})`,
    `create view ${view} as select ${pick(column, "*", "f(id)")} from ${pick(name, "v", "rows()")}`,
    `create view ${view} as select ${pick(column, "*", "f(id)")} from ${pick(name, table)}`,
    `drop view ${view} ${pick("", "cascade")}`,
    `create function ${schema}.f(int) returns int immutable return 2`,
    `drop function b.f(bigint) ${pick("", "cascade")}`,
    `alter type b.e ${pick("add value 'z'", "rename value 'x' to 'q'")}`,
    `drop type b.e ${pick("", "cascade")}`,
    `${pick(`grant select on ${table} to`, `grant update on ${table} to`, `revoke all on ${table} from`)} ann`,
    `create policy r on ${table} using (exists (select ${column} from ${name}))`,
    `insert into ${table} (id) values (${random.between(100, 1_000_000)})`,
    `truncate ${table} cascade`,
  );
}

const OWN = "(select oid from pg_namespace where nspname in ('a', 'b'))";
const DESCRIPTIONS = `set search_path = '';
  select oid::regclass::text, relkind, relacl, pg_get_expr(relpartbound, oid), pg_get_viewdef(oid), pg_get_indexdef(oid)
    from pg_class where relnamespace in ${OWN} order by 1;
  select attrelid::regclass::text, attname, atttypid::regtype, pg_get_expr(adbin, adrelid) from pg_attribute
    left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum) where attrelid >= 16384 order by 1, attnum;
  select conrelid::regclass::text, conname, pg_get_constraintdef(oid) from pg_constraint where conrelid > 0 order by 1, 2;
  select oid::regprocedure::text from pg_proc where pronamespace in ${OWN} order by 1;
  select enumlabel from pg_enum order by enumsortorder;
  select polrelid::regclass::text, pg_get_expr(polqual, polrelid) from pg_policy order by 1`;

/** The definitions, and the rows of each table and view. */
async function contentsOf(session: TestSession): Promise<readonly string[]> {
  const contents = [...(await session.run(DESCRIPTIONS))];
  const [names = ""] = await session.run(
    `select oid::regclass::text from pg_class where relnamespace in ${OWN} and relkind in ('r', 'v') order by 1`,
  );
  for (const name of names.split("\n").filter((it) => it !== ""))
    contents.push(...(await session.run(`select r::text from ${name} r order by 1`)));
  return contents;
}

interface Client {
  readonly session: TestSession;
  /** Of the open transaction. */
  statements: string[];
  running: Promise<void> | undefined;
}

testSeeds(
  "object-locks/commute: concurrent transactions leave what they would leave one after the other",
  { usual: 15, long: 2_000 },
  async (seed) => {
    const random = new Prng(seed);
    const { memory, first, second } = await setUp(seed % 2 === 0 ? eagerLeases : {});
    const third = await memory.connect();
    await third.run(PATH);
    const clients = [first, second, third].map((session): Client => ({ session, statements: [], running: undefined }));
    const committed: string[] = [];
    const counts = { overlaps: 0, waits: 0 };
    const losesLocks = seed % 3 === 0;
    const run = async (client: Client, statement: string): Promise<void> => {
      const { session, statements } = client;
      const begin = statements.length === 0 ? "begin; " : "";
      const error = (await session.start(`${begin}savepoint s; ${statement}`)).find(isError);
      expect(error ?? "", statement).not.toMatch(losesLocks ? /^XX/ : /^(XX|40001)/);
      if (error === undefined) statements.push(statement);
      else if (statements.length === 0 || (await session.start("rollback to s")).some(isError)) {
        await session.start("rollback");
        client.statements = [];
      }
      client.running = undefined;
    };
    const commit = async (client: Client): Promise<void> => {
      const [result = ""] = await client.session.run("commit");
      expect(result).toMatch(losesLocks ? /^(COMMIT|40001)/ : /^COMMIT/);
      if (result === "COMMIT") committed.push(...client.statements);
      client.statements = [];
      if (clients.some(({ statements }) => statements.length > 0)) counts.overlaps++;
    };
    const started: Promise<void>[] = [];
    for (
      let step = 0;
      step < 60 || clients.some((it) => it.running !== undefined || it.statements.length > 0);
      step++
    ) {
      const client = random.pick(clients);
      if (losesLocks && random.chance(0.1)) memory.cluster.link.changeLeaders();
      if (client.running !== undefined) counts.waits++;
      else if (client.statements.length > 0 && (step >= 60 || random.chance(0.4))) await commit(client);
      else if (step < 60) started.push((client.running = run(client, randomStatement(random))));
      await Promise.race([memory.cluster.pass(40), Promise.all(started).then(() => new Promise(() => undefined))]);
    }
    const serial = await setUp();
    for (const statement of committed)
      expect((await serial.first.run(statement)).filter(isError), `${committed.join(";\n")}\n${statement}`).toEqual([]);
    const expected = await contentsOf(serial.first);
    expect(expected.filter(isError)).toEqual([]);
    for (const session of [first, second]) expect(await contentsOf(session), committed.join(";\n")).toEqual(expected);
    return counts;
  },
  (results) => {
    expect(results.reduce((sum, { overlaps }) => sum + overlaps, 0)).toBeGreaterThan(50);
    expect(results.reduce((sum, { waits }) => sum + waits, 0)).toBeGreaterThan(20);
  },
);
