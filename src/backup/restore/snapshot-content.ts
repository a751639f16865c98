/** The initial state of a new cluster, from a snapshot of the key-value store in etcd's format or in Althing's. */
import { createReadStream } from "node:fs";
import { equalBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { beginsLikeEtcd, describeSnapshotFile } from "../../coordination/snapshot-file.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { open } from "../../host/open-file.ts";
import { FORMAT_2_ADVICE } from "../../node/data-directory.ts";
import { openEtcdFile } from "../etcd-file.ts";
import type { CheckedContent } from "./chain-content.ts";

const HEAD_BYTES = 24;
/** The first bytes of a backup from a build with data format 2. Such a backup is a single file. */
const format2Magics = [utf8("ALTBAK01"), utf8("ALTBAK02")];

/** Reads the whole file to check it. Fails with DATA_CORRUPT, DATA_OLDER, and with file system errors. */
export async function snapshotFileContent(file: string): Promise<CheckedContent> {
  await using handle = await open(file, "r");
  const { buffer: head } = await handle.read(new Uint8Array(HEAD_BYTES), 0, HEAD_BYTES, 0);
  if (format2Magics.some((magic) => equalBytes(head.subarray(0, magic.length), magic))) {
    const why = "it was written by a pre-release build with data format 2";
    throw new AlthingError("DATA_OLDER", `Cannot use the backup: ${why}; nothing was changed`, {
      details: { next: FORMAT_2_ADVICE },
    });
  }
  const etcd = beginsLikeEtcd(head) ? await openEtcdFile(file) : undefined;
  const snapshot = (): AsyncIterable<Uint8Array> => etcd?.snapshot() ?? createReadStream(file);
  const summary = await describeSnapshotFile(snapshot(), nodeKernels);
  return {
    content: { snapshot, rows: undefined },
    summary: { ...summary, keyspace: undefined, blobs: undefined, hadEtcdUsers: etcd?.hasUsers === true },
  };
}
