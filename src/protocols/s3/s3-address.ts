/**
 * The bucket and key of a request: in the path (`/bucket/key`), or in the host under a configured domain
 * (`bucket.s3.example.com/key`).
 * Source  "Methods for accessing a bucket" of the Amazon S3 user guide.
 */

import { S3Error } from "../../wire/aws/s3-error.ts";
import { hostName } from "../http/origin-guard.ts";

export interface S3Address {
  readonly bucket: string;
  readonly key: string;
}

/** For errors that a client causes by putting the bucket into a host name that is not configured. */
export const PATH_STYLE_HINT =
  "If the client puts the bucket into the host name, switch it to path style or add the domain to the node's --domains";

/** For the opposite mistake: a path-style client whose endpoint is a name under a configured domain. */
export const hostedStyleHint = (bucket: string): string =>
  `The host name selects the bucket ${bucket}. If it is the endpoint of a path-style client, add it to the node's domains`;

/** The node's `domains` setting. Nothing is inferred from other host names. */
export class Domains {
  /** The longest first, so that `s3.example.com` is not a bucket of `example.com` if both are configured. */
  readonly #names: readonly string[];

  constructor(names: readonly string[] = []) {
    this.#names = names.map((name) => name.toLowerCase()).sort((a, b) => b.length - a.length);
  }

  /** Whether the `Host` header is a configured domain or a name under one. */
  has(host: string | undefined): boolean {
    return this.#prefixOf(host) !== undefined;
  }

  /** Undefined: the path names the bucket. */
  bucketOf(host: string | undefined): string | undefined {
    const prefix = this.#prefixOf(host);
    return prefix === "" ? undefined : prefix;
  }

  #prefixOf(host: string | undefined): string | undefined {
    if (this.#names.length === 0 || host === undefined) return undefined;
    const name = hostName(host);
    const domain = this.#names.find((one) => name === one || name.endsWith(`.${one}`));
    return domain === undefined ? undefined : name.slice(0, -domain.length - 1);
  }
}

/** `path` is as it was sent. Fails with InvalidURI. */
export function addressOf(path: string, bucketInHost: string | undefined): S3Address {
  let decoded = path.slice(1);
  try {
    if (decoded.includes("%")) decoded = decodeURIComponent(decoded);
  } catch {
    throw new S3Error("InvalidURI"); // not UTF-8
  }
  if (bucketInHost !== undefined) return { bucket: bucketInHost, key: decoded };
  const slash = decoded.indexOf("/");
  return slash < 0 ? { bucket: decoded, key: "" } : { bucket: decoded.slice(0, slash), key: decoded.slice(slash + 1) };
}
