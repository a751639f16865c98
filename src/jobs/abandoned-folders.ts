/**
 * Folders of jobs whose process was killed before it could remove them. The next job that works in the same place does it.
 *
 * A1. A folder is removed only if its process ran on this machine and is gone. Whoever shares a disk with other machines, or with containers that have the
 *     name of this one, keeps theirs: numbers of processes mean something else there.
 * A2. A folder with which a job can go on is kept for a day after its last use, but not beyond a start of the machine. Nobody takes it in its last hour,
 *     so it is never removed while somebody does.
 */
import { existsSync, utimesSync, writeFileSync } from "node:fs";
import { lstat, mkdir, readdir, readFile, readlink, rm, writeFile } from "node:fs/promises";
import { hostname, uptime } from "node:os";
import { basename, dirname, join } from "node:path";

const MARK = ".process";
/** A2. It has the output of the job in it. */
const KEPT = ".kept";
const KEPT_MS: number = 24 * 3_600_000;
const TAKEN_MS: number = KEPT_MS - 3_600_000;

/** Makes the folder, and says whose it is. Those beside it whose names begin as its own does are removed if nobody needs them. */
export async function claimFolder(folder: string, prefix: string): Promise<void> {
  const parent = dirname(folder);
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, MARK), `${process.pid} ${await machine()}`);
  for (const name of await readdir(parent)) {
    const other = join(parent, name);
    if (!name.startsWith(prefix) || name === basename(folder)) continue;
    if ((await isAbandoned(other)) && !(await isKept(other, KEPT_MS)))
      await rm(other, { recursive: true, force: true });
  }
}

/** A2. To be called at each use. */
export function keepFolder(folder: string, output: string): void {
  const path = join(folder, KEPT);
  if (existsSync(path)) utimesSync(path, new Date(), new Date());
  else writeFileSync(path, output);
}

/** A2. Whether a job may go on with it. What other users have put into a folder for all does not count. */
export async function isKept(folder: string, forMs: number = TAKEN_MS): Promise<boolean> {
  const found = await lstat(join(folder, KEPT)).catch(() => undefined);
  if (found?.isFile() !== true || found.uid !== (process.getuid?.() ?? found.uid)) return false;
  return Date.now() - found.mtimeMs < Math.min(forMs, uptime() * 1_000);
}

/** A2. Those that dead processes have kept for this output. */
export async function keptFolders(parent: string, prefix: string, output: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const name of await readdir(parent)) {
    const folder = join(parent, name);
    if (!name.startsWith(prefix) || !(await isKept(folder)) || !(await isAbandoned(folder))) continue;
    if ((await readFile(join(folder, KEPT), "utf8").catch(() => "")) === output) found.push(folder);
  }
  return found;
}

/** Where the number of a process means something: a machine, and on Linux a namespace. */
export async function machine(): Promise<string> {
  return `${hostname()} ${await readlink("/proc/self/ns/pid").catch(() => "")}`;
}

/** A1 */
async function isAbandoned(folder: string): Promise<boolean> {
  try {
    const [, pid, place] = /^(\d+) (.*)$/.exec(await readFile(join(folder, MARK), "utf8")) ?? [];
    return place === (await machine()) && !isRunning(Number(pid));
  } catch {
    return false; // it has no mark yet, or is just being removed
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EPERM"; // it is another user's
  }
}
