/** Writes JSON as PostgreSQL's jsonb does: `{"a": [1, 2.50], "b": null}`. */
import { replaceEach } from "../budget/long-strings.ts";
import type { Numeric } from "./numeric.ts";
import { numericText } from "./numeric-text.ts";
import type { JsonNode } from "./sql-value.ts";

const plain = /^[^"\\\x00-\x1f]*$/; // oxlint-disable-line no-control-regex -- JSON forbids them in strings
const special = /["\\\x00-\x1f]/g; // oxlint-disable-line no-control-regex -- JSON forbids them in strings
const escapes: Readonly<Record<string, string>> = {
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  '"': '\\"',
  "\\": "\\\\",
};

/** A string with its quotes. */
export function jsonString(text: string): string {
  if (plain.test(text)) return `"${text}"`;
  const escaped = replaceEach(
    text,
    special,
    (character) => escapes[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  return `"${escaped}"`;
}

export function jsonbText(node: JsonNode, numberText: (value: Numeric) => string = numericText): string {
  if (node === null) return "null";
  if (typeof node === "string") return jsonString(node);
  if (typeof node === "boolean") return node ? "true" : "false";
  if (isList(node)) return `[${node.map((item) => jsonbText(item, numberText)).join(", ")}]`;
  if (!isObject(node)) return numberText(node);
  const members = [...node].map(([key, value]) => `${jsonString(key)}: ${jsonbText(value, numberText)}`);
  return `{${members.join(", ")}}`;
}

export const isList = (node: JsonNode): node is readonly JsonNode[] => Array.isArray(node);
export const isObject = (node: JsonNode): node is ReadonlyMap<string, JsonNode> => node instanceof Map;
export const isNumber = (node: JsonNode): node is Numeric =>
  typeof node === "object" && node !== null && !isList(node) && !isObject(node);

/** Indents by four spaces per level, like jsonb_pretty. */
export function prettyJsonb(node: JsonNode, indent = ""): string {
  const inner = `${indent}    `;
  if (isList(node)) {
    if (node.length === 0) return "[\n" + `${indent}]`;
    return `[\n${node.map((item) => inner + prettyJsonb(item, inner)).join(",\n")}\n${indent}]`;
  }
  if (isObject(node)) {
    if (node.size === 0) return "{\n" + `${indent}}`;
    const members = [...node].map(([key, value]) => `${inner}${jsonString(key)}: ${prettyJsonb(value, inner)}`);
    return `{\n${members.join(",\n")}\n${indent}}`;
  }
  return jsonbText(node);
}
