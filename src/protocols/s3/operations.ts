/**
 * The S3 operations, each with its request pattern, required permission and handler. `docs/reference/s3.md` is
 * generated from this table.
 *
 * The first row that matches a request is its operation. A row matches on the method, the presence of a bucket and a
 * key, and each named query parameter or header. So rows with parameters precede the one without.
 */
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import type { S3Action } from "../../access/policy/actions.ts";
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
import { PATH_STYLE_HINT } from "./s3-address.ts";
import { S3Error } from "../aws/s3-error.ts";
import type { S3Answer, S3Parts, S3Request } from "./s3-request.ts";

export interface S3Operation {
  /** As in the API reference and in SDKs. */
  readonly name: string;
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  readonly on: "service" | "bucket" | "object";
  /** Parameters that the query must have, as `name` or `name=value`. */
  readonly query?: readonly string[];
  readonly header?: string;
  /** The permission that it needs. */
  readonly action: S3Action;
  /** Absent: `s3-service.ts` executes the operation itself, because it involves authorization. */
  readonly run?: (parts: S3Parts, request: S3Request, settings?: BucketSettings) => Promise<S3Answer>;
}

const service = { on: "service" } as const;
const bucket = { on: "bucket" } as const;
const object = { on: "object" } as const;

export const operations: readonly S3Operation[] = [
  { name: "ListBuckets", method: "GET", ...service, action: "s3:ListAllMyBuckets" },

  {
    name: "GetBucketLocation",
    method: "GET",
    ...bucket,
    query: ["location"],
    action: "s3:GetBucketLocation",
    run: buckets.getBucketLocation,
  },
  {
    name: "GetBucketVersioning",
    method: "GET",
    ...bucket,
    query: ["versioning"],
    action: "s3:GetBucketVersioning",
    run: buckets.getBucketVersioning,
  },
  {
    name: "PutBucketVersioning",
    method: "PUT",
    ...bucket,
    query: ["versioning"],
    action: "s3:PutBucketVersioning",
    run: buckets.putBucketVersioning,
  },
  {
    name: "GetBucketPolicyStatus",
    method: "GET",
    ...bucket,
    query: ["policyStatus"],
    action: "s3:GetBucketPolicyStatus",
    run: buckets.getBucketPolicyStatus,
  },
  {
    name: "GetBucketPolicy",
    method: "GET",
    ...bucket,
    query: ["policy"],
    action: "s3:GetBucketPolicy",
    run: buckets.getBucketPolicy,
  },
  {
    name: "PutBucketPolicy",
    method: "PUT",
    ...bucket,
    query: ["policy"],
    action: "s3:PutBucketPolicy",
    run: buckets.putBucketPolicy,
  },
  {
    name: "DeleteBucketPolicy",
    method: "DELETE",
    ...bucket,
    query: ["policy"],
    action: "s3:DeleteBucketPolicy",
    run: buckets.deleteBucketPolicy,
  },
  {
    name: "GetBucketCors",
    method: "GET",
    ...bucket,
    query: ["cors"],
    action: "s3:GetBucketCORS",
    run: buckets.getBucketCors,
  },
  {
    name: "PutBucketCors",
    method: "PUT",
    ...bucket,
    query: ["cors"],
    action: "s3:PutBucketCORS",
    run: buckets.putBucketCors,
  },
  {
    name: "DeleteBucketCors",
    method: "DELETE",
    ...bucket,
    query: ["cors"],
    action: "s3:PutBucketCORS",
    run: buckets.deleteBucketCors,
  },
  {
    name: "GetBucketAcl",
    method: "GET",
    ...bucket,
    query: ["acl"],
    action: "s3:GetBucketAcl",
    run: buckets.getBucketAcl,
  },
  {
    name: "PutBucketAcl",
    method: "PUT",
    ...bucket,
    query: ["acl"],
    action: "s3:PutBucketAcl",
    run: buckets.putBucketAcl,
  },
  {
    name: "GetBucketTagging",
    method: "GET",
    ...bucket,
    query: ["tagging"],
    action: "s3:GetBucketTagging",
    run: buckets.getBucketTagging,
  },
  {
    name: "PutBucketTagging",
    method: "PUT",
    ...bucket,
    query: ["tagging"],
    action: "s3:PutBucketTagging",
    run: buckets.putBucketTagging,
  },
  {
    name: "DeleteBucketTagging",
    method: "DELETE",
    ...bucket,
    query: ["tagging"],
    action: "s3:PutBucketTagging",
    run: buckets.deleteBucketTagging,
  },
  {
    name: "GetBucketLifecycleConfiguration",
    method: "GET",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:GetLifecycleConfiguration",
    run: buckets.getBucketLifecycle,
  },
  {
    name: "PutBucketLifecycleConfiguration",
    method: "PUT",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:PutLifecycleConfiguration",
    run: buckets.putBucketLifecycle,
  },
  {
    name: "DeleteBucketLifecycle",
    method: "DELETE",
    ...bucket,
    query: ["lifecycle"],
    action: "s3:PutLifecycleConfiguration",
    run: buckets.deleteBucketLifecycle,
  },

  {
    name: "ListObjectVersions",
    method: "GET",
    ...bucket,
    query: ["versions"],
    action: "s3:ListBucketVersions",
    run: listObjectVersions,
  },
  {
    name: "ListMultipartUploads",
    method: "GET",
    ...bucket,
    query: ["uploads"],
    action: "s3:ListBucketMultipartUploads",
    run: listMultipartUploads,
  },
  {
    name: "ListObjectsV2",
    method: "GET",
    ...bucket,
    query: ["list-type=2"],
    action: "s3:ListBucket",
    run: listObjectsV2,
  },
  { name: "ListObjects", method: "GET", ...bucket, action: "s3:ListBucket", run: listObjects },
  { name: "HeadBucket", method: "HEAD", ...bucket, action: "s3:ListBucket", run: buckets.headBucket },
  {
    name: "CreateBucket",
    method: "PUT",
    ...bucket,
    action: "s3:CreateBucket",
    run: buckets.createBucket,
  },
  {
    name: "DeleteBucket",
    method: "DELETE",
    ...bucket,
    action: "s3:DeleteBucket",
    run: buckets.deleteBucket,
  },
  { name: "DeleteObjects", method: "POST", ...bucket, query: ["delete"], action: "s3:DeleteObject" },
  { name: "PostObject", method: "POST", ...bucket, action: "s3:PutObject" },

  {
    name: "GetObjectTagging",
    method: "GET",
    ...object,
    query: ["tagging"],
    action: "s3:GetObjectTagging",
    run: objects.getObjectTagging,
  },
  {
    name: "PutObjectTagging",
    method: "PUT",
    ...object,
    query: ["tagging"],
    action: "s3:PutObjectTagging",
    run: objects.putObjectTagging,
  },
  {
    name: "DeleteObjectTagging",
    method: "DELETE",
    ...object,
    query: ["tagging"],
    action: "s3:DeleteObjectTagging",
    run: objects.deleteObjectTagging,
  },
  {
    name: "GetObjectAcl",
    method: "GET",
    ...object,
    query: ["acl"],
    action: "s3:GetObjectAcl",
    run: objects.getObjectAcl,
  },
  {
    name: "PutObjectAcl",
    method: "PUT",
    ...object,
    query: ["acl"],
    action: "s3:PutObjectAcl",
    run: objects.putObjectAcl,
  },
  {
    name: "GetObjectAttributes",
    method: "GET",
    ...object,
    query: ["attributes"],
    action: "s3:GetObjectAttributes",
    run: objects.getObjectAttributes,
  },
  {
    name: "ListParts",
    method: "GET",
    ...object,
    query: ["uploadId"],
    action: "s3:ListMultipartUploadParts",
    run: listParts,
  },
  {
    name: "CreateMultipartUpload",
    method: "POST",
    ...object,
    query: ["uploads"],
    action: "s3:PutObject",
    run: createMultipartUpload,
  },
  {
    name: "UploadPartCopy",
    method: "PUT",
    ...object,
    query: ["partNumber", "uploadId"],
    header: "x-amz-copy-source",
    action: "s3:PutObject",
    run: uploadPartCopy,
  },
  {
    name: "UploadPart",
    method: "PUT",
    ...object,
    query: ["partNumber", "uploadId"],
    action: "s3:PutObject",
    run: uploadPart,
  },
  {
    name: "CompleteMultipartUpload",
    method: "POST",
    ...object,
    query: ["uploadId"],
    action: "s3:PutObject",
    run: completeMultipartUpload,
  },
  {
    name: "AbortMultipartUpload",
    method: "DELETE",
    ...object,
    query: ["uploadId"],
    action: "s3:AbortMultipartUpload",
    run: abortMultipartUpload,
  },
  {
    name: "CopyObject",
    method: "PUT",
    ...object,
    header: "x-amz-copy-source",
    action: "s3:PutObject",
    run: copyObject,
  },
  { name: "PutObject", method: "PUT", ...object, action: "s3:PutObject", run: objects.putObject },
  {
    name: "GetObject",
    method: "GET",
    ...object,
    action: "s3:GetObject",
    run: objects.getObject,
  },
  {
    name: "HeadObject",
    method: "HEAD",
    ...object,
    action: "s3:GetObject",
    run: objects.getObject,
  },
  {
    name: "DeleteObject",
    method: "DELETE",
    ...object,
    action: "s3:DeleteObject",
    run: objects.deleteObject,
  },
];

/** Query parameters of unsupported features, and the features' names. They are rejected with NotImplemented. */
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
const plainOperations = byKind(operations.filter(({ query = [] }) => query.length === 0));

/** Fails with MethodNotAllowed. `request-checks.ts` checks the other parameters. */
export function operationOf({ method, bucket, key, query, headers }: S3Request): S3Operation {
  const on = bucket === "" ? "service" : key === "" ? "bucket" : "object";
  const found = (query.size === 0 ? plainOperations : allOperations)[on].get(method)?.find(
    (one) =>
      (one.header === undefined || headers[one.header] !== undefined) &&
      (one.query ?? []).every((parameter) => {
        const [name = "", value] = parameter.split("=");
        return query.has(name) && (value === undefined || query.get(name) === value);
      }),
  );
  if (found !== undefined) return found;
  throw new S3Error("MethodNotAllowed", on === "service" ? `${method} needs a bucket. ${PATH_STYLE_HINT}` : undefined);
}
