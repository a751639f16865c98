/** Appends strings to an arena as UTF-8, by the fastest way for their length. */
import { picked } from "../../formats/text/scanner.ts";
import type { Arena } from "./arena.ts";

/** V8 copies shorter substrings. Longer ones point into their line, and reading their characters one by one is slow. */
const FLAT_LENGTH_MAX = 12;
const encoder = new TextEncoder();
/** Encoding here and copying is faster than creating a view of the target. */
const scratch = new Uint8Array(512);
const scratchView = new DataView(scratch.buffer);

/** Half a surrogate pair becomes U+FFFD. Returns false if there may have been one. */
export function putText(out: Arena, text: string): boolean {
  const { row } = picked;
  if (row?.find(text) === true) {
    out.appendWords(row.view, row.from, row.to);
    return true;
  }
  const { length } = text;
  out.reserve(length * 3);
  if (length <= FLAT_LENGTH_MAX) {
    const { bytes } = out;
    let at = out.length;
    let i = 0;
    for (; i < length; i++) {
      const code = text.charCodeAt(i);
      if (code >= 0x800) break;
      if (code >= 0x80) bytes[at++] = 0xc0 | (code >> 6);
      bytes[at++] = code >= 0x80 ? 0x80 | (code & 63) : code;
    }
    if (i === length) {
      out.length = at;
      return true;
    }
  }
  const from = out.length;
  if (from === 0) out.length = encoder.encodeInto(text, out.bytes).written;
  else if (length * 3 <= scratch.length) out.appendWords(scratchView, 0, encoder.encodeInto(text, scratch).written);
  else out.length += encoder.encodeInto(text, out.bytes.subarray(from)).written;
  return out.length - from < length + 2; // U+FFFD has three bytes
}
