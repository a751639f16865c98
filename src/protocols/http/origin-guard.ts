/**
 * Rejects requests that foreign web pages send through a browser, because they would be served as a guest's, or
 * with the browser's client certificate. Any page that a developer visits can send a request to 127.0.0.1.
 * Source  CVE-2018-1098 and CVE-2018-1099, the same attacks on etcd; "Fetch Metadata Request Headers" (W3C).
 *
 * | The page uses | The browser reveals it in |
 * |---|---|
 * | `fetch`, a form, a WebSocket | `Origin` |
 * | `<script>`, `<img>`, a frame, a `no-cors` GET | `Sec-Fetch-Site` |
 * | DNS rebinding of its own name to 127.0.0.1 | `Host` |
 *
 * Browsers send `Sec-Fetch-Site` only to loopback and HTTPS. Elsewhere `SAME_ORIGIN_ONLY` keeps the response from the
 * page.
 */
import type { IncomingHttpHeaders } from "node:http";

export type OriginVerdict =
  | { readonly type: "allowed" }
  /** A page of another origin, at a host name that is ours. */
  | { readonly type: "foreign"; readonly origin: string; readonly reason: string }
  | { readonly type: "rejected"; readonly reason: string };

const ALLOWED: OriginVerdict = { type: "allowed" };

/** The response header that makes browsers withhold a response from `<script>` and `<img>` of other origins. */
export const SAME_ORIGIN_ONLY = { "cross-origin-resource-policy": "same-origin" } as const;

type Headers = Readonly<Record<string, string | readonly string[] | undefined>> &
  Pick<IncomingHttpHeaders, "host" | "origin">;

export interface OriginRules {
  /** Any host name may point to this node: the operator has made its address public. */
  readonly trustHosts: boolean;
  /** A foreign page may link to the resource. It cannot read what the link opens. */
  readonly allowsLinks: boolean;
}

export function checkOrigin(headers: Headers, { trustHosts, allowsLinks }: OriginRules): OriginVerdict {
  const { host, origin } = headers;
  if (host !== undefined && !trustHosts && !isLocalHost(host)) {
    return { type: "rejected", reason: `host ${JSON.stringify(host.slice(0, 256))} is not a name of this machine` };
  }
  if (origin !== undefined && (!origin.includes("//") || origin.slice(origin.indexOf("//") + 2) !== host)) {
    return {
      type: "foreign",
      origin,
      reason: `pages of ${JSON.stringify(origin.slice(0, 256))} may not call this node`,
    };
  }
  const site = headers["sec-fetch-site"];
  if (site === undefined || site === "same-origin" || site === "none") return ALLOWED;
  if (allowsLinks && headers["sec-fetch-dest"] === "document" && origin === undefined) return ALLOWED;
  return { type: "rejected", reason: "pages of other origins may not call this node" };
}

/**
 * Whether a page of this node's own origin loads the response as a script or a worker. Stored files never may be one.
 */
export function isSameOriginScript(headers: Headers): boolean {
  return (
    headers["sec-fetch-site"] === "same-origin" && /^script$|work(er|let)$/.test(String(headers["sec-fetch-dest"]))
  );
}

/** The name in a `Host` header, in lower case and without the port. */
export function hostName(host: string): string {
  const bracket = host.lastIndexOf("]");
  const colon = host.lastIndexOf(":");
  return (colon > bracket ? host.slice(0, colon) : host).toLowerCase();
}

/** Names that no foreign DNS server can control: IP addresses, and `localhost` (RFC 6761). */
export function isLocalHost(host: string): boolean {
  const name = hostName(host);
  return (
    name === "localhost" ||
    name.endsWith(".localhost") ||
    /^\d{1,3}(\.\d{1,3}){3}$/.test(name) ||
    /^\[[0-9a-f:.]+\]$/.test(name)
  );
}
