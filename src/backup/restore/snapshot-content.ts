/** The initial state of a new cluster, from a snapshot of the key-value store in etcd's format or in Althing's. */
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { beginsLikeEtcd, describeSnapshotFile } from "../../coordination/snapshot-file.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { openEtcdFile } from "../etcd-file.ts";
import type { CheckedContent } from "./chain-content.ts";

const HEAD_BYTES = 24;

/** Reads the whole file to check it. Fails with DATA_CORRUPT, and with file system errors. */
export async function snapshotFileContent(file: string): Promise<CheckedContent> {
  await using handle = await open(file, "r");
  const { buffer: head } = await handle.read(new Uint8Array(HEAD_BYTES), 0, HEAD_BYTES, 0);
  const etcd = beginsLikeEtcd(head) ? await openEtcdFile(file) : undefined;
  const snapshot = (): AsyncIterable<Uint8Array> => etcd?.snapshot() ?? createReadStream(file);
  const summary = await describeSnapshotFile(snapshot(), nodeKernels);
  return {
    content: { snapshot, rows: undefined },
    summary: { ...summary, keyspace: undefined, blobs: undefined, hadEtcdUsers: etcd?.hasUsers === true },
  };
}
