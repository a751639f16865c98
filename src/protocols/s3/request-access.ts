/** What a request needs before it runs: its permissions, the values that policies may test, and its audit record. */
import type { S3Action } from "../../access/policy/actions.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { confirmsEtag } from "../../services/files/file-denial.ts";
import type { Access, DeclaredValues, Listing } from "../../services/files/permission.ts";
import { sharesWithOthers } from "./acl.ts";
import { tagsOfHeader } from "./attributes.ts";
import {
  bypassesGovernance,
  flagOf,
  HOLD_HEADER,
  lockOfHeaders,
  MODE_HEADER,
  readLegalHold,
  readRetention,
} from "./lock-operations.ts";
import { receiveTags } from "./object-operations.ts";
import type { S3Operation } from "./operations.ts";
import { type S3Context, type S3Request, type S3Response, versionOf } from "./s3-request.ts";

/** Operations that take the ACL, tags and lock of a new object from their headers. */
export const creations: readonly string[] = ["PutObject", "PostObject", "CopyObject", "CreateMultipartUpload"];

/** Whether the body is XML or JSON that describes a change of an existing bucket or of its objects. */
export const hasDocument = ({ name, method, query }: S3Operation): boolean =>
  method === "PUT"
    ? query.length > 0 && !query.includes("partNumber")
    : name === "CompleteMultipartUpload" || name === "DeleteObjects";

/** Operations whose document has values that a policy may test. */
export const valueDocuments: readonly string[] = ["PutObjectRetention", "PutObjectLegalHold", "PutObjectTagging"];

const conditionalChanges: readonly string[] = ["PutObject", "CopyObject", "CompleteMultipartUpload", "DeleteObject"];

/** The permissions that a request needs for its own bucket and key. */
export function accessesOf(
  { name, action, on }: S3Operation,
  request: S3Request,
  settings: BucketSettings | undefined,
): readonly Access[] {
  const { bucket, key, query, headers } = request;
  const { versionId } = on === "object" ? versionOf(query) : {};
  const listing = action.startsWith("s3:ListBucket") ? listingOf(query) : undefined;
  const accesses: Access[] = [{ action, bucket, key, versionId, listing }];
  if (name === "GetObjectAttributes" || (conditionalChanges.includes(name) && confirmsEtag(headers["if-match"])))
    accesses.push({ bucket, key, versionId, action: "s3:GetObject" });
  if ((name === "DeleteObject" || name === "PutObjectRetention") && bypassesGovernance(request, settings)) {
    accesses.push({ action: "s3:BypassGovernanceRetention", bucket, key, versionId });
  }
  if (name === "CreateBucket")
    return [...accesses, ...settingsActions(headers).map((also) => ({ action: also, bucket, key }))];
  if (!creations.includes(name)) return accesses;
  const add = (also: S3Action, isOfUpload: boolean): number => accesses.push({ action: also, bucket, key, isOfUpload });
  if (sharesWithOthers(headers)) add("s3:PutObjectAcl", true);
  if ((headers["x-amz-tagging"] ?? "") !== "") add("s3:PutObjectTagging", true);
  if (headers[MODE_HEADER] !== undefined) add("s3:PutObjectRetention", false);
  if (headers[HOLD_HEADER] === "ON") add("s3:PutObjectLegalHold", false);
  return accesses;
}

/** The actions for the settings of a new bucket. Only a session policy distinguishes them from its creation. */
function settingsActions(headers: S3Request["headers"]): readonly S3Action[] {
  const actions: S3Action[] = [];
  if (sharesWithOthers(headers)) actions.push("s3:PutBucketAcl");
  if (headers["x-amz-object-ownership"] !== undefined) actions.push("s3:PutBucketOwnershipControls");
  if (flagOf(headers, "x-amz-bucket-object-lock-enabled"))
    actions.push("s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning");
  return actions;
}

function listingOf(query: S3Request["query"]): Listing {
  return { prefix: query.get("prefix"), delimiter: query.get("delimiter"), maxKeys: query.get("max-keys") };
}

/** s3-access/used-values-only. Reads the body of the three operations that have their values there. */
export async function declaredValues(
  context: S3Context,
  { name }: S3Operation,
  request: S3Request,
): Promise<DeclaredValues> {
  if (name === "PutObjectRetention") return { lock: { retention: await readRetention(context, request) } };
  if (name === "PutObjectLegalHold") return { lock: { legalHold: await readLegalHold(context, request) } };
  if (name === "PutObjectTagging") return { tags: await receiveTags(context, request) };
  if (!creations.includes(name)) return {};
  const { headers } = request;
  const usesTags = name !== "CopyObject" || headers["x-amz-tagging-directive"] === "REPLACE";
  return { lock: lockOfHeaders(request), tags: usesTags ? tagsOfHeader(headers["x-amz-tagging"]) : undefined };
}

/** The operations that change who may use a bucket or an object, with their names in the audit log. */
const auditedActions: ReadonlyMap<string, string> = new Map([
  ["PutBucketPolicy", "bucket.put-policy"],
  ["DeleteBucketPolicy", "bucket.delete-policy"],
  ["PutBucketEncryption", "bucket.put-encryption"],
  ["DeleteBucketEncryption", "bucket.delete-encryption"],
  ["PutBucketAcl", "bucket.put-acl"],
  ["PutObjectAcl", "object.put-acl"],
  ["PutPublicAccessBlock", "bucket.put-public-access-block"],
  ["DeletePublicAccessBlock", "bucket.delete-public-access-block"],
  ["PutBucketOwnershipControls", "bucket.put-ownership"],
  ["DeleteBucketOwnershipControls", "bucket.delete-ownership"],
  ["PutObjectLockConfiguration", "bucket.put-object-lock"],
  ["PutObjectLegalHold", "object.put-legal-hold"],
]);

export const changesAccess = ({ name }: S3Operation): boolean =>
  auditedActions.has(name) || name === "PutBucketNotificationConfiguration";

/** Whether it creates an object or a bucket with an ACL for others. */
export const createsShared = ({ name }: S3Operation, { headers }: Pick<S3Request, "headers">): boolean =>
  (name === "CreateBucket" || creations.includes(name)) && sharesWithOthers(headers);

const bypassers: readonly string[] = ["DeleteObject", "DeleteObjects", "PutObjectRetention"];

function auditedAction(name: string, request: S3Request, settings: BucketSettings | undefined): string | undefined {
  const { headers } = request;
  if (creations.includes(name)) return sharesWithOthers(headers) ? "object.put-acl" : undefined;
  if (bypassers.includes(name)) return bypassesGovernance(request, settings) ? "object.bypass-retention" : undefined;
  if (name !== "CreateBucket") return auditedActions.get(name);
  if (sharesWithOthers(headers)) return "bucket.put-acl";
  return flagOf(headers, "x-amz-bucket-object-lock-enabled") ? "bucket.put-object-lock" : undefined;
}

export function audited(
  { name }: S3Operation,
  request: S3Request,
  settings: BucketSettings | undefined,
  run: () => Promise<S3Response>,
): Promise<S3Response> {
  const action = auditedAction(name, request, settings);
  if (action === undefined) return run();
  const { caller, bucket, key, query, headers } = request;
  const details = { operation: name, acl: headers["x-amz-acl"], version: query.get("versionId") };
  const target = key === "" ? bucket : `${bucket}/${key}`;
  return caller.access.audited(caller.principal, { category: "permission", action, target, details }, run);
}
