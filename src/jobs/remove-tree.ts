/**
 * Removes a directory that user code has written.
 *
 * remove-tree/no-links. On Linux, removal follows no symbolic link, even if a process changes the tree meanwhile. A
 *     confined task can pass a descriptor of its directory to another one, which outlives it. With a walk by paths,
 *     that one could replace a directory by a link at the right moment, and so delete the node's files.
 */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { constants, existsSync } from "node:fs";
import { chmod, open, readdir, rename, rm, rmdir, unlink } from "node:fs/promises";
import { errnoOf } from "../host/disk-error.ts";

const OPTIONS = { recursive: true, force: true, maxRetries: 5 };
/** Node.js has no `openat`. A path below one of these is resolved from the open directory. */
const DESCRIPTORS = "/proc/self/fd";
/** Opens a file without any permission on it. */
const O_PATH = 0o10000000;
/** Each level keeps a descriptor open. A deeper directory is moved to the top of the tree, and removed there. */
const LEVELS_MAX = 256;

/** Resolves with whether it is gone. A job may have removed the permissions of its own directories. */
export async function removeTree(path: string): Promise<boolean> {
  try {
    await (existsSync(DESCRIPTORS) ? removeByDescriptors(Buffer.from(path), LEVELS_MAX) : removeByPaths(path));
    return true;
  } catch {
    return !existsSync(path);
  }
}

/** The open top directory of a tree, and the paths in it that remain to be removed. */
interface Top {
  readonly opened: Buffer;
  readonly pending: Buffer[];
}

/** remove-tree/no-links. A job controls only the last component of `path`, and no call follows that. */
async function removeByDescriptors(path: Buffer, levels: number, top?: Top): Promise<void> {
  try {
    return await unlink(path);
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return;
    if (errnoOf(error) !== "EISDIR") throw error;
  }
  const directory = await open(path, O_PATH | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    const opened = Buffer.from(`${DESCRIPTORS}/${directory.fd}/`);
    await chmod(opened, 0o700);
    if (levels === 0 && top !== undefined) return await moveToTop(path, top);
    const pending = (await readdir(opened, { encoding: "buffer" })).map((name) => Buffer.concat([opened, name]));
    for (const entry of pending) {
      // The other entries are still removed, and `rmdir` then fails.
      await removeByDescriptors(entry, levels - 1, top ?? { opened, pending }).catch(() => undefined);
    }
  } finally {
    await directory.close();
  }
  await rmdir(path);
}

async function moveToTop(path: Buffer, { opened, pending }: Top): Promise<void> {
  const moved = Buffer.concat([opened, Buffer.from(randomUUID())]);
  await rename(path, moved);
  pending.push(moved);
}

/** For systems without `/proc`, which cannot confine jobs either. */
async function removeByPaths(path: string): Promise<void> {
  try {
    await rm(path, OPTIONS);
  } catch {
    await new Promise((done) => execFile("chmod", ["-R", "u+rwX", path], done));
    await rm(path, OPTIONS);
  }
}
