/**
 * Files on real processes and real disks that fail: a power cut right after a 200, full disks, a flipped byte, and
 * nodes that are lost and added under load.
 * Each object that was acknowledged is read back with its digest. `test/sim/files.test.ts` has these faults at every
 * moment.
 */
import { hash } from "node:crypto";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as s3 from "@aws-sdk/client-s3";
import { afterEach, beforeEach, expect, it } from "vitest";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingJoin } from "../lib/althing-spec.ts";
import { xfs } from "../lib/faults/machine.ts";
import { describeWithNeeds, whenLong } from "../lib/faults/needs.ts";
import { SmallDisk, XFS_BYTES_MIN } from "../lib/faults/small-disk.ts";
import { freePorts } from "../lib/free-ports.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { noise, S3Site } from "../lib/s3/site.ts";
import { sleep, until } from "../lib/until.ts";

const MIB = 1024 * 1024;
const Bucket = "photos";
/** In the row of its name, in one message, as a stream, and in two blobs. */
const SIZES = [100, 5_000, 300_000, 9 * MIB];
/** Only a test that hangs gets here. */
const LIMIT_MS = 240_000;

let folder: string;
let site: S3Site;
/** The digests of the objects that were acknowledged. */
const acknowledged = new Map<string, string>();
let count = 0;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "althing-files-"));
  acknowledged.clear();
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

async function withSite(flags: readonly string[], act: () => Promise<void>): Promise<void> {
  site = await S3Site.open({ folder, flags });
  try {
    await site.makeBucket(Bucket);
    await act();
  } finally {
    await site.close();
  }
}

/** Returns S3's code, or `stored`. */
async function put(client: s3.S3Client, bytes: number): Promise<string> {
  const Key = `${++count}`;
  const Body = noise(bytes, 2 * count);
  try {
    await client.send(new s3.PutObjectCommand({ Bucket, Key, Body }));
  } catch (error) {
    return (error as Error).name;
  }
  acknowledged.set(Key, hash("sha256", Body));
  return "stored";
}

async function expectWhole(client: s3.S3Client): Promise<void> {
  for (const [Key, digest] of acknowledged) {
    const { Body } = await client.send(new s3.GetObjectCommand({ Bucket, Key }));
    expect(hash("sha256", (await Body?.transformToByteArray()) ?? ""), Key).toBe(digest);
  }
}

/** Nodes that have just started return ServiceUnavailable for a while. */
const patient = (node: number): s3.S3Client => site.client(node, { maxAttempts: 10 });

describeWithNeeds("files on disks of their own", [xfs], () => {
  it("survive a power cut of all nodes right after a 200; full disks reject them, and have free space after deletions", async () => {
    const disks = [1, 2, 3].map((id) => SmallDisk.open(join(folder, `node-${id}`), XFS_BYTES_MIN, "xfs"));
    const config = join(folder, "althing.json");
    writeFileSync(config, JSON.stringify({ limits: { diskReserveBytes: 16 * MIB }, walSegmentBytes: 4 * MIB }));
    try {
      await withSite(["--config", config], async () => {
        const { nodes } = site.cluster;
        const client = patient(1);
        expect(await Promise.all(SIZES.map((bytes) => put(client, bytes)))).toEqual(SIZES.map(() => "stored"));
        for (const { process } of nodes) process.pause(); // or the last ones could sync while the first disk is cut
        for (const disk of disks) disk.shutDown();
        await Promise.all(nodes.map(({ process }) => process.kill()));
        for (const disk of disks) await disk.remount();
        for (const { process } of nodes) process.start();
        await site.cluster.ready();
        await expectWhole(patient(2));

        for (const disk of disks) disk.fill(64 * MIB);
        const hasty = site.client(3, { maxAttempts: 1 });
        const fill = async (): Promise<true | undefined> =>
          (await put(hasty, 5 * MIB)) === "InsufficientCapacity" || undefined;
        await until("full disks", LIMIT_MS, fill);
        await expectWhole(patient(1));
        for (const Key of [...acknowledged.keys()].slice(SIZES.length)) {
          // During a write XFS takes more than was written, so a disk may have seemed to be below its reserve for a
          // moment.
          const remove = (): Promise<unknown> =>
            client.send(new s3.DeleteObjectCommand({ Bucket, Key })).catch((error: Error) => {
              if (error.name !== "InsufficientCapacity") throw error;
            });
          await until("a deletion", LIMIT_MS, remove, 200);
          acknowledged.delete(Key);
        }
        await until("room", LIMIT_MS, async () => (await put(hasty, 5 * MIB)) === "stored" || undefined, 500);
        await expectWhole(patient(2));
      });
    } finally {
      for (const disk of disks) disk.close();
    }
  });
});

it("a flipped byte in a segment reaches no client, and the copy is replaced", async () => {
  const segments = (): readonly string[] => {
    const blobs = join(folder, "node-2/data/blobs");
    const names = existsSync(blobs) ? readdirSync(blobs) : [];
    return names.filter((name) => name.endsWith(".blobs")).map((name) => join(blobs, name));
  };
  await withSite([], async () => {
    const client = patient(2);
    for (const bytes of [300_000, 5_000]) expect(await put(client, bytes)).toBe("stored");
    const middle = Buffer.from(noise(300_000, 2 * (count - 1)).subarray(150_000, 150_032));
    const withIntactCopy = (): string | undefined => segments().find((file) => readFileSync(file).includes(middle));
    const file = await until("the copy of node 2", LIMIT_MS, withIntactCopy);
    const revive = await site.kill(2);
    const bytes = readFileSync(file);
    bytes[bytes.indexOf(middle)] = ~middle.readUInt8(0);
    writeFileSync(file, bytes);
    await revive();
    await expectWhole(client);
    await until("a good copy", LIMIT_MS, withIntactCopy, 200);
  });
});

whenLong(() => {
  it("a node is lost and another one added under load, and `fs doctor` finds nothing in the end", async () => {
    await withSite([], async () => {
      const althing = (...args: readonly string[]): Promise<CliResult> =>
        runCli([...args, "--endpoints", site.cluster.endpoints.slice(1).join(",")]);
      const surely = async (...args: readonly string[]): Promise<string> => {
        let last: CliResult | undefined;
        const attempt = async (): Promise<string | undefined> => {
          last = await althing(...args);
          return last.code === 0 ? last.stdout : undefined;
        };
        return await until(args.join(" "), LIMIT_MS, attempt, 3_000).catch((cause: unknown) => {
          throw new Error(`${last?.stdout}${last?.stderr}`, { cause });
        });
      };
      const [clientPort = 0, peerPort = 0] = await freePorts(2);
      const plan = { id: 4, host: "127.0.0.1", folder: join(folder, "node-4"), clientPort, peerPort };
      const command = althingJoin(plan);
      const args = [...command.args, "--certs-dir", site.certificates.node(4)];
      const fourth = new NodeProcess({ ...command, args }, `${plan.folder}.log`);
      let isOver = false;
      const load = Promise.all(
        [patient(2), patient(3)].map(async (client) => {
          for (let i = 0; !isOver; i++) {
            expect(await put(client, SIZES[i % 40 === 0 ? 3 : i % 3] ?? 0)).toBe("stored");
            await sleep(200);
          }
        }),
      );
      try {
        const replace = async (): Promise<void> => {
          await until("some objects", LIMIT_MS, () => acknowledged.size > 20 || undefined);
          await site.kill(1);
          expect(await surely("member", "add", "node-4", "--peer", `127.0.0.1:${peerPort}`)).toBe("4\n");
          fourth.start();
          await surely("member", "drain", "1");
          await surely("member", "remove", "1");
        };
        await Promise.all([load, replace().finally(() => (isOver = true))]);
        expect(await surely("fs", "doctor")).toContain("Every file is fully replicated");
        await site.cluster.node(2).process.kill();
        await expectWhole(site.client(3, { endpoint: `http://127.0.0.1:${clientPort}`, maxAttempts: 10 }));
      } finally {
        isOver = true;
        await fourth.kill();
      }
    });
  }, 900_000);
});
