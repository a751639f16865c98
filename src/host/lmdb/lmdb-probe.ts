/**
 * Opens an environment whose file may crash the process. A marker file exists while an environment is being opened. If
 * it is still there at the next startup, the process died while opening. Then, and also if the file is shorter than it
 * should be, a child process opens it first. The file counts as damaged only if the child crashes too or finds damage.
 * A kill at the wrong moment also leaves a marker, and costs one check. If the child cannot run, this process opens and
 * verifies the file itself; if that crashes it, the marker makes the next startup check again.
 */
import { type ExecException, execFile } from "node:child_process";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { AlthingError } from "../../base/errors.ts";
import { siblingModule } from "../sibling-module.ts";
import { prepareLmdb } from "./lmdb-meta.ts";

const MARKER = "opening";
/** The child prints it immediately before it opens the file. */
export const OPENING_LINE = "althing: opening the file\n";

/** Runs `open` while the marker exists. Fails with DATA_CORRUPT if the file is known to crash a process. */
export async function openProbed<T>(directory: string, verifyBytesMax: number, open: () => Promise<T>): Promise<T> {
  const marker = join(directory, MARKER);
  const isComplete = prepareLmdb(directory);
  if (!isComplete || existsSync(marker)) await checkInChild(directory, verifyBytesMax);
  try {
    writeFileSync(marker, "");
  } catch {
    // If there is no space for a marker, the environment is opened without one.
  }
  try {
    return await open();
  } finally {
    rmSync(marker, { force: true });
  }
}

async function checkInChild(directory: string, verifyBytesMax: number): Promise<void> {
  const script = fileURLToPath(siblingModule(import.meta.url, "lmdb-check"));
  const [failure, stdout] = await new Promise<readonly [ExecException | null, string]>((resolve) => {
    execFile(process.execPath, [script, directory, String(verifyBytesMax)], (error, out) => resolve([error, out]));
  }).catch(() => [null, ""] as const);
  const [, output] = stdout.split(OPENING_LINE);
  // A child that did not get that far says nothing about the file. Node.js aborts if it cannot start its threads.
  if (failure === null || output === undefined) return;
  const { code, signal } = failure;
  if (signal === "SIGSEGV" || signal === "SIGBUS" || signal === "SIGABRT") {
    throw new AlthingError(
      "DATA_CORRUPT",
      `Cannot read from ${directory}: opening it crashes the process (${signal})`,
      {
        details: { directory, signal },
      },
    );
  }
  if (code === 3) throw new AlthingError("DATA_CORRUPT", output.trim(), { details: { directory } });
}
