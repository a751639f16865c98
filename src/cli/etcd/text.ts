/** Converts keys and values between text in the terminal and bytes in the cluster. */
import { fromValidUtf8 } from "../../base/bytes.ts";
import { printable } from "../text-width.ts";

/** One line that is safe to print: text with escapes, or hexadecimal if the bytes are not text. */
export function showBytesOf(bytes: Uint8Array): string {
  const text = fromValidUtf8(bytes);
  return text === undefined ? `0x${Buffer.from(bytes).toString("hex")}` : printable(text);
}

/** For `--json`: `{ name: "text" }`, or `{ nameBase64: "…" }` if the bytes are not text, so that no byte is lost. */
export function jsonBytes(name: string, bytes: Uint8Array): Readonly<Record<string, string>> {
  const text = fromValidUtf8(bytes);
  return text === undefined ? { [`${name}Base64`]: Buffer.from(bytes).toString("base64") } : { [name]: text };
}
