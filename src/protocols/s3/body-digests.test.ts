// @slow
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { startDigests } from "./body-digests.ts";
import { type BodyAlgorithm, checksumAlgorithms, startDigest } from "./checksums.ts";

const LARGE = 5 * 1024 * 1024;
const ALL: readonly BodyAlgorithm[] = ["md5", ...checksumAlgorithms];

test("an idle thread does not keep the process alive", async () => {
  const ports = (): number => process.getActiveResourcesInfo().filter((type) => type === "MessagePort").length;
  const before = ports();
  const digests = startDigests(nodeKernels, ["md5"], LARGE);
  expect(ports()).toBe(before + 1);
  await digests.digest();
  expect(ports()).toBe(before);
});

test("s3-digest/all-parts-in-order: another thread computes the same digests, however the body is cut", async () => {
  const bytes = new Uint8Array(1_300_000).map((_, i) => i * 7 + (i >>> 9));
  const expected = ALL.map((algorithm) => {
    const digest = startDigest(nodeKernels, algorithm);
    digest.update(bytes);
    return new Uint8Array(digest.digest());
  });
  const parts = [1, 4_099, 65_536, 262_144, 262_145, 900_001];
  const results = parts.map(async (partBytes) => {
    const digests = startDigests(nodeKernels, ALL, LARGE);
    for (let at = 0; at < bytes.length; at += partBytes === 1 ? 99_991 : partBytes) {
      const part = bytes.slice(at, at + (partBytes === 1 ? 99_991 : partBytes));
      await digests.update(part);
      part.fill(0); // the caller may use its memory again
    }
    return await digests.digest();
  });
  for (const result of await Promise.all(results)) expect(result).toEqual(expected);
});

test("s3-digest/bounded-memory: a body waits when the thread has not used the last buffers", async () => {
  const digests = startDigests(nodeKernels, ["md5"], LARGE);
  const part = new Uint8Array(64 * 1024);
  let parts = 0;
  let waiting: Promise<void> | undefined;
  for (; waiting === undefined && parts < 100; parts++) waiting = digests.update(part);
  expect(parts).toBe(25); // three buffers of eight parts are full, and nothing can be handled in this turn
  await waiting;
  const [md5 = new Uint8Array(0)] = await digests.digest();
  expect(Buffer.from(md5)).toEqual(
    createHash("md5")
      .update(new Uint8Array(parts * part.length))
      .digest(),
  );
});

test("s3-digest/bounded-memory: hundreds of slow bodies share few buffers, and none waits for the client of another one", async () => {
  const before = process.memoryUsage().arrayBuffers;
  const bodies = Array.from({ length: 300 }, () => startDigests(nodeKernels, ["md5"], LARGE));
  const part = new Uint8Array(20_000).fill(7);
  for (let i = 0; i < 5; i++) for (const digests of bodies) await digests.update(part);
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(40_000_000);
  const expected = createHash("md5").update(new Uint8Array(100_000).fill(7)).digest("hex");
  const results = await Promise.all(bodies.map((digests) => digests.digest()));
  expect(new Set(results.map(([md5 = new Uint8Array(0)]) => Buffer.from(md5).toString("hex")))).toEqual(
    new Set([expected]),
  );
});

test("s3-digest/bounded-memory: all bodies continue if many more than there is memory for arrive concurrently", async () => {
  const part = new Uint8Array(300_000).fill(7);
  const expected = createHash("md5").update(part).update(part).digest("hex");
  const results = Array.from({ length: 100 }, async () => {
    const digests = startDigests(nodeKernels, ["md5"], LARGE);
    for (let i = 0; i < 2; i++) await digests.update(part);
    const [md5 = new Uint8Array(0)] = await digests.digest();
    return Buffer.from(md5).toString("hex");
  });
  expect(new Set(await Promise.all(results))).toEqual(new Set([expected]));
});

test("a body that is given up leaves the others alone", async () => {
  const given = startDigests(nodeKernels, ["sha256"], LARGE);
  const kept = startDigests(nodeKernels, ["sha256"], LARGE);
  await given.update(new Uint8Array(600_000));
  await kept.update(new Uint8Array(600_000));
  given.abandon();
  await expect(given.update(new Uint8Array(1))).rejects.toMatchObject({ code: "CLOSED" });
  const [sha256 = new Uint8Array(0)] = await kept.digest();
  expect(Buffer.from(sha256)).toEqual(createHash("sha256").update(new Uint8Array(600_000)).digest());
});

test("s3-digest/thread-restart: when the thread is lost, its bodies fail, and the next one gets a new thread", async () => {
  const unknown = "sha0" as BodyAlgorithm; // it cannot be computed, so the thread throws
  const lost = [startDigests(nodeKernels, ["md5"], LARGE), startDigests(nodeKernels, [unknown], LARGE)];
  const results = lost.map(async (digests) => {
    await digests.update(new Uint8Array(2_000_000));
    return await digests.digest();
  });
  for (const result of await Promise.allSettled(results)) {
    expect(result).toMatchObject({ status: "rejected", reason: { code: "CLOSED" } });
  }
  const next = startDigests(nodeKernels, ["md5"], LARGE);
  const [md5 = new Uint8Array(0)] = await next.digest();
  expect(Buffer.from(md5)).toEqual(createHash("md5").digest());
});
