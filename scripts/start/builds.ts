/**
 * The builds of the command that `npm start` runs in a clone. Each lists the files that it was made from.
 *
 * start-build/never-stale. A build runs only if all those files are unchanged. As in Git's index, a file's size, inode
 *     and times stand for its content, unless it was changed so recently that another change could get the same times.
 * start-build/kept-while-used. A build is not removed while a process uses it, because nodes load some code late.
 */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export interface Inputs {
  /** The build contains absolute paths, so a copy of the clone cannot use it. */
  readonly root: string;
  readonly files: Readonly<Record<string, string>>;
}

export const BUILDS = "dist/start";
export const INPUTS = "inputs.json";
/** The coarsest file times are those of FAT. */
const RECENT_MS = 2_000;
const HASH = "sha256 ";
const USER = "used-by-";

export const mainOf = (build: string): string => join(build, "main.js");

/** The directory of a build of the current sources, if there is one. */
export function currentBuild(root: string): string | undefined {
  return buildsOf(root).find((build) => isCurrent(root, build));
}

/** start-build/kept-while-used. Until this process exits. */
export function useBuild(build: string): void {
  const marker = join(build, `${USER}${process.pid}`);
  writeFileSync(marker, "");
  process.once("exit", () => rmSync(marker, { force: true }));
}

/** start-build/kept-while-used */
export function removeUnusedBuilds(root: string): void {
  const isUser = (name: string): boolean => name.startsWith(USER) && isRunning(Number(name.slice(USER.length)));
  for (const build of buildsOf(root)) {
    if (!namesIn(build).some(isUser)) rmSync(build, { recursive: true, force: true });
  }
}

const buildsOf = (root: string): readonly string[] =>
  namesIn(join(root, BUILDS)).map((name) => join(root, BUILDS, name));

function namesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch {
    return []; // it does not exist yet, or was just removed
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM"; // it is another user's
  }
}

/** start-build/never-stale */
export function isCurrent(root: string, build: string): boolean {
  try {
    const inputs = JSON.parse(readFileSync(join(build, INPUTS), "utf8")) as Inputs; // written by `makeBuild`
    const isUnchanged = ([file, stamp]: readonly [string, string]): boolean =>
      stamp === (stamp.startsWith(HASH) ? hashOf(readFileSync(file, "utf8")) : statOf(file).stamp);
    return inputs.root === root && Object.entries(inputs.files).every(isUnchanged);
  } catch {
    return false; // a file was deleted, or the build is not complete
  }
}

/** start-build/never-stale. The stamp is taken first, so a change during the call makes it outdated. */
export function readInput(file: string, nowMs: number = Date.now()): { readonly text: string; readonly stamp: string } {
  const { stamp, changedMs } = statOf(file);
  const text = readFileSync(file, "utf8");
  return { text, stamp: nowMs - changedMs < RECENT_MS ? hashOf(text) : stamp };
}

function statOf(file: string): { readonly stamp: string; readonly changedMs: number } {
  const { size, ino, mtimeMs, ctimeMs } = statSync(file);
  return { stamp: `${size} ${ino} ${mtimeMs} ${ctimeMs}`, changedMs: ctimeMs };
}

const hashOf = (text: string): string => HASH + createHash("sha256").update(text).digest("hex");
