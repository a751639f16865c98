// @slow
// AS OF SYSTEM TIME on in-memory tablets, whose timestamps are the monotonic clock.
import { beforeAll, describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

beforeAll(loadParser);

async function start(): Promise<{ server: MemoryServer; a: TestSession; mark: () => Promise<string> }> {
  const server = new MemoryServer();
  const { clock } = server.cluster.link;
  clock.wallOffsetMs = 0;
  const a = await server.connect();
  await a.run("create table t (id int primary key, name text); insert into t values (1, 'Zoë'), (2, 'Ömer')");
  const mark = async (): Promise<string> => {
    await server.cluster.pass(1_000);
    const time = new Date(clock.wallMs()).toISOString();
    await server.cluster.pass(1_000);
    return `as of system time '${time}'`;
  };
  return { server, a, mark };
}

const ROWS = "1|Zoë\n2|Ömer";

describe("AS OF SYSTEM TIME", () => {
  test("a value of clock_timestamp() is not in the future", async () => {
    const { server, a } = await start();
    await server.cluster.pass(1_000);
    const [time] = await a.run("select max(clock_timestamp()) from generate_series(1, 5000)");
    expect(await a.run(`select * from t as of system time '${time}' order by id`)).toEqual([ROWS]);
  });

  test("past-read/one-timestamp: every form reads the rows from before a DELETE", async () => {
    const { a, mark } = await start();
    const before = await mark();
    await a.run("delete from t");
    for (const begin of [
      `begin ${before}`,
      `begin; set transaction ${before}`,
      `start transaction read only, ${before}`,
    ]) {
      await a.run(begin);
      expect(await a.run("table t; select name from t where id = 2; commit")).toEqual([ROWS, "Ömer", "COMMIT"]);
    }
    expect(await a.run(`select /* é😀 */ * from t ${before} order by id`)).toEqual([ROWS]);
    expect(await a.run(`select x.name from t x ${before} where id = 1`)).toEqual(["Zoë"]);
    expect(await a.run("select count(*) from t as of system time '-500ms'")).toEqual(["2"]);
    expect(await a.run(`select '${before.replaceAll("'", "")}' <> '', count(*) from t`)).toEqual(["t|0"]);
    expect(await a.rows(`select 'é', nope from t ${before}`)).toBe('42703 column "nope" does not exist @13');
  });

  test("uses the catalog of that time, after TRUNCATE, ALTER TABLE and DROP TABLE", async () => {
    const { server, a, mark } = await start();
    const first = await mark();
    await a.run("truncate t; alter table t drop column name, add column n int; insert into t values (3, 4)");
    const second = await mark();
    await a.run("drop table t; create table later ()");
    await server.cluster.pass(45_000); // the cleaner of dropped tables has run
    expect(await a.run(`select * from t ${first}`)).toEqual([ROWS]);
    expect(await a.run(`select * from t ${second}`)).toEqual(["3|4"]);
    expect(await a.run(`select from later ${second}`)).toEqual(['42P01 relation "later" does not exist']);
    expect(await a.run("table t")).toEqual(['42P01 relation "t" does not exist']);
    const { columns } = await server.until(a.session.prepare("p", `select * from t ${first} where id = $1`, []));
    expect(columns?.map(({ name }) => name)).toEqual(["id", "name"]);
  });

  test("the statements of the guide undo a DELETE", async () => {
    const { server, a, mark } = await start();
    const before = await mark();
    await a.run("delete from t where id = 1; update t set name = 'new'; create temporary table old_t (like t)");
    const copy = async (): Promise<void> => {
      const chunks: Uint8Array[] = [];
      for await (const out of a.session.query(`COPY ( SELECT * FROM t ${before} ) TO STDOUT`)) {
        if (out.type !== "copy-out") continue;
        for (let lines = await out.next(); lines !== undefined; lines = await out.next())
          for (const line of lines) if (typeof line === "string") chunks.push(utf8(line));
      }
      for await (const into of a.session.query("COPY old_t FROM STDIN")) {
        if (into.type !== "copy-in") continue;
        for (const chunk of chunks) await into.write(chunk);
        await into.finish();
      }
    };
    await server.until(copy());
    await a.run("insert into t overriding system value select * from old_t on conflict do nothing");
    expect(await a.run("table t")).toEqual(["1|Zoë\n2|new"]);
  });

  test("past-catalog/todays-privileges", async () => {
    const { server, a, mark } = await start();
    await a.run(`create role bob login; create table u (n int); insert into u values (1), (2); create table gone ();
      create function f() returns int language sql security definer as 'select count(*)::int from t';
      grant select on t, gone to bob`);
    const before = await mark();
    await a.run(`revoke select on t from bob; drop table gone; drop function f; grant select on u to bob;
      alter table u enable row level security; create policy p on u using (n = 2)`);
    const bob = await server.connect(server.server, "althing", "bob");
    expect(await bob.run(`select * from t ${before}`)).toEqual(["42501 permission denied for table t"]);
    expect(await bob.run(`select * from gone ${before}`)).toEqual(["42501 permission denied for table gone"]);
    expect(await bob.run(`select f() ${before}`)).toEqual(["42501 permission denied for function f"]);
    expect(await bob.run(`select * from u ${before}`)).toEqual(["2"]);
  });

  test("past-catalog/dropped-columns", async () => {
    const { server, a, mark } = await start();
    const before = await mark();
    await a.run("alter table t drop column name; create role bob login; grant select on t to bob");
    const bob = await server.connect(server.server, "althing", "bob");
    for (const list of ["name", "*", "t"])
      expect(await bob.run(`select ${list} from t ${before}`), list).toEqual(["42501 permission denied for table t"]);
    expect(await bob.run(`select id from t ${before} order by id`)).toEqual(["1\n2"]);
    expect(await a.run(`select * from t ${before} order by id`)).toEqual([ROWS]);
  });

  test("past-catalog/todays-schema", async () => {
    const { server, a, mark } = await start();
    await a.run(`create role bob login; create schema hidden; create table u as select 1 n; create view v as select 2;
      create function f() returns int language sql as 'select 3';
      grant select on t to public; grant select (n) on u to bob; grant select on v to bob`);
    const before = await mark();
    await a.run(`alter table t set schema hidden; alter table u set schema hidden; alter view v set schema hidden;
      alter function f set schema hidden`);
    const bob = await server.connect(server.server, "althing", "bob");
    const results = async (): Promise<readonly string[]> => {
      const all: string[] = [];
      for (const from of ["* from t", "n from u", "* from public.v", "f()"])
        all.push(...(await bob.run(`select ${from} ${before}`)));
      return all;
    };
    for (const grantee of ["bob", "public"]) {
      for (const result of await results()) expect.soft(result).toMatch(/^42501 /);
      await a.run(`grant usage on schema hidden to ${grantee}`);
      expect(await results()).toEqual([ROWS, "1", "2", "3"]);
      await a.run(`revoke usage on schema hidden from ${grantee}`);
    }
  });

  test("past-catalog/replaced-code", async () => {
    const { server, a, mark } = await start();
    await a.run(`create role bob login; create table u (n int); insert into u values (1), (2);
      create view v as table u; create view w as table u; create view same as table u;
      create function allowed(n int) returns bool language sql as 'select true';
      alter table u enable row level security; create policy p on u using (allowed(n))`);
    const before = await mark();
    await a.run(`create or replace view v as select * from u where n = 2; alter view w set (security_invoker);
      create or replace function allowed(n int) returns bool language sql as 'select n = 2';
      grant select (n) on v to bob; grant select on u, w, same to bob`);
    const bob = await server.connect(server.server, "althing", "bob");
    for (const name of ["u", "v", "w"]) {
      expect(await bob.run(`table ${name}`)).toEqual(["2"]);
      expect((await bob.run(`table ${name} ${before}`)).join(), name).toMatch(/^42501 /);
    }
    expect(await bob.run(`select count(*) from same ${before}`)).toEqual(["2"]);
    expect(await a.run(`select count(*) from v ${before}`)).toEqual(["2"]);
  });

  test("past-catalog/replaced-code: a view whose text is unchanged, but not what it reads", async () => {
    const { server, a, mark } = await start();
    await a.run(`create role bob login; create table u (n int); insert into u values (1), (2);
      create view base as table u; create view middle as table base; create view top as table middle;
      create table w as table u; create view moved as select n from w;
      create view kept as table u; create view same as table kept`);
    const before = await mark();
    await a.run(`create or replace view base as select * from u where n = 2;
      alter table w rename to hidden; create table w as select 2 n; create or replace view moved as select n from w;
      grant select on top, moved, same to bob`);
    const bob = await server.connect(server.server, "althing", "bob");
    for (const name of ["top", "moved"]) {
      expect(await bob.run(`table ${name}`)).toEqual(["2"]);
      expect.soft((await bob.run(`table ${name} ${before}`)).join(), name).toMatch(/^42501 /);
      expect(await a.run(`select count(*) from ${name} ${before}`)).toEqual(["2"]);
    }
    expect(await bob.run(`select count(*) from same ${before}`)).toEqual(["2"]);
  });

  test("past-catalog/rebound-names", async () => {
    const { server, a, mark } = await start();
    await a.run(`create role bob login; grant create on schema public to bob;
      create table u (name varchar); insert into u values ('bob'), ('Zoë'); create table w as table u;
      create function allowed(text) returns bool language sql return $1 = 'bob'; grant select on u, w to bob`);
    const bob = await server.connect(server.server, "althing", "bob");
    await bob.run("create function allowed(varchar) returns bool language sql return true");
    const before = await mark();
    await bob.run("drop function allowed(varchar)");
    await a.run(`alter table u enable row level security; create policy p on u using (allowed(name));
      alter table w enable row level security; create policy p on w using (name = 'bob')`);
    expect(await bob.run("table u")).toEqual(["bob"]);
    expect(await bob.run(`select count(*) from u ${before}`)).toEqual(["0"]);
    expect(await bob.run(`table w ${before}`)).toEqual(["bob"]);
  });

  test("as-of/own-node: rejects writes, locks, and places where it would not apply", async () => {
    const { a, mark } = await start();
    await a.run("create temp table scratch (n int); create sequence s");
    const before = await mark();
    const stateOf = async (text: string): Promise<string | undefined> => {
      const last = (await a.run(text)).at(-1);
      await a.run("rollback");
      return last?.slice(0, 5);
    };
    const writes = ["delete from t", "select from t for update", "create table x ()", "select nextval('s')"];
    for (const write of [...writes, "set transaction read write", "notify x; commit"])
      expect(await stateOf(`begin ${before}; ${write}`), write).toBe("25006");
    expect(await stateOf(`begin ${before}; insert into scratch values (1)`)).toBe("42P01");
    expect(await stateOf(`begin; select 1; set transaction ${before}`)).toBe("25001");
    expect(await stateOf(`begin; select * from t ${before}`)).toBe("25001");
    expect(await stateOf(`insert into t select * from t ${before}`)).toBe("0A000");
    expect(await stateOf(`create view v as select * from t ${before}`)).toBe("0A000");
    expect(await stateOf(`do $$ begin execute $q$select from t ${before}$q$; end $$`)).toBe("25001");
    expect(await stateOf("select * from t as of system time now()")).toBe("42601");
    expect(await stateOf("select * from t as of system time 'soon'")).toBe("22007");
    expect(await a.run("table t")).toEqual([ROWS]);
  });

  test("past-read/issued: fails for the future, beyond the history, and with timestamps that are not the time", async () => {
    const { server, a, mark } = await start();
    const before = await mark();
    const message = async (text: string): Promise<string | undefined> => (await a.run(text)).at(-1);
    expect(await message("table t as of system time '2099-01-01'")).toMatch(/^22023 .* in the future/);
    expect(await message("table t as of system time '-1 year'")).toMatch(/^3D000 .* did not exist at/);
    await a.run(`begin ${before}`);
    server.cluster.link.collectGarbage();
    expect(await message("table t")).toMatch(/^72000 .* older than the history/);
    expect(await message(`rollback; begin ${before}`)).toMatch(/^72000/);
    await a.run("rollback");
    server.cluster.link.clock.wallOffsetMs = 60_000;
    expect(await message("table t as of system time '-1s'")).toMatch(/^22023 .* 60 s behind/);
  });
});

test("Database.snapshot() reads at `asOf`", async () => {
  const { cluster } = new MemoryServer();
  const { db, link } = cluster;
  link.clock.wallOffsetMs = 0;
  await cluster.until(db.put("a", 1));
  await cluster.pass(10);
  const asOf = new Date(link.clock.wallMs());
  await cluster.pass(10);
  await cluster.until(db.put("a", 2));
  const read = (): Promise<unknown> => db.snapshot((past) => past.get("a"), { asOf });
  expect(await cluster.until(read())).toBe(1);
  link.collectGarbage();
  expect(await cluster.failureOf(read())).toMatchObject({ code: "SNAPSHOT_TOO_OLD" });
  expect(await cluster.failureOf(db.snapshot(() => 1, { asOf: new Date("x") }))).toMatchObject({
    code: "REQUEST_INVALID",
  });
});
