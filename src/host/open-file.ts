/**
 * `open` of `node:fs/promises`, for a file that is synced or disposed. Yarn's Plug'n'Play replaces that function in the
 * whole process, and its handles can do neither.
 */
import { fdatasync, fsync } from "node:fs";
import { type FileHandle, open as openHandle } from "node:fs/promises";
import { promisify } from "node:util";

export async function open(...args: Parameters<typeof openHandle>): Promise<FileHandle> {
  const handle = await openHandle(...args);
  if (process.versions["pnp"] === undefined) return handle;
  return Object.assign(handle, {
    sync: () => promisify(fsync)(handle.fd),
    datasync: () => promisify(fdatasync)(handle.fd),
    [Symbol.asyncDispose]: () => handle.close(),
  });
}
