/**
 * Handles EPIPE, as in `… | head -1`. A one-shot command exits quietly; a server continues, to close its files.
 * A server also continues after EIO, which a terminal returns once it is closed.
 */
import { exitCodes } from "./exit-codes.ts";

/** The number of `server` commands that are running in this process. */
export const servers = { running: 0 };

export function endOnClosedPipe(): void {
  const onError = (error: Error & { readonly code?: string }): void => {
    if (servers.running > 0 && (error.code === "EPIPE" || error.code === "EIO")) return;
    if (error.code !== "EPIPE") throw error;
    process.exit(exitCodes.success);
  };
  process.stdout.on("error", onError);
  process.stderr.on("error", onError);
}
