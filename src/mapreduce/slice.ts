/** A view of part of a byte page, used as a record, key or value without a copy or a string. */
import { fromUtf8, fromValidUtf8 } from "../base/bytes.ts";
import { isPlainObject, type KeyCodec, wrongType } from "./codecs.ts";
import { EDGES } from "./kernel/key-table.ts";
import { textWords } from "./kernel/text-words.ts";

const powers = Float64Array.from({ length: 17 }, (_, i) => 10 ** i);

/** The callback for words. The engine's `emit` may consume all words of `bytes[from, to)`, and return true. */
export interface WordAction<V> {
  (word: Slice, value: V): void;
  readonly takeWords?: (bytes: Uint8Array, from: number, to: number, value: V) => boolean;
}

/** A zero-copy view of `bytes[from, to)`. */
export class Slice {
  bytes: Uint8Array;
  from: number;
  to: number;

  constructor(bytes: Uint8Array = new Uint8Array(0), from = 0, to: number = bytes.length) {
    this.bytes = bytes;
    this.from = from;
    this.to = to;
  }

  get length(): number {
    return this.to - this.from;
  }

  /** Returns another view of the same bytes, which is unaffected when this object is reused. */
  copy(): Slice {
    return new Slice(this.bytes, this.from, this.to);
  }

  /** Points this view at another range. */
  move(bytes: Uint8Array, from: number, to: number): this {
    this.bytes = bytes;
    this.from = from;
    this.to = to;
    return this;
  }

  /** Returns a view of a range of this slice. It ends with this slice at the latest. */
  part(from: number, to: number = this.length): Slice {
    if (!(from >= 0 && to >= 0))
      throw new RangeError(`Cannot take the bytes from ${from} to ${to}: count from the start of the slice`);
    const end = Math.min(this.from + to, this.to);
    return new Slice(this.bytes, Math.min(this.from + from, end), end);
  }

  /**
   * Calls `action` with each word, and with `value`. The word is always the same object: emit it, or convert it.
   *
   * `line.eachWord(emit, 1)` does the same as `line.eachWord((word) => emit(word, 1))`, and is several times as fast:
   * all words go to the engine in one batch.
   */
  eachWord(action: (word: Slice) => void): void;
  eachWord<V>(action: WordAction<V>, value: V): void;
  eachWord<V>(action: WordAction<V | undefined>, value?: V): void {
    const { bytes, to } = this;
    if (action.takeWords?.(bytes, this.from, to, value) === true) return;
    const word = new Slice(bytes, 0, 0);
    const words = textWords();
    for (let from = this.from; from < to;) {
      const count = words.read(bytes, from, to);
      const { edges, shift, generation } = words;
      from = words.end;
      for (let i = EDGES; i < EDGES + count; i += 2) {
        const end = (edges[i + 1] as number) + shift; // the edges are there
        word.from = (edges[i] as number) + shift;
        word.to = end;
        action(word, value);
        if (words.generation === generation) continue;
        from = end; // the action searched another text and overwrote the edges
        break;
      }
    }
  }

  /** Returns the field with this index, counted from 0. It is empty if there are fewer fields. */
  field(index: number, separator = "\t"): Slice {
    const code = separator.charCodeAt(0);
    if (separator.length !== 1 || code > 127)
      throw new RangeError(`Cannot split at "${separator}": use one ASCII character, or split \`toString()\``);
    const { bytes, to } = this;
    let from = this.from;
    for (let left = index; ; left--) {
      let end = from;
      while (end < to && bytes[end] !== code) end++; // `indexOf` would scan the rest of the page
      if (left === 0) return new Slice(bytes, from, end);
      if (end === to) return new Slice(bytes, end, end);
      from = end + 1;
    }
  }

  /** Parses the bytes like `Number()`. */
  toNumber(): number {
    const { bytes, to } = this;
    let at = this.from;
    const isNegative = at < to && bytes[at] === 45;
    if (isNegative) at++;
    // Up to 15 digits are exact, and one division by a power of ten rounds as the parser does (Clinger 1990).
    if (at === to || to - at > 16) return Number(this.toString());
    let mantissa = 0;
    let point = -1;
    for (; at < to; at++) {
      const digit = (bytes[at] as number) - 48; // in range by the loop's bound
      if (digit >= 0 && digit <= 9) mantissa = mantissa * 10 + digit;
      else if (digit === -2 && point === -1) point = at;
      else return Number(this.toString());
    }
    if (point === -1 && to - this.from > 15 + Number(isNegative)) return Number(this.toString());
    if (point !== -1 && to - this.from - Number(isNegative) === 1) return Number.NaN; // a point alone
    const value = point === -1 ? mantissa : mantissa / (powers[to - point - 1] as number); // at most 15 digits follow
    return isNegative ? -value : value;
  }

  toString(): string {
    return fromUtf8(this.bytes.subarray(this.from, this.to));
  }

  /** The contents as text for an output. Throws TypeError unless they are UTF-8, because distinct keys would merge. */
  toJSON(): string {
    const text = fromValidUtf8(this.bytes.subarray(this.from, this.to));
    if (text !== undefined) return text;
    const next = "Decode the bytes with a TextDecoder for their encoding, or use binaryOutput()";
    throw new TypeError(`Cannot write "${this.part(0, 40).toString()}" as text: it is not valid UTF-8. ${next}`);
  }
}

/** A deep copy of plain data, for buffering: pages are overwritten, and a function may modify what it has emitted. */
export function copyOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Slice) return new Slice(new Uint8Array(value.bytes.subarray(value.from, value.to)));
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value); // a Buffer's `slice` does not copy
  // oxlint-disable-next-line no-restricted-globals -- a copy does not read the clock
  if (value instanceof Date) return new Date(value);
  if (Array.isArray(value)) return value.map(copyOf);
  if (!isPlainObject(value)) return value;
  const copy: Record<string, unknown> = { ...value };
  for (const name in copy) if (typeof copy[name] === "object") copy[name] = copyOf(copy[name]);
  return copy;
}

/** The codec for keys and values that are slices. `reduce` receives a copy. */
export const slice: KeyCodec<Slice> = {
  isOrdered: true,
  write: (out, value, isLast) => {
    if (!(value instanceof Slice)) throw wrongType(value, "a slice");
    if (!isLast) throw new RangeError("Cannot put a slice in front of other elements of a key: use `str` or `bytes`");
    out.append(value.bytes, value.from, value.to);
  },
  read(input) {
    const copy = new Slice(input.bytes.slice(input.at, input.end));
    input.at = input.end;
    return copy;
  },
};
