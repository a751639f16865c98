/**
 * `ts_headline`: an excerpt of a document in which the words of a query are marked.
 * Source  PostgreSQL's documentation, "Highlighting Results"; PostgreSQL 15, src/backend/tsearch/wparser_def.c, for the
 *         choice of the excerpt.
 *
 * A cover is the shortest sequence of tokens from a matching word that satisfies the query. Covers are cut or extended
 * to the requested number of words, and those with the most matching words are chosen.
 */
import { byteLength } from "../../values/text-search/lexeme-text.ts";
import { type Operand, operandsOf, type QueryNode, type TsQuery } from "../../values/text-search/query-tree.ts";
import { POSITION_MAX } from "../../values/text-search/tsvector.ts";
import { type Configuration, isTooLong } from "./configurations.ts";
import type { HeadlineOptions } from "./headline-options.ts";
import { holdsIn } from "./matching.ts";
import { type Token, type TokenType, tokensOf } from "./tokens.ts";

/** A token has one item for each operand that it matches, and at least one. */
interface Item extends Token {
  readonly position: number;
  readonly operand: Operand | undefined;
  /** Not the first item of its token. */
  readonly isRepeat: boolean;
}

/** Inclusive indexes of items. */
interface Span {
  readonly first: number;
  readonly last: number;
}

interface Excerpt extends Span {
  readonly words: number;
  readonly hits: number;
}

/** Their parts follow them. */
const COMPOUNDS: ReadonlySet<TokenType> = new Set(["url", "numhword", "asciihword", "hword"] as const);
const POOR_ENDS: ReadonlySet<TokenType> = new Set([
  "sfloat",
  "version",
  "float",
  "int",
  "uint",
  "protocol",
  "entity",
] as const);

function itemsOf(configuration: Configuration, text: string, root: QueryNode | undefined): readonly Item[] {
  const operands = operandsOf(root);
  let count = 0;
  return tokensOf(text).flatMap((token) => {
    if (isTooLong(token)) return [];
    const found = configuration.lexemeOf(token);
    const position = Math.min(found === undefined ? count : ++count, POSITION_MAX);
    const matched = operands.filter(({ lexeme, isPrefix }) =>
      isPrefix ? found?.startsWith(lexeme) === true : found === lexeme,
    );
    const each = matched.length === 0 ? [undefined] : matched;
    return each.map((operand, i) => ({ type: token.type, text: token.text, position, operand, isRepeat: i > 0 }));
  });
}

class Headline {
  readonly #items: readonly Item[];
  readonly #root: QueryNode | undefined;
  readonly #options: HeadlineOptions;
  readonly #isShown: boolean[];

  constructor(items: readonly Item[], root: QueryNode | undefined, options: HeadlineOptions) {
    this.#items = items;
    this.#root = root;
    this.#options = options;
    this.#isShown = items.map(() => false);
  }

  /** 1 if the item counts as a word. */
  #words(at: number): number {
    const type = this.#items[at]?.type ?? "blank";
    return type === "blank" || type === "tag" || COMPOUNDS.has(type) ? 0 : 1;
  }

  /** 1 if the item is a matching word. */
  #hits(at: number): number {
    const item = this.#items[at];
    return item?.operand === undefined || item.isRepeat ? 0 : 1;
  }

  #isPoorEnd(at: number): boolean {
    const item = this.#items[at];
    if (item === undefined || this.#hits(at) > 0) return false;
    return this.#words(at) === 0 || POOR_ENDS.has(item.type) || byteLength(item.text) <= this.#options.shortWord;
  }

  *#covers(): Generator<Span> {
    const root = this.#root;
    const { maxWords, maxFragments } = this.#options;
    const lengthMax = Math.max(10 * maxWords, 100) * Math.max(1, maxFragments);
    const matching = this.#items.flatMap(({ operand, position }, at) => (operand ? { operand, position, at } : []));
    for (const [start, { at: first }] of matching.entries()) {
      const seen = new Map<Operand, number[]>();
      const document = { has: (it: Operand) => seen.has(it), positionsOf: (it: Operand) => seen.get(it) ?? [] };
      for (let i = start, next = matching[i]; next !== undefined && next.at - first < lengthMax; next = matching[++i]) {
        const positions = seen.get(next.operand) ?? [];
        if (positions.at(-1) !== next.position) positions.push(next.position);
        seen.set(next.operand, positions);
        if (root === undefined || !holdsIn(root, document)) continue;
        yield { first, last: next.at };
        break;
      }
    }
  }

  /** The start of a span, up to the maximum number of words. */
  #start({ first, last }: Span, wordsMax: number): Excerpt {
    let [at, words, hits] = [first, 0, 0];
    for (; at <= last && words < wordsMax; at++) [words, hits] = [words + this.#words(at), hits + this.#hits(at)];
    return { first, last: at - 1, words, hits };
  }

  /** Adds words after the cover, and at the end of the document before it, until it is long enough and ends well. */
  #extended(cover: Excerpt): Excerpt {
    const { minWords, maxWords } = this.#options;
    let { first, last, words, hits } = cover;
    const isEnough = (at: number): boolean => words >= maxWords || (words >= minWords && !this.#isPoorEnd(at));
    const add = (at: number): void => void ([words, hits] = [words + this.#words(at), hits + this.#hits(at)]);
    while (!isEnough(last) && last + 1 < this.#items.length) add(++last);
    if (words < minWords) while (first > 0 && (first === cover.first || !isEnough(first))) add(--first);
    return { first, last, words, hits };
  }

  #trimmed(start: Excerpt, cover: Span): Excerpt {
    let { last, words } = start;
    for (let at = Math.min(last + 1, cover.last); words > this.#options.minWords && this.#isPoorEnd(at); at--)
      [last, words] = [at - 1, words - this.#words(at)];
    return { ...start, last, words };
  }

  /** Prefers an excerpt with its whole cover, then more matching words, then a good end. */
  #bestExcerpt(): Span | undefined {
    const { maxWords } = this.#options;
    let best: { readonly span: Span; readonly score: number } | undefined;
    for (const cover of this.#covers()) {
      const start = this.#start(cover, maxWords);
      const span = start.words < maxWords ? this.#extended(start) : this.#trimmed(start, cover);
      const score = (span.last >= cover.last ? 2 ** 32 : 0) + 2 * span.hits + (this.#isPoorEnd(span.last) ? 0 : 1);
      if (best === undefined || score > best.score) best = { span, score };
    }
    return best?.span;
  }

  /** Cuts a cover into pieces that begin and end with matching words. */
  *#pieces(cover: Span): Generator<Excerpt> {
    for (let first = cover.first; first <= cover.last;) {
      while (first < cover.last && this.#hits(first) === 0) first++;
      const start = this.#start({ first, last: cover.last }, this.#options.maxWords);
      let { last, words } = start;
      if (last + 1 >= cover.last) last = cover.last;
      else for (last++; last > first && this.#hits(last) === 0; last--) words -= this.#words(last);
      yield { first, last, words, hits: start.hits };
      first = last + 1;
    }
  }

  /** Adds context on both sides, but nothing that another fragment shows. */
  #widened(piece: Excerpt): Span {
    const { maxWords } = this.#options;
    let { first, last, words } = piece;
    if (words >= maxWords) return piece;
    const wordsBefore = words + Math.floor((maxWords - words) / 2);
    while (words < wordsBefore && this.#isShown[first - 1] === false) words += this.#words(--first);
    while (first < piece.first && this.#isPoorEnd(first)) words -= this.#words(first++);
    while (words < maxWords && this.#isShown[last + 1] === false) words += this.#words(++last);
    while (last > piece.last && this.#isPoorEnd(last)) last--;
    return { first, last };
  }

  /** Returns false if there is no fragment. */
  #showFragments(): boolean {
    const pieces = [...this.#covers()].flatMap((cover) => [...this.#pieces(cover)]);
    const shown: Span[] = [];
    for (const piece of pieces.sort((a, b) => (a.hits === b.hits ? a.words - b.words : b.hits - a.hits))) {
      if (shown.length >= this.#options.maxFragments) break;
      if (shown.some(({ first, last }) => piece.first <= last && piece.last >= first)) continue;
      const span = this.#widened(piece);
      this.#show(span);
      shown.push(span);
    }
    return shown.length > 0;
  }

  #show({ first, last }: Span): void {
    for (let at = first; at <= last; at++) this.#isShown[at] = this.#items[at]?.isRepeat === false;
  }

  text(): string {
    const { maxFragments, minWords, highlightAll, startSel, stopSel, fragmentDelimiter } = this.#options;
    const all = { first: 0, last: this.#items.length - 1 };
    if (maxFragments === 0) this.#show(highlightAll ? all : (this.#bestExcerpt() ?? this.#start(all, minWords)));
    else if (!this.#showFragments()) this.#show(this.#start(all, minWords));
    const fragments: string[][] = [];
    let fragment: string[] | undefined;
    for (const [at, { type, text, operand, isRepeat }] of this.#items.entries()) {
      if (isRepeat) continue;
      if (this.#isShown[at] !== true) fragment = undefined;
      else if (fragment === undefined) fragments.push((fragment = []));
      if (type === "tag" && !highlightAll) fragment?.push(" ");
      else if (!COMPOUNDS.has(type)) fragment?.push(operand === undefined ? text : `${startSel}${text}${stopSel}`);
    }
    return fragments.map((parts) => parts.join("")).join(fragmentDelimiter);
  }
}

export const headlineOf = (
  configuration: Configuration,
  text: string,
  { root }: TsQuery,
  options: HeadlineOptions,
): string => new Headline(itemsOf(configuration, text, root), root, options).text();
