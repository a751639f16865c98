/**
 * The storage interface through which jobs read and write files: local, in a cluster, or in any S3.
 *
 * job-storage/atomic-publish. A folder is published atomically, and only if nothing exists at its path.
 */

import { AlthingError } from "../base/errors.ts";
import type { DatabaseTransaction } from "../database/database-transaction.ts";
import type { Holding } from "../database/held-snapshot.ts";
import { compressionOf } from "../formats/compression.ts";

export interface StoredFile {
  readonly path: string;
  readonly size: number;
  /** Changes with the contents. */
  readonly version: string;
}

export interface BlockLocation {
  readonly from: number;
  readonly to: number;
  readonly nodes: readonly number[];
}

/** Runs `work` in a keyspace transaction, and retries if the commit outcome is unknown. */
export type Transact = <T>(work: (tx: DatabaseTransaction<string>) => Promise<T>) => Promise<T>;

export type OnFile = (file: StoredFile) => void;

export interface JobStorage {
  /**
   * Lists the files that a path refers to, in name order: one file, all files below a folder, or those that match a
   * pattern with `*`. Files and folders whose names start with `_` or `.` are internal, and are omitted unless the path
   * names them. Rows come from the same snapshot as `like`, which this storage has listed before. The listing of a
   * remote folder calls `onFile` for each file that it keeps, and ends if that throws.
   */
  list(path: string, like?: StoredFile, onFile?: OnFile): Promise<readonly StoredFile[]>;
  /**
   * Reads from offset `from`. Each chunk is valid until the next one. Fails with JOB_FAILED if the file has changed.
   * The caller needs nothing from `to` on.
   */
  read(file: StoredFile, from: number, to?: number): AsyncIterable<Uint8Array>;
  /** Keeps what `list` has just found readable until `end`. Absent if the data stays, or readers detect changes. */
  hold?(file: StoredFile): Holding;
  /** Returns which cluster nodes store which bytes. Absent if that is unknown, or the same for all nodes. */
  locate?(file: StoredFile): Promise<readonly BlockLocation[]>;
  /** Appends a slash unless the path is a file or a pattern. Absent if jobs need no permissions here. */
  resolve?(path: string): Promise<string>;
  /** Whether a file or a non-empty folder exists. */
  exists(path: string): Promise<boolean>;
  /** Why `renameFolder` would fail for a target that does not exist, if that is known. */
  renameProblem?(path: string): Promise<string | undefined>;
  /** Durably copies or moves a local file to the path. */
  put(localFile: string, path: string): Promise<void>;
  renameFile(from: string, to: string): Promise<void>;
  /** job-storage/atomic-publish. Fails with ALREADY_EXISTS. */
  renameFolder(from: string, to: string): Promise<void>;
  removeFolder(path: string): Promise<void>;
  /** Absent if the storage has only files, no rows. */
  readonly transact?: Transact;
  close(): void;
}

/** A path with the storage that has it. */
export interface StorageLocation {
  readonly type: "local" | "cluster" | "keyspace" | "s3";
  readonly path: string;
}

/** The prefix of a keyspace path that names an SQL table. */
export const TABLE = "table:";

export const inputChanged = (path: string, cause?: unknown): AlthingError =>
  new AlthingError("JOB_FAILED", `Cannot read ${path}: it has changed or vanished since the job began`, { cause });

export const isCompressed = (path: string): boolean => compressionOf(path) !== undefined;

/** A zstd file can be decompressed from any frame, gzip and bzip2 only from their start. */
export const hasFrames = (path: string): boolean => compressionOf(path) === "zstd";

/**
 * Turns a pattern into a test for whole paths. A star stands for any characters but a slash, two stars for any. As in
 * shells, two stars between slashes also stand for no directory.
 * It does not backtrack as a regular expression does, because a submitter's pattern is matched in the shared worker.
 */
export function patternOf(pattern: string): { test(path: string): boolean } {
  const parts = pattern.split(/((?<=\/)\*\*\/|\*+)/).filter((part) => part !== "");
  return {
    test(path) {
      let ends: readonly number[] = [0];
      for (const part of parts) {
        ends = endsAfter(part, path, ends);
        if (ends.length === 0) return false;
      }
      return ends.at(-1) === path.length;
    },
  };
}

/** Matching a name costs its length times this. */
const STARS_MAX = 16;

/** For a pattern that a node matches. Fails with REQUEST_INVALID. */
export function checkPattern(pattern: string): void {
  if (pattern.split("*").length - 1 <= STARS_MAX) return;
  const shown = pattern.slice(0, 1_000).toWellFormed();
  throw new AlthingError("REQUEST_INVALID", `Cannot list ${shown}: a pattern has at most ${STARS_MAX} stars`);
}

/** The offsets in `path` at which `part` can end if it begins at one of `starts`. Both are in ascending order. */
function endsAfter(part: string, path: string, starts: readonly number[]): readonly number[] {
  if (!part.startsWith("*")) return starts.filter((at) => path.startsWith(part, at)).map((at) => at + part.length);
  if (part === "**/") {
    const below = endsAfter("/", path, endsAfter("**", path, starts));
    return [...new Set([...starts, ...below])].sort((a, b) => a - b);
  }
  const ends: number[] = [];
  for (const start of starts) {
    if (start <= (ends.at(-1) ?? -1)) continue;
    const slash = part === "*" ? path.indexOf("/", start) : -1;
    for (let at = start; at <= (slash === -1 ? path.length : slash); at++) ends.push(at);
  }
  return ends;
}

/** The folder before the first star, with its slash, or "" if there is none. */
export function fixedPart(pattern: string): string {
  const beforeStar = pattern.slice(0, pattern.indexOf("*"));
  return beforeStar.slice(0, beforeStar.lastIndexOf("/") + 1);
}

/** As in Spark, `_column=value` is a partition directory. */
export const isHidden = (relativePath: string): boolean => /(?:^|\/)(?:\.|_[^/=]*(?:\/|$))/.test(relativePath);
