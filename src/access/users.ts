/**
 * The contract of the users of a cluster, for all protocols: who somebody is, and what they may do.
 *
 * Users and their keys are in the directory of the meta group, so every node has them in memory, and a request asks
 * without waiting. `stored-users.ts` implements it.
 */

export type Action =
  /** Reading objects and their attributes. */
  | "read"
  | "write"
  | "delete"
  /** Seeing the names. */
  | "list"
  /** Creating, deleting and configuring buckets. */
  | "manage";

/** All of them. The position of an action is its bit in a stored right, so a new one is added at the end. */
export const actions: readonly Action[] = ["read", "write", "delete", "list", "manage"];

export interface Right {
  readonly actions: readonly Action[];
  /** A bucket's name; `*` is any. */
  readonly bucket: string;
  /** Only keys that begin with it. Empty: all. */
  readonly prefix: string;
}

export interface User {
  readonly name: string;
  /** May do everything, also manage users. */
  readonly isAdmin: boolean;
  readonly rights: readonly Right[];
}

export interface AccessKey {
  readonly id: string;
  /** What S3 clients sign with. */
  readonly secret: string;
  readonly user: string;
}

export interface Users {
  /** Undefined: there is no such user, as far as this node has heard. */
  user(name: string): User | undefined;
  /** Undefined: there is no such key, or its secret cannot be read with the secret of this cluster. */
  accessKey(id: string): AccessKey | undefined;
  /** Sorted by name. Begins after the name `after`; `limit` is 1000 unless told. */
  list(page?: { readonly after?: string | undefined; readonly limit?: number | undefined }): readonly User[];
  accessKeys(user: string): readonly Pick<AccessKey, "id" | "user">[];
  /** For SCRAM-SHA-256, as PostgreSQL writes it. Undefined: the user has no password. */
  passwordVerifier(user: string): string | undefined;
  /**
   * True as long as there are no users. Then nobody has to say who they are, and only clients on this machine may be
   * served. False while this node cannot know it.
   */
  readonly isEmpty: boolean;
  /** False until this node has heard of every change that was made before its start. */
  readonly isCurrent: boolean;
  /** Resolves when this node has heard of every change that was made before. Fails with the errors of `Directory.refresh`. */
  refresh(): Promise<void>;

  /**
   * Fails with ALREADY_EXISTS, REQUEST_INVALID, CONFLICT, and the errors of `Directory.update`. So do the methods below, or
   * with NOT_FOUND. When they resolve, this node has the change; the others get it a moment later.
   */
  create(user: User & { readonly password?: string | undefined }): Promise<void>;
  /** Their keys stop working too. */
  remove(name: string): Promise<void>;
  /** `change` may run several times, when others change the same user meanwhile. */
  change(name: string, change: (user: User) => Omit<User, "name">): Promise<void>;
  setPassword(name: string, password: string): Promise<void>;
  /** Makes a key with a random id and secret, or with the given ones. */
  createKey(user: string, key?: { readonly id: string; readonly secret: string }): Promise<AccessKey>;
  removeKey(id: string): Promise<void>;
}

/** Whether a user may do this to a key of a bucket, by the user's rights alone. A bucket's policy may say more (`protocols/s3`). */
export function hasRight(user: User, action: Action, bucket: string, key: string): boolean {
  if (user.isAdmin) return true;
  return user.rights.some(
    (right) =>
      right.actions.includes(action) &&
      (right.bucket === "*" || right.bucket === bucket) &&
      key.startsWith(right.prefix),
  );
}

/**
 * Then SQL wants a password of everybody, because a name without one would be a way around the others. This node catches up first, or it could let
 * somebody in without a password, or refuse a new one. Fails as `refresh` does.
 */
export async function hasPasswords(users: Users | undefined): Promise<boolean> {
  if (users === undefined || users.isEmpty) return false;
  await users.refresh();
  return users.list({ limit: Number.POSITIVE_INFINITY }).some(({ name }) => users.passwordVerifier(name) !== undefined);
}
