/**
 * Validates the engine's `http` option. Requests are matched by their exact origin, so any other text would silently
 * match nothing. Errors identify an entry by its position, because its text may be a secret.
 */
import { AlthingError } from "../../base/errors.ts";

const invalid = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot open the engine: ${reason}`);

/** Returns the secrets by normalized origin. Throws `AlthingError` REQUEST_INVALID. */
export function parseSecrets(secrets: unknown = {}): Readonly<Record<string, string>> {
  // The entries of a Map are not properties, and would be ignored.
  if (typeof secrets !== "object" || secrets === null || Symbol.iterator in secrets)
    throw invalid('http.secrets must be a plain object, such as { "https://bank.example": secret }');
  const parsed: Record<string, string> = {};
  for (const [index, [key, secret]] of Object.entries<unknown>({ ...secrets }).entries()) {
    const origin = parseOrigin(key, `key ${index + 1} of http.secrets`);
    if (Object.hasOwn(parsed, origin)) throw invalid(`http.secrets has two keys for ${origin}; remove one`);
    if (typeof secret !== "string" || secret === "") {
      const next = "set it, or omit the origin to send unsigned requests";
      throw invalid(`the secret for ${origin} in http.secrets is empty or not a string; ${next}`);
    }
    parsed[origin] = secret;
  }
  return parsed;
}

/** Returns the boolean, or the normalized origins. Throws `AlthingError` REQUEST_INVALID. */
export function parseAllowPrivate(allowed: unknown = false): boolean | readonly string[] {
  if (typeof allowed === "boolean") return allowed;
  if (!Array.isArray(allowed))
    throw invalid('http.allowPrivate must be true, false or an array of origins, such as ["http://10.0.0.5:4000"]');
  return allowed.map((entry: unknown, index) => parseOrigin(entry, `http.allowPrivate[${index}]`));
}

function parseOrigin(text: unknown, name: string): string {
  const notOrigin = (): AlthingError => {
    const form = "https://host[:port] or http://host[:port], without a path, query, credentials or wildcard";
    return invalid(`${name} is not an origin; write it as ${form}`);
  };
  if (typeof text !== "string") throw notOrigin();
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    throw notOrigin();
  }
  // URL accepts `*` and `,` in a host name.
  if (!/^https?:\/\/[^*,]+$/.test(url.origin) || url.href !== `${url.origin}/`) throw notOrigin();
  return url.origin;
}
