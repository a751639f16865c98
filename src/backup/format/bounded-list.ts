/** Lists a folder of a target for a caller that retains the names (backup-target/bounded-reads). */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type BackupTarget, backupError, type TargetFile } from "./target.ts";

/** About 800,000 data files, or 25 TiB in one backup. */
export const LIST_BYTES_MAX: number = 128 * 1024 * 1024;
const ENTRY_BYTES = 128;

/** Fails with DATA_CORRUPT if there are too many files, and as the target does. */
export async function* boundedList(target: BackupTarget, folder: string): AsyncGenerator<TargetFile, void, undefined> {
  let usedBytes = 0;
  for await (const { name, bytes } of target.list(folder)) {
    usedBytes += ENTRY_BYTES + name.length;
    if (usedBytes > LIST_BYTES_MAX) {
      const message = `Cannot list ${folder} in the backup target ${target.url}: it has too many files`;
      throw backupError("DATA_CORRUPT", message, "remove the files that are not backups, or use a new target");
    }
    yield { name: fromUtf8(utf8(name)), bytes }; // a copy, because a substring would retain the whole response
  }
}
