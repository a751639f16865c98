/** Reads every byte of a chain of backups, and checks that it can be restored. */
import { describeSnapshotFile } from "../coordination/snapshot-file.ts";
import type { Kernels } from "../ports/kernels.ts";
import { blobIdText } from "../storage/blobs/blob-id.ts";
import { eachNeededBlob, type NeededBlob } from "./backup-references.ts";
import type { BackupChain } from "./format/backup-chain.ts";
import { BlobTable } from "./format/blob-table.ts";
import { blobIn } from "./format/data-file.ts";
import { damaged } from "./format/frames.ts";

export interface VerifyOptions {
  readonly kernels: Kernels;
  /** Called with the bytes of the target that were read so far. It may throw to end the check. */
  readonly onProgress?: (bytes: number) => void;
  /** As `FilesTuning.blobBytes`. */
  readonly blobBytes?: number;
}

/** Fails with DATA_CORRUPT, and as the target does. */
export async function verifyChain(
  chain: BackupChain,
  { kernels, onProgress, blobBytes }: VerifyOptions,
): Promise<void> {
  const lengths = new BlobTable();
  let bytes = 0;
  for (const backup of chain.backups) {
    const { id, contents, manifest } = backup;
    for (const file of [...contents.rows, ...contents.blobs]) {
      const reader = backup.reader(file);
      let rows = 0;
      for await (const [{ label, length }, content] of reader.contents(await reader.index())) {
        if ("from" in file) {
          const segment = backup.segment(content);
          for (const block of segment.blocks(0, segment.blockCount)) rows += block.count;
        } else {
          const blob = blobIn(label);
          lengths.set(blob, (lengths.get(blob)?.[0] ?? 0) + content.length);
        }
        bytes += length;
        onProgress?.(bytes);
      }
      if ("from" in file && rows !== file.count) throw damaged(`backup ${id}`, `${file.name} lacks rows`);
    }
    // backup-job/all-referenced-blobs
    const check = (blob: NeededBlob): void => {
      if ((lengths.get(blob)?.[0] ?? 0) < blob.bytesMin)
        throw damaged(`backup ${id}`, `blob ${blobIdText(blob)} is missing or too short`);
    };
    await eachNeededBlob(backup, manifest.from, () => Promise.resolve(), check, blobBytes);
    await describeSnapshotFile(backup.metaSnapshot(), kernels);
    bytes += contents.meta.reduce((sum, file) => sum + file.bytes, 0);
    onProgress?.(bytes);
  }
}
