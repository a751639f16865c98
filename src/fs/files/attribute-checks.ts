/** The limits of a file's content type and metadata. A client checks them too, because it sends them as headers. */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { FileAttributes } from "./file-service.ts";

/** As in S3. A listing has the attributes of a thousand files. */
const METADATA_BYTES_MAX = 2_048;
const CONTENT_TYPE_MAX = 1_024;

/** Fails with REQUEST_TOO_LARGE. */
export function checkAttributes(attributes: FileAttributes & { readonly path: string }): void {
  const { path, contentType = "", metadata = {} } = attributes;
  const bytes = utf8(Object.entries(metadata).flat().join("")).length;
  if (bytes <= METADATA_BYTES_MAX && contentType.length <= CONTENT_TYPE_MAX) return;
  const why = `its metadata can have ${METADATA_BYTES_MAX} bytes, and its content type ${CONTENT_TYPE_MAX} characters`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot write ${path}: ${why}; nothing was written`);
}

/** As `checkAttributes`, for the options of an application. Also fails with REQUEST_INVALID. */
export function checkGivenAttributes(attributes: FileAttributes & { readonly path: string }): void {
  const { path, contentType = "", metadata = {} } = attributes;
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot write ${path}: ${why}`);
  if (typeof contentType !== "string" || /[^\t -~]/.test(contentType))
    throw invalid("contentType must be printable ASCII");
  if (!isRecordOfStrings(metadata)) throw invalid("metadata must be an object of strings");
  checkAttributes(attributes);
}

/** As in JSON, a property that is undefined counts as absent. */
export function isRecordOfStrings(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Symbol.iterator in value) return false;
  return Object.values(value).every((item) => typeof item === "string" || item === undefined);
}
