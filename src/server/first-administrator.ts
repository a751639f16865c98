/**
 * Creates the administrator that `althing init` has written into the configuration of a new cluster's nodes.
 *
 * first-administrator/once. The user is created only in a cluster that has never had one. A later start restores
 *     neither a removed administrator nor an old password.
 */
import type { Users } from "../access/users.ts";
import { hasCode } from "../base/errors.ts";
import type { Directory } from "../coordination/directory.ts";
import { BackgroundTask, type TaskPorts } from "../ports/background-task.ts";

export interface FirstAdministrator {
  readonly name: string;
  /** A SCRAM-SHA-256 verifier in PostgreSQL's format. Default: the user has only a client certificate. */
  readonly passwordVerifier?: string;
}

const MARKER = "first-administrator";
/** A new cluster has no leader until its last node has started, and the user should exist right after that. */
const POLL_MS = 100;

export function createFirstAdministrator(
  { name, passwordVerifier: password }: FirstAdministrator,
  node: { readonly users: Users; readonly directory: Directory; readonly hasLeader: () => boolean },
  ports: TaskPorts,
): BackgroundTask {
  const { users, directory } = node;
  return new BackgroundTask(ports, {
    name: MARKER,
    intervalMs: POLL_MS,
    step: async (signal) => {
      if (!node.hasLeader()) return "idle";
      await directory.refresh({ signal });
      if (directory.get(MARKER) !== undefined) return "done"; // first-administrator/once
      if (users.list({ limit: 1 }).length === 0) {
        await users
          .create({ name, isAdmin: true, permissions: [], ...(password === undefined ? {} : { password }) })
          .catch((error: unknown) => {
            if (!hasCode(error, "ALREADY_EXISTS")) throw error; // another node was faster
          });
      }
      await directory.update({ expect: [], changes: [{ name: MARKER, bytes: Uint8Array.of(1) }] }, { signal });
      return "done";
    },
  });
}
