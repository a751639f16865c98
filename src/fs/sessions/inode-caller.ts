/** Who sends a request to `InodeService`, and what it must be permitted to do. `protocols/api` decides the latter. */
import type { InodeAction } from "../inodes/inode-store.ts";
import type { PinnedBucket } from "../objects/pinned-bucket.ts";

export interface InodeAccess {
  /** `session`: open and use a session in the bucket. */
  readonly action: InodeAction | "session";
  readonly bucket: string;
  /** An object key. That of a directory ends in `/`, and that of the root is empty. */
  readonly key: string;
  /** The access is to a directory with everything below it. */
  readonly isTree?: boolean;
  /** The file is deleted and still open. An object that has its key now is another one. */
  readonly isKept?: boolean;
  /** The old key of a directory that is renamed. */
  readonly movedFrom?: string | undefined;
}

export interface InodeCaller {
  /** The user's name. `#` and a serial may follow, which distinguish it from a later user of that name. */
  readonly user: string;
  /** Identifies the restrictions of a narrowed token. Absent: the caller has all permissions of its user. */
  readonly scope?: string | undefined;
  readonly address: string;
  /** As `InodeOptions.authorize`. Fails with ACCESS_DENIED. Absent: the caller has every permission. */
  readonly authorize?: ((access: InodeAccess) => Promise<readonly PinnedBucket[]>) | undefined;
  /** Whether it may write this key, or has a permission to write elsewhere in the bucket. Records no denial. */
  readonly isWriter?: (bucket: string, key: string) => Promise<boolean>;
}

/** The owner of the caller's sessions (replay/own-session). No user's name contains `#`. */
export const sessionUserOf = ({ user, scope }: Pick<InodeCaller, "user" | "scope">): string =>
  scope === undefined ? user : `${user}#${scope}`;
