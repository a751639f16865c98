/** `branches` behaves the same on a node in either thread, through an attachment, and on a remote client. */
// @slow
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Client, open, start } from "../althing.ts";
import { Scope } from "../base/scope.ts";
import { runCli } from "../cli/testing/run-cli.ts";
import { connect } from "../client.ts";
import type { FileTransaction } from "../fs/files/sql-writes.ts";
import { openEngine, saga } from "../saga.ts";

async function directory(scope: Scope): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "althing-branches-"));
  scope.defer(() => rm(dir, { recursive: true }));
  return dir;
}

const kinds: Readonly<Record<string, (scope: Scope) => Promise<Client>>> = {
  "in the caller's thread": () => start({ memory: true }),
  "in its own thread": () => start({ memory: true, thread: true }),
  attached: async (scope) => await open(`file:${await directory(scope)}`),
  remote: async (scope) => await connect(scope.own(await start({ memory: true, guestAccess: "all" })).endpoints),
};

const namesIn = async ({ sql }: Client): Promise<readonly unknown[]> =>
  (await sql`select name from items order by name`).map((row) => row["name"]);

/** Larger than a file that is stored in its row. */
const LARGE = "é".repeat(200_000);

describe.each(Object.keys(kinds))("a node that is %s", (kind) => {
  const scope = new Scope();
  let main: Client;
  beforeAll(async () => {
    main = scope.own(await (kinds[kind] ?? expect.unreachable())(scope));
    await main.sql`create table items (id serial primary key, name text not null)`;
    await main.sql`insert into items (name) values ('inherited')`;
    await main.db.put("key", "inherited");
    await main.files.createBucket("docs");
    await main.files.write("docs/large", LARGE);
  });
  afterAll(() => scope.close());

  test("gives a branch its parent's rows, keys and files, and keeps their later changes apart", async () => {
    const [one, two] = [await main.branches.create("one", { ttl: "7d" }), await main.branches.create("two")];
    await one.sql`insert into items (name) values ('one')`;
    await one.db.put("key", "one");
    await one.files.write("docs/large", "one");
    await two.sql`alter table items add column extra int`;
    await two.files.write("docs/own", LARGE);
    expect(await Promise.all([main, one, two].map(namesIn))).toEqual([
      ["inherited"],
      ["inherited", "one"],
      ["inherited"],
    ]);
    expect(await Promise.all([main, one, two].map(({ db }) => db.get("key")))).toEqual([
      "inherited",
      "one",
      "inherited",
    ]);
    expect(await Promise.all([main, one, two].map(({ files }) => files.text("docs/large")))).toEqual([
      LARGE,
      "one",
      LARGE,
    ]);
    expect(await main.files.exists("docs/own")).toBe(false);
    await expect(one.sql`select extra from items`).rejects.toMatchObject({ code: "42703" });
    const listed = await main.branches.list();
    expect(listed).toMatchObject([
      { name: "one", parent: "main" },
      { name: "two", expiresMs: null },
    ]);
    expect((listed[0]?.expiresMs ?? 0) - (listed[0]?.createdMs ?? 0)).toBe(7 * 86_400_000);
    await Promise.all([one.delete(), two.delete()]);
    expect(await main.branches.list()).toEqual([]);
  });

  test("branches a branch, whose child outlives it", async () => {
    const parent = await main.branches.create("parent");
    await parent.sql`insert into items (name) values ('parent')`;
    const child = await parent.branches.create("child");
    await parent.delete();
    expect(await namesIn(child)).toEqual(["inherited", "parent"]);
    expect(await child.files.text("docs/large")).toBe(LARGE);
    await child.delete();
  });

  test("ends the sessions at a reset, after which the same object and credentials reach the new contents", async () => {
    const branch = await main.branches.create("again");
    const credentials = await branch.credentials();
    const session = new pg.Client(branch.pgConfig());
    const ended = new Promise((resolve) => session.on("error", resolve));
    await session.connect();
    await session.query("insert into items (name) values ('discarded')");
    await branch.db.put("key", "discarded");
    await branch.files.remove("docs/large");
    expect(await namesIn(branch)).toEqual(["discarded", "inherited"]);
    await branch.reset();
    expect(await ended).toMatchObject({ code: "57P01", message: expect.stringContaining('"again" was reset') });
    expect(await branch.db.get("key")).toBe("inherited");
    expect(await branch.files.text("docs/large")).toBe(LARGE);
    expect(await namesIn(branch)).toEqual(["inherited"]);
    expect(await branch.credentials()).toEqual(credentials);
    await using other = await open(credentials.url, { client: { token: credentials.token } });
    await other.sql`insert into items (name) values ('by URL')`;
    expect([await namesIn(branch), await namesIn(main)]).toEqual([["by URL", "inherited"], ["inherited"]]);
    const orm = drizzle(new pg.Client(credentials.connectionString));
    await orm.$client.connect();
    const { rows } = await orm.execute("select name from items order by name");
    await orm.$client.end();
    expect(rows).toEqual([{ name: "by URL" }, { name: "inherited" }]);
    await branch.delete();
  });

  test("branches/one-generation: the objects of a deleted branch do not reach a later one of its name", async () => {
    const deleted = await main.branches.create("reused");
    const stale = await main.branches.open("reused");
    await Promise.all([namesIn(stale), stale.db.get("key"), stale.files.exists("docs/large")]);
    await deleted.delete();
    const later = await main.branches.create("reused");
    await later.db.put("key", "later");
    const message = expect.stringContaining("was deleted or has expired, and a new branch has its name");
    const calls = [deleted, stale].flatMap((old): readonly (() => Promise<unknown>)[] => [
      () => old.reset(),
      () => old.delete(),
      () => old.credentials(),
      () => old.branches.create("child"),
    ]);
    calls.push(
      () => stale.db.put("key", "stale"),
      () => stale.files.write("docs/large", "stale"),
      () => stale.files.remove("docs/large"),
      () => stale.files.open("docs/large", "r+"),
    );
    for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject({ code: "NOT_FOUND", message });
    await expect(stale.sql`delete from items`).rejects.toMatchObject({ message });
    await expect(new pg.Client(stale.pgConfig()).connect()).rejects.toMatchObject({ message });
    expect([await later.db.get("key"), await namesIn(later)]).toEqual(["later", ["inherited"]]);
    expect(await later.files.text("docs/large")).toBe(LARGE);
    await later.delete();
    expect(await main.branches.list()).toEqual([]);
  });

  test("runs sagas, with events, only in the branch", async () => {
    const branch = await main.branches.create("sagas");
    const seen = Promise.withResolvers<unknown>();
    const greet = saga("greet", (ctx, name: string) => ctx.step("greet", () => `hello ${name}`));
    const watch = saga("watch", { on: { table: "items" } }, async (_, event) => seen.resolve(event));
    {
      await using engine = await openEngine(branch, { sagas: [greet, watch] });
      expect(await (await engine.start(greet, "branch", { id: "only-here" })).result()).toBe("hello branch");
      await main.sql`update items set name = name`;
      await branch.sql`insert into items (name) values ('event')`;
      expect(JSON.stringify(await seen.promise)).toContain('"event"');
    }
    const runs = (client: Client) => client.sql`select id from althing.runs where id = 'only-here'`;
    expect([(await runs(branch)).length, (await runs(main)).length]).toEqual([1, 0]);
    await branch.delete();
  });

  test("fails the starts of a worker whose branch was deleted", async () => {
    const noop = saga("noop", () => Promise.resolve());
    await using branch = await main.branches.create("gone");
    await using engine = await openEngine(branch, { sagas: [noop], onEvent: () => undefined });
    await (await main.branches.open("gone")).delete();
    await expect(engine.start(noop, null)).rejects.toThrow(/Cannot determine|does not exist/);
    await expect(engine.start(noop, null)).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  test("sql-writes/own-branch: the option tx needs an open transaction of the same branch", async () => {
    const branch = await main.branches.create("mixed");
    const noop = saga("noop", () => Promise.resolve());
    const pairs = [
      [main, branch],
      [branch, main],
    ] as const;
    for (const [own, other] of pairs) {
      await using engine = await openEngine(own);
      const calls: readonly ((tx: FileTransaction) => Promise<unknown>)[] = [
        (tx) => own.files.write("docs/mixed", "text", { tx }),
        (tx) => own.files.remove("docs/mixed", { tx }),
        (tx) => engine.start(noop, null, { tx }),
      ];
      const idle = new pg.Client(own.pgConfig());
      await idle.connect();
      for (const call of calls) {
        await expect(other.sql.transaction(call)).rejects.toThrow("belongs to the branch");
        await expect(call(idle)).rejects.toMatchObject({ code: "25P01" });
        await own.sql.transaction(call);
      }
      await idle.end();
      const startIn = ({ db }: Client) => db.transaction((tx) => engine.start(noop, null, { tx }));
      await expect(startIn(other)).rejects.toThrow("belongs to the branch");
      await startIn(own);
    }
    for (const { sql } of [main, branch])
      expect(await sql`select id from althing.runs where saga = 'noop'`).toHaveLength(2);
    await branch.delete();
  });

  test("presigns the branch's file, and not the parent's", async () => {
    const branch = await main.branches.create("signed");
    await branch.files.write("docs/large", "of the branch");
    const url = await branch.files.presign("docs/large");
    expect(await (await fetch(url)).text()).toBe("of the branch");
    expect((await fetch(url.replace(/~signed$/, ""))).status).toBe(403);
    await branch.delete();
    expect((await fetch(url)).status).toBe(403);
  });

  test("rejects bad input, kv, and the use of a deleted or closed branch", async () => {
    const branch = await main.branches.create("taken");
    const rejected = (call: Promise<unknown>, code: string) => expect(call).rejects.toMatchObject({ code });
    await rejected(main.branches.create("taken"), "ALREADY_EXISTS");
    await rejected(main.branches.open("unknown"), "NOT_FOUND");
    await rejected(main.branches.create("new", { from: "unknown" }), "NOT_FOUND");
    await rejected(main.branches.create("new", { at: new Date(0) }), "SNAPSHOT_TOO_OLD");
    for (const name of ["main", "", "a~b", "Upper", "..", 7])
      await rejected(main.branches.create(name as string), "REQUEST_INVALID");
    for (const options of [{ ttl: "soon" }, { ttl: null }, { at: new Date(Number.NaN) }, { files: 0 }, { tll: "1d" }])
      await rejected(main.branches.create("new", options as object), "REQUEST_INVALID");
    await expect(main.branches.create("new", { ttl: 3_600 } as object)).rejects.toThrow("a duration with a unit");
    for (const at of [Date.now() - 1_000, Date.now() / 1_000, Date.now() * 1e6, -5, 0]) {
      await expect(main.branches.create("new", { at })).rejects.toThrow(/is not a timestamp .*; give a Date/);
      await rejected(branch.reset({ at }), "REQUEST_INVALID");
    }
    const tooOld = await main.branches.create("new", { at: "-2h" }).then(() => "", String);
    const earliest = Date.parse(/the earliest possible time is now (\S+Z)/.exec(tooOld)?.[1] ?? "");
    expect(Math.round((Date.now() - earliest) / 60_000), tooOld).toBe(10);
    await rejected(branch.kv.put("a", "b"), "ACCESS_DENIED");
    await rejected(branch.kv.watch("a"), "ACCESS_DENIED");
    expect((await main.branches.list()).map(({ name }) => name)).toEqual(["taken"]);
    const other = await main.branches.open("taken");
    await branch.delete();
    await rejected(branch.sql`select 1`, "CLOSED");
    await rejected(other.db.get("key"), "NOT_FOUND");
    await rejected(other.files.exists("docs/large"), "NOT_FOUND");
    await expect(other.sql`select 1`).rejects.toThrow(/does not exist/);
  });
});

test("credentials name a node that responds, although the first one is down", async () => {
  await using node = await start({ memory: true, guestAccess: "all" });
  const gone = await start({ memory: true });
  await gone.close();
  const endpoints = [...gone.endpoints, ...node.endpoints];
  await using client = await connect(endpoints);
  const { endpoint, connectionString, url } = await (await client.branches.create("b")).credentials();
  expect([endpoint, new URL(connectionString).host]).toEqual([node.endpoints[0], node.address]);
  expect(url).toBe(`${endpoints.join()}?branch=b`);
  const { stdout } = await runCli(["branch", "env", "b", "--json"], { env: { ALTHING_ENDPOINTS: endpoints.join() } });
  expect(JSON.parse(stdout)).toMatchObject({
    ALTHING_URL: url,
    DATABASE_URL: connectionString,
    AWS_ENDPOINT_URL: endpoint,
  });
});

test("open() takes the branch of a directory, which is still there after a restart", async () => {
  await using scope = new Scope();
  const url = `file:${await directory(scope)}`;
  {
    await using main = await open(url);
    await (await main.branches.create("kept")).db.put("key", "kept");
  }
  await expect(open(`${url}?branch=unknown`)).rejects.toMatchObject({ code: "NOT_FOUND" });
  await expect(open("memory:?branch=kept")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  await using branch = await open(`${url}?branch=kept`);
  await using main = await open(`${url}?branch=main`);
  expect([await branch.db.get("key"), await main.db.get("key")]).toEqual(["kept", undefined]);
});

test("a branch that has expired ends its sessions, and its object does not reach its successor", async () => {
  await using node = await start({ memory: true });
  await node.sql`select 1`;
  const brief = await node.branches.create("brief", { ttl: "3s" });
  const session = new pg.Client(brief.pgConfig());
  const ended = new Promise((resolve) => session.on("error", resolve));
  await session.connect();
  expect(await ended).toMatchObject({ code: "57P01" });
  await expect(node.branches.open("brief")).rejects.toMatchObject({ code: "NOT_FOUND" });
  await node.branches.create("brief");
  await expect(brief.db.put("key", 1)).rejects.toMatchObject({ code: "NOT_FOUND" });
  await expect(brief.delete()).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("query threads keep the equal OIDs and catalog versions of branches apart", async () => {
  let inThread = 0;
  const observer = { observe: ({ type }: { type: string }) => void (inThread += Number(type === "query-in-thread")) };
  await using node = await start({ memory: true, limits: { queryThreadsMax: 1 }, observer });
  await node.sql`select 1`;
  const clients = [node, await node.branches.create("a"), await node.branches.create("b")];
  for (const [i, { sql }] of clients.entries()) await sql.exec(`create view v as select ${i} as n`);
  for (let round = 0; inThread < 2 * clients.length; round++) {
    expect(round).toBeLessThan(20);
    for (const [i, { sql }] of clients.entries())
      expect(await sql`select max(n) as n from v, generate_series(1, 400000) g where md5(g::text) > ''`).toEqual([
        { n: i },
      ]);
  }
});
