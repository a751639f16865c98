/**
 * The encodings of text files. `TextDecoder` does all decoding, and drops the byte order mark.
 * Source  WHATWG Encoding Standard, "decode": a byte order mark takes precedence over the given encoding.
 */
import { fromValidUtf8 } from "../../base/bytes.ts";
import { UnclearError } from "./file-options.ts";

export const encodings = ["utf-8", "latin1", "windows-1252", "utf-16", "utf-16le", "utf-16be"] as const;

/** `utf-16` has the byte order of its byte order mark, or little-endian without one. */
export type Encoding = (typeof encodings)[number];

/** The reason for which a line is a bad record. */
export const NOT_UTF8 = "it is not UTF-8; convert the file, or pass its encoding, such as windows-1252 for Excel";

export const notUtf8 = (): UnclearError =>
  new UnclearError(
    "the line is not UTF-8",
    (spell) => `Save the file as UTF-8, or pass its encoding, such as ${spell("encoding", "windows-1252")} for Excel`,
  );

/** Also for the names that PostgreSQL and DuckDB use. */
export function encodingNamed(name: string): Encoding | undefined {
  const key = (text: string): string => text.toLowerCase().replace(/[-_]/g, "");
  const wanted = key(name)
    .replace(/^(?:win|cp)1252$/, "windows1252")
    .replace("iso88591", "latin1");
  return encodings.find((one) => key(one) === wanted);
}

/** Returns a function that decodes a file piece by piece. It throws TypeError for invalid bytes. Undefined: the end. */
export function decoderOf(encoding: Encoding): (bytes: Uint8Array | undefined) => string {
  // To `TextDecoder`, "latin1" is Windows-1252. In ISO 8859-1, each byte is a UTF-16 code unit.
  const isLatin1 = encoding === "latin1";
  const decoder = new TextDecoder(isLatin1 ? "utf-16le" : encoding, { fatal: true });
  return (bytes) => decoder.decode(bytes && isLatin1 ? new Uint16Array(bytes) : bytes, { stream: bytes !== undefined });
}

/** The encoding of a file that begins with `head`. Fails if the file contradicts the given one. */
export function encodingOf(head: Uint8Array, given: Encoding = "utf-8"): Encoding {
  const [a, b, c] = head;
  if (a === 0xff && b === 0xfe) return "utf-16le";
  if (a === 0xfe && b === 0xff) return "utf-16be";
  if (a === 0xef && b === 0xbb && c === 0xbf) return "utf-8";
  if (given === "utf-8" || given === "latin1") return given;
  // A line end in UTF-16 has a zero byte, and the accents of Windows-1252 are not valid UTF-8.
  const lines = head.subarray(0, head.lastIndexOf(10) + 1);
  const isOther =
    given === "windows-1252"
      ? (fromValidUtf8(lines)?.length ?? lines.length) < lines.length
      : lines.length > 0 && !head.includes(0);
  if (!isOther) return given;
  throw new UnclearError(`the file is not ${given.toUpperCase()}`, (spell) => `Pass ${spell("encoding", "utf-8")}`, 1);
}
