/** The operations on ACLs, public access blocks and ownership controls. Policies are in `bucket-operations.ts`. */
import type { BucketInfo, BucketSettings } from "../../fs/objects/object-store.ts";
import { blockFlags } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childOf, onlyChildren, readXml, textOf } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument } from "../../wire/aws/xml-writer.ts";
import { checkNewAcl, checkOwnership, effectiveAcl, ownerships } from "./access-settings.ts";
import { type AclScope, aclDocument, aclOfHeaders, hasGrantHeader, ownerIn, readAcl } from "./acl.ts";
import { receiveOptionalText, receiveText } from "./body.ts";
import { documentIn, storeDocument } from "./bucket-operations.ts";
import {
  nameOf,
  noContent,
  type S3Context,
  type S3Request,
  type S3Response,
  versionOf,
  versionText,
  xmlResponse,
} from "./s3-request.ts";

const XML_BYTES_MAX = 64 * 1024;

/** The ACL of an object that a request creates, with its owner. Fails as `aclOfHeaders` and `checkNewAcl` do. */
export function aclOfUpload(
  { labelOf }: S3Context,
  { caller, headers }: S3Request,
  { owner: bucketOwner, settings }: BucketInfo & { readonly settings: BucketSettings },
): string | undefined {
  const { ownership } = settings.documents;
  const isWriters =
    ownership === "ObjectWriter" ||
    (ownership === "BucketOwnerPreferred" && headers["x-amz-acl"] !== "bucket-owner-full-control");
  const writer = isWriters ? nameOf(caller) : "";
  const acl = aclOfHeaders(headers, {
    bucketOwner,
    labelOf,
    owner: writer === "" || writer === bucketOwner ? undefined : caller.access.labelOf(writer),
  });
  if (acl !== undefined) checkNewAcl(settings, acl);
  return acl;
}

/** The ACL is in the headers or in the body. */
async function aclOfRequest({ kernels }: S3Context, request: S3Request, scope: AclScope): Promise<string> {
  const { headers } = request;
  const acl = headers["x-amz-acl"] !== undefined || hasGrantHeader(headers) ? aclOfHeaders(headers, scope) : undefined;
  const text = await receiveOptionalText(kernels, request, XML_BYTES_MAX);
  if (acl === undefined) return await readAcl(text, scope);
  if (text === "") return acl;
  throw new S3Error("InvalidRequest", "An ACL may be in the headers or in the body, but not in both");
}

export async function getBucketAcl({ store }: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const { owner, settings } = await store.bucket(bucket);
  return xmlResponse(aclDocument(owner, settings.documents["acl"]));
}

export async function putBucketAcl(context: S3Context, request: S3Request): Promise<S3Response> {
  const { owner: bucketOwner } = await context.store.bucket(request.bucket);
  const acl = await aclOfRequest(context, request, { bucketOwner, labelOf: context.labelOf });
  await storeDocument(context, request.bucket, "acl", acl, (settings) => checkNewAcl(settings, acl));
  return { status: 200 };
}

export async function getObjectAcl({ store }: S3Context, { bucket, key, query }: S3Request): Promise<S3Response> {
  const [{ info }, { owner, settings }] = await Promise.all([
    store.get({ bucket, key }, versionOf(query)),
    store.bucket(bucket),
  ]);
  return xmlResponse(aclDocument(owner, effectiveAcl(settings, info.acl)), {
    "x-amz-version-id": versionText(info.versionId),
  });
}

export async function putObjectAcl(context: S3Context, request: S3Request): Promise<S3Response> {
  const { store, labelOf } = context;
  const { bucket, key, query } = request;
  const [{ info }, { owner: bucketOwner, settings }] = await Promise.all([
    store.get({ bucket, key }, versionOf(query)),
    store.bucket(bucket),
  ]);
  const acl = await aclOfRequest(context, request, {
    bucketOwner,
    labelOf,
    owner: ownerIn(effectiveAcl(settings, info.acl)),
  });
  checkNewAcl((await store.bucket(bucket)).settings, acl); // s3/authorize-when-read
  // The ACL names the owner of this version, so it must not reach one that has been written since.
  const options = { ...versionOf(query), conditions: { ifMatch: info.etag } };
  const { versionId } = await store.setAttributes({ bucket, key }, { acl }, options);
  return { status: 200, headers: { "x-amz-version-id": versionText(versionId) } };
}

export async function getPublicAccessBlock(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const set = await documentIn(context, bucket, "public-access-block", "NoSuchPublicAccessBlockConfiguration");
  return xmlResponse(
    xmlDocument(
      "PublicAccessBlockConfiguration",
      blockFlags.map((flag) => field(flag, set.includes(flag))),
    ),
  );
}

export async function putPublicAccessBlock(context: S3Context, request: S3Request): Promise<S3Response> {
  const root = await readXml(
    await receiveText(context.kernels, request, XML_BYTES_MAX),
    "PublicAccessBlockConfiguration",
  );
  onlyChildren(root, blockFlags);
  if (root.children.some(({ text }) => !/^(true|false)$/i.test(text.trim()))) throw new S3Error("MalformedXML");
  const set = blockFlags.filter((flag) => textOf(root, flag)?.toLowerCase() === "true");
  await storeDocument(context, request.bucket, "public-access-block", set.join());
  return { status: 200 };
}

export async function deletePublicAccessBlock(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await storeDocument(context, bucket, "public-access-block", undefined);
  return noContent;
}

export async function getBucketOwnershipControls(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  const ownership = await documentIn(context, bucket, "ownership", "OwnershipControlsNotFoundError");
  return xmlResponse(xmlDocument("OwnershipControls", element("Rule", field("ObjectOwnership", ownership))));
}

export async function putBucketOwnershipControls(context: S3Context, request: S3Request): Promise<S3Response> {
  const root = await readXml(await receiveText(context.kernels, request, XML_BYTES_MAX), "OwnershipControls");
  const ownership = ownerships.find((one) => one === textOf(childOf(root, "Rule"), "ObjectOwnership"));
  if (ownership === undefined || root.children.length > 1) throw new S3Error("MalformedXML");
  await storeDocument(context, request.bucket, "ownership", ownership, ({ documents }) =>
    checkOwnership({ ...documents, ownership }),
  );
  return { status: 200 };
}

export async function deleteBucketOwnershipControls(context: S3Context, { bucket }: S3Request): Promise<S3Response> {
  await storeDocument(context, bucket, "ownership", undefined);
  return noContent;
}
