/** The arguments of `files.presign` and `files.setCors`. The node signs URLs and stores rules (`protocols/s3/`). */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";

/** As in S3. An origin or a header may contain one `*`. */
export interface CorsRule {
  readonly id?: string | undefined;
  /** `https://app.example.com`, or `*` for every web page. */
  readonly origins: readonly string[];
  /** Of GET, HEAD, PUT, POST and DELETE. */
  readonly methods: readonly string[];
  /** The request headers that a page may send. */
  readonly headers?: readonly string[] | undefined;
  /** The response headers that a page may read. */
  readonly exposed?: readonly string[] | undefined;
  /** How long a browser may cache the result of a preflight request. */
  readonly maxAgeSeconds?: number | undefined;
}

/** An origin alone may send GET, HEAD and PUT with any header, and read `ETag`. */
export type CorsRules = readonly (string | CorsRule)[];

/** What the holder of a presigned URL may do. */
export interface UrlGrant {
  readonly path: string;
  /** GET includes HEAD. */
  readonly method: "GET" | "PUT";
  readonly expiresInMs: number;
  readonly contentType?: string | undefined;
  readonly maxBytes?: number | undefined;
}

export const URL_MS_DEFAULT = 3_600_000;
const URL_MS_MAX = 7 * 24 * 3_600_000;
const PREFLIGHT_SECONDS = 3_600;

/** Fails with REQUEST_INVALID. */
export function checkGrant({ path, method, expiresInMs, contentType, maxBytes }: UrlGrant): void {
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot presign ${path}: ${why}`);
  if (!path.isWellFormed()) throw invalid("the path is not Unicode");
  if (/(^|\/)\.\.?(\/|$)/.test(path)) throw invalid("clients remove the segments . and .. from a URL");
  if (!["GET", "PUT"].includes(method)) throw invalid("method must be GET or PUT");
  if (!Number.isSafeInteger(expiresInMs) || expiresInMs < 1 || expiresInMs > URL_MS_MAX)
    throw invalid(`expiresInMs must be an integer from 1 to ${URL_MS_MAX}, which is seven days`);
  if (method !== "PUT" && (contentType !== undefined || maxBytes !== undefined))
    throw invalid('contentType and maxBytes limit an upload, and need method: "PUT"');
  if (maxBytes !== undefined && (!Number.isSafeInteger(maxBytes) || maxBytes < 0))
    throw invalid("maxBytes must be a non-negative integer");
  if (contentType !== undefined && (typeof contentType !== "string" || !/^[!-~]([ -~]*[!-~])?$/.test(contentType)))
    throw invalid("contentType must be a media type such as image/png");
}

/** Fails with REQUEST_INVALID. The node checks the methods and headers. */
export function corsRulesOf(bucket: string, given: CorsRules): readonly CorsRule[] {
  const action = `set the CORS rules of ${bucket}`;
  const invalid = (why: string): AlthingError =>
    new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${why}; nothing was changed`);
  const isList = (list: unknown): boolean => Array.isArray(list);
  const areStrings = (list: readonly unknown[]): boolean => isList(list) && list.every((it) => typeof it === "string");
  if (!isList(given)) throw invalid("pass a list of origins or rules");
  return given.map((one) => {
    const rule: CorsRule =
      typeof one === "object" && one !== null
        ? one
        : {
            origins: [one],
            methods: ["GET", "HEAD", "PUT"],
            headers: ["*"],
            exposed: ["ETag"],
            maxAgeSeconds: PREFLIGHT_SECONDS,
          };
    checkKnownOptions(action, rule, ["id", "origins", "methods", "headers", "exposed", "maxAgeSeconds"]);
    const { origins, methods, headers = [], exposed = [], maxAgeSeconds = 0 } = rule;
    if (![origins, methods, headers, exposed].every(areStrings) || origins.length === 0 || methods.length === 0)
      throw invalid("a rule needs origins and methods, and its lists must contain strings");
    if (!Number.isSafeInteger(maxAgeSeconds) || maxAgeSeconds < 0)
      throw invalid("maxAgeSeconds must be a non-negative integer");
    // A browser sends `Origin: scheme://host[:port]`, so anything else would never match.
    const other = origins.find((origin) => !/^(\*[^/\s]*|[\w*+.-]+:\/\/[^/\s?#]+)$/.test(origin));
    if (other !== undefined)
      throw invalid(`"${other}" is no origin such as https://example.com:8443, which has no path`);
    return rule;
  });
}
