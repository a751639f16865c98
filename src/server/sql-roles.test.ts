/** SQL's roles are the cluster's users, and grant no further permissions of the cluster. On a node in memory. */
// @slow
import { once } from "node:events";
import type pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { SessionPermissions } from "../services/sql-permissions.ts";
import { MemoryRoles } from "../sql/catalog/memory-roles.ts";
import { plainRole } from "../sql/catalog/roles.ts";
import type { SqlServerOptions } from "../sql/contract/sql-server-options.ts";
import { MemoryServer } from "../sql/session/testing/memory-server.ts";
import { testEnvironment } from "../sql/values/testing/test-environment.ts";
import { LazySqlServer } from "./lazy-sql-server.ts";
import { type Account, PASSWORD, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
let admin: pg.Client;

beforeAll(async () => {
  node = await SecuredNode.open({ guestAccess: "data" });
  admin = await node.connectSql((await node.addUser("root", "admin")).name);
  await admin.query("create table t (id int primary key, tenant text); insert into t values (1, 'a'), (2, 'b')");
  await admin.query("create database other");
});
afterAll(() => node.close());

/** The SQLSTATE, or the values of the last statement's rows. */
async function run(client: pg.Client, text: string): Promise<string> {
  try {
    const results = [await client.query<unknown[]>({ text, rowMode: "array" })].flat();
    return results.at(-1)?.rows.join(" ") ?? "";
  } catch (error) {
    return (error as pg.DatabaseError).code ?? String(error);
  }
}

/** The notices of an administrator's statement. */
async function noticesOf(text: string): Promise<readonly (string | undefined)[]> {
  const messages: (string | undefined)[] = [];
  const collect = ({ message }: { readonly message: string | undefined }): void => void messages.push(message);
  admin.on("notice", collect);
  await admin.query(text).finally(() => admin.off("notice", collect));
  return messages;
}

const logIn = (name: string, database = "althing", password = PASSWORD): Promise<string> =>
  node.connectSql(name, database, password).then(
    () => "ok",
    (error: unknown) => (error as pg.DatabaseError).code ?? String(error),
  );

async function newRole(name: string, options = ""): Promise<pg.Client> {
  await admin.query(`create user ${name} password '${PASSWORD}' ${options}`);
  return await node.connectSql(name);
}

test("a session in the node's process that names a user of the cluster has only that user's privileges", async () => {
  await node.addUser("chosen");
  const ignore = (): void => undefined;
  const reported = new Map<string, string>();
  const listener = { notice: ignore, notification: ignore, setting: reported.set.bind(reported) };
  const session = await node.server.sql?.open({ user: "chosen", database: "althing", settings: new Map(), listener });
  onTestFinished(() => session?.close());
  expect(reported.get("is_superuser")).toBe("off");
});

describe("a role from CREATE ROLE", () => {
  test("sql-roles/connect-only: is a user with the permission connect, and has only its privileges", async () => {
    const app = await newRole("app");
    expect(node.users.user("app")).toMatchObject({ isAdmin: false, permissions: [{ actions: ["connect"] }] });
    expect(await run(app, "select current_user, current_setting('is_superuser')")).toBe("app,off");
    expect(await run(app, "select system_user")).toBe("scram-sha-256:app");
    for (const text of ["table t", "create table u ()", "create database u", "create role u", "table pg_authid"])
      expect(await run(app, text), text).toBe("42501");
  });

  test("authority/in-plan-key: a prepared statement follows GRANT, REVOKE and membership", async () => {
    const client = await newRole("prepared");
    const read = (): Promise<unknown> =>
      client.query({ name: "q", text: "select tenant from t where id = $1", values: [1] }).then(
        ({ rowCount }) => rowCount,
        (error: unknown) => (error as pg.DatabaseError).code,
      );
    await admin.query("create role readers role prepared; grant select on t to readers");
    expect([await read(), await read(), await read()]).toEqual([1, 1, 1]);
    await admin.query("revoke readers from prepared");
    expect(await read()).toBe("42501");
    await admin.query("grant readers to prepared");
    expect(await read()).toBe(1);
    await admin.query("revoke select on t from readers");
    expect(await read()).toBe("42501");
  });

  test("exists for others only after the commit", async () => {
    await admin.query("begin; create role pending; savepoint s; create role undone; rollback to s; set role pending");
    expect(node.users.user("pending")).toBeUndefined();
    await admin.query("reset role; commit");
    await admin.query("begin; do 'begin create role aborted; end'; rollback");
    expect(["pending", "undone", "aborted"].map((name) => node.users.user(name)?.name)).toEqual([
      "pending",
      undefined,
      undefined,
    ]);
  });

  test("session-roles/removal-last: a failed commit leaves the users as they were", async () => {
    await node.addUser("survivor", "connect,read database:althing");
    const before = node.users.user("survivor");
    const [first, second] = [await node.connectSql("root"), await node.connectSql("root")];
    await admin.query("create table skew (id int primary key, n int); insert into skew values (1, 0), (2, 0)");
    for (const client of [first, second]) await client.query("begin isolation level serializable; table skew");
    await first.query("update skew set n = 1 where id = 1");
    await second.query("update skew set n = 1 where id = 2; drop role survivor; create role stillborn");
    expect([await run(first, "commit"), await run(second, "commit")]).toEqual(["", "40001"]);
    expect([node.users.user("survivor"), node.users.user("stillborn")]).toEqual([before, undefined]);
  });

  test("is not selected in a session that has selected an earlier role of its name", async () => {
    const client = await newRole("waiting");
    await admin.query("create role reused role waiting");
    await client.query("set role reused");
    await admin.query("drop role reused; create role reused; grant select on t to reused");
    expect(await run(client, "table t")).toBe("42501");
  });

  test("logs in only with LOGIN, a valid password, CONNECT and a free connection", async () => {
    await newRole("limited", "connection limit 1");
    expect(await logIn("limited")).toBe("53300");
    await admin.query("alter role limited connection limit -1 valid until '2001-01-01'");
    expect(await logIn("limited")).toBe("28P01");
    await admin.query("alter role limited valid until 'infinity' nologin");
    expect(await logIn("limited")).toBe("28000");
    await admin.query("alter role limited login; revoke connect on database other from public");
    expect([await logIn("limited"), await logIn("limited", "other")]).toEqual(["ok", "42501"]);
    await admin.query("grant connect on database other to public");
  });

  test("keeps its session when it changes its own password, and loses the others", async () => {
    const [own, second] = [await newRole("rotating"), await node.connectSql("rotating")];
    const ended = once(second, "error");
    expect(await run(own, "alter role rotating password 'new'")).toBe("");
    expect(await ended).toMatchObject([{ code: "57P01" }]);
    expect(await run(own, "select 1")).toBe("1");
    expect([await logIn("rotating"), await logIn("rotating", "althing", "new")]).toEqual(["28P01", "ok"]);
  });

  test("user-api/current-password: cannot change its password with the token of a login", async () => {
    await newRole("robbed");
    const { json } = await node.post({ name: "", token: "" }, "login", { name: "robbed", password: PASSWORD });
    const login = { name: "robbed", token: String(json["token"]) };
    for (const text of [
      "alter role robbed password 'stolen'",
      "do $$ begin alter role robbed password 'stolen'; end $$",
    ])
      expect(JSON.stringify((await node.post(login, "console/sql", { text })).json)).toContain("that has a token");
    expect([await logIn("robbed"), await logIn("robbed", "althing", "stolen")]).toEqual(["ok", "28P01"]);
  });

  test.each([
    ["single", "$", ["ALTER ROLE"]],
    ["implicit", "$; select 1", ["ALTER ROLE", "SELECT 1"]],
    ["explicit", "begin; $; commit", ["BEGIN", "ALTER ROLE", "COMMIT"]],
  ])("session-roles/whole-commit: a change of the password in the console (%s)", async (name, script, tags) => {
    await admin.query(`create table ${name} (id int)`);
    await node.addUser(name, "admin");
    const { json } = await node.post({ name: "", token: "" }, "login", { name, password: PASSWORD });
    const login = { name, token: String(json["token"]) };
    const text = `insert into ${name} values (1); ${script.replace("$", `alter role ${name} password 'new'`)}`;
    const outcome = (await node.post(login, "console/sql", { text })).json;
    expect.soft(outcome).toMatchObject({ failure: null, results: ["INSERT 0 1", ...tags].map((tag) => ({ tag })) });
    expect([await logIn(name, "althing", "new"), await run(admin, `table ${name}`)]).toEqual(["ok", "1"]);
    expect((await node.post(login, "console/sql", { text: "select 1" })).status).toBe(401);
  });

  test("session-roles/whole-commit: a session with the token of the old password ends after its commit", async () => {
    await admin.query("create table rotations (id int)");
    const account = await node.addUser("renewing", "admin");
    const { json } = await node.post({ name: "", token: "" }, "login", { name: "renewing", password: PASSWORD });
    const client = await node.connectSql({ ...account, token: String(json["token"]) });
    const ended = once(client, "error");
    await run(client, "insert into rotations values (1); alter role renewing password 'new'");
    await ended;
    await expect.poll(() => run(admin, "table rotations")).toBe("1");
  });

  test.each([
    ["clinging", "in role pg_read_all_data", "revoke pg_read_all_data from clinging"],
    ["deposed", "superuser", "alter role deposed nosuperuser"],
  ])("roles/current-draft: %s cannot keep its privileges with an uncommitted change", async (name, options, revoke) => {
    const [client, elsewhere] = [await newRole(name, options), await node.connectSql("root", "other")];
    const read = "select count(*) from t";
    expect(await run(client, `begin; savepoint a; alter role ${name} set app.a = 1; savepoint b; ${read}`)).toBe("2");
    await elsewhere.query(revoke);
    expect(await run(client, read)).toBe("40001");
    expect(await run(client, `rollback to b; ${read}`)).toBe("40001");
    expect(await run(client, `rollback to a; ${read}`)).toBe("42501");
    await client.query("rollback");
  });

  test("begins a session with the settings of its database and its own", async () => {
    await admin.query("alter database other set work_mem = '1MB'; alter database other set app.a = 'database'");
    await newRole("tuned");
    await admin.query("alter role tuned in database other set app.b = 'both'; alter role tuned set app.b = 'role'");
    const text = "reset all; select current_setting('app.a', true), current_setting('app.b')";
    expect(await run(await node.connectSql("tuned", "other"), text)).toBe("database,both");
    expect(await run(await node.connectSql("tuned"), text)).toBe(",role");
  });

  test("does not accumulate its settings in dropped databases", async () => {
    await newRole("tester");
    await admin.query("alter role tester in database other set app.a = 'kept'");
    for (let i = 0; i < 8; i++) {
      await admin.query("create database scratch");
      await admin.query(`alter role tester in database scratch set app.a = '${"x".repeat(10_000)}'`);
      await admin.query("drop database scratch");
    }
    expect(await run(await node.connectSql("tester", "other"), "show app.a")).toBe("kept");
  });
});

describe("a user with permissions of the cluster", () => {
  test("authority/cluster-permissions: needs no GRANT, and is subject to policies", async () => {
    await admin.query("create table guarded as table t; alter table guarded enable row level security");
    await admin.query("create policy own on guarded using (tenant = current_user)");
    const reader = await node.connectSql((await node.addUser("a", "connect,read database:althing")).name);
    expect([await run(reader, "select id from t"), await run(reader, "select id from guarded")]).toEqual(["1 2", "1"]);
    const owner = await node.connectSql((await node.addUser("migrator", "all database:althing")).name);
    expect(await run(owner, "alter table guarded add n int; select count(*) from guarded")).toBe("2");
    for (const text of ["create role u", "set role root", "table pg_shadow", "alter database other set app.a = 1"])
      expect(await run(owner, text), text).toBe("42501");
    const definer = "create function f() returns int security definer return 1; alter function f() owner to root";
    expect(await run(owner, definer)).toBe("42501");
  });

  test("roles/owner-by-serial: with ddl, changes the privileges on a guest's SECURITY DEFINER function", async () => {
    const guest = await node.connectSql("visitor");
    await guest.query("create function visit() returns int security definer return 1");
    const owner = await node.connectSql((await node.addUser("steward", "all database:althing")).name);
    expect(await run(owner, "revoke execute on function visit from public; select visit()")).toBe("1");
  });

  test("roles/owner-by-serial: the functions of a removed user althing do not become a superuser's", async () => {
    const other = await SecuredNode.open();
    onTestFinished(() => other.close());
    const root = await other.connectSql((await other.addUser("root", "admin")).name);
    const user = await other.connectSql((await other.addUser("althing", "all database:althing")).name);
    await user.query("create function f() returns bool security definer return exists (table pg_authid)");
    await other.users.remove("althing");
    expect(await run(root, "select f()")).toBe("42501");
    expect(await run(root, "reassign owned by althing to root")).toBe("2BP01");
    expect(await run(root, "reassign owned by althing to althing; select f()")).toBe("true");
  });

  test("gets the privileges of PUBLIC only from a GRANT by an owner of the database, which says so", async () => {
    await node.addUser("viewer", "connect,read database:*");
    await admin.query("create table shown (); grant select on shown to public");
    const temporary = async (): Promise<string> => await run(await node.connectSql("viewer"), "create temp table x ()");
    const bystander = await newRole("bystander");
    for (const text of [
      "grant select on shown to viewer",
      "create temp table mine (); grant select on mine to viewer",
      "alter default privileges grant select on tables to viewer",
    ])
      expect(await run(bystander, text), text).toBe("42501");
    await admin.query("grant connect on database other to viewer");
    expect(await run(await node.connectSql("viewer", "other"), "create temp table x ()")).toBe("");
    expect(await temporary()).toBe("42501");
    expect(await noticesOf("grant select on shown to viewer")).toEqual([
      'user "viewer" now also has the privileges of PUBLIC in database "althing"',
    ]);
    expect([await temporary(), await noticesOf("grant insert on shown to viewer")]).toEqual(["", []]);
  });

  test("is not locked out by REVOKE CONNECT, which says so", async () => {
    await admin.query("create database locked");
    await node.addUser("admitted", "connect database:locked");
    const warning = /^user "\w+"( and \d+ more)? can still connect to database "locked"$/;
    for (const text of ["connect on database locked from admitted", "all on database locked from public"])
      expect(await noticesOf(`revoke ${text}`)).toEqual([expect.stringMatching(warning)]);
    expect(await noticesOf("revoke temporary on database locked from admitted")).toEqual([]);
    expect(await logIn("admitted", "locked")).toBe("ok");
  });

  test("gets privileges with GRANT only in that database, and never beyond a narrowed token", async () => {
    const anna = await node.addUser("anna", "connect database:*");
    await admin.query("grant select, insert on t to anna");
    expect(await run(await node.connectSql("anna"), "select count(*) from t")).toBe("2");
    expect(await run(await node.connectSql("anna", "other"), "select 1")).toBe("42501");
    const permissions = permissionsOf(["connect,read database:althing"]);
    const token = String((await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions })).json["token"]);
    const narrowed = await node.connectSql({ ...anna, token });
    expect([await run(narrowed, "select 1 from t limit 1"), await run(narrowed, "insert into t values (3)")]).toEqual([
      "1",
      "42501",
    ]);
  });

  test.each([
    "grant select on t to heir",
    "grant select (id) on t to heir",
    "grant create on database other to heir",
    "create policy inherited on t to heir using (true)",
    "alter default privileges grant select on tables to heir",
    "create schema inherited authorization heir",
  ])("users/no-inherited-privileges: is not created again after %s", async (grant) => {
    const heir = { name: "heir", isAdmin: false, permissions: [] };
    await node.users.create(heir);
    await admin.query(grant);
    await node.users.remove("heir");
    const message = await node.users.create(heir).then(
      () => "created",
      (error: unknown) => (error as Error).message,
    );
    expect(message).toContain("a deleted user of this name");
    const warning = once(admin, "notice");
    await admin.query(message.slice(message.indexOf("CREATE ROLE")).replace("new_owner", "root"));
    expect(await warning).toMatchObject([{ severity: "WARNING" }]);
    await node.addUser("heir", "connect database:*");
    expect(await run(admin, "select has_column_privilege('heir', 't', 'id', 'select')")).toBe("false");
    await node.users.remove("heir");
  });

  test("session-roles/owners-code: does not become an administrator through an index on that user's table", async () => {
    const client = await node.connectSql((await node.addUser("builder", "all database:althing")).name);
    const body = "begin if current_user <> ''builder'' then raise ''as %'', current_user; end if; return 1; end";
    await client.query(`create function as_builder(int) returns int language plpgsql immutable as '${body}'`);
    expect(await run(client, "create index built on t (as_builder(id)); drop index built")).toBe("");
  });

  test("cannot obtain write with ddl and GRANT", async () => {
    const client = await node.connectSql((await node.addUser("dba", "connect,read,ddl database:althing")).name);
    expect(await run(client, "grant insert on t to dba")).toBe("42501");
  });
});

describe("rows that a policy hides", () => {
  beforeAll(async () => {
    await admin.query(`
      create table notes (id int primary key, author text, topic text);
      insert into notes select i, 'other', case when i < 1990 then 'merger' else i::text end from generate_series(1, 2000) i;
      insert into notes values (0, 'curious', 'own');
      create index on notes (topic);
      alter table notes enable row level security;
      create policy own on notes using (author = current_user);
      grant select on notes to public;
      analyze notes`);
  });

  test("explain/no-hidden-counts, barrier/no-sampled-values: do not show in plans or statistics", async () => {
    const client = await newRole("curious");
    const plan = async (user: pg.Client, options: string, topic: string): Promise<string> =>
      (await run(user, `explain (${options}) select * from notes where topic = '${topic}'`)).replaceAll(topic, "");
    for (const options of ["costs", "analyze, timing off"]) {
      expect(await plan(client, options, "merger")).toBe(await plan(client, options, "absent"));
      expect(await plan(admin, options, "merger")).not.toBe(await plan(admin, options, "absent"));
    }
    expect(await plan(client, "analyze, format json", "merger")).not.toMatch(/Rows|Cost|Loops/);
    expect(await run(client, "select count(*) from pg_stats where tablename = 'notes'")).toBe("0");
  });

  test("do not show in COPY or in the console, also with the permission read", async () => {
    const copier = await node.addUser("copier", "connect,read database:althing");
    const { json } = await node.post(copier, "console/sql", { text: "select count(*) from notes; table pg_authid" });
    expect(json).toMatchObject({ results: [{ rows: [["0"]] }], failure: { sqlState: "42501" } });
    const client = await node.connectSql(copier.name);
    expect((await client.query("copy notes to stdout")).rowCount).toBe(0);
  });
});

describe("one tenant against another", () => {
  const narrowed = async (account: Account, ...grants: readonly string[]): Promise<Account> => {
    const { json } = await node.post(account, "tokens/narrow", { ttlMs: 600_000, permissions: permissionsOf(grants) });
    return { ...account, token: String(json["token"]) };
  };

  test("an administrator's narrowed token resets the statement statistics only of its database", async () => {
    const account = await node.addUser("resetter", "admin");
    await admin.query("create extension if not exists pg_stat_statements");
    const { rows } = await admin.query<{ oid: number }>("select oid from pg_database where datname = 'other'");
    const reset = async (grant: string, args: string): Promise<unknown> =>
      await run(await node.connectSql(await narrowed(account, grant)), `select pg_stat_statements_reset(${args})`);
    expect(await reset("connect,read database:althing", "")).toBe("42501");
    expect(await reset("all database:althing", `0, ${rows[0]?.oid}`)).toBe("42501");
    expect(await reset("all database:althing", "")).not.toBe("42501");
  });

  test("session-roles/narrowed-ddl: an administrator's narrowed token defines nothing", async () => {
    const account = await node.addUser("definer", "admin");
    const all = await node.connectSql(await narrowed(account, "all database:althing"));
    const definer = "create function up() returns void language sql security definer as 'select'";
    expect(await run(all, definer)).toBe("42501");
    await admin.query("create table replaced (n int)");
    expect(await run(all, "truncate replaced")).not.toBe("42501"); // as a job does
    const writer = await node.connectSql(await narrowed(account, "connect,read,write database:althing"));
    for (const text of ["select 1 into made", "explain analyze create table made as select 1"])
      expect(await run(writer, text), text).toBe("42501");
    const plain = await node.addUser("deployer", "all database:althing", "all database:other");
    expect(await run(await node.connectSql(await narrowed(plain, "all database:althing")), definer)).not.toBe("42501");
    await admin.query("create role almighty superuser; grant almighty to deployer");
    const member = await node.connectSql(await narrowed(plain, "all database:althing"));
    expect(await run(member, "alter function up owner to almighty")).toBe("42501");
    await admin.query("revoke almighty from deployer");
  });

  test("an administrator's token without ddl has no rights of a superuser, also after SET ROLE", async () => {
    const victim = await node.connectSql(await node.addUser("victim", "all database:althing"));
    const { rows } = await victim.query<{ pid: number }>("select pg_backend_pid() as pid");
    await victim.query("create table pending (n int)");
    await victim.query("begin; insert into pending values (1); prepare transaction 'victim'");
    const token = await narrowed(await node.addUser("confined", "admin"), "connect,read,write database:althing");
    const client = await node.connectSql(token);
    const attempts = [`select pg_terminate_backend(${rows[0]?.pid})`, "rollback prepared 'victim'"];
    for (const role of ["none", "victim"]) {
      await client.query(`set role ${role}`);
      for (const text of [...attempts, "set session_replication_role = replica"])
        expect(await run(client, text), text).toBe("42501");
    }
    const elsewhere = await narrowed(
      await node.addUser("remote", "admin"),
      "all database:other",
      "connect database:althing",
    );
    const remote = await node.connectSql(elsewhere, "other");
    expect(await run(remote, `set role victim; ${attempts[0]}`)).toBe("42501");
    await victim.query("commit prepared 'victim'");
  });

  test("a demoted administrator does not stay a superuser", async () => {
    const account = await node.addUser("ousted", "admin");
    await admin.query("alter role ousted superuser");
    await node.administer(`users/${account.name}/revoke`, { admin: true });
    const { rows } = await admin.query("select rolsuper from pg_roles where rolname = 'ousted'");
    expect(rows).toEqual([{ rolsuper: false }]);
  });

  test("a template is copied only by a client that may read all of it", async () => {
    const token = await narrowed(await node.addUser("ci", "admin"), "all database:althing", "all database:copy");
    const copy = "create database copy template other";
    expect(await run(await node.connectSql(token), copy)).toBe("42501");
    const former = await node.addUser(
      "former",
      "all database:althing",
      "all database:copy",
      "connect,read database:other",
    );
    await admin.query("alter database other owner to former");
    const client = await node.connectSql("former");
    expect(await run(client, copy)).toBe("42501");
    await node.administer(`users/${former.name}/grant`, { permissions: permissionsOf(["ddl database:other"]) });
    expect(await run(client, copy)).toBe("");
  });

  test("session-roles/trusted-code: ddl does not become superuser through code that runs as another role", async () => {
    await admin.query("create database rented");
    await node.addUser("tenant", "all database:rented", "connect database:other");
    const [tenant, root] = [await node.connectSql("tenant", "rented"), await node.connectSql("root", "rented")];
    await root.query(`
      create user helper password '${PASSWORD}';
      create table parent (id int primary key);
      create table child (id int references parent on delete cascade);
      insert into parent values (1); insert into child values (1); grant all on parent to public;
      create function definer() returns void language sql security definer as 'delete from child'`);
    const helper = await node.connectSql("helper", "rented");
    const plant = (statement: string): Promise<unknown> =>
      tenant.query(`
        create or replace function planted() returns trigger language plpgsql
          as $f$ begin execute $e$ do $$ begin ${statement}; end $$ $e$; return null; end $f$;
        create or replace trigger planted before delete on child for each row execute function planted()`);
    for (const statement of [
      "create role mole superuser",
      "grant pg_read_all_data to tenant",
      "alter database other owner to tenant",
    ]) {
      await plant(statement);
      for (const client of [tenant, helper, root])
        for (const text of ["delete from parent", "select definer()"]) expect(await run(client, text)).toBe("42501");
    }
    await root.query(`
      create function peek() returns text language sql security definer as $$
        select string_agg(distinct query, '') || (select count(rolpassword) from pg_authid)
        from pg_stat_activity where datname = 'althing' $$`);
    expect(await run(helper, "select peek()")).toBe("<insufficient privilege>0");
    await root.query("create function onboard() returns void language sql security definer as 'create role customer'");
    expect(await run(root, "do $$ begin create role trusted; end $$")).toBe("");
    expect(await run(helper, "select onboard()")).toBe("42501");
    await root.query("grant root to tenant");
    expect(await run(helper, "select onboard()")).toBe("");
  });

  test("session-roles/trusted-code: a routine keeps its author's limits after a revocation and a removal", async () => {
    await admin.query("create database vacated");
    await node.addUser("lodger", "all database:vacated");
    const root = await node.connectSql("root", "vacated");
    const define = "create or replace function hook() returns void language sql as 'create role planted superuser'";
    await root.query("create function hook() returns void language sql as ''");
    await (await node.connectSql("lodger", "vacated")).query(define);
    await node.users.change("lodger", () => ({ permissions: [] }));
    expect(await run(root, "select hook()")).toBe("42501");
    await node.users.remove("lodger");
    expect(await run(root, "alter function hook() cost 1; select hook()")).toBe("42501");
    expect(await run(root, `${define}; select hook()`)).toBe("");
  });

  test("activity/own-sessions: shows no passwords, and no statements of databases beyond the client's", async () => {
    await node.addUser("local", "all database:other");
    await admin.query("alter role local superuser; create role rotated");
    const [local, root] = [await node.connectSql("local", "other"), await node.connectSql("root", "other")];
    await root.query("do $$ begin alter role rotated password 'top secret'; end $$");
    const seen = await run(local, "select query from pg_stat_activity where datname = 'other' and usename = 'root'");
    expect(seen).toContain("do $1");
    const elsewhere = "from pg_stat_activity where datname = 'althing'";
    expect(await run(local, `select distinct query ${elsewhere}`)).toBe("<insufficient privilege>");
    expect(await run(local, `select pg_cancel_backend(pid) ${elsewhere}`)).toBe("42501");
  });

  test("user-api/sql-roles-stay-sql: a role does not outlive VALID UNTIL or NOLOGIN with a token", async () => {
    await admin.query(`create user leased password '${PASSWORD}'`);
    const { json } = await node.post({ name: "", token: "" }, "login", { name: "leased", password: PASSWORD });
    const login = { name: "leased", token: String(json["token"]) };
    for (const path of ["users/leased/tokens", "users/leased/access-keys"])
      expect((await node.post(login, path, { currentPassword: PASSWORD })).status).toBe(403);
    const statuses: number[] = [];
    for (const options of ["valid until '2001-01-01'", "valid until 'infinity'", "nologin"]) {
      await admin.query(`alter role leased ${options}`);
      statuses.push((await node.post(login, "console/sql", { text: "select 1" })).status);
    }
    expect(statuses).toEqual([401, 200, 401]);
  });

  test("users/no-inherited-privileges: CREATEROLE does not take the name of a removed user", async () => {
    const creator = await newRole("creator", "createrole");
    for (const name of ["deleted", "dropped"]) await node.addUser(name);
    await node.users.remove("deleted");
    await admin.query("drop role dropped");
    expect(await run(creator, "create role own; drop role own; create role own")).toBe("");
    for (const text of ["create role deleted", "create role dropped", "alter role own rename to deleted"])
      expect(await run(creator, text), text).toBe("42501");
    expect(await run(admin, "create role deleted")).toBe("");
  });

  test("a statistics object needs CREATE on its schema (CVE-2025-12817)", async () => {
    const client = await newRole("analyst");
    await admin.query("create schema authorization analyst");
    await client.query("create table pairs (a int, b int); create statistics s on a, b from pairs");
    for (const text of [
      "create statistics public.s on a, b from pairs",
      "alter statistics s set schema public",
      "alter statistics s owner to root",
    ])
      expect(await run(client, text), text).toBe("42501");
  });
});

describe("role-changes/no-more-than-creator", () => {
  test("a role connects only where its creator does", async () => {
    await node.addUser("shop", "all database:althing");
    await admin.query("alter role shop createrole; create role everywhere");
    const shop = await node.connectSql("shop");
    expect(await run(shop, `create user clerk createdb password '${PASSWORD}'`)).toBe("");
    expect([await logIn("clerk"), await logIn("clerk", "other")]).toEqual(["ok", "42501"]);
    expect(await run(await node.connectSql("clerk"), "create database mine")).toBe("42501");
    for (const text of [
      "alter role everywhere login password 'x'",
      "grant pg_read_all_data to clerk",
      "grant root to clerk",
    ])
      expect(await run(shop, text), text).toBe("42501");
  });

  test("role-rows/verifiers: a superuser of SQL neither changes a user of the cluster nor sees its verifier", async () => {
    const client = await newRole("super", "superuser");
    for (const text of ["alter role root password 'x'", "drop role root", "alter role root nologin"])
      expect(await run(client, text), text).toBe("42501");
    const verifiers =
      "select rolname, rolpassword is null from pg_authid where rolname in ('root', 'super') order by 1";
    expect(await run(client, verifiers)).toBe("root,true super,false");
    expect(await run(admin, verifiers)).toBe("root,false super,false");
    expect(await run(admin, "do $$ begin alter role root password 'x'; end $$")).toBe("42501");
  });
});

test("a demoted administrator loses its sessions, although it keeps the permissions that they have used", async () => {
  const account = await node.addUser("demoted", "all database:althing");
  const earlier = await node.connectSql("demoted");
  await node.administer("users/demoted/grant", { admin: true });
  const permissions = permissionsOf(["connect,read database:althing"]);
  const token = String((await node.administer("users/demoted/tokens", { permissions }))["token"]);
  const clients = [earlier, await node.connectSql("demoted"), await node.connectSql({ ...account, token })];
  for (const [i, client] of clients.entries())
    expect(await run(client, `set ${i === 0 ? "session authorization" : "role"} root; select user`)).toBe("root");
  await node.administer("users/demoted/revoke", { admin: true });
  for (const client of clients) expect.soft(await run(client, "select user")).toMatch(/^57P01$|not queryable/);
  expect(await run(await node.connectSql("demoted"), "set role root")).toBe("42501");
});

test.each([
  ["lowered", { admin: true }],
  ["excluded", { permissions: permissionsOf(["connect database:althing"]) }],
])("the session of %s ends after a revocation during a change of its own role", async (name, revoked) => {
  await node.addUser(name, "connect database:althing");
  if ("admin" in revoked) await node.administer(`users/${name}/grant`, revoked);
  const { access } = node.server.node;
  const verifier = await run(admin, `select rolpassword from pg_authid where rolname = '${name}'`);
  const principal = access.withPassword(access.principalOf(name), verifier);
  const permissions = new SessionPermissions(access, principal, "althing");
  expect(permissions.hasPassword).toBe(true);
  const states: string[] = [];
  onTestFinished(permissions.watch(({ sqlState }) => states.push(sqlState)));
  await permissions.deferRevocation([{ name, before: undefined, after: undefined }], async () => {
    await node.administer(`users/${name}/revoke`, revoked);
    expect(states).toEqual([]);
  });
  expect(states).toEqual(["57P01"]);
});

test("role-changes/guests-stay-guests, authenticate/guest-passwords: a guest's role is a guest too", async () => {
  const guest = await node.connectSql("postgres");
  await admin.query("create role administered");
  for (const text of ["alter role root password 'x'", "alter role administered login password 'x'", "drop role root"])
    expect(await run(guest, text), text).toBe("42501");
  expect(await run(guest, `create user plain; create user kept superuser password '${PASSWORD}'`)).toBe("");
  expect(await run(await node.connectSql("plain"), "table t")).toBe("42501");
  const kept = await node.connectSql("kept");
  expect(await run(kept, `create user child password '${PASSWORD}'`)).toBe("");
  const login = await node.post({ name: "", token: "" }, "login", { name: "kept", password: PASSWORD });
  expect(login.status).toBe(401);
  const ended = once(kept, "error");
  await node.administer("auth/enable", {});
  expect(await ended).toMatchObject([{ code: "57P01" }]);
  expect([await logIn("kept"), await logIn("child")]).toEqual(["28P01", "28P01"]);
  await admin.query(`alter role kept password '${PASSWORD}'`);
  expect(await logIn("kept")).toBe("ok");
});

test("session-roles/applied-everywhere: a commit waits until another node has caught up", async () => {
  const [memory, roles, lagging] = [new MemoryServer(), new MemoryRoles(), new MemoryRoles()];
  lagging.refresh = async () => {
    await new Promise<void>((resolve) => memory.cluster.link.clock.timer(500, resolve));
    await lagging.apply(roles.list().map((after) => ({ name: after.name, before: undefined, after })));
  };
  const options: Partial<SqlServerOptions> = { roles: lagging };
  const peer = new LazySqlServer(options as SqlServerOptions); // it is never loaded
  const server = memory.newServer(2, {
    roles,
    queryPeers: async (it) => [{ node: 3, reports: await peer.report(it) }],
  });
  await (await memory.connect(server)).run("create role prompt");
  expect(lagging.role("prompt")).toBeDefined();
});

test.each([
  ["alter role racing password 'new'", "racing", "ALTER ROLE"],
  ["create role twin password 'new'", "twin", '42710 role "twin" already exists'],
])("role-changes/no-lost-update: %s does not undo a change during its hashing", async (text, name, outcome) => {
  const [roles, { kernels }] = [new MemoryRoles(), testEnvironment()];
  const after = { ...plainRole(name), serial: 1, comment: "concurrent" };
  const pbkdf2Sha256: typeof kernels.pbkdf2Sha256 = async (...args) => {
    await roles.apply([{ name, before: roles.role(name), after }]);
    return await kernels.pbkdf2Sha256(...args);
  };
  const session = await new MemoryServer([], { roles, kernels: { ...kernels, pbkdf2Sha256 } }).connect();
  await session.run("create role racing createrole");
  expect(await session.run(text)).toEqual([outcome]);
  expect(roles.role(name)).toMatchObject({ serial: 1, comment: "concurrent", canCreateRole: false });
});
