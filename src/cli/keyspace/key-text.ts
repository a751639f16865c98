/**
 * Parses and prints keys of the transactional keyspace. A printed key is valid input:
 *
 *     greeting          a string
 *     ["user",7]        a tuple, in JSON
 *     0x00ff            bytes
 *     "0x00ff"          a string that looks like one of the other forms, in JSON
 *     "a\nb"            a string that is empty, or has control characters or outer spaces, in JSON
 *     stored 0x0261     a boundary of a tablet that is not a key; only `parseBoundary` accepts it
 */

import type { KeyJson, PartJson } from "../../api/keys-json.ts";
import { printableJson } from "../../base/printable-json.ts";
import { CliFailure } from "../failure.ts";
import { parseJson } from "../json.ts";
import { printable } from "../text-width.ts";

const NOT_PLAIN_STRING = /^(?:["[]|0x)/;
const STORED = "stored ";

export function parseKey(text: string): KeyJson {
  if (text.startsWith("0x")) return { base64: base64Of(text) };
  if (!NOT_PLAIN_STRING.test(text)) return { text };
  const parsed = parseJson(text);
  if (typeof parsed === "string") return { text: parsed };
  if (Array.isArray(parsed)) return { tuple: JSON.parse(text, keepSign) as PartJson[] }; // the node checks its parts
  throw invalidKey(text, text.startsWith("[") ? "it is not a JSON array" : "it is not a JSON string");
}

/** `JSON.stringify` would send -0 as 0, which is another key. */
const keepSign = (name: string, value: unknown): unknown => (name === "float64" && Object.is(value, -0) ? "-0" : value);

/** A key, or the stored bytes of a tablet's boundary. */
export function parseBoundary(text: string): KeyJson {
  if (!text.startsWith(`${STORED}0x`)) return parseKey(text);
  return { stored: base64Of(text.slice(STORED.length)) };
}

function base64Of(hex: string): string {
  if (/^0x(?:[0-9a-fA-F]{2})*$/.test(hex)) return Buffer.from(hex.slice(2), "hex").toString("base64");
  throw invalidKey(hex, "0x must be followed by two hexadecimal digits per byte");
}

/** One line, whatever the key contains. */
export function showKey(key: KeyJson): string {
  if ("text" in key) return isPlain(key.text) ? key.text : printableJson(JSON.stringify(key.text));
  if ("tuple" in key) return printableJson(JSON.stringify(key.tuple));
  const isKey = "base64" in key;
  return `${isKey ? "" : STORED}0x${Buffer.from(isKey ? key.base64 : key.stored, "base64").toString("hex")}`;
}

function isPlain(text: string): boolean {
  const isVisible = text !== "" && text === printable(text).trim();
  return isVisible && !NOT_PLAIN_STRING.test(text) && !text.startsWith(`${STORED}0x`);
}

const invalidKey = (text: string, reason: string): CliFailure =>
  new CliFailure("usage", `Cannot read the key ${text.slice(0, 200)}: ${reason}`, {
    next: `a key is a string, a tuple like ["user",7], bytes like 0x00ff, or a JSON string`,
  });
