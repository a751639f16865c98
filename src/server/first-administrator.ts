/**
 * Creates the administrator that the configuration of a new cluster's nodes names.
 *
 * first-administrator/once. The user is created only in a cluster that has never had one. A later start restores
 *     neither a removed administrator nor an old password. Neither does a restore or a recovery of the cluster.
 */
import { FIRST_ADMINISTRATOR_ROW, PASSWORD_MAX } from "../access/user-rows.ts";
import type { Users } from "../access/users.ts";
import { hasCode } from "../base/errors.ts";
import type { Directory } from "../coordination/directory.ts";
import { fileError, readPrivateFile } from "../host/private-file.ts";
import { BackgroundTask, type TaskPorts } from "../ports/background-task.ts";

export interface FirstAdministrator {
  readonly name: string;
  /** A SCRAM-SHA-256 verifier in PostgreSQL's format. Default: the user has only a client certificate. */
  readonly passwordVerifier?: string;
  /** A file with the password, instead of the verifier. It may be deleted once the user exists. */
  readonly passwordFile?: string;
}

/** The password or its verifier; undefined if there is none. Fails with CONFIG_INVALID if the file is unusable. */
export function firstPassword({ passwordVerifier, passwordFile }: FirstAdministrator): string | undefined {
  if (passwordFile === undefined) return passwordVerifier;
  const password = readPrivateFile("password file", passwordFile).replace(/\r?\n$/, "");
  if (password.length > 0 && password.length <= PASSWORD_MAX) return password;
  const reason = `a password has 1 to ${PASSWORD_MAX} characters`;
  throw fileError("password file", passwordFile, reason, "write the administrator's password into it");
}

/** A new cluster has no leader until its last node has started, and the user should exist right after that. */
const POLL_MS = 100;

export function createFirstAdministrator(
  administrator: FirstAdministrator,
  node: { readonly users: Users; readonly directory: Directory; readonly hasLeader: () => boolean },
  ports: TaskPorts,
): BackgroundTask {
  const { users, directory } = node;
  return new BackgroundTask(ports, {
    name: "first-administrator",
    intervalMs: POLL_MS,
    step: async (signal) => {
      if (!node.hasLeader()) return "idle";
      await directory.refresh({ signal });
      if (directory.get(FIRST_ADMINISTRATOR_ROW) !== undefined) return "done"; // first-administrator/once
      if (users.list({ limit: 1 }).length === 0) {
        const [name, password] = [administrator.name, firstPassword(administrator)];
        await users
          .create({ name, isAdmin: true, permissions: [], ...(password === undefined ? {} : { password }) })
          .catch((error: unknown) => {
            if (!hasCode(error, "ALREADY_EXISTS")) throw error; // another node was faster
          });
      }
      await directory.update(
        { expect: [], changes: [{ name: FIRST_ADMINISTRATOR_ROW, bytes: Uint8Array.of(1) }] },
        { signal },
      );
      return "done";
    },
  });
}
