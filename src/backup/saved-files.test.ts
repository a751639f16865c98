/** Saves files with `althing backup` and restores them, with real nodes in this process. */
// @slow
import { mkdir, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { jsonLines } from "../cli/testing/run-cli.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { nodeDefaults } from "../config/node-config.ts";
import { digestOf } from "../fs/files/upload.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { noopObserver } from "../ports/observer.ts";
import { openServer, type Server } from "../server/server.ts";
import { BACKUP_FORMAT, MARKER_FILE } from "./format/manifest.ts";

const LIMIT_MS = 60_000;
const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
const bytesOf = (length: number, seed: number): Buffer =>
  Buffer.from(Uint8Array.from({ length }, (_, i) => (i * seed) >> 3));
const contents: Readonly<Record<string, Uint8Array>> = {
  "photos/small": bytesOf(10, 3),
  "photos/2026/cat.jpg": bytesOf(70_000, 5),
  "photos/2026/film.mp4": bytesOf(9_000_000, 7),
};

/** More than are under way at the same time. */
const MANY = 40;

function openNode(dir: string, cluster: string): Promise<Server> {
  return openServer({
    node: {
      ...nodeDefaults,
      id: 1,
      name: "node-1",
      cluster,
      peerListen: member.address,
      clientUrls: [],
      initialMembers: [member],
    },
    dir,
    listen: "127.0.0.1:0",
    insecure: false,
    guestAccess: "all",
    observer: noopObserver,
    version: "0",
    processMetrics: false,
  });
}

function filesOf({ files }: Server): NonNullable<Server["files"]> {
  if (files === undefined) throw new Error("a node without files");
  return files;
}

async function textOf(server: Server, name: string): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for await (const piece of (await filesOf(server).open({ path: name })).bytes) pieces.push(piece);
  return Buffer.concat(pieces);
}

describe("the files of a backup", () => {
  let directory = "";
  let saved: unknown;
  let lost: Awaited<ReturnType<typeof runInProcess>>;
  const file = (name = "backup"): string => path.join(directory, name);

  beforeAll(async () => {
    directory = await mkdtemp(path.join(tmpdir(), "althing-files-"));
    const old = await openNode(file("old"), "old");
    try {
      const files = filesOf(old);
      await files.call("create-bucket", { bucket: "photos" });
      for (const [name, bytes] of Object.entries(contents)) {
        await files.write({ type: "file", path: name }, bytes, digestOf(nodeKernels, bytes));
      }
      const tiny = bytesOf(5_000, 3);
      const names = Array.from({ length: MANY }, (_, i) => `photos/many/${i}`);
      await Promise.all(
        names.map((name) => files.write({ type: "file", path: name }, tiny, digestOf(nodeKernels, tiny))),
      );
      await files.call("copy", { from: "photos/2026/film.mp4", to: "photos/copy.mp4" });
      const backup = await runInProcess(["backup", "create", file(), "--json", "--endpoints", old.address]);
      expect([backup.code, backup.stderr]).toEqual([0, expect.any(String)]);
      [saved] = jsonLines(backup.stdout);

      const store = await old.node.files?.local.store();
      const [blob] = [...Array(256).keys()]
        .flatMap((part) => store?.blobsOf(part) ?? [])
        .filter((one) => one.bodyBytes === 70_000);
      await store?.delete(blob === undefined ? [] : [blob.id]);
      lost = await runInProcess(["backup", "create", file("lost"), "--endpoints", old.address]);
    } finally {
      await old.close();
    }
  }, LIMIT_MS);
  afterAll(() => rm(directory, { recursive: true, force: true }));

  test("backup-job/all-referenced-blobs: every blob is saved once", async () => {
    expect(saved).toMatchObject({ result: { blobs: 3 + MANY } });
    const { stdout } = await runInProcess(["restore", "cluster", file(), "--check", "--json"]);
    expect(jsonLines(stdout)).toMatchObject([{ files: { blobs: 3 + MANY, bytes: 9_070_000 + MANY * 5_000 } }]);
  });

  test("a blob that is lost ends the backup, with the name of its file", () => {
    expect([lost.code, lost.stderr]).toEqual([
      expect.any(Number),
      expect.stringContaining("Cannot back up photos/2026/cat.jpg: "),
    ]);
    expect(lost.code).not.toBe(0);
  });

  test(
    "a restored cluster has them, and can be written to",
    async () => {
      const flags = ["--dir", file("new"), "--cluster", "new", "--nodes", "1"];
      expect(await runInProcess(["restore", "cluster", file(), ...flags])).toMatchObject({ code: 0 });
      const node = await openNode(file("new/node-1"), "new");
      try {
        for (const [name, bytes] of Object.entries(contents)) {
          expect(Buffer.compare(await textOf(node, name), bytes), name).toBe(0);
        }
        expect(await textOf(node, "photos/copy.mp4")).toHaveLength(9_000_000);
        const more = bytesOf(50_000, 11);
        await filesOf(node).write({ type: "file", path: "photos/new" }, more, digestOf(nodeKernels, more));
        expect(Buffer.compare(await textOf(node, "photos/new"), more)).toBe(0);
      } finally {
        await node.close();
      }
    },
    LIMIT_MS,
  );

  test.each([-1, 1])("a backup whose format differs by %i is rejected, and no directory is created", async (by) => {
    await mkdir(file("other"), { recursive: true });
    await writeFile(file(`other/${MARKER_FILE}`), JSON.stringify({ format: BACKUP_FORMAT + by }));
    const { stderr } = await runInProcess(["restore", "cluster", file("other"), "--dir", file("rejected")]);
    expect(stderr).toContain(`it has backup format ${BACKUP_FORMAT + by}, and this build supports only`);
    await expect(stat(file("rejected"))).rejects.toMatchObject({ code: "ENOENT" });
  });
});
