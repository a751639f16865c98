/**
 * The weights of one locale, decoded from `recorded-tables.ts`. A *unit* is a character or a contraction, such as the
 * Czech `ch`. It has a list of *elements*, each with a weight on four levels: letter, accent, variant, and the kind
 * of character (ICU) or the punctuation (C library). A weight is a rank from 1, or 0 if the level ignores the element.
 * Source  Unicode Technical Standard 10.
 *
 * A recorded table has twelve lists: the length, first character, other characters and element count of the units; for
 * each level, the identifiers of the elements' weights; and for each level, all identifiers in the order of the locale.
 */
import { assert } from "../../../base/assert.ts";
import { unpackLists } from "./packed-numbers.ts";

export const LEVELS = 4;
const PLANE = 0x1_0000;
/** In `WeightTable.roles`. */
export const STARTS_CONTRACTION = 1;
export const CONTINUES_CONTRACTION = 2;

export class WeightTable {
  /** For each unit: the number of its elements, and then their weights. Position 0 is unused. */
  readonly weights: Int32Array;
  /** By UTF-16 code unit, like `roles`: the position in `weights`, or 0. */
  readonly plain: Int32Array = new Int32Array(PLANE);
  readonly roles: Uint8Array = new Uint8Array(PLANE);
  /** The positions of longer units, and `\0unlisted`, `\0number`, `\0gap` and `\0variable` (last punctuation). */
  readonly longer: Map<string, number> = new Map();
  /** In code units. */
  readonly longest: number = 0;
  /** The key bytes of each primary weight, from the most significant. */
  readonly codes: Int32Array;

  /** `recorded`: the root, and then the differences of the locale, if it has any. */
  constructor(recorded: readonly string[]) {
    const tables = recorded.map(unpackLists);
    const orders = tables.at(-1)?.slice(-LEVELS) ?? [];
    const ranks = orders.map((ids) => {
      const byId = new Int32Array(1 + ids.reduce((a, b) => Math.max(a, b), 0));
      for (const [i, id] of ids.entries()) byId[id] = i + 1;
      return byId;
    });
    const weights = [0];
    for (const [lengths = [], firsts = [], others = [], counts = [], ...levels] of tables) {
      for (let i = 0, other = 0, element = 0; i < lengths.length; i++) {
        const first = firsts[i] ?? 0;
        if (lengths[i] === 1 && first < PLANE) this.plain[first] = weights.length;
        else {
          const unit = String.fromCodePoint(first, ...others.slice(other, (other += (lengths[i] ?? 1) - 1)));
          this.longer.set(unit, weights.length);
          if (first !== 0) this.longest = Math.max(this.longest, this.#markRoles(unit));
        }
        weights.push(counts[i] ?? 0);
        for (const end = element + (counts[i] ?? 0); element < end; element++)
          for (let level = 0; level < LEVELS; level++) weights.push(ranks[level]?.[levels[level]?.[element] ?? 0] ?? 0);
      }
    }
    this.weights = Int32Array.from(weights);
    this.codes = this.#primaryCodes(orders[0]?.length ?? 0);
  }

  /** A surrogate pair counts as a contraction. */
  #markRoles(unit: string): number {
    const [first, second] = [unit.charCodeAt(0), unit.charCodeAt(1)];
    this.roles[first] = (this.roles[first] ?? 0) | STARTS_CONTRACTION;
    this.roles[second] = (this.roles[second] ?? 0) | CONTINUES_CONTRACTION;
    return unit.length;
  }

  /** The weight of a unit's first element. */
  weightOf(unit: string, level: number): number {
    const at = (unit.length === 1 ? this.plain[unit.charCodeAt(0)] : this.longer.get(unit)) ?? 0;
    return (this.weights[at] ?? 0) === 0 ? 0 : (this.weights[at + 1 + level] ?? 0);
  }

  /** ASCII has one byte, and the weights in between two or three. No code is a prefix of another, or starts below 2. */
  #primaryCodes(count: number): Int32Array {
    const ascii = new Set(Array.from({ length: 0x80 }, (_, code) => this.weightOf(String.fromCharCode(code), 0)));
    const codes = new Int32Array(count + 2);
    let [lead, from] = [2, 1];
    for (const single of [...ascii.add(count + 1)].filter((rank) => rank > 0).sort((a, b) => a - b)) {
      const size = single - from;
      const perLead = size <= 2 * 255 ? 255 : 255 * 255;
      for (let i = 0; i < size; i++) {
        const code = ((lead + Math.floor(i / perLead)) << 8) | (1 + (i % 255));
        const middle = 1 + Math.floor((i % perLead) / 255);
        codes[from + i] = perLead === 255 ? code : ((code >> 8) << 16) | (middle << 8) | (code & 0xff);
      }
      lead += Math.ceil(size / perLead);
      codes[single] = lead++;
      from = single + 1;
    }
    assert(lead <= 0x100, "the first bytes suffice for all weights", { lead });
    return codes;
  }
}
