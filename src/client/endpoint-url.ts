/**
 * Parses endpoints as users write them: `host:port`, a host, or a URL.
 * Source  WHATWG URL, section 4 (parts of a URL); RFC 3986, section 3.2.3 (ports).
 */

import { AlthingError } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";

export const DEFAULT_PORT = 7400;

/** Returns the URL without a path, or the reason why `text` is not an endpoint. */
export function parseEndpointUrl(text: string): { readonly url: string } | { readonly reason: string } {
  let url: URL;
  try {
    url = new URL(text.includes("://") ? text : `http://${text}`);
  } catch {
    return { reason: "it is not host:port" };
  }
  if (url.protocol !== "http:" && url.protocol !== "https:")
    return { reason: `${url.protocol} is not http: or https:` };
  if (url.username !== "" || url.password !== "") return { reason: "it contains credentials, which nodes do not use" };
  if (url.searchParams.has("branch"))
    return { reason: "it names a branch, which connect() takes as the option branch" };
  if (url.pathname !== "/" || url.search !== "" || url.hash !== "") return { reason: "it has a path" };
  // The URL parser drops the default port of a scheme, but an explicit port must be preserved.
  const explicitPort = /:(\d+)$/.exec(text.replace(/\/$/, ""))?.[1];
  const port = explicitPort ?? (url.protocol === "https:" ? "443" : String(DEFAULT_PORT));
  if (Number(port) === 0) return { reason: "no node can be reached at port 0" };
  return { url: `${url.protocol}//${url.hostname}:${port}` };
}

/** Splits the `endpoints` argument of the public API. Fails with CONFIG_INVALID. */
export function endpointList(endpoints: string | readonly string[]): readonly string[] {
  const entries = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
  if (!Array.isArray(entries) || entries.some((text) => typeof text !== "string")) {
    const expected = 'a string or an array of strings, as in connect("127.0.0.1:7400")';
    throw new AlthingError("CONFIG_INVALID", `Cannot connect: the endpoints must be ${expected}`);
  }
  return entries.map((text: string) => text.trim()).filter((text) => text !== "");
}

/**
 * The URL at which to reach a member that `endpoint` has listed. A node that accepts plaintext announces `http://`, but
 * a client that uses TLS must not send its credentials without it.
 */
export const memberUrl = (endpoint: string, announced: string): string =>
  endpoint.startsWith("https:") ? announced.replace(/^http:/, "https:") : announced;

/** Parses the `endpoints` argument of the public API. Fails with CONFIG_INVALID. */
export function urlsOf(endpoints: string | readonly string[]): readonly string[] {
  const urls = endpointList(endpoints).map((text) => {
    const read = parseEndpointUrl(text);
    if ("url" in read) return read.url;
    const next = "write host:port, for example 127.0.0.1:7400";
    throw new AlthingError("CONFIG_INVALID", `Cannot use the endpoint ${redactedUrl(text)}: ${read.reason}; ${next}`);
  });
  if (urls.length === 0) throw new AlthingError("CONFIG_INVALID", "Cannot connect: no endpoint is given");
  return [...new Set(urls)];
}
