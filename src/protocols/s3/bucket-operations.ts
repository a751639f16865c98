/** Buckets and their settings. */

import { POLICY_BYTES_MAX, parsePolicy } from "../../access/policy/policy.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { isBlocked, isBucketVisible, POLICY_LABELS } from "../../services/files/permission.ts";
import { S3Error, type S3ErrorCode } from "../../wire/aws/s3-error.ts";
import { childOf, onlyChildren, readXml, textOf } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";
import { blocked, checkOwnership, ownerships } from "./access-settings.ts";
import { aclOfHeaders, ownerXml } from "./acl.ts";
import { receiveOptionalText, receiveText } from "./body.ts";
import { corsDocument, readCors } from "./cors.ts";
import { lifecycleDocument, readLifecycle } from "./lifecycle.ts";
import { readToken, tokenOf } from "./list-operations.ts";
import { flagOf } from "./lock-operations.ts";
import {
  nameOf,
  noContent,
  numberIn,
  type S3Context,
  type S3Request,
  type S3Response,
  xmlResponse,
} from "./s3-request.ts";
import { readTags, tagsDocument, tagsIn } from "./tags.ts";

const XML_BYTES_MAX = 256 * 1024;

const LISTED_BUCKETS_MAX = 10_000;

export async function listBuckets({ store, region }: S3Context, { caller, query }: S3Request): Promise<S3Response> {
  if (caller.type === "anonymous") throw new S3Error("AccessDenied");
  const prefix = query.get("prefix");
  const limit = numberIn(query, "max-buckets", { min: 1, max: LISTED_BUCKETS_MAX });
  const token = query.get("continuation-token") ?? "";
  const after = token === "" ? "" : readToken(token);
  const all = (query.get("bucket-region") ?? region) === region ? await store.listBuckets() : [];
  const found = all.filter(
    ({ name }) => name > after && name.startsWith(prefix ?? "") && isBucketVisible(caller, name),
  );
  const page = found.slice(0, limit);
  return xmlResponse(
    xmlDocument(
      "ListAllMyBucketsResult",
      ownerXml(nameOf(caller)),
      element(
        "Buckets",
        page.map(({ name, createdMs }) =>
          element(
            "Bucket",
            field("Name", name),
            field("CreationDate", xmlTime(createdMs)),
            field("BucketRegion", region),
          ),
        ),
      ),
      field("ContinuationToken", page.length < found.length ? tokenOf(page.at(-1)?.name ?? "") : undefined),
      field("Prefix", prefix),
    ),
  );
}

export async function createBucket({ store, kernels, labelOf }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, caller, headers } = request;
  const owner = nameOf(caller);
  const acl = aclOfHeaders(headers, { bucketOwner: owner, labelOf });
  const ownership = headers["x-amz-object-ownership"];
  if (ownership !== undefined && !ownerships.some((one) => one === ownership)) {
    throw new S3Error("InvalidArgument", `x-amz-object-ownership must be one of ${ownerships.join(", ")}`);
  }
  const documents = { ...(acl !== undefined && { acl }), ...(ownership !== undefined && { ownership }) };
  checkOwnership(documents);
  const lock =
    flagOf(headers, "x-amz-bucket-object-lock-enabled") && ({ versioning: "enabled", objectLock: {} } as const);
  const text = await receiveOptionalText(kernels, request, XML_BYTES_MAX);
  const configuration = text === "" ? undefined : await readXml(text, "CreateBucketConfiguration");
  onlyChildren(configuration, ["LocationConstraint", "Tags"]); // any region is accepted
  const tagSet = childOf(configuration, "Tags");
  const tags = tagSet === undefined ? {} : tagsIn(tagSet, "bucket");
  await store.createBucket(bucket, { owner, settings: { documents, tags, ...lock } });
  return { status: 200, headers: { location: `/${bucket}` } };
}

export async function headBucket({ store, region }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await store.bucket(bucket);
  return { status: 200, headers: { "x-amz-bucket-region": region, "content-type": "application/xml" } };
}

export async function deleteBucket({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await store.deleteBucket(bucket);
  return noContent;
}

/** Clients read an empty value as us-east-1. */
export async function getBucketLocation({ region }: S3Context): Promise<S3Response> {
  return xmlResponse(xmlDocument("LocationConstraint", region === "us-east-1" ? [] : [field("Region", region)]));
}

// ---------------------------------------------------------------- versioning, tags, lifecycle

export async function getBucketVersioning({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const { versioning } = (await store.bucket(bucket)).settings;
  const status = { never: undefined, enabled: "Enabled", suspended: "Suspended" }[versioning];
  return xmlResponse(xmlDocument("VersioningConfiguration", field("Status", status)));
}

export async function putBucketVersioning({ store, kernels }: S3Context, request: S3Request): Promise<S3Response> {
  const root = await readXml(await receiveText(kernels, request, XML_BYTES_MAX), "VersioningConfiguration");
  onlyChildren(root, ["Status", "MfaDelete", "MFADelete"]);
  const status = textOf(root, "Status");
  if (status !== "Enabled" && status !== "Suspended") throw new S3Error("MalformedXML");
  if ((textOf(root, "MfaDelete") ?? textOf(root, "MFADelete")) === "Enabled")
    throw new S3Error("NotImplemented", "MFA delete is not supported");
  const versioning = status === "Enabled" ? "enabled" : "suspended";
  await store.changeBucket(request.bucket, (settings) => ({ ...settings, versioning }));
  return { status: 200 };
}

export async function getBucketTagging({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const { tags } = (await store.bucket(bucket)).settings;
  if (Object.keys(tags).length === 0) throw new S3Error("NoSuchTagSet");
  return xmlResponse(tagsDocument(tags));
}

export async function putBucketTagging({ store, kernels }: S3Context, request: S3Request): Promise<S3Response> {
  const tags = await readTags(await receiveText(kernels, request, XML_BYTES_MAX), "bucket");
  await store.changeBucket(request.bucket, (settings) => ({ ...settings, tags }));
  return noContent;
}

export async function deleteBucketTagging({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await store.changeBucket(bucket, (settings) => ({ ...settings, tags: {} }));
  return noContent;
}

export async function getBucketLifecycle({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const { lifecycle } = (await store.bucket(bucket)).settings;
  if (lifecycle.length === 0) throw new S3Error("NoSuchLifecycleConfiguration");
  return xmlResponse(lifecycleDocument(lifecycle));
}

export async function putBucketLifecycle({ store, kernels }: S3Context, request: S3Request): Promise<S3Response> {
  const lifecycle = await readLifecycle(await receiveText(kernels, request, XML_BYTES_MAX));
  await store.changeBucket(request.bucket, (settings) => ({ ...settings, lifecycle }));
  return { status: 200 };
}

export async function deleteBucketLifecycle({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await store.changeBucket(bucket, (settings) => ({ ...settings, lifecycle: [] }));
  return noContent;
}

// ---------------------------------------------------------------- documents that only the protocol reads

type DocumentName = "policy" | "cors" | "acl" | "public-access-block" | "ownership";

const documentOf = ({ documents }: BucketSettings, name: DocumentName): string | undefined => documents[name];

/** `check` sees the settings in the transaction, and may reject the change. */
export async function storeDocument(
  { store }: Pick<S3Context, "store">,
  bucket: string,
  name: DocumentName,
  text: string | undefined,
  check?: (settings: BucketSettings) => void,
): Promise<void> {
  await store.changeBucket(bucket, (settings) => {
    check?.(settings);
    const { [name]: _, ...others } = settings.documents;
    return { ...settings, documents: text === undefined ? others : { ...others, [name]: text } };
  });
}

export async function documentIn(
  { store }: S3Context,
  bucket: string,
  name: DocumentName,
  missing: S3ErrorCode,
): Promise<string> {
  const text = documentOf((await store.bucket(bucket)).settings, name);
  if (text === undefined) throw new S3Error(missing);
  return text;
}

export async function getBucketPolicy(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const text = await documentIn(context, bucket, "policy", "NoSuchBucketPolicy");
  return { status: 200, headers: { "content-type": "application/json" }, body: text };
}

export async function getBucketPolicyStatus(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const policy = parsePolicy(await documentIn(context, bucket, "policy", "NoSuchBucketPolicy"), bucket);
  return xmlResponse(xmlDocument("PolicyStatus", field("IsPublic", policy.isPublic)));
}

export async function putBucketPolicy(context: S3Context, request: S3Request): Promise<S3Response> {
  const text = await receiveText(context.kernels, request, POLICY_BYTES_MAX);
  const { isPublic, users } = parsePolicy(text, request.bucket);
  const labels = [...users].map((name) => request.caller.access.labelOf(name)).filter((label) => !users.has(label));
  await context.store.changeBucket(request.bucket, (settings) => {
    if (isPublic && isBlocked(settings, "BlockPublicPolicy")) throw blocked("BlockPublicPolicy");
    const { [POLICY_LABELS]: _, ...others } = settings.documents;
    const documents = { ...others, policy: text, ...(labels.length > 0 && { [POLICY_LABELS]: labels.join(" ") }) };
    return { ...settings, documents };
  });
  return noContent;
}

export async function deleteBucketPolicy(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await storeDocument(context, bucket, "policy", undefined);
  return noContent;
}

export async function getBucketCors(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  return xmlResponse(await documentIn(context, bucket, "cors", "NoSuchCORSConfiguration"));
}

/** Stores the rules serialized again, so the stored XML always parses. */
export async function putBucketCors(context: S3Context, request: S3Request): Promise<S3Response> {
  const rules = await readCors(await receiveText(context.kernels, request, XML_BYTES_MAX));
  await storeDocument(context, request.bucket, "cors", corsDocument(rules));
  return { status: 200 };
}

export async function deleteBucketCors(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await storeDocument(context, bucket, "cors", undefined);
  return noContent;
}
