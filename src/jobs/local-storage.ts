/** Local files. Reads are synchronous: a task has nothing else to do, and a cached page costs less than a promise. */

import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { chmod, chown, copyFile, mkdir, readdir, realpath, rename, rm, rmdir, stat, unlink } from "node:fs/promises";
import { dirname, join, sep } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { errnoOf } from "../host/disk-error.ts";
import { open } from "../host/open-file.ts";
import { syncDirectory } from "../host/sync-directory.ts";
import {
  fixedPart,
  inputChanged,
  isHidden,
  type JobStorage,
  patternOf,
  type StoredFile,
} from "../mapreduce/job-storage.ts";

const PAGE_BYTES = 1024 * 1024;
const isWindows = process.platform === "win32";

/** Patterns, partition directories and staging split a path at `/`, which Windows accepts too. */
export const withSlashes = (path: string): string => path.replaceAll(sep, "/");

export class LocalStorage implements JobStorage {
  /** The page of the last read of a range. Parquet needs such a read for each column of each row group. */
  #sparePage: Uint8Array | undefined;

  async list(path: string): Promise<readonly StoredFile[]> {
    if (path.includes("*")) {
      const directory = fixedPart(path);
      const pattern = patternOf(path);
      const names = await below(directory === "" ? "." : directory);
      return await infos(names.map((name) => directory + name).filter((name) => pattern.test(name)));
    }
    const found = await statOf(path);
    if (found === undefined) return [];
    if (!found.isDirectory()) return await infos([path]);
    return await infos((await below(path)).map((name) => withSlashes(join(path, name))));
  }

  async *read(
    file: StoredFile,
    from: number,
    to: number = Number.POSITIVE_INFINITY,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const fd = opened(file);
    const page = this.#sparePage ?? new Uint8Array(PAGE_BYTES);
    this.#sparePage = undefined;
    try {
      for (let at = from; at < to;) {
        const length = readSync(fd, page, 0, Math.min(PAGE_BYTES, to - at), at);
        // Check after each read, because most splits end before their file does.
        if (versionOf(fstatSync(fd)) !== file.version) throw inputChanged(file.path);
        if (length === 0) break;
        at += length;
        yield page.subarray(0, length);
      }
    } finally {
      closeSync(fd);
      if (Number.isFinite(to)) this.#sparePage = page;
    }
  }

  async exists(path: string): Promise<boolean> {
    const found = await statOf(path);
    return found !== undefined && (!found.isDirectory() || (await readdir(path)).length > 0);
  }

  async put(localFile: string, path: string): Promise<void> {
    await mkdir(dirname(path), { recursive: true });
    try {
      await rename(localFile, path);
    } catch (error) {
      if (errnoOf(error) !== "EXDEV") throw error;
      await copyFile(localFile, path); // the task's directory is on another disk
      await unlink(localFile);
    }
    await using file = await open(path, isWindows ? "r+" : "r"); // Windows syncs only a file that is open for writing
    await file.sync();
  }

  async renameFile(from: string, to: string): Promise<void> {
    await mkdir(dirname(to), { recursive: true });
    await rename(from, to);
  }

  async renameFolder(from: string, to: string): Promise<void> {
    await mkdir(dirname(to), { recursive: true });
    const [replaced, made] = [await statOf(to), await statOf(from)];
    if (replaced?.isDirectory() === true && made !== undefined) {
      // The user may have prepared a private directory. A group that this user is not in cannot be kept.
      if (replaced.gid !== made.gid) await chown(from, -1, Number(replaced.gid)).catch(() => undefined);
      // The rename needs write permission for the directory itself.
      if (replaced.mode !== made.mode) await chmod(from, (Number(replaced.mode) & 0o7777) | 0o700);
    }
    await syncDirectory(from);
    try {
      if (isWindows && replaced !== undefined) await removeEmpty(to);
      await rename(from, to); // replaces only an empty directory
    } catch (error) {
      const exists = ["ENOTEMPTY", "EEXIST", "ENOTDIR"].includes(errnoOf(error));
      if (exists) throw new AlthingError("ALREADY_EXISTS", `Cannot write ${to}: it exists`, { cause: error });
      throw error;
    }
    await syncDirectory(dirname(to));
  }

  async removeFolder(path: string): Promise<void> {
    await rm(path, { recursive: true, force: true });
  }

  close(): void {
    // nothing is open
  }
}

/** The visible files below a directory, relative to it. Symbolic links are followed, except those that form a cycle. */
async function below(directory: string, ancestors: readonly string[] = []): Promise<readonly string[]> {
  const real = await realpath(directory);
  if (ancestors.includes(real)) return [];
  const names: string[] = [];
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    if (isHidden(entry.name)) continue;
    const path = join(directory, entry.name);
    if (!(entry.isSymbolicLink() ? await stat(path) : entry).isDirectory()) names.push(entry.name);
    else for (const name of await below(path, [...ancestors, real])) names.push(`${entry.name}/${name}`);
  }
  return names;
}

async function infos(paths: readonly string[]): Promise<readonly StoredFile[]> {
  const files: StoredFile[] = [];
  for (const path of [...paths].sort()) {
    const found = await stat(path);
    if (found.isFile()) files.push({ path, size: found.size, version: versionOf(found) });
  }
  return files;
}

function opened(file: StoredFile): number {
  try {
    return openSync(file.path, "r");
  } catch (error) {
    if (errnoOf(error) === "ENOENT") throw inputChanged(file.path);
    throw error;
  }
}

const versionOf = (found: { readonly size: number; readonly mtimeMs: number; readonly ino: number }): string =>
  `${found.ino}-${found.size}-${found.mtimeMs}`;

async function statOf(path: string): Promise<Awaited<ReturnType<typeof stat>> | undefined> {
  try {
    return await stat(path);
  } catch (error) {
    if (errnoOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

/** Windows renames no directory onto another one, and reports ENOENT if `rmdir` meets a file. */
async function removeEmpty(directory: string): Promise<void> {
  if (!(await stat(directory)).isDirectory()) throw Object.assign(new Error("it is a file"), { code: "ENOTDIR" });
  await rmdir(directory);
}
