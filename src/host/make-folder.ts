/**
 * Makes folders that are missing, one level at a time. Node's own recursive `mkdir` never returns where a folder exists
 * but nothing can be made in it, as in /proc.
 */
import { mkdir, stat } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { errnoOf } from "./disk-error.ts";

/** Why a folder could not be made. */
export interface FolderTrouble {
  /** The absolute path that could not be made, or that is not a folder. */
  readonly at: string;
  /** ENOTDIR: `at` is not a folder. */
  readonly errno: string;
  readonly cause: unknown;
}

/** Makes `folder` and its missing parents, each with `mode`. Returns undefined if the folder exists now. */
export async function tryMakeFolder(folder: string, mode: number): Promise<FolderTrouble | undefined> {
  const missing: string[] = [];
  for (let at = resolve(folder); ; at = dirname(at)) {
    const found = await look(at);
    if (found.type === "folder") break;
    if (found.type === "trouble") return found;
    missing.unshift(at);
  }
  for (const at of missing) {
    try {
      await mkdir(at, { mode });
    } catch (cause) {
      const errno = errnoOf(cause);
      if (errno !== "EEXIST") return { at, errno, cause }; // EEXIST: another process made it meanwhile
    }
  }
  return undefined;
}

/**
 * Makes a folder that an operator named. Fails with CONFIG_INVALID, whose details name the folder and the errno. If a
 * file is in the way, nothing is made.
 */
export async function makeFolder(folder: string, options: { readonly mode: number }): Promise<void> {
  const trouble = await tryMakeFolder(folder, options.mode);
  if (trouble === undefined) return;
  const { at, errno, cause } = trouble;
  const why = errno === "ENOTDIR" ? `${at} is a file` : `the system returned ${errno} for ${at}`;
  throw new AlthingError("CONFIG_INVALID", `Cannot use the directory ${resolve(folder)}: ${why}`, {
    details: { folder: resolve(folder), at, errno },
    cause,
  });
}

type Found =
  | { readonly type: "folder" }
  | { readonly type: "missing" }
  | ({ readonly type: "trouble" } & FolderTrouble);

async function look(at: string): Promise<Found> {
  try {
    if ((await stat(at)).isDirectory()) return { type: "folder" };
    return { type: "trouble", at, errno: "ENOTDIR", cause: undefined };
  } catch (cause) {
    const errno = errnoOf(cause);
    // ENOTDIR: the check of the parent reports it
    if (errno === "ENOENT" || errno === "ENOTDIR") return { type: "missing" };
    return { type: "trouble", at, errno, cause };
  }
}
