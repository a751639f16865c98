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

function call(
  method: "GET" | "POST",
  input: object,
  options: { readonly principal?: Principal; readonly signal?: AbortSignal; readonly request?: IncomingMessage } = {},
): Promise<unknown> {
  const route = bindRoutes(sqlPageRoutes, sqlPageHandlers({ sql: memory.server, access, proxies })).find(
    (one) => one.method === method,
  );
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
