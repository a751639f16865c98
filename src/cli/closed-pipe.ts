/**
 * Handles EPIPE, as in `… | head -1`. A one-shot command exits quietly; a server continues, to close its files.
 * A server also continues after any other error, such as EIO of a closed terminal or ENOSPC of a full log disk. A
 * command that has not finished exits as if by SIGPIPE, because its remaining statements or files are skipped.
 */
import { fstatSync, writeFileSync } from "node:fs";
import { exitCodes } from "./exit-codes.ts";

/** Whether this process runs a `server` command. It stays set, because the error of the last write arrives later. */
export const server = { hasStarted: false };

export function endOnClosedPipe(): void {
  const onError = (error: Error & { readonly code?: string }): void => {
    if (server.hasStarted) return;
    if (error.code !== "EPIPE") throw error;
    process.exit(process.exitCode ?? exitCodes.closedPipe);
  };
  process.stdout.on("error", onError);
  process.stderr.on("error", (error: Error & { readonly code?: string }) => {
    // A command that has finished exits normally, after the reader of stdout has taken the rest of the result.
    if (error.code !== "EPIPE" || process.exitCode === undefined) onError(error);
  });
  if (fstatSync(1).isFile()) process.stdout._write = writeCompletely;
}

/** For a regular file Node.js ignores a short write, which is how a full disk truncates the last one. */
function writeCompletely(chunk: Uint8Array, _encoding: string, done: (error?: Error) => void): void {
  try {
    writeFileSync(1, chunk); // continues after a short write
  } catch (error) {
    return done(error as Error); // a system error
  }
  done();
}
