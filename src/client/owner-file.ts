/**
 * The file in a data directory that tells other processes how to reach the embedded node that has it open. It
 * describes a running process, so it is not synced, and a reader must expect that its process has died.
 *
 * owner-file/own-user-only. Only the node's operating system user can read the file, and a reader trusts only a file
 *     that no other user can have written.
 * owner-file/own-directory. The file names the lock that its node holds, and is ignored beside any other. Otherwise a
 *     process that opens a copy of the directory would write to the original.
 */
import { closeSync, fstatSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileIdentity } from "../host/file-identity.ts";
import { PRIVATE_MODE } from "../host/private-file.ts";
import { hasErrno } from "../host/system-error.ts";

export const OWNER_FILE = "owner.json";
export const NODE_LOCK = "lock";

/** What a process needs to attach. The secrets are new at each start of the node. */
export interface Ticket {
  /** Processes with different builds do not understand each other's calls. */
  readonly build: string;
  readonly pid: number;
  /** On 127.0.0.1. */
  readonly port: number;
  /** The client sends `key`, and the node responds with `proof`. Both are hexadecimal. */
  readonly key: string;
  readonly proof: string;
  /** `host:port` of the public port. */
  readonly address: string;
  /** The URL of the public port. */
  readonly endpoint: string;
  /** The certificate of the public port is from the user's local CA. */
  readonly hasLocalCa: boolean;
}

/** Fails with system errors. */
export function writeOwnerFile(dir: string, ticket: Ticket): void {
  const temporary = join(dir, `${OWNER_FILE}.new`);
  rmSync(temporary, { force: true }); // an existing file would keep its mode
  const lock = fileIdentity(join(dir, NODE_LOCK));
  writeFileSync(temporary, `${JSON.stringify({ ...ticket, lock })}\n`, { mode: PRIVATE_MODE, flag: "wx" });
  renameSync(temporary, join(dir, OWNER_FILE));
}

/** Undefined: there is no such file, it is damaged, or it belongs to another user or directory. */
export function readOwnerFile(dir: string): Ticket | undefined {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(join(dir, OWNER_FILE), "r");
    const { uid, mode } = fstatSync(descriptor);
    if (process.geteuid !== undefined && (uid !== process.geteuid() || (mode & 0o077) !== 0)) return undefined;
    const { lock, ...ticket } = Object(JSON.parse(readFileSync(descriptor, "utf8"))) as { readonly lock?: unknown };
    if (lock !== fileIdentity(join(dir, NODE_LOCK))) return undefined; // owner-file/own-directory
    return isTicket(ticket) ? ticket : undefined;
  } catch (error) {
    if (hasErrno(error) || error instanceof SyntaxError) return undefined;
    throw error;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

function isTicket(value: unknown): value is Ticket {
  const { build, pid, port, key, proof, address, endpoint } = Object(value) as Record<keyof Ticket, unknown>;
  const areStrings = [build, key, proof, address, endpoint].every((one) => typeof one === "string" && one !== "");
  const isPort = typeof port === "number" && Number.isInteger(port) && port > 0 && port <= 65_535;
  return areStrings && isPort && typeof pid === "number" && Number.isInteger(pid) && pid > 0;
}
