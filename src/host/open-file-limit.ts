/**
 * The process's limit of open files, and the share of it that connections may use.
 *
 * open-files/reserved-for-data. Clients hold at most half of the descriptors, and connections to the peer port at most
 *     an eighth. A node that cannot open its next WAL segment has to stop, so without this bound anyone who can connect
 *     could stop it.
 */
import { readFileSync } from "node:fs";

/** Below it, the node's own files may need more than the connections leave. */
export const OPEN_FILES_MIN = 4_096;

const SHARES = { clients: 0.5, peers: 0.125 } as const;

/** Infinity if there is none, and undefined where it is not known. Node.js has raised it to the hard limit. */
export function openFileLimit(): number | undefined {
  let limits: string;
  try {
    limits = readFileSync("/proc/self/limits", "utf8");
  } catch {
    return undefined; // not Linux
  }
  const soft = /^Max open files\s+(\d+|unlimited)/m.exec(limits)?.[1];
  if (soft === undefined) return undefined;
  return soft === "unlimited" ? Number.POSITIVE_INFINITY : Number(soft);
}

/** open-files/reserved-for-data. Returns `wanted`, or fewer. */
export function affordableConnections(port: keyof typeof SHARES, wanted: number): number {
  return Math.min(wanted, Math.floor((openFileLimit() ?? Number.POSITIVE_INFINITY) * SHARES[port]));
}
