/**
 * Every RPC, HTTP route and class of SQL statement, for eight principals. The routes come from the running node and the
 * classes from the parser, so one without a row in `testing/` fails. `protocols/s3/permission-matrix.test.ts` does the
 * same for the operations of S3.
 *
 * A request counts as allowed unless it fails with an authentication or permission error. A denied one must leave the
 * whole state unchanged. Stored values are the word "canary", which only those who may read them may receive.
 */
// @slow
import { readFile } from "node:fs/promises";
import { connect } from "node:http2";
import type pg from "pg";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { fromUtf8 } from "../base/bytes.ts";
import { defaultLimits, defaultTimings } from "../config/limits.ts";
import { newSnapshot, rowsAt } from "../database/held-snapshot.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { EVERY_KEY } from "../keyspace/key-range.ts";
import { tagOf } from "../sql/syntax/node-tag.ts";
import { loadParser, parseStatements } from "../sql/syntax/parse-statement.ts";
import { frameMessage } from "../wire/grpc.ts";
import { bucket, grant, job, type Level, levels, put, type Row, rows, run, staging } from "./testing/matrix-routes.ts";
import { matrixSchema, matrixStatements, nestedTags } from "./testing/matrix-statements.ts";
import { type Account, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

/** "A as B" is a token of A that is narrowed to the permissions of B. The writer owns the leases, jobs and holds. */
const levelOf = {
  ...({ anonymous: "anonymous", tenant: "tenant", "administrator as tenant": "tenant", reader: "reader" } as const),
  ...({ "writer as reader": "reader", writer: "writer", guest: "writer", administrator: "administrator" } as const),
};
type Name = keyof typeof levelOf;
const principals = Object.keys(levelOf) as readonly Name[]; // its keys

/** The key prefix of `sql/catalog/lease-rows.ts`. A node takes a lease whenever statements arrive quickly. */
const CATALOG_LEASES = "6000000000fffffff0";

const posts = (paths: string): readonly string[] => paths.split(" ").map((path) => `POST ${API_PREFIX}${path}`);
const LEASE_GRANT = "RPC /etcdserverpb.Lease/LeaseGrant";

/** The routes for which a principal has the opposite outcome of its level. */
const exceptions: Partial<Readonly<Record<Name, readonly string[]>>> = {
  // A lease needs the permission to write some key.
  reader: [LEASE_GRANT],
  "writer as reader": [LEASE_GRANT],
  guest: [
    // It has all data, but no identity and no jobs.
    ...["KV/Compact", "Maintenance/Hash", "Maintenance/HashKV"].map((rpc) => `RPC /etcdserverpb.${rpc}`),
    ...[`GET ${API_PREFIX}console/leases`, `MOUNT ${API_PREFIX}runs/`],
    ...posts("files/create-bucket files/cors files/remove-bucket files/make-snapshot files/remove-snapshot"),
    ...posts("tokens/narrow console/token files/link jobs jobs/{}/cancel snapshots/heartbeat snapshots/release"),
  ],
};

const ETCD_DENIAL = /permission denied|user name is empty|invalid auth token/;
const WITHOUT_SQL: readonly Name[] = ["anonymous", "tenant", "administrator as tenant"];
const CANARY = new RegExp(`canary|${btoa("canary")}`);

let node: SecuredNode;
const accounts = new Map<Name, Account>([
  ["anonymous", { name: "nobody", token: "" }],
  ["guest", { name: "guest", token: "" }],
]);
const sessions = new Map<Name, pg.Client>();
const accountOf = (who: Name): Account => accounts.get(who) ?? expect.unreachable();

beforeAll(async () => {
  const dev = { around: <T>(network: T): T => network, states: {}, request: () => undefined };
  node = await SecuredNode.open({ dev, guestAccess: "data" }, defaultLimits, { ...defaultTimings, sqlAnalyzeMs: 0 });
  const reads = ["read etcd:a/*", "read keyspace:a/*", "connect,read database:althing", "read,list bucket:aaa"];
  reads.push("read saga:*", "read queue:*", "monitor cluster");
  const writes = ["write etcd:a/*", "write keyspace:a/*", "write database:althing", "write,delete bucket:aaa"];
  writes.push("start,signal,work saga:*", "submit,cancel queue:*");
  const others = ["etcd:b/*", "keyspace:b/*", "database:bbb", "bucket:bbb", "saga:bbb", "queue:bbb"].map(
    (resource) => `all ${resource}`,
  );
  const narrow = async (account: Account, grants: readonly string[]): Promise<Account> => {
    const { json } = await node.post(account, "tokens/narrow", {
      ttlMs: 3_600_000,
      permissions: permissionsOf(grants),
    });
    return { ...account, token: String(json["token"]) };
  };
  const writer = await node.addUser("writer", ...reads, ...writes);
  const administrator = await node.addUser("administrator", "admin");
  accounts.set("tenant", await node.addUser("tenant", ...others)).set("reader", await node.addUser("reader", ...reads));
  accounts.set("writer", writer).set("writer as reader", await narrow(writer, reads));
  accounts.set("administrator", administrator).set("administrator as tenant", await narrow(administrator, others));
  await node.addUser("999", "read etcd:canary");
  await node.administer("roles", { name: "999", ...grant });
  await node.administer("/v3/kv/put", { key: btoa("a/key"), value: btoa("canary") });
  await node.administer("transactions/run", { statements: [{ ...put.statements[0], value: { text: "canary" } }] });
  for (const ID of [1, 2]) await node.post(writer, "/v3/lease/grant", { ID, TTL: 3_600 });
  await node.post(writer, "/v3/election/campaign", { name: btoa("a/lock"), lease: 1, value: btoa("canary") });
  await node.administer("files/create-bucket", bucket);
  for (const path of ["file", "none", "canary"])
    await node.fetch(node.root, `files/aaa/${path}`, { method: "PUT", body: "canary" });
  for (const body of [staging, { id: "staged", staging: "aaa/.althing-job-staged" }])
    await node.post(writer, "job-uploads", body);
  await node.post(writer, "jobs", { header: { ...job, name: "canary" } });
  await node.post(writer, "sagas/start", { ...run, input: '"canary"' });
  for (const id of ["held", "released"]) await node.post(writer, "snapshots/hold", { id, input: "table:t" });
  for (const who of principals)
    if (!WITHOUT_SQL.includes(who)) sessions.set(who, await node.connectSql(accountOf(who)));
  for (const text of matrixSchema) await sessions.get("administrator")?.query(text);
});
afterAll(() => node.close());

interface Outcome {
  readonly isAllowed: boolean;
  /** What the client has received. */
  readonly text: string;
}

/** A forwarded request is never a guest's. */
function headersOf(who: Name): Readonly<Record<string, string>> {
  const { token } = accountOf(who);
  return who === "anonymous" ? { "x-forwarded-for": "192.0.2.1" } : token === "" ? {} : { authorization: token };
}

/** Resolves at the first message or the status, whichever comes first. */
function callRpc(who: Name, path: string, request: Uint8Array): Promise<Outcome> {
  const session = connect(node.endpoint);
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", ...headersOf(who) };
  const stream = session.request(headers);
  stream.write(frameMessage(request));
  return new Promise<Outcome>((resolve, reject) => {
    const onText = (text: string): void => resolve({ isAllowed: !ETCD_DENIAL.test(text), text });
    const onHeaders = (fields: Readonly<Record<string, unknown>>): void => {
      if (fields["grpc-status"] !== undefined) onText(JSON.stringify(fields));
    };
    stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
    stream.on("data", (message: Buffer) => onText(message.toString("latin1")));
  }).finally(() => session.destroy());
}

async function callRoute(who: Name, route: string, row: Row): Promise<Outcome> {
  const [kind = "", template = ""] = route.split(" ");
  const [, body, path = template.replaceAll("{}", "999")] = typeof row === "string" ? [] : row;
  if (kind === "RPC") return await callRpc(who, path, body instanceof Uint8Array ? body : new Uint8Array(0));
  const sent =
    body instanceof Uint8Array
      ? Buffer.from(body)
      : JSON.stringify(body ?? {}).replace("OWN", who.replaceAll(" ", "-"));
  const init =
    kind === "POST" || body !== undefined ? { method: route.endsWith("/load") ? "PUT" : "POST", body: sent } : {};
  const response = await node.fetch(accountOf(who), path, {
    ...init,
    headers: { accept: "text/html", ...headersOf(who) },
  });
  const text = await response.text();
  expect(text).not.toContain('"INTERNAL"');
  return { isAllowed: response.status !== 401 && response.status !== 403 && !ETCD_DENIAL.test(text), text };
}

async function runStatement(who: Name, text: string): Promise<Outcome> {
  const session = sessions.get(who) ?? expect.unreachable();
  try {
    return {
      isAllowed: true,
      text: JSON.stringify([await session.query(text)].flat().map(({ rows: all }): unknown => all)),
    };
  } catch (error) {
    const { code, message } = error as pg.DatabaseError;
    expect(code, message).toMatch(/^(?!57P|XX)\w{5}$/); // the session is intact
    return { isAllowed: code !== "42501", text: JSON.stringify([message, error]) };
  } finally {
    for (const reset of ["rollback", "discard all"]) await session.query(reset);
  }
}

/** All that a request could change: etcd's keys and leases, members, tablets, users, and every row. */
async function stateOf(): Promise<readonly string[]> {
  const state = [node.users.list({ limit: 100 }), node.users.roles.list(), node.users.isAuthEnabled].map((one) =>
    JSON.stringify(one),
  );
  const { directory } = node.server.node.coordination;
  for (const { name: entry, version } of directory.list("")) state.push(`${entry} ${version}`);
  for (const path of ["lease/leases", "cluster/member/list", "maintenance/alarm"])
    state.push(JSON.stringify(await node.administer(`/v3/${path}`, {}))); // the header has the revision
  const { service } = node.server.node.keyspace ?? expect.unreachable();
  for await (const page of rowsAt(service, EVERY_KEY, await newSnapshot(service)))
    for (const [key, value] of page)
      if (!key.toHex().startsWith(CATALOG_LEASES)) state.push(`${fromUtf8(key)} ${(value).toHex()}`);
  return state;
}

interface Case {
  readonly title: string;
  readonly callers: readonly Name[];
  readonly allowed: readonly Name[];
  readonly call: (who: Name) => Promise<Outcome>;
}

const from = (first: Level): readonly Name[] =>
  principals.filter((who) => levels.indexOf(levelOf[who]) >= levels.indexOf(first));

const cases: readonly Case[] = [
  ...Object.entries(rows).map(([title, row]): Case => {
    const usual = from(typeof row === "string" ? row : row[0]);
    const isException = (who: Name): boolean => exceptions[who]?.includes(title) === true;
    const allowed = principals.filter((who) => usual.includes(who) !== isException(who));
    return { title, callers: principals, allowed, call: (who) => callRoute(who, title, row) };
  }),
  ...[...matrixStatements.values()].flat().map(([first, title]): Case => {
    const callers = principals.filter((who) => !WITHOUT_SQL.includes(who));
    const isForGuests = !title.includes(" subscription "); // import/needs-users
    const allowed = callers.filter((who) => (who === "guest" ? isForGuests : from(first).includes(who)));
    return { title, callers, allowed, call: (who) => runStatement(who, title) };
  }),
];

test("every route has a row, and every row and exception a route", () => {
  expect(Object.keys(rows).sort()).toEqual([...node.server.routes].sort());
  expect(Object.keys(rows)).toEqual(expect.arrayContaining(Object.values(exceptions).flat()));
});

test("every class of statement that the parser knows has samples of that class", async () => {
  const types = await readFile(new URL("types.d.ts", import.meta.resolve("@pgsql/types")), "utf8");
  const tags = Array.from(types.matchAll(/^export interface (\w+Stmt) /gm), ([, tag = ""]) => tag);
  expect([...matrixStatements.keys(), ...nestedTags].sort()).toEqual(tags.sort());
  await loadParser();
  for (const [tag, samples] of matrixStatements)
    for (const [, text] of samples) expect(parseStatements(text).map((one) => tagOf(one.node))).toContain(tag);
});

test("the other principals get no session, and so run no statement", async () => {
  await expect(node.connectSql("reader", "althing", "wrong")).rejects.toMatchObject({ code: "28P01" });
  for (const who of WITHOUT_SQL.slice(1))
    await expect(node.connectSql(accountOf(who))).rejects.toMatchObject({ code: "42501" });
});

test("the checks can fail: a reader sees the secret values, and each kind of change alters the state", async () => {
  const reads = ["RPC /etcdserverpb.KV/Range", "MOUNT /v3", "select * from t where n = 1"];
  reads.push(...["calls", "files/"].map((path) => `MOUNT ${API_PREFIX}${path}`), `GET ${API_PREFIX}jobs`);
  for (const title of reads)
    expect((await cases.find((one) => one.title === title)?.call("reader"))?.text, title).toMatch(CANARY);
  const changes = [
    () => node.administer("/v3/kv/put", { key: btoa("probe") }),
    () => node.administer("roles", { name: "probe" }),
    () => node.fetch(node.root, "files/aaa/probe", { method: "PUT", body: "" }),
    () => runStatement("writer", "insert into spare values (2)"),
  ];
  for (const change of changes) {
    const before = await stateOf();
    await change();
    expect(await stateOf()).not.toEqual(before);
  }
});

// These run first, while the objects that the samples name still exist.
describe("is denied, changes nothing and discloses nothing", () => {
  let state: readonly string[] | undefined;
  const restricted = cases.filter(({ callers, allowed }) => allowed.length < callers.length);
  test.each(restricted)("$title", async ({ callers, allowed, call: send }) => {
    const denied = callers.filter((who) => !allowed.includes(who));
    const before = state ?? (await stateOf());
    const outcomes = await Promise.all(denied.map(send));
    state = await stateOf();
    expect(denied.filter((_, i) => outcomes[i]?.isAllowed)).toEqual([]);
    expect(outcomes.filter(({ text }) => CANARY.test(text))).toEqual([]);
    expect(state).toEqual(before);
  });
});

describe("is allowed, and discloses nothing to another tenant", () => {
  // A rotation invalidates the tokens of all principals, so it comes last.
  const isRotation = ({ title }: Case): number => Number(title.endsWith("tokens/rotate-key"));
  const ordered = cases.toSorted((a, b) => isRotation(a) - isRotation(b));
  test.each(ordered)("$title", async ({ allowed, call: send }) => {
    const denied: Name[] = [];
    for (const who of allowed) {
      const { isAllowed, text } = await send(who);
      if (!isAllowed) denied.push(who);
      if (!from("reader").includes(who)) expect(text, who).not.toMatch(CANARY);
    }
    if (node.users.isAuthEnabled) {
      await node.users.setAuthEnabled(false);
      sessions.set("guest", await node.connectSql("guest"));
    }
    expect(denied).toEqual([]);
  });
});
