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
       create materialized view m as select act();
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
