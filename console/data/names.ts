/** Keys of both stores as people read them. */
import type { KeyJson } from "../../src/protocols/api/keys-json.ts";

const strict = new TextDecoder("utf-8", { fatal: true });

/** A name with one character for each byte (`key-routes.ts`). Bytes that are no text are shown as `\xff`. */
export function formatName(name: string): string {
  try {
    return strict.decode(Uint8Array.from(name, (char) => char.charCodeAt(0)));
  } catch {
    return name.replace(/[^\x20-\x7e]/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`);
  }
}

/** A text as such a name. */
export function nameOf(text: string): string {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** A key of the database. */
export function formatKey(key: KeyJson): string {
  if ("text" in key) return key.text;
  if ("tuple" in key)
    return key.tuple.map((part) => (typeof part === "string" ? part : JSON.stringify(part))).join(" / ");
  return "base64" in key ? `base64 ${key.base64}` : `stored ${key.stored}`;
}
