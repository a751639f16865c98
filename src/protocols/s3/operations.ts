/**
 * The S3 operations, each with its request pattern, required permission and handler. `docs/reference/s3.md` is
 * generated from this table.
 *
 * The first row that matches a request is its operation. A row matches on the method, the presence of a bucket and a
 * key, and each named query parameter or header. So rows with parameters precede the one without.
 */

import type { S3Action } from "../../access/policy/actions.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import * as access from "./access-operations.ts";
import * as buckets from "./bucket-operations.ts";
import { copyObject, uploadPartCopy } from "./copy-operations.ts";
import { deleteBucketEncryption, getBucketEncryption, putBucketEncryption } from "./encryption.ts";
import { listMultipartUploads, listObjects, listObjectsV2, listObjectVersions } from "./list-operations.ts";
import * as locks from "./lock-operations.ts";
import {
  abortMultipartUpload,
  completeMultipartUpload,
  createMultipartUpload,
  listParts,
  uploadPart,
} from "./multipart-operations.ts";
import { getBucketNotification, putBucketNotification } from "./notifications.ts";
import * as objects from "./object-operations.ts";
import { PATH_STYLE_HINT } from "./s3-address.ts";
import type { S3Context, S3Request, S3Response } from "./s3-request.ts";

type Handler = (context: S3Context, request: S3Request, settings?: BucketSettings) => Promise<S3Response>;

export interface S3Operation {
  /** As in the API reference and in SDKs. */
  readonly name: string;
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  readonly on: "service" | "bucket" | "object";
  /** Parameters that the query must have, as `name` or `name=value`. */
  readonly query: readonly string[];
  readonly header?: string;
  /** The permission that it needs. */
  readonly action: S3Action;
  /** Undefined: `s3-service.ts` executes the operation itself, because it involves authorization. */
  readonly run: Handler | undefined;
}

type Method = S3Operation["method"];

/** Builds the rows for one kind of resource. `request` is the method and the query: `PUT ?partNumber&uploadId`. */
function rowsOn(on: S3Operation["on"]) {
  return (request: Method | `${Method} ?${string}`, name: string, action: S3Action, run?: Handler): S3Operation => {
    const [method, query] = request.split(" ?") as [Method, string?]; // by the type of `request`
    return { name, method, on, query: query?.split("&") ?? [], action, run };
  };
}

const service = rowsOn("service");
const bucket = rowsOn("bucket");
const object = rowsOn("object");
const COPY = "x-amz-copy-source";

export const operations: readonly S3Operation[] = [
  service("GET", "ListBuckets", "s3:ListAllMyBuckets"),

  bucket("GET ?location", "GetBucketLocation", "s3:GetBucketLocation", buckets.getBucketLocation),
  bucket("GET ?versioning", "GetBucketVersioning", "s3:GetBucketVersioning", buckets.getBucketVersioning),
  bucket("PUT ?versioning", "PutBucketVersioning", "s3:PutBucketVersioning", buckets.putBucketVersioning),
  bucket("GET ?policyStatus", "GetBucketPolicyStatus", "s3:GetBucketPolicyStatus", buckets.getBucketPolicyStatus),
  bucket("GET ?policy", "GetBucketPolicy", "s3:GetBucketPolicy", buckets.getBucketPolicy),
  bucket("PUT ?policy", "PutBucketPolicy", "s3:PutBucketPolicy", buckets.putBucketPolicy),
  bucket("DELETE ?policy", "DeleteBucketPolicy", "s3:DeleteBucketPolicy", buckets.deleteBucketPolicy),
  bucket("GET ?encryption", "GetBucketEncryption", "s3:GetEncryptionConfiguration", getBucketEncryption),
  bucket("PUT ?encryption", "PutBucketEncryption", "s3:PutEncryptionConfiguration", putBucketEncryption),
  bucket("DELETE ?encryption", "DeleteBucketEncryption", "s3:PutEncryptionConfiguration", deleteBucketEncryption),
  bucket("GET ?cors", "GetBucketCors", "s3:GetBucketCORS", buckets.getBucketCors),
  bucket("PUT ?cors", "PutBucketCors", "s3:PutBucketCORS", buckets.putBucketCors),
  bucket("DELETE ?cors", "DeleteBucketCors", "s3:PutBucketCORS", buckets.deleteBucketCors),
  bucket("GET ?acl", "GetBucketAcl", "s3:GetBucketAcl", access.getBucketAcl),
  bucket("PUT ?acl", "PutBucketAcl", "s3:PutBucketAcl", access.putBucketAcl),
  bucket(
    "GET ?publicAccessBlock",
    "GetPublicAccessBlock",
    "s3:GetBucketPublicAccessBlock",
    access.getPublicAccessBlock,
  ),
  bucket(
    "PUT ?publicAccessBlock",
    "PutPublicAccessBlock",
    "s3:PutBucketPublicAccessBlock",
    access.putPublicAccessBlock,
  ),
  bucket(
    "DELETE ?publicAccessBlock",
    "DeletePublicAccessBlock",
    "s3:PutBucketPublicAccessBlock",
    access.deletePublicAccessBlock,
  ),
  bucket(
    "GET ?ownershipControls",
    "GetBucketOwnershipControls",
    "s3:GetBucketOwnershipControls",
    access.getBucketOwnershipControls,
  ),
  bucket(
    "PUT ?ownershipControls",
    "PutBucketOwnershipControls",
    "s3:PutBucketOwnershipControls",
    access.putBucketOwnershipControls,
  ),
  bucket(
    "DELETE ?ownershipControls",
    "DeleteBucketOwnershipControls",
    "s3:PutBucketOwnershipControls",
    access.deleteBucketOwnershipControls,
  ),
  bucket(
    "GET ?object-lock",
    "GetObjectLockConfiguration",
    "s3:GetBucketObjectLockConfiguration",
    locks.getObjectLockConfiguration,
  ),
  bucket(
    "PUT ?object-lock",
    "PutObjectLockConfiguration",
    "s3:PutBucketObjectLockConfiguration",
    locks.putObjectLockConfiguration,
  ),
  bucket("GET ?tagging", "GetBucketTagging", "s3:GetBucketTagging", buckets.getBucketTagging),
  bucket("PUT ?tagging", "PutBucketTagging", "s3:PutBucketTagging", buckets.putBucketTagging),
  bucket("DELETE ?tagging", "DeleteBucketTagging", "s3:PutBucketTagging", buckets.deleteBucketTagging),
  bucket(
    "GET ?lifecycle",
    "GetBucketLifecycleConfiguration",
    "s3:GetLifecycleConfiguration",
    buckets.getBucketLifecycle,
  ),
  bucket(
    "PUT ?lifecycle",
    "PutBucketLifecycleConfiguration",
    "s3:PutLifecycleConfiguration",
    buckets.putBucketLifecycle,
  ),
  bucket("DELETE ?lifecycle", "DeleteBucketLifecycle", "s3:PutLifecycleConfiguration", buckets.deleteBucketLifecycle),
  bucket("GET ?notification", "GetBucketNotificationConfiguration", "s3:GetBucketNotification", getBucketNotification),
  bucket("PUT ?notification", "PutBucketNotificationConfiguration", "s3:PutBucketNotification", putBucketNotification),

  bucket("GET ?versions", "ListObjectVersions", "s3:ListBucketVersions", listObjectVersions),
  bucket("GET ?uploads", "ListMultipartUploads", "s3:ListBucketMultipartUploads", listMultipartUploads),
  bucket("GET ?list-type=2", "ListObjectsV2", "s3:ListBucket", listObjectsV2),
  bucket("GET", "ListObjects", "s3:ListBucket", listObjects),
  bucket("HEAD", "HeadBucket", "s3:ListBucket", buckets.headBucket),
  bucket("PUT", "CreateBucket", "s3:CreateBucket", buckets.createBucket),
  bucket("DELETE", "DeleteBucket", "s3:DeleteBucket", buckets.deleteBucket),
  bucket("POST ?delete", "DeleteObjects", "s3:DeleteObject"),
  bucket("POST", "PostObject", "s3:PutObject"),

  object("GET ?tagging", "GetObjectTagging", "s3:GetObjectTagging", objects.getObjectTagging),
  object("PUT ?tagging", "PutObjectTagging", "s3:PutObjectTagging", objects.putObjectTagging),
  object("DELETE ?tagging", "DeleteObjectTagging", "s3:DeleteObjectTagging", objects.deleteObjectTagging),
  object("GET ?acl", "GetObjectAcl", "s3:GetObjectAcl", access.getObjectAcl),
  object("PUT ?acl", "PutObjectAcl", "s3:PutObjectAcl", access.putObjectAcl),
  object("GET ?retention", "GetObjectRetention", "s3:GetObjectRetention", locks.getObjectRetention),
  object("PUT ?retention", "PutObjectRetention", "s3:PutObjectRetention", locks.putObjectRetention),
  object("GET ?legal-hold", "GetObjectLegalHold", "s3:GetObjectLegalHold", locks.getObjectLegalHold),
  object("PUT ?legal-hold", "PutObjectLegalHold", "s3:PutObjectLegalHold", locks.putObjectLegalHold),
  object("GET ?attributes", "GetObjectAttributes", "s3:GetObjectAttributes", objects.getObjectAttributes),
  object("GET ?uploadId", "ListParts", "s3:ListMultipartUploadParts", listParts),
  object("POST ?uploads", "CreateMultipartUpload", "s3:PutObject", createMultipartUpload),
  { ...object("PUT ?partNumber&uploadId", "UploadPartCopy", "s3:PutObject", uploadPartCopy), header: COPY },
  object("PUT ?partNumber&uploadId", "UploadPart", "s3:PutObject", uploadPart),
  object("POST ?uploadId", "CompleteMultipartUpload", "s3:PutObject", completeMultipartUpload),
  object("DELETE ?uploadId", "AbortMultipartUpload", "s3:AbortMultipartUpload", abortMultipartUpload),
  { ...object("PUT", "CopyObject", "s3:PutObject", copyObject), header: COPY },
  object("PUT", "PutObject", "s3:PutObject", objects.putObject),
  object("GET", "GetObject", "s3:GetObject", objects.getObject),
  object("HEAD", "HeadObject", "s3:GetObject", objects.getObject),
  object("DELETE", "DeleteObject", "s3:DeleteObject", objects.deleteObject),
];

/** Query parameters of unsupported features, and the features' names. They are rejected with NotImplemented. */
export const unsupportedFeatures: Readonly<Record<string, string>> = {
  website: "website hosting",
  select: "S3 Select",
  replication: "replication",
  logging: "access logs",
  accelerate: "transfer acceleration",
  requestPayment: "requester pays",
  inventory: "inventories",
  analytics: "analytics",
  metrics: "request metrics",
  "intelligent-tiering": "storage classes",
  restore: "storage classes",
  torrent: "torrents",
  renameObject: "renaming",
  session: "directory buckets",
  "default-storage-class": "storage classes",
  abac: "attribute-based access control",
  annotation: "object annotations",
  part: "GetPart",
  metadataConfiguration: "metadata tables",
  metadataTable: "metadata tables",
  metadataAnnotationTable: "metadata tables",
  metadataInventoryTable: "metadata tables",
  metadataJournalTable: "metadata tables",
};

/** Operations by method, for one kind of resource: `PUT object`. */
type ByMethod = ReadonlyMap<string, readonly S3Operation[]>;

function byKind(all: readonly S3Operation[]): Readonly<Record<S3Operation["on"], ByMethod>> {
  const on = (kind: S3Operation["on"]): ByMethod =>
    Map.groupBy(
      all.filter((one) => one.on === kind),
      ({ method }) => method,
    );
  return { service: on("service"), bucket: on("bucket"), object: on("object") };
}

const allOperations = byKind(operations);
/** The operations that a request without a query can match. */
const plainOperations = byKind(operations.filter(({ query }) => query.length === 0));

/** Fails with MethodNotAllowed. `request-checks.ts` checks the other parameters. */
export function operationOf({ method, bucket, key, query, headers }: S3Request): S3Operation {
  const on = bucket === "" ? "service" : key === "" ? "bucket" : "object";
  const found = (query.size === 0 ? plainOperations : allOperations)[on].get(method)?.find(
    (one) =>
      (one.header === undefined || headers[one.header] !== undefined) &&
      one.query.every((parameter) => {
        const [name = "", value] = parameter.split("=");
        return query.has(name) && (value === undefined || query.get(name) === value);
      }),
  );
  if (found !== undefined) return found;
  throw new S3Error("MethodNotAllowed", on === "service" ? `${method} needs a bucket. ${PATH_STYLE_HINT}` : undefined);
}
