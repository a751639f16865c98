/** A bucket that has one of everything, and a valid request for each S3 operation on it. For tests. */
import type { BucketSettings, ObjectStore } from "../../fs/objects/object-store.ts";
import type { RawCall } from "./s3-rig.ts";

export const SAMPLE_KEY = "dir/猫 é.txt";
export const SAMPLE_PATH: string = SAMPLE_KEY.split("/").map(encodeURIComponent).join("/");

export interface SampleBucket {
  readonly bucket: string;
  readonly uploadId: string;
  /** A version of `SAMPLE_KEY`, as a query has it: an old one if the bucket has versions. */
  readonly versionId: string;
}

const CORS =
  "<CORSConfiguration><CORSRule><AllowedOrigin>https://a.test</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
const TAGS = "<Tagging><TagSet><Tag><Key>größe</Key><Value>大</Value></Tag></TagSet></Tagging>";
const ETAG = "0123456789abcdef0123456789abcdef";
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {} };

let count = 0;

/** `locked`: the bucket has versioning and object lock, and the retention of the current version has ended. */
export async function sampleBucket(
  store: ObjectStore,
  versioning: BucketSettings["versioning"] | "locked" = "never",
): Promise<SampleBucket> {
  const bucket = `sample-${count++}`;
  const name = { bucket, key: SAMPLE_KEY };
  const content = { type: "inline", bytes: Buffer.from("precious") } as const;
  const checksum = { algorithm: "crc32", value: "AAAAAQ==", type: "full-object" } as const;
  const object = { ...NO_ATTRIBUTES, bucket, content, etag: ETAG, checksum, tags: { a: "1" } };
  await store.createBucket(bucket, { owner: "ada" });
  await store.changeBucket(bucket, (settings) => ({
    ...settings,
    versioning: versioning === "never" ? versioning : "enabled",
    tags: { a: "1" },
    isEncrypted: true,
    lifecycle: [{ id: "old", isEnabled: true, prefix: "logs/", tags: {}, expireAfterDays: 1 }],
    documents: {
      cors: CORS,
      policy: samplePolicy(bucket),
      "public-access-block": "",
      ownership: "BucketOwnerPreferred",
    },
    ...(versioning === "locked" && { objectLock: {} }),
  }));
  const [{ versionId }, uploadId] = await Promise.all([
    store.put({ ...object, ...name }),
    store.startUpload(name, { ...NO_ATTRIBUTES, owner: "ada" }),
  ]);
  if (versioning === "suspended") await store.changeBucket(bucket, (settings) => ({ ...settings, versioning }));
  const lock = { retention: { mode: "governance", untilMs: 0 }, legalHold: false } as const;
  await Promise.all([
    store.put({ ...object, ...name, ...(versioning === "locked" && { lock }) }),
    store.putPart({ ...name, uploadId }, { partNumber: 1, content, etag: ETAG }),
  ]);
  return { bucket, uploadId, versionId: versionId ?? "null" };
}

/** Everything that a request could change in a bucket. */
export async function stateOf(store: ObjectStore, bucket: string): Promise<string> {
  const [{ settings }, { versions }, { uploads }] = await Promise.all([
    store.bucket(bucket),
    store.listVersions({ bucket, limit: 100 }),
    store.listUploads({ bucket, limit: 100 }),
  ]);
  const parts = await Promise.all(uploads.map((upload) => store.listParts({ ...upload, bucket }, { limit: 100 })));
  return JSON.stringify({ settings, versions, parts });
}

function samplePolicy(bucket: string): string {
  const Statement = {
    Effect: "Allow",
    Principal: { AWS: "nobody" },
    Action: "s3:*",
    Resource: `arn:aws:s3:::${bucket}`,
  };
  return JSON.stringify({ Statement });
}

/** Elements inside each other. The last string is the text. */
export const nested = (...parts: readonly string[]): string =>
  parts.reduceRight((inner, name) => `<${name}>${inner}</${name}>`);

/** Requests by the name of their operation. Copies read `SAMPLE_KEY`. */
export function sampleRequests({ bucket, uploadId }: SampleBucket): Readonly<Record<string, RawCall>> {
  const on =
    (path: string) =>
    (method: string, query = "", body = "", headers: RawCall["headers"] = {}): RawCall => ({
      method,
      path: query === "" ? path : `${path}?${query}`,
      body: Buffer.from(body),
      headers,
    });
  const [onBucket, onObject] = [on(`/${bucket}`), on(`/${bucket}/${SAMPLE_PATH}`)];
  const upload = `uploadId=${encodeURIComponent(uploadId)}`;
  const source = { "x-amz-copy-source": `/${bucket}/${SAMPLE_PATH}` };
  const rule = "<Rule><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>";
  const part = `<Part><PartNumber>1</PartNumber><ETag>${ETAG}</ETag></Part>`;
  return {
    ListBuckets: on("/")("GET"),
    CreateBucket: on(`/${bucket}-new`)("PUT"),
    HeadBucket: onBucket("HEAD"),
    DeleteBucket: onBucket("DELETE"),
    GetBucketLocation: onBucket("GET", "location"),
    GetBucketVersioning: onBucket("GET", "versioning"),
    PutBucketVersioning: onBucket(
      "PUT",
      "versioning",
      "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    ),
    GetBucketPolicyStatus: onBucket("GET", "policyStatus"),
    GetBucketPolicy: onBucket("GET", "policy"),
    PutBucketPolicy: onBucket("PUT", "policy", samplePolicy(bucket).replace("nobody", "other")),
    DeleteBucketPolicy: onBucket("DELETE", "policy"),
    GetBucketEncryption: onBucket("GET", "encryption"),
    PutBucketEncryption: onBucket(
      "PUT",
      "encryption",
      nested(
        "ServerSideEncryptionConfiguration",
        "Rule",
        "ApplyServerSideEncryptionByDefault",
        "SSEAlgorithm",
        "AES256",
      ),
    ),
    DeleteBucketEncryption: onBucket("DELETE", "encryption"),
    GetBucketCors: onBucket("GET", "cors"),
    PutBucketCors: onBucket("PUT", "cors", CORS.replace("GET", "PUT")),
    DeleteBucketCors: onBucket("DELETE", "cors"),
    GetBucketAcl: onBucket("GET", "acl"),
    PutBucketAcl: onBucket("PUT", "acl", "", { "x-amz-acl": "public-read" }),
    GetPublicAccessBlock: onBucket("GET", "publicAccessBlock"),
    PutPublicAccessBlock: onBucket(
      "PUT",
      "publicAccessBlock",
      nested("PublicAccessBlockConfiguration", "BlockPublicPolicy", "true"),
    ),
    DeletePublicAccessBlock: onBucket("DELETE", "publicAccessBlock"),
    GetBucketOwnershipControls: onBucket("GET", "ownershipControls"),
    PutBucketOwnershipControls: onBucket(
      "PUT",
      "ownershipControls",
      nested("OwnershipControls", "Rule", "ObjectOwnership", "ObjectWriter"),
    ),
    DeleteBucketOwnershipControls: onBucket("DELETE", "ownershipControls"),
    GetObjectLockConfiguration: onBucket("GET", "object-lock"),
    PutObjectLockConfiguration: onBucket(
      "PUT",
      "object-lock",
      nested("ObjectLockConfiguration", "ObjectLockEnabled", "Enabled"),
    ),
    GetObjectRetention: onObject("GET", "retention"),
    PutObjectRetention: onObject("PUT", "retention", nested("Retention", "")),
    GetObjectLegalHold: onObject("GET", "legal-hold"),
    PutObjectLegalHold: onObject("PUT", "legal-hold", nested("LegalHold", "Status", "ON")),
    GetBucketTagging: onBucket("GET", "tagging"),
    PutBucketTagging: onBucket("PUT", "tagging", TAGS),
    DeleteBucketTagging: onBucket("DELETE", "tagging"),
    GetBucketLifecycleConfiguration: onBucket("GET", "lifecycle"),
    PutBucketLifecycleConfiguration: onBucket(
      "PUT",
      "lifecycle",
      `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`,
    ),
    DeleteBucketLifecycle: onBucket("DELETE", "lifecycle"),
    GetBucketNotificationConfiguration: onBucket("GET", "notification"),
    PutBucketNotificationConfiguration: onBucket("PUT", "notification", "<NotificationConfiguration/>"),
    ListObjectVersions: onBucket("GET", "versions"),
    ListMultipartUploads: onBucket("GET", "uploads"),
    ListObjectsV2: onBucket("GET", "list-type=2"),
    ListObjects: onBucket("GET"),
    DeleteObjects: onBucket("POST", "delete", `<Delete><Object><Key>${SAMPLE_KEY}</Key></Object></Delete>`),
    PostObject: onBucket("POST", "", formBody({ key: SAMPLE_KEY }), FORM_HEADERS),
    GetObjectTagging: onObject("GET", "tagging"),
    PutObjectTagging: onObject("PUT", "tagging", TAGS),
    DeleteObjectTagging: onObject("DELETE", "tagging"),
    GetObjectAcl: onObject("GET", "acl"),
    PutObjectAcl: onObject("PUT", "acl", "", { "x-amz-acl": "public-read" }),
    GetObjectAttributes: onObject("GET", "attributes", "", { "x-amz-object-attributes": "ETag,ObjectParts" }),
    ListParts: onObject("GET", upload),
    CreateMultipartUpload: onObject("POST", "uploads"),
    UploadPartCopy: onObject("PUT", `partNumber=2&${upload}`, "", source),
    UploadPart: onObject("PUT", `partNumber=2&${upload}`, "new"),
    CompleteMultipartUpload: onObject("POST", upload, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`),
    AbortMultipartUpload: onObject("DELETE", upload),
    CopyObject: onObject("PUT", "", "", {
      ...source,
      "x-amz-metadata-directive": "REPLACE",
      "x-amz-tagging-directive": "REPLACE",
    }),
    PutObject: onObject("PUT", "", "new"),
    GetObject: onObject("GET"),
    HeadObject: onObject("HEAD"),
    DeleteObject: onObject("DELETE"),
  };
}

export function sampleRequest(sample: SampleBucket, operation: string): RawCall {
  const request = sampleRequests(sample)[operation];
  if (request === undefined) throw new Error(`Cannot test ${operation}: it has no sample request`);
  return request;
}

export const withParameter = (call: RawCall, parameter: string): RawCall => ({
  ...call,
  path: `${call.path}${call.path.includes("?") ? "&" : "?"}${parameter}`,
});

export const withHeaders = (call: RawCall, headers: RawCall["headers"]): RawCall => ({
  ...call,
  headers: { ...call.headers, ...headers },
});

export const FORM_HEADERS = { "content-type": "multipart/form-data; boundary=edge" } as const;

/** A form with these fields, and a file that contains `new`. */
export function formBody(fields: Readonly<Record<string, string>>, filename = "a.txt"): string {
  const parts = Object.entries(fields).map(([name, value]) => `name="${name}"\r\n\r\n${value}`);
  parts.push(`name="file"; filename="${filename}"\r\n\r\nnew`);
  return `${parts.map((part) => `--edge\r\nContent-Disposition: form-data; ${part}\r\n`).join("")}--edge--\r\n`;
}
