/** Makes the entries of a directory durable, on the platforms that have a call for it. */
import { awaitDescriptor } from "./await-descriptor.ts";
import { open } from "./open-file.ts";

/**
 * Fails with system errors. Does nothing on Windows, where syncing a directory fails with EPERM: NTFS logs changes of
 * directories in its journal, which the next sync of a file flushes.
 */
export async function syncDirectory(path: string): Promise<void> {
  if (process.platform === "win32") return;
  await using directory = await awaitDescriptor(() => open(path, "r"));
  await directory.sync();
}
