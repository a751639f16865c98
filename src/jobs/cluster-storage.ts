/** Files of a cluster, over HTTP. Fails over to the next node when one dies. */

import { openAsBlob } from "node:fs";
import { AlthingError, hasCode } from "../base/errors.ts";
import { symbolicLinkError } from "../fs/files/file-path.ts";
import type { FileInfo } from "../fs/files/file-service.ts";
import type { Files } from "../fs/files/files.ts";
import {
  type BlockLocation,
  fixedPart,
  inputChanged,
  isHidden,
  type JobStorage,
  type OnFile,
  patternOf,
  type StoredFile,
} from "../mapreduce/job-storage.ts";

export class ClusterStorage implements JobStorage {
  readonly #files: Files;

  constructor(files: Files) {
    this.#files = files;
  }

  async list(path: string, _like?: StoredFile, onFile?: OnFile): Promise<readonly StoredFile[]> {
    const isPattern = path.includes("*");
    const file = await this.#fileAt(path);
    if (file !== undefined) return [storedFile(file)];
    const folder = isPattern ? fixedPart(path) : folderOf(path);
    if (folder === "") throw new AlthingError("REQUEST_INVALID", `Cannot list ${path}: a pattern begins with a bucket`);
    const pattern = isPattern ? patternOf(path) : undefined;
    const found: StoredFile[] = [];
    for await (const entry of this.#files.list(folder)) {
      if (entry.type !== "file" || entry.path.endsWith("/") || isHidden(entry.path.slice(folder.length))) continue;
      if (pattern?.test(entry.path) === false) continue;
      const stored = storedFile(entry);
      onFile?.(stored);
      found.push(stored);
    }
    return found;
  }

  async resolve(path: string): Promise<string> {
    return path.includes("*") || (await this.#fileAt(path)) !== undefined ? path : folderOf(path);
  }

  /** A permission on the folder `a/` does not cover the file `a`. */
  async #fileAt(path: string, mayBePattern = true): Promise<FileInfo | undefined> {
    if ((mayBePattern && path.includes("*")) || !path.includes("/") || path.endsWith("/")) return undefined;
    try {
      return await this.#files.stat(path);
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND") && !hasCode(error, "ACCESS_DENIED")) throw error;
      return undefined;
    }
  }

  async *read(
    { path, version, size }: StoredFile,
    from: number,
    to?: number,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    if (from >= size) return;
    try {
      yield* this.#files.stream(path, { from, ...(to === undefined ? {} : { to }), ifMatch: version });
    } catch (error) {
      if (!hasCode(error, "CHECK_FAILED") && !hasCode(error, "NOT_FOUND")) throw error;
      throw inputChanged(path, error);
    }
  }

  locate({ path }: StoredFile): Promise<readonly BlockLocation[]> {
    return this.#files.blockLocations(path);
  }

  async exists(path: string): Promise<boolean> {
    if ((await this.#fileAt(path, false)) !== undefined) return true;
    for await (const _ of this.#files.list(folderOf(path))) return true;
    return false;
  }

  /** A user with permissions on only a prefix cannot read the settings of its bucket. The rename then reports them. */
  async renameProblem(path: string): Promise<string | undefined> {
    const [bucket = ""] = path.split("/");
    const folder = folderOf(path);
    const [lock, usage, quotas] = await Promise.all([
      this.#files.objectLock(bucket).catch(ignoreDenied),
      this.#files.usage(folder).catch(ignoreDenied),
      this.#files.folderQuotas(folder).catch(ignoreDenied),
    ]);
    if (lock?.enabled === true) return `the bucket ${bucket} has object lock`;
    if ((usage?.files ?? 0) > 0) return `${folder} has older versions of deleted files`;
    return quotas?.[0] === undefined ? undefined : `${quotas[0].path} has a quota`;
  }

  async put(localFile: string, path: string): Promise<void> {
    await this.#files.write(path, await openAsBlob(localFile));
  }

  async renameFile(from: string, to: string): Promise<void> {
    await this.#files.rename(from, to, { replace: true });
  }

  async renameFolder(from: string, to: string): Promise<void> {
    await this.#files.rename(folderOf(from), folderOf(to));
  }

  async removeFolder(path: string): Promise<void> {
    await this.#files.remove(folderOf(path), { recursive: true });
  }

  close(): void {
    this.#files.close();
  }
}

function ignoreDenied(error: unknown): undefined {
  if (!hasCode(error, "ACCESS_DENIED")) throw error;
}

const folderOf = (path: string): string => (path.endsWith("/") ? path : `${path}/`);

function storedFile({ path, size, etag, isSymbolicLink }: FileInfo): StoredFile {
  if (isSymbolicLink === true) throw symbolicLinkError(path);
  return { path, size, version: etag };
}
