/** Shows a rejected URL in a message without its secrets. */

/**
 * Omits the credentials, the query and the fragment. The text may not be a URL, so any `@` may end the credentials. If
 * one follows a `?` or `#`, the rest may be a host or a part of the query, and is omitted too.
 */
export function redactedUrl(text: string): string {
  const [scheme = ""] = /^\w+:\/\//.exec(text) ?? [];
  const [beforeQuery = ""] = text.split(/[?#]/, 1);
  const at = text.lastIndexOf("@");
  return (at < 0 ? beforeQuery : `${scheme}***@${beforeQuery.slice(at + 1)}`).slice(0, 200);
}
