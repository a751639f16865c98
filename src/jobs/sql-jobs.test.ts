/** Jobs that read queries and write tables, on a real node. Their masters' crashes: `test/sim/job-sinks.test.ts`. */
// @slow
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as textOf } from "node:stream/consumers";
import type pg from "pg";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { NODE } from "../access/principal.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { newSnapshot, rowsAt } from "../database/held-snapshot.ts";
import { containsKey } from "../keyspace/key-range.ts";
import type { StoredFile } from "../mapreduce/job-storage.ts";
import type { StagedOutput, TableMode } from "../mapreduce/output-sink.ts";
import { type Account, SecuredNode } from "../server/testing/secured-node.ts";
import { SessionPermissions } from "../services/sql-permissions.ts";
import { machine } from "./abandoned-directories.ts";
import { AppendMarker } from "./append-marker.ts";
import { KeyspaceStorage } from "./keyspace-storage.ts";
import { LocalStorage } from "./local-storage.ts";
import { QueryInput } from "./query-input.ts";
import { runJobFile } from "./run-job.ts";
import { TableSink } from "./table-sink.ts";

const SLOW = 180_000;

let node: SecuredNode;
let directory: string;
let anna: Account;
let sql: pg.Client;
let count = 0;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "althing-sql-jobs-"));
  node = await SecuredNode.open();
  anna = await node.addUser("anna", "all database:althing");
  sql = await node.connectSql(anna);
}, SLOW);
afterAll(async () => {
  await node.close();
  await rm(directory, { recursive: true, force: true });
});

const endpointsOf = ({ token }: Account, url = node.endpoint) => ({ urls: [url], credentials: { token } });
const sinkOf = (table: string, mode: TableMode, who = anna, url?: string): TableSink =>
  new TableSink(endpointsOf(who, url), `table:${table}`, mode);
const select = async (text: string): Promise<readonly unknown[]> =>
  (await sql.query<unknown[]>({ text, rowMode: "array" })).rows.flat();

async function staged(...parts: readonly (readonly object[])[]): Promise<StagedOutput> {
  const folder = join(directory, `staged-${count++}`);
  await mkdir(folder);
  for (const [i, rows] of parts.entries())
    await writeFile(join(folder, `part-${i}`), rows.map((row) => JSON.stringify(row)).join("\n"));
  return { storage: new LocalStorage(), folder };
}

test("a job reads a query, and appends to a table or replaces its rows", { timeout: SLOW }, async () => {
  await sql.query(`create table sales (city text, cents bigint);
    insert into sales values ('Köln', 1), ('Köln', 2), ('東京', 9), ('Ulm', -1);
    create table totals (city text, "Cents" bigint, tags text[], note text default 'none', id serial)`);
  const file = join(directory, "totals.ts");
  const code = `import { job, jsonl, sum } from "althing/mapreduce";
    export default job({ input: jsonl(), map: (row, emit) => emit(row.city, row.cents),
      reduce(city, values, emit) { const cents = sum()(values); emit(city, cents > 5 ? { cents: 2n ** 60n, tags: ["a"] } : cents); } });`;
  await writeFile(file, code);
  const input = "query:select * from sales where cents > 0";
  const options = { input, output: "table:totals", endpoints: [node.endpoint], token: anna.token, executors: 1 };
  await expect(runJobFile(file, options)).rejects.toThrow("choose --mode");
  await sql.query("insert into totals (city) values ('old')");
  expect(await runJobFile(file, { ...options, mode: "replace" })).toMatchObject({ output: "table:totals" });
  expect(await select(`select (city, "Cents", tags, note)::text from totals order by id`)).toEqual([
    "(Köln,3,,none)",
    "(東京,1152921504606846976,{a},none)",
  ]);
  await expect(sinkOf("missing", "append").check()).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("job-append/reported-or-marked a repeated job does not append again", { timeout: SLOW }, async () => {
  await sql.query("create table repeated (n int)");
  const file = join(directory, "repeated.ts");
  await writeFile(
    file,
    `import { job, jsonl } from "althing/mapreduce";
    export default job({ input: jsonl(), map: (row, emit) => emit(null, row) });`,
  );
  const locations = { input: "query:select 1 as n", output: "table:repeated", mode: "append" } as const;
  const run = (fresh = false): Promise<unknown> =>
    runJobFile(file, { ...locations, endpoints: [node.endpoint], token: anna.token, executors: 1, fresh });
  const markers = async () => (await readdir(tmpdir())).filter((name) => name.startsWith("althing-append-"));
  // The first run is killed after its load: its marker stays, and its process is gone.
  vi.stubEnv("TMPDIR", await mkdtemp(join(directory, "tmp-")));
  vi.spyOn(AppendMarker.prototype, "clear").mockResolvedValueOnce();
  try {
    await run();
    const [marker = ""] = await markers();
    await writeFile(join(tmpdir(), marker, ".process"), `${2 ** 30} ${await machine()}`);
    await expect(run()).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
    expect(await select("table repeated")).toEqual([1]);
    await run(true);
    expect([await select("table repeated"), await markers()]).toEqual([[1, 1], []]);
  } finally {
    vi.unstubAllEnvs();
    vi.restoreAllMocks();
  }
});

test("table-load/within-retention a load is not withdrawn after its receipt may have expired", async () => {
  await sql.query("create table suspended (n int)");
  const sink = sinkOf("suspended", "append");
  await sink.deliver("suspended", await staged([{ n: 1 }]), undefined);
  const later = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 7 * 86_400_000);
  const withdrawal = sink.withdraw("suspended");
  later.mockRestore();
  await expect(withdrawal).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
});

test("session-roles/narrowed-ddl: a trigger can run DDL only with a job's token", { timeout: SLOW }, async () => {
  await sql.query(`create table loaded (n int); create materialized view total as select sum(n) from loaded;
    create function refresh() returns trigger language plpgsql as 'begin refresh materialized view total; return null; end';
    create trigger x after insert on loaded execute function refresh()`);
  const resource = { type: "database", name: "althing" } as const;
  const options = { ttlMs: SLOW, permissions: [{ actions: ["connect", "read", "write", "ddl"], resource }] } as const;
  const output = await staged([{ n: 7 }]);
  const load = (isLocal: boolean): Promise<unknown> => {
    const token = node.server.node.access.issueToken(NODE, { ...options, isLocal });
    return sinkOf("loaded", "replace", { name: "", token }).deliver(`loaded-${isLocal}`, output, undefined);
  };
  await expect(load(false)).rejects.toThrow("with a narrowed token");
  await load(true); // only the token of a job is local
  expect(await select("table total")).toEqual(["7"]);
});

test("a load truncates the nanoseconds of Parquet's times, as read_parquet() does", { timeout: SLOW }, async () => {
  await sql.query(`create domain moment as timestamp; create type stamped as (a timestamp, s text);
    create table nanos (a timestamp, z timestamptz, t time, l timestamp[], d moment, s text, c stamped)`);
  const [t, a] = ["23:59:59.999999999", "1969-12-31T23:59:59.999999999"];
  const output = await staged([{ a, z: `${a}Z`, t, l: [a], d: a, s: a, c: { a, s: a } }]);
  await sinkOf("nanos", "append").deliver("nanos", output, undefined);
  const texts = "select a::text, (z at time zone 'UTC')::text, l[1]::text, d::text, t::text, s from nanos";
  expect(await select(texts)).toEqual([
    ...new Array<string>(4).fill("1969-12-31 23:59:59.999999"),
    "23:59:59.999999",
    a,
  ]);
  expect(await select("select (c).a::text, (c).s from nanos")).toEqual(["1969-12-31 23:59:59.999999", a]);
});

test("table-load/one-transaction a load whose connection breaks at any point has all rows once, or none", {
  timeout: SLOW,
}, async () => {
  await sql.query("create table broken (n int); insert into broken values (0)");
  const output = await staged([{ n: 1 }, { n: 2 }], [], [{ n: 3 }]);
  let limit = 0;
  let isWhole = false;
  // Forwards `limit` bytes of the request, and never the response.
  const proxy = createServer((client) => {
    const server = connect(Number(new URL(node.endpoint).port), "127.0.0.1");
    let left = limit;
    client.on("data", (bytes: Buffer) => {
      if (bytes.length <= left) server.write(bytes);
      else server.end(bytes.subarray(0, left));
      left = Math.max(0, left - bytes.length);
    });
    server.on("data", (bytes: Buffer) => {
      isWhole ||= bytes.includes("delivered");
      server.destroy();
    });
    for (const socket of [client, server]) socket.on("error", () => undefined);
    server.on("close", () => client.destroy());
  });
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  let points = 0;
  for (limit = 190; !isWhole; limit += 9, points++) {
    const job = `broken-${limit}`;
    await expect(sinkOf("broken", "replace", anna, url).deliver(job, output, undefined)).rejects.toMatchObject({
      retry: "unsafe",
    });
    const outcome = await sinkOf("broken", "replace").withdraw(job);
    expect([outcome, await select("select n from broken order by n")]).toEqual(
      isWhole ? ["delivered", [1, 2, 3]] : ["withdrawn", [0]],
    );
  }
  proxy.close();
  expect(points).toBeGreaterThan(4);
});

test("api-client/hung-node a load and a query move to the next node if theirs hangs", { timeout: 60_000 }, async () => {
  await sql.query("create table moved (n int)");
  // Like a suspended process, it accepts connections and never responds.
  const sockets: Socket[] = [];
  const hung = createServer((socket) => sockets.push(socket.on("error", () => undefined)));
  await new Promise<void>((resolve) => hung.listen(0, "127.0.0.1", resolve));
  const urls = [`http://127.0.0.1:${(hung.address() as AddressInfo).port}`, node.endpoint];
  const endpoints = { ...endpointsOf(anna), urls };
  const queries = new QueryInput(endpoints);
  const { service } = node.server.node.keyspace ?? expect.unreachable();
  const at = await newSnapshot(service);
  const moved = await staged([{ n: 1 }]);
  const [, lines] = await Promise.all([
    new TableSink(endpoints, "table:moved", "append").deliver("moved", moved, undefined),
    textOf(queries.lines("query:select 2 as n", at, undefined)),
  ]);
  expect(await select("select n from moved")).toEqual([1]);
  expect(lines).toBe('{"n":2}\n');
  queries.close();
  for (const socket of sockets) socket.destroy();
  hung.close();
});

test("table-load/first-receipt-wins of concurrent loads and withdrawals, one takes effect", {
  timeout: SLOW,
}, async () => {
  await sql.query(`create table raced (n int);
    create function wait() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock_shared(1); return null; end';
    create trigger wait after insert on raced execute function wait()`);
  const output = await staged([{ n: 1 }]);
  const sink = sinkOf("raced", "append");
  await sql.query("select pg_advisory_lock(1)");
  const loads = Promise.allSettled(["twice", "twice", "late"].map((job) => sink.deliver(job, output, undefined)));
  const copying = "select count(*)::int from pg_stat_activity where query like 'COPY%raced%'";
  await vi.waitFor(async () => expect(await select(copying)).toEqual([3]), { timeout: SLOW });
  expect(await sink.withdraw("late")).toBe("withdrawn");
  await sql.query("select pg_advisory_unlock(1)");
  expect((await loads).map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected"]);
  await sink.deliver("twice", output, undefined);
  expect([await sink.withdraw("twice"), await select("select n from raced")]).toEqual(["delivered", [1]]);

  const ben = await node.addUser("ben", "connect,read,write database:althing");
  expect(await sinkOf("raced", "append", ben).withdraw("annas"), "job-sql/own-receipt").toBe("withdrawn");
  await sink.deliver("annas", output, undefined);
  expect(await select("select n from raced")).toEqual([1, 1]);
  // job-sql/as-caller
  await expect(sinkOf("raced", "replace", ben).check()).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await expect(sinkOf("raced", "replace", ben).deliver("b", output, undefined)).rejects.toMatchObject({
    code: "ACCESS_DENIED",
  });
});

test("job-sql/outlives-job-token a load and a query outlive a job's token, but no other", {
  timeout: SLOW,
}, async () => {
  await sql.query(`create table slow (n int);
    create function sleep() returns trigger language plpgsql as 'begin perform pg_sleep(5); return null; end';
    create trigger sleep after insert on slow execute function sleep()`);
  const output = await staged([{ n: 1 }]);
  const { access, keyspace } = node.server.node;
  const at = await newSnapshot(keyspace?.service ?? expect.unreachable());
  const resource = { type: "database", name: "althing" } as const;
  const options = { ttlMs: 4_000, permissions: [{ actions: ["connect", "read", "write"], resource }] } as const;
  const withToken = (isLocal: boolean) => ({
    urls: [node.endpoint],
    credentials: { token: () => access.issueToken(NODE, { ...options, isLocal }) },
  });
  const [ofJob, ofClient] = [withToken(true), withToken(false)];
  const queries = new QueryInput(ofJob);
  const results = await Promise.allSettled([
    new TableSink(ofJob, "table:slow", "append").deliver("slow-job", output, undefined),
    textOf(queries.lines("query:select 1 as n from pg_sleep(5)", at, undefined)),
    new TableSink(ofClient, "table:slow", "append").deliver("slow-client", output, undefined),
  ]);
  queries.close();
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "fulfilled", "rejected"]);
  expect(await select("select n from slow")).toEqual([1]);
});

test("a query that reads a file outside its job's token explains why it cannot", { timeout: SLOW }, async () => {
  const { access, keyspace, files } = node.server.node;
  await files?.objects.createBucket("lake", { owner: "" });
  const at = await newSnapshot(keyspace?.service ?? expect.unreachable());
  const permissions = [{ actions: ["connect", "read"], resource: { type: "database", name: "althing" } }] as const;
  const token = access.issueToken(NODE, { ttlMs: SLOW, permissions, isLocal: true });
  const queries = new QueryInput({ urls: [node.endpoint], credentials: { token } });
  const lines = queries.lines("query:select * from read_csv('s3://lake/a.csv') t(a int)", at, undefined);
  await expect(textOf(lines)).rejects.toThrow(/lake\/a.csv.*only the job's own input and output.*--here/);
  queries.close();
});

test("an input that cannot be listed leaves no snapshot held", { timeout: SLOW }, async () => {
  const user = await node.addUser("mistyper", "connect,read database:althing");
  const storage = new KeyspaceStorage([node.endpoint], { token: user.token });
  for (const input of ["query:select nosuch", "table:nosuch"])
    await expect(storage.list(input)).rejects.toThrow("nosuch");
  storage.close();
  expect(await (await node.fetch(node.root, "snapshots")).text()).not.toContain("mistyper");
});

test("the session of a job is no login with a password, although its principal does not expire", () => {
  const { access } = node.server.node;
  const login = access.withPassword(access.principalOf("anna"), node.users.passwordVerifier("anna"));
  const resource = { type: "database", name: "althing" } as const;
  const ofJob = { ...login, restrictions: [[{ actions: ["connect", "read"], resource }]] } as const;
  expect(new SessionPermissions(access, login, "althing").hasPassword).toBe(true);
  expect(new SessionPermissions(access, ofJob, "althing").hasPassword).toBe(false);
});

test("a running query is not idle in its transaction", { timeout: SLOW }, async () => {
  const admin = await node.connectSql(await node.addUser("dora", "admin"));
  await admin.query("alter role dora set idle_in_transaction_session_timeout = 50");
  const token = String((await node.administer("users/dora/tokens", {}))["token"]);
  const queries = new QueryInput(endpointsOf({ name: "dora", token }));
  const at = await newSnapshot(node.server.node.keyspace?.service ?? expect.unreachable());
  expect(await textOf(queries.lines("query:select 1 as n from pg_sleep(0.3)", at, undefined))).toBe('{"n":1}\n');
  queries.close();
});

test("a query and a load use the default TimeZone of their user, and records are in UTC", {
  timeout: SLOW,
}, async () => {
  const emil = await node.addUser("emil", "admin");
  const admin = await node.connectSql(emil);
  await admin.query("create database zoned");
  await admin.query("alter database zoned set timezone = 'Asia/Tokyo'");
  const zoned = await node.connectSql(emil, "zoned");
  await zoned.query(`create table events (ts timestamptz, zone text default current_setting('TimeZone'));
    create view daily as select ts::date as day, count(*) as n from events group by 1`);
  const output = await staged([{ ts: "2024-01-02 05:00" }]);
  await sinkOf("zoned.public.events", "append", emil).deliver("zoned", output, undefined);
  const queries = new QueryInput(endpointsOf(emil));
  const read = async (input: string): Promise<string> => {
    const at = await newSnapshot(node.server.node.keyspace?.service ?? expect.unreachable());
    const [range] = (await queries.ranges(input, at)) ?? [];
    return await textOf(queries.lines(input, at, range));
  };
  expect(await read("table:zoned.public.daily")).toBe('{"day":"2024-01-02","n":1}\n');
  const late = "query:zoned:select ts, array[ts] as list, zone from events where ts >= '2024-01-02'";
  expect(await read(late)).toBe(
    '{"ts":"2024-01-01T20:00:00+00:00","list":["2024-01-01T20:00:00+00:00"],"zone":"Asia/Tokyo"}\n',
  );
  await admin.query("alter role emil set timezone = 'America/New_York'");
  expect(await read("table:zoned.public.daily")).toBe('{"day":"2024-01-01","n":1}\n');
  expect(await read(late)).toBe("");
  queries.close();
});

test("a rejected row is named with its file and line, and no row is written", { timeout: SLOW }, async () => {
  await sql.query(`create table strict (id int primary key, größe int check (größe > 0));
    insert into strict values (0, 1)`);
  // More than a transaction buffers, so that they take the bulk path.
  const many = Array.from({ length: 12_000 }, (_, i) => ({ id: i + 1, größe: 1 }));
  const load = async (...parts: readonly (readonly object[])[]): Promise<void> =>
    await sinkOf("strict", "replace").deliver(`strict-${count}`, await staged(...parts), undefined);
  await expect(load([{ id: 1 }], [{ id: 2 }, { id: 3, größe: 0 }], many)).rejects.toThrow(
    /violates check constraint.*line 2 of part-1: \{"id":3,"größe":0\}\. The table is unchanged; correct/,
  );
  await expect(load([{ id: "x" }])).rejects.toThrow(/invalid input syntax.*line 1 of part-0, column id/);
  await expect(load(many, [{ id: 7 }])).rejects.toThrow(/duplicate key.*line 7 of part-0: .* and line 1 of part-1/);
  expect(await select("select id from strict")).toEqual([0]);
  await load(many);
  expect(await select("select count(*)::int, min(id) from strict")).toEqual([12_000, 1]);
});

test("COPY of JSON lines accepts psql's end marker, and no row after it", { timeout: SLOW }, async () => {
  await sql.query("create table marked (id int)");
  const load = async (text: string): Promise<void> => {
    const output = await staged([]);
    await writeFile(join(output.folder, "part-0"), text);
    await sinkOf("marked", "append").deliver(`marked-${count}`, output, undefined);
  };
  await load('{"id":1}\r\n\\.\r\n');
  await expect(load('{"id":2}\n\\.\n{"id":3}\n')).rejects.toThrow("it follows the end marker");
  expect(await select("table marked")).toEqual([1]);
});

// nginx speaks HTTP/1.0 to a node by default, so it takes the end of a killed node's connection for that of the body.
test.each([
  ["select generate_series(1, 3) as n", 3],
  ["select 1 / (i - 9000) from generate_series(1, 9999) i", undefined],
])("a response that a proxy ends early is not taken for all rows of: %s", { timeout: SLOW }, async (query, rows) => {
  const input = `query:${query}`;
  const at = await newSnapshot((node.server.node.keyspace ?? expect.unreachable()).service);
  const response = await fetch(`${node.endpoint}/_althing/v1/job-sql/rows`, {
    method: "POST",
    headers: { authorization: `Bearer ${anna.token}`, "content-type": "application/json" },
    body: JSON.stringify({ input, at }),
  });
  expect(response.status).toBe(200);
  const whole = await response.text();
  let length = whole.length;
  const proxy = createHttpServer((_, out) => out.end(whole.slice(0, length)));
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  const queries = new QueryInput(endpointsOf(anna, `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`));
  const read = async (): Promise<number> => (await textOf(queries.lines(input, at, undefined))).split("\n").length - 1;
  if (rows === undefined) await expect(read()).rejects.toThrow("division by zero");
  else expect(await read()).toBe(rows);
  while (length-- > Math.max(0, whole.lastIndexOf("\n") - 30))
    await expect(read(), `${length} bytes`).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  queries.close();
  proxy.close();
});

test("split-query/union-of-parts query-input/one-snapshot the parts of a query are its result", {
  timeout: SLOW,
}, async () => {
  await sql.query(`create table orders (id int primary key, who int, city text);
    create index on orders (who);
    insert into orders select i, i % 7, 'größe ' || i % 3 from generate_series(1, 40) i;
    create table people (who int primary key, name text);
    insert into people select i, 'p' || i from generate_series(3, 9) i;
    create view named as select id, name from orders left join people using (who);
    create sequence numbers;
    create table parts (a int) partition by range (a);
    create table low partition of parts for values from (0) to (5);
    create table high partition of parts default;
    insert into parts select generate_series(1, 9)`);
  const { service, admin } = node.server.node.keyspace ?? expect.unreachable();
  const queries = new QueryInput(endpointsOf(anna));
  for (const table of ["orders", "people", "low"]) {
    const at = await newSnapshot(service);
    const [range = expect.unreachable()] = (await queries.ranges(`table:${table}`, at)) ?? [];
    const keys: Uint8Array[] = [];
    for await (const page of rowsAt(service, range, at)) keys.push(...page.map(([key]) => key));
    const middle = keys[keys.length >> 1] ?? expect.unreachable();
    const tablet = (await admin.tablets()).find((one) => containsKey(one.range, middle)) ?? expect.unreachable();
    await admin.split(tablet.tablet, middle);
  }
  const cases: readonly (readonly [parts: number, query: string])[] = [
    [2, "table named"],
    [2, "select id from orders where who = 3 or id = 40"],
    [2, "select id from orders where id in (1, 39)"],
    [2, "select a.id, b.id as other from orders a join orders b on b.id = 41 - a.id"],
    [2, "select id, name from orders right join people using (who)"],
    [2, "select name from people where not exists (select from orders where orders.who = people.who)"],
    [2, "with o as (select * from orders) select id, generate_series(1, 2) n, (select max(id) from orders) from o"],
    [2, "select id, total from (select who, count(*) total from orders group by 1) t join orders using (who)"],
    [4, "select a from parts"],
    [1, "select id, name from orders full join people using (who)"],
    [1, "select t.who, id from (values (1), (99)) t (who) left join orders using (who)"],
    [1, "select city, count(*) from orders group by 1"],
    [1, "select distinct city from orders"],
    [1, "select id from orders order by id limit 25"],
    [1, "select id, rank() over (order by id) from orders"],
    [1, "select id from orders where random() < 2"],
    [1, "select id from orders join (select who from people order by who limit 2) p using (who)"],
    [1, "select id, n from (select who, row_number() over (order by who) n from people) p join orders using (who)"],
    [1, "select id, name from orders left join (select distinct on (who) * from people) p using (who)"],
    [1, "select id from orders where who in (select who from people order by who offset 2)"],
    [1, "with p as materialized (table people order by who limit 2) select id from orders join p using (who)"],
  ];
  const storage = new KeyspaceStorage([node.endpoint], { token: anna.token });
  const linesOf = async (files: readonly StoredFile[]): Promise<readonly string[]> => {
    let text = "";
    for (const file of files) for await (const page of storage.read(file, 0)) text += fromUtf8(page);
    return text.split("\n").slice(0, -1).sort();
  };
  const expected: (readonly unknown[])[] = [];
  for (const [, query] of cases) expected.push(await select(`select row_to_json(q)::text from (${query}) q`));
  const view = await storage.list("table:named");
  await sql.query("delete from orders where id % 2 = 0; drop view named; truncate people, parts");
  expect([view.length, await linesOf(view)]).toEqual([2, expected[0]?.toSorted()]);
  for (const [i, [parts, query]] of cases.entries()) {
    const files = await storage.list(`query:althing:${query}`, view[0]);
    expect([files.length, await linesOf(files)], query).toEqual([parts, expected[i]?.toSorted()]);
  }

  const read = async (query: string): Promise<unknown> => await linesOf(await storage.list(`query:${query}`, view[0]));
  expect(await read("select statement_timestamp() = now() as same")).toEqual(['{"same":true}']);
  await expect(read("select i, 1 / (i - 9000) from generate_series(1, 9999) i")).rejects.toThrow("division by zero");
  await expect(read("delete from orders returning id")).rejects.toThrow("must be one query");
  await expect(read("select 1; select 2")).rejects.toThrow("must be one query");
  await expect(read("select nextval('numbers')")).rejects.toThrow("read-only");
  await expect(read("select id, id from orders")).rejects.toThrow('two columns named "id"');
  await expect(queries.ranges("query:select 1", 2 ** 53 - 1)).rejects.toThrow("in the future");

  await sql.query("alter table orders enable row level security; create policy few on orders using (id < 4)");
  const carl = await node.addUser("carl", "connect,read database:althing");
  const restricted = new KeyspaceStorage([node.endpoint], { token: carl.token });
  let text = "";
  for (const file of await restricted.list("query:select id from orders"))
    for await (const page of restricted.read(file, 0)) text += fromUtf8(page);
  expect(text, "job-sql/as-caller: policies apply").toBe('{"id":1}\n{"id":3}\n');

  await sql.query("create view cities as select city from orders");
  const carls = new QueryInput(endpointsOf(carl));
  const at = await newSnapshot(service);
  const [range = expect.unreachable()] = (await queries.ranges("table:cities", at)) ?? [];
  expect(await carls.ranges("table:cities", at)).toBeUndefined();
  await expect(carls.lines("table:cities", at, range).next(), "a range reveals keys").rejects.toThrow(
    "cannot be split",
  );
  for (const one of [storage, restricted, queries, carls]) one.close();
});

test("a query can be the first use of SQL in a new cluster", { timeout: SLOW }, async () => {
  const fresh = await SecuredNode.open();
  const { token } = await fresh.addUser("anna", "all database:althing");
  const storage = new KeyspaceStorage([fresh.endpoint], { token });
  try {
    let text = "";
    for (const file of await storage.list("query:select 1 as n"))
      for await (const page of storage.read(file, 0)) text += fromUtf8(page);
    expect(text).toBe('{"n":1}\n');
  } finally {
    storage.close();
    await fresh.close();
  }
});
