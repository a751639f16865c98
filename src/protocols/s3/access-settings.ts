/**
 * The settings of a bucket that limit its policy and ACLs: the public access block and the object ownership.
 * Source  "Blocking public access to your Amazon S3 storage" and "Controlling ownership of objects and disabling ACLs"
 *         of the Amazon S3 user guide.
 *
 * s3-public/blocked-when-set. `BlockPublicAcls` and `BlockPublicPolicy` reject requests that grant public access.
 * s3-public/ignored-when-used. `IgnorePublicAcls` and `RestrictPublicBuckets` disable the public grants that exist.
 * s3-ownership/acls-disabled. With `BucketOwnerEnforced`, ACLs allow nothing and cannot be set.
 */
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { areAclsDisabled, type BlockFlag, isBlocked } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { isPrivateAcl, isPublicAcl } from "./acl.ts";

export const ownerships = ["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] as const;

/** s3-ownership/acls-disabled: the stored ACL is kept, and applies again if the ownership changes. */
export const effectiveAcl = (settings: BucketSettings | undefined, stored: string | undefined): string | undefined =>
  areAclsDisabled(settings) ? undefined : stored;

/** s3-public/blocked-when-set */
export const blocked = (flag: BlockFlag): S3Error =>
  new S3Error("AccessDenied", `The bucket's public access block has ${flag}; nothing was changed`);

/** Fails with AccessControlListNotSupported, AccessDenied. */
export function checkNewAcl(settings: BucketSettings, acl: string): void {
  if (areAclsDisabled(settings) && acl !== "bucket-owner-full-control") {
    throw new S3Error("AccessControlListNotSupported");
  }
  if (isBlocked(settings, "BlockPublicAcls") && isPublicAcl(acl)) throw blocked("BlockPublicAcls");
}

/** For the documents of a bucket. Fails with InvalidBucketAclWithObjectOwnership. */
export function checkOwnership({ acl, ownership }: BucketSettings["documents"]): void {
  if (ownership === "BucketOwnerEnforced" && !isPrivateAcl(acl))
    throw new S3Error("InvalidBucketAclWithObjectOwnership");
}
