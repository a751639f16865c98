// @slow
// What restored directories contain: timestamps (restore/kept-state), users (restore/same-state), and nothing of the old cluster's machines (restore/no-stale-tablets).

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import { serialOf } from "../access/entry-updates.ts";
import { SecretBox } from "../access/secret-box.ts";
import { decodeKey, encodeKey, encodeUser } from "../access/user-rows.ts";
import { utf8 } from "../base/bytes.ts";
import { logIndex, nodeId, sessionId, term } from "../base/ids.ts";
import type { DirectoryEntry } from "../coordination/directory.ts";
import { DeleteRangeRequest, PutRequest, RangeRequest } from "../coordination/messages.ts";
import { snapshotFile } from "../coordination/snapshot-file.ts";
import { CommandTag, command, encodeDirectoryUpdate, TimestampReservation } from "../coordination/store/command.ts";
import { Store } from "../coordination/store/store.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { RESTORE_GAP_US } from "../coordination/timestamps/timestamp-window.ts";
import { lmdbOpener } from "../host/lmdb/lmdb-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { bootstrapUpdate } from "../keyspace/tablet-map.ts";
import { readClusterSecret } from "../server/config/cluster-secret.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { snapshotFileContent } from "./restore/snapshot-content.ts";
import { bumpedRevision, createCluster } from "./restored-node.ts";

const KEY = { id: "of-anna", user: "anna" };
const POINT = { index: logIndex(1), term: term(1), session: sessionId(1), sequence: 1 };

function newStore(): Store {
  return new Store({ engine: new MapEngine(nodeKernels), kernels: nodeKernels, clock: new ManualClock() });
}

/** Writes a backup as `etcdctl` saves it: without the data of the keyspace. */
async function save(store: Store, file: string): Promise<void> {
  const pieces: Uint8Array[] = [];
  for await (const piece of snapshotFile(store.snapshot().chunks(), nodeKernels)) pieces.push(piece.slice());
  await writeFile(file, Buffer.concat(pieces));
}

/** Saves a store that has reserved timestamps up to `bound`. */
async function backUp(file: string, bound: number): Promise<void> {
  const store = newStore();
  if (bound > 0)
    store.apply(
      command(CommandTag.timestamps, TimestampReservation, { term: 1, upTo: bound, isConfirmed: false }),
      POINT,
    );
  await save(store, file);
}

async function storeOf(
  root: string,
): Promise<{ readonly timestampBound: number; readonly directory: readonly DirectoryEntry[] }> {
  const engine = await lmdbOpener(root).open("meta/engine");
  try {
    const store = new Store({ engine, kernels: nodeKernels, clock: new ManualClock() });
    await store.durable.load();
    return { timestampBound: store.timestampBound, directory: store.directory.list("") };
  } finally {
    await engine.close();
  }
}

test("restore/kept-state: all restored directories begin at one timestamp, above those of the backup and above this machine's clock", async () => {
  const root = await mkdtemp(path.join(tmpdir(), "althing-restore-"));
  try {
    const file = path.join(root, "backup");
    const nowUs = Date.now() * 1_000;
    for (const bound of [0, nowUs - 86_400_000_000, nowUs + 86_400_000_000]) {
      await backUp(file, bound);
      const { content, summary } = await snapshotFileContent(file);
      const members = [1, 2].map((id) => ({
        id,
        name: `node-${id}`,
        address: `127.0.0.1:${7_400 + id}`,
        clientUrls: [],
        directory: path.join(root, `${bound}-${id}`),
      }));
      await createCluster({ content, digest: summary.digest, cluster: "restored", members });
      const bounds = await Promise.all(members.map(async (member) => (await storeOf(member.directory)).timestampBound));
      expect(bounds[0]).toBe(bounds[1]);
      expect(bounds[0]).toBeGreaterThanOrEqual(Math.max(bound, nowUs) + RESTORE_GAP_US);
      expect(bounds[0]).toBeLessThan(Math.max(bound, nowUs) + RESTORE_GAP_US + 60_000_000);
    }
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});

test("restore/no-stale-tablets: a backup without the keyspace's data leaves no tablet declared, and the keyspace can be created again", async () => {
  const root = await mkdtemp(path.join(tmpdir(), "althing-restore-"));
  try {
    const file = path.join(root, "backup");
    const store = newStore();
    const first = bootstrapUpdate(store.directory, {
      replicas: [nodeId(1)],
      bootstrap: { members: [], outgoing: [] },
    });
    const machines = [
      { name: "slots", bytes: Uint8Array.of(1) },
      { name: "node/1", bytes: Uint8Array.of(1) },
    ];
    const changes = [...(first?.changes ?? []), ...machines];
    store.apply(encodeDirectoryUpdate({ expect: [], changes }), POINT);
    expect(store.directory.list("").map(({ name }) => name)).toContain("tablet/00000000000003e8");
    await save(store, file);
    const { content, summary } = await snapshotFileContent(file);
    const restored = path.join(root, "restored");
    const member = { id: 1, name: "node-1", address: "127.0.0.1:7401", clientUrls: [], directory: restored };
    const made = await createCluster({ content, digest: summary.digest, cluster: "restored", members: [member] });
    expect(made.lacksKeyspace).toBe(true);
    const { directory } = await storeOf(restored);
    expect(directory.map(({ name }) => name)).toEqual([]);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});

test("restore/revision-bump: history has moved back, so the revisions of the old cluster count as compacted, unless the history is kept", async () => {
  const root = await mkdtemp(path.join(tmpdir(), "althing-restore-"));
  try {
    const file = path.join(root, "backup");
    const store = newStore();
    const put = (key: string, value: string): unknown =>
      store.apply(command(CommandTag.put, PutRequest, { key: utf8(key), value: utf8(value) }), POINT);
    for (const value of ["old", "new"]) put("k", value);
    put("gone", "soon");
    store.apply(command(CommandTag.deleteRange, DeleteRangeRequest, { key: utf8("gone") }), POINT);
    await save(store, file);
    const { content, summary } = await snapshotFileContent(file);
    const { revision } = summary;
    expect(revision).toBe(5);
    let earlier = 5 + 1_000_000_000;
    for (const [i, keepRevisions] of [false, true, false].entries()) {
      const restored = path.join(root, String(i));
      const member = { id: 1, name: "node-1", address: "127.0.0.1:7401", clientUrls: [], directory: restored };
      await createCluster({ content, digest: summary.digest, cluster: "restored", members: [member], keepRevisions });
      const engine = await lmdbOpener(restored).open("meta/engine");
      try {
        const now = new Store({ engine, kernels: nodeKernels, clock: new ManualClock() });
        await now.durable.load();
        const read = (at: number): unknown => now.range(RangeRequest.make({ key: utf8("k"), revision: at }));
        const found = (value: string, modRevision: number): unknown =>
          expect.objectContaining({ kvs: [expect.objectContaining({ value: utf8(value), modRevision })] });
        expect(read(0)).toEqual(found("new", 3)); // as it was written
        if (keepRevisions) expect(now.revision).toBe(5);
        else expect(now.revision).toBeGreaterThan(earlier); // also than an earlier restore of the same backup
        earlier = Math.max(earlier, now.revision);
        expect(now.compactRevision).toBe(keepRevisions ? -1 : now.revision); // what a watch from 6 on is informed
        if (keepRevisions) expect(read(2)).toEqual(found("old", 2));
        else expect(read(2)).toEqual(expect.objectContaining({ type: "error", error: "COMPACTED" }));
        expect(now.mvcc.recordCount).toBe(keepRevisions ? 4 : 1);
        expect(now.hashAll()).toBeGreaterThan(0); // every record that must be there is there
      } finally {
        await engine.close();
      }
    }
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});

test("restore/revision-bump: each restore starts above all earlier ones, whichever of them it descends from", () => {
  const at = (minutes: number): number => (Date.UTC(2027, 0) + minutes * 60_000) * 1_000;
  const first = bumpedRevision(5, at(0));
  const later = [first + 9, first + 9, 5].map((source, i) => bumpedRevision(source, at(i + 1)));
  for (const [i, revision] of later.entries()) expect(revision).toBeGreaterThan((later[i - 1] ?? first) + 1_000_000);
  expect([bumpedRevision(5, 100e6), bumpedRevision(first, at(-1))]).toEqual([5 + 1e9, first + 1e9]); // wrong clocks
});

test("restore/same-state: users come along; their keys work if the old secret is known, and all directories have the same state", async () => {
  const root = await mkdtemp(path.join(tmpdir(), "althing-restore-"));
  try {
    const file = path.join(root, "backup");
    const store = newStore();
    const oldSecret = new Uint8Array(32).fill(7);
    const sealed = new SecretBox(nodeKernels, oldSecret).seal("secret-of-anna", KEY, fakeRandom());
    const changes = [
      {
        name: "user/anna",
        bytes: encodeUser({
          isAdmin: true,
          permissions: [],
          verifier: undefined,
          keys: [KEY.id],
          serial: 1,
          passwordSerial: 0,
          roles: [],
          tokens: [],
        }),
      },
      { name: "access-key/of-anna", bytes: encodeKey({ user: "anna", sealed }) },
    ];
    store.apply(encodeDirectoryUpdate({ expect: [], changes }), POINT);
    await save(store, file);
    const { content, summary } = await snapshotFileContent(file);
    const restore = async (
      name: string,
      more: object,
    ): Promise<readonly [lost: number, secrets: readonly unknown[]]> => {
      const members = [1, 2].map((id) => ({
        id,
        name: `node-${id}`,
        address: `127.0.0.1:${7_400 + id}`,
        clientUrls: [],
        directory: path.join(root, `${name}-${id}`),
      }));
      const { lostKeys } = await createCluster({
        content,
        digest: summary.digest,
        cluster: "restored",
        members,
        ...more,
      });
      const [first = [], second = []] = await Promise.all(
        members.map(async (member) => (await storeOf(member.directory)).directory),
      );
      expect(second).toEqual(first);
      expect(first.map((entry) => entry.name)).toEqual(["access-key/of-anna", "user/anna"]);
      const secret = await readClusterSecret(path.join(root, `${name}-1`, "identity"));
      const key = decodeKey(first[0]?.bytes ?? new Uint8Array(0));
      expect(serialOf(key.sealed), "migrate-keys/same-serial").toBe(serialOf(sealed));
      return [lostKeys, [secret, oldSecret].map((one) => new SecretBox(nodeKernels, one).open(key.sealed, KEY))];
    };
    expect(await restore("known", { oldSecret })).toEqual([0, ["secret-of-anna", undefined]]);
    expect(await restore("unknown", {})).toEqual([1, [undefined, "secret-of-anna"]]);
    expect(await restore("wrong", { oldSecret: new Uint8Array(32) })).toEqual([1, [undefined, "secret-of-anna"]]);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});
