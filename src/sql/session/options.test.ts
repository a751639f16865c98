/**
 * Options of statements that `test/sql/` cannot show: those that only Althing rejects, notices, fields of errors,
 * COPY, and queries of several statements.
 */
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

async function connected(): Promise<{ readonly server: MemoryServer; readonly session: TestSession }> {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(`create schema s; create table s.parent (id int primary key); create type pair as (a int);
    create table t (id int primary key, tags text[], twice int generated always as (id * 2) stored); create view v as table t`);
  return { server, session };
}

describe("an option that Althing has not", () => {
  it("is rejected, and not dropped", async () => {
    const { session } = await connected();
    for (const sql of [
      "create table x (a int) with (toast.autovacuum_enabled = off)",
      "create table x (a text compression pglz)",
      "alter table t alter twice set expression as (id * 3)",
      "create table x (a int, check (a > 0) not enforced)",
      "create table x (a int, b int, primary key (a, b without overlaps))",
      "create table other.public.x (a int)",
      "create statistics x on id, (id + 1) from t",
      "insert into t values (1) on conflict (id int4_ops) do nothing",
      "insert into t values (1) returning with (old as o) id",
      "update t set id = 1 returning xmax",
      "set transform_null_equals = on",
      "select int4abs(1)",
      "comment on column pair.a is 'first'",
      "select rank(id) within group (order by id) from t group by rollup (id)",
    ]) {
      expect((await session.run(sql)).join(), sql).toMatch(/^0A000 /);
    }
  });
});

describe("a session", () => {
  it("keeps SET LOCAL and SET TRANSACTION until the end of a query of several statements", async () => {
    const { session } = await connected();
    const sql =
      "set local app.a = 1; set transaction isolation level serializable; lock t; show app.a; show transaction_isolation";
    expect(await session.run(sql)).toEqual(["SET", "SET", "LOCK TABLE", "1", "serializable"]);
    expect([session.session.transaction, session.received.notices]).toEqual(["none", []]);
    expect(await session.run("show transaction_isolation")).toEqual(["read committed"]);
  });

  it("sends no notice below client_min_messages", async () => {
    const { session } = await connected();
    for (const least of ["notice", "warning", "error"]) {
      for (const sql of [`set client_min_messages = ${least}`, "drop table if exists x", "commit"])
        await session.run(sql);
    }
    expect(session.received.notices.map(({ severity }) => severity)).toEqual(["NOTICE", "WARNING", "WARNING"]);
  });

  it("names the schema in errors about constraints", async () => {
    const { server, session } = await connected();
    await session.run(
      "create table s.child (id int primary key check (id > 0), p int references s.parent); insert into s.child values (1)",
    );
    for (const values of ["1", "0", "null", "2, 2"]) {
      const failing = session.session.query(`insert into s.child values (${values})`)[Symbol.asyncIterator]().next();
      await expect(server.until(failing), values).rejects.toMatchObject({ fields: { schema: "s", table: "child" } });
    }
  });

  it("creates the table of EXPLAIN ANALYZE CREATE TABLE AS", async () => {
    const { session } = await connected();
    expect((await session.run("explain analyze create table x as select generate_series(1, 3)")).join()).toContain(
      "rows=3",
    );
    expect(await session.run("select count(*) from x")).toEqual(["3"]);
  });
});

describe("COPY", () => {
  it.for([
    ["copy (select 1) to stdout (delimiter 'é')", "0A000"],
    [`copy (select 1) to stdout (format csv, null '"')`, "22023"],
    ["copy (select 1) to stdout (freeze 'maybe')", "42601"],
    ["create table twice (a int); copy twice (a, a) to stdout", "42701"],
  ] as const)("rejects %s", async ([sql, state]) => {
    const client = await new MemoryServer().connect();
    expect((await client.run(sql)).at(-1)).toContain(state);
  });

  /** What comes out, the tag, or the error. */
  async function copy(
    { server, session }: Awaited<ReturnType<typeof connected>>,
    sql: string,
    data = "",
  ): Promise<string> {
    const work = async (): Promise<string> => {
      let out = "";
      for await (const result of session.session.query(sql)) {
        if (result.type === "copy-in") {
          await result.write(utf8(data));
          out = await result.finish();
        } else if (result.type === "copy-out") {
          for (let lines = await result.next(); lines !== undefined; lines = await result.next()) out += lines.join("");
        }
      }
      return out;
    };
    return await server.until(work().catch((error: Error) => error.message));
  }

  it("writes what it can read again: no generated columns", async () => {
    const both = await connected();
    expect(await copy(both, "copy t from stdin (header 0)", "1\t{a}\n")).toBe("COPY 1");
    expect(await copy(both, "copy t to stdout (format csv, header, force_quote *)")).toBe('id,tags\n"1","{a}"\n');
  });

  it("compares the header with the columns for HEADER MATCH", async () => {
    const both = await connected();
    const sql = "copy t from stdin (format csv, header match)";
    expect(await copy(both, sql, "tags,id\n")).toBe(
      'column name mismatch in header line field 1: got "tags", expected "id"',
    );
    expect(await copy(both, sql, "id\n")).toBe("wrong number of fields in header line: got 1, expected 2");
    expect(await copy(both, sql, "id,tags\n1,\n")).toBe("COPY 1");
  });
});

describe("ALTER SEQUENCE … OWNER TO", () => {
  it("has the command tag of a sequence", async () => {
    const { session } = await connected();
    await session.run("create sequence q");
    expect(await session.run("alter sequence q owner to althing")).toEqual(["ALTER SEQUENCE"]);
  });
});

describe("ALTER … IF EXISTS", () => {
  it.each(["MATERIALIZED VIEW", "FOREIGN TABLE"])("of a missing %s has PostgreSQL's command tag", async (kind) => {
    const { session } = await connected();
    expect((await session.run(`alter ${kind} if exists gone owner to althing`)).at(-1)).toBe(`ALTER ${kind}`);
  });
});

describe("a parameter whose occurrences need different types", () => {
  it("is converted for each of them, where PostgreSQL rejects the statement", async () => {
    const { session } = await connected();
    await session.run("create table x (a int, b text, c numeric, d int8)");
    await session.run("prepare p as insert into x values ($1, $1, $1, $1)");
    await session.run("execute p(5)");
    expect(await session.rows("select a, b || '!', c + 0.5, d + 1 from x")).toEqual([["5", "5!", "5.5", "6"]]);
  });

  it("is not rounded for a later item of IN", async () => {
    const { session } = await connected();
    await session.run("prepare p as select $1 in (n, i) from (values (1.4, 1)) x (n, i)");
    expect(await session.rows("execute p(1.2)")).toEqual([["f"]]);
  });
});

describe("COLLATE in a column definition list", () => {
  it("orders the column", async () => {
    const { session } = await connected();
    const from = `json_to_recordset('[{"x": "B"}, {"x": "a"}]') as z (x text collate "en-x-icu")`;
    expect(await session.rows(`select x from ${from} order by x`)).toEqual([["a"], ["B"]]);
  });
});

describe("a whole-row reference on the nullable side of a join", () => {
  it("is not determined by grouping its columns", async () => {
    const { session } = await connected();
    const sql = "select to_json(e) from t left join jsonb_each('{}') e on true group by e.key, e.value";
    expect((await session.run(sql)).join()).toMatch(/^42803 column "e.\*" must appear/);
  });
});

describe("RESTART for a new sequence", () => {
  it("sets the first value, and not the start", async () => {
    const { session } = await connected();
    await session.run("create sequence q restart with 1000; create sequence r start 5 restart");
    expect(await session.run("select nextval('q'), nextval('r')")).toEqual(["1000|5"]);
    expect(await session.run("alter sequence q restart; select nextval('q')")).toEqual(["ALTER SEQUENCE", "1"]);
    expect(await session.run("create sequence x maxvalue 10 restart 11")).toEqual([
      "22023 RESTART value (11) cannot be greater than MAXVALUE (10)",
    ]);
  });

  it.for([
    "create table x (id int generated always as identity (restart with 1000))",
    "create table x (id int not null); alter table x alter id add generated always as identity (restart 1000)",
  ])("applies to an identity column: %s", async (sql) => {
    const { session } = await connected();
    await session.run(sql);
    expect(await session.run("insert into x default values returning id")).toEqual(["1000"]);
  });
});

describe("ALTER ROLE … USER", () => {
  it("applies the other options too, with their permissions", async () => {
    const { session } = await connected();
    await session.run("create role g login; create role bob; create role al; grant g to al with admin option");
    await session.run("alter role g nologin user bob");
    const sql = "select rolcanlogin, pg_has_role('bob', 'g', 'member') from pg_roles where rolname = 'g'";
    expect(await session.run(sql)).toEqual(["f|t"]);
    expect(await session.run("set role al; alter role g login user bob")).toEqual(["SET", "42501 permission denied"]);
  });
});

describe("a name with a database", () => {
  const objects = `create table u (id int primary key, n int); create sequence q; create index i on u (n);
    create type mood as enum ('a'); create domain d as int constraint c check (value > 0);
    create materialized view m as select 1; create collation co from "C"; create statistics st on id, n from u;
    create function f() returns int language sql return 1; create procedure p() language sql as '';
    create function tf() returns trigger language plpgsql as 'begin return new; end';
    create trigger g before insert on u for each row execute function tf(); create policy po on u using (true);
    create view w as table u; create text search configuration tc (copy = simple);
    create table parts (id int, n int) partition by list (id)`;
  const kinds = [
    ...["table @.u", "view @.w", "materialized view @.m", "sequence @.q", "index @.i", "type @.mood", "domain @.d"],
    ...["function @.f()", "procedure @.p", "collation @.co", "statistics @.st", "text search configuration @.tc"],
  ];
  const parts = ["trigger g on @.u", "policy po on @.u"];
  const statements = [
    ...[...kinds, ...parts].flatMap((it) => [
      `drop ${it} cascade`,
      `comment on ${it} is ''`,
      `alter ${it} rename to x`,
    ]),
    ...kinds.filter((it) => !it.startsWith("index")).map((it) => `alter ${it} set schema s`),
    ...kinds.map((it) => `alter ${it} owner to current_user`),
    ...["table @.u", "sequence @.q", "type @.mood", "function @.f"].map((it) => `grant all on ${it} to public`),
    "drop table if exists @.gone",
    "comment on column @.u.n is ''",
    "comment on constraint u_pkey on @.u is ''",
    "comment on constraint c on domain @.d is ''",
    "drop operator class if exists @.gone using btree",
    "alter table @.u add x int",
    "alter table parts attach partition @.u default",
    "alter type @.mood add value 'b'",
    "alter type @.pair add attribute b int",
    "alter domain @.d set not null",
    "alter domain @.d rename constraint c to x",
    "alter function @.f stable",
    "alter sequence @.q restart",
    "alter sequence q owned by @.u.n",
    "alter text search configuration @.tc drop mapping for word",
    "alter text search configuration tc alter mapping for word with $.simple",
    "create table @.x (a int)",
    "create table x (a int references @.u)",
    "create table x (like @.u)",
    "create table x (a @.mood)",
    "create table x (a text collate @.co)",
    "create table x (a int default nextval('@.q'))",
    "create table x (a int, exclude (a with operator($.=)))",
    "create table @.x as select 1",
    "create view x as select @.f()",
    "create index on u (n $.int4_ops)",
    "create index on u ((n::text) collate @.co)",
    "create type @.x as enum ()",
    "create type @.x as (a int)",
    "create type @.x as range (subtype = int)",
    "create domain @.x as int",
    "create collation x from @.co",
    "create statistics @.x on id, n from u",
    "create aggregate @.x (int) (sfunc = int4pl, stype = int)",
    "create function @.x() returns int return 1",
    "create function x(a @.u.n%type) returns int return 1",
    "create function x() returns int language sql as 'select @.f()'",
    "create trigger x before insert on u for each row execute function @.tf()",
    "create publication x for table @.u",
    "truncate @.u",
    "lock @.u",
    "analyze @.u",
    "reindex index @.i",
    "refresh materialized view @.m",
    "copy @.u to stdout",
    "call @.p()",
    "explain insert into @.u values (1)",
    "table @.u",
    "insert into @.u values (1)",
    "insert into @.w values (1)",
    "update @.w set n = 1",
    "delete from @.w",
    "merge into @.u using t on false when not matched then do nothing",
    "select @.u.n from u",
    "select @.u.* from u",
    "select @.f()",
    "select from @.f()",
    "select 'a'::@.mood",
    "select 1 operator($.+) 1",
    "select 1 operator($.=) any (select 1)",
    "select 1 order by 1 using operator($.<)",
    "select '@.u'::regclass",
    "select '@.mood'::regtype",
    "select '@.f()'::regprocedure",
    "select setval('@.q', 5)",
    "select nextval('@.' || 'q')",
    "select to_regclass('@.u')",
    "select to_regtype('@.mood')",
    "select pg_get_serial_sequence('@.u', 'n')",
    "do 'begin insert into @.u values (1); end'",
    "do 'begin execute ''drop view @.w''; end'",
    "do 'declare x int := @.f(); begin end'",
    "do 'declare x @.mood; begin end'",
    "do 'declare x @.u.n%type; begin end'",
    "do 'declare x @.u%rowtype; begin end'",
  ];

  it.for([
    ["althing", /^(?![\dA-Z]{5} [a-z])/],
    ["other", /^0A000 cross-database references are not implemented: "?other\./],
    ["a.althing", /^42601 /],
  ] as const)("is checked in every kind of statement: %s", async ([database, expected]) => {
    const { session } = await connected();
    expect((await session.run(objects)).at(-1)).toBe("CREATE TABLE");
    for (const statement of statements) {
      const sql = statement.replace("@", `${database}.public`).replace("$", `${database}.pg_catalog`);
      await session.run("begin");
      expect.soft((await session.run(sql)).join(), sql).toMatch(expected);
      await session.run("rollback");
    }
  });

  it("is checked for each database that shares the parse tree or the template", async () => {
    const { server, session } = await connected();
    await session.run("create database other template althing");
    const other = await server.connect(server.server, "other");
    for (const id of [1, 1, 1000]) {
      const sql = `select from t where id = ${id} and althing.public.t.id > 0`;
      expect(await session.rows(sql)).toEqual([]);
      expect(await other.rows(sql)).toBe(
        `0A000 cross-database references are not implemented: althing.public.t.id @${sql.indexOf("althing") + 1}`,
      );
    }
  });

  it("is not checked in the definitions of a copied database", async () => {
    const { server, session } = await connected();
    await session.run(`create sequence q; create table u (id int default nextval('althing.public.q'));
      create function f() returns int begin atomic select althing.pg_catalog.abs(id) from u; end`);
    await session.run("create database other template althing");
    const other = await server.connect(server.server, "other");
    expect(await other.run("insert into u default values; select f()")).toEqual(["INSERT 0 1", "1"]);
  });
});
