/** GRANT lets a role of SQL start sagas. */
// @slow
import pg from "pg";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { connect } from "../client.ts";
import { openEngine, saga } from "../saga.ts";
import { SecuredNode } from "./testing/secured-node.ts";

const node = await SecuredNode.open();
const admin = await connect(node.endpoint, { token: (await node.addUser("ada", "admin")).token });
const { sql } = admin;
await sql.exec("create role app login password 'secret-of-app'; create role team; grant team to app");
afterAll(async () => {
  await admin.close();
  await node.close();
});

async function login(user: string, password: string, database = "althing"): Promise<pg.Client> {
  const { hostname: host, port } = new URL(node.endpoint);
  const client = new pg.Client({ host, port: Number(port), user, password, database });
  await client.connect();
  onTestFinished(() => client.end());
  return client;
}

const outcomeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "ok",
    (error: { code: string }) => error.code,
  );

test("sql-sagas/granted-start: a role starts the sagas that it was granted, in that database, until REVOKE", async () => {
  const app = await login("app", "secret-of-app");
  const start = (args: string, client = app) => outcomeOf(client.query(`select althing.start(${args})`));
  expect(await start("'ingest'")).toBe("42501");
  await sql.exec("begin; grant execute on function althing.start to app; rollback");
  await sql.exec(
    "begin; grant usage on schema althing to team; grant execute on routine althing_saga.ingest to team; commit",
  );
  expect([...(await sql`select * from althing.saga_grants`)]).toEqual([{ grantee: "team", saga: "ingest" }]);
  expect(await start("'ingest'")).toBe("ok");
  for (const other of ["'bill'", "'ingest', namespace => 'other'", "'ingest', queue => 'ocr'"])
    expect(await start(other)).toBe("42501");
  await sql.exec("create database second");
  expect(await start("'ingest'", await login("app", "secret-of-app", "second"))).toBe("42501");

  await app.query("begin; select althing.start('ingest')");
  await sql.exec("revoke execute on function althing.start from team");
  expect(await outcomeOf(app.query("commit"))).toBe("42501"); // sql-sagas/permitted-at-commit
});

test("engine.start with tx works under SET ROLE after a grant", async () => {
  const mail = saga("mail", () => Promise.resolve("sent"));
  await using engine = await openEngine(admin, { sagas: [mail] });
  await sql.exec("create role sender");
  const start = () =>
    sql.transaction(async (tx) => {
      await tx`set local role sender`;
      return await engine.start(mail, null, { tx });
    });
  expect(await outcomeOf(start())).toBe("42501");
  await sql.exec("grant execute on function althing.start to sender");
  expect(await (await start()).result()).toBe("sent");
});

test("saga-grant/by-administrator: not even a superuser of SQL grants what the cluster has not given it", async () => {
  await sql.exec("create role boss superuser login password 'secret-of-boss'");
  const boss = await login("boss", "secret-of-boss");
  expect(await outcomeOf(boss.query("grant execute on function althing.start to boss"))).toBe("42501");
  expect(await outcomeOf(sql.exec("grant execute on function althing.start to public"))).toBe("0A000");
});

test("a denied start names the queue and the GRANT that allows it", async () => {
  await sql.exec(`create role "Shop" login password 'secret-of-shop'`);
  const shop = await login("Shop", "secret-of-shop");
  for (const [args, cause, name] of [
    ["'mail'", "start", "mail"],
    ["'mail', queue => 'slow'", "in the queue slow", '"default/*"'],
  ] as const) {
    const start = () => shop.query(`select althing.start(${args})`);
    const grant = `GRANT EXECUTE ON ROUTINE althing_saga.${name} TO "Shop";`;
    await expect(start()).rejects.toMatchObject({ code: "42501", hint: expect.stringContaining(grant) as unknown });
    await expect(start()).rejects.toThrow(cause);
    await sql.exec(grant);
    expect(await outcomeOf(start())).toBe("ok");
  }
  await expect(sql.exec("grant execute on function althing.signal to app")).rejects.toThrow("only althing.start");
});

test("saga-access/schedule-ids: a starter cannot take the id of a schedule's run", async () => {
  const digest = saga("digest", () => Promise.resolve());
  await using engine = await openEngine(admin, { sagas: [digest] });
  await engine.schedules.create({ id: "yearly", cron: "0 0 1 1 *", saga: digest, input: undefined });
  await sql.exec("create role mailer login password 'secret-of-mailer'");
  await sql.exec("grant execute on function althing.start to mailer");
  const mailer = await login("mailer", "secret-of-mailer");
  const { token } = await node.addUser("starter", "start saga:digest");
  await using client = await connect(node.endpoint, { token });
  await using starter = await openEngine(client, { sagas: [] });
  const outcomes = async (name: string): Promise<readonly unknown[]> => [
    await outcomeOf(mailer.query("select althing.start('digest', id => $1)", [`${name}@2100-01-01T00:00:00Z`])),
    await outcomeOf(starter.start(digest, undefined, { id: `${name}@2101-01-01T00:00:00Z` })),
  ];
  expect(await outcomes("yearly")).toEqual(["42501", "ACCESS_DENIED"]);
  expect(await outcomes("no-schedule")).toEqual(["ok", "ok"]);
  await engine.start(digest, undefined, { id: "yearly@2102-01-01T00:00:00Z" });
});
