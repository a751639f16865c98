/**
 * Handles EPIPE, as in `althing kv watch … | head -1`. A one-shot command exits quietly. A server continues, because it
 * must close its files before it exits.
 */
import { exitCodes } from "./exit-codes.ts";

/** The number of `server` commands that are running in this process. */
export const servers = { running: 0 };

export function endOnClosedPipe(): void {
  const onError = (error: Error & { readonly code?: string }): void => {
    if (error.code !== "EPIPE") throw error;
    if (servers.running === 0) process.exit(exitCodes.success);
  };
  process.stdout.on("error", onError);
  process.stderr.on("error", onError);
}
