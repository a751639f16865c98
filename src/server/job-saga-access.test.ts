/**
 * No permission can be widened through a job, a saga or a held snapshot, and the audit log records the attempts.
 * `test/e2e/jobs/job-confinement.test.ts` runs hostile jobs.
 */
// @slow
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { fromBase64 } from "../base/base64.ts";
import { fromUtf8 } from "../base/bytes.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { connect } from "../client.ts";
import { defaultTimings } from "../config/limits.ts";
import { internalDatabase } from "../database/database.ts";
import type { Key } from "../database/database-key.ts";
import { type CallAction, decodeCallResponse, encodeCall } from "../database/remote/call-wire.ts";
import { NO_KEYS } from "../database/reserved-rows.ts";
import { textValues } from "../database/value-codec.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import { JobClient } from "../jobs/cluster/job-client.ts";
import { KeyspaceStorage } from "../jobs/keyspace-storage.ts";
import { containsKey } from "../keyspace/key-range.ts";
import type { JobHeader } from "../mapreduce/cluster/job-rows.ts";
import { ABANDONED_MS, JobStore } from "../mapreduce/cluster/job-store.ts";
import type { StorageLocation, StoredFile } from "../mapreduce/job-storage.ts";
import { jobIdOf } from "../saga/job-ids.ts";
import { type EngineOptions, openEngine, saga } from "../saga.ts";
import { taskPermissions } from "../services/job-permissions.ts";
import { TableAccess } from "../services/table-access.ts";
import { chunkRange, storageOfKey } from "../sql/storage/row-keys.ts";
import { openTransactionManager } from "../two-phase-commit.ts";
import type { IsolationLevel } from "../txn/transaction-service.ts";
import { type Account, PASSWORD, SecuredNode } from "./testing/secured-node.ts";

const DENIED = { code: "ACCESS_DENIED" };
const CONFINED: Confinement = { type: "bubblewrap", command: [] };
let confinement: Confinement = CONFINED;
let node: SecuredNode;
let anna: Account;

beforeAll(async () => {
  node = await SecuredNode.open({ jobConfinement: () => Promise.resolve(confinement) });
  const data = ["all bucket:aaa", 'all keyspace:["a"]*', "read database:shop"];
  anna = await node.addUser("anna", "submit queue:default", ...data);
});
afterAll(() => node.close());

async function clientOf({ token }: Account) {
  const client = await connect(node.endpoint, { token });
  onTestFinished(() => client.close());
  return client;
}

const rowsOf = async (account: Account) =>
  internalDatabase((await clientOf(account)).db).withValues(textValues, "reserved");
const jobsOf = ({ token }: Account): JobClient => new JobClient({ urls: [node.endpoint], credentials: { token } });

describe("jobs", () => {
  let count = 0;
  const stage = {
    ...{ name: "job", inputs: [], hasReduce: false, isSorted: false, partitions: undefined, output: undefined },
    ...{ suffix: "", outputs: {}, badRecordsMax: 0, sideFiles: {} },
  };
  const reading = (type: StorageLocation["type"], ...paths: readonly string[]): Partial<JobHeader> => ({
    inputs: [[paths.map((path) => ({ type, path }))]],
  });
  const headerOf = (more: Partial<JobHeader>, id = `job${count++}`): JobHeader => ({
    ...{ id, name: "job", createdMs: 0, stages: [stage], inputs: [], rows: null, programHash: "", params: {} },
    ...{ output: { type: "cluster", path: "aaa/out" }, staging: `aaa/.althing-job-${id}`, partitions: null },
    ...{ memoryMb: 64, maxAttempts: 1, taskTimeoutMs: 1_000, priority: 1, compress: false, ...more },
  });
  const submit = async (account: Account, more: Partial<JobHeader> = {}): Promise<string> => {
    const header = headerOf(more);
    await jobsOf(account).beginUpload(header);
    await jobsOf(account).submit(header, undefined);
    return header.id;
  };
  const side = (type: StorageLocation["type"], path: string): Partial<JobHeader> => ({
    stages: [{ ...stage, sideFiles: { one: { type, file: { path, size: 1, version: "" } } } }],
  });

  test.each<readonly [string, Partial<JobHeader>]>([
    ["another bucket", reading("cluster", "aaa/in/", "bbb/in/")],
    ["a pattern there", reading("cluster", "bbb/*.txt")],
    ["a side file there", side("cluster", "bbb/secret")],
    ["other rows", reading("keyspace", '["b"]')],
    ["all rows", reading("keyspace", "")],
    ["a table of another database", reading("keyspace", "table:secrets")],
    ["output in another bucket", { output: { type: "cluster", path: "bbb/out" } }],
    ["output in other rows", { rows: '["b"]' }],
    ["a pointer in other rows", { rows: '["a","out"]', pointer: '["b"]' }],
    ["another queue", { queue: "nightly" }],
    ["the network", { network: true }],
    ["s3:// without declaring the network", { ...reading("s3", "s3://x/y"), network: false }],
  ])("job-access/within-submitter rejects %s", async (_, more) => {
    await expect(submit(anna, more)).rejects.toMatchObject(DENIED);
  });

  test("job-access/no-guest-task: a job gets the network only while its tasks cannot be guests", async () => {
    const open = await SecuredNode.open({ guestAccess: "data" });
    onTestFinished(() => open.close());
    const { token } = await open.addUser("ben", "submit,network queue:default", "all bucket:aaa");
    const jobs = new JobClient({ urls: [open.endpoint], credentials: { token } });
    const header = headerOf({ network: true });
    await jobs.beginUpload(header);
    await expect(jobs.submit(header, undefined)).rejects.toThrow("`althing auth enable` ends guest access");
    await open.users.setAuthEnabled(true);
    await jobs.submit(header, undefined);
  });

  test.each<readonly [string, Partial<JobHeader>]>([
    ["a local input", reading("local", "/etc/passwd")],
    ["a local side file", side("local", "/etc/passwd")],
    ["a local output", { output: { type: "local", path: "/tmp/out" } }],
    ["a path that leaves its bucket", reading("cluster", "aaa/../bbb/in")],
    ["a staging directory of another name", { staging: "aaa/data" }],
  ])("job-access/cluster-paths rejects %s, also for an administrator", async (_, more) => {
    await expect(submit(node.root, more)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  });

  test("job-access/recorded-submitter and job-access/by-queue a job belongs to the user whom the node has seen", async () => {
    const { access } = node.server.node;
    const forged = { submitter: "(node)", delegation: "AAAA", ...reading("keyspace", "table:shop.public.orders") };
    const id = await submit(anna, forged);
    const { header } = await jobsOf(anna).view(id);
    expect([header.submitter, header.delegation]).toEqual(["anna", undefined]);
    const stored = JSON.parse((await (await rowsOf(node.root)).get(["althing job", "job", id])) ?? "") as JobHeader;
    expect(access.resume(Buffer.from(stored.delegation ?? "", "base64")).user).toBe("anna");
    const bert = await node.addUser("bert", "submit queue:default", "all bucket:aaa");
    for (const call of ["view", "lines", "cancel"] as const)
      await expect(jobsOf(bert)[call](id)).rejects.toMatchObject(DENIED);
    expect([await jobsOf(bert).list(100), (await jobsOf(anna).list(100)).length]).toEqual([[], 1]);
    const mapOutput = (account: Account) => node.fetch(account, `runs/1/${id}?ranges=a/b/0/1`);
    expect([(await mapOutput(bert)).status, (await mapOutput(anna)).status], "shuffle-copy/own-job").toEqual([
      403, 404,
    ]);
    await expect(jobsOf(bert).beginUpload({ id: "x", staging: "bbb/.althing-job-x" })).rejects.toMatchObject(DENIED);
    await jobsOf(await node.addUser("operator", "cancel queue:default")).cancel(id);
  });

  test("job-access/by-queue the limit of a listing counts only readable jobs", async () => {
    const account = await node.addUser("lister", "submit queue:default", "all bucket:aaa");
    for (let i = 0; i < 3; i++) await submit(node.root);
    const own = [await submit(account), await submit(account), await submit(account)].sort();
    expect((await jobsOf(account).list(2)).map(({ header }) => header.id)).toEqual(own.slice(0, 2));
  });

  test("job-access/saga-ids only a worker takes the id of a saga's job", async () => {
    const grants = ["submit queue:default", "all bucket:aaa"];
    const header = headerOf({}, "0123456789abcdef01234567");
    const reader = jobsOf(await node.addUser("run-reader", ...grants, "read saga:billing/*"));
    await expect(reader.submit(header, undefined)).rejects.toMatchObject(DENIED);
    await submit(await node.addUser("run-worker", ...grants, "work saga:billing/*"), header);
  });

  test("job-access/saga-ids the worker of another namespace cannot take the id", async () => {
    const grants = ["submit queue:default", "all bucket:aaa"];
    const [own, other] = [
      await node.addUser("payroll-worker", ...grants, "work saga:payroll/*"),
      await node.addUser("other-worker", ...grants, "work saga:other/*", "read saga:payroll/*"),
    ];
    await using engine = await openEngine(await clientOf(own), { namespace: "payroll", sagas: [] });
    await engine.start(
      saga("report", () => Promise.resolve()),
      undefined,
    );
    const header = headerOf({}, jobIdOf("run/instance/count", "payroll"));
    await expect(jobsOf(other).beginUpload(header)).rejects.toMatchObject(DENIED);
    await jobsOf(own).beginUpload(header);
    await expect(jobsOf(other).submit(header, undefined)).rejects.toMatchObject(DENIED);
    await jobsOf(own).submit(header, undefined);
  });

  test("s3-access/private-staging a bucket's reader cannot read what a job has staged", async () => {
    const { files } = await clientOf(anna);
    await files.createBucket("aaa", { ifNotExists: true });
    const [staged, published] = ["aaa/out/.althing-job-1f/rows/part-0", "aaa/out/published"];
    await files.write(staged, "rows");
    const { files: ofReader } = await clientOf(await node.addUser("bucket-reader", "read,list bucket:aaa"));
    await expect(ofReader.text(staged)).rejects.toMatchObject(DENIED);
    await files.rename(staged, published);
    expect(await ofReader.text(published)).toBe("rows");
  });

  test("a later user of the submitter's name does not inherit the job", async () => {
    const grants = ["submit queue:default", "all bucket:aaa"];
    const id = await submit(await node.addUser("reused", ...grants));
    await node.users.remove("reused");
    const later = await node.addUser("reused", ...grants);
    for (const call of ["view", "lines", "cancel"] as const)
      await expect(jobsOf(later)[call](id)).rejects.toMatchObject(DENIED);
    expect((await node.fetch(later, `runs/1/${id}?ranges=a/b/0/1`)).status).toBe(403);
  });

  test("job-access/bounded-uploads a burst stays within the limit, and a policy's Deny applies", async () => {
    const account = await node.addUser("uploader", "all bucket:ccc");
    const begin = async (id: string, directory = "ccc") =>
      (await node.post(account, "job-uploads", { id, staging: `${directory}/.althing-job-${id}` })).status;
    await node.administer("files/create-bucket", { bucket: "ccc" });
    const deny = { Effect: "Deny", Principal: "*", Action: "s3:DeleteObject", Resource: "arn:aws:s3:::ccc/kept/*" };
    const policy = JSON.stringify({ Version: "2012-10-17", Statement: [deny] });
    await node.server.node.files?.objects.changeBucket("ccc", (settings) => ({ ...settings, documents: { policy } }));
    expect([await begin("u", "ccc/kept"), await begin("u")]).toEqual([403, 200]);
    const statuses = await Promise.all(Array.from({ length: 110 }, (_, i) => begin(`u${i}`)));
    expect(statuses.filter((status) => status === 200).length).toBeLessThan(100);
    for (const [i, status] of statuses.entries()) if (status !== 200) await begin(`u${i}`);
    expect([await begin("more"), await begin("u")], "a renewal is no new upload").toEqual([429, 200]);
    // No worker removes an abandoned upload, because this user cannot submit a job.
    const store = new JobStore(internalDatabase((await clientOf(node.root)).db));
    const old = { id: "u7", staging: "ccc/.althing-job-u7", createdMs: Date.now() - ABANDONED_MS - 1 };
    await store.beginUpload(old, account.name);
    expect([await begin("more"), await begin("most"), await store.stagingOf("u7")]).toEqual([200, 429, undefined]);
  });

  test("a token for thousands of inputs is short, and covers only their common prefix", () => {
    const paths = Array.from({ length: 3_000 }, (_, i) => `aaa/logs/${i}-é.gz`);
    const permissions = taskPermissions(headerOf(reading("cluster", ...paths)));
    expect(permissions.slice(2)).toEqual([
      { actions: ["read"], resource: { type: "bucket", name: "aaa", prefix: "logs/" } },
    ]);
  });

  test("job-access/confined-or-admin without confinement only administrators submit", async () => {
    confinement = { type: "none", reason: "bubblewrap is not installed" };
    onTestFinished(() => void (confinement = CONFINED));
    await expect(submit(anna)).rejects.toThrow("(bubblewrap is not installed), so only administrators");
    await submit(node.root);
  });

  test.each<readonly [Key]>([
    [["althing job", "open", "x"]],
    [["althing history", "x"]],
    [["althing saga", "run", "x"]],
    [["althing saga shop", "run", "x"]],
    [["althing tm default", "decision", "x"]],
    [["althing receipt", "b", "x"]],
    [["althing other"]],
  ])("system-rows/nodes-only a client cannot use %j", async (key) => {
    const rows = await rowsOf(anna);
    await rows.put(["althing receipt", "a", "x"], "writing");
    await expect(rows.put(key, "{}")).rejects.toMatchObject(DENIED);
    await expect(rows.get(key)).rejects.toMatchObject(DENIED);
  });
});

describe("rows as input", () => {
  const storageOf = ({ token }: Account): KeyspaceStorage => {
    const storage = new KeyspaceStorage([node.endpoint], { token });
    onTestFinished(() => storage.close());
    return storage;
  };
  const read = async (storage: KeyspaceStorage, files: readonly StoredFile[]): Promise<string> => {
    let text = "";
    for (const file of files) for await (const page of storage.read(file, 0)) text += fromUtf8(page);
    return text;
  };

  test("table-access/by-database only tables of the user's databases can be scanned", async () => {
    await node.addUser("owner", "admin");
    const first = await node.connectSql("owner");
    await first.query("create database shop");
    await first.query("create table secrets as select 'secret' as s");
    await (await node.connectSql("owner", "shop")).query("create table orders as select 'é' as s");
    const [own, all] = [storageOf(anna), storageOf(node.root)];
    const orders = await own.list("table:shop.public.orders");
    expect(await read(own, orders)).toBe('{"s":"é"}\n');
    await expect(own.list("table:secrets")).rejects.toMatchObject(DENIED);
    const secrets = await all.list("table:secrets");
    await expect(read(own, secrets), "its catalog").rejects.toMatchObject(DENIED);
    const disguised = secrets.map((file) => ({ ...file, path: "table:shop.public.orders" }));
    await expect(read(own, disguised), "its rows").rejects.toMatchObject(DENIED);
  });

  test("table-access/no-policies a table whose policies apply to the user cannot be scanned", async () => {
    const owner = await node.connectSql("owner", "shop");
    const own = storageOf(anna);
    const orders = await own.list("table:shop.public.orders");
    await owner.query("alter table orders enable row level security");
    await expect(read(own, orders), "even at an earlier snapshot").rejects.toMatchObject(DENIED);
    await owner.query("alter role anna bypassrls");
    expect(await read(own, orders)).toBe('{"s":"é"}\n');
  });

  test("table-access/no-policies the policies of a partitioned table protect its partitions", async () => {
    const owner = await node.connectSql("owner", "shop");
    await owner.query(
      "create table parted (a int) partition by list (a); create table part partition of parted default",
    );
    await owner.query("insert into parted values (1); alter table parted enable row level security");
    await owner.query("alter role anna nobypassrls");
    const own = storageOf(anna);
    const rows = own.list("table:shop.public.part").then((parts) => read(own, parts));
    await expect(rows).rejects.toMatchObject(DENIED);
    await owner.query("alter role anna bypassrls");
  });

  test("table-access/no-policies values that are stored out of line have the access of their table", async () => {
    const owner = await node.connectSql("owner", "shop");
    await owner.query("create table scans as select repeat('x', 2000000) as s");
    const reader = await node.addUser("archivist", "read database:shop");
    const own = storageOf(reader);
    const scans = await own.list("table:shop.public.scans");
    expect((await read(own, scans)).length).toBe('{"s":""}\n'.length + 2_000_000);
    const [{ at }, start] = JSON.parse(scans[0]?.version ?? "") as [{ at: Timestamp }, string];
    const storage = storageOfKey(fromBase64(start));
    const statusOf = async (account: Account, last = storage): Promise<number> => {
      const [from, to] = [chunkRange(storage).from, chunkRange(last).to ?? expect.unreachable()];
      const scan = { from: { stored: from.toBase64() }, to: { stored: to.toBase64() }, at };
      return (await node.post(account, "snapshots/parts", scan)).status;
    };
    expect(await statusOf(reader)).toBe(200);
    expect(await statusOf(reader, storage + 1), "with the chunks of the next table").toBe(403);
    expect(await statusOf(await node.addUser("neighbor", "read database:althing")), "another database").toBe(403);
    await owner.query("alter table scans enable row level security");
    expect(await statusOf(reader), "with policies").toBe(403);
  });

  test("table-access/no-policies the storage that a rewrite leaves behind stays protected", async () => {
    const owner = await node.connectSql("owner", "shop");
    await owner.query("create table wages as select 7 as n");
    type Part = [snapshot: { at: number }, from: string, to: string];
    const clerk = await node.addUser("payroll", "read database:shop");
    const own = storageOf(clerk);
    const wages = await own.list("table:shop.public.wages");
    expect(await read(own, wages)).toBe('{"n":7}\n');
    await owner.query("alter table wages enable row level security; alter table wages alter n type text");
    await expect(read(own, wages), "at the earlier snapshot").rejects.toMatchObject(DENIED);
    const later = await storageOf(node.root).list("table:shop.public.wages");
    const [[{ at }], [, from, to]] = [later, wages].map((files) => JSON.parse(files[0]?.version ?? "") as Part) as [
      Part,
      Part,
    ];
    const scan = { from: { stored: from }, to: { stored: to }, at };
    expect((await node.post(clerk, "snapshots/parts", scan)).status, "at a later snapshot").toBe(403);
  });

  describe("a client that names a snapshot from before the policies", () => {
    let spy: Account;
    beforeAll(async () => {
      spy = await node.addUser("spy", "read database:shop");
    });
    const asOwner = async (sql: string): Promise<unknown> => await (await node.connectSql("owner", "shop")).query(sql);
    const partOf = async (table: string) => {
      const [file] = await storageOf(spy).list(`table:shop.public.${table}`);
      const [{ at }, from, to] = JSON.parse(file?.version ?? "") as [{ at: Timestamp }, string, string];
      return { at, range: { from: fromBase64(from), to: fromBase64(to) } };
    };
    const scan = { type: "scan", reverse: false, limit: 10 } as const;
    const takeSnapshot = { type: "run", writes: [], step: { type: "read", keys: [NO_KEYS.from] } } as const;
    const transaction = (handle = crypto.getRandomValues(new Uint8Array(16))) => {
      return async (number: number, level: IsolationLevel, action: CallAction): Promise<unknown> => {
        const body = Buffer.from(encodeCall({ handle, number, isRetry: false, options: { level }, action }));
        const response = await node.fetch(spy, "calls", { method: "POST", body });
        return response.ok ? decodeCallResponse(new Uint8Array(await response.arrayBuffer())) : response.status;
      };
    };

    test("txn-session/checked-snapshot gets no rows of another snapshot", async () => {
      await asOwner("create table bonuses (n int)");
      const { at, range } = await partOf("bonuses");
      await asOwner("alter table bonuses enable row level security; insert into bonuses values (1)");
      await asOwner("drop table bonuses");
      const step = { ...scan, range, at };
      const run = { type: "run", writes: [], step } as const;
      expect(await transaction()(1, "read-committed", { type: "read", step })).toMatchObject({ result: { rows: [] } });
      // Only the level of the first call counts.
      for (const level of ["repeatable-read", "read-committed"] as const) {
        const send = transaction();
        await send(1, "repeatable-read", takeSnapshot);
        expect(await send(2, level, run), level).toBe(403);
        expect(await send(2, level, takeSnapshot), "the cached response").toBe(403);
      }
    });

    test("txn-session/checked-snapshot gets no rows of a table that is protected after the first check", async () => {
      await asOwner("create table raises (n int)");
      const { range } = await partOf("raises");
      using check = vi.spyOn(TableAccess.prototype, "require");
      check.mockImplementationOnce(async function (this: TableAccess, ...args) {
        const found = await this.require(...args);
        await asOwner("alter table raises enable row level security; insert into raises values (1)");
        return found;
      });
      expect(await transaction()(1, "read-committed", { type: "read", step: { ...scan, range } })).toBe(403);
    });

    test("table-access/no-policies gets no tablet boundaries, which are keys of later rows", async () => {
      await asOwner("create table patients (name text primary key)");
      const { at, range } = await partOf("patients");
      const [from, to] = [range.from.toBase64(), range.to.toBase64()];
      const key = Buffer.concat([range.from, Buffer.from("secret")]).toBase64();
      const holder = (await node.server.node.keyspace?.admin.tablets())?.find((one) =>
        containsKey(one.range, range.from),
      );
      await node.administer(`tablets/${holder?.tablet}/split`, { at: { stored: key } });
      const parts = async () =>
        (await node.post(spy, "snapshots/parts", { from: { stored: from }, to: { stored: to }, at })).json["parts"];
      await expect.poll(parts).toMatchObject([{ to: key }, { from: key }]);
      await asOwner("alter table patients enable row level security");
      await asOwner("drop table patients");
      expect(await parts()).toMatchObject([{ from, to }]);
    });
  });

  test("a scan of stored rows at a future timestamp is rejected, and does not end the node", async () => {
    const stored = (last: number) => ({ stored: Buffer.of(0x60, 0x7f, 0, 0, 0, last).toString("base64") });
    const reader = await node.addUser("early", "read database:althing");
    await node.connectSql((await node.addUser("creator", "admin")).name); // creates the first database
    const request = { from: stored(1), to: stored(2), at: Number.MAX_SAFE_INTEGER };
    expect((await node.post(reader, "snapshots/parts", request)).status).toBe(400);
  });

  test("held-snapshot/owned a hold needs the permission to read, and belongs to its user", async () => {
    await (await clientOf(anna)).db.put(["a", 1], "x");
    const own = storageOf(anna);
    expect(await read(own, await own.list('["a"]'))).toBe('{"key":["a",1],"value":"x"}\n');
    await expect(own.list('["b"]')).rejects.toMatchObject(DENIED);
    const carl = await node.addUser("carl", 'read keyspace:["a"]*');
    const hold = { id: "one", input: '["a"]' };
    const statusOf = async (account: Account, name: string, body: object) =>
      (await node.post(account, `snapshots/${name}`, body)).status;
    expect(await statusOf(anna, "hold", hold)).toBe(200);
    const calls = [
      ["hold", hold],
      ["heartbeat", { id: "one", beat: 1 }],
      ["release", { id: "one" }],
    ] as const;
    for (const [name, body] of calls)
      expect([await statusOf(carl, name, body), await statusOf(anna, name, body)]).toEqual([403, 200]);
  });

  test("held-snapshot/bounded-age only an administrator holds an old snapshot, and an operator sees all holds", async () => {
    const short = await SecuredNode.open({}, undefined, { ...defaultTimings, snapshotHoldMs: 1 });
    onTestFinished(() => short.close());
    const reader = await short.addUser("reader", 'read keyspace:["a"]*');
    const statusOf = async (account: Account, name: string, body: object) =>
      (await short.post(account, `snapshots/${name}`, body)).status;
    const old = { id: "old", input: '["a"]', at: 1 };
    expect([await statusOf(reader, "hold", old), await statusOf(short.root, "hold", old)]).toEqual([403, 200]);
    expect(await statusOf(reader, "hold", { id: "aging", input: '["a"]' })).toBe(200);
    await expect.poll(() => statusOf(reader, "heartbeat", { id: "aging", beat: 1 })).toBe(403);
    expect(await statusOf(short.root, "heartbeat", { id: "old", beat: 1 })).toBe(200);
    expect(await (await short.fetch(short.root, "snapshots")).json()).toMatchObject({
      holds: [
        { id: "old", user: "(node)", at: 1 },
        { id: "aging", user: "reader" },
      ],
    });
  });
});

describe("sagas", () => {
  const refund = saga("refund", async (ctx, amount: number) => ({ amount, ...(await ctx.approve("check")) }));
  const audit = saga("audit", async (ctx) => await ctx.signal("never"));
  const engineOf = async (account: Account, options: EngineOptions) => {
    const engine = await openEngine(await clientOf(account), { shutdownTimeoutMs: 0, ...options });
    onTestFinished(() => engine.close());
    return engine;
  };

  test("saga-access/by-name and saga-access/recorded-user the node checks and records starts and approvals", async () => {
    const namespace = "shop";
    const worker = await engineOf(await node.addUser("worker", "work saga:shop/*"), {
      ...{ namespace, sagas: [refund, audit] },
      queues: { refunds: { concurrency: 1 } },
    });
    const hidden = await worker.start(audit, undefined, { id: "hidden" });
    const grants = ["start,read saga:shop/refund", "submit queue:shop/refunds"];
    const clerk = await engineOf(await node.addUser("clerk", ...grants), { namespace });
    const boss = await engineOf(await node.addUser("boss", "signal,read saga:shop/refund"), { namespace });
    const run = await clerk.start(refund, 5, { id: "é", queue: "refunds" });
    await expect(clerk.start(audit, undefined)).rejects.toMatchObject(DENIED);
    await expect(clerk.start(refund, 1, { queue: "mails" }), "saga-access/by-queue").rejects.toMatchObject(DENIED);
    await expect(boss.start(refund, 1)).rejects.toMatchObject(DENIED);
    await expect(run.approve("check")).rejects.toMatchObject(DENIED);
    const unnamed = { ...DENIED, message: expect.not.stringContaining("audit") as string };
    await expect(boss.run(hidden.id).cancel()).rejects.toMatchObject(unnamed);
    await expect(boss.run(hidden.id).status()).rejects.toMatchObject({ code: "NOT_FOUND" });
    expect([await boss.run(hidden.id).entries(), await boss.list()]).toMatchObject([
      [],
      [{ id: "é", startedBy: "clerk" }],
    ]);
    await expect.poll(async () => (await run.status()).status, { timeout: 30_000 }).toBe("running");
    await boss.run("é").pause();
    await expect.poll(async () => (await run.status()).status, { timeout: 30_000 }).toBe("paused");
    await boss.run("é").resume();
    await boss.run("é").approve("check", { by: "the director" });
    expect(await run.result()).toMatchObject({ amount: 5, ok: true, user: "boss", by: "the director" });
    expect(await run.timeline()).toMatchObject([{ path: "check", user: "boss" }]);
  });

  test("saga-access/own-seed a starter cannot repeat the seed of another run, and a retry finds its own run", async () => {
    const namespace = "seeded";
    const [anna, boris] = [
      await node.addUser("anna-starts", "start,read saga:seeded/refund"),
      await node.addUser("boris-starts", "start saga:seeded/refund"),
    ];
    const start = async (account: Account, id: string, seed: string) =>
      (await node.post(account, "sagas/start", { namespace, id, saga: "refund", version: 1, seed, createdMs: 0 })).json;
    const seedOf = async (id: string) => (await (await engineOf(anna, { namespace })).run(id).status()).seed;
    const given = "ab".repeat(12);
    expect([await start(anna, "a", given), await start(anna, "a", given)]).toEqual([{ isNew: true }, { isNew: true }]);
    expect([await start(anna, "a", "cd"), await start(boris, "a", given)]).toEqual([
      { isNew: false },
      { isNew: false, isSame: true },
    ]);
    const stored = await seedOf("a");
    await start(boris, "b", stored);
    await start(boris, "c", given);
    expect(new Set([given, stored, await seedOf("b"), await seedOf("c")]).size).toBe(4);
  });

  test("a start with an id is idempotent for a user who may not read the run", async () => {
    const namespace = "unread";
    const engine = await engineOf(await node.addUser("only-starts", "start saga:unread/*"), { namespace });
    const [mail, other] = [saga("mail", async (_, text: string) => text), saga("secret", async () => 0)];
    await engine.start(mail, "hello", { id: "a" });
    expect((await engine.start(mail, "hello", { id: "a" })).id).toBe("a");
    await expect(engine.start(mail, "bye", { id: "a" })).rejects.toMatchObject({ code: "CONFLICT", retry: "never" });
    await engine.start(other, undefined, { id: "b" });
    await expect(engine.start(mail, "hello", { id: "b" })).rejects.toThrow("belongs to a run of another saga");
    await expect(engine.run("a").status()).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  test("the cursor of a listing reveals no run that the principal may not read", async () => {
    const namespace = "paged";
    const start = (id: string, name: string) =>
      node.administer("sagas/start", { namespace, id, saga: name, version: 1, seed: "1", createdMs: 0 });
    await Promise.all(Array.from({ length: 100 }, (_, i) => start(`hidden-${i}`, "audit")));
    await Promise.all([start("first", "refund"), start("last", "refund")]);
    const list = async (account: Account, more: object = {}) =>
      (await node.post(account, "sagas/list", { namespace, ...more })).json;
    const reader = await node.addUser("pager", "read saga:paged/refund");
    expect(await list(reader)).toMatchObject({ runs: [{ id: "first" }], next: "first" });
    expect(await list(reader, { from: "first" })).toMatchObject({ runs: [{ id: "last" }], next: null });
    expect(await list(await node.addUser("stranger", "read saga:elsewhere/*"))).toEqual({ runs: [], next: null });
  });

  test("saga-access/own-namespace a worker reaches only its namespace, where ids are its own", async () => {
    const account = await node.addUser("tenant", "work saga:other/*");
    for (const namespace of ["shop", "default", "othe", "other2"])
      await expect(engineOf(account, { namespace, sagas: [refund] })).rejects.toMatchObject(DENIED);
    const echo = saga("refund", async (ctx, text: string) => await ctx.step("echo", () => text));
    const engine = await engineOf(account, { namespace: "other", sagas: [echo] });
    expect(await (await engine.start(echo, "ü", { id: "é" })).result()).toBe("ü");
    expect((await engine.list()).map(({ id }) => id)).toEqual(["é"]);
    const rows = await rowsOf(account);
    const escape = rows.transaction((tx) => {
      tx.put(["althing saga other", "x"], "");
      tx.put(["althing saga shop", "x"], "");
    });
    await expect(escape).rejects.toMatchObject(DENIED);
    const scan = rows.scan({ from: ["althing saga other"], to: ["althing saga z"] });
    await expect(scan[Symbol.asyncIterator]().next()).rejects.toMatchObject(DENIED);
    await expect(node.addUser("one", "work saga:refund")).rejects.toThrow("all sagas of a namespace");
  });

  test("a transaction manager needs the permission to work in its namespace", async () => {
    const log = await clientOf(await node.addUser("manager", "work saga:bank/*", "read saga:shop/*"));
    for (const namespace of ["shop", "default", "bank2"])
      await expect(openTransactionManager({ log, namespace, resources: {} })).rejects.toMatchObject(DENIED);
    await using tm = await openTransactionManager({ log, namespace: "bank", resources: {} });
    expect(await tm.outcome((await tm.run(() => 1, { key: "é" })).txId)).toBe("committed");
  });
});

describe("the audit log", () => {
  const cli = ({ token }: Account, ...args: readonly string[]) => {
    vi.stubEnv("ALTHING_TOKEN", token);
    return runInProcess([...args, "--endpoints", node.endpoint]).finally(() => vi.unstubAllEnvs());
  };

  test("failed logins of all protocols share one limit, and are listed without secrets", async () => {
    const dora = await node.addUser("dora", "connect database:althing", "audit cluster");
    const anonymous = { name: "", token: "" };
    const attempts = [
      (password: string) => node.connectSql("dora", "althing", password).then(() => "ok", String),
      async (password: string) =>
        JSON.stringify(await node.post(anonymous, "/v3/auth/authenticate", { name: "dora", password })),
      async (password: string) => JSON.stringify(await node.post(anonymous, "login", { name: "dora", password })),
    ];
    let failures = 0;
    while (!(await attempts[failures % 3]?.("canary"))?.includes("too many logins"))
      expect(++failures).toBeLessThan(30);
    expect(failures).toBeGreaterThanOrEqual(10);
    const { stdout, code } = await cli(dora, "audit", "list", "--limit", "1000", "--json");
    expect(code, "a token is not affected").toBe(0);
    for (const secret of ["canary", PASSWORD, dora.token]) expect(stdout).not.toContain(secret);
    const records = stdout
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as unknown);
    for (const record of [
      ...["postgresql", "etcd", "http"].map((name) => ({
        action: `${name}.login`,
        target: "dora",
        outcome: "failure",
      })),
      { category: "login", target: "dora", outcome: "denied", address: "127.0.0.1", node: 1 },
      { action: "user.create", user: "(node)", target: "dora", chain: "changes" },
    ])
      expect(records).toContainEqual(expect.objectContaining(record));
    expect((await cli(dora, "audit", "list", "--user", "dora", "--since", "1h")).stdout).toMatch(
      /postgresql\.login +dora +failure/,
    );
    expect(await cli(dora, "audit", "verify")).toMatchObject({ code: 0 });
    expect(await cli(dora, "audit", "verify", "--expect", "a".repeat(64))).toMatchObject({ code: 3 });
    expect(await cli(anna, "audit", "list")).toMatchObject({ code: 6 });
    const metrics = await (await node.fetch(node.root, "/metrics")).text();
    expect(metrics).toMatch(/^althing_logins_total\{.*outcome="throttled"\} [1-9]/m);
  });
});
