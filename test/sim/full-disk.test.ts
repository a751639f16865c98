/**
 * Small disks that the cluster's own data fills, again and again, on each consensus engine. The disks have different
 * sizes, so the first one to be full is that of a leader in some runs and that of a follower in others.
 *
 * - New data is rejected with NO_SPACE (store-space/keep-reserve), and reads continue.
 * - Deleting the keys and compacting makes the cluster writable again, without a restart.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { hasCode } from "../../src/base/errors.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import { EtcdError } from "../../src/coordination/etcd-error.ts";
import { CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest } from "../../src/coordination/messages.ts";
import type { Database } from "../../src/database/database.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { HOLD_TTL_MS, holdRows, newSnapshot } from "../../src/database/held-snapshot.ts";
import { newSessionId } from "../../src/database/liveness.ts";
import type { Keyspace } from "../../src/node/tablets/keyspace.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";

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

test("deleted rows free space although the holds are in a new tablet, which waits for that space", () =>
  runWithRows(1, HOLD_TTL_MS + 30_000, async (client) => {
    const rows = 130;
    for (let i = 0; i < rows; i++) await untilDone(client, (db) => db.put(["a", i], row));
    await client.sleep(35_000); // they are in a checkpoint
    await deleteRows(client, rows);
    await attempt(client, async (_, { admin }) => {
      const [first] = await admin.tablets();
      assert(first !== undefined, "there is a tablet");
      await admin.split(first.tablet, encodeKey("split", ["a", rows], 100));
    });
    expect(await attempt(client, (db) => db.put("more", row))).toBe("full");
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

test("the runs above filled disks and emptied them", () => {
  expect(seen.refusals).toBeGreaterThan(4);
  expect(seen.recoveries).toBeGreaterThan(4);
  expect(seen.rowRecoveries).toBeGreaterThan(0);
});
