/** COPY's option ENCODING, for LATIN1 and WIN1252. Both have one byte for each character. */
import { utf8 } from "../../base/bytes.ts";
import { decoderOf } from "../../formats/text/encoding.ts";
import { notSupported, SqlError } from "../sql-error.ts";

export type CopyEncoding = "LATIN1" | "WIN1252";

/** Undefined: the data is not converted. */
export function copyEncodingOf(name: string): CopyEncoding | undefined {
  const key = name.toLowerCase().replace(/[^a-z0-9]/g, "");
  if (key === "latin1" || key === "iso88591") return "LATIN1";
  if (key === "win1252" || key === "windows1252") return "WIN1252";
  if (key === "utf8" || key === "unicode" || key === "sqlascii") return undefined;
  throw notSupported(`COPY with the encoding ${name}`, { hint: "Use UTF8, LATIN1 or WIN1252." });
}

const decoderFor = (encoding: CopyEncoding): ReturnType<typeof decoderOf> =>
  decoderOf(encoding === "LATIN1" ? "latin1" : "windows-1252");

/** Windows-1252 leaves five bytes unassigned. `TextDecoder` reads them as control characters, and PostgreSQL fails. */
const UNASSIGNED = /[\x80-\x9f]/;

function untranslatable(bytes: Uint8Array, from: string, to: string): SqlError {
  const sequence = Array.from(bytes, (byte) => `0x${byte.toString(16).padStart(2, "0")}`).join(" ");
  const message = `character with byte sequence ${sequence} in encoding "${from}" has no equivalent in encoding "${to}"`;
  return new SqlError("22P05", message);
}

/** Returns a function that converts bytes to UTF-8, up to the first one that is an `error`. */
export function inputConverter(
  encoding: CopyEncoding,
): (bytes: Uint8Array) => { readonly converted: Uint8Array; readonly error?: SqlError } {
  const decode = decoderFor(encoding);
  return (bytes) => {
    const text = decode(bytes);
    const at = encoding === "WIN1252" ? text.search(UNASSIGNED) : -1;
    if (at === -1) return { converted: utf8(text) };
    return { converted: utf8(text.slice(0, at)), error: untranslatable(bytes.subarray(at, at + 1), encoding, "UTF8") };
  };
}

/** Returns a function that fails with 22P05. */
export function outputConverter(encoding: CopyEncoding): (text: string) => Uint8Array {
  const characters = decoderFor(encoding)(Uint8Array.from({ length: 256 }, (_, byte) => byte));
  const bytes = new Map<number, number>();
  for (let byte = 0x80; byte < 256; byte++)
    if (encoding === "LATIN1" || !UNASSIGNED.test(characters.charAt(byte)))
      bytes.set(characters.charCodeAt(byte), byte);
  return (text) => {
    const out = new Uint8Array(text.length);
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      const byte = code < 0x80 ? code : bytes.get(code);
      if (byte === undefined)
        throw untranslatable(utf8(String.fromCodePoint(text.codePointAt(i) ?? 0)), "UTF8", encoding);
      out[i] = byte;
    }
    return out;
  };
}
