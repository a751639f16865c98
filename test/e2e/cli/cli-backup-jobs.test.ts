/** `althing backup create`, `verify` and `schedule` with real processes, and a second Althing as the S3 server. */
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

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
  const ports = await freePorts(4);
  [source, store] = await Promise.all([
    Cluster.start(althingSpec(), { ports: ports.slice(0, 2) }),
    Cluster.start(althingSpec(), { ports: ports.slice(2) }),
  ]);
  env = { AWS_ENDPOINT_URL: `http://${store.node(1).endpoint}`, AWS_ACCESS_KEY_ID: "", AWS_SESSION_TOKEN: "" };
  await writeFile(path.join(folder, "key"), `${key.toString("hex")}\n`);
  await s3(store, "PUT", "backups");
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
  await s3(store, "DELETE", `backups/für alle/backups/${String(full["id"])}`);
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
