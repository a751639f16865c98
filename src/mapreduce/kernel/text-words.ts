/**
 * Finds the words in a string, for `Slice.eachWord()` and `words()`, with the loops of `keys.wat`.
 *
 * Text has few distinct words, so their strings are interned: a table has the bytes, and a list the string of each row.
 * A map usually emits one of the words that it has just received. Its number is then added here, while the row is in
 * the CPU cache, and the map's output buffer collects the sums later.
 *
 * text-words/reentrant. The bytes of a string are copied before they are searched, and `generation` is incremented: the
 *     callback for a word may search another text.
 */
import { currentLine } from "../../formats/text/line-reader.ts";
import { copyWords } from "../engine/arena.ts";
import {
  EDGES,
  ENTRIES,
  ENTRIES_MAX,
  ENTRY_BYTES,
  KeyTable,
  MARKED_BYTES,
  MARKS,
  PIECE_BYTES,
  ROW,
  TEXT,
  TEXT_BYTES,
} from "./key-table.ts";

/** 1 for letters, digits, the underscore, and all bytes of characters beyond ASCII. */
const isWord = Uint8Array.from({ length: 256 }, (_, byte) =>
  byte >= 0x80 || /\w/.test(String.fromCharCode(byte)) ? 1 : 0,
);

/** The table is cleared when it has more strings, or more bytes of long ones. */
const STRINGS_MAX: number = 2 ** 18;
const KEY_BYTES_MAX: number = 8 * 1024 * 1024;
/** The lookahead: a map that skips words emits one of the next few. */
const AHEAD = 4;
/** The kernel treats every non-ASCII character as a letter. Each distinct word is checked once against this. */
const WORD = /^[\p{L}\p{N}\p{M}_]+$/u;
const NOT_A_WORD = "";
/** After a string with a separator such as “ or 。, the next ones probably have one too, and would be searched twice. */
const SKIPPED_STRINGS = 16;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

export interface SumOwner {
  /** Called when it must collect its pending sums with `drain`. */
  takeSums(): void;
}

class TextWords {
  readonly #table = KeyTable.acquire();
  /** text-words/reentrant */
  generation = 0;
  /** The end of the latest piece in its string, and the offset from table positions to string positions. */
  end = 0;
  shift = 0;
  #source: Uint8Array = new Uint8Array(0);
  #sourceView: DataView = new DataView(this.#source.buffer);
  /** By row. */
  #strings: string[] = [""];
  /** The row of each word that `find` last returned, and the word that is expected to be emitted next. */
  #rows = new Int32Array(ENTRIES_MAX);
  #count = 0;
  #next = 0;
  /** How many of the next non-ASCII strings `find` does not search. */
  #skipped = 0;
  #owner: SumOwner | undefined;

  /** The edges of the latest piece are in `[EDGES, …)`. */
  get edges(): Int32Array {
    return this.#table.ints;
  }

  /** Finds words from `from` on, up to `end`, which is `to` if the text is short. Returns the number of edges. */
  read(bytes: Uint8Array, from: number, to: number): number {
    this.generation++;
    if (bytes !== this.#source) {
      this.#source = bytes;
      this.#sourceView = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    this.shift = from - TEXT;
    const table = this.#table;
    this.end = pieceEnd(bytes, from, to);
    if (this.end - from > PIECE_BYTES) {
      table.ints[EDGES] = TEXT;
      table.ints[EDGES + 1] = TEXT + this.end - from;
      return 2;
    }
    copyWords(table.view, TEXT, this.#sourceView, from, this.end);
    return table.edges(TEXT, TEXT + this.end - from);
  }

  /** Copies to `positions` the positions of the three bytes in `kinds`, within MARKED_BYTES. Returns their count. */
  marks(bytes: Uint8Array, from: number, to: number, kinds: number, positions: Int32Array): number {
    this.generation++;
    const table = this.#table;
    const length = Math.min(to - from, MARKED_BYTES);
    table.bytes.set(bytes.subarray(from, from + length), TEXT);
    const count = table.marks(TEXT, TEXT + length, kinds, from - TEXT);
    positions.set(table.ints.subarray(MARKS, MARKS + count));
    return count;
  }

  /** The words of a string. Undefined: it is too long, or may contain a separator that is not ASCII. */
  find(text: string): readonly string[] | undefined {
    const { length } = text;
    if (length > TEXT_BYTES) return undefined;
    this.generation++;
    const table = this.#table;
    let byteCount = length;
    if (text === currentLine.text)
      copyWords(table.view, TEXT, currentLine.view, currentLine.from, currentLine.from + length);
    else {
      const capacity = this.#skipped > 0 ? length : TEXT_BYTES; // only ASCII fits into `length` bytes
      const { read, written } = encoder.encodeInto(text, table.bytes.subarray(TEXT, TEXT + capacity));
      if (read !== length) {
        this.#skipped = Math.max(0, this.#skipped - 1);
        return undefined;
      }
      byteCount = written;
    }
    const found: string[] = [];
    this.#count = 0;
    this.#next = 0;
    for (let at = TEXT, end = TEXT + byteCount; at < end;) {
      const to = pieceEnd(table.bytes, at, end);
      if (to - at > PIECE_BYTES) return undefined;
      this.#add(found, at, to);
      at = to;
    }
    if (byteCount > length && found.includes(NOT_A_WORD)) {
      this.#skipped = SKIPPED_STRINGS;
      return undefined;
    }
    this.#count = found.length;
    return found;
  }

  /** Adds to the sum of a word that `find` has just returned. Returns whether the sum is new; undefined for others. */
  count(text: unknown, number: number, owner: SumOwner): boolean | undefined {
    const next = this.#next;
    const end = Math.min(next + AHEAD, this.#count);
    for (let i = next; i < end; i++) {
      const row = this.#rows[i] as number; // there is one for each word
      if (!Object.is(this.#strings[row], text)) continue; // `===` would load the string to check that it is not NaN
      this.#next = i + 1;
      if (owner !== this.#owner) {
        this.#owner?.takeSums();
        this.#owner = owner;
      }
      const { floats } = this.#table;
      const at = this.#table.numberAt(row);
      const before = floats[at] as number;
      const isFirst = Number.isNaN(before);
      floats[at] = isFirst ? number : before + number;
      return isFirst;
    }
    return undefined;
  }

  /** Passes all sums to their owner, and clears the owner. */
  drain(visit: (bytes: Uint8Array, from: number, to: number, sum: number) => void): void {
    this.#owner = undefined;
    const table = this.#table;
    for (let row = 1; row <= table.count; row++) {
      const at = table.numberAt(row);
      const sum = table.floats[at] as number;
      if (Number.isNaN(sum)) continue;
      table.floats[at] = Number.NaN;
      const from = table.keyAt(row);
      visit(table.bytes, from, from + table.lengthOf(row), sum);
    }
  }

  #add(found: string[], from: number, to: number): void {
    const table = this.#table;
    if (table.count > STRINGS_MAX || table.keyBytes > KEY_BYTES_MAX) {
      this.#owner?.takeSums();
      table.clear();
      this.#strings = [""];
      this.#next = found.length; // the words before have no rows any more
    }
    table.reserve(ENTRIES_MAX, PIECE_BYTES);
    const count = table.words(from, to);
    if (found.length + count > this.#rows.length) {
      const rows = new Int32Array(2 * (found.length + count));
      rows.set(this.#rows);
      this.#rows = rows;
    }
    const { ints } = table;
    const strings = this.#strings;
    for (let i = 0, at = (ENTRIES + ROW) / 4; i < count; i++, at += ENTRY_BYTES / 4) {
      let row = ints[at] as number;
      if (row < 0) {
        row = -row;
        strings[row] = this.#stringOf(row);
        table.floats[table.numberAt(row)] = Number.NaN; // no sum
      }
      this.#rows[found.length] = row;
      found.push(strings[row] as string);
    }
  }

  /** Creates a separate string: a substring of the line would keep the whole page in memory. */
  #stringOf(row: number): string {
    const from = this.#table.keyAt(row);
    const byteCount = this.#table.lengthOf(row);
    const word = decoder.decode(this.#table.bytes.subarray(from, from + byteCount));
    return word.length === byteCount || WORD.test(word) ? word : NOT_A_WORD;
  }
}

/** Where a piece can end without cutting a word. Only a word that is longer than a piece makes it longer. */
export function pieceEnd(bytes: Uint8Array, from: number, to: number): number {
  if (to - from <= PIECE_BYTES) return to;
  let end = from + PIECE_BYTES;
  while (end > from && isWord[bytes[end - 1] as number] === 1) end--; // in range: below `to`
  if (end > from) return end;
  end = from + PIECE_BYTES;
  while (end < to && isWord[bytes[end] as number] === 1) end++;
  return end;
}

let shared: TextWords | undefined;

/** A singleton, because the functions of a process run one at a time. */
export function textWords(): TextWords {
  shared ??= new TextWords();
  return shared;
}
