/** Parses JSON that may be invalid. */
import { rawJSON } from "../formats/text/json-lines.ts";

/** Returns undefined if the text is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Returns the content of a JSON string, or undefined for any other text. */
export function parseJsonString(text: string): string | undefined {
  const parsed = text.startsWith('"') ? parseJson(text) : undefined;
  return typeof parsed === "string" ? parsed : undefined;
}

/** For `JSON.stringify`, which then writes each number with its original digits. Throws `SyntaxError`. */
export function parseExactJson(text: string): unknown {
  return JSON.parse(text, keepDigits);
}

/** The types of the library do not have the third parameter of a reviver yet. */
function keepDigits(_: string, value: unknown, { source }: { readonly source?: string } = {}): unknown {
  return typeof value === "number" && source !== undefined ? rawJSON(source) : value;
}
