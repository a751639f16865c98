/**
 * Which bucket and key a request names: in the path, `/bucket/key`, or in the host, `bucket.localhost:7400/key`.
 * Source  "Methods for accessing a bucket" of the Amazon S3 user guide.
 */
import { S3Error } from "./s3-error.ts";

export interface S3Address {
  readonly bucket: string;
  readonly key: string;
}

/** First segments of paths that the port serves itself. A bucket with such a name could not be reached. */
const ownPaths: ReadonlySet<string> = new Set(["health", "version", "metrics", "v3", "v3beta", "livez", "readyz"]);

export function isOwnPath(segment: string): boolean {
  return ownPaths.has(segment) || segment.startsWith("_");
}

/**
 * The bucket in a host name: what stands before `.localhost`, or before `.s3.` as in `photos.s3.example.com`. Undefined: the path names it. SDKs
 * put the bucket into the host unless they are told otherwise, and every system resolves `photos.localhost` to itself.
 */
export function bucketOfHost(host: string): string | undefined {
  if (host !== last.host) {
    const name = host.replace(/:\d+$/, "").toLowerCase();
    last = { host, bucket: /^(.+?)\.(?:localhost$|s3\.)/.exec(name)?.[1] };
  }
  return last.bucket;
}

/** Nearly all requests to a node name the same host. */
let last: { readonly host: string; readonly bucket: string | undefined } = { host: "", bucket: undefined };

/** `path` is as it was sent. Fails with InvalidURI. */
export function addressOf(path: string, host: string): S3Address {
  let decoded = path.slice(1);
  try {
    if (decoded.includes("%")) decoded = decodeURIComponent(decoded);
  } catch {
    throw new S3Error("InvalidURI"); // not UTF-8
  }
  const bucket = bucketOfHost(host);
  if (bucket !== undefined) return { bucket, key: decoded };
  const slash = decoded.indexOf("/");
  return slash < 0 ? { bucket: decoded, key: "" } : { bucket: decoded.slice(0, slash), key: decoded.slice(slash + 1) };
}
