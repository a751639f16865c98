/** Converts text in other encodings to UTF-8, which is all that the readers of lines understand. */
import { concatBytes } from "../../base/bytes.ts";

export const encodings = ["utf-8", "latin1", "windows-1252", "utf-16", "utf-16le", "utf-16be"] as const;

/** `utf-16` has the byte order of its byte order mark, or little-endian without one. */
export type Encoding = (typeof encodings)[number];

/** Windows-1252 from 0x80 to 0x9F. The rest of it is Latin-1. */
const WINDOWS = "€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ";
/** Never valid in UTF-8. It replaces malformed input, so the reader reports the line as a bad record. */
const INVALID = 0xff;

export class Transcoder {
  #encoding: Encoding;
  /** An incomplete character. */
  #rest: Uint8Array = new Uint8Array(0);

  constructor(encoding: Encoding) {
    this.#encoding = encoding;
  }

  push(next: Uint8Array): Uint8Array {
    if (this.#encoding === "utf-8") return next;
    const bytes = this.#rest.length === 0 ? next : concatBytes([this.#rest, next]);
    if (this.#encoding === "utf-16" && bytes.length >= 2)
      this.#encoding = bytes[0] === 0xfe && bytes[1] === 0xff ? "utf-16be" : "utf-16le";
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const width = this.#encoding.startsWith("utf-16") ? 2 : 1;
    const [isLittle, isWindows] = [this.#encoding === "utf-16le", this.#encoding === "windows-1252"];
    const out = new Uint8Array(3 * bytes.length);
    let [at, length] = [0, 0];
    for (; at + width <= bytes.length; at += width) {
      let code = width === 1 ? view.getUint8(at) : view.getUint16(at, isLittle);
      if (isWindows && code >= 0x80 && code < 0xa0) code = WINDOWS.charCodeAt(code - 0x80);
      if (code >> 10 === 0xd800 >> 10) {
        if (at + 4 > bytes.length) break;
        const low = view.getUint16(at + 2, isLittle);
        if (low >> 10 === 0xdc00 >> 10) {
          code = 0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00);
          at += 2;
        }
      }
      length = putCode(out, length, code);
    }
    this.#rest = new Uint8Array(bytes.subarray(at));
    return out.subarray(0, length);
  }

  end(): Uint8Array {
    return this.#rest.length === 0 ? this.#rest : Uint8Array.of(INVALID);
  }
}

function putCode(out: Uint8Array, from: number, code: number): number {
  let at = from;
  if (code < 0x80) out[at++] = code;
  else if (code >= 0xd800 && code < 0xe000) out[at++] = INVALID;
  else {
    const more = code < 0x800 ? 1 : code < 0x1_0000 ? 2 : 3;
    out[at++] = (0xff80 >> more) | (code >> (6 * more));
    for (let shift = 6 * (more - 1); shift >= 0; shift -= 6) out[at++] = 0x80 | ((code >> shift) & 63);
  }
  return at;
}
