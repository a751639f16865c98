/**
 * Restores through the command line, with real nodes in this process. A random history of a table is backed up in a
 * chain, and a restore at any recorded time must equal the state at that time.
 */
// @slow
import { chmod, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import pg from "pg";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import type { CliResult } from "../../cli/testing/run-cli.ts";
import { runInProcess } from "../../cli/testing/run-in-process.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { byteValues } from "../../database/value-codec.ts";
import { digestOf } from "../../fs/files/upload.ts";
import { bucketKey } from "../../fs/objects/object-keys.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { noopObserver } from "../../ports/observer.ts";
import { openServer, type Server } from "../../server/server.ts";
import { isLong } from "../../sim/testing/engines.ts";

vi.setConfig({ testTimeout: 300_000, hookTimeout: 300_000 });

const prng = new Prng(Number(process.env["ALTHING_BACKUP_SEED"] ?? 1));
const STEPS = isLong ? 60 : 6;
const bytesOf = (length: number): Buffer => Buffer.from(Uint8Array.from({ length }, (_, i) => (i * length) >> 7));
const FILES = { "ä/small": bytesOf(10), "ä/b/cat.jpg": bytesOf(70_001), "film.mp4": bytesOf(9_000_001) };

let folder = "";
let node: Server;
let sql: pg.Client;
/** The states of the table, by the time just after each change. */
const states = new Map<string, unknown>();
let timeWithFiles = "";
const at = (...names: readonly string[]): string => path.join(folder, ...names);

function openNode(dir: string, cluster: string): Promise<Server> {
  const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
  return openServer({
    node: { ...nodeDefaults, ...member, cluster, peerListen: member.address, initialMembers: [member] },
    ...{ dir, listen: "127.0.0.1:0", insecure: false, guestAccess: "all" },
    ...{ observer: noopObserver, version: "0", processMetrics: false },
  });
}

async function connect({ address }: Server, database = "althing"): Promise<pg.Client> {
  const client = new pg.Client(`postgres://althing@${address}/${database}`);
  await client.connect();
  return client.on("error", () => undefined);
}

const run = (...args: readonly string[]): Promise<CliResult> => althing(...args, "--encryption-key-file", at("key"));

const althing = (...args: readonly string[]): Promise<CliResult> =>
  runInProcess([...args, "--endpoints", node.address, "--timeout", "120s"]);

async function succeed(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  expect(code, stderr).toBe(0);
  return stdout;
}

async function stateOf(client: pg.Client, table: string): Promise<unknown> {
  const rows = await client.query(`select id, n, md5(text) from ${table} order by id`);
  const byIndex = await client.query(`select id from ${table} where n = 3 order by id`);
  return [rows.rows, byIndex.rows];
}

/** Returns a time after all commits so far, and before all later ones. */
async function mark(): Promise<string> {
  const timeMs = Date.now() + 2;
  await vi.waitUntil(() => Date.now() > timeMs + 1, { interval: 2 });
  return new Date(timeMs).toISOString();
}

const filesOf = ({ files }: Server): NonNullable<Server["files"]> => files ?? expect.unreachable();

async function expectFiles(server: Server, bucket: string): Promise<void> {
  for (const [name, bytes] of Object.entries(FILES)) {
    const pieces = await collected((await filesOf(server).open({ path: `${bucket}/${name}` })).bytes);
    expect(Buffer.concat(pieces).equals(bytes), name).toBe(true);
  }
}

function change(step: number): string {
  const [from, n] = [prng.below(1_000), prng.below(7)];
  const insert = (count: number): string =>
    `insert into t select i, i % 7, md5(i || '${step}') from generate_series(${from}, ${from + count}) i on conflict do nothing`;
  const changes = [
    `delete from t where n = ${n}`,
    `update t set n = ${n}, text = repeat(md5('${step}'), case when id % 500 = 0 then 40000 else 2 end) where id % 3 = 0`,
    `truncate t; ${insert(500)}`,
    insert(isLong ? 12_000 : 1_000),
    `alter table t alter n type int8 using n + 1`,
    `delete from t where id > ${from}`,
  ];
  return changes[step < changes.length ? step : prng.below(changes.length)] ?? "";
}

beforeAll(async () => {
  folder = await mkdtemp(path.join(tmpdir(), "althing-restore-"));
  await writeFile(at("key"), "ab".repeat(32), { mode: 0o600 });
  node = await openNode(at("old"), "old");
  sql = await connect(node);
  await sql.query(`create table t (id int primary key, n int, text text); create index on t (n);
    create view constant as select 1;
    insert into t select i, i % 7, 'ü' from generate_series(1, 1000) i`);
  await filesOf(node).call("create-bucket", { bucket: "photos" });
  await sql.query("select pg_create_logical_replication_slot('search', 'pgoutput')");
  await althing("events", "webhook", "set", "thumbnails", "http://127.0.0.1:1/real");
  await althing("member", "add", "gone", "--peer", "127.0.0.1:1");
  await althing("member", "remove", "2");
  await succeed("backup", "create", at("backups"), "--keep-history", "1h");
  for (let step = 0; step < STEPS; step++) {
    await sql.query(change(step));
    if (step === 1)
      for (const [name, bytes] of Object.entries(FILES))
        await filesOf(node).write({ type: "file", path: `photos/${name}` }, bytes, digestOf(nodeKernels, bytes));
    const time = await mark();
    states.set(time, await stateOf(sql, "t"));
    if (step === 1) {
      timeWithFiles = time;
      await filesOf(node).call("remove", { paths: Object.keys(FILES).map((name) => `photos/${name}`) });
    }
    if (step % 3 === 2) await succeed("backup", "create", at("backups"), "--incremental");
  }
});

afterAll(async () => {
  await sql.end();
  await node.close();
  await rm(folder, { recursive: true, force: true });
});

test("chain-rows/newest-version: a table at each time equals its state then, as does AS OF SYSTEM TIME", async () => {
  for (const [time, state] of states) {
    await succeed("restore", "table", at("backups"), "t", "--at", time, "--new-name", "früher");
    expect(await stateOf(sql, "früher"), time).toEqual(state);
    expect(await stateOf(sql, `t as of system time '${time}'`), time).toEqual(state);
    await sql.query("drop table früher");
  }
});

test("a database under a new name", async () => {
  await succeed("restore", "database", at("backups"), "althing", "--at", timeWithFiles, "--new-name", "copy");
  const copy = await connect(node, "copy");
  expect(await stateOf(copy, "t")).toEqual(states.get(timeWithFiles));
  await copy.end();
});

test("bucket-restore/atomic: a bucket with files that existed only between two backups", async () => {
  const args = ["restore", "bucket", at("backups"), "photos", "--at", timeWithFiles];
  expect((await run(...args)).stderr).toContain("the name is in use");
  expect(await succeed(...args, "--new-name", "old-photos")).toMatch(/^restored bucket old-photos .* 3 objects/);
  await expectFiles(node, "old-photos");
});

test("a whole cluster at a point in time", async () => {
  const { code, stderr } = await runInProcess([
    ...["restore", "cluster", at("backups"), "--at", timeWithFiles, "--encryption-key-file", at("key")],
    ...["--dir", at("new"), "--cluster", "new", "--nodes", "1"],
  ]);
  expect(code, stderr).toBe(0);
  const restored = await openNode(at("new", "node-1"), "new");
  try {
    const client = await connect(restored);
    expect(await stateOf(client, "t")).toEqual(states.get(timeWithFiles));
    await client.query("update t set n = 0");
    await expectFiles(restored, "photos");

    // restore/invalid-slots
    expect(stderr).toMatch(/replication slots are invalid.*althing\/search/);
    expect((await client.query("select wal_status from pg_replication_slots")).rows).toEqual([{ wal_status: "lost" }]);
    await client.end();
    // restore/no-webhooks
    expect(stderr).toMatch(/webhooks are not called.*: thumbnails/);
    const webhooks = await runInProcess(["events", "webhook", "list", "--endpoints", restored.address]);
    expect([webhooks.code, webhooks.stdout]).toEqual([0, expect.not.stringContaining("thumbnails")]);
    // restore/keeps-removed
    expect(restored.node.isRemoved(nodeId(2))).toBe(true);
  } finally {
    await restored.close();
  }
});

test("a full backup is found at the time that an error shows for it", async () => {
  const args = ["restore", "table", at("backups"), "t", "--new-name", "first", "--at"];
  const [, first = ""] = /backups cover (\S+Z)/.exec((await run(...args, "2020-01-01 00:00")).stderr) ?? [];
  expect(await succeed(...args, first)).toContain("1000 rows");
});

test("a new name may have the table's schema, and the exit code tells a used name from a missing table", async () => {
  const restore = (name: string, newName: string) =>
    run("restore", "table", at("backups"), name, "--new-name", newName);
  expect((await restore("t", "public.qualified")).stdout).toContain("restored table public.qualified as of");
  expect((await restore("t", "other.qualified")).code).toBe(2);
  expect((await restore("t", "qualified")).code).toBe(5);
  expect((await restore("none", "never")).code).toBe(4);
  await sql.query("drop table qualified");
});

test.each(["--retain", "--full-every", "--keep-history"])("%s needs a unit", async (flag) => {
  await expect(run("backup", "schedule", "create", "s", at("unused"), flag, "7")).rejects.toThrow("must have a unit");
});

test("a destination that cannot be renamed to is rejected before the backup is read", async () => {
  await symlink(folder, at("link"));
  for (const [dir, kind] of [
    [at("link"), "symbolic link"],
    ["/dev", "mount point"],
  ] as const) {
    const { code, stderr } = await runInProcess(["restore", "cluster", at("backups"), "--dir", dir]);
    expect([code, stderr]).toEqual([5, expect.stringContaining(`it is a ${kind}. Next: choose a directory in it`)]);
  }
});

test.each([
  ["--consensus paxos --initial-cluster 1=a:7401,2=b:7401,3=c:7401+acceptor", "Cannot restore an acceptor"],
  ["--consensus paxos --initial-cluster 1024=a:7401", "at most 1023 with Paxos"],
  ["--cluster ", "--cluster: "],
])("a cluster is not restored with %s", async (flags, text) => {
  const command = ["restore", "cluster", at("backups"), "--dir", at("x"), ...flags.split(" ")];
  const { code, stderr } = await runInProcess(command);
  expect([code, stderr]).toEqual([2, expect.stringContaining(text)]);
});

test("a member that is removed again is named in the error", async () => {
  const { code, stderr } = await althing("member", "remove", "2");
  expect([code, stderr]).toEqual([
    4,
    expect.stringContaining("Cannot remove member 2: the cluster has no such member"),
  ]);
});

test("the printed time of a full backup selects it, and the suggested commands name its key", async () => {
  const target = at("one full");
  const { stdout, stderr } = await run("backup", "create", target);
  const [time = ""] = /\d{4}-\d\d-\d\d [\d:.]+/.exec(await succeed("backup", "list", target)) ?? [];
  const restore = ["restore", "table", target, "t", "--new-name", "listed", "--at"];
  const { stderr: notFound } = await run(...restore, "2020-01-01 00:00");
  expect.soft(notFound).toContain(`backup list '${target}' --encryption-key-file FILE`);
  expect.soft(stderr).toMatch(new RegExp(`backup verify '${target}' \\S+ --encryption-key-file ${at("key")}\n`));
  expect(await succeed(...restore, time)).toContain(`as of ${time} UTC`);
  expect(stdout).toContain(`full backup of ${time} UTC`);
  await sql.query("drop table listed");
});

test("an increment to a target without backups fails, and does not initialize the target", async () => {
  const { code, stderr } = await run("backup", "create", at("unmounted"), "--incremental");
  expect(code).not.toBe(0);
  expect(stderr).toContain("it has no backups; nothing was changed");
  expect(await readdir(folder)).not.toContain("unmounted");
});

test("bad input fails with its cause, and leaves nothing", async () => {
  const failure = async (...args: readonly string[]): Promise<string> => {
    const { code, stderr } = await run("restore", ...args, "--new-name", "never");
    expect(code).not.toBe(0);
    return stderr;
  };
  const table = ["table", at("backups"), "t"];
  expect(await failure(...table, "--at", "2020-01-01 00:00")).toContain("its backups cover");
  expect(await failure(...table, "--at", await mark())).toMatch(/Next: .*backup create .* --incremental/);
  await expect(failure(...table, "--at", "2026-02-30 00:00")).rejects.toThrow("Expected a time");
  expect(await failure("table", at("backups"), "other")).toContain("does not exist in the backup");
  expect(await failure("table", at("backups"), "constant")).toContain('"public.constant" is not a table');
  const ids = (await readdir(at("backups", "backups"))).sort();
  const damaged = async (type: string, ...args: readonly string[]): Promise<string> => {
    const names = (await readdir(at("backups", "data"), { recursive: true })).filter((it) => it.includes(`/${type}-`));
    const files = await Promise.all(names.map((name) => readFile(at("backups", "data", name))));
    const write = (mask: number): Promise<unknown> =>
      Promise.all(
        files.map((bytes, i) =>
          writeFile(
            at("backups", "data", names[i] ?? ""),
            bytes.map((it) => it ^ mask),
          ),
        ),
      );
    await write(1);
    const message = await failure(...args);
    await write(0);
    return message;
  };
  expect(await damaged("rows", ...table)).toMatch(/backup file .*rows-/);
  expect(await damaged("blobs", "bucket", at("backups"), "photos", "--at", timeWithFiles)).toMatch(
    /backup file .*blobs-/,
  );
  await rename(at("backups", "backups", ids[0] ?? ""), at("removed"));
  expect(await failure(...table)).toContain("which is missing");
  await writeFile(at("key"), "cd".repeat(32), { mode: 0o600 });
  expect(await failure(...table)).toContain("encrypted with key");
  await chmod(at("key"), 0o644);
  expect(await failure(...table)).toContain("accessible to other users");
  await chmod(at("key"), 0o600);
  await expect(sql.query("table never")).rejects.toMatchObject({ code: "42P01" });
  const buckets = node.node.keyspace?.database.withValues(byteValues, "reserved").scan({ prefix: ["fs", "b"] });
  expect((await collected(buckets ?? expect.unreachable())).map(([key]) => key)).toEqual([
    bucketKey("old-photos"),
    bucketKey("photos"),
  ]);
});
