/**
 * The client library with a real node, over real connections. Lost calls and dead nodes:
 * `database/remote/remote-transactions.test.ts`.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type EmbeddedNode, start } from "./althing.ts";
import { type Client, connect, jsonOf } from "./client.ts";

let dir: string;
let node: EmbeddedNode;
let client: Client;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "althing-client-"));
  node = await start({ dir });
  client = await connect(["127.0.0.1:1", node.address]); // nothing listens on the first one
});

afterAll(async () => {
  await client.close();
  await node.close();
  await rm(dir, { recursive: true, force: true });
});

describe("connect()", () => {
  test("gives the same database as a node, and both see the writes of the other", async () => {
    const counters = client.db.withValues(jsonOf<number>());
    const increments = Array.from({ length: 20 }, () =>
      counters.transaction(async (tx) => tx.put("visits", ((await tx.get("visits")) ?? 0) + 1)),
    );
    await Promise.all(increments);
    expect(await node.db.get("visits")).toBe(20);
    await node.db.put(["user", 7], { name: "Ann" });
    const rows: unknown[] = [];
    for await (const row of client.db.scan({ prefix: ["user"] })) rows.push(row);
    expect(rows).toEqual([[["user", 7], { name: "Ann" }]]);
    const large = "x".repeat(300_000);
    await client.db.put("large", large);
    expect(await node.db.get("large")).toBe(large);
  });

  test("sends its first write to the node that has responded, not to an endpoint that drops connections", async () => {
    await using proxy = createServer((request) => request.socket.destroy()).listen(0, "127.0.0.1");
    await new Promise((resolve) => proxy.once("listening", resolve));
    const { port } = proxy.address() as AddressInfo; // it listens on an address, not on a path
    await using other = await connect([`127.0.0.1:${port}`, node.address]);
    await other.db.put("first", 1);
    expect(await node.db.get("first")).toBe(1);
    await other.files.createBucket("first"); // not idempotent, so it would not be retried
    await other.kv.put("first", "1");
    expect((await node.files.buckets()).map(({ name }) => name)).toContain("first");
  });

  test("opens its first SQL session on the node that has responded", async () => {
    await using proxy = createServer((request) => request.socket.destroy()).listen(0, "127.0.0.1");
    await new Promise((resolve) => proxy.once("listening", resolve));
    const { port } = proxy.address() as AddressInfo; // it listens on an address, not on a path
    await using other = await connect([`127.0.0.1:${port}`, node.address]);
    const firstBytes: (number | undefined)[] = [];
    proxy.on("connection", (socket) => socket.once("data", (data: Buffer) => firstBytes.push(data[0])));
    await other.sql`select 1`;
    expect(firstBytes).not.toContain(0); // a PostgreSQL startup message begins with its length
  });

  test("ends a watch on return() while it waits for a change", async () => {
    for (const { kv } of [client, node]) {
      const events = await kv.watch("never/");
      const next = events.next();
      await kv.get("never/"); // the stream opens meanwhile
      await events.return();
      expect(await next).toEqual({ done: true, value: undefined });
    }
  });

  test("reports no unknown outcome for a snapshot that is cancelled as it ends", async () => {
    const stop = new AbortController();
    const reading = client.db.snapshot(() => void setImmediate(() => stop.abort()), { signal: stop.signal });
    await expect(reading).rejects.toMatchObject({ code: "ABORTED" });
  });

  test("reports changed keys, as a node does", async () => {
    for (const { db } of [client, node]) {
      const told = Promise.withResolvers<unknown>();
      const watch = db.watch(told.resolve);
      expect(await watch.add([["price", 1], "other"])).toBe(true);
      await node.db.put(["price", 1], 7);
      expect(await told.promise).toEqual({ type: "changed", key: ["price", 1] });
      watch.close();
    }
  });

  test("fails with the same codes as a node", async () => {
    const inserting = client.db.transaction((tx) => tx.insert("visits", 1));
    await expect(inserting).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
    await expect(client.db.put("k".repeat(100_000), 1)).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
    const thrown = new Error("mine");
    const failing = client.db.transaction((tx) => {
      tx.put("never", 1);
      throw thrown;
    });
    await expect(failing).rejects.toBe(thrown);
    expect(await client.db.get("never")).toBeUndefined();
  });

  test("says why it cannot connect, and what to do about it", async () => {
    await expect(connect("127.0.0.1:1,127.0.0.1:2")).rejects.toMatchObject({
      code: "UNREACHABLE",
      message: expect.stringMatching(
        /^Cannot connect: no node is reachable \(.*127\.0\.0\.1:1: .*; .*\); `althing dev` starts/,
      ),
    });
    await expect(connect("ftp://127.0.0.1")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    await expect(connect([])).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    const other = createServer((_, response) => response.end("hello")).listen(0, "127.0.0.1");
    await new Promise((resolve) => other.once("listening", resolve));
    const { port } = other.address() as AddressInfo; // it listens on an address, not on a path
    await expect(connect(`127.0.0.1:${port}`)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    other.close();
  });
});

describe("POST /_althing/v1/calls", () => {
  test("rejects other bytes than a call, and other methods than POST", async () => {
    const url = `http://${node.address}/_althing/v1/calls`;
    const answer = await fetch(url, { method: "POST", body: "hello" });
    expect([answer.status, await answer.json()]).toEqual([
      400,
      { error: expect.objectContaining({ code: "REQUEST_INVALID", message: expect.stringMatching("version 104") }) },
    ]);
    expect((await fetch(url)).status).toBe(404);
  });
});
