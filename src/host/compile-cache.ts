/**
 * The directory of Node.js's compile cache, which halves the start-up time. It is loaded before the cache is enabled,
 * so it imports only built-in modules.
 *
 * compile-cache/own-directory. The cache is used only from a directory that belongs to the user and is closed to all
 *     others. Node.js's default is one directory for all users, whose files it runs without checking their owner. So
 *     another user of the machine could create it first, and run code as the node's user.
 */
import { lstatSync, mkdirSync, writeFileSync } from "node:fs";
import nodeModule from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

const STICKY = 0o1000;

/** Creates the directory in `parent`. Undefined: there is no private one, so the cache must not be used. */
export function privateCompileCache(parent: string = tmpdir()): string | undefined {
  const uid = process.getuid?.(); // on Windows, each user has their own temporary directory
  const directory = join(parent, `node-compile-cache-althing-${uid ?? "user"}`);
  try {
    const isNew = mkdirSync(directory, { recursive: true, mode: 0o700 }) !== undefined;
    const found = lstatSync(directory);
    // compile-cache/own-directory
    if (!found.isDirectory() || (uid !== undefined && (found.uid !== uid || (found.mode & 0o077) !== 0)))
      return undefined;
    // systemd-tmpfiles retains a sticky file, and so the directory, which another user could otherwise recreate.
    if (isNew) writeFileSync(join(directory, "keep"), "", { mode: STICKY | 0o600 });
    return directory;
  } catch {
    return undefined; // the disk is read-only or full, and the program works without a cache
  }
}

/** Enables the cache for this thread. `NODE_COMPILE_CACHE` takes precedence, as it does in Node.js. */
export function enablePrivateCompileCache(): void {
  const configured = process.env["NODE_COMPILE_CACHE"] ?? "";
  const directory = configured === "" ? privateCompileCache() : configured;
  if (directory !== undefined) nodeModule.enableCompileCache?.(directory); // Deno has none
}
