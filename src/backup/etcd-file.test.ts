/** Snapshot files of etcd: `etcdctl` reads ours, and we read what etcd has made of them. */
// @slow
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../base/bytes.ts";
import { field, message } from "../base/protobuf.ts";
import { unlimited } from "../base/slices.ts";
import { hasEtcd } from "../cli/testing/real-etcd.ts";
import type { BoltEntry } from "../coordination/bolt/bolt-page.ts";
import { BoltFile } from "../coordination/bolt/bolt-reader.ts";
import { boltFile } from "../coordination/bolt/bolt-writer.ts";
import {
  CompactionRequest,
  DeleteRangeRequest,
  KeyValue,
  LeaseGrantRequest,
  TxnRequest,
} from "../coordination/messages.ts";
import { readSnapshotFile, snapshotFile } from "../coordination/snapshot-file.ts";
import { Store } from "../coordination/store/store.ts";
import { decodeSnapshotHead, encodeSnapshotHead } from "../coordination/store/store-snapshot.ts";
import { Fixture } from "../coordination/testing/fixture.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { openEtcdFile } from "./etcd-file.ts";
import { snapshotFileContent } from "./restore/snapshot-content.ts";

const summaryOf = async (file: string) => (await snapshotFileContent(file)).summary;

/** A store with a history, deletions, a lease, large values and a compaction. */
async function sample(): Promise<Fixture> {
  const f = new Fixture(nodeKernels);
  const { kv, leases } = f.coordination;
  await leases.grant(LeaseGrantRequest.make({ id: 77n, ttl: 60 }));
  for (let i = 0; i < 700; i++)
    await f.put(`k${i % 90}`, "x".repeat(i % 7 === 0 ? 6_000 : i), i % 90 === 8 ? { lease: 77n } : {});
  await kv.deleteRange(DeleteRangeRequest.make({ key: utf8("k1"), rangeEnd: utf8("k2") }));
  const put = (key: string) => ({
    request: { type: "requestPut" as const, value: { key: utf8(key), value: utf8("t") } },
  });
  await kv.txn(TxnRequest.make({ success: [put("a"), put("b"), put("k1")] }));
  await kv.compact(CompactionRequest.make({ revision: 400, physical: true }));
  await kv.deleteRange(DeleteRangeRequest.make({ key: utf8("a") }));
  return f;
}

async function save(store: Store, file: string): Promise<void> {
  const frozen = store.snapshot("etcd-snapshot");
  const pieces: Uint8Array[] = [];
  for await (const piece of snapshotFile(frozen.chunks(), nodeKernels)) pieces.push(piece.slice());
  frozen.close();
  await writeFile(file, concatBytes(pieces));
}

async function restored(file: string): Promise<Store> {
  const store = new Store({ engine: new MapEngine(nodeKernels), kernels: nodeKernels, clock: new ManualClock() });
  await readSnapshotFile((await snapshotFileContent(file)).content.snapshot(), nodeKernels, (content) =>
    store.restore(content),
  );
  return store;
}

async function inDirectory(work: (root: string) => Promise<void>): Promise<void> {
  const root = await mkdtemp(path.join(tmpdir(), "althing-bolt-"));
  try {
    await work(root);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
}

test("a snapshot in etcd's format has all keys, revisions and leases; a damaged one is rejected", async () => {
  await inDirectory(async (root) => {
    const { store } = await sample();
    const file = path.join(root, "etcd.db");
    await save(store, file);
    const back = await restored(file);
    expect([back.revision, back.compactRevision]).toEqual([store.revision, 400]);
    expect(back.hash(0)).toEqual(store.hash(0));
    expect(back.leases.get(77n)?.keys.size).toBe(store.leases.get(77n)?.keys.size);
    expect(await summaryOf(file)).toMatchObject({ revision: store.revision, leases: 1, hadEtcdUsers: false });

    const bytes = await readFile(file);
    bytes[20_000] = (bytes[20_000] ?? 0) ^ 1;
    await writeFile(file, bytes);
    await expect(summaryOf(file)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    await writeFile(file, bytes.subarray(0, -32)); // a database without its checksum
    await expect(summaryOf(file)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  });
});

const databaseOf = async (file: string): Promise<BoltFile> => {
  const bytes = await readFile(file);
  return new BoltFile((at, length) => bytes.subarray(at, at + length));
};

/** Writes the same database with other contents of some buckets. */
async function change(
  file: string,
  to: string,
  buckets: Readonly<Record<string, readonly BoltEntry[]>>,
): Promise<void> {
  const before = await databaseOf(file);
  const names = ["althing", "key", "lease", "meta"];
  const all = names.map((name) => ({ name, entries: () => buckets[name] ?? [...before.entries(name)] }));
  const database = async function* (): AsyncGenerator<Uint8Array> {
    yield concatBytes([...boltFile(all, unlimited)].filter((piece) => piece !== undefined));
  };
  const pieces: Uint8Array[] = [];
  for await (const piece of snapshotFile(database(), nodeKernels)) pieces.push(piece);
  await writeFile(to, concatBytes(pieces));
}

const revisionKey = (main: number | bigint, sub: number | bigint = 0, end = ""): Uint8Array => {
  const key = new Uint8Array(17);
  const view = new DataView(key.buffer);
  view.setBigUint64(0, BigInt(main));
  key[8] = 0x5f;
  view.setBigUint64(9, BigInt(sub));
  return concatBytes([key, utf8(end)]);
};

test("a file that changes after it was verified is rejected, so that no member gets other keys", async () => {
  await inDirectory(async (root) => {
    const file = path.join(root, "snapshot");
    const fixture = await sample();
    await save(fixture.store, file);
    const opened = await openEtcdFile(file);
    await fixture.put("later", "x".repeat(20_000));
    await save(fixture.store, file);
    await expect(buffer(opened.snapshot())).rejects.toThrow("the file has changed");
  });
});

test("what etcd has done to our file since counts: a compaction, and revisions that were skipped", async () => {
  await inDirectory(async (root) => {
    const [ours, later, theirs] = ["ours", "later", "theirs"].map((name) => path.join(root, name)) as [
      string,
      string,
      string,
    ];
    const { store } = await sample();
    await save(store, ours);
    const { keys } = await summaryOf(ours);

    const compacted = await restored(ours);
    compacted.mvcc.compact(600);
    while (compacted.compactStep());
    await save(compacted, later);
    // Etcd does not touch it
    await change(later, theirs, { althing: [...(await databaseOf(ours)).entries("althing")] });
    const back = await restored(theirs);
    expect([back.revision, back.compactRevision]).toEqual([store.revision, 600]);
    expect(back.hash(0)).toEqual(compacted.hash(0));

    const revision = store.revision + 1_000_000_000;
    const records = [...(await databaseOf(ours)).entries("key"), [revisionKey(revision), new Uint8Array(0)]] as const;
    await change(ours, theirs, { key: records, meta: [[utf8("scheduledCompactRev"), revisionKey(revision)]] });
    expect(await summaryOf(theirs)).toMatchObject({ revision, compactRevision: revision, keys });
    expect((await restored(theirs)).hash(0)).toMatchObject({ revision });
  });
});

test("a database with impossible numbers is rejected as damaged, whatever its checksum says", async () => {
  await inDirectory(async (root) => {
    const [ours, odd] = [path.join(root, "ours"), path.join(root, "odd")];
    await save((await sample()).store, ours);
    const value = KeyValue.encode({ key: utf8("k"), createRevision: 2, version: 1 });
    const [, head = new Uint8Array(0)] = [...(await databaseOf(ours)).entries("althing")][0] ?? [];
    const { state, leases, directory } = decodeSnapshotHead(head);
    const endless = encodeSnapshotHead({ state: { ...state, directoryCount: 2 ** 50 }, leases, directory });
    const cases: readonly Readonly<Record<string, readonly BoltEntry[]>>[] = [
      { key: [[revisionKey(2n ** 53n - 1n), value]] },
      { key: [[revisionKey(2, 2n ** 60n), value]] },
      {
        key: [
          [revisionKey(2), value],
          [revisionKey(2, 0, "t"), value],
        ],
      }, // both of one revision
      { key: [[revisionKey(2), KeyValue.encode({ key: utf8("k"), createRevision: -3, version: 1 })]] },
      { althing: [[utf8("head"), endless]] },
    ];
    for (const [i, buckets] of cases.entries()) {
      await change(ours, odd, buckets);
      await expect(summaryOf(odd), `case ${i}`).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    }
    // Leases that make no sense are harmless.
    const Lease = message({ id: field(1, "int64"), ttl: field(2, "int53"), remainingTtl: field(3, "int53") });
    const lease = Lease.encode({ id: 7n, ttl: -1, remainingTtl: -1 });
    await change(ours, odd, { lease: [1, 2].map((id) => [Uint8Array.of(id), lease]) });
    expect((await restored(odd)).leases.all()).toMatchObject([{ id: 7n, ttl: 1, remainingTtl: 0 }]);
  });
});

const withEtcd = hasEtcd ? test : undefined;
withEtcd?.("etcdctl checks and restores it, and what etcd has then written is read again", async () => {
  await inDirectory(async (root) => {
    const { store } = await sample();
    const file = path.join(root, "ours.db");
    await save(store, file);
    const etcdctl = async (...args: readonly string[]): Promise<string> => {
      const run = await promisify(execFile)("etcdctl", ["snapshot", ...args], {
        env: { ...process.env, ETCDCTL_API: "3" },
      });
      return run.stdout;
    };
    const status = JSON.parse(await etcdctl("status", file, "-w", "json")) as Readonly<Record<string, number>>;
    expect(status["revision"]).toBe(store.revision);
    // A lease, two facts about the compaction, and what only Althing knows
    expect(status["totalKey"]).toBe(store.mvcc.recordCount + 1 + 2 + 1);
    const data = path.join(root, "data");
    await etcdctl("restore", file, "--data-dir", data);
    // etcd has opened the database, and has written its own pages into it.
    const theirs = path.join(root, "theirs.db");
    const database = async function* (): AsyncGenerator<Uint8Array> {
      yield await readFile(path.join(data, "member", "snap", "db"));
    };
    const pieces: Uint8Array[] = [];
    for await (const piece of snapshotFile(database(), nodeKernels)) pieces.push(piece);
    await writeFile(theirs, concatBytes(pieces));
    const back = await restored(theirs);
    expect(back.revision).toBe(store.revision);
    const ours = await restored(file);
    for (const at of [0, 500]) expect(back.hash(at), `revision ${at}`).toEqual(ours.hash(at));
  });
});
