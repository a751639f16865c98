/** A request for every RPC and HTTP route, and the first level that may send it. For tests and the fuzzer. */
import { utf8 } from "../../base/bytes.ts";
import * as auth from "../../coordination/auth-messages.ts";
import * as m from "../../coordination/messages.ts";
import { encodeKey } from "../../database/database-key.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { encodeCall } from "../../database/remote/call-wire.ts";
import { writePrefix } from "../../wire/inode-wire.ts";
import { permissionsOf } from "./secured-node.ts";

/** Each level may do what those before it may. `tenant` has all data permissions, but on other resources. */
export const levels = ["anonymous", "tenant", "reader", "writer", "administrator"] as const;
export type Level = (typeof levels)[number];
/** The first level that is allowed, and a request: its body, or its path and body. `{}` in a path becomes 999. */
export type Row = Level | readonly [Level, body: object | undefined, path?: string];

const key = utf8("a/key");
const name = utf8("a/lock");
const leader = { name, key, rev: 1 };
const file = { path: "aaa/file" };
const upload = { ...file, upload: "none" };
export const bucket = { bucket: "aaa" };
export const grant = { permissions: permissionsOf(["read etcd:canary"]) };
const [user, role] = ["999", "999"];
export const put = { statements: [{ type: "put", key: { text: "a/key" }, value: { text: "" } }] };
const read = { type: "read", step: { type: "read", keys: [encodeKey("read", "a/key", 100)] } } as const;
const call = { handle: new Uint8Array(16), number: 1, isRetry: false, options: { level: "serializable" } } as const;

export const staging = { id: "job", staging: "aaa/.althing-job-job" };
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
export const job = {
  ...{ ...staging, name: "job", createdMs: 0, stages: [stage], inputs: [], rows: null, programHash: "", params: {} },
  ...{ output: { type: "cluster", path: "aaa/out" }, partitions: null },
  ...{ memoryMb: 64, maxAttempts: 1, taskTimeoutMs: 1_000, priority: 1, compress: false },
};
const inode = { ...bucket, file: { path: "file", inode: "7" } };
const entry = { parent: { path: "", inode: "1" }, name: "file" };
const inSession = { ...bucket, session: "0".repeat(24) };
const change = { ...inSession, slot: 0, sequence: 1 };
const range = { kind: "flock", owner: "1", from: 0 };
export const run = { id: "run", saga: "aaa", version: 1, seed: "1", createdMs: 0 };

function under(prefix: string, rows: Readonly<Record<string, Row>>): Readonly<Record<string, Row>> {
  return Object.fromEntries(Object.entries(rows).map(([path, row]) => [prefix + path, row]));
}

function each(row: Row, paths: string): Readonly<Record<string, Row>> {
  return Object.fromEntries(paths.split(" ").map((path) => [path, row]));
}

export const rows: Readonly<Record<string, Row>> = {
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
    ...under("Auth/Auth", each("administrator", "Enable Disable")),
    ...under("Auth/", {
      ...each(["administrator", auth.NameRequest.encode({ name: "added" })], "UserAdd RoleAdd"),
      ...each("administrator", "UserList RoleList"),
      UserChangePassword: ["administrator", auth.UserChangePasswordRequest.encode({ name: user, password: "new" })],
      ...each(["administrator", auth.UserGrantRoleRequest.encode({ user, role })], "UserGrantRole UserRevokeRole"),
      RoleGrantPermission: ["administrator", auth.RoleGrantPermissionRequest.encode({ name: role, perm: { key } })],
      RoleRevokePermission: ["administrator", auth.RoleRevokePermissionRequest.encode({ role, key: utf8("canary") })],
      ...each(["administrator", auth.NameRequest.encode({ name: user })], "UserGet RoleGet UserDelete RoleDelete"),
    }),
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
    ...each("anonymous", "/ /_althing /_althing/ok-to-stop"),
    "/v3": ["reader", { key: btoa("a/key") }, "/v3/kv/range"],
  }),
  ...under(`MOUNT ${API_PREFIX}`, {
    "": ["tenant", undefined, "limits"],
    node: "reader",
    "node/instance": "anonymous",
    calls: ["reader", encodeCall({ ...call, action: read })],
    "files/": ["reader", undefined, "files/aaa/file"],
    "inodes/read": ["reader", { ...inode, from: 0, to: 6 }],
    "inodes/write": ["reader", writePrefix({ ...change, ...inode, ranges: [] })],
    "job-sql/load": ["writer", new Uint8Array(0), "job-sql/load?table=table:spare&mode=append&job=load"],
    "job-sql/rows": ["reader", { input: "table:t", at: 1 }],
    "runs/": ["writer", undefined, "runs/1/job?ranges=a/b/0/1"],
  }),
  ...under(`GET ${API_PREFIX}`, {
    ca: "anonymous",
    ...each("reader", "sessions statements"),
    ...each("reader", "file-sessions file-sessions/{}/locks"),
    debug: "administrator",
    ...each("tenant", "limits whoami console/permissions"),
    ...each("reader", "tablets nodes transactions transactions/{} tasks console/sql"),
    // These omit what the principal may not read. See `job-saga-access.test.ts`.
    ...each("tenant", "jobs console/jobs"),
    "two-phase-commit/transactions": "tenant",
    ...under("two-phase-commit/transactions/", each("reader", "{} {}/outcome")),
    "saga-runs": "tenant",
    "saga-runs/{}": ["tenant", undefined, "saga-runs/run"],
    "saga-runs/{}/result": ["tenant", undefined, "saga-runs/run/result?timeoutMs=1"],
    "saga-runs/{}/events": "tenant", // the stream of `run` would not end. See `saga-runs.test.ts`
    "console/schedules": "reader",
    "console/sagas/{}": ["tenant", undefined, "console/sagas/run"],
    "jobs/{}": ["reader", undefined, "jobs/job"],
    "jobs/{}/log": ["reader", undefined, "jobs/job/log"],
    "console/jobs/{}": ["reader", undefined, "console/jobs/job"],
    branches: "tenant", // it omits what the principal may not see
    "branches/{}": "reader",
    "branch-diff": ["administrator", undefined, "branch-diff?from=none&to=main&id=1"],
    scrub: "reader",
    "events/subscriptions": "tenant", // it omits what the principal may not read
    "events/webhooks": "administrator",
    encryption: "reader",
    settings: "reader",
    replication: "reader",
    "ok-to-stop": ["reader", undefined, "ok-to-stop?nodes=1"],
    ...under("backups/", each("reader", "jobs jobs/{} schedules")),
    ...each("reader", "imports imports/{}"),
    "settings/{}": ["reader", undefined, "settings/replication.factor"],
    upgrade: "reader",
    "console/keys": ["reader", undefined, "console/keys?prefix=a/"],
    ...each("administrator", "users users/{} roles roles/{} console/leases snapshots audit audit/verify"),
  }),
  ...under(`POST ${API_PREFIX}`, {
    ...each("anonymous", "login join"),
    "join-tokens": "administrator",
    ...under("backups/", each("administrator", "jobs jobs/{}/cancel restores schedules schedules/{}/delete")),
    ...each("administrator", "imports imports/check imports/{}/cutover imports/{}/cancel"),
    ...under("sessions/{}/", each("administrator", "cancel terminate")),
    "upgrade/finalize": "administrator",
    ...each("tenant", "tokens/narrow console/token files/buckets"),
    "transactions/run": ["writer", put],
    ...under("transactions/", each("tenant", "begin {}/run {}/commit {}/rollback")), // see `access-limits.test.ts`
    ...under("tablets/{}/", each("administrator", "split merge move unpin")),
    ...each("administrator", "nodes/{}/drain nodes/{}/place transactions/{}/resolve console/dev"),
    ...each("administrator", "access-keys/{}/remove auth/enable auth/disable roles/{}/remove tokens/rotate-key"),
    ...each(["administrator", { name: "created" }], "users roles"),
    ...under("users/{}/", each("administrator", "remove access-keys tokens tokens/{}/remove")),
    "users/{}/password": ["administrator", { password: "new" }],
    ...each(["administrator", { permissions: permissionsOf(["users cluster"]) }], "users/{}/grant roles/{}/grant"),
    ...each(["administrator", grant], "users/{}/revoke roles/{}/revoke"),
    ...under("events/", {
      subscribe: ["writer", { namespace: "default", saga: "aaa", version: 1, source: { ...bucket, prefix: "none/" } }],
      unsubscribe: ["writer", { name: "default/none" }],
      "set-webhook": ["administrator", { name: "hook", url: "http://127.0.0.1:1" }],
      "remove-webhook": ["administrator", { name: "hook" }],
    }),
    ...under("branches/{}/", each("administrator", "reset delete credentials")),
    "branches/{}/create": ["administrator", { from: "none" }],
    "scrub/run": ["administrator", {}],
    "encryption/rotate": ["administrator", {}],
    "settings/{}/set": ["administrator", { value: "3" }, "settings/replication.factor/set"],
    "settings/{}/reset": ["administrator", {}, "settings/replication.factor/reset"],
    "console/sql": ["reader", { text: "select 1" }],
    "console/allowed": ["tenant", { checks: [{ action: "read", type: "bucket", name: "aaa/file" }] }],
    ...under("console/sql/", {
      cancel: ["tenant", { id: "none" }],
      plan: ["reader", { text: "select 1" }],
      export: ["reader", { text: "select 1" }],
      import: ["reader", { table: "t", fileName: "t.csv", base64: "", options: {}, isPreview: true }],
    }),
    "console/versions": ["reader", file],
    "console/parquet": ["reader", file],
    ...under("job-sql/", {
      check: ["writer", { table: "table:spare", mode: "append" }],
      withdraw: ["writer", { table: "table:spare", job: "job" }],
      ranges: ["reader", { input: "table:t", at: 1 }],
    }),
    "job-uploads": ["writer", staging],
    ...under("job-uploads/{}/", {
      renew: ["writer", {}, "job-uploads/staged/renew"],
      abandon: ["writer", {}, "job-uploads/staged/abandon"],
      delete: ["writer", {}, "job-uploads/staged/delete"],
    }),
    jobs: ["writer", { header: job }],
    "jobs/{}/cancel": ["writer", {}, "jobs/job/cancel"],
    ...under("snapshots/", {
      hold: ["reader", { id: "OWN", input: "table:t" }],
      heartbeat: ["writer", { id: "held", beat: 1 }],
      release: ["writer", { id: "released" }],
      parts: ["reader", { from: { text: "a/a" }, to: { text: "a/b" }, at: 1 }],
    }),
    ...under("sagas/", {
      start: ["writer", run],
      send: ["writer", { run: "run", id: "1", type: "signal", name: "go", sentMs: 0 }],
      resume: ["writer", { run: "run", reason: "operator" }],
      views: ["tenant", { runs: ["run"], isBrief: false }],
      entries: ["tenant", { run: "run" }],
      updates: ["tenant", { run: "run", query: 0 }],
      ...each("tenant", "list deployed access"),
    }),
    ...under("two-phase-commit/", {
      ...each("writer", "scan transactions/{}/forget"),
      "transactions/{}/resolve": ["writer", { decision: "abort", reason: "test" }],
    }),
    "saga-runs": ["writer", { saga: "aaa" }],
    "saga-runs/{}/signal": ["writer", { name: "go" }, "saga-runs/run/signal"],
    "saga-runs/{}/cancel": ["writer", {}, "saga-runs/run/cancel"],
    ...under("console/sagas/{}/", {
      ...each("tenant", "retry resume pause skip"), // they first read the run, and then use `send` or `resume`

      decide: ["writer", { path: "go", ok: true }, "console/sagas/run/decide"],
    }),
    ...under("console/schedules/", {
      ...each(["writer", { id: "none", cron: "0 8 * * *", saga: "aaa" }], "create update"),
      ...each(["writer", { id: "none" }], "pause resume delete"),
    }),
    "file-sessions/{}/terminate": "administrator",
    // A change gets as far as its session, which has ended. `inode-access.test.ts` checks the permissions for paths.
    ...under("inodes/", {
      ...each(["reader", { ...bucket, path: "file" }], "resolve statfs"),
      ...each(["reader", inode], "getattr xattrs"),
      lookup: ["reader", { ...bucket, ...entry }],
      readdir: ["reader", { ...bucket, directory: entry.parent, limit: 10 }],
      "data-ranges": ["reader", { ...inode, from: 0, limit: 1 }],
      "open-session": ["reader", { ...bucket, client: "matrix" }],
      heartbeat: ["reader", { ...inSession, beat: 1 }],
      "end-session": ["reader", inSession],
      cancel: ["reader", change],
      create: ["reader", { ...change, ...entry, type: "file" }],
      ...each(["reader", { ...change, ...inode }], "setattr release"),
      ...each(["reader", { ...change, ...entry }], "unlink rmdir"),
      link: ["reader", { ...change, ...inode, ...entry }],
      rename: ["reader", { ...change, from: entry, to: entry }],
      setxattr: ["reader", { ...change, ...inode, name: "user.a", value: null }],
      "punch-hole": ["reader", { ...change, ...inode, from: 0, to: 1 }],
      lock: ["reader", { ...change, ...inode, lock: { ...range, type: "read", pid: 1 } }],
      unlock: ["reader", { ...change, ...inode, lock: range }],
      "test-lock": ["reader", { ...inSession, ...inode, lock: { ...range, type: "read", pid: 1 } }],
    }),
    ...under("files/", {
      health: "reader",
      ...each(["reader", file], "stat list usage quota quotas snapshots trash locate uploads"),
      link: ["reader", { ...file, ttlMs: 1_000 }],
      "trash-days": ["reader", bucket],
      erasure: ["reader", bucket],
      presign: ["reader", { ...file, method: "GET", expiresInMs: 1_000 }],
      "object-lock": ["reader", bucket],
      ...each(["writer", file], "restore empty-trash start-upload"),
      ...each(["writer", upload], "parts abort-upload"),
      ...each(["writer", { from: "aaa/none", to: "aaa/other" }], "copy rename"),
      "complete-upload": ["writer", { ...upload, parts: [] }],
      remove: ["writer", { paths: ["aaa/none"] }],
      ...each(["administrator", bucket], "create-bucket remove-bucket cors"),
      ...each(["administrator", { path: "aaa", name: "one" }], "make-snapshot remove-snapshot"),
    }),
  }),
};
