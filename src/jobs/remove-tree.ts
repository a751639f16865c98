/** Removes a directory that user code has written. */
import { execFile } from "node:child_process";
import { rm } from "node:fs/promises";

const OPTIONS = { recursive: true, force: true, maxRetries: 5 };

/** Resolves with whether it is gone. A job may have removed the permissions of its own directories. */
export async function removeTree(path: string): Promise<boolean> {
  try {
    await rm(path, OPTIONS);
    return true;
  } catch {
    await new Promise((done) => execFile("chmod", ["-R", "u+rwX", path], done)); // it follows no links
    return await rm(path, OPTIONS).then(
      () => true,
      () => false,
    );
  }
}
