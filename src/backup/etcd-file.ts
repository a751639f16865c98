/**
 * Imports a snapshot written by `etcdctl snapshot save`: a bbolt database followed by its SHA-256. The keys are
 * converted to Althing's snapshot format.
 * Leaves  the database format to `coordination/bolt/`.
 */
import { closeSync, createReadStream, fstatSync, openSync, readSync, type Stats, statSync } from "node:fs";
import { BytesError } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { BoltFile } from "../coordination/bolt/bolt-reader.ts";
import { contentOfEtcd, hasEtcdUsers } from "../coordination/bolt/etcd-snapshot.ts";
import { snapshotContent, snapshotFile } from "../coordination/snapshot-file.ts";
import { encodeSnapshot } from "../coordination/store/store-snapshot.ts";
import { nodeKernels } from "../host/node-kernels.ts";

/** Yields to the event loop after this many chunks, so that signals are handled. */
const CHUNKS_PER_YIELD = 16;

export interface EtcdFile {
  /** Returns the keys and leases in Althing's snapshot format. */
  snapshot(): AsyncIterable<Uint8Array>;
  /** True if etcd had authentication enabled. */
  readonly hasUsers: boolean;
}

/** Reads the whole file to check it. Fails with DATA_CORRUPT. */
export async function openEtcdFile(file: string): Promise<EtcdFile> {
  const version = versionOf(statSync(file, { throwIfNoEntry: false }));
  // Throws at the end if the digest does not match
  for await (const _ of snapshotContent(createReadStream(file), nodeKernels));
  const hasUsers = withFile(file, hasEtcdUsers);
  return { hasUsers, snapshot: () => snapshotFile(contentOf(file, version), nodeKernels) };
}

const versionOf = (stats: Stats | undefined): string => `${stats?.ino} ${stats?.size} ${stats?.mtimeMs}`;

/** Each member reads the file again, and all must get the keys that were verified. */
async function* contentOf(file: string, version: string): AsyncGenerator<Uint8Array, void, undefined> {
  const descriptor = openSync(file, "r");
  try {
    let chunks = 0;
    for await (const chunk of encodeSnapshot(contentOfEtcd(databaseIn(descriptor)), nodeKernels)) {
      yield chunk;
      if (++chunks % CHUNKS_PER_YIELD === 0) await new Promise((resolve) => setImmediate(resolve));
    }
    if (versionOf(fstatSync(descriptor)) !== version) throw new BytesError("the file has changed; restore from a copy");
  } catch (error) {
    throw unreadable(error);
  } finally {
    closeSync(descriptor);
  }
}

function withFile<T>(file: string, read: (database: BoltFile) => T): T {
  const descriptor = openSync(file, "r");
  try {
    return read(databaseIn(descriptor));
  } catch (error) {
    throw unreadable(error);
  } finally {
    closeSync(descriptor);
  }
}

function databaseIn(descriptor: number): BoltFile {
  const { size } = fstatSync(descriptor);
  return new BoltFile((at, length) => {
    if (at < 0 || at >= size) return new Uint8Array(0); // a damaged page may reference any offset
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, readSync(descriptor, bytes, 0, length, at));
  });
}

function unreadable(error: unknown): unknown {
  if (!(error instanceof BytesError)) return error;
  return new AlthingError("DATA_CORRUPT", `Cannot read the snapshot of etcd: ${error.message}`, { cause: error });
}
