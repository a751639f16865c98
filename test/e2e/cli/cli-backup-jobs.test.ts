/** Backup and restore jobs on three processes, with a second Althing as the S3 server and signed requests. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, open, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import type { AccessKey } from "../../../src/client/request-signer.ts";
import { callApi } from "../../../src/protocols/testing/json-client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { sleep } from "../lib/until.ts";

let folder = "";
let source: Cluster;
let store: Cluster;
let env: Record<string, string> = {};

const KEY = ["--encryption-key-file", "key"];
const key = randomBytes(32);

const althing = (...args: readonly string[]): Promise<CliResult> =>
  runCli([...args, "--json"], { cwd: folder, env: { ...env, ALTHING_ENDPOINTS: source.endpoints.join() } });

async function json(...args: readonly string[]): Promise<Readonly<Record<string, unknown>>> {
  const { code, stdout, stderr } = await althing(...args);
  expect(code, stderr).toBe(0);
  return jsonLines(stdout)[0] ?? {};
}

async function failure(...args: readonly string[]): Promise<string> {
  const { code, stderr } = await althing(...args);
  expect(code).not.toBe(0);
  return stderr;
}

async function s3(cluster: Cluster, method: string, name: string, body?: Uint8Array): Promise<void> {
  const response = await fetch(`http://${cluster.node(1).endpoint}/${name}`, { method, body: body ?? null });
  expect(response.ok, await response.text()).toBe(true);
}

beforeAll(async () => {
  folder = await mkdtemp(path.join(os.tmpdir(), "althing-backup-jobs-"));
  const ports = await freePorts(8);
  [source, store] = await Promise.all([
    Cluster.start(althingSpec(), { ports: ports.slice(0, 6) }),
    Cluster.start(althingSpec(), { ports: ports.slice(6) }),
  ]);
  await writeFile(path.join(folder, "key"), `${key.toString("hex")}\n`, { mode: 0o600 });
  await s3(store, "PUT", "backups");
  const { endpoint } = store.node(1);
  await callApi(endpoint, "POST", "users", JSON.stringify({ name: "keeper", admin: true }));
  const { id, secret } = (await callApi(endpoint, "POST", "users/keeper/access-keys", "{}")).json as AccessKey;
  env = {
    AWS_ENDPOINT_URL: `http://${endpoint}`,
    AWS_ACCESS_KEY_ID: id,
    AWS_SECRET_ACCESS_KEY: secret,
    AWS_SESSION_TOKEN: "",
  };
  await s3(source, "PUT", "films");
  await s3(source, "PUT", "films/kept", randomBytes(1_500_000));
});
afterAll(async () => {
  await Promise.all([source.close(), store.close()]);
  await rm(folder, { recursive: true, force: true });
});

test("an increment in S3 has only new blobs, also of deleted files (backup-job/all-referenced-blobs)", async () => {
  const target = "s3://backups/für alle";
  const full = await json("backup", "create", target, ...KEY, "--keep-history", "1h");
  expect(full).toMatchObject({ state: "succeeded", result: { parent: null, blobs: 1 } });
  await s3(source, "PUT", "films/brief", randomBytes(1_500_000));
  await s3(source, "DELETE", "films/brief");
  const increment = await json("backup", "create", target, ...KEY, "--incremental");
  expect(increment).toMatchObject({ result: { parent: full["id"], blobs: 1 } });
  expect(await json("backup", "verify", target, ...KEY)).toMatchObject({ backups: [full["id"], increment["id"]] });
  expect(await failure("backup", "create", target)).toContain("and no key was given");
  await json("fs", "rm", `backups/für alle/backups/${String(full["id"])}`, "--endpoints", store.node(1).endpoint);
  expect(await failure("backup", "verify", target, ...KEY)).toContain(`depends on backup ${String(full["id"])}`);
});

test("verify names a damaged file, and unusable targets are rejected", async () => {
  const { id } = await json("backup", "create", "plain");
  const data = path.join(folder, "plain", "data", String(id));
  const name = (await readdir(data)).find((one) => one.startsWith("blobs-")) ?? "";
  const bytes = await readFile(path.join(data, name));
  bytes.writeUInt8(bytes.readUInt8(1_000) ^ 1, 1_000);
  await writeFile(path.join(data, name), bytes);
  expect(await failure("backup", "verify", "plain")).toContain(`${name}: the frame at byte 0 fails its checksum`);
  await mkdir(path.join(folder, "used"));
  await writeFile(path.join(folder, "used", "notes"), "");
  expect(await failure("backup", "create", "used")).toContain("it is not empty, and has no backups");
  expect(await failure("backup", "create", "s3://absent/x")).toContain("NoSuchBucket");
});

test("a directory in use is not used through a symbolic link (backup-jobs/one-per-target)", async () => {
  const { id } = await json("backup", "create", "busy", "--keep-history", "1h");
  await symlink("busy", path.join(folder, "alias"));
  // An increment reads this manifest, and opening a pipe blocks until it has a writer.
  const manifest = path.join(folder, "busy", "backups", String(id));
  await rm(manifest);
  execFileSync("mkfifo", [manifest]);
  const blocked = await json("backup", "create", "busy", "--incremental", "--detach");
  try {
    expect(await failure("backup", "create", "alias")).toContain(`job ${String(blocked["id"])} is using`);
    await json("backup", "create", "unrelated");
  } finally {
    await using _writer = await open(manifest, "r+");
    await rm(manifest);
  }
});

test("a target in the data directory of any node is rejected (backup-target/outside-data)", async () => {
  const data = path.join(source.node(2).plan.folder, "data");
  await symlink(path.join(data, "wal"), path.join(folder, "inside"));
  for (const target of [path.join(data, "new", "backups"), "inside/backups"]) {
    expect(await failure("backup", "create", target)).toContain("it is in the data directory");
    expect(await failure("backup", "schedule", "create", "in", target, "--cron", "@daily")).toContain("data directory");
  }
  // The running node creates files of its own at any time.
  expect(await readdir(data)).not.toContain("new");
  expect(await readdir(path.join(data, "wal"))).not.toContain("backups");
});

test("an unreachable target is not a usage error, unlike one that rejects the request", async () => {
  const args = ["backup", "schedule", "create", "lost", "s3://absent/x", "--cron", "@daily"];
  expect((await althing(...args)).code).toBe(2);
  const [port] = await freePorts(1);
  const unreachable = { AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`, ALTHING_ENDPOINTS: source.endpoints.join() };
  const { code, stderr } = await runCli(args, { cwd: folder, env: { ...env, ...unreachable } });
  expect(stderr).toContain("connection refused");
  expect(code).toBe(1);
});

test("no response has the key (backup-routes/no-secrets)", async () => {
  const created = await json("backup", "schedule", "create", "daily", "daily", "--cron", "@daily", ...KEY);
  expect(created).toMatchObject({ name: "daily", isEncrypted: true });
  for (const name of ["jobs", "schedules"]) {
    const text = await (await fetch(`http://${source.node(1).endpoint}/_althing/v1/backups/${name}`)).text();
    expect(text).toContain('"target"');
    expect(text).not.toContain(key.toString("base64"));
    expect(text).not.toContain("sealed");
  }
});

test("replacing a schedule keeps the durations that are not given", async () => {
  const create = (...flags: string[]) =>
    json("backup", "schedule", "create", "kept", "kept", "--cron", "@yearly", ...flags);
  const [hour, day] = [3_600_000, 86_400_000];
  expect(await create("--retain", "90d", "--keep-history", "1h")).toMatchObject({ fullEveryMs: day });
  expect(await create("--replace", "--full-every", "2d")).toMatchObject({
    ...{ fullEveryMs: 2 * day, retainMs: 90 * day, keepHistoryMs: hour },
  });
  await json("backup", "schedule", "delete", "kept");
});

test("a restore accepts a large CA bundle, and names a rejected signature", async () => {
  await writeFile(path.join(folder, "bundle"), "\n".repeat(300_000));
  const wrong = { ...env, AWS_SECRET_ACCESS_KEY: "wrong", AWS_CA_BUNDLE: "bundle" };
  const args = ["restore", "table", "s3://backups/x", "t", "--endpoints", source.endpoints.join()];
  expect((await runCli(args, { cwd: folder, env: wrong })).stderr).toContain("SignatureDoesNotMatch");
});

test("a table is restored from increments of entries and segments, also without the first node", async () => {
  const target = "s3://backups/tables";
  const sql = new pg.Client(`postgres://althing@${source.node(3).endpoint}/althing`);
  await sql.connect();
  try {
    const stateOf = async (table: string) => (await sql.query<object>(`select * from ${table} order by id`)).rows;
    await sql.query("create table t (id int primary key, note text)");
    await sql.query("insert into t select i, repeat(md5(i::text), 8) from generate_series(1, 10000) i");
    await json("backup", "create", target, ...KEY, "--keep-history", "1h");
    await sql.query("update t set note = 'many' where id % 3 = 0");
    await sql.query("update t set note = 'few' where id < 10");
    const before = await stateOf("t");
    const at = new Date().toISOString();
    await sleep(5);
    await sql.query("delete from t where id > 5");
    await json("backup", "create", target, ...KEY, "--incremental");
    const metrics = source.nodes.map(async ({ endpoint }) => await (await fetch(`http://${endpoint}/metrics`)).text());
    expect((await Promise.all(metrics)).join()).toContain('althing_thread_reads_total{work="version-export"}');
    const { id } = await json("restore", "table", target, "t", ...KEY, "--at", at, "--new-name", "old", "--detach");
    await source.node(1).process.kill();
    await json("backup", "show", String(id), "--wait");
    expect(await stateOf("old")).toEqual(before);
  } finally {
    await sql.end();
  }
});

test("no log and no data directory has a secret (backup-rows/sealed-secrets)", async () => {
  for (const node of source.nodes.slice(1)) await node.process.kill();
  const entries = await readdir(path.dirname(source.node(1).plan.folder), { recursive: true, withFileTypes: true });
  const texts = ["s3://backups/tables", env["AWS_SECRET_ACCESS_KEY"] ?? "", key.toString("base64"), key];
  const found = new Set<unknown>();
  for (const { parentPath, name } of entries.filter((entry) => entry.isFile())) {
    const bytes = await readFile(path.join(parentPath, name));
    for (const text of texts) if (bytes.includes(text)) found.add(text);
  }
  expect([...found]).toEqual(texts.slice(0, 1));
});
