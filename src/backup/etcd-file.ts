/**
 * Snapshot files that etcd has saved, as `etcdctl snapshot save` writes them: a database, and its SHA-256. They are read as if `althing backup` had
 * saved the same keys.
 * Leaves  the database to `coordination/bolt/`.
 */
import { closeSync, createReadStream, fstatSync, openSync, readSync } from "node:fs";
import { BytesError } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { BoltFile } from "../coordination/bolt/bolt-reader.ts";
import { contentOfEtcd, hasEtcdUsers } from "../coordination/bolt/etcd-snapshot.ts";
import { snapshotContent, snapshotFile } from "../coordination/snapshot-file.ts";
import { encodeSnapshot } from "../coordination/store/store-snapshot.ts";
import { nodeKernels } from "../host/node-kernels.ts";

/** Between so many pieces other work gets its turn, such as Ctrl-C. */
const PIECES_AT_ONCE = 16;

export interface EtcdFile {
  /** Its keys and leases as a snapshot file of ours. */
  snapshot(): AsyncIterable<Uint8Array>;
  /** True if etcd asked its clients for passwords. */
  readonly hasUsers: boolean;
}

/** Reads the whole file to check it. Fails with DATA_CORRUPT. */
export async function openEtcdFile(file: string): Promise<EtcdFile> {
  for await (const _ of snapshotContent(createReadStream(file), nodeKernels)); // throws at the end if the digest does not match
  const hasUsers = withFile(file, hasEtcdUsers);
  return { hasUsers, snapshot: () => snapshotFile(contentOf(file), nodeKernels) };
}

async function* contentOf(file: string): AsyncGenerator<Uint8Array, void, undefined> {
  const descriptor = openSync(file, "r");
  try {
    let pieces = 0;
    for await (const piece of encodeSnapshot(contentOfEtcd(databaseIn(descriptor)), nodeKernels)) {
      yield piece;
      if (++pieces % PIECES_AT_ONCE === 0) await new Promise((resolve) => setImmediate(resolve));
    }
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
    if (at < 0 || at >= size) return new Uint8Array(0); // damaged pages may name any place
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, readSync(descriptor, bytes, 0, length, at));
  });
}

function unreadable(error: unknown): unknown {
  if (!(error instanceof BytesError)) return error;
  return new AlthingError("DATA_CORRUPT", `Cannot read the snapshot of etcd: ${error.message}`, { cause: error });
}
