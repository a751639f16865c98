/**
 * Small disks that the cluster's own data fills, again and again, on each consensus engine. The disks have different
 * sizes, so the first one to be full is that of a leader in some runs and that of a follower in others.
 *
 * - New data is rejected with NO_SPACE (store-space/keep-reserve), and reads continue.
 * - Deleting the keys and compacting makes the cluster writable again, without a restart.
 * - A minority of full disks stops no write (space-guard/full-counts-as-down).
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { hasCode } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import { EtcdError } from "../../src/coordination/etcd-error.ts";
import { CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest } from "../../src/coordination/messages.ts";
import type { Database } from "../../src/database/database.ts";
import { errorOf } from "../../src/database/database-errors.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { HOLD_TTL_MS, holdRows, newSnapshot } from "../../src/database/held-snapshot.ts";
import { newSessionId } from "../../src/database/liveness.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import type { Keyspace } from "../../src/node/tablets/keyspace.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { simKernels } from "../../src/sim/sim-kernels.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";
import { IngestWriter, rowRule } from "../../src/txn/ingest-writer.ts";

/** A node that was paused for a moment needs no snapshot, which would need as much space again as the state has. */
const limits = { dirtyBytesMax: 32 * 1024, logRetentionBytes: 128 * 1024 };
type Client = SimClient<KvSimNode>;
type Node = KvSimNode["node"];

const data = { key: utf8("data/"), rangeEnd: utf8("data0") };
/** After the deletion. An election and a crashed node may come in between. */
const RECOVERS_WITHIN_MS = 15_000;
const ROWS_RECOVER_WITHIN_MS = 30_000;
const seen = { refusals: 0, recoveries: 0, rowRecoveries: 0 };

/** Small enough for any seed that a run has the time to fill it. */
const capacityOf = (seed: number): number => (12 + 4 * (seed % 5)) * 100_000;

const isFull = (error: unknown): boolean => error instanceof EtcdError && error.code === "NO_SPACE";

/** Repeats a call on any node until one responds, or until it is rejected because a disk is full. */
async function insist(client: Client, call: (node: Node) => Promise<unknown>): Promise<"done" | "full" | "stopped"> {
  while (!client.stopping) {
    const result = await client.call(client.anyNode(), ({ node }) => call(node));
    if (result.type === "response") {
      client.progress();
      return "done";
    }
    if (result.type === "error" && isFull(result.error)) return "full";
    await client.sleep(20);
  }
  return "stopped";
}

/** Fills the disks and empties them again. */
async function fillAndEmpty(client: Client): Promise<void> {
  while (!client.stopping) {
    const value = new Uint8Array(client.random.between(2_000, 20_000));
    for (let i = 0; ; i++) {
      const request = PutRequest.make({ key: utf8(`data/${i}`), value });
      const end = await insist(client, ({ coordination }) => coordination.kv.put(request));
      if (end === "stopped") return;
      if (end === "full") break;
      await client.sleep(client.random.below(60)); // a real disk takes its reserve in about the same time
    }
    seen.refusals++;
    const read = await insist(client, ({ coordination }) => coordination.kv.range(RangeRequest.make(data)));
    assert(read !== "full", "a full disk rejects no reads");
    const emptied = await insist(client, async ({ coordination: { kv } }) => {
      const { header } = await kv.deleteRange(DeleteRangeRequest.make(data));
      await kv.compact(CompactionRequest.make({ revision: header?.revision ?? 0 })).catch((error: unknown) => {
        if (!(error instanceof EtcdError && error.code === "COMPACTED")) throw error;
      });
    });
    if (emptied === "stopped") return;
    assert(emptied === "done", "a full disk rejects no deletion and no compaction");
    const sinceMs = client.nowMs;
    const again = PutRequest.make({ key: utf8("again") });
    while ((await insist(client, ({ coordination }) => coordination.kv.put(again))) === "full") {
      const waitedMs = client.nowMs - sinceMs;
      assert(waitedMs < RECOVERS_WITHIN_MS, "deleted data makes room on a full disk", { waitedMs });
      await client.sleep(100);
    }
    if (client.stopping) return;
    seen.recoveries++;
  }
}

/** The same with transactions. Here garbage collection frees space, when it removes the old versions of a few rows. */
async function overwriteRows(client: Client): Promise<void> {
  const value = "x".repeat(8_000);
  let fullSinceMs: number | undefined;
  for (let i = 0; !client.stopping; i++) {
    const result = await client.call(client.anyNode(), async ({ node: { keyspace } }) => {
      assert(keyspace !== undefined, "a node with state has a database");
      return await keyspace.database.put(`row/${i % 4}`, value);
    });
    if (result.type === "response") {
      if (fullSinceMs !== undefined) seen.rowRecoveries++;
      fullSinceMs = undefined;
      client.progress();
    } else if (result.type === "error" && hasCode(result.error, "DISK_FULL")) {
      expect(result.error.message).toMatch(
        /^Cannot write: the disks? of nodes? [123 and,]+ (is|are) full; nothing was|a node is full.*nothing was committed/,
      );
      fullSinceMs ??= client.nowMs;
      const waitedMs = client.nowMs - fullSinceMs;
      assert(waitedMs < RECOVERS_WITHIN_MS, "old versions make room on a full disk", { waitedMs });
    }
    await client.sleep(client.random.below(120)); // the reserve is for two seconds of this, as with 30 MB/s and 64 MiB
  }
}

type Work = (db: Database, keyspace: Keyspace) => Promise<unknown>;
const row = "x".repeat(4_000);

async function attempt(client: Client, work: Work): Promise<"done" | "full" | "other"> {
  await client.sleep(client.random.below(80));
  const result = await client.call(client.anyNode(), async ({ node: { keyspace } }) => {
    assert(keyspace !== undefined, "a node with state has a database");
    return await work(keyspace.database, keyspace);
  });
  if (result.type === "response") client.progress();
  if (result.type === "response") return "done";
  return result.type === "error" && hasCode(result.error, "DISK_FULL") ? "full" : "other";
}

async function untilDone(client: Client, work: Work, withinMs = ROWS_RECOVER_WITHIN_MS): Promise<void> {
  const sinceMs = client.nowMs;
  while (!client.stopping && (await attempt(client, work)) !== "done") {
    assert(client.nowMs - sinceMs < withinMs, "deleted rows make room on a full disk");
    await client.sleep(withinMs / 60);
  }
}

/** Fills the disks with rows that are all different. Returns their number. */
async function fillRows(client: Client): Promise<number> {
  let rows = 0;
  for (let before = -1; rows > before; await client.sleep(3_000)) {
    before = rows; // the log gives some space back after a while
    while (!client.stopping && (await attempt(client, (db) => db.put(["a", rows], row))) !== "full") rows++;
  }
  return rows;
}

function deleteRows(client: Client, rows: number): Promise<void> {
  return untilDone(client, (db) =>
    db.transaction(async (tx) => {
      for (let i = 0; i < rows; i++) tx.delete(["a", i]);
    }),
  );
}

/** History is ten minutes. `empty` returns how many rows it has deleted; then half as many new ones must find space. */
async function runWithRows(seed: number, waitMs: number, empty: (client: Client) => Promise<number>): Promise<void> {
  const durationMs = 480_000 + waitMs; // on a slow network, filling the disks takes four minutes
  const { scenario } = kvRun({ seed, nodes: 3, durationMs, staleReads: false, faults: [], limits });
  await runSimulation<KvSimNode>({
    ...scenario,
    isReady: (nodes) => nodes.some(({ node }) => node.group.isReadyLeader),
    disk: { capacityBytes: capacityOf(seed) },
    clients: 1,
    client: async (client) => {
      const rows = await empty(client);
      for (let i = 0; i < rows / 2; i++) {
        await untilDone(client, (db) => db.put(["again", i], row), ROWS_RECOVER_WITHIN_MS + waitMs);
      }
      assert(!client.stopping, "the run is long enough");
      while (!client.stopping) await untilDone(client, (db) => db.get("more")).then(() => client.sleep(1_000));
    },
  });
}

async function fillAndDeleteRows(client: Client): Promise<number> {
  const rows = await fillRows(client);
  await deleteRows(client, rows);
  return rows;
}

test.each([1, 2])("disks filled by rows have room again when these are deleted, seed %i", (seed) =>
  runWithRows(seed, 0, fillAndDeleteRows),
);

test("deleted rows free space for a large transaction on a disk that is not full for small ones", () =>
  runWithRows(4, 0, async (client) => {
    const rows = 120;
    const large: Work = (db) =>
      db.transaction(async (tx) => {
        for (let i = 0; i < 250; i++) tx.put(["large", i], row);
      });
    for (let i = 0; i < rows; i++) await untilDone(client, (db) => db.put(["a", i], row));
    await client.sleep(35_000); // they are in a checkpoint
    await deleteRows(client, rows);
    expect(await attempt(client, large)).toBe("full");
    await untilDone(client, (db) => db.put("small", row), 5_000);
    await untilDone(client, large);
    return 0;
  }));

test("deleted rows free space when a held snapshot has ended, although its row cannot be deleted", () =>
  runWithRows(1, HOLD_TTL_MS, async (client) => {
    const id = newSessionId({ bytes: (size) => new Uint8Array(size) });
    await untilDone(client, async (db, { service }) => holdRows(db).create(id, { at: await newSnapshot(service) }));
    return await fillAndDeleteRows(client);
  }));

test("deleted rows free space although a split has shared their segments, and moved the holds", () =>
  runWithRows(1, HOLD_TTL_MS + 30_000, async (client) => {
    const rows = await fillAndDeleteRows(client);
    await untilDone(client, async (_, { admin }) => {
      const [first, second] = await admin.tablets();
      assert(first !== undefined, "there is a tablet");
      if (second === undefined) await admin.split(first.tablet, encodeKey("split", ["a", rows >> 1], 100));
    });
    return rows;
  }));

describe.each(upperLayerEngines)("disks filled by the cluster on %s", (consensus) => {
  test.each([1, 2, 3, 4, 5])("have room again when the data is deleted, seed %i", async (seed) => {
    const faults = seed % 2 === 0 ? [] : { kinds: ["crash", "pause", "partition"] as const, meanGapMs: 4_000 };
    const { scenario } = kvRun({ seed, nodes: 3, durationMs: 15_000, staleReads: false, consensus, faults, limits });
    await runSimulation<KvSimNode>({
      ...scenario,
      isReady: (nodes) => nodes.some(({ node }) => node.group.isReadyLeader),
      disk: { capacityBytes: capacityOf(seed) },
      clients: 1,
      client: fillAndEmpty,
    });
  });
});

test.each([1, 2])("disks filled by old versions of rows have room again, seed %i", async (seed) => {
  const tuning = { controller: { historyMs: 1_000 } };
  const { scenario } = kvRun({ seed, nodes: 3, durationMs: 20_000, staleReads: false, faults: [], limits, tuning });
  await runSimulation<KvSimNode>({
    ...scenario,
    isReady: (nodes) => nodes.some(({ node }) => node.group.isReadyLeader),
    disk: { capacityBytes: capacityOf(seed) },
    clients: 1,
    client: overwriteRows,
  });
});

const writes: Readonly<Record<string, (node: Node, name: string) => Promise<unknown> | undefined>> = {
  key: ({ coordination }, name) => coordination.kv.put(PutRequest.make({ key: utf8(name), value: utf8(row) })),
  row: ({ keyspace }, name) => keyspace?.database.put(name, row),
  file: async ({ files }, name) => {
    assert(files !== undefined, "a node with state has files");
    const writer = files.objects.contents.write();
    try {
      await writer.write(new Uint8Array(20_000));
      const fields = { content: await writer.finish(), etag: "", headers: {}, metadata: {}, tags: {} };
      await files.objects.put({ bucket: "bucket", key: name, ...fields });
    } catch (error) {
      writer.abandon();
      throw error;
    }
  },
};

/** `done`, `full`, or the error. */
async function outcome(client: Client, at: number, work: (node: Node) => Promise<unknown> | undefined) {
  const result = await client.call(at, async ({ node }) => await work(node), { timeoutMs: 5_000 });
  if (result.type !== "error") return result.type === "response" ? "done" : result.type;
  return isFull(result.error) || hasCode(result.error, "DISK_FULL") ? "full" : String(result.error);
}

/** Writes a key, a row and a file through one node until `untilMs`. Returns the different outcomes. */
async function writeAll(client: Client, at: number, untilMs: number): Promise<readonly string[]> {
  const outcomes = new Set<string>();
  for (; client.nowMs < untilMs; await client.sleep(150))
    for (const write of Object.values(writes))
      outcomes.add(await outcome(client, at, (node) => write(node, `data/${Math.round(client.nowMs)}`)));
  return [...outcomes];
}

describe.each(["raft", "paxos"] as const)("disks that other programs fill, on %s", (consensus) => {
  async function run(faults: readonly Fault[], story: (client: Client, startMs: number) => Promise<void>) {
    const { scenario } = kvRun({ seed: 1, nodes: 3, durationMs: 45_000, staleReads: false, consensus, faults, limits });
    let isTold = false;
    await runSimulation<KvSimNode>({
      ...scenario,
      // A node whose connection is reset is down for a moment. With another one full, a write may then fail.
      network: { resetChance: 0, corruptChance: 0 },
      clients: 1,
      client: async (client) => {
        const startMs = client.nowMs;
        await client.call(1, async ({ node }) => await node.files?.objects.createBucket("bucket", { owner: "" }));
        await story(client, startMs);
        isTold = true;
        while (!client.stopping) await untilDone(client, (db) => db.get("more")).then(() => client.sleep(1_000));
      },
    });
    expect(isTold).toBe(true);
  }
  const fill = (node: number, atMs: number, forMs: number, freeBytes = 200_000): Fault => {
    return { type: "full-disk", node, atMs, forMs, freeBytes };
  };

  // One of the three leads the meta group, and one leads the tablet.
  test.each([1, 2, 3])("node %i counts as down, and later catches up (space-guard/full-counts-as-down)", (full) =>
    run([fill(full, 2_000, 25_000)], async (client, startMs) => {
      const other = (full % 3) + 1;
      expect(await writeAll(client, other, startMs + 20_000)).not.toContain("full");
      expect(await writeAll(client, other, startMs + 25_000)).toEqual(["done"]);
      const read = await outcome(client, full, ({ coordination }) => coordination.directory.refresh());
      expect(read).toMatch(`the disk of node ${full} is full`);
      expect(await outcome(client, full, (node) => writes["row"]?.(node, "a"))).toMatch(`disk of node ${full} is full`);
      const state = () => client.call(full, async ({ node }) => node.unreadiness());
      expect(await state()).toMatchObject({ value: [expect.stringContaining("the disk is full")] });

      await client.sleep(startMs + 35_000 - client.nowMs);
      expect(await state()).toMatchObject({ value: [] });
      expect(await writeAll(client, full, startMs + 36_000)).toEqual(["done"]);
      await client.sleep(1_000);
      const applied = async (at: number) =>
        await client.call(at, async ({ node }) => [...(node.keyspace?.replicas ?? [])].map((it) => it.group.applied));
      expect(await applied(full)).toEqual(await applied(other));
    }),
  );

  test("a disk without a free byte, and a full node that has stopped, block nothing", () =>
    run(
      [fill(1, 2_000, 40_000, 0), { type: "crash", node: 1, atMs: 12_000, mode: "process", downMs: 30_000 }],
      async (client, startMs) => {
        expect(await writeAll(client, 2, startMs + 8_000)).not.toContain("full");
        expect(await writeAll(client, 2, startMs + 11_000)).toEqual(["done"]);
        await client.sleep(4_000);
        expect(await writeAll(client, 3, startMs + 18_000)).toEqual(["done"]);
      },
    ));

  test("a tablet without space fails only the bulk loads that write to it", () =>
    run([fill(3, 8_000, 30_000)], async (client, startMs) => {
      const moved = await outcome(client, 1, async ({ keyspace }) => {
        const split = await keyspace?.admin.split(FIRST_TABLET, encodeKey("split", "m", 100));
        if (split !== undefined) await keyspace?.admin.move(split.right, [nodeId(3)]);
      });
      expect(moved).toBe("done");
      await writeAll(client, 1, startMs + 12_000);
      const load = (name: string) =>
        outcome(client, 1, async ({ keyspace }) => {
          const [key, writer] = [encodeKey("load", name, 100), new IngestWriter(simKernels)];
          writer.put(key, 0, key.length, utf8("1"), 0, 1, rowRule({ strength: "update" }));
          const transaction = keyspace?.service.begin({ level: "read-committed" });
          await transaction?.run([], { type: "ingest", batch: writer.finish() });
          // Until the gateway knows of the alarm, the tablet's leader rejects the load.
          const end = (await transaction?.commit([])) ?? expect.unreachable();
          if (end.type !== "committed") throw errorOf(end);
        });
      expect([await load("a"), await load("z")]).toEqual(["done", "full"]);
    }));

  test.each([
    ["is full too", fill(2, 6_000, 10_000)],
    ["is down", { type: "crash", node: 2, atMs: 6_000, mode: "process", downMs: 10_000 }],
  ] as const)("only reads and deletions work while a second node %s (space-guard/needed-resumes)", (_, fault) =>
    run([fill(3, 2_000, 40_000), fault], async (client, startMs) => {
      expect(await outcome(client, 1, (node) => writes["row"]?.(node, "old"))).toBe("done");
      await writeAll(client, 1, startMs + 1_500);
      await client.sleep(startMs + 8_000 - client.nowMs);
      await writeAll(client, 1, startMs + 10_000); // an idle node does not measure its disk
      expect(await writeAll(client, 1, startMs + 11_000)).toEqual(["full"]);
      expect(await outcome(client, 3, ({ keyspace }) => keyspace?.database.get("old"))).toBe("done");
      expect(await outcome(client, 3, ({ keyspace }) => keyspace?.database.delete("old"))).toBe("done");
      await client.sleep(startMs + 22_000 - client.nowMs);
      expect(await writeAll(client, 1, startMs + 23_000)).toEqual(["done"]);
    }),
  );
});

test("the runs above filled disks and emptied them", () => {
  expect(seen.refusals).toBeGreaterThan(4);
  expect(seen.recoveries).toBeGreaterThan(4);
  expect(seen.rowRecoveries).toBeGreaterThan(0);
});
