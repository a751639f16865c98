/** Formats etcd keys and database keys for display. */

import type { KeyJson } from "../../src/api/keys-json.ts";
import type { KeyName } from "../../src/sql/contract/activity.ts";

const strict = new TextDecoder("utf-8", { fatal: true });

/** Decodes a byte string (one character per byte, see `key-routes.ts`). Invalid UTF-8 is escaped as `\xff`. */
export function formatName(name: string): string {
  try {
    return strict.decode(Uint8Array.from(name, (char) => char.charCodeAt(0)));
  } catch {
    return name.replace(/[^\x20-\x7e]/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`);
  }
}

/** Encodes a string as a UTF-8 byte string. */
export function nameOf(text: string): string {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** Encodes a key typed over `formatName(prefix)`. Folders that were left as shown keep their bytes. */
export function keyIn(prefix: string, typed: string): string {
  const [folders, shown] = [prefix.split("/"), formatName(prefix).split("/")];
  return typed
    .split("/")
    .map((part, i) => (part === shown[i] ? folders[i] : nameOf(part)))
    .join("/");
}

/** Formats a database key. */
export function formatKey(key: KeyJson): string {
  if ("text" in key) return key.text;
  if ("tuple" in key)
    return key.tuple.map((part) => (typeof part === "string" ? part : JSON.stringify(part))).join(" / ");
  return "base64" in key ? `base64 ${key.base64}` : `stored ${key.stored}`;
}

export const formatKeyName = ({ object, row }: KeyName): string =>
  row === undefined ? object : `row ${row} of ${object}`;
