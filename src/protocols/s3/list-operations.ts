/**
 * Listings: objects (both versions of the operation), object versions, and multipart uploads.
 * Source  "ListObjectsV2", "ListObjects", "ListObjectVersions" and "ListMultipartUploads" of the Amazon S3 API
 *         reference.
 *
 * s3-list/each-entry-once. The pages of a listing have each entry once, in the order of UTF-8 bytes, for every page
 *     size.
 */
import type { Checksum, ObjectInfo, ObjectPage, ObjectStore, ObjectVersion } from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { encode as uriEncode } from "../../wire/aws/signature.ts";
import {
  element,
  escaped,
  field,
  joined,
  many,
  type Xml,
  xml,
  xmlDocument,
  xmlTime,
} from "../../wire/aws/xml-writer.ts";
import { effectiveAcl } from "./access-settings.ts";
import { ownerIn, ownerXml } from "./acl.ts";
import { checksumNames, typeText } from "./checksums.ts";
import { numberIn, type S3Context, type S3Request, type S3Response, versionText, xmlResponse } from "./s3-request.ts";

const ROWS_MAX = 1_000;

/** The fields that all listings share. */
interface Paging {
  readonly limit: number;
  readonly prefix: string;
  readonly delimiter: string | undefined;
  /** Keys may contain characters that XML forbids; with `encoding-type=url` they are URL-encoded. */
  readonly encode: (text: string) => string;
  /** Echoes the request. */
  readonly fields: readonly Xml[];
}

/** A missing value, and an empty delimiter, mean the same to S3. */
function pagingOf({ bucket, query }: S3Request, limitName: string): Paging {
  const encoding = query.get("encoding-type");
  if (encoding !== undefined && encoding !== "url")
    throw new S3Error("InvalidArgument", "Invalid Encoding Method specified in Request");
  const encode = encoding === undefined ? (text: string) => text : urlEncoded;
  const limit = Math.min(ROWS_MAX, numberIn(query, limitName, { min: 0, max: 2 ** 31 - 1 }) ?? ROWS_MAX);
  const prefix = query.get("prefix") ?? "";
  const delimiter = query.get("delimiter") === "" ? undefined : query.get("delimiter");
  const fields = [
    field(limitName === "max-uploads" ? "Bucket" : "Name", bucket),
    field("Prefix", encode(prefix)),
    field("Delimiter", delimiter === undefined ? undefined : encode(delimiter)),
    field(limitName === "max-uploads" ? "MaxUploads" : "MaxKeys", limit),
    field("EncodingType", encoding),
  ];
  return { limit, prefix, delimiter, encode, fields };
}

/** Spaces become `%20`, which all clients decode; some of them do not decode `+`. */
function urlEncoded(text: string): string {
  return uriEncode(text.toWellFormed()).replaceAll("%2F", "/");
}

const optional = <Name extends string>(name: Name, value: string | undefined): { readonly [Key in Name]?: string } =>
  (value === undefined ? {} : { [name]: value }) as { readonly [Key in Name]?: string }; // the only key is `name`

/** S3 responds to `max-keys=0` with an empty listing that is not truncated. */
const emptyPage: ObjectPage = { objects: [], prefixes: [], next: undefined };

export async function listObjectsV2({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, query } = request;
  const { limit, prefix, delimiter, encode, fields } = pagingOf(request, "max-keys");
  const token = query.get("continuation-token");
  const startAfter = query.get("start-after");
  const range =
    token === undefined || token === ""
      ? optional("after", startAfter === "" ? undefined : startAfter)
      : { continuation: readToken(token) };
  const page =
    limit === 0
      ? emptyPage
      : await store.list({ bucket, prefix, limit, ...optional("delimiter", delimiter), ...range });
  const owner = query.get("fetch-owner") === "true" ? await ownersIn(store, bucket) : undefined;
  return xmlResponse(
    xmlDocument(
      "ListBucketResult",
      fields,
      field("KeyCount", page.objects.length + page.prefixes.length),
      field("IsTruncated", page.next !== undefined),
      field("ContinuationToken", token),
      field("NextContinuationToken", page.next === undefined ? undefined : tokenOf(page.next)),
      field("StartAfter", startAfter === undefined ? undefined : encode(startAfter)),
      contentsXml(page, encode, owner),
    ),
  );
}

/** The token is opaque to clients, and base64 keeps it intact in a URL. */
export const tokenOf = (next: string): string => Buffer.from(next).toString("base64url");

export function readToken(token: string): string {
  const text = Buffer.from(token, "base64url").toString();
  if (token === "" || tokenOf(text) !== token) {
    throw new S3Error("InvalidArgument", "The continuation token provided is incorrect");
  }
  return text;
}

export async function listObjects({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, query } = request;
  const { limit, prefix, delimiter, encode, fields } = pagingOf(request, "max-keys");
  const marker = query.get("marker") ?? "";
  const after = optional("after", marker === "" ? undefined : marker);
  const page =
    limit === 0
      ? emptyPage
      : await store.list({ bucket, prefix, limit, ...optional("delimiter", delimiter), ...after });
  const owner = await ownersIn(store, bucket);
  const last = [page.objects.at(-1)?.key ?? "", page.prefixes.at(-1) ?? ""].sort(compareUtf8).at(-1);
  return xmlResponse(
    xmlDocument(
      "ListBucketResult",
      fields,
      field("Marker", encode(marker)),
      field("IsTruncated", page.next !== undefined),
      // Without a delimiter clients take the last key themselves.
      field("NextMarker", page.next === undefined || delimiter === undefined ? undefined : encode(last ?? "")),
      contentsXml(page, encode, owner),
    ),
  );
}

/** Keys are in the order of their bytes, and JavaScript compares UTF-16. */
function compareUtf8(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

/** The element `Owner` of an object. */
type OwnerXml = (info: ObjectInfo) => Xml;

async function ownersIn(store: ObjectStore, bucket: string): Promise<OwnerXml> {
  const { owner, settings } = await store.bucket(bucket);
  const ofBucket = ownerXml(owner);
  return ({ acl }) => {
    const writer = acl === undefined ? undefined : ownerIn(effectiveAcl(settings, acl));
    return writer === undefined ? ofBucket : ownerXml(writer);
  };
}

function contentsXml(page: ObjectPage, encode: Paging["encode"], owner: OwnerXml | undefined): readonly Xml[] {
  return [
    ...many(
      page.objects,
      (info) =>
        xml`<Contents><Key>${escaped(encode(info.key))}</Key>${infoXml(info)}${owner?.(info) ?? emptyXml}</Contents>`,
    ),
    ...prefixesXml(page.prefixes, encode),
  ];
}

function infoXml({ modifiedMs, etag, byteCount, checksum }: ObjectInfo): Xml {
  const time = xmlTime(modifiedMs);
  const tag = escaped(etag);
  const sum = checksum === undefined ? emptyXml : checksumXml(checksum);
  return xml`<LastModified>${time}</LastModified><ETag>&quot;${tag}&quot;</ETag>${sum}<Size>${byteCount}</Size><StorageClass>STANDARD</StorageClass>`;
}

const checksumXml = ({ algorithm, type }: Checksum): Xml =>
  joined(field("ChecksumAlgorithm", checksumNames[algorithm]), field("ChecksumType", typeText(type)));

const emptyXml: Xml = joined();

const prefixesXml = (prefixes: readonly string[], encode: Paging["encode"]): readonly Xml[] =>
  prefixes.map((prefix) => element("CommonPrefixes", field("Prefix", encode(prefix))));

export async function listObjectVersions({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, query } = request;
  const { limit, prefix, delimiter, encode, fields } = pagingOf(request, "max-keys");
  const keyMarker = query.get("key-marker") ?? "";
  const idMarker = query.get("version-id-marker") ?? "";
  if (idMarker !== "" && keyMarker === "") {
    throw new S3Error("InvalidArgument", "A version-id marker cannot be specified without a key marker");
  }
  const from = keyMarker === "" ? {} : { from: { key: keyMarker, versionId: markerVersion(idMarker) } };
  const page =
    limit === 0
      ? { versions: [], prefixes: [], next: undefined }
      : await store.listVersions({ bucket, prefix, limit, ...optional("delimiter", delimiter), ...from });
  const owner = await ownersIn(store, bucket);
  return xmlResponse(
    xmlDocument(
      "ListVersionsResult",
      fields,
      field("KeyMarker", encode(keyMarker)),
      field("VersionIdMarker", idMarker),
      field("IsTruncated", page.next !== undefined),
      field("NextKeyMarker", page.next === undefined ? undefined : encode(page.next.key)),
      field("NextVersionIdMarker", versionText(page.next?.versionId)),
      many(page.versions, (version) => versionXml(version, encode, owner)),
      prefixesXml(page.prefixes, encode),
    ),
  );
}

const markerVersion = (marker: string): string | null | undefined =>
  marker === "" ? undefined : marker === "null" ? null : marker;

function versionXml(version: ObjectVersion, encode: Paging["encode"], owner: OwnerXml): Xml {
  const { isDeleteMarker } = version;
  return element(
    isDeleteMarker ? "DeleteMarker" : "Version",
    field("Key", encode(version.key)),
    field("VersionId", version.versionId ?? "null"),
    field("IsLatest", version.isLatest),
    ...(isDeleteMarker ? [field("LastModified", xmlTime(version.modifiedMs))] : [infoXml(version)]),
    owner(version),
  );
}

type UploadPage = Pick<Awaited<ReturnType<ObjectStore["listUploads"]>>, "uploads" | "prefixes">;

/** The marker for the next page of uploads: the last upload, or the last common prefix. */
function lastOf({ uploads, prefixes }: UploadPage): { readonly key: string; readonly uploadId?: string } | undefined {
  const [upload, key] = [uploads.at(-1), prefixes.at(-1)];
  return key !== undefined && compareUtf8(key, upload?.key ?? "") > 0 ? { key } : upload;
}

export async function listMultipartUploads({ store }: S3Context, request: S3Request): Promise<S3Response> {
  const { bucket, query } = request;
  const { limit, prefix, delimiter, encode, fields } = pagingOf(request, "max-uploads");
  const keyMarker = query.get("key-marker") ?? "";
  const idMarker = query.get("upload-id-marker") ?? "";
  const after =
    keyMarker === ""
      ? {}
      : { after: { key: keyMarker, ...optional("uploadId", idMarker === "" ? undefined : idMarker) } };
  const page =
    limit === 0
      ? { uploads: [], prefixes: [], isTruncated: false }
      : await store.listUploads({ bucket, prefix, limit, ...optional("delimiter", delimiter), ...after });
  const last = page.isTruncated ? lastOf(page) : undefined;
  return xmlResponse(
    xmlDocument(
      "ListMultipartUploadsResult",
      fields,
      field("KeyMarker", encode(keyMarker)),
      field("UploadIdMarker", idMarker),
      field("NextKeyMarker", last === undefined ? undefined : encode(last.key)),
      field("NextUploadIdMarker", last?.uploadId),
      field("IsTruncated", page.isTruncated),
      page.uploads.map((upload) =>
        element(
          "Upload",
          field("Key", encode(upload.key)),
          field("UploadId", upload.uploadId),
          ownerXml(upload.owner, "Initiator"),
          ownerXml(upload.owner),
          field("StorageClass", "STANDARD"),
          field("Initiated", xmlTime(upload.startedMs)),
          ...(upload.checksum === undefined
            ? []
            : [field("ChecksumAlgorithm", checksumNames[upload.checksum.algorithm])]),
        ),
      ),
      prefixesXml(page.prefixes, encode),
    ),
  );
}
