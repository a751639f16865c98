import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { expect, test, vi } from "vitest";
import { NODE, type Principal } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { sqlPageRoutes } from "../../api/console.ts";
import type { SqlOutcome, SqlOutline } from "../../api/console-pages.ts";
import { AlthingError } from "../../base/errors.ts";
import { MemoryServer } from "../../sql/session/testing/memory-server.ts";
import { storageError } from "../../sql/storage/storage-errors.ts";
import { TrustedProxies } from "../../wire/trusted-proxies.ts";
import { bindRoutes } from "../api/route.ts";
import { recordSecurity, securityOf } from "../connection-security.ts";
import { sqlPageHandlers } from "./sql-routes.ts";

const { users, access, addUser } = memoryAccess();
const memory = new MemoryServer([], { roles: users.sqlRoles });
const proxies = new TrustedProxies(["10.0.0.1/32"]);
const routes = bindRoutes(sqlPageRoutes, sqlPageHandlers({ sql: memory.server, access, proxies }));

function call(
  method: "GET" | "POST" | "cancel" | "plan" | "import",
  input: object,
  options: { readonly principal?: Principal; readonly signal?: AbortSignal; readonly request?: IncomingMessage } = {},
): Promise<unknown> {
  const route = routes.find(({ line }) => line === `${method} console/sql` || line === `POST console/sql/${method}`);
  const signal = options.signal ?? new AbortController().signal;
  const { request = new IncomingMessage(new Socket()) } = options;
  return memory.until(
    route?.handle({ names: [], input, signal, principal: options.principal ?? NODE, request }) ??
      Promise.reject(new Error("no route")),
  );
}

const run = async (text: string): Promise<SqlOutcome> => (await call("POST", { text })) as SqlOutcome;

test.each([
  ["10.0.0.1", false, "https", "t"],
  ["10.0.0.1", true, "http", "f"],
  ["10.0.0.2", false, "https", "f"],
  ["10.0.0.2", true, "http", "t"],
])(
  "proxy/trusted-hops: TLS of a session from %s (%s), forwarded as %s",
  async (remoteAddress, isEncrypted, scheme, ssl) => {
    const request = new IncomingMessage(new Socket());
    recordSecurity(request.socket, { ...securityOf(request.socket), remoteAddress, isEncrypted });
    request.headers = { "x-forwarded-proto": scheme };
    const text = "select ssl from pg_stat_ssl where pid = pg_backend_pid()";
    expect(await call("POST", { text }, { request })).toMatchObject({ failure: null, results: [{ rows: [[ssl]] }] });
  },
);

test("statements return their rows, and the tables are those of the catalog", async () => {
  const created = await run(
    "create table t (id int primary key, note varchar(20)); insert into t values (1, null), (2, '<b>')",
  );
  expect(created).toMatchObject({ failure: null, results: [{ tag: "CREATE TABLE" }, { tag: "INSERT 0 2" }] });
  expect((await run("select id, note from t order by id")).results).toEqual([
    {
      columns: [
        { name: "id", type: "integer" },
        { name: "note", type: "character varying(20)" },
      ],
      rows: [
        ["1", null],
        ["2", "<b>"],
      ],
      isTruncated: false,
      tag: "SELECT 2",
    },
  ]);
  const outline = (await call("GET", {})) as SqlOutline;
  expect(outline).toMatchObject({
    databases: ["althing", "postgres"],
    total: 1,
    relations: [{ schema: "public", name: "t" }],
  });
  expect(outline.relations[0]?.columns[0]).toEqual({ name: "id", type: "integer", isNotNull: true, isKey: true });
});

test("without a quorum, listing tables reports GROUP_NO_LEADER instead of an internal error", async () => {
  const failure = storageError(new AlthingError("GROUP_NO_LEADER", "Cannot get a timestamp: no majority"));
  vi.spyOn(memory.server, "databases").mockRejectedValueOnce(failure);
  await expect(call("GET", {})).rejects.toMatchObject({
    code: "GROUP_NO_LEADER",
    message: expect.stringContaining("no majority"),
  });
});

test("console/sql-result-limit a response is truncated at 1,000 rows, and a larger write still commits", async () => {
  const read = await run("select * from generate_series(1, 5000) n");
  expect(read.results[0]).toMatchObject({ isTruncated: true, tag: "" });
  expect(read.results[0]?.rows.length).toBe(1_000);
  await run("create table many (n int)");
  const changed = await run("insert into many select * from generate_series(1, 1500) returning n");
  expect(changed.results[0]).toMatchObject({ isTruncated: true, tag: "INSERT 0 1500" });
  expect((await run("select count(*) from many")).results[0]?.rows).toEqual([["1500"]]);
  const long = await run("select repeat('x', 200000), repeat('x', 200000) from generate_series(1, 1000)");
  expect(long.results[0]?.rows.length).toBeLessThan(30);
  expect(long.results[0]?.rows[0]?.[0]).toMatch(/x … \(200000 characters\)$/);
});

test("long notices and errors are truncated", async () => {
  const long = "repeat('x', 1000000)";
  const response = await run(`do $$ begin raise notice '%', ${long}; raise '%', ${long} using hint = ${long}; end $$`);
  expect(response).toMatchObject({ notices: [expect.stringContaining("xx")], failure: { sqlState: "P0001" } });
  expect(JSON.stringify(response).length).toBeLessThan(40_000);
});

test("an error has a position, earlier results are returned, and an open transaction is rolled back", async () => {
  expect(await run("select nothing")).toMatchObject({ results: [], failure: { sqlState: "42703", position: 8 } });
  const opened = await run("begin; create table gone (id int)");
  expect(opened.notices).toEqual([expect.stringContaining("rolled back")]);
  expect(await run("select 1; select * from gone")).toMatchObject({
    results: [{ rows: [["1"]] }],
    failure: { sqlState: "42P01" },
  });
  expect(await call("POST", { text: "select 1", database: "x" })).toMatchObject({ failure: { sqlState: "3D000" } });
  await expect(call("GET", { database: "x" })).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("aborting the request cancels the statement", async () => {
  const abort = new AbortController();
  const outcome = call("POST", { text: "select pg_sleep(3600)" }, { signal: abort.signal });
  setImmediate(() => abort.abort());
  expect(await outcome).toMatchObject({ failure: { sqlState: "57014" } });
});

test("console/sql-as-caller: a session has the caller's name and permissions", async () => {
  const resource = { type: "database", name: "althing" } as const;
  const reader = await addUser("ann", { actions: ["connect", "read"], resource });
  expect(await call("GET", {}, reader)).toMatchObject({ databases: ["althing"] });
  expect(await call("POST", { text: "select current_user; create table of_ann (n int)" }, reader)).toMatchObject({
    results: [{ rows: [["ann"]] }],
    failure: { sqlState: "42501" },
  });
  const stranger = await addUser("bo");
  await expect(call("GET", {}, stranger)).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await expect(call("POST", { text: "select 1" }, stranger)).rejects.toMatchObject({ code: "ACCESS_DENIED" });
});

test("one row with many long values stays within the size limit (console/sql-result-limit)", async () => {
  const outcome = await run(`select ${"v, ".repeat(299)}v from repeat('é', 100000) v`);
  expect(outcome.results[0]?.rows[0]).toHaveLength(300);
  expect(JSON.stringify(outcome).length).toBeLessThan(4.5 * 1024 * 1024);
});

test("the outline lists defaults and indexes, with identifiers quoted as SQL requires", async () => {
  const created = await run(`create schema "Läden";
    create table "Läden"."order" (id int generated always as identity primary key, "user" text default 'x', größe int);
    create unique index by_user on "Läden"."order" ("user" desc, größe) where größe > 0`);
  expect(created.failure).toBeNull();
  const { relations } = (await call("GET", {})) as SqlOutline;
  expect(relations.find(({ schema }) => schema === "Läden")).toMatchObject({
    columns: [
      { default: "generated always as identity" },
      { default: expect.stringContaining("'x'") },
      { default: undefined },
    ],
    indexes: [
      { name: "order_pkey", key: ["id"], isPrimary: true },
      { name: "by_user", key: ['"user" desc', '"größe"'], isUnique: true, where: expect.stringContaining("> 0") },
    ],
  });
});

test("a long run of spaces before a second statement does not block the node", async () => {
  expect((await run(`select 1${" ".repeat(900_000)}; select 2`)).results).toHaveLength(2);
});

test("console/sql-result-limit: a large result does not hide the next ones, and clipped values are listed", async () => {
  const large = "select repeat('x', 100001) from generate_series(1, 100)";
  const { results } = await run(`select generate_series(1, 1500); ${large}; ${large}; select 1`);
  expect(results.map(({ rows }) => rows.length)).toEqual([1_000, 42, 21, 1]);
  expect(results.map(({ clipped }) => clipped?.at(-1))).toEqual([undefined, [41, 0], [20, 0], undefined]);
});

test.each([
  ["insert into log values (1); insert into log values (2); select 1 / 0", 0, 0],
  ["begin; insert into log values (1); commit; insert into log values (2); select 1 / 0", 3, 1],
  ["begin; insert into log values (1); commit; select 1 / 0", undefined, 1],
  ["insert into log values (1); begin; savepoint a; rollback to a", 0, 0],
  ["insert into log values (1); insert into log values (2)", undefined, 2],
])("the outcome says which results were rolled back: %s", async (text, from, count) => {
  await run("create table if not exists log (n int); delete from log");
  expect((await run(text)).uncommittedFrom).toBe(from);
  expect((await run("table log")).results[0]?.rows).toHaveLength(count);
});

test("console/sql-at-most-once: a request that the browser repeats does not run again", async () => {
  const input = { id: "twice", text: "create table if not exists once (n int); insert into once values (1)" };
  await call("POST", input);
  await expect(call("POST", input)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
  expect((await run("table once")).results[0]?.rows).toEqual([["1"]]);
});

test("a statement with parameters is planned, and nothing is run", async () => {
  await run("create table planned (id int primary key); insert into planned values (1)");
  const planned = (await call("plan", { text: "delete from planned where id = $1" })) as SqlOutcome;
  expect(planned.results[0]?.rows[0]?.[0]).toContain("Index Scan using planned_pkey");
  expect(await call("plan", { text: "select 1; commit; delete from planned" })).toMatchObject({
    failure: { sqlState: "42601" },
  });
  expect((await run("table planned")).results[0]?.rows).toEqual([["1"]]);
});

test("only its own user cancels a request", async () => {
  const other = await addUser("cy");
  const outcome = call("POST", { id: "slow", text: "select pg_sleep(3600)" });
  const cancels = [call("cancel", { id: "slow" }, other), call("cancel", { id: "slow" })];
  expect(await Promise.all(cancels)).toEqual([{ wasRunning: false }, { wasRunning: true }]);
  expect(await outcome).toMatchObject({ failure: { sqlState: "57014" } });
});

test("a preview writes nothing, and an import loads all rows or none", async () => {
  const load = (csv: string, isPreview: boolean): Promise<unknown> =>
    call("import", { table: "Prices", fileName: "p.csv", base64: btoa(csv), isPreview, options: {} });
  const csv = 'id;price;note\n1;"1.250,50";"a\tb\\"\n2;3,00;\n';
  const rows = [
    ["1", "1250.50", "a\tb\\"],
    ["2", "3.00", null],
  ];
  const columns = [{ name: "id", type: "bigint" }, { type: "numeric" }, { type: "text" }];
  expect(await load(csv, true)).toMatchObject({ sample: { isNew: true, rowCount: 2, columns, rows } });
  expect(await load(csv, false)).toEqual({ rowCount: 2, failure: null });
  expect(await load("note,id\nx,3\n", true)).toMatchObject({
    sample: { isNew: false, columns: [{ name: "note" }, {}] },
  });
  expect(await load("id,note\n3,x\nn/a,y\n", false)).toMatchObject({
    failure: { where: "p.csv, line 3, column id", hint: expect.stringContaining("“Read as NULL: n/a”") },
  });
  expect(await load("id,note\n3,\xe9\n", false)).toMatchObject({
    failure: { hint: expect.stringContaining("Encoding") },
  });
  expect((await run('table "Prices"')).results[0]?.rows).toEqual(rows);
});
