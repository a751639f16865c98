/**
 * Validation of bucket names and object keys.
 * Source  "General purpose bucket naming rules" and "Naming Amazon S3 objects" of the Amazon S3 User Guide.
 */
import { utf8 } from "../../base/bytes.ts";
import { type ObjectName, ObjectStoreError } from "./object-store.ts";

export const OBJECT_KEY_BYTES_MAX = 1_024;

/** The bucket into which a restore writes (`bucket-restore.ts`). No valid name has a slash, and no path reaches it. */
export const stagingName = (restore: string): string => `restore/${restore}`;
export const isStagingName = (name: string): boolean => name.includes("/");

export function checkBucketName(name: string): void {
  const why = problemOf(name);
  if (why !== undefined) throw new ObjectStoreError("invalid-bucket-name", `Cannot create the bucket ${name}: ${why}`);
}

function problemOf(name: string): string | undefined {
  if (name.length < 3 || name.length > 63) return "its name must have 3 to 63 characters";
  if (!/^[a-z0-9][a-z0-9.-]*[a-z0-9]$/.test(name)) {
    return "its name must consist of lowercase letters, digits, dots and hyphens, and begin and end with a letter or digit";
  }
  if (name.includes("..")) return "its name has two dots in a row";
  if (/^\d+\.\d+\.\d+\.\d+$/.test(name)) return "its name looks like an IP address";
  if (/^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--ol-s3|\.mrap|--x-s3)$/.test(name)) return "S3 reserves such names";
  return name === "v3beta" ? "the node serves etcd's JSON gateway under this path" : undefined;
}

/** A restore also copies the longer paths that mounts and renames of folders create. */
export function checkKeyOf({ bucket, key }: ObjectName): void {
  if (!isStagingName(bucket)) checkObjectKey(key);
}

export function checkObjectKey(key: string): void {
  if (key === "" || !key.isWellFormed()) {
    throw new ObjectStoreError(
      "invalid-key",
      `Cannot use this key of an object: it ${key === "" ? "is empty" : "is not Unicode"}`,
    );
  }
  if (key.length <= OBJECT_KEY_BYTES_MAX / 3) return; // at most three bytes per UTF-16 code unit
  const { length } = utf8(key);
  if (length <= OBJECT_KEY_BYTES_MAX) return;
  const why = `it has ${length} bytes, and at most ${OBJECT_KEY_BYTES_MAX} are allowed`;
  throw new ObjectStoreError("key-too-long", `Cannot use this key of an object: ${why}`);
}
