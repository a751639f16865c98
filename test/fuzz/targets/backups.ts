/** What a restore reads: backups and snapshots of etcd. Most mutations are made below the checksums. */
import { hash } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { BackupCollection } from "../../../src/backup/format/backup-collection.ts";
import { DataFileWriter, type TargetAccess } from "../../../src/backup/format/data-file.ts";
import { damaged } from "../../../src/backup/format/frames.ts";
import type { Contents, Manifest } from "../../../src/backup/format/manifest.ts";
import { chainContent } from "../../../src/backup/restore/chain-content.ts";
import { snapshotFileContent } from "../../../src/backup/restore/snapshot-content.ts";
import { MemoryTarget, syncCodec } from "../../../src/backup/testing/memory-target.ts";
import { verifyChain } from "../../../src/backup/verify-backup.ts";
import { BytesError, utf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { BoltFile } from "../../../src/coordination/bolt/bolt-reader.ts";
import { contentOfEtcd } from "../../../src/coordination/bolt/etcd-snapshot.ts";
import { CompactionRequest, DeleteRangeRequest, LeaseGrantRequest } from "../../../src/coordination/messages.ts";
import { readSnapshotFile } from "../../../src/coordination/snapshot-file.ts";
import { Store } from "../../../src/coordination/store/store.ts";
import { encodeSnapshot } from "../../../src/coordination/store/store-snapshot.ts";
import { Fixture } from "../../../src/coordination/testing/fixture.ts";
import { MapEngine } from "../../../src/coordination/testing/map-engine.ts";
import { collected } from "../../../src/database/testing/memory-database.ts";
import { nodeKernels as kernels } from "../../../src/host/node-kernels.ts";
import { NodeRandom } from "../../../src/host/node-random.ts";
import { ManualClock } from "../../../src/sim/testing/manual-clock.ts";
import { openNode } from "../lib/fuzzed-node.ts";
import { mutateBytes, mutateValue } from "../lib/mutate.ts";
import { PgClient } from "../lib/pg-client.ts";
import { outcomeOfParser, type Probe, type Target } from "../lib/target.ts";

type Files = ReadonlyMap<string, Uint8Array>;

/** A backup of a node with a table, files and a key of etcd. */
async function sampleBackup(probe: Probe): Promise<Files> {
  const [node, url] = [await openNode(probe), await mkdtemp(join(tmpdir(), "althing-fuzz-"))];
  const sql = new PgClient(node);
  await sql.require(
    "create table t (n int primary key, s text); insert into t values (1, 'é'), (2, null); delete from t where n = 2",
  );
  await node.administer("/v3/kv/put", { key: btoa("a"), value: btoa("b") });
  await node.administer("files/create-bucket", { bucket: "aaa" });
  for (const size of [5, 20_000])
    await node.fetch(node.root, `files/aaa/${size}`, { method: "PUT", body: "x".repeat(size) });
  await node.administer("backups/jobs", { target: { url } });
  while ((await readdir(join(url, "backups")).catch(() => [])).filter((name) => /^[\w-]+$/.test(name)).length === 0)
    await sleep(20);
  await node.close();
  const files = new Map<string, Uint8Array>();
  for (const entry of await readdir(url, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    if (entry.isFile()) files.set(relative(url, path), new Uint8Array(await readFile(path)));
  }
  await rm(url, { recursive: true });
  return files;
}

const codec = syncCodec(new NodeRandom());
const accessOf = (files: Map<string, Uint8Array>): TargetAccess => ({ target: new MemoryTarget({ files }), codec });

/** Rewrites the backup with valid checksums. Returns what it has changed. */
async function forge(random: Prng, access: TargetAccess): Promise<string> {
  const collection = await BackupCollection.open(access);
  const { last } = await collection.chainFor({});
  let { manifest, contents }: { manifest: Manifest; contents: Contents } = last;
  if (random.chance(0.1)) manifest = { ...(mutateValue(random, manifest, true) as Manifest), id: manifest.id };
  else if (random.chance(0.2))
    contents = mutateValue(random, contents, true) as Contents; // it keeps the types
  else {
    const type = random.pick(["rows", "rows", "rows", "blobs", "meta"] as const);
    const file = random.pick(contents[type]);
    const [reader, writer] = [last.reader(file), new DataFileWriter(access, manifest.id, type)];
    for await (const [{ label }, content] of reader.contents(await reader.index())) {
      const isLabel = random.chance(0.2);
      await writer.add(isLabel ? mutateBytes(random, label) : label, isLabel ? content : mutateBytes(random, content));
    }
    const forged = { ...file, ...(await writer.finish(file.count)) };
    contents = { ...contents, [type]: contents[type].map((one) => (one === file ? forged : one)) };
  }
  await collection.publish(manifest, contents);
  return JSON.stringify({ manifest, contents });
}

/** `althing backup verify`, and the checks before `althing restore`. */
async function verify(access: TargetAccess): Promise<void> {
  const chain = await (await BackupCollection.open(access)).chainFor({});
  await chainContent(chain, () => undefined);
  await verifyChain(chain, { kernels });
}

let backupFiles: Files | undefined;

export const backup: Target = async (probe) => {
  const valid = (backupFiles ??= await sampleBackup(probe));
  return {
    run: async (random) => {
      const files = new Map(valid);
      const isForged = random.chance(0.7);
      if (!isForged) {
        const [name, bytes] = random.pick([...files]);
        files.set(name, new Uint8Array(mutateBytes(random, bytes)));
        probe.sending(`damaged ${name}`);
      }
      const codes = ["DATA_CORRUPT", "DATA_NEWER", "DATA_OLDER", "NOT_FOUND", "REQUEST_INVALID"] as const;
      return await outcomeOfParser(codes, async () => {
        if (isForged) probe.sending(await forge(random, accessOf(files)));
        await verify(accessOf(files)).catch((error: unknown) => {
          // Damage must be reported as such. A forgery may also be rejected by a decoder.
          throw isForged && error instanceof BytesError ? damaged("the backup", error.message) : error;
        });
      });
    },
    check: () => verify(accessOf(new Map(valid))),
    close: () => Promise.resolve(),
  };
};

const DIGEST_BYTES = 32;

/** In etcd's format and in ours. */
async function sampleSnapshots(): Promise<readonly Buffer[]> {
  const fixture = new Fixture(kernels);
  const { kv, leases, maintenance } = fixture.coordination;
  await leases.grant(LeaseGrantRequest.make({ id: 77n, ttl: 60 }));
  for (let i = 0; i < 14; i++)
    await fixture.put(`k${i % 6}`, "x".repeat(i === 9 ? 5_000 : i), i === 8 ? { lease: 77n } : {});
  await kv.compact(CompactionRequest.make({ revision: 4, physical: true }));
  await kv.deleteRange(DeleteRangeRequest.make({ key: utf8("k1") }));
  const streams = [await collected(maintenance.etcdSnapshot()), await collected(maintenance.snapshot())];
  return streams.map((parts) => Buffer.concat(parts.map(({ blob }) => blob ?? new Uint8Array(0))));
}

/** A snapshot that passes the check must also be restored. */
export const etcdSnapshot: Target = async (probe) => {
  const samples = await sampleSnapshots();
  const directory = await mkdtemp(join(tmpdir(), "althing-fuzz-"));
  const path = join(directory, "snapshot.db");
  const newStore = (): Store => new Store({ engine: new MapEngine(kernels), kernels, clock: new ManualClock() });
  const restore = async (bytes: Uint8Array): Promise<void> => {
    await writeFile(path, bytes);
    const { content } = await snapshotFileContent(path);
    await readSnapshotFile(content.snapshot(), kernels, (chunks) => newStore().restore(chunks));
  };
  /** The same conversion without the file and its checksums, which take most of the time. */
  const convert = async (bytes: Uint8Array): Promise<void> => {
    try {
      const file = new BoltFile((at, length) => bytes.subarray(at, at + length));
      await newStore().restore(encodeSnapshot(contentOfEtcd(file), kernels));
    } catch (error) {
      throw error instanceof BytesError ? damaged("the snapshot", error.message) : error;
    }
  };
  return {
    run: (random) => {
      const isFile = random.chance(0.05);
      const bytes = Buffer.from(samples[isFile ? random.below(2) : 0] ?? []);
      const content = bytes.subarray(0, -DIGEST_BYTES);
      let at = 0;
      do at = random.below(content.length);
      while (content[at] === 0 || content[at] === 0x78); // padding, and the long value
      const from = Math.max(0, at - 8);
      const changed = mutateBytes(random, content.subarray(from, at + 8));
      changed.copy(content, from);
      if (isFile && random.chance(0.9)) hash("sha256", content, "buffer").copy(bytes, content.length);
      probe.sending(`${changed.toString("hex")} at byte ${from} of ${bytes.length}`);
      return outcomeOfParser(["DATA_CORRUPT", "DATA_NEWER"], () => (isFile ? restore(bytes) : convert(bytes)));
    },
    check: async () => {
      for (const sample of samples) await restore(sample);
    },
    close: () => rm(directory, { recursive: true }),
  };
};
