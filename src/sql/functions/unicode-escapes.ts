/** `unistr`: `\0061`, `\u0061`, `\+000061` and `\U00000061` are all the letter a. */
import { replaceEach } from "../budget/long-strings.ts";
import { SqlError } from "../sql-error.ts";
import { type FunctionDefinition, fn } from "./define-function.ts";

const ESCAPE = /\\(?:\\|u?[\da-fA-F]{4}|\+[\da-fA-F]{6}|U[\da-fA-F]{8})?/g;

function characterOf(escape: string): string {
  if (escape === "\\\\") return "\\";
  if (escape === "\\") {
    throw new SqlError("42601", "invalid Unicode escape", {
      hint: "Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.",
    });
  }
  const code = Number.parseInt(escape.replace(/^\\[uU+]?/, ""), 16);
  if (code > 0 && code <= 0x10_ffff) return String.fromCodePoint(code);
  throw new SqlError("22023", `invalid Unicode code point: ${code.toString(16).toUpperCase().padStart(4, "0")}`);
}

export const unicodeEscapeFunctions = (): readonly FunctionDefinition[] => [
  fn("unistr(text) text", (_, text: string) => {
    const result = replaceEach(text, ESCAPE, characterOf);
    if (result.isWellFormed()) return result;
    throw new SqlError("42601", "invalid Unicode surrogate pair");
  }),
];
