/**
 * Backs up a keyspace with `althing backup` and restores it into new directories, with real nodes in this process.
 * Backups under load and with separate processes: `test/e2e/cli/cli-backup.test.ts`.
 */
// @slow
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { freePorts } from "../cli/dev/port-check.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { type ConsensusEngine, type InitialMember, nodeDefaults } from "../config/node-config.ts";
import { Store } from "../coordination/store/store.ts";
import type { Database } from "../database/database.ts";
import type { Key } from "../database/database-key.ts";
import { collected } from "../database/testing/memory-database.ts";
import { TransactionCalls, valuesIn } from "../database/transaction-calls.ts";
import { byteValues, jsonValues } from "../database/value-codec.ts";
import { stagingName } from "../fs/objects/bucket-names.ts";
import { lmdbOpener } from "../host/lmdb/lmdb-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import type { TabletDescriptor } from "../keyspace/tablet-descriptor.ts";
import { TabletMap } from "../keyspace/tablet-map.ts";
import { float64 } from "../keyspace/tuple.ts";
import { noopObserver } from "../ports/observer.ts";
import { openServer, type Server } from "../server/server.ts";
import { upperLayerEngines } from "../sim/testing/engines.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { encodeCatalogValue } from "../sql/catalog/catalog-store.ts";
import { type Loading, stateIn, stateKey } from "../sql/restore/staged-rows.ts";
import { BackupCollection } from "./format/backup-collection.ts";
import { nodeCodec, openTarget } from "./format/node-backends.ts";
import { measureKeyspace } from "./keyspace-rows.ts";
import { type CheckedContent, chainContent } from "./restore/chain-content.ts";
import { createCluster } from "./restored-node.ts";

const LIMIT_MS = 60_000;
const ROWS = 300;

interface Place {
  readonly dir: string;
  readonly cluster: string;
  readonly members: readonly InitialMember[];
  readonly consensus?: ConsensusEngine;
}

function openNode(id: number, { dir, cluster, members, consensus = "raft" }: Place): Promise<Server> {
  const address = members.find((member) => member.id === id)?.address ?? "127.0.0.1:0";
  return openServer({
    node: {
      ...nodeDefaults,
      id,
      name: `node-${id}`,
      cluster,
      consensus,
      peerListen: address,
      clientUrls: [],
      initialMembers: members,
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

function databaseOf({ node }: Server): Database {
  if (node.keyspace === undefined) throw new Error("a node without a keyspace");
  return node.keyspace.database;
}

async function rowsOf(database: Database): Promise<readonly (readonly [Key, unknown])[]> {
  const rows: (readonly [Key, unknown])[] = [];
  await database.snapshot(async (view) => {
    for await (const row of view.scan()) rows.push(row);
  });
  return rows;
}

/** The tablets that a stopped node's tablet directory declares. */
async function declaredIn(directory: string): Promise<readonly TabletDescriptor[]> {
  const engine = await lmdbOpener(directory).open("meta/engine");
  try {
    const store = new Store({ engine, kernels: nodeKernels, clock: new ManualClock() });
    await store.durable.load();
    return TabletMap.from(store.directory).descriptors;
  } finally {
    await engine.close();
  }
}

describe("the keyspace of a backup", () => {
  let directory = "";
  let rows: readonly (readonly [Key, unknown])[] = [];
  const target = (): string => path.join(directory, "backup");

  beforeAll(async () => {
    directory = await mkdtemp(path.join(tmpdir(), "althing-round-trip-"));
    const members = [{ id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] }];
    const old = await openNode(1, { dir: path.join(directory, "old"), cluster: "old", members });
    try {
      const database = databaseOf(old);
      await database.transaction(async (tx) => {
        for (let i = 0; i < ROWS; i++) tx.put(["row", i], `${i} `.repeat(100));
        tx.put(["odd", float64(-0), Uint8Array.of(0, 255), null], { nested: [1, "two"] });
        tx.put(Uint8Array.of(255, 0), "");
        tx.put("gone", 1);
      });
      await database.delete("gone");
      rows = await rowsOf(database);
      const { code, stderr } = await runInProcess(["backup", "create", target(), "--endpoints", old.address]);
      expect([code, stderr]).toEqual([0, expect.any(String)]);
    } finally {
      await old.close();
    }
  }, LIMIT_MS);
  afterAll(() => rm(directory, { recursive: true, force: true }));

  async function checked(): Promise<CheckedContent> {
    const collection = await BackupCollection.open({ target: openTarget({ url: target() }), codec: nodeCodec });
    return await chainContent(await collection.chainFor({}), () => undefined);
  }

  test("is counted and checked; a file that is cut or damaged anywhere is rejected", async () => {
    expect(rows).toHaveLength(ROWS + 2);
    expect((await checked()).summary.keyspace?.keys).toBe(ROWS + 2);
    const names = (await readdir(target(), { recursive: true })).filter((name) => /^(backups|data\/.+)\//.test(name));
    expect(names.length).toBeGreaterThanOrEqual(4);
    for (const name of names) {
      const whole = await readFile(path.join(target(), name));
      for (let at = whole.length - 1; at >= 0; at -= Math.ceil(whole.length / 10)) {
        for (const wrong of [whole.subarray(0, at), whole.map((byte, i) => (i === at ? byte ^ 4 : byte))]) {
          await writeFile(path.join(target(), name), wrong);
          await expect(checked(), `${name} at ${at}`).rejects.toMatchObject({ code: "DATA_CORRUPT" });
        }
      }
      await writeFile(path.join(target(), name), whole);
    }
  });

  /** Makes three directories of a new cluster; returns each directory's place and the members. */
  async function restoreThree(
    name: string,
    consensus: ConsensusEngine,
    port: number,
  ): Promise<{
    readonly placeOf: (id: number) => string;
    readonly members: readonly InitialMember[];
    readonly cuts: number;
  }> {
    const { content, summary } = await checked();
    const keyspace = await measureKeyspace(content.rows ?? expect.unreachable(), { tabletBytes: 20_000 });
    const members = [1, 2, 3].map((id) => {
      return { id, name: `node-${id}`, address: `127.0.0.1:${port + 2 * id - 1}`, clientUrls: [] };
    });
    const placeOf = (id: number): string => path.join(directory, `${name}-${id}`);
    const placed = members.map((member) => ({ ...member, directory: placeOf(member.id) }));
    await createCluster({ content, digest: summary.digest, keyspace, cluster: "new", consensus, members: placed });
    return { placeOf, members, cuts: keyspace.cuts.length };
  }

  test.each(upperLayerEngines)(
    "restore/replica-has-tablet, restore/no-bootstrap-members: a restored keyspace has several tablets on three nodes, and serves with %s",
    async (consensus) => {
      const { placeOf, members, cuts } = await restoreThree(consensus, consensus, await freePorts(3));
      expect(cuts).toBeGreaterThan(3);
      for (const { id } of members) {
        const tablets = await declaredIn(placeOf(id));
        expect(tablets.map(({ replicas }) => replicas.length)).toEqual(Array(cuts + 1).fill(3));
        expect(tablets.filter(({ bootstrap }) => bootstrap !== undefined)).toEqual([]); // restore/no-bootstrap-members
      }
      const nodes = await Promise.all(
        [1, 2, 3].map((id) => openNode(id, { dir: placeOf(id), cluster: "new", members, consensus })),
      );
      try {
        for (const node of nodes) expect(await rowsOf(databaseOf(node))).toEqual(rows);
        const [first, second] = nodes.map(databaseOf);
        const touched: readonly Key[] = [["row", 0], ["row", ROWS - 1], Uint8Array.of(255, 0)];
        await first?.transaction(async (tx) => {
          expect(await tx.get(["row", 0])).toBe("0 ".repeat(100));
          tx.put(["row", 0], "first");
          tx.put(["row", ROWS - 1], "last");
          tx.delete(Uint8Array.of(255, 0));
        });
        expect(await second?.getMany(touched)).toEqual(["first", "last", undefined]);
      } finally {
        await Promise.all(nodes.map((node) => node.close()));
      }
    },
    LIMIT_MS,
  );

  test(
    "restore/equal-replicas: a directory of a second restore has no vote in a tablet, so acknowledged writes of the two others stay",
    async () => {
      const port = await freePorts(3);
      const { placeOf, members } = await restoreThree("once", "raft", port);
      const again = await restoreThree("again", "raft", port);
      const open = (id: number, dir: string): Promise<Server> => openNode(id, { dir, cluster: "new", members });
      const pair = await Promise.all([1, 2].map((id) => open(id, placeOf(id))));
      try {
        await databaseOf(pair[0] as Server).put(["row", 0], "kept");
      } finally {
        await Promise.all(pair.map((node) => node.close()));
      }
      // Each of these directories holds the backup and nothing newer.
      const nodes = [await open(2, again.placeOf(2)), await open(3, placeOf(3))];
      try {
        await new Promise((resolve) => setTimeout(resolve, 3_000)); // several election timeouts
        const groups = nodes.flatMap(({ node }) => [...(node.keyspace?.replicas ?? [])].map(({ group }) => group));
        expect(groups.length).toBeGreaterThan(3);
        expect(groups.filter(({ leader }) => leader !== undefined)).toEqual([]);
        nodes.push(await open(1, placeOf(1)));
        expect(await databaseOf(nodes[1] as Server).get(["row", 0])).toBe("kept");
      } finally {
        await Promise.all(nodes.map((node) => node.close()));
      }
    },
    LIMIT_MS,
  );
});

test(
  "restore/no-orphans: the new cluster removes what a running restore had staged",
  async () => {
    const directory = await mkdtemp(path.join(tmpdir(), "althing-orphans-"));
    onTestFinished(() => rm(directory, { recursive: true, force: true }));
    const [url, dir] = [path.join(directory, "backup"), path.join(directory, "new")];
    const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
    const callsOf = ({ node }: Server): TransactionCalls =>
      new TransactionCalls(node.keyspace?.service ?? expect.unreachable(), {
        level: "read-committed",
        run: 1,
        readOnly: false,
      });
    const old = await openNode(1, { dir: path.join(directory, "old"), cluster: "old", members: [member] });
    try {
      const objects = old.node.files?.objects ?? expect.unreachable();
      await objects.createBucket("restore", { owner: "" });
      for (const bucket of [stagingName("files"), stagingName("canceled/discarded")]) {
        await objects.stageBucket(bucket, "copy");
        const content = { type: "inline", bytes: Uint8Array.of(1) } as const;
        await objects.put({ bucket, key: "a/b", content, etag: "etag", headers: {}, metadata: {}, tags: {} });
      }
      const calls = callsOf(old);
      const loading: Loading = { type: "loading", storages: [[40, 41]], next: "", rows: 0, bytes: 0 };
      calls.write("stage", stateKey("rows"), encodeCatalogValue(loading));
      calls.write("stage", stateKey("ended"), encodeCatalogValue({ type: "abandoned" }));
      await calls.commit();
      expect((await runInProcess(["backup", "create", url, "--endpoints", old.address])).code).toBe(0);
    } finally {
      await old.close();
    }
    const collection = await BackupCollection.open({ target: openTarget({ url }), codec: nodeCodec });
    const { content, summary } = await chainContent(await collection.chainFor({}), () => undefined);
    const members = [{ ...member, directory: dir }];
    await createCluster({ ...summary, content, cluster: "new", consensus: "raft", members });
    const restored = await openNode(1, { dir, cluster: "new", members: [member] });
    onTestFinished(() => restored.close());
    const reserved = databaseOf(restored).withValues(byteValues, "reserved");
    await vi.waitFor(async () => {
      const jobs = await collected(reserved.scan({ prefix: ["althing backup", "job"] }));
      const ends = ["canceled", "files", "rows"].map((id) => ({ id, state: "failed", error: { code: "ABORTED" } }));
      expect(jobs.map(([, row]) => jsonValues.decode(row))).toMatchObject(ends);
    }, 30_000);
    expect((await collected(reserved.scan({ prefix: ["fs", "b"] }))).map(([key]) => key.at(-1))).toEqual(["restore"]);
    const calls = callsOf(restored);
    const [state] = await calls.call("read", () => ({ type: "read", keys: [stateKey("rows")] }), valuesIn);
    calls.abort();
    expect(stateIn(state)).toEqual({ type: "abandoned" });
  },
  LIMIT_MS,
);
