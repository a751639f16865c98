/** `node.image()` and `start({ from })`. */
// @slow
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { type EmbeddedNode, type NodeOptions, start, version } from "../../althing.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { openEngine, saga } from "../../saga.ts";
import { checkedSizeOf, decodeImage, encodeImage } from "./image-format.ts";

const open = (from?: Uint8Array, options: NodeOptions = {}): Promise<EmbeddedNode> =>
  start({ ...options, memory: true, from });

const contents = Uint8Array.from({ length: 300_000 }, (_, i) => i % 251);

test.for<NodeOptions>([{}, { consensus: "paxos" }, { thread: true }])(
  "image/independent: each node has all kinds of data, and its changes are its own: %o",
  async (options) => {
    const order = saga("order", async (ctx) => [await ctx.step("draw", Math.random), await ctx.signal("paid")]);
    await using original = await open(undefined, options);
    await original.sql.exec(`create table t (id serial primary key, name text); insert into t (name) values ('Zoë');
      create role anna login password 'secret of anna'; grant select on t to anna`);
    await original.files.createBucket("uploads");
    await original.files.write("uploads/large", contents);
    await original.kv.put("key", "seeded");
    await original.db.put(["row"], 1);
    const engine = await openEngine(original, { sagas: [order] });
    await engine.start(order, null, { id: "order-1" });
    await engine.close();
    const image = await original.image();
    const unchanged = image.slice();

    const change = async ({ sql, files, kv, db }: EmbeddedNode): Promise<void> => {
      expect(await sql`insert into t (name) values ('new') returning id`).toEqual([{ id: 2 }]);
      expect(await sql`delete from t returning name`).toEqual([{ name: "Zoë" }, { name: "new" }]);
      expect(Buffer.compare(await files.bytes("uploads/large"), contents)).toBe(0);
      expect([await kv.get("key"), await db.get(["row"])]).toEqual(["seeded", 1]);
      await Promise.all([files.remove("uploads/large"), kv.put("key", "changed"), db.put(["row"], 2)]);
    };
    await change(original);
    await using first = await open(image, { thread: options.thread ?? false });
    await using second = await open(Buffer.from(await first.image()));
    for (const node of [first, second]) {
      expect((await node.status()).group.consensus).toBe(options.consensus ?? "raft");
      await change(node);
      const client = new pg.Client(`postgres://anna:secret of anna@${node.address}/althing`);
      await client.connect();
      expect((await client.query("select current_user, count(*)::int from t")).rows).toEqual([
        { current_user: "anna", count: 0 },
      ]);
      await client.end();
      await using resumed = await openEngine(node, { sagas: [order] });
      const run = resumed.run("order-1");
      await run.signal("paid", node.address);
      expect(await run.result()).toEqual([expect.any(Number), node.address]);
    }
    expect(Buffer.compare(image, unchanged)).toBe(0);
  },
);

test.for(["raft", "paxos"] as const)(
  "image/one-moment: under load, with several tablets, an image has whole transactions: %s",
  async (consensus) => {
    await using original = await open(undefined, { consensus });
    const { db, sql } = original;
    await sql.exec("create table log (id serial primary key)");
    await db.put(["a"], 0);
    await db.put(["z"], 0);
    for (const { tablet } of await original.keyspace.tablets())
      await original.keyspace.split(tablet, encodeTuple(["m"]));
    let [acknowledged, isRunning] = [0, true];
    const transfer = async (): Promise<void> => {
      while (isRunning) {
        await db.transaction(async (tx) => {
          tx.put(["a"], Number(await tx.get(["a"])) + 1);
          tx.put(["z"], Number(await tx.get(["z"])) - 1);
        });
        acknowledged++;
      }
    };
    const insert = async (): Promise<void> => {
      while (isRunning) await sql`insert into log default values`;
    };
    const load = Promise.all([transfer(), insert()]);
    const images: (readonly [number, Uint8Array])[] = [];
    for (let i = 0; i < 3; i++) images.push([acknowledged, await original.image()]);
    isRunning = false;
    await load;
    expect(images.at(-1)?.[0]).toBeGreaterThan(0);
    for (const [before, image] of images) {
      await using node = await open(image);
      const [a, z] = await node.db.getMany([["a"], ["z"]]);
      expect([Number(a) + Number(z), Number(a) >= before]).toEqual([0, true]);
      await node.sql`insert into log default values`;
    }
  },
);

test("image/nothing-reserved: sequences have no gap, and neither DDL nor a lock waits for the original", async () => {
  await using original = await open();
  const { sql } = original;
  await sql.exec("create table t (id serial primary key, n int)");
  for (let n = 0; n < 100; n++) await sql`insert into t (n) values (${n})`; // acquires a catalog lease
  await sql`insert into t (n) select generate_series(1, 99)`;
  const holder = new pg.Client(original.pgConfig());
  await holder.connect();
  await holder.query("select pg_advisory_lock(7)");
  await holder.query("begin; update t set n = -1 where id = 1");
  await using node = await open(await original.image());
  await holder.query("commit");
  await holder.end();
  await node.sql.exec("set lock_timeout = '900ms'; alter table t add note text"); // a lease has a second of grace
  expect(await node.sql`select pg_try_advisory_xact_lock(7) as got, min(n) from t`).toEqual([{ got: true, min: 0 }]);
  for (const one of [node, original])
    expect(await one.sql`insert into t default values returning id`).toEqual([{ id: 200 }]);
});

test("image/nothing-in-doubt: an open large transaction is rolled back, and a prepared one stays", async () => {
  await using original = await open(undefined, { limits: { writeBufferRowsMax: 100 } });
  const { sql } = original;
  await sql.exec("create table t (id int primary key)");
  await sql.exec("begin; insert into t values (-1); prepare transaction 'p'");
  const image = await sql.transaction(async (tx) => {
    await tx`insert into t select generate_series(1, 1000)`;
    await tx`insert into t values (0)`;
    expect((await original.keyspace.transactions()).map(({ state }) => state)).toContain("flushed");
    return await original.image();
  });
  await using node = await open(image);
  await node.sql`select 1`; // waits for the leader
  expect((await node.keyspace.transactions()).map(({ state }) => state)).not.toContain("flushed");
  await node.sql.exec("commit prepared 'p'");
  expect(await node.sql`select id from t`).toEqual([{ id: -1 }]);
});

test("an image has the branches, also one that is not forked yet", async () => {
  await using original = await open();
  await original.sql.exec("create table t (id serial primary key)");
  await original.files.createBucket("uploads");
  await original.files.write("uploads/large", contents);
  const used = await original.branches.create("used");
  for (let n = 0; n < 50; n++) await used.sql`insert into t default values`;
  await original.branches.create("new");
  await using node = await open(await original.image());
  await node.files.remove("uploads/large");
  for (const [name, id] of [
    ["used", 51],
    ["new", 1],
  ] as const) {
    const { sql, files } = await node.branches.open(name);
    await sql.exec("set lock_timeout = '900ms'; alter table t add note text");
    expect(await sql`insert into t default values returning id`).toEqual([{ id }]);
    expect(Buffer.compare(await files.bytes("uploads/large"), contents)).toBe(0);
  }
});

test("image/current-timestamps: a read of a past time sees the commits before it", async () => {
  await using original = await open();
  await original.sql.exec("create table t (n int); insert into t values (1)");
  await using node = await open(await original.image());
  await node.sql`update t set n = 2`;
  await node.sql`select pg_sleep(0.01)`;
  const time = new Date().toISOString();
  await node.sql`select pg_sleep(0.01)`;
  await node.sql`update t set n = 3`;
  expect(await node.sql.query(`select n from t as of system time '${time}'`)).toEqual([{ n: 2 }]);
});

test("an image can be taken at once after the start, twice at a time, and not after close", async () => {
  const original = await open();
  const images = await Promise.all([original.image(), original.image()]);
  const interrupted = original.image().catch((error: unknown) => error);
  await original.close();
  expect(await interrupted).toMatchObject({ code: "CLOSED" });
  await expect(original.image()).rejects.toMatchObject({ code: "CLOSED" });
  for (const image of images) {
    await using node = await open(image);
    expect(await node.sql`select 1 as one`).toEqual([{ one: 1 }]);
  }
});

test("image/same-build: damaged, truncated and foreign images are rejected", async () => {
  await using original = await open();
  const image = await original.image();
  const failure = (from: unknown, options?: NodeOptions): Promise<string> =>
    open(from as Uint8Array, options).then(
      (node) => node.close().then(() => "opened"),
      ({ code, message }: { code: string; message: string }) => `${code} ${message}`,
    );
  for (let at = 0; at < image.length; at += at < 64 ? 1 : 97) {
    const flipped = image.with(at, (image[at] ?? 0) ^ 0x10);
    expect(await failure(flipped)).toMatch(at < 14 ? /^DATA_FOREIGN .*not an image/ : /^DATA_CORRUPT .*image again$/);
    expect(await failure(image.subarray(0, at + 1))).toMatch(/^DATA_CORRUPT .*truncated/);
  }
  expect(await failure(Uint8Array.of(...image, 0))).toMatch(/^DATA_CORRUPT .*damaged/);
  for (const foreign of [new Uint8Array(0), Buffer.from("SQLite format 3\0")])
    expect(await failure(foreign)).toMatch(/^DATA_FOREIGN .*not an image/);
  const older = encodeImage(decodeImage(image, version, {}), "0.0.1");
  expect(await failure(older)).toMatch(/^DATA_FOREIGN .*taken by Althing 0\.0\.1 .*take the image again/);
  for (const wrong of ["seed.image", image.buffer, null, Promise.resolve(image)])
    expect(await failure(wrong)).toMatch(/^CONFIG_INVALID .*from must be the bytes of node\.image\(\)/);
  expect(await failure(image, { consensus: "paxos" })).toMatch(/^CONFIG_INVALID .*node with raft/);
});

test("a node with a directory neither takes nor opens an image", async () => {
  const dir = await mkdtemp(join(tmpdir(), "althing-image-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  for (const memory of [true, undefined]) {
    const starting = start({ dir, memory, from: new Uint8Array(1) } as never);
    await expect(starting).rejects.toMatchObject({ code: "CONFIG_INVALID", details: { field: "from" } });
  }
  expect(await readdir(dir)).toEqual([]);
  await using node = await start({ dir });
  await expect(node.image()).rejects.toMatchObject({
    code: "REQUEST_INVALID",
    message: expect.stringContaining("has a data directory"),
  });
});

test("an image has at most 2 GiB", () => {
  const extents = Array.from({ length: 8_000 }, (_, i) => [i * contents.length, contents] as const);
  const files = [{ path: "blobs", length: 8_000 * contents.length, extents }];
  expect(() => checkedSizeOf({ consensus: "raft", files, logs: new Map() })).toThrow(
    /2291 MiB, and the limit is 2 GiB/,
  );
});
