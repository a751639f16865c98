/**
 * How credentials name a branch: `app~pr-142` as a SQL user, and the same suffix on an access key's id or on a token.
 * No user, key or token has a `~` of its own. `main` has no suffix (design/security.md#branches).
 */

const NAME = /^[a-z0-9][a-z0-9._-]{0,47}$/;
export const BRANCH_NAME_RULE =
  "a name has 1 to 48 lower-case letters, digits and . _ -, and begins with a letter or a digit";

export const isBranchName = (name: string): boolean => NAME.test(name);

/** It survives a reset of the branch, and no later branch of that name has it. */
export interface BranchIdentity {
  readonly name: string;
  readonly generation: string;
}

/** The HTTP header with which a client rejects every other branch of the name in its credentials. */
export const GENERATION_HEADER = "althing-branch-generation";

/** The text after the `~`, which need not be a valid name. */
export function branchIn(credential: string | undefined): string | undefined {
  const at = credential?.indexOf("~") ?? -1;
  return at < 0 ? undefined : credential?.slice(at + 1);
}

export function withoutBranch(credential: string): string {
  const at = credential.indexOf("~");
  return at < 0 ? credential : credential.slice(0, at);
}

/** A credential that names a branch already is unchanged. A token of only the suffix just selects the branch. */
export const inBranch = (credential: string, branch: string | undefined): string =>
  branch === undefined || credential.includes("~") ? credential : `${credential}~${branch}`;

/**
 * The secret of a user's key in a branch is the HMAC-SHA-256 of this text under the key's own secret, in hexadecimal.
 * A signature does not cover the key's id, so with one secret a presigned URL would work without its suffix too.
 */
export const branchSecretText = (branch: string): string => `althing branch ${branch}`;

/** The credentials that belong to a branch (`branch-credentials.ts`). */
export interface BranchSecrets {
  /** The SQL user. */
  readonly user: string;
  readonly password: string;
  readonly token: string;
  readonly accessKey: { readonly id: string; readonly secret: string };
}
