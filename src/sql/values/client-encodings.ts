/**
 * The encodings with one byte for each character, in which clients and COPY may send and receive text. Text is always
 * stored as UTF-8.
 * Source  PostgreSQL 15, section 24.3 of its documentation.
 */
import { utf8 } from "../../base/bytes.ts";
import { notSupported, SqlError } from "../sql-error.ts";

/** PostgreSQL's name and number, the label for `TextDecoder`, and further names. */
const ENCODINGS =
  `LATIN1 8 iso-8859-1,LATIN2 9 iso-8859-2,LATIN3 10 iso-8859-3,LATIN4 11 iso-8859-4,LATIN5 12 iso-8859-9,
LATIN6 13 iso-8859-10,LATIN7 14 iso-8859-13,LATIN8 15 iso-8859-14,LATIN9 16 iso-8859-15,WIN1256 18 windows-1256,
WIN1258 19 windows-1258,WIN866 20 ibm866 alt windows866,KOI8R 22 koi8-r koi8,WIN1251 23 windows-1251 win,
WIN1252 24 windows-1252,ISO_8859_5 25 iso-8859-5,ISO_8859_6 26 iso-8859-6,ISO_8859_7 27 iso-8859-7,
ISO_8859_8 28 iso-8859-8,WIN1250 29 windows-1250,WIN1253 30 windows-1253,WIN1254 31 windows-1254,
WIN1255 32 windows-1255,WIN1257 33 windows-1257,KOI8U 34 koi8-u`
    .split(/,\s*/)
    .map((entry) => entry.split(" "));

/** Where PostgreSQL differs from `TextDecoder`, by name and byte. 0: the byte is unassigned. */
const EXCEPTIONS: Readonly<Record<string, number>> = { "KOI8U ae": 0x255d, "KOI8U be": 0x256c, "WIN1255 ca": 0 };

const QUESTION_MARK = 0x3f;

function untranslatable(bytes: Uint8Array, from: string, to: string): SqlError {
  const sequence = Array.from(bytes, (byte) => `0x${byte.toString(16).padStart(2, "0")}`).join(" ");
  const message = `character with byte sequence ${sequence} in encoding "${from}" has no equivalent in encoding "${to}"`;
  return new SqlError("22P05", message);
}

export class ClientEncoding {
  readonly name: string;
  /** The UTF-8 of each byte from 0x80. It is empty for an unassigned one. */
  readonly #characters: readonly Uint8Array[];
  readonly #bytes = new Map<number, number>();

  constructor(name: string, label: string) {
    this.name = name;
    const decoder = new TextDecoder(label);
    this.#characters = Array.from({ length: 0x80 }, (_, i) => {
      const byte = 0x80 + i;
      const decoded = EXCEPTIONS[`${name} ${byte.toString(16)}`] ?? decoder.decode(Uint8Array.of(byte)).charCodeAt(0);
      // `TextDecoder` reads some ISO encodings as those of Windows, and their unassigned bytes as control characters.
      const isControl = label.startsWith("iso") && byte < 0xa0;
      if (!isControl && (decoded < 0xa0 || decoded === 0xfffd)) return new Uint8Array();
      this.#bytes.set(isControl ? byte : decoded, byte);
      return utf8(String.fromCharCode(isControl ? byte : decoded));
    });
  }

  /** Converts bytes to UTF-8, up to the first one that is an `error`. */
  convert(bytes: Uint8Array): { readonly converted: Uint8Array; readonly error?: SqlError } {
    const out = new Uint8Array(3 * bytes.length);
    let length = 0;
    for (const byte of bytes) {
      const character = byte < 0x80 ? undefined : this.#characters[byte - 0x80];
      if (character === undefined) out[length++] = byte;
      else if (character.length > 0) for (const part of character) out[length++] = part;
      else return { converted: out.subarray(0, length), error: untranslatable(Uint8Array.of(byte), this.name, "UTF8") };
    }
    return { converted: out.subarray(0, length) };
  }

  /** Fails with 22P05. */
  readonly toUtf8 = (bytes: Uint8Array): Uint8Array => {
    const { converted, error } = this.convert(bytes);
    if (error !== undefined) throw error;
    return converted;
  };

  /** Fails with 22P05, unless `isLossy`: then such a character becomes a question mark. */
  readonly encode = (text: string, isLossy = false): Uint8Array => {
    const out = new Uint8Array(text.length);
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      const byte = code < 0x80 ? code : this.#bytes.get(code);
      if (byte === undefined && !isLossy)
        throw untranslatable(utf8(String.fromCodePoint(text.codePointAt(i) ?? 0)), "UTF8", this.name);
      out[i] = byte ?? QUESTION_MARK;
    }
    return out;
  };
}

/** As in PostgreSQL, case and punctuation in a name are ignored. */
const keyOf = (name: string): string => name.toLowerCase().replace(/[^a-z0-9]/g, "");

const entryOf = (key: string): readonly string[] | undefined =>
  ENCODINGS.find((entry) => entry.some((name, i) => i !== 1 && keyOf(name) === key));

/** PostgreSQL's name for an encoding. Undefined: it has no such encoding either. Fails with 0A000. */
export function encodingNameOf(given: string): string | undefined {
  const key = keyOf(given);
  if (key === "utf8" || key === "unicode") return "UTF8";
  if (key === "sqlascii") return "SQL_ASCII";
  const [name] = entryOf(key) ?? [];
  if (
    name === undefined &&
    /^(abc|big5|euc|gb|iso8859|johab|latin|mskanji|mule|shiftjis|sjis|tcvn|uhc|vscii|win)/.test(key)
  )
    throw notSupported(`the encoding ${given}`, { hint: "Use UTF8." });
  return name;
}

const loaded = new Map<string, ClientEncoding>();

/** By a result of `encodingNameOf`. Undefined: text is not converted. */
export function clientEncoding(name: string): ClientEncoding | undefined {
  const [, , label] = name === "UTF8" ? [] : (entryOf(keyOf(name)) ?? []);
  return label === undefined ? undefined : loaded.getOrInsertComputed(name, () => new ClientEncoding(name, label));
}

/** As in `pg_encoding_to_char`. */
export const encodingNumbers: ReadonlyMap<string, number> = new Map([
  ["SQL_ASCII", 0],
  ["UTF8", 6],
  ...ENCODINGS.map(([name = "", number]) => [name, Number(number)] as const),
]);
