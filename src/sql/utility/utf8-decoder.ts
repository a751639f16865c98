/** Decodes UTF-8 that arrives in chunks of any size. An incomplete character is buffered until its rest arrives. */
import { concatBytes, EMPTY_BYTES, textOfFile } from "../../base/bytes.ts";
import { textOfBytes } from "../values/text-types.ts";

export class Utf8Decoder {
  #rest: Uint8Array = EMPTY_BYTES;
  #startsFile: boolean;

  /** `isFile`: a byte order mark is not part of the text. */
  constructor(isFile = false) {
    this.#startsFile = isFile;
  }

  /** False while a character is incomplete. */
  get isEmpty(): boolean {
    return this.#rest.length === 0;
  }

  /** Pass undefined at the end of the input. Fails with 22021, and then has not consumed the chunk. */
  push(chunk: Uint8Array | undefined): string {
    const bytes =
      chunk === undefined || this.#rest.length === 0 ? (chunk ?? this.#rest) : concatBytes([this.#rest, chunk]);
    const end = chunk === undefined ? bytes.length : completeCharacters(bytes);
    const text = textOfBytes(bytes.subarray(0, end));
    this.#rest = chunk === undefined ? EMPTY_BYTES : bytes.slice(end);
    if (!this.#startsFile || end === 0) return text;
    this.#startsFile = false;
    return textOfFile(bytes.subarray(0, end)) ?? text;
  }
}

/** Returns the offset of the last character if it is incomplete, otherwise the length. */
function completeCharacters(bytes: Uint8Array): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back] as number; // in bounds
    if ((byte & 0xc0) === 0x80) continue; // a continuation byte
    const size = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1;
    return size > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}
