/**
 * What broken S3 clients do to a real cluster: uploads that stop, wrong digests, odd names, a wrong clock. They get S3's own errors, no client
 * sees anything of their uploads, and the disks of all nodes get their space back. `src/protocols/s3/bad-input.test.ts` has the errors one
 * by one.
 */
import { readdirSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { afterAll, afterEach, beforeAll, expect, it } from "vitest";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import type { FilesReport } from "../../../src/fs/upkeep/upkeep-nodes.ts";
import { whenLong } from "../lib/faults/needs.ts";
import { noise, S3Site } from "../lib/s3/site.ts";
import { until } from "../lib/until.ts";

const MIB = 1024 * 1024;
const Bucket = "photos";
/** Three blobs: when an upload fails at its end, two are stored already. */
const body = noise(20 * MIB, 1);

let site: S3Site;
let client: s3.S3Client;
let other: s3.S3Client;

beforeAll(async () => {
  site = await S3Site.open();
  [client, other] = [site.client(1), site.client(2)];
  await site.makeBucket(Bucket);
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "kept", Body: body.subarray(0, MIB) }));
}, 120_000);
afterAll(async () => {
  await site?.close();
});

/** What the copies on the disk of each node take. */
async function storedBytes(): Promise<readonly number[]> {
  const answer = await fetch(`${site.endpoint(1)}/_althing/v1/files/health`, { method: "POST", body: "{}" });
  const { nodes } = (await answer.json()) as FilesReport; // as documented
  return nodes.map(({ state }) => state?.bytes ?? Number.NaN);
}

afterEach(async () => {
  const { Contents = [] } = await other.send(new s3.ListObjectsV2Command({ Bucket }));
  expect(Contents.map(({ Key }) => Key)).toEqual(["kept"]);
  let found: readonly number[] = [];
  const isFree = async (): Promise<true | undefined> => {
    found = await storedBytes();
    return found.every((bytes) => bytes >= MIB && bytes < 1.1 * MIB) ? true : undefined; // a copy of `kept`
  };
  await until("the space of failed uploads", 30_000, isFree).catch((error: unknown) => {
    throw new Error(`the nodes still store ${found.join(", ")} bytes`, { cause: error });
  });
});

/** Promises the whole body, sends a part of it, and stops; or else waits for the end of the connection. */
async function stopAfter(bytes: number, url: string, stop?: "end" | "resetAndDestroy"): Promise<void> {
  const { host, hostname, port, pathname, search } = new URL(url);
  const socket = connect({ host: hostname, port: Number(port) }).on("error", () => undefined);
  const closed = new Promise((resolve) => socket.once("close", resolve));
  socket.resume(); // whatever the response is
  socket.write(`PUT ${pathname}${search} HTTP/1.1\r\nhost: ${host}\r\ncontent-length: ${body.length}\r\n\r\n`);
  await new Promise((resolve) => socket.write(body.subarray(0, bytes), resolve));
  if (stop !== undefined) socket[stop]();
  await closed;
}

it("an upload that stops in the middle leaves nothing", async () => {
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: "parts" }));
  const whole = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "whole" }));
  const part = await getSignedUrl(client, new s3.UploadPartCommand({ Bucket, Key: "parts", UploadId, PartNumber: 1 }));
  await Promise.all([
    stopAfter(100, whole, "end"),
    stopAfter(17 * MIB, whole, "end"),
    stopAfter(body.length - 1, whole, "resetAndDestroy"),
    stopAfter(body.length - 1, part, "end"),
  ]);
  const { Parts = [] } = await other.send(new s3.ListPartsCommand({ Bucket, Key: "parts", UploadId }));
  expect(Parts).toEqual([]);
});

it("an aborted upload releases its parts", async () => {
  const upload = { Bucket, Key: "aborted", UploadId: "" };
  upload.UploadId = (await client.send(new s3.CreateMultipartUploadCommand(upload))).UploadId ?? "";
  await client.send(new s3.UploadPartCommand({ ...upload, PartNumber: 1, Body: body }));
  await client.send(new s3.UploadPartCommand({ ...upload, PartNumber: 1, Body: body.subarray(MIB) })); // takes the place of the first
  expect(Math.max(...(await storedBytes()))).toBeGreaterThan(19 * MIB);
  await other.send(new s3.AbortMultipartUploadCommand(upload));
});

whenLong(() => {
  it("what a node has stored of an upload when it is killed is deleted when it is back", async () => {
    const url = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "whole" }));
    const broken = stopAfter(body.length - 1, url);
    await until("the first blobs", 60_000, async () =>
      Math.max(...(await storedBytes())) > 9 * MIB ? true : undefined,
    );
    const revive = await site.kill(1);
    await broken;
    await revive();
    // The node begins a new session, and so ends the one of the killed process. Then an audit deletes what it left.
    await until("the next audit", 300_000, async () =>
      Math.max(...(await storedBytes())) < 2 * MIB ? true : undefined,
    );
  }, 400_000);
});

it("a wrong digest is found at the end of the body, and nothing of it stays", async () => {
  const put = async (wrong: Partial<s3.PutObjectCommandInput>): Promise<unknown> =>
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "wrong", Body: body, ...wrong })).then(
      () => "stored",
      (error: unknown) => (error as Error).name,
    );
  expect(await put({ ContentMD5: "1B2M2Y8AsgTpgAmY7PhCfg==" })).toBe("BadDigest");
  expect(await put({ ChecksumCRC32: "AAAAAA==" })).toBe("BadDigest");
});

it("names that look like paths are names, and no download leaves its directory", async () => {
  const odd = [
    "../../outside",
    "/etc/passwd",
    "a//b",
    "a/./b",
    "a/../b",
    "a\u0001\n<&>",
    "ü".repeat(512),
    "~",
    "/".repeat(1_024),
    "%2e%2e/x",
  ];
  for (const Key of odd) await client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Key }));
  for (const Key of odd) {
    const { Body } = await other.send(new s3.GetObjectCommand({ Bucket, Key }));
    expect(await Body?.transformToString()).toBe(Key);
  }
  const listed = await other.send(new s3.ListObjectsV2Command({ Bucket }));
  expect(new Set(listed.Contents?.map(({ Key }) => Key))).toEqual(new Set([...odd, "kept"]));
  const tooLong = new s3.PutObjectCommand({ Bucket, Key: "x".repeat(1_025), Body: "x" });
  await expect(client.send(tooLong)).rejects.toMatchObject({ name: "KeyTooLongError" });

  const env = { ALTHING_ENDPOINTS: site.cluster.endpoints.join(",") };
  await runCli(["fs", "get", "-r", Bucket, join(site.scratch, "a/b/c")], { env });
  expect(readdirSync(site.scratch)).toEqual(["a"]);
  expect(readdirSync(join(site.scratch, "a/b"))).toEqual(["c"]);
  await client.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects: odd.map((Key) => ({ Key })) } }));
});

it("a client whose clock is wrong learns the time from the error", async () => {
  const late = site.client(1, { systemClockOffset: -3_600_000 });
  const list = new s3.ListObjectsV2Command({ Bucket });
  await expect(late.send(list)).rejects.toMatchObject({
    name: "RequestTimeTooSkewed",
    message: expect.stringMatching(/server's time \d{8}T\d{6}Z is too large; synchronize the clocks/),
  });
  expect((await late.send(list)).KeyCount).toBe(1);
});
