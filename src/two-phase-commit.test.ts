/** The entry point, with real nodes. The protocol is tested in `test/sim/tm-*.test.ts`. */
// @slow
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Kysely, PostgresDialect } from "kysely";
import { expect, onTestFinished, test, vi } from "vitest";
import { start } from "./althing.ts";
import { runInProcess } from "./cli/testing/run-in-process.ts";
import { connect } from "./client.ts";
import { memoryDatabase } from "./saga-testing.ts";
import { althingResource, openTransactionManager, type Resource } from "./two-phase-commit.ts";

/** The four required methods. `tx.use` returns the xid. */
function ledger() {
  const state = { prepared: new Set<string>(), committed: [] as string[], isDown: false };
  const resource = {
    prepare: (xid) => void state.prepared.add(xid),
    commit: (xid) => {
      if (state.isDown) throw new Error("connection refused");
      if (state.prepared.delete(xid)) state.committed.push(xid);
    },
    rollback: (xid) => void state.prepared.delete(xid),
    recover: () => state.prepared,
  } satisfies Resource;
  return { state, resource };
}

async function temporary(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "althing-tm-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

test("an embedded node keeps decisions and keys across a restart", async () => {
  const { state, resource } = ledger();
  const options = { dir: join(await temporary(), "log"), resources: { ledger: resource }, shutdownTimeoutMs: 0 };
  state.isDown = true;
  const first = await openTransactionManager(options);
  const { txId, value } = await first.run((tx) => tx.use("ledger"), { ack: "decided", key: "order 17" });
  await first.close();
  state.isDown = false;
  await using second = await openTransactionManager(options);
  expect(await second.run(() => "again", { key: "order 17" })).toEqual({ txId, value, replayed: true });
  expect(state.committed).toEqual([value]);
  expect(await second.outcome(txId)).toBe("committed");
}, 120_000);

test("settle() leaves the key unused if it is aborted before its commit", async () => {
  await using node = await start({ memory: true, listen: false });
  await using tm = await openTransactionManager({ log: node, resources: { ledger: ledger().resource } });
  const stop = new AbortController();
  const settling = tm.settle("k", { signal: stop.signal });
  stop.abort();
  await expect(settling).rejects.toMatchObject({ code: "ABORTED" });
  await tm.settle("other"); // by its end, the first call would have committed
  expect(await tm.run((tx) => tx.use("ledger"), { key: "k" })).toMatchObject({ replayed: false });
});

test("resource/awaited-work: an unawaited statement of Kysely fails the transaction", async () => {
  await using node = await start({ memory: true, listen: false });
  await node.sql`create table ids (id int)`;
  await using tm = await openTransactionManager({ log: node, resources: { only: althingResource(node.sql) } });
  const run = tm.run(async (tx) => {
    const sql = await tx.use("only");
    const db = new Kysely<{ ids: { id: number } }>({ dialect: new PostgresDialect({ pool: sql.pg() }) });
    const add = (id: number) => db.insertInto("ids").values({ id }).execute();
    await add(1);
    add(2).catch(() => undefined);
  });
  await expect(run).rejects.toThrow("add the missing await");
  expect(await node.sql`select id from ids`).toEqual([]);
}, 120_000);

test("tm/restore-cuts-epochs: a cluster that was restored from a backup does not roll back a later decision", async () => {
  const directory = await temporary();
  const { state, resource } = ledger();
  const resources = { ledger: resource };
  const old = await start({ dir: join(directory, "old"), guestAccess: "all", thread: false });
  const client = await connect(old.address);
  const first = await openTransactionManager({ log: client, resources, shutdownTimeoutMs: 0 });
  const backup = await runInProcess(["backup", "create", join(directory, "backup"), "--endpoints", old.address]);
  expect(backup.code, backup.stderr).toBe(0);
  state.isDown = true;
  const { txId } = await first.run((tx) => tx.use("ledger"), { ack: "decided", timeoutMs: 60_000 });
  for (const open of [first, client, old]) await open.close();
  const flags = ["--dir", join(directory, "new"), "--nodes", "1", "--cluster", "althing"];
  const restore = await runInProcess(["restore", "cluster", join(directory, "backup"), ...flags]);
  expect(restore.code, restore.stderr).toBe(0);
  state.isDown = false;
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  await using second = await openTransactionManager({ dir: join(directory, "new", "node-1"), resources });
  expect(await second.scan()).toMatchObject([{ branches: [{ verdict: "unknown", basis: "restored" }] }]);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining(txId), "AlthingTransaction");
  await second.resolve(txId, "commit", { operator: "anna", reason: "the order was confirmed" });
  expect(state.committed).toHaveLength(1);
}, 120_000);

test("a commit that throws an object without a prototype is retried", async () => {
  const { state, resource } = ledger();
  const commit = vi.fn(resource.commit).mockRejectedValueOnce(Object.create(null));
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  const resources = { ledger: { ...resource, commit } };
  await using tm = await openTransactionManager({ log: { db: memoryDatabase() }, resources });
  const { value } = await tm.run((tx) => tx.use("ledger"));
  expect(state.committed).toEqual([value]);
}, 120_000);

test("an async detach that rejects causes no unhandled rejection", async () => {
  let calls = 0;
  const detach = (): unknown => Promise.reject(new Error(`cannot detach, call ${++calls}`));
  const { state, resource } = ledger();
  const options = { resources: { ledger: { ...resource, detach } }, shutdownTimeoutMs: 0, onEvent: () => undefined };
  const tm = await openTransactionManager({ log: { db: memoryDatabase() }, ...options });
  state.isDown = true;
  await tm.run((tx) => tx.use("ledger"), { ack: "decided" });
  await tm.close();
  await vi.waitFor(() => expect(calls).toBeGreaterThan(0), 10_000);
}, 120_000);

test("invalid options create no directory", async () => {
  const dir = join(await temporary(), "log");
  const open = (options: object) => openTransactionManager({ dir, resources: {}, ...options });
  await expect(open({ resources: { pool: { query: () => undefined } } })).rejects.toThrow(
    "as in postgresResource(pool)",
  );
  await expect(open({ log: {} })).rejects.toThrow("either log or dir");
  await expect(open({ retentionMs: 5 })).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  await expect(open({ namespace: "a b" })).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  expect(existsSync(dir)).toBe(false);
});

test("the commands in errors and warnings name the manager's namespace", async () => {
  const { state, resource } = ledger();
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  const odd: Resource = {
    ...resource,
    prepare: () => Promise.reject<never>(new Error("no")),
    rollback: () => "committed",
  };
  const options = { log: { db: memoryDatabase() }, namespace: "shop", shutdownTimeoutMs: 0 };
  await using tm = await openTransactionManager({ ...options, resources: { ledger: resource, odd } });
  const heuristic = tm.run((tx) => Promise.all([tx.use("ledger"), tx.use("odd")]));
  await expect(heuristic).rejects.toThrow(/tx forget \S+ --namespace shop$/);
  const why = /tx why \S+ --namespace shop$/;
  await vi.waitFor(() => expect(warn).toHaveBeenCalledWith(expect.stringMatching(why), "AlthingTransaction"));
  state.isDown = true;
  await expect(tm.run((tx) => tx.use("ledger"), { timeoutMs: 1_000 })).rejects.toThrow(why);
});
