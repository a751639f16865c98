/**
 * Every RPC, HTTP route and class of SQL statement, for five principals. The routes come from the running node, so a
 * route without a row here fails. `protocols/s3/permission-matrix.test.ts` does the same for the operations of S3.
 *
 * A request counts as allowed unless it fails with an authentication or permission error. Administrative samples name
 * objects that do not exist, so they change nothing.
 */
import { connect } from "node:http2";
import { afterAll, beforeAll, expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { defaultLimits } from "../config/limits.ts";
import * as auth from "../coordination/auth-messages.ts";
import * as m from "../coordination/messages.ts";
import { encodeKey } from "../database/database-key.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { encodeCall } from "../database/remote/call-wire.ts";
import { frameMessage } from "../protocols/grpc/message.ts";
import { statementActions } from "../sql/execution/statement-permissions.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

/** Each principal may do what those before it may. `tenant` has all data permissions, but on other resources. */
const principals = ["anonymous", "tenant", "reader", "writer", "administrator"] as const;
type Name = (typeof principals)[number];
/** The first principal that is allowed, and a request: its body, or its path and body. */
type Row = Name | readonly [Name, body: object | undefined, path?: string];

const key = utf8("a/key");
const name = utf8("a/lock");
const leader = { name, key, rev: 1 };
const file = { path: "aaa/file" };
const upload = { ...file, upload: "none" };
const bucket = { bucket: "aaa" };
const put = { statements: [{ type: "put", key: { text: "a/key" }, value: { text: "" } }] };
const read = { type: "read", step: { type: "read", keys: [encodeKey("read", "a/key", 100)] } } as const;
const call = { handle: new Uint8Array(16), number: 1, isRetry: false, options: { level: "serializable" } } as const;

const staging = { id: "job", staging: "aaa/.althing-job-job" };
const stage = {
  name: "job",
  inputs: [],
  hasReduce: false,
  isSorted: false,
  suffix: "",
  outputs: {},
  badRecordsMax: 0,
  sideFiles: {},
};
const job = {
  ...{ ...staging, name: "job", createdMs: 0, stages: [stage], inputs: [], rows: null, programHash: "", params: {} },
  ...{ output: { type: "cluster", path: "aaa/out" }, partitions: null },
  ...{ memoryMb: 64, maxAttempts: 1, taskTimeoutMs: 1_000, priority: 1, compress: false },
};
const run = { id: "run", saga: "aaa", version: 1, seed: "1", createdMs: 0 };

function under(prefix: string, rows: Readonly<Record<string, Row>>): Readonly<Record<string, Row>> {
  return Object.fromEntries(Object.entries(rows).map(([path, row]) => [prefix + path, row]));
}

function each(row: Row, paths: string): Readonly<Record<string, Row>> {
  return Object.fromEntries(paths.split(" ").map((path) => [path, row]));
}

const rows: Readonly<Record<string, Row>> = {
  ...under("RPC /etcdserverpb.", {
    "KV/Range": ["reader", m.RangeRequest.encode({ key })],
    "KV/Put": ["writer", m.PutRequest.encode({ key })],
    "KV/DeleteRange": ["writer", m.DeleteRangeRequest.encode({ key })],
    "KV/Txn": ["writer", m.TxnRequest.encode({ failure: [{ request: { type: "requestPut", value: { key } } }] })],
    "KV/Compact": ["administrator", m.CompactionRequest.encode({ revision: 2 ** 40 })],
    "Watch/Watch": ["reader", m.WatchRequest.encode({ requestUnion: { type: "createRequest", value: { key } } })],
    "Lease/LeaseRevoke": ["writer", m.LeaseRevokeRequest.encode({ id: 2n })],
    "Lease/LeaseKeepAlive": ["writer", m.LeaseKeepAliveRequest.encode({ id: 1n })],
    "Lease/LeaseTimeToLive": ["writer", m.LeaseTimeToLiveRequest.encode({ id: 1n })],
    ...each("tenant", "Lease/LeaseLeases Cluster/MemberList Maintenance/Status Auth/AuthStatus"),
    "Maintenance/Alarm": ["administrator", m.AlarmRequest.encode({ action: m.AlarmAction.DEACTIVATE, alarm: 1 })],
    ...under("Cluster/Member", each("administrator", "Add Remove Update Promote")),
    ...under("Maintenance/", each("administrator", "Defragment Hash HashKV Snapshot MoveLeader")),
    "Auth/Authenticate": ["anonymous", auth.AuthenticateRequest.encode({ name: "nobody", password: "wrong" })],
    "Auth/UserAdd": ["administrator", auth.UserAddRequest.encode({ name: "not/valid" })],
    ...under("Auth/Auth", each("administrator", "Enable Disable")),
    ...under("Auth/User", each("administrator", "Get List Delete ChangePassword GrantRole RevokeRole")),
    ...under("Auth/Role", each("administrator", "Add Get List Delete GrantPermission RevokePermission")),
    "Lease/LeaseGrant": ["tenant", m.LeaseGrantRequest.encode({ ttl: 60 })],
  }),
  ...under("RPC /v3", {
    "lockpb.Lock/Lock": ["writer", m.LockRequest.encode({ name, lease: 1n })],
    "lockpb.Lock/Unlock": ["writer", m.UnlockRequest.encode({ key })],
    "electionpb.Election/Campaign": ["writer", m.CampaignRequest.encode({ name, lease: 1n })],
    "electionpb.Election/Proclaim": ["writer", m.ProclaimRequest.encode({ leader })],
    "electionpb.Election/Resign": ["writer", m.ResignRequest.encode({ leader })],
    ...under("electionpb.Election/", each(["reader", m.LeaderRequest.encode({ name })], "Leader Observe")),
  }),
  ...under("RPC /grpc.health.v1.Health/", each("anonymous", "Check Watch")),
  ...under("GET ", each("anonymous", "/livez /_althing/livez /readyz /_althing/readyz /health /version")),
  ...under("GET ", each("reader", "/metrics /_althing/metrics")),
  ...under("MOUNT ", {
    ...each("anonymous", "/ /_althing"),
    "/v3": ["reader", { key: btoa("a/key") }, "/v3/kv/range"],
  }),
  ...under(`MOUNT ${API_PREFIX}`, {
    "": ["tenant", undefined, "limits"],
    node: "reader",
    "node/instance": "anonymous",
    calls: ["reader", encodeCall({ ...call, action: read })],
    "files/": ["reader", undefined, "files/aaa/file"],
    "keyspace/copy": "administrator",
    "blobs/": ["administrator", undefined, "blobs/hold"],
    "runs/": ["writer", undefined, "runs/1/job?ranges=a/b/0/1"],
  }),
  ...under(`GET ${API_PREFIX}`, {
    ca: "anonymous",
    ...each("tenant", "limits whoami"),
    ...each("reader", "tablets nodes transactions transactions/{} tasks console/sql"),
    // These omit what the principal may not read. See `job-saga-access.test.ts`.
    ...each("tenant", "jobs console/jobs console/sagas console/sagas/{}"),
    "jobs/{}": ["reader", undefined, "jobs/job"],
    "jobs/{}/log": ["reader", undefined, "jobs/job/log"],
    "console/jobs/{}": ["reader", undefined, "console/jobs/job"],
    "console/keys": ["reader", undefined, "console/keys?prefix=a/"],
    ...each("administrator", "users users/{} roles roles/{} console/leases audit audit/verify"),
  }),
  ...under(`POST ${API_PREFIX}`, {
    ...each("anonymous", "login join"),
    "join-tokens": "administrator",
    ...each("tenant", "tokens/narrow console/token files/buckets"),
    "transactions/run": ["writer", put],
    ...under("transactions/", each("tenant", "begin {}/run {}/commit {}/rollback")), // see `access-limits.test.ts`
    ...under("tablets/{}/", each("administrator", "split merge move unpin")),
    ...each("administrator", "nodes/{}/drain nodes/{}/place transactions/{}/resolve console/dev"),
    ...each("administrator", "users roles access-keys/{}/remove auth/enable auth/disable"),
    ...under("users/{}/", each("administrator", "remove grant revoke password access-keys tokens tokens/{}/remove")),
    ...under("roles/{}/", each("administrator", "remove grant revoke")),
    "console/sql": ["reader", { text: "select 1" }],
    "console/versions": ["reader", file],
    "job-uploads": ["writer", staging],
    ...under("job-uploads/{}/", {
      renew: ["writer", {}, "job-uploads/staged/renew"],
      delete: ["writer", {}, "job-uploads/staged/delete"],
    }),
    jobs: ["writer", { header: job }],
    "jobs/{}/cancel": ["writer", {}, "jobs/job/cancel"],
    ...under("snapshots/", {
      hold: ["reader", { id: "reader", input: "table:t" }],
      heartbeat: ["writer", { id: "held", beat: 1 }],
      release: ["writer", { id: "released" }],
      parts: ["reader", { from: { text: "a/a" }, to: { text: "a/b" }, at: 1 }],
    }),
    ...under("sagas/", {
      start: ["writer", run],
      send: ["writer", { run: "run", id: "1", type: "signal", name: "go", sentMs: 0 }],
      resume: ["writer", { run: "run", reason: "operator" }],
      ...each("tenant", "views entries list deployed access"),
    }),
    ...under("console/sagas/{}/", {
      ...each("tenant", "retry resume pause skip"), // they first read the run, and then use `send` or `resume`
      compensate: ["writer", {}, "console/sagas/run/compensate"],
      answer: ["writer", { name: "go", ok: true }, "console/sagas/run/answer"],
    }),
    ...under("files/", {
      health: "reader",
      ...each(["reader", file], "stat list usage quota quotas snapshots trash locate uploads"),
      link: ["reader", { ...file, ttlMs: 1_000 }],
      "trash-days": ["reader", bucket],
      ...each(["writer", file], "restore empty-trash start-upload"),
      ...each(["writer", upload], "parts abort-upload"),
      ...each(["writer", { from: "aaa/none", to: "aaa/other" }], "copy rename"),
      "complete-upload": ["writer", { ...upload, parts: [] }],
      remove: ["writer", { paths: ["aaa/none"] }],
      ...each(["administrator", bucket], "create-bucket remove-bucket"),
      ...each(["administrator", { path: "aaa", name: "one" }], "make-snapshot remove-snapshot"),
    }),
  }),
};

/** A lease needs the permission to write some key, which the reader lacks and the tenant has. */
const exceptions: Readonly<Record<string, readonly Name[]>> = {
  "RPC /etcdserverpb.Lease/LeaseGrant": ["tenant", "writer", "administrator"],
  // The first allowed principal owns the hold.
  [`POST ${API_PREFIX}snapshots/hold`]: ["reader", "administrator"],
};

/** By the tag of the parse tree. */
const statements: Readonly<Record<string, readonly (readonly [Name, string])[]>> = {
  TransactionStmt: [["reader", "begin"]],
  VariableSetStmt: [["reader", "set transaction_read_only = off"]],
  VariableShowStmt: [["reader", "show all"]],
  DiscardStmt: [["reader", "discard all"]],
  DeallocateStmt: [["reader", "deallocate all"]],
  ClosePortalStmt: [["reader", "close all"]],
  UnlistenStmt: [["reader", "unlisten *"]],
  ConstraintsSetStmt: [["reader", "set constraints all immediate"]],
  CheckPointStmt: [["reader", "checkpoint"]],
  SelectStmt: [
    ["reader", "select * from t where n = 1"],
    ["writer", "select * from t for update"],
    ["writer", "select * from (select * from t for share) s"],
    ["writer", "with gone as (delete from t where n = 9 returning n) select 1"],
    ["writer", "select nextval('s')"],
    ["writer", "select setval('s', 5)"],
    ["writer", "select * from counting"],
    ["writer", "select pg_notify('c', '')"],
    ["administrator", "select * into copied from t"],
  ],
  PrepareStmt: [["reader", "prepare q as select * from t"]],
  ExecuteStmt: [["writer", "prepare d as delete from t where n = 9; execute d"]],
  DeclareCursorStmt: [["writer", "begin; declare c cursor for select * from t for update; fetch c"]],
  FetchStmt: [["reader", "begin; declare c cursor for select * from t; fetch c"]],
  CopyStmt: [
    ["reader", "copy t to stdout"],
    ["writer", "copy t from stdin"],
    ["writer", "copy (delete from t where n = 9 returning n) to stdout"],
  ],
  ExplainStmt: [
    ["reader", "explain delete from t"],
    ["writer", "explain analyze delete from t where n = 9"],
    ["writer", "explain analyze with gone as (delete from t where n = 9 returning n) select 1"],
    ["administrator", "explain analyze create table explained as select 1"],
  ],
  ListenStmt: [["reader", "listen c"]],
  LockStmt: [
    ["reader", "begin; lock t in access share mode"],
    ["writer", "begin; lock t"],
  ],
  InsertStmt: [["writer", "insert into t values (2) on conflict do nothing"]],
  UpdateStmt: [["writer", "update t set n = n"]],
  DeleteStmt: [["writer", "delete from t where n = 9"]],
  MergeStmt: [["writer", "merge into t using (select 9 as n) s on s.n = t.n when matched then delete"]],
  NotifyStmt: [["writer", "notify c"]],
  VacuumStmt: [["writer", "analyze t"]],
  "all others": [
    ...["create table u (n int)", "create table v as select 1", "create index concurrently on t (n)", "truncate u"],
    ...["alter table t add m int", "comment on table t is ''", "reindex table t", "create extension pgcrypto"],
    ...["drop table u", "create schema x", "create database made", "drop database made", "grant all on t to public"],
  ].map((text) => ["administrator", text]),
};

let node: SecuredNode;
const accounts = new Map<Name, Account>([["anonymous", { name: "nobody", token: "" }]]);

beforeAll(async () => {
  const dev = { around: <T>(network: T): T => network, states: {}, request: () => undefined };
  node = await SecuredNode.open({ dev }, { ...defaultLimits, loginFailuresMax: 1_000 }); // every statement fails one login
  const reads = ["read etcd:a/*", "read keyspace:a/*", "connect,read database:althing", "read,list bucket:aaa"];
  reads.push("read saga:*", "read queue:*", "monitor cluster");
  const writes = ["write etcd:a/*", "write keyspace:a/*", "write database:althing", "write,delete bucket:aaa"];
  writes.push("start,signal,work saga:*", "submit,cancel queue:*");
  const others = ["etcd:b/*", "keyspace:b/*", "database:bbb", "bucket:bbb", "saga:bbb", "queue:bbb"];
  accounts.set("tenant", await node.addUser("tenant", ...others.map((resource) => `all ${resource}`)));
  accounts.set("reader", await node.addUser("reader", ...reads));
  const writer = await node.addUser("writer", ...reads, ...writes);
  accounts.set("writer", writer).set("administrator", await node.addUser("administrator", "admin"));
  for (const ID of [1, 2]) await node.post(writer, "/v3/lease/grant", { ID, TTL: 3_600 });
  await node.post(writer, "/v3/election/campaign", { name: btoa("a/lock"), lease: 1 });
  await node.administer("files/create-bucket", bucket);
  await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: "contents" });
  for (const body of [staging, { id: "staged", staging: "aaa/.althing-job-staged" }])
    await node.post(writer, "job-uploads", body);
  await node.post(writer, "jobs", { header: job });
  await node.post(writer, "sagas/start", run);
  for (const id of ["held", "released"]) await node.post(writer, "snapshots/hold", { id, input: "table:t" });
  const sql = await node.connectSql("administrator");
  await sql.query("create table t (n int primary key); insert into t values (1); create sequence s");
  await sql.query("create view counting as select nextval('s')");
});
afterAll(() => node.close());

/** Resolves at the first message or the status, whichever comes first. */
function isRpcAllowed({ token }: Account, path: string, request: Uint8Array): Promise<boolean> {
  const session = connect(node.endpoint);
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc" };
  const stream = session.request(token === "" ? headers : { ...headers, token });
  stream.write(frameMessage(request));
  return new Promise<boolean>((resolve, reject) => {
    const onHeaders = (fields: Readonly<Record<string, unknown>>): void => {
      if (fields["grpc-status"] === undefined) return;
      resolve(!/permission denied|user name is empty|invalid auth token/.test(String(fields["grpc-message"])));
    };
    stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
    stream.on("data", (message: Buffer) => resolve(!message.includes("permission denied")));
  }).finally(() => session.destroy());
}

async function isAllowed(account: Account, route: string, row: Row): Promise<boolean> {
  const [kind = "", template = ""] = route.split(" ");
  const [, body, path = template.replaceAll("{}", "999")] = typeof row === "string" ? [] : row;
  if (kind === "RPC") return await isRpcAllowed(account, path, body instanceof Uint8Array ? body : new Uint8Array(0));
  const sent = body instanceof Uint8Array ? Buffer.from(body) : JSON.stringify(body ?? {});
  const isPost = kind === "POST" || body !== undefined;
  const response = await node.fetch(account, path, isPost ? { method: "POST", body: sent } : {});
  if (path.startsWith("/v3") && response.status === 400) return !(await response.text()).includes("user name is empty");
  await response.body?.cancel();
  return response.status !== 401 && response.status !== 403;
}

async function isStatementAllowed(user: string, text: string): Promise<boolean> {
  try {
    const client = await node.connectSql(user);
    try {
      await client.query(text);
    } finally {
      await client.end();
    }
    return true;
  } catch (error) {
    return !["42501", "28P01"].includes(String((error as { readonly code?: unknown }).code));
  }
}

async function allowedOf(check: (account: Account) => Promise<boolean>): Promise<readonly Name[]> {
  const allowed: Name[] = [];
  for (const [principal, account] of accounts) if (await check(account)) allowed.push(principal);
  return allowed;
}

const from = (first: Name): readonly Name[] => principals.slice(principals.indexOf(first));

test("every route and class of statement has a row, and every row a route", () => {
  expect(Object.keys(rows).sort()).toEqual([...node.server.routes].sort());
  expect(Object.keys(statements)).toEqual(expect.arrayContaining([...statementActions.keys()]));
});

test.each(Object.entries(rows))("%s", async (route, row) => {
  const expected = exceptions[route] ?? from(typeof row === "string" ? row : row[0]);
  expect(await allowedOf((account) => isAllowed(account, route, row))).toEqual(expected);
});

test.each(Object.values(statements).flat())("from %s on: %s", async (first, text) => {
  expect(await allowedOf(({ name: user }) => isStatementAllowed(user, text))).toEqual(from(first));
});
