/**
 * Compares strings by the weights of a locale, and writes their sort keys.
 * Source  Unicode Technical Standard 10; Standard 35, part 5, for the options; ISO 14651 for the C library.
 *
 * collation/key-order. `compare` orders strings as their keys do, and finds them equal exactly if their keys are.
 */

import { ByteWriter, compareBytes, utf8 } from "../../../base/bytes.ts";
import { sha256 } from "../../../base/sha256.ts";
import { compareText } from "../text-order.ts";
import { CONTINUES_CONTRACTION, LEVELS, STARTS_CONTRACTION, type WeightTable } from "./weight-table.ts";

export interface OrderOptions {
  /** The levels that count. Only the C library has a fourth. */
  readonly strength: number;
  readonly hasCaseLevel: boolean;
  readonly caseFirst: "upper" | "lower" | undefined;
  /** Accents are compared from the end, as in Canadian French. */
  readonly isBackward: boolean;
  readonly ignoresPunctuation: boolean;
  readonly isNumeric: boolean;
  /** Strings with the same weights are ordered by code points, and so are never equal. */
  readonly isDeterministic: boolean;
}

/** A comparison cannot be interrupted. So the rest of a longer string counts by its code points. */
const WEIGHED_LENGTH_MAX = 100_000;
const TAIL_LENGTH_MAX = 256;
/** ICU's fourth weight: 1 for lower case, 2 for mixed, 3 for upper, and from 4 the value of a digit. */
const [LOWER, UPPER, DIGIT] = [1, 3, 4];
const NUMBER_DIGITS_MAX = 254;
const [HANGUL, HANGUL_COUNT] = [0xac00, 11_172];
/** Above all tertiary weights. */
const CASE_FACTOR = 1_024;
/** The most repetitions of a level's common weight that one byte counts. */
const RUN_MAX = 100;

function weighedLength(text: string): number {
  if (text.length <= WEIGHED_LENGTH_MAX) return text.length;
  return (text.codePointAt(WEIGHED_LENGTH_MAX - 1) ?? 0) > 0xffff ? WEIGHED_LENGTH_MAX - 1 : WEIGHED_LENGTH_MAX;
}

function writeWeight(out: ByteWriter, weight: number): void {
  const rest = weight - 220;
  if (rest < 0) out.u8(1 + weight);
  else if (rest < 30 * 255) out.u8(221 + Math.floor(rest / 255));
  else out.u8(251).u8(1 + Math.floor(rest / 255));
  if (rest >= 0) out.u8(1 + (rest % 255));
}

/**
 * Most weights are the common one, so only the others are written, each after the count of common ones before it. A
 * longer run sorts later if a lower weight or the end follows, and earlier if a higher one does.
 */
function writeLevel(out: ByteWriter, weights: readonly number[], common: number): void {
  let run = 0;
  for (let i = 0; i <= weights.length; i++) {
    const weight = i < weights.length ? (weights[i] as number) : 0; // in bounds
    if (weight !== common) writeWeight(out.u8(weight < common ? 1 + run : 2 * RUN_MAX + 2 - run), weight);
    else if (++run < RUN_MAX) continue;
    else out.u8(RUN_MAX + 1);
    run = 0;
  }
}

// The casts in this class are safe, because the table's positions and weights are in the bounds of its arrays.
export class TextOrder {
  /** Identifies the order, also in stored descriptors (`locales.ts`). */
  readonly name: string;
  readonly isDeterministic: boolean;
  readonly #options: OrderOptions;
  readonly #table: WeightTable;
  /** Primary weights up to this one are ignored. */
  readonly #ignored: number;
  readonly #firstLetter: number;
  /** Fourth weights of the C library. */
  readonly #gap: number;
  readonly #unlisted: number;
  /** By code unit: its only primary weight, 0 if it has none, and −1 if the whole key is needed. */
  readonly #primaries: Int32Array;
  /** Those of `a`, for the levels after the first. */
  readonly #common: readonly number[];

  constructor(name: string, table: WeightTable, options: OrderOptions) {
    this.name = name;
    this.isDeterministic = options.isDeterministic;
    this.#options = options;
    this.#table = table;
    this.#ignored = options.ignoresPunctuation ? table.weightOf("\0variable", 0) : 0;
    this.#firstLetter = table.weightOf("a", 0);
    this.#gap = table.weightOf("\0gap", LEVELS - 1);
    this.#unlisted = table.weightOf("\0unlisted", LEVELS - 1);
    const { weights } = table;
    this.#primaries = table.plain.map((at) => {
      if (at === 0 || this.#digitAt(at) >= 0) return -1;
      let only = 0;
      for (let i = 0; i < (weights[at] as number); i++) {
        const primary = weights[at + 1 + i * LEVELS] as number;
        if (primary > this.#ignored) only = only === 0 ? primary : -1;
      }
      return only;
    });
    this.#common = this.#lowerLevels(this.#elementsOf("a")).map(([weight = 0]) => weight);
  }

  readonly compare = (a: string, b: string): number => {
    if (a === b) return 0;
    let order = this.#comparePrimaries(a, b);
    if (order === 0) order = compareBytes(this.#keyOf(a), this.#keyOf(b));
    return order === 0 ? compareText(this.tailOf(a), this.tailOf(b)) : order;
  };

  /** Equal exactly for equal strings. */
  identityOf(text: string): string {
    return `${this.#keyOf(text).toBase64()} ${this.tailOf(text)}`;
  }

  /** What orders the strings that have the same weights, by code points. A digest keeps a key from doubling in size. */
  tailOf(text: string): string {
    if (!this.isDeterministic) return text.slice(weighedLength(text));
    if (text.length <= TAIL_LENGTH_MAX || text.length > WEIGHED_LENGTH_MAX) return text;
    return text.slice(0, TAIL_LENGTH_MAX).toWellFormed() + sha256(utf8(text)).toBase64();
  }

  /** Writes no zero byte. The output is never a prefix of that for another string. */
  writeWeights(out: ByteWriter, text: string): ByteWriter {
    const elements = this.#elementsOf(text.slice(0, weighedLength(text)));
    const { codes } = this.#table;
    for (let i = 0; i < elements.length; i += LEVELS) {
      const code = codes[elements[i] as number] as number;
      if (code > 0xffff) out.u8(code >> 16);
      if (code > 0xff) out.u8((code >> 8) & 0xff);
      if (code > 0) out.u8(code & 0xff);
    }
    out.u8(1);
    for (const [i, level] of this.#lowerLevels(elements).entries()) writeLevel(out, level, this.#common[i] as number);
    return out;
  }

  #keyOf(text: string): Uint8Array {
    return this.writeWeights(new ByteWriter(64), text).finish();
  }

  /** Decides most comparisons without a key. Returns 0 if it cannot. */
  #comparePrimaries(a: string, b: string): number {
    if (a.length > WEIGHED_LENGTH_MAX || b.length > WEIGHED_LENGTH_MAX) return 0;
    for (let i = 0, j = 0; ;) {
      let left = 0;
      let right = 0;
      while (left === 0 && i < a.length) left = this.#primaryAt(a, i++);
      while (right === 0 && j < b.length) right = this.#primaryAt(b, j++);
      if (left < 0 || right < 0) return 0;
      if (left !== right || left === 0) return left - right;
    }
  }

  #primaryAt(text: string, at: number): number {
    return this.#mayContract(text, at) ? -1 : (this.#primaries[text.charCodeAt(at)] as number);
  }

  #mayContract(text: string, at: number): boolean {
    const { roles } = this.#table;
    if (((roles[text.charCodeAt(at)] as number) & STARTS_CONTRACTION) === 0 || at + 1 === text.length) return false;
    return ((roles[text.charCodeAt(at + 1)] as number) & CONTINUES_CONTRACTION) !== 0;
  }

  /** The value of the unit at this position of the table, if it is a digit of a number. Otherwise negative. */
  #digitAt(at: number): number {
    const { weights } = this.#table;
    return this.#options.isNumeric && weights[at] === 1 ? (weights[at + LEVELS] as number) - DIGIT : -1;
  }

  /** Four weights for each element. */
  #elementsOf(text: string): readonly number[] {
    const { plain, longer, longest } = this.#table;
    const elements: number[] = [];
    const digits: number[] = [];
    for (let i = 0, length = 1; i < text.length; i += length) {
      let at: number | undefined;
      length = this.#mayContract(text, i) ? Math.min(longest, text.length - i) : 1;
      while (length > 1 && (at = longer.get(text.slice(i, i + length))) === undefined) length--;
      at ??= plain[text.charCodeAt(i)] as number;
      const digit = this.#digitAt(at);
      if (digit >= 0) digits.push(digit);
      else {
        if (digits.length > 0) this.#addNumber(elements, digits.splice(0));
        if (at !== 0) this.#add(elements, at);
        else length = this.#addUnlisted(elements, text.codePointAt(i) as number);
      }
    }
    if (digits.length > 0) this.#addNumber(elements, digits);
    return elements;
  }

  #add(elements: number[], at: number): void {
    const { weights } = this.#table;
    for (let i = at + 1, end = i + LEVELS * (weights[at] as number); i < end; i++) elements.push(weights[i] as number);
    if (this.#ignored === 0) return;
    // Punctuation keeps only a mark, because the accents that follow it are ignored too.
    for (let i = elements.length - LEVELS * (weights[at] as number); i < elements.length; i += LEVELS) {
      const primary = elements[i] as number;
      const isIgnored = primary === 0 ? i > 0 && elements[i - 1] === -1 : primary <= this.#ignored;
      if (isIgnored) elements.splice(i, LEVELS, 0, 0, 0, -1);
    }
  }

  /** A number sorts by its length, and then by its digits. */
  #addNumber(elements: number[], digits: readonly number[]): void {
    for (let at = 0; at < digits.length;) {
      while (digits[at] === 0 && at < digits.length - 1) at++;
      const part = digits.slice(at, (at += NUMBER_DIGITS_MAX));
      this.#add(elements, this.#table.longer.get("\0number") as number);
      for (const weight of [part.length, ...part]) elements.push(weight + 1, 0, 0, 0);
    }
  }

  /** Returns the length of the character. ICU orders unknown ones by code points, and the C library ignores them. */
  #addUnlisted(elements: number[], point: number): number {
    const { plain, longer } = this.#table;
    const [syllable, isIgnored] = [point - HANGUL, this.#options.strength === LEVELS];
    if (!isIgnored && syllable >= 0 && syllable < HANGUL_COUNT) {
      const letters = [0x1100 + Math.floor(syllable / 588), 0x1161 + Math.floor((syllable % 588) / 28)];
      if (syllable % 28 !== 0) letters.push(0x11a7 + (syllable % 28));
      for (const letter of letters) this.#add(elements, plain[letter] as number);
      return 1;
    }
    this.#add(elements, longer.get("\0unlisted") as number);
    if (!isIgnored) elements.push(1 + (point >> 10), 0, 0, 0, 1 + (point & 0x3ff), 0, 0, 0);
    return point > 0xffff ? 2 : 1;
  }

  /** The weights of each level after the first. */
  #lowerLevels(elements: readonly number[]): readonly (readonly number[])[] {
    const { strength, hasCaseLevel, caseFirst, isBackward } = this.#options;
    const levels: (readonly number[])[] = [];
    for (let level = 1; level < (hasCaseLevel ? 2 : strength); level++) {
      if (level === 1 && strength === LEVELS && !isBackward) {
        levels.push(this.#libcAccents(elements));
        continue;
      }
      const weights: number[] = [];
      const end = level === LEVELS - 1 ? this.#endOfPositions(elements) : elements.length;
      for (let i = 0; i < end; i += LEVELS) {
        const weight = elements[i + level] as number;
        if (weight === 0 || (hasCaseLevel && elements[i] === 0)) continue;
        if (hasCaseLevel) weights.push(this.#caseAt(elements, i));
        else if (level === 2 && caseFirst !== undefined) weights.push(weight + CASE_FACTOR * this.#caseAt(elements, i));
        else weights.push(weight);
      }
      levels.push(level === 1 && isBackward && !hasCaseLevel ? weights.reverse() : weights);
    }
    return levels;
  }

  /** Han characters and some letters of a locale count on the fourth level only as the position of what follows. */
  #endOfPositions(elements: readonly number[]): number {
    let at = elements.length - LEVELS;
    for (; at >= 0; at -= LEVELS) {
      const [last, isHan] = [elements[at + LEVELS - 1], elements[at] !== 0 && elements[at + 1] === 0];
      if (last !== 0 && last !== this.#gap && !isHan) break;
    }
    return at + LEVELS;
  }

  /**
   * The C library reads each run of digits, symbols and marks backwards. If a letter follows the run, `strcoll` skips
   * its second unit from the end. That puts `9-C` before `9c`, in PostgreSQL too.
   */
  #libcAccents(elements: readonly number[]): readonly number[] {
    const weights: number[] = [];
    const add = (unit: number): void => {
      // Only the first element of a unit has a fourth weight.
      for (let i = unit; i === unit || (i < elements.length && elements[i + LEVELS - 1] === 0); i += LEVELS)
        if (elements[i + 1] !== 0) weights.push(elements[i + 1] as number);
    };
    const run: number[] = [];
    for (let i = 0; i < elements.length; i += LEVELS) {
      if (elements[i + LEVELS - 1] === 0) continue;
      if ((elements[i] as number) < this.#firstLetter && elements[i + LEVELS - 1] !== this.#unlisted) run.push(i);
      else {
        if (run.length > 1) run.splice(-2, 1);
        while (run.length > 0) add(run.pop() as number);
        add(i);
      }
    }
    while (run.length > 0) add(run.pop() as number);
    return weights;
  }

  #caseAt(elements: readonly number[], at: number): number {
    const kind = elements[at + LEVELS - 1] as number;
    const own = kind >= DIGIT ? LOWER : kind;
    return this.#options.caseFirst === "upper" ? LOWER + UPPER - own : own;
  }
}
