/**
 * The actions of bucket policies, and the user permission and ACL permission that also allow each. S3's operations, the
 * file API and the validation of policies all use this table.
 * Source  "Actions, resources, and condition keys for Amazon S3" of the AWS Service Authorization Reference; "Mapping
 *         of ACL permissions and access policy permissions" of the Amazon S3 user guide.
 */
import type { ActionOn } from "../principal.ts";

type BucketAction =
  | `s3:${"Get" | "Put"}Bucket${"Acl" | "CORS" | "Notification" | "Policy" | "Tagging" | "Versioning"}`
  | `s3:${"Get" | "Put"}Bucket${"ObjectLockConfiguration" | "OwnershipControls" | "PublicAccessBlock"}`
  | `s3:${"Get" | "Put"}${"Lifecycle" | "Encryption"}Configuration`
  | `s3:GetBucket${"Location" | "PolicyStatus"}`
  | `s3:ListBucket${"" | "Versions" | "MultipartUploads"}`
  | `s3:DeleteBucket${"" | "Policy"}`
  | "s3:ManageBucket";

type ObjectAction =
  | `s3:${"Get" | "Delete"}Object${"" | "Version"}`
  | `s3:${"Get" | "Put" | "Delete"}Object${"" | "Version"}Tagging`
  | `s3:${"Get" | "Put"}Object${"" | "Version"}Acl`
  | `s3:GetObject${"" | "Version"}Attributes`
  | `s3:${"Get" | "Put"}Object${"Retention" | "LegalHold"}`
  | "s3:BypassGovernanceRetention"
  | `s3:${"PutObject" | "AbortMultipartUpload" | "ListMultipartUploadParts"}`;

export type S3Action = BucketAction | ObjectAction | "s3:CreateBucket" | "s3:ListAllMyBuckets";

export type AclPermission = "READ" | "WRITE" | "READ_ACP" | "WRITE_ACP";

export interface ActionRule {
  /** The kind of resource. A bucket policy cannot name actions on the service. */
  readonly on: "service" | "bucket" | "object";
  readonly permission: ActionOn<"bucket">;
  /** The ACL that can allow the action, and the permission in it. */
  readonly acl?: readonly [of: "bucket" | "object", permission: AclPermission];
  /** The action that is checked instead if the request names a version. */
  readonly version?: S3Action;
}

const manage = { on: "bucket", permission: "manage" } as const;
const list = { on: "bucket", permission: "list", acl: ["bucket", "READ"] } as const;
const write = { on: "object", permission: "write", acl: ["bucket", "WRITE"] } as const;
const readAcl = { on: "object", permission: "manage", acl: ["object", "READ_ACP"] } as const;
const writeAcl = { on: "object", permission: "manage", acl: ["object", "WRITE_ACP"] } as const;

export const s3Actions: Readonly<Record<S3Action, ActionRule>> = {
  "s3:ListAllMyBuckets": { on: "service", permission: "list" },
  "s3:CreateBucket": { on: "service", permission: "manage" },

  "s3:ListBucket": list,
  "s3:ListBucketVersions": list,
  "s3:ListBucketMultipartUploads": list,
  "s3:GetBucketLocation": list,
  "s3:GetBucketVersioning": { on: "bucket", permission: "list" },
  "s3:PutBucketVersioning": manage,
  "s3:GetBucketAcl": { ...manage, acl: ["bucket", "READ_ACP"] },
  "s3:PutBucketAcl": { ...manage, acl: ["bucket", "WRITE_ACP"] },
  "s3:GetBucketCORS": manage,
  "s3:PutBucketCORS": manage,
  "s3:GetBucketPolicy": manage,
  "s3:GetBucketPolicyStatus": manage,
  "s3:PutBucketPolicy": manage,
  "s3:DeleteBucketPolicy": manage,
  "s3:GetBucketTagging": manage,
  "s3:PutBucketTagging": manage,
  "s3:GetBucketNotification": manage,
  "s3:PutBucketNotification": manage,
  "s3:GetLifecycleConfiguration": manage,
  "s3:PutLifecycleConfiguration": manage,
  "s3:GetEncryptionConfiguration": manage,
  "s3:PutEncryptionConfiguration": manage,
  "s3:GetBucketObjectLockConfiguration": { on: "bucket", permission: "list" },
  "s3:PutBucketObjectLockConfiguration": manage,
  "s3:GetBucketOwnershipControls": manage,
  "s3:PutBucketOwnershipControls": manage,
  "s3:GetBucketPublicAccessBlock": manage,
  "s3:PutBucketPublicAccessBlock": manage,
  "s3:DeleteBucket": manage,
  /** Quotas, snapshots, erasure coding and the trash, which S3 does not have. */
  "s3:ManageBucket": manage,

  "s3:GetObject": { on: "object", permission: "read", acl: ["object", "READ"], version: "s3:GetObjectVersion" },
  "s3:GetObjectVersion": { on: "object", permission: "read", acl: ["object", "READ"] },
  "s3:GetObjectAttributes": {
    on: "object",
    permission: "read",
    acl: ["object", "READ"],
    version: "s3:GetObjectVersionAttributes",
  },
  "s3:GetObjectVersionAttributes": { on: "object", permission: "read", acl: ["object", "READ"] },
  "s3:PutObject": write,
  "s3:AbortMultipartUpload": write,
  "s3:ListMultipartUploadParts": write,
  "s3:DeleteObject": {
    on: "object",
    permission: "delete",
    acl: ["bucket", "WRITE"],
    version: "s3:DeleteObjectVersion",
  },
  "s3:DeleteObjectVersion": { on: "object", permission: "delete" },
  "s3:GetObjectTagging": { on: "object", permission: "read", version: "s3:GetObjectVersionTagging" },
  "s3:GetObjectVersionTagging": { on: "object", permission: "read" },
  "s3:PutObjectTagging": { on: "object", permission: "write", version: "s3:PutObjectVersionTagging" },
  "s3:PutObjectVersionTagging": { on: "object", permission: "write" },
  "s3:DeleteObjectTagging": { on: "object", permission: "write", version: "s3:DeleteObjectVersionTagging" },
  "s3:DeleteObjectVersionTagging": { on: "object", permission: "write" },
  "s3:GetObjectAcl": { ...readAcl, version: "s3:GetObjectVersionAcl" },
  "s3:GetObjectVersionAcl": readAcl,
  "s3:PutObjectAcl": { ...writeAcl, version: "s3:PutObjectVersionAcl" },
  "s3:PutObjectVersionAcl": writeAcl,
  // A backup client can lock what it writes, but an attacker with its key cannot unlock it.
  "s3:GetObjectRetention": { on: "object", permission: "read" },
  "s3:PutObjectRetention": { on: "object", permission: "write" },
  "s3:GetObjectLegalHold": { on: "object", permission: "read" },
  "s3:PutObjectLegalHold": { on: "object", permission: "manage" },
  "s3:BypassGovernanceRetention": { on: "object", permission: "manage" },
};
