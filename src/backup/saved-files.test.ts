/** Saves files with `althing backup` and restores them, with real nodes in this process. */
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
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
import { describeBackup, rowsIn } from "./backup-file.ts";
import { BlobDownload } from "./blob-download.ts";
import { openKeyspaceCopy } from "./keyspace-download.ts";
import { restoreNodes } from "./restored-node.ts";

const LIMIT_MS = 60_000;
const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
const bytesOf = (length: number, seed: number): Buffer =>
  Buffer.from(Uint8Array.from({ length }, (_, i) => (i * seed) >> 3));
const contents: Readonly<Record<string, Uint8Array>> = {
  "photos/small": bytesOf(10, 3),
  "photos/2026/cat.jpg": bytesOf(70_000, 5),
  "photos/2026/film.mp4": bytesOf(9_000_000, 7),
  "photos/leaving": bytesOf(300_000, 13),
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

/**
 * Takes the copy of the keyspace, deletes a file, and saves the contents only then. Returns those of the deleted file.
 */
async function savedAfterDeletion(server: Server): Promise<Uint8Array | undefined> {
  const url = `http://${server.address}`;
  const { signal } = new AbortController();
  const blobs = await BlobDownload.open(url, { signal });
  try {
    const pieces: Uint8Array[] = [];
    const copy = await openKeyspaceCopy(url, { signal, timeoutMs: LIMIT_MS });
    for await (const piece of copy?.chunks ?? []) pieces.push(piece);
    await filesOf(server).call("remove", { paths: ["photos/leaving"] });
    await new Promise((resolve) => setTimeout(resolve, 3_000)); // without the hold the blobs would be gone
    const saved: Uint8Array[] = [];
    const rows = rowsIn(async function* () {
      yield* pieces;
    });
    await blobs.save(rows, { write: async (bytes) => void saved.push(bytes), onProgress: () => undefined });
    return saved.find(({ length }) => length === 300_000);
  } finally {
    blobs.close();
  }
}

describe("the files of a backup", () => {
  let directory = "";
  let saved: unknown;
  let left: Uint8Array | undefined;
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
      const backup = await runInProcess(["backup", file(), "--json", "--endpoints", old.address]);
      expect([backup.code, backup.stderr]).toEqual([0, expect.any(String)]);
      [saved] = jsonLines(backup.stdout);
      left = await savedAfterDeletion(old);

      const store = await old.node.files?.local.store();
      const [blob] = [...Array(256).keys()]
        .flatMap((part) => store?.blobsOf(part) ?? [])
        .filter((one) => one.bodyBytes === 70_000);
      await store?.delete(blob === undefined ? [] : [blob.id]);
      lost = await runInProcess(["backup", file("lost"), "--endpoints", old.address]);
    } finally {
      await old.close();
    }
  }, LIMIT_MS);
  afterAll(() => rm(directory, { recursive: true, force: true }));

  test("backup/all-referenced-blobs: every blob is saved once, and damage is found", async () => {
    expect(saved).toMatchObject({ files: { blobs: 4 + MANY, bytes: 9_370_000 + MANY * 5_000 } });
    const whole = await readFile(file());
    expect(saved).toMatchObject({ bytes: whole.length });
    for (const at of [whole.length - 1, whole.length - 60, whole.length - 5_000_000]) {
      await writeFile(file("wrong"), whole.subarray(0, at));
      await expect(describeBackup(file("wrong")), `cut at ${at}`).rejects.toMatchObject({ code: "DATA_CORRUPT" });
      const flipped = Buffer.from(whole);
      flipped[at] = (flipped[at] ?? 0) ^ 4;
      await writeFile(file("wrong"), flipped);
      await expect(describeBackup(file("wrong")), `flipped at ${at}`).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    }
  });

  test("blob-hold/retains-blobs, backup/hold-covers-copy: what is deleted during a backup is in it", () => {
    expect(left).toEqual(Uint8Array.from(contents["photos/leaving"] ?? []));
  });

  test("a blob that is lost ends the backup, with the name of its file", () => {
    expect([lost.code, lost.stderr]).toEqual([
      expect.any(Number),
      expect.stringContaining("Cannot save photos/2026/cat.jpg: "),
    ]);
    expect(lost.code).not.toBe(0);
  });

  test(
    "a restored cluster has them, and can be written to",
    async () => {
      const { digest, keyspace } = await describeBackup(file());
      const place = { ...member, directory: file("new") };
      await restoreNodes({ file: file(), digest, keyspace, cluster: "new", members: [place] });
      const node = await openNode(file("new"), "new");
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

  test.each([
    ["01", "DATA_OLDER", "format version 1, and this build reads only version 5"],
    ["04", "DATA_OLDER", "format version 4, and this build reads only version 5"],
    ["06", "DATA_NEWER", "format version 6"],
    ["\0x", "DATA_CORRUPT", "its header is damaged"],
  ])("a backup with the version %j is rejected, and no directory is created", async (version, code, text) => {
    const other = await readFile(file());
    other.write(version, 6);
    await writeFile(file("other"), other);
    const failure = { code, message: expect.stringContaining(text) };
    await expect(describeBackup(file("other"))).rejects.toMatchObject(failure);
    const members = [{ ...member, directory: file("rejected") }];
    const plan = { file: file("other"), digest: new Uint8Array(32), cluster: "new", members };
    await expect(restoreNodes(plan)).rejects.toMatchObject(failure);
    await expect(stat(file("rejected"))).rejects.toMatchObject({ code: "ENOENT" });
  });
});
