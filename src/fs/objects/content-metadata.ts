/**
 * User metadata that describes the contents of an object. rclone trusts it more than the ETag and `Last-Modified`: with
 * outdated values, it skips a changed file of the same size, or rejects the download as corrupt.
 */
import type { ObjectAttributes } from "./object-store.ts";

/** The attributes of an object whose contents are changed in place. */
export function withoutContentMetadata(attributes: ObjectAttributes): ObjectAttributes {
  const { mtime, md5chksum, ...metadata } = attributes.metadata;
  return mtime === undefined && md5chksum === undefined ? attributes : { ...attributes, metadata };
}
