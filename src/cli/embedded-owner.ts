/**
 * Finds the node that an application has embedded, by its owner file. As for `althing dev`, the administrator's token
 * is sent only over TLS, because another user can listen on the port of a node that has died
 * (credentials/only-to-their-cluster).
 */
import { readdirSync } from "node:fs";
import path from "node:path";
import { shellWord } from "../base/shell-word.ts";
import type { ConnectionRequest } from "../client/connection-settings.ts";
import { readOwnerFile, type Ticket } from "../client/owner-file.ts";
import { hasErrno } from "../host/system-error.ts";
import { readLocalAuthority } from "../host/tls/local-authority.ts";
import { ADMIN_TOKEN_FILE } from "../server/config/admin-token.ts";
import { CliFailure } from "./failure.ts";
import { nearestPackage } from "./invocation.ts";

/** Searches the subdirectories of `from`, and those of its project's root. Fails if several nodes run there. */
export function findEmbeddedDirectory(from: string): string | undefined {
  for (const parent of new Set([path.resolve(from), nearestPackage(from) ?? path.resolve(from)])) {
    const [dir, other] = subdirectories(parent).filter((one) => runningOwner(one) !== undefined);
    if (dir === undefined) continue;
    if (other === undefined) return dir;
    throw new CliFailure("usage", `Cannot choose a node: applications have opened ${dir} and ${other}`, {
      next: `name one, as in --endpoints ${shellWord(`file:${dir}`)}`,
    });
  }
  return undefined;
}

/** A node with configured certificates gets no default credentials. Fails if no node runs in `dir`. */
export function embeddedConnection(dir: string): Pick<ConnectionRequest, "endpoints" | "ca" | "tokenFile"> {
  const owner = runningOwner(dir);
  if (owner === undefined) {
    throw new CliFailure("unreachable", `Cannot reach the node of ${dir}: no application of this user has it open`, {
      next: "start the application, without listen: false",
    });
  }
  if (!owner.hasLocalCa) return { endpoints: [owner.endpoint] };
  const endpoints = [owner.endpoint.replace(/^http:/, "https:")];
  return { endpoints, ca: readLocalAuthority().pair.cert, tokenFile: path.join(dir, ADMIN_TOKEN_FILE) };
}

function runningOwner(dir: string): Ticket | undefined {
  const owner = readOwnerFile(dir);
  try {
    return owner !== undefined && process.kill(owner.pid, 0) ? owner : undefined;
  } catch {
    return undefined; // the process has died
  }
}

function subdirectories(parent: string): readonly string[] {
  try {
    const entries = readdirSync(parent, { withFileTypes: true });
    return entries.filter((entry) => !entry.isFile()).map(({ name }) => path.join(parent, name));
  } catch (error) {
    if (hasErrno(error)) return [];
    throw error;
  }
}
