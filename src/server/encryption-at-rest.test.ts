/** Real nodes in this process: what their disks and backups contain, and the commands for a master key. */
// @slow
import { createHash, randomBytes } from "node:crypto";
import { appendFile, chmod, copyFile, mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { zstdDecompressSync } from "node:zlib";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { masterKeyAdvice } from "../cli/status/advice.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { nodeDefaults } from "../config/node-config.ts";
import { digestOf } from "../fs/files/upload.ts";
import { InodePaths } from "../fs/testing/inode-paths.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { type RawCall, type RawResponse, rawCall } from "../protocols/testing/s3-rig.ts";
import { openServer, type Server } from "./server.ts";

vi.setConfig({ testTimeout: 300_000, hookTimeout: 300_000 });

const SECRET = "TOP-SECRET-TEXT ";
const PUBLIC = "PUBLISHED-TEXT ";
const customerKey = randomBytes(32);
const sse = "x-amz-server-side-encryption";
const SSE_C = {
  [`${sse}-customer-algorithm`]: "AES256",
  [`${sse}-customer-key`]: customerKey.toString("base64"),
  [`${sse}-customer-key-md5`]: createHash("md5").update(customerKey).digest("base64"),
  "x-forwarded-proto": "https",
};
const OBJECTS: readonly (readonly [string, string, Readonly<Record<string, string>>])[] = [
  ["small", SECRET, {}],
  ["large", SECRET.repeat(600_000), {}],
  ["customer", SECRET.repeat(3), SSE_C],
];
/** Written in other ways than by one PUT. */
const ASSEMBLED: typeof OBJECTS = [
  ["log", SECRET.repeat(3), {}],
  ["copy", SECRET.repeat(3), {}],
  ["parts", SECRET, {}],
  ["range", SECRET.repeat(600_000).slice(8_300_001, 8_500_000), {}],
  ["sparse", `${SECRET.slice(0, 5)}${SECRET}`.padEnd(100_000, "\0") + SECRET, {}],
];

let folder = "";
let node: Server;
const events: unknown[] = [];
const at = (...names: readonly string[]): string => path.join(folder, ...names);

function openNode(dir: string, cluster: string, keys: string): Promise<Server> {
  const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
  return openServer({
    node: { ...nodeDefaults, ...member, cluster, peerListen: member.address, initialMembers: [member] },
    ...{ dir: at(dir), masterKeyFile: at(keys), listen: "127.0.0.1:0", insecure: false, guestAccess: "all" },
    ...{ observer: { observe: (event) => events.push(event) }, version: "0", processMetrics: false },
    trustedProxies: ["127.0.0.1"],
  });
}

const KEY = { id: "ALTESTKEY", secret: "a-secret-for-the-tests", user: "ada" };

async function addUser({ node: { users } }: Server): Promise<void> {
  await users?.create({ name: KEY.user, isAdmin: true, permissions: [] }).catch(() => undefined); // or it was restored
  await users?.createKey(KEY.user, KEY);
}

const s3 = ({ address }: Server, call: RawCall): Promise<RawResponse> =>
  rawCall(`http://${address}`, { ...call, key: KEY });

async function cli(server: Server | undefined, ...args: readonly string[]): Promise<string> {
  const connection = server === undefined ? [] : ["--endpoints", server.address, "--timeout", "120s"];
  const { code, stdout, stderr } = await runInProcess([...args, ...connection]);
  return `exit ${code}: ${stdout}${stderr}`;
}

async function addKey(file: string): Promise<string> {
  return (
    /master key (\w{16})/.exec(await cli(undefined, "encryption", "add-key", at(file)))?.[1] ?? expect.unreachable()
  );
}

async function expectObjects(server: Server, bucket: string): Promise<void> {
  for (const [key, body, headers] of [...OBJECTS, ...ASSEMBLED]) {
    const response = await s3(server, { path: `/${bucket}/${key}`, headers });
    expect(response.text === body, `${key}: ${response.text.slice(0, 300)}`).toBe(true);
    if (key === "small") expect(response.headers.etag).toBe(`"${md5Of(body)}"`);
  }
}

const md5Of = (text: string): string => createHash("md5").update(text).digest("hex");
const ZSTD_MAGIC = Buffer.from("28b52ffd", "hex");

/** Those of `needles` that some file below the directory contains, also in a compressed frame. */
async function foundIn(
  directory: string,
  needles: readonly (string | Buffer)[],
): Promise<readonly (string | Buffer)[]> {
  const found = new Set<string | Buffer>();
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const bytes = await readFile(path.join(entry.parentPath, entry.name));
    const texts = [bytes];
    for (let i = bytes.indexOf(ZSTD_MAGIC); i >= 0; i = bytes.indexOf(ZSTD_MAGIC, i + 1)) {
      try {
        texts.push(zstdDecompressSync(bytes.subarray(i)));
      } catch {
        // four bytes of ciphertext
      }
    }
    for (const needle of needles) if (texts.some((text) => text.includes(needle))) found.add(needle);
  }
  return [...found];
}

let firstKey = "";

beforeAll(async () => {
  folder = await mkdtemp(path.join(tmpdir(), "althing-encryption-"));
  firstKey = await addKey("keys");
  await copyFile(at("keys"), at("first-keys"));
  node = await openNode("data", "old", "keys");
  await addUser(node);
  const rule =
    "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>";
  const calls: readonly RawCall[] = [
    { path: "/vault" },
    { path: "/vault/public", body: PUBLIC },
    {
      path: "/vault?encryption",
      body: `<ServerSideEncryptionConfiguration><Rule>${rule}</Rule></ServerSideEncryptionConfiguration>`,
    },
    ...OBJECTS.map(([key, body, headers]) => ({ path: `/vault/${key}`, body, headers })),
  ];
  for (const call of calls) expect(await s3(node, { ...call, method: "PUT" })).toMatchObject({ status: 200 });
  const line = Buffer.from(SECRET);
  for (const token of ["a", "b", "c"])
    await node.files?.write({ type: "append", path: "vault/log", token }, line, digestOf(nodeKernels, line));
  const source = Object.entries(SSE_C).map(([name, value]) => [name.replace("x-amz-", "x-amz-copy-source-"), value]);
  const copy = { "x-amz-copy-source": "vault/customer", ...(Object.fromEntries(source) as typeof SSE_C) };
  await s3(node, { method: "PUT", path: "/vault/copy", headers: copy });
  const started = await s3(node, { method: "POST", path: "/vault/parts?uploads" });
  const upload = `/vault/parts?uploadId=${/<UploadId>(.*?)</.exec(started.text)?.[1]}`;
  const { etag } = (await s3(node, { method: "PUT", path: `${upload}&partNumber=1`, body: SECRET })).headers;
  const body = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part></CompleteMultipartUpload>`;
  await s3(node, { method: "POST", path: upload, body });
  // It begins and ends inside a block, in different blobs.
  const second = await s3(node, { method: "POST", path: "/vault/range?uploads" });
  const ranged = `/vault/range?uploadId=${/<UploadId>(.*?)</.exec(second.text)?.[1]}`;
  const range = { "x-amz-copy-source": "vault/large", "x-amz-copy-source-range": "bytes=8300001-8499999" };
  const part = await s3(node, { method: "PUT", path: `${ranged}&partNumber=1`, headers: range });
  await s3(node, {
    method: "POST",
    path: ranged,
    body: body.replace(/<ETag>.*<\/ETag>/, /<ETag>.*<\/ETag>/.exec(part.text)?.[0] ?? ""),
  });
  const inodes = new InodePaths(node.node.files?.inodes.store ?? expect.unreachable(), "vault");
  await inodes.create("sparse");
  for (const offset of [0, 100_000, 5]) await inodes.write("sparse", [offset, SECRET]);
  expect(await cli(node, "backup", "create", at("backup"))).toMatch(/^exit 0/);
});

afterAll(async () => {
  await node.close();
  await rm(folder, { recursive: true, force: true });
});

test("encryption/never-inline, encryption/sealed-digests, encryption/customer-key-not-stored, keyring/wrapped-only: disk, backup and log have no secret", async () => {
  await expectObjects(node, "vault");
  const master = (await readFile(at("keys"), "utf8")).slice(0, 64);
  const data = Buffer.from((await node.node.files?.objects.encryption.keyring.current())?.key ?? expect.unreachable());
  const keys = [Buffer.from(master, "hex"), data, customerKey].flatMap((key) => [
    key,
    key.toString("hex"),
    key.toString("base64"),
  ]);
  const secrets = [SECRET, ...OBJECTS.map(([, body]) => md5Of(body)), ...keys, SSE_C[`${sse}-customer-key-md5`] ?? ""];
  const visible = [PUBLIC, md5Of(PUBLIC)];
  for (const directory of ["data", "backup"])
    expect(new Set(await foundIn(at(directory), [...secrets, ...visible])), directory).toEqual(new Set(visible));
  const log = Buffer.from(JSON.stringify(events, (_, value: unknown) => (typeof value === "bigint" ? 0 : value)));
  expect(secrets.filter((secret) => log.includes(secret))).toEqual([]);
});

test("a file with a customer's key cannot be opened for writing", async () => {
  const inodes = new InodePaths(node.node.files?.inodes.store ?? expect.unreachable(), "vault");
  await inodes.call("getattr", { file: await inodes.ref("small"), forWriting: true });
  const file = await inodes.ref("customer");
  await inodes.call("getattr", { file });
  await expect(inodes.call("getattr", { file, forWriting: true })).rejects.toThrow("SSE-C");
});

test("add-key names a missing directory", async () => {
  const result = await cli(undefined, "encryption", "add-key", at("nowhere", "keys"));
  expect(result).toMatch(/^exit 2: .*its directory does not exist.*mkdir -p .*nowhere\n/s);
});

test("add-key does not change a file that another command has locked, because one key would be lost", async () => {
  await addKey("raced");
  const before = await readFile(at("raced"), "utf8");
  await appendFile(at("raced.lock"), "", { flag: "wx" }); // the first command has removed its lock
  expect(await cli(undefined, "encryption", "add-key", at("raced"))).toMatch(/^exit 5: .*another command.*raced.lock/s);
  expect(await readFile(at("raced"), "utf8")).toBe(before);
});

test("the master key is rotated without a restart, and the old one is retired", async () => {
  const second = await addKey("keys");
  expect(await cli(node, "encryption", "retire-keys", at("keys"))).toContain("has no older key");
  expect(await cli(node, "encryption", "rotate")).toMatch(new RegExp(`^exit 0: master key ${second} .* data keys: 2`));
  expect(await cli(node, "encryption", "retire-keys", at("first-keys"))).toContain(`lacks the master key ${second}`);
  await addKey("appended");
  await appendFile(at("appended"), await readFile(at("keys")));
  expect(await cli(node, "encryption", "retire-keys", at("appended"))).toMatch(/^exit 5: .*was added after it/s);
  expect(await cli(node, "encryption", "retire-keys", at("keys"))).toContain(`: ${firstKey}`);
  await node.close();
  node = await openNode("data", "old", "first-keys");
  expect((await s3(node, { path: "/vault/small" })).text).toContain(`needs the master key ${second}`);
  expect(await cli(node, "encryption", "status")).toMatch(new RegExp(`^exit 3: [^]*lacks ${second}`));
  const limits = { timeoutMs: 120_000, signal: new AbortController().signal, credentials: {} };
  expect(await masterKeyAdvice(`http://${node.address}`, limits)).toMatchObject([
    {
      problem: expect.stringContaining(`node 1 lacks the master key ${second}`),
      next: expect.stringContaining("archived"),
    },
  ]);
  await node.close();
  node = await openNode("data", "old", "keys");
  await expectObjects(node, "vault");
  expect(await cli(node, "restore", "bucket", at("backup"), "vault", "--new-name", "again")).toMatch(/^exit 0/);
  await expectObjects(node, "again");
});

test("bucket-restore/ciphertext: another cluster needs the backup's master key once", async () => {
  await addKey("other-keys");
  const other = await openNode("other", "other", "other-keys");
  try {
    await addUser(other);
    await other.node.files?.objects.encryption.keyring.current();
    const restore = (): Promise<string> => cli(other, "restore", "bucket", at("backup"), "vault");
    expect(await restore()).toContain(`the backup needs the master key ${firstKey}`);
    await appendFile(at("other-keys"), await readFile(at("first-keys")));
    expect(await restore()).toMatch(/^exit 0/);
    await expectObjects(other, "vault");
    expect(await foundIn(at("other"), [SECRET, md5Of(SECRET), PUBLIC])).toEqual([PUBLIC]);
  } finally {
    await other.close();
  }
});

test("a cluster that is restored from the backup reads it with the master key of that time", async () => {
  const args = ["restore", "cluster", at("backup"), "--dir", at("new"), "--cluster", "new", "--nodes", "1"];
  expect(await cli(undefined, ...args)).toMatch(/^exit 0/);
  const restored = await openNode("new/node-1", "new", "first-keys");
  try {
    await addUser(restored);
    await expectObjects(restored, "vault");
  } finally {
    await restored.close();
  }
});

test("master-key/outside-data: a node does not start with an unsafe key file", async () => {
  await expect(openNode("unused", "c", "missing")).rejects.toThrow("Cannot use the master key file");
  await copyFile(at("keys"), at("data", "keys"));
  await expect(openNode("data", "old", "data/keys")).rejects.toThrow("it is in the data directory");
  await chmod(at("data", "keys"), 0o644);
  await expect(openNode("unused", "c", "data/keys")).rejects.toThrow("accessible to other users");
});
