/** The rows behind exactly-once puts and deletions. Through HTTP: `client/http-files.test.ts`. */
import { expect, test } from "vitest";
import { ObjectWorld } from "../testing/object-world.ts";
import { allReceipts } from "./object-keys.ts";
import { RETENTION_MS } from "./receipts.ts";

async function tokensIn({ store }: ObjectWorld): Promise<readonly unknown[]> {
  const tokens = [];
  for await (const [key] of store.parts.database.scan(allReceipts)) tokens.push(key.at(-1));
  return tokens;
}

test("file-receipt/exactly-once: a repeated put frees its bytes, and each deletion of a request counts alone", async () => {
  const world = new ObjectWorld();
  await world.bucket();
  const put = () => world.until(world.put("a", "8 bytes.", { request: { token: "put" } }));
  const remove = (key: string, index: number) =>
    world.until(world.store.delete(world.nameOf(key), { request: { token: "remove", index } }));
  await put();
  await remove("a", 0);
  await put();
  await world.cluster.pass(60_000);
  expect(world.contents.blobs.size).toBe(0);
  for (const key of ["a", "b"]) await world.until(world.put(key, "later"));
  await Promise.all([remove("a", 0), remove("b", 999)]);
  const { objects } = await world.until(world.store.list({ bucket: "photos", limit: 9 }));
  expect(objects.map(({ key }) => key)).toEqual(["a"]);
});

test("file-receipt/retained: a receipt goes when it is released, or has expired", async () => {
  let aheadMs = RETENTION_MS - 60_000;
  const timeBounds = () => {
    const nowMs = world.cluster.link.clock.wallMs() + aheadMs;
    return Promise.resolve({ earliestMs: nowMs, latestMs: nowMs });
  };
  const world: ObjectWorld = new ObjectWorld({ timeBounds, tuning: { everyMs: 5_000 } });
  await world.bucket();
  await world.until(world.put("a", "1", { request: { token: "1" } }));
  await world.until(world.put("a", "2", { request: { token: "2", released: "1" } }));
  world.store.beginLifecycle();
  await world.cluster.pass(10_000);
  expect(await world.until(tokensIn(world))).toEqual(["2"]);
  aheadMs = RETENTION_MS;
  await world.cluster.pass(10_000);
  expect(await world.until(tokensIn(world))).toEqual([]);
});
