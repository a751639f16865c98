/** What the recorders of ICU and of the C library return. */

/** A collation element: its weights on the four levels. 0: the level ignores it. */
export type Element = readonly number[];

export interface ObservedOrder {
  /** By character or contraction. The names that start with a zero byte are those of `weight-table.ts`. */
  readonly units: ReadonlyMap<string, readonly Element[]>;
  /** The options that the locale sets, as in a language tag. */
  readonly options: string;
}

export interface Recorder {
  /** The root order comes first. Locales with the same rules share one function. */
  readonly locales: ReadonlyMap<string, () => ObservedOrder>;
}

export function* characters(): Generator<string> {
  for (let point = 1; point < 0xf_0000; point++) {
    if (point === 0xd800) point = 0xf900; // surrogates and private use
    if (point === 0x3_0000) point = 0xe_0000;
    yield String.fromCodePoint(point);
  }
}
