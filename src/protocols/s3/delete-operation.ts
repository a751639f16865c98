/** DeleteObjects: up to 1,000 keys in one request, each with its own result. */

import type { ObjectName } from "../../fs/objects/object-store.ts";
import { S3Error as Failure, type S3Error, s3Errors } from "../../wire/aws/s3-error.ts";
import { childOf, childrenOf, onlyChildren, readXml, textOf, type XmlElement } from "../../wire/aws/xml-reader.ts";
import { element, field, type Xml, xmlDocument } from "../../wire/aws/xml-writer.ts";
import { receiveText } from "./body.ts";
import { bareEtag, exactConditions } from "./conditions.ts";
import { type S3Context, type S3Request, type S3Response, versionText, xmlResponse } from "./s3-request.ts";

const KEYS_MAX = 1_000;
/** 1,000 keys of 1,024 bytes, which XML may make five times as long. */
const XML_BYTES_MAX = 6 * 1024 * 1024;
/** The number of concurrent deletes. */
const CONCURRENCY = 16;
const OBJECT_ELEMENTS = ["Key", "VersionId", "ETag", "Size", "LastModifiedTime"];

export interface DeleteRules {
  readonly bypassGovernance: boolean;
  /** Fails with AccessDenied. Returns the checks for the deletion (pinned-bucket/object-checked). */
  readonly authorize: (
    key: string,
    versionId: string | null | undefined,
    ifMatch: string | undefined,
  ) => Promise<ObjectName["checks"]>;
  readonly failureOf: (error: unknown, hasVersion: boolean) => S3Error;
}

export async function deleteObjects(context: S3Context, request: S3Request, rules: DeleteRules): Promise<S3Response> {
  const root = await readXml(await receiveText(context.kernels, request, XML_BYTES_MAX), "Delete");
  const objects = childrenOf(root, "Object");
  if (objects.length === 0 || objects.length > KEYS_MAX) throw new Failure("MalformedXML");
  for (const object of objects) {
    onlyChildren(object, OBJECT_ELEMENTS);
    for (const name of OBJECT_ELEMENTS) childOf(object, name); // rejects a repeated one before anything is deleted
  }
  const isQuiet = textOf(root, "Quiet") === "true";
  const results: Xml[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let at = next++; at < objects.length; at = next++) {
      const object = objects[at];
      if (object !== undefined) results[at] = await deleteOne(context, request.bucket, object, { isQuiet, ...rules });
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  return xmlResponse(xmlDocument("DeleteResult", results));
}

async function deleteOne(
  { store }: S3Context,
  bucket: string,
  object: XmlElement,
  { isQuiet, bypassGovernance, authorize, failureOf }: DeleteRules & { readonly isQuiet: boolean },
): Promise<Xml> {
  const key = childOf(object, "Key")?.text ?? "";
  const version = textOf(object, "VersionId");
  const versionId = version === "null" ? null : version;
  const etag = textOf(object, "ETag");
  try {
    if (versionId === "") throw new Failure("NoSuchVersion", "Version id cannot be the empty string");
    const checks = await authorize(key, versionId, etag);
    const conditions = {
      ...(etag === undefined ? {} : { ifMatch: bareEtag(etag) }),
      ...exactConditions(textOf(object, "Size"), textOf(object, "LastModifiedTime")),
    };
    const options = versionId === undefined ? { conditions } : { versionId, conditions, bypassGovernance };
    const result = await store.delete({ bucket, key, checks }, options);
    if (isQuiet) return "" as Xml;
    const isNewMarker = result.isDeleteMarker && versionId === undefined;
    return element(
      "Deleted",
      field("Key", key),
      field("VersionId", versionText(versionId)),
      field("DeleteMarker", result.isDeleteMarker ? true : undefined),
      field(
        "DeleteMarkerVersionId",
        result.isDeleteMarker ? versionText(isNewMarker ? result.versionId : versionId) : undefined,
      ),
    );
  } catch (error) {
    const { code, message } = failureOf(error, versionId !== undefined);
    return element(
      "Error",
      field("Key", key),
      field("VersionId", versionText(versionId)),
      field("Code", code),
      field("Message", message === "" ? s3Errors[code][1] : message),
    );
  }
}
