/**
 * Parses and prints values of the transactional keyspace. Applications store JSON there by default, so an argument is
 * stored as a JSON string and printed without its quotes.
 */

import type { BytesJson } from "../../api/keys-json.ts";
import { fromValidUtf8, utf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import type { ValueForm } from "../choices.ts";
import { CliFailure } from "../failure.ts";
import { parseExactJson, parseJsonString } from "../json.ts";

/** A value as the API expects it. */
export type ValueInput = { readonly json: string } | BytesJson;

export function valueInput(arg: Uint8Array, form: ValueForm): ValueInput {
  if (form === "bytes") return { base64: Buffer.from(arg).toString("base64") };
  const text = fromValidUtf8(arg);
  if (text === undefined) {
    throw new CliFailure("usage", "Cannot use the value: it is not UTF-8 text", {
      next: "--as bytes accepts any value",
    });
  }
  if (form === "text") return { json: text };
  try {
    return { text: JSON.stringify(parseExactJson(text)) }; // as `json`, the node would round its numbers
  } catch (error) {
    throw new CliFailure("usage", `Cannot use the value as JSON: ${messageOf(error)}`, {
      next: "--as text stores it as a string",
    });
  }
}

/** The printed form of a value: its bytes, or with `text` the content of its JSON string. */
export function valueBytes(value: BytesJson, form: ValueForm): Uint8Array {
  if ("base64" in value) return Buffer.from(value.base64, "base64");
  const text = form === "text" ? parseJsonString(value.text) : undefined;
  return utf8(text ?? value.text);
}
