/**
 * Removes the directories of killed jobs. The next job that works in the same location does this.
 *
 * job-directory/owner-exited. A directory is removed only if its process ran on this machine and has exited. Process
 *     ids of other machines that share the disk, or of containers with the same hostname, mean something else.
 * job-directory/own-user. Links, and the directories of other users, are ignored. In a shared location such as `/tmp`,
 *     their owner could replace a subdirectory by a link during the removal, or block the job with a FIFO as marker.
 * job-directory/resumable. A directory from which a job can resume is retained for a day after its last use, but not
 *     across a reboot. No job takes it over in its last hour, so it is never removed during a takeover.
 */

import { existsSync, type Stats, utimesSync, writeFileSync } from "node:fs";
import { lstat, mkdir, readdir, readFile, readlink, rm, writeFile } from "node:fs/promises";
import { hostname, uptime } from "node:os";
import { basename, dirname, join } from "node:path";
import { errnoOf } from "../host/disk-error.ts";

const MARK = ".process";
/** job-directory/resumable. The marker file, which names the job's output. */
const RESUMABLE = ".kept";
const RETAINED_MS: number = 24 * 3_600_000;
const TAKEOVER_MS: number = RETAINED_MS - 3_600_000;

/** Creates the directory and records its owner. Removes abandoned siblings with the same prefix. */
export async function claimDirectory(directory: string, prefix: string): Promise<void> {
  const parent = dirname(directory);
  await mkdir(directory, { recursive: true });
  await writeFile(join(directory, MARK), `${process.pid} ${await machine()}`);
  for (const name of await readdir(parent)) {
    const other = join(parent, name);
    if (!name.startsWith(prefix) || name === basename(directory)) continue;
    if ((await isAbandoned(other)) && !(await isResumable(other, RETAINED_MS)))
      await rm(other, { recursive: true, force: true });
  }
}

/** job-directory/resumable. Call on each use. */
export function markResumable(directory: string, output: string): void {
  const path = join(directory, RESUMABLE);
  if (existsSync(path)) utimesSync(path, new Date(), new Date());
  else writeFileSync(path, output);
}

/** job-directory/resumable. Whether a job may resume from the directory. Ignores the markers of other users. */
export async function isResumable(directory: string, forMs: number = TAKEOVER_MS): Promise<boolean> {
  const found = await lstat(join(directory, RESUMABLE)).catch(() => undefined);
  if (found?.isFile() !== true || !isOwn(found)) return false;
  return Date.now() - found.mtimeMs < Math.min(forMs, uptime() * 1_000);
}

/** job-directory/resumable. Returns the directories that dead processes have retained for this output. */
export async function resumableDirectories(parent: string, prefix: string, output: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const name of await readdir(parent)) {
    const directory = join(parent, name);
    if (!name.startsWith(prefix) || !(await isResumable(directory)) || !(await isAbandoned(directory))) continue;
    if ((await readFile(join(directory, RESUMABLE), "utf8").catch(() => "")) === output) found.push(directory);
  }
  return found;
}

/** The scope in which a process id is meaningful: a machine, and on Linux a PID namespace. */
export async function machine(): Promise<string> {
  return `${hostname()} ${await readlink("/proc/self/ns/pid").catch(() => "")}`;
}

/** job-directory/owner-exited */
async function isAbandoned(directory: string): Promise<boolean> {
  try {
    const found = await lstat(directory);
    if (!found.isDirectory() || !isOwn(found)) return false; // job-directory/own-user
    const [, pid, host] = /^(\d+) (.*)$/.exec(await readFile(join(directory, MARK), "utf8")) ?? [];
    return host === (await machine()) && !isRunning(Number(pid));
  } catch {
    return false; // it has no marker yet, or is being removed
  }
}

const isOwn = ({ uid }: Stats): boolean => uid === (process.getuid?.() ?? uid);

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return errnoOf(error) === "EPERM"; // it is another user's
  }
}
