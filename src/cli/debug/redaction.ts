/**
 * Removes stored keys and credentials from the JSON of a debug bundle (design/consensus.md#monitoring).
 *
 * bundle/no-secrets. A bundle contains no password, token, access key, private key, stored value or stored key. The
 *     routes that it reads return no credentials or values. This filter removes the keys that they do return, and
 *     whatever a message may have quoted from a request.
 */

const REMOVED = "(removed)";

/** The forms of `KeyJson`. */
const KEY_FORMS: ReadonlySet<string> = new Set(["text", "tuple", "base64", "stored"]);
const PRIVATE_FIELD = /^(?:key|row|sealed|gid)$|secret|password|token|credential|accessKey/i;

const URL_CREDENTIALS = /(?<=:\/\/)[^\s/]*(?=@)/g;
const URL_QUERY = /(?<=\?)[\w%-]+=\S*/g;
/** From the first quote to the end, because a quoted value may contain quotes, or be truncated. */
const QUOTED = /(?:"|(?<!\w)')[^]*/;
const LONG_WORD = /[\w+=-]{20,}/g;
const BACKUP_ID = /^\d{8}T\d{6}Z-[\da-f]{6}$/;

/** Tokens and secret keys are in mixed case, or have 64 hexadecimal digits. Ids are shorter, and in lower case. */
const isRandom = (word: string): boolean => (/[A-Z]/.test(word) && /[a-z\d]/.test(word)) || /[\da-f]{64}/.test(word);

function redactedText(text: string): string {
  const plain = [URL_CREDENTIALS, URL_QUERY, QUOTED].reduce((rest, pattern) => rest.replace(pattern, REMOVED), text);
  return plain.replace(LONG_WORD, (word) => (isRandom(word) && !BACKUP_ID.test(word) ? REMOVED : word));
}

/** A copy of a JSON value. */
export function redacted(value: unknown, field = ""): unknown {
  if (typeof value !== "string" && (typeof value !== "object" || value === null)) return value;
  if (PRIVATE_FIELD.test(field)) return REMOVED;
  // The node has removed the constants of a statement. Its quotes are those of names.
  if (typeof value === "string") return field === "statement" ? value : redactedText(value);
  if (Array.isArray(value)) return value.map((item) => redacted(item, field));
  const entries = Object.entries(value);
  if (entries.length === 1 && entries.every(([name]) => KEY_FORMS.has(name))) return REMOVED;
  return Object.fromEntries(entries.map(([name, item]) => [name, redacted(item, name)]));
}
