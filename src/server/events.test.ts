/** Sagas and webhooks that subscribe to tables and buckets, on a whole node with real clients. */
// @slow
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { connect } from "../client.ts";
import { ChangeLogs } from "../database/changes/change-logs.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { CHANGED_ENTRY, Subscriptions } from "../node/events/subscriptions.ts";
import { authorizeTableLog } from "../node/events/table-logs.ts";
import type { AnySaga } from "../saga/saga.ts";
import { type FileEvent, openEngine, saga, type TableEvent } from "../saga.ts";
import { checkOwner, sqlClientOf } from "../services/subscription-access.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import { SqlError } from "../sql/sql-error.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

const WAIT = { timeout: 40_000 };
let node: SecuredNode;
let ada: Account;
let client: Awaited<ReturnType<typeof connect>>;

beforeAll(async () => {
  node = await SecuredNode.open();
  ada = await node.addUser("ada", "admin");
  client = await connect(node.endpoint, { token: ada.token });
});
afterAll(async () => {
  await client.close();
  await node.close();
});

async function engineOf(sagas: readonly AnySaga[], { token }: Account = ada, namespace = "default") {
  const own = await connect(node.endpoint, { token });
  onTestFinished(() => own.close());
  const engine = await openEngine(own, { sagas, namespace, onEvent: () => undefined });
  onTestFinished(() => engine.close());
  return engine;
}

function cli({ token }: Account, ...args: readonly string[]): ReturnType<typeof runInProcess> {
  vi.stubEnv("ALTHING_TOKEN", token);
  return runInProcess(["events", ...args, "--endpoints", node.endpoint]).finally(() => vi.unstubAllEnvs());
}

const sqlServer = (): SqlServer => node.server.sql ?? expect.unreachable();

const recorder = <E>(name: string, options: Parameters<typeof saga<E>>[1], seen: E[]): AnySaga =>
  saga<E, void>(name, options, async (ctx, event) => {
    await ctx.step("record", () => seen.push(event));
  });

describe("on", () => {
  test("subscription/from-now-on, subscription/stable-log: a table's committed changes start runs in order", async () => {
    const { sql } = client;
    await sql.exec("create table größen (id int primary key, note text, at date); insert into größen values (0)");
    const seen: TableEvent[] = [];
    const sagas = [recorder("sizes", { on: { table: "größen" } }, seen)];
    await (await engineOf(sagas)).close();
    await sql.exec("begin; insert into größen values (9); rollback");
    await sql.exec("insert into größen values (1, 'é', '2026-01-02'); update größen set note = 'b' where id = 1");
    await sql.exec(
      "update größen set note = repeat('x', 2000000) where id = 1; update größen set note = null where id = 1",
    );
    await sql.exec("delete from größen where id = 1; truncate größen");
    await engineOf(sagas);
    await vi.waitFor(() => expect(seen).toHaveLength(5), WAIT);
    const common = { schema: "public", table: "größen", key: { id: 1 }, depth: 1 };
    expect(seen).toMatchObject([
      { ...common, type: "insert", old: null, new: { id: 1, note: "é", at: "2026-01-02" } },
      { ...common, type: "update", old: { note: "é" }, new: { note: "b" } },
      ...[1, 2].map(() => ({ ...common, type: "update", old: null, new: null, tooLarge: true })),
      { ...common, type: "delete", old: { note: null }, new: null },
    ]);
  });

  test("event-run/key-order: equal keys that are written differently are ordered", async () => {
    const { sql } = client;
    await sql.exec(`create extension citext;
      create table spelled (a citext, b numeric, c float8, d bpchar, n int, primary key (a, b, c, d))`);
    const seen: unknown[] = [];
    const on = { table: "spelled", events: ["insert"] } as const;
    await engineOf([
      saga<TableEvent, void>("spelled", { on }, async (ctx, event) => {
        if (event.new?.["n"] === 1) await ctx.sleep(1_500);
        await ctx.step("record", () => seen.push(event.new?.["n"]));
      }),
    ]);
    await sql.exec(`insert into spelled values ('ΟΔΟΣ', 10.00, '-0', 'x ', 1); delete from spelled;
      insert into spelled values ('οδοσ', 10, 0, 'x', 2)`);
    await vi.waitFor(() => expect(seen).toHaveLength(2), WAIT);
    expect(seen).toEqual([1, 2]);
  });

  test("a bucket's files start runs until the subscription is removed", async () => {
    const { files, sql } = client;
    await files.createBucket("uploads");
    const seen: FileEvent[] = [];
    await engineOf([recorder("uploaded", { on: { bucket: "uploads", prefix: "in/", suffix: ".txt" } }, seen)]);
    for (const key of ["out/a.txt", "in/a.png"]) await files.write(`uploads/${key}`, "ignored");
    const { etag } = await files.write("uploads/in/é.txt", "one", { contentType: "text/plain" });
    await sql.exec("begin; select althing.put_file('uploads/in/é.txt', 'undone'); rollback");
    await sql`select althing.put_file('uploads/in/é.txt', 'four')`;
    const handle = await files.open("uploads/in/é.txt", "w");
    for (const text of ["hello", " you"]) await handle.appendFile(text);
    await handle.close();
    await files.remove("uploads/in/é.txt");
    await vi.waitFor(() => expect(seen).toHaveLength(4), WAIT);
    const lines = seen.map(({ type, cause, size }) => `${type} ${cause} ${size}`);
    expect(lines).toEqual(["created put 3", "created put 4", "created close 9", "deleted delete 9"]);
    expect(seen[0]).toMatchObject({ path: "uploads/in/é.txt", key: "in/é.txt", etag, contentType: "text/plain" });
    expect((await cli(ada, "list")).stdout).toMatch(
      /default\/uploaded +files uploads\/in\/\*\.txt +saga uploaded +active/,
    );
    await files.remove("uploads", { recursive: true });
    await expect(files.removeBucket("uploads")).rejects.toThrow("althing events delete default/uploaded");
    expect(await cli(ada, "delete", "default/uploaded")).toMatchObject({ code: 0 });
    await files.removeBucket("uploads");
  });

  test("a suggested command quotes the name of a subscription, which another user has chosen", async () => {
    await node.administer("files/create-bucket", { bucket: "quoted" });
    const subscribe = (source: object): Promise<unknown> =>
      node.administer("events/subscribe", { namespace: "default", saga: "$(id)", version: 1, source });
    await subscribe({ bucket: "quoted" });
    const command = "althing events delete 'default/$(id)'";
    await expect(node.administer("files/remove-bucket", { bucket: "quoted" })).rejects.toThrow(command);
    await node.administer("files/create-bucket", { bucket: "quoted-too" });
    await expect(subscribe({ bucket: "quoted-too" })).rejects.toThrow(command);
    await node.administer("events/unsubscribe", { name: "default/$(id)" });
  });

  test("saga-event/bounded-depth: sagas that trigger each other through a table and a bucket are parked", async () => {
    await client.files.createBucket("loop");
    await client.sql`create table loop (id serial primary key)`;
    const ping = saga("ping", { on: { table: "loop", maxDepth: 4 } }, async (ctx) => {
      await ctx.sql("put", async (sql) => {
        await sql`select althing.put_file('loop/a', 'a')`;
      });
    });
    const pong = saga("pong", { on: { bucket: "loop" } }, async (ctx) => {
      await ctx.sql("insert", async (sql) => {
        await sql`insert into loop default values`;
      });
    });
    const engine = await engineOf([ping, pong], ada, "loop");
    await client.sql`insert into loop default values`;
    const statuses = [...Array.from({ length: 4 }, () => "completed"), "parked"];
    await vi.waitFor(
      async () => expect((await engine.list()).map(({ status }) => status).sort()).toEqual(statuses),
      WAIT,
    );
    expect((await engine.list()).find(({ status }) => status === "parked")?.note).toMatch(/chain of 4 runs.*loop/);
  });

  test("saga-event/bounded-depth: so is a saga whose steps change its own bucket in any way", async () => {
    const { files } = client;
    await files.createBucket("own");
    const changes = [
      (path: string) => files.write(`${path}+`, "text"),
      (path: string) => files.copy(path, `${path}+`),
      (path: string) => files.rename(path, `${path}+`),
      (path: string) => files.append(`${path}+`, "text"),
    ];
    const on = { bucket: "own", events: ["created"], maxDepth: changes.length } as const;
    const again = saga("again", { on }, async (ctx, { path, depth }: FileEvent) => {
      await ctx.step("change", async () => {
        await changes[depth - 1]?.(path);
      });
    });
    const engine = await engineOf([again], ada, "own");
    await files.write("own/a", "text");
    const parked = { status: "parked", note: expect.stringContaining("chain of 4 runs") as unknown };
    await vi.waitFor(async () => expect(await engine.list()).toContainEqual(expect.objectContaining(parked)), WAIT);
  });

  test("event-access/subscribe: an engine does not open with a source that is missing, changed or unreadable", async () => {
    await client.files.createBucket("secret");
    await client.sql`create table secret (id int)`;
    const bob = await node.addUser(
      "bob",
      "work saga:bob/*",
      "connect database:althing",
      "read,list bucket:secret/bob/",
    );
    const open = (on: object, namespace = "bob", account = bob) =>
      engineOf([saga("one", { on: on as never }, async () => undefined)], account, namespace);
    for (const on of [{ table: "secret" }, { bucket: "secret" }])
      await expect(open(on)).rejects.toMatchObject({ code: "ACCESS_DENIED" });
    const own = { bucket: "secret", prefix: "bob/" };
    await expect(open(own, "other")).rejects.toMatchObject({ code: "ACCESS_DENIED" });
    for (const on of [{ table: "missing" }, { table: "secret", database: "missing" }, { bucket: "missing" }])
      await expect(open(on, "bob", ada)).rejects.toMatchObject({ code: "NOT_FOUND" });
    for (const on of [{}, { ...own, table: "t" }, { ...own, events: ["insert"] }, { table: "t", prefix: "" }])
      expect(() => open(on)).toThrow("Cannot define the saga one");
    await open(own);
    await expect(open({ bucket: "loop" }, "bob", ada)).rejects.toMatchObject({ code: "CONFLICT" });
    const listed = JSON.parse((await cli(bob, "list", "--json")).stdout) as unknown;
    expect(listed).toMatchObject({ subscriptions: [{ name: "bob/one", user: "bob" }] });
    expect((await cli(bob, "delete", "default/sizes")).stderr).toContain("work on its namespace");
  });

  test("event-access/current-owner: a revocation stops the delivery, and loses no event", async () => {
    const { files, sql } = client;
    await files.createBucket("lent");
    const grants = ["work saga:lent/*", "connect,read,ddl database:althing", "read,list bucket:lent"];
    const cleo = await node.addUser("cleo", ...grants);
    await sql`create table lent (id int)`;
    const seen: unknown[] = [];
    const sagas = [
      recorder("rows", { on: { table: "lent" } }, seen),
      recorder("files", { on: { bucket: "lent" } }, seen),
    ];
    await engineOf(sagas, cleo, "lent");
    await sql.exec("alter table lent enable row level security, force row level security");
    await node.revoke(cleo, "read bucket:lent");
    await sql`insert into lent values (1)`;
    await files.write("lent/a", "text");
    await vi.waitFor(async () => {
      const { stdout } = await cli(ada, "list");
      expect(stdout).toMatch(/^lent\/rows: .* cleo has lost a permission .*row-level security/m);
      expect(stdout).toMatch(/^lent\/files: .* cleo has lost a permission .*read on the bucket lent/m);
    }, WAIT);
    expect(seen).toEqual([]);
    await sql.exec("alter table lent disable row level security");
    await vi.waitFor(() => expect(seen).toMatchObject([{ type: "insert" }]), WAIT);
    await engineOf(sagas, ada, "lent");
    await vi.waitFor(() => expect(seen).toMatchObject([{ type: "insert" }, { key: "a" }]), WAIT);

    const { access, files: { objects } = expect.unreachable() } = node.server.node;
    const row = await node.server.events?.subscriptions.get("lent/files");
    if (row?.type !== "saga") return expect.unreachable();
    const parts = { access, objects, sql: { open: () => expect.unreachable() } };
    await expect(checkOwner(parts, { ...row, user: "gone" }, [])).rejects.toThrow("the user gone was deleted");
  });

  test("event-access/withheld-backlog: neither another table nor a drop releases withheld events", async () => {
    const { sql } = client;
    const mia = await node.addUser("mia", "work saga:mia/*", "connect database:althing");
    await sql.exec("create table pay (id int); grant select, trigger on pay to mia; create schema authorization mia");
    const source = { table: "pay" };
    const subscribe = () => node.post(mia, "events/subscribe", { namespace: "mia", saga: "spy", version: 1, source });
    expect(await subscribe()).toMatchObject({ status: 200 });
    await sql.exec("revoke all on pay from mia; insert into pay values (1)");
    await sql.exec("create table mia.pay (id int); grant all on mia.pay to mia");
    const denied = {
      status: 403,
      json: { error: { message: expect.stringContaining("events delete mia/spy") as unknown } },
    };
    expect(await subscribe()).toMatchObject(denied);
    await vi.waitFor(async () => expect((await cli(ada, "list")).stdout).toMatch(/^mia\/spy: .* table pay/m), WAIT);
    await sql`drop table public.pay`;
    expect(await subscribe()).toMatchObject(denied);
    await vi.waitFor(async () => expect((await cli(ada, "list")).stdout).toMatch(/^mia\/spy: .* dropped table/m), WAIT);
    await cli(mia, "delete", "mia/spy");
    expect(await subscribe()).toMatchObject({ status: 200 });
    expect(await sql`select id from althing.runs where namespace = 'mia'`).toHaveLength(0);
  });

  /** Subscribes a new user to a new table with two partitions. The user, its saga and the table have the same name. */
  async function partitioned(name: string) {
    const { sql } = client;
    const account = await node.addUser(name, `work saga:${name}/*`, "connect database:althing");
    await sql.exec(`create table ${name} (id int) partition by list (id); grant select, trigger on ${name} to ${name};
      create table ${name}_1 partition of ${name} for values in (1); create table ${name}_2 partition of ${name} default`);
    const request = { namespace: name, saga: name, version: 1, source: { table: name } };
    const subscribe = async () => (await node.post(account, "events/subscribe", request)).status;
    expect(await subscribe()).toBe(200);
    onTestFinished(async () => {
      await cli(ada, "delete", `${name}/${name}`);
    });
    const failure = async () => (await node.server.events?.subscriptions.get(`${name}/${name}`))?.failure ?? "";
    const runs = async () => (await sql`select id from althing.runs where namespace = ${name}`).length;
    return { subscribe, failure, runs };
  }

  test.each([
    ["ida", "drop table ida_1"],
    ["ivo", "alter table ivo detach partition ivo_1"],
  ])("feed/written-under-policies: %s gets no withheld events after %s", async (name, statement) => {
    const { failure, runs } = await partitioned(name);
    await client.sql.exec(`insert into ${name} values (2)`); // its check must not cover the next event
    await vi.waitFor(async () => expect(await runs()).toBe(1), WAIT);
    await client.sql.exec(`begin; alter table ${name}_1 enable row level security; insert into ${name} values (1);
      ${statement}; commit`);
    await vi.waitFor(async () => expect((await failure()) !== "" || (await runs()) > 1).toBe(true), WAIT);
    expect([await failure(), await runs()]).toEqual([expect.stringContaining("row-level security"), 1]);
    await client.sql.exec(`alter role ${name} bypassrls`);
    await vi.waitFor(async () => expect(await runs()).toBe(2), WAIT);
  });

  test("the events of dropped and detached partitions without row security are delivered", async () => {
    const { runs } = await partitioned("rita");
    await client.sql.exec(`begin; insert into rita values (1), (2); drop table rita_1;
      alter table rita detach partition rita_2; commit`);
    await vi.waitFor(async () => expect(await runs()).toBe(2), WAIT);
  });

  test("event-access/withheld-backlog, feed/former-tables: a table that is dropped before a revocation is detected", async () => {
    const { subscribe, failure, runs } = await partitioned("rex");
    await client.sql.exec(`begin; revoke all on rex from rex; insert into rex values (1); drop table rex;
      create table rex (id int); grant all on rex to rex; commit`);
    expect.soft(await subscribe()).toBe(200); // for the new table
    await vi.waitFor(async () => expect((await failure()) !== "" || (await runs()) > 0).toBe(true), WAIT);
    expect([await failure(), await runs()]).toEqual([expect.stringContaining("for table rex"), 0]);
  });

  test("feed/follows-name: a table that takes the name gets the subscription at once", async () => {
    const { sql } = client;
    const { runs } = await partitioned("flo");
    const create = (name: string): string => `create table ${name} (id int); grant all on ${name} to flo`;
    await sql.exec(`begin; insert into flo values (1); ${create("flo_new")}; insert into flo_new table flo;
      drop table flo; alter table flo_new rename to flo; insert into flo values (2); commit`);
    await sql.exec("alter table flo rename to flo_old; insert into flo_old values (3)");
    await sql.exec(`${create("flo")}; insert into flo_old values (0); insert into flo values (4)`);
    for (const step of ["drop table flo", create("flo"), "insert into flo values (5)"]) await sql.exec(step);
    await vi.waitFor(async () => expect(await runs()).toBe(5), WAIT);
    const ids = await sql`select input -> 'new' -> 'id' as id from althing.runs where namespace = 'flo' order by 1`;
    expect(ids.map((row) => row["id"])).toEqual([1, 2, 3, 4, 5]);
  });

  test("event-dispatch/check-after-read: a change right after a revocation is not delivered", async () => {
    const { failure, runs } = await partitioned("gus");
    await client.sql.exec("insert into gus values (1)");
    await vi.waitFor(async () => expect(await runs()).toBe(1), WAIT);
    await client.sql.exec("revoke all on gus from gus; insert into gus values (1); drop table gus");
    await vi.waitFor(async () => expect((await failure()) !== "" || (await runs()) > 1).toBe(true), WAIT);
    expect(await runs()).toBe(1);
  });

  test("event-access/current-owner: an idle subscription fails too, and can move to a new table", async () => {
    const { subscribe, failure, runs } = await partitioned("ike");
    await client.sql`revoke all on ike from ike`;
    await vi.waitFor(async () => expect(await failure()).toContain("table ike"), WAIT);
    await client.sql.exec("drop table ike; create table ike (id int); grant all on ike to ike");
    expect(await subscribe()).toBe(200);
    await client.sql`insert into ike values (1)`;
    await vi.waitFor(async () => expect([await failure(), await runs()]).toEqual(["", 1]), WAIT);
  });

  test("a check of the owner is not subject to its CONNECTION LIMIT", async () => {
    const { failure, runs } = await partitioned("lim");
    await client.sql.exec("alter role lim connection limit 0");
    await client.sql`insert into lim values (1)`;
    await vi.waitFor(async () => expect((await failure()) !== "" || (await runs()) > 0).toBe(true), WAIT);
    expect([await failure(), await runs()]).toEqual(["", 1]);
  });

  test("a check of the owner does not count against its CONNECTION LIMIT", async () => {
    await node.addUser("lia", "connect,read,ddl database:althing");
    await client.sql.exec("alter role lia connection limit 1");
    const { access } = node.server.node;
    const open: SqlServer["open"] = async (options) => {
      const session = await sqlServer().open(options);
      onTestFinished(() => session.close());
      await node.connectSql("lia");
      return session;
    };
    const owner = sqlClientOf(access, access.principalOf("lia"));
    expect(await authorizeTableLog({ open }, owner, "althing", "none", [])).toBe(false);
    await expect(node.connectSql("lia")).rejects.toMatchObject({ code: "53300" });
  });

  test("an idle subscription is not failing while its owner cannot be checked", async () => {
    const { failure } = await partitioned("una");
    const sql = sqlServer();
    const open = sql.open.bind(sql);
    const failures: string[] = [];
    const spy = vi.spyOn(sql, "open").mockImplementation(async (options) => {
      if (options.user !== "una") return await open(options);
      failures.push(await failure());
      throw new SqlError("57P03", "not now");
    });
    onTestFinished(() => spy.mockRestore());
    await vi.waitFor(() => expect(failures.length).toBeGreaterThan(1), WAIT);
    expect(failures.slice(0, 2)).toEqual(["", ""]);
  });

  test("an idle subscription remains failing while its owner cannot be checked", async () => {
    const { failure } = await partitioned("uwe");
    await client.sql`revoke all on uwe from uwe`;
    await vi.waitFor(async () => expect(await failure()).toContain("table uwe"), WAIT);
    const sql = sqlServer();
    const open = sql.open.bind(sql);
    const failures: string[] = [];
    const spy = vi.spyOn(sql, "open").mockImplementation(async (options) => {
      if (options.user !== "uwe") return await open(options);
      failures.push(await failure());
      throw new SqlError("57P03", "not now");
    });
    onTestFinished(() => spy.mockRestore());
    await vi.waitFor(() => expect(failures.length).toBeGreaterThan(1), WAIT);
    expect(failures[1]).toContain("table uwe");
    spy.mockRestore();
    await client.sql`grant all on uwe to uwe`;
    await vi.waitFor(async () => expect(await failure()).toBe(""), WAIT);
  });

  test("feed/written-under-policies: the events of a dropped database need read too", async () => {
    await node.addUser("dora", "connect,ddl database:dropped");
    await node.addUser("dirk", "connect,ddl,read database:dropped");
    const { access } = node.server.node;
    const authorize = (user: string, hasRowSecurity?: true) =>
      authorizeTableLog(sqlServer(), sqlClientOf(access, access.principalOf(user)), "dropped", "log", [
        { oid: 20_000, name: "secret", hasRowSecurity },
      ]);
    expect([await authorize("dora"), await authorize("dirk", true)]).toEqual([false, false]);
    await expect(authorize("dora", true)).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  });

  test("event-access/withheld-backlog: a revocation is detected during a pause of the delivery", async () => {
    const { sql } = client;
    const noa = await node.addUser("noa", "work saga:noa/*", "connect database:althing");
    await sql.exec("create table slow (id int); grant select, trigger on slow to noa");
    const seen: unknown[] = [];
    await engineOf([recorder("paced", { on: { table: "slow", maxRunsPerSecond: 1 } }, seen)], noa, "noa");
    await sql`insert into slow select generate_series(1, 60)`; // one entry, so the next one is due in a minute
    await vi.waitFor(() => expect(seen).not.toEqual([]), WAIT);
    await sql.exec("revoke all on slow from noa; insert into slow values (0)");
    await vi.waitFor(async () => expect((await cli(ada, "list")).stdout).toMatch(/^noa\/paced: .* table slow/m), WAIT);
    await cli(noa, "delete", "noa/paced");
  });
});

test("webhook/at-least-once, event-dispatch/isolated: notifications are retried, and a silent webhook delays no other", async () => {
  const received: { readonly EventName: string; readonly authorization: string | undefined }[] = [];
  let isFailing = true;
  const server = createServer((request, response) => {
    void json(request).then((body) => {
      if (request.url === "/silent") return;
      if (!isFailing)
        received.push({ ...(body as { EventName: string }), authorization: request.headers.authorization });
      response.writeHead(isFailing ? 503 : 200).end(Buffer.alloc(2_000_000)); // more than a node reads
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const eve = await node.addUser("eve", "all bucket:hooks");
  const key = await node.administer("users/eve/access-keys", {});
  const credentials = { accessKeyId: String(key["id"]), secretAccessKey: String(key["secret"]) };
  const aws = new s3.S3Client({ endpoint: node.endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  onTestFinished(() => aws.destroy());
  const Bucket = "hooks";
  await aws.send(new s3.CreateBucketCommand({ Bucket }));
  const Filter = { Key: { FilterRules: [{ Name: "prefix" as const, Value: "größe/" }] } };
  const queue = (Id: string, ...Events: s3.Event[]) => ({
    Id,
    QueueArn: `arn:althing:sqs::${Id}:webhook`,
    Events,
    Filter,
  });
  const configure = (...QueueConfigurations: s3.QueueConfiguration[]) =>
    aws.send(
      new s3.PutBucketNotificationConfigurationCommand({ Bucket, NotificationConfiguration: { QueueConfigurations } }),
    );
  const queues = [queue("silent", "s3:ObjectCreated:*"), queue("good", "s3:ObjectCreated:Put", "s3:ObjectRemoved:*")];
  await expect(configure(...queues)).rejects.toThrow("there is no webhook silent");
  await expect(configure({ ...queue("a", "s3:ObjectCreated:*"), QueueArn: url })).rejects.toThrow(
    "A destination must be",
  );
  await expect(configure(queue("a", "s3:ObjectRestore:*"))).rejects.toThrow("is not supported");
  expect((await cli(eve, "webhook", "set", "silent", url)).code).not.toBe(0); // event-access/webhooks
  expect((await cli(ada, "webhook", "set", "silent", `${url}/silent`)).stdout).toBe(
    "arn:althing:sqs::silent:webhook\n",
  );
  await node.administer("events/set-webhook", { name: "good", url, token: "secret" });
  expect(JSON.stringify(await node.server.events?.subscriptions.webhooks())).not.toContain("secret"); // webhook/sealed-token
  await configure(...queues);
  expect(await aws.send(new s3.GetBucketNotificationConfigurationCommand({ Bucket }))).toMatchObject({
    QueueConfigurations: queues,
  });

  const { ETag } = await aws.send(new s3.PutObjectCommand({ Bucket, Key: "größe/a b+c", Body: "hello" }));
  await client.files.copy("hooks/größe/a b+c", "hooks/größe/copy");
  await aws.send(new s3.DeleteObjectCommand({ Bucket, Key: "größe/a b+c" }));
  await vi.waitFor(
    async () => expect((await cli(eve, "list")).stdout).toContain("responded with the status 503"),
    WAIT,
  );
  expect(await (await node.fetch(ada, "/metrics")).text()).toMatch(/^althing_events_failing_subscriptions\S* [12]$/m);
  isFailing = false;
  await configure(...queues);
  await vi.waitFor(() => expect(received).toHaveLength(2), WAIT);
  const object = { key: "gr%C3%B6%C3%9Fe/a+b%2Bc", size: 5, eTag: ETag?.replaceAll('"', "") };
  const Records = [
    { eventName: "ObjectCreated:Put", s3: { configurationId: "good", bucket: { name: Bucket }, object } },
  ];
  expect(received).toMatchObject([
    { EventName: "s3:ObjectCreated:Put", Key: "hooks/größe/a b+c", Records, authorization: "Bearer secret" },
    { EventName: "s3:ObjectRemoved:Delete" },
  ]);
  expect((await cli(ada, "webhook", "delete", "good")).stderr).toContain("it is in use");

  // subscription/from-now-on, although the dispatcher gets no hint
  const { keyspace = expect.unreachable() } = node.server.node;
  const unheard = new Subscriptions({
    database: keyspace.database,
    logs: new ChangeLogs(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() }),
    directory: { update: () => Promise.reject(new AlthingError("TIMEOUT", "lost")) },
    tables: { attach: expect.unreachable, detach: expect.unreachable },
  });
  const good = (await unheard.notifications(Bucket))[1] ?? expect.unreachable();
  await unheard.setNotifications(Bucket, [{ ...good, events: ["s3:ObjectCreated:Copy"], types: ["created"] }], "eve");
  await client.files.copy("hooks/größe/copy", "hooks/größe/second");
  await vi.waitFor(() => expect(received[2]).toMatchObject({ EventName: "s3:ObjectCreated:Copy" }), WAIT);

  // The backlog of a notification without an id stays with it.
  const idsOf = async (...given: s3.QueueConfiguration[]): Promise<readonly string[]> => {
    await configure(...given.map(({ Id: _, ...rest }) => rest));
    return (await unheard.notifications(Bucket)).map(({ id }) => id);
  };
  const ids = await idsOf(...queues, queue("good", "s3:ObjectCreated:Copy"));
  expect(new Set(ids).size).toBe(3);
  expect(await idsOf(...queues.slice(1))).toEqual([ids[1]]);
  await configure();
  expect(await cli(ada, "webhook", "delete", "good")).toMatchObject({ code: 0 });
  expect((await cli(ada, "webhook", "list")).stdout).toMatch(/^NAME.*\nsilent .*\/silent\n$/);
});

test("a backlog that overflows is discarded visibly, and does not affect writers", async () => {
  const { keyspace = expect.unreachable(), coordination } = node.server.node;
  const logs = new ChangeLogs(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() });
  const tables = { attach: expect.unreachable, detach: expect.unreachable };
  const { directory } = coordination;
  const small = new Subscriptions({ database: keyspace.database, logs, directory, tables, backlogBytesMax: 1_000 });
  await client.files.createBucket("busy");
  await small.setWebhook({ name: "closed", url: "http://127.0.0.1:1" });
  const notification = { id: "a", element: "", arn: "", webhook: "closed", events: ["s3:ObjectCreated:*"] };
  const configure = () =>
    small.setNotifications("busy", [{ ...notification, prefix: "", suffix: "", types: ["created"] }], "");
  const status = async () => await small.status((await small.get("s3:busy/a")) ?? expect.unreachable());
  await configure();
  for (let i = 0; i < 10; i++) await client.files.write(`busy/${i}`, "text");
  await logs.maintain(() => undefined);
  expect(await status()).toMatchObject({ state: "overflowed", backlogBytes: 0 });
  expect((await cli(ada, "list")).stdout).toContain("s3:busy/a: its events were discarded");
  await client.files.remove("busy", { recursive: true });
  await configure();
  expect(await status()).toMatchObject({ state: "active" });
  await client.files.removeBucket("busy");
  await small.setWebhook({ name: "closed", url: "http://127.0.0.1:2" }); // wakes the dispatcher
  await vi.waitFor(async () => expect(await small.get("s3:busy/a")).toBeUndefined(), WAIT);
});

test("a bucket does not inherit the backlog of a deleted one for another webhook", async () => {
  const { subscriptions } = node.server.events ?? expect.unreachable();
  const configure = async (webhook: string): Promise<string | undefined> => {
    await subscriptions.setWebhook({ name: webhook, url: "http://127.0.0.1:1" });
    const notification = { id: "a", element: "", arn: "", webhook, events: ["s3:ObjectCreated:*"] };
    await subscriptions.setNotifications(
      "reused",
      [{ ...notification, prefix: "", suffix: "", types: ["created"] }],
      "",
    );
    return (await subscriptions.get("s3:reused/a"))?.log;
  };
  await client.files.createBucket("reused");
  const log = await configure("first");
  await client.files.write("reused/private", "text");
  expect(await configure("second")).toBe(log);
  await client.files.remove("reused", { recursive: true });
  await client.files.removeBucket("reused");
  await client.files.createBucket("reused");
  expect(await configure("second")).toBe(log);
  await client.files.removeBucket("reused");
  await client.files.createBucket("reused");
  expect(await configure("third")).not.toBe(log);
});

test("feed/replication-role: slots are listed and removed with the subscriptions", async () => {
  const [watcher, other] = [await node.addUser("wim", "monitor,operate cluster"), await node.addUser("oda")];
  await client.sql`select pg_create_logical_replication_slot('search', 'pgoutput')`;
  expect((await cli(watcher, "list")).stdout).toMatch(/slot:althing\/search +publications in althing .* active/);
  expect((await cli(other, "list")).stdout).not.toContain("search");
  for (const account of [watcher, other])
    expect((await cli(account, "delete", "slot:althing/search")).stderr).toContain("permission denied");
  expect(await cli(ada, "delete", "slot:althing/search")).toMatchObject({ code: 0 });
  expect((await cli(ada, "delete", "slot:althing/search")).stderr).toContain("does not exist");
  expect((await cli(ada, "list")).stdout).not.toContain("search");
});

test("a node without a port maintains change logs, and the dispatcher does not create its keyspace", async () => {
  const alone = await SecuredNode.open({ listen: false });
  onTestFinished(() => alone.close());
  const { tasks, coordination, keyspace } = alone.server.node;
  const stepsOf = (task: string): number | undefined => tasks.list().find(({ name }) => name === task)?.steps;
  expect.soft(stepsOf("change-logs")).toBeDefined();
  await coordination.directory.update({ expect: [], changes: [{ name: CHANGED_ENTRY, bytes: Uint8Array.of(1) }] });
  await vi.waitFor(() => expect(stepsOf("event-dispatch")).toBeGreaterThan(0), WAIT);
  expect(keyspace?.tabletCount).toBe(0);
});
