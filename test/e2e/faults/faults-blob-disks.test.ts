/** A node with a further disk on a real file system that fails. `test/sim/disks.test.ts` has the other faults. */
import { execFileSync, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GetObjectCommand, PutObjectCommand } from "@aws-sdk/client-s3";
import { expect, it, onTestFinished } from "vitest";
import { type EmbeddedNode, start } from "../../../src/althing.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import type { DiskStatus } from "../../../src/node/files/disks/disk-status.ts";
import type { ReplicationReport } from "../../../src/node/replication/replication-report.ts";
import { xfs } from "../lib/faults/machine.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { SmallDisk, XFS_BYTES_MIN } from "../lib/faults/small-disk.ts";
import { noise, S3Site } from "../lib/s3/site.ts";
import { until } from "../lib/until.ts";

const Bucket = "photos";
const COUNT = 12;
/** Only a test that hangs gets here. */
const LIMIT_MS = 240_000;
const bodyOf = (key: number): Uint8Array => noise(key % 2 === 0 ? 5_000 : 300_000, 2 * key);

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "althing-disks-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Waits until the disks of node 1 have these states and numbers of blobs. */
async function untilDisksAt(url: string, wanted: string): Promise<readonly DiskStatus[]> {
  let seen = "";
  const look = async (): Promise<readonly DiskStatus[] | undefined> => {
    const { nodes } = (await (await fetch(`${url}/_althing/v1/replication`)).json()) as Partial<ReplicationReport>;
    const disks = nodes?.find(({ node }) => node === 1)?.disks ?? [];
    seen = disks.map(({ state, blobs }) => `${state} ${blobs}`).join(", ");
    return seen === wanted ? disks : undefined;
  };
  return await until(wanted, LIMIT_MS, look, 200).catch((cause: unknown) => {
    throw new Error(`Cannot find the disks in the state "${wanted}": they are "${seen}"`, { cause });
  });
}

describeWithNeeds("a further disk", [xfs], () => {
  it("fails, is repaired from the other nodes, and is replaced, all in one process", async () => {
    const folder = newFolder();
    const [mount, data] = [join(folder, "disk"), join(folder, "node-1/data")];
    using disk = SmallDisk.open(mount, XFS_BYTES_MIN, "xfs");
    mkdirSync(data, { recursive: true });
    writeFileSync(join(data, "drain"), ""); // all blobs of node 1 go to the further disk
    const site = await S3Site.open({ folder, flagsOf: (node) => (node === 1 ? ["--blob-dirs", mount] : []) });
    try {
      const client = site.client(1, { maxAttempts: 10 });
      const { process: first, endpoint } = site.cluster.node(1);
      const { pid } = first;
      const putAll = async (from: number): Promise<void> => {
        for (let key = from; key < from + COUNT; key++)
          await client.send(new PutObjectCommand({ Bucket, Key: `${key}`, Body: bodyOf(key) }));
      };
      const untilDisks = (wanted: string): Promise<unknown> => untilDisksAt(`http://${endpoint}`, wanted);
      await site.makeBucket(Bucket);
      await putAll(0);
      await untilDisks(`drained 0, ok ${COUNT}`);

      rmSync(join(data, "drain"));
      await untilDisks(`ok 0, ok ${COUNT}`);
      disk.shutDown();
      await putAll(COUNT);
      await untilDisks(`ok ${2 * COUNT}, failed 0`);
      const status = await runCli(["status", "--endpoints", endpoint]);
      expect([status.code, status.stdout, status.stderr]).toEqual([
        3,
        expect.stringMatching(/node-1 +\S+ +failed/),
        expect.stringContaining(`the disk ${mount} of node-1 has failed`),
      ]);
      const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
      expect(metrics).toContain(`althing_blob_disk_failed{path="${mount}"} 1`);

      await until("closed files", LIMIT_MS, () => spawnSync("umount", [mount]).status === 0 || undefined, 200);
      expect(readdirSync(mount)).toEqual([]);
      using _replacement = SmallDisk.open(mount, XFS_BYTES_MIN, "xfs");
      writeFileSync(join(mount, "new-disk"), "");
      writeFileSync(join(data, "drain"), "");
      await untilDisks(`drained 0, ok ${2 * COUNT}`);
      for (let key = 0; key < 2 * COUNT; key++) {
        const { Body } = await client.send(new GetObjectCommand({ Bucket, Key: `${key}` }));
        expect(hash("sha256", (await Body?.transformToByteArray()) ?? "")).toBe(hash("sha256", bodyOf(key)));
      }
      expect(first.pid).toBe(pid);
    } finally {
      await site.close();
    }
  });

  it("may be missing, read-only, full or empty at the start, but not another node's or listed twice", async () => {
    const at = join.bind(undefined, newFolder());
    using _readOnly = SmallDisk.open(at("read-only"), 8 * 1024 * 1024);
    execFileSync("mount", ["-o", "remount,ro", at("read-only")]);
    using full = SmallDisk.open(at("full"), 8 * 1024 * 1024);
    for (const name of ["data", "free"]) mkdirSync(at(name));
    writeFileSync(at("data/drain"), "");
    const open = (dir: string, names: readonly string[], id = 1): Promise<EmbeddedNode> => {
      const cluster = { id, peerListen: "127.0.0.1:0", members: undefined };
      return start({
        dir: at(dir),
        blobDirs: names.map((name) => at(name)),
        thread: false,
        ...(id > 1 && { cluster }),
      });
    };
    const names = ["missing", "read-only", "full", "free"];
    {
      await using node = await open("data", names);
      await node.files.createBucket(Bucket);
      for (const key of [1, 3, 5]) await node.files.write(`${Bucket}/${key}`, bodyOf(key));
      const disks = await untilDisksAt(`${node.endpoints[0]}`, "drained 0, failed 0, failed 0, full 0, ok 3");
      expect(disks.map(({ reason }) => reason).join("\n")).toMatch(/does not exist.*\n.*not writable \(EROFS\)/);
    }

    symlinkSync(at("free"), at("link"));
    await expect(open("data", ["free", "free/"])).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    await expect(open("data", ["free", "link"])).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    await expect(open("other", ["free"], 2)).rejects.toThrow(/it belongs to node 1 of cluster/);

    full.fill();
    rmSync(at("free"), { recursive: true });
    mkdirSync(at("free"));
    await using node = await open("data", names);
    const disks = await untilDisksAt(`${node.endpoints[0]}`, "drained 0, failed 0, failed 0, full 0, failed 0");
    expect([disks[4]?.reason, readdirSync(at("free"))]).toEqual([expect.stringContaining("new-disk"), []]);
    await expect(node.files.write(`${Bucket}/7`, bodyOf(7))).rejects.toMatchObject({ code: "DISK_FULL" });
    writeFileSync(at("free/new-disk"), "");
    await untilDisksAt(`${node.endpoints[0]}`, "drained 0, failed 0, failed 0, full 0, ok 0");
    await node.files.write(`${Bucket}/7`, bodyOf(7));
    expect(hash("sha256", await node.files.bytes(`${Bucket}/7`))).toBe(hash("sha256", bodyOf(7)));
  });
});
