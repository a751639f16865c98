/**
 * Remembers the pieces of the last long strings that a session has concatenated. V8 copies the pieces into one string
 * when a character is first read, which cannot be interrupted and doubles the memory. A value that only passes between
 * the client and the storage is read from its pieces instead.
 */
import { chunksOf } from "./long-strings.ts";
import { VALUE_BYTES_MAX } from "./size-limits.ts";

/** Copying a shorter string takes about a millisecond. */
const LENGTH_MIN = 1024 * 1024;

export class JoinedStrings {
  readonly #entries: { readonly text: string; readonly pieces: readonly string[] }[] = [];

  /** Concatenates the pieces. The caller has checked the length. */
  join(pieces: readonly string[]): string {
    let text = "";
    for (const piece of pieces) text += piece;
    if (text.length < LENGTH_MIN) return text;
    const entries = this.#entries;
    entries.push({ text, pieces });
    while (entries.reduce((sum, entry) => sum + entry.text.length, 0) > VALUE_BYTES_MAX) entries.shift();
    return text;
  }

  /** As `chunksOf`, for any string. */
  *chunksOf(text: string, length: number): Iterable<string> {
    let rest = "";
    for (const piece of this.#entries.findLast((entry) => entry.text === text)?.pieces ?? [text]) {
      // The last chunk waits for the next piece, which may complete a surrogate pair.
      const whole = rest + piece;
      rest = "";
      for (const chunk of chunksOf(whole, length)) {
        if (rest !== "") yield rest;
        rest = chunk;
      }
    }
    if (rest !== "") yield rest;
  }

  /** Called when the client has its response, because the strings are not charged. */
  clear(): void {
    if (this.#entries.length > 0) this.#entries.length = 0;
  }
}
