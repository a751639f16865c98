/** Conditional updates of the directory entries of users and roles, and their errors. */
import { AlthingError } from "../base/errors.ts";
import type { Directory, DirectoryUpdate } from "../coordination/directory.ts";
import type { Random } from "../ports/random.ts";
import type { UserErrorReason } from "./users.ts";

/** More conflicts than manual changes cause; an unbounded loop would hide a bug. */
const ATTEMPTS_MAX = 20;

/** Retries on concurrent changes to the same entries. `plan` throws if the change is not possible. */
export async function updateEntries(
  directory: Directory,
  operation: string,
  plan: () => DirectoryUpdate | Promise<DirectoryUpdate>,
): Promise<void> {
  await directory.refresh(); // this node may not have seen a user just created on another node
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    if (await directory.update(await plan())) return;
  }
  throw new AlthingError(
    "CONFLICT",
    `Cannot ${operation}: too many concurrent updates; nothing was changed, try again`,
  );
}

/** Applies only if the entry still has the version that this node has read. Without `bytes`, it deletes the entry. */
export function replaceEntry(directory: Directory, name: string, bytes: Uint8Array | undefined): DirectoryUpdate {
  return { expect: [{ name, version: directory.get(name)?.version ?? 0 }], changes: [{ name, bytes }] };
}

/** 48 random bits, never 0. */
export const newSerial = (random: Random): number => serialOf(random.bytes(6));

/** The serial that the first six of these random bytes determine. */
export const serialOf = (bytes: Uint8Array): number =>
  bytes.subarray(0, 6).reduce((sum, byte) => sum * 256 + byte, 0) + 1;

const causes: Readonly<Record<UserErrorReason, (name: string) => string>> = {
  "user-exists": () => "the user already exists",
  "role-exists": () => "the role already exists",
  "no-such-user": (name) =>
    `there is no user ${name}; \`althing user list\` shows the users, and \`althing user create\` creates one`,
  "no-such-role": (name) =>
    `there is no role ${name}; \`althing role list\` shows the roles, and \`althing role create\` creates one`,
  "role-not-granted": (name) => `the user does not have the role ${name}; nothing was changed`,
  "permission-not-granted": (name) => `none of the actions was granted for exactly ${name}; nothing was changed`,
};

/** `name`: the user, role or resource that the reason concerns. */
export function userError(reason: UserErrorReason, operation: string, name: string): AlthingError {
  const code = reason.endsWith("-exists") ? "ALREADY_EXISTS" : "NOT_FOUND";
  return new AlthingError(code, `Cannot ${operation}: ${causes[reason](name.slice(0, 128))}`, { details: { reason } });
}

/** One update that applies all of these, or none. */
export const together = (updates: readonly DirectoryUpdate[]): DirectoryUpdate => ({
  expect: updates.flatMap(({ expect }) => expect),
  changes: updates.flatMap(({ changes }) => changes),
});
