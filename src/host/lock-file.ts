/**
 * A lock file that at most one live process holds.
 *
 * Node.js has no `flock`, but its SQLite has file locks that were tested for decades: an exclusive transaction on an
 * empty database takes POSIX record locks on the file. The kernel releases them when the process ends, however it dies.
 * So there are no stale locks, no reused process ids, and no race between two processes that find the file of a dead
 * one. The lock also works between containers that share the directory, and within one process, because SQLite keeps a
 * list of its own locks.
 *
 * lock-file/single-descriptor. Nothing else in this process opens the lock file: closing any descriptor of a file
 *     releases all record locks of the process on it. So the holder's name is in a second file, which has no influence
 *     on the lock.
 */

import { accessSync, chmodSync, constants, readFileSync, rmSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { dirname } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { isError } from "../base/realm.ts";
import type { DiskLock } from "../ports/disk.ts";
import { errnoOf } from "./disk-error.ts";
import { fileIdentity } from "./file-identity.ts";

const SQLITE_BUSY = 5;

export interface FileLock extends DiskLock {
  /** True if the file was deleted, moved or replaced, so that another process can lock its path. */
  isDisplaced(): boolean;
}

/** Fails with DATA_LOCKED, naming the holder, or with DISK_FAILED if the file system has no locks. */
export function lockFile(path: string): FileLock {
  const database = openDatabase(path);
  const ownerPath = `${path}.owner`;
  try {
    // Nothing is ever written, so the journal can stay in memory and needs no file.
    database.exec("PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE");
  } catch (error) {
    database.close();
    if (sqliteCode(error) === SQLITE_BUSY) throw lockedBy(path, ownerPath, error);
    throw lockFailure(path, error);
  }
  let held = true;
  let identity: string | undefined;
  try {
    identity = fileIdentity(path);
    chmodSync(path, 0o600); // a user who can read it can take a shared lock, and so prevent the next start
    writeFileSync(ownerPath, `${thisProcess()}\n`, { mode: 0o600 });
  } catch {
    // The lock works without these. Only the error message for the next process is less helpful.
  }
  const isDisplaced = (): boolean => {
    try {
      return identity !== undefined && fileIdentity(path) !== identity;
    } catch {
      return false; // a failing disk is reported by its reads and writes
    }
  };
  return {
    isDisplaced,
    close: async () => {
      if (!held) return;
      held = false;
      try {
        if (!isDisplaced()) rmSync(ownerPath, { force: true });
      } finally {
        database.close(); // even on a failed disk, which could not be unmounted otherwise
      }
    },
  };
}

interface Database {
  exec(sql: string): void;
  close(): void;
}

function openDatabase(path: string): Database {
  const sqlite = process.getBuiltinModule("node:sqlite");
  // A Node.js that was built without SQLite has no such module, although the types say so.
  if ((sqlite as typeof sqlite | undefined) === undefined) {
    throw new AlthingError(
      "CONFIG_INVALID",
      `Cannot lock ${path}: this build of Node.js has no node:sqlite; use an official build`,
    );
  }
  try {
    return new sqlite.DatabaseSync(path, { timeout: 0 });
  } catch (error) {
    throw lockFailure(path, error);
  }
}

function sqliteCode(error: unknown): unknown {
  return isError(error) && "errcode" in error ? error.errcode : undefined;
}

/** SQLite's errors have no errno, so the directory is checked for the usual causes. */
function lockFailure(path: string, cause: unknown): AlthingError {
  let why = errnoOf(cause);
  try {
    accessSync(dirname(path), constants.W_OK);
  } catch (error) {
    why = `its directory is not writable (${errnoOf(error)})`;
  }
  return new AlthingError("DISK_FAILED", `Cannot lock ${path}: ${why}`, { cause });
}

const thisProcess = (): string => `process ${process.pid} on ${hostname()}`;

function lockedBy(path: string, ownerPath: string, cause: unknown): AlthingError {
  let owner = "another process";
  try {
    const text = readFileSync(ownerPath, "utf8").trim();
    if (text !== "") owner = text;
  } catch {
    // The holder has not written its name yet.
  }
  const advice =
    owner === thisProcess()
      ? 'that is this process, so reuse its node, or share the directory with open("file:…") in place of start()'
      : "stop it first, or give this node another data directory";
  return new AlthingError("DATA_LOCKED", `Cannot lock ${path}: ${owner} holds it; ${advice}`, {
    details: { path, owner },
    cause,
  });
}
