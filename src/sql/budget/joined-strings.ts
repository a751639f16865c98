/**
 * Remembers the pieces of the last long strings that a session has concatenated. V8 copies the pieces into one string
 * when a character is first read, which cannot be interrupted and doubles the memory. A value that only passes between
 * the client and the storage is read from its pieces instead.
 *
 * The strings are not charged, and a client that sends no Sync keeps them. So all sessions of a node share one limit.
 */
import { chunksOf } from "./long-strings.ts";
import { VALUE_BYTES_MAX } from "./size-limits.ts";

/** Copying a shorter string takes about a millisecond. */
const LENGTH_MIN = 1024 * 1024;
/** Per owner: enough for the values of a row, so that a scan does not retain those of its earlier rows. */
const STRINGS_MAX = 8;

export interface JoinedString {
  readonly owner: JoinedStrings;
  readonly text: string;
  readonly pieces: readonly string[];
}

export class JoinedStrings {
  readonly #entries: JoinedString[];

  /** `entries`: shared by all owners, oldest first. */
  constructor(entries: JoinedString[]) {
    this.#entries = entries;
  }

  /** Concatenates the pieces. The caller has checked the length. */
  join(pieces: readonly string[]): string {
    let text = "";
    for (const piece of pieces) text += piece;
    if (text.length < LENGTH_MIN) return text;
    const entries = this.#entries;
    entries.push({ owner: this, text, pieces });
    const isOwn = ({ owner }: JoinedString): boolean => owner === this;
    if (entries.filter(isOwn).length > STRINGS_MAX) entries.splice(entries.findIndex(isOwn), 1);
    while (entries.reduce((sum, entry) => sum + entry.text.length, 0) > VALUE_BYTES_MAX) entries.shift();
    return text;
  }

  /** As `chunksOf`, for any string. */
  *chunksOf(text: string, length: number): Iterable<string> {
    let rest = "";
    const found = this.#entries.findLast((entry) => entry.owner === this && entry.text === text);
    for (const piece of found?.pieces ?? [text]) {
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
    const entries = this.#entries;
    for (let i = entries.length - 1; i >= 0; i--) if (entries[i]?.owner === this) entries.splice(i, 1);
  }
}
