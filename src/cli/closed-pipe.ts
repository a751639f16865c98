/**
 * Handles EPIPE, as in `… | head -1`. A one-shot command exits quietly; a server continues, to close its files.
 * A server also continues after any other error, such as EIO of a closed terminal or ENOSPC of a full log disk. A
 * command that has not finished exits as if by SIGPIPE, because its remaining statements or files are skipped.
 */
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
  process.stderr.on("error", onError);
}
