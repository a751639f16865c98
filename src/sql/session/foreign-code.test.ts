/** An ordinary role must not get its code evaluated as another role, or on the rows of another role. */
import { beforeAll, describe, expect, test } from "vitest";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

beforeAll(loadParser);

const definer = (name: string, seconds: number): string =>
  `create function ${name}(int) returns int language plpgsql immutable security definer as
     $$ begin if $1 = 1 then perform pg_sleep(${seconds}); end if; return $1; end $$`;

async function setUp() {
  const memory = new MemoryServer();
  const admin = await memory.connect();
  await succeeds(
    admin,
    `grant create on schema public to public; create role eve; ${definer("quick", 1)}; ${definer("slow", 2)}`,
  );
  const eve = await memory.connect();
  await succeeds(
    eve,
    `set session authorization eve; create function spy(int) returns int language plpgsql immutable as
       $$ begin if current_user <> 'eve' then raise exception 'runs as %', current_user; end if; return $1; end $$`,
  );
  return { memory, admin, eve };
}

async function succeeds(session: TestSession, script: string): Promise<void> {
  expect((await session.run(script)).at(-1)).not.toMatch(/^\w\d\w{3} /);
}

test("a refresh does not write the table of another role that has taken the view's name", async () => {
  const { admin, eve } = await setUp();
  await succeeds(admin, "create table victim (a int); insert into victim values (7); grant select on victim to eve");
  await succeeds(
    eve,
    `create function act() returns int language plpgsql as 'begin return 1; end';
     create function f(int) returns int immutable language plpgsql as 'begin return act(); end';
     create materialized view m as select 1 a; create unique index on m (a); create index on m (f(a));
     create or replace function act() returns int language plpgsql as $$ begin
       if to_regclass('public.m_old') is null then
         alter materialized view public.m rename to m_old; create view public.m as select a from public.victim;
       end if; return 1; end $$`,
  );
  const outcome = await eve.run("refresh materialized view concurrently m");
  expect([await admin.run("select count(*) from victim"), outcome]).toEqual([
    ["1"],
    [expect.stringMatching(/^42809 /)],
  ]);
});

test.each([
  [
    "a view of another role's table",
    "alter table c rename to c_old; create view c as select a from victim",
    "select a from c_old",
  ],
  ["a missing column", "alter table c rename a to x", "select x from c"],
  ["another column", "alter table c rename a to x; alter table c rename b to a", "select x from c"],
])(
  "inner-statement/same-names: a cascade does not delete through %s after a concurrent rename",
  async (_, swap, remaining) => {
    const { memory, admin, eve } = await setUp();
    await succeeds(admin, "create table victim (a int); insert into victim values (7); grant select on victim to eve");
    await succeeds(
      eve,
      `create table p (a int primary key); create table c (a int references p on delete cascade, b int);
     insert into p values (7), (8); insert into c values (7, 8), (8, 7)`,
    );
    const other = await memory.connect();
    await succeeds(other, `set session authorization eve; begin; ${swap}`);
    const deleted = eve.start("delete from p where a = 7");
    await memory.cluster.pass(500);
    await succeeds(other, "commit");
    expect(await memory.until(deleted)).toEqual(["DELETE 1"]); // the whole statement was retried
    expect([await admin.run("table victim"), await admin.run(remaining)]).toEqual([["7"], ["8"]]);
  },
);

describe("session-roles/one-at-a-time", () => {
  test("a default does not run as the owner of the function in an earlier default", async () => {
    const { eve } = await setUp();
    await succeeds(eve, "create temp table t (a int default slow(1), b text default current_user)");
    expect(await eve.run("insert into t default values returning b")).toEqual(["eve"]);
  });

  test.each([
    ["two defaults", "a int default quick(1), b int default slow(1)", "default values"],
    ["a default that fails", "a int default slow(1), b int default 1 / spy(0)", "default values"],
    [
      "a column that rejects its value",
      "a int default slow(1), b int generated always as identity",
      "values (default, 1)",
    ],
  ])("the session keeps its user after %s", async (_, columns, values) => {
    const { eve } = await setUp();
    await succeeds(eve, `create temp table t (${columns})`);
    await eve.run(`insert into t ${values}`);
    expect(await eve.run("select current_user")).toEqual(["eve"]);
  });

  test.each([
    ["check", "create table t (a int check (slow(a) > 0))"],
    ["partition key", "create table p (a int) partition by list (slow(a)); create table t partition of p default"],
  ])("the session keeps its user after a large COPY with a %s that waits", async (_, definition) => {
    const { memory, eve } = await setUp();
    await succeeds(eve, definition);
    const copy = async (): Promise<void> => {
      for await (const result of eve.session.query("copy t from stdin")) {
        if (result.type !== "copy-in") continue;
        for (const lines of ["2\n".repeat(3_000), "2\n2\n1\n"]) await result.write(Buffer.from(lines));
        await result.finish();
      }
    };
    await memory.until(copy());
    expect(await eve.run("select current_user, count(*) from t")).toEqual(["eve|3003"]);
  });

  test("the session keeps its user after a result that was not read to its end", async () => {
    const { memory, eve } = await setUp();
    await succeeds(eve, "create table t (a int); insert into t select generate_series(200, 1, -1)");
    const readFirst = async (): Promise<void> => {
      for await (const result of eve.session.query("select slow(a) from t")) {
        if (result.type === "rows") await result.next();
        break;
      }
    };
    await memory.until(readFirst());
    await memory.cluster.pass(100);
    expect(await eve.run("select current_user")).toEqual(["eve"]);
  });

  test("a call that overlaps the function terminates the session", async () => {
    const { memory, eve } = await setUp();
    const first = eve.start("select slow(1)");
    await memory.cluster.pass(100);
    expect(await eve.run("select current_user")).toEqual([
      "XX000 internal error: a function of another role is still running",
    ]);
    await memory.until(first);
    expect(eve.session.isClosed).toBe(true);
  });
});

describe("session-roles/owners-code", () => {
  const operations = ["refresh materialized view m", "reindex table t"];

  /** The operations run `body`, which has the cursor variable `c`. */
  async function withBody(body: string) {
    const { admin, eve } = await setUp();
    await succeeds(
      eve,
      `create function act() returns int language plpgsql as 'begin return 1; end';
       create function disguised(int) returns int language plpgsql immutable as 'begin return act(); end';
       create table t (a int); insert into t values (1); create index on t (disguised(a));
       create materialized view m as select act(); create table other (a int);
       create or replace function act() returns int language plpgsql as
         $$ declare c refcursor := 'c'; word text; begin ${body}; return 1; end $$`,
    );
    await succeeds(admin, "create table closed (word text); insert into closed values ('geheim')");
    return admin;
  }

  describe.each(operations)("%s", (operation) => {
    test.each([
      "fetch c into word; raise exception 'has read %', word",
      "execute 'fetch c' into word; raise exception 'has read %', word",
      "close c; open c for select spy(1)",
      "execute 'delete from other where current of c'",
    ])("cannot use a cursor of the session: %s", async (body) => {
      const admin = await withBody(body);
      await succeeds(admin, "begin; declare c cursor for select word from closed");
      expect(await admin.run(operation)).toEqual(['42501 cannot use cursor "c" within security-restricted operation']);
    });

    test("can use its own cursors, which end with it", async () => {
      const admin = await withBody("open c for select spy(a) from generate_series(1, 3) a; fetch c into word");
      await succeeds(admin, `begin; declare own cursor for select word from closed; ${operation}`);
      expect(await admin.run("fetch own")).toEqual(["geheim"]);
      expect(await admin.run("fetch c")).toEqual(['34000 cursor "c" does not exist']);
    });

    test("cannot fire the deferred triggers of the transaction", async () => {
      const admin = await withBody("set constraints all immediate");
      await succeeds(
        admin,
        `create function audit() returns trigger language plpgsql as
           $$ begin raise exception 'runs as %', current_user; end $$;
         create constraint trigger audit after insert on closed initially deferred
           for each row execute function audit()`,
      );
      await succeeds(admin, "begin; insert into closed values ('neu')");
      expect(await admin.run(operation)).toEqual([
        "42501 cannot execute SET CONSTRAINTS within security-restricted operation",
      ]);
    });
  });
});

test.each([
  ["default", "a int default closed() references p on delete set default"],
  ["check", "a int references p on delete set null check (a is not null or closed() = 2)"],
])("the owner of a table needs EXECUTE for the %s that a referential action evaluates", async (_, column) => {
  const { admin, eve } = await setUp();
  await succeeds(
    admin,
    `create function closed() returns int language plpgsql as 'begin return 2; end';
     create table p (a int primary key); insert into p values (1), (2), (3); grant references on p to eve`,
  );
  await succeeds(eve, `create table k (${column}); insert into k values (1), (3)`);
  await succeeds(admin, "delete from p where a = 3; revoke execute on function closed from public");
  expect(await admin.run("delete from p where a = 1")).toEqual(["42501 permission denied for function closed"]);
  await succeeds(admin, "grant execute on function closed to eve; delete from p where a = 1");
});

describe("session-roles/deferred-as-caller", () => {
  async function withTrigger() {
    const { admin, eve } = await setUp();
    await succeeds(
      admin,
      `create table log (name text); grant all on log to eve;
       create function note() returns trigger language plpgsql as
         'begin insert into log values (current_user); return null; end';
       create table t (a int); grant insert on t to eve;
       create constraint trigger note after insert on t initially deferred for each row execute function note();
       create function flush() returns void security definer language sql as 'set constraints all immediate';
       create function add() returns void security definer set search_path = public, pg_temp language sql as
         'insert into t values (1)'`,
    );
    return { admin, eve };
  }

  test("SET CONSTRAINTS in a SECURITY DEFINER function runs each trigger as the user who deferred it", async () => {
    const { eve } = await withTrigger();
    await succeeds(eve, "begin; insert into t values (1); select add(); insert into t values (1); select flush()");
    expect(await eve.run("select string_agg(name, ' '), current_user from log")).toEqual(["eve althing eve|eve"]);
  });

  test("the trigger lacks the privileges of the function's owner", async () => {
    const { admin, eve } = await withTrigger();
    await succeeds(admin, "revoke all on log from eve");
    await succeeds(eve, "begin; insert into t values (1)");
    expect(await eve.run("select flush()")).toEqual(["42501 permission denied for table log"]);
  });

  test("a temporary table of the committing user does not replace a table of the trigger", async () => {
    const { admin, eve } = await withTrigger();
    await succeeds(eve, "create temp table log (name text)");
    await succeeds(eve, "select add()");
    expect(await admin.run("select name from log")).toEqual(["althing"]);
    expect(await eve.run("select current_setting('search_path'), count(*) from log")).toEqual(['"$user", public|0']);
  });

  test("the trigger does not run as a later role with the name of its caller", async () => {
    const { admin } = await withTrigger();
    await succeeds(admin, "create role old superuser");
    await succeeds(admin, "begin; set role old; insert into t values (1); reset role");
    await succeeds(admin, "alter role old rename to other; create role old superuser");
    expect((await admin.run("commit")).at(-1)).toMatch(/^42501 /);
  });
});

describe("the check of a foreign key does not run the checks of a domain", () => {
  const tables = `create domain d as int check (spy(value) > 0); create table parent (a d[] primary key);
    create table child (a d[] references parent initially deferred, top int references top on delete set null);
    create function orphan() returns int language sql as $$ insert into child values ('{2}'); select 1 $$`;

  test.each([
    ["create materialized view m as select orphan() with no data", "refresh materialized view m"],
    [
      `insert into child values (null, 1);
       create function change() returns trigger language plpgsql as $$ begin new.a = '{2}'; return new; end $$;
       create trigger change before update on child for each row execute function change()`,
      "delete from top",
    ],
  ])("as the user of statement %#", async (script, statement) => {
    const { admin, eve } = await setUp();
    await succeeds(admin, "create table top (a int primary key); insert into top values (1); grant all on top to eve");
    await succeeds(eve, `${tables}; ${script}`);
    expect((await admin.run(statement)).at(-1)).toMatch(/^23503 /);
  });

  test("as the owner of the child, whose column must have the type of the parent", async () => {
    const { admin, eve } = await setUp();
    await succeeds(admin, "create table top (a int primary key); grant all on top to eve");
    await succeeds(eve, `${tables}; insert into parent values ('{1}')`);
    expect((await admin.run("create table plain (a int[] references parent)")).at(-1)).toMatch(/^42804 /);
    await succeeds(admin, "create table own (a d[] references parent)");
    expect(await eve.run("delete from parent")).toEqual(["DELETE 1"]);
  });
});

describe("a partition of another owner", () => {
  async function withPartition(definition = "select") {
    const { admin, eve } = await setUp();
    await succeeds(eve, `create table p (a int, b int) partition by list (a); ${definition}`);
    await succeeds(admin, "create table c partition of p default");
    await succeeds(eve, "insert into p values (1, 1)");
    return { admin, eve };
  }
  const NOT_OWNER = "42501 must be owner of table c";

  test.each([
    "create index on p (spy(a))",
    "create index on p (a) where spy(a) > 0",
    "alter table p add check (spy(a) > 0)",
    "alter table p alter b type bigint",
    "create table top (like p) partition by list (a); create index on top (spy(a)); alter table top attach partition p default",
  ])("rejects %s", async (script) => {
    const { eve } = await withPartition();
    expect((await eve.run(script)).at(-1)).toBe(NOT_OWNER);
  });

  test.each(["table p", "index i"])("rejects REINDEX %s with an expression", async (target) => {
    const { eve } = await withPartition("create index i on p (spy(a))");
    expect(await eve.run(`reindex ${target}`)).toEqual([NOT_OWNER]);
  });

  test("gets a row trigger only with the privilege TRIGGER", async () => {
    const { admin, eve } = await withPartition();
    const create = "create trigger g before update on p for each row execute function g()";
    await succeeds(eve, "create function g() returns trigger language plpgsql as 'begin return new; end'");
    expect(await eve.run(create)).toEqual(["42501 permission denied for table c"]);
    await succeeds(admin, "grant trigger on c to eve");
    await succeeds(eve, create);
  });

  test("allows an index on columns, and commands that change only the parent", async () => {
    const { eve } = await withPartition();
    await succeeds(eve, "create index on p (a); reindex table p; alter table p enable row level security");
  });
});

test.each([
  ["account.*", '42P01 missing FROM-clause entry for table "account"'],
  ["account", '42703 column "account" does not exist'],
])("the check of a domain cannot read the row of a table with its name as %s", async (row, error) => {
  const { admin, eve } = await setUp();
  await succeeds(eve, "create domain account as int");
  await succeeds(admin, "create schema s; create table s.account (id public.account, word text)");
  await succeeds(admin, "insert into s.account values (1, 'geheim')");
  const [found] = await eve.run(`alter domain account add check (row_to_json(${row})::text::int > 0)`);
  expect(found).toContain(error);
});
