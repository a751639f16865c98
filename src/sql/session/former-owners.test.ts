/** roles/owner-by-serial: definitions that outlive their owner, when another role gets its name. */
import { beforeAll, describe, expect, test } from "vitest";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

beforeAll(loadParser);

const former = (name: string): string => `42501 "${name}" belongs to a former role named "boss"`;
const REPLACE = "drop role boss; create role boss superuser";
const FUNCTION = "returns text language sql security definer as 'select word from public.secrets'";

async function setUp() {
  const memory = new MemoryServer();
  memory.cluster.link.clock.wallOffsetMs = 0;
  const admin = await memory.connect();
  await succeeds(
    admin,
    `create table secrets (word text); insert into secrets values ('geheim'); grant create on schema public to public;
     create role boss; create role eve in role boss`,
  );
  const eve = await memory.connect();
  await succeeds(eve, "set session authorization eve");
  return { memory, admin, eve };
}

async function succeeds(session: TestSession, script: string): Promise<void> {
  expect((await session.run(script)).at(-1)).not.toMatch(/^\d\w{4} /);
}

/** Objects that read `secrets` as their owner. */
const attacks = [
  { kind: "function", object: "f", body: `() ${FUNCTION}`, privilege: "execute on function", use: "select SCHEMA.f()" },
  { kind: "view", object: "v", body: " as table secrets", privilege: "select on", use: "table SCHEMA.v" },
];

describe.each(attacks)("a $kind of a former role", ({ kind, object, body, privilege, use }) => {
  const create = (schema: string): string =>
    `set role boss; create ${kind} ${schema}.${object}${body}; grant ${privilege} ${schema}.${object} to eve; reset role`;

  test("in the temporary schema", async () => {
    const { admin, eve } = await setUp();
    await succeeds(eve, create("pg_temp"));
    await succeeds(admin, REPLACE);
    expect(await eve.run(use.replace("SCHEMA", "pg_temp"))).toEqual([former(object)]);
  });

  test("in the snapshot of an open transaction", async () => {
    const { admin, eve } = await setUp();
    await succeeds(eve, create("public"));
    await succeeds(eve, "begin isolation level repeatable read; select count(*) from pg_class");
    await succeeds(admin, `drop owned by boss; ${REPLACE}`);
    const denied = kind === "function" ? `42501 permission denied for function ${object}` : former(object);
    expect(await eve.run(use.replace("SCHEMA", "public"))).toEqual([denied]);
  });

  test("at a past time", async () => {
    const { memory, admin, eve } = await setUp();
    await succeeds(eve, create("public"));
    await memory.cluster.pass(2_000);
    await succeeds(admin, `reassign owned by boss to eve; ${REPLACE}`);
    await succeeds(eve, "begin as of system time '-1s'");
    expect(await eve.run(use.replace("SCHEMA", "public"))).toEqual([former(object)]);
  });

  test("after its owner has been renamed, it acts as the renamed role", async () => {
    const { admin, eve } = await setUp();
    await succeeds(eve, create("public"));
    await succeeds(admin, "alter role boss rename to chief; grant select on secrets to chief; create role boss");
    expect(await eve.run(use.replace("SCHEMA", "public"))).toEqual(["geheim"]);
  });

  test.each(["reassign owned by boss to boss", `alter ${kind} pg_temp.${object} owner to boss`])(
    "only a member of the new role can %s",
    async (statement) => {
      const { admin, eve } = await setUp();
      await succeeds(eve, create("pg_temp"));
      await succeeds(admin, REPLACE);
      expect((await eve.run(statement))[0]).toMatch(/^42501 /);
      await succeeds(admin, "grant boss to eve");
      await succeeds(eve, statement);
      expect(await eve.run(use.replace("SCHEMA", "pg_temp"))).toEqual(["geheim"]);
    },
  );

  test("after CREATE OR REPLACE", async () => {
    const { admin, eve } = await setUp();
    await succeeds(eve, create("pg_temp"));
    await succeeds(admin, `${REPLACE}; grant boss to eve`);
    await succeeds(eve, `create or replace ${kind} pg_temp.${object}${body}`);
    expect(await eve.run(use.replace("SCHEMA", "pg_temp"))).toEqual([former(object)]);
  });

  test("created for a role that has already been dropped", async () => {
    const { admin, eve } = await setUp();
    await succeeds(eve, "set role boss");
    await succeeds(admin, "drop role boss");
    await succeeds(eve, create("pg_temp").replace("set role boss;", ""));
    await succeeds(admin, "create role boss superuser");
    expect(await eve.run(use.replace("SCHEMA", "pg_temp"))).toEqual([former(object)]);
  });
});

test("the trigger of a referential action does not run as the new role", async () => {
  const { admin, eve } = await setUp();
  await succeeds(
    eve,
    `create temp table p (id int primary key); insert into p values (1);
     create temp table c (id int references p on delete cascade); insert into c values (1);
     create function pg_temp.g() returns trigger language plpgsql as
       $$ begin raise exception '%', (select word from secrets); end $$;
     create trigger g before delete on c for each row execute function pg_temp.g(); alter table c owner to boss`,
  );
  await succeeds(admin, REPLACE);
  expect(await eve.run("delete from p")).toEqual([former("c")]);
});

test("a running function does not become the new role", async () => {
  const { memory, admin, eve } = await setUp();
  await succeeds(
    eve,
    `create function pg_temp.f() returns text language plpgsql security definer as
       $$ begin perform pg_sleep(1); return (select word from secrets); end $$; alter function pg_temp.f owner to boss`,
  );
  const running = eve.start("select pg_temp.f()");
  await memory.cluster.pass(100);
  await succeeds(admin, REPLACE);
  expect((await memory.until(running))[0]).toMatch(/^42501 permission denied for table secrets/);
});

test("the new role cannot read the dropped tables of the former one at a past time", async () => {
  const { memory, admin } = await setUp();
  await succeeds(admin, "alter table secrets owner to boss");
  await memory.cluster.pass(2_000);
  await succeeds(admin, "drop owned by boss; drop role boss; create role boss; set role boss");
  expect(await admin.run("select * from secrets as of system time '-1s'")).toEqual([
    "42501 permission denied for table secrets",
  ]);
});

/** An index function that reads `secrets` after `pause`, unless it runs as eve. */
const indexedTable = (pause: string): string =>
  `create function pg_temp.g(bigint) returns bigint language plpgsql immutable as $$ begin
     if current_user <> 'eve' then ${pause}; raise exception '%', (select word from public.secrets); end if; return 1;
   end $$; create temp table c (id int); insert into c values (1); create index on c (pg_temp.g(id))`;

test("a rewrite does not run as a new owner of whom the user is no member", async () => {
  const { admin, eve } = await setUp();
  await succeeds(admin, "create role chief superuser");
  await succeeds(eve, indexedTable("null"));
  expect(await eve.run("alter table c owner to chief, alter id type bigint")).toEqual([
    '42501 must be able to SET ROLE "chief"',
  ]);
});

test("a rewrite that changes the owner does not become the new role", async () => {
  const { memory, admin, eve } = await setUp();
  await succeeds(eve, indexedTable("perform pg_sleep(1)"));
  const running = eve.start("alter table c owner to boss, alter id type bigint");
  await memory.cluster.pass(100);
  await succeeds(admin, REPLACE);
  expect((await memory.until(running))[0]).toMatch(/^42501 permission denied for table secrets/);
});

test("a statement that waits does not give its table to the new role", async () => {
  const { memory, admin, eve } = await setUp();
  await succeeds(
    eve,
    `set role boss; create temp table c (id int); insert into c values (1);
     create function pg_temp.slow() returns boolean language plpgsql as
       $$ begin perform pg_sleep(1); return true; end $$`,
  );
  const running = eve.start("alter table c owner to boss, add check (pg_temp.slow())");
  await memory.cluster.pass(100);
  await succeeds(admin, REPLACE);
  await memory.until(running);
  await succeeds(admin, "grant boss to eve");
  expect(await eve.run("set role boss; create index on c (id)")).toEqual(["SET", former("c")]);
});

test("a rename of the new role does not adopt the objects of the former one", async () => {
  const { admin, eve } = await setUp();
  await succeeds(eve, `create function pg_temp.f() ${FUNCTION}; alter function pg_temp.f owner to boss`);
  await succeeds(admin, `${REPLACE}; alter role eve superuser`);
  await succeeds(eve, "alter role boss rename to chief");
  expect(await eve.run("select pg_temp.f()")).toEqual([former("f").replace("boss", "chief")]);
});

test("a statement that waits for a lock does not continue as the new role", async () => {
  const { memory, admin, eve } = await setUp();
  for (const name of ["one", "two"]) await succeeds(admin, `create database ${name}`);
  const [holder, other] = [await memory.connect(memory.server, "one"), await memory.connect(memory.server, "two")];
  await succeeds(holder, "begin; comment on database one is 'locked'");
  await succeeds(eve, "begin isolation level repeatable read; set role boss");
  const running = eve.start("alter database one owner to eve");
  await memory.cluster.pass(100);
  await succeeds(other, REPLACE);
  await succeeds(holder, "rollback");
  expect(await memory.until(running)).toEqual(['42704 role "boss" was concurrently dropped']);
});

test("CREATE in the schema public follows a new owner of the database in open sessions", async () => {
  const { memory, admin } = await setUp();
  await succeeds(admin, "create role ann; create role bob");
  await succeeds(admin, "create database one owner ann");
  const [ann, bob] = [await memory.connect(memory.server, "one"), await memory.connect(memory.server, "one")];
  await succeeds(ann, "set session authorization ann");
  await succeeds(bob, "set session authorization bob");
  await succeeds(admin, "alter database one owner to bob");
  const create = "create function f() returns int language sql as 'select 1'";
  expect(await ann.run(create)).toEqual(["42501 permission denied for schema public"]);
  await succeeds(bob, create);
});

describe("a session that has assumed a former role", () => {
  async function replaced(script = "select") {
    const { admin, eve } = await setUp();
    await succeeds(
      admin,
      `create table notes (author name, word text); grant all on notes to public;
       alter table notes enable row level security; create policy own on notes using (author = current_user)`,
    );
    await succeeds(eve, "set role boss; prepare own as select word from notes; execute own");
    await succeeds(admin, "drop role boss; create role boss login; insert into notes values ('boss', 'geheim')");
    await succeeds(admin, script);
    return { eve };
  }

  test.each(["password 'stolen'", "set search_path = evil"])("cannot alter the new role: %s", async (change) => {
    const { eve } = await replaced();
    expect(await eve.run(`alter role boss ${change}`)).toEqual(["42501 permission denied"]);
  });

  test("does not pass the policies of the new role", async () => {
    const { eve } = await replaced();
    expect(await eve.run("execute own")).not.toContain("geheim");
    expect(await eve.run("select current_user, count(*) from notes")).toEqual([
      expect.stringMatching(/^\(dropped.*0$/),
    ]);
  });

  test("creates no objects", async () => {
    const { eve } = await replaced();
    for (const statement of [`create function f() ${FUNCTION}`, "create temp table t ()"])
      expect(await eve.run(statement)).toEqual([expect.stringMatching(/^42704 /)]);
  });

  test("can assume the new role as its member", async () => {
    const { eve } = await replaced("grant boss to eve");
    expect(await eve.run("set role boss; execute own")).toEqual(["SET", "geheim"]);
  });
});
