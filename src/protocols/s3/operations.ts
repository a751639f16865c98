/**
 * The operations of S3: which request is which, what it needs, and who carries it out. `docs/reference/s3.md` is written from this table.
 *
 * The first row that fits a request is its operation: the method, whether it has a bucket and a key, and each named parameter of the query or
 * header. So rows with parameters stand before the one without.
 */
import type { Action } from "../../access/users.ts";
import * as buckets from "./bucket-operations.ts";
import { copyObject, uploadPartCopy } from "./copy-operations.ts";
import { listMultipartUploads, listObjects, listObjectsV2, listObjectVersions } from "./list-operations.ts";
import {
  abortMultipartUpload,
  completeMultipartUpload,
  createMultipartUpload,
  listParts,
  uploadPart,
} from "./multipart-operations.ts";
import * as objects from "./object-operations.ts";
import { S3Error } from "./s3-error.ts";
import type { S3Answer, S3Parts, S3Request } from "./s3-request.ts";

export interface Operation {
  /** As in the API reference and in SDKs. */
  readonly name: string;
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  readonly on: "service" | "bucket" | "object";
  /** Parameters that the query must have, as `name` or `name=value`. */
  readonly query?: readonly string[];
  readonly header?: string;
  /** What a policy calls it. With `?versionId` some have a name of their own. */
  readonly action: `s3:${string}`;
  readonly versionAction?: `s3:${string}`;
  /** What the rights of a user call it. */
  readonly right: Action;
  /** Absent: `s3-service.ts` carries it out itself, because it needs to know who may do what. */
  readonly run?: (parts: S3Parts, request: S3Request) => Promise<S3Answer>;
}

const service = { on: "service" } as const;
const bucket = { on: "bucket" } as const;
const object = { on: "object" } as const;

export const operations: readonly Operation[] = [
  { name: "ListBuckets", method: "GET", ...service, action: "s3:ListAllMyBuckets", right: "list" },

  {
    name: "GetBucketLocation",
    method: "GET",
    ...bucket,
    query: ["location"],
    action: "s3:GetBucketLocation",
    right: "list",
    run: buckets.getBucketLocation,
  },
  {
    name: "GetBucketVersioning",
    method: "GET",
    ...bucket,
    query: ["versioning"],
    action: "s3:GetBucketVersioning",
    right: "list",
    run: buckets.getBucketVersioning,
  },
  {
    name: "PutBucketVersioning",
    method: "PUT",
    ...bucket,
    query: ["versioning"],
    action: "s3:PutBucketVersioning",
    right: "manage",
    run: buckets.putBucketVersioning,
  },
  {
    name: "GetBucketPolicyStatus",
    method: "GET",
    ...bucket,
    query: ["policyStatus"],
    action: "s3:GetBucketPolicyStatus",
    right: "manage",
    run: buckets.getBucketPolicyStatus,
  },
  {
    name: "GetBucketPolicy",
    method: "GET",
    ...bucket,
    query: ["policy"],
    action: "s3:GetBucketPolicy",
    right: "manage",
    run: buckets.getBucketPolicy,
  },
  {
    name: "PutBucketPolicy",
    method: "PUT",
    ...bucket,
    query: ["policy"],
    action: "s3:PutBucketPolicy",
    right: "manage",
    run: buckets.putBucketPolicy,
  },
  {
    name: "DeleteBucketPolicy",
    method: "DELETE",
    ...bucket,
    query: ["policy"],
    action: "s3:DeleteBucketPolicy",
    right: "manage",
    run: buckets.deleteBucketPolicy,
  },
  {
    name: "GetBucketCors",
    method: "GET",
    ...bucket,
    query: ["cors"],
    action: "s3:GetBucketCORS",
    right: "manage",
    run: buckets.getBucketCors,
  },
  {
    name: "PutBucketCors",
    method: "PUT",
    ...bucket,
    query: ["cors"],
    action: "s3:PutBucketCORS",
    right: "manage",
    run: buckets.putBucketCors,
  },
  {
    name: "DeleteBucketCors",
    method: "DELETE",
    ...bucket,
    query: ["cors"],
    action: "s3:PutBucketCORS",
    right: "manage",
    run: buckets.deleteBucketCors,
  },
  {
    name: "GetBucketAcl",
    method: "GET",
    ...bucket,
    query: ["acl"],
    action: "s3:GetBucketAcl",
    right: "manage",
    run: buckets.getBucketAcl,
  },
  {
    name: "PutBucketAcl",
    method: "PUT",
    ...bucket,
    query: ["acl"],
    action: "s3:PutBucketAcl",
    right: "manage",
    run: buckets.putBucketAcl,
  },
  {
    name: "GetBucketTagging",
    method: "GET",
    ...bucket,
    query: ["tagging"],
    action: "s3:GetBucketTagging",
    right: "manage",
    run: buckets.getBucketTagging,
  },
  {
    name: "PutBucketTagging",
    method: "PUT",
    ...bucket,
    query: ["tagging"],
    action: "s3:PutBucketTagging",
    right: "manage",
    run: buckets.putBucketTagging,
  },
  {
    name: "DeleteBucketTagging",
    method: "DELETE",
    ...bucket,
    query: ["tagging"],
    action: "s3:PutBucketTagging",
    right: "manage",
    run: buckets.deleteBucketTagging,
  },
  {
    name: "GetBucketLifecycleConfiguration",
    method: "GET",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:GetLifecycleConfiguration",
    right: "manage",
    run: buckets.getBucketLifecycle,
  },
  {
    name: "PutBucketLifecycleConfiguration",
    method: "PUT",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:PutLifecycleConfiguration",
    right: "manage",
    run: buckets.putBucketLifecycle,
  },
  {
    name: "DeleteBucketLifecycle",
    method: "DELETE",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:PutLifecycleConfiguration",
    right: "manage",
    run: buckets.deleteBucketLifecycle,
  },

  {
    name: "ListObjectVersions",
    method: "GET",
    ...bucket,
    query: ["versions"],
    action: "s3:ListBucketVersions",
    right: "list",
    run: listObjectVersions,
  },
  {
    name: "ListMultipartUploads",
    method: "GET",
    ...bucket,
    query: ["uploads"],
    action: "s3:ListBucketMultipartUploads",
    right: "list",
    run: listMultipartUploads,
  },
  {
    name: "ListObjectsV2",
    method: "GET",
    ...bucket,
    query: ["list-type=2"],
    action: "s3:ListBucket",
    right: "list",
    run: listObjectsV2,
  },
  { name: "ListObjects", method: "GET", ...bucket, action: "s3:ListBucket", right: "list", run: listObjects },
  { name: "HeadBucket", method: "HEAD", ...bucket, action: "s3:ListBucket", right: "list", run: buckets.headBucket },
  {
    name: "CreateBucket",
    method: "PUT",
    ...bucket,
    action: "s3:CreateBucket",
    right: "manage",
    run: buckets.createBucket,
  },
  {
    name: "DeleteBucket",
    method: "DELETE",
    ...bucket,
    action: "s3:DeleteBucket",
    right: "manage",
    run: buckets.deleteBucket,
  },
  { name: "DeleteObjects", method: "POST", ...bucket, query: ["delete"], action: "s3:DeleteObject", right: "delete" },
  { name: "PostObject", method: "POST", ...bucket, action: "s3:PutObject", right: "write" },

  {
    name: "GetObjectTagging",
    method: "GET",
    ...object,
    query: ["tagging"],
    action: "s3:GetObjectTagging",
    versionAction: "s3:GetObjectVersionTagging",
    right: "read",
    run: objects.getObjectTagging,
  },
  {
    name: "PutObjectTagging",
    method: "PUT",
    ...object,
    query: ["tagging"],
    action: "s3:PutObjectTagging",
    versionAction: "s3:PutObjectVersionTagging",
    right: "write",
    run: objects.putObjectTagging,
  },
  {
    name: "DeleteObjectTagging",
    method: "DELETE",
    ...object,
    query: ["tagging"],
    action: "s3:DeleteObjectTagging",
    versionAction: "s3:DeleteObjectVersionTagging",
    right: "write",
    run: objects.deleteObjectTagging,
  },
  {
    name: "GetObjectAcl",
    method: "GET",
    ...object,
    query: ["acl"],
    action: "s3:GetObjectAcl",
    versionAction: "s3:GetObjectVersionAcl",
    right: "manage",
    run: objects.getObjectAcl,
  },
  {
    name: "PutObjectAcl",
    method: "PUT",
    ...object,
    query: ["acl"],
    action: "s3:PutObjectAcl",
    versionAction: "s3:PutObjectVersionAcl",
    right: "manage",
    run: objects.putObjectAcl,
  },
  {
    name: "GetObjectAttributes",
    method: "GET",
    ...object,
    query: ["attributes"],
    action: "s3:GetObject",
    versionAction: "s3:GetObjectVersion",
    right: "read",
    run: objects.getObjectAttributes,
  },
  {
    name: "ListParts",
    method: "GET",
    ...object,
    query: ["uploadId"],
    action: "s3:ListMultipartUploadParts",
    right: "write",
    run: listParts,
  },
  {
    name: "CreateMultipartUpload",
    method: "POST",
    ...object,
    query: ["uploads"],
    action: "s3:PutObject",
    right: "write",
    run: createMultipartUpload,
  },
  {
    name: "UploadPartCopy",
    method: "PUT",
    ...object,
    query: ["partNumber", "uploadId"],
    header: "x-amz-copy-source",
    action: "s3:PutObject",
    right: "write",
    run: uploadPartCopy,
  },
  {
    name: "UploadPart",
    method: "PUT",
    ...object,
    query: ["partNumber", "uploadId"],
    action: "s3:PutObject",
    right: "write",
    run: uploadPart,
  },
  {
    name: "CompleteMultipartUpload",
    method: "POST",
    ...object,
    query: ["uploadId"],
    action: "s3:PutObject",
    right: "write",
    run: completeMultipartUpload,
  },
  {
    name: "AbortMultipartUpload",
    method: "DELETE",
    ...object,
    query: ["uploadId"],
    action: "s3:AbortMultipartUpload",
    right: "write",
    run: abortMultipartUpload,
  },
  {
    name: "CopyObject",
    method: "PUT",
    ...object,
    header: "x-amz-copy-source",
    action: "s3:PutObject",
    right: "write",
    run: copyObject,
  },
  { name: "PutObject", method: "PUT", ...object, action: "s3:PutObject", right: "write", run: objects.putObject },
  {
    name: "GetObject",
    method: "GET",
    ...object,
    action: "s3:GetObject",
    versionAction: "s3:GetObjectVersion",
    right: "read",
    run: objects.getObject,
  },
  {
    name: "HeadObject",
    method: "HEAD",
    ...object,
    action: "s3:GetObject",
    versionAction: "s3:GetObjectVersion",
    right: "read",
    run: objects.getObject,
  },
  {
    name: "DeleteObject",
    method: "DELETE",
    ...object,
    action: "s3:DeleteObject",
    versionAction: "s3:DeleteObjectVersion",
    right: "delete",
    run: objects.deleteObject,
  },
];

/** Parameters of the query that ask for something we do not have, and what it is. They are answered with NotImplemented. */
export const laterFeatures: Readonly<Record<string, string>> = {
  "object-lock": "object lock",
  retention: "object lock",
  "legal-hold": "object lock",
  website: "website hosting",
  encryption: "server-side encryption",
  notification: "notifications",
  select: "S3 Select",
  replication: "replication",
  logging: "access logs",
  accelerate: "transfer acceleration",
  requestPayment: "requester pays",
  publicAccessBlock: "public access blocks",
  ownershipControls: "ownership controls",
  inventory: "inventories",
  analytics: "analytics",
  metrics: "request metrics",
  "intelligent-tiering": "storage classes",
  restore: "storage classes",
  torrent: "torrents",
  renameObject: "renaming",
  session: "directory buckets",
};

/** By method and what they are about: `PUT object`. */
type ByMethod = ReadonlyMap<string, readonly Operation[]>;

function byKind(all: readonly Operation[]): Readonly<Record<Operation["on"], ByMethod>> {
  const on = (kind: Operation["on"]): ByMethod =>
    Map.groupBy(
      all.filter((one) => one.on === kind),
      ({ method }) => method,
    );
  return { service: on("service"), bucket: on("bucket"), object: on("object") };
}

const allOperations = byKind(operations);
/** Those that a request without a query can mean. */
const plainOperations = byKind(operations.filter(({ query = [] }) => query.length === 0));

/** Fails with NotImplemented, MethodNotAllowed, InvalidArgument. */
export function operationOf({ method, bucket, key, query, headers }: S3Request): Operation {
  const later = query.size === 0 ? undefined : Object.keys(laterFeatures).find((name) => query.has(name));
  if (later !== undefined) throw new S3Error("NotImplemented", `Althing has no ${laterFeatures[later] ?? later} yet`);
  const on = bucket === "" ? "service" : key === "" ? "bucket" : "object";
  const found = (query.size === 0 ? plainOperations : allOperations)[on].get(method)?.find(
    (one) =>
      (one.header === undefined || headers[one.header] !== undefined) &&
      (one.query ?? []).every((parameter) => {
        const [name = "", value] = parameter.split("=");
        return query.has(name) && (value === undefined || query.get(name) === value);
      }),
  );
  if (found === undefined) throw new S3Error("MethodNotAllowed");
  if (query.size > 0 && (method === "PUT" || method === "DELETE")) refuseOtherSubject(found, query);
  return found;
}

/** Parameters that say what a request is about, if that is not the bucket or object itself. */
const subjects: ReadonlySet<string> = new Set(operations.flatMap(({ query = [] }) => query));

/** `DELETE /photos/a?acl` must not delete the object, and a part without its number must not replace it. */
function refuseOtherSubject({ query: own = [] }: Operation, query: S3Request["query"]): void {
  const other = [...query.keys()].find((name) => subjects.has(name) && !own.includes(name));
  if (other === undefined) return;
  if (other !== "partNumber" && other !== "uploadId") throw new S3Error("MethodNotAllowed");
  throw new S3Error("InvalidArgument", "A part is sent with PUT, and needs both partNumber and uploadId");
}
