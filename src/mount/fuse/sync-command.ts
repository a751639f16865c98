/**
 * Recognizes `sync -f`. Most kernels report success for syncfs(2) without sending a request, so the only trace of that
 * command is the `open` that precedes the call.
 */
import { constants, readFileSync } from "node:fs";
import type { Request } from "./channel.ts";

/** Whether this `open` or `opendir` is that of `sync --file-system`. */
export function isSyncCommand({ body, pid }: Request): boolean {
  const { O_NONBLOCK, O_DIRECTORY, O_NOFOLLOW } = constants;
  if ((body.readUInt32LE(0) & (O_NONBLOCK | O_DIRECTORY | O_NOFOLLOW)) !== O_NONBLOCK) return false;
  try {
    // The name first: reading the arguments of a process with several threads can wait for this mount.
    if (readFileSync(`/proc/${pid}/comm`, "latin1") !== "sync\n") return false;
    return /\0--?f/.test(readFileSync(`/proc/${pid}/cmdline`, "latin1"));
  } catch {
    return false; // the caller is in another PID namespace
  }
}
