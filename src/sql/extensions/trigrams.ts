/**
 * The trigrams of a text, and the similarities of pg_trgm.
 * Source  PostgreSQL 15, appendix F.35; contrib/pg_trgm/trgm_op.c for the search of `word_similarity`.
 *
 * A word is a sequence of letters and digits. It is put in lower case, with two spaces before it and one after it:
 * `Cat` has the trigrams "  c", " ca", "cat" and "at ".
 */
import { lowerCase } from "../functions/letter-case.ts";
import { isPlain } from "../values/text-order.ts";

export const WORD: RegExp = /[\p{Alphabetic}\p{Nd}]+/gu;

/** Every three consecutive characters. */
export function slidingTrigrams(text: string): readonly string[] {
  const trigrams: string[] = [];
  const characters = isPlain(text) ? undefined : Array.from(text);
  for (let i = 0; i + 3 <= (characters ?? text).length; i++)
    trigrams.push(characters?.slice(i, i + 3).join("") ?? text.slice(i, i + 3));
  return trigrams;
}

/** For each word, in order. */
const trigramsByWord = (text: string): readonly (readonly string[])[] =>
  (lowerCase(text).match(WORD) ?? []).map((word) => slidingTrigrams(`  ${word} `));

export function trigramsOf(text: string): ReadonlySet<string> {
  const trigrams = new Set<string>();
  for (const word of trigramsByWord(text)) for (const trigram of word) trigrams.add(trigram);
  return trigrams;
}

const jaccard = (shared: number, a: number, b: number): number => Math.fround(shared / (a + b - shared));

export function similarity(a: string, b: string): number {
  const [left, right] = [trigramsOf(a), trigramsOf(b)];
  let shared = 0;
  for (const trigram of left) if (right.has(trigram)) shared++;
  return shared === 0 ? 0 : jaccard(shared, left.size, right.size);
}

/**
 * The greatest similarity of `pattern` to an extent of the trigrams of `text`. `isStrict`: extents are whole words.
 * The search is greedy: for each end it takes the best start that is not before the previous one.
 */
export function wordSimilarity(pattern: string, text: string, isStrict: boolean): number {
  const wanted = trigramsOf(pattern);
  const items = trigramsByWord(text).flatMap((word) =>
    word.map((trigram, i) => ({ trigram, isStart: i === 0, isEnd: i === word.length - 1 })),
  );
  /** The last position of each trigram. It is in the extent if that is not before `start`. */
  const lastAt = new Map<string, number>();
  let start = isStrict ? 0 : items.findIndex(({ trigram }) => wanted.has(trigram));
  let [best, distinct, shared] = [0, 0, 0];
  for (let end = start, item = items[end]; item !== undefined; item = items[++end]) {
    const isWanted = wanted.has(item.trigram);
    if ((lastAt.get(item.trigram) ?? -1) < start) [distinct, shared] = [distinct + 1, shared + Number(isWanted)];
    lastAt.set(item.trigram, end);
    if (!(isStrict ? item.isEnd : isWanted)) continue;
    let current = jaccard(shared, wanted.size, distinct);
    for (let at = start, [restDistinct, restShared] = [distinct, shared]; at <= end; at++) {
      const { trigram, isStart } = items[at] as (typeof items)[number]; // in bounds
      const candidate = isStrict && !isStart ? 0 : jaccard(restShared, wanted.size, restDistinct);
      if (candidate > current) [current, start, distinct, shared] = [candidate, at, restDistinct, restShared];
      if (lastAt.get(trigram) !== at) continue;
      restDistinct--;
      if (wanted.has(trigram)) restShared--;
    }
    best = Math.max(best, current);
  }
  return best;
}
