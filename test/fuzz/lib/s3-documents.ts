/** The optional parts of S3 requests, which `protocols/testing/s3-samples.ts` leaves out. */
import { hash } from "node:crypto";
import { nested } from "../../../src/protocols/testing/s3-samples.ts";

const DATE = "Tue, 01 Jan 2030 00:00:00 GMT";
const ISO_DATE = "2030-01-01T00:00:00.000Z";
const customerKey = (prefix: string): Readonly<Record<string, string>> => ({
  [`${prefix}server-side-encryption-customer-algorithm`]: "AES256",
  [`${prefix}server-side-encryption-customer-key`]: btoa("k".repeat(32)),
  [`${prefix}server-side-encryption-customer-key-md5`]: hash("md5", "k".repeat(32), "base64"),
});
const each = (prefix: string, headers: Readonly<Record<string, string>>): Readonly<Record<string, string>>[] =>
  Object.entries(headers).map(([name, value]) => ({ [prefix + name]: value }));
const conditions = {
  "if-match": '"a", W/"b"',
  "if-none-match": "*",
  "if-modified-since": DATE,
  "if-unmodified-since": DATE,
};

/** Each item is a group of headers that belong together. */
export const optionalHeaders: readonly Readonly<Record<string, string>>[] = [
  ...[customerKey("x-amz-"), customerKey("x-amz-copy-source-")],
  ...[...each("", conditions), ...each("x-amz-copy-source-", { ...conditions, range: "bytes=1-4" })],
  { "x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": ISO_DATE },
  { origin: "https://a.test", "access-control-request-method": "GET", "access-control-request-headers": "a, b" },
  { range: "bytes=-3", "if-range": DATE },
  ...each("", { range: "bytes=1-4", expires: DATE, "content-type": "text/plain; a=b", "cache-control": "max-age=1" }),
  ...each("", {
    "content-disposition": 'attachment; filename="é"',
    "content-encoding": "gzip",
    expect: "100-continue",
  }),
  ...each("x-amz-", {
    ...{ acl: "public-read", "grant-read": 'id="ada", uri="http://acs.amazonaws.com/groups/global/AllUsers"' },
    ...{ "meta-a": "=?UTF-8?B?w6k=?=", tagging: "a=1&b=%C3%A9", "storage-class": "STANDARD", "max-parts": "1" },
    ...{ "checksum-algorithm": "CRC32", "checksum-mode": "ENABLED", "checksum-type": "FULL_OBJECT" },
    ...{ "checksum-crc32": "a+NERQ==", "mp-object-size": "8", "part-number-marker": "1", "if-match-size": "8" },
    ...{ "if-match-last-modified-time": DATE, "if-match-initiated-time": DATE, "expected-bucket-owner": "ada" },
    ...{ "object-lock-legal-hold": "ON", "bypass-governance-retention": "true", "security-token": "a.b" },
    ...{ "server-side-encryption": "AES256", "bucket-object-lock-enabled": "true", "object-ownership": "ObjectWriter" },
  }),
];

export const listParameters: readonly string[] = [
  ..."prefix=dir/ delimiter=/ marker=dir start-after=dir key-marker=dir max-keys=1 max-uploads=1 max-parts=1".split(
    " ",
  ),
  ..."continuation-token=ZGlyLw encoding-type=url fetch-owner=true part-number-marker=1 max-buckets=1".split(" "),
  ..."key-marker=dir&version-id-marker=null key-marker=dir&upload-id-marker=1".split(" "),
];
export const objectParameters: readonly string[] = [
  ...["partNumber=1", "response-content-type=a/b", "response-content-disposition=inline", "response-expires=0"],
];

export const policyOf = (bucket: string, isIdentity: boolean): object => ({
  Version: "2012-10-17",
  Statement: ["Allow", "Deny"].map((Effect) => ({
    ...{ Effect, Sid: Effect, ...(!isIdentity && { Principal: Effect === "Allow" ? "*" : { AWS: ["other"] } }) },
    Action: ["s3:Get*", "s3:ListBucket"],
    Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/\${aws:username}/?*`],
    Condition: {
      ...{ StringLikeIfExists: { "s3:prefix": ["dir/*"] }, IpAddress: { "aws:SourceIp": ["127.0.0.0/8", "::1/128"] } },
      ...{ DateLessThan: { "aws:CurrentTime": ISO_DATE }, NumericLessThan: { "s3:max-keys": 10 } },
      ...{ Bool: { "aws:SecureTransport": "false" }, Null: { "aws:Referer": true } },
    },
  })),
});

const list = (fields: Readonly<Record<string, string>>): string =>
  Object.entries(fields)
    .map(([name, value]) => nested(name, value))
    .join("");
const TAG = list({ Key: "a", Value: "&amp;&#233;<![CDATA[1]]>" });
const GRANTEE =
  '<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>ada</ID></Grantee>';
const ACL = nested(
  "AccessControlPolicy",
  list({
    Owner: nested("ID", "ada"),
    AccessControlList: nested("Grant", GRANTEE + nested("Permission", "FULL_CONTROL")),
  }),
);
const rule = {
  ...{ ID: "r", Status: "Enabled", Expiration: nested("Date", ISO_DATE) },
  Filter: nested("And", list({ Prefix: "logs/", Tag: TAG, ObjectSizeGreaterThan: "1", ObjectSizeLessThan: "9" })),
  NoncurrentVersionExpiration: list({ NoncurrentDays: "2", NewerNoncurrentVersions: "3" }),
};
const cleanUp = {
  ...{ Prefix: "", Status: "Enabled", Expiration: nested("ExpiredObjectDeleteMarker", "true") },
  AbortIncompleteMultipartUpload: nested("DaysAfterInitiation", "1"),
};
const cors = {
  AllowedOrigin: "https://*.test",
  AllowedMethod: "GET",
  AllowedHeader: "*",
  ExposeHeader: "a",
  MaxAgeSeconds: "1",
};
const queue = {
  ...{ Id: "n", Queue: "arn:aws:sqs:us-east-1:000000000000:hook", Event: "s3:ObjectCreated:*" },
  Filter: nested("S3Key", "FilterRule", list({ Name: "prefix", Value: "dir/" })),
};

/** By the name of their operation. */
export const fullBodies: Readonly<Record<string, string>> = {
  ...{ PutBucketAcl: ACL, PutObjectAcl: ACL },
  CreateBucket: `<?xml version="1.0"?><!-- a -->${nested("CreateBucketConfiguration", "LocationConstraint", "us-east-1")}`,
  PutBucketLifecycleConfiguration: nested(
    "LifecycleConfiguration",
    nested("Rule", list(rule)) + nested("Rule", list(cleanUp)),
  ),
  PutBucketCors: nested("CORSConfiguration", "CORSRule", list(cors)),
  PutBucketNotificationConfiguration: nested("NotificationConfiguration", "QueueConfiguration", list(queue)),
  PutObjectTagging: nested("Tagging", "TagSet", "Tag", TAG),
  PutObjectRetention: nested("Retention", list({ Mode: "GOVERNANCE", RetainUntilDate: ISO_DATE })),
  PutObjectLockConfiguration: nested(
    "ObjectLockConfiguration",
    list({ ObjectLockEnabled: "Enabled", Rule: nested("DefaultRetention", list({ Mode: "GOVERNANCE", Days: "1" })) }),
  ),
  DeleteObjects: nested(
    "Delete",
    list({
      Quiet: "true",
      Object: list({ Key: "a", VersionId: "null", ETag: "*", Size: "8", LastModifiedTime: DATE }),
    }),
  ),
};
