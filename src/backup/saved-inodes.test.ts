/** Files with holes, slices and links on a real node: through S3, in a job, and after both kinds of restore. */
// @slow
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assert } from "../base/assert.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { nodeDefaults } from "../config/node-config.ts";
import { InodePaths } from "../fs/testing/inode-paths.ts";
import { runJobFile } from "../jobs/run-job.ts";
import { noopObserver } from "../ports/observer.ts";
import { openServer, type Server } from "../server/server.ts";

const LIMIT_MS = 120_000;
const WORDS = "a ".repeat(5_000);
const END = 100_000;
const TEXT = `${`a b ${WORDS.slice(4)}`.padEnd(END, "\0")} b\n`;
const FAR = 2 ** 32;

let directory = "";
let server: Server;

function openNode(dir: string, cluster: string): Promise<Server> {
  const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
  const { id, name, address: peerListen } = member;
  return openServer({
    node: { ...nodeDefaults, id, name, cluster, peerListen, clientUrls: [], initialMembers: [member] },
    dir: join(directory, dir),
    listen: "127.0.0.1:0",
    insecure: false,
    guestAccess: "all",
    observer: noopObserver,
    version: "0",
    processMetrics: false,
  });
}

function pathsOf({ node }: Server, bucket: string): InodePaths {
  assert(node.files !== undefined, "the node stores files");
  return new InodePaths(node.files.inodes.store, bucket);
}

async function althing(...args: readonly string[]): Promise<void> {
  const { code, stderr } = await runInProcess([...args]);
  expect(code, stderr).toBe(0);
}

async function expectRestored(paths: InodePaths): Promise<void> {
  expect(await paths.stat("sparse")).toMatchObject({ size: FAR + 3, storedBytes: 3, mode: 0o600 });
  expect(await paths.read("sparse", FAR - 1, FAR + 9)).toBe("\0far");
  expect(await paths.stat("in/symlink")).toMatchObject({ type: "symlink", target: "YQ==" });
  await paths.write("in/link", [0, "c"]);
  expect(await paths.read("in/größe")).toBe(`c${TEXT.slice(1)}`);
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "althing-inodes-"));
  server = await openNode("old", "old");
  await server.files?.call("create-bucket", { bucket: "books" });
  const paths = pathsOf(server, "books");
  await paths.mkdir("in");
  await paths.write(await paths.create("in/größe"), [0, WORDS]);
  await paths.link("in/größe", "in/link");
  await paths.write("in/link", [2, "b"], [END, " b\n"]);
  await paths.create("in/symlink", { type: "symlink", target: "YQ==" });
  await paths.write(await paths.create("sparse", { mode: 0o600 }), [FAR, "far"]);
}, LIMIT_MS);

afterAll(async () => {
  await server.close();
  await rm(directory, { recursive: true, force: true });
}, LIMIT_MS);

test("S3 reads, copies and lists them", { timeout: LIMIT_MS }, async () => {
  const s3 = async (path: string, init: RequestInit = {}): Promise<string> =>
    (await fetch(`http://${server.address}/books${path}`, init)).text();
  expect([await s3("/in/größe"), await s3("/in/symlink")]).toEqual([TEXT, ""]);
  await s3("/copy", { method: "PUT", headers: { "x-amz-copy-source": "/books/sparse" } });
  expect(await s3("/copy", { headers: { range: `bytes=${FAR - 2}-` } })).toBe("\0\0far");
  const sizes = [...(await s3("?list-type=2")).matchAll(/<Size>(\d+)</g)].map(([, size]) => Number(size));
  expect(sizes).toEqual([FAR + 3, 0, TEXT.length, TEXT.length, 0, FAR + 3]);
});

test("a job reads each hard link, and rejects a symbolic link", { timeout: LIMIT_MS }, async () => {
  const job = fileURLToPath(new URL("../jobs/testing/chain-job.ts", import.meta.url));
  const output = join(directory, "counts");
  const run = (input: string) => runJobFile(job, { input, output, endpoints: [server.address], executors: 1 });
  await expect(run("books/in")).rejects.toThrow("books/in/symlink: it is a symbolic link");
  const paths = pathsOf(server, "books");
  await paths.rename("in/symlink", "symlink");
  await run("books/in").finally(() => paths.rename("symlink", "in/symlink"));
  // How many words have each count: "b" and "a".
  expect(await readFile(join(output, "part-00000"), "utf8")).toBe("4\t1\n9998\t1\n");
});

test("a restored bucket and a restored cluster have them", { timeout: LIMIT_MS }, async () => {
  const backup = join(directory, "backup");
  await althing("backup", "create", backup, "--endpoints", server.address);
  await althing("restore", "bucket", backup, "books", "--new-name", "again", "--endpoints", server.address);
  await expectRestored(pathsOf(server, "again"));

  await althing("restore", "cluster", backup, "--dir", join(directory, "new"), "--cluster", "new", "--nodes", "1");
  const restored = await openNode("new/node-1", "new");
  try {
    await expectRestored(pathsOf(restored, "books"));
  } finally {
    await restored.close();
  }
});
