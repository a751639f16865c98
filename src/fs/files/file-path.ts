/** Paths of files: `bucket/key`. A key may have any characters, also `/` at its end, which makes it a folder. */
import { AlthingError } from "../../base/errors.ts";
import type { ObjectName } from "../objects/object-store.ts";

/** Fails with REQUEST_INVALID if there is no key. */
export function fileName(action: string, path: string): ObjectName {
  const { bucket, key } = bucketAndPrefix(action, path);
  if (key !== "") return { bucket, key };
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot ${action} ${path}: a path has a bucket and a name, as in photos/cat.jpg`,
  );
}

/** Parses a prefix such as `photos`, `photos/` or `photos/2024/c`. Fails with REQUEST_INVALID if there is no bucket. */
export function bucketAndPrefix(action: string, path: string): ObjectName {
  const slash = path.indexOf("/");
  const [bucket, key] = slash === -1 ? [path, ""] : [path.slice(0, slash), path.slice(slash + 1)];
  if (bucket !== "") return { bucket, key };
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot ${action} ${path === "" ? "an empty path" : path}: it begins with no bucket`,
  );
}

/** For a reader of records. A link is stored as an empty object, which would pass for a file without any. */
export const symbolicLinkError = (path: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot read ${path}: it is a symbolic link; name its target instead`);
