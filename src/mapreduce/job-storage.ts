/**
 * Where jobs read and write files: this machine, a cluster, or any S3. Types, and the rule which path is where.
 *
 * S1. A published folder appears at once, and only if nothing was there.
 */

import type { DatabaseTransaction } from "../database/database-transaction.ts";
import type { Holding } from "../database/held-snapshot.ts";

export interface StoredFile {
  readonly path: string;
  readonly size: number;
  /** Changes with the contents. */
  readonly version: string;
}

export interface BlockPlace {
  readonly from: number;
  readonly to: number;
  readonly nodes: readonly number[];
}

/** Runs `work` in a transaction of the keyspace, and again if nobody can tell whether it was committed. */
export type Transact = <T>(work: (tx: DatabaseTransaction<string>) => Promise<T>) => Promise<T>;

export interface JobStorage {
  /**
   * The files that a path means: one file, all files below a folder, or those that match a pattern with `*`. In the order of their names. Files and
   * folders whose names begin with `_` or `.` belong to programs, and are left out unless the path names them. Rows come from the same snapshot as
   * `like`, which this storage has listed before.
   */
  list(path: string, like?: StoredFile): Promise<readonly StoredFile[]>;
  /** The bytes from `from` on. A piece is valid until the next one. Fails with JOB_FAILED if the file has changed. */
  read(file: StoredFile, from: number): AsyncIterable<Uint8Array>;
  /** Some bytes of a file that a task has written, and nobody changes. Fails with NOT_FOUND. */
  readPart(path: string, from: number, to: number): AsyncIterable<Uint8Array>;
  /** Keeps what `list` has found readable until `end`. To be called soon after it. Absent: it stays anyway, or its readers notice that it has changed. */
  hold?(file: StoredFile): Holding;
  /** Which nodes of the cluster have which bytes. Absent: nobody knows, or it is the same for all. */
  locate?(file: StoredFile): Promise<readonly BlockPlace[]>;
  /** Whether there is a file, or a folder with something in it. */
  exists(path: string): Promise<boolean>;
  /** Copies or moves a file of this machine to the path, durably. */
  put(localFile: string, path: string): Promise<void>;
  renameFile(from: string, to: string): Promise<void>;
  /** S1. Fails with ALREADY_EXISTS. */
  renameFolder(from: string, to: string): Promise<void>;
  removeFolder(path: string): Promise<void>;
  /** Absent: it has files, and no rows. */
  readonly transact?: Transact;
  close(): void;
}

/** A path with the storage that has it. */
export interface Place {
  readonly type: "local" | "cluster" | "keyspace" | "s3";
  readonly path: string;
}

/** In front of the name of an SQL table, which is a path of the keyspace. */
export const TABLE = "table:";

export const isCompressed = (path: string): boolean => /\.(gz|zst)$/.test(path);

/** Such a file can be unpacked from each of its frames on; one of gzip only from its beginning. */
export const hasFrames = (path: string): boolean => path.endsWith(".zst");

/** Turns a pattern into a test for whole paths. A star stands for any characters but a slash, two stars for any. */
export function patternOf(pattern: string): RegExp {
  const parts = pattern
    .split(/(\*\*|\*)/)
    .map((part) => (part === "**" ? ".*" : part === "*" ? "[^/]*" : part.replace(/[.+?^${}()|[\]\\]/g, "\\$&")));
  return new RegExp(`^${parts.join("")}$`, "s");
}

/** The folder in front of the first star, with its slash; empty if there is none. */
export function fixedPart(pattern: string): string {
  const beforeStar = pattern.slice(0, pattern.indexOf("*"));
  return beforeStar.slice(0, beforeStar.lastIndexOf("/") + 1);
}

export const isHidden = (relativePath: string): boolean => relativePath.split("/").some((part) => /^[_.]/.test(part));
