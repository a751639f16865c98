/** The ACL of a bucket or an object as the store keeps it, and what it allows. */
import type { AclPermission } from "../../access/policy/actions.ts";

export type Group = "AllUsers" | "AuthenticatedUsers";

export type Grantee = Group | "BucketOwner" | `user:${string}`;

export type Grant = readonly [to: Grantee, permission: AclPermission | "FULL_CONTROL"];

export interface Acl {
  /** The owner of an object, unless it is the owner of the bucket. */
  readonly owner?: string | undefined;
  readonly grants: readonly Grant[];
}

/** The grants of each canned ACL beyond the owner's full control. */
export const canned: Readonly<Record<string, readonly Grant[]>> = {
  private: [],
  "bucket-owner-read": [["BucketOwner", "READ"]],
  "bucket-owner-full-control": [["BucketOwner", "FULL_CONTROL"]],
  "public-read": [["AllUsers", "READ"]],
  "public-read-write": [
    ["AllUsers", "READ"],
    ["AllUsers", "WRITE"],
  ],
  "authenticated-read": [["AuthenticatedUsers", "READ"]],
};

export function cannedAcl(name: string, owner?: string): Acl {
  const own: Grantee = owner === undefined ? "BucketOwner" : `user:${owner}`;
  return { owner, grants: [[own, "FULL_CONTROL"], ...(canned[name] ?? []).filter(([to]) => to !== own)] };
}

export function decodeAcl(stored = "private"): Acl {
  return stored.startsWith("{") ? (JSON.parse(stored) as Acl) : cannedAcl(stored); // written by `encodeAcl`
}

export const isGroup = (to: string): to is Group => to === "AllUsers" || to === "AuthenticatedUsers";

/** `user` is a label, or undefined if anonymous. The owner of an object may always read and write its ACL. */
export function aclGrants(
  stored: string | undefined,
  permission: AclPermission,
  { user, ignoresPublic }: { readonly user: string | undefined; readonly ignoresPublic: boolean },
): boolean {
  const { owner, grants } = decodeAcl(stored);
  if (user !== undefined && user === owner && permission.endsWith("_ACP")) return true;
  const includesCaller = (to: Grantee): boolean =>
    isGroup(to)
      ? !ignoresPublic && (to === "AllUsers" || user !== undefined)
      : user !== undefined && to === `user:${user}`; // s3-acl/creator-has-no-grant
  return grants.some(([to, granted]) => (granted === permission || granted === "FULL_CONTROL") && includesCaller(to));
}
